//! Dispatches control socket requests to the node or to one of its groups.

use super::{Daemon, Outgoing};
use crate::control::{Call, Caller};
use crate::group::GroupDriver;
use hotspare_config::{FenceProofKind, Node};
use hotspare_core::eligibility::Reason;
use hotspare_core::lease::{Input, ReplicaState};
use hotspare_core::{Checkpoint, Epoch, GroupId, NodeId};
use hotspare_daemon::clock;
use hotspare_local::{ControlReply, ControlRequest, ResyncSummary};
use tokio::sync::mpsc::Sender;

/// Limit on concurrent `hotspare-lease hold` callers, so that connections remain for gates, replicas and commands.
const LOCKS_MAX: usize = 384;

/// A request addressed to one group.
enum GroupRequest {
    AwaitFlush {
        flushed: Option<bool>,
    },
    Attach {
        ask: bool,
        wait: bool,
    },
    Reattach(hotspare_local::IncarnationJson),
    Up,
    Emptied {
        proof: hotspare_local::StopProof,
    },
    GiveUp {
        what: String,
    },
    Uplink {
        good: bool,
    },
    Check {
        number: usize,
        failure: Option<String>,
    },
    Reasons(Vec<Reason>),
    Unclaimed {
        what: Vec<String>,
        conflicts: Vec<String>,
    },
    Connections,
    Volume {
        volume: String,
        state: ReplicaState,
    },
    InSync {
        volume: String,
        epoch: Epoch,
        sequence: u64,
        noted: Checkpoint,
        set: Vec<String>,
    },
    CatchingUp {
        volume: String,
        copy: Option<ResyncSummary>,
    },
    Replica(hotspare_local::replica::ReplicaAction),
    Start {
        node: Option<String>,
    },
    Switchover {
        to: Option<String>,
    },
    Takeover {
        from: String,
    },
}

impl Daemon {
    pub(super) fn call(&mut self, call: Call, out: &mut Outgoing) {
        match call {
            Call::HungUp { caller } => {
                self.on_fence_finished(caller, None, out);
                for group in self.groups.keys().copied().collect::<Vec<_>>() {
                    let inputs = self
                        .groups
                        .get_mut(&group)
                        .expect("its own key")
                        .hung_up(caller);
                    inputs
                        .into_iter()
                        .for_each(|input| self.input(group, input, out));
                }
            }
            Call::Request {
                root: false,
                ask,
                answer,
                ..
            } if !matches!(ask, ControlRequest::Status) => {
                let reason = "only root can run this command".into();
                let _ = answer.try_send(ControlReply::Error {
                    reason,
                    denied: true,
                });
            }
            Call::Request {
                caller,
                ask,
                answer,
                ..
            } => self.ask(caller, ask, answer, out),
        }
    }

