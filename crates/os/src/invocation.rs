//! Distinguishes a service that failed from one that was stopped. systemd also marks a service as failed if it exits
//! with status 143 on SIGTERM, as Java does, or has to be killed.

pub use crate::systemctl::value;
use std::time::Duration;

/// systemd's record of a service's last invocation. Timestamps are monotonic microseconds.
#[derive(Clone, Debug, Default)]
pub struct LastInvocation {
    /// `Result=`
    pub result: String,
    /// `ExecMainStatus=`: the exit code, or the signal that killed it.
    pub status: i32,
    /// `NotifyAccess=` is not "none", so the service may have sent `STOPPING=1` itself.
    pub notifies: bool,
    /// When the unit left "inactive", entered "active" and left "active".
    pub began: u64,
    pub entered: u64,
    pub left: u64,
    /// When the main process exited.
    pub exited: u64,
    /// When the unit became inactive, and its last state change. The latter is later if the start rate limit was hit.
    pub last_state_change: u64,
    pub changed: u64,
    /// `RuntimeMaxSec=`
    pub longest: Option<Duration>,
}

impl LastInvocation {
    /// The properties that [`LastInvocation::read`] needs.
    pub const PROPERTIES: &str = "ActiveState,Job,Result,ExecMainStatus,NotifyAccess,InactiveExitTimestampMonotonic,ActiveEnterTimestampMonotonic,\
                                  ActiveExitTimestampMonotonic,InactiveEnterTimestampMonotonic,StateChangeTimestampMonotonic,ExecMainExitTimestampMonotonic,RuntimeMaxUSec";

    /// Parses the output of `systemctl show`.
    #[must_use]
    pub fn read(shown: &str) -> LastInvocation {
        let get = |key: &str| value(shown, key);
        let number = |key: &str| get(key).parse().unwrap_or(0);
        LastInvocation {
            result: get("Result").to_owned(),
            status: get("ExecMainStatus").parse().unwrap_or(0),
            notifies: !matches!(get("NotifyAccess"), "" | "none"),
            began: number("InactiveExitTimestampMonotonic"),
            entered: number("ActiveEnterTimestampMonotonic"),
            left: number("ActiveExitTimestampMonotonic"),
            exited: number("ExecMainExitTimestampMonotonic"),
            last_state_change: number("InactiveEnterTimestampMonotonic"),
            changed: number("StateChangeTimestampMonotonic"),
            longest: get("RuntimeMaxUSec")
                .split_whitespace()
                .map(hotspare_config::parse_duration)
                .sum(),
        }
    }

    /// Whether the service was stopped externally: it left "active" before its process exited, and neither a limit nor
    /// its own notification caused that.
    #[must_use]
    pub fn was_stopped(&self) -> bool {
        let was_up = self.left >= self.entered && self.entered >= self.began && self.left > 0;
        let ran = Duration::from_micros(self.left.saturating_sub(self.entered));
        let too_long = self
            .longest
            .is_some_and(|longest| !longest.is_zero() && ran >= longest);
        let by_signal = match self.result.as_str() {
            "exit-code" => !self.notifies || self.status > 128, // Shells and Java exit with 128 + signal.
            "signal" | "core-dump" | "timeout" => true,
            _ => false, // Watchdog, OOM kill or resource limit.
        };
        was_up
            && self.changed <= self.last_state_change
            && self.exited > self.left
            && by_signal
            && !too_long
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn was_stopped_with(changes: &[(&str, &str)]) -> bool {
        let mut shown = "Result=exit-code\nExecMainStatus=143\nNotifyAccess=none\nInactiveExitTimestampMonotonic=1000000\n\
                         ActiveEnterTimestampMonotonic=1100000\nActiveExitTimestampMonotonic=9000000\nExecMainExitTimestampMonotonic=9200000\n\
                         InactiveEnterTimestampMonotonic=9200100\nStateChangeTimestampMonotonic=9200100\nRuntimeMaxUSec=infinity\n"
            .to_owned();
        for (key, now) in changes {
            shown = shown.replace(
                &format!("{key}={}\n", value(&shown, key)),
                &format!("{key}={now}\n"),
            );
        }
        LastInvocation::read(&shown).was_stopped()
    }

    #[test]
    fn an_unclean_stop_is_not_a_failure() {
        assert!(was_stopped_with(&[]), "143");
        assert!(
            was_stopped_with(&[("ExecMainStatus", "1")]),
            "any exit status"
        );
        assert!(
            was_stopped_with(&[("Result", "timeout"), ("ExecMainStatus", "9")]),
            "it had to be killed"
        );
        assert!(was_stopped_with(&[("NotifyAccess", "main")]));
    }

    #[test]
    fn failures_are_not_mistaken_for_stops() {
        assert!(
            !was_stopped_with(&[("ExecMainExitTimestampMonotonic", "8999990")]),
            "it exited before leaving the active state"
        );
        assert!(
            !was_stopped_with(&[("InactiveExitTimestampMonotonic", "9100000")]),
            "a restart never became active"
        );
        assert!(
            !was_stopped_with(&[("StateChangeTimestampMonotonic", "9200105")]),
            "the start rate limit was hit"
        );
        assert!(
            !was_stopped_with(&[("Result", "watchdog")])
                && !was_stopped_with(&[("Result", "oom-kill")])
        );
        assert!(
            !was_stopped_with(&[("RuntimeMaxUSec", "5s 500ms")]),
            "it exceeded RuntimeMaxSec="
        );
        assert!(was_stopped_with(&[("RuntimeMaxUSec", "1min")]));
        assert!(
            !was_stopped_with(&[("NotifyAccess", "main"), ("ExecMainStatus", "1")]),
            "it sent STOPPING=1 and exited with an error"
        );
        assert!(
            !was_stopped_with(&[("ActiveExitTimestampMonotonic", "0")]),
            "it was never active"
        );
    }
}
