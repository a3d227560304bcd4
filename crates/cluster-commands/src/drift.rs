//! `hotspare drift`: show, copy or accept the differences between the candidates' files.

mod ages;
mod follow;
mod programs;

use crate::file_copy::{FileCopy, check_start};
use ages::Ages;
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_config::sync_paths::belongs_to_machine;
use hotspare_config::{Config, Group, PATH};
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::{print, shell_quote};
use hotspare_daemon::{say, say_error};
use hotspare_footprint::files::{add_root, fingerprint, scan_nodes};
use hotspare_footprint::{UNIT, independent_mounts, is_replicated, monitor, places};
use hotspare_local_node::{node, units};
use hotspare_os::prelude::*;
use hotspare_remote::{Node, login};
use hotspare_remote_protocol::footprint::{
    Accepted, Content, Entries, Entry, Footprint, FootprintAction, Roots, Tree,
};
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::refuse;
use hotspare_ui::args::Drift;
use hotspare_ui::diff::difference;
use hotspare_ui::outcome;
use hotspare_volume_steps::service::DEPTH_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

pub fn run(mut args: Drift) -> Result<Exit> {
    if let Some(every) = args.every {
        return monitor::run(every);
    }
    for path in &mut args.paths {
        *path = std::path::absolute(&path).context(Exit::Usage, "invalid path")?;
    }

    let config = node::load(Path::new(PATH))?;
    login::register(&config);
    let is_chosen = |group: &&Group| {
        !group.is_lock()
            && args.group.as_ref().is_none_or(|name| *name == group.name)
            && args
                .copy_from
                .as_ref()
                .is_none_or(|node| group.candidates.contains(node))
    };
    let groups: Vec<&Group> = config.groups.iter().filter(is_chosen).collect();
    if groups.is_empty() {
        fail!(
            Usage,
            "no group with a service has this name or candidate",
            help = "See: hotspare status"
        );
    }

    let nodes: BTreeSet<BTreeSet<&String>> = groups
        .iter()
        .map(|group| group.candidates.iter().collect())
        .collect();
    if args.copy_from.is_some() && nodes.len() > 1 {
        fail!(
            Usage,
            "the groups have different candidates",
            help = "Choose one with --group."
        );
    }
    if let (true, Some(source)) = (args.follow, &args.copy_from) {
        return follow::run(&groups, source, &args);
    }
    let comparisons = groups
        .iter()
        .map(|group| Comparison::read(group, &args))
        .collect::<Result<Vec<_>>>()?;
    if let Some(path) = args
        .paths
        .iter()
        .find(|path| !comparisons.iter().any(|it| it.covers(path)))
    {
        fail!(
            Usage,
            "{} does not exist or is not compared",
            path.display(),
            help = "Name a service's local file below /etc or /usr/local/etc by its real directory, or a path that `hotspare drift` lists."
        );
    }

    if args.accept || args.copy_from.is_some() {
        outcome::note_change(false); // unless a plan is approved
    }
    let mut is_clean = true;
    for (position, mut comparison) in comparisons.into_iter().enumerate() {
        if position > 0 && args.copy_from.is_some() {
            comparison = Comparison::read(comparison.group, &args)?; // Groups can share files.
        }
        for limitation in &comparison.limitations {
            say_error!("hotspare: {limitation}");
        }
        match &args.copy_from {
            Some(source) => comparison.copy_from(source)?,
            None if args.accept => comparison.accept()?,
            None => is_clean &= comparison.show(&config)?,
        }
    }

    // Status should show the result at once.
    if (args.accept || args.copy_from.is_some()) && !args.confirmation.dry_run {
        for group in groups
            .iter()
            .filter(|group| group.enforces_footprint || !group.sync_paths.is_empty())
        {
            group.candidates.iter().try_for_each(|node| {
                Node::ssh(node).footprint::<()>(&group.name, FootprintAction::Refresh, None)
            })?;
        }
    }
    Ok(yes_or_no(is_clean))
}

/// Summarises the findings that status lacks, because no monitor runs for their groups.
pub fn unmonitored_findings(config: &Config, node: &str) -> Result<Vec<String>> {
    let mut findings = Vec::new();
    if units::is_running(UNIT) {
        return Ok(findings);
    }

    let everything = Drift::default();
    for group in config.groups_of(node).filter(|group| !group.is_lock()) {
        let found = Comparison::read(group, &everything)?;
        let name = &group.name;
        for path in found.differences.keys() {
            findings.push(format!("{name}: {path} differs between the candidates"));
        }
        for directory in found.data.keys() {
            findings.push(format!("{name}: the data in {directory} may not fail over"));
        }
        for node in found.failed_rehearsals.keys() {
            findings.push(format!("{name}: the last rehearsal on {node} failed"));
        }
    }
    Ok(findings)
}

