//! `hotspare switchover`: an operator moves a role, and hears whether it is up where it went.

use crate::local::control::{call, done, follow};
use hotspare_daemon::{Exit, Failure, say};
use hotspare_local::{ControlReply, ControlRequest};

/// How far a start has come.
#[derive(Debug)]
enum Progress {
    Starting(String),
    Up,
    Over(Failure),
}

/// # Errors
/// If nothing has moved, or the role has not come up where it is now.
pub fn switchover(group: String, to: Option<String>) -> Result<Exit, Failure> {
    let moved = done(call(&ControlRequest::Switchover { group: group.clone(), to: to.clone() })?)?;
    let mut said = String::new();
    let told = follow(&ControlRequest::Start { group: group.clone(), node: to }, |told| match progress(&group, told) {
        Progress::Starting(what) => {
            if what != said {
                eprintln!("hotspare: {moved}; {what}");
                said = what;
            }
            None
        }
        end => Some(end),
    });
    // Not "try again": that would move it back.
    let end = told.unwrap_or_else(|failure| unknown(&group, Exit::Unavailable, &failure.message));
    if let Progress::Over(failure) = end {
        return Err(Failure::new(failure.exit, format!("{moved}, but {}", failure.message)));
    }
    say!("{moved}");
    Ok(Exit::Done)
}

fn unknown(group: &str, exit: Exit, why: &str) -> Progress {
    Progress::Over(Failure::new(exit, format!("whether {group} is up there is not known: {why}")))
}

/// What the lease client says of the start of `group`.
fn progress(group: &str, told: ControlReply) -> Progress {
    match told {
        ControlReply::Start { node, state, units, .. } => match state.as_str() {
            "up" => Progress::Up,
            "starting" if units.is_empty() => Progress::Starting(format!("{group} is starting there")),
            "starting" => Progress::Starting(format!("waiting for {units} on {node}")),
            "failed" => {
                let unit = units.split([' ', ',', ':']).next().filter(|word| word.contains('.'));
                let look = unit.map_or("hotspare events".into(), |unit| format!("journalctl -u {unit}"));
                let why = if units.is_empty() { "it was lost on the way" } else { &units };
                let message = format!("{group} has not come up there: {why} (`{look}` on {node} says more)");
                Progress::Over(Failure::new(Exit::No, message))
            }
            _ => {
                let why =
                    format!("{node} is out of reach, or of an older release (`hotspare status` on {node} says it)");
                unknown(group, Exit::Unavailable, &why)
            }
        },
        ControlReply::Error { reason, .. } | ControlReply::Refused { reason, .. } => {
            unknown(group, Exit::Unavailable, &reason)
        }
        other => unknown(group, Exit::Protocol, &format!("unexpected answer {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn over(state: &str, units: &str) -> (Exit, String) {
        let told = ControlReply::Start { node: "beta".into(), epoch: 2, state: state.into(), units: units.into() };
        match progress("default", told) {
            Progress::Over(failure) => (failure.exit, failure.message),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_has_failed_is_named_with_where_to_look() {
        let (exit, said) = over("failed", "nginx.service (exit-code)");
        assert_eq!(exit, Exit::No);
        assert!(said.contains("nginx.service (exit-code) (`journalctl -u nginx.service` on beta"), "{said}");
        assert!(over("failed", "db.service: no end after 120 s").1.contains("-u db.service`"));
        assert!(over("failed", "").1.contains("lost on the way (`hotspare events` on beta"));
        assert_eq!(over("unknown", "").0, Exit::Unavailable, "who tries again would move it back");
    }
}
