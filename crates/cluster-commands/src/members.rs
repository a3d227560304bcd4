//! `hotspare add-node`, `remove-node`, `replace-node` and `dissolve`: change the cluster's membership.

mod checks;
mod dissolve;
mod rebuild;

pub use dissolve::dissolve;

use hotspare_config::{Config, Link, PATH, quoted};
use hotspare_daemon::admission::local_data;
use hotspare_daemon::{identity, overrides};
use hotspare_daemon::{say, say_error};
use hotspare_local_node::edit::{
    insert_node_line, remove_node_lines, set_keys, set_links, set_node_property,
};
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, Hosts, NodeRequest, witness_facts};
use hotspare_remote_protocol::interface_for;
use hotspare_remote_protocol::recipient::wrong_machine;
use hotspare_rollout::distribute::{Rollout, RolloutOptions};
use hotspare_rollout::lines::{Line, group_blocks, parse_document, parse_line, quoted_list};
use hotspare_rollout::network::{find_links, ssh_address};
use hotspare_rollout::{readmission, unfinished};
use hotspare_ui::args::Confirmation;
use hotspare_ui::prompt::{confirm, explain_undo};
use kdl::{KdlDocument, KdlNode};
use rebuild::Rebuild;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// Parses the configuration file for editing.
fn load_document(hosts: &'static dyn Hosts) -> Result<KdlDocument> {
    parse_document(&hosts.file_text()?)
}

fn subject(name: &str) -> String {
    format!("{name}.node")
}

fn is_unfinished(hosts: &'static dyn Hosts, name: &str) -> bool {
    hosts.has_note(&subject(name))
}

/// Locks the nodes for a change of the member `name`.
fn begin(hosts: &'static dyn Hosts, name: &str, text: &str, way_back: &str) -> Result<Rollout> {
    let mut rollout = Rollout::begin(hosts, &hotspare_local_node::edit::parse(text)?)?;
    rollout.ensure_current(text)?;
    rollout.note = Some((subject(name), unfinished::describe(way_back)));
    Ok(rollout)
}

/// Applies `document` on all nodes. The change stays unfinished.
fn distribute(
    hosts: &'static dyn Hosts,
    name: &str,
    document: &KdlDocument,
    way_back: &str,
    yes: bool,
) -> Result<Rollout> {
    let text = &document.to_string();
    let mut rollout = begin(hosts, name, text, way_back)?;
    rollout.apply(
        text,
        RolloutOptions {
            yes,
            ..Default::default()
        },
    )?;
    rollout.release();
    explain_undo(yes, way_back);
    Ok(rollout)
}

fn start_node(hosts: &'static dyn Hosts, name: &str) -> Result {
    hosts.call(name, &NodeRequest::Start)?;
    say!("{name} has joined the cluster; `hotspare status` shows when it is ready");
    Ok(())
}

/// Lists the units that a candidate of every group needs.
fn required_units(config: &Config) -> Vec<String> {
    let replicas = config
        .groups
        .iter()
        .flat_map(|group| &group.replica)
        .map(|replica| replica.unit.clone());
    config
        .groups
        .iter()
        .flat_map(|group| group.units.clone())
        .chain(replicas)
        .collect()
}

/// Connects to the machine at `destination`, and returns its node name and facts.
fn inspect(
    hosts: &'static dyn Hosts,
    config: &Config,
    destination: &str,
) -> Result<(String, Facts)> {
    let request = NodeRequest::Facts {
        units: required_units(config),
        addresses: Vec::new(),
        port: config.port,
    };
    let (name, mut facts) = hosts.identify(destination, &request)?;
    if config.node(&name).is_some() && config.groups_of(&name).next().is_none() {
        facts = witness_facts(hosts, &name, facts, &request)?;
    }
    Ok((name, facts))
}

