//! `hotspare timeline`: show the events of a failover or switchover.

use hotspare_daemon::{Exit, Failure, print};
use hotspare_status::timeline::{find, gather, page};
use std::path::Path;

mod list;

pub use list::list;

/// Shows the takeover of `group` in `epoch`, or the last one.
pub fn show(
    group: &str,
    epoch: Option<u64>,
    json: bool,
    html: Option<&Path>,
) -> Result<Exit, Failure> {
    let (config, of) = find(group)?;
    let Some(timeline) = gather(&config, &of, epoch) else {
        let why = format!(
            "the journals contain no failover or switchover of {group}\nList the recorded history with: hotspare timeline {group} --list"
        );
        return Err(Failure::new(Exit::No, why));
    };
    if let Some(path) = html {
        let failed = Exit::CantCreate.context(format!("cannot write {}", path.display()));
        // Do not replace the file atomically: the path may be /dev/stdout or a pipe.
        std::fs::write(path, page::render(&timeline)).map_err(failed)?;
    }
    if json {
        print(format!(
            "{}\n",
            serde_json::to_string_pretty(&timeline)
                .map_err(Exit::Software.context("cannot encode JSON"))?
        ));
    } else {
        print(timeline.text());
    }
    Ok(Exit::Done)
}
