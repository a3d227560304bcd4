//! Watches for services whose stop commands have not finished, and has them repeated.
//!
//! Killing does not undo what a service has set up outside its processes. That remains until `ExecStop=` of a oneshot
//! or `ExecStopPost=` has run, and usually makes the next start fail.

use super::subscription::{Change, Manager, Subscription, load_unit, service_at, unit_at};
use super::{Outcome, Watched, WatchedGroup};
use crate::events::{GroupEvent, StopState};
use hotspare_bus::systemd::{ServiceProxy, UnitProxy};
use hotspare_bus::unit::ExecCommand;
use hotspare_config::is_own_unit;
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason};
use hotspare_ipc::gate_files::file;
use hotspare_ipc::stop_retry::StopRetry;
use hotspare_ipc::strays::{Recovery, RecoveryAction};
use hotspare_os::files;
use std::ops::RangeInclusive;
use std::time::Duration;
use tokio::sync::oneshot;

/// The polling interval while there is a problem. systemd may unload a unit that was reset without signalling that.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a new lease term waits for the first retry to begin.
const RETRY_START_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit statuses of a command that systemd could not execute (systemd.exec(5)).
const NOT_EXECUTED: RangeInclusive<i32> = 200..=245;

impl StopState {
    /// Returns the restrictions of a standby.
    ///
    /// After a lease term, a service stays active while its stop job waits for the stop proof. A new term would replace
    /// that job, so neither the stop commands nor the start commands would run. Before the first term, an active
    /// service is one that the cluster has yet to take over.
    pub fn reasons(&self, has_had_term: bool) -> Vec<Reason> {
        let mut reasons = Vec::from_iter(self.problems.iter().cloned());
        if has_had_term {
            reasons.extend(self.active.iter().map(|name| still_stopping(name)));
        }
        reasons
    }
}

fn still_stopping(name: &str) -> Reason {
    Reason::new(Cause::StopIncomplete, format!("{name} is still stopping"))
}

/// The prefix `-` excuses a command's own failure, but not a kill.
fn has_failed(command: &ExecCommand) -> bool {
    command.status != 0 && (!command.ignores_failure || command.code == nix::libc::CLD_KILLED)
}

/// How the last invocation of a failed service ended.
#[derive(Clone, Copy)]
struct FailedService<'a> {
    result: &'a str,
    had_started: bool,
    /// It remains active without a main process, so only its stop commands end it.
    needs_stop: bool,
    /// The non-zero exit status or signal of a stop command. systemd forgets it when it reloads.
    stop_status: Option<i32>,
}

impl FailedService<'_> {
    /// Returns the effect and a description. A node whose cleanup is only in doubt remains a last resort, because the
    /// same can happen on every candidate.
    fn unfinished_stop(self) -> Option<(EligibilityImpact, String)> {
        let was_interrupted = matches!(
            self.result,
            "signal" | "core-dump" | "resources" | "timeout" | "oom-kill"
        );
        let was_not_executed = self
            .stop_status
            .is_some_and(|status| NOT_EXECUTED.contains(&status));
        let was_stopping = self.needs_stop && self.had_started;
        if was_stopping && (was_interrupted || was_not_executed) {
            Some((
                EligibilityImpact::Ineligible,
                format!("did not finish ({})", self.result),
            ))
        } else if self.stop_status.is_some() || (was_stopping && self.result == "exit-code") {
            // systemd skips the commands that follow.
            Some((EligibilityImpact::LastResort, "has failed".into()))
        } else {
            // systemd skips `ExecStop=` after a failed start, which may or may not have set something up.
            (self.needs_stop && self.result == "signal").then(|| {
                (
                    EligibilityImpact::LastResort,
                    "was skipped after a killed start".into(),
                )
            })
        }
    }
}

/// A service with commands that clean up after it.
struct WatchedService {
    name: String,
    /// It has `RemainAfterExit=yes`, so its stop commands wait for the stop proof. The gate kills those of a daemon.
    remains: bool,
    unit: UnitProxy<'static>,
    service: ServiceProxy<'static>,
}

impl WatchedService {
    /// Adds an unfinished stop and its retry to `state`. The node is ineligible during an attempt.
    async fn check(&self, manager: &Manager, group: &str, state: &mut StopState) -> Outcome {
        let Some(problem) = self.problem().await? else {
            return Ok(());
        };

        let retry = StopRetry::new(&self.name);
        let is_retrying = retry.unit_file.exists()
            && load_unit(manager, &retry.unit)
                .await?
                .active_state()
                .await?
                .ends_with("activating");
        if !is_retrying && retry.is_due() && !file(group, "claim").exists() {
            state.retries.push(Recovery {
                group: group.into(),
                unit: self.name.clone(),
                invocation: String::new(),
                action: RecoveryAction::FinishStop,
            });
        }

        let is_new = retry.age().is_some_and(|age| age < RETRY_START_TIMEOUT);
        state.problems.push(if is_retrying || is_new {
            still_stopping(&self.name)
        } else {
            problem
        });
        Ok(())
    }