/// Adds a node as a candidate of every group.
pub fn add(
    hosts: &'static dyn Hosts,
    destination: &str,
    confirmation: Confirmation,
) -> Result<Exit> {
    let yes = confirmation.yes;
    let is_dry_run = || !confirmation.proceeds(true, &format!("add {destination} to every group"));
    let config = hosts.load()?;
    let name = destination;
    let added = config
        .nodes
        .iter()
        .find(|node| node.name == name || node.ssh.as_deref() == Some(name));
    if let Some(node) = added.filter(|node| is_unfinished(hosts, &node.name)) {
        if is_dry_run() {
            return Ok(Exit::Done);
        }
        return join(hosts, &node.name, &load_document(hosts)?, yes);
    }
    if config.node(name).is_some() {
        fail!(
            Usage,
            "{name} is already in the cluster",
            help = "To replace its machine, run: hotspare replace-node {name}"
        );
    }
    ensure!(
        config.unfinished_voter_change().is_none(),
        No,
        "cannot add a node while the voters are changing",
        help = "To see what that change waits for, run: hotspare voters"
    );
    if let Some(problem) = config.groups.iter().find_map(local_data::refusal) {
        return Err(Failure::new(Exit::No, problem));
    }

    let units = required_units(&config);
    let (name, facts) = inspect(hosts, &config, destination)?;
    let name = name.as_str();
    if config.node(name).is_some() {
        fail!(
            Usage,
            "{destination} has the host name {name}, which is already in the cluster",
            help = "To replace that machine, run: hotspare replace-node \
                    {destination}"
        );
    }
    if let Some(unit) = units.iter().find(|unit| !facts.installed.contains(unit)) {
        fail!(No, "{unit} is not installed on {name}");
    }
    if facts.runs {
        fail!(
            No,
            "{name} already belongs to a cluster",
            help = "Run `hotspare dissolve` there, or `hotspare remove-node {name}` on another node of that cluster."
        );
    }

    let links = find_links(&config.nodes[0], &facts, &config).ok_or_else(|| {
        failure!(
            No,
            "{name} is not connected to all of the cluster's networks",
            help = "Add it to {PATH} manually."
        )
    })?;
    if is_dry_run() {
        return Ok(Exit::Done);
    }
    let mut document = load_document(hosts)?;
    insert_node(
        &mut document,
        name,
        &hosts.node(name).key()?,
        &links,
        &config,
    );
    add_interface_overrides(&mut document, name, &facts);
    if destination != name {
        set_node_property(&mut document, name, "ssh", destination);
    }

    join(hosts, name, &document, yes)
}

fn join(hosts: &'static dyn Hosts, name: &str, document: &KdlDocument, yes: bool) -> Result<Exit> {
    let way_back = format!("To undo this, run: hotspare remove-node {name}");
    let text = &document.to_string();
    let has_volumes = hotspare_local_node::edit::parse(text)?
        .volumes()
        .next()
        .is_some();
    let rebuild = has_volumes
        .then(|| Rebuild::prepare(text, name, None, yes))
        .transpose()?;
    let rollout = distribute(hosts, name, document, &way_back, yes || has_volumes)?;
    start_node(hosts, name)?;
    rebuild.iter().try_for_each(|it| it.finish(text))?;
    rollout.set_unfinished(false);
    Ok(Exit::Done)
}

/// Adds per-node `address` lines where the new node's interface has a different name.
fn add_interface_overrides(document: &mut KdlDocument, name: &str, facts: &Facts) {
    for lines in group_blocks(document) {
        let addresses: Vec<KdlNode> = lines
            .iter()
            .filter(|line| line.is("address") && line.get("node").is_none())
            .cloned()
            .collect();
        for address in addresses {
            let Some(net) = address.argument().and_then(|net| net.parse().ok()) else {
                continue;
            };
            // Outside the node's subnets, the default applies. The rollout checks that this interface exists.
            let Some(interface) = interface_for(facts, &net) else {
                continue;
            };
            if address.property("interface") != Some(interface) {
                let line = format!(
                    "    address \"{net}\" interface={} node={}\n",
                    quoted(interface),
                    quoted(name)
                );
                lines.push(parse_line(&line));
            }
        }
    }
}

fn insert_node(
    document: &mut KdlDocument,
    name: &str,
    key: &str,
    links: &[IpAddr],
    config: &Config,
) {
    let last = insert_node_line(document, name, key, links);
    // Without a `voters` line every node votes, and only `hotspare voters` changes the voters.
    if document.get("voters").is_none() {
        let line = parse_line(&format!("voters {}\n", quoted_list(&config.voters)));
        document.nodes_mut().insert(last + 1, line);
    }
    let lines = group_blocks(document).flatten();
    for candidates in lines.filter(|line| line.is("candidates")) {
        candidates.push(name);
    }
}

