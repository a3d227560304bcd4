//! Asks pgBackRest where an `archive_command` stores the WAL. Its `help` command resolves the options as `archive-push`
//! would, without contacting a repository.

use super::archiver;
use super::instance::Instance;
use hotspare_os::prelude::*;
use std::path::Path;

/// Returns the command that describes `option`, if `template` is a single call of `pgbackrest archive-push`.
fn help_command(template: &str, option: &str) -> Option<String> {
    let (program, arguments) = template.trim().split_once(' ')?;
    // The file can be named by an absolute path.
    let files: Vec<&str> = arguments
        .split(' ')
        .filter(|word| word.contains("%p") || word.contains("%f"))
        .collect();
    let [file] = files[..] else { return None };
    let is_plain = Path::new(program.trim_matches(['"', '\''])).ends_with("pgbackrest")
        && arguments.split(' ').any(|word| word == "archive-push")
        && file.matches(['"', '\'']).count() % 2 != 1
        && !template.contains(['$', '`', '&', '|', ';', '<', '>', '\n']);
    is_plain.then(|| format!("{program} help {}", arguments.replace(file, option)))
}

/// Returns the values under `label` in the description of an option. Several repositories have a line each.
fn values<'a>(help: &'a str, label: &str) -> Vec<&'a str> {
    let mut lines = help.lines().skip_while(|line| !line.starts_with(label));
    let Some(first) = lines.next() else {
        return Vec::new();
    };
    let listed = lines.take_while(|line| line.starts_with("  repo"));
    std::iter::once(first)
        .chain(listed)
        .filter_map(|line| Some(line.split_once(": ")?.1.trim()))
        .collect()
}

/// Returns the directories of the repositories, or none if one of them is on another host or in an object store.
fn parse_directories(hosts: &str, types: &str, paths: &str) -> Vec<String> {
    let is_mounted = values(types, "current:")
        .iter()
        .all(|name| matches!(*name, "posix" | "cifs"));
    if !values(hosts, "current:").is_empty() || !is_mounted {
        return Vec::new();
    }
    let current = values(paths, "current:");
    let found = if current.is_empty() {
        values(paths, "default:")
    } else {
        current
    };
    found.into_iter().map(str::to_owned).collect()
}

/// Returns the directories on this node that `template` archives to, or `None` if it is not a call of pgBackRest.
pub fn directories(instance: &Instance, template: &str) -> Result<Option<Vec<String>>> {
    let commands =
        ["repo-host", "repo-type", "repo-path"].map(|option| help_command(template, option));
    let [Some(hosts), Some(types), Some(paths)] = commands else {
        return Ok(None);
    };
    let run = |line: &str| archiver::run(instance, line, &[]);
    Ok(Some(parse_directories(
        &run(&hosts)?,
        &run(&types)?,
        &run(&paths)?,
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_call_is_turned_into_a_question() {
        let ask = |template: &str| help_command(template, "repo-path");
        assert_eq!(
            ask("/usr/bin/pgbackrest --stanza=main archive-push \"%p\"").as_deref(),
            Some("/usr/bin/pgbackrest help --stanza=main archive-push repo-path")
        );
        for template in [
            "pgbackrest archive-push /srv/main/%p",
            "pgbackrest archive-push '/srv/main/pg_wal/%f'",
        ] {
            assert_eq!(
                ask(template).as_deref(),
                Some("pgbackrest help archive-push repo-path"),
                "{template}"
            );
        }
        assert_eq!(ask("pgbackrest archive-push '/srv/our data/%p'"), None);
        for template in [
            "",
            "cp %p /pgbackrest",
            "pgbackrest archive-push %p && rm /a",
            "pgbackrest expire %p",
        ] {
            assert_eq!(ask(template), None, "{template}");
        }
    }

    #[test]
    fn only_repositories_in_this_nodes_file_system_have_directories() {
        let posix = "Type of storage.\n\ndefault: posix";
        let default = "Path where backups are stored.\n\ndefault: /var/lib/pgbackrest";
        assert_eq!(
            parse_directories("", posix, default),
            ["/var/lib/pgbackrest"]
        );
        assert_eq!(
            parse_directories("", posix, "current: /srv/a\ndefault: /b"),
            ["/srv/a"]
        );
        assert_eq!(
            parse_directories("", posix, "current:\n  repo1: /a\n  repo2: /b\ndefault: /c"),
            ["/a", "/b"]
        );
        assert_eq!(
            parse_directories("", "current: cifs\ndefault: posix", "current: /mnt/a"),
            ["/mnt/a"]
        );
        assert!(
            parse_directories(
                "current: backup\n\ndeprecated name: backup-host",
                posix,
                default
            )
            .is_empty()
        );
        assert!(parse_directories("", "current:\n  repo2: s3\ndefault: posix", default).is_empty());
    }
}
