//! Several regions: they find each other, share tokens, deploy in order, and work on when cut off.

use serde_json::Value;

use tumen_sim::cluster::{controls_access, starts_old};
use tumen_sim::http::send_request_with;
use tumen_sim::region::Region;
use tumen_sim::secure::Security;

use super::*;

/// A seed whose cluster has the newest version and no TLS.
fn seed(with_tokens: bool) -> u64 {
    let fits = |seed: &u64| {
        let is_open = Security::of(*seed) == Security::Open;
        !starts_old(*seed) && is_open && controls_access(*seed) == with_tokens
    };
    (0..).find(fits).unwrap()
}

/// Waits until every agent knows exactly these regions.
async fn all_know(cluster: &Cluster, regions: &[&Region], expected: Value) {
    let others = regions.iter().flat_map(|region| &region.machines);
    for machine in cluster.machines().chain(others) {
        let deadline = cluster.env.clock.now() + Duration::from_secs(30);
        loop {
            let request = (Method::GET, "/v1/regions", Value::Null);
            let known = send_request(
                &cluster.env,
                machine.http(),
                request,
                Duration::from_secs(9),
            );
            let known = known.await.unwrap().body;
            if known == expected {
                break;
            }
            assert!(
                cluster.env.clock.now() < deadline,
                "{}: {known}",
                machine.name
            );
            cluster.env.clock.sleep(Duration::from_millis(200)).await;
        }
    }
}

async fn wait_for_status(at: &Region, region: &str, version: u64, status: &str) -> Value {
    let is_wanted = |d: &Value| d["JobVersion"] == version && d["Status"] == status;
    let path = format!("/v1/job/web/deployments?region={region}");
    let find = |all: &Value| all.as_array()?.iter().find(|d| is_wanted(d)).cloned();
    find(&at.wait_for(&path, |all| find(all).is_some()).await).unwrap()
}

/// A service with one instance in `global` and two in `eu`, deployed in this order.
fn web(on_failure: &str) -> Value {
    let mut job = service("web", 0, json!({}));
    job["Update"]["AutoRevert"] = true.into();
    job["Update"]["HealthyDeadline"] = 10_000_000_000_u64.into();
    job["Update"]["ProgressDeadline"] = 20_000_000_000_u64.into();
    job["Multiregion"] = json!({
        "Strategy": {"MaxParallel": 1, "OnFailure": on_failure},
        "Regions": [{"Name": "global"}, {"Name": "eu", "Count": 2, "Meta": {"currency": "EUR"}}],
    });
    job
}

#[test]
fn regions_find_each_other_and_work_on_when_they_are_cut_off() {
    sim(seed(false), (3, 1), async |cluster: &mut Cluster| {
        let mut eu = Region::start(cluster, "eu", 1, 3).await;
        let mut asia = Region::start(cluster, "asia", 2, 1).await;
        all_know(cluster, &[&eu, &asia], json!(["asia", "eu", "global"])).await;

        // From a client, to a region whose server in use fails.
        let mut job = service("web", 1, json!({}));
        job["Region"] = "eu".into();
        cluster.register(&job).await.unwrap();
        assert!(cluster.view().job(&key("web")).is_none());
        for n in 0..3 {
            eu.machines[n].power_cut().await;
            let read = cluster.call(Method::GET, "/v1/job/web?region=eu", Value::Null);
            assert_eq!(read.await.unwrap().body["Region"], "eu");
            eu.machines[n].start().await;
        }

        // A blocking query ends with an error, and both sides go on.
        let index = asia
            .call(Method::GET, "/v1/jobs?region=global", Value::Null)
            .await
            .index;
        let blocking = format!("/v1/jobs?region=global&index={index}&wait=10m");
        let cut = async {
            cluster.env.clock.sleep(Duration::from_secs(1)).await;
            asia.cut_off(cluster);
        };
        let (ended, ()) = tokio::join!(asia.call(Method::GET, &blocking, Value::Null), cut);
        assert_eq!(ended.status, 500, "{}", ended.body);
        let has_failed = |members: &Value| {
            let members = members["Members"].as_array().into_iter().flatten();
            members
                .filter(|member| member["Status"] == "failed")
                .count()
                == 3
        };
        asia.wait_for("/v1/agent/members", has_failed).await;
        let refused = asia
            .call(Method::GET, "/v1/jobs?region=global", Value::Null)
            .await;
        let expected = "No path to region \"global\": none of its servers responds";
        assert_eq!(refused.body, expected);
        let local = json!({"Job": service("web", 1, json!({}))});
        assert_eq!(asia.call(Method::PUT, "/v1/jobs", local).await.status, 200);
        wait_for_status(&asia, "asia", 0, "successful").await;
        cluster.heal();
        asia.wait_for("/v1/jobs?region=global", Value::is_array)
            .await;

        // A region that is gone stays known until it is forced out.
        asia.machines[0].power_cut().await;
        cluster.env.clock.sleep(Duration::from_secs(15)).await;
        all_know(cluster, &[&eu], json!(["asia", "eu", "global"])).await;
        let leave = "/v1/agent/force-leave?node=asia1.asia";
        cluster.call(Method::PUT, leave, Value::Null).await.unwrap();
        all_know(cluster, &[&eu], json!(["eu", "global"])).await;
    });
}