pub fn remove(hosts: &'static dyn Hosts, name: &str, confirmation: Confirmation) -> Result<Exit> {
    let yes = confirmation.yes;
    let proceeds = || confirmation.proceeds(true, &format!("remove {name} from the cluster"));
    let config = hosts.load()?;
    if config.node(name).is_none() {
        ensure!(
            is_unfinished(hosts, name),
            Usage,
            "the cluster has no node {name}"
        );
        if proceeds() {
            distribute(hosts, name, &load_document(hosts)?, "", yes)?.set_unfinished(false);
        }
        return Ok(Exit::Done);
    }
    if config.runs_voter(name) {
        fail!(
            Usage,
            "cannot remove {name}: it is a voter",
            help = "Move its vote to another node with `hotspare voters` first. To replace its \
                    machine, run: hotspare replace-node {name}"
        );
    }
    if let Some(group) = config.groups_of(name).find(|it| it.candidates.len() < 3) {
        fail!(
            Usage,
            "cannot remove {name}: group {} would have too few candidates",
            group.name
        );
    }

    let mut document = load_document(hosts)?;
    delete_node(&mut document, name)?;
    let text = document.to_string();
    let destination = config
        .node(name)
        .and_then(|node| node.ssh.as_deref())
        .unwrap_or(name);
    let way_back = format!(
        "To undo this, run: hotspare add-node {}",
        hotspare_daemon::shell_quote(destination)
    );

    if !yes && !confirmation.dry_run {
        confirm(&format!(
            "Remove {name} from cluster {}? Its groups are switched over first.",
            config.cluster
        ))?;
    }
    checks::ensure_data_remains(hosts, &config, name)?;
    if !proceeds() {
        return Ok(Exit::Done);
    }

    // Leaving cannot be rolled back, so the other nodes are locked and accept the change first.
    let options = RolloutOptions {
        yes: true,
        ..Default::default()
    };
    let rollout = begin(
        hosts,
        name,
        &text,
        &format!("Repeat it on a node other than {name}. {way_back}"),
    )?;
    rollout.check(&text, options)?;

    rollout.set_unfinished(true);
    match hosts.call(
        name,
        &NodeRequest::Leave {
            keep: Vec::new(),
            keeps_addresses: false,
        },
    ) {
        Err(error) if error.unreachable => {
            say_error!(
                "hotspare: warning: {name} is unreachable; keep it powered off or uninstall hotspare there"
            )
        }
        left => drop(left?),
    }

    explain_undo(yes, &way_back);

    // This checks again, because the handover may have changed the in-sync sets.
    rollout
        .apply(&text, options)
        .inspect(|_| rollout.set_unfinished(false))
}

/// Removes a node and all settings that apply only to it.
fn delete_node(document: &mut KdlDocument, name: &str) -> Result {
    let named = |node: &KdlNode| node.argument() == Some(name);
    document
        .nodes_mut()
        .retain(|node| !node.is("node") || !named(node));
    group_blocks(document).try_for_each(|lines| delete_mentions(lines, name))
}

/// Removes a node from the lines of a group or a volume.
fn delete_mentions(lines: &mut Vec<KdlNode>, name: &str) -> Result {
    remove_node_lines(lines, |node| node == name)?;
    for line in lines.iter_mut() {
        if line.is("volume") {
            delete_mentions(line.ensure_children().nodes_mut(), name)?;
        } else if line.is("candidates") || line.is("asynchronous") {
            line.entries_mut()
                .retain(|it| it.name().is_some() || it.value().as_string() != Some(name));
        }
    }
    lines.retain(|line| match line.name().value() {
        "asynchronous" => line.argument().is_some(),
        "import-from" => line.argument() != Some(name),
        "abandon" => line.property("for") != Some(name),
        _ => true,
    });
    Ok(())
}

