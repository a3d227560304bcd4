//! `hotspare voters`: show the voters, or change them while the cluster runs.
//!
//! The command edits the list, pushes it, and waits while the nodes take the stages. It keeps no state, so running it
//! again on any node resumes an interrupted change.

use hotspare_config::{Config, PATH};
use hotspare_core::voter_change::ChangeStage;
use hotspare_daemon::admission::voters::{node_obstacle, progress};
use hotspare_daemon::{identity, shell_quote, voter_records};
use hotspare_daemon::{say, say_error};
use hotspare_local_node::active;
use hotspare_local_node::edit::{insert_node_line, parse, set_node_property};
use hotspare_local_node::revisions::ConfigState;
use hotspare_os::prelude::*;
use hotspare_remote::{Hosts, NodeRequest, witness_facts};
use hotspare_rollout::distribute::{Rollout, RolloutOptions};
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::lines::{Line, parse_document};
use hotspare_rollout::network::{find_links, ssh_address};
use hotspare_rollout::quorum_disk::{DiskPlan, UNNAMED};
use hotspare_rollout::voters::next_list;
use hotspare_ui::args::Confirmation;
use hotspare_ui::outcome;
use hotspare_ui::prompt::explain_undo;
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long the voters may take for one stage. Joining and sealing each take up to 66 s.
const STAGE_TIMEOUT: Duration = Duration::from_secs(180);
/// How long a voter may take to follow the others into a stage. A standalone or shared witness never does.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(10);
const RESUME: &str =
    "The cluster keeps running. To continue, fix the cause and repeat this command.";

/// Prints the voters. During a change, it exits with status 75 until this node is ready for the next stage.
pub fn show() -> Result<Exit> {
    let config =
        parse(&active::text()).or_else(|_| hotspare_local_node::node::load(PATH.as_ref()))?;
    outcome::set("voters", &config.voters);
    outcome::set("generation", config.voters_generation);
    outcome::set(
        "stage",
        config.unfinished_voter_change().map(|it| it.stage.as_str()),
    );
    if config.unfinished_voter_change().is_none() {
        say!(
            "voters: {} (generation {})",
            config.voters.join(", "),
            config.voters_generation
        );
        return Ok(Exit::Done);
    }
    let lines = &config.voter_lines;
    let new = &lines.voters;
    say!(
        "voters: changing from {} to {} (stage {})",
        lines.previous.join(", "),
        new.join(", "),
        lines.stage.as_str()
    );

    let me = &identity::this_node(&config, None)?.name;
    let waiting = node_obstacle(&config, active::voter_status().as_ref());
    let waiting = waiting.filter(|_| new.contains(me));
    match &waiting {
        Some(why) => say!("{me} is not ready for the next stage: {why}"),
        None => say!("{me} is ready for the next stage"),
    }
    if active::takes_stages(&config) {
        say!("The change continues by itself when all new voters have the edit and are ready.");
    } else if !active::is_generated() {
        say!(
            "To finish the change, run: hotspare voters {}",
            new.join(" ")
        );
    }
    Ok(if waiting.is_some() {
        Exit::TempFail
    } else {
        Exit::Done
    })
}

/// A machine that joins the cluster as a witness.
struct NewWitness {
    destination: String,
    links: Vec<IpAddr>,
}

/// The voters that the operator asked for.
struct Target {
    voters: Vec<String>,
    witnesses: BTreeMap<String, NewWitness>,
    /// The quorum disk that was named by its device.
    disk: Option<DiskPlan>,
}

/// The most advanced configuration in the cluster, with its nodes locked.
struct LockedVoters {
    text: String,
    config: Config,
    rollout: Rollout,
}

