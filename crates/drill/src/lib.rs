//! `hotspare drill`: inject a fault into the live cluster while a client on another node measures the outage.
//!
//! ```text
//!  plan, confirm --> start client --> inject fault --> wait for OK --> stop client --> compare with budget, record
//! ```

pub mod agent;
mod client;
mod history;
pub mod inject;
mod plan;

use history::{DrillResult, seconds};
use hotspare_daemon::print;
use hotspare_daemon::say_error;
use hotspare_local_node::{hook, node};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::{DrillAction, NodeRequest};
use hotspare_status::assessment;
use hotspare_status::snapshot::Snapshot;
use hotspare_status::timeline::{self, Timeline};
use hotspare_status::verdict::Protection;
use hotspare_ui::args::{Drill, Fault};
use hotspare_ui::prompt::{confirm, is_interactive, reveal};
use hotspare_wire::CandidateCondition;
use plan::DrillPlan;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// How long the client samples before the fault and after recovery.
const SAMPLE_MARGIN: Duration = Duration::from_secs(1);
/// Reports are valid for 3.5 s, so the status does not show a lost node any sooner.
const REPORT_LIFETIME: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// If no node has taken over from a dead primary by then, none will.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// Runs a drill, or lists past drills.
///
/// Fails if the drill cannot start, in which case no fault was injected.
pub fn drill(args: &Drill) -> Result<Exit> {
    let Some(what) = args.what else {
        return history::list(args.json);
    };
    let ended = run(what, args);
    let failed = match &ended {
        Ok((Exit::Done, _)) => None,
        Ok((_, summary)) => Some(summary.clone()),
        Err(failure) => Some(failure.to_string()),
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
fn run(what: Fault, args: &Drill) -> Result<(Exit, String)> {
    ensure!(hotspare_os::is_root(), NoPerm, "this command requires root");

    let snapshot = Snapshot::collect()?;
    let plan = DrillPlan::new(&snapshot, what, args)?;
    if args.json {
        say_error!("{}", plan.text.trim_end())
    } else {
        print(&plan.text)
    }
    if args.dry_run {
        return Ok((Exit::Done, String::new()));
    }

    if !args.yes {
        ensure!(
            is_interactive(),
            Usage,
            "drill not started: cannot ask for confirmation without a terminal",
            help = "Pass --yes to confirm."
        );
        reveal(&plan.text);
        confirm("Start the drill?")?;
    }

    let result = plan.execute()?;
    let written = result.save();
    if args.json {
        history::print_json(&result)?;
    } else {
        result
            .timeline
            .iter()
            .for_each(|timeline| print(format!("{timeline} (hotspare timeline)\n")));
        print(format!("{}\n", result.summary()));
    }
    written?;
    Ok((
        if result.passed { Exit::Done } else { Exit::No },
        result.summary(),
    ))
}

impl DrillPlan<'_> {
    fn execute(&self) -> Result<DrillResult> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let request = NodeRequest::Drill {
            act: DrillAction::Sample {
                client: self.client.clone(),
            },
        };
        let mut client = hotspare_remote::spawn(&self.asked_by, &request)?;
        if client.line() != client::READY_TOKEN {
            let why = client.finish().err().map_or_else(
                || "the test client did not start".into(),
                |error| error.reason,
            );
            fail!(Unavailable, "drill not started: {}: {why}", self.asked_by);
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
        let timeline = self.inject_and_recover(&mut result).unwrap_or_else(|why| {
            result.why = Some(why.into());
            None
        });
        result.protected = result.why.is_none();
        if !result.protected
            && let Some(state) = self.recovery_state()
        {
            result.protected = state.protected;
            if let Some(primary) = state.primary {
                result.to = primary;
            }
        }

        // The estimate lacks a replica's promotion, crash recovery and the other groups that start at the same time.
        let start_ms = timeline
            .as_ref()
            .and_then(Timeline::start_ms)
            .unwrap_or_default();
        result.allowed_ms += start_ms.saturating_sub(self.start_ms);

        std::thread::sleep(SAMPLE_MARGIN);
        self.evaluate(&mut result, client);
        result.timeline =
            timeline.map(|timeline| self.describe_phases(&timeline, result.outage_ms));
        Ok(result)
    }

    /// Injects the fault and waits for recovery. Returns the timeline of the takeover, or of the longer of two.
    fn inject_and_recover(&self, result: &mut DrillResult) -> Result<Option<Timeline>> {
        say_error!("hotspare: {}", self.event);
        self.inject()?;
        let moves = self.what != Fault::Daemon;
        result.to = self.wait_for_recovery(&self.primary, moves, self.min_duration)?;
        if !moves {
            ensure!(
                result.to == self.primary,
                No,
                "{} has moved to {}",
                result.group,
                result.to
            );
            return Ok(None);
        }

        let mut timelines = vec![self.last_timeline()];
        if self.switch_back {
            say_error!(
                "hotspare: switching {} back to {}",
                result.group,
                self.primary
            );
            self.inject()?;
            self.wait_for_recovery(&result.to, true, Duration::ZERO)?;
            timelines.push(self.last_timeline());
        }
        Ok(timelines
            .into_iter()
            .flatten()
            .max_by_key(|timeline| timeline.out_ms))
    }

    /// Returns the timeline of the last takeover.
    fn last_timeline(&self) -> Option<Timeline> {
        timeline::gather(self.config, self.group, None)
    }

    /// Splits the outage that the client measured into its phases.
    fn describe_phases(&self, timeline: &Timeline, outage_ms: u64) -> String {
        match timeline.start_ms() {
            Some(start) if self.what != Fault::Switchover => {
                let lead = seconds(outage_ms.saturating_sub(start));
                let start = seconds(start);
                format!(
                    "{lead} until {} acquired the lease, {start} to start the group",
                    timeline.to
                )
            }
            _ => timeline.summary(),
        }
    }

    fn inject(&self) -> Result {
        let act = self.act.clone();
        hotspare_remote::call(&self.primary, &NodeRequest::Drill { act })?;
        Ok(())
    }

    /// Waits until the group is OK and `from` is eligible again, and returns the primary.
    fn wait_for_recovery(&self, from: &str, moves: bool, min_duration: Duration) -> Result<String> {
        let began = Instant::now();
        let mut moved = !moves;
        loop {
            let state = self.recovery_state();
            moved |= state
                .as_ref()
                .and_then(|state| state.primary.as_ref())
                .is_some_and(|primary| primary != from);
            // A node that reboots within its own lease remains primary.
            moved |= self.what == Fault::Power && began.elapsed() > TAKEOVER_TIMEOUT;
            if let Some(RecoveryState {
                primary: Some(primary),
                protected: true,
                eligible,
                ..
            }) = &state
                && moved
                && eligible.iter().any(|name| name == from)
                && began.elapsed() >= min_duration
            {
                return Ok(primary.clone());
            }

            if began.elapsed() > self.timeout {
                let summary = state.map_or_else(|| "hotspare status".into(), |state| state.summary);
                let what = if moved {
                    "has not returned to OK"
                } else {
                    "has not failed over"
                };
                fail!(
                    No,
                    "{} {what} after {}: {summary}",
                    self.group.name,
                    hotspare_ui::format::span(self.timeout.as_millis() as u64)
                );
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
            protected: assessment.grade() == Protection::Protected,
            eligible: eligible.map(|candidate| candidate.name.clone()).collect(),
            summary: assessment.text().replace('\n', "; "),
        })
    }

    /// Collects the client's measurement and compares it with the allowed outage.
    fn evaluate(&self, result: &mut DrillResult, client: hotspare_remote::PendingCall) {
        match client.finish_json::<client::ClientOutage>() {
            Ok(measured) => {
                result.asked = measured.asked;
                result.failed = measured.failed;
                result.outage_ms = measured.outage_ms;
            }
            Err(error) => {
                let why = error.reason;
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
