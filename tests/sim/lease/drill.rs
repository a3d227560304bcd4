//! Disables one rule at a time and verifies that an invariant fails.

use crate::outcomes::Scenario;
use crate::seeded::{self, Seeded};
use crate::{Profile, profile, run};
use std::fmt::Write;
use std::process::ExitCode;
use std::time::Duration;

/// CPU time within which a fault has to be found.
pub const BUDGET: Duration = Duration::from_secs(60);

/// Faults whose interleaving is too rare for random seeds. The model or the specification shows the violation instead.
const IN_THE_MODEL: [(&str, &str); 3] = [
    ("PromisesCountForEver", "I1, in `make model`"),
    ("TransferFromMinority", "I1, in `make proof`"),
    ("TransferForgetsValue", "I1, in `make proof`"),
];

/// Faults that no profile provokes. The core's unit tests enable each and check that its test fails.
const BY_UNIT_TEST: [&str; 13] = [
    "SoloBeforeClaim",
    "SoloValueNotSpread",
    "PromiseIgnoredInAccept",
    "PromiseKeepsProposal",
    // The mark of a pin (P14) hides these two, because every simulated candidate obeys it.
    "PinEchoedBeforeStored",
    "PinWithoutEchoes",
    "PinWithoutRefresh",
    "PinSurvivesReconfiguration",
    "UnpinWithoutWaiting",
    "UnpinWithoutRefresh",
    "TakeoverOutlivesRequest",
    "DiskIgnoresEra",
    "DiskRollbackIgnored",
];

/// Returns what detects `fault` if no run does.
fn other_detection(fault: &Seeded) -> Option<&'static str> {
    let in_the_model = IN_THE_MODEL
        .iter()
        .find(|(name, _)| *name == fault.name())
        .map(|(_, how)| *how);
    in_the_model.or(BY_UNIT_TEST
        .contains(&fault.name().as_str())
        .then_some("a unit test of `crates/core`"))
}

/// Rules that matter only in a fence pair (F3, F4).
const OF_TWO_VOTERS: [&str; 2] = ["CreditForAnyBoot", "CreditOutlivesReturn"];

/// Faults that must be found by their outcomes alone, and the scenario in which they can occur.
const BY_OUTCOME: [(&str, Scenario); 34] = [
    ("ReleasesBeforeStop", Scenario::Regrouping),
    ("SetEndsWithVolume", Scenario::VolumeRemoval),
    ("NoReservations", Scenario::Regrouping),
    ("ReservationsForgotten", Scenario::Regrouping),
    ("ExtendsBeforeGrant", Scenario::Regrouping),
    ("AcceptIgnoresLease", Scenario::ThreeVoters),
    ("TransferIgnoresLease", Scenario::VoterChange),
    ("AnyMachine", Scenario::ClonedMachine),
    ("ReloadReleasesLock", Scenario::Lock),
    ("RestoredVotersStayLost", Scenario::Force),
    ("CreditEndsEarly", Scenario::FencePair),
    ("HellosPreventFencing", Scenario::FencePair),
    ("OutdatedRegisterRefuses", Scenario::GroupAddedAgain),
    ("DeadVoterCounts", Scenario::ThreeVoters),
    ("RenewalsIgnoreBallots", Scenario::RestoredWitness),
    ("ReadmissionFromMinority", Scenario::Force),
    ("SurvivorsNotMerged", Scenario::Force),
    ("SuspensionSurvivesOverride", Scenario::Force),
    ("SoloHolderSuspends", Scenario::ManualPair),
    ("PromiseIgnoredInPrepare", Scenario::Pin),
    ("PinnedIsFenced", Scenario::Pin),
    ("TakeoverWhileHeard", Scenario::ManualPair),
    ("TakeoverKeepsBallot", Scenario::ManualPair),
    ("SoloOutbidsTakeover", Scenario::ManualPair),
    ("DropForgotten", Scenario::ManualPair),
    ("VacancyAssumed", Scenario::AddressPair),
    ("PinMarkIgnored", Scenario::Pin),
    ("NoCatchUp", Scenario::RestoredWitness),
    ("SoloSetRecovered", Scenario::Pin),
    ("DiskRepliesUnwritten", Scenario::QuorumDisk),
    ("DiskGrantNotCounted", Scenario::QuorumDisk),
    ("DiskChangeIgnored", Scenario::QuorumDisk),
    ("DiskIgnoresResources", Scenario::DiskRegrouping),
    ("DiskGrantUnconfirmed", Scenario::DiskRegrouping),
];

/// Where to look for a fault.
#[derive(Clone, Copy)]
pub struct Search<'a> {
    /// `None` selects the profiles that are relevant to each fault.
    pub profiles: Option<&'a [Profile]>,
    pub first_seed: u64,
}

/// A fault that was found.
pub struct Detection {
    /// The violated invariant.
    pub promise: String,
    pub profile: &'static str,
    pub runs: u64,
    pub seconds: f64,
}

/// CPU time of this thread.
fn cpu() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    let nanos = text
        .split(' ')
        .next()
        .and_then(|nanos| nanos.parse().ok())
        .unwrap_or(0);
    Duration::from_nanos(nanos)
}

