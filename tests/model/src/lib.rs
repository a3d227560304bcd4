//! `hotspare-model [--seconds N] [register|copies|voters]` checks every state within small bounds. It then disables one rule
//! at a time and verifies that a property fails.

mod copies;
mod model;
mod voters;

use copies::Copies;
use model::{Register, Replace};
use stateright::{Checker, HasDiscoveries, Model};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use voters::{VoterChange, Without};

fn number(name: &str, default: u64) -> u64 {
    let args: Vec<String> = std::env::args().collect();
    let at = args.iter().position(|arg| arg == name);
    at.and_then(|at| args.get(at + 1)).and_then(|value| value.parse().ok()).unwrap_or(default)
}

/// The bounds that the checker requires of states and actions.
trait ModelValue: Clone + PartialEq + std::fmt::Debug + std::hash::Hash + Send + Sync {}
impl<T: Clone + PartialEq + std::fmt::Debug + std::hash::Hash + Send + Sync> ModelValue for T {}

/// A model that a checker's threads can share.
trait SharedModel: Model<State: ModelValue, Action: ModelValue> + Send + Sync {}
impl<M: Model<State: ModelValue, Action: ModelValue> + Send + Sync> SharedModel for M {}

/// Checks the register model exhaustively.
fn exhaust(bounds: &Register, must_see: &[&str], limit: Duration) -> bool {
    let Register { ballots, rounds, incarnations, .. } = bounds;
    let name = format!("ballots up to {ballots}, rounds up to {rounds}, lives up to {incarnations}");
    check_exhaustively(&name, bounds.clone(), must_see, limit)
}

/// Returns true if the search was exhaustive, reached every `must_see` property and found no violation.
fn check_exhaustively<M>(name: &str, model: M, must_see: &[&str], limit: Duration) -> bool
where
    M: SharedModel + 'static,
{
    let began = Instant::now();
    let checked = model.checker().threads(2).timeout(limit).spawn_bfs().join();
    let all = checked.is_done() && began.elapsed() < limit;
    println!(
        "{name}: {} steps, {} states, depth {}, {:.1} s, {}",
        checked.state_count(),
        checked.unique_state_count(),
        checked.max_depth(),
        began.elapsed().as_secs_f64(),
        if all { "exhaustive" } else { "NOT exhaustive: the time was up" },
    );
    let found = checked.discoveries();
    let mut well = all;
    for (name, path) in found.iter().filter(|(name, _)| name.starts_with('I')) {
        println!("  BROKEN: {name}\n{path}");
        well = false;
    }
    for name in must_see {
        let seen = found.contains_key(name);
        println!("  {}: {name}", if seen { "seen" } else { "NEVER seen" });
        well &= seen;
    }
    well
}

/// Returns true if a model with a disabled rule violates a property.
fn is_detected<M>(what: &str, wrong: M, limit: Duration) -> bool
where
    M: SharedModel + 'static,
{
    let began = Instant::now();
    let checked = wrong.checker().threads(2).timeout(limit).finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    let broken: Vec<_> = checked.discoveries().into_keys().filter(|name| name.starts_with('I')).collect();
    let said = if broken.is_empty() { "NOT noticed".into() } else { format!("breaks \"{}\"", broken.join("\", \"")) };
    println!(
        "without {what}: {said} after {} states, {:.1} s",
        checked.unique_state_count(),
        began.elapsed().as_secs_f64()
    );
    !broken.is_empty()
}

