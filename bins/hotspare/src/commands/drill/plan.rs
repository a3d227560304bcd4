//! Plans a drill: the affected resources, the risks and the node that measures the outage.

use super::history::seconds;
use crate::args::{Drill, Fault, WhatIf};
use crate::faults::{agent, client};
use crate::remote::{self, DrillAction, NodeReply, NodeRequest};
use crate::state::assessment::{Facts, Grade};
use crate::state::forecast;
use crate::state::snapshot::{Known, clock_time};
use clap::ValueEnum;
use hotspare_config::{Config, Group};
use hotspare_daemon::{Exit, Failure};
use std::time::Duration;

/// Time allowed for a reboot.
const BOOT: Duration = Duration::from_secs(600);
/// Time after which hotspare-replicate treats an unresponsive disk as failed.
const HUNG: Duration = hotspare_replicate::DISK_PATIENCE;
const STALL: Duration = Duration::from_secs(20);
/// Time allowed for recovery from any fault other than a power cut.
const BACK: Duration = Duration::from_secs(130);

pub struct Plan<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    pub what: Fault,
    pub leader: String,
    /// The node that runs the test client. `client` is the target of its requests.
    pub asked_by: String,
    pub client: String,
    pub allowed_ms: u64,
    pub act: DrillAction,
    /// A one-line description of the fault.
    pub event: String,
    /// The earliest time at which the group counts as recovered.
    pub least: Duration,
    pub most: Duration,
    /// Whether the group is switched back afterwards.
    pub returns: bool,
    /// The plan as shown before confirmation.
    pub text: String,
}

/// Returns the command-line name of a fault.
pub fn word(what: Fault) -> String {
    what.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn no(why: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::No, format!("drill not started: {why}"))
}