    fn ask(
        &mut self,
        caller: Caller,
        ask: ControlRequest,
        answer: Sender<ControlReply>,
        out: &mut Outgoing,
    ) {
        let error = |reason: String| ControlReply::Error {
            reason,
            denied: false,
        };
        let (group, asked) = match ask {
            ControlRequest::Status => {
                let _ = answer.try_send(ControlReply::Status(Box::new(self.status())));
                return;
            }
            ControlRequest::Pause { on } => {
                for group in self.groups.keys().copied().collect::<Vec<_>>() {
                    self.input(group, Input::Pause(on), out);
                }
                return done(&answer, if on { "paused" } else { "resumed" });
            }
            ControlRequest::Pin => {
                for group in self.groups.keys().copied().collect::<Vec<_>>() {
                    self.input(group, Input::Pin, out);
                }
                return done(&answer, "paused");
            }
            ControlRequest::Out { on } => {
                for group in self.groups.keys().copied().collect::<Vec<_>>() {
                    let input = self
                        .groups
                        .get_mut(&group)
                        .expect("its own key")
                        .set_out(on);
                    self.input(group, input, out);
                }
                return done(
                    &answer,
                    if on {
                        "out"
                    } else {
                        "maintenance ended: this node is a standby again"
                    },
                );
            }
            ControlRequest::Fence { node } => {
                let begun = self.on_fence_started(caller, &node, out);
                let _ =
                    answer.try_send(begun.map_or_else(error, |text| ControlReply::Done { text }));
                return;
            }
            ControlRequest::Fenced { proof } => {
                let refused = self.on_fence_finished(
                    caller,
                    proof.as_deref().and_then(FenceProofKind::from_name),
                    out,
                );
                return done(
                    &answer,
                    &if refused.is_empty() {
                        "noted".into()
                    } else {
                        refused.join("; ")
                    },
                );
            }
            ControlRequest::Footprint {
                group,
                notices,
                faults,
                send,
            } => {
                let _ =
                    answer.try_send(self.on_footprint_request(&group, notices, faults, send, out));
                return;
            }
            ControlRequest::Listen => {
                let reason =
                    "hotspare-leased does not stream; use `hotspare events --follow`".into();
                let _ = answer.try_send(error(reason));
                return;
            }
            ControlRequest::Attach { group, ask, wait } => {
                (group, GroupRequest::Attach { ask, wait })
            }
            ControlRequest::AwaitFlush { group, flushed } => {
                (group, GroupRequest::AwaitFlush { flushed })
            }
            ControlRequest::Reattach { group, incarnation } => {
                (group, GroupRequest::Reattach(incarnation))
            }
            ControlRequest::Up { group } => (group, GroupRequest::Up),
            ControlRequest::Emptied { group, proof } => (group, GroupRequest::Emptied { proof }),
            ControlRequest::GiveUp { group, what } => (group, GroupRequest::GiveUp { what }),
            ControlRequest::Uplink { group, good } => (group, GroupRequest::Uplink { good }),
            ControlRequest::Check {
                group,
                number,
                failure,
            } => (group, GroupRequest::Check { number, failure }),
            ControlRequest::Reasons { group, reasons } => (group, GroupRequest::Reasons(reasons)),
            ControlRequest::Unclaimed {
                group,
                what,
                conflicts,
            } => (group, GroupRequest::Unclaimed { what, conflicts }),
            ControlRequest::Connections { group } => (group, GroupRequest::Connections),
            ControlRequest::Volume {
                group,
                volume,
                born,
                fit,
            } => (
                group,
                GroupRequest::Volume {
                    volume,
                    state: ReplicaState {
                        is_initial: born,
                        promotable: fit,
                    },
                },
            ),
            ControlRequest::InSync {
                group,
                volume,
                epoch,
                set_request,
                set,
                noted,
            } => {
                let noted = noted.map(Checkpoint::from_bits).unwrap_or_default();
                (
                    group,
                    GroupRequest::InSync {
                        volume,
                        epoch: Epoch(epoch),
                        sequence: set_request,
                        noted,
                        set,
                    },
                )
            }
            ControlRequest::CatchingUp {
                group,
                volume,
                copy,
            } => (group, GroupRequest::CatchingUp { volume, copy }),
            ControlRequest::Replica { group, action } => (group, GroupRequest::Replica(action)),
            ControlRequest::Start { group, node } => (group, GroupRequest::Start { node }),
            ControlRequest::Switchover { group, to } => (group, GroupRequest::Switchover { to }),
            ControlRequest::Takeover { group, from } => (group, GroupRequest::Takeover { from }),
        };
        if matches!(asked, GroupRequest::Up) {
            // A group that is up stays even if it exceeds the room, and the next sweep may be too late.
            self.update_placement(hotspare_daemon::clock::now(), out);
        }
        let id = GroupId::from_name(&group);
        let locks: usize = self.groups.values().map(GroupDriver::locks).sum();
        let known: Vec<_> = self
            .groups
            .values()
            .map(|run| run.config.name.as_str())
            .collect();
        let known = known.join(", ");
        let inputs = match self.groups.get_mut(&id) {
            None => Err(error(format!(
                "this node is not a candidate of group \"{group}\" (its groups: {known})"
            ))),
            Some(_)
                if locks >= LOCKS_MAX
                    && matches!(asked, GroupRequest::Attach { wait: true, .. }) =>
            {
                let reason =
                    format!("too many lock requests on this node ({locks}); try again later");
                Err(ControlReply::Refused {
                    reason,
                    retry: true,
                })
            }
            Some(run) => run.ask(asked, &self.me, caller, &answer),
        };
        match inputs {
            Ok(inputs) => inputs
                .into_iter()
                .for_each(|input| self.input(id, input, out)),
            Err(refused) => drop(answer.try_send(refused)),
        }
    }
}

