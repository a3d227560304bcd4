//! `hotspare setup` in a running cluster: adds a group, or adds units and directories to one.

use super::render::{render_group, render_plan};
use super::{FactsByNode, Findings, Layout, SetupOptions, VOLUME};
use hotspare_config::{Config, Group, PATH};
use hotspare_daemon::active_config::is_equivalent;
use hotspare_daemon::say;
use hotspare_local_node::edit::{edited, parse};
use hotspare_os::prelude::*;
use hotspare_rollout::lines::Line;
use hotspare_rollout::migration::interrupted_source;
use hotspare_rollout::procedure::{Cluster, Plan, service_failure};
use hotspare_rollout::refuse;
use hotspare_rollout::volume::{ClusterVolume, Configurations};
use hotspare_rollout::{volume_add, volume_config};
use hotspare_ui::args::{Confirmation, DataOptions, Setup};
use hotspare_volume_steps::directories::data_directories;
use ipnetwork::IpNetwork;
use std::path::Path;

/// Completes a command without nodes with those of this node's cluster, and with the units that its group already has.
pub fn complete_addition(args: &mut Setup) -> Result {
    let config = hotspare_local_node::node::config()
        .context(Exit::Usage, "this host is not in a cluster")
        .help("To create one, name all its nodes: hotspare setup NODE... --unit UNIT")?;
    for node in config.active_nodes() {
        let destination = node.ssh.as_ref().unwrap_or(&node.name);
        args.nodes.push(destination.clone());
        if config.groups_of(&node.name).all(Group::is_lock) && !args.all_candidates {
            args.witnesses.push(destination.clone());
        }
    }

    let services = Vec::from_iter(config.groups.iter().filter(|it| !it.is_lock()));
    let group = match (&args.group.group, &services[..]) {
        (Some(name), _) => config.group(name),
        (None, [only]) => Some(*only),
        (None, _) => Some(
            config
                .group("default")
                .context(Exit::Usage, "name the group with --group")?,
        ),
    };
    if let Some(group) = group {
        args.group.group = Some(group.name.clone());
        let is_known = |unit: &String| {
            [unit.clone(), format!("{unit}.service")]
                .iter()
                .any(|it| group.units.contains(it))
        };
        args.units.retain(|it| !is_known(it));
        args.units.splice(..0, group.units.clone());
    }
    Ok(())
}

/// Returns the configuration of a running cluster that the options add something to.
pub fn cluster_to_extend<'a>(options: &SetupOptions, all: &'a FactsByNode) -> Option<&'a str> {
    let args = &options.args;
    let running = all.values().filter(|facts| facts.runs);
    let texts = Vec::from_iter(running.filter_map(|facts| facts.text.as_deref()));
    let is_established =
        !args.adopt && texts.len() == all.len() && all.values().any(|it| !it.knows_no_primary);
    let extends = |text: &&str| {
        let Ok(config) = parse(text) else {
            return false;
        };
        let first = &config.groups[0];
        if args
            .group
            .group
            .as_ref()
            .is_some_and(|it| *it != first.name)
        {
            return true;
        }
        let Some(group) = options.existing_group(&config).filter(|_| is_established) else {
            return false;
        };
        // Otherwise the command repeats the one that has created the cluster.
        let has_other_data = config.volume(VOLUME).is_none_or(|(owner, volume)| {
            let known = data_directories(volume);
            owner.name != group.name
                || args
                    .data
                    .data
                    .iter()
                    .any(|it| !known.contains(&it.as_str()))
                || texts.iter().any(|it| !is_equivalent(it, text))
        });
        args.units.iter().any(|it| !group.units.contains(it))
            || !new_addresses(group, args).is_empty()
            || !args.data.data.is_empty() && has_other_data
    };
    texts
        .iter()
        .copied()
        .find(extends)
        .filter(|_| args.database.is_none())
}

