//! The one rule for what a primary does about a faulty unit. It reads neither a clock nor any state.

use super::rules::Rule;
use std::time::Duration;

/// How long a server may be stopped, dead, or idle while clients wait.
pub const HANG_TIME: Duration = Duration::from_secs(20);
/// The interval between the restarts of a service that is up doubles this often.
const DOUBLINGS_MAX: u32 = 4;
/// A start gets this many times as long if it has no timeout, or if it is working and a move has not helped.
const LONG_START: u32 = 12;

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
        activity: Activity,
    },
    /// A probe gets no answer.
    Unanswered,
    /// A probe gets an error from a running service.
    Rejected,
}

/// What a starting service does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Activity {
    Idle,
    /// It answers its probe with an error or has clients, so it may serve other requests.
    Answering,
    /// It uses the processor.
    Working,
}

/// What is known about the faulty unit on a standby. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Prospect {
    Clean,
    /// It was faulty there, but has not been started afresh.
    Untried,
    /// A fresh start has failed there.
    Failed,
}

/// The healthy members that a move would interrupt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Others {
    None,
    /// They run, but all probes fail.
    Doubtful,
    Serving,
}

/// A fault and its circumstances.
#[derive(Clone, Copy, Debug)]
pub struct Case {
    pub fault: Fault,
    /// The time without progress.
    pub lasted: Duration,
    /// For how long the unit has been faulty on this node, including its restarts.
    pub faulty_for: Duration,
    pub busy_timeout: Duration,
    /// How long each candidate tries while nothing serves.
    pub turn: Duration,
    /// How often this node has already waited in vain.
    pub retries: u32,
    /// The unit was also faulty on a previous primary.
    pub has_followed: bool,
    /// The group has been round the candidates, and is back on this node.
    pub has_returned: bool,
    pub was_restarted: bool,
    /// A fresh start has failed on this node.
    pub has_failed_start: bool,
    /// The unit had served before this fault, so this node is no worse than an untried one.
    pub has_served: bool,
    pub successor: Option<Prospect>,
    pub others: Others,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Action {
    /// Only report the fault.
    Wait,
    Restart,
    Move,
}

/// What happens if the fault lasts, and how soon.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    pub restart_in: Option<Duration>,
    pub move_in: Option<Duration>,
}

impl Plan {
    pub fn action(self) -> Action {
        if self.move_in == Some(Duration::ZERO) {
            Action::Move
        } else if self.restart_in == Some(Duration::ZERO) {
            Action::Restart
        } else {
            Action::Wait
        }
    }
}

impl Case {
    pub fn plan(self) -> Plan {
        Plan {
            restart_in: self.restart_in(),
            move_in: self.move_in(),
        }
    }

    /// Returns the wait before something that may still be of use is interrupted again.
    pub fn patience(self) -> Duration {
        if !Rule::IntervalsGrow.applies() {
            return self.busy_timeout;
        }
        self.busy_timeout * 2_u32.pow(self.retries.min(DOUBLINGS_MAX))
    }

    /// Returns the time until the fault is certain.
    fn certain_in(self) -> Duration {
        let limit = match self.fault {
            Fault::Starting { timeout, activity } => self.start_limit(timeout, activity),
            Fault::Busy => self.busy_timeout,
            Fault::Hung | Fault::Died => HANG_TIME,
            // These have already been repeated.
            Fault::Failed | Fault::CrashLoop | Fault::Unanswered | Fault::Rejected => {
                Duration::ZERO
            }
        };
        limit.saturating_sub(self.lasted)
    }

    fn start_limit(self, timeout: Duration, activity: Activity) -> Duration {
        let is_working = activity == Activity::Working && Rule::SparesWorkingStart.applies();
        let is_first_attempt = !self.has_followed && self.successor.is_some();
        match activity {
            _ if is_working && is_first_attempt => timeout.max(self.busy_timeout),
            _ if is_working => timeout.max(self.patience() * LONG_START),
            _ if timeout != Duration::MAX => timeout,
            Activity::Answering => self.busy_timeout,
            _ => self.busy_timeout * LONG_START,
        }
    }

