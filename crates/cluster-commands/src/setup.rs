//! `hotspare setup`: turn hosts that have a service into a cluster. All checks run before anything changes.

mod addresses;
mod adopt;
mod cluster_name;
mod copy;
pub(crate) mod data;
mod database;
mod findings;
mod group;
mod keepalived;
mod layout;
mod leftovers;
mod options;
mod pair;
mod probes;
mod proposal;
mod render;
pub(crate) mod rollout;

use data::{plan_migration, resume};
use findings::Findings;
use hotspare_config::{Config, Group, PATH};
use hotspare_daemon::active_config::is_equivalent;
use hotspare_daemon::identity;
use hotspare_daemon::{say, say_error};
use hotspare_local_node::edit::{parse, set_keys};
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, Hosts, Node, Ssh, identify};
use hotspare_rollout::distribute::problems_on;
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::lines::parse_document;
use hotspare_rollout::network::PortTest;
use hotspare_rollout::procedure::{Cluster, SshCluster};
use hotspare_rollout::quorum_disk::{DiskPlan, UNNAMED};
use hotspare_rollout::refuse;
use hotspare_rollout::volume_config::find_stable_names;
use hotspare_ui::args::{Confirmation, Setup};
use hotspare_wire::Key;
use layout::{Layout, plan};
use options::SetupOptions;
use render::{print_manual_steps, render_config, render_plan};
use std::collections::BTreeMap;

/// The name of the volume that `--data` creates.
const VOLUME: &str = "data";

/// The facts about each host, by node name.
type FactsByNode = BTreeMap<String, Facts>;

pub fn run(mut args: Setup) -> Result<Exit> {
    if args.nodes.is_empty() {
        group::complete_addition(&mut args)?;
    }
    ensure!(
        args.adopt
            || args.database.is_some()
            || !args.units.is_empty()
            || !args.addresses.is_empty(),
        Usage,
        "--data needs the service that uses the directory; add --unit"
    );
    let Setup { dry_run, yes, .. } = args;
    let options = &mut SetupOptions::new(args)?;
    pair::check_count(&options.args.pair, &options.args.nodes)?;
    if options.args.by_hand {
        return Ok(print_manual_steps(options));
    }

    let cluster = SshCluster::default();
    if !options.args.verbose {
        hotspare_ui::detail::hide();
    }
    let mut all = gather_facts(options)?;
    options.follow_existing_group(&all);
    copy::resolve_source(options)?;
    if proposal::offer(options, &all)? {
        for (name, facts) in &mut all {
            *facts = Node::ssh(name).facts(&options.facts_request())?;
        }
    }
    copy::add_local_units(options, &mut all)?;
    if options.args.adopt {
        let adoption = adopt::Adoption::check(&cluster, options, &mut all)?;
        options.preparation.scripts = adoption.scripts.keys().cloned().collect();
        options.adoption = Some(adoption);
    }
    if pair::needs_choice(options, &all) {
        plan(options, &all)?; // No choice would solve these problems.
        pair::choose(options, &mut all, yes)?;
    }
    let pair = &mut options.args.pair;
    let mut scripts = options.preparation.scripts.iter();
    pair.allow_split |= pair.address_failover && scripts.any(|it| it.ends_with(".service"));
    cluster_name::choose(options, &mut all)?;
    find_stable_names(&cluster, &options.args.nodes, &mut options.args.data);

    options
        .args
        .nodes
        .iter()
        .filter(|_| !dry_run)
        .try_for_each(|name| cluster.open(name))?;
    let plan = plan(options, &all)?;
    let confirmation = Confirmation { dry_run, yes };
    if let Some(text) = group::cluster_to_extend(options, &all) {
        pair::check_existing(&options.args.pair, &parse(text)?)?;
        return group::add(&cluster, options, plan, &all, text, confirmation);
    }
    create(&cluster, options, plan, all, confirmation)
}