/// Makes the machines at `destinations` the voters.
pub fn change(
    hosts: &'static dyn Hosts,
    destinations: &[String],
    confirmation: Confirmation,
) -> Result<Exit> {
    let config = hosts.load()?;
    // Naming the voters in use cancels a change that has only been prepared.
    let cancels = config
        .unfinished_voter_change()
        .is_some_and(|change| change.stage == ChangeStage::Prepare)
        && destinations.len() == config.voters.len()
        && destinations.iter().all(|name| config.voters.contains(name));
    if !cancels && (destinations.len() < 3 || destinations.len().is_multiple_of(2)) {
        fail!(
            Usage,
            "the voters must be an odd number of nodes, at least three",
            help = "Name all of them, including those that \
                    already vote."
        );
    }

    let mut cluster = LockedVoters::lock(hosts, hosts.active_text())?;
    let mut target = Target::resolve(&cluster, destinations)?;
    cluster.preflight(&target)?;
    let left_behind = cluster.left_behind();
    if target.is_reached(&cluster.config) && cluster.is_uniform() && left_behind.is_empty() {
        outcome::note_change(false);
        say!("the voters already are {}", target.voters.join(", "));
        return Ok(Exit::Done);
    }
    if target.disk.is_some() {
        cluster.edit(&target)?; // A disk is not formatted for an invalid configuration.
    }
    if !confirmation.approve(&cluster.describe_plan(&target))? {
        return Ok(Exit::Done);
    }

    target.prepare_disk()?;
    explain_undo(confirmation.yes, &describe_undo(&cluster.config, &target));
    for name in &left_behind {
        dismiss(hosts, name);
    }
    loop {
        let text = cluster.edit(&target)?;
        cluster.push(&text).help(RESUME)?;
        let text = finish(hosts, &text)?;
        let config = parse(&text)?;
        if target.is_reached(&config) {
            announce(&config);
            return Ok(Exit::Done);
        }
        cluster = LockedVoters::lock(hosts, text).help(RESUME)?;
    }
}

/// Waits until the nodes have taken all stages of the pushed configuration `text`, and returns the last one.
pub fn finish(hosts: &'static dyn Hosts, text: &str) -> Result<String> {
    let mut cluster = LockedVoters::lock(hosts, text.into())?;
    if cluster.text != text {
        cluster.update_others().help(RESUME)?;
    }
    cluster.start_voters().help(RESUME)?;
    while cluster.config.unfinished_voter_change().is_some() {
        cluster.rollout.release(); // No node takes a stage while it is locked.
        cluster = LockedVoters::lock(hosts, cluster.await_next_stage().help(RESUME)?)?;
        cluster.update_others().help(RESUME)?;
    }
    cluster.rollout.release();
    dismiss_former(hosts, &parse(text)?, &cluster.config);
    Ok(cluster.text)
}

pub fn announce(config: &Config) {
    say!("the voters are now {}", config.voters.join(", "));
}

/// Returns the list from which the change in `config` has started, or else the current one.
fn original_voters(config: &Config) -> &[String] {
    match config.unfinished_voter_change() {
        Some(_) => &config.voter_lines.previous,
        None => &config.voters,
    }
}

fn describe_undo(config: &Config, target: &Target) -> String {
    let old = original_voters(config);
    let loses_disk =
        |name: &String| config.quorum_disk(name).is_some() && !target.voters.contains(name);
    if old.iter().any(loses_disk) {
        return "To undo this, run `hotspare voters` with both nodes and an empty disk.".into();
    }
    if old.len() < 3 {
        return "To undo this, see \"With fewer than three voters\" in nodes.md.".into();
    }
    let destination = |name: &String| {
        let ssh = config.node(name).and_then(|node| node.ssh.as_ref());
        shell_quote(ssh.unwrap_or(name))
    };
    let old = Vec::from_iter(old.iter().map(destination));
    format!("To undo this, run: hotspare voters {}", old.join(" "))
}

fn dismiss_former(hosts: &'static dyn Hosts, before: &Config, after: &Config) {
    for node in &before.nodes {
        if after.node(&node.name).is_none() {
            dismiss(hosts, &node.name);
        }
    }
}

fn dismiss(hosts: &'static dyn Hosts, name: &str) {
    match hosts.call(
        name,
        &NodeRequest::Leave {
            keep: Vec::new(),
            keeps_addresses: false,
        },
    ) {
        Ok(_) => say!("{name} has left the cluster"),
        Err(error) => say_error!(
            "hotspare: warning: {name} no longer votes, but hotspare is still configured there: {}",
            error.reason
        ),
    }
}

