//! `hotspare setup`: from machines with a service to a cluster. Everything is looked at before anything changes.

use crate::change::edit::set_keys;
use crate::checks::host::SYSTEMD_MIN;
use crate::remote::{Facts, NodeReply, NodeRequest, RemoteError, call, interface_for};
use crate::ui::prompt::confirm;
use hotspare_config::{Config, PATH, PORT_DEFAULT, quoted};
use hotspare_daemon::{Exit, Failure, identity, print, say};
use hotspare_local::ControlReply;
use hotspare_wire::Key;
use ipnetwork::IpNetwork;
use kdl::KdlDocument;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long the cluster may take to serve.
const PATIENCE: Duration = Duration::from_secs(120);
const LOOK: Duration = Duration::from_millis(500);
/// Clocks decide nothing; journals of nodes whose clocks differ by more tell no story.
const CLOCKS: u64 = 5;

/// What was asked for.
pub struct Wanted {
    pub nodes: Vec<String>,
    pub addresses: Vec<IpNetwork>,
    pub units: Vec<String>,
    pub witnesses: Vec<String>,
    pub name: Option<String>,
}

impl Wanted {
    fn cluster(&self) -> &str {
        let of_unit = self.units.first().and_then(|unit| unit.split(['.', '@']).next());
        self.name.as_deref().or(of_unit).unwrap_or("hotspare")
    }
}

type All = BTreeMap<String, Facts>;

/// What is made of it.
struct Plan {
    candidates: Vec<String>,
    /// Addresses of all nodes, a line for each network.
    links: Vec<BTreeMap<String, IpAddr>>,
}

pub fn setup(wanted: &Wanted, dry_run: bool, yes: bool) -> Result<Exit, Failure> {
    let all = look(wanted)?;
    let plan = plan(wanted, &all)?;
    // A cluster of these machines may have been made half-way, or wholly.
    let mut known: Vec<String> =
        all.values().filter_map(|facts| facts.text.clone()).filter(|text| is_it(text, &wanted.nodes)).collect();
    known.dedup();
    if known.len() > 1 {
        let why = "the machines have different files of this cluster: `hotspare push` on the one whose file is right";
        return Err(nothing(&[why.into()]));
    }
    let known = known.pop();
    let draft = known.clone().unwrap_or_else(|| {
        text(
            wanted,
            (&plan, &all),
            &|_| identity::format_key(&Key::generate()).1, /* nobody's, for a look at the file */
        )
    });
    check(&draft, &all)?;
    print(told(wanted, &plan, &all, known.is_some()));
    if dry_run {
        return Ok(Exit::Done);
    }
    if !yes {
        confirm("Do this?")?;
    }
    let mut keys = BTreeMap::new();
    for name in &wanted.nodes {
        let NodeReply::Text { text } = of(name, &NodeRequest::Key)? else { continue };
        keys.insert(name.clone(), text);
    }
    let text = match known {
        // One of the machines may be new: this is how a cluster is made again from a copy of its file.
        Some(known) => {
            let mut document =
                KdlDocument::parse_v2(&known).map_err(Exit::Config.why(format!("cannot read {PATH}")))?;
            set_keys(&mut document, &keys);
            document.to_string()
        }
        None => text(wanted, (&plan, &all), &|name| keys[name].clone()),
    };
    for name in &wanted.nodes {
        eprintln!("hotspare: {name}: writes {PATH}");
        of(name, &NodeRequest::Install { text: text.clone(), open: true })?;
    }
    for name in &wanted.nodes {
        eprintln!("hotspare: {name}: starts");
        if all[name].runs && all[name].text.as_ref() != Some(&text) {
            of(name, &NodeRequest::Apply)?;
        }
        of(name, &NodeRequest::Start)?;
    }
    let leader = serves(&plan.candidates)?;
    say!("{leader} serves. `hotspare status` on any node says more; the same file is on all of them: {PATH}");
    Ok(Exit::Done)
}

fn of(name: &str, request: &NodeRequest) -> Result<NodeReply, Failure> {
    call(name, request).map_err(|error: RemoteError| error.into_failure(name))
}

