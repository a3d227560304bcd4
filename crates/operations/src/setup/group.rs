//! `hotspare setup --group`: adds a service to a running cluster.
//!
//! A group with `--data` is added in two steps, so that it never runs on a node without the data. It starts with the
//! source as its only candidate, and gains the others together with its volume.

use super::render::{render_group, render_plan};
use super::{FactsByNode, Findings, Layout, SetupOptions};
use hotspare_cluster::lines::Line;
use hotspare_cluster::migration::Migration;
use hotspare_cluster::procedure::{Cluster, service_failure};
use hotspare_cluster::refuse;
use hotspare_cluster::volume::{ClusterVolume, Configurations};
use hotspare_cluster::{volume_add, volume_config};
use hotspare_config::{Group, PATH};
use hotspare_daemon::say;
use hotspare_node::edit::{edited, parse};
use hotspare_os::prelude::*;
use hotspare_protocol::volume::VolumeAction;
use hotspare_ui::args::Confirmation;

/// Returns the configuration of a running cluster, if `--group` names another group than it was created with.
pub fn cluster_to_extend<'a>(options: &SetupOptions, all: &'a FactsByNode) -> Option<&'a str> {
    let name = options
        .args
        .group
        .group
        .as_ref()
        .filter(|_| options.args.database.is_none())?;
    let mut texts = all
        .values()
        .filter(|facts| facts.runs)
        .filter_map(|facts| facts.text.as_deref());
    texts.find(|text| parse(text).is_ok_and(|config| config.groups[0].name != *name))
}

/// Adds the group, or resumes an interrupted run.
pub fn add(
    cluster: &dyn Cluster,
    options: &mut SetupOptions,
    mut plan: Layout,
    all: &FactsByNode,
    text: &str,
    confirmation: Confirmation,
) -> Result<Exit> {
    let args = &options.args;
    let name = &options.group_name().to_owned();
    let configs = Configurations::read(cluster, text, confirmation.dry_run)?;
    let base = &configs.newest;
    let before = parse(base)?;
    let existing = before.group(name);
    if existing.is_some() {
        options.check_budget(&before)?;
        options.check_members(&before)?;
    } else if let Some(ip) = all.values().flat_map(|facts| &facts.taken).next() {
        refuse!("{ip} is already in use; release it or choose another address");
    }

    let has_data = !args.data.data.is_empty();
    if has_data && existing.is_some_and(|group| !group.volumes.is_empty()) {
        volume_add::plan(cluster, &configs, base, name, name, &args.data)?
            .execute(cluster, confirmation)?;
        return Ok(Exit::Done);
    }

    // An interrupted run has already chosen the source.
    plan.candidates
        .sort_by_key(|node| existing.is_some_and(|group| group.candidates[0] != *node));
    let plan = &plan;
    let without_volume = with_group(base, name, &render_group(options, plan, all))?;
    if has_data {
        let draft = volume_config::add(&without_volume, name, name, &args.data)?;
        super::copy::plan(options, all, &draft)?;
    } else if existing.is_none() {
        super::copy::plan(options, all, &without_volume)?;
    }
    let SetupOptions {
        args, preparation, ..
    } = &*options;
    let without_volume = preparation.with_paths(without_volume)?;
    let source = &plan.candidates[0];
    let mut summary = render_plan(options, plan, all, false) + &preparation.summary();

    let mut draft = without_volume.clone();
    let mut migration = None;
    let mut first_step = without_volume.clone();
    let mut preview = without_volume.clone();
    let mut stops = Vec::new();
    if has_data {
        super::data::ensure_source_runs_all(source, all)?;
        draft = volume_config::add(&without_volume, name, name, &args.data)?;
        first_step = restrict_to_source(&without_volume, name, source, existing)?;
        // With `removed-data`, the other candidates are accepted only together with the volume.
        if existing.is_some_and(|group| group.removed_data.is_some()) {
            preview.clone_from(&draft);
        }
        let volume = ClusterVolume::read(cluster, &draft, name)?;
        stops.extend(
            plan.candidates[1..]
                .iter()
                .map(|node| (node, volume.request(node, VolumeAction::StopUnits))),
        );
        summary += &migration
            .insert(preparation.check_with(Migration::check(cluster, volume, source, &args.data))?)
            .summary;
        summary += "The service restarts a second time when its data moves to the volume.\n";
    } else if existing.is_some() {
        first_step.clone_from(base);
        preview.clone_from(base);
        summary = format!("Group {name} already exists and will be kept.\n");
    }
    preparation.check_with(Ok(()))?;
    // The distribution repeats this check, once the standbys have their units.
    if preparation.new_units.is_empty() {
        cluster.preview(&preview)?;
    }

    let planned = parse(&draft)?;
    let group = planned.group(name).expect("it was added");
    let is_new = has_data || existing.is_none();
    let findings =
        is_new.then(|| Findings::gather(&draft, group, all, migration.as_ref(), preparation));
    summary.extend(findings.iter().map(Findings::summary));
    if !confirmation.approve(&summary)? {
        return Ok(Exit::Done);
    }
    preparation.run()?;
    findings.iter().try_for_each(Findings::accept)?;

    // No gate stops the service on the nodes that are not candidates yet.
    let stopped: Vec<&str> = stops.iter().map(|(node, _)| node.as_str()).collect();
    stops
        .iter()
        .try_for_each(|(node, stop)| cluster.call(node, stop).map(drop))
        .and_then(|()| cluster.distribute(base, &first_step))
        .and_then(|()| finish(cluster, options, &first_step, &without_volume))
        .map_err(|failure| mention_ungated(failure, name, &stopped))?;

    say!("Group {name} is in {PATH} on every node. For details, run: hotspare status");
    super::offer_checks(group);
    Ok(Exit::Done)
}

