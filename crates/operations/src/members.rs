//! `hotspare add-node`, `remove-node`, `replace-node` and `dissolve`: change the cluster's membership.

mod checks;

use hotspare_cluster::distribute::{distribute, primary_groups};
use hotspare_cluster::network::{find_links, ssh_address};
use hotspare_cluster::{readmission, volume_config};
use hotspare_config::{Config, Group, Link, PATH, quoted};
use hotspare_daemon::{Exit, Failure, identity, say};
use hotspare_node::edit::{
    insert_node_line, load, remove_node_lines, require_root, set_keys, set_links, set_node_property,
};
use hotspare_node::file::BACKUP;
use hotspare_node::local_data;
use hotspare_remote::recipient::wrong_machine;
use hotspare_remote::session::HostAction;
use hotspare_remote::{
    Facts, NodeReply, NodeRequest, call, identify, interface_for, witness_facts,
};
use hotspare_ui::prompt::{confirm, explain_undo};
use kdl::{KdlDocument, KdlEntry, KdlNode};
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;

fn call_node(name: &str, request: &NodeRequest) -> Result<NodeReply, Failure> {
    call(name, request).map_err(|error| error.into_failure(name))
}

fn usage_error(message: String) -> Failure {
    Failure::new(Exit::Usage, message)
}

/// Parses the configuration file for editing.
fn load_document() -> Result<KdlDocument, Failure> {
    let text = hotspare_config::read_as_standard_kdl(Path::new(PATH))?;
    KdlDocument::parse_v2(&text).map_err(Exit::Config.context(format!("cannot read {PATH}")))
}

fn fetch_public_key(name: &str) -> Result<String, Failure> {
    match call_node(name, &NodeRequest::Key)? {
        NodeReply::Text { text } => Ok(text),
        other => Err(Failure::new(
            Exit::Protocol,
            format!("{name}: unexpected reply {other:?}"),
        )),
    }
}

