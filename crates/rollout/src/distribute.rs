//! Applies a configuration on all reachable nodes or on none. Every node is locked and validates it first.

use super::network::PortTest;
use super::readmission::lacks_vote;
use crate::{ensure_no_problems, preflight_error};
use hotspare_checks::Finding;
use hotspare_config::{Config, PATH};
use hotspare_daemon::admission::local_data;
use hotspare_daemon::print;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::activation::Progress;
use hotspare_local_node::edit::parse;
use hotspare_local_node::revisions::ConfigState;
use hotspare_os::prelude::*;
use hotspare_remote::{Hosts, NodeRequest, login};
use hotspare_ui::diff::difference;
use hotspare_ui::prompt::{confirm, explain_undo, reveal};
use hotspare_ui::{detail, outcome};
use std::collections::BTreeMap;
use std::collections::BTreeSet;

/// How a configuration is applied.
#[derive(Clone, Copy, Default)]
pub struct RolloutOptions {
    pub dry_run: bool,
    pub yes: bool,
    /// Report failed checks of units, interfaces, ports and voters as warnings.
    pub force: bool,
    /// Keep this revision number, and skip the nodes that already have the configuration.
    pub existing: Option<u64>,
    /// This is one step of a change that can only go forward: do not roll back a failure or print a summary.
    pub is_step: bool,
}

/// The reachable nodes, locked against other changes.
pub struct Rollout {
    /// The state of each node, in configuration order.
    pub nodes: Vec<(String, ConfigState)>,
    pub unreachable: Vec<String>,
    /// The nodes that were declared lost, and take no configuration.
    lost: Vec<String>,
    /// The subject and the text of a note that the nodes store before they change.
    pub note: Option<(String, String)>,
    /// Each function unlocks a node. So does the end of this process, or of its connection.
    locks: Vec<Box<dyn FnOnce()>>,
    pub hosts: &'static dyn Hosts,
}

impl Drop for Rollout {
    fn drop(&mut self) {
        self.release();
    }
}

/// Returns the state whose configuration takes those of all other nodes into account.
pub fn newest(nodes: &[(String, ConfigState)]) -> Result<&ConfigState> {
    let states = || nodes.iter().map(|(_, state)| state);
    let complete =
        states().filter(|it| it.number().is_some() && states().all(|other| it.includes(other)));
    complete.max_by_key(|state| state.number()).ok_or_else(|| {
        preflight_error(&[format!(
            "the nodes have conflicting changes (see `hotspare config list`)\nMerge them in {PATH} on one node, and \
             run there: hotspare push --force"
        )])
    })
}

impl Rollout {
    /// Locks the nodes of `config` and reads their state.
    pub fn begin(hosts: &'static dyn Hosts, config: &Config) -> Result<Rollout> {
        login::register(config);
        let mut names: Vec<&String> = config.active_nodes().map(|node| &node.name).collect();
        names.sort(); // With one locking order, one of two simultaneous changes succeeds.

        let mut states = BTreeMap::new();
        let mut unreachable = Vec::new();
        let mut locks = Vec::new();
        for name in names {
            match hosts
                .hold(name, &NodeRequest::Lock)
                .and_then(|lock| Ok((lock, hosts.node(name).config_state()?)))
            {
                Ok((lock, state)) => {
                    locks.extend(lock.map(|it| Box::new(it.hold_open()) as Box<dyn FnOnce()>));
                    states.insert(name.clone(), state);
                }
                Err(error) if error.unreachable => {
                    unreachable.push(format!("{name} ({})", error.reason))
                }
                Err(error) => {
                    let failure = Failure::from(error);
                    return Err(preflight_error(&[failure.to_string()]).with_exit(failure.exit));
                }
            }
        }

        let nodes = config
            .nodes
            .iter()
            .filter_map(|node| states.remove_entry(&node.name))
            .collect();
        let names = config.nodes.iter().map(|node| node.name.clone());
        Ok(Rollout {
            nodes,
            unreachable,
            lost: names.filter(|name| config.is_lost(name)).collect(),
            note: None,
            locks,
            hosts,
        })
    }

