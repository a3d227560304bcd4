//! Applies a configuration on all reachable nodes or on none. Every node validates it first.

use crate::remote::{NodeReply, NodeRequest, call};
use crate::ui::diff::difference;
use crate::ui::prompt::confirm;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, print, say};

/// Applies `text` on every reachable node that it names.
pub fn distribute(text: &str, dry_run: bool, yes: bool) -> Result<Exit, Failure> {
    let config = Config::parse(PATH, text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))?;
    let (mut reachable, mut unreachable, mut problems) = (Vec::new(), Vec::new(), Vec::new());
    let mut diffs: Vec<(String, Vec<String>)> = Vec::new();
    for node in config.active_nodes() {
        let name = node.name.clone();
        let previous = match call(&name, &NodeRequest::Read) {
            Ok(NodeReply::Text { text }) => Some(text).filter(|text| !text.is_empty()), // Empty on a new node.
            Ok(_) => None,
            Err(error) if error.unreachable => {
                unreachable.push(format!("{name} ({})", error.reason));
                continue;
            }
            Err(error) => {
                problems.push(format!("{name}: {}", error.reason));
                continue;
            }
        };
        if let Err(error) = call(&name, &NodeRequest::Predict { text: text.into() }) {
            problems.push(format!("{name}: {}", error.reason));
        }
        let change = difference(previous.as_deref().unwrap_or_default(), text);
        match diffs.iter_mut().find(|(known, _)| *known == change) {
            Some((_, names)) => names.push(name.clone()),
            None => diffs.push((change, vec![name.clone()])),
        }
        reachable.push((name, previous));
    }
    if !problems.is_empty() {
        return Err(Failure::new(Exit::No, format!("no changes were made:\n  {}", problems.join("\n  "))));
    }
    for (change, names) in &diffs {
        let change = if change.is_empty() { "  no changes\n" } else { change.as_str() };
        print(format!("{}:\n{change}", names.join(", ")));
    }
    unreachable
        .iter()
        .for_each(|name| eprintln!("hotspare: warning: {name} is unreachable and keeps its old configuration"));
    if dry_run {
        return Ok(Exit::Done);
    }
    if !yes {
        confirm("Apply this configuration?")?;
    }
    for (done, (name, _)) in reachable.iter().enumerate() {
        let result = call(name, &NodeRequest::Install { text: text.into(), open: true });
        if let Err(error) = result.and_then(|_| call(name, &NodeRequest::Apply)) {
            let rollback = roll_back(&reachable[..=done]);
            return Err(Failure::new(Exit::No, format!("{name}: {}; {rollback}", error.reason)));
        }
        eprintln!("hotspare: {name}: applied");
    }
    if unreachable.is_empty() {
        say!("applied on all nodes");
        return Ok(Exit::Done);
    }
    say!(
        "applied on {} of {} nodes\nWhen the others are reachable again, run: hotspare push",
        reachable.len(),
        reachable.len() + unreachable.len()
    );
    Ok(Exit::TempFail)
}

/// Restores the previous configuration, so that all nodes agree again. Returns a summary.
fn roll_back(done: &[(String, Option<String>)]) -> String {
    let mut failures = Vec::new();
    for (name, previous) in done {
        let Some(text) = previous.clone() else { continue };
        let result =
            call(name, &NodeRequest::Install { text, open: false }).and_then(|_| call(name, &NodeRequest::Apply));
        if let Err(error) = result {
            failures.push(format!("{name}: {}", error.reason));
        }
    }
    if failures.is_empty() {
        "all nodes were rolled back".into()
    } else {
        format!("the rollback failed on {}", failures.join("; "))
    }
}
