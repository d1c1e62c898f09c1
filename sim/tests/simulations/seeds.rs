//! Runs the first random scenarios. `cargo sim` runs more.

use tumen_sim::run::first_difference;
use tumen_sim::scenario::Scenario;

fn check(seeds: impl Iterator<Item = u64>) {
    for seed in seeds {
        let result = Scenario::draw(seed).run();
        assert_eq!(
            result.failures, [""; 0],
            "cargo sim -- --replay {seed} --trace"
        );
    }
}

// Two tests, so that both run at once.

#[test]
fn the_first_seeds_have_no_failures() {
    check(0..6);
}

#[test]
fn the_next_seeds_have_no_failures() {
    check(6..12);
}

#[test]
fn runs_with_the_same_seed_are_identical() {
    let scenario = Scenario::draw(3);
    if let Some(first_difference) = first_difference(&scenario.run(), &scenario.run()) {
        panic!("{first_difference}");
    }
}
