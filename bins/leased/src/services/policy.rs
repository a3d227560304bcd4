//! The one rule for what a primary does about a faulty unit. It reads neither a clock nor any state.

use std::time::Duration;

/// How long a server may be stopped, dead, or idle while clients wait.
pub const HANG_TIME: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// systemd has given up on the unit.
    Failed,
    CrashLoop,
    /// Its processes are stopped, or it has no client and accepts none.
    Hung,
    /// The unit is active, but its server has exited.
    Died,
    /// It has clients, and others wait.
    Busy,
    /// It has not served since its start.
    Starting {
        timeout: Duration,
    },
    /// A probe gets no answer.
    Unanswered,
    /// A probe gets an error from a running service.
    Rejected,
}

/// A fault and its circumstances.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub fault: Fault,
    /// The time without progress.
    pub lasted: Duration,
    pub busy_timeout: Duration,
    /// A pause, or another member that is stopped or starting, can explain it.
    pub is_excused: bool,
    /// The unit was also faulty on a previous primary.
    pub has_followed: bool,
    pub has_successor: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Only report the fault.
    Wait,
    Restart,
    Move,
}

pub fn decide(case: Case) -> Action {
    let limit = match case.fault {
        Fault::Starting { timeout } => timeout,
        Fault::Busy => case.busy_timeout,
        Fault::Hung | Fault::Died => HANG_TIME,
        // These have already been repeated.
        Fault::Failed | Fault::CrashLoop | Fault::Unanswered | Fault::Rejected => Duration::ZERO,
    };

    match case.fault {
        _ if case.is_excused || case.lasted < limit => Action::Wait,
        _ if case.has_successor && !case.has_followed => Action::Move,
        // A start would begin again, and systemd already restarts a crashed unit.
        Fault::Starting { .. } | Fault::CrashLoop => Action::Wait,
        // The move has restarted the service, and that has not helped.
        Fault::Rejected if case.has_followed => Action::Wait,
        _ => Action::Restart,
    }
}

#[cfg(test)]
mod tests {
    use super::Action::{Move, Restart, Wait};
    use super::*;

    #[test]
    fn each_fault_has_a_limit_and_moves_the_group_only_once() {
        let timeout = Duration::from_secs(600);
        for (fault, seconds, without_successor, after_a_move) in [
            (Fault::Failed, 0, Restart, Restart),
            (Fault::CrashLoop, 0, Wait, Wait),
            (Fault::Hung, 20, Restart, Restart),
            (Fault::Died, 20, Restart, Restart),
            (Fault::Busy, 300, Restart, Restart),
            (Fault::Starting { timeout }, 600, Wait, Wait),
            (Fault::Unanswered, 0, Restart, Restart),
            (Fault::Rejected, 0, Restart, Wait),
        ] {
            for (has_successor, has_followed, action) in [
                (true, false, Move),
                (false, false, without_successor),
                (true, true, after_a_move),
                (false, true, after_a_move),
            ] {
                let case = |seconds, is_excused| Case {
                    fault,
                    lasted: Duration::from_secs(seconds),
                    busy_timeout: Duration::from_secs(300),
                    is_excused,
                    has_followed,
                    has_successor,
                };
                assert_eq!(decide(case(seconds, false)), action, "{fault:?}");
                assert_eq!(decide(case(86_400, true)), Wait, "{fault:?}");
                assert!((0..seconds).all(|early| decide(case(early, false)) == Wait));
            }
        }
    }
}