/// The findings of one group.
struct Comparison<'a> {
    group: &'a Group,
    args: &'a Drift,
    entries: BTreeMap<&'a str, Entries>,
    /// The paths that were compared with everything in them.
    whole: Vec<String>,
    /// The paths that differ, each with its fingerprints.
    differences: BTreeMap<String, BTreeSet<u64>>,
    /// The unreplicated directories, each with an example of its data.
    data: BTreeMap<String, String>,
    /// Those of them that belong to a database outside the group, each with its unit and a node that has used it.
    databases: BTreeMap<String, (String, &'a str)>,
    /// How the programs differ.
    programs: Vec<String>,
    /// The nodes on which the last rehearsal has failed, each with the cause.
    failed_rehearsals: BTreeMap<&'a String, String>,
    /// Why the findings may be incomplete.
    limitations: Vec<String>,
}

impl<'a> Comparison<'a> {
    fn read(group: &'a Group, args: &'a Drift) -> Result<Comparison<'a>> {
        let is_chosen = |path: &str| {
            args.paths.is_empty() || args.paths.iter().any(|it| Path::new(path).starts_with(it))
        };
        let mut roots: Roots = args
            .paths
            .iter()
            .map(|path| (path.display().to_string(), DEPTH_MAX))
            .collect();
        let mut accepted = Vec::new();
        let mut data = BTreeMap::new();
        let mut databases = BTreeMap::new();
        let mut failed_rehearsals = BTreeMap::new();
        let mut limitations = Vec::new();

        for node in &group.candidates {
            let footprint: Footprint =
                Node::ssh(node).footprint(&group.name, FootprintAction::Describe, None)?;
            if let Some(limitation) = footprint.limitation {
                limitations.push(format!("{} on {node}: {limitation}", group.name));
            }
            footprint
                .roots
                .into_iter()
                .filter(|_| args.paths.is_empty())
                .for_each(|(path, depth)| add_root(&mut roots, path, depth));
            data.extend(
                footprint
                    .data
                    .into_iter()
                    .map(|(directory, file)| (directory, format!("{file} on {node}"))),
            );
            failed_rehearsals.extend(
                footprint
                    .failed_rehearsal
                    .filter(|_| args.paths.is_empty())
                    .map(|it| (node, it)),
            );
            for (directory, unit) in footprint.databases {
                databases.entry(directory).or_insert((unit, node.as_str()));
            }
            accepted.push(footprint.accepted);
        }
        data.retain(|directory, _| is_chosen(directory));

