//! `hotspare-model [--seconds N]` checks the recovery of a lost register (V8, H10), which `tests/proof` does not cover,
//! in every state within small bounds. It then disables one rule at a time and verifies that a property fails.

mod model;

use model::{Register, Replace};
use stateright::{Checker, HasDiscoveries, Model};
use std::process::ExitCode;
use std::time::{Duration, Instant};

fn number(name: &str, default: u64) -> u64 {
    let args: Vec<String> = std::env::args().collect();
    let at = args.iter().position(|arg| arg == name);
    at.and_then(|at| args.get(at + 1))
        .and_then(|value| value.parse().ok())
        .unwrap_or(default)
}

/// Returns true if the search was exhaustive, reached every `must_see` property and found no violation.
fn exhaust(model: Register, must_see: &[&str], limit: Duration) -> bool {
    let Register {
        ballots,
        rounds,
        incarnations,
        ..
    } = model;
    let name = format!(
        "ballots up to {ballots}, rounds up to {rounds}, incarnations up to {incarnations}"
    );
    let began = Instant::now();
    let checked = model.checker().threads(2).timeout(limit).spawn_bfs().join();
    let all = checked.is_done() && began.elapsed() < limit;
    println!(
        "{name}: {} steps, {} states, depth {}, {:.1} s, {}",
        checked.state_count(),
        checked.unique_state_count(),
        checked.max_depth(),
        began.elapsed().as_secs_f64(),
        if all {
            "exhaustive"
        } else {
            "NOT exhaustive: the time was up"
        },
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
fn is_detected(what: &str, wrong: Register, limit: Duration) -> bool {
    let began = Instant::now();
    let checked = wrong
        .checker()
        .threads(2)
        .timeout(limit)
        .finish_when(HasDiscoveries::AnyFailures)
        .spawn_bfs()
        .join();
    let broken: Vec<_> = checked
        .discoveries()
        .into_keys()
        .filter(|name| name.starts_with('I'))
        .collect();
    let summary = if broken.is_empty() {
        "NOT noticed".into()
    } else {
        format!("breaks \"{}\"", broken.join("\", \""))
    };
    println!(
        "without {what}: {summary} after {} states, {:.1} s",
        checked.unique_state_count(),
        began.elapsed().as_secs_f64()
    );
    !broken.is_empty()
}

/// Runs the model checker.
pub fn main() -> ExitCode {
    let limit = Duration::from_secs(number("--seconds", 120));
    let replaced = |replace, ballots, rounds, incarnations| Register {
        ballots,
        rounds,
        incarnations,
        replace,
    };
    let parks = "a parked bid waits behind a lease";
    let joins = "a replaced voter makes a majority";
    let mut well = exhaust(replaced(Replace::RIGHT, 2, 0, 1), &[joins], limit);
    well &= exhaust(replaced(Replace::RIGHT, 2, 1, 0), &[joins, parks], limit);
    well &= exhaust(
        replaced(Replace::RIGHT, 3, 0, 0),
        &[joins, "the lease moves by expiry"],
        limit,
    );
    for (what, replace) in [
        (
            "the wait of V8",
            Replace {
                waits: false,
                ..Replace::RIGHT
            },
        ),
        (
            "V8's second peer",
            Replace {
                words: 1,
                ..Replace::RIGHT
            },
        ),
        (
            "V8's newest value",
            Replace {
                takes_value: false,
                ..Replace::RIGHT
            },
        ),
        (
            "H10 (promises count for ever)",
            Replace {
                promises_end: false,
                ..Replace::RIGHT
            },
        ),
    ] {
        well &= is_detected(what, replaced(replace, 2, 0, 0), limit);
    }
    if well {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}
