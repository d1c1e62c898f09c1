//! The driver is a function here; no test needs a GPU.

use super::*;

fn found(uuids: &[&str], problems: &[&str]) -> Look {
    let gpu = |uuid: &&str| Gpu {
        uuid: (*uuid).to_owned(),
        ..Gpu::default()
    };
    Look {
        gpus: uuids.iter().map(gpu).collect(),
        problems: problems.iter().map(ToString::to_string).collect(),
    }
}

fn states(look: &Look) -> Vec<String> {
    let state = |gpu: &Gpu| format!("{}: {}", gpu.uuid, gpu.problem.as_deref().unwrap_or("ok"));
    look.gpus.iter().map(state).collect()
}

/// What is known when the look that is due at `now` has ended.
fn settled(watch: &mut Watch, now: Instant) -> Look {
    watch.at(now);
    while watch.running.as_ref().is_some_and(|t| !t.is_finished()) {
        thread::yield_now();
    }
    watch.at(now)
}

#[test]
fn a_driver_that_loads_later_is_found_and_one_that_hangs_offers_nothing() {
    static DRIVER: Mutex<Option<Look>> = Mutex::new(None);
    let look = || DRIVER.lock().clone().unwrap_or(found(&[], &["not loaded"]));
    let start = Instant::now();
    let mut watch = Watch::new(look, start);
    *DRIVER.lock() = Some(found(&["a"], &[]));
    let early = settled(&mut watch, start + INTERVAL / 2);
    assert_eq!(early, found(&[], &["not loaded"]));
    assert_eq!(settled(&mut watch, start + INTERVAL), found(&["a"], &[]));

    let (hanging, due) = (DRIVER.lock(), start + INTERVAL * 2);
    assert_eq!(states(&watch.at(due)), ["a: ok"]);
    let silent = watch.at(due + LOOK_MAX);
    assert_eq!(states(&silent), ["a: NVIDIA's driver does not respond"]);
    drop(hanging);
    assert_eq!(states(&settled(&mut watch, due + LOOK_MAX)), ["a: ok"]);
}

#[test]
fn a_gpu_that_fails_keeps_its_place_with_the_reason_until_it_is_back() {
    let all = found(&["a", "b"], &[]);
    let failed = found(&["b"], &["GPU 0 fails"]).after(&all);
    assert_eq!(states(&failed), ["b: ok", "a: GPU 0 fails"]);
    assert_eq!(all.clone().after(&failed), all);
}

#[test]
fn an_instance_that_was_removed_is_no_failure() {
    let now = found(&["MIG-2"], &[]).after(&found(&["MIG-1", "GPU-1"], &[]));
    let expected = ["MIG-2: ok", "GPU-1: the driver no longer offers it"];
    assert_eq!(states(&now), expected);
}
