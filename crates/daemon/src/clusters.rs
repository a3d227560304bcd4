//! The clusters of this machine, and the choice of the one that a request means.
//!
//! A machine has one cluster in `cluster.kdl`, and can be a witness of others in `clusters.d`. A name alone does not
//! identify a cluster, because two sites may choose the same one, so the keys of its nodes must match too.

use crate::permissions::other_cluster_files;
use crate::{active_config, identity};
use hotspare_config::{Config, Node, PATH};
use hotspare_os::paths::CLUSTERS;
use hotspare_os::prelude::*;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// A cluster that is configured on this machine.
pub struct InstalledCluster {
    pub file: PathBuf,
    pub config: Config,
    /// This machine's name in it.
    pub me: Option<String>,
}

/// Returns the paths that can hold a configuration, starting with [`PATH`].
pub fn files() -> impl Iterator<Item = PathBuf> {
    std::iter::once(PATH.into()).chain(other_cluster_files())
}

/// Returns the clusters whose file or its last good copy is valid.
#[must_use]
pub fn installed() -> Vec<InstalledCluster> {
    let load = |file: PathBuf| {
        let config = active_config::find(&file, active_config::parse)
            .ok()?
            .config;
        let me = identity::this_node(&config, None)
            .ok()
            .map(|node| node.name.clone());
        Some(InstalledCluster { file, config, me })
    };
    files().filter_map(load).collect()
}

/// Returns the text of each installed cluster.
#[must_use]
pub fn texts() -> Vec<String> {
    let valid = files().filter_map(|file| active_config::find(&file, active_config::parse).ok());
    valid
        .filter_map(|found| active_config::read_as_standard_kdl(&found.file).ok())
        .collect()
}

/// Returns whether `state` has registers that do not belong to the cluster of another file than `file`.
#[must_use]
pub fn has_registers(file: &Path, state: &Path) -> bool {
    let others: Vec<_> = installed()
        .into_iter()
        .filter(|it| it.file != file)
        .map(|it| it.config.cluster)
        .collect();
    let mut entries = std::fs::read_dir(state).into_iter().flatten().flatten();
    entries.any(|entry| {
        entry.path().is_dir() && others.iter().all(|name| entry.file_name() != name.as_str())
    })
}

/// Refuses an `operation` that would affect all clusters of this machine, if there are several.
///
/// Fails with the names of the clusters, and `help`.
pub fn ensure_single(operation: &str, help: &str) -> Result {
    let names: Vec<String> = installed()
        .into_iter()
        .map(|it| it.config.cluster)
        .collect();
    if names.len() < 2 {
        return Ok(());
    }
    Err(failure!(
        No,
        "cannot {operation}: it votes in the clusters {}",
        names.join(", "),
        help = "{help}"
    ))
}

/// Refuses to replace the machine's key while several clusters know it.
///
/// Fails if the machine has several clusters.
pub fn ensure_key_is_unshared() -> Result {
    ensure_single(
        "replace its key",
        "First move the votes of the other clusters away; see \"Change the voters\" in nodes.md.",
    )
}

/// The cluster that a request names. Without names and keys, it means the one in [`PATH`].
#[derive(Clone, Copy)]
pub struct ClusterSelector<'a> {
    /// Its name, or both names while it is renamed.
    pub names: &'a BTreeSet<String>,
    /// The public keys of its nodes. `setup` sends none, because it has compared the clusters itself.
    pub keys: &'a BTreeSet<String>,
}