/// Explains why the voters cannot change while `lost` has no vote.
fn explain_lost(config: &Config, lost: &str) -> String {
    let how = match config.quorum_disk(lost) {
        Some(_) => "see \"Quorum disk\" in configuration.md".to_owned(),
        None => format!("hotspare replace-node {lost}"),
    };
    format!("{lost} was declared lost; restore its vote first ({how})")
}

impl Target {
    /// Maps node names and ssh destinations to nodes, and inspects the machines that are not in the cluster yet.
    fn resolve(cluster: &LockedVoters, arguments: &[String]) -> Result<Target> {
        let config = &cluster.config;
        let (devices, destinations): (Vec<&String>, Vec<&String>) =
            arguments.iter().partition(|it| it.starts_with('/'));
        let mut target = Target {
            voters: Vec::new(),
            witnesses: BTreeMap::new(),
            disk: None,
        };

        for destination in destinations {
            let known = config
                .nodes
                .iter()
                .find(|it| it.name == *destination || it.ssh.as_ref() == Some(destination));
            let name = match known {
                Some(node) => node.name.clone(),
                None if config.quorum_disk(destination).is_some() => destination.clone(),
                None => target.inspect(cluster.rollout.hosts, config, destination)?,
            };
            if target.voters.contains(&name) {
                fail!(Usage, "{name} is listed twice");
            }
            target.voters.push(name);
        }

        if let Some(device) = devices.first() {
            let nodes = <[String; 2]>::try_from(target.voters.clone()).ok();
            let nodes = nodes.filter(|nodes| {
                devices.len() == 1 && nodes.iter().all(|it| config.node(it).is_some())
            });
            let nodes = nodes.context(
                Exit::No,
                "a quorum disk votes with exactly two nodes of the cluster",
            )?;
            let disk = DiskPlan::inspect(&cluster.text, nodes, device)?;
            target
                .voters
                .push(disk.name.clone().unwrap_or_else(|| UNNAMED.into()));
            target.disk = Some(disk);
        }
        Ok(target)
    }

    /// Formats and tests the quorum disk, which is the last of the voters.
    fn prepare_disk(&mut self) -> Result {
        if let Some((disk, name)) = self.disk.as_ref().zip(self.voters.last_mut()) {
            *name = disk.prepare()?;
        }
        Ok(())
    }

    fn inspect(
        &mut self,
        hosts: &'static dyn Hosts,
        config: &Config,
        destination: &str,
    ) -> Result<String> {
        let request = NodeRequest::Facts {
            units: Vec::new(),
            addresses: Vec::new(),
            port: config.port,
        };
        let (name, facts) = hosts.identify(destination, &request)?;
        if config.node(&name).is_some() {
            return Ok(name);
        }

        let facts = witness_facts(hosts, &name, facts, &request)?;
        if facts.runs {
            fail!(
                No,
                "cannot add {name}: it already runs hotspare",
                help = "If it is a former voter of this cluster, run there: systemctl disable \
                        --now hotspare.target hotspare-arbiter hotspare-heartbeat\nIf it is the \
                        witness of another cluster, upgrade it instead."
            );
        }

        let links = find_links(&config.nodes[0], &facts, config)
            .or_else(|| Some(vec![ssh_address(&name)?]));
        let links = links.ok_or_else(|| {
            failure!(
                No,
                "cannot add {name}: its address is unknown",
                help = "Name it by its IP address instead."
            )
        })?;
        self.witnesses.insert(
            name.clone(),
            NewWitness {
                destination: destination.into(),
                links,
            },
        );
        Ok(name)
    }

    fn is_reached(&self, config: &Config) -> bool {
        config.unfinished_voter_change().is_none()
            && config.voters.len() == self.voters.len()
            && config.voters.iter().all(|it| self.voters.contains(it))
    }
}

