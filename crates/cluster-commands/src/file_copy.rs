//! Makes the files of the other candidates match those of one node, for the commands that have `--copy-from`.

use hotspare_config::Group;
use hotspare_daemon::{say, say_error, shell_quote, strip_controls};
use hotspare_footprint::copy::{self, ancestors};
use hotspare_footprint::files::fingerprint;
use hotspare_local_node::edit::parse;
use hotspare_os::paths::FOOTPRINT_STATE;
use hotspare_os::prelude::*;
use hotspare_remote::Node;
use hotspare_remote_protocol::footprint::{
    Accepted, Agreed, Entries, Footprint, FootprintAction, Preview, Replacement, Tree,
};
use hotspare_remote_protocol::volume::{Account, Accounts};
use hotspare_rollout::volume_config::{add_sync_paths, add_units};
use hotspare_ui::detail;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

pub struct FileCopy {
    pub group: Group,
    pub draft: Option<String>,
    source: String,
    /// The change for each node.
    changes: BTreeMap<String, Vec<Replacement>>,
    /// The accounts that each node lacks.
    pub accounts: BTreeMap<String, Accounts>,
    /// The lines for the plan.
    pub summary: String,
    pub problems: Vec<String>,
}

impl FileCopy {
    pub fn new(group: &Group, source: &str) -> Self {
        Self {
            group: group.clone(),
            draft: None,
            source: source.into(),
            changes: BTreeMap::new(),
            accounts: BTreeMap::new(),
            summary: String::new(),
            problems: Vec::new(),
        }
    }

    /// Plans to give `targets` the `sync-path` files of a group in `draft`. If it has none, or with `adds_paths`,
    /// `source` chooses them.
    pub fn prepare(
        draft: &str,
        group: &Group,
        source: &str,
        targets: &[String],
        adds_paths: bool,
    ) -> Result<Self> {
        let name = &group.name;
        ensure!(
            group.candidates.iter().any(|it| it == source),
            Usage,
            "cannot copy from {source}: it is not a candidate of group {name}"
        );
        let mut copy = Self::new(group, source);
        copy.draft = Some(draft.into());
        if adds_paths || group.sync_paths.is_empty() {
            copy.choose_paths(&[])?;
        }
        copy.add_synced_files(targets)?;
        for node in copy.changes.keys() {
            if Node::ssh(node).primary_groups()?.contains(name) {
                copy.problems.push(format!(
                    "{node} runs {name}, and its files differ; use --copy-from {node}, or compare them with `hotspare drift`"
                ));
            }
        }
        Ok(copy)
    }

    /// Adds `sync-path` lines to the draft, for the files that the service uses on the source and for the `named` ones.
    pub fn choose_paths(&mut self, named: &[String]) -> Result {
        let preview: Preview = self.call(&self.source, FootprintAction::Preview)?;
        let name = self.group.name.clone();
        for path in preview.sync_paths.iter().chain(named) {
            if !self.group.syncs(path) {
                let draft = self.draft.as_deref().expect("only a draft is extended");
                let draft = add_sync_paths(draft, &name, std::slice::from_ref(path))?;
                self.group = parse(&draft)?.group(&name).expect("it was edited").clone();
                self.draft = Some(draft);
            }
        }
        Ok(())
    }

    /// Adds the timers to the draft whose jobs change the paths that the group lacked `before`. On a standby, they would
    /// compete with the copy.
    pub fn add_timers(&mut self, before: &Group) -> Result {
        let mut paths = self.group.sync_paths.clone();
        paths.retain(|it| !before.syncs(it));
        let timers: BTreeMap<String, String> =
            self.call(&self.source, FootprintAction::Timers { paths })?;
        for (timer, path) in timers {
            let line =
                format!("{timer} will run only on the primary, because its job changes {path}.");
            self.summary += &(strip_controls(&line) + "\n");
            let draft = self.draft.as_deref().expect("only a draft is extended");
            self.draft = Some(add_units(draft, &self.group.name, &[timer])?);
        }
        Ok(())
    }

