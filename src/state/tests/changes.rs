//! The encoding of every kind of change, which Raft logs store.

use std::time::Duration;

use bytes::Bytes;

use super::*;
use tumen_model::Eligibility;
use tumen_model::cluster::autopilot::AutopilotConfig;
use tumen_model::cluster::node::{Drain, DrainStatus, NodeEvent};
use tumen_model::cluster::pool::NodePool;
use tumen_model::scheduling::view::SchedulerConfig;

fn event() -> NodeEvent {
    NodeEvent {
        message: "said".into(),
        subsystem: "Cluster".into(),
        details: BTreeMap::new(),
        time: Timestamp(5),
        create_index: 6,
    }
}

/// One of each, with different values in neighbouring fields.
fn changes() -> Vec<Change> {
    let (job, node) = (Arc::new(job("web", 1)), node(1));
    let evals = || vec![eval(100, &job)];
    let eval = || Some(Box::new(eval(100, &job)));
    let deployment_update = || DeploymentUpdate {
        id: DeploymentId(uuid(3)),
        status: DeploymentStatus::Failed,
        description: "why".into(),
    };
    let registers = register_service(&alloc(10, &job, &node, EvalId(uuid(100))));
    vec![
        Change::Barrier,
        register((*job).clone(), Some(3)),
        Change::DeregisterJob {
            op: DeregisterJob {
                key: key(),
                purge: true,
                no_shutdown_delay: false,
            },
            eval: eval(),
        },
        Change::SetJobStability(SetJobStability {
            key: key(),
            version: 3,
            stable: true,
        }),
        Change::UpsertEvals(evals()),
        place(&job, 10, 1, 2),
        Change::UpsertNode {
            node: Box::new(node.clone()),
            evals: evals(),
        },
        Change::SetNodeStatus(SetNodeStatus {
            id: node.id,
            status: NodeStatus::Down,
            description: "why".into(),
            event: Some(event()),
            evals: evals(),
        }),
        Change::SetNodeEligibility {
            op: SetNodeEligibility {
                id: node.id,
                eligibility: Eligibility::Ineligible,
            },
            event: Some(event()),
            evals: evals(),
        },
        Change::SetNodeDrain(SetNodeDrain {
            id: node.id,
            drain: Some(Drain {
                deadline: Timestamp(7),
                started_at: Timestamp(8),
                spec: tumen_model::cluster::node::DrainSpec {
                    limit: tumen_model::cluster::node::DrainLimit::After(Duration::from_secs(60)),
                    ignore_system_jobs: true,
                },
            }),
            status: DrainStatus::Canceled,
            mark_eligible: true,
            meta: Some(BTreeMap::from([("k".into(), "v".into())])),
            event: event(),
            evals: evals(),
        }),
        update(10, AllocClientStatus::Failed),
        Change::SetDesiredTransition {
            allocs: vec![AllocId(uuid(10))],
            transition: DesiredTransition::stop(true),
            evals: evals(),
        },
        Change::UpsertDeployment(Box::new(deployment(1, &job))),
        Change::UpdateDeployment {
            update: deployment_update(),
            eval: eval(),
            revert: Some(Box::new((*job).clone())),
        },
        Change::SetDeploymentHealth {
            op: SetDeploymentHealth {
                id: DeploymentId(uuid(3)),
                healthy: vec![AllocId(uuid(4))],
                unhealthy: vec![AllocId(uuid(5)), AllocId(uuid(6))],
            },
            update: Some(deployment_update()),
            eval: eval(),
            revert: None,
        },
        Change::PromoteDeployment {
            op: PromoteDeployment {
                id: DeploymentId(uuid(3)),
                groups: vec!["app".into()],
            },
            eval: eval(),
        },
        Change::SetSchedulerConfig(SetConfig {
            config: SchedulerConfig::default(),
            cas: Some(8),
        }),
        registers,
        Change::DeleteService(DeleteService {
            namespace: "default".into(),
            id: "s".into(),
        }),
        Change::Collect(Garbage {
            evals: vec![EvalId(uuid(1))],
            allocs: vec![AllocId(uuid(2))],
            deployments: vec![DeploymentId(uuid(3))],
            jobs: vec![key()],
            nodes: vec![node.id],
        }),
        Change::UpsertPool(NodePool {
            name: "gpu".into(),
            ..NodePool::default()
        }),
        Change::DeletePool("gpu".into()),
        Change::SetAutopilotConfig(SetConfig {
            config: AutopilotConfig::default(),
            cas: Some(8),
        }),
        Change::SnapshotChunk(SnapshotChunk {
            digest: [1; 32],
            offset: 300,
            bytes: Bytes::from_static(b"piece"),
        }),
        Change::Restore { digest: [1; 32] },
    ]
}

#[test]
fn changes_keep_their_bytes() {
    let golden = include_str!("../../../tests/golden/changes_v1.hex");
    let golden: Vec<_> = golden.lines().filter_map(|l| l.split_once(' ')).collect();
    let changes = changes();
    assert_eq!(changes.len(), golden.len());
    for (value, (name, expected)) in changes.into_iter().zip(golden) {
        let bytes = Level::OLDEST.encode(&value).unwrap();
        let hex: String = bytes.iter().map(|b| format!("{b:02x}")).collect();
        assert_eq!(hex, expected, "{name}");
        assert_eq!(Level::OLDEST.decode::<Change>(&bytes).unwrap(), value);
    }
}
