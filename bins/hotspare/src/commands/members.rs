//! Machines that come, go and are replaced: each is an edit of the file, and then a push.

use crate::change::distribute::distribute;
use crate::change::edit::{load, set_keys};
use crate::remote::{Facts, NodeReply, NodeRequest, call, interface_for};
use crate::ui::prompt::confirm;
use hotspare_config::{Config, Node, PATH, quoted};
use hotspare_daemon::{Exit, Failure, say};
use kdl::{KdlDocument, KdlEntry, KdlNode};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

fn of(name: &str, request: &NodeRequest) -> Result<NodeReply, Failure> {
    call(name, request).map_err(|error| error.into_failure(name))
}

fn no(message: String) -> Failure {
    Failure::new(Exit::Usage, message)
}

/// The file, and the same as a document.
fn document() -> Result<KdlDocument, Failure> {
    let text = hotspare_config::standard(Path::new(PATH))?;
    KdlDocument::parse_v2(&text).map_err(Exit::Config.why(format!("cannot read {PATH}")))
}

fn key_of(name: &str) -> Result<String, Failure> {
    match of(name, &NodeRequest::Key)? {
        NodeReply::Text { text } => Ok(text),
        other => Err(Failure::new(Exit::Protocol, format!("{name}: unexpected answer {other:?}"))),
    }
}

fn starts(name: &str) -> Result<Exit, Failure> {
    of(name, &NodeRequest::Start)?;
    say!("{name} takes part; `hotspare status` says when it is ready");
    Ok(Exit::Done)
}

/// One more machine that may lead all groups.
pub fn add(name: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if config.node(name).is_some() {
        return Err(no(format!(
            "{name} is in the cluster already (a new machine of that name: hotspare replace-node {name})"
        )));
    }
    if let Some((_, volume)) = config.volumes().next() {
        return Err(no(format!(
            "the volume {} needs a copy there first: hotspare volume replace-peer, /usr/share/doc/hotspare/volumes.md",
            volume.name
        )));
    }
    let units: Vec<String> = config.groups.iter().flat_map(|group| group.units.clone()).collect();
    let NodeReply::Facts(facts) =
        of(name, &NodeRequest::Facts { units: units.clone(), addresses: Vec::new(), port: config.port })?
    else {
        return Err(Failure::new(Exit::Protocol, format!("{name}: another release of hotspare is installed there")));
    };
    if let Some(unit) = units.iter().find(|unit| !facts.installed.contains(unit)) {
        return Err(Failure::new(Exit::No, format!("{unit} is not installed on {name}")));
    }
    if facts.runs {
        return Err(Failure::new(
            Exit::No,
            format!("{name} is in a cluster already: hotspare dissolve, or remove-node, there"),
        ));
    }
    let links = links(&config.nodes[0], &facts, &config).ok_or_else(|| {
        Failure::new(
            Exit::No,
            format!("{name} is not on all networks of the others: write its line into {PATH} by hand"),
        )
    })?;
    let mut document = document()?;
    edit_in(&mut document, (name, &key_of(name)?), &links, &config);
    cards(&mut document, name, &facts)?;
    distribute(&document.to_string(), false, yes)?;
    starts(name)
}

/// Where a network card has another name on the new machine, the addresses have a line for it.
fn cards(document: &mut KdlDocument, name: &str, facts: &Facts) -> Result<(), Failure> {
    let text = |node: &KdlNode, key: &str| node.get(key).and_then(|value| value.as_string()).map(str::to_owned);
    for children in document
        .nodes_mut()
        .iter_mut()
        .filter(|node| node.name().value() == "group")
        .filter_map(|group| group.children_mut().as_mut())
    {
        let addresses: Vec<KdlNode> = children
            .nodes()
            .iter()
            .filter(|node| node.name().value() == "address" && node.get("node").is_none())
            .cloned()
            .collect();
        for address in addresses {
            let Some(net) = address.get(0).and_then(|value| value.as_string()).and_then(|net| net.parse().ok()) else {
                continue;
            };
            let there = interface_for(facts, &net).ok_or_else(|| {
                Failure::new(Exit::No, format!("no network card of {name} is in the network of {net}"))
            })?;
            if text(&address, "interface").as_deref() != Some(there) {
                let line = format!("    address \"{net}\" interface={} node={}\n", quoted(there), quoted(name));
                let line = KdlDocument::parse_v2(&line).expect("as it is written by hand");
                children.nodes_mut().push(line.nodes()[0].clone());
            }
        }
    }
    Ok(())
}