/// Returns whether a seed passes with all rules enabled. Otherwise its failure says nothing about `fault`.
fn passes_without(fault: Seeded, profile: &Profile, seed: u64) -> bool {
    Seeded::enforce(None);
    let passes = run(profile, seed, false).broken.is_none();
    Seeded::enforce(Some(fault));
    passes
}

/// Returns the profiles in which `fault` can have an effect.
fn relevant_profiles(fault: Seeded) -> Vec<Profile> {
    let mut profiles = profile::all();
    if OF_TWO_VOTERS.contains(&fault.name().as_str()) {
        profiles.retain(|profile| profile.fence_votes);
    }
    if fault.name() == "JoinFromOnePeer" {
        // It takes some hundred runs with three voters, and these profiles have short ones.
        profiles.retain(|profile| matches!(profile.name, "two-data-and-arbiter" | "heavy-loss"));
    }
    if fault.name() == "AnyVoters" {
        profiles.retain(|profile| profile.lists);
    }
    if seeded::all()
        .iter()
        .any(|(other, rule, _)| other.name() == fault.name() && rule.starts_with('U'))
    {
        profiles.retain(|profile| profile.replica_unit);
    }
    if seeded::all()
        .iter()
        .any(|(other, rule, _)| other.name() == fault.name() && rule.starts_with('C'))
    {
        profiles.retain(|profile| profile.changes);
    }
    if let Some((_, scenario)) = BY_OUTCOME.iter().find(|(name, _)| *name == fault.name()) {
        profiles = profile::outcomes();
        profiles.retain(|profile| profile.scenario == Some(*scenario));
    }
    profiles
}

/// Runs seeds with `fault` enabled until an invariant fails.
fn find_violation(fault: Seeded, search: Search) -> Option<Detection> {
    if search.profiles.is_none() && BY_UNIT_TEST.contains(&fault.name().as_str()) {
        return None;
    }
    Seeded::enforce(Some(fault));
    let profiles = search
        .profiles
        .map_or_else(|| relevant_profiles(fault), <[Profile]>::to_vec);
    let began = cpu();
    let mut runs = 0;
    let mut found = None;
    while found.is_none() && cpu() - began < BUDGET {
        let profile = &profiles[usize::try_from(runs).expect("few") % profiles.len()];
        let seed = search.first_seed + runs / profiles.len() as u64;
        runs += 1;
        let outcome = run(profile, seed, false);
        found = outcome
            .broken
            .filter(|_| passes_without(fault, profile, seed))
            .map(|text| {
                let promise = text.split(':').next().unwrap_or_default();
                let promise = if promise.contains(' ') {
                    format!("assert: {promise}")
                } else {
                    promise.to_owned()
                };
                Detection {
                    promise,
                    profile: profile.name,
                    runs,
                    seconds: (cpu() - began).as_secs_f64(),
                }
            });
    }
    Seeded::enforce(None);
    found
}

/// Tests the named fault, or all faults, and writes the results to `table`.
pub fn drill(name: &str, search: Search, table: Option<&str>) -> ExitCode {
    let all: Vec<_> = seeded::all()
        .into_iter()
        .filter(|(fault, ..)| name.is_empty() || fault.name() == name)
        .collect();
    if all.is_empty() {
        let names: Vec<_> = seeded::all()
            .iter()
            .map(|(fault, ..)| fault.name())
            .collect();
        eprintln!(
            "hotspare-sim: no fault {name:?}; there are: {}",
            names.join(", ")
        );
        return ExitCode::from(64);
    }
    let mut text = String::from(
        "| Fault | Rule | Effect | Detected by | Profile | Runs | CPU s |\n|---|---|---|---|---|---|---|\n",
    );
    let mut missed = 0;
    let next = std::sync::atomic::AtomicUsize::new(0);
    let results = std::sync::Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                loop {
                    let at = next.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
                    let Some((fault, ..)) = all.get(at) else {
                        return;
                    };
                    let found = find_violation(*fault, search);
                    match &found {
                        Some(found) => println!(
                            "{:<24} {} in {} after {} runs, {:.2} s",
                            fault.name(),
                            found.promise,
                            found.profile,
                            found.runs,
                            found.seconds
                        ),
                        None => println!(
                            "{:<24} {}",
                            fault.name(),
                            other_detection(fault).unwrap_or("NOT FOUND")
                        ),
                    }
                    results.lock().expect("not poisoned").push((at, found));
                }
            });
        }
    });
    let mut results = results.into_inner().expect("not poisoned");
    results.sort_by_key(|(at, _)| *at);
    for ((fault, rule, what), (_, found)) in all.iter().zip(&results) {
        let row = match found {
            Some(Detection {
                promise,
                profile,
                runs,
                seconds,
            }) => {
                format!("{promise} | {profile} | {runs} | {seconds:.2}")
            }
            None => format!("{} | | |", other_detection(fault).unwrap_or("**nothing**")),
        };
        missed += usize::from(found.is_none() && other_detection(fault).is_none());
        writeln!(text, "| {} | {rule} | {what} | {row} |", fault.name())
            .expect("writing to a string cannot fail");
    }
    println!(
        "{} faults, {} found, {missed} not found",
        all.len(),
        all.len() - missed
    );
    if let Some(path) = table
        && let Err(error) = std::fs::write(path, text)
    {
        eprintln!("hotspare-sim: cannot write {path}: {error}");
        return ExitCode::from(74);
    }
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
