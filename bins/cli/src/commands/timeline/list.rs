//! `hotspare timeline --list`: merge the takeover history of all candidates.

use hotspare_daemon::{Exit, Failure, print};
use hotspare_local::moves::FailoverRecord;
use hotspare_node::node;
use hotspare_remote::{NodeReply, NodeRequest};
use hotspare_status::timeline::{date, find, local_history};
use hotspare_ui::format::span;

pub fn list(group: &str, json: bool) -> Result<Exit, Failure> {
    let (me, of) = (node::config_and_name().map(|(_, me)| me), find(group)?.1);
    let ask = |node: &String| match me.as_ref() {
        Some(me) if me == node => local_history(group).map_err(|failure| failure.message),
        _ => match hotspare_remote::call(
            node,
            &NodeRequest::Moves {
                group: group.into(),
            },
        ) {
            Ok(NodeReply::Moves { moves }) => Ok(moves),
            Ok(other) => Err(format!("unexpected reply {other:?}")),
            Err(error) => Err(error.reason),
        },
    };
    let entries = |node| {
        ask(node)
            .inspect_err(|why| eprintln!("hotspare: cannot read the history of {node}: {why}"))
            .ok()
    };
    let entries: Vec<Vec<FailoverRecord>> = of.candidates.iter().filter_map(entries).collect();
    if entries.is_empty() {
        return Err(Failure::new(
            Exit::Unavailable,
            format!("no candidate of {group} is reachable\nRun this command on one of them."),
        ));
    }
    let mut all = entries.concat();
    all.sort_by_key(|one| one.at_ms);
    if json {
        print(format!(
            "{}\n",
            serde_json::to_string_pretty(&all)
                .map_err(Exit::Software.context("cannot encode JSON"))?
        ));
    } else if all.is_empty() {
        print(format!("no takeover of {group} has been recorded\n"));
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