    /// Unlocks the nodes, and waits until they are free for the next change.
    pub fn release(&mut self) {
        self.locks.drain(..).for_each(|unlock| unlock());
    }

    /// Stores or removes the note, if this change has one.
    pub fn set_unfinished(&self, is_unfinished: bool) {
        if let Some((subject, text)) = &self.note {
            // A repeated command looks for this node's note, so that is the first to come and the last to go.
            let note = |is_local| {
                let nodes = self
                    .nodes
                    .iter()
                    .map(|(name, _)| name)
                    .filter(|name| self.hosts.is_local(name) == is_local);
                crate::unfinished::note(self.hosts, nodes, subject, is_unfinished.then_some(text))
            };
            if note(is_unfinished) {
                note(!is_unfinished);
            }
        }
    }

    /// Returns the state of this host, if it is one of the nodes.
    pub fn local(&self) -> Option<&ConfigState> {
        self.nodes
            .iter()
            .find(|(name, _)| self.hosts.is_local(name))
            .map(|(_, state)| state)
    }

    /// Refuses `text` if it would revert a change that this node has missed.
    pub fn ensure_current(&self, text: &str) -> Result {
        let Some(local) = self.local() else {
            return Ok(());
        };
        let Some((name, newer)) = self
            .nodes
            .iter()
            .find(|(_, it)| !it.runs(text) && !local.includes(it))
        else {
            return Ok(());
        };

        let ours = local.number().unwrap_or_default();
        let theirs = newer.number().unwrap_or_default();
        let changes = difference(&local.active, &newer.active);
        refuse!(
            "this node has revision {ours} and has missed revision {theirs} of {name}:\n{changes}To catch up, run \
             `hotspare config sync` and repeat your change. To overwrite that revision, run `hotspare push --force`."
        )
    }

    fn targets(&self, text: &str, options: RolloutOptions) -> Vec<&(String, ConfigState)> {
        self.nodes
            .iter()
            .filter(|(_, state)| options.existing.is_none() || state.active != text)
            .collect()
    }

    /// Fails unless all nodes accept `text`. Changes nothing.
    pub fn check(&self, text: &str, options: RolloutOptions) -> Result<PortTest> {
        let config = parse(text)?;
        if let Some(me) = self.lost.iter().find(|name| self.hosts.is_local(name)) {
            refuse!(
                "{me} was declared lost, and takes no configuration until it may rejoin\nSee \"Quorum is \
                 permanently lost\" in troubleshooting.md."
            );
        }
        ensure_data_follows(&self.nodes, &config)?;
        login::register(&config);

        let mut refusals = Vec::new();
        let mut problems = Vec::new();
        for (name, state) in self.targets(text, options) {
            let predicted = self
                .hosts
                .call(name, &NodeRequest::Predict { text: text.into() });
            refusals.extend(
                predicted
                    .err()
                    .map(|error| format!("{name}: {}", error.reason)),
            );
            problems.extend(
                new_problems(self.hosts, name, &state.active, text)
                    .iter()
                    .map(|it| format!("{name}: {}", it.text)),
            );
        }
        ensure_no_problems(&refusals)?;

        let ports = PortTest::run(
            self.hosts,
            &config,
            &self
                .nodes
                .iter()
                .map(|(name, _)| name.clone())
                .collect::<Vec<_>>(),
        );
        problems.extend(ports.problems());
        problems.extend(self.founding_problems(&config));
        if !options.force {
            ensure_no_problems(&problems)?;
        }
        problems
            .iter()
            .for_each(|line| say_error!("hotspare: warning: {line}"));
        Ok(ports)
    }

    /// Checks `text` on all nodes, shows the changes and applies them.
    pub fn apply(&self, text: &str, options: RolloutOptions) -> Result<Exit> {
        self.distribute(text, options)?;
        Ok(self.summarize(options))
    }

