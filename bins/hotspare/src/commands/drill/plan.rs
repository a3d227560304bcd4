//! What a drill will touch, what could go wrong and who measures: all that can be known before anything happens.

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

/// A machine may take so long to boot.
const BOOT: Duration = Duration::from_secs(600);
/// A disk that answers nothing for longer has failed, by the word of hotspare-replicate; and it is silent for so long.
const HUNG: Duration = hotspare_replicate::DISK_PATIENCE;
const STALL: Duration = Duration::from_secs(20);
/// Everything else comes back sooner.
const BACK: Duration = Duration::from_secs(130);

pub struct Plan<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    pub what: Fault,
    pub leader: String,
    /// Who asks the service meanwhile, and what.
    pub asked_by: String,
    pub client: String,
    pub allowed_ms: u64,
    pub act: DrillAction,
    /// What happens, in a sentence.
    pub event: String,
    /// All is not well before, and has to be then.
    pub least: Duration,
    pub most: Duration,
    /// The group goes back where it was.
    pub returns: bool,
    /// For whoever has to agree.
    pub text: String,
}

/// The fault as it is typed.
pub fn word(what: Fault) -> String {
    what.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

fn no(why: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::No, format!("nothing has happened: {why}"))
}

impl<'a> Plan<'a> {
    /// # Errors
    /// If the cluster is not fit for it.
    pub fn make(known: &'a Known, what: Fault, args: &Drill) -> Result<Plan<'a>, Failure> {
        let (config, facts) = (&known.config, known.facts());
        let Some(of) = facts.iter().find(|facts| facts.group.name == args.group) else {
            let names: Vec<&str> = facts.iter().map(|facts| facts.group.name.as_str()).collect();
            let why = format!("there is no group \"{}\" with a service (these are: {})", args.group, names.join(", "));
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
                "{leader} leads {}, and this command would go with it: `{command}` on {}",
                args.group,
                others.join(" or ")
            )));
        }
        if what == Fault::Disk && of.group.volumes.is_empty() {
            return Err(no(format!("{} has no volume, so no disk of its own to stall", args.group)));
        }
        let host = host(&leader, &args.group)?;
        if let (Fault::Link, Some(why)) = (what, &host.uncut) {
            return Err(no(format!("{leader}: {why}")));
        }
        let client = args.client.clone().or_else(|| client::of(of.group, host.port));
        let client = client
            .ok_or_else(|| no(format!("{} has no address: say with --client what its clients ask", args.group)))?;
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
        plan.text = plan.tell((of, &facts), &also, &host);
        Ok(plan)
    }

    fn tell(&self, (of, all): (&Facts, &[Facts]), also: &[&Facts], host: &agent::Host) -> String {
        let Plan { config, group, leader, .. } = self;
        let mut lines = vec![("", self.event.clone())];
        let addresses = group.addresses.iter().map(|address| address.net.to_string());
        let units: Vec<String> = group.units.iter().cloned().chain(addresses).collect();
        lines.push(("touches", format!("{} of {}", units.join(", "), group.name)));
        lines.extend(also.iter().map(|facts| ("", format!("{}, which {leader} leads too", facts.group.name))));
        let nodes = vec![leader.clone()];
        let then = match self.what {
            Fault::Switchover => Some(WhatIf::Switchover { group: group.name.clone() }),
            Fault::Disk => Some(WhatIf::Stalled { node: leader.clone() }),
            Fault::Power => Some(WhatIf::Lost { nodes }),
            Fault::Link => Some(WhatIf::CutOff { nodes }),
            Fault::Daemon => None,
        };
        let then = then.map_or_else(|| "nothing may move".into(), |event| forecast::of_group(config, all, of, &event));
        lines.push(("then", then));
        let budget = of.group.outage_budget.as_millis() as u64;
        lines.push((
            "outage",
            format!(
                "{} at most: the budget of {}{}, and the services' own start",
                seconds(self.allowed_ms),
                seconds(budget),
                if self.what == Fault::Disk { ", the 5 s that a disk may take" } else { "" }
            ),
        ));
        let near =
            if group.candidates.contains(&self.asked_by) { ", and may see less than a client elsewhere" } else { "" };
        lines.push(("", format!("{} asks {} all the time{near}", self.asked_by, self.client)));
        lines
            .extend(self.risks(host).into_iter().enumerate().map(|(n, risk)| (if n == 0 { "risk" } else { "" }, risk)));
        lines.push(("back", self.back()));
        let line = |(n, (head, text)): (usize, (&str, String))| {
            if n == 0 { format!("{text}\n") } else { format!("  {head:<9}{text}\n") }
        };
        lines.into_iter().enumerate().map(line).collect()
    }

    fn risks(&self, host: &agent::Host) -> Vec<String> {
        let (leader, name) = (&self.leader, &self.group.name);
        let mut risks = vec![match self.what {
            Fault::Daemon => {
                format!("if it does not start again at once, {leader} stops {name}, and another node takes over")
            }
            _ => {
                format!("if {name} does not start on the other node, it is down until somebody acts (hotspare status)")
            }
        }];
        if self.what == Fault::Power {
            risks.push(format!("what programs on {leader} have not written to a disk is lost"));
            if host.locked {
                risks.push(format!(
                    "{leader} waits at boot for the passphrase of a disk (/etc/crypttab): somebody has to type it"
                ));
            }
        }
        if self.what == Fault::Disk {
            risks.push(format!(
                "programs that wait for the disk can't end before it answers: {leader} may reset itself"
            ));
        }
        if self.what == Fault::Link {
            risks.push(format!("nobody reaches {leader} on these networks meanwhile, you neither"));
        }
        let fenced = self.config.node(leader).is_some_and(|node| !node.fences.is_empty());
        if fenced && matches!(self.what, Fault::Power | Fault::Link) {
            risks.push(format!(
                "the others may switch {leader} off by its fence device: `hotspare-fence on {leader}` then"
            ));
        }
        risks
    }

    fn back(&self) -> String {
        let (leader, name) = (&self.leader, &self.group.name);
        match self.what {
            Fault::Switchover if self.returns => format!("{name} goes back to {leader} once that stands by"),
            Fault::Switchover => format!("{name} stays where it went"),
            Fault::Power => format!("{leader} boots by itself and stands by; this waits for it, 10 min at most"),
            Fault::Link => format!("{leader} ends it by itself, whatever becomes of this command, and stands by"),
            Fault::Daemon => "process 1 starts it again".into(),
            Fault::Disk => format!("the disk answers again by itself, and {leader} stands by once its copy is equal"),
        }
    }
}

