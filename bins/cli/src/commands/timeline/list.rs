//! `hotspare timeline --list`: merge the takeover history of all candidates.

use hotspare_daemon::print;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::moves::FailoverRecord;
use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_remote::Node;
use hotspare_status::timeline::{date, find, local_history};
use hotspare_ui::format::span;

pub fn list(group: &str, json: bool) -> Result<Exit> {
    let me = node::config_and_name().map(|(_, me)| me);
    let mut entries = Vec::new();
    for node in &find(group)?.1.candidates {
        let history = if me.as_ref() == Some(node) {
            local_history(group).map_err(String::from)
        } else {
            Node::ssh(node).moves(group).map_err(|error| error.reason)
        };
        match history {
            Ok(records) => entries.push(records),
            Err(why) => say_error!("hotspare: cannot read the history of {node}: {why}"),
        }
    }
    if entries.is_empty() {
        fail!(
            Unavailable,
            "no candidate of {group} is reachable",
            help = "Run this command on one of them."
        );
    }

    let mut all = entries.concat();
    all.sort_by_key(|one| one.at_ms);
    if json {
        super::print_json(&all)?;
    } else if all.is_empty() {
        say!("no takeover of {group} has been recorded");
    } else {
        print(all.iter().map(line).collect::<String>());
    }
    Ok(Exit::Done)
}

fn line(one: &FailoverRecord) -> String {
    let what = match one.from.as_ref().zip(one.out_ms) {
        Some((from, ms)) => format!("{from} -> {}, units started within {}", one.to, span(ms)),
        None => format!("started on {}", one.to),
    };
    format!("{}  epoch {}  {what}\n", date(one.at_ms), one.epoch)
}
