//! Plans a drill: the affected resources, the risks and the node that measures the outage.

use super::history::seconds;
use crate::{agent, client};
use clap::ValueEnum;
use hotspare_config::{Config, Group};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::{DrillAction, NodeRequest};
use hotspare_status::assessment::assess;
use hotspare_status::forecast;
use hotspare_status::group::GroupState;
use hotspare_status::snapshot::Snapshot;
use hotspare_status::verdict::Protection;
use hotspare_ui::args::{Drill, Fault, WhatIf};
use std::time::Duration;

/// Time allowed for a reboot.
const BOOT_TIMEOUT: Duration = Duration::from_secs(600);
/// How long a disk stalls beyond its timeout.
const STALL_MARGIN: Duration = Duration::from_secs(15);
/// Time allowed for recovery from any fault other than a power cut.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(130);

/// The fault that a drill injects, and how it measures the outage.
pub struct DrillPlan<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    pub what: Fault,
    pub primary: String,
    /// The node that runs the test client. `client` is the target of its requests.
    pub asked_by: String,
    pub client: String,
    pub allowed_ms: u64,
    /// The part of that for the group's start, as estimated on the primary.
    pub start_ms: u64,
    pub act: DrillAction,
    /// A one-line description of the fault.
    pub event: String,
    /// The earliest time at which the group counts as recovered.
    pub min_duration: Duration,
    pub timeout: Duration,
    /// Whether the group is switched back afterwards.
    pub switch_back: bool,
    /// The plan as shown before confirmation.
    pub text: String,
}

/// Returns the command-line name of a fault.
pub fn fault_name(what: Fault) -> String {
    what.to_possible_value()
        .map_or_default(|value| value.get_name().to_owned())
}

fn not_started(why: impl std::fmt::Display) -> Failure {
    failure!(No, "drill not started: {why}")
}

