//! Extends shell completions with the node, group and volume names that `hotspare names` prints.

use clap_complete::Shell;

/// Options that take a name, and of what.
const OPTIONS: [(&str, &str); 5] = [
    ("to", "nodes"),
    ("lost", "nodes"),
    ("back", "nodes"),
    ("group", "groups"),
    ("volume", "volumes"),
];
/// Subcommands whose positional arguments are names.
const POSITIONALS: [(&str, &str); 11] = [
    ("switchover", "groups"),
    ("remove-node", "nodes"),
    ("replace-node", "nodes"),
    ("voters", "nodes"),
    ("timeline", "groups"),
    ("drill", "groups"),
    ("what-if lost", "nodes"),
    ("what-if cut-off", "nodes"),
    ("what-if stalled", "nodes"),
    ("what-if fails", "groups"),
    ("what-if switchover", "groups"),
];

fn name_query(what: &str) -> String {
    format!("$(hotspare names {what} 2>/dev/null)")
}

/// The script of `hotspare` for `shell`, with the names in the places where files were offered.
pub fn offered(shell: Shell, script: &str) -> String {
    let mut out = String::with_capacity(script.len());
    let (mut command, mut option) = ("", None);
    for line in script.lines() {
        let mut line = line.to_owned();
        match shell {
            Shell::Bash => {
                let case = line.trim().strip_suffix(')').unwrap_or_default().to_owned();
                if let Some(name) = case
                    .strip_prefix("hotspare__subcmd__")
                    .or(case.strip_prefix("hotspare__"))
                {
                    let name = name.replace("__subcmd__", "-");
                    command = POSITIONALS
                        .iter()
                        .find(|(word, _)| word.replace(' ', "-") == name)
                        .map_or("", |(_, what)| what);
                }
                if let Some(name) = case.strip_prefix("--") {
                    option = OPTIONS
                        .iter()
                        .find(|(word, _)| *word == name)
                        .map(|(_, what)| *what);
                }
                if let Some(what) = option.filter(|_| line.contains("compgen -f")) {
                    line = line.replace(
                        "compgen -f",
                        &format!("compgen -W \"{}\" --", name_query(what)),
                    );
                    option = None;
                }
                if !command.is_empty() && line.trim_start().starts_with("opts=\"") {
                    line = format!("{} {}\"", line.trim_end_matches('"'), name_query(command));
                    command = "";
                }
            }
            Shell::Zsh => {
                for (place, what) in [
                    ("NODE", "nodes"),
                    ("GROUP", "groups"),
                    ("VOLUME", "volumes"),
                ] {
                    line = line.replace(
                        &format!(":{place}:_default"),
                        &format!(":{place}:{{compadd -- {}}}", name_query(what)),
                    );
                }
                for (place, what) in [
                    ("::group", "groups"),
                    (":node", "nodes"),
                    ("*::nodes", "nodes"),
                    (":volume", "volumes"),
                    (":old", "nodes"),
                    (":new", "nodes"),
                ] {
                    if line.trim_start().starts_with(&format!("'{place}")) {
                        line = line.replace(
                            ":_default'",
                            &format!(":{{compadd -- {}}}'", name_query(what)),
                        );
                    }
                }
            }
            _ => {
                let named = OPTIONS.iter().find(|(word, _)| {
                    line.contains(&format!(" -l {word} ")) && line.ends_with(" -r")
                });
                if let Some((_, what)) = named {
                    line.push_str(&format!(" -f -a \"(hotspare names {what} 2>/dev/null)\""));
                }
            }
        }
        out.push_str(&line);
        out.push('\n');
    }
    if shell == Shell::Fish {
        for (word, what) in POSITIONALS {
            let word = word.replace(' ', "; and __fish_seen_subcommand_from ");
            out.push_str(&format!(
                "complete -c hotspare -n \"__fish_hotspare_using_subcommand {word}\" -f -a \"(hotspare names {what} 2>/dev/null)\"\n"
            ));
        }
    }
    out
}