/// Adds the group or its new parts, or resumes an interrupted run.
pub fn add(
    cluster: &dyn Cluster,
    options: &mut SetupOptions,
    mut layout: Layout,
    all: &FactsByNode,
    text: &str,
    confirmation: Confirmation,
) -> Result<Exit> {
    let configs = Configurations::read(cluster, text, confirmation.dry_run)?;
    let base = &configs.newest;
    let before = parse(base)?;
    if let Some(group) = options.existing_group(&before) {
        options.args.group.group = Some(group.name.clone());
    }
    let name = &options.group_name().to_owned();
    let (volume, mut data) = choose_volume(&before, name, &options.args.data);
    let with_volume = |text: &str| match data.data.is_empty() {
        true => Ok(text.to_owned()),
        false => volume_config::add(text, name, &volume, &data),
    };

    let existing = before.group(name);
    let text = match existing.filter(|it| !it.is_lock()) {
        Some(group) => {
            options.check_budget(&before)?;
            let mut taken = all.values().flat_map(|facts| &facts.taken);
            let new = new_addresses(group, &options.args);
            if let Some(ip) =
                taken.find(|ip| new.iter().any(|it| it.ip().to_string() == ip.to_string()))
            {
                refuse!("{ip} is already in use; release it or choose another address");
            }
            let lines = super::addresses::render(options, &new, &group.candidates, all);
            let base = &volume_config::add_lines(base, name, &lines)?;
            extend(base, group, options, &mut layout, !data.data.is_empty())?
        }
        None => {
            if let Some(ip) = all.values().flat_map(|facts| &facts.taken).next() {
                refuse!("{ip} is already in use; release it or choose another address");
            }
            with_group(base, name, &render_group(options, &layout, all))?
        }
    };
    let draft = with_volume(&text)?;
    // An interrupted run leaves a lock, and has staged the data.
    if existing.is_some_and(Group::is_lock)
        && (data.data.is_empty()
            || interrupted_source(&ClusterVolume::read(cluster, &draft, &volume)?).is_none())
    {
        refuse!("{name} is a lock in {PATH}; choose another name with --group");
    }
    let is_unchanged = draft == *base;
    if !is_unchanged {
        options.preparation.adds_paths = true;
        super::copy::plan(options, &draft)?;
    }
    let preparation = &options.preparation;
    let text = preparation.with_paths(text)?;
    let draft = preparation.with_paths(draft)?;
    data.align_ids = options.args.data.align_ids;
    data.new_accounts
        .clone_from(&options.args.data.new_accounts);

    let mut summary = match existing.filter(|it| !it.is_lock()) {
        Some(_) if is_unchanged => format!("Group {name} already exists and will be kept.\n"),
        Some(group) => describe_additions(group, &options.args),
        None => render_plan(options, &layout, all, false),
    };
    summary += &preparation.summary();
    let mut plan = Plan::default();
    let mut migration = None;
    if data.data.is_empty() {
        preparation.check_with(Ok(()))?;
        plan.distribute(base, &text);
    } else {
        let checked = volume_add::check(cluster, &configs, &text, name, &volume, &data);
        let checked = migration.insert(preparation.check_with(checked)?);
        if !checked.is_committed {
            ensure_right_source(&checked.source, options, all)?;
        }
        plan = volume_add::steps(checked, &configs)?;
    }
    // The distribution repeats this check, once the standbys have their files.
    if !preparation.changes_standbys() {
        cluster.preview(migration.as_ref().map_or(&text, |it| &it.volume.text))?;
    }

    let planned = parse(&draft)?;
    let group = planned.group(name).expect("it was added");
    let findings = (!is_unchanged)
        .then(|| Findings::gather(&draft, group, all, migration.as_ref(), options))
        .transpose()?;
    let unreplicated = findings.iter().flat_map(Findings::unreplicated);
    options.leftovers.ensure_none(&options.args, unreplicated)?;
    summary += &plan.summary;
    summary.extend(findings.iter().map(Findings::summary));
    let is_approved = confirmation.approve(&summary)?;
    let is_complete = migration.as_ref().is_none_or(|it| it.is_committed);
    hotspare_ui::outcome::set("changed", !is_unchanged || !is_complete);
    if !is_approved {
        return Ok(Exit::Done);
    }
    preparation.run()?;
    findings.iter().try_for_each(Findings::accept)?;

    let mut ungated = Vec::from_iter(group.candidates.iter().map(String::as_str));
    ungated.retain(|node| {
        migration.as_ref().is_some_and(|it| it.source != *node)
            && existing.is_none_or(|it| it.is_lock() || it.candidates.len() == 1)
    });
    plan.carry_out(cluster)
        .map_err(|failure| mention_ungated(failure, name, &ungated))?;
    let is_stopped =
        hotspare_local_node::control::group_status(name).is_some_and(|it| it.is_stopped);
    if migration.is_none()
        && !is_stopped
        && let Some(failure) = service_failure(cluster, &group.candidates, Some(name))?
    {
        return Err(failure.help(
            "Correct the cause and run the command again, or find the previous revision with: hotspare config list"
        ));
    }
    say!("Group {name} is in {PATH} on every node. For details, run: hotspare status");
    super::offer_checks(group);
    Ok(Exit::Done)
}