impl LockedVoters {
    /// Locks the nodes of `text`, and follows them to the most advanced configuration.
    fn lock(hosts: &'static dyn Hosts, mut text: String) -> Result<LockedVoters> {
        loop {
            let config = parse(&text)?;
            let rollout = Rollout::begin(hosts, &config)?;
            let rank = |text: &str| {
                parse(text)
                    .ok()
                    .filter(|it| it.cluster == config.cluster)
                    .map(|it| progress(&it))
            };
            // A node that has followed the others without their edit has a text of its own.
            let states = || rollout.nodes.iter().map(|(_, state)| state);
            let newest = states().max_by_key(|it| (rank(&it.active), it.edit.is_none()));
            if let Some(newer) = newest.filter(|it| rank(&it.active) > rank(&text)) {
                text.clone_from(&newer.active);
                continue;
            }

            let differs = |it: &ConfigState| {
                it.edit.is_none() && !it.runs(&text) && rank(&it.active) == rank(&text)
            };
            if let Some((name, _)) = rollout.nodes.iter().find(|(_, state)| differs(state)) {
                fail!(
                    No,
                    "{name} has a different configuration",
                    help = "Run this first: hotspare config sync"
                );
            }
            return Ok(LockedVoters {
                text,
                config,
                rollout,
            });
        }
    }

    /// Lists the former witnesses that still run, because the change has ended without a command.
    fn left_behind(&self) -> Vec<String> {
        let is_in_change = |it: Config| {
            it.cluster == self.config.cluster
                && it.voter_lines.generation == self.config.voter_lines.generation
                && it.unfinished_voter_change().is_some()
        };
        let is_behind = |name: &&String| {
            self.config.possible_voters().all(|it| it != *name)
                && (self.rollout.hosts.node(name).config_state())
                    .is_ok_and(|state| parse(&state.active).is_ok_and(is_in_change))
        };
        let previous = self.config.voter_lines.previous.iter();
        previous.filter(is_behind).cloned().collect()
    }

    fn unreachable(&self) -> Vec<String> {
        let all = self.config.active_nodes().map(|node| node.name.clone());
        all.filter(|name| self.rollout.nodes.iter().all(|(it, _)| it != name))
            .collect()
    }

    fn is_uniform(&self) -> bool {
        let mut states = self.rollout.nodes.iter().map(|(_, state)| state);
        states.all(|it| it.active == self.text && it.edit.is_none())
    }

    fn preflight(&self, target: &Target) -> Result {
        let config = &self.config;
        let mut problems = Vec::new();
        if let Some(forced) = &config.forced
            && let Some(lost) = forced.lost.iter().find(|name| !forced.votes.contains(name))
        {
            problems.push(explain_lost(config, lost));
        }
        if config.voters.len() > 2
            && config.voters.len().is_multiple_of(2)
            && config.voter_change.is_none()
        {
            problems.push(
                "a quorum override has interrupted a change at the stage `joint`; see \"Quorum was lost during a change \
                 of the voters\" in troubleshooting.md"
                    .into(),
            );
        }

        for (name, state) in &self.rollout.nodes {
            let is_own_edit =
                |edit: &String| parse(edit).is_ok_and(|it| it.voter_change != config.voter_change);
            if state
                .edit
                .as_ref()
                .is_some_and(|edit| *edit != self.text && !is_own_edit(edit))
            {
                problems.push(format!(
                    "{name}: {PATH} has changes that are not applied; push or revert them first"
                ));
            }
        }

        for name in self.unreachable() {
            if target.voters.contains(&name)
                || !(config.runs_voter(&name) || config.voter_change.is_some())
            {
                problems.push(format!(
                    "{name} is unreachable; only a voter that is being removed may be"
                ));
            }
        }
        if target.voters.len() != 3
            && target
                .voters
                .iter()
                .any(|name| config.quorum_disk(name).is_some())
        {
            problems.push("a quorum disk votes with exactly two nodes".into());
        }
        ensure_no_problems(&problems)
    }

