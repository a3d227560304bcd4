//! `hotspare setup --copy-from`: prepares the standbys from the node on which the service is configured.

use super::{FactsByNode, SetupOptions};
use crate::file_copy::FileCopy;
use hotspare_checks::{Code, Finding};
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_rollout::volume_config::add_sync_paths;
use hotspare_rollout::{ensure_no_problems, refuse};
use hotspare_ui::prompt::{ask, is_interactive};

#[derive(Default)]
pub struct Preparation {
    copy: Option<FileCopy>,
    /// The units that a standby gets only with the copy.
    pub new_units: Vec<String>,
    /// The units for keepalived's notify scripts, which no node has yet.
    pub scripts: Vec<String>,
    /// A group that has `sync-path` lines gains parts, which need more.
    pub adds_paths: bool,
}

/// Replaces the value of `--copy-from` with the name of its node.
pub fn resolve_source(options: &mut SetupOptions) -> Result {
    let args = &mut options.args;
    let Some(source) = &mut args.copy_from else {
        return Ok(());
    };
    let Some((name, _)) = options
        .destinations
        .iter()
        .find(|it| it.0 == source || it.1 == source)
    else {
        refuse!("--copy-from names {source}, which is not in the list of nodes");
    };
    source.clone_from(name);
    args.data.is_source_chosen = true;
    Ok(())
}

/// Checks whether the units of `--copy-from` could be copied to every node, so that none is left to be the witness.
fn could_copy_everywhere(options: &SetupOptions, all: &FactsByNode) -> bool {
    let source = options
        .args
        .copy_from
        .as_ref()
        .filter(|_| !is_decided(options, all));
    source.is_some_and(|it| all[it].local_units.len() == all[it].installed.len())
}

/// Returns whether the options or the number of nodes decide which nodes are standbys.
fn is_decided(options: &SetupOptions, all: &FactsByNode) -> bool {
    options.args.all_candidates || !options.args.witnesses.is_empty() || all.len() <= 2
}

/// Suggests a witness if a node that is not meant to be a standby could lose its own files or its running service.
pub fn undecided_witness(options: &SetupOptions, all: &FactsByNode) -> Option<String> {
    let args = &options.args;
    let last = args
        .nodes
        .iter()
        .rfind(|it| Some(*it) != args.copy_from.as_ref())?;
    let has_standby = all.values().filter(|it| !it.installed.is_empty()).count() > 1;
    let has_no_witness =
        !is_decided(options, all) && all.iter().all(|(name, it)| options.is_candidate(name, it));
    let is_harmed = args.copy_from.is_some()
        || all
            .get(last)
            .is_some_and(|it| !it.active.is_empty() && !it.runs)
            && !args.adopt;
    (has_no_witness && is_harmed || could_copy_everywhere(options, all) && !has_standby)
        .then(|| last.clone())
}

/// Counts the source's own unit files as installed on the nodes that will get them.
pub fn add_local_units(options: &mut SetupOptions, all: &mut FactsByNode) -> Result {
    let args = &options.args;
    if let Some(last) = undecided_witness(options, all) {
        refuse!(
            "{last} would become a standby, and lose its own service; add --witness {}, or name another node that only \
             votes, or add --all-candidates",
            options.destinations[&last]
        );
    }
    let Some(name) = &args.copy_from else {
        return Ok(());
    };
    let local = all[name].local_units.clone();
    let is_undecided = could_copy_everywhere(options, all);
    for (node, facts) in all {
        if !(args.witnesses.contains(node) || is_undecided && facts.installed.is_empty()) {
            let missing = Vec::from_iter(
                local
                    .iter()
                    .filter(|it| !facts.installed.contains(it))
                    .cloned(),
            );
            facts.installed.extend(missing.clone());
            options.preparation.new_units.extend(missing);
        }
    }
    Ok(())
}

