//! Has systemd evaluate a unit's `Condition…=` and `Assert…=` settings.

use super::links::leads_into;
use hotspare_os::{cmd, fail};
use hotspare_os::{paths, prelude::*, process};
use hotspare_units::unit_files::{section, shared_list};
use std::path::Path;

/// Tests whose result depends on the process that evaluates them, or on the moment.
const VOLATILE: [&str; 3] = ["Credential", "Environment", "Pressure"];

#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    Met,
    /// This setting is not met.
    Failed(String),
    /// Some settings can be evaluated only during the start, and the others are met.
    Undecided,
}

/// Evaluates the settings of one `kind`, "Condition" or "Assert". `appears_later` identifies the paths that the start of
/// the group provides.
pub fn evaluate(text: &str, kind: &str, appears_later: &dyn Fn(&Path) -> bool) -> Result<Outcome> {
    let text = section(text, "[Unit]");
    let mut settings = shared_list(&text, kind);
    // hotspare's drop-ins test the gate.
    settings.retain(|(_, value)| {
        !value.contains(paths::RUNTIME) && !value.ends_with("/50-hotspare.conf")
    });

    let is_undecided = |key: &str, value: &str| {
        let path = Path::new(value.trim_start_matches(['|', '!', ' ']));
        // A running service may itself have created a file that must be absent.
        let is_lock = value.contains('!') && leads_into(path, &["/run"]);
        VOLATILE.iter().any(|word| key.ends_with(*word))
            || value.contains('%')
            || is_lock
            || (path.is_absolute() && appears_later(path))
    };
    let (undecided, mut decidable): (Vec<_>, Vec<_>) = settings
        .into_iter()
        .partition(|&(key, value)| is_undecided(key, value));
    // One triggering condition is enough.
    if undecided.iter().any(|(_, value)| value.starts_with('|')) {
        decidable.retain(|(_, value)| !value.starts_with('|'));
    }

    let passed = if undecided.is_empty() {
        Outcome::Met
    } else {
        Outcome::Undecided
    };
    let arguments = decidable
        .iter()
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    Ok(find_unmet(arguments)?.map_or(passed, Outcome::Failed))
}

/// Returns the setting for which systemd would not start a unit that has these `settings`.
fn find_unmet(mut settings: Vec<String>) -> Result<Option<String>> {
    if settings.is_empty() {
        return Ok(None);
    }

    let output = cmd!("systemd-analyze", "condition")
        .args(&settings)
        .env("SYSTEMD_LOG_TARGET", "console")
        .env("SYSTEMD_LOG_LEVEL", "info")
        .capture()?;
    if output.status.success() {
        return Ok(None);
    }

    let log = process::text(&[output.stdout, output.stderr].concat());
    // In a unit, systemd ignores a setting that its version does not know.
    if let Some(unknown) = settings
        .iter()
        .position(|it| log.contains(&format!("Cannot parse \"{it}\"")))
    {
        settings.remove(unknown);
        return find_unmet(settings);
    }

    match log.lines().rev().find_map(unmet_setting) {
        Some(setting) => Ok(Some(setting.to_owned())),
        None => fail!(
            No,
            "systemd-analyze condition failed: {}",
            log.lines().next().unwrap_or_default()
        ),
    }
}

/// Returns the setting that a line of the log reports as not met. systemd treats an error in a test in the same way.
fn unmet_setting(line: &str) -> Option<&str> {
    let (_, message) = line.split_once(": ")?;
    match message.strip_prefix("Couldn't determine result for ") {
        Some(rest) => Some(rest.split_once(", assuming failed")?.0),
        None => message.strip_suffix(" failed."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn evaluates_only_what_a_standby_can_know() {
        let failed = || Outcome::Failed("ConditionPathExists=/nowhere".into());
        for (text, expected) in [
            (
                "Description=Air Conditioning\n;ConditionHost=alpha\nAssertPathExists=/nowhere\n",
                Outcome::Met,
            ),
            (
                "ConditionPathExists=/run/hotspare-gate/shop.open\nConditionPathExists=!/nowhere\n",
                Outcome::Met,
            ),
            (
                "ConditionPathExists=/nowhere\nConditionHost=\n",
                Outcome::Met,
            ),
            (
                "ConditionPathExists=|/nowhere\nConditionPathExists=|/etc\n",
                Outcome::Met,
            ),
            ("ConditionPathExists=/nowhere\n", failed()),
            ("[Service]\nConditionPathExists=/nowhere\n", Outcome::Met),
            (
                "[Service]\nType=simple\n[Unit]\nConditionPathExists=/nowhere\n",
                failed(),
            ),
            ("ConditionNonsense=1\n", Outcome::Met),
            (
                "ConditionNonsense=1\nConditionPathExists=/nowhere\n",
                failed(),
            ),
            (
                "ConditionMemory=>=4GB\n",
                Outcome::Failed("ConditionMemory=>=4GB".into()),
            ),
            (
                "ConditionPathExists=/srv/data/app\nConditionPathExists=/nowhere\n",
                failed(),
            ),
            (
                "ConditionPathExists=|/srv/data/app\nConditionPathExists=|/nowhere\n",
                Outcome::Undecided,
            ),
            (
                "ConditionPathExists=/nowhere/%H\nConditionPathExists=!/run\n",
                Outcome::Undecided,
            ),
        ] {
            assert_eq!(
                evaluate(text, "Condition", &|path| path.starts_with("/srv/data")),
                Ok(expected),
                "{text}"
            );
        }
    }
}
