//! The wire format of operations, which agents of different versions exchange.

use uuid::Uuid;

use super::*;
use tumen_model::Level;
use tumen_model::cluster::node::{DrainLimit, DrainSpec};
use tumen_model::job::{JobSpec, JobType};
use tumen_model::operation::*;
use tumen_model::scheduling::view::Algorithm;
use tumen_model::{AllocClientStatus, AllocUpdate, Eligibility, SmallMap};

fn uuid(n: u128) -> Uuid {
    Uuid::from_u128(n)
}

fn spec() -> JobSpec {
    JobSpec {
        region: "global".into(),
        namespace: "default".into(),
        id: "web".into(),
        name: "web".into(),
        kind: JobType::Batch,
        priority: 50,
        all_at_once: true,
        datacenters: vec!["*".into()],
        node_pool: "default".into(),
        constraints: Vec::new(),
        affinities: Vec::new(),
        spreads: Vec::new(),
        groups: Vec::new(),
        meta: BTreeMap::new(),
        ui: None,
        update: None,
        periodic: None,
        parent: None,
        parameterized: None,
        dispatch: None,
        multiregion: None,
    }
}

/// One of each, with different values in neighbouring fields. The encoding of nodes is tested by
/// the saved states in `tests/golden`.
fn operations() -> Vec<Op> {
    let key = JobKey::new("default", "web");
    vec![
        Op::RegisterJob(Box::new(RegisterJob {
            job: spec(),
            enforce_index: Some(7),
            submission: None,
            preserve_counts: true,
            eval_priority: 9,
            warnings: vec!["odd".into()],
            default_pool: false,
        })),
        Op::PlanJob(PlanJob {
            job: Box::new(spec()),
            diff: true,
            default_pool: false,
        }),
        Op::DeregisterJob {
            op: DeregisterJob {
                key: key.clone(),
                purge: true,
                no_shutdown_delay: false,
            },
            eval_priority: 9,
        },
        Op::EvaluateJob(EvaluateJob {
            key: key.clone(),
            force_reschedule: true,
        }),
        Op::RevertJob(RevertJob {
            key: key.clone(),
            version: 3,
            enforce_version: Some(4),
        }),
        Op::SetJobStability(SetJobStability {
            key: key.clone(),
            version: 3,
            stable: true,
        }),
        Op::ScaleJob(ScaleJob {
            key,
            group: "app".into(),
            count: 5,
            enforce_index: Some(6),
            note: Default::default(),
        }),
        Op::StopAlloc(StopAlloc {
            id: AllocId(uuid(1)),
            no_shutdown_delay: true,
            reschedule: false,
        }),
        Op::SetNodeEligibility(SetNodeEligibility {
            id: NodeId(uuid(2)),
            eligibility: Eligibility::Ineligible,
        }),
        Op::DrainNode(DrainNode {
            id: NodeId(uuid(2)),
            spec: Some(DrainSpec {
                limit: DrainLimit::After(Duration::from_secs(60)),
                ignore_system_jobs: true,
            }),
            mark_eligible: true,
            meta: BTreeMap::from([("message".into(), "new disk".into())]),
        }),
        Op::EvaluateNode(NodeId(uuid(2))),
        Op::PurgeNode(NodeId(uuid(2))),
        Op::FailDeployment(DeploymentId(uuid(3))),
        Op::PauseDeployment(PauseDeployment {
            id: DeploymentId(uuid(3)),
            pause: true,
        }),
        Op::PromoteDeployment(PromoteDeployment {
            id: DeploymentId(uuid(3)),
            groups: vec!["app".into()],
        }),
        Op::SetDeploymentHealth(SetDeploymentHealth {
            id: DeploymentId(uuid(3)),
            healthy: vec![AllocId(uuid(4))],
            unhealthy: vec![AllocId(uuid(5)), AllocId(uuid(6))],
        }),
        Op::SetSchedulerConfig(SetConfig {
            config: SchedulerConfig {
                algorithm: Algorithm::Spread,
                ..SchedulerConfig::default()
            },
            cas: Some(8),
        }),
        Op::SystemGc,
        Op::UpdateAllocs(
            NodeCredentials {
                node: NodeId(uuid(2)),
                secret: uuid(7),
            },
            vec![AllocUpdate {
                id: AllocId(uuid(1)),
                client_status: AllocClientStatus::Running,
                client_description: "up".into(),
                task_states: SmallMap::new(),
                healthy: Some((true, Timestamp(5))),
                network: None,
                data: None,
            }]
            .into(),
        ),
        Op::SetServices(
            NodeCredentials {
                node: NodeId(uuid(2)),
                secret: uuid(7),
            },
            SetServices {
                alloc: AllocId(uuid(1)),
                services: vec![ServiceRegistration {
                    id: "s".into(),
                    name: "web".into(),
                    namespace: "default".into(),
                    node_id: NodeId(uuid(2)),
                    datacenter: "dc1".into(),
                    job_id: "web".into(),
                    alloc_id: AllocId(uuid(1)),
                    tags: vec!["t".into()],
                    address: "127.0.0.1".into(),
                    port: 80,
                    create_index: 1,
                    modify_index: 2,
                    health: Default::default(),
                    meta: BTreeMap::new(),
                    sidecar: None,
                }],
            },
        ),
        Op::NodeRestarting(NodeCredentials {
            node: NodeId(uuid(2)),
            secret: uuid(7),
        }),
        Op::DeleteService(DeleteService {
            namespace: "default".into(),
            id: "s".into(),
        }),
        Op::UpsertPool(NodePool {
            name: "gpu".into(),
            ..NodePool::default()
        }),
        Op::DeletePool("gpu".into()),
        Op::SetAutopilotConfig(SetConfig {
            config: AutopilotConfig::default(),
            cas: Some(8),
        }),
        Op::RemoveServer(uuid(9)),
        Op::TransferLeadership(Some(uuid(9))),
        Op::SnapshotChunk(SnapshotChunk {
            digest: [1; 32],
            offset: 300,
            bytes: Bytes::from_static(b"piece"),
        }),
        Op::Restore([1; 32]),
    ]
}

#[test]
fn the_wire_format_of_operations_is_stable() {
    let golden = include_str!("../../../tests/golden/operations_v1.hex");
    let golden: Vec<_> = golden.lines().filter_map(|l| l.split_once(' ')).collect();
    let operations = operations();
    assert_eq!(operations.len(), golden.len());
    for (value, (name, expected)) in operations.into_iter().zip(golden) {
        let bytes = Level::OLDEST.encode(&value).unwrap();
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, expected, "{name}");
        assert_eq!(Level::OLDEST.decode::<Op>(&bytes).unwrap(), value);
    }
}
