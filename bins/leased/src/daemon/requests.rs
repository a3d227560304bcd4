//! Dispatches control socket requests to the node or to one of its groups.

use super::{Daemon, Outgoing};
use crate::control::{Call, Client, invalid, refused};
use crate::group::{GroupDriver, deployment, footprint};
use crate::messages::list;
use crate::services::failure::FailureReport;
use hotspare_config::{FenceProofKind, Node};
use hotspare_core::lease::{Input, ReplicaState};
use hotspare_core::{Checkpoint, Epoch, GroupId, NodeId};
use hotspare_daemon::clock;
use hotspare_ipc::{ControlReply, ControlRequest};

/// Limit on concurrent `hotspare-lease hold` callers, so that connections remain for gates, replicas and commands.
const LOCKS_MAX: usize = 384;

impl Daemon {
    pub(super) fn call(&mut self, call: Call, out: &mut Outgoing) {
        match call {
            Call::HungUp { caller } => {
                self.on_fence_finished(caller, None, out);
                self.update_all(out, |run| run.hung_up(caller));
            }
            Call::Request {
                caller,
                root,
                ask,
                answer,
                ..
            } => {
                let client = Client {
                    id: caller,
                    replies: answer,
                };
                if root || ask == ControlRequest::Status {
                    self.dispatch(ask, &client, out);
                } else {
                    client.send(ControlReply::Error {
                        reason: "only root can run this command".into(),
                        denied: true,
                    });
                }
            }
        }
    }

    fn dispatch(&mut self, request: ControlRequest, client: &Client, out: &mut Outgoing) {
        use ControlRequest as Request;

        match request {
            Request::Status => {
                self.read_files();
                client.send(ControlReply::Status(Box::new(self.status())));
            }
            Request::Reconfigure => self.reload_request = Some(client.clone()),
            Request::Listen => client.send(invalid(
                "hotspare-leased does not stream; use `hotspare events --follow`",
            )),
            Request::Pause { on } => {
                self.update_all(out, |_| [Input::Pause(on)]);
                client.done("noted");
            }
            Request::PauseGroup { group, on } => {
                self.note(&group, client, out, |_| Some(Input::Pause(on)))
            }
            Request::Stop { group, on } => {
                self.note(&group, client, out, |_| Some(Input::Stop(on)))
            }
            Request::Pin => {
                self.update_all(out, |_| [Input::Pin]);
                client.done("paused");
            }
            Request::Out { on } => {
                self.update_all(out, |run| [run.set_out(on)]);
                client.done("noted");
            }
            Request::Fence { node } => self.on_fence_started(client, &node, out),
            Request::Fenced { proof } => {
                let proof = proof.as_deref().and_then(FenceProofKind::from_name);
                let refused = self.on_fence_finished(client.id, proof, out);
                client.done(if refused.is_empty() {
                    "noted".into()
                } else {
                    refused.join("; ")
                });
            }
            Request::Footprint {
                group,
                notices,
                faults,
                escape,
                send,
            } => client.send(match self.groups.get_mut(&GroupId::from_name(&group)) {
                Some(run) => {
                    out.candidates
                        .extend(footprint::frames(run.config.id, send));
                    run.footprint.exchange(notices, faults, escape)
                }
                None => invalid(format!("this node is not a candidate of group {group}")),
            }),
            Request::Deployment {
                group,
                reasons,
                report,
            } => {
                let id = GroupId::from_name(&group);
                if self.groups.contains_key(&id) {
                    out.candidates.extend(deployment::frame(id, report));
                }
                self.ask(&group, client, out, |run, _| {
                    client.send(run.deployment.exchange(&run.config, reasons));
                    Ok([Input::Tick])
                });
            }
            Request::Cover { group, resources } => self.ask(&group, client, out, |run, _| {
                run.cover(resources).map_err(refused)?;
                client.done("granted");
                Ok(None)
            }),

            // Requests of a guard.
            Request::Attach { group, ask, wait } => self.attach(&group, client, ask, wait, out),
            Request::Reattach { group, incarnation } => self.ask(&group, client, out, |run, _| {
                run.reattach(client, &incarnation);
                Ok(None)
            }),
            Request::Up { group } => {
                // A group that is up stays even if it exceeds the room, and the next sweep may be too late.
                self.update_placement(clock::now(), out);
                self.note(&group, client, out, GroupDriver::role_up);
            }
            Request::Emptied { group, proof } => {
                self.note(&group, client, out, |run| run.emptied(&proof))
            }
            Request::GiveUp { group, what } => self.note(&group, client, out, |run| {
                run.give_up(FailureReport::decode(what))
            }),

            // Requests of checks and addresses.
            Request::Vacant { group } => self.note(&group, client, out, |_| Some(Input::Vacant)),
            Request::Uplink { group, good } => self.note(&group, client, out, |run| {
                Some(run.fitness.record_probe(client.id, good))
            }),
            Request::Check {
                group,
                number,
                failure,
            } => self.note(&group, client, out, |run| {
                run.eligibility.record_check(client.id, number, failure);
                Some(Input::Tick)
            }),
            Request::Reasons { group, reasons } => self.note(&group, client, out, |run| {
                run.eligibility.record_reasons(client.id, reasons);
                Some(Input::Tick)
            }),
            Request::Unclaimed {
                group,
                what,
                conflicts,
            } => self.note(&group, client, out, |run| {
                run.addresses
                    .record(&run.config.name, client.id, what, conflicts);
                None
            }),
            Request::Connections { group } => self.ask(&group, client, out, |run, _| {
                client.send(ControlReply::Connections {
                    all: run.connections.all(),
                });
                Ok(None)
            }),

            // Requests of volumes and replicas.
            Request::AwaitFlush { group, flushed } => self.ask(&group, client, out, |run, _| {
                Ok([run.flushers.on_idle(client, flushed)])
            }),
            Request::Volume {
                group,
                volume,
                born,
                fit,
                stalled,
            } => self.ask(&group, client, out, |run, _| {
                let state = ReplicaState {
                    is_initial: born,
                    promotable: fit,
                };
                let input = run.replicas.attach(&volume, client, state, stalled).ok_or_else(|| {
                    invalid(format!(
                        "the group {group} has no volume \"{volume}\" in this node's configuration"
                    ))
                })?;
                Ok([input])
            }),
            Request::InSync {
                group,
                volume,
                epoch,
                set_request,
                set,
                noted,
            } => self.ask(&group, client, out, |run, _| {
                let noted = noted.map_or_default(Checkpoint::from_bits);
                run.replicas.request_set(
                    client.id,
                    &volume,
                    Epoch(epoch),
                    set_request,
                    noted,
                    &set,
                );
                Ok([Input::Tick]) // every input re-evaluates the requested set
            }),
            Request::CatchingUp {
                group,
                volume,
                copy,
            } => self.ask(&group, client, out, |run, _| {
                run.replicas.note_catching_up(client.id, &volume, copy);
                Ok(None)
            }),
            Request::Replica { group, action } => self.ask(&group, client, out, |run, me| {
                run.ask_replica(action, me, client)
            }),

            // Requests of an operator.
            Request::Start { group, node } => self.ask(&group, client, out, |run, me| {
                run.follow_start(
                    client,
                    node.as_deref().map(NodeId::from_name),
                    me,
                    clock::now(),
                );
                Ok(None)
            }),
            Request::Switchover { group, to } => self.ask(&group, client, out, |run, _| {
                Ok([run.switchover(client, to)?])
            }),
            Request::Takeover { group, from } => self.ask(&group, client, out, |run, _| {
                Ok([run.take_over(client, &from).map_err(refused)?])
            }),
        }
    }