    fn distribute(&self, text: &str, options: RolloutOptions) -> Result {
        let config = parse(text)?;
        let ports = self.check(text, options)?;
        let targets = self.targets(text, options);

        let changes = detail::is_shown().then(|| render_changes(&targets, text));
        let plan = changes.unwrap_or_default() + &ports.plan();
        print(&plan);
        for name in &self.unreachable {
            say_error!("hotspare: warning: {name} is unreachable and keeps its old configuration");
        }
        if options.dry_run {
            return Ok(());
        }
        if !options.yes {
            reveal(&plan);
            confirm("Apply this configuration?")?;
        }

        self.set_unfinished(true);
        ports.open(self.hosts, &config, text)?;
        let targets = in_safe_order(self.hosts, &config, targets);
        for (done, (name, _)) in targets.iter().enumerate() {
            let result = self.hosts.call(
                name,
                &NodeRequest::Install {
                    text: text.into(),
                    open: ports.has_skipped(name),
                },
            );
            let changed = done + usize::from(result.is_ok());
            if let Err(error) = result.and_then(|_| self.hosts.call(name, &NodeRequest::Apply)) {
                if options.is_step {
                    return Err(error.into());
                }
                let rollback = roll_back(self.hosts, &targets[..changed]);
                fail!(No, "{name}: {}; {rollback}", error.reason);
            }
            if detail::is_shown() {
                say_error!("hotspare: {name}: applied");
            }
        }

        self.record(text, options.existing);
        Ok(())
    }

    fn summarize(&self, options: RolloutOptions) -> Exit {
        if options.is_step || options.dry_run {
            return Exit::Done;
        }
        if self.unreachable.is_empty() {
            match self.lost.join(", ").as_str() {
                "" => say!("applied on all nodes"),
                lost => say!("applied on all nodes that are not lost; skipped: {lost}"),
            }
            return Exit::Done;
        }

        let done = self.nodes.len();
        let all = self.nodes.len() + self.unreachable.len();
        say!(
            "applied on {done} of {all} nodes\nWhen the others are reachable again, run: hotspare config sync"
        );
        Exit::TempFail
    }

    /// Lists the voters whose absence would stop a service that `config` moves to a new group.
    fn founding_problems(&self, config: &Config) -> Vec<String> {
        let active: Vec<Config> = self
            .nodes
            .iter()
            .filter_map(|(_, state)| parse(&state.active).ok())
            .collect();
        let Some(group) = new_groups_with_moved_resources(&active, config).pop_first() else {
            return Vec::new();
        };

        let is_running = |name: &String| {
            self.nodes.iter().any(|(reached, _)| reached == name)
                && matches!(self.hosts.node(name).voter_status(), Ok(Some(_)))
        };
        let problem = |name: &String| {
            format!(
                "the voter {name} is not running, so the new group {group} could not start what moves into it\nBring \
                 {name} back first, or keep the units and addresses in their group."
            )
        };
        absent_voters(config, is_running, |node, disk| {
            uses_disk(self.hosts, node, disk)
        })
        .into_iter()
        .map(problem)
        .collect()
    }

    /// Returns whether all nodes run `text` as the same revision, and their ports are open.
    fn is_in_effect(&self, text: &str) -> Result<bool> {
        let config = parse(text)?;
        let settings = config.settings;
        let is_done = |(name, state): &(String, ConfigState)| {
            let progress = || {
                self.hosts
                    .node(name)
                    .json(&NodeRequest::Progress { settings })
            };
            (state.active == text
                && state.edit.is_none()
                && state.number() == self.nodes[0].1.number())
                && matches!(progress(), Ok(None | Some(Progress::InEffect)))
        };
        let names = Vec::from_iter(self.nodes.iter().map(|(name, _)| name.clone()));
        Ok(self.unreachable.is_empty()
            && self.lost.is_empty()
            && self.nodes.iter().all(is_done)
            && {
                let ports = PortTest::run(self.hosts, &config, &names);
                outcome::note_change(!ports.plan().is_empty());
                ports.problems().is_empty() && ports.plan().is_empty()
            })
    }

