//! `hotspare drill`: inject a fault into the live cluster while a client on another node measures the outage.
//!
//! ```text
//!  plan, confirm --> start client --> inject fault --> wait for OK --> stop client --> compare with budget, record
//! ```

#[macro_use]
extern crate hotspare_daemon;

pub mod agent;
pub mod client;
mod history;
pub mod inject;
mod plan;

use history::{DrillResult, seconds};
use hotspare_daemon::{Exit, Failure, print};
use hotspare_node::{hook, node};
use hotspare_remote::{DrillAction, NodeReply, NodeRequest};
use hotspare_status::assessment;
use hotspare_status::snapshot::Snapshot;
use hotspare_status::timeline::{self, Timeline};
use hotspare_status::verdict::Grade;
use hotspare_ui::args::{Drill, Fault};
use hotspare_ui::prompt::{confirm, is_interactive, reveal};
use hotspare_wire::CandidateCondition;
use plan::Plan;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// How long the client samples before the fault and after recovery.
const SAMPLE_MARGIN: Duration = Duration::from_secs(1);
/// Reports are valid for 3.5 s, so the status does not show a lost node any sooner.
const REPORT_LIFETIME: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// If no node has taken over from a dead primary by then, none will.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a drill, or lists past drills.
///
/// # Errors
/// Fails if the drill cannot start, in which case no fault was injected.
pub fn drill(args: &Drill) -> Result<Exit, Failure> {
    let Some(what) = args.what else {
        return history::list(args.json);
    };
    let ended = run(what, args);
    let failed = match &ended {
        Ok((Exit::Done, _)) => None,
        Ok((_, summary)) => Some(summary),
        Err(failure) => Some(&failure.message),
    };
    if let (Some(why), Some(config), true) = (failed, node::config(), args.notify) {
        hook::notify_failed_drill(
            &config,
            &args.group,
            &format!("drill {}: {why}", plan::fault_name(what)),
        )?;
    }
    ended.map(|(exit, _)| exit)
}

/// Runs one drill and returns its exit status and summary.
fn run(what: Fault, args: &Drill) -> Result<(Exit, String), Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "this command requires root"));
    }
    let snapshot = Snapshot::collect()?;
    let plan = Plan::new(&snapshot, what, args)?;
    if args.json {
        eprintln!("{}", plan.text.trim_end())
    } else {
        print(&plan.text)
    }
    if args.dry_run {
        return Ok((Exit::Done, String::new()));
    }
    if !args.yes {
        if !is_interactive() {
            return Err(Failure::new(
                Exit::Usage,
                "drill not started: cannot ask for confirmation without a terminal\nPass --yes to confirm.",
            ));
        }
        reveal(&plan.text);
        confirm("Start the drill?")?;
    }
    let result = plan.execute()?;
    let written = result.save();
    if args.json {
        print(format!(
            "{}\n",
            serde_json::to_string_pretty(&result)
                .map_err(Exit::Software.context("cannot encode JSON"))?
        ));
    } else {
        result
            .timeline_view
            .iter()
            .for_each(|timeline_view| print(format!("{timeline_view} (hotspare timeline)\n")));
        print(format!("{}\n", result.summary()));
    }
    written?;
    Ok((
        if result.passed { Exit::Done } else { Exit::No },
        result.summary(),
    ))
}

