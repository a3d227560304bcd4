//! Formats lease events for the journal and verdicts for operators.

use hotspare_config::{Config, Group};
use hotspare_core::eligibility::{Reason, describe};
use hotspare_core::lease::{Event, RequestOutcome, StopReason};
use hotspare_core::{Epoch, NodeId};
use hotspare_daemon::{Priority, record};
use std::time::Duration;

/// The context needed to format a group's messages.
pub struct MessageContext<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    /// The service that failed last, if known.
    pub failed: &'a str,
    /// Why this node cannot reach its clients.
    pub uplink_problem: String,
    /// The failing eligibility checks.
    pub restrictions: &'a [Reason],
    /// The health problem, if it is the only reason that this node is not ready.
    pub unhealthy: Option<&'a str>,
    /// The time since clients were last served, if another node served them.
    pub outage: Option<Duration>,
}

impl MessageContext<'_> {
    /// Logs `event` to the journal and returns the message.
    pub fn log(&self, me: &str, event: Event) -> String {
        let (id, priority, message) = self.describe(event);
        let mut fields = vec![("GROUP", self.group.name.clone()), ("NODE", me.to_owned())];
        fields.extend(self.fields(event));
        record(
            id,
            priority,
            format!("{}: {message}", self.group.name),
            &fields,
        );
        message
    }

    /// Returns the journal fields that are particular to `event`.
    fn fields(&self, event: Event) -> Vec<(&'static str, String)> {
        let term = |epoch: Epoch| ("EPOCH", epoch.to_string());
        let peer = |node| ("PEER", self.name(node).to_owned());
        let reason = |why| ("REASON", self.why(why));
        let time = |span: Duration| ("TOOK_USEC", span.as_micros().to_string());

        match event {
            Event::Acquired {
                epoch,
                from: Some(from),
                took,
            } => vec![term(epoch), peer(from), time(took)],
            Event::RoleUp { epoch, took } if let Some(outage) = self.outage => {
                let outage = ("OUTAGE_USEC", outage.as_micros().to_string());
                vec![term(epoch), time(took), outage]
            }
            Event::Acquired { epoch, took, .. } | Event::RoleUp { epoch, took } => {
                vec![term(epoch), time(took)]
            }
            Event::Suspects { holder, epoch, .. } => vec![term(epoch), peer(holder)],
            Event::Readopted { epoch }
            | Event::Refreshed { epoch }
            | Event::NoSuccessor { epoch }
            | Event::FailedWhilePaused { epoch } => vec![term(epoch)],
            Event::Yielding {
                epoch,
                to: Some(to),
                why,
            }
            | Event::HandedOver { epoch, to, why } => vec![term(epoch), peer(to), reason(why)],
            Event::Yielding { epoch, why, .. }
            | Event::Lost { epoch, why }
            | Event::Released { epoch, why } => vec![term(epoch), reason(why)],
            Event::VoterUnreachable { voter, .. } | Event::VoterBack { voter, .. } => {
                vec![peer(voter)]
            }
            Event::FenceStarted { node, silent, .. } => vec![peer(node), time(silent)],
            Event::Fenced { node, .. } | Event::BackoffCancelled { successor: node } => {
                vec![peer(node)]
            }
            Event::BidLost { wait: span } | Event::BackoffStarted { span } => vec![time(span)],
            Event::UplinkLost if let Some(what) = self.unhealthy => vec![("REASON", what.into())],
            _ => Vec::new(),
        }
    }

    fn name(&self, node: NodeId) -> &str {
        self.config.node_name(node)
    }

    fn describe(&self, event: Event) -> (&'static str, Priority, String) {
        use Priority::{Info, Notice, Warning};
        use hotspare_daemon::message_id::*;

        match event {
            Event::BidStarted { .. } => {
                (BID_STARTED, Info, "the lease is free, requesting it".into())
            }
            Event::BidLost { wait } => (
                BID_LOST,
                Info,
                format!("failed to acquire the lease, retrying in {}", span(wait)),
            ),
            Event::Suspects { holder, left, .. } => (
                HOLDER_NOT_RENEWING,
                Warning,
                format!(
                    "{} stopped renewing its lease, which expires in {}",
                    self.name(holder),
                    span(left)
                ),
            ),
            Event::Acquired { epoch, took, .. } => (
                ACQUIRED,
                Notice,
                format!(
                    "holds the lease, epoch {epoch}, granted by a majority after {}",
                    span(took)
                ),
            ),
            Event::Readopted { epoch } => (
                LEASE_RESUMED,
                Notice,
                format!("resumed the lease of epoch {epoch} after a restart"),
            ),
            Event::Lost { epoch, why } => (
                LOST,
                Warning,
                format!(
                    "lost the lease of epoch {epoch}: {}; stopping all services",
                    self.why(why)
                ),
            ),
            Event::Yielding { epoch, to, why } => {
                let to = to.map_or("any eligible node", |node| self.name(node));
                (
                    SWITCHOVER_STARTED,
                    Notice,
                    format!(
                        "stopping the primary role of epoch {epoch} to hand over to {to}: {}",
                        self.why(why)
                    ),
                )
            }
            Event::HandedOver { epoch, to, why } => {
                let to = self.name(to);
                (
                    HANDED_OVER,
                    Notice,
                    format!(
                        "handed over to {to}, which is primary in epoch {epoch}: {}",
                        self.why(why)
                    ),
                )
            }
            Event::Released { epoch, why } => (
                RELEASED,
                Notice,
                format!("released the lease of epoch {epoch}: {}", self.why(why)),
            ),
            Event::BackoffStarted { span: time } => (
                BACKOFF_STARTED,
                Warning,
                format!("backing off: no automatic takeover for {}", span(time)),
            ),
            Event::BackoffCancelled { successor } => (
                BACKOFF_CANCELLED,
                Warning,
                format!(
                    "ending the backoff early: {} took over and is now unreachable",
                    self.name(successor)
                ),
            ),
            Event::VoterUnreachable {
                voter,
                answering,
                voters,
            } => {
                let name = self.name(voter);
                let so = if answering * 2 > voters {
                    "still a majority"
                } else {
                    "no majority"
                };
                (
                    VOTER_UNREACHABLE,
                    Warning,
                    format!(
                        "voter {name} is unreachable; {answering} of {voters} are reachable, {so}"
                    ),
                )
            }
            Event::VoterBack {
                voter,
                answering,
                voters,
            } => {
                let name = self.name(voter);
                (
                    VOTER_BACK,
                    Info,
                    format!("voter {name} is reachable again ({answering} of {voters})"),
                )
            }
            Event::Refreshed { epoch } => (
                REFRESHED,
                Info,
                format!("updated a lagging voter to epoch {epoch}"),
            ),
            Event::RequestRefused { verdict } => (
                REQUEST_REFUSED,
                Warning,
                format!("refused: {}", self.verdict(verdict)),
            ),
            Event::RoleUp { epoch, took } => (
                ROLE_UP,
                Notice,
                format!(
                    "primary in epoch {epoch}: everything is up after {}",
                    span(took)
                ),
            ),
            Event::TooManyMoves { moves } => (
                FAILOVER_LIMIT,
                Warning,
                format!(
                    "reached the limit of automatic moves within an hour ({moves}): a working primary stays on this node"
                ),
            ),
            Event::NoSuccessor { epoch } => (
                NO_ELIGIBLE_CANDIDATE,
                Priority::Critical,
                format!(
                    "{} in epoch {epoch} and no other candidate is ready: this node will try again",
                    self.why(StopReason::ServiceFailed)
                ),
            ),
            Event::FailedWhilePaused { epoch } => (
                FAILED_WHILE_PAUSED,
                Priority::Error,
                format!(
                    "{} in epoch {epoch}; failover is paused, so it stays down",
                    self.why(StopReason::ServiceFailed)
                ),
            ),
            Event::Paused => (
                PAUSED,
                Notice,
                "automatic failover is paused on all candidates until `hotspare resume`".into(),
            ),
            Event::Stopped(true) => (
                GROUP_STOPPED,
                Notice,
                "an operator has stopped the group until `hotspare start`".into(),
            ),
            Event::Stopped(false) => (
                GROUP_STARTED,
                Notice,
                "an operator has started the group".into(),
            ),
            Event::Resumed => (RESUMED, Notice, "automatic failover resumed".into()),
            Event::UplinkLost if let Some(what) = self.unhealthy => (
                HEALTH_PROBLEM,
                Warning,
                format!("this node is not eligible while it is unhealthy: {what}"),
            ),
            Event::UplinkLost => (
                UPLINK_LOST,
                Warning,
                format!(
                    "this node cannot reach its clients: {}",
                    self.uplink_problem
                ),
            ),
            Event::UplinkBack if self.unhealthy.is_some() => (
                HEALTH_RESTORED,
                Notice,
                "this node is healthy and eligible again".into(),
            ),
            Event::UplinkBack => (
                UPLINK_BACK,
                Notice,
                "this node reaches its clients again".into(),
            ),
            Event::FenceStarted { node, silent, left } => {
                let name = self.name(node);
                let silent = span(silent);
                let why = match left {
                    Some(left) => format!("its lease would run for another {}", span(left)),
                    None => "there is no quorum without its vote".into(),
                };
                (
                    FENCE_STARTED,
                    Warning,
                    format!("fencing {name}: unreachable for {silent}, and {why}"),
                )
            }
            Event::Fenced { node, left } => {
                let so = match left {
                    Some(left) => format!("its lease ends {} early", span(left)),
                    None => "continuing without it".into(),
                };
                (
                    LEASE_FENCED,
                    Warning,
                    format!("{} is fenced: {so}", self.name(node)),
                )
            }
        }
    }

    /// Describes why a lease term ends.
    pub fn why(&self, why: StopReason) -> String {
        match why {
            StopReason::NoMajority { answering, voters }
                if answering >= hotspare_core::id::majority(voters) =>
            {
                "no majority of the voters renewed it in time \
                 (the network or a node may have paused)"
                    .into()
            }
            StopReason::NoMajority { answering, voters } => {
                format!(
                    "no majority of the voters renewed it in time \
                     ({answering} of {voters} were reachable)"
                )
            }
            StopReason::Deposed { by } => format!("{} holds a later epoch", self.name(by)),
            StopReason::Asked { to } => {
                format!("an operator requested a switchover to {}", self.name(to))
            }
            StopReason::Stopped => "the primary target was stopped on this node".into(),
            StopReason::GroupStopped => "an operator has stopped the group".into(),
            StopReason::GateDied => "the gate exited unexpectedly".into(),
            StopReason::GateExpired => "the lease expired at the gate".into(),
            StopReason::Unclaimed => "the role did not start".into(),
            StopReason::ServiceFailed => {
                format!(
                    "{} failed permanently",
                    if self.failed.is_empty() {
                        "a service"
                    } else {
                        self.failed
                    }
                )
            }

            StopReason::Failback { to } => format!(
                "{} is preferred and has been ready for a while",
                self.name(to)
            ),
            StopReason::BetterPlacement { to } => {
                format!(
                    "{} satisfies the placement rules better and has been ready for a while",
                    self.name(to)
                )
            }
            StopReason::UplinkLost { to } if let Some(what) = self.unhealthy => {
                format!(
                    "this node is unhealthy ({what}), and {} is eligible",
                    self.name(to)
                )
            }
            StopReason::UplinkLost { to } => {
                format!(
                    "this node cannot reach its clients, but {} can",
                    self.name(to)
                )
            }
            StopReason::Restricted { to } => {
                format!(
                    "{} is eligible and this node is not: {}",
                    self.name(to),
                    describe(self.restrictions)
                )
            }
            StopReason::VotersLeaving => {
                "the voters are shutting down, and this node cannot be pinned".into()
            }
            StopReason::NoLongerStandby => "this node was named as successor \
                 but is no longer a standby"
                .into(),
        }
    }

    /// Describes the outcome of an operator's request.
    pub fn verdict(&self, verdict: RequestOutcome) -> String {
        let me_standby = match self.group.name.as_str() {
            "default" => "systemctl start cluster-standby.target".to_owned(),
            name => format!("systemctl start cluster-standby@{name}.target"),
        };

        match verdict {
            RequestOutcome::Held(epoch) => format!("this node is primary in epoch {epoch}"),
            RequestOutcome::HandedTo(node) => format!("{} is now primary", self.name(node)),
            RequestOutcome::NoQuorum { answering, voters } => {
                format!(
                    "no quorum: only {answering} of {voters} voters are reachable from this node"
                )
            }
            RequestOutcome::FlushFailed(node) if self.group.replica.is_some() => format!(
                "{0} stays primary, because a standby is still applying its backlog, lacks a replication slot or could \
                 not complete the WAL archive\nFor the cause, run on {0}: journalctl -u 'cluster-promote*'",
                self.name(node)
            ),
            RequestOutcome::FlushFailed(node) => format!(
                "{0} cannot flush its volumes and stays primary\nOn {0}, run: journalctl -u 'hotspare-volume@*'",
                self.name(node)
            ),
            RequestOutcome::HolderBusy(node) => format!(
                "{} is in the middle of a role change; try again",
                self.name(node)
            ),
            RequestOutcome::HolderSilent(node) => {
                format!(
                    "{} holds the lease but is unreachable from this node",
                    self.name(node)
                )
            }
            RequestOutcome::NotReady(node) => format!(
                "{} is not eligible (see `hotspare status` there)",
                self.name(node)
            ),
            RequestOutcome::NotStandby => format!("this node is not a standby; run `{me_standby}`"),
            RequestOutcome::NoSuccessor => "no other candidate is eligible".into(),
            RequestOutcome::Stopping => {
                "the services of the previous lease term are still stopping here; try again".into()
            }
            RequestOutcome::Superseded => "superseded by another request".into(),
            RequestOutcome::OtherVoters(node) => {
                format!(
                    "{} is already primary; {}",
                    self.name(node),
                    hotspare_ipc::OTHER_VOTERS
                )
            }
            RequestOutcome::Lost => {
                "the lease was not handed over; automatic failover follows if the primary has lost it"
                    .into()
            }
            RequestOutcome::TimedOut => {
                "the primary did not finish stopping its services in time".into()
            }
        }
    }
}

/// Returns whether the same request may succeed later.
pub fn may_retry(verdict: RequestOutcome) -> bool {
    use RequestOutcome::{NoSuccessor, NotReady, NotStandby, OtherVoters};
    !matches!(
        verdict,
        NotStandby | NotReady(_) | NoSuccessor | OtherVoters(_)
    )
}

/// Formats a duration.
pub fn span(span: Duration) -> String {
    let ms = span.as_secs_f64() * 1000.0;
    if ms < 10.0 {
        format!("{ms:.1} ms")
    } else if ms < 10_000.0 {
        format!("{ms:.0} ms")
    } else {
        format!("{:.0} s", ms / 1000.0)
    }
}

/// Joins names with commas.
pub fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    Vec::from_iter(names.into_iter().map(String::as_str)).join(", ")
}