    /// Like [`Rollout::apply`], for a change that a rollback of the configuration undoes. It waits for the outcome.
    pub fn apply_reversibly(mut self, text: &str, options: RolloutOptions) -> Result<Exit> {
        let is_repeat = self.is_in_effect(text)?;
        // Waiting for a node that already has the text is not a change.
        let differs = |state: &ConfigState| state.active != text || state.edit.is_some();
        outcome::note_change(self.nodes.iter().any(|(_, state)| differs(state)));
        if is_repeat && (!options.force || options.existing.is_some()) {
            say!("nothing has changed");
            return Ok(self.summarize(options));
        }
        self.distribute(text, options)?;
        if !options.dry_run {
            // A new voter is started by the change of the voters.
            let config = parse(text)?;
            for (name, state) in &self.nodes {
                if state.active.is_empty() && !config.runs_voter(name) {
                    self.hosts.call(name, &NodeRequest::Start)?;
                }
            }
            self.release(); // No node undoes a change while it is locked.
            self.await_outcome(text)?;
        }
        let exit = self.summarize(options);
        let changed = self
            .nodes
            .iter()
            .filter(|(_, state)| state.active != text && !options.dry_run);
        if let Some((name, state)) =
            changed.max_by_key(|(name, state)| (state.number(), self.hosts.is_local(name)))
        {
            let hint = match state.number() {
                Some(number) => {
                    format!("To undo this, run on {name}: hotspare config rollback {number}")
                }
                None => {
                    "To undo this, revert the changes shown above and run: hotspare push".into()
                }
            };
            explain_undo(options.yes, &hint);
        }
        Ok(exit)
    }

    /// Gives `text` the same revision number on all nodes. A node that misses this numbers it by itself later.
    fn record(&self, text: &str, existing: Option<u64>) {
        let latest = self
            .nodes
            .iter()
            .filter_map(|(_, state)| state.number())
            .max()
            .unwrap_or_default();
        let is_new = self
            .nodes
            .iter()
            .any(|(_, state)| state.number() == Some(latest) && state.active != text);
        let number = existing
            .filter(|number| *number >= latest)
            .unwrap_or(latest + u64::from(is_new))
            .max(1);
        for (name, _) in self
            .nodes
            .iter()
            .filter(|(_, state)| state.number() != Some(number) || state.active != text)
        {
            let _ = self.hosts.call(
                name,
                &NodeRequest::Record {
                    number,
                    text: text.into(),
                },
            );
        }
    }
}

/// Refuses a candidate that would lack a group's local data. An outdated node may catch up, unless it has that data.
fn ensure_data_follows(nodes: &[(String, ConfigState)], after: &Config) -> Result {
    let latest = newest(nodes).ok();
    for (name, state) in nodes {
        let Ok(before) = parse(&state.active) else {
            continue;
        };
        let is_current = latest.is_none_or(|latest| latest.runs(&state.active));
        let groups = before
            .groups
            .iter()
            .filter(|group| is_current || local_data::holder(group) == Some(name));
        let problems: Vec<String> = groups
            .filter_map(|group| local_data::check(&before, group, after))
            .collect();
        ensure_no_problems(&problems)?;
    }
    Ok(())
}

/// Returns the groups of `after` that take over units or addresses, and that none of the `active` configurations has.
/// They start only when every voter has answered (V8), whereas the old group gives up the resources at once.
fn new_groups_with_moved_resources(active: &[Config], after: &Config) -> BTreeSet<String> {
    let targets = active
        .iter()
        .flat_map(|before| before.moved_resources(after))
        .map(|moved| moved.to);
    targets
        .filter(|name| active.iter().all(|before| before.group(name).is_none()))
        .collect()
}

/// Lists the voters that keep a new group from starting. Each node must hear from a quorum disk itself.
fn absent_voters(
    config: &Config,
    is_running: impl Fn(&String) -> bool,
    uses_disk: impl Fn(&str, &str) -> bool,
) -> Vec<&String> {
    let votes = |name: &String| match config.quorum_disk(name) {
        Some(_) => config.voting_nodes().all(|node| uses_disk(node, name)),
        None => is_running(name),
    };
    config.voters.iter().filter(|name| !votes(name)).collect()
}