impl Plan<'_> {
    fn execute(&self) -> Result<DrillResult, Failure> {
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let asks = NodeRequest::Drill {
            act: DrillAction::Sample {
                client: self.client.clone(),
            },
        };
        let mut client = hotspare_remote::spawn(&self.asked_by, &asks)
            .map_err(|error| error.into_failure(&self.asked_by))?;
        if client.line() != client::READY_TOKEN {
            let why = client.finish().err().map_or_else(
                || "the test client did not start".into(),
                |error| error.reason,
            );
            return Err(Failure::new(
                Exit::Unavailable,
                format!("drill not started: {}: {why}", self.asked_by),
            ));
        }
        std::thread::sleep(SAMPLE_MARGIN);
        let mut result = DrillResult {
            began_ms: u64::try_from(now.as_millis()).unwrap_or_default(),
            what: plan::fault_name(self.what),
            group: self.group.name.clone(),
            from: self.primary.clone(),
            to: self.primary.clone(),
            asked_by: self.asked_by.clone(),
            client: self.client.clone(),
            allowed_ms: self.allowed_ms,
            ..DrillResult::default()
        };
        let timeline_view = self.inject_and_recover(&mut result).unwrap_or_else(|why| {
            result.why = Some(why);
            None
        });
        result.protected = result.why.is_none()
            || self
                .recovery_state()
                .is_some_and(|candidate| candidate.protected);
        std::thread::sleep(SAMPLE_MARGIN);
        self.evaluate(&mut result, client);
        result.timeline_view = timeline_view
            .map(|timeline_view| self.describe_phases(&timeline_view, result.outage_ms));
        Ok(result)
    }

    /// Injects the fault and waits for recovery. Returns the timeline of the takeover, or of the longer of two.
    fn inject_and_recover(&self, result: &mut DrillResult) -> Result<Option<Timeline>, String> {
        eprintln!("hotspare: {}", self.event);
        self.call_primary(self.act.clone())?;
        let moves = self.what != Fault::Daemon;
        result.to =
            self.wait_for_recovery(&self.primary, moves, self.min_duration, self.timeout)?;
        if !moves {
            let stayed = result.to == self.primary;
            return if stayed {
                Ok(None)
            } else {
                Err(format!("{} has moved to {}", result.group, result.to))
            };
        }
        let mut timelines = vec![self.last_timeline()];
        if self.switch_back {
            eprintln!(
                "hotspare: switching {} back to {}",
                result.group, self.primary
            );
            self.call_primary(self.act.clone())?;
            self.wait_for_recovery(&result.to, true, Duration::ZERO, self.timeout)?;
            timelines.push(self.last_timeline());
        }
        Ok(timelines
            .into_iter()
            .flatten()
            .max_by_key(|timeline_view| timeline_view.out_ms))
    }

    /// Returns the timeline of the last takeover.
    fn last_timeline(&self) -> Option<Timeline> {
        timeline::gather(self.config, self.group, None)
    }

    /// Splits the outage that the client measured into its phases.
    fn describe_phases(&self, timeline_view: &Timeline, outage_ms: u64) -> String {
        match timeline_view.start_ms() {
            Some(start) if self.what != Fault::Switchover => {
                let (lead, start) = (seconds(outage_ms.saturating_sub(start)), seconds(start));
                format!(
                    "{lead} until {} acquired the lease, {start} to start the group",
                    timeline_view.to
                )
            }
            _ => timeline_view.summary(),
        }
    }

    fn call_primary(&self, act: DrillAction) -> Result<NodeReply, String> {
        let done = hotspare_remote::call(&self.primary, &NodeRequest::Drill { act });
        done.map_err(|error| format!("{}: {}", self.primary, error.reason))
    }

    /// Waits until the group is OK and `from` is eligible again, and returns the primary.
    fn wait_for_recovery(
        &self,
        from: &str,
        moves: bool,
        min_duration: Duration,
        timeout: Duration,
    ) -> Result<String, String> {
        let (began, mut moved) = (Instant::now(), !moves);
        loop {
            let candidate = self.recovery_state();
            moved |= candidate
                .as_ref()
                .and_then(|candidate| candidate.primary.as_ref())
                .is_some_and(|primary| primary != from);
            // A node that reboots within its own lease remains primary.
            moved |= self.what == Fault::Power && began.elapsed() > TAKEOVER_TIMEOUT;
            if let Some(RecoveryState {
                primary: Some(primary),
                protected: true,
                eligible,
                ..
            }) = &candidate
                && moved
                && eligible.iter().any(|name| name == from)
                && began.elapsed() >= min_duration
            {
                return Ok(primary.clone());
            }
            if began.elapsed() > timeout {
                let summary = candidate
                    .map_or_else(|| "hotspare status".into(), |candidate| candidate.summary);
                let what = if moved {
                    "has not returned to OK"
                } else {
                    "has not failed over"
                };
                return Err(format!(
                    "{} {what} after {}: {summary}",
                    self.group.name,
                    hotspare_ui::format::span(timeout.as_millis() as u64)
                ));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the current state of the group, or `None` while the local daemons do not respond.
    fn recovery_state(&self) -> Option<RecoveryState> {
        let snapshot = Snapshot::collect().ok()?;
        let verdict = assessment::assess(&snapshot);
        let assessment = verdict.group(&self.group.name)?;
        let state = &assessment.state;
        let eligible = state.candidates.iter().filter(|candidate| {
            matches!(
                candidate.condition,
                Some(CandidateCondition::Primary | CandidateCondition::Ready)
            )
        });
        Some(RecoveryState {
            primary: state.primary().map(|primary| primary.name.clone()),
            protected: assessment.grade() == Grade::Protected,
            eligible: eligible.map(|candidate| candidate.name.clone()).collect(),
            summary: assessment.text().replace('\n', "; "),
        })
    }

    /// Collects the client's measurement and compares it with the allowed outage.
    fn evaluate(&self, result: &mut DrillResult, client: hotspare_remote::PendingCall) {
        let text = client
            .finish()
            .map_err(|error| error.reason)
            .and_then(|reply| match reply {
                NodeReply::Text { text } => serde_json::from_str::<client::ClientOutage>(&text)
                    .map_err(|error| error.to_string()),
                other => Err(format!("unexpected reply {other:?}")),
            });
        match text {
            Ok(measured) => {
                (result.asked, result.failed, result.outage_ms) =
                    (measured.asked, measured.failed, measured.outage_ms)
            }
            Err(why) => {
                result.why.get_or_insert(format!(
                    "cannot collect the measurement from {}: {why}",
                    self.asked_by
                ));
            }
        }
        result.passed = result.why.is_none() && result.outage_ms <= result.allowed_ms;
    }
}

/// The group's progress towards recovery.
struct RecoveryState {
    primary: Option<String>,
    protected: bool,
    /// The primary and the eligible standbys.
    eligible: Vec<String>,
    summary: String,
}