    /// Plans to give `targets` all `sync-path` files, except those whose difference is accepted. Returns the source's.
    pub fn add_synced_files(&mut self, targets: &[String]) -> Result<Tree> {
        let source = self.source.clone();
        let tree: Tree = self.call(&source, FootprintAction::List)?;
        let accepted: Accepted = self
            .call::<Footprint>(&source, FootprintAction::Describe)?
            .accepted;
        for node in targets.iter().filter(|it| **it != source) {
            self.check_obstacles(node, tree.clone())?;
            let theirs: Tree = self.call(node, FootprintAction::List)?;
            for (name, side) in [(&source, &tree), (node, &theirs)] {
                self.problems
                    .extend(side.refused.iter().map(|it| format!("{name}: {it}")));
            }
            let mut wanted = tree.entries.clone();
            wanted.extend(tree.missing_parents(&theirs));
            let mut found = theirs.parents.clone();
            found.extend(theirs.entries.clone());

            let paths = wanted.keys().chain(theirs.entries.keys()).filter(|path| {
                let both = [&found, &wanted].map(|it| fingerprint(it.get(*path)));
                !accepted.allows(path, &both.into())
            });
            self.add(node, copy::plan(&found, &wanted, paths))?;
        }
        Ok(tree)
    }

    /// Plans to give `node` the source's version of `paths`, from a comparison of both.
    pub fn add_files(
        &mut self,
        node: &str,
        found: &Entries,
        wanted: &Entries,
        paths: &[&String],
    ) -> Result {
        let steps = copy::plan(found, wanted, paths.iter().copied());
        let mut tree = Tree::default();
        for step in &steps {
            if let Some(new) = &step.new {
                tree.entries.insert(step.path.clone(), new.clone());
            }
        }
        if !tree.entries.is_empty() {
            let mut parents = wanted.clone();
            if !self.group.sync_paths.is_empty() {
                parents.extend(
                    self.call::<Tree>(&self.source, FootprintAction::List)?
                        .parents,
                );
            }
            let above = BTreeSet::from_iter(tree.entries.keys().flat_map(|it| ancestors(it)));
            parents.retain(|path, _| {
                above.contains(path.as_str()) && !tree.entries.contains_key(path)
            });
            tree.parents = parents;
            self.check_obstacles(node, tree)?;
        }
        self.add(node, steps)
    }

    fn call<T: DeserializeOwned>(&self, node: &str, action: FootprintAction) -> Result<T> {
        Ok(Node::ssh(node).footprint(&self.group.name, action, self.draft.as_deref())?)
    }

    /// Plans to create the accounts that `node` lacks for the service and for `tree`.
    fn add_accounts(&mut self, node: &str, tree: &Tree) -> Result<Accounts> {
        let entries = tree.entries.values().chain(tree.parents.values());
        let owners = entries.flat_map(|it| {
            [
                Account::User(it.user.clone()),
                Account::Group(it.group.clone()),
            ]
        });
        let describe = FootprintAction::Accounts {
            owners: owners.collect(),
        };
        let accounts = self.call(&self.source, describe)?;
        let missing: Accounts = self.call(
            node,
            FootprintAction::CreateAccounts {
                accounts,
                dry_run: true,
            },
        )?;
        let users = missing.users.keys().map(|it| format!("user {it}"));
        let names =
            Vec::from_iter(users.chain(missing.groups.keys().map(|it| format!("group {it}"))));
        if !names.is_empty() {
            self.summary += &format!(
                "{node}: {} will be created.\n",
                strip_controls(&names.join(" and "))
            );
            self.accounts.insert(node.into(), missing.clone());
        }
        Ok(missing)
    }

    pub fn new_accounts(&self) -> impl Iterator<Item = String> {
        let all = self.accounts.values();
        all.flat_map(|it| it.users.keys().chain(it.groups.keys()))
            .cloned()
    }

    fn check_obstacles(&mut self, node: &str, mut tree: Tree) -> Result {
        let new = self.add_accounts(node, &tree)?;
        for entry in tree.entries.values_mut() {
            if new.users.contains_key(&entry.user) {
                entry.user = "root".into();
            }
            if new.groups.contains_key(&entry.group) {
                entry.group = "root".into();
            }
        }
        let obstacles: Vec<String> = self.call(node, FootprintAction::Obstacles { tree })?;
        self.problems
            .extend(obstacles.iter().map(|it| format!("{node}: {it}")));
        Ok(())
    }