    fn describe_plan(&self, target: &Target) -> String {
        let config = &self.config;
        let mut lines: Vec<String> = target
            .disk
            .iter()
            .map(|disk| disk.summary().trim_end().to_owned())
            .collect();
        if config.unfinished_voter_change().is_some() {
            let new = &config.voter_lines.voters;
            let next = self.next_voters(target);
            let action = match next.iter().all(|it| new.contains(it)) && next.len() == new.len() {
                true => "resumed",
                false => "cancelled",
            };
            lines.push(format!(
                "The change to {} will be {action}.",
                new.join(", ")
            ));
        }

        for name in target
            .voters
            .iter()
            .filter(|name| !config.voters.contains(name))
        {
            lines.push(
                match target
                    .witnesses
                    .get(name)
                    .and_then(|witness| witness.links.first())
                {
                    Some(link) => format!("{name} will join the cluster as a witness at {link}."),
                    None if name == UNNAMED => "The new quorum disk will vote.".to_owned(),
                    None => format!("{name} will vote."),
                },
            );
        }
        for name in config
            .voters
            .iter()
            .filter(|name| !target.voters.contains(name))
        {
            let is_candidate = config.groups_of(name).next().is_some();
            lines.push(format!(
                "{name} will {}.",
                if is_candidate {
                    "stop voting"
                } else {
                    "leave the cluster"
                }
            ));
        }
        lines.join("\n") + "\nThe groups keep running. A new voter takes 66 s to join.\n"
    }

    /// Returns the next list on the way to `target`. Only the joint stage must be finished first.
    fn next_voters(&self, target: &Target) -> Vec<String> {
        let lines = &self.config.voter_lines;
        match lines.stage {
            ChangeStage::Joint => lines.voters.clone(),
            _ => next_list(
                original_voters(&self.config),
                &target.voters,
                &self.unreachable(),
            ),
        }
    }

    /// Returns the configuration with the next list, and creates the keys of its new witnesses.
    fn edit(&self, target: &Target) -> Result<String> {
        let config = &self.config;
        let voters = self.next_voters(target);
        if voters == config.voter_lines.voters {
            return Ok(self.text.clone());
        }

        let mut document = parse_document(&self.text)?;
        let present = [original_voters(config), &config.voter_lines.voters].concat();
        voter_records::remove_former(&mut document, config, &present, &voters);
        voter_records::clear_override(&mut document, config);
        let failover = config.failover().filter(|_| voters.len() == 2);
        voter_records::set_voters(&mut document, &voters, 0, failover);

        let is_new = |name: &&String| config.possible_voters().all(|known| known != *name);
        for name in voters.iter().filter(is_new) {
            if let Some(witness) = target.witnesses.get(name) {
                let key = self.rollout.hosts.node(name).key()?;
                insert_node_line(&mut document, name, &key, &witness.links);
                if witness.destination != *name {
                    set_node_property(&mut document, name, "ssh", &witness.destination);
                }
            } else {
                let disk = target.disk.as_ref();
                let disk = disk.context(Exit::No, format!("{name} has left the cluster"))?;
                let lines = document.nodes_mut();
                let last = lines.iter().rposition(|it| it.is("node"));
                let line = voter_records::disk_line(name, &disk.device);
                lines.insert(last.map_or(0, |at| at + 1), line);
            }
        }

        let file = document.to_string();
        let text = voter_records::complete(&file, config).unwrap_or(file);
        parse(&text).map(|_| text)
    }

    /// Applies `text` on its nodes, unless they all have it.
    fn push(mut self, text: &str) -> Result {
        let options = RolloutOptions {
            yes: true,
            is_step: true,
            ..Default::default()
        };
        if text == self.text {
            if !self.is_uniform() {
                self.rollout.apply(text, options)?;
            }
            return Ok(());
        }

        // It may have other nodes.
        self.rollout.release();
        let config = parse(text)?;
        let rollout = Rollout::begin(self.rollout.hosts, &config)?;
        for (name, before) in &self.rollout.nodes {
            let mut nodes = rollout.nodes.iter();
            ensure!(
                nodes.all(|(it, state)| it != name || state.active == before.active),
                TempFail,
                "the configuration of {name} has changed meanwhile"
            );
        }

        rollout.apply(text, options)?;
        dismiss_former(self.rollout.hosts, &self.config, &config);
        Ok(())
    }

