//! The warnings in the plan of `setup`. Confirming the plan accepts the differences that they name.

use super::{FactsByNode, SetupOptions};
use hotspare_config::Group;
use hotspare_daemon::{shell_quote, strip_controls};
use hotspare_footprint::files::{add_root, fingerprint, scan_nodes};
use hotspare_footprint::places;
use hotspare_os::prelude::*;
use hotspare_remote::Node;
use hotspare_remote_protocol::footprint::{Accepted, Entries, FootprintAction, Preview, Roots};
use hotspare_rollout::ensure_no_problems;
use hotspare_rollout::migration::Migration;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

pub struct Findings<'a> {
    /// The planned configuration.
    draft: &'a str,
    group: &'a Group,
    warnings: Vec<String>,
    /// The directories with data outside the volumes, each with its unit.
    data: BTreeMap<String, String>,
    accepted: Accepted,
    suspension_obstacle: Option<String>,
}

impl<'a> Findings<'a> {
    /// Inspects every node. The data of a standby counts too, because it may be receiving the service's own replication.
    pub fn gather(
        draft: &'a str,
        group: &'a Group,
        all: &FactsByNode,
        migration: Option<&Migration>,
        options: &SetupOptions,
    ) -> Result<Findings<'a>> {
        let preparation = &options.preparation;
        let mut findings = Findings {
            draft,
            group,
            warnings: Vec::new(),
            data: BTreeMap::new(),
            accepted: Accepted::default(),
            suspension_obstacle: None,
        };
        findings.accepted.named_after_host = migration.and_then(|it| it.named_after_host.clone());

        let mut previews = BTreeMap::new();
        for (node, _) in all.iter().filter(|(_, facts)| !facts.standalone) {
            let preview = Node::ssh(node)
                .footprint::<Preview>(&group.name, FootprintAction::Preview, Some(draft))
                .map_err(Failure::from);
            previews.extend(
                findings
                    .or_warn(preview)
                    .map(|preview| (node.as_str(), preview)),
            );
        }

        ensure_no_problems(&useless_checks(group, &previews, &preparation.scripts))?;
        findings.data = previews.values().flat_map(|it| it.data.clone()).collect();
        let writable = previews.values().flat_map(|it| it.writable.clone());
        findings.add_directories(writable.collect(), &options.args.exclude);

        if group
            .candidates
            .iter()
            .all(|it| previews.contains_key(it.as_str()))
        {
            let mut roots = Roots::new();
            previews
                .values()
                .flat_map(|it| it.roots.clone())
                .for_each(|(path, depth)| add_root(&mut roots, path, depth));
            if let Some(entries) = findings.or_warn(scan_nodes(group, Some(draft), roots)) {
                findings.add_differences(&entries);
            }
            findings
                .warnings
                .retain(|text| !migration.is_some_and(|it| it.summary.contains(text)));
        }

        let mut nodes_by_text: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (node, mut preview) in previews {
            let lasting = preview
                .findings
                .iter()
                .filter(|it| !preparation.names_script(it))
                .filter(|it| node == group.candidates[0] || !preparation.may_solve(it));
            preview.warnings.extend(lasting.map(|it| it.describe()));
            for text in preview.warnings {
                nodes_by_text.entry(text).or_default().push(node);
            }
        }
        findings.warnings.extend(
            nodes_by_text
                .iter()
                .map(|(text, nodes)| format!("{}: {text}", nodes.join(", "))),
        );
        findings.suspension_obstacle = group.candidates.iter().find_map(|node| {
            let why = all.get(node)?.suspension_obstacle.as_ref()?;
            Some(format!("on {node}, {why}"))
        });
        Ok(findings)
    }

    pub fn summary(&self) -> String {
        let mut text: String = self
            .warnings
            .iter()
            .map(|it| format!("warning: {}.\n", strip_controls(it)))
            .collect();
        if let Some(why) = &self.suspension_obstacle {
            let why = strip_controls(why);
            text += &format!("A loss of quorum kills the group instead of suspending it: {why}.\n");
        }
        let has_accepted =
            !self.accepted.files.is_empty() || self.accepted.named_after_host.is_some();
        if self.group.enforces_footprint && has_accepted {
            text += "In a new group, the files named above count as accepted, so status will not \
                     report them.\n";
        }
        text
    }

    /// Lists the directories with data that would stay behind, each with its unit.
    pub fn unreplicated(&self) -> impl Iterator<Item = (&String, &String)> {
        self.data.iter().filter(|_| self.group.enforces_footprint)
    }

    pub fn accept(&self) -> Result {
        for node in self
            .group
            .candidates
            .iter()
            .filter(|_| self.group.enforces_footprint)
        {
            let action = FootprintAction::Accept {
                accepted: self.accepted.clone(),
            };
            Node::ssh(node).footprint::<()>(&self.group.name, action, Some(self.draft))?;
        }
        Ok(())
    }

    /// An inspection that fails is no reason to refuse the service.
    fn or_warn<T>(&mut self, result: Result<T>) -> Option<T> {
        result
            .map_err(|failure| {
                self.warnings
                    .push(format!("the checks are incomplete: {failure}"))
            })
            .ok()
    }

    fn mounts(&self) -> Vec<PathBuf> {
        self.group
            .mounts()
            .map(|mount| PathBuf::from(&mount.mount_point))
            .collect()
    }

    /// Accepts the `excluded` directories, and names the others that a service has data in or may write to.
    fn add_directories(&mut self, mut writable: BTreeMap<String, String>, excluded: &[String]) {
        let directories = excluded.iter().filter(|it| it.starts_with('/'));
        self.accepted.data = directories
            .map(|it| it.trim_end_matches('/').into())
            .collect();
        writable.extend(self.data.clone());
        writable.retain(|path, _| !self.accepted.data.contains(path));

        let mounts = self.mounts();
        for (path, unit) in &writable {
            let fix = if places::can_replicate(Path::new(path))
                && !mounts.iter().any(|it| it.starts_with(path))
            {
                format!(
                    "add --data {}, or use --database for a database's own replication",
                    shell_quote(path)
                )
            } else if path.starts_with("/home/") {
                "add --data with the service's own directory in it".into()
            } else {
                "configure the service to keep it on a volume".into()
            };
            let verb = if self.data.contains_key(path) {
                "has"
            } else {
                "may later store"
            };
            self.warnings.push(format!(
                "{unit} {verb} data in {path}, which will stay behind in a failover. To \
                 replicate it, {fix}"
            ));
        }
    }

    fn add_differences(&mut self, entries: &BTreeMap<&str, Entries>) {
        let first = self.group.candidates[0].as_str();
        for path in entries
            .values()
            .flat_map(Entries::keys)
            .collect::<BTreeSet<_>>()
        {
            let is_data = self
                .data
                .keys()
                .chain(&self.accepted.data)
                .any(|it| Path::new(path).starts_with(it));
            if is_data || self.group.syncs(path) || self.group.syncs_below(path) {
                continue;
            }
            let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
            for (node, theirs) in entries
                .iter()
                .filter(|(_, it)| it.get(path) != entries[first].get(path))
            {
                self.accepted.files.insert(
                    path.clone(),
                    entries
                        .values()
                        .map(|it| fingerprint(it.get(path)))
                        .collect(),
                );

                if theirs.contains_key(path) {
                    self.warnings
                        .push(format!("{path} differs between {first} and {node}"));
                } else if theirs.contains_key(parent) || !entries[first].contains_key(parent) {
                    self.warnings.push(format!(
                        "{node} lacks {path}. If the service needs it, run on {first}: rsync -aR {} {node}:/", shell_quote(path)
                    ));
                }
            }
        }
    }
}

