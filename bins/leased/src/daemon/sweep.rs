//! Runs the timers that are due, and the periodic checks of all groups.

use super::{Daemon, Outgoing};
use crate::group::GroupDriver;
use hotspare_config::{Config, Node};
use hotspare_core::lease::Input;
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::clock;
use hotspare_wire::{Frame, FrameBody, StartMessage};
use std::time::Duration;

/// Each group beyond this count adds a delay between sweeps over all groups, so that a datagram does not cost hundreds
/// of checks.
const UNTHROTTLED_GROUPS: usize = 16;
const SWEEP_DELAY_PER_GROUP: Duration = Duration::from_millis(1);

impl Daemon {
    pub(super) fn tick(&mut self, out: &mut Outgoing) {
        let now = clock::now().boot;
        self.sweep_pending |= self.poll_all(out, |run, _, _| {
            (run.wake_at() <= now).then_some(Input::Tick)
        });

        let stamp = clock::now();
        self.expire_fence_requests(stamp, out);
        if self.sweep_pending && stamp.boot >= self.next_sweep {
            self.sweep_pending = false;
            self.sweep_groups(stamp, out);
            let many = u32::try_from(self.groups.len())
                .expect("few")
                .saturating_sub(UNTHROTTLED_GROUPS as u32);
            self.next_sweep = clock::now().plus(SWEEP_DELAY_PER_GROUP * many).boot;
        }
    }

    /// Polls all groups, and only then passes them the resulting inputs. Returns whether there were any.
    fn poll_all(
        &mut self,
        out: &mut Outgoing,
        poll: impl Fn(&mut GroupDriver, &Config, &Node) -> Option<Input>,
    ) -> bool {
        let inputs: Vec<_> = self
            .groups
            .iter_mut()
            .filter_map(|(id, run)| Some((*id, poll(run, &self.config, &self.me)?)))
            .collect();
        let any = !inputs.is_empty();
        for (group, input) in inputs {
            self.input(group, input, out);
        }
        any
    }

    /// Runs the periodic checks of every group.
    fn sweep_groups(&mut self, stamp: Timestamp, out: &mut Outgoing) {
        self.groups
            .values_mut()
            .for_each(|run| run.notice_gate(stamp));
        self.poll_all(out, |run, _, _| run.supervise());
        self.check_reachability(stamp, out);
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
                .or_else(|| run.recover(config, me, stamp))
        });
        self.publish();
    }

    fn check_reachability(&mut self, now: Timestamp, out: &mut Outgoing) {
        for (group, run) in &mut self.groups {
            run.check_reachability(&self.me, now);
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
                out.raw.extend(message.dispatch(
                    Duration::from_nanos(now.boot),
                    *group,
                    endpoint,
                    routes,
                    reports,
                ));
            }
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
            && let Err(error) = hotspare_local::strays::name(&groups)
        {
            tracing::error!("{error}; cannot stop units that run without the primary role");
        }
    }
}