/// Waits for the service to start, and then adds its volume and its other candidates if it has data.
fn finish(
    cluster: &dyn Cluster,
    options: &SetupOptions,
    first_step: &str,
    without_volume: &str,
) -> Result {
    let name = options.group_name();
    let candidates = parse(first_step)?
        .group(name)
        .expect("it was added")
        .candidates
        .clone();
    if let Some(failure) = service_failure(cluster, &candidates, Some(name))? {
        return Err(failure.help(format!(
            "Correct the cause and run the command again, or remove group {name} from {PATH} \
             and run: hotspare push"
        )));
    }
    if options.args.data.data.is_empty() {
        return Ok(());
    }

    let configs = Configurations::read(cluster, first_step, false)?;
    if configs.newest != first_step {
        fail!(
            TempFail,
            "the configuration has changed meanwhile",
            help = "Run the command again."
        );
    }
    volume_add::plan(
        cluster,
        &configs,
        without_volume,
        name,
        name,
        &options.args.data,
    )?
    .carry_out(cluster)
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

/// Returns the configuration of the first step, in which `source` is the only candidate. It keeps the `removed-data`
/// line of a reversed run, which stops other commands from adding a candidate without the data.
fn restrict_to_source(
    without_volume: &str,
    name: &str,
    source: &str,
    existing: Option<&Group>,
) -> Result<String> {
    let mut text = volume_config::remove(without_volume, name, name, Some(source))?;
    if let Some(generation) = existing.and_then(|group| group.removed_data) {
        text = volume_config::confirm_removal(&text, name, &format!("{generation:x}"))?;
    }
    if existing.is_some() && existing != parse(&text)?.group(name) {
        refuse!(
            "group {name} already exists with other candidates or settings; list all its candidates in {PATH} without \
             applying the edit, and use `hotspare volume add --group {name}`"
        );
    }
    Ok(text)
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
    fn a_run_after_a_reversal_keeps_the_data_local_until_the_volume_is_added() {
        let base = include_str!("../../../../kdl-examples/three-node.kdl");
        let block =
            "group \"mail\" {\n    candidates \"alpha\" \"beta\"\n    unit \"mail.service\"\n}\n";
        let complete = with_group(base, "mail", block).unwrap();
        let first = restrict_to_source(&complete, "mail", "alpha", None).unwrap();
        let reversed = volume_config::confirm_removal(&first, "mail", "1f").unwrap();
        let before = parse(&reversed).unwrap();
        let existing = before.group("mail");
        assert_eq!(
            restrict_to_source(&complete, "mail", "alpha", existing).unwrap(),
            reversed
        );
        assert!(restrict_to_source(&complete, "mail", "beta", existing).is_err());

        let options = hotspare_ui::args::DataOptions {
            data: vec!["/srv/mail".into()],
            format: "ext4".into(),
            ..Default::default()
        };
        let draft = volume_config::add(&complete, "mail", "mail", &options).unwrap();
        let refusal = |text: &str| {
            hotspare_daemon::admission::local_data::check(
                &before,
                existing.unwrap(),
                &parse(text).unwrap(),
            )
        };
        assert!(refusal(&complete).is_some());
        assert_eq!(refusal(&draft), None);
    }
}