#[test]
fn tokens_are_shared_and_outlive_the_link() {
    sim(seed(true), (1, 1), async |cluster: &mut Cluster| {
        // The authoritative region is down while the other one starts.
        cluster.kill("s1").await;
        let eu = Region::boot(cluster, "eu", 1, 3).await;
        cluster.env.clock.sleep(Duration::from_secs(30)).await;
        cluster.start("s1").await;
        eu.wait_until_ready().await;
        let write = async |path: &str, body: Value| {
            let written = eu.call(Method::PUT, path, body).await;
            assert_eq!(written.status, 200, "{path}: {}", written.body);
            written.body
        };
        let reads = async |token: &Value, path: &str| {
            let (secret, request) = (token["SecretID"].as_str(), (Method::GET, path, Value::Null));
            let (env, limit) = (&cluster.env, Duration::from_secs(30));
            let response = send_request_with(secret.unwrap(), env, eu.http(), request, limit);
            response.await.unwrap().status
        };
        let rules = "namespace \"shop\" { policy = \"read\" }";
        write("/v1/namespace", json!({"Name": "shop"})).await;
        write(
            "/v1/acl/policy/shop",
            json!({"Name": "shop", "Rules": rules}),
        )
        .await;
        write(
            "/v1/acl/role",
            json!({"Name": "sales", "Policies": [{"Name": "shop"}]}),
        )
        .await;
        let token =
            |global| json!({"Type": "client", "Roles": [{"Name": "sales"}], "Global": global});
        let global = write("/v1/acl/token", token(true)).await;
        let local = write("/v1/acl/token", token(false)).await;
        let (here, there) = (
            "/v1/jobs?namespace=shop",
            "/v1/jobs?namespace=shop&region=global",
        );
        assert_eq!(
            [reads(&global, here).await, reads(&global, there).await],
            [200, 200]
        );
        assert_eq!(
            [reads(&local, here).await, reads(&local, there).await],
            [200, 403]
        );
        assert_eq!(reads(&global, "/v1/jobs?region=global").await, 403);
        let bootstrap = eu.call(Method::PUT, "/v1/acl/bootstrap", Value::Null).await;
        assert_eq!(bootstrap.status, 400, "{}", bootstrap.body);

        eu.cut_off(cluster);
        let delete = format!("/v1/acl/token/{}", global["AccessorID"].as_str().unwrap());
        cluster
            .call(Method::DELETE, &delete, Value::Null)
            .await
            .unwrap();
        cluster.env.clock.sleep(Duration::from_secs(60)).await;
        assert_eq!(reads(&global, here).await, 200);
        write("/v1/acl/token", token(false)).await;
        let refused = eu
            .call(Method::PUT, "/v1/namespace", json!({"Name": "other"}))
            .await;
        assert!(refused.body.to_string().contains("No path to region"));

        cluster.heal();
        let is_copied = |tokens: &Value| tokens.as_array().is_some_and(|all| all.len() == 3);
        eu.wait_for("/v1/acl/tokens", is_copied).await;
        assert_eq!(
            [reads(&global, here).await, reads(&local, here).await],
            [403, 200]
        );
    });
}

