//! The simulator of volumes as a test: every profile, a fixed number of seeds, and all seeds that ever failed.

use hotspare_volume_sim::{profile, run};

const SEEDS: u64 = 6;

#[test]
fn invariants_hold_in_every_profile() {
    for profile in profile::all() {
        let (mut joins, mut contradicted) = (0, 0);
        for seed in 1..=SEEDS {
            let outcome = run(&profile, seed, false);
            assert!(
                outcome.broken.is_none(),
                "profile {} seed {seed}: {:?}",
                profile.name,
                outcome.broken
            );
            joins += outcome.stats.joins;
            contradicted += outcome.stats.contradicted;
        }
        assert!(
            joins > 2 * SEEDS,
            "profile {}: copies were hardly ever lost and back ({joins})",
            profile.name
        );
        let apart = profile.apart && profile.restores.is_some();
        assert_eq!(
            apart,
            contradicted > 0,
            "profile {}: disks that were restored without their metadata",
            profile.name
        );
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
            .find(|profile| profile.name == name)
            .expect("a profile");
        let outcome = run(&profile, seed, false);
        assert!(outcome.broken.is_none(), "{line}: {:?}", outcome.broken);
    }
}
