//! The one way in which `setup` and the volume commands change a cluster.
//!
//! A command only computes a [`Plan`] from the state that it finds, so repeating it resumes it. Each plan has this form:
//!
//! ```text
//! prepare -> stop -> verify -> COMMIT on one node -> start -> check the service -> update the other nodes
//! ```
//!
//! Every step carries the [`Recovery`] of its node. The node runs it when the plan resumes that node, when a step
//! fails, or by itself when the command disappears. Before the commit it undoes the steps, and afterwards it starts the
//! service on the new state. If the service does not start there, a second plan reverses the first.
//! No node can do that alone, so interruptions are deferred from the commit until the last change.

mod cluster;
mod wait;

pub use cluster::{Cluster, SshCluster};
pub use wait::{Condition, group_status, service_failure};

use hotspare_daemon::print;
use hotspare_daemon::{say, say_error};
use hotspare_os::prelude::*;
use hotspare_remote::{NodeRequest, interrupts};
use hotspare_remote_protocol::session::{Commit, HostAction, Recovery, SessionAction, StandbyWait};
use hotspare_ui::args::Confirmation;
use std::collections::{BTreeMap, BTreeSet};

/// Plans the reversal of a committed change from the state that it has left.
pub type Reversal = Box<dyn Fn(&dyn Cluster) -> Result<Plan>>;

enum Step {
    Run {
        node: String,
        request: Box<NodeRequest>,
        recovery: Box<Recovery>,
    },
    Resume(String),
    OpenPorts(String),
    Wait(Condition),
    Require(Condition),
    /// Waits for the service on one of these nodes, and reverses the change if it fails.
    CheckService {
        nodes: Vec<String>,
        group: Option<String>,
    },
    /// Applies `text` on all nodes, if the newest configuration is still `base`.
    Distribute {
        base: String,
        text: String,
    },
}

/// The steps of a command, and what the user is told about them.
#[derive(Default)]
pub struct Plan {
    /// Names the note that status shows until this plan, or another with the same subject, has finished.
    pub subject: Option<String>,
    /// A rollback leaves the note, because it does not undo everything.
    pub keeps_note: bool,
    /// The steps would change nothing, unless an earlier run was interrupted.
    pub is_repeat: bool,
    /// Shown before the confirmation.
    pub summary: String,
    /// Shown after the last step.
    pub result: String,
    /// Says how to undo the committed change. In a reversal, it says how to finish that.
    pub way_back: String,
    pub reversal: Option<Reversal>,
    /// The nodes, one of which must run this group again after a rollback.
    pub running_on: Option<(Vec<String>, String)>,
    /// Undoes steps on other nodes. It is safe only once the committing node has confirmed that it did not commit.
    pub cleanup: Vec<(String, NodeRequest)>,
    /// The steps before the commit change other nodes, and nothing undoes them.
    pub keeps_early_steps: bool,
    steps: Vec<Step>,
    recoveries: BTreeMap<String, Recovery>,
    commit: Option<CommitPoint>,
}

/// The step at which `node` commits the configuration `text`.
struct CommitPoint {
    position: usize,
    node: String,
    text: String,
}

impl Plan {
    /// Adds a step that need not be undone.
    pub fn run(&mut self, node: &str, request: impl Into<NodeRequest>) {
        let recovery = Box::new(self.recovery(node).clone());
        self.steps.push(Step::Run {
            node: node.into(),
            request: Box::new(request.into()),
            recovery,
        });
    }

    pub fn run_with_undo(
        &mut self,
        node: &str,
        request: impl Into<NodeRequest>,
        undo: impl Into<NodeRequest>,
    ) {
        self.recovery(node).undo.push(undo.into());
        self.run(node, request);
    }

    fn recovery(&mut self, node: &str) -> &mut Recovery {
        self.recoveries.entry(node.into()).or_default()
    }

    /// Stops the group on a node that must not take over until it is resumed.
    pub fn stop_standby(&mut self, node: &str, group: &str, has_data: bool) {
        self.recovery(node).standby = Some(StandbyWait {
            group: group.into(),
            has_data,
        });
        let start = HostAction::StartGroup {
            group: group.into(),
            promote: false,
        };
        self.run_with_undo(
            node,
            HostAction::StopGroup {
                group: group.into(),
            },
            start,
        );
    }

    pub fn stop_primary(&mut self, node: &str, group: &str) {
        self.run_with_undo(
            node,
            HostAction::StopGroup {
                group: group.into(),
            },
            start_primary(group),
        );
    }

    /// Commits the change by replacing the configuration `before` on one node, which then runs `finish`.
    pub fn commit(&mut self, node: &str, before: &str, text: &str, finish: Vec<NodeRequest>) {
        let request = HostAction::Configure {
            before: before.into(),
            text: text.into(),
        }
        .into();
        self.commit_with(
            node,
            Commit {
                text: text.into(),
                request,
                finish,
            },
        );
    }