fn start_node(name: &str) -> Result<Exit, Failure> {
    call_node(name, &NodeRequest::Start)?;
    say!("{name} has joined the cluster; `hotspare status` shows when it is ready");
    Ok(Exit::Done)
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
fn inspect(config: &Config, destination: &str) -> Result<(String, Facts), Failure> {
    let request = NodeRequest::Facts {
        units: required_units(config),
        addresses: Vec::new(),
        port: config.port,
    };
    let (name, mut facts) =
        identify(destination, &request).map_err(|error| error.into_failure(destination))?;
    if config.node(&name).is_some() && config.groups_of(&name).next().is_none() {
        facts = witness_facts(&name, facts, &request).map_err(|error| error.into_failure(&name))?;
    }
    Ok((name, facts))
}

/// Adds a node as a candidate of every group.
pub fn add(destination: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    let name = destination;
    if config.node(name).is_some() {
        return Err(usage_error(format!(
            "{name} is already in the cluster\nTo replace its machine, run: hotspare replace-node {name}"
        )));
    }
    if let Some((_, volume)) = config.volumes().next() {
        return Err(usage_error(format!(
            "cannot add {name}: it needs a replica of volume {}\nFollow \"Add a third replica\" or \"Move a replica to \
             another node\" in volumes.md.",
            volume.name
        )));
    }
    if let Some(problem) = config.groups.iter().find_map(local_data::refusal) {
        return Err(Failure::new(Exit::No, problem));
    }
    let units = required_units(&config);
    let (name, facts) = inspect(&config, destination)?;
    let name = name.as_str();
    if config.node(name).is_some() {
        return Err(usage_error(format!(
            "{destination} has the host name {name}, which is already in the cluster\nTo replace that machine, run: \
             hotspare replace-node {destination}"
        )));
    }
    if let Some(unit) = units.iter().find(|unit| !facts.installed.contains(unit)) {
        return Err(Failure::new(
            Exit::No,
            format!("{unit} is not installed on {name}"),
        ));
    }
    if facts.runs {
        return Err(Failure::new(
            Exit::No,
            format!(
                "{name} already belongs to a cluster\nRun `hotspare dissolve` there, or `hotspare remove-node {name}` on another node of that cluster."
            ),
        ));
    }
    let links = find_links(&config.nodes[0], &facts, &config).ok_or_else(|| {
        Failure::new(
            Exit::No,
            format!("{name} is not connected to all of the cluster's networks\nAdd it to {PATH} manually."),
        )
    })?;
    let mut document = load_document()?;
    insert_node(
        &mut document,
        name,
        &fetch_public_key(name)?,
        &links,
        &config,
    );
    add_interface_overrides(&mut document, name, &facts);
    if destination != name {
        set_node_property(&mut document, name, "ssh", destination);
    }
    distribute(&document.to_string(), false, yes)?;
    explain_undo(
        yes,
        &format!("To undo this, run: hotspare remove-node {name}"),
    );
    start_node(name)
}

/// Adds per-node `address` lines where the new node's interface has a different name.
fn add_interface_overrides(document: &mut KdlDocument, name: &str, facts: &Facts) {
    let text = |node: &KdlNode, key: &str| {
        node.get(key)
            .and_then(|value| value.as_string())
            .map(str::to_owned)
    };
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
            let Some(net) = address
                .get(0)
                .and_then(|value| value.as_string())
                .and_then(|net| net.parse().ok())
            else {
                continue;
            };
            // Outside the node's subnets, the default applies. The rollout checks that this interface exists.
            let Some(interface) = interface_for(facts, &net) else {
                continue;
            };
            if text(&address, "interface").as_deref() != Some(interface) {
                let line = format!(
                    "    address \"{net}\" interface={} node={}\n",
                    quoted(interface),
                    quoted(name)
                );
                let line = KdlDocument::parse_v2(&line).expect("the line is valid KDL");
                children.nodes_mut().push(line.nodes()[0].clone());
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
    if !document
        .nodes()
        .iter()
        .any(|node| node.name().value() == "voters")
    {
        let voters: Vec<String> = config.voters.iter().map(|name| quoted(name)).collect();
        let line = KdlDocument::parse_v2(&format!("voters {}\n", voters.join(" ")))
            .expect("names are plain");
        document
            .nodes_mut()
            .insert(last + 1, line.nodes()[0].clone());
    }
    for candidates in candidate_lists(document) {
        candidates.push(KdlEntry::new(name));
    }
}

/// Returns the `candidates` line of every group.
fn candidate_lists(document: &mut KdlDocument) -> impl Iterator<Item = &mut KdlNode> {
    let groups = document
        .nodes_mut()
        .iter_mut()
        .filter(|node| node.name().value() == "group");
    let inside = groups
        .filter_map(|group| group.children_mut().as_mut())
        .flat_map(|children| children.nodes_mut());
    inside.filter(|node| node.name().value() == "candidates")
}

pub fn remove(name: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if config.node(name).is_none() {
        return Err(usage_error(format!("the cluster has no node {name}")));
    }
    if config.runs_voter(name) {
        let help = format!(
            "Move its vote to another node with `hotspare voters` first. To replace \
             its machine, run: hotspare replace-node {name}"
        );
        return Err(usage_error(format!(
            "cannot remove {name}: it is a voter\n{help}"
        )));
    }
    if let Some(reason) = config
        .groups_of(name)
        .find_map(|group| explain_dependence(group, name))
    {
        return Err(usage_error(format!("cannot remove {name}: {reason}")));
    }
    let mut document = load_document()?;
    delete_node(&mut document, name)?;
    let text = document.to_string();
    Config::parse(PATH, &text)
        .map_err(|problems| Failure::new(Exit::Config, problems.render(false)))?;
    if !yes {
        confirm(&format!(
            "Remove {name} from cluster {}? Its groups are switched over first.",
            config.cluster
        ))?;
    }
    checks::ensure_data_remains(&config, name)?;
    match call(name, &NodeRequest::Leave { keep: Vec::new() }) {
        Err(error) if error.unreachable => {
            eprintln!(
                "hotspare: warning: {name} is unreachable; keep it powered off or uninstall hotspare there"
            )
        }
        left => drop(left.map_err(|error| error.into_failure(name))?),
    }
    let destination = config
        .node(name)
        .and_then(|node| node.ssh.as_deref())
        .unwrap_or(name);
    explain_undo(
        yes,
        &format!(
            "To undo this, run: hotspare add-node {}",
            hotspare_daemon::shell_quote(destination)
        ),
    );
    distribute(&text, false, true)
}

/// Explains why `group` cannot do without its candidate `node`, if that is so.
fn explain_dependence(group: &Group, node: &str) -> Option<String> {
    if group.candidates.len() < 3 {
        return Some(format!(
            "group {} would have too few candidates",
            group.name
        ));
    }
    let volume = &group.volumes.first()?.name;
    let other = group.candidates.iter().find(|other| *other != node)?;
    Some(format!(
        "it has a replica of volume {volume}\nFirst follow \"Remove a third replica\" in volumes.md, which starts with: \
         hotspare volume replace-peer {volume} {node} {other}"
    ))
}

/// Removes a node and all settings that apply only to it.
fn delete_node(document: &mut KdlDocument, name: &str) -> Result<(), Failure> {
    let named = |node: &KdlNode| node.get(0).and_then(|value| value.as_string()) == Some(name);
    document
        .nodes_mut()
        .retain(|node| node.name().value() != "node" || !named(node));
    for candidates in candidate_lists(document) {
        candidates
            .entries_mut()
            .retain(|entry| entry.value().as_string() != Some(name));
    }
    let mut groups = document
        .nodes_mut()
        .iter_mut()
        .filter_map(|group| group.children_mut().as_mut());
    groups.try_for_each(|group| remove_node_lines(group.nodes_mut(), |node| node == name))
}

/// Replaces a node with a new machine of the same name.
pub fn replace(destination: &str, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    let unknown = |name: &str| {
        usage_error(format!(
            "the cluster has no node {name}\nTo add it, run: hotspare add-node {destination}"
        ))
    };
    let (name, facts) = inspect(&config, destination).map_err(|failure| {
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
    let mut document = load_document()?;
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
        checks::ensure_voters_have_joined(&config, name)?;
        checks::ensure_no_lease(&config, name)?;
        checks::check_fences(&config, old, &document.to_string(), facts.runs)?;
        for warning in config
            .groups
            .iter()
            .filter_map(|group| local_data::replacement_warning(group, name))
        {
            eprintln!("hotspare: warning: {warning}");
        }
    }
    set_keys(
        &mut document,
        &BTreeMap::from([(name.to_owned(), fetch_public_key(name)?)]),
    );
    if config.is_lost(name) {
        readmission::add_to_list(&mut document, "back", name);
    }
    distribute(&document.to_string(), false, yes)?;
    explain_undo(
        yes,
        "To undo this, reinstall the old machine and run `hotspare replace-node` with its address.",
    );
    for line in config
        .groups
        .iter()
        .flat_map(|group| explain_rebuild(group, name))
    {
        say!("{line}");
    }
    if !facts.runs {
        checks::wait_for_leases(&config, name)?;
    }
    start_node(name)?;
    if readmission::lacks_vote(&config, name) {
        return readmission::restore_vote(&document.to_string(), name);
    }
    Ok(Exit::Done)
}

/// Explains how the new machine `node` gets its replicas. `replace-disk` starts all engines of the group and waits for
/// the node to be in sync, so it cannot rebuild the first of several missing replicas.
fn explain_rebuild(group: &Group, node: &str) -> Vec<String> {
    // A lost node is no longer a candidate, but it still has its backings.
    let lines = group.volumes.iter().filter(|volume| volume.backings.contains_key(node)).map(|volume| {
        let name = &volume.name;
        if group.volumes.len() == 1 {
            format!("To create the replica once {node} has joined, run: hotspare volume replace-disk {name} {node}")
        } else {
            format!(
                "To create the replica of {name}, give {node} a disk or file at its `backing` path, as large as the \
                 others, and run there: hotspare volume create {name} && systemctl start hotspare-replicate@{name}"
            )
        }
    });
    lines.collect()
}

/// Explains how to take a group's data off cluster storage, if it uses any.
fn explain_storage_removal(group: &Group) -> Option<String> {
    if let Some(volume) = group.volumes.first() {
        let name = &volume.name;
        return Some(
            if group.volumes.len() == 1 && volume_config::is_plain(volume) {
                format!("To move the data to a local directory, run: hotspare volume remove {name}")
            } else {
                format!(
                    "Stop all writes, copy the data to local storage, then run: hotspare volume remove {name} --discard"
                )
            },
        );
    }
    (!group.shared.is_empty())
        .then(|| "Move the data to local storage and remove the `shared` lines first.".into())
}

/// Lists the nodes, each with the groups for which it is primary.
fn leaving_order(config: &Config) -> Result<Vec<(Vec<String>, &str)>, Failure> {
    let (mut order, mut problems) = (Vec::new(), Vec::new());
    for node in config.active_nodes() {
        match primary_groups(&node.name) {
            Ok(groups) => order.push((groups, node.name.as_str())),
            Err(error) => problems.push(format!("{}: {}", node.name, error.reason)),
        }
    }
    if !problems.is_empty() {
        return Err(Failure::new(
            Exit::No,
            format!("no changes were made:\n  {}", problems.join("\n  ")),
        ));
    }
    // Remove the standbys first, so that no failover happens in between.
    order.sort_by_key(|(primary_groups, _)| primary_groups.len());
    Ok(order)
}

/// Lists the nodes and groups to stop before any node leaves. A standby that leaves later would take over a group that
/// already runs without a gate. In a fence pair, any remaining role would fence the node that has left.
fn roles_to_stop<'a>(
    config: &'a Config,
    order: &[(Vec<String>, &'a str)],
) -> Vec<(&'a str, &'a String)> {
    let mut roles = Vec::new();
    for (index, (own, name)) in order.iter().enumerate() {
        for group in config
            .groups_of(name)
            .filter(|group| !group.is_lock())
            .map(|group| &group.name)
        {
            if config.fence_votes() || order[..index].iter().any(|(kept, _)| kept.contains(group)) {
                roles.push((own.contains(group), *name, group));
            }
        }
    }
    roles.sort_by_key(|(is_primary, ..)| *is_primary);
    roles
        .into_iter()
        .map(|(_, name, group)| (name, group))
        .collect()
}

/// Stops all of `roles`, or starts them again.
fn stop_roles(roles: &[(&str, &String)]) -> Result<(), Failure> {
    for (done, &(name, group)) in roles.iter().enumerate() {
        if let Err(failure) = call_node(
            name,
            &HostAction::StopGroup {
                group: group.clone(),
            }
            .into(),
        ) {
            for &(name, group) in &roles[..=done] {
                let _ = call(
                    name,
                    &HostAction::StartGroup {
                        group: group.clone(),
                        promote: false,
                    }
                    .into(),
                );
            }
            let help = format!("If {name} runs an earlier release, upgrade it first.");
            return Err(Failure::new(
                failure.exit,
                format!("cannot stop {group}: {}\n{help}", failure.message),
            ));
        }
    }
    Ok(())
}

/// Dissolves the cluster. Each group's services keep running on its primary.
pub fn dissolve(yes: bool) -> Result<Exit, Failure> {
    require_root()?;
    let config = hotspare_node::node::load(Path::new(PATH))?;
    if let Some((group, help)) = config
        .groups
        .iter()
        .find_map(|group| Some((group, explain_storage_removal(group)?)))
    {
        return Err(usage_error(format!(
            "cannot dissolve the cluster: group {} keeps its data on cluster storage\n{help}",
            group.name
        )));
    }
    if let Some(group) = config.groups.iter().find(|group| group.replica.is_some()) {
        let help = "Its database would stay read-only. First follow \"Stop using replication\" in replicas.md.";
        return Err(usage_error(format!(
            "cannot dissolve the cluster: group {} has a replica\n{help}",
            group.name
        )));
    }
    let mut order = leaving_order(&config)?;
    if !yes {
        let names: Vec<&str> = order.iter().map(|(_, name)| *name).collect();
        let what = "Its services restart on their current nodes and no longer fail over.";
        confirm(&format!(
            "Dissolve cluster {} on {}? {what}",
            config.cluster,
            names.join(", ")
        ))?;
        order = leaving_order(&config)?; // A group may have failed over meanwhile.
    }
    checks::ensure_pair_holds_no_lock(&config)?;
    stop_roles(&roles_to_stop(&config, &order))?;
    for (keep, name) in order {
        let what = if keep.is_empty() {
            "left the cluster"
        } else {
            "left the cluster and keeps running its services"
        };
        call_node(name, &NodeRequest::Leave { keep })?;
        eprintln!("hotspare: {name}: {what}");
    }
    for net in config
        .groups
        .iter()
        .flat_map(|group| &group.addresses)
        .map(|address| address.net)
    {
        say!("{net} is no longer assigned; configure it on the host that clients should reach");
    }
    say!("{}", explain_restore(&config));
    Ok(Exit::Done)
}

/// Explains how to restore a dissolved cluster. Nodes without registers cannot join a quorum disk that has kept its own.
fn explain_restore(config: &Config) -> String {
    let first = match config
        .quorum_disks
        .iter()
        .find(|disk| config.runs_voter(&disk.name))
    {
        Some(disk) => format!(
            "format an empty quorum disk (see hotspare-arbiter(8)), and replace {} with it in {BACKUP} on every \
             node. Then ",
            disk.name
        ),
        None => String::new(),
    };
    format!(
        "To undo this, {first}run on every node:\n  install -m 644 {BACKUP} {PATH} && systemctl daemon-reload && \
         systemctl enable --now hotspare.target\nOn a witness that has the backup in clusters.d, restore it there, and \
         restart the arbiter."
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn first_group(text: &str) -> Group {
        Config::parse("cluster.kdl", text).unwrap().groups[0].clone()
    }

    #[test]
    fn a_new_machine_gets_a_backing_for_each_replica() {
        let mut group = first_group(include_str!("../../../kdl-examples/volume.kdl"));
        group.candidates.retain(|name| name != "beta"); // as if it had been declared lost
        assert!(explain_rebuild(&group, "witness").is_empty());
        assert!(
            explain_rebuild(&group, "beta")[0].ends_with("hotspare volume replace-disk data beta")
        );
        group.volumes.extend_from_within(..);
        let lines = explain_rebuild(&group, "beta");
        assert!(
            lines.len() == 2 && lines[1].contains("give beta a disk or file"),
            "{lines:?}"
        );
    }

    #[test]
    fn remove_node_names_the_command_that_removes_a_third_replica() {
        let mut group = first_group(include_str!("../../../kdl-examples/volume.kdl"));
        assert!(
            explain_dependence(&group, "beta")
                .unwrap()
                .ends_with("too few candidates")
        );
        group.candidates.push("gamma".into());
        assert!(
            explain_dependence(&group, "gamma")
                .unwrap()
                .ends_with("volume replace-peer data gamma alpha")
        );
        group.volumes.clear();
        assert_eq!(explain_dependence(&group, "gamma"), None);
    }

    #[test]
    fn dissolve_names_the_way_off_each_kind_of_storage() {
        let help = |text: &str| explain_storage_removal(&first_group(text));
        assert!(
            help(include_str!("../../../kdl-examples/volume.kdl"))
                .unwrap()
                .ends_with("volume remove data")
        );
        assert!(
            help(include_str!("../../../kdl-examples/shared-disk.kdl"))
                .unwrap()
                .contains("`shared` lines")
        );
        assert_eq!(
            help(include_str!("../../../kdl-examples/three-node.kdl")),
            None
        );
    }

    #[test]
    fn dissolve_advises_a_manual_copy_where_volume_remove_makes_none() {
        let mut several = first_group(include_str!("../../../kdl-examples/volume.kdl"));
        let mut raw = several.clone();
        several.volumes.extend_from_within(..);
        raw.volumes[0].mount = None;
        for group in [several, raw] {
            let help = explain_storage_removal(&group).unwrap();
            assert!(
                help.starts_with("Stop all writes")
                    && help.ends_with("volume remove data --discard"),
                "{help}"
            );
        }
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
    fn a_fence_pair_stops_its_standby_and_then_its_primary_before_it_dissolves() {
        let stopped = |text| {
            let mut config = Config::parse("cluster.kdl", text).unwrap();
            config.groups.truncate(1);
            let order = [
                (Vec::new(), "beta"),
                (vec![config.groups[0].name.clone()], "alpha"),
            ];
            roles_to_stop(&config, &order)
                .iter()
                .map(|(name, _)| *name)
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(
            stopped(include_str!("../../../kdl-examples/two-nodes.kdl")),
            "beta alpha"
        );
        assert_eq!(
            stopped(include_str!("../../../kdl-examples/three-node.kdl")),
            ""
        );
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

    #[test]
    fn a_dissolved_cluster_is_restored_with_an_empty_quorum_disk() {
        let explain = |text: &str| explain_restore(&Config::parse("cluster.kdl", text).unwrap());
        assert!(
            explain(include_str!("../../../kdl-examples/quorum-disk.kdl"))
                .contains("replace disk-3f9a1c2e")
        );
        assert!(
            explain(include_str!("../../../kdl-examples/three-node.kdl"))
                .starts_with("To undo this, run on")
        );
    }
}
