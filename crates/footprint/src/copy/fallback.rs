//! Keeps the last files with which a group's service was seen to start and serve.

use super::{Contents, fill, is_copyable, plan};
use crate::{load, save, versions};
use base64::prelude::{BASE64_STANDARD, Engine};
use hotspare_checks::containers::runs_containers;
use hotspare_config::Group;
use hotspare_remote_protocol::footprint::{Replacement, Tree};
use hotspare_volume_steps::scope::LocalScope;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io;

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct WorkingSet {
    pub tree: Tree,
    /// In base64, by digest.
    contents: BTreeMap<u64, String>,
    /// The programs that the units started.
    programs: BTreeSet<String>,
}

impl WorkingSet {
    pub fn new(tree: &Tree, contents: &Contents, programs: BTreeSet<String>) -> Self {
        let encode = |(digest, content)| (digest, BASE64_STANDARD.encode(content));
        Self {
            tree: tree.clone(),
            contents: BTreeMap::from_iter(contents.iter().map(|(it, bytes)| encode((*it, bytes)))),
            programs,
        }
    }

    pub fn load(group: &Group) -> io::Result<Option<Self>> {
        load(group, "working")
    }

    /// Stores this set, which also replaces a damaged one.
    pub fn keep(&self, group: &Group) -> io::Result<()> {
        if Self::load(group).is_ok_and(|stored| stored.as_ref() == Some(self)) {
            return Ok(());
        }
        save(group, "working", self)
    }

    /// Returns the steps that lead from the `current` files to these.
    pub fn steps(&self, current: &Tree) -> Vec<Replacement> {
        let older = &self.tree;
        let all = older.entries.keys().chain(current.entries.keys());
        let paths = all.filter(|path| {
            let mut entries = [older, current]
                .into_iter()
                .filter_map(|it| it.entries.get(*path));
            older.root_of(path).is_some()
                && current.root_of(path).is_some()
                && entries.all(is_copyable)
        });
        let mut steps = plan(&current.entries, &older.entries, paths);
        for step in &mut steps {
            let content = step.digest().and_then(|digest| self.contents.get(&digest));
            step.content = content.cloned().unwrap_or_default();
        }
        steps
    }

    /// Returns whether the service has been upgraded since, so that older files may not suit its programs or its data.
    pub fn is_outdated(
        &self,
        group: &Group,
        steps: &[Replacement],
        scope: &LocalScope,
    ) -> io::Result<bool> {
        let programs = versions::programs(group, scope);
        // A copied program returns together with its files, so only data that it may have migrated is at risk. Any file
        // can name a container's image.
        let selects_program = steps.iter().any(|step| programs.contains(&step.path))
            || versions::units(group).iter().any(|it| runs_containers(it));
        Ok(!self.programs.is_subset(&programs)
            || group.has_data() && selects_program
            || !versions::differences(&self.tree.versions, scope)?.is_empty())
    }
}

/// Returns the steps that undo a fallback, with the `contents` of the newer files.
pub fn way_back(fallback: &[Replacement], contents: &Contents) -> Vec<Replacement> {
    let reverse = |step: &Replacement| Replacement {
        path: step.path.clone(),
        old: step.new.clone(),
        new: step.old.clone(),
        content: String::new(),
    };
    let mut steps = Vec::from_iter(fallback.iter().map(reverse));
    super::sort(&mut steps);
    fill(&mut steps, contents);
    steps
}
