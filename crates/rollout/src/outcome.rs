//! Waits until a distributed configuration is in effect, cannot proceed, or has been undone.

use crate::distribute::{Rollout, roll_back};
use hotspare_daemon::say;
use hotspare_ipc::activation::Progress;
use hotspare_local_node::edit::parse;
use hotspare_os::{prelude::*, wait};
use hotspare_remote::NodeRequest;
use hotspare_ui::progress::ProgressBar;
use std::time::Duration;

/// It begins again whenever an import advances.
const TIMEOUT: Duration = Duration::from_secs(90);

/// Returns whether the nodes, each with this progress, will come no further by themselves.
#[must_use]
pub fn is_final(all: &[Progress], has_all_nodes: bool) -> bool {
    match all.iter().max() {
        Some(Progress::Undone(_)) => all.iter().all(|it| matches!(it, Progress::Undone(_))),
        Some(Progress::Applying | Progress::Copying(_)) => false,
        Some(Progress::AwaitsNode(_)) => !has_all_nodes,
        _ => true,
    }
}

fn copied(all: &[Progress]) -> Option<u64> {
    match all.iter().max()? {
        Progress::Copying(percent) => Some(*percent),
        _ => None,
    }
}

impl Rollout {
    /// Fails unless the reachable nodes have done all that they can for `text`.
    pub(crate) fn await_outcome(&self, text: &str) -> Result {
        let config = parse(text)?;
        let request = NodeRequest::Progress {
            settings: config.settings,
        };
        let names = self.nodes.iter().map(|(name, _)| name);
        let candidates = Vec::from_iter(names.filter(|it| config.groups_of(it).next().is_some()));
        let is_final = |all: &Vec<Progress>| is_final(all, self.unreachable.is_empty());
        let mut lost = None;
        let mut ask_all = || {
            lost = None;
            let ask = |name: &&String| {
                self.hosts
                    .node(name)
                    .json(&request)
                    .unwrap_or_else(|error| {
                        let why = format!("{name} does not report its progress: {}", error.reason);
                        if error.unreachable {
                            lost = Some(why.clone());
                        }
                        Some(Progress::Deferred(why))
                    })
            };
            candidates.iter().filter_map(ask).collect()
        };
        let (mut bar, mut shown) = (ProgressBar::new("copying the data"), None);
        let all = loop {
            let has_advanced = |all: &Vec<Progress>| copied(all) > shown;
            let all = wait::poll(TIMEOUT, 300, &mut ask_all, |it| {
                is_final(it) || has_advanced(it)
            });
            let Some(percent) = copied(&all).filter(|_| has_advanced(&all)) else {
                break all;
            };
            bar.set(percent);
            shown = Some(percent);
        };
        if shown.is_some() && all.iter().all(|it| *it == Progress::InEffect) {
            bar.set(100);
        }
        drop(bar);

        match all.iter().max() {
            Some(Progress::Undone(why)) if is_final(&all) => {
                // A witness does not learn of it, and the other files should not keep the edit.
                let _locked = Rollout::begin(self.hosts, &config)?;
                let rollback = roll_back(self.hosts, &Vec::from_iter(&self.nodes));
                fail!(
                    No,
                    "the change was undone, because {why}\n{rollback}",
                    help = "Correct the edit, and push it again."
                )
            }
            Some(Progress::Undone(why)) => fail!(
                No,
                "only some nodes have undone the change; {why}",
                help = "Run: hotspare status"
            ),
            Some(Progress::Failed(why)) => fail!(
                No,
                "all reachable nodes have the change, but it is not in effect: {why}"
            ),
            _ if !is_final(&all) => fail!(
                TempFail,
                "the change is still being applied",
                help = "To wait for it, run: hotspare status --wait"
            ),
            _ if let Some(why) = lost => fail!(
                TempFail,
                "{why}",
                help = "To see whether the change is in effect, run: hotspare status --wait"
            ),
            Some(Progress::Deferred(why) | Progress::AwaitsNode(why)) => say!("pending: {why}"),
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::activation::Rejection;

    #[test]
    fn a_command_waits_only_while_the_nodes_can_come_further() {
        use Progress::*;
        let undone = || {
            Undone(Rejection {
                settings: 1,
                node: "alpha".into(),
                reason: String::new(),
            })
        };
        let text = String::new;
        for (all, with_all_nodes, with_one_missing) in [
            (vec![], true, true),
            (vec![InEffect, Deferred(text())], true, true),
            (vec![InEffect, Applying], false, false),
            (vec![Copying(5), Applying], false, false),
            (vec![InEffect, AwaitsNode(text())], false, true),
            (vec![Applying, Failed(text())], true, true),
            (vec![InEffect, undone()], false, false),
            (vec![undone(), undone()], true, true),
        ] {
            let found = (is_final(&all, true), is_final(&all, false));
            assert_eq!(found, (with_all_nodes, with_one_missing), "{all:?}");
        }
    }
}
