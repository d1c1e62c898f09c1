//! Tests variables and their root keys on real servers: rotation, failover, locks, and a snapshot
//! that is restored in another cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use super::servers::Cluster;
use crate::harness::eventually;
use crate::harness::testnets::{Testnets, address};

/// The root keys of a server.
fn keys(nets: &Testnets, net: &str, server: &str) -> Vec<PathBuf> {
    let dir = nets
        .root()
        .join(net)
        .join(server)
        .join("data/server/keystore");
    let files = fs::read_dir(dir).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = files.map(|file| file.path()).collect();
    paths.sort();
    paths
}

#[test]
fn every_server_can_decrypt_variables() {
    let cluster = Cluster::up("-clients=1 -driver=mock");
    let nets = &cluster.nets;
    let url = |n: usize| format!("http://{}", cluster.http[n]);
    let any = url(0);
    let put = nets.run(&format!(
        "var put -address={any} -out=none app/db password=s3cret"
    ));
    assert!(put.ok().starts_with("Created variable \"app/db\""));
    let again = nets.run(&format!("var put -address={any} app/db password=other"));
    assert!(
        again.code == 1 && again.err.contains("Check-and-Set conflict"),
        "{again:?}"
    );

    let rotated = nets.run(&format!(
        "operator root keyring rotate -address={any} -now -full"
    ));
    assert!(rotated.ok().contains("active"));
    eventually("everything is encrypted again", || {
        let keys = nets.run(&format!("operator root keyring list -address={any}"));
        (keys.out.contains("inactive") && !keys.out.contains("rekeying")).then_some(())
    });
    for server in ["s1", "s2", "s3"] {
        let keys = eventually("each server has both keys", || {
            Some(keys(nets, "t", server)).filter(|keys| keys.len() == 2)
        });
        let mode = fs::metadata(&keys[0]).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
    }

    let leader = cluster.leader().unwrap();
    cluster.kill(&leader);
    for n in (0..3).filter(|n| format!("s{}", n + 1) != leader) {
        eventually("the others can decrypt it", || {
            let got = nets.run(&format!(
                "var get -address={} -item=password app/db",
                url(n)
            ));
            (got.out == "s3cret").then_some(())
        });
    }
    nets.run("testnet down").ok();
}

#[test]
fn a_restored_snapshot_needs_its_root_key() {
    let nets = Testnets::new();
    let start = |name: &str| {
        nets.run(&format!(
            "testnet up {name} -servers=1 -clients=1 -driver=mock"
        ))
        .ok();
        let env = nets.run(&format!("testnet env {name}")).ok();
        address(&env)
    };
    let (old, new) = (start("old"), start("new"));
    let file = nets.dir.path().join("vars.snap").display().to_string();
    nets.run(&format!("var put -address={old} app/db password=s3cret"))
        .ok();
    nets.run(&format!("operator snapshot save -address={old} {file}"))
        .ok();
    nets.run(&format!("var put -address={new} own a=1")).ok();

    let restored = nets.run(&format!("operator snapshot restore -address={new} {file}"));
    let key = keys(&nets, "old", "s1").pop().unwrap();
    let id = key.file_stem().unwrap().to_str().unwrap();
    assert!(
        restored
            .err
            .contains(&format!("No server has root key {id}")),
        "{restored:?}"
    );
    let get = format!("var get -address={new} -item=password app/db");
    let missing = nets.run(&get);
    assert!(missing.err.contains(id), "{missing:?}");
    nets.run(&format!("var put -address={new} later a=1")).ok();

    let target = keys(&nets, "new", "s1").pop().unwrap();
    fs::copy(&key, target.with_file_name(key.file_name().unwrap())).unwrap();
    eventually("the copied key is found", || {
        (nets.run(&get).out == "s3cret").then_some(())
    });

    let lock = nets.run(&format!("var lock -address={new} app/lock echo held"));
    assert_eq!(lock.ok(), "held\n");
    let failed = nets.run(&format!("var lock -address={new} app/lock exit 7"));
    assert_eq!(failed.code, 7, "{failed:?}");
    for net in ["old", "new"] {
        nets.run(&format!("testnet down {net}")).ok();
    }
}