/// Creates the cluster, or resumes an interrupted run.
fn create(
    cluster: &dyn Cluster,
    options: &mut SetupOptions,
    mut plan: Layout,
    all: FactsByNode,
    confirmation: Confirmation,
) -> Result<Exit> {
    let args = &options.args;
    // An earlier run may have configured some or all of these nodes.
    let mut existing: Vec<String> = all
        .values()
        .filter_map(|facts| facts.text.clone())
        .filter(|text| has_same_nodes(text, &args.nodes))
        .collect();
    existing.dedup_by(|one, other| is_equivalent(one, other));
    if existing.len() > 1 {
        refuse!(
            "the nodes have different configurations; run `hotspare push` on the node that has the right one"
        );
    }
    let existing = existing
        .pop()
        .map(|text| resume(cluster, options, &all, text))
        .transpose()?;

    plan.database = database::plan(options, &mut plan.candidates, existing.as_deref())?;
    let draft = existing.clone().unwrap_or_else(|| {
        // The keys are placeholders for validation.
        render_config(options, &plan, &all, UNNAMED, &|_| {
            identity::format_key(&Key::generate()).1
        })
    });
    if existing.is_some() {
        options.check_members(&parse(&draft)?)?;
    }
    let draft = options.with_volume(draft)?;
    if parse(&draft).is_ok() {
        copy::plan(options, &draft)?;
    }
    let SetupOptions {
        args, preparation, ..
    } = &*options;
    let draft = preparation.with_paths(draft)?;
    let is_repeat = existing.as_ref() == Some(&draft) && is_complete(args, &all, &draft);
    let config = match is_repeat {
        true => parse(&draft)?,
        false => check(&draft, &all, preparation)?,
    };
    options.check_budget(&config)?;
    if existing.is_some() {
        pair::check_existing(&args.pair, &config)?;
    }

    if let Some(adoption) = &options.adoption {
        adoption.check_disks(cluster, &draft)?;
    }
    let disk = pair::plan_disk(options, &draft, existing.is_some())?;
    let ports = PortTest::run(&Ssh, &config, &args.nodes);
    ensure_no_problems(&ports.problems())?;
    if is_repeat && ports.plan().is_empty() {
        confirmation.proceeds(false, "change the cluster, which exists already");
        return Ok(Exit::Done);
    }
    let migration = (!args.data.data.is_empty() && !args.adopt)
        .then(|| plan_migration(cluster, &args.data, &draft, &plan.candidates[0], &all))
        .transpose();
    let migration = preparation.check_with(migration)?;

    let groups = options.groups_in(&config).filter(|group| !group.is_lock());
    let findings: Vec<_> = groups
        .map(|group| Findings::gather(&draft, group, &all, migration.as_ref(), options))
        .collect::<Result<_>>()?;
    let unreplicated = findings.iter().flat_map(Findings::unreplicated);
    options.leftovers.ensure_none(args, unreplicated)?;
    let mut warnings = Vec::from_iter(findings.iter().map(Findings::summary));
    warnings.dedup();
    let summary = render_plan(options, &plan, &all, existing.is_some())
        + &pair::summary(&args.pair, disk.as_ref())
        + &ports.plan()
        + options.adoption.as_ref().map_or("", |it| &it.summary)
        + &preparation.summary()
        + migration
            .as_ref()
            .map_or("", |migration| &migration.summary)
        + &warnings.concat();
    if !confirmation.approve(&summary)? {
        return Ok(Exit::Done);
    }

    hotspare_rollout::begin_changes();
    preparation.run()?;
    // Repeating the command on a running cluster must not hide what has happened since.
    if !all[&plan.candidates[0]].runs {
        findings.iter().try_for_each(Findings::accept)?;
    }
    let disk_name = disk.as_ref().map(DiskPlan::prepare).transpose()?;
    ports.open(&Ssh, &config, &draft)?;

    let mut keys = BTreeMap::new();
    for name in &args.nodes {
        keys.insert(name.clone(), cluster.node(name).key()?);
    }
    let text = match existing {
        // A node may have been reinstalled. This is how a cluster is rebuilt from a copy of its configuration.
        Some(existing) => {
            let mut document = parse_document(&existing)?;
            set_keys(&mut document, &keys);
            document.to_string()
        }
        None => render_config(
            options,
            &plan,
            &all,
            disk_name.as_deref().unwrap_or(UNNAMED),
            &|name| keys[name].clone(),
        ),
    };
    let text = preparation.with_paths(options.with_volume(text)?)?;

    let closed = args
        .nodes
        .iter()
        .filter(|name| ports.has_skipped(name))
        .cloned()
        .collect();
    let database = args.database.clone();
    let rollout = rollout::Deployment {
        text,
        facts: all,
        candidates: plan.candidates,
        closed,
        database,
        migration,
        adoption: options.adoption.clone(),
    };
    rollout.plan().carry_out(cluster)?;
    options
        .groups_in(&config)
        .filter(|group| !group.is_lock())
        .take(1)
        .for_each(offer_checks);
    Ok(Exit::Done)
}