/// Returns the volume for the directories that the group lacks. If it lacks none, an interrupted run may have added
/// its last volume.
fn choose_volume(config: &Config, name: &str, options: &DataOptions) -> (String, DataOptions) {
    let volumes = config.group(name).map_or(&[][..], |it| &it.volumes);
    let mut data = options.clone();
    data.data.retain(|directory| {
        let mut mounts = volumes.iter().flat_map(|it| it.mounts());
        !mounts.any(|it| Path::new(directory).starts_with(&it.mount_point))
    });
    let is_named = |it: &&str| options.data.iter().any(|given| given == it);
    let mut named = volumes.iter().filter(|it| {
        let directories = data_directories(it);
        !directories.is_empty() && directories.iter().all(is_named)
    });
    if let Some(last) = named.next_back().filter(|_| data.data.is_empty()) {
        data.data = data_directories(last)
            .into_iter()
            .map(String::from)
            .collect();
        return (last.name.clone(), data);
    }
    // The repeated command still names the disks of the existing volumes.
    data.disk.retain(|disk| {
        !volumes
            .iter()
            .any(|it| volume_config::has_disk(it, options, disk))
    });
    let stem = if config.groups[0].name == name {
        VOLUME
    } else {
        name
    };
    let numbered = (2..).map(|number| format!("{stem}{number}"));
    let mut names = [stem.to_owned()].into_iter().chain(numbered);
    let unused = names.find(|it| config.volume(it).is_none());
    (unused.expect("there are enough numbers"), data)
}

/// Adds the units of the options to an existing group.
fn extend(
    text: &str,
    group: &Group,
    options: &SetupOptions,
    layout: &mut Layout,
    has_data: bool,
) -> Result<String> {
    let mut text = volume_config::add_units(text, &group.name, &options.args.units)?;
    options.check_members(&parse(&text)?)?;
    if let Some(node) = group
        .candidates
        .iter()
        .find(|it| !layout.candidates.contains(it))
    {
        refuse!(
            "{node} is a candidate of group {}, but lacks one of its units; install it there",
            group.name
        );
    }
    // A reversed run has left the group on the node that has the data.
    if has_data && group.volumes.is_empty() && group.candidates.len() == 1 {
        layout
            .candidates
            .sort_by_key(|it| *it != group.candidates[0]);
        text = volume_config::set_candidates(&text, &group.name, &layout.candidates)?;
    }
    Ok(text)
}

fn new_addresses(group: &Group, args: &Setup) -> Vec<IpNetwork> {
    let is_new = |net: &IpNetwork| group.addresses.iter().all(|it| it.net != *net);
    args.addresses.iter().copied().filter(is_new).collect()
}