/// Replaces a node with a new machine of the same name.
pub fn replace(
    hosts: &'static dyn Hosts,
    destination: &str,
    copy_from: Option<&str>,
    confirmation: Confirmation,
) -> Result<Exit> {
    let yes = confirmation.yes;
    let config = hosts.load()?;
    let unknown = |name: &str| {
        failure!(
            Usage,
            "the cluster has no node {name}",
            help = "To add it, run: hotspare add-node {destination}"
        )
    };
    let (name, facts) = inspect(hosts, &config, destination).map_err(|failure| {
        if config.node(destination).is_some() || destination.contains(['@', '.', ':']) {
            failure
        } else {
            unknown(destination)
        }
    })?;
    let name = name.as_str();
    let old = config.node(name).ok_or_else(|| unknown(name))?;
    if destination != name && config.node(destination).is_some() {
        return Err(Failure::new(Exit::No, wrong_machine(destination, name)));
    }

    let mut document = load_document(hosts)?;
    if destination != name {
        set_node_property(&mut document, name, "ssh", destination);
    }

    let networks = facts.networks();
    let successor = |link: &Link| {
        let Link::Address(link) = link else {
            return Some(link.clone());
        };
        let same = networks.iter().find(|(_, net)| net.ip() == *link);
        same.or_else(|| networks.iter().find(|(_, net)| net.contains(*link)))
            .map(|(_, net)| Link::Address(net.ip()))
    };
    let mut links: Vec<Link> = old.links.iter().filter_map(successor).collect();
    if links.is_empty() {
        links = ssh_address(name)
            .map_or_else(|| old.links.clone(), |address| vec![Link::Address(address)]);
    }
    set_links(&mut document, name, &links);

    // The command can be repeated for a machine that has already joined.
    let has_joined = facts.runs
        && links == old.links
        && facts.key == Some(identity::format_public_key(&old.key));
    if !has_joined {
        checks::ensure_other_voter(&config, name)?;
        checks::ensure_no_former_state(&config, old, &facts)?;
        checks::ensure_voters_have_joined(hosts, &config, name)?;
        checks::ensure_no_lease(hosts, &config, name)?;
        checks::check_fences(hosts, &config, old, &document.to_string(), facts.runs)?;
        for warning in config
            .groups
            .iter()
            .filter_map(|group| local_data::replacement_warning(group, name))
        {
            say_error!("hotspare: warning: {warning}");
        }
    }

    if !confirmation.proceeds(
        true,
        &format!("make the machine at {destination} the node {name}"),
    ) {
        return Ok(Exit::Done);
    }
    set_keys(
        &mut document,
        &BTreeMap::from([(name.to_owned(), hosts.node(name).key()?)]),
    );
    if let Some(mut forced) = config.forced.clone().filter(|_| config.is_lost(name)) {
        forced.back.push(name.into());
        overrides::set_forced(&mut document, &forced);
    }
    let way_back =
        "To undo this, reinstall the old machine and run `hotspare replace-node` with its address.";
    let text = &document.to_string();
    let rebuild = copy_from
        .map(|source| Rebuild::prepare(text, name, Some(source), yes))
        .transpose()?;
    let rollout = distribute(hosts, name, &document, way_back, yes || rebuild.is_some())?;

    if !facts.runs {
        checks::wait_for_leases(hosts, &config, name)?;
    }
    start_node(hosts, name)?;
    if readmission::lacks_vote(&config, name) {
        readmission::restore_vote(hosts, text, name)?;
    }
    rebuild.iter().try_for_each(|it| it.finish(text))?;
    rollout.set_unfinished(false);
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_is_removed_with_the_lines_that_name_it() {
        let text = include_str!("../../../kdl-examples/volume.kdl");
        let key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        let config = Config::parse("volume.kdl", text).unwrap();
        let own = r#"backing "/dev/g" node="gamma"; asynchronous "gamma" lag="30s"
            abandon "1f" for="gamma" reason="restored"; mount "/srv"#;
        let address = r#"import-from "gamma"; address "192.0.2.10/24" interface="eth1" node="gamma"
            unit "shop"#;
        let extended = text
            .replace("mount \"/srv", own)
            .replace("unit \"shop", address);
        let mut document = KdlDocument::parse_v2(&extended).unwrap();
        insert_node(
            &mut document,
            "gamma",
            key,
            &["192.0.2.9".parse().unwrap()],
            &config,
        );
        let groups =
            |document: &KdlDocument| Config::parse("", &document.to_string()).unwrap().groups;
        assert_eq!(
            groups(&document)[0].volumes[0].asynchronous.nodes,
            ["gamma"]
        );

        delete_node(&mut document, "gamma").unwrap();
        assert_eq!(groups(&document), config.groups);
    }

    #[test]
    fn a_new_node_is_a_candidate_but_not_a_voter() {
        let text = include_str!("../../../kdl-examples/vip-only.kdl");
        let config = Config::parse("vip-only.kdl", text).unwrap();
        let mut document = KdlDocument::parse_v2(text).unwrap();
        let key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        insert_node(
            &mut document,
            "gamma",
            key,
            &["192.0.2.9".parse().unwrap()],
            &config,
        );
        let after = Config::parse("after", &document.to_string())
            .unwrap_or_else(|problems| panic!("{}", problems.render(false)));
        assert_eq!(after.voters, config.voters);
        assert!(
            after
                .groups
                .iter()
                .all(|group| group.candidates.last().unwrap() == "gamma")
        );
        assert_eq!(after.nodes.len(), config.nodes.len() + 1);
    }

    #[test]
    fn replacing_a_node_changes_only_its_key() {
        let text = include_str!("../../../kdl-examples/three-node.kdl");
        let mut document = KdlDocument::parse_v2(text).unwrap();
        let known = text
            .split("key=\"")
            .nth(2)
            .and_then(|rest| rest.split('"').next())
            .unwrap();
        set_keys(
            &mut document,
            &BTreeMap::from([("beta".to_owned(), known.to_owned())]),
        );
        assert_eq!(document.to_string(), text, "it has that key already");
        let key = "3Hn0sUuAMiBgwvO0JrEFmSHs2p9x1eWJBlhgVvN8tFI=";
        set_keys(
            &mut document,
            &BTreeMap::from([("beta".to_owned(), key.to_owned())]),
        );
        assert_eq!(document.to_string(), text.replace(known, key));
    }
}
