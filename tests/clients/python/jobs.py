"""A job from its file to its end. Each subject continues where the one before has ended."""

import base64
from pathlib import Path

import requests
from nomad.api import exceptions

from check import client, equal, eventually, finds, lists, refused


def parsed(api):
    return api.jobs.parse((Path(__file__).parent.parent / "web.nomad.hcl").read_text(), canonicalize=True)


def running(api, version):
    wanted = {"JobVersion": version, "ClientStatus": "running", "DesiredStatus": "run"}.items()
    return eventually(lambda: [one for one in api.job.get_allocations("web") if wanted <= one.items()])[0]["ID"]


def registration(api):
    job = {"Job": parsed(api)}
    assert not api.validate.validate_job(job).json()["ValidationErrors"]
    equal(api.job.plan_job("web", job, diff=True)["Diff"]["Type"], "Added")
    evaluation = api.jobs.register_job(job)["EvalID"]
    alloc = running(api, 0)
    equal(api.job.get_job("web")["Meta"], {"team": "shop"})
    equal([one["Meta"] for one in api.jobs.get_jobs(filter_='Type == "service"', meta=True)], [{"team": "shop"}])
    equal(api.job.get_summary("web")["Summary"]["web"]["Running"], 1)
    equal(api.allocation.get_allocation(alloc)["EvalID"], evaluation)
    equal(api.allocations.get_allocations(prefix=alloc[:8])[0]["ID"], alloc)
    equal(api.evaluation.get_evaluation(evaluation)["JobID"], "web")
    equal(api.evaluation.get_allocations(evaluation)[0]["ID"], alloc)
    equal(len(api.evaluations.get_evaluations(prefix=evaluation[:8])), 1)
    assert api.job.evaluate_job("web")["EvalID"] in [one["ID"] for one in api.job.get_evaluations("web")]
    equal(api.search.search("we", "jobs")["Matches"]["jobs"], ["web"])
    equal(api.search.fuzzy_search("eb", "jobs")["Matches"]["jobs"][0]["ID"], "web")
    [policy] = api.scaling.get_scaling_policies(job="web")
    equal(api.scaling.get_scaling_policy(policy["ID"])["Max"], 5)
    thread, stop, events = api.event.stream.get_stream(index=1, topic="Job:web", timeout=1)
    thread.daemon = True
    thread.start()
    equal(events.get(timeout=60)["Events"][0]["Key"], "web")
    stop.set()


def operators(api):
    alloc = api.allocation.get_allocation(running(api, 0))
    finds(api.allocation, alloc["ID"])
    lists(api.allocations, alloc["ID"])
    for one, every, key in [
        (api.job, api.jobs, "web"),
        (api.evaluation, api.evaluations, alloc["EvalID"]),
        (api.deployment, api.deployments, alloc["DeploymentID"]),
        (api.node, api.nodes, alloc["NodeID"]),
    ]:
        finds(one, key)
        finds(every, key)
        lists(every, key)


def tasks(api):
    alloc, path = running(api, 0), "web/local/out"
    eventually(lambda: api.client.stream_logs.stream(alloc, "web", "stdout", plain=True) == "hello\n")
    eventually(lambda: api.client.cat.read_file(alloc, path) == "hello\n")
    equal([one["Name"] for one in api.client.ls.list_files(alloc, "web/local")], ["out"])
    equal(api.client.stat.stat_file(alloc, path)["Size"], 6)
    equal(api.client.read_at.read_file_offset(alloc, 1, 3, path), "ell")
    refused(exceptions.BadRequestNomadException, api.client.stream_file.stream, alloc, 0, "start", "nope")
    eventually(lambda: "web" in api.client.allocation.read_allocation_stats(alloc)["Tasks"])
    api.client.allocation.signal_allocation(alloc, "SIGCONT", "web")
    api.client.allocation.restart_allocation(alloc)
    eventually(lambda: api.allocation[alloc]["TaskStates"]["web"]["Restarts"] == 1)


def deployments(api):
    def healthy(version):
        alloc, deployment = running(api, version), api.job.get_deployment("web")["ID"]
        equal(api.deployment.get_deployment_allocations(deployment)[0]["ID"], alloc)
        api.deployment.deployment_allocation_health(deployment, healthy_allocations=[alloc])
        return deployment

    def update(version):
        api.job.register_job("web", {"Job": {**parsed(api), "Meta": {"version": str(version)}}})
        return healthy(version)

    def becomes(deployment, status):
        eventually(lambda: api.deployment.get_deployment(deployment)["Status"] == status)

    becomes(healthy(0), "successful")
    api.deployment.promote_deployment_all(first := update(1))
    becomes(first, "successful")
    api.deployment.promote_deployment_groups(second := update(2), ["web"])
    becomes(second, "successful")
    api.deployment.pause_deployment(third := update(3), True)
    becomes(third, "paused")
    api.deployment.fail_deployment(third)
    becomes(third, "failed")
    equal(len(api.job.get_deployments("web")), 4)
    equal(api.deployments.get_deployments(prefix=third[:8])[0]["JobVersion"], 3)
    api.job.stable_job("web", 3, True)
    api.job.revert_job("web", 2, enforce_prior_version=3)
    newest, before = api.job.get_versions("web")["Versions"][:2]
    equal((newest["Meta"], before["Stable"]), ({"version": "2"}, True))


def launches(api):
    task = {"Name": "t", "Driver": "raw_exec", "Config": {"command": "true"}}
    job = {"Type": "batch", "TaskGroups": [{"Name": "g", "Tasks": [task]}]}
    api.jobs.register_job({"Job": {**job, "ID": "yearly", "Periodic": {"Spec": "@yearly"}}})
    assert api.evaluation[api.job.periodic_job("yearly")["EvalID"]]["JobID"].startswith("yearly/periodic-")
    api.jobs.register_job({"Job": {**job, "ID": "asked", "ParameterizedJob": {"MetaRequired": ["a"]}}})
    child = api.job.dispatch_job("asked", meta={"a": "b"})["DispatchedJobID"]
    equal(api.job.get_job(child)["Meta"], {"a": "b"})


def stopped(api):
    """An allocation that has ended, and still has its files."""
    alloc = running(api, 4)
    eventually(lambda: api.client.cat.read_file(alloc, "web/local/out") == "hello\n")
    api.allocation.stop_allocation(alloc)
    eventually(lambda: api.allocation[alloc]["ClientStatus"] == "complete")
    return alloc


def following(api):
    # The library returns a stream only at its end, so the file is removed when the response has begun.
    alloc, session = stopped(api), requests.Session()
    session.hooks["response"].append(lambda *_, **__: api.client.gc_allocation.garbage_collect(alloc))
    frames = client(api.get_token(), session).client.stream_file.stream(alloc, 0, "start", "web/local/out")
    assert base64.b64encode(b"hello\n").decode() in frames and "file deleted" in frames, frames


def removal(api):
    api.client.gc_allocation.garbage_collect(first := stopped(api))
    refused(exceptions.URLNotFoundNomadException, api.client.ls.list_files, first)
    second = stopped(api)
    api.client.gc_all_allocations.garbage_collect()
    refused(exceptions.URLNotFoundNomadException, api.client.ls.list_files, second)
    api.job.deregister_job("web", purge=True)
    assert "web" not in api.jobs


SUBJECTS = [registration, operators, tasks, deployments, launches, following, removal]