fn describe_additions(group: &Group, args: &Setup) -> String {
    let name = &group.name;
    let units = args.units.iter().filter(|it| !group.units.contains(it));
    let units = units.map(|it| format!("{it} will join group {name}, and stop on its standbys.\n"));
    let addresses = new_addresses(group, args).into_iter();
    String::from_iter(units.chain(addresses.map(|it| format!("{it} will join group {name}.\n"))))
}

/// Refuses to take the data from another node than the one that the user expects to have it.
fn ensure_right_source(source: &str, options: &SetupOptions, all: &FactsByNode) -> Result {
    if let Some(node) = options.args.copy_from.as_ref().filter(|it| *it != source) {
        let group = options.group_name();
        refuse!(
            "the data would come from {source}, which is primary. To use that of {node}, first run: \
             hotspare switchover {group} --to {node}"
        );
    }
    super::data::ensure_source_runs_all(source, all)
}

/// Adds to `failure` that nothing keeps the service stopped on `nodes`, which may not have become candidates.
fn mention_ungated(failure: Failure, name: &str, nodes: &[&str]) -> Failure {
    if nodes.is_empty() {
        return failure;
    }
    failure.help(format!(
        "The service has no gate on {} until group {name} has its volume there. If it is enabled, it starts at the \
             next boot, with that node's own data.",
        nodes.join(" and ")
    ))
}

/// Appends the `block` of group `name`, in place of an earlier one.
fn with_group(text: &str, name: &str, block: &str) -> Result<String> {
    let is_earlier = |node: &kdl::KdlNode| node.is("group") && node.argument() == Some(name);
    let others = edited(text, |document| {
        document.nodes_mut().retain(|node| !is_earlier(node))
    })?;
    let text = format!("{}\n{block}", others.trim_end());
    parse(&text).map(|_| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_added_once_and_takes_no_unit_of_another() {
        let base = include_str!("../../../../kdl-examples/three-node.kdl");
        let block = |unit: &str| {
            format!("group \"mail\" {{\n    candidates \"beta\"\n    unit \"{unit}\"\n}}\n")
        };
        let added = with_group(base, "mail", &block("mail.service")).unwrap();
        assert!(added.starts_with(base));
        assert_eq!(
            with_group(&added, "mail", &block("mail.service")).unwrap(),
            added
        );
        let taken = &parse(base).unwrap().groups[0].units[0];
        assert!(
            with_group(base, "mail", &block(taken))
                .unwrap_err()
                .to_string()
                .contains("already belongs")
        );
    }

    #[test]
    fn a_failure_names_the_nodes_on_which_the_service_has_no_gate() {
        let message = |nodes: &[&str]| {
            mention_ungated(Failure::new(Exit::No, "failed"), "mail", nodes).to_string()
        };
        assert_eq!(message(&[]), "failed");
        assert!(
            message(&["beta"])
                .starts_with("failed\nThe service has no gate on beta until group mail")
        );
    }

    #[test]
    fn only_the_directories_that_a_group_lacks_get_a_new_volume() {
        let base = include_str!("../../../../kdl-examples/three-node.kdl");
        let options = |data: &[&str]| DataOptions {
            data: data.iter().map(|it| it.to_string()).collect(),
            disk: vec!["/dev/vdb".into()],
            format: "ext4".into(),
            ..Default::default()
        };
        let text = volume_config::add(base, "default", "data", &options(&["/srv/a"])).unwrap();
        let choose = |data: &[&str]| {
            let (name, new) = choose_volume(&parse(&text).unwrap(), "default", &options(data));
            format!("{name} {:?} {:?}", new.data, new.disk)
        };
        assert_eq!(
            choose(&["/srv/a", "/srv/a/b", "/srv/c"]),
            r#"data2 ["/srv/c"] []"#
        );
        assert_eq!(choose(&["/srv/a"]), r#"data ["/srv/a"] ["/dev/vdb"]"#);
        assert_eq!(choose(&[]), "data2 [] []");
    }
}
