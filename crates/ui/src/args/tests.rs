//! Walks all commands, and checks that they follow one convention.

use super::Args;
use clap::{Command, CommandFactory, Parser};

/// The commands that change nothing. Any other needs `--dry-run` and `--yes`.
const REPORTS: [&str; 13] = [
    "check",
    "status",
    "health",
    "doctor",
    "events",
    "timeline",
    "metrics",
    "notify",
    "what-if",
    "explain",
    "config list",
    "config diff",
    "volume list",
];

fn leaves(path: &str, command: &Command) -> Vec<(String, Command)> {
    let visible = command
        .get_subcommands()
        .filter(|it| !it.is_hide_set() && it.get_name() != "help");
    let below = visible.flat_map(|it| leaves(format!("{path} {}", it.get_name()).trim_start(), it));
    match command.has_subcommands() {
        true => below.collect(),
        false => vec![(path.into(), command.clone())],
    }
}

#[test]
fn every_command_follows_the_convention() {
    let mut root = Args::command();
    root.build();
    let all = leaves("", &root);
    assert!(all.len() > 40);

    for (name, command) in all {
        let has = |long| {
            command
                .get_arguments()
                .any(|it| it.get_long() == Some(long))
        };
        let is_report = REPORTS.iter().any(|it| name.starts_with(it));
        assert!(has("json"), "{name} lacks --json");
        assert_eq!([has("dry-run"), has("yes")], [!is_report; 2], "{name}");

        for argument in command.get_arguments() {
            let id = argument.get_id().as_str();
            assert!(id != "group" || has("group"), "{name} lacks --group");
            let may_be_omitted = id == "group" || id == "volume" && name != "volume add";
            assert!(
                !may_be_omitted || !argument.is_required_set(),
                "{name} requires its {id}"
            );
        }

        // `drill` prints its own JSON.
        let example = match name.as_str() {
            "setup" => "--unit a",
            "voters" => "a b c",
            "force" => "--takeover-from a",
            "drift" => "--accept",
            "volume add" => "a --data /a",
            "volume restore" => "--from a",
            "drill" => continue,
            _ if command.get_positionals().any(|it| it.is_required_set()) => "a",
            _ => "",
        };
        let words = format!("hotspare {name} {example} --json");
        let args = Args::try_parse_from(words.split_whitespace()).unwrap();
        assert!(args.json, "{words}");
        assert_eq!(args.command.is_change(), !is_report, "{words}");
    }
}