impl<'a> DrillPlan<'a> {
    /// Checks the preconditions and builds the plan.
    pub fn new(snapshot: &'a Snapshot, what: Fault, args: &Drill) -> Result<DrillPlan<'a>> {
        let config = &snapshot.config;
        let facts = snapshot.groups();
        let Some(state) = facts.iter().find(|facts| facts.group.name == args.group) else {
            let names: Vec<&str> = facts
                .iter()
                .map(|facts| facts.group.name.as_str())
                .collect();
            fail!(
                Usage,
                "there is no group \"{}\" with a service (available: {})",
                args.group,
                names.join(", ")
            );
        };

        require_automatic_recovery(config, what)?;
        require_ok(snapshot, state)?;
        let primary = state
            .primary()
            .map_or_default(|primary| primary.name.clone());

        let also: Vec<&GroupState> = match what {
            Fault::Switchover | Fault::Disk => Vec::new(),
            _ => facts
                .iter()
                .filter(|facts| facts.primary().is_some_and(|it| it.name == primary))
                .filter(|facts| facts.group.name != args.group)
                .collect(),
        };
        also.iter()
            .try_for_each(|facts| require_ok(snapshot, facts))?;

        require_other_node(snapshot, what, &primary, &args.group)?;
        if what == Fault::Disk && state.group.volumes.is_empty() {
            return Err(not_started(format!(
                "{} has no volume whose disk could be stalled",
                args.group
            )));
        }

        let host = inspect_primary(&primary, &args.group)?;
        if let (Fault::Link, Some(why)) = (what, &host.link_fault_error) {
            return Err(not_started(format!("{primary}: {why}")));
        }
        let client = args
            .client
            .clone()
            .or_else(|| client::default_target(state.group, host.port));
        let client = client.ok_or_else(|| {
            not_started(format!("{} has no address", args.group))
                .help("Specify the target to test with --client.")
        })?;
        client::parse(&client)?;

        let budget_ms = u64::try_from(state.group.outage_budget.as_millis()).unwrap_or(u64::MAX);
        let cut = if what == Fault::Disk {
            state.group.disk_timeout() + STALL_MARGIN
        } else {
            state.group.outage_budget * 2 + Duration::from_secs(6)
        };
        let mut plan = DrillPlan {
            config,
            group: state.group,
            what,
            asked_by: choose_client_node(config, state.group, &primary, &client)?,
            client,
            allowed_ms: budget_ms
                + host.start_ms
                + if what == Fault::Disk {
                    state.group.disk_timeout().as_millis() as u64
                } else {
                    0
                },
            start_ms: host.start_ms,
            act: fault_action(what, &args.group, cut),
            event: describe_fault(what, &primary, &args.group, cut),
            min_duration: match what {
                Fault::Switchover => Duration::ZERO,
                Fault::Link => cut,
                Fault::Power | Fault::Daemon | Fault::Disk => super::REPORT_LIFETIME,
            },
            timeout: if what == Fault::Power {
                BOOT_TIMEOUT
            } else {
                RECOVERY_TIMEOUT + cut
            },
            switch_back: what == Fault::Switchover
                && state.group.candidates.first() == Some(&primary),
            primary,
            text: String::new(),
        };
        plan.text = plan.render(state, &facts, &also, &host);
        Ok(plan)
    }

    fn render(
        &self,
        state: &GroupState,
        all: &[GroupState],
        also: &[&GroupState],
        host: &agent::PrimaryInfo,
    ) -> String {
        let DrillPlan {
            config,
            group,
            primary,
            ..
        } = self;
        let mut lines = Vec::new();
        let addresses = group
            .addresses
            .iter()
            .map(|address| address.net.to_string());
        let units: Vec<String> = group.units.iter().cloned().chain(addresses).collect();
        lines.push(("affects", format!("{} of {}", units.join(", "), group.name)));
        lines.extend(also.iter().map(|facts| {
            (
                "",
                format!("{}, which also runs on {primary}", facts.group.name),
            )
        }));

        let nodes = vec![primary.clone()];
        let then = match self.what {
            Fault::Switchover => Some(WhatIf::Switchover {
                named: Default::default(),
                group: group.name.clone(),
            }),
            Fault::Disk => Some(WhatIf::Stalled {
                node: primary.clone(),
            }),
            Fault::Power => Some(WhatIf::Lost { nodes }),
            Fault::Link => Some(WhatIf::CutOff { nodes }),
            Fault::Daemon => None,
        };
        let then = then.map_or_else(
            || "no failover".into(),
            |event| forecast::predict(config, all, state, &event),
        );
        lines.push(("expected", then));

        let budget = state.group.outage_budget.as_millis() as u64;
        lines.push((
            "outage",
            format!(
                "about {}: the budget of {}{} plus the start time of the units",
                seconds(self.allowed_ms),
                seconds(budget),
                if self.what == Fault::Disk {
                    format!(
                        " plus the {} s disk timeout",
                        group.disk_timeout().as_secs_f64()
                    )
                } else {
                    String::new()
                }
            ),
        ));
        let near = if group.candidates.contains(&self.asked_by) {
            "; as a candidate, it may measure less than a remote client"
        } else {
            ""
        };
        lines.push((
            "",
            format!("{} polls {} throughout{near}", self.asked_by, self.client),
        ));

        lines.extend(
            self.risks(host)
                .into_iter()
                .enumerate()
                .map(|(n, risk)| (if n == 0 { "risk" } else { "" }, risk)),
        );
        lines.push(("recovery", self.describe_recovery()));

        let mut plan = format!("{}\n", self.event);
        for (head, text) in lines {
            plan += &format!("  {head:<9}{text}\n");
        }
        plan
    }

    fn risks(&self, host: &agent::PrimaryInfo) -> Vec<String> {
        let primary = &self.primary;
        let name = &self.group.name;
        let mut risks = vec![match self.what {
            Fault::Daemon => {
                format!(
                    "if the daemon does not restart immediately, {primary} stops {name} and \
                     another node takes over"
                )
            }
            _ => {
                format!(
                    "if {name} fails to start on the other node, it stays down until you \
                     intervene (hotspare status)"
                )
            }
        }];

        if self.what == Fault::Power {
            risks.push(format!(
                "data that programs on {primary} have not synced to disk is lost"
            ));
            if host.locked {
                risks.push(format!(
                    "{primary} needs a disk passphrase to be entered at boot (/etc/crypttab)"
                ));
            }
        }
        if self.what == Fault::Disk {
            risks.push(format!(
                "processes blocked on the disk cannot be killed, so {primary} may reset itself"
            ));
        }
        if self.what == Fault::Link {
            risks.push(format!(
                "{primary} is unreachable on these networks during the drill, including over SSH"
            ));
        }

        let fenced = self
            .config
            .node(primary)
            .is_some_and(|node| !node.fences.is_empty());
        if fenced && matches!(self.what, Fault::Power | Fault::Link) {
            risks.push(format!(
                "{primary} may be fenced; if so, power it on with `hotspare-fence on {primary}`"
            ));
        }
        risks
    }

    fn describe_recovery(&self) -> String {
        let primary = &self.primary;
        let name = &self.group.name;
        match self.what {
            Fault::Switchover if self.switch_back => {
                format!("{name} is switched back to {primary} once that node is eligible")
            }
            Fault::Switchover => format!("{name} stays on the new primary"),
            Fault::Power => format!(
                "{primary} reboots and becomes a standby; the drill waits up to 10 min for that"
            ),
            Fault::Link => {
                format!(
                    "{primary} restores its links and becomes a standby, even if this command \
                     is interrupted"
                )
            }
            Fault::Daemon => "systemd restarts the daemon".into(),
            Fault::Disk => format!(
                "the disk resumes automatically, and {primary} becomes a standby after a resync"
            ),
        }
    }
}

/// Refuses a fault after which only an operator could move the group.
fn require_automatic_recovery(config: &Config, what: Fault) -> Result {
    if config.is_address_pair() {
        return match what {
            Fault::Link => Err(not_started(
                "an address pair does not fail over while the address answers",
            )
            .help("Run: hotspare drill power")),
            _ => Ok(()),
        };
    }
    if config.is_manual_pair() && matches!(what, Fault::Power | Fault::Link) {
        return Err(
            not_started("failover is manual, so no node would take over")
                .help("Run: hotspare drill switchover"),
        );
    }
    Ok(())
}

/// Refuses a fault that would interrupt this command.
fn require_other_node(snapshot: &Snapshot, what: Fault, primary: &str, group: &str) -> Result {
    if matches!(what, Fault::Power | Fault::Link) && primary == snapshot.me {
        let others: Vec<&str> = snapshot
            .config
            .active_nodes()
            .map(|node| node.name.as_str())
            .filter(|name| *name != primary)
            .collect();
        let cause = format!(
            "{primary} is the primary of {group}, so the fault would interrupt this command"
        );
        return Err(not_started(cause).help(format!(
            "On {}, run: hotspare drill {} {group}",
            others.join(" or "),
            fault_name(what)
        )));
    }
    Ok(())
}

/// Refuses to drill a group that is not OK.
fn require_ok(snapshot: &Snapshot, facts: &GroupState) -> Result {
    let verdict = assess(snapshot);
    let Some(assessment) = verdict
        .group(&facts.group.name)
        .filter(|group| group.grade() > Protection::Protected)
    else {
        return Ok(());
    };
    Err(not_started(format!(
        "the status of {} is not OK\n{}",
        facts.group.name,
        assessment.text()
    )))
}

fn inspect_primary(primary: &str, group: &str) -> Result<agent::PrimaryInfo> {
    let inspect_request = NodeRequest::Drill {
        act: DrillAction::Inspect {
            group: group.into(),
        },
    };
    Ok(hotspare_remote::Node::ssh(primary).json(&inspect_request)?)
}

fn fault_action(what: Fault, group: &str, cut: Duration) -> DrillAction {
    match what {
        Fault::Switchover => DrillAction::Switchover {
            group: group.into(),
        },
        Fault::Power => DrillAction::Power,
        Fault::Link => DrillAction::Link {
            seconds: cut.as_secs(),
        },
        Fault::Daemon => DrillAction::Daemon,
        Fault::Disk => DrillAction::Disk {
            group: group.into(),
            seconds: cut.as_secs(),
        },
    }
}

fn describe_fault(what: Fault, primary: &str, group: &str, cut: Duration) -> String {
    match what {
        Fault::Switchover => format!("{group} is switched over from {primary} to a standby"),
        Fault::Power => {
            format!("{primary} loses power: it is reset immediately, without syncing its disks")
        }
        Fault::Link => format!(
            "{primary} drops all packets on the cluster links for {} s",
            cut.as_secs()
        ),
        Fault::Daemon => format!("hotspare-leased is killed on {primary}"),
        Fault::Disk => format!(
            "the disk of {group} on {primary} stalls for {} s",
            cut.as_secs()
        ),
    }
}

/// Picks the first node that reaches the service: non-candidates first, then candidates from the least preferred.
fn choose_client_node(
    config: &Config,
    group: &Group,
    primary: &str,
    client: &str,
) -> Result<String> {
    let eligible = |name: &&String| group.candidates.contains(name);
    let others: Vec<&String> = config
        .active_nodes()
        .map(|node| &node.name)
        .filter(|name| *name != primary)
        .collect();
    let non_candidates = others.iter().copied().filter(|name| !eligible(name));

    let mut errors = Vec::new();
    for name in non_candidates.chain(
        group
            .candidates
            .iter()
            .rev()
            .filter(|name| others.contains(name)),
    ) {
        match hotspare_remote::call(
            name,
            &NodeRequest::Drill {
                act: DrillAction::Probe {
                    client: client.into(),
                },
            },
        ) {
            Ok(_) => return Ok(name.clone()),
            Err(error) => errors.push(format!("{name}: {}", error.reason)),
        }
    }
    Err(not_started(format!(
        "no other node gets a response from {client}\n{}",
        errors.join("\n")
    ))
    .help("If clients use a different target, specify it with --client."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manual_pair_refuses_the_drills_that_need_a_failover() {
        let manual = Config::parse(
            "cluster.kdl",
            include_str!("../../../kdl-examples/manual-pair.kdl"),
        )
        .unwrap();
        let automatic = Config {
            manual_failover: false,
            ..manual.clone()
        };
        for (what, is_refused) in [
            (Fault::Power, true),
            (Fault::Link, true),
            (Fault::Switchover, false),
        ] {
            assert_eq!(
                require_automatic_recovery(&manual, what).is_err(),
                is_refused,
                "{what:?}"
            );
            assert!(require_automatic_recovery(&automatic, what).is_ok());
        }
    }
}