/// Nothing is tried on a cluster that has nothing to spare.
fn fit(known: &Known, facts: &Facts) -> Result<(), Failure> {
    let answer = facts.answer(&known.config, &known.me, &clock_time);
    if answer.grade == Grade::Protected {
        return Ok(());
    }
    Err(no(format!("{} is not protected now (hotspare status)\n{}", facts.group.name, answer.text())))
}

fn host(leader: &str, group: &str) -> Result<agent::Host, Failure> {
    let look = NodeRequest::Drill { act: DrillAction::Inspect { group: group.into() } };
    match remote::call(leader, &look).map_err(|error| error.into_failure(leader))? {
        NodeReply::Text { text } => {
            serde_json::from_str(&text).map_err(Exit::Protocol.why(format!("{leader}: unexpected answer")))
        }
        other => Err(Failure::new(Exit::Protocol, format!("{leader}: unexpected answer {other:?}"))),
    }
}

fn event(what: Fault, leader: &str, group: &str, cut: Duration) -> String {
    match what {
        Fault::Switchover => format!("{group} moves away from {leader}, in an orderly way"),
        Fault::Power => format!("{leader} loses its power: it is reset at once, without a word to its disks"),
        Fault::Link => format!("{leader} hears and says nothing on the cluster's networks for {} s", cut.as_secs()),
        Fault::Daemon => format!("the lease client of {leader} is killed"),
        Fault::Disk => format!("the disk of {group} on {leader} answers nothing for {} s", STALL.as_secs()),
    }
}

/// The first that gets an answer: nodes that can't lead the group, then its candidates, the preferred ones last.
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
    let help = "if clients ask something else, say it with --client";
    Err(no(format!("no other node gets an answer from {client}; {help}\n{}", wrong.join("\n"))))
}
