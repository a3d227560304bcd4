//! Proposes the complete `setup` command for the application whose main unit was given.

use super::{FactsByNode, SetupOptions};
use hotspare_daemon::{print, say_error, shell_quote, strip_controls};
use hotspare_os::prelude::*;
use hotspare_protocol::footprint::{Application, Part};
use hotspare_remote::{Node, NodeRequest};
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

    let has_guess = found.units.iter().any(|it| it.is_guess);
    let units = Vec::from_iter(found.units.into_iter().map(|it| it.name));
    let data = Vec::from_iter(found.data.into_iter().map(|it| it.name));
    let destination = witness.as_ref().map(|it| &options.destinations[it]);
    let command = complete(std::env::args().skip(1), &units, &data, destination);
    text += &format!("The complete command is:\n  {}\n", strip_controls(&command));
    print(&text);
    if args.yes || args.dry_run || !is_interactive() {
        print("The command that you gave continues without these parts.\n");
        return Ok(false);
    }
    reveal(&text);
    let choices = if has_guess { "[y/N]" } else { "[Y/n]" };
    let is_accepted = match ask(&format!("Use it instead? {choices}"))?
        .to_lowercase()
        .as_str()
    {
        "" => !has_guess,
        answer => answer == "y" || answer == "yes",
    };
    if !is_accepted {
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

/// Renders the command with these `arguments`, but with `units` as its units, and with further `data`.
fn complete(
    mut arguments: impl Iterator<Item = String>,
    units: &[String],
    data: &[String],
    witness: Option<&String>,
) -> String {
    let mut words = vec!["hotspare".to_owned()];
    while let Some(word) = arguments.next() {
        if word == "--unit" {
            arguments.next();
        } else if word != "--dry-run" && !word.starts_with("--unit=") {
            words.push(shell_quote(word).to_string());
        }
    }
    words.extend(witness.map(|it| format!("--witness {}", shell_quote(it))));
    words.extend(units.iter().map(|it| format!("--unit {}", shell_quote(it))));
    words.extend(data.iter().map(|it| format!("--data {}", shell_quote(it))));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_complete_command_keeps_the_other_options() {
        let given =
            "setup a b c --unit web.service --dry-run --data /srv/a --unit=app.service --yes";
        let units = ["db.service", "web.service", "app.service"].map(String::from);
        let command = complete(
            given.split(' ').map(String::from),
            &units,
            &["/srv/my db".into()],
            None,
        );
        assert_eq!(
            command,
            "hotspare setup a b c --data /srv/a --yes --unit db.service --unit web.service --unit app.service --data '/srv/my db'"
        );
    }
}