#[test]
fn a_multiregion_job_is_deployed_in_order_and_reverted_everywhere() {
    sim(seed(true), (1, 1), async |cluster: &mut Cluster| {
        let eu = Region::start(cluster, "eu", 1, 1).await;
        all_know(cluster, &[&eu], json!(["eu", "global"])).await;

        // Nothing is registered if one region refuses its copy.
        let mut refused = web("fail_all");
        refused["Multiregion"]["Regions"][1]["NodePool"] = "missing".into();
        let error = cluster.register(&refused).await.unwrap_err();
        assert!(
            error.contains("region \\\"eu\\\"") && error.contains("node pool"),
            "{error}"
        );
        assert!(cluster.view().job(&key("web")).is_none());

        cluster.register(&web("fail_all")).await.unwrap();
        wait_for_status(&eu, "eu", 0, "pending").await;
        wait_for_status(&eu, "global", 0, "running").await;
        let allocs = eu.call(Method::GET, "/v1/allocations", Value::Null).await;
        assert_eq!(allocs.body, json!([]));
        wait_for_status(&eu, "global", 0, "blocked").await;
        let done = wait_for_status(&eu, "eu", 0, "successful").await;
        assert_eq!(done["TaskGroups"]["g"]["HealthyAllocs"], 2);
        wait_for_status(&eu, "global", 0, "successful").await;
        cluster.register(&web("fail_all")).await.unwrap();
        let copy = eu.call(Method::GET, "/v1/job/web", Value::Null).await.body;
        assert_eq!(
            (&copy["Version"], &copy["Meta"]["currency"]),
            (&json!(0), &json!("EUR"))
        );

        // It fails in the second region only.
        let mut broken = version(web("fail_all"), 1);
        broken["Multiregion"]["Regions"][1]["Datacenters"] = json!(["nowhere"]);
        cluster.register(&broken).await.unwrap();
        let running = wait_for_status(&eu, "eu", 1, "running").await;
        let fail = format!("/v1/deployment/fail/{}", running["ID"].as_str().unwrap());
        assert_eq!(eu.call(Method::PUT, &fail, Value::Null).await.status, 200);
        let failed = wait_for_status(&eu, "global", 1, "failed").await;
        let expected = "Failed because of an error in peer region - rolling back to job version 0";
        assert_eq!(failed["StatusDescription"], expected);
        for region in ["global", "eu"] {
            let reverted = wait_for_status(&eu, region, 2, "successful").await;
            assert_eq!(reverted["IsMultiregion"], false);
        }

        let stop = "/v1/job/web?global=true";
        assert_eq!(eu.call(Method::DELETE, stop, Value::Null).await.status, 200);
        assert!(cluster.view().job(&key("web")).unwrap().stop);
    });
}

#[test]
fn an_operator_finishes_a_deployment_whose_peer_is_cut_off() {
    sim(seed(false), (1, 1), async |cluster: &mut Cluster| {
        let eu = Region::start(cluster, "eu", 1, 1).await;
        all_know(cluster, &[&eu], json!(["eu", "global"])).await;
        // A job on every node waits for its turn, too.
        let mut job = web("");
        job["Type"] = "system".into();
        job["TaskGroups"][0]["Count"] = 1.into();
        job["TaskGroups"][0]["ReschedulePolicy"] = Value::Null;
        cluster.register(&job).await.unwrap();
        eu.cut_off(cluster);
        cluster.env.clock.sleep(Duration::from_secs(60)).await;
        let id = wait_for_status(&eu, "eu", 0, "pending").await["ID"].clone();
        let allocs = eu.call(Method::GET, "/v1/allocations", Value::Null).await;
        assert_eq!(allocs.body, json!([]));
        let update = async |verb: &str| {
            let path = format!("/v1/deployment/{verb}/{}", id.as_str().unwrap());
            eu.call(Method::PUT, &path, json!({"DeploymentID": id}))
                .await
                .status
        };
        assert_eq!(update("unblock").await, 400);
        assert_eq!(update("pause").await, 200); // without `Pause`, it resumes
        let blocked = wait_for_status(&eu, "eu", 0, "blocked").await;
        assert_eq!(blocked["TaskGroups"]["g"]["HealthyAllocs"], 1);
        assert_eq!(update("unblock").await, 200);
        wait_for_status(&eu, "eu", 0, "successful").await;
        cluster.heal();
        wait_for_status(&eu, "global", 0, "successful").await;
    });
}