    /// Describes an unfinished stop. A file remembers it until a retry succeeds or the service starts again,
    /// because `systemctl reset-failed` and every NixOS switch clear the failures of all units.
    async fn problem(&self) -> Outcome<Option<Reason>> {
        let Self {
            name,
            remains,
            unit,
            service,
        } = self;
        let marker = StopRetry::new(name).marker;
        let saved: Option<Reason> = files::read_json(&marker).ok();

        let state = unit.active_state().await?;
        // A job without `RemainAfterExit=` is never active, so its next complete run counts instead.
        let has_cleaned_up = saved.is_some()
            && !remains
            && service
                .exec_stop_post()
                .await?
                .iter()
                .all(|command| command.exited_monotonic > 0 && !has_failed(command));
        match state.as_str() {
            "deactivating" => return Ok(Some(still_stopping(name))),
            _ if state == "active" || has_cleaned_up => {
                let _ = std::fs::remove_file(&marker);
                return Ok(None);
            }
            "failed" if saved.is_none() => {}
            // `Restart=` keeps a daemon out of the failed state.
            _ if saved.is_none() && !remains && service.result().await? != "success" => {}
            _ => return Ok(saved),
        }

        let stop = if *remains {
            service.exec_stop().await?
        } else {
            Vec::new()
        };
        let commands = [stop, service.exec_stop_post().await?].concat();
        let failed = FailedService {
            result: &service.result().await?,
            had_started: unit.active_enter_timestamp_monotonic().await?
                >= unit.inactive_exit_timestamp_monotonic().await?,
            needs_stop: *remains
                && (service.service_type().await? == "oneshot"
                    || service.exec_main_status().await? == 0),
            stop_status: commands
                .into_iter()
                .find(has_failed)
                .map(|command| command.status),
        };
        let Some((effect, what)) = failed.unfinished_stop() else {
            return Ok(None);
        };

        let clear = format!(
            "systemctl reset-failed {name}; rm {}",
            hotspare_daemon::shell_quote(marker.display())
        );
        let text = format!("the stop command of {name} {what}; run it manually, then: {clear}");
        let reason = Reason::new(Cause::StopIncomplete, text).with_effect(effect);
        // If /run is full, the failed unit is the only record.
        let _ = std::fs::write(&marker, serde_json::json!(reason).to_string());
        Ok(Some(reason))
    }
}

/// Finds the group's services that clean up. `ExecStop=` of a daemon only ends its processes, which killing does too.
async fn find_services(manager: &Manager, group: &WatchedGroup) -> Outcome<Vec<WatchedService>> {
    let listed = group.units.iter().filter(|unit| !is_own_unit(unit));
    let mut names: Vec<String> = listed.cloned().collect();
    names.extend(super::strays::dependencies(manager, group).await?);
    names.retain(|name| name.ends_with(".service"));

    let mut found = Vec::new();
    for name in names {
        let path = manager.load_unit(&name).await?;
        let service = service_at(manager, path.clone()).await?;
        let remains = service.remain_after_exit().await?;
        let cleans_up = !service.exec_stop_post().await?.is_empty();
        if cleans_up || (remains && !service.exec_stop().await?.is_empty()) {
            let unit = unit_at(manager, path).await?;
            found.push(WatchedService {
                name,
                remains,
                unit,
                service,
            });
        }
    }
    Ok(found)
}

/// Reports the unfinished stops now and on every change. `reported` follows the first report.
pub async fn observe(manager: Manager, group: Watched, reported: oneshot::Sender<()>) -> Outcome {
    let mut reported = Some(reported);
    let mut subscription = Subscription::new(&manager).await?;
    loop {
        subscription.forget_units();
        let services = find_services(&manager, &group).await?;
        for service in &services {
            subscription.watch(&manager, &service.name).await?;
        }

        loop {
            let mut state = StopState::default();
            for service in &services {
                // This comes first, so that a service that begins to stop in between is in at least one list.
                if service.remains && service.unit.active_state().await? == "active" {
                    state.active.push(service.name.clone());
                }
                service
                    .check(&manager, &group.config.name, &mut state)
                    .await?;
            }
            let has_problem = !state.problems.is_empty();
            group.report(GroupEvent::IncompleteStops(state)).await?;
            if let Some(reported) = reported.take() {
                let _ = reported.send(());
            }

            tokio::select! {
                change = subscription.next() => if !matches!(change?, Change::State(..)) {
                    break;
                },
                () = tokio::time::sleep(RECHECK_INTERVAL), if has_problem => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::EligibilityImpact::{Ineligible, LastResort};
    use super::*;

    #[test]
    fn a_stop_command_counts_only_if_it_succeeded() {
        let effect = |service: FailedService| service.unfinished_stop().map(|(effect, _)| effect);
        let oneshot = FailedService {
            result: "exit-code",
            had_started: true,
            needs_stop: true,
            stop_status: None,
        };
        for status in [200, 203, 219, 245] {
            assert_eq!(
                effect(FailedService {
                    stop_status: Some(status),
                    ..oneshot
                }),
                Some(Ineligible)
            );
        }
        for result in ["signal", "core-dump", "timeout"] {
            assert_eq!(
                effect(FailedService { result, ..oneshot }),
                Some(Ineligible)
            );
        }
        assert_eq!(
            effect(FailedService {
                stop_status: Some(127),
                ..oneshot
            }),
            Some(LastResort)
        );
        assert_eq!(
            effect(oneshot),
            Some(LastResort),
            "a reload has erased the status"
        );
        assert_eq!(
            effect(FailedService {
                had_started: false,
                ..oneshot
            }),
            None
        );
        assert_eq!(
            effect(FailedService {
                had_started: false,
                result: "signal",
                ..oneshot
            }),
            Some(LastResort)
        );
        let daemon = FailedService {
            result: "signal",
            needs_stop: false,
            ..oneshot
        };
        assert_eq!(effect(daemon), None);
        assert_eq!(
            effect(FailedService {
                stop_status: Some(9),
                ..daemon
            }),
            Some(LastResort)
        );
    }

    #[test]
    fn a_service_that_is_still_active_prevents_only_a_retake() {
        let state = StopState {
            active: vec!["tunnel.service".into()],
            ..StopState::default()
        };
        assert_eq!(
            hotspare_core::eligibility::restriction(&state.reasons(true)),
            Some(Ineligible)
        );
        assert!(state.reasons(false).is_empty());
        assert!(StopState::default().reasons(true).is_empty());
    }
}