    pub fn commit_with(&mut self, node: &str, commit: Commit) {
        // The standbys' data is outdated from now on. One that has lost its session may have started, and refuses this.
        for (standby, recovery) in self.recoveries.clone() {
            if let Some(StandbyWait { group, .. }) = recovery.standby {
                self.recovery(&standby).standby = Some(StandbyWait {
                    group: group.clone(),
                    has_data: false,
                });
                self.run(&standby, HostAction::StopGroup { group });
            }
        }
        self.commit = Some(CommitPoint {
            position: self.steps.len(),
            node: node.into(),
            text: commit.text.clone(),
        });
        self.recovery(node).commit = Some(commit.clone());
        self.run(node, commit.request);
        self.resume(node);
    }

    /// Returns a node to service by running its recovery.
    pub fn resume(&mut self, node: &str) {
        self.recoveries.remove(node);
        self.steps.push(Step::Resume(node.into()));
    }

    /// Opens and tests the ports that the configuration `text` needs.
    pub fn open_ports(&mut self, text: &str) {
        self.steps.push(Step::OpenPorts(text.into()));
    }

    pub fn wait(&mut self, condition: Condition) {
        self.steps.push(Step::Wait(condition));
    }

    /// Waits for a condition without which the service is unusable, and reverses the change if that fails.
    pub fn require(&mut self, condition: Condition) {
        self.steps.push(Step::Require(condition));
    }

    /// Waits until one of `nodes` runs `group`, by default its first one.
    pub fn check_service(&mut self, nodes: &[String], group: Option<&str>) {
        self.steps.push(Step::CheckService {
            nodes: nodes.into(),
            group: group.map(Into::into),
        });
    }

    pub fn distribute(&mut self, base: &str, text: &str) {
        self.steps.push(Step::Distribute {
            base: base.into(),
            text: text.into(),
        });
    }

    /// Shows the plan, asks for confirmation, and carries it out.
    pub fn execute(&self, cluster: &dyn Cluster, confirmation: Confirmation) -> Result {
        if confirmation.approve(&self.summary)? {
            self.carry_out(cluster)
        } else {
            Ok(())
        }
    }

    /// Carries out a plan that has been confirmed.
    pub fn carry_out(&self, cluster: &dyn Cluster) -> Result {
        crate::begin_changes();
        self.note(cluster, Some(""));
        self.run_steps(cluster, None)?;
        print(&self.result);
        self.way_back.lines().for_each(|line| say!("{line}"));
        interrupts::deliver();
        Ok(())
    }

    /// Notes on the nodes that this plan has not finished, or removes that note.
    fn note(&self, cluster: &dyn Cluster, way_back: Option<&str>) {
        if let Some(subject) = &self.subject {
            cluster.note(
                subject,
                way_back.map(crate::unfinished::describe).as_deref(),
            );
        }
    }

    /// `original` is the plan that this one reverses, if any.
    fn run_steps(&self, cluster: &dyn Cluster, original: Option<&Plan>) -> Result {
        let last_change = self
            .steps
            .iter()
            .rposition(|step| !matches!(step, Step::Wait(_)));
        for (position, step) in self.steps.iter().enumerate() {
            let is_complete = Some(position) > last_change;
            if position.checked_sub(1) == last_change {
                say_error!(
                    "hotspare: the {} is complete; the replicas sync even if you interrupt this command",
                    original.map_or("change", |_| "rollback")
                );
                cluster.close(); // A long resync must not block other commands.
            }

            if self.reversal.is_some()
                && position == self.commit.as_ref().map_or(0, |it| it.position)
            {
                interrupts::defer();
                say_error!(
                    "hotspare: from here on, Ctrl-C waits until the change is complete or reversed"
                );
            } else if is_complete || matches!(step, Step::Wait(Condition::Resynced { .. })) {
                interrupts::deliver();
            }
            if matches!(step, Step::CheckService { .. } | Step::Distribute { .. }) {
                self.note(cluster, Some(&self.way_back)); // It applies only after the commit.
            } else if self.reversal.is_some()
                && self
                    .commit
                    .as_ref()
                    .is_some_and(|it| it.position == position)
            {
                self.note(
                    cluster,
                    Some(&format!(
                        "Only if the service stays down:\n{}",
                        self.way_back
                    )),
                );
            }

            let result = match step {
                Step::Run {
                    node,
                    request,
                    recovery,
                } => cluster.send(
                    node,
                    SessionAction::Step {
                        request: request.clone(),
                        recovery: recovery.clone(),
                    },
                ),
                Step::Resume(node) => cluster.send(node, SessionAction::Resume { force: true }),
                Step::OpenPorts(text) => cluster.open_ports(text),
                Step::Wait(condition) => condition.wait(cluster),
                Step::Require(condition) => match condition.wait(cluster) {
                    Err(failure) if failure.exit == Exit::TempFail => {
                        return Err(self.reverse(cluster, failure));
                    }
                    result => result,
                },
                Step::Distribute { base, text } => cluster.distribute(base, text),
                Step::CheckService { nodes, group } => {
                    match service_failure(cluster, nodes, group.as_deref()) {
                        Ok(Some(failure)) if original.is_some() => {
                            return Err(self.with_way_back(failure));
                        }
                        Ok(Some(failure)) => return Err(self.reverse(cluster, failure)),
                        result => result.map(drop),
                    }
                }
            };

            let Err(mut failure) = result else {
                if Some(position) == last_change {
                    original.unwrap_or(self).note(cluster, None);
                }
                continue;
            };
            if is_complete {
                return Err(self.with_way_back(
                    failure.help("The change has been made, but the replicas are not in sync yet."),
                ));
            }
            let is_committed = self.recover(cluster, position, original.is_some(), &mut failure);
            if let Some(original) = original {
                return Err(if is_committed == Some(true) {
                    self
                } else {
                    original
                }
                .with_way_back(failure));
            }
            if is_committed == Some(false) && !self.keeps_early_steps && !self.keeps_note {
                self.note(cluster, None);
            }
            return Err(failure.help(self.advice(cluster, is_committed).trim_end()));
        }
        Ok(())
    }