impl<'a> Plan<'a> {
    /// Checks the preconditions and builds the plan.
    ///
    /// # Errors
    /// Fails if the drill cannot be run safely.
    pub fn make(known: &'a Known, what: Fault, args: &Drill) -> Result<Plan<'a>, Failure> {
        let (config, facts) = (&known.config, known.facts());
        let Some(of) = facts.iter().find(|facts| facts.group.name == args.group) else {
            let names: Vec<&str> = facts.iter().map(|facts| facts.group.name.as_str()).collect();
            let why = format!("there is no group \"{}\" with a service (available: {})", args.group, names.join(", "));
            return Err(Failure::new(Exit::Usage, why));
        };
        fit(known, of)?;
        let leader = of.leader().map(|leader| leader.name.clone()).unwrap_or_default();
        let leads = |facts: &&Facts| facts.leader().is_some_and(|seen| seen.name == leader);
        let also: Vec<&Facts> = match what {
            Fault::Switchover => Vec::new(),
            Fault::Disk => Vec::new(),
            _ => facts.iter().filter(leads).filter(|facts| facts.group.name != args.group).collect(),
        };
        also.iter().try_for_each(|facts| fit(known, facts))?;
        let goes = matches!(what, Fault::Power | Fault::Link) && leader == known.me;
        if goes {
            let others: Vec<&str> =
                config.living().map(|node| node.name.as_str()).filter(|name| *name != leader).collect();
            let command = format!("hotspare drill {} {}", word(what), args.group);
            return Err(no(format!(
                "{leader} is the primary of {}, so the fault would interrupt this command\nOn {}, run: {command}",
                args.group,
                others.join(" or ")
            )));
        }
        if what == Fault::Disk && of.group.volumes.is_empty() {
            return Err(no(format!("{} has no volume whose disk could be stalled", args.group)));
        }
        let host = host(&leader, &args.group)?;
        if let (Fault::Link, Some(why)) = (what, &host.uncut) {
            return Err(no(format!("{leader}: {why}")));
        }
        let client = args.client.clone().or_else(|| client::of(of.group, host.port));
        let client = client
            .ok_or_else(|| no(format!("{} has no address\nSpecify the target to test with --client.", args.group)))?;
        client::parse(&client)?;
        let budget_ms = u64::try_from(of.group.outage_budget.as_millis()).unwrap_or(u64::MAX);
        let cut = of.group.outage_budget * 2 + Duration::from_secs(6);
        let mut plan = Plan {
            config,
            group: of.group,
            what,
            asked_by: asker(config, of.group, &leader, &client)?,
            client,
            allowed_ms: budget_ms + host.start_ms + if what == Fault::Disk { HUNG.as_millis() as u64 } else { 0 },
            act: match what {
                Fault::Switchover => DrillAction::Switchover { group: args.group.clone() },
                Fault::Power => DrillAction::Power,
                Fault::Link => DrillAction::Link { seconds: cut.as_secs() },
                Fault::Daemon => DrillAction::Daemon,
                Fault::Disk => DrillAction::Disk { group: args.group.clone(), seconds: STALL.as_secs() },
            },
            event: event(what, &leader, &args.group, cut),
            least: match what {
                Fault::Switchover => Duration::ZERO,
                Fault::Link => cut,
                Fault::Power | Fault::Daemon | Fault::Disk => super::STALE,
            },
            most: if what == Fault::Power { BOOT } else { BACK + cut },
            returns: what == Fault::Switchover && of.group.candidates.first() == Some(&leader),
            leader,
            text: String::new(),
        };
        plan.text = plan.tell(of, &facts, &also, &host);
        Ok(plan)
    }

    fn tell(&self, of: &Facts, all: &[Facts], also: &[&Facts], host: &agent::Host) -> String {
        let Plan { config, group, leader, .. } = self;
        let mut lines = vec![("", self.event.clone())];
        let addresses = group.addresses.iter().map(|address| address.net.to_string());
        let units: Vec<String> = group.units.iter().cloned().chain(addresses).collect();
        lines.push(("affects", format!("{} of {}", units.join(", "), group.name)));
        lines.extend(also.iter().map(|facts| ("", format!("{}, which also runs on {leader}", facts.group.name))));
        let nodes = vec![leader.clone()];
        let then = match self.what {
            Fault::Switchover => Some(WhatIf::Switchover { group: group.name.clone() }),
            Fault::Disk => Some(WhatIf::Stalled { node: leader.clone() }),
            Fault::Power => Some(WhatIf::Lost { nodes }),
            Fault::Link => Some(WhatIf::CutOff { nodes }),
            Fault::Daemon => None,
        };
        let then = then.map_or_else(|| "no failover".into(), |event| forecast::of_group(config, all, of, &event));
        lines.push(("expected", then));
        let budget = of.group.outage_budget.as_millis() as u64;
        lines.push((
            "outage",
            format!(
                "up to {}: the budget of {}{} plus the start time of the units",
                seconds(self.allowed_ms),
                seconds(budget),
                if self.what == Fault::Disk { " plus the 5 s disk timeout" } else { "" }
            ),
        ));
        let near = if group.candidates.contains(&self.asked_by) {
            "; as a candidate, it may measure less than a remote client"
        } else {
            ""
        };
        lines.push(("", format!("{} polls {} throughout{near}", self.asked_by, self.client)));
        lines
            .extend(self.risks(host).into_iter().enumerate().map(|(n, risk)| (if n == 0 { "risk" } else { "" }, risk)));
        lines.push(("recovery", self.back()));
        let line = |(n, (head, text)): (usize, (&str, String))| {
            if n == 0 { format!("{text}\n") } else { format!("  {head:<9}{text}\n") }
        };
        lines.into_iter().enumerate().map(line).collect()
    }

    fn risks(&self, host: &agent::Host) -> Vec<String> {
        let (leader, name) = (&self.leader, &self.group.name);
        let mut risks = vec![match self.what {
            Fault::Daemon => {
                format!("if the daemon does not restart immediately, {leader} stops {name} and another node takes over")
            }
            _ => {
                format!(
                    "if {name} fails to start on the other node, it stays down until you intervene (hotspare status)"
                )
            }
        }];
        if self.what == Fault::Power {
            risks.push(format!("data that programs on {leader} have not synced to disk is lost"));
            if host.locked {
                risks.push(format!("{leader} needs a disk passphrase to be entered at boot (/etc/crypttab)"));
            }
        }
        if self.what == Fault::Disk {
            risks.push(format!("processes blocked on the disk cannot be killed, so {leader} may reset itself"));
        }
        if self.what == Fault::Link {
            risks.push(format!("{leader} is unreachable on these networks during the drill, including over SSH"));
        }
        let fenced = self.config.node(leader).is_some_and(|node| !node.fences.is_empty());
        if fenced && matches!(self.what, Fault::Power | Fault::Link) {
            risks.push(format!("{leader} may be fenced; if so, power it on with `hotspare-fence on {leader}`"));
        }
        risks
    }

    fn back(&self) -> String {
        let (leader, name) = (&self.leader, &self.group.name);
        match self.what {
            Fault::Switchover if self.returns => {
                format!("{name} is switched back to {leader} once that node is eligible")
            }
            Fault::Switchover => format!("{name} stays on the new primary"),
            Fault::Power => format!("{leader} reboots and becomes a standby; the drill waits up to 10 min for that"),
            Fault::Link => {
                format!("{leader} restores its links and becomes a standby, even if this command is interrupted")
            }
            Fault::Daemon => "systemd restarts the daemon".into(),
            Fault::Disk => format!("the disk resumes automatically, and {leader} becomes a standby after a resync"),
        }
    }
}

/// Refuses to drill a group that is not OK.
fn fit(known: &Known, facts: &Facts) -> Result<(), Failure> {
    let answer = facts.answer(&known.config, &known.me, &clock_time);
    if answer.grade == Grade::Protected {
        return Ok(());
    }
    Err(no(format!("the status of {} is not OK\n{}", facts.group.name, answer.text())))
}

fn host(leader: &str, group: &str) -> Result<agent::Host, Failure> {
    let look = NodeRequest::Drill { act: DrillAction::Inspect { group: group.into() } };
    match remote::call(leader, &look).map_err(|error| error.into_failure(leader))? {
        NodeReply::Text { text } => {
            serde_json::from_str(&text).map_err(Exit::Protocol.why(format!("{leader}: unexpected reply")))
        }
        other => Err(Failure::new(Exit::Protocol, format!("{leader}: unexpected reply {other:?}"))),
    }
}

fn event(what: Fault, leader: &str, group: &str, cut: Duration) -> String {
    match what {
        Fault::Switchover => format!("{group} is switched over from {leader} to a standby"),
        Fault::Power => format!("{leader} loses power: it is reset immediately, without syncing its disks"),
        Fault::Link => format!("{leader} drops all packets on the cluster links for {} s", cut.as_secs()),
        Fault::Daemon => format!("hotspare-leased is killed on {leader}"),
        Fault::Disk => format!("the disk of {group} on {leader} stalls for {} s", STALL.as_secs()),
    }
}

/// Picks the first node that reaches the service: non-candidates first, then candidates from the least preferred.
fn asker(config: &Config, group: &Group, leader: &str, client: &str) -> Result<String, Failure> {
    let able = |name: &&String| group.candidates.contains(name);
    let others: Vec<&String> = config.living().map(|node| &node.name).filter(|name| *name != leader).collect();
    let apart = others.iter().copied().filter(|name| !able(name));
    let mut wrong = Vec::new();
    for name in apart.chain(group.candidates.iter().rev().filter(|name| others.contains(name))) {
        match remote::call(name, &NodeRequest::Drill { act: DrillAction::Probe { client: client.into() } }) {
            Ok(_) => return Ok(name.clone()),
            Err(error) => wrong.push(format!("{name}: {}", error.reason)),
        }
    }
    let help = "If clients use a different target, specify it with --client.";
    Err(no(format!("no other node gets a response from {client}\n{}\n{help}", wrong.join("\n"))))
}