    fn add(&mut self, node: &str, mut steps: Vec<Replacement>) -> Result {
        let source = &self.source;
        let mut by_verb: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for Replacement { path, old, new, .. } in &steps {
            if old.iter().chain(new).any(|entry| entry.has_acl) {
                self.problems.push(format!(
                    "{path} has an ACL; run on {source}: rsync -aAR {} {node}:/",
                    shell_quote(path)
                ));
            }
            let verb = match (old, new) {
                (None, _) => "created",
                (_, None) => "removed",
                _ => "replaced",
            };
            by_verb.entry(verb).or_default().push(strip_controls(path));
        }
        for (verb, mut paths) in by_verb {
            if !detail::is_shown() && paths.len() > 2 {
                paths = vec![format!(
                    "{} and {} more (see -v)",
                    paths[0],
                    paths.len() - 1
                )];
            }
            self.summary.extend(
                paths
                    .iter()
                    .map(|path| format!("{node}: {path} will be {verb}.\n")),
            );
        }

        let files = Vec::from_iter(steps.iter_mut().filter(|step| step.digest().is_some()));
        let contents = self.read(files.iter().map(|step| step.path.clone()).collect())?;
        for (step, content) in files.into_iter().zip(contents) {
            step.content = content;
        }
        if !steps.is_empty() {
            self.changes.insert(node.into(), steps);
        }
        Ok(())
    }

    /// Returns the contents of the source's files, in base64.
    fn read(&self, paths: Vec<String>) -> Result<Vec<String>> {
        if paths.is_empty() {
            return Ok(Vec::new());
        }
        self.call(&self.source, FootprintAction::ReadAll { paths })
    }

    pub fn run(&self) -> Result {
        hotspare_rollout::begin_changes();
        for (node, accounts) in self.accounts.clone() {
            self.call::<Accounts>(
                &node,
                FootprintAction::CreateAccounts {
                    accounts,
                    dry_run: false,
                },
            )?;
        }
        for (node, steps) in &self.changes {
            let backups: Vec<String> = self
                .call(
                    node,
                    FootprintAction::Install {
                        steps: steps.clone(),
                    },
                )
                .help("Correct the cause, and repeat the command.")?;
            if !detail::is_shown() && backups.len() > 1 {
                say!("{node}: the previous files are kept in {FOOTPRINT_STATE}/backup");
                continue;
            }
            for backup in backups {
                say!(
                    "{node}: the previous file is kept as {}",
                    strip_controls(&backup)
                );
            }
        }
        if self.group.sync_paths.is_empty() {
            Ok(())
        } else {
            self.pair()
        }
    }

    /// Gives all candidates the source's key, and tells them which files are equal, so that later changes follow.
    fn pair(&self) -> Result {
        let mut trees: BTreeMap<&String, Tree> = BTreeMap::new();
        for node in &self.group.candidates {
            trees.insert(node, self.call(node, FootprintAction::List)?);
        }
        let key: String = self.call(
            &self.source,
            FootprintAction::Pair {
                key: None,
                agreed: Agreed::new(),
            },
        )?;
        let changed = BTreeSet::from_iter(self.changes.values().flatten().map(|it| &it.path));
        for (node, own) in &trees {
            let mut agreed = Agreed::new();
            for (peer, theirs) in trees.iter().filter(|it| it.0 != node) {
                let equal = agreed.entry(peer.to_string()).or_default();
                for path in own.entries.keys().chain(changed.iter().copied()) {
                    let entry = own.entries.get(path);
                    if entry == theirs.entries.get(path) && self.group.syncs(path) {
                        equal.insert(path.clone(), fingerprint(entry));
                    }
                }
            }
            self.call::<String>(
                node,
                FootprintAction::Pair {
                    key: Some(key.clone()),
                    agreed,
                },
            )?;
        }
        Ok(())
    }
}

/// Has each of `nodes` test the configuration of its services now, so that status knows the result.
pub fn check_start(group: &Group, nodes: &[String]) {
    for node in nodes.iter().filter(|_| !group.units.is_empty()) {
        let found: Vec<String> = Node::ssh(node)
            .footprint(&group.name, FootprintAction::CheckStart, None)
            .unwrap_or_else(|_| {
                vec!["the start check has not run; run `hotspare doctor` there".into()]
            });
        for text in found {
            say_error!("hotspare: warning: {node}: {text}");
        }
    }
}