        let whole = Vec::from_iter(roots.iter().filter(|it| *it.1 > 0).map(|it| it.0.clone()));
        let mut entries = scan_nodes(group, None, roots)?;
        let trees = list_trees(group)?;
        add_synced_files(group, &trees, &mut entries, is_chosen, &mut limitations)?;
        let programs = programs::differences(group, &trees)?;
        let mut differences = BTreeMap::new();
        for path in entries.values().flat_map(Entries::keys) {
            let fingerprints: BTreeSet<u64> = entries
                .values()
                .map(|it| fingerprint(it.get(path)))
                .collect();
            let is_named = args.paths.iter().any(|it| it == Path::new(path));
            if fingerprints.len() > 1
                && (is_named || !accepted.iter().all(|it| it.allows(path, &fingerprints)))
            {
                differences.insert(path.clone(), fingerprints);
            }
        }
        Ok(Comparison {
            group,
            args,
            entries,
            whole,
            differences,
            data,
            databases,
            programs,
            failed_rehearsals,
            limitations,
        })
    }

    fn covers(&self, path: &Path) -> bool {
        let local = self
            .entries
            .values()
            .flatten()
            .filter(|(_, entry)| entry.content != Content::Mounted);
        let mut files = local.map(|(name, _)| name).chain(self.differences.keys());
        files.any(|it| Path::new(it) == path)
            || self.data.keys().any(|it| Path::new(it).starts_with(path))
    }

    /// Returns the content of a regular file in base64, and nothing for any other entry.
    fn content(&self, node: &str, path: &str) -> Result<String> {
        match self.entries[node].get(path).map(|entry| &entry.content) {
            Some(Content::File(_)) => Ok(Node::ssh(node).footprint(
                &self.group.name,
                FootprintAction::Read { path: path.into() },
                None,
            )?),
            _ => Ok(String::new()),
        }
    }

    /// Prints the findings, and returns whether there are none.
    fn show(&self, config: &Config) -> Result<bool> {
        let name = &self.group.name;
        let findings = serde_json::json!({
            "name": name,
            "different_files": Vec::from_iter(self.differences.keys()),
            "different_programs": self.programs,
            "unreplicated_directories": Vec::from_iter(self.data.keys()),
            "failed_rehearsals": self.failed_rehearsals,
        });
        outcome::push("groups", findings);

        let ages = Ages::read(self.group, self.differences.keys().cloned().collect());
        for path in self.differences.keys() {
            say!("{name}: {path} differs");
            for (node, entries) in &self.entries {
                say!(
                    "  {node}: {}{}",
                    describe(entries.get(path)),
                    ages.mark(node, path)
                );
            }
            if !self.args.paths.is_empty() {
                self.show_content(path)?;
            }
        }

        for (path, entry) in self
            .entries
            .values()
            .take(1)
            .flatten()
            .filter(|_| !self.args.paths.is_empty())
        {
            if let Content::Link(target) = &entry.content
                && target.starts_with('/')
                && !places::is_compared(Path::new(target))
            {
                say!("{name}: {path} is a link to {target}, which is not compared");
            }
        }
        for (path, entry) in self.entries.values().take(1).flatten() {
            if entry.content == Content::Mounted && !self.differences.contains_key(path) {
                say!("{name}: {path} is on a volume or a network file system, and is not compared");
            }
        }

        let programs = &self.programs[..if self.args.paths.is_empty() {
            self.programs.len()
        } else {
            0
        }];
        programs.iter().for_each(|it| say!("{name}: {it}"));
        if self.differences.is_empty() && programs.is_empty() {
            let count = self
                .entries
                .values()
                .flat_map(Entries::keys)
                .collect::<BTreeSet<_>>()
                .len();
            say!("{name}: no unexpected differences in {count} files and directories");
        } else if !self.differences.is_empty() {
            say!(
                "Name a path to see its content. Add --copy-from NODE or --accept to resolve the differences."
            );
        }

        self.show_data(config);
        for (node, cause) in &self.failed_rehearsals {
            say!("{name}: the last rehearsal on {node} failed: {cause}");
            say!(
                "  Correct the cause and run `hotspare rehearse {name}`, or run: hotspare drift --group {name} --accept"
            );
        }
        Ok(self.differences.is_empty()
            && programs.is_empty()
            && self.data.is_empty()
            && self.failed_rehearsals.is_empty())
    }

    /// Prints the unreplicated directories, each with its fixes.
    fn show_data(&self, config: &Config) {
        let name = &self.group.name;
        let independent = independent_mounts(config, self.group);

        let mut taken: BTreeSet<String> = config
            .volumes()
            .map(|(_, volume)| volume.name.clone())
            .collect();
        for (directory, example) in &self.data {
            let quoted = shell_quote(directory);
            if is_replicated(self.group, directory) {
                say!(
                    "{name}: {directory} is named after one host, so the service may not use it on the others"
                );
                say!(
                    "  To keep that name on every node, set `hostname` in the group, and restart it."
                );
                say!(
                    "  If the name does not matter, run: hotspare drift --group {name} --accept {quoted}"
                );
                continue;
            }

            let database = self.databases.get(directory);
            match database {
                Some((unit, node)) => say!(
                    "{name}: it uses the database {unit} on {node}, which does not fail over with it"
                ),
                None => {
                    say!("{name}: the data in {directory} is not replicated, for example {example}")
                }
            }
            let has_mount = self
                .group
                .mounts()
                .any(|mount| Path::new(&mount.mount_point).starts_with(directory));
            if independent.contains(directory) {
                say!(
                    "  It belongs to a group that fails over separately. Colocate the groups with `follows`."
                );
            } else if let Some((unit, node)) = database {
                let nodes = config.active_nodes().map(|it| it.name.clone());
                let units = [unit].into_iter().chain(self.group.units.first());
                let words = nodes.chain(units.map(|it| format!("--unit {}", shell_quote(it))));
                say!(
                    "  To add it, run: hotspare setup {} --data {quoted} --group {name} --copy-from {node}",
                    Vec::from_iter(words).join(" ")
                );
            } else if places::can_move(Path::new(directory)) && !has_mount {
                let volume = choose_volume_name(name, directory, &mut taken);
                say!(
                    "  To replicate it, run: hotspare volume add {volume} --group {name} --data {quoted}"
                );
            } else {
                say!("  To replicate it, configure the service to keep it on a volume.");
            }
            say!(
                "  If each node should keep its own, run: hotspare drift --group {name} --accept {quoted}"
            );
        }
    }

    fn show_content(&self, path: &str) -> Result {
        let text = |node: &str| {
            let bytes = BASE64_STANDARD
                .decode(self.content(node, path)?)
                .context(Exit::Protocol, "invalid reply")?;
            Ok::<_, Failure>(String::from_utf8(bytes).unwrap_or_else(|_| "(binary data)".into()))
        };
        let first = &self.group.candidates[0];
        let reference = text(first)?;
        for node in &self.group.candidates[1..] {
            let lines = difference(&reference, &text(node)?);
            if !lines.is_empty() {
                print(format!("--- {first}\n+++ {node}\n{lines}"));
            }
        }
        Ok(())
    }

    fn accept(self) -> Result {
        let data = self
            .data
            .into_keys()
            .filter(|_| !self.args.paths.is_empty())
            .collect();
        let accepted = Accepted {
            files: self.differences,
            data,
            named_after_host: None,
        };
        let name = &self.group.name;
        let files = accepted
            .files
            .keys()
            .map(|path| format!("{name}: {path} may differ until it changes again.\n"));
        let data = accepted
            .data
            .iter()
            .map(|path| format!("{name}: the data in {path} will stay behind in a failover.\n"));
        let rehearsals = self
            .failed_rehearsals
            .keys()
            .map(|node| format!("{name}: the failed rehearsal on {node} will be forgotten.\n"));
        let plan: String = files.chain(data).chain(rehearsals).collect();

        if plan.is_empty() {
            say!("{name}: there is nothing to accept");
        } else if self.args.confirmation.approve(&plan)? {
            for node in &self.group.candidates {
                Node::ssh(node).footprint::<()>(
                    name,
                    FootprintAction::Accept {
                        accepted: accepted.clone(),
                    },
                    None,
                )?;
                if self.failed_rehearsals.contains_key(node) {
                    Node::ssh(node).footprint::<()>(
                        name,
                        FootprintAction::Rehearsed { failure: None },
                        None,
                    )?;
                }
            }
        }
        Ok(())
    }

    /// Returns the paths to copy from `source`. It fails if a named one cannot be copied.
    fn paths_to_copy(&self, source: &str) -> Result<Vec<&String>> {
        let named = &self.args.paths;
        if let Some(directory) = self.data.keys().next().filter(|_| !named.is_empty()) {
            refuse!(
                "{directory} holds data, and only configuration is copied; run `hotspare drift` to see how to replicate it"
            );
        }

        let mut paths = Vec::new();
        let mut problems = Vec::new();
        for name in self.differences.keys() {
            let path = Path::new(name);
            let new = self.entries[source].get(name);
            let found = || self.entries.values().filter_map(|it| it.get(name));
            let is_synced = self.group.syncs(name);
            let is_parent = self.group.syncs_below(name);
            let is_included = places::is_below(path, &self.whole) || is_synced && named.is_empty();
            let is_directory = new.is_some_and(|it| it.content == Content::Directory);
            let is_foreign = found().any(|it| {
                it.has_acl
                    || matches!(
                        it.content,
                        Content::Store(_) | Content::Mounted | Content::Present
                    )
            });

            if is_foreign || !(is_synced || is_parent || places::can_copy(path)) {
                problems.push(format!("{name} has an ACL, is on a mount or is managed by another tool; change it manually, or accept it"));
            } else if new.is_none() && !is_included {
                continue; // The former target of a link may have other users.
            } else if is_directory && !is_included && found().any(|it| Some(it) != new) {
                problems.push(format!(
                    "the directory {name} differs; change its owner and mode manually, or accept it"
                ));
            } else if !named.iter().any(|it| it == path)
                && (belongs_to_machine(name) || !(is_included || is_directory || named.is_empty()))
            {
                problems.push(format!(
                    "{name} differs too; name it to copy it, or accept it"
                ));
            } else {
                paths.push(name);
            }
        }
        if named.is_empty() {
            problems
                .drain(..)
                .for_each(|it| say_error!("hotspare: warning: {it}"));
        }
        ensure_no_problems(&problems)?;
        Ok(paths)
    }

    /// Makes the other candidates match `source`.
    fn copy_from(&self, source: &str) -> Result {
        let paths = self.paths_to_copy(source)?;
        let mut copy = FileCopy::new(self.group, source);
        for (node, found) in &self.entries {
            copy.add_files(node, found, &self.entries[source], &paths)?;
        }
        ensure_no_problems(&copy.problems)?;

        if copy.summary.is_empty() {
            say!("{}: there is nothing to copy", self.group.name);
            if !self.args.confirmation.dry_run {
                copy.run()?;
            }
        } else if self.args.confirmation.approve(&copy.summary)? {
            copy.run()?;
            check_start(self.group, &self.group.candidates);
            say!("No service was reloaded.");
        }
        Ok(())
    }
}

