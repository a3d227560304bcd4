//! Runs the timers that are due, and the periodic checks of all groups.

use super::{Daemon, Outgoing};
use crate::group::GroupDriver;
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_ipc::gate_files::GENERATED;
use hotspare_os::paths;
use hotspare_wire::{Frame, FrameBody, StartMessage};
use std::time::Duration;

/// Each group beyond this count adds a delay between sweeps over all groups, so that a datagram does not cost hundreds
/// of checks.
const UNTHROTTLED_GROUPS: usize = 16;
const SWEEP_DELAY_PER_GROUP: Duration = Duration::from_millis(1);
/// The longest time between two sweeps. It also keeps the watchdog fed.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);
/// For this long after a change, every event causes a sweep, because short timeouts may be running.
const BUSY_TIME: Duration = Duration::from_secs(3);

/// Decides when to sweep. Times are on the boot clock.
#[derive(Default)]
pub struct Schedule {
    pub is_pending: bool,
    earliest: u64,
    latest: u64,
    busy_until: u64,
}

impl Schedule {
    pub fn note_change(&mut self, now: Timestamp) {
        self.is_pending = true;
        self.busy_until = now.plus(BUSY_TIME).boot;
    }

    fn not_after(&mut self, time: Option<u64>) {
        self.latest = self.latest.min(time.unwrap_or(u64::MAX));
    }

    pub fn wake_at(&self) -> u64 {
        self.earliest
            .max(if self.is_pending { 1 } else { self.latest })
    }

    /// Returns whether a sweep begins now.
    fn begin(&mut self, now: Timestamp) -> bool {
        self.is_pending |= now.boot < self.busy_until;
        let is_due = now.boot >= self.wake_at();
        if is_due {
            self.is_pending = false;
            self.latest = now.next_turn(SWEEP_INTERVAL).boot;
        }
        is_due
    }
}

impl Daemon {
    pub(super) fn tick(&mut self, out: &mut Outgoing) {
        let now = clock::now().boot;
        self.poll_all(out, |run, _, _| {
            (run.wake_at() <= now).then_some(Input::Tick)
        });

        let stamp = clock::now();
        self.expire_fence_requests(stamp, out);
        if self.sweeps.begin(stamp) {
            self.sweep_groups(stamp, out);
            let many = u32::try_from(self.groups.len())
                .expect("few")
                .saturating_sub(UNTHROTTLED_GROUPS as u32);
            self.sweeps.earliest = clock::now().plus(SWEEP_DELAY_PER_GROUP * many).boot;
        }
    }

    /// Polls all groups, and only then passes them the resulting inputs.
    fn poll_all(
        &mut self,
        out: &mut Outgoing,
        poll: impl Fn(&mut GroupDriver, &Config, &Node) -> Option<Input>,
    ) {
        let inputs: Vec<_> = self
            .groups
            .iter_mut()
            .filter_map(|(id, run)| Some((*id, poll(run, &self.config, &self.me)?)))
            .collect();
        for (group, input) in inputs {
            self.input(group, input, out);
        }
    }

    pub(super) fn read_files(&mut self) {
        if self.files.has_changed(&[paths::GATES, GENERATED]) {
            self.groups.values_mut().for_each(GroupDriver::read_files);
        }
    }

    /// Runs the periodic checks of every group.
    fn sweep_groups(&mut self, stamp: Timestamp, out: &mut Outgoing) {
        self.read_files();
        self.groups
            .values_mut()
            .for_each(|run| run.notice_gate(stamp));
        self.poll_all(out, |run, _, _| run.supervise());
        for group in Vec::from_iter(self.groups.keys().copied()) {
            self.groups
                .get_mut(&group)
                .expect("its own key")
                .check_reachability(&self.me, stamp);
            self.flush_monitor(group, Duration::from_nanos(stamp.boot), out);
        }
        self.request_stray_cleanup(stamp);
        self.poll_starts(stamp, out);
        self.update_placement(stamp, out);

        for (group, run) in &mut self.groups {
            if let Some(report) = run.candidate_report(&self.config, &self.me, stamp) {
                let frame = Frame {
                    group: *group,
                    body: FrameBody::Candidate(Box::new(report)),
                };
                out.reports.push(frame.clone());
                out.candidates.push(frame);
            }
            let report = run
                .report(&self.config, &self.me, stamp, &self.history)
                .map(Box::new);
            out.reports.extend(report.map(|report| Frame {
                group: *group,
                body: FrameBody::Report(report),
            }));
        }

        self.poll_all(out, |run, config, me| {
            run.overdue(stamp)
                .or_else(|| run.fail_over_for_addresses())
                .or_else(|| run.recover(config, me))
        });
        self.publish();
        let primary = self.groups.values().filter(|run| run.is_stable_primary());
        self.primary
            .send_replace(primary.map(|run| run.config.id).collect());
    }

    /// Sends the messages of a group's reachability monitor, and schedules its next round.
    pub(super) fn flush_monitor(&mut self, group: GroupId, now: Duration, out: &mut Outgoing) {
        let run = self.groups.get_mut(&group).expect("a local group");
        self.sweeps.not_after(run.outages.monitor.wake_at());
        for message in run.outages.monitor.take_messages() {
            let is_candidate = run
                .config
                .candidates
                .iter()
                .any(|name| NodeId::from_name(name) == message.to);
            let (endpoint, routes, reports) = if is_candidate {
                (&mut self.peers, &self.to_peers, &mut out.peer_reports)
            } else {
                (&mut self.voters, &self.to_voters, &mut out.voter_reports)
            };
            out.raw
                .extend(message.dispatch(now, group, endpoint, routes, reports));
        }
    }

    fn poll_starts(&mut self, now: Timestamp, out: &mut Outgoing) {
        for (group, run) in &mut self.groups {
            for node in run.poll_starts(&self.config, &self.me, now) {
                let body = FrameBody::Start(StartMessage::Query);
                out.peers.entry(node).or_default().push(Frame {
                    group: *group,
                    body,
                });
            }
        }
    }

    fn request_stray_cleanup(&mut self, now: Timestamp) {
        let groups = self
            .groups
            .values_mut()
            .filter_map(|run| run.has_strays(now).then(|| run.config.name.clone()));
        let groups: Vec<String> = groups.collect();
        let recoveries = self
            .groups
            .values()
            .flat_map(|run| {
                run.supervisor
                    .recoveries()
                    .iter()
                    .cloned()
                    .chain(run.restart_requests())
            })
            .collect();

        if (self.recoveries.publish(recoveries) || !groups.is_empty())
            && let Err(error) = hotspare_ipc::strays::name(&groups)
        {
            tracing::error!("{error}; cannot stop units that run without the primary role");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_cause_sweeps_only_after_a_change() {
        let at = |ms| Timestamp::default().plus(Duration::from_millis(ms));
        let mut schedule = Schedule::default();
        let idle = (0..2500).filter(|ms| schedule.begin(at(*ms)));
        assert_eq!(Vec::from_iter(idle), [0, 1000, 2000]);

        schedule.note_change(at(2500));
        let events = [2500, 2501, 5499, 5500, 6000].map(|ms| schedule.begin(at(ms)));
        assert_eq!(events, [true, true, true, false, true]);

        schedule.not_after(Some(at(6500).boot));
        assert_eq!(schedule.wake_at(), at(6500).boot);
    }
}
