//! `hotspare drift --copy-from NODE --follow`: adds `sync-path` lines and the timers that change them, and copies their files.

use crate::file_copy::{FileCopy, check_start};
use hotspare_config::Group;
use hotspare_daemon::say;
use hotspare_local_node::active;
use hotspare_os::prelude::*;
use hotspare_rollout::procedure::{Cluster, SshCluster};
use hotspare_rollout::{ensure_no_problems, refuse};
use hotspare_ui::args::Drift;

pub fn run(groups: &[&Group], source: &str, args: &Drift) -> Result<Exit> {
    let [group] = groups else {
        fail!(
            Usage,
            "--follow changes one group",
            help = "Choose it with --group."
        );
    };
    let named = Vec::from_iter(args.paths.iter().map(|path| {
        let path = path.display().to_string();
        path.trim_end_matches('/').to_owned()
    }));
    let base = active::text();
    let mut copy = FileCopy::new(group, source);
    copy.draft = Some(base.clone());
    copy.choose_paths(&named)?;
    let tree = copy.add_synced_files(&group.candidates)?;
    copy.add_timers(group)?;
    ensure_no_problems(&copy.problems)?;
    if let Some(path) = named.iter().find(|it| !tree.entries.contains_key(*it)) {
        refuse!("{path} does not exist on {source}");
    }

    let text = copy.draft.as_deref().unwrap_or(&base);
    let cluster = SshCluster::default();
    if text != base {
        cluster.preview(text)?;
    } else if copy.summary.is_empty() {
        say!("{}: there is nothing to copy", group.name);
    }
    if args.confirmation.approve(&copy.summary)? {
        copy.run()?;
        cluster.distribute(&base, text)?;
        check_start(group, &group.candidates);
    }
    Ok(Exit::Done)
}