    /// Returns the time until a service that is up gets another fresh start.
    fn retry_in(self) -> Option<Duration> {
        let wait = self.patience().saturating_sub(self.lasted);
        Rule::RestartsWhatIsUp
            .applies()
            .then_some(wait.max(self.certain_in()))
    }

    fn restart_in(self) -> Option<Duration> {
        match self.fault {
            Fault::CrashLoop => None, // systemd restarts it
            Fault::Starting { .. } => self.retry_in(),
            Fault::Rejected if self.has_followed || self.was_restarted => self.retry_in(),
            _ => Some(self.certain_in()),
        }
    }

    fn move_in(self) -> Option<Duration> {
        let is_up = matches!(self.fault, Fault::Rejected | Fault::Starting { .. });
        let answers = matches!(
            self.fault,
            Fault::Rejected
                | Fault::Starting {
                    activity: Activity::Answering,
                    ..
                }
        );
        let after =
            |wait: Duration| Some(wait.saturating_sub(self.faulty_for).max(self.certain_in()));

        let successor = match self.successor? {
            Prospect::Untried if self.has_returned && self.has_served => Prospect::Failed,
            prospect => prospect,
        };

        match (successor, self.others) {
            (Prospect::Clean, _) => Some(self.certain_in()),
            _ if !self.has_failed_start => None,
            (Prospect::Untried, _) if !Rule::ReturnsToUntriedNode.applies() => None,
            (Prospect::Untried, _) if answers => self.retry_in(),
            (Prospect::Untried, _) => Some(self.certain_in()),

            // A fresh start has failed on every candidate.
            _ if !Rule::TakesTurns.applies() => None,
            (_, Others::Serving) if self.has_returned && Rule::SparesHealthyMembers.applies() => {
                None
            }
            _ if is_up && self.was_restarted => self.retry_in(),
            _ if is_up => None,
            (_, Others::None) => after(self.turn),
            _ => after(self.patience()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_fault_has_its_times() {
        let seconds = Duration::from_secs;
        let starting = |activity| Fault::Starting {
            timeout: seconds(90),
            activity,
        };
        // The restart without a standby, and the move to a clean, an untried and a failed one.
        for (fault, restart, moves) in [
            (Fault::Failed, Some(0), [0, 0, 30]),
            (Fault::CrashLoop, None, [0, 0, 30]),
            (Fault::Hung, Some(20), [20, 20, 30]),
            (Fault::Died, Some(20), [20, 20, 30]),
            (Fault::Busy, Some(300), [300, 300, 300]),
            (Fault::Unanswered, Some(0), [0, 0, 30]),
            (Fault::Rejected, Some(300), [0, 300, 300]),
            (starting(Activity::Idle), Some(300), [90, 90, 300]),
            (starting(Activity::Answering), Some(300), [90, 300, 300]),
            (starting(Activity::Working), Some(3600), [300, 3600, 3600]),
        ] {
            let case = |successor, others| Case {
                fault,
                lasted: Duration::ZERO,
                faulty_for: Duration::ZERO,
                busy_timeout: seconds(300),
                turn: seconds(30),
                retries: 0,
                has_followed: successor != Some(Prospect::Clean),
                has_returned: true,
                was_restarted: true,
                has_failed_start: true,
                has_served: false,
                successor,
                others,
            };
            let stays = Plan {
                restart_in: restart.map(seconds),
                move_in: None,
            };
            assert_eq!(case(None, Others::None).plan(), stays, "{fault:?}");
            assert_eq!(case(Some(Prospect::Failed), Others::Serving).plan(), stays);
            let prospects = [Prospect::Clean, Prospect::Untried, Prospect::Failed];
            assert_eq!(
                prospects.map(|it| case(Some(it), Others::None).move_in()),
                moves.map(|it| Some(seconds(it))),
                "{fault:?}"
            );
        }
    }
}
