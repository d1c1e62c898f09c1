"""Calls an agent with python-nomad, and checks what that returns.

NOMAD_ADDR is the address of an agent with access control and without any token yet. The program fails unless every
method of the library that makes a request is called by a subject that passes: see recorder.py.
"""

import sys
import traceback

from nomad.api import exceptions

import cluster
import jobs
from check import NOWHERE, client, equal, eventually, lists, refused
from recorder import RECORDER

READER = 'namespace "default" {\n  policy = "read"\n}\n'


def tokens(api):
    own = api.acl.get_self_token()
    equal((own["SecretID"], own["Type"]), (api.get_token(), "management"))
    text = refused(exceptions.BadRequestNomadException, api.acl.generate_bootstrap)
    assert text.startswith("ACL bootstrap already done (reset index: "), text

    created = api.acl.create_token({"Name": "py", "Type": "client", "Policies": ["py-reader"]})
    accessor = created["AccessorID"]
    equal(api.acl.get_token(accessor), created)
    changed = {"AccessorID": accessor, "Name": "py2", "Type": "client", "Policies": ["py-reader"]}
    equal(api.acl.update_token(accessor, changed)["Name"], "py2")
    assert "py2" in [token["Name"] for token in api.acl.get_tokens()]
    text = refused(exceptions.URLNotFoundNomadException, api.acl.get_token, NOWHERE)
    equal(text, "ACL token not found")
    text = refused(exceptions.BadRequestNomadException, api.acl.create_token, {"Name": "x", "Type": "client"})
    assert "client token missing policies or roles" in text, text

    reader = client(created["SecretID"])
    equal(reader.jobs.get_jobs(), [])
    denied = exceptions.URLNotAuthorizedNomadException
    equal(refused(denied, reader.acl.get_tokens), "Permission denied")
    equal(api.acl.delete_token(accessor), True)
    equal(refused(denied, reader.jobs.get_jobs), "Permission denied")


def policies(api):
    policy = {"Name": "py-reader", "Description": "d", "Rules": READER}
    assert api.acl.create_policy("py-reader", policy).ok
    assert api.acl.update_policy("py-reader", {**policy, "Description": "e"}).ok
    equal(api.acl.get_policy("py-reader")["Description"], "e")
    assert "py-reader" in [policy["Name"] for policy in api.acl.get_policies()]
    equal(refused(exceptions.URLNotFoundNomadException, api.acl.get_policy, "nope"), "ACL policy not found")
    equal(api.acl.delete_policy("py-nope"), True)


def namespaces(api):
    assert api.namespace.create_namespace({"Name": "py", "Description": "d"}).ok
    assert api.namespace.update_namespace("py", {"Name": "py", "Description": "e"}).ok
    equal(api.namespace.get_namespace("py")["Description"], "e")
    assert "py" in api.namespace and "nope" not in api.namespace
    assert "py" in api.namespaces and "nope" not in api.namespaces
    equal(api.namespaces["py"]["Name"], "py")
    lists(api.namespaces, "py", "Name")
    # The library looks for an ID, which namespaces have in neither Nomad nor Tumen.
    try:
        raise AssertionError(api.namespace["py"])
    except KeyError as error:
        equal(error.args, ("ID",))
    equal([one["Name"] for one in api.namespaces.get_namespaces(prefix="p")], ["py"])
    assert api.namespace.delete_namespace("py").ok
    text = refused(exceptions.BaseNomadException, api.namespace.delete_namespace, "default")
    equal(text, "can not delete default namespace")


def variables(api):
    items = {"Items": {"user": "a"}}
    created = api.variable.create_variable("py/db", items, cas=0)
    equal(created["Items"], items["Items"])
    equal(api.variable.get_variable("py/db"), created)
    conflict = exceptions.VariableConflict
    text = refused(conflict, api.variable.create_variable, "py/db", items, cas=0)
    assert f'"ModifyIndex":{created["ModifyIndex"]}' in text, text
    updated = api.variable.create_variable("py/db", {"Items": {"user": "b"}}, cas=created["ModifyIndex"])
    equal(updated["CreateIndex"], created["CreateIndex"])
    assert "py/db" in api.variable and "nope" not in api.variable
    equal(api.variable["py/db"], updated)
    assert "py/db" in api.variables and "nope" not in api.variables
    equal(api.variables["py/db"]["ModifyIndex"], updated["ModifyIndex"])
    equal([one["Path"] for one in api.variables], ["py/db"])
    equal([one["Path"] for one in api.variables.get_variables(prefix="py/")], ["py/db"])
    refused(conflict, api.variable.delete_variable, "py/db", cas=created["ModifyIndex"])
    equal(api.variable.delete_variable("py/db", cas=updated["ModifyIndex"]).status_code, 204)
    equal(refused(exceptions.URLNotFoundNomadException, api.variable.get_variable, "py/db"), "variable not found")

    # Another namespace.
    assert api.namespace.create_namespace({"Name": "py"}).ok
    api.variable.create_variable("a", items, namespace="py")
    equal([one["Namespace"] for one in api.variables.get_variables(namespace="*")], ["py"])
    api.variable.delete_variable("a", namespace="py")
    assert api.namespace.delete_namespace("py").ok


SUBJECTS = [policies, tokens, namespaces, variables, *jobs.SUBJECTS, *cluster.SUBJECTS]


def main():
    api = client(client(None).acl.generate_bootstrap()["SecretID"])
    eventually(lambda: [node for node in api.nodes.get_nodes() if node["Status"] == "ready"])
    failed = False
    for subject in SUBJECTS:
        try:
            subject(api)
            RECORDER.end_subject(passed=True)
            print(f"ok     {subject.__name__}")
        except Exception:  # of any kind: the other subjects still run
            RECORDER.end_subject(passed=False)
            failed = True
            print(f"FAILED {subject.__name__}: {traceback.format_exc()}")
    return not RECORDER.report() or failed


if __name__ == "__main__":
    sys.exit(main())