impl ClusterSelector<'_> {
    fn has_key(&self, node: &Node) -> bool {
        self.keys.contains(&identity::format_public_key(&node.key))
    }

    /// Returns whether the request may mean `config`, in which the machine is the node `me`. The keys of witnesses
    /// prove nothing, because clusters share them.
    #[must_use]
    pub fn matches(&self, config: &Config, me: Option<&str>) -> bool {
        let is_candidate = |name: &str| config.groups_of(name).next().is_some();
        let mut peers = config
            .nodes
            .iter()
            .filter(|node| Some(node.name.as_str()) != me);
        let is_related = peers.any(|node| {
            self.has_key(node) && (is_candidate(&node.name) || me.is_some_and(is_candidate))
        });

        if self.names.contains(&config.cluster) {
            is_related || self.keys.is_empty()
        } else {
            // The machine may have missed a change of the name.
            is_related
                && (self.names.is_empty() || config.nodes.iter().all(|node| self.has_key(node)))
        }
    }

    /// Returns the file that has the cluster, or that would get it. `is_abandoned` tells whether another cluster in
    /// [`PATH`] may be replaced.
    ///
    /// Fails if another cluster has the same name, and with it the same directory of registers.
    pub fn select(
        &self,
        installed: &[InstalledCluster],
        is_abandoned: impl FnOnce() -> bool,
    ) -> Result<PathBuf> {
        if self.names.is_empty() && self.keys.is_empty() {
            return Ok(PATH.into());
        }

        let is_main = |it: &InstalledCluster| it.file == Path::new(PATH);
        let has_name = |it: &InstalledCluster| self.names.contains(&it.config.cluster);
        let known_keys = |it: &InstalledCluster| {
            it.config
                .nodes
                .iter()
                .filter(|node| self.has_key(node))
                .count()
        };
        let matching = installed
            .iter()
            .filter(|it| self.matches(&it.config, it.me.as_deref()));
        let own = matching.max_by_key(|it| (has_name(it), known_keys(it), is_main(it)));
        let file = match own {
            Some(own) => own.file.clone(),
            None if !installed.iter().any(is_main) || is_abandoned() => PATH.into(),
            None => self.unused_file(installed)?,
        };

        match installed.iter().find(|it| has_name(it) && it.file != file) {
            None => Ok(file),
            Some(InstalledCluster { file, config, .. }) => {
                let cause = format!(
                    "it belongs to another cluster with the name {} ({})",
                    config.cluster,
                    file.display()
                );
                Err(failure!(
                    No,
                    "{cause}",
                    help = "Clusters that share a machine need different names."
                ))
            }
        }
    }

    fn unused_file(&self, installed: &[InstalledCluster]) -> Result<PathBuf> {
        let message = "it belongs to another cluster";
        let name = self
            .names
            .first()
            .ok_or_else(|| Failure::new(Exit::No, message))?
            .replace('/', "-");

        let path = |stem: &str| Path::new(CLUSTERS).join(format!("{stem}.kdl"));
        Ok(path(&unused_name(&name, |stem| {
            installed.iter().any(|it| it.file == path(stem))
        })))
    }
}

/// Returns `name`, with a number appended if it is taken.
pub fn unused_name(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let numbered = (2..u32::MAX).map(|number| format!("{name}-{number}"));
    std::iter::once(name.to_owned())
        .chain(numbered)
        .find(|it| !is_taken(it))
        .expect("few names are taken")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(file: &str, name: &str, keys: &str) -> InstalledCluster {
        let mut config =
            Config::parse(PATH, include_str!("../../../kdl-examples/three-node.kdl")).unwrap();
        config.cluster = name.into();
        config
            .nodes
            .iter_mut()
            .zip(keys.bytes())
            .for_each(|(node, key)| node.key = [key; 32]);
        InstalledCluster {
            file: file.into(),
            config,
            me: Some("witness".into()),
        }
    }

    #[test]
    fn a_request_never_reaches_another_cluster() {
        let installed = [
            cluster(PATH, "one", "abw"),
            cluster("/etc/hotspare/clusters.d/old.kdl", "two", "cdw"),
        ];
        for (case, names, keys, expected) in [
            ("a local command", "", "", Some("cluster")),
            ("the first", "one", "abw", Some("cluster")),
            ("the second", "two", "cdw", Some("old")),
            ("keys alone", "", "cdw", Some("old")),
            ("a stranger's keys alone", "", "efw", None),
            ("a replaced candidate", "two", "cxw", Some("old")),
            ("a missed new name", "new", "cdw", Some("old")),
            ("a new cluster", "new", "efw", Some("new")),
            (
                "a candidate that is its witness",
                "new",
                "efwa",
                Some("new"),
            ),
            ("a file name that is taken", "old", "", Some("old-2")),
            ("a namesake", "one", "efw", None),
            ("a new name that is taken", "two one", "cdw", None),
        ] {
            let names = names.split_whitespace().map(String::from).collect();
            let keys = keys
                .bytes()
                .map(|key| identity::format_public_key(&[key; 32]))
                .collect();
            let file = ClusterSelector {
                names: &names,
                keys: &keys,
            }
            .select(&installed, || false)
            .ok();
            assert_eq!(
                file.as_deref().and_then(|file| file.file_stem()?.to_str()),
                expected,
                "{case}"
            );
        }
    }
}