/// Returns whether an earlier run has finished, and every node still runs its configuration `text`.
fn is_complete(args: &Setup, all: &FactsByNode, text: &str) -> bool {
    let runs_text = |facts: &Facts| {
        let has_text = facts
            .text
            .as_ref()
            .is_some_and(|it| is_equivalent(it, text));
        let has_key = facts.key.as_ref().is_some_and(|it| text.contains(it));
        facts.runs && !facts.knows_no_primary && has_text && has_key
    };
    args.copy_from.is_none()
        && !args.adopt
        && !Ssh.has_note(rollout::SUBJECT)
        && all.values().all(runs_text)
}

/// Checks whether the standbys can start the service, and names the optional steps that show more.
fn offer_checks(group: &Group) {
    crate::file_copy::check_start(group, &group.candidates[1..]);
    say!(
        "To try the service on each standby and switch back, run: hotspare rehearse {}",
        group.name
    );
}

/// Gathers the facts of every node, and replaces the ssh destinations in `options` with node names.
fn gather_facts(options: &mut SetupOptions) -> Result<FactsByNode> {
    let request = options.facts_request();
    let mut all = FactsByNode::new();
    let mut problems = Vec::new();
    for destination in &mut options.args.nodes {
        if hotspare_ui::detail::is_shown() {
            say_error!("hotspare: checking {destination}");
        }
        match identify(destination, &request) {
            Ok((name, _)) if all.contains_key(&name) => problems.push(format!(
                "{destination}: another node also has the host name {name}; set a unique one \
                 with hostnamectl"
            )),
            Ok((name, facts)) => {
                options
                    .args
                    .witnesses
                    .iter_mut()
                    .filter(|it| *it == destination)
                    .for_each(|it| it.clone_from(&name));
                all.insert(name.clone(), facts);
                options
                    .destinations
                    .insert(name.clone(), std::mem::replace(destination, name));
            }
            Err(error) if error.unreachable => {
                problems.push(format!(
                    "{destination}: {} (to work without ssh, add --by-hand)",
                    error.reason
                ));
            }
            Err(error) => problems.push(format!("{destination}: {}", error.reason)),
        }
    }
    ensure_no_problems(&problems)?;
    Ok(all)
}

fn has_same_nodes(text: &str, nodes: &[String]) -> bool {
    let mut options: Vec<&String> = nodes.iter().collect();
    options.sort();
    Config::parse(PATH, text).is_ok_and(|config| {
        let mut names: Vec<&String> = config.nodes.iter().map(|node| &node.name).collect();
        names.sort();
        names == options
    })
}

/// Validates the configuration on every node.
fn check(text: &str, all: &FactsByNode, preparation: &copy::Preparation) -> Result<Config> {
    let config = Config::parse(PATH, text)
        .map_err(|problems| failure!(Config, "no changes were made: {}", problems.render(false)))?;
    let mut problems = Vec::new();
    let most_local = all
        .values()
        .map(|it| it.local_units.len())
        .max()
        .unwrap_or(0);
    for name in all.keys() {
        problems.extend(
            problems_on(&Ssh, name, text)
                .iter()
                .filter(|it| !preparation.names_script(it))
                .filter(|it| {
                    let is_prepared = all[name].local_units.len() == most_local
                        && !preparation.creates_accounts(name);
                    is_prepared || !preparation.may_solve(it)
                })
                .map(|it| format!("{name}: {}", it.text)),
        );
    }
    ensure_no_problems(&problems)?;
    Ok(config)
}