    /// Returns the nodes of the new list. Each also reports on its quorum disk.
    fn new_voters(&self) -> impl Iterator<Item = &String> {
        let voters = self.config.voter_lines.voters.iter();
        voters.filter(|name| self.config.node(name).is_some())
    }

    fn start_voters(&self) -> Result {
        let hosts = self.rollout.hosts;
        let digest = Some(format!("{:016x}", self.config.digest));
        for name in self.new_voters() {
            match hosts.node(name).voter_status()? {
                None => hosts.call(name, &NodeRequest::Start)?,
                // It was interrupted before it restarted the arbiter.
                Some(status) if status.config != digest => hosts.call(name, &NodeRequest::Apply)?,
                Some(_) => continue,
            };
        }
        Ok(())
    }

    /// Waits until the nodes have moved on by themselves, and returns their configuration.
    fn await_next_stage(&self) -> Result<String> {
        let hosts = self.rollout.hosts;
        let stage = self.config.voter_lines.stage.as_str();
        let voters = self.config.voter_lines.voters.join(", ");
        say!("stage {stage} of the change to {voters}");

        let mut deadline = Instant::now() + STAGE_TIMEOUT;
        let mut shown = None;
        loop {
            let mut next = None;
            let mut behind = Vec::new();
            let nodes = self.rollout.nodes.iter().map(|(name, _)| name);
            let candidates = nodes.filter(|it| self.config.groups_of(it).next().is_some());
            for name in BTreeSet::from_iter(self.new_voters().chain(candidates)) {
                let text = hosts.node(name).config_state()?.active;
                match progress(&parse(&text)?).cmp(&progress(&self.config)) {
                    Ordering::Less => fail!(No, "{name} has undone or cancelled the change"),
                    Ordering::Equal => behind.push(name),
                    Ordering::Greater => next = Some(text),
                }
            }

            if let Some(text) = next {
                deadline = deadline.min(Instant::now() + FOLLOW_TIMEOUT);
                if behind.is_empty() || Instant::now() > deadline {
                    return Ok(text);
                }
            } else {
                let why = self.obstacle()?;
                if Instant::now() > deadline {
                    let idle =
                        "the nodes to take the next stage; see `journalctl -u hotspare-converge`";
                    fail!(
                        TempFail,
                        "timed out waiting for {}",
                        why.as_deref().unwrap_or(idle)
                    );
                }
                if let Some(text) = why.as_ref().filter(|_| why != shown) {
                    say_error!("hotspare: waiting for {text}");
                }
                shown = why;
            }
            std::thread::sleep(Duration::from_secs(1));
        }
    }

    /// Names the first new voter that has not finished the stage, and the reason.
    fn obstacle(&self) -> Result<Option<String>> {
        for name in self.new_voters() {
            let status = self.rollout.hosts.node(name).voter_status()?;
            if let Some(why) = node_obstacle(&self.config, status.as_ref()) {
                return Ok(Some(format!("{name}: {why}")));
            }
        }
        Ok(None)
    }

    /// Hands the configuration to the nodes that have not followed the others, as `hotspare config sync` does.
    fn update_others(&self) -> Result {
        let states = self.rollout.nodes.iter().map(|(_, state)| state);
        if states.clone().all(|it| it.active == self.text) {
            return Ok(());
        }
        let options = RolloutOptions {
            yes: true,
            force: true,
            existing: states.filter_map(ConfigState::number).max(),
            is_step: true,
            dry_run: false,
        };
        self.rollout.apply(&self.text, options).map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lost_disk_is_not_restored_with_replace_node() {
        let config = parse(include_str!("../../../kdl-examples/quorum-disk.kdl")).unwrap();
        assert!(explain_lost(&config, "beta").contains("replace-node beta"));
        assert!(!explain_lost(&config, "disk-3f9a1c2e").contains("replace-node"));
    }
}