/// All machines, or what keeps one from being asked.
fn look(wanted: &Wanted) -> Result<All, Failure> {
    let addresses = wanted.addresses.iter().map(|net| net.ip().to_string()).collect();
    let request = NodeRequest::Facts { units: wanted.units.clone(), addresses, port: PORT_DEFAULT };
    let (mut all, mut wrong) = (All::new(), Vec::new());
    for name in &wanted.nodes {
        eprintln!("hotspare: looks at {name}");
        match call(name, &request) {
            Ok(NodeReply::Facts(facts)) => drop(all.insert(name.clone(), *facts)),
            Ok(_) => wrong.push(format!("{name}: another release of hotspare is installed there")),
            Err(error) => wrong.push(format!("{name}: {}", error.reason)),
        }
    }
    if wrong.is_empty() { Ok(all) } else { Err(nothing(&wrong)) }
}

fn nothing(wrong: &[String]) -> Failure {
    Failure::new(Exit::No, format!("nothing has changed:\n  {}", wrong.join("\n  ")))
}

fn is_it(text: &str, nodes: &[String]) -> bool {
    let mut wanted: Vec<&String> = nodes.iter().collect();
    wanted.sort();
    Config::parse(PATH, text).is_ok_and(|config| {
        let mut names: Vec<&String> = config.nodes.iter().map(|node| &node.name).collect();
        names.sort();
        names == wanted
    })
}

/// Who may lead, and how the machines reach each other; or all that is in the way.
fn plan(wanted: &Wanted, all: &All) -> Result<Plan, Failure> {
    let mut wrong = Vec::new();
    let votes_only = |name: &String| wanted.witnesses.contains(name);
    let has_all =
        |name: &&String| !votes_only(name) && wanted.units.iter().all(|unit| all[*name].installed.contains(unit));
    let mut candidates: Vec<String> = wanted.nodes.iter().filter(has_all).cloned().collect();
    // Whoever runs it goes on.
    candidates.sort_by_key(|name| !wanted.units.iter().any(|unit| all[name].active.contains(unit)));
    if candidates.len() < 2 {
        let there = if candidates.is_empty() { "none of them".into() } else { format!("{} alone", candidates[0]) };
        wrong.push(format!(
            "{} is installed on {there}: two machines have to be able to run it",
            wanted.units.join(" and ")
        ));
    }
    if let Some(name) = wanted.witnesses.iter().find(|name| !wanted.nodes.contains(name)) {
        wrong.push(format!("{name} votes, and is not among the machines: name it there, too"));
    }
    let clocks: Vec<u64> = all.values().map(|facts| facts.clock).collect();
    if clocks
        .iter()
        .max()
        .zip(clocks.iter().min())
        .is_some_and(|(most, least)| most - least > CLOCKS + wanted.nodes.len() as u64)
    {
        eprintln!(
            "hotspare: the clocks of these machines differ: nothing depends on it, but their journals will not fit together (timedatectl)"
        );
    }
    for (name, facts) in all {
        if facts.host != *name && facts.host.split('.').next() != Some(name) {
            wrong.push(format!("{name} calls itself {}: hostnamectl hostname {name}", facts.host));
        }
        if facts.version != env!("CARGO_PKG_VERSION") {
            wrong.push(format!(
                "{name} has hotspare {}, and this machine {}",
                facts.version,
                env!("CARGO_PKG_VERSION")
            ));
        }
        if facts.systemd < SYSTEMD_MIN {
            wrong.push(format!("{name} has systemd {}; {SYSTEMD_MIN} is the oldest that will do", facts.systemd));
        }
        if let Some(port) = facts.busy.first() {
            wrong.push(format!("{name}: another program has UDP port {port} (ss -lunp)"));
        }
        if facts.runs && facts.text.as_ref().is_some_and(|text| !is_it(text, &wanted.nodes)) {
            wrong.push(format!(
                "{name} is in a cluster of other machines: `hotspare push` changes that, `hotspare dissolve` ends it"
            ));
        }
        if let Some(ip) = facts.taken.first().filter(|_| !all.values().any(|facts| facts.runs)) {
            wrong.push(format!(
                "somebody answers at {ip} already, as {name} sees it: end that, or choose another address"
            ));
        }
        for net in &wanted.addresses {
            if candidates.contains(name) && interface_for(facts, net).is_none() {
                wrong.push(format!("no network card of {name} is in {}: give it an address there", net.network()));
            }
        }
    }
    let links = networks(&wanted.nodes, all);
    if links.is_empty() {
        wrong.push(
            "the machines have no network in common: write the file by hand (--by-hand, /usr/share/doc/hotspare/configuration.md)".into(),
        );
    }
    wrong.dedup();
    if wrong.is_empty() { Ok(Plan { candidates, links }) } else { Err(nothing(&wrong)) }
}