    fn attach(&mut self, name: &str, client: &Client, ask: bool, wait: bool, out: &mut Outgoing) {
        let locks: usize = self.groups.values().map(GroupDriver::locks).sum();
        self.ask(name, client, out, |run, _| {
            if wait && locks >= LOCKS_MAX {
                let reason =
                    format!("too many lock requests on this node ({locks}); try again later");
                return Err(ControlReply::Refused {
                    reason,
                    retry: true,
                });
            }
            run.attach(client, ask, wait).map_err(refused)
        });
    }

    /// Acknowledges a report, and then passes it to the named group.
    fn note(
        &mut self,
        name: &str,
        client: &Client,
        out: &mut Outgoing,
        record: impl FnOnce(&mut GroupDriver) -> Option<Input>,
    ) {
        self.ask(name, client, out, |run, _| {
            client.done("noted");
            Ok(record(run))
        });
    }

    /// Has the named group translate a request into inputs for its state machine, or into an error reply.
    fn ask<I: IntoIterator<Item = Input>>(
        &mut self,
        name: &str,
        client: &Client,
        out: &mut Outgoing,
        translate: impl FnOnce(&mut GroupDriver, &Node) -> Result<I, ControlReply>,
    ) {
        let id = GroupId::from_name(name);
        let Some(run) = self.groups.get_mut(&id) else {
            let known = list(self.groups.values().map(|run| &run.config.name));
            return client.send(invalid(format!(
                "this node is not a candidate of group \"{name}\" (its groups: {known})"
            )));
        };

        match translate(run, &self.me) {
            Ok(inputs) => self.inputs(id, inputs, out),
            Err(reply) => client.send(reply),
        }
    }
}