/// An address of the new machine in each network of the others, in their order.
fn links(known: &Node, facts: &Facts, config: &Config) -> Option<Vec<IpAddr>> {
    let taken = |ip: &IpAddr| config.nodes.iter().any(|node| node.links.contains(ip));
    let beside = |link: &IpAddr| {
        let mut nets = facts.networks().into_iter().map(|(_, net)| net);
        nets.find(|net| net.contains(*link) && !taken(&net.ip())).map(|net| net.ip())
    };
    known.links.iter().map(beside).collect()
}

fn edit_in(document: &mut KdlDocument, (name, key): (&str, &str), links: &[IpAddr], config: &Config) {
    let inside: String = links.iter().map(|link| format!("link \"{link}\"; ")).collect();
    let line = format!("node {} key=\"{key}\" {{ {inside}}}\n", quoted(name));
    let fresh = KdlDocument::parse_v2(&line).expect("as it is written by hand");
    let last = document.nodes().iter().rposition(|node| node.name().value() == "node").map_or(0, |at| at + 1);
    document.nodes_mut().insert(last, fresh.nodes()[0].clone());
    // Without such a line all nodes vote, and who votes must not change while the cluster runs.
    if !document.nodes().iter().any(|node| node.name().value() == "voters") {
        let voters: Vec<String> = config.voters.iter().map(|name| quoted(name)).collect();
        let line = KdlDocument::parse_v2(&format!("voters {}\n", voters.join(" "))).expect("names are plain");
        document.nodes_mut().insert(last + 1, line.nodes()[0].clone());
    }
    for candidates in lists(document) {
        candidates.push(KdlEntry::new(name));
    }
}

/// The lines that say who may lead.
fn lists(document: &mut KdlDocument) -> impl Iterator<Item = &mut KdlNode> {
    let groups = document.nodes_mut().iter_mut().filter(|node| node.name().value() == "group");
    let inside = groups.filter_map(|group| group.children_mut().as_mut()).flat_map(|children| children.nodes_mut());
    inside.filter(|node| node.name().value() == "candidates")
}

pub fn remove(name: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if config.node(name).is_none() {
        return Err(no(format!("the cluster has no node {name}")));
    }
    if config.voters.iter().any(|voter| voter == name) {
        let help = "who votes changes only while nothing runs (/usr/share/doc/hotspare/operations.md, Other voters); a new machine of that name: hotspare replace-node";
        return Err(no(format!("{name} votes: {help}")));
    }
    if let Some(group) = config.groups_of(name).find(|group| group.candidates.len() < 3 || !group.volumes.is_empty()) {
        return Err(no(format!(
            "the group {} needs {name}: too few machines would be left, or its data is there",
            group.name
        )));
    }
    let mut document = document()?;
    take_out(&mut document, name);
    let text = document.to_string();
    Config::parse(PATH, &text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))?;
    if !yes {
        confirm(&format!(
            "Take {name} out of the cluster {}? What it leads goes to another node first.",
            config.cluster
        ))?;
    }
    match call(name, &NodeRequest::Leave { keep: Vec::new() }) {
        Err(error) if error.unreachable => {
            eprintln!("hotspare: {name} is out of reach: keep it off, or remove hotspare there")
        }
        left => drop(left.map_err(|error| error.into_failure(name))?),
    }
    distribute(&text, false, true)
}

/// Its line, and what other lines say of it alone.
fn take_out(document: &mut KdlDocument, name: &str) {
    let named = |node: &KdlNode| node.get(0).and_then(|value| value.as_string()) == Some(name);
    document.nodes_mut().retain(|node| node.name().value() != "node" || !named(node));
    for candidates in lists(document) {
        candidates.entries_mut().retain(|entry| entry.value().as_string() != Some(name));
    }
    for children in document.nodes_mut().iter_mut().filter_map(|group| group.children_mut().as_mut()) {
        children.nodes_mut().retain(|node| node.get("node").and_then(|value| value.as_string()) != Some(name));
    }
}