/// Networks on which every machine has an address of its own, one for each card.
fn networks(nodes: &[String], all: &All) -> Vec<BTreeMap<String, IpAddr>> {
    let (mut found, mut cards) = (Vec::new(), Vec::new());
    for (card, net) in all[&nodes[0]].networks() {
        let mut members = BTreeMap::from([(nodes[0].clone(), net.ip())]);
        for name in &nodes[1..] {
            let own = |(_, other): &(&str, IpNetwork)| {
                other.network() == net.network()
                    && other.prefix() == net.prefix()
                    && !members.values().any(|ip| *ip == other.ip())
            };
            let Some((_, other)) = all[name].networks().into_iter().find(own) else { break };
            members.insert(name.clone(), other.ip());
        }
        if members.len() == nodes.len() && !cards.contains(&card) {
            cards.push(card);
            found.push(members);
        }
    }
    found
}

fn text(wanted: &Wanted, (plan, all): (&Plan, &All), key: &dyn Fn(&str) -> String) -> String {
    let mut text = format!("cluster {}\n", quoted(wanted.cluster()));
    for node in &wanted.nodes {
        let links: String = plan.links.iter().map(|network| format!("link \"{}\"; ", network[node])).collect();
        text.push_str(&format!("node {} key=\"{}\" {{ {links}}}\n", quoted(node), key(node)));
    }
    // An even number would make no better majority.
    if wanted.nodes.len().is_multiple_of(2) && wanted.nodes.len() > 2 {
        let last = plan.candidates.last();
        let voters: Vec<String> =
            wanted.nodes.iter().filter(|name| Some(*name) != last).map(|name| quoted(name)).collect();
        text.push_str(&format!("voters {}\n", voters.join(" ")));
    }
    let candidates: Vec<String> = plan.candidates.iter().map(|name| quoted(name)).collect();
    text.push_str(&format!(
        "group \"default\" {{\n    candidates {}    // the preferred one first\n",
        candidates.join(" ")
    ));
    wanted.units.iter().for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    text + &addresses(wanted, plan, all) + "}\n"
}

/// The addresses, each with the card that it goes to; by node, where that has another name there.
fn addresses(wanted: &Wanted, plan: &Plan, all: &All) -> String {
    let mut text = String::new();
    for net in &wanted.addresses {
        let on = |name: &String| interface_for(&all[name], net).unwrap_or_default().to_owned();
        let usual = on(&plan.candidates[0]);
        text.push_str(&format!("    address \"{net}\" interface={}\n", quoted(&usual)));
        for name in plan.candidates.iter().filter(|name| on(name) != usual) {
            text.push_str(&format!("    address \"{net}\" interface={} node={}\n", quoted(&on(name)), quoted(name)));
        }
    }
    text
}

/// Each machine reads the file, and says what of it would not work there.
fn check(text: &str, all: &All) -> Result<(), Failure> {
    Config::parse(PATH, text)
        .map_err(|problems| Failure::new(Exit::Config, format!("nothing has changed: {}", problems.render(false))))?;
    let mut wrong = Vec::new();
    for name in all.keys() {
        match call(name, &NodeRequest::Check { text: text.into() }) {
            Ok(NodeReply::Problems { lines }) => wrong.extend(lines.into_iter().map(|line| format!("{name}: {line}"))),
            Ok(_) => {}
            Err(error) => wrong.push(format!("{name}: {}", error.reason)),
        }
    }
    if wrong.is_empty() { Ok(()) } else { Err(nothing(&wrong)) }
}