    fn advice(&self, cluster: &dyn Cluster, is_committed: Option<bool>) -> String {
        let is_up = |nodes, group| matches!(service_failure(cluster, nodes, Some(group)), Ok(None));
        match (is_committed, &self.running_on) {
            (Some(false), Some((nodes, group))) if !is_up(nodes, group) => {
                format!("The change was not made, but {group} does not run on {}. For the \
                         cause, run: hotspare status", nodes.join(" or "))
            }
            (Some(false), _) if self.keeps_early_steps => "Some nodes may have the new configuration already. To finish the change, run \
                the command again.".into(),
            (Some(false), _) => "The change was rolled back. Correct the cause, and run the \
                                 command again.".into(),
            (Some(true), _) => {
                format!("The change is incomplete. To finish it, run the \
                         command again.\n{}", self.way_back)
            }
            (None, _) => "Not every node has confirmed its recovery; one that lost contact recovers by itself. Check \
                          `hotspare status`, and run the command again."
                .into(),
        }
    }

    /// Returns the nodes to service after the step at `position` has failed, and adds their errors to `failure`.
    /// Returns whether the change is committed, or `None` if a node has not confirmed its state.
    fn recover(
        &self,
        cluster: &dyn Cluster,
        position: usize,
        is_reversal: bool,
        failure: &mut Failure,
    ) -> Option<bool> {
        let mut succeeds = |result: Result| {
            if let Err(error) = &result
                && !failure.to_string().contains(&error.to_string())
            {
                *failure = failure.clone().help(error);
            }
            result.is_ok()
        };

        let mut touched = BTreeSet::new();
        for step in &self.steps[..=position] {
            if let Step::Run { node, .. } = step {
                touched.insert(node);
            }
        }

        let mut is_committed = Some(true);
        if let Some(CommitPoint {
            position: at,
            node,
            text,
        }) = &self.commit
        {
            let is_resumed = !touched.remove(node)
                || succeeds(cluster.send(node, SessionAction::Resume { force: true }));
            is_committed = match (position == *at).then(|| cluster.node(node).config_state()) {
                _ if !is_resumed => None,
                None => Some(position > *at),
                Some(Ok(state)) => Some(state.edit.unwrap_or(state.active) == *text),
                Some(_) => None,
            };
        }

        // A reversal that fails leaves the first change in place, and the standbys may lack its data.
        let is_rolled_back = is_committed == Some(false) && !is_reversal;
        let mut is_confirmed = true;
        for node in &touched {
            is_confirmed &= succeeds(cluster.send(
                node,
                SessionAction::Resume {
                    force: is_rolled_back,
                },
            ));
        }
        for (node, request) in self
            .cleanup
            .iter()
            .filter(|(node, _)| is_rolled_back && touched.contains(node))
        {
            let step = SessionAction::Step {
                request: Box::new(request.clone()),
                recovery: Box::default(),
            };
            is_confirmed &= succeeds(cluster.send(node, step));
        }
        is_committed.filter(|_| is_confirmed)
    }

    fn with_way_back(&self, failure: Failure) -> Failure {
        Failure::new(
            failure.exit,
            format!("{failure}\n{}", self.way_back).trim_end(),
        )
    }

    /// Handles a service that does not start after the commit.
    fn reverse(&self, cluster: &dyn Cluster, failure: Failure) -> Failure {
        let outcome = self.reversal.as_ref().map(|reversal| {
            say_error!("hotspare: the service did not start; rolling back");
            let plan = reversal(cluster).map_err(|failure| self.with_way_back(failure))?;
            plan.run_steps(cluster, Some(self)).map(|()| plan.result)
        });
        let text = match outcome {
            Some(Ok(result)) => format!("The change was rolled back. {result}"),
            Some(Err(second)) => format!("The rollback did not finish: {second}"),
            None => format!(
                "Correct the cause, and run the command again.\n{}",
                self.way_back
            ),
        };
        failure.help(text.trim_end())
    }
}

/// Returns the request that starts a group on the node that should be its primary.
pub fn start_primary(group: &str) -> NodeRequest {
    HostAction::StartGroup {
        group: group.into(),
        promote: true,
    }
    .into()
}