/// Plans the copy for the group in `draft`. A terminal offers it if any file differs.
pub fn plan(options: &mut SetupOptions, draft: &str) -> Result {
    let config = parse(draft)?;
    let Some(group) = options
        .groups_in(&config)
        .find(|it| !it.units.is_empty())
        .cloned()
    else {
        return Ok(());
    };
    let args = &mut options.args;
    let first = &group.candidates[0];
    let adds_paths = options.preparation.adds_paths;
    let prepare = |source| FileCopy::prepare(draft, &group, source, &group.candidates, adds_paths);
    let may_offer = is_interactive() && !args.yes && !args.dry_run && group.sync_paths.is_empty();

    let mut copy = args.copy_from.as_deref().map(prepare).transpose()?;
    if copy.is_none()
        && may_offer
        && let Ok(offer) = prepare(first)
        && !offer.summary.is_empty()
    {
        let answer = ask(&format!(
            "The service's files differ. Copy them from {first}, now and after each change? [y/N]"
        ))?;
        copy = answer.to_lowercase().starts_with('y').then_some(offer);
    }
    args.data.align_ids |= copy.is_some();
    args.data.new_accounts = copy.iter().flat_map(FileCopy::new_accounts).collect();
    options.preparation.copy = copy;
    Ok(())
}

impl Preparation {
    /// Adds the `sync-path` lines to a configuration.
    pub fn with_paths(&self, text: String) -> Result<String> {
        match &self.copy {
            Some(FileCopy { group, .. }) => add_sync_paths(&text, &group.name, &group.sync_paths),
            None => Ok(text),
        }
    }

    /// Checks whether a finding may disappear with the copy. The start check is repeated afterwards.
    pub fn may_solve(&self, finding: &Finding) -> bool {
        self.copy.is_some()
            && (finding.code == Code::CannotStart || is_about(finding, &self.new_units))
    }

    pub fn names_script(&self, finding: &Finding) -> bool {
        is_about(finding, &self.scripts)
    }

    pub fn creates_accounts(&self, node: &str) -> bool {
        self.copy
            .as_ref()
            .is_some_and(|it| it.accounts.contains_key(node))
    }

    /// Checks whether a standby gains units or accounts, without which it fails the checks of a new configuration.
    pub fn changes_standbys(&self) -> bool {
        !self.new_units.is_empty() || self.copy.as_ref().is_some_and(|it| !it.accounts.is_empty())
    }

    /// Fails with the obstacles of the copy and those of `other` together.
    pub fn check_with<T>(&self, other: Result<T>) -> Result<T> {
        let problems = self.copy.as_ref().map_or(&[][..], |it| &it.problems);
        let value = other.annotate(|failure| {
            failure
                .message
                .extend(problems.iter().map(|it| format!("\n  {it}")))
        })?;
        ensure_no_problems(problems).map(|()| value)
    }

    pub fn summary(&self) -> String {
        let describe = |it: &FileCopy| {
            let mut paths = it.group.sync_paths.clone();
            if !hotspare_ui::detail::is_shown() && paths.len() > 4 {
                paths.sort_by_key(String::len);
                paths.splice(3.., [format!("and {} more", paths.len() - 3)]);
            }
            format!(
                "{}These paths will follow the primary: {}\n",
                it.summary,
                paths.join(" ")
            )
        };
        self.copy.iter().map(describe).collect()
    }

    pub fn run(&self) -> Result {
        self.copy.iter().try_for_each(FileCopy::run)
    }
}

/// Checks whether the subject of `finding` is one of the units or files with these `names`.
fn is_about(finding: &Finding, names: &[String]) -> bool {
    let subject = finding.subject.as_deref().map(std::path::Path::new);
    subject.is_some_and(|subject| names.iter().any(|name| subject.ends_with(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_subject_dismisses_a_finding() {
        let names = ["db.service", "check-1.sh"].map(String::from);
        let finding = Finding::from("mariadb.service needs db.service".to_owned());
        assert!(!is_about(&finding, &names));
        for (subject, expected) in [
            ("db.service", true),
            ("/etc/hotspare/check-1.sh", true),
            ("mariadb.service", false),
        ] {
            let finding = finding.clone().with_subject(subject);
            assert_eq!(is_about(&finding, &names), expected, "{subject}");
        }
    }
}
