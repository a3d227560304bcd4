//! `hotspare setup`: turn hosts that have a service into a cluster. All checks run before anything changes.

mod addresses;
mod cluster_name;
mod database;
mod findings;
mod group;
pub mod pair;
pub mod probes;
pub mod rollout;

use findings::Findings;
use hotspare_checks::host::SYSTEMD_MIN;
use hotspare_cluster::distribute::preflight_error;
use hotspare_cluster::migration::{Migration, interrupted_source};
use hotspare_cluster::network::{PortTest, source_address, ssh_address};
use hotspare_cluster::procedure::cluster::{Cluster, SshCluster};
use hotspare_cluster::quorum_disk::{DiskPlan, UNNAMED};
use hotspare_cluster::volume::ClusterVolume;
use hotspare_cluster::volume_config;
use hotspare_config::{Config, Group, PATH, PORT_DEFAULT, quoted};
use hotspare_core::timetable::Timetable;
use hotspare_daemon::active_config::is_equivalent;
use hotspare_daemon::{Exit, Failure, identity, print};
use hotspare_node::edit::{parse, set_keys};
use hotspare_remote::{Facts, NodeReply, NodeRequest, call, identify, login};
use hotspare_ui::args::{Confirmation, DataOptions, GroupOptions, PairOptions};
use hotspare_wire::Key;
use ipnetwork::IpNetwork;
use kdl::KdlDocument;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

/// The clock skew, in seconds, above which the nodes' logs are hard to correlate. Failover is not affected.
const CLOCK_SKEW_MAX: u64 = 5;

/// The name of the volume that `--data` creates.
const VOLUME: &str = "data";

/// The command-line options.
pub struct SetupOptions {
    pub nodes: Vec<String>,
    pub addresses: Vec<IpNetwork>,
    pub interface: Option<String>,
    pub attach: Option<String>,
    pub units: Vec<String>,
    pub database: Option<String>,
    pub strict: bool,
    pub witnesses: Vec<String>,
    pub name: Option<String>,
    pub outage_budget: Option<Duration>,
    pub group: GroupOptions,
    pub probes: Vec<probes::ProbeLine>,
    pub pair: PairOptions,
    pub data: DataOptions,
    /// The ssh destination that was given for each node.
    pub destinations: BTreeMap<String, String>,
}

impl SetupOptions {
    /// Adds the volume for `--data` to a configuration.
    fn with_volume(&self, text: String) -> Result<String, Failure> {
        if !self.data.data.is_empty() {
            volume_config::add(&text, self.group_name(), VOLUME, &self.data)
        } else {
            Ok(text)
        }
    }

    fn group_name(&self) -> &str {
        self.group.group.as_deref().unwrap_or("default")
    }

    /// Returns the groups of an existing configuration that the options describe.
    fn groups_in<'a>(&'a self, config: &'a Config) -> impl Iterator<Item = &'a Group> {
        config.groups.iter().filter(|it| {
            self.group
                .group
                .as_ref()
                .is_none_or(|name| *name == it.name)
        })
    }

    /// Returns the group's lines for `--outage-budget`, `--hostname`, `--addresses-first`, `--probe` and `--uplink`.
    fn setting_lines(&self) -> impl Iterator<Item = String> {
        let lines = [
            self.outage_budget
                .map(|budget| format!("outage-budget \"{}s\"", budget.as_millis() as f64 / 1e3)),
            self.group
                .hostname
                .as_ref()
                .map(|name| format!("hostname {}", quoted(name))),
            self.group
                .addresses_first
                .then(|| "address-order \"first\"".into()),
        ];
        let probes = self.probes.iter().map(|probe| probe.text.clone());
        lines
            .into_iter()
            .flatten()
            .chain(probes)
            .map(|line| format!("    {line}\n"))
    }

    /// Returns the lines that a new group with units gets, as far as all nodes can parse them.
    fn default_lines(&self, all: &FactsByNode) -> String {
        // The monitor would also report on the groups of a running cluster that does without it.
        let running = all
            .values()
            .filter(|facts| facts.runs)
            .filter_map(|facts| facts.text.as_deref());
        let mut groups = running
            .filter(|text| has_same_nodes(text, &self.nodes))
            .flat_map(parse)
            .flat_map(|config| config.groups);
        let is_monitored = groups.all(|group| group.enforces_footprint || group.units.is_empty());

        let hang = (!self.required_units().is_empty()).then_some(("on-hang", "failover"));
        let footprint =
            (is_monitored && !self.units.is_empty()).then_some(("footprint", "enforce"));
        let known = hang
            .into_iter()
            .chain(footprint)
            .filter(|(keyword, _)| all.values().all(|it| it.knows(keyword)));
        known
            .map(|(keyword, value)| format!("    {keyword} {}\n", quoted(value)))
            .collect()
    }

