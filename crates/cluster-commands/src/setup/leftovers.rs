//! Refuses a `setup` that would leave data behind in a failover, unless `--exclude` names it.

use hotspare_daemon::{shell_quote, strip_controls};
use hotspare_footprint::places::can_replicate;
use hotspare_os::prelude::*;
use hotspare_ui::args::Setup;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

/// The directories with data that the options neither replicate nor exclude.
#[derive(Default)]
pub struct Leftovers {
    /// The unit that uses each directory.
    pub users: BTreeMap<String, String>,
    /// The units of the proposal in start order, if the user has not taken it.
    pub proposed_units: Option<Vec<String>>,
    pub proposed_data: Vec<String>,
}

/// Checks whether `--exclude` names this unit or directory.
pub fn is_excluded(args: &Setup, item: &str) -> bool {
    let mut excluded = args.exclude.iter();
    excluded.any(|it| Path::new(it) == Path::new(item))
}

impl Leftovers {
    /// Fails if any data is left, including that of the directories in `found`.
    pub fn ensure_none<'a>(
        &'a self,
        args: &Setup,
        found: impl Iterator<Item = (&'a String, &'a String)>,
    ) -> Result {
        let mut users = BTreeMap::from_iter(found.chain(&self.users));
        users.retain(|directory, _| !is_excluded(args, directory));
        if users.is_empty() {
            return Ok(());
        }

        let mut message = "no changes were made: a failover would leave data behind".to_owned();
        let mut data = [args.data.data.clone(), self.proposed_data.clone()].concat();
        let mut can_add = args.database.is_none() && !args.adopt;
        let mut exclusions = BTreeSet::new();
        for (directory, unit) in users {
            message += &format!(
                "\n  {}",
                strip_controls(&format!("{unit} uses {directory}"))
            );
            let path = Path::new(directory);
            if !data
                .iter()
                .any(|it| path.starts_with(it) || Path::new(it).starts_with(path))
            {
                can_add &= can_replicate(path);
                data.push(directory.clone());
            }
            // The monitor still reports it if the group connects to an excluded database.
            let is_proposed = |units: &Vec<String>| units.contains(unit);
            let is_unlisted =
                !args.units.contains(unit) && self.proposed_units.as_ref().is_some_and(is_proposed);
            let item = if is_unlisted { unit } else { directory };
            exclusions.insert(format!(" --exclude {}", shell_quote(item)));
        }

        let units = self.proposed_units.as_ref().unwrap_or(&args.units);
        let fix = match can_add {
            true => format!("To replicate it, run: {}", command(units, &data, None)),
            false => "To replicate it, configure the service to keep it on a volume.".into(),
        };
        fail!(
            No,
            "{message}",
            help = "{}\nIf each node may keep its own, add:{}",
            strip_controls(&fix),
            strip_controls(&String::from_iter(exclusions))
        );
    }
}

/// Renders the running command with other `units` and `data`.
pub fn command(units: &[String], data: &[String], witness: Option<&String>) -> String {
    complete(std::env::args().skip(1), units, data, witness)
}

fn complete(
    mut arguments: impl Iterator<Item = String>,
    units: &[String],
    data: &[String],
    witness: Option<&String>,
) -> String {
    let mut words = vec!["hotspare".to_owned()];
    while let Some(word) = arguments.next() {
        if word == "--unit" || word == "--data" {
            arguments.next();
        } else if !matches!(
            word.split('=').next(),
            Some("--dry-run" | "--unit" | "--data")
        ) {
            words.push(shell_quote(&word).to_string());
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
    use clap::{Args, FromArgMatches};

    fn refusal(leftovers: &Leftovers, options: &str) -> String {
        let words = format!("setup a b c --unit web.service --yes {options}");
        let parser = Setup::augment_args(clap::Command::new("setup"));
        let args = Setup::from_arg_matches(&parser.get_matches_from(words.split_whitespace()));
        let found = BTreeMap::from([("/srv/site".to_owned(), "web.service".to_owned())]);
        let result = leftovers.ensure_none(&args.unwrap(), found.iter());
        result.err().map_or_default(|it| it.to_string())
    }

    #[test]
    fn only_the_name_of_a_directory_overrides_the_refusal() {
        let none = Leftovers::default();
        for options in ["", "--exclude /srv", "--exclude /srv/site/a"] {
            let text = refusal(&none, options);
            assert!(
                text.contains("--unit web.service --data /srv/site\n"),
                "{text}"
            );
            assert!(text.ends_with("add: --exclude /srv/site"), "{text}");
        }
        assert_eq!(refusal(&none, "--exclude /srv/site/"), "");
    }

    #[test]
    fn the_data_of_an_unlisted_unit_needs_that_unit() {
        let leftovers = Leftovers {
            users: [("/var/lib/db".into(), "db.service".into())].into(),
            proposed_units: Some(vec!["db.service".into(), "web.service".into()]),
            proposed_data: vec!["/var/lib/db".into()],
        };
        let text = refusal(&leftovers, "");
        let parts = "--unit db.service --unit web.service --data /var/lib/db --data /srv/site\n";
        assert!(text.contains(parts), "{text}");
        assert!(
            text.ends_with("--exclude /srv/site --exclude db.service"),
            "{text}"
        );
    }

    #[test]
    fn the_complete_command_keeps_the_other_options() {
        let given =
            "setup a b c --unit web.service --dry-run --data /srv/a --unit=app.service --yes";
        let units = ["db.service", "web.service", "app.service"].map(String::from);
        let command = complete(
            given.split(' ').map(String::from),
            &units,
            &["/srv/a".into(), "/srv/my db".into()],
            None,
        );
        assert_eq!(
            command,
            "hotspare setup a b c --yes --unit db.service --unit web.service --unit app.service --data /srv/a --data '/srv/my db'"
        );
    }
}