/// Returns whether `node` reports that it can use the vote of the quorum disk `disk`.
fn uses_disk(hosts: &'static dyn Hosts, node: &str, disk: &str) -> bool {
    let reply = hosts.node(node).voter_status();
    matches!(reply, Ok(Some(status)) if status.quorum_disk_problem(disk).is_none())
}

/// Runs the checks of `hotspare setup` on a node. Problems that it already has do not block an unrelated change.
fn new_problems(hosts: &'static dyn Hosts, name: &str, before: &str, after: &str) -> Vec<Finding> {
    let check = |text| problems_on(hosts, name, text);
    let mut problems = if before == after {
        Vec::new()
    } else {
        check(after)
    };
    if !problems.is_empty() && !before.is_empty() {
        remove_known(&mut problems, &check(before));
    }
    problems
}

/// Removes one of `problems` for each that is `known`, so that a further problem of the same subject remains.
fn remove_known(problems: &mut Vec<Finding>, known: &[Finding]) {
    for old in known {
        let is_same = |it: &Finding| match old.subject {
            Some(_) => (&it.what, it.code, &it.subject) == (&old.what, old.code, &old.subject),
            None => it == old,
        };
        if let Some(at) = problems.iter().position(is_same) {
            problems.remove(at);
        }
    }
}

/// Lists the problems that the configuration `text` would have on a node. A failed request is one of them.
pub fn problems_on(hosts: &'static dyn Hosts, name: &str, text: &str) -> Vec<Finding> {
    hosts
        .node(name)
        .check(text)
        .unwrap_or_else(|error| vec![error.reason.into()])
}

fn render_changes(nodes: &[&(String, ConfigState)], text: &str) -> String {
    let mut diffs: Vec<(String, Vec<&str>)> = Vec::new();
    for (name, state) in nodes {
        let change = match state.active.is_empty() {
            true => "  receives the configuration\n".into(),
            false => difference(&state.active, text),
        };
        match diffs.iter_mut().find(|(known, _)| *known == change) {
            Some((_, names)) => names.push(name),
            None => diffs.push((change, vec![name.as_str()])),
        }
    }
    let render = |(change, names): &(String, Vec<&str>)| {
        format!(
            "{}:\n{}",
            names.join(", "),
            if change.is_empty() {
                "  no changes\n"
            } else {
                change
            }
        )
    };
    diffs.iter().map(render).collect()
}

/// Orders the nodes so that a new key never costs quorum. Its node goes first, and the primaries next, so that they
/// reach it again before another voter restarts. The same holds for a restored vote, which the primaries need at once.
fn in_safe_order<'a>(
    hosts: &'static dyn Hosts,
    config: &Config,
    mut nodes: Vec<&'a (String, ConfigState)>,
) -> Vec<&'a (String, ConfigState)> {
    let key = |config: &Config, name: &str| config.node(name).map(|node| node.key);
    let goes_first = |(name, state): &(String, ConfigState)| {
        parse(&state.active).is_ok_and(|before| {
            key(&before, name) != key(config, name)
                || (lacks_vote(&before, name) && config.voters.contains(name))
        })
    };
    if nodes.iter().any(|node| goes_first(node)) {
        nodes.sort_by_cached_key(|node| {
            (
                !goes_first(node),
                hosts
                    .node(&node.0)
                    .primary_groups()
                    .unwrap_or_default()
                    .is_empty(),
            )
        });
    }
    nodes
}