/// A new machine under an old name.
pub fn replace(name: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if config.node(name).is_none() {
        return Err(no(format!("the cluster has no node {name}: hotspare add-node {name}")));
    }
    let mut document = document()?;
    set_keys(&mut document, &BTreeMap::from([(name.to_owned(), key_of(name)?)]));
    distribute(&document.to_string(), false, yes)?;
    for (_, volume) in config.volumes().filter(|(_, volume)| volume.backings.contains_key(name)) {
        say!(
            "on {name}, for its copy: hotspare volume create {0} && systemctl start hotspare-replicate@{0}",
            volume.name
        );
    }
    starts(name)
}

/// The cluster ends; whoever leads goes on running the services.
pub fn dissolve(yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if let Some(group) = config.groups.iter().find(|group| !group.volumes.is_empty() || !group.shared.is_empty()) {
        let help = "copy its data to a place of the machine's own first, and take the `volume` or `shared` lines out";
        return Err(no(format!("the group {} has its data on a disk of the cluster: {help}", group.name)));
    }
    let (mut order, mut wrong) = (Vec::new(), Vec::new());
    for node in config.living() {
        match call(&node.name, &NodeRequest::PrimaryGroups) {
            Ok(NodeReply::Text { text }) => {
                let led: Vec<String> = text.lines().map(str::to_owned).collect();
                order.push((led, node.name.as_str()));
            }
            Ok(_) => {}
            Err(error) => wrong.push(format!("{}: {}", node.name, error.reason)),
        }
    }
    if !wrong.is_empty() {
        return Err(Failure::new(Exit::No, format!("nothing has changed:\n  {}", wrong.join("\n  "))));
    }
    // Those that lead nothing first, so that nothing moves meanwhile.
    order.sort_by_key(|(led, _)| led.len());
    if !yes {
        let names: Vec<&str> = order.iter().map(|(_, name)| *name).collect();
        let what = "Its services start anew where they run, and move no more.";
        confirm(&format!("End the cluster {} on {}? {what}", config.cluster, names.join(", ")))?;
    }
    for (keep, name) in order {
        let what = if keep.is_empty() { "out" } else { "out, and runs its services" };
        of(name, &NodeRequest::Leave { keep })?;
        eprintln!("hotspare: {name}: {what}");
    }
    for net in config.groups.iter().flat_map(|group| &group.addresses).map(|address| address.net) {
        say!("{net} is on no machine any more: give it to the one that its clients shall reach");
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_machine_may_lead_and_does_not_vote() {
        let text = include_str!("../../../../kdl-examples/vip-only.kdl");
        let config = Config::parse("vip-only.kdl", text).unwrap();
        let mut document = KdlDocument::parse_v2(text).unwrap();
        let key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        edit_in(&mut document, ("gamma", key), &["192.0.2.9".parse().unwrap()], &config);
        let after =
            Config::parse("after", &document.to_string()).unwrap_or_else(|wrong| panic!("{}", wrong.render(false)));
        assert_eq!(after.voters, config.voters);
        assert!(after.groups.iter().all(|group| group.candidates.last().unwrap() == "gamma"));
        assert_eq!(after.nodes.len(), config.nodes.len() + 1);
    }

    #[test]
    fn only_the_key_of_a_new_machine_changes() {
        let text = include_str!("../../../../kdl-examples/three-node.kdl");
        let mut document = KdlDocument::parse_v2(text).unwrap();
        let known = text.split("key=\"").nth(2).and_then(|rest| rest.split('"').next()).unwrap();
        set_keys(&mut document, &BTreeMap::from([("beta".to_owned(), known.to_owned())]));
        assert_eq!(document.to_string(), text, "it has that key already");
        let key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        set_keys(&mut document, &BTreeMap::from([("beta".to_owned(), key.to_owned())]));
        assert_eq!(document.to_string(), text.replace(known, key));
    }
}