/// What will be done, for whoever is asked.
fn told(wanted: &Wanted, plan: &Plan, all: &All, known: bool) -> String {
    let mut text = String::new();
    let votes: Vec<&str> =
        wanted.nodes.iter().filter(|name| !plan.candidates.contains(name)).map(String::as_str).collect();
    text.push_str(&format!("{} may lead, {} first", plan.candidates.join(" and "), plan.candidates[0]));
    text.push_str(&if votes.is_empty() { ".\n".into() } else { format!("; {} only votes.\n", votes.join(", ")) });
    for unit in &wanted.units {
        let runs: Vec<&str> =
            all.iter().filter(|(_, facts)| facts.active.contains(unit)).map(|(name, _)| name.as_str()).collect();
        match runs.as_slice() {
            [] => text.push_str(&format!("{unit} starts on {}.\n", plan.candidates[0])),
            [one] => text.push_str(&format!("{unit} runs on {one}: it is restarted there once.\n")),
            [one, others @ ..] => {
                text.push_str(&format!("{unit} stops on {}, and is restarted once on {one}.\n", others.join(" and ")))
            }
        }
    }
    for (name, facts) in all {
        if let Some(firewall) = &facts.firewall {
            text.push_str(&format!("{name}: {firewall} lets UDP {PORT_DEFAULT} to {} in.\n", PORT_DEFAULT + 2));
        }
    }
    if known {
        text.push_str(&format!("{PATH} is there already, and stays as it is.\n"));
    }
    text
}

/// Waits until the role is up on one of them.
fn serves(candidates: &[String]) -> Result<String, Failure> {
    let began = Instant::now();
    let mut said = String::new();
    loop {
        let mut state = String::new();
        for name in candidates {
            let Ok(NodeReply::Text { text }) = call(name, &NodeRequest::Status) else { continue };
            let Ok(ControlReply::Status(status)) = serde_json::from_str(&text) else { continue };
            // A file that was there may have another group than "default"; locks are nobody's to lead.
            let Some(group) = status.groups.iter().find(|group| group.role != "lock") else { continue };
            if group.role == "primary" {
                return Ok(name.clone());
            }
            state = format!("{name}: {}", group.state);
        }
        if state != said && !state.is_empty() {
            eprintln!("hotspare: {state}");
            said.clone_from(&state);
        }
        if began.elapsed() > PATIENCE {
            let help = "`hotspare doctor` on each node says what is in the way; the same command may be run again";
            return Err(Failure::new(
                Exit::TempFail,
                format!("nobody serves after {} s ({said}): {help}", PATIENCE.as_secs()),
            ));
        }
        std::thread::sleep(LOOK);
    }
}

/// For machines that ssh does not connect.
pub fn by_hand(wanted: &Wanted) -> Exit {
    let nodes = wanted.nodes.join(", ");
    let mut text = format!(
        "On each of {nodes}:\n\n  hotspare keygen\n\nThen this file, with the keys that were printed, as {PATH} on all of them:\n\n"
    );
    text.push_str(&format!("cluster {}\n", quoted(wanted.cluster())));
    for (n, node) in wanted.nodes.iter().enumerate() {
        text.push_str(&format!("node {} key=\"KEY OF {node}\" {{ link \"ADDRESS {}\"; }}\n", quoted(node), n + 1));
    }
    let candidates: Vec<String> =
        wanted.nodes.iter().filter(|name| !wanted.witnesses.contains(name)).map(|name| quoted(name)).collect();
    text.push_str(&format!(
        "group \"default\" {{\n    candidates {}    // those that have the service\n",
        candidates.join(" ")
    ));
    wanted.units.iter().for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    wanted.addresses.iter().for_each(|net| text.push_str(&format!("    address \"{net}\" interface=\"eth0\"\n")));
    text.push_str(&format!(
        "}}\n\nOpen UDP {PORT_DEFAULT} to {} between them. Then on each:\n\n  hotspare check && systemctl daemon-reload && systemctl enable --now hotspare.target\n\nand `hotspare status` on one of them.\n",
        PORT_DEFAULT + 2
    ));
    print(text);
    Exit::Done
}