/// Runs the model checker.
pub fn main() -> ExitCode {
    let limit = Duration::from_secs(number("--seconds", 120));
    let asked = |part: &str| std::env::args().any(|arg| arg == part);
    let all = !asked("register") && !asked("copies") && !asked("voters");
    let mut well = true;
    if all || asked("register") {
        well &= register(limit);
    }
    if all || asked("copies") {
        well &= copies(limit);
    }
    if all || asked("voters") {
        well &= voters(limit);
    }
    if well { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Register, lease, parking, handover, and the replacement of a voter.
fn register(limit: Duration) -> bool {
    let right = |ballots, rounds, incarnations| Register {
        ballots,
        rounds,
        incarnations,
        v1b: true,
        v4: true,
        confirm: true,
        newest: true,
        replace: None,
    };
    // Two bidders and renewals; then a third ballot, for what follows a handover.
    let renewals = right(2, 2, 0);
    let successions = right(3, 0, 1);
    let parks = "a parked bid waits behind a lease";
    let mut well = exhaust(&renewals, &[parks, "the lease moves by expiry"], limit);
    well &= exhaust(&right(2, 1, 1), &[parks, "the lease moves by expiry", "the lease is handed over"], limit);
    well &= exhaust(&right(3, 0, 0), &[parks, "the lease moves by expiry"], limit);
    well &= is_detected("V4 (renewals go on after a higher promise)", Register { v4: false, ..renewals }, limit);
    well &= is_detected(
        "H5 (a successor acts without a renewal)",
        Register { confirm: false, ..successions.clone() },
        limit,
    );
    well &= is_detected("H1 (an older value is built on)", Register { newest: false, ..successions }, limit);
    let replaced = |replace, ballots, rounds, incarnations| Register {
        replace: Some(replace),
        ..right(ballots, rounds, incarnations)
    };
    let joins = "a replaced voter makes a majority";
    well &= exhaust(&replaced(Replace::RIGHT, 2, 0, 1), &[joins], limit);
    well &= exhaust(&replaced(Replace::RIGHT, 2, 1, 0), &[joins, parks], limit);
    well &= exhaust(&replaced(Replace::RIGHT, 3, 0, 0), &[joins, "the lease moves by expiry"], limit);
    for (what, replace) in [
        ("the wait of V8", Replace { waits: false, ..Replace::RIGHT }),
        ("V8's second peer", Replace { words: 1, ..Replace::RIGHT }),
        ("V8's newest value", Replace { takes_value: false, ..Replace::RIGHT }),
        ("H10 (promises count for ever)", Replace { promises_end: false, ..Replace::RIGHT }),
    ] {
        well &= is_detected(what, replaced(replace, 2, 0, 0), limit);
    }
    well
}

/// Checks the model of the in-sync set.
fn copies(limit: Duration) -> bool {
    let mut well = true;
    let right = Copies::RIGHT;
    let dropped = "a copy is dropped, and a write acknowledged without it";
    let taken = "a copy takes over with a write that its predecessor acknowledged";
    let both = "two nodes believe that they lead";
    for (bounds, must_see) in [
        (right.clone(), &[dropped, taken, both][..]),
        (Copies { ballots: 4, writes: 1, ..right.clone() }, &[taken, both]),
    ] {
        let name = format!("three copies, ballots up to {}, writes up to {}", bounds.ballots, bounds.writes);
        well &= check_exhaustively(&name, bounds, must_see, limit);
    }
    for (what, wrong) in [
        ("D1 (what may be chosen does not count)", Copies { possibly_chosen: false, ..right.clone() }),
        ("D3 (a copy that goes is not waited for)", Copies { waits: false, possibly_chosen: false, ..right.clone() }),
        ("D4 (a copy comes before it has everything)", Copies { copied: false, ..right.clone() }),
        ("D5 (any copy leads)", Copies { whole: false, ..right.clone() }),
        ("D6 (an old epoch writes)", Copies { fenced: false, ..right }),
    ] {
        well &= is_detected(what, wrong, limit);
    }
    well
}

/// Checks the model of a change of the voters.
fn voters(limit: Duration) -> bool {
    let mut well = true;
    let must_see = ["a lease of the old voters outlasts the change", "the new voters build on a value of the old ones"];
    for (name, change) in [
        ("one of three voters is replaced", VoterChange::REPLACE),
        ("three voters grow to five", VoterChange::GROW),
        ("five voters shrink to three", VoterChange::SHRINK),
    ] {
        well &= check_exhaustively(&format!("{name}, ballots up to {}", change.ballots), change, &must_see, limit);
    }
    for (what, rule) in [
        ("C1 (the joint list is the new list)", Without::JointList),
        ("C2 (a voter seals while its grants are valid)", Without::WaitBeforeSeal),
        ("C2 (a sealed voter answers the old list)", Without::Seal),
        ("C3 (the new list is answered before the transfer)", Without::Transfer),
        ("C3 (a transfer reads a minority)", Without::Majority),
        ("C4 (a transfer omits the value)", Without::Value),
        ("C4 (a transfer omits the promise)", Without::Promise),
    ] {
        well &= is_detected(what, VoterChange { without: Some(rule), ..VoterChange::REPLACE }, limit);
    }
    well
}