/// Describes the checks that fail on every candidate. No node has the `scripts` of an adoption yet.
fn useless_checks(
    group: &Group,
    previews: &BTreeMap<&str, Preview>,
    scripts: &[String],
) -> Vec<String> {
    let failing = |node: &String| previews.get(node.as_str()).map(|it| &it.failing_checks);
    let mut found = failing(&group.candidates[0]).cloned().unwrap_or_default();
    found.retain(|target, _| {
        let fails = |node| failing(node).is_some_and(|it| it.contains_key(target));
        group.candidates.iter().all(fails) && !scripts.iter().any(|it| target.ends_with(it))
    });
    let describe = |(target, cause): (String, String)| {
        let cause = strip_controls(&cause);
        format!(
            "the check {target:?} fails on every candidate: {cause}; make it pass first, or give a slow one more time, as in --check 'PROGRAM timeout=5s'"
        )
    };
    found.into_iter().map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_remote_protocol::footprint::{Content, Entry};

    fn with_findings(test: impl FnOnce(Findings)) {
        let draft = include_str!("../../../../kdl-examples/volume.kdl");
        let config = hotspare_local_node::edit::parse(draft).unwrap();
        test(Findings {
            suspension_obstacle: None,
            draft,
            group: &config.groups[0],
            warnings: Vec::new(),
            data: BTreeMap::new(),
            accepted: Accepted::default(),
        });
    }

    #[test]
    fn only_excluded_data_is_accepted() {
        with_findings(|mut findings| {
            let of_db = |path: &str| (path.to_owned(), "db.service".to_owned());
            findings.data = ["/var/lib/db", "/var/lib/own"].map(of_db).into();
            let excluded = ["/var/lib/own/".into(), "other.service".into()];
            findings.add_directories([of_db("/var/lib/empty")].into(), &excluded);

            assert_eq!(Vec::from_iter(&findings.accepted.data), ["/var/lib/own"]);
            let offers = |path| findings.summary().contains(&format!("add --data {path},"));
            assert_eq!(
                ["/var/lib/empty", "/var/lib/own"].map(offers),
                [true, false]
            );
        });
    }

    #[test]
    fn a_missing_directory_is_named_once_and_accepted_with_its_files() {
        with_findings(|mut findings| {
            let files = ["/etc/a", "/etc/a/b"]
                .map(|path| (path.to_owned(), Entry::unread(Content::Present)));
            findings.add_differences(&[("alpha", files.into()), ("beta", Entries::new())].into());

            assert_eq!(
                findings.warnings,
                [
                    "beta lacks /etc/a. If the service needs it, run on alpha: rsync -aR /etc/a beta:/"
                ]
            );
            assert_eq!(findings.accepted.files.len(), 2);
        });
    }

    #[test]
    fn only_a_check_that_fails_on_every_candidate_is_refused() {
        with_findings(|findings| {
            let failing = |targets: &[&str]| Preview {
                failing_checks: targets
                    .iter()
                    .map(|it| (it.to_string(), "timed out".into()))
                    .collect(),
                ..Preview::default()
            };
            let alpha = failing(&["/slow", "/one", "/etc/new.sh"]);
            let previews = [
                ("alpha", alpha),
                ("beta", failing(&["/slow", "/etc/new.sh"])),
            ];
            let found = useless_checks(findings.group, &previews.into(), &["new.sh".into()]);
            assert!(
                matches!(&found[..], [it] if it.contains("/slow")),
                "{found:?}"
            );
        });
    }
}