    /// Refuses an `--outage-budget` that an existing configuration would silently override.
    fn check_budget(&self, config: &Config) -> Result<(), Failure> {
        let Some(budget) = self.outage_budget else {
            return Ok(());
        };
        match self
            .groups_in(config)
            .find(|it| !it.is_lock() && it.outage_budget.as_millis() != budget.as_millis())
        {
            Some(group) => Err(preflight_error(&[format!(
                "group {} has a different outage budget in the existing {PATH}; omit --outage-budget, then set \
                 `outage-budget` in that file and run `hotspare push`",
                group.name
            )])),
            None => Ok(()),
        }
    }

    /// Refuses the units, addresses and settings that an existing configuration lacks, because that file is kept.
    fn check_members(&self, config: &Config) -> Result<(), Failure> {
        let groups = || self.groups_in(config);
        let units = self
            .units
            .iter()
            .filter(|unit| !groups().any(|group| group.units.contains(unit)));
        let is_new = |net: &&IpNetwork| {
            !groups()
                .flat_map(|group| &group.addresses)
                .any(|it| it.net == **net)
        };
        let mut missing: Vec<String> = units.cloned().collect();
        missing.extend(
            self.addresses
                .iter()
                .filter(is_new)
                .map(ToString::to_string),
        );
        let hostname = self
            .group
            .hostname
            .as_ref()
            .filter(|_| groups().all(|it| it.hostname != self.group.hostname));
        missing.extend(hostname.map(|name| format!("`hostname {}`", quoted(name))));
        if self.group.addresses_first && !groups().any(|group| group.addresses_first) {
            missing.push("`address-order \"first\"`".into());
        }
        let probes = self
            .probes
            .iter()
            .filter(|probe| !groups().any(|group| probe.is_in(group)));
        missing.extend(probes.map(|probe| format!("`{}`", probe.text)));
        if groups().next().is_none() {
            missing = vec![format!("the group {}", self.group_name())];
        }
        if missing.is_empty() {
            return Ok(());
        }
        let describe = |name| {
            format!(
                "the existing {PATH} lacks {name}; omit it, then add it there and run `hotspare push`"
            )
        };
        let hint =
            "To add a service to a running cluster, name a new group with --group.".to_owned();
        Err(preflight_error(
            &missing
                .iter()
                .map(describe)
                .chain([hint])
                .collect::<Vec<_>>(),
        ))
    }

    /// Returns the units that a candidate must have.
    fn required_units(&self) -> Vec<String> {
        self.database.iter().chain(&self.units).cloned().collect()
    }

    fn facts_request(&self) -> NodeRequest {
        let addresses = self
            .addresses
            .iter()
            .map(|net| net.ip().to_string())
            .collect();
        NodeRequest::Facts {
            units: self.required_units(),
            addresses,
            port: PORT_DEFAULT,
        }
    }

    fn is_candidate(&self, name: &String, facts: &Facts) -> bool {
        let has_units = self
            .required_units()
            .iter()
            .all(|unit| facts.installed.contains(unit));
        has_units && !self.witnesses.contains(name) && !facts.standalone
    }

    fn cluster(&self) -> &str {
        let of_unit = self
            .database
            .as_ref()
            .or(self.units.first())
            .and_then(|unit| unit.split(['.', '@']).next());
        self.name.as_deref().or(of_unit).unwrap_or("hotspare")
    }
}

/// Parses the value of `--outage-budget`.
pub fn parse_budget(text: &str) -> Result<Duration, Failure> {
    let budget = hotspare_config::parse_duration(text)
        .filter(|budget| Timetable::for_budget(*budget).is_some());
    let error =
        format!("invalid --outage-budget {text:?}\nUse a duration from 550ms to 66s, such as 5s.");
    budget.ok_or_else(|| Failure::new(Exit::Usage, error))
}