impl GroupDriver {
    /// Translates a request into inputs for the lease state machine, or into an error reply.
    fn ask(
        &mut self,
        asked: GroupRequest,
        me: &Node,
        caller: Caller,
        answer: &Sender<ControlReply>,
    ) -> Result<Vec<Input>, ControlReply> {
        let error = |reason: String| ControlReply::Error {
            reason,
            denied: false,
        };
        Ok(match asked {
            GroupRequest::Attach { ask, wait } => self.attach(caller, answer.clone(), ask, wait),
            GroupRequest::AwaitFlush { flushed } => {
                vec![self.flushers.on_idle(caller, answer.clone(), flushed)]
            }
            GroupRequest::Reattach(term) if self.reattach(caller, answer.clone(), &term) => {
                Vec::new()
            }
            GroupRequest::Reattach(_) => return Err(error("that lease term has ended".into())),
            GroupRequest::Up => {
                done(answer, "noted");
                self.role_up().into_iter().collect()
            }
            GroupRequest::Emptied { proof } => {
                done(answer, "noted");
                self.emptied(&proof).into_iter().collect()
            }
            GroupRequest::GiveUp { what } => {
                done(answer, "noted");
                self.give_up(what).into_iter().collect()
            }
            GroupRequest::Uplink { good } => {
                done(answer, "noted");
                vec![self.note_uplink(caller, good)]
            }
            GroupRequest::Check { number, failure } => {
                done(answer, "noted");
                self.eligibility.record_check(caller, number, failure);
                vec![Input::Tick]
            }
            GroupRequest::Reasons(reasons) => {
                done(answer, "noted");
                self.eligibility.reported.insert(caller, reasons);
                vec![Input::Tick]
            }
            GroupRequest::Unclaimed { what, conflicts } => {
                done(answer, "noted");
                self.note_unclaimed(caller, what, conflicts);
                Vec::new()
            }
            GroupRequest::Connections => {
                let _ = answer.try_send(ControlReply::Connections {
                    all: self.connections.all(),
                });
                Vec::new()
            }
            GroupRequest::Volume { volume, state } => {
                let input = self.replicas.attach(&volume, caller, answer.clone(), state);
                let name = &self.config.name;
                let unknown = || {
                    format!(
                        "the group {name} has no volume \"{volume}\" in this node's configuration"
                    )
                };
                vec![input.ok_or_else(|| error(unknown()))?]
            }
            GroupRequest::InSync {
                volume,
                epoch,
                sequence,
                noted,
                set,
            } => {
                self.replicas
                    .request_set(caller, &volume, epoch, sequence, noted, &set);
                vec![Input::Tick] // every input re-evaluates the requested set
            }
            GroupRequest::CatchingUp { volume, copy } => {
                self.replicas.note_catching_up(caller, &volume, copy);
                Vec::new()
            }
            GroupRequest::Replica(action) => self.ask_replica(action, me, caller, answer)?,
            GroupRequest::Start { node } => {
                let node = node.map(|node| NodeId::from_name(&node));
                self.follow_start(caller, answer.clone(), node, me, clock::now());
                Vec::new()
            }
            GroupRequest::Takeover { from } => {
                let input = self.take_over(caller, answer, &from);
                vec![input.map_err(|reason| ControlReply::Refused {
                    reason,
                    retry: false,
                })?]
            }
            GroupRequest::Switchover { to } => {
                let (name, candidates) = (&self.config.name, &self.config.candidates);
                if let Some(to) = to.as_ref().filter(|to| !candidates.contains(to)) {
                    let these = candidates.join(", ");
                    return Err(error(format!(
                        "\"{to}\" is not a candidate of {name} (candidates: {these})"
                    )));
                }
                vec![self.switchover(caller, answer.clone(), to.map(|to| NodeId::from_name(&to)))]
            }
        })
    }
}

fn done(answer: &Sender<ControlReply>, text: &str) {
    let _ = answer.try_send(ControlReply::Done { text: text.into() });
}
