//! The layout of the help: the lists of commands, the groups of `setup`'s options, and the examples.

use clap::{Arg, Command, Subcommand};

/// Headings, each with the names below it.
type Sections<'a> = &'a [(&'a str, &'a [&'a str])];

const FOOTER: &str =
    "`hotspare --help` lists all commands, and `hotspare help COMMAND` explains one.";

const EVERYDAY_COMMANDS: Sections = &[
    ("Getting started", &["setup"]),
    (
        "See it now, inspect it, try it",
        &["status", "doctor", "drill"],
    ),
    (
        "Operation",
        &["switchover", "out", "back", "pause", "resume", "timeline"],
    ),
    (
        "Changes and recovery",
        &["push", "add-node", "replace-node", "volume", "force"],
    ),
];

const ALL_COMMANDS: Sections = &[
    (
        "Nodes",
        &[
            "setup",
            "add-node",
            "remove-node",
            "replace-node",
            "voters",
            "rotate-key",
            "dissolve",
            "export",
        ],
    ),
    (
        "Monitoring",
        &[
            "status", "health", "events", "timeline", "metrics", "notify", "dismiss",
        ],
    ),
    (
        "Operation",
        &[
            "switchover",
            "stop",
            "start",
            "restart",
            "pause",
            "resume",
            "out",
            "back",
        ],
    ),
    (
        "Configuration",
        &["check", "push", "apply", "config", "explain"],
    ),
    ("Volumes", &["volume"]),
    (
        "Testing and recovery",
        &["doctor", "drift", "rehearse", "what-if", "drill", "force"],
    ),
    ("Installation", &["install", "keygen"]),
];

const SETUP_OPTIONS: Sections = &[
    (
        "Network",
        &[
            "address",
            "interface",
            "attach",
            "addresses-first",
            "uplink",
        ],
    ),
    (
        "Service",
        &["unit", "group", "hostname", "probe", "outage-budget"],
    ),
    ("Database replication", &["database", "strict"]),
    (
        "Cluster",
        &["name", "witness", "quorum-disk", "manual-failover"],
    ),
    (
        "Volume",
        &[
            "data",
            "disk",
            "size",
            "format",
            "overwrite",
            "ignore-differences",
            "ignore-links",
            "align-ids",
        ],
    ),
];

const EXAMPLES: &[&str] = &[
    "setup alpha beta witness --address 192.0.2.10/24 --unit nginx.service",
    "setup alpha beta witness --address 192.0.2.10/24 --unit mariadb.service --data /var/lib/mysql",
    "setup alpha beta witness --address 192.0.2.10/24 --database postgresql@17-main.service",
    "status --verbose",
    "status --watch",
    "doctor",
    "drill power --dry-run",
    "drill switchover --client http://192.0.2.10/",
    "switchover --to beta",
    "out --check",
    "out && reboot",
    "back && hotspare switchover --to alpha",
    "pause",
    "pause --pin",
    "resume && hotspare status",
    "timeline --list",
    "timeline --epoch 7",
    "push --dry-run",
    "push",
    "add-node admin@192.0.2.5",
    "replace-node beta",
    "volume list",
    "volume status data",
    "volume grow data --size 50G",
    "force --lost beta --lost witness --reason 'fire in server room 2'",
    "force --takeover-from alpha",
];

/// Returns the top-level layout, in which the list of commands takes the place of `before-help`.
pub fn template() -> String {
    let header = *clap::builder::Styles::default().get_header();
    format!(
        "{{about}}\n\n{{usage-heading}} {{usage}}\n\n{{before-help}}{header}Options:{header:#}\n{{options}}\n\n{FOOTER}"
    )
}

fn subcommands() -> Command {
    super::Command::augment_subcommands(Command::new("hotspare"))
}

/// Lists the commands for `-h`.
pub fn everyday_commands() -> String {
    list_commands(&subcommands(), EVERYDAY_COMMANDS)
}

/// Lists the commands for `--help`. A command without a heading comes last.
pub fn all_commands() -> String {
    let all = subcommands();
    let visible = all
        .get_subcommands()
        .filter(|command| !command.is_hide_set())
        .map(Command::get_name);
    let other: Vec<&str> = visible
        .filter(|name| heading_of(ALL_COMMANDS, name).is_none())
        .collect();
    list_commands(&all, &[ALL_COMMANDS, &[("Other", &other)]].concat())
}

/// Renders the list itself, because clap cannot group subcommands.
fn list_commands(all: &Command, sections: Sections) -> String {
    let width = sections
        .iter()
        .flat_map(|(_, names)| *names)
        .map(|name| name.len())
        .max()
        .unwrap_or_default();
    let header = all.get_styles().get_header();
    let literal = all.get_styles().get_literal();

    let mut text = format!("{header}Commands:{header:#}");
    for (heading, names) in sections.iter().filter(|(_, names)| !names.is_empty()) {
        text += &format!("\n {heading}\n");
        for command in names.iter().filter_map(|name| all.find_subcommand(name)) {
            let about = command.get_about().map_or_default(ToString::to_string);
            text += &format!(
                "  {literal}{:width$}{literal:#}  {about}\n",
                command.get_name()
            );
        }
    }
    text.trim_end().into()
}

fn heading_of(sections: Sections<'static>, name: &str) -> Option<&'static str> {
    sections
        .iter()
        .find(|(_, names)| names.contains(&name))
        .map(|(heading, _)| *heading)
}

pub fn group_setup_option(option: Arg) -> Arg {
    let heading = option
        .get_long()
        .and_then(|name| heading_of(SETUP_OPTIONS, name));
    option.help_heading(heading)
}

pub fn add_examples(command: Command) -> Command {
    let own = EXAMPLES
        .iter()
        .filter(|example| example.split(' ').next() == Some(command.get_name()));
    let lines: String = own
        .map(|example| format!("\n  hotspare {example}"))
        .collect();
    if lines.is_empty() {
        return command;
    }

    let header = *command.get_styles().get_header();
    let earlier = command
        .get_after_help()
        .map_or_default(|text| format!("{text}\n\n"));
    command.after_help(format!("{earlier}{header}Examples:{header:#}{lines}"))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    #[test]
    fn every_example_parses() {
        for example in super::EXAMPLES {
            let words = shlex::split(&format!("hotspare {example}")).unwrap();
            let command = words.iter().take_while(|word| *word != "&&");
            super::super::Args::try_parse_from(command).unwrap();
        }
    }
}