/// Restores the previous configuration, so that all nodes agree again, and then any edit. Returns a summary.
pub(crate) fn roll_back(hosts: &'static dyn Hosts, done: &[&(String, ConfigState)]) -> String {
    let mut failures = Vec::new();
    for (name, state) in done.iter().filter(|(_, state)| !state.active.is_empty()) {
        let install = |text: &String| {
            hosts.call(
                name,
                &NodeRequest::Install {
                    text: text.clone(),
                    open: false,
                },
            )
        };
        let result = install(&state.active).and_then(|_| hosts.call(name, &NodeRequest::Apply));
        failures.extend(
            result
                .err()
                .map(|error| format!("{name}: {}", error.reason)),
        );
        // An invalid edit cannot be installed, but it was saved when it was replaced.
        let _ = state.edit.as_ref().map(install);
    }
    if failures.is_empty() {
        "all nodes were rolled back".into()
    } else {
        format!("the rollback failed on {}", failures.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_local_node::revisions::Revision;

    const THREE: &str = include_str!("../../../kdl-examples/three-node.kdl");

    #[test]
    fn only_a_group_that_no_node_knows_needs_all_voters() {
        let before = parse(THREE).unwrap();
        let renamed = parse(&THREE.replace("group \"default\"", "group \"web\"")).unwrap();
        let extra = "group \"extra\" { candidates \"alpha\" \"beta\"; unit \"a.service\"; }\n";
        let extended = parse(&format!("{THREE}{extra}")).unwrap();
        let active = [before, renamed.clone()];
        assert_eq!(
            Vec::from_iter(new_groups_with_moved_resources(&active[..1], &renamed)),
            ["web"]
        );
        assert!(
            new_groups_with_moved_resources(&active, &renamed).is_empty(),
            "a node catches up"
        );
        assert!(
            new_groups_with_moved_resources(&active[..1], &extended).is_empty(),
            "nothing stops"
        );
    }

    #[test]
    fn only_a_node_without_the_local_data_may_skip_the_revision_that_gives_it_up() {
        let head = include_str!("../../../kdl-examples/three-node.kdl");
        let texts = ["; removed-data \"1f\"", "", " \"beta\""].map(|rest| {
            format!("{head}\ngroup \"g\" {{ unit \"g.service\"; candidates \"alpha\"{rest}; }}")
        });
        let node = |name: &str, count: usize| {
            let revisions = (1..).take(count).map(|number: u64| Revision {
                number,
                digest: number.to_string(),
                ..Revision::default()
            });
            let state = ConfigState {
                active: texts[count - 1].clone(),
                edit: None,
                revisions: revisions.collect(),
            };
            (name.to_owned(), state)
        };
        let after = parse(&texts[2]).unwrap();
        assert!(ensure_data_follows(&[node("beta", 1)], &after).is_err());
        assert!(ensure_data_follows(&[node("alpha", 1), node("beta", 3)], &after).is_err());
        assert!(ensure_data_follows(&[node("alpha", 2), node("beta", 1)], &after).is_ok());
    }

    #[test]
    fn a_known_problem_is_recognised_by_its_subject() {
        let problem = |unit, text| Finding::bad("unit", text, "").with_subject(unit);
        let mut problems = vec![
            problem("a.service", "in other words"),
            problem("a.service", "a further one"),
            problem("b.service", "known"),
        ];
        let new = problems[1..].to_vec();
        remove_known(&mut problems, &[problem("a.service", "known")]);
        assert_eq!(problems, new);
    }

    #[test]
    fn a_new_group_needs_the_quorum_disk_on_both_nodes() {
        let config = parse(include_str!("../../../kdl-examples/quorum-disk.kdl")).unwrap();
        assert!(absent_voters(&config, |_| true, |_, _| true).is_empty());
        assert_eq!(
            absent_voters(&config, |_| true, |node, _| node == "alpha"),
            ["disk-3f9a1c2e"]
        );
    }

    #[test]
    fn a_new_node_does_not_print_the_whole_configuration() {
        let node = |name: &str, active: &str| {
            let state = ConfigState {
                active: active.into(),
                edit: None,
                revisions: Vec::new(),
            };
            (name.to_owned(), state)
        };
        assert_eq!(
            render_changes(&[&node("alpha", "a\nb\n"), &node("new", "")], "a\nc\n"),
            "alpha:\n- b\n+ c\nnew:\n  receives the configuration\n"
        );
    }
}
