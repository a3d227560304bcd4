//! The simulator as a test: every profile, a fixed number of seeds, and all seeds that ever failed.

use hotspare_sim::{profile, run};

const SEEDS: u64 = 40;

// Two tests share the profiles, so that they run in parallel.
#[test]
fn invariants_hold_in_even_profiles() {
    check_every_other_profile(0);
}

#[test]
fn invariants_hold_in_odd_profiles() {
    check_every_other_profile(1);
}

fn check_every_other_profile(first: usize) {
    for profile in profile::all().into_iter().skip(first).step_by(2) {
        let mut acquisitions = 0;
        for seed in 1..=SEEDS {
            let outcome = run(&profile, seed, false);
            assert!(
                outcome.broken.is_none(),
                "profile {} seed {seed}: {:?}",
                profile.name,
                outcome.broken
            );
            acquisitions += outcome.stats.acquisitions;
        }
        assert!(
            acquisitions > SEEDS,
            "profile {}: the role hardly moved ({acquisitions})",
            profile.name
        );
    }
}

#[test]
fn outcomes_are_correct_in_every_scenario() {
    for profile in profile::outcomes() {
        for seed in 1..=SEEDS {
            assert_eq!(
                run(&profile, seed, false).broken,
                None,
                "profile {} seed {seed}",
                profile.name
            );
        }
    }
}

#[test]
fn one_run_of_each_profile_passes() {
    for profile in profile::all().into_iter().chain(profile::outcomes()) {
        assert_eq!(run(&profile, 1, false).broken, None, "{}", profile.name);
    }
}

#[test]
fn a_seed_replays_exactly() {
    let profile = &profile::all()[0];
    assert_eq!(run(profile, 7, true).trace, run(profile, 7, true).trace);
}

#[test]
fn regression_seeds_pass() {
    for line in include_str!("regressions.txt")
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty())
    {
        let (name, rest) = line.split_once(' ').expect("profile seed why");
        let seed = rest
            .split(' ')
            .next()
            .and_then(|seed| seed.parse().ok())
            .expect("a seed");
        let profile = profile::all()
            .into_iter()
            .chain(profile::outcomes())
            .find(|profile| profile.name == name)
            .expect("a profile");
        let outcome = run(&profile, seed, false);
        assert!(outcome.broken.is_none(), "{line}: {:?}", outcome.broken);
    }
}
