//! A job from its file to its end. Each subject continues where the one before has ended.

use nomad_client_rs::allocation::{Allocation, ListAllocationsOptions, RestartAllocationRequest};
use nomad_client_rs::deployment::ListDeploymentsOptions;
use nomad_client_rs::job::{
    CreateJobRequest, DispatchJobRequest, Job, ListJobsOptions, ParseJobRequest,
    ReadJobSubmissionOptions, StopJobOptions, Submission,
};
use nomad_client_rs::{ClientError, NomadClient};

use crate::check::{default, entry, eventually, only, refused, some};

const WEB: &str = include_str!("../../web.nomad.hcl");

/// Converts a job file, with the text of a file of variables.
fn parse(api: &NomadClient, text: &str, variables: &str) -> Job {
    call!(api.parse_job(&ParseJobRequest {
        job_hcl: some(text),
        variables: some(variables),
        canonicalize: Some(true),
        ..default()
    }))
}

fn register(api: &NomadClient, job: Job) {
    call!(api.create_job(&CreateJobRequest {
        job: Some(job),
        ..default()
    }));
}

/// Waits for an allocation of the current version of a job that is wanted, and has this status.
pub fn allocation(api: &NomadClient, job: &str, status: &str) -> Allocation {
    let version = call!(api.read_job(job, &default())).version;
    let filter =
        format!(r#"JobID == "{job}" and ClientStatus == "{status}" and DesiredStatus == "run""#);
    let wanted = ListAllocationsOptions {
        filter: Some(filter),
        ..default()
    };
    let id = eventually(|| {
        let found = call!(api.list_allocations(&wanted));
        found
            .into_iter()
            .find(|alloc| alloc.job_version == version)?
            .id
    });
    call!(api.read_allocation(&id, &default()))
}

fn running(api: &NomadClient) -> Allocation {
    allocation(api, "web", "running")
}

pub fn registration(api: &NomadClient) {
    let request = CreateJobRequest {
        job: Some(parse(api, WEB, "")),
        submission: Some(Submission {
            source: some(WEB),
            format: some("hcl2"),
            ..default()
        }),
        enforce_index: Some(true),
        job_modify_index: Some(0),
        ..default()
    };
    let created = call!(api.create_job(&request));
    let again = refused(attempt!(api.create_job(&request)));
    assert!(
        again.starts_with("500 Enforcing job modify index 0"),
        "{again}"
    );
    let alloc = running(api);
    assert_eq!(alloc.eval_id, created.eval_id);
    assert_eq!(
        only(call!(api.list_job_allocations("web", &default()))).id,
        alloc.id
    );

    let job = call!(api.read_job("web", &default()));
    assert_eq!(job.job_modify_index, created.job_modify_index);
    assert_eq!(job.meta, Some(entry("team", "shop")));
    let first = ReadJobSubmissionOptions {
        version: Some(0),
        ..default()
    };
    assert_eq!(
        call!(api.read_job_submission("web", &first)).source,
        some(WEB)
    );
    let by_prefix = ListJobsOptions {
        prefix: some("we"),
        ..default()
    };
    let summary = only(call!(api.list_jobs(&by_prefix))).job_summary.unwrap();
    assert_eq!(summary.summary.unwrap()["web"].running, Some(1));
}

pub fn files(api: &NomadClient) {
    let (id, path) = (running(api).id.unwrap(), "web/local/out");
    eventually(|| (attempt!(api.read_allocation_file(&id, path)).ok()? == "hello\n").then_some(()));
    assert_eq!(
        only(call!(api.list_allocation_files(&id, "web/local"))).name,
        some("out")
    );
    let file = call!(api.read_allocation_file_metadata(&id, path));
    assert_eq!((file.size, file.is_dir), (Some(6), Some(false)));
}

pub fn services(api: &NomadClient) {
    let instance = eventually(|| call!(api.read_service("web", &default())).pop());
    let resources = running(api).allocated_resources.unwrap();
    let port = only(resources.shared.unwrap().ports.unwrap());
    assert_eq!(
        (instance.address, instance.port),
        (port.host_ip, port.value)
    );
    let namespace = only(call!(api.list_services(&default())));
    assert_eq!(only(namespace.services).service_name, some("web"));
}

pub fn allocations(api: &NomadClient) {
    let id = running(api).id.unwrap();
    let task = RestartAllocationRequest {
        task_name: some("web"),
        ..default()
    };
    call!(api.restart_allocation(&id, &task));
    eventually(|| (running(api).task_states?["web"].restarts == Some(1)).then_some(()));
    let stopped = call!(api.stop_allocation(&id));
    assert_ne!(stopped.eval_id.unwrap(), "");
    eventually(|| (running(api).previous_allocation == some(&id)).then_some(()));
}

pub fn deployments(api: &NomadClient) {
    let alloc = running(api);
    let id = alloc.deployment_id.unwrap();
    let deployment = call!(api.read_deployment(&id));
    assert_eq!(
        deployment.task_groups.unwrap()["web"].desired_total,
        Some(1)
    );
    let by_prefix = ListDeploymentsOptions {
        prefix: some(&id[..8]),
        ..default()
    };
    assert_eq!(
        only(call!(api.list_deployments(&by_prefix))).job_id,
        some("web")
    );
    let allocs = call!(api.list_deployment_allocations(&id));
    assert!(allocs.iter().any(|one| one.id == alloc.id), "{allocs:?}");

    // The library needs a number in RevertedJobVersion, which is null without a rollback, as in Nomad.
    let failed = attempt!(api.fail_deployment(&id));
    assert!(
        matches!(failed, Err(ClientError::ResponseUnreadable(_))),
        "{failed:?}"
    );
    assert_eq!(call!(api.read_deployment(&id)).status, some("failed"));
}

pub fn rollback(api: &NomadClient) {
    let version = |min_healthy_time: &str| {
        let variables = format!("min_healthy_time = {min_healthy_time:?}");
        register(
            api,
            parse(api, include_str!("../jobs/rollback.nomad.hcl"), &variables),
        );
        allocation(api, "rollback", "running")
            .deployment_id
            .unwrap()
    };
    version("10ms");
    eventually(|| {
        call!(api.read_job("rollback", &default()))
            .stable?
            .then_some(())
    });
    let second = version("4m");
    assert_eq!(call!(api.fail_deployment(&second)).reverted_job_version, 0);
    assert_eq!(call!(api.read_job("rollback", &default())).version, Some(2));
}

pub fn dispatch(api: &NomadClient) {
    register(api, parse(api, include_str!("../jobs/call.nomad.hcl"), ""));
    let request = DispatchJobRequest {
        job_id: some("call"),
        meta: Some(entry("status", "3")),
        payload: some("ZGF0YQ=="),
    };
    let child = call!(api.dispatch_job("call", &request))
        .dispatched_job_id
        .unwrap();
    assert_eq!(
        call!(api.read_job(&child, &default())).payload,
        request.payload
    );
    let tasks = allocation(api, &child, "failed").task_states.unwrap();
    assert_eq!(tasks["exit"].find_last_exit_code(), Some(3));
}

pub fn removal(api: &NomadClient) {
    call!(api.stop_job("web", &default()));
    assert_eq!(call!(api.read_job("web", &default())).stop, Some(true));
    call!(api.stop_job(
        "web",
        &StopJobOptions {
            purge: Some(true),
            ..default()
        }
    ));
    assert_eq!(
        refused(attempt!(api.read_job("web", &default()))),
        "404 job not found"
    );
}