/// The facts about each host, by node name.
type FactsByNode = BTreeMap<String, Facts>;

/// The cluster layout derived from the options and the nodes' facts.
struct Plan {
    candidates: Vec<String>,
    /// For each shared network, the address of every node.
    links: Vec<BTreeMap<String, IpAddr>>,
    database: Option<database::DatabasePlan>,
}

pub fn setup(options: &mut SetupOptions, dry_run: bool, yes: bool) -> Result<Exit, Failure> {
    let cluster = SshCluster::new();
    let mut all = gather_facts(options)?;
    if pair::needs_choice(options, &all) {
        plan(options, &all)?; // No choice would solve these problems.
        pair::choose(options, &mut all, yes)?;
    }
    cluster_name::choose(options, &mut all)?;
    let options = &*options;
    options
        .nodes
        .iter()
        .filter(|_| !dry_run)
        .try_for_each(|name| cluster.open(name))?;
    let mut plan = plan(options, &all)?;
    if let Some(text) = group::cluster_to_extend(options, &all) {
        pair::check_existing(&options.pair, &parse(text)?)?;
        return group::add(
            &cluster,
            options,
            plan,
            &all,
            text,
            Confirmation { dry_run, yes },
        );
    }
    // An earlier run may have configured some or all of these nodes.
    let mut existing: Vec<String> = all
        .values()
        .filter_map(|facts| facts.text.clone())
        .filter(|text| has_same_nodes(text, &options.nodes))
        .collect();
    existing.dedup_by(|one, other| is_equivalent(one, other));
    if existing.len() > 1 {
        let why = "the nodes have different configurations; run `hotspare push` on the node that has the right one";
        return Err(preflight_error(&[why.into()]));
    }
    let existing = existing
        .pop()
        .map(|text| resume(&cluster, options, &all, text))
        .transpose()?;
    plan.database = database::plan(options, &mut plan.candidates, existing.as_deref())?;
    let draft = existing.clone().unwrap_or_else(|| {
        render_config(
            options,
            &plan,
            &all,
            UNNAMED,
            &|_| identity::format_key(&Key::generate()).1, /* a placeholder for validation */
        )
    });
    let draft = options.with_volume(draft)?;
    let config = check(&draft, &all)?;
    options.check_budget(&config)?;
    if existing.is_some() {
        options.check_members(&config)?;
        pair::check_existing(&options.pair, &config)?;
    }
    let disk = pair::plan_disk(options, &draft, existing.is_some())?;
    let ports = PortTest::run(&config, &options.nodes);
    if !ports.problems().is_empty() {
        return Err(preflight_error(&ports.problems()));
    }
    let migration = (!options.data.data.is_empty())
        .then(|| plan_migration(&cluster, &options.data, &draft, &plan.candidates[0], &all));
    let migration = migration.transpose()?;
    let groups = options.groups_in(&config).filter(|group| !group.is_lock());
    let findings: Vec<_> = groups
        .map(|group| Findings::gather(&draft, group, &all, migration.as_ref()))
        .collect();
    let summary = render_plan(options, &plan, &all, existing.is_some())
        + &pair::summary(&options.pair, disk.as_ref())
        + &ports.plan()
        + migration
            .as_ref()
            .map_or("", |migration| &migration.summary)
        + &findings.iter().map(Findings::summary).collect::<String>();
    if !(Confirmation { dry_run, yes }).approve(&summary)? {
        return Ok(Exit::Done);
    }
    // Repeating the command on a running cluster must not hide what has happened since.
    if !all[&plan.candidates[0]].runs {
        findings.iter().try_for_each(Findings::accept)?;
    }
    let disk_name = disk.as_ref().map(DiskPlan::prepare).transpose()?;
    ports.open(&config, &draft)?;
    let mut keys = BTreeMap::new();
    for name in &options.nodes {
        let NodeReply::Text { text } = cluster.call(name, &NodeRequest::Key)? else {
            continue;
        };
        keys.insert(name.clone(), text);
    }
    let text = match existing {
        // A node may have been reinstalled. This is how a cluster is rebuilt from a copy of its configuration.
        Some(existing) => {
            let mut document = KdlDocument::parse_v2(&existing)
                .map_err(Exit::Config.context(format!("cannot read {PATH}")))?;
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
    let text = options.with_volume(text)?;
    let closed = options
        .nodes
        .iter()
        .filter(|name| ports.has_skipped(name))
        .cloned()
        .collect();
    let database = options.database.clone();
    let rollout = rollout::Rollout {
        text,
        facts: all,
        candidates: plan.candidates,
        closed,
        database,
        migration,
    };
    rollout.plan().carry_out(&cluster)?;
    options
        .groups_in(&config)
        .filter(|group| !group.is_lock())
        .take(1)
        .for_each(offer_checks);
    Ok(Exit::Done)
}

/// Names the optional steps that show whether a standby can run the service.
fn offer_checks(group: &Group) {
    if !group.enforces_footprint && !group.units.is_empty() {
        say!("To monitor the service's files, add `footprint \"enforce\"` to the group.");
    }
    say!(
        "To try the service on each standby and switch back, run: hotspare rehearse {}",
        group.name
    );
}

/// Reconciles the options with a configuration that an interrupted `--data` run may have left on the other nodes.
fn resume(
    cluster: &dyn Cluster,
    options: &SetupOptions,
    all: &FactsByNode,
    text: String,
) -> Result<String, Failure> {
    if all.values().any(|facts| !facts.knows_no_primary) || parse(&text)?.volume(VOLUME).is_none() {
        return Ok(text);
    }
    let volume = ClusterVolume::read(cluster, &text, VOLUME)?;
    match interrupted_source(&volume) {
        Some(source) if options.data.data.is_empty() => Err(preflight_error(&[format!(
            "an interrupted run was copying the data of {source}; repeat it with --data"
        )])),
        // Nothing is committed, so the new options replace the old ones.
        Some(source)
            if !volume.states[&source].configured && options.with_volume(text.clone()).is_err() =>
        {
            volume_config::remove(&text, &volume.group.name, VOLUME, None)
        }
        _ => Ok(text),
    }
}

/// Plans the migration of `--data` from the `preferred` candidate, or from the source of an interrupted run.
pub fn plan_migration(
    cluster: &dyn Cluster,
    options: &DataOptions,
    draft: &str,
    preferred: &str,
    all: &FactsByNode,
) -> Result<Migration, Failure> {
    let volume = ClusterVolume::read(cluster, draft, VOLUME)?;
    let states = &volume.states;
    let is_new = all.values().all(|facts| facts.knows_no_primary);
    let configured = || {
        states
            .iter()
            .find(|(_, state)| state.configured && !is_new)
            .map(|(node, _)| node.clone())
    };
    let source = interrupted_source(&volume)
        .or_else(|| volume.primary().ok())
        .or_else(configured);
    let source = source.unwrap_or_else(|| preferred.into());
    if !states.contains_key(&source) {
        return Err(preflight_error(&[format!(
            "{source} has the data, but is not a candidate in the existing {PATH}"
        )]));
    }
    // An interrupted run may have started the other nodes.
    let is_interrupted = is_new && !all[&source].runs;
    if !states[&source].configured && !is_interrupted && all.values().any(|facts| facts.runs) {
        let data = volume_config::data_arguments(&volume.volume);
        let command = format!(
            "hotspare volume add {VOLUME} --group {}{data}",
            volume.group.name
        );
        return Err(preflight_error(&[format!(
            "the cluster already exists; run: {command}"
        )]));
    }
    if source != preferred && !states[&source].configured {
        return Err(preflight_error(&[format!(
            "an interrupted run was copying the data of {source}. To resume it, start the service there and list that node first.\n  \
             To start over, add --overwrite after running on {source}: rm /var/lib/hotspare-volumes/{VOLUME}.migration\n  \
             Also stop hotspare on the other nodes, and remove {PATH} and its `last-good` copies there."
        )]));
    }
    if !states[&source].configured {
        ensure_source_runs_all(&source, all)?;
    }
    Migration::check(cluster, volume, &source, options)
}

/// Refuses to take the data from a node on which a part of the service is stopped while it runs elsewhere.
fn ensure_source_runs_all(source: &str, all: &FactsByNode) -> Result<(), Failure> {
    for (name, facts) in all {
        if let Some(unit) = facts
            .active
            .iter()
            .find(|unit| !all[source].active.contains(unit))
        {
            return Err(preflight_error(&[format!(
                "the data would come from {source}, but {unit} runs only elsewhere, on {name}; list the node with the \
                 data first, and stop the unit on the others"
            )]));
        }
    }
    Ok(())
}

/// Gathers the facts of every node, and replaces the ssh destinations in `options` with node names.
fn gather_facts(options: &mut SetupOptions) -> Result<FactsByNode, Failure> {
    let request = options.facts_request();
    let (mut all, mut problems) = (FactsByNode::new(), Vec::new());
    for destination in &mut options.nodes {
        eprintln!("hotspare: checking {destination}");
        match identify(destination, &request) {
            Ok((name, _)) if all.contains_key(&name) => problems.push(format!(
                "{destination}: another node also has the host name {name}; set a unique one with hostnamectl"
            )),
            Ok((name, facts)) => {
                options.witnesses.iter_mut().filter(|it| *it == destination).for_each(|it| it.clone_from(&name));
                all.insert(name.clone(), facts);
                options.destinations.insert(name.clone(), std::mem::replace(destination, name));
            }
            Err(error) if error.unreachable => {
                problems.push(format!("{destination}: {} (to work without ssh, add --by-hand)", error.reason));
            }
            Err(error) => problems.push(format!("{destination}: {}", error.reason)),
        }
    }
    if problems.is_empty() {
        Ok(all)
    } else {
        Err(preflight_error(&problems))
    }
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

/// Chooses the candidates and links, or reports every problem found.
fn plan(options: &SetupOptions, all: &FactsByNode) -> Result<Plan, Failure> {
    let mut problems = Vec::new();
    let required = options.required_units();
    let mut candidates = options.nodes.clone();
    candidates.retain(|name| options.is_candidate(name, &all[name]));
    // Prefer a node that already runs the service.
    candidates.sort_by_key(|name| {
        !options
            .units
            .iter()
            .any(|unit| all[name].active.contains(unit))
    });
    if candidates.len() < 2 {
        let there = if candidates.is_empty() {
            "no node".into()
        } else {
            format!("{} only", candidates[0])
        };
        problems.push(format!(
            "{} is installed on {there}; install it on at least two nodes",
            required.join(" and ")
        ));
    }
    if let Some(name) = options
        .witnesses
        .iter()
        .find(|name| !options.nodes.contains(name))
    {
        problems.push(format!(
            "the witness {name} must also be in the list of nodes"
        ));
    }
    let clocks: Vec<u64> = all.values().map(|facts| facts.clock).collect();
    if clocks
        .iter()
        .max()
        .zip(clocks.iter().min())
        .is_some_and(|(most, least)| most - least > CLOCK_SKEW_MAX + options.nodes.len() as u64)
    {
        eprintln!(
            "hotspare: warning: the nodes' clocks differ. Failover is not affected, but log timestamps will not \
             line up. Enable NTP with `timedatectl set-ntp true`."
        );
    }
    for (name, facts) in all {
        if facts.version != env!("CARGO_PKG_VERSION") {
            problems.push(format!(
                "{name} has hotspare {}, but this host has {}",
                facts.version,
                env!("CARGO_PKG_VERSION")
            ));
        }
        if facts.systemd < SYSTEMD_MIN && !facts.standalone {
            problems.push(format!(
                "{name} has systemd {}, but {SYSTEMD_MIN} or later is required",
                facts.systemd
            ));
        }
        if let Some(port) = facts.busy.first() {
            problems.push(format!(
                "{name}: UDP port {port} is in use (see `ss -lunp`)"
            ));
        }
        if facts.runs
            && facts
                .text
                .as_ref()
                .is_some_and(|text| !has_same_nodes(text, &options.nodes))
        {
            problems.push(format!(
                "{name} belongs to a cluster with other nodes; to let it vote in this one too, add --witness {name}. \
                 To change its cluster, use `hotspare push` there."
            ));
        }
        if let Some(ip) = facts
            .taken
            .first()
            .filter(|_| !all.values().any(|facts| facts.runs))
        {
            problems.push(format!(
                "{ip} is already in use (seen from {name}); release it or choose another address"
            ));
        }
        if candidates.contains(name) {
            problems.extend(addresses::problems(options, name, facts));
        }
    }
    let mut links = shared_networks(&options.nodes, all);
    if links.is_empty() {
        links.extend(routed_network(&options.nodes, &candidates, all));
    }
    if links.is_empty() {
        problems.push("cannot find an address of every node; write the configuration manually (see --by-hand)".into());
    }
    problems.dedup();
    if problems.is_empty() {
        Ok(Plan {
            candidates,
            links,
            database: None,
        })
    } else {
        Err(preflight_error(&problems))
    }
}

/// Finds the networks in which every node has its own address, at most one per interface.
fn shared_networks(nodes: &[String], all: &FactsByNode) -> Vec<BTreeMap<String, IpAddr>> {
    let (mut found, mut interfaces) = (Vec::new(), Vec::new());
    for (interface, net) in all[&nodes[0]].networks() {
        let mut members = BTreeMap::from([(nodes[0].clone(), net.ip())]);
        for name in &nodes[1..] {
            let own = |(_, other): &(&str, IpNetwork)| {
                other.network() == net.network()
                    && other.prefix() == net.prefix()
                    && !members.values().any(|ip| *ip == other.ip())
            };
            let Some((_, other)) = all[name].networks().into_iter().find(own) else {
                break;
            };
            members.insert(name.clone(), other.ip());
        }
        if members.len() == nodes.len() && !interfaces.contains(&interface) {
            interfaces.push(interface);
            found.push(members);
        }
    }
    found
}

/// Chooses one address for each node when they share no subnet: in the candidates' subnet, or the one that ssh used.
fn routed_network(
    nodes: &[String],
    candidates: &[String],
    all: &FactsByNode,
) -> Option<BTreeMap<String, IpAddr>> {
    let peer = nodes.iter().find_map(|name| ssh_address(name));
    let mut shared = if candidates.len() > 1 {
        shared_networks(candidates, all)
    } else {
        Vec::new()
    };
    shared.truncate(1);
    let address = |name: &String| {
        let routed = || {
            if login::is_local(name) {
                source_address(peer?)
            } else {
                ssh_address(name)
            }
        };
        Some((
            name.clone(),
            shared
                .first()
                .and_then(|network| network.get(name).copied())
                .or_else(routed)?,
        ))
    };
    nodes.iter().map(address).collect()
}

fn render_config(
    options: &SetupOptions,
    plan: &Plan,
    all: &FactsByNode,
    disk: &str,
    key: &dyn Fn(&str) -> String,
) -> String {
    let mut text = format!("cluster {}\n", quoted(options.cluster()));
    for node in &options.nodes {
        let links: String = plan
            .links
            .iter()
            .map(|network| format!("link \"{}\"; ", network[node]))
            .collect();
        let destination = options
            .destinations
            .get(node)
            .filter(|destination| *destination != node);
        let ssh = destination
            .map(|destination| format!(" ssh={}", quoted(destination)))
            .unwrap_or_default();
        text.push_str(&format!(
            "node {} key=\"{}\"{ssh} {{ {links}}}\n",
            quoted(node),
            key(node)
        ));
    }
    // An even number of voters tolerates no more failures than one fewer.
    if options.nodes.len().is_multiple_of(2) && options.nodes.len() > 2 {
        let last = plan.candidates.last();
        let voters: Vec<String> = options
            .nodes
            .iter()
            .filter(|name| Some(*name) != last)
            .map(|name| quoted(name))
            .collect();
        text.push_str(&format!("voters {}\n", voters.join(" ")));
    }
    text + &pair::render(&options.pair, &options.nodes, disk) + &render_group(options, plan, all)
}

fn render_group(options: &SetupOptions, plan: &Plan, all: &FactsByNode) -> String {
    let candidates: Vec<String> = plan.candidates.iter().map(|name| quoted(name)).collect();
    let name = quoted(options.group_name());
    let mut text = format!(
        "group {name} {{\n    candidates {}    // in order of preference\n",
        candidates.join(" ")
    );
    text.extend(options.setting_lines());
    text.push_str(&options.default_lines(all));
    text.extend(plan.database.iter().map(|database| database.line.as_str()));
    options
        .units
        .iter()
        .for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    text + &addresses::render(options, &plan.candidates, all) + "}\n"
}

/// Validates the configuration on every node.
fn check(text: &str, all: &FactsByNode) -> Result<Config, Failure> {
    let config = Config::parse(PATH, text).map_err(|problems| {
        Failure::new(
            Exit::Config,
            format!("no changes were made: {}", problems.render(false)),
        )
    })?;
    let mut problems = Vec::new();
    for name in all.keys() {
        match call(name, &NodeRequest::Check { text: text.into() }) {
            Ok(NodeReply::Problems { lines }) => {
                problems.extend(lines.into_iter().map(|line| format!("{name}: {line}")))
            }
            Ok(_) => {}
            Err(error) => problems.push(format!("{name}: {}", error.reason)),
        }
    }
    if problems.is_empty() {
        Ok(config)
    } else {
        Err(preflight_error(&problems))
    }
}

/// Describes the plan for the confirmation prompt.
fn render_plan(options: &SetupOptions, plan: &Plan, all: &FactsByNode, existing: bool) -> String {
    let mut text = String::new();
    let witnesses: Vec<&str> = options
        .nodes
        .iter()
        .filter(|name| !plan.candidates.contains(name))
        .map(String::as_str)
        .collect();
    text.push_str(&format!(
        "Candidates: {} ({} is preferred)",
        plan.candidates.join(" and "),
        plan.candidates[0]
    ));
    text.push_str(&if witnesses.is_empty() {
        ".\n".into()
    } else {
        format!(". Witness: {}.\n", witnesses.join(", "))
    });
    text.extend(
        plan.database
            .iter()
            .map(|database| database.summary.as_str()),
    );
    for unit in &options.units {
        let runs = |name: &&str| all[*name].active.contains(unit);
        let first = plan.candidates[0].as_str();
        let others: Vec<&str> = plan.candidates[1..]
            .iter()
            .map(String::as_str)
            .filter(runs)
            .collect();
        let stop = if others.is_empty() {
            String::new()
        } else {
            format!("stop on {} and ", others.join(" and "))
        };
        let start = if runs(&first) {
            "restart once"
        } else {
            "start"
        };
        text.push_str(&format!("{unit} will {stop}{start} on {first}.\n"));
    }
    text.extend(
        options
            .probes
            .iter()
            .map(|probe| format!("Check: {}\n", probe.text)),
    );
    text.push_str(&addresses::summary(options, &plan.candidates, all));
    if existing {
        text.push_str(&format!("{PATH} already exists and will be kept.\n"));
    } else if let Some((node, _)) = all.iter().find(|(_, it)| !it.knows("on-hang")) {
        text.push_str(&format!(
            "warning: {node} has an older release, so `on-hang` and `footprint` will not be set.\n"
        ));
    }
    text
}

/// Prints instructions for nodes that cannot be reached with ssh.
pub fn print_manual_steps(options: &SetupOptions) -> Exit {
    let nodes = options.nodes.join(", ");
    let mut text = format!(
        "Run on each of {nodes}:\n\n  hotspare keygen\n\nSave this as {PATH} on every node, with the printed \
             keys filled in:\n\n"
    );
    text.push_str(&format!("cluster {}\n", quoted(options.cluster())));
    for (n, node) in options.nodes.iter().enumerate() {
        text.push_str(&format!(
            "node {} key=\"KEY OF {node}\" {{ link \"ADDRESS {}\"; }}\n",
            quoted(node),
            n + 1
        ));
    }
    text.push_str(&pair::render(&options.pair, &options.nodes, UNNAMED));
    let candidates: Vec<String> = options
        .nodes
        .iter()
        .filter(|name| !options.witnesses.contains(name))
        .map(|name| quoted(name))
        .collect();
    text.push_str(&format!(
        "group {} {{\n    candidates {}    // the nodes that have the service\n",
        quoted(options.group_name()),
        candidates.join(" ")
    ));
    options
        .units
        .iter()
        .for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    text.extend(options.setting_lines());
    text.push_str(&options.default_lines(&FactsByNode::new()));
    let interface = options.interface.as_deref().unwrap_or("eth0");
    text.extend(
        options
            .addresses
            .iter()
            .map(|net| addresses::default_line(options, net, interface)),
    );
    text.push_str(&format!(
        "}}\n\nOpen UDP ports {PORT_DEFAULT} to {} between the nodes. Then run on each node:\n\n  hotspare \
             check && systemctl daemon-reload && systemctl enable --now hotspare.target\n\nCheck the result with \
             `hotspare status`.\n",
        PORT_DEFAULT + 2
    ));
    print(text);
    Exit::Done
}