/// Returns the `sync-path` files and the programs of each node.
fn list_trees(group: &Group) -> Result<BTreeMap<&str, Tree>> {
    let mut trees = BTreeMap::new();
    for node in &group.candidates {
        let tree = Node::ssh(node).footprint(&group.name, FootprintAction::List, None)?;
        trees.insert(node.as_str(), tree);
    }
    Ok(trees)
}

/// Adds the chosen `sync-path` files of each node, and notes what keeps them from following.
fn add_synced_files(
    group: &Group,
    trees: &BTreeMap<&str, Tree>,
    entries: &mut BTreeMap<&str, Entries>,
    is_chosen: impl Fn(&str) -> bool,
    notes: &mut Vec<String>,
) -> Result {
    let name = &group.name;
    let is_listed = |path: &str| {
        trees
            .values()
            .all(|it| places::is_below(Path::new(path), &it.roots))
    };
    for (node, tree) in trees.iter().filter(|_| !group.sync_paths.is_empty()) {
        notes.extend(
            tree.refused
                .iter()
                .map(|it| format!("{name} on {node}: {it}")),
        );
        let own = entries.get_mut(*node).expect("every candidate is scanned");
        own.extend(
            tree.entries
                .clone()
                .into_iter()
                .filter(|it| is_chosen(&it.0) && is_listed(&it.0)),
        );
        for (other, theirs) in trees.iter().filter(|it| it.0 != node) {
            own.extend(
                tree.missing_parents(theirs)
                    .into_iter()
                    .filter(|_| tree.roots == theirs.roots),
            );
            let found: Vec<String> = Node::ssh(node).footprint(
                name,
                FootprintAction::Obstacles {
                    tree: Tree {
                        versions: Default::default(),
                        ..theirs.clone()
                    },
                },
                None,
            )?;
            notes.extend(
                found
                    .iter()
                    .map(|it| format!("{name} on {node}, compared with {other}: {it}")),
            );
        }
    }
    Ok(())
}

