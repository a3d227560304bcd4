//! `hotspare timeline`: show the events of a failover or switchover.

use hotspare_daemon::print;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_status::timeline::{find, gather, page};
use std::path::Path;

mod list;

pub use list::list;

/// Shows the takeover of `group` in `epoch`, or the last one.
pub fn show(group: &str, epoch: Option<u64>, json: bool, html: Option<&Path>) -> Result<Exit> {
    let (config, of) = find(group)?;
    let Some(timeline) = gather(&config, &of, epoch) else {
        fail!(
            No,
            "the journals contain no failover or switchover of {group}",
            help = "List the recorded history with: hotspare timeline {group} --list"
        );
    };

    if let Some(path) = html {
        // Do not replace the file atomically: the path may be /dev/stdout or a pipe.
        std::fs::write(path, page::render(&timeline)).writing(path)?;
    }
    if json {
        print_json(&timeline)?;
    } else {
        print(timeline.text());
    }
    Ok(Exit::Done)
}

fn print_json(value: &impl serde::Serialize) -> Result {
    say!(
        "{}",
        serde_json::to_string_pretty(value).context(Exit::Software, "cannot encode JSON")?
    );
    Ok(())
}
