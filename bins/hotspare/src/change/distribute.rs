//! `hotspare push`: the configuration of this machine on all nodes, or on none. Each is asked first what it would cost.

use crate::remote::{NodeReply, NodeRequest, call};
use crate::ui::diff::difference;
use crate::ui::prompt::confirm;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, print, say};

/// Puts `text` in force on all nodes that it names and that can be reached.
pub fn distribute(text: &str, dry_run: bool, yes: bool) -> Result<Exit, Failure> {
    let config = Config::parse(PATH, text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))?;
    let (mut there, mut away, mut wrong) = (Vec::new(), Vec::new(), Vec::new());
    let mut shown: Vec<(String, Vec<String>)> = Vec::new();
    for node in config.living() {
        let name = node.name.clone();
        let former = match call(&name, &NodeRequest::Read) {
            Ok(NodeReply::Text { text }) => Some(text).filter(|text| !text.is_empty()), // a new one has none yet
            Ok(_) => None,
            Err(error) if error.unreachable => {
                away.push(format!("{name} ({})", error.reason));
                continue;
            }
            Err(error) => {
                wrong.push(format!("{name}: {}", error.reason));
                continue;
            }
        };
        if let Err(error) = call(&name, &NodeRequest::Predict { text: text.into() }) {
            wrong.push(format!("{name}: {}", error.reason));
        }
        let change = difference(former.as_deref().unwrap_or_default(), text);
        match shown.iter_mut().find(|(known, _)| *known == change) {
            Some((_, names)) => names.push(name.clone()),
            None => shown.push((change, vec![name.clone()])),
        }
        there.push((name, former));
    }
    if !wrong.is_empty() {
        return Err(Failure::new(Exit::No, format!("nothing has changed:\n  {}", wrong.join("\n  "))));
    }
    for (change, names) in &shown {
        let change = if change.is_empty() { "  has it already\n" } else { change.as_str() };
        print(format!("{}:\n{change}", names.join(", ")));
    }
    away.iter().for_each(|name| eprintln!("hotspare: out of reach, and keeps its older file: {name}"));
    if dry_run {
        return Ok(Exit::Done);
    }
    if !yes {
        confirm("Put this in force?")?;
    }
    for (done, (name, _)) in there.iter().enumerate() {
        let put = call(name, &NodeRequest::Install { text: text.into(), open: true });
        if let Err(error) = put.and_then(|_| call(name, &NodeRequest::Apply)) {
            let back = take_back(&there[..=done]);
            return Err(Failure::new(Exit::No, format!("{name}: {}; {back}", error.reason)));
        }
        eprintln!("hotspare: {name}: in force");
    }
    if away.is_empty() {
        say!("in force on all nodes");
        return Ok(Exit::Done);
    }
    say!("in force on {} of {} nodes; when the others are back: hotspare push", there.len(), there.len() + away.len());
    Ok(Exit::TempFail)
}

/// Nobody is left with another file than the others.
fn take_back(done: &[(String, Option<String>)]) -> String {
    let mut left = Vec::new();
    for (name, former) in done {
        let Some(text) = former.clone() else { continue };
        let put = call(name, &NodeRequest::Install { text, open: false }).and_then(|_| call(name, &NodeRequest::Apply));
        if let Err(error) = put {
            left.push(format!("{name}: {}", error.reason));
        }
    }
    if left.is_empty() {
        "all nodes have their former file again".into()
    } else {
        format!("not all nodes have their former file again: {}", left.join("; "))
    }
}