/// Chooses a volume name for `directory` that is not `taken`, and adds it there.
fn choose_volume_name(group: &str, directory: &str, taken: &mut BTreeSet<String>) -> String {
    let last = directory
        .rsplit('/')
        .next()
        .unwrap_or_default()
        .to_lowercase();
    // A name has at most 32 characters, including the number.
    let stem: String = format!("{group}_{last}")
        .chars()
        .filter(|it| it.is_ascii_alphanumeric() || *it == '_')
        .take(28)
        .collect();
    let mut name = stem.clone();
    let mut number = 1;
    while !taken.insert(name.clone()) {
        number += 1;
        name = format!("{stem}_{number}");
    }
    name
}

fn describe(entry: Option<&Entry>) -> String {
    let Some(Entry {
        content,
        user,
        group,
        mode,
        has_acl,
    }) = entry
    else {
        return "missing".into();
    };
    let acl = if *has_acl { " with an ACL" } else { "" };
    match content {
        Content::File(digest) => format!(
            "{user}:{group} {mode:04o}{acl}, SHA-256 {:08x}...",
            digest >> 32
        ),
        Content::Directory => format!("{user}:{group} {mode:04o}{acl}, directory"),
        Content::Link(target) => format!("{user}:{group}, link to {target}"),
        Content::Present => "present".into(),
        Content::Store(path) => path.clone(),
        Content::Mounted => "on a volume or a network file system, not read".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_with_the_same_name_get_different_volumes() {
        let mut taken = BTreeSet::from(["mail_dovecot".to_owned()]);
        let directories = ["/var/lib/postfix", "/var/spool/postfix", "/var/lib/dovecot"];
        let names = directories.map(|directory| choose_volume_name("mail", directory, &mut taken));
        assert_eq!(names, ["mail_postfix", "mail_postfix_2", "mail_dovecot_2"]);
    }
}
