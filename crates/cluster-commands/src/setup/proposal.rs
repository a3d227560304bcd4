//! Proposes the complete `setup` command for the application whose main unit was given.

use super::leftovers::{Leftovers, command, is_excluded};
use super::{FactsByNode, SetupOptions};
use hotspare_daemon::{print, say_error, strip_controls};
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest};
use hotspare_remote_protocol::footprint::{Application, Part};
use hotspare_ui::prompt::{ask, is_interactive, reveal};

/// Prints what the options lack. Returns whether the user has accepted it, which has changed the options.
pub fn offer(options: &mut SetupOptions, all: &FactsByNode) -> Result<bool> {
    let args = &options.args;
    let runs = |node: &&String| all.get(*node).is_some_and(|it| !it.active.is_empty());
    let mut nodes = args.copy_from.iter().chain(&args.nodes);
    if args.adopt || args.database.is_some() || args.units.is_empty() {
        return Ok(false);
    }
    let Some(source) = nodes.find(runs) else {
        print("The rest of the application can be proposed only while its service runs.\n");
        return Ok(false);
    };
    let request = NodeRequest::Application {
        units: args.units.clone(),
        copies: args.copy_from.is_some(),
    };
    let mut found: Application = match Node::ssh(source).json(&request) {
        Ok(found) => found,
        Err(error) => {
            say_error!(
                "hotspare: warning: cannot look for the rest of the application: {}",
                error.reason
            );
            return Ok(false);
        }
    };
    let is_kept = |name: &String| !is_excluded(args, name);
    found
        .units
        .retain(|it| it.reason.is_none() || is_kept(&it.name));
    let is_wanted = |unit: &String| args.units.contains(unit) || is_kept(unit);
    found
        .data
        .retain(|it| is_kept(&it.name) && it.user.iter().all(is_wanted));

    let mut text = String::new();
    for unit in unavailable_guesses(&found, source, options)? {
        text += &format!(
            "{unit} is a local database in no group. If the application uses it, install it on the standby too.\n"
        );
        found.units.retain(|it| it.name != unit);
        found.data.retain(|it| it.user.as_ref() != Some(&unit));
    }
    let overlaps = |one: &str, other: &str| std::path::Path::new(one).starts_with(other);
    found.data.retain(|new| {
        let mut given = args.data.data.iter();
        !given.any(|it| overlaps(it, &new.name) || overlaps(&new.name, it))
    });

    let additions = Vec::from_iter(
        found
            .units
            .iter()
            .chain(&found.data)
            .filter(|it| it.reason.is_some()),
    );
    let witness = super::copy::undecided_witness(options, all);
    if additions.is_empty() && witness.is_none() {
        print(&text);
        return Ok(false);
    }
    let width = additions.iter().map(|it| it.name.len()).max().unwrap_or(0);
    if !additions.is_empty() {
        text += &format!("On {source}, the application also has:\n");
    }
    for Part { name, reason, .. } in additions {
        let line = format!("  {name:width$}  {}", reason.as_deref().unwrap_or_default());
        text += &(strip_controls(&line) + "\n");
    }

    if let Some(witness) = &witness {
        text += &format!("{witness} can keep its own files, and only vote.\n");
    }
    let used = found.data.iter().filter(|it| it.has_data);
    let users = used.map(|it| (it.name.clone(), it.user.clone().unwrap_or_default()));
    let users = users.collect();
    let units = Vec::from_iter(found.units.into_iter().map(|it| it.name));
    let data = Vec::from_iter(found.data.into_iter().map(|it| it.name));
    let destination = witness.as_ref().map(|it| &options.destinations[it]);
    let all_data = [args.data.data.clone(), data.clone()].concat();
    let command = command(&units, &all_data, destination);
    text += &format!("The complete command is:\n  {}\n", strip_controls(&command));
    print(&text);
    let is_accepted = !args.yes && !args.dry_run && is_interactive() && {
        reveal(&text);
        let answer = ask("Use it instead? [Y/n]")?.to_lowercase();
        ["", "y", "yes"].contains(&answer.as_str())
    };
    if !is_accepted {
        options.leftovers = Leftovers {
            users,
            proposed_units: Some(units),
            proposed_data: data,
        };
        if options.leftovers.users.is_empty() && witness.is_none() {
            print("The command that you gave continues without these parts.\n");
        }
        return Ok(false);
    }
    options.args.units = units;
    options.args.data.data.extend(data);
    options.args.witnesses.extend(witness);
    Ok(true)
}

/// Lists the databases that nothing is seen to use, and that no other node has.
fn unavailable_guesses(
    found: &Application,
    source: &str,
    options: &SetupOptions,
) -> Result<Vec<String>> {
    let guesses = found.units.iter().filter(|it| it.is_guess);
    let mut units = Vec::from_iter(guesses.map(|it| it.name.clone()));
    let args = &options.args;
    for node in args
        .nodes
        .iter()
        .filter(|it| *it != source && !args.witnesses.contains(it))
    {
        if !units.is_empty() {
            let facts = Node::ssh(node).facts(&NodeRequest::Facts {
                units: units.clone(),
                addresses: Vec::new(),
                port: hotspare_config::PORT_DEFAULT,
            })?;
            units.retain(|it| !facts.installed.contains(it));
        }
    }
    Ok(units)
}
