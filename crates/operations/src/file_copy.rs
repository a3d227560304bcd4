//! Makes the files of the other candidates match those of one node, for the commands that have `--copy-from`.

use hotspare_cluster::volume_config::add_sync_paths;
use hotspare_config::Group;
use hotspare_daemon::{say, say_error, shell_quote, strip_controls};
use hotspare_footprint::copy::order;
use hotspare_footprint::files::fingerprint;
use hotspare_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_protocol::footprint::{Agreed, Content, Entries, FootprintAction, Preview, Tree};
use hotspare_remote::Node;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

pub struct FileCopy {
    pub group: Group,
    draft: Option<String>,
    source: String,
    steps: Vec<(String, FootprintAction)>,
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
            steps: Vec::new(),
            summary: String::new(),
            problems: Vec::new(),
        }
    }

    /// Plans to give `targets` the `sync-path` files of a group in `draft`. If it has none, `source` chooses them.
    pub fn prepare(draft: &str, group: &Group, source: &str, targets: &[String]) -> Result<Self> {
        let name = &group.name;
        ensure!(
            group.candidates.iter().any(|it| it == source),
            Usage,
            "cannot copy from {source}: it is not a candidate of group {name}"
        );
        let mut copy = Self::new(group, source);
        copy.draft = Some(draft.into());
        if group.sync_paths.is_empty() {
            let preview: Preview = copy.call(source, FootprintAction::Preview)?;
            let draft = copy
                .draft
                .insert(add_sync_paths(draft, name, &preview.sync_paths)?);
            copy.group = parse(draft)?.group(name).expect("it was edited").clone();
        }

        let tree: Tree = copy.call(source, FootprintAction::List)?;
        for node in targets.iter().filter(|it| *it != source) {
            let obstacles: Vec<String> =
                copy.call(node, FootprintAction::Obstacles { tree: tree.clone() })?;
            copy.problems
                .extend(obstacles.iter().map(|it| format!("{node}: {it}")));

            let theirs: Tree = copy.call(node, FootprintAction::List)?;
            for (name, side) in [(source, &tree), (node, &theirs)] {
                copy.problems
                    .extend(side.refused.iter().map(|it| format!("{name}: {it}")));
            }
            let mut wanted = tree.entries.clone();
            wanted.extend(tree.missing_parents(&theirs));
            let paths = BTreeSet::from_iter(wanted.keys().chain(theirs.entries.keys()));
            copy.add(node, &theirs.entries, &wanted, paths.into_iter().collect())?;
        }
        Ok(copy)
    }

    fn call<T: DeserializeOwned>(&self, node: &str, action: FootprintAction) -> Result<T> {
        Ok(Node::ssh(node).footprint(&self.group.name, action, self.draft.as_deref())?)
    }

    /// Plans the changes of `paths` that turn the `found` entries of `node` into the `wanted` ones.
    pub fn add(
        &mut self,
        node: &str,
        found: &Entries,
        wanted: &Entries,
        mut paths: Vec<&String>,
    ) -> Result {
        paths.retain(|path| found.get(*path) != wanted.get(*path));
        paths.sort_by_key(|path| order(path, wanted.get(*path)));
        for path in paths {
            let both = [found.get(path), wanted.get(path)];
            let source = &self.source;
            let verb = match both.map(|entry| entry.map(|it| it.content == Content::Directory)) {
                _ if both.iter().flatten().any(|it| it.has_acl) => {
                    self.problems.push(format!(
                        "{path} has an ACL; run on {source}: rsync -aAR {} {node}:/",
                        shell_quote(path)
                    ));
                    continue;
                }
                [None, _] => "created",
                [_, None] => "removed",
                [old, new] if old == new => "replaced",
                _ => {
                    self.problems.push(format!("{path} is a directory on only one of {source} and {node}; move it away on {node}"));
                    continue;
                }
            };
            self.summary += &format!("{node}: {} will be {verb}.\n", strip_controls(path));

            let path = path.clone();
            let content = match both[1].map(|it| &it.content) {
                Some(Content::File(_)) => {
                    self.call(source, FootprintAction::Read { path: path.clone() })?
                }
                _ => String::new(),
            };
            let [old, new] = both.map(|entry| entry.cloned().map(Box::new));
            self.steps.push((
                node.into(),
                FootprintAction::Write {
                    path,
                    old,
                    new,
                    content,
                },
            ));
        }
        Ok(())
    }

    pub fn run(&self) -> Result {
        for (node, step) in &self.steps {
            let backup: Option<String> = self.call(node, step.clone()).help(
                "The copy is incomplete. Correct the cause and repeat it, with each link after its target.",
            )?;
            if let Some(backup) = backup {
                say!("{node}: the previous file is kept as {backup}");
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
        for (node, own) in &trees {
            let mut agreed = Agreed::new();
            for (peer, theirs) in trees.iter().filter(|it| it.0 != node) {
                let equal = own
                    .entries
                    .iter()
                    .filter(|(path, it)| theirs.entries.get(*path) == Some(it));
                agreed.insert(
                    peer.to_string(),
                    equal
                        .map(|(path, it)| (path.clone(), fingerprint(Some(it))))
                        .collect(),
                );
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
