//! `hotspare voters`: show the voters, or change them while the cluster runs.
//!
//! The command keeps no state. Every step starts from the most advanced configuration that a node has, so running it
//! again on any node resumes an interrupted change.

use hotspare_cluster::distribute::{Rollout, RolloutOptions};
use hotspare_cluster::ensure_no_problems;
use hotspare_cluster::network::{find_links, ssh_address};
use hotspare_cluster::quorum_disk::{DiskPlan, UNNAMED};
use hotspare_cluster::voters::{
    advance, begin, cancel, document, insert_disk_line, names, next_list, obstacle, progress,
};
use hotspare_config::{Config, PATH};
use hotspare_core::NodeId;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use hotspare_daemon::active_config::is_equivalent;
use hotspare_daemon::{identity, shell_quote};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_node::active;
use hotspare_node::edit::{insert_node_line, parse, set_node_property};
use hotspare_os::prelude::*;
use hotspare_remote::{Hosts, NodeRequest, witness_facts};
use hotspare_ui::args::Confirmation;
use hotspare_ui::prompt::explain_undo;
use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// How long the voters may take for one stage. Joining and sealing each take up to 66 s.
const STAGE_TIMEOUT: Duration = Duration::from_secs(180);

/// Prints the voters. During a change, it exits with status 75 until this node is ready for the next stage.
pub fn show() -> Result<Exit> {
    let config = parse(&active::text()).or_else(|_| hotspare_node::node::load(PATH.as_ref()))?;
    let Some(change) = config.unfinished_voter_change() else {
        say!(
            "voters: {} (generation {})",
            config.voters.join(", "),
            config.voters_generation
        );
        return Ok(Exit::Done);
    };
    let old = names(&config, change.old_voters());
    let new = names(&config, change.new_voters());
    say!(
        "voters: changing from {} to {} (stage {})",
        old.join(", "),
        new.join(", "),
        change.stage.as_str()
    );

    let me = &identity::this_node(&config, None)?.name;
    let waiting = node_obstacle(&config, change, me, active::voter_status().as_ref())
        .filter(|_| new.contains(me));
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

/// Returns why the voter of `node`, or its voter of a quorum disk in the new list, is not ready for the next stage.
fn node_obstacle(
    config: &Config,
    change: &VoterChange,
    node: &str,
    status: Option<&ClusterStatus>,
) -> Option<String> {
    obstacle(change.stage, status).or_else(|| {
        let name = &config
            .quorum_disks_of(node)
            .find(|disk| change.new_voters().contains(&disk.id))?
            .name;
        let status = status?;
        let why = status
            .quorum_disk_problem(name)
            .or_else(|| obstacle(change.stage, status.quorum_disk(name)))?;
        Some(format!("{name}: {why}"))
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
    if cluster.is_finished(&target) && left_behind.is_empty() {
        say!("the voters already are {}", target.voters.join(", "));
        return Ok(Exit::Done);
    }
    if target.disk.is_some()
        && cluster.config.unfinished_voter_change().is_none()
        && cluster.is_uniform()
    {
        parse(&cluster.begin_change(&target)?)?; // A disk is not formatted for an invalid configuration.
    }
    if !confirmation.approve(&cluster.describe_plan(&target))? {
        return Ok(Exit::Done);
    }

    target.prepare_disk()?;
    let old = cluster
        .config
        .unfinished_voter_change()
        .map(|change| names(&cluster.config, change.old_voters()));
    let old = old.unwrap_or_else(|| cluster.config.voters.clone());
    let destination = |name: &String| {
        shell_quote(
            cluster
                .config
                .node(name)
                .and_then(|node| node.ssh.as_ref())
                .unwrap_or(name),
        )
    };
    let old: Vec<String> = old.iter().map(destination).collect();
    let loses_disk = cluster
        .config
        .quorum_disks
        .iter()
        .any(|it| old.contains(&it.name) && !target.contains(it.id));
    let undo = match old.len() {
        _ if loses_disk => {
            "To undo this, run `hotspare voters` with both nodes and an empty disk.".into()
        }
        ..3 => "To undo this, see \"With fewer than three voters\" in nodes.md.".into(),
        _ => format!("To undo this, run: hotspare voters {}", old.join(" ")),
    };
    explain_undo(confirmation.yes, &undo);

    while !cluster.is_finished(&target) {
        cluster = cluster.step(&target).help(
            "The cluster keeps running. To continue, fix the cause and repeat this command.",
        )?;
    }
    left_behind
        .iter()
        .filter(|name| cluster.config.node(name).is_none())
        .for_each(|name| dismiss(hosts, name));
    say!("the voters are now {}", target.voters.join(", "));
    Ok(Exit::Done)
}

fn dismiss(hosts: &'static dyn Hosts, name: &str) {
    match hosts.call(name, &NodeRequest::Leave { keep: Vec::new() }) {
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

    fn contains(&self, id: NodeId) -> bool {
        self.voters.iter().any(|name| NodeId::from_name(name) == id)
    }

    /// Like [`node_obstacle`], but does not wait for a disk that will be replaced next. It may have failed at the stage
    /// `joint`, which cannot be cancelled.
    fn obstacle(
        &self,
        config: &Config,
        change: &VoterChange,
        node: &str,
        status: Option<&ClusterStatus>,
    ) -> Option<String> {
        let is_replaced = |id: NodeId| change.new_voters().contains(&id) && !self.contains(id);
        match config.quorum_disks.iter().any(|disk| is_replaced(disk.id)) {
            true => obstacle(change.stage, status),
            false => node_obstacle(config, change, node, status),
        }
    }

    /// Checks whether `change` should be withdrawn, because it has only been prepared and leads elsewhere.
    fn cancels(&self, change: &VoterChange) -> bool {
        let old = change.old_voters();
        let new = change.new_voters();
        let mut moved = old
            .iter()
            .chain(new)
            .filter(|id| old.contains(id) != new.contains(id));
        change.stage == ChangeStage::Prepare
            && moved.any(|id| new.contains(id) != self.contains(*id))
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
            let states = || rollout.nodes.iter().map(|(_, state)| state);
            // An interruption can leave the next stage installed but not applied.
            let installed = advance(&text)
                .filter(|next| states().any(|state| state.edit.as_ref() == Some(next)));
            let newest = states()
                .map(|state| state.active.clone())
                .chain(installed)
                .max_by_key(|text| rank(text));
            if let Some(newer) = newest.filter(|other| rank(other) > rank(&text)) {
                text = newer;
                continue;
            }

            let differs = |other: &str| !is_equivalent(other, &text) && rank(other) == rank(&text);
            if let Some((name, _)) = rollout
                .nodes
                .iter()
                .find(|(_, state)| differs(&state.active))
            {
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

    /// Lists the former voters that an interruption of the last stage has left running.
    fn left_behind(&self) -> Vec<String> {
        let document = document(&self.text).unwrap_or_default();
        let previous = document
            .iter_args("previous-voters")
            .filter_map(|it| it.as_string());
        let is_behind = |name: &&str| {
            self.config.possible_voters().all(|it| it != name)
                && self
                    .rollout
                    .hosts
                    .node(name)
                    .active_text()
                    .is_ok_and(|text| advance(&text).as_ref() == Some(&self.text))
        };
        previous.filter(is_behind).map(String::from).collect()
    }

    fn unreachable(&self) -> Vec<String> {
        let all = self.config.active_nodes().map(|node| node.name.clone());
        all.filter(|name| {
            self.rollout
                .nodes
                .iter()
                .all(|(reached, _)| reached != name)
        })
        .collect()
    }

    fn is_uniform(&self) -> bool {
        self.config.voter_change.is_none()
            || self
                .rollout
                .nodes
                .iter()
                .all(|(_, state)| state.active == self.text)
    }

    fn is_finished(&self, target: &Target) -> bool {
        let voters = &self.config.voters;
        let matches = voters.len() == target.voters.len()
            && voters.iter().all(|name| target.voters.contains(name));
        matches && self.config.unfinished_voter_change().is_none() && self.is_uniform()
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

        for name in self
            .rollout
            .nodes
            .iter()
            .map(|(name, _)| name)
            .chain(target.witnesses.keys())
        {
            if let Err(error) = self.rollout.hosts.call(name, &NodeRequest::VoterStatus) {
                problems.push(format!("{name}: {}", error.reason));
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
        if let Some(change) = config.unfinished_voter_change() {
            let action = if target.cancels(change) {
                "cancelled"
            } else {
                "resumed"
            };
            lines.push(format!(
                "The change to {} will be {action}.",
                names(config, change.new_voters()).join(", ")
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

    /// Applies the next configuration on the way to `target`.
    fn step(mut self, target: &Target) -> Result<LockedVoters> {
        let next = match self.config.unfinished_voter_change() {
            Some(change) if target.cancels(change) => {
                cancel(document(&self.text)?, &self.config, change)
            }
            _ if !self.is_uniform() => self.text.clone(),
            Some(change) => {
                self.wait_for_voters(change, target)?;
                advance(&self.text)
                    .ok_or_else(|| failure!(No, "cannot edit `previous-voters` in {PATH}"))?
            }
            None => self.begin_change(target)?,
        };

        let config = parse(&next)?;
        // The next configuration may have other nodes.
        self.rollout.release();
        let rollout = Rollout::begin(self.rollout.hosts, &config)?;
        for (name, state) in &rollout.nodes {
            if self
                .rollout
                .nodes
                .iter()
                .any(|(known, before)| known == name && before.active != state.active)
            {
                fail!(
                    No,
                    "another command has changed the configuration of {name}"
                );
            }
        }

        let after = LockedVoters {
            text: next,
            config,
            rollout,
        };
        if let Some(change) = &after.config.voter_change {
            let new = names(&after.config, change.new_voters());
            if let Some(name) = after.unreachable().iter().find(|name| new.contains(name)) {
                fail!(TempFail, "{name} is unreachable");
            }
            say!(
                "stage {} of the change to {}",
                change.stage.as_str(),
                new.join(", ")
            );
        }
        after.rollout.apply(
            &after.text,
            RolloutOptions {
                yes: true,
                is_step: true,
                ..Default::default()
            },
        )?;

        for node in self
            .config
            .nodes
            .iter()
            .filter(|node| after.config.node(&node.name).is_none())
        {
            dismiss(self.rollout.hosts, &node.name);
        }

        let LockedVoters { text, rollout, .. } = after;
        drop(rollout);
        let cluster = LockedVoters::lock(self.rollout.hosts, text)?;
        ensure!(
            cluster.is_uniform(),
            No,
            "not all nodes run with the new configuration (see `hotspare config list`)"
        );
        Ok(cluster)
    }

    /// Builds the first stage of the next change, and creates the keys of its new witnesses.
    fn begin_change(&self, target: &Target) -> Result<String> {
        let voters = next_list(&self.config.voters, &target.voters, &self.unreachable());
        let mut document = document(&self.text)?;
        for name in voters
            .iter()
            .filter(|name| self.config.possible_voters().all(|known| known != *name))
        {
            if let Some(disk) = target
                .disk
                .as_ref()
                .filter(|_| target.voters.last() == Some(name))
            {
                insert_disk_line(&mut document, name, &disk.device);
                continue;
            }
            let witness = target
                .witnesses
                .get(name)
                .ok_or_else(|| failure!(No, "{name} has left the cluster"))?;
            insert_node_line(
                &mut document,
                name,
                &self.rollout.hosts.node(name).key()?,
                &witness.links,
            );
            if witness.destination != *name {
                set_node_property(&mut document, name, "ssh", &witness.destination);
            }
        }
        Ok(begin(document, &self.config, &voters))
    }

    /// Starts the new voters if necessary, and waits until all of them are ready for the next stage.
    fn wait_for_voters(&self, change: &VoterChange, target: &Target) -> Result {
        let mut voters = names(&self.config, change.new_voters());
        voters.retain(|name| self.config.node(name).is_some()); // Each node reports on its quorum disk.
        for name in &voters {
            let status = self.rollout.hosts.node(name).voter_status()?;
            if status.is_none() {
                self.rollout.hosts.call(name, &NodeRequest::Start)?;
            } else if status.and_then(|status| status.config)
                != Some(format!("{:016x}", self.config.digest))
            {
                self.rollout.hosts.call(name, &NodeRequest::Apply)?; // It was interrupted before it restarted the arbiter.
            }
        }

        let deadline = Instant::now() + STAGE_TIMEOUT;
        for name in &voters {
            let mut shown = String::new();
            while let Some(why) = target.obstacle(
                &self.config,
                change,
                name,
                self.rollout.hosts.node(name).voter_status()?.as_ref(),
            ) {
                if Instant::now() > deadline {
                    fail!(TempFail, "timed out waiting for {name}: {why}");
                }
                if why != shown {
                    say_error!("hotspare: waiting for {name}: {why}");
                    shown = why;
                }
                std::thread::sleep(Duration::from_secs(1));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_does_not_wait_for_a_disk_that_is_being_replaced() {
        let lines = "quorum-disk new device=\"/dev/sdx\"\nvoters alpha beta new generation=1\n\
                 previous-voters alpha beta disk-3f9a1c2e stage=joint\n";
        let config = parse(&format!(
            "{}{lines}",
            include_str!("../../../kdl-examples/quorum-disk.kdl")
        ))
        .unwrap();
        let waits = |third: &str| {
            let voters = ["alpha", "beta", third].map(String::from).to_vec();
            let target = Target {
                voters,
                witnesses: BTreeMap::new(),
                disk: None,
            };
            let change = config.unfinished_voter_change().unwrap();
            target
                .obstacle(&config, change, "alpha", Some(&ClusterStatus::default()))
                .is_some()
        };
        assert!(waits("new"));
        assert!(!waits("another"));
    }

    #[test]
    fn a_lost_disk_is_not_restored_with_replace_node() {
        let config = parse(include_str!("../../../kdl-examples/quorum-disk.kdl")).unwrap();
        assert!(explain_lost(&config, "beta").contains("replace-node beta"));
        assert!(!explain_lost(&config, "disk-3f9a1c2e").contains("replace-node"));
    }
}
