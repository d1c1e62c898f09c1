//! Jobs that launch others, while servers fail.

use std::collections::BTreeSet;

use super::*;
use tumen_sim::jobs::batch;

/// The seconds at which the children of `tick` were launched. Each child ran once.
fn launches(cluster: &Cluster) -> BTreeSet<i64> {
    let view = cluster.view();
    let mut found = BTreeSet::new();
    for (key, row) in view.job_rows() {
        let Some(second) = key.id.as_str().strip_prefix("tick/periodic-") else {
            continue;
        };
        assert_eq!(row.versions.len(), 1, "{key} was registered once");
        let allocs = view.allocs_of_job(key);
        let starts: Vec<u32> = allocs.iter().map(|a| cluster.starts(a.id)).collect();
        assert_eq!(starts, [1], "{key} ran once");
        found.insert(second.parse().unwrap());
    }
    found
}

/// The job is launched every ten seconds. Leaders are killed, lose power and are isolated.
#[test]
fn each_periodic_launch_happens_once_while_leaders_fail() {
    sim_twice(31, (3, 2), async |cluster: &mut Cluster| {
        fault::upgrade_all(cluster).await;
        cluster.wait_until_ready().await;
        let mut tick = batch("tick", 1, "1s");
        tick["Periodic"] = json!({"Specs": ["*/10 * * * * * *"]});
        cluster.register(&tick).await.unwrap();
        for round in 0..6 {
            cluster.env.clock.sleep(Duration::from_secs(17)).await;
            let leader = cluster.resolve(LEADER);
            match round % 3 {
                0 => cluster.kill(&leader).await,
                1 => cluster.power_cut(&leader).await,
                _ => cluster.isolate(&leader),
            }
            cluster.env.clock.sleep(Duration::from_secs(12)).await;
            cluster.heal();
            fault::start_all(cluster).await;
        }
        cluster.wait_until_ready().await;
        cluster.env.clock.sleep(Duration::from_secs(35)).await;
        cluster.stop_job("tick").await.unwrap();
        cluster.wait_until_settled().await;
        let launches: Vec<i64> = launches(cluster).into_iter().collect();
        assert!(launches.iter().all(|second| second % 10 == 0));
        // Another leader is elected before the second launch after a failure.
        for pair in launches.windows(2) {
            assert!(pair[1] - pair[0] <= 20, "{launches:?}");
        }
        let last = &launches[launches.len() - 3..];
        assert_eq!([last[1] - last[0], last[2] - last[1]], [10, 10]);
        assert!(launches.len() > 15, "{launches:?}");
    });
}
