//! The `backup` line of a volume, and its schedule.

use crate::fields::{Spanned, report};
use crate::problem::Problem;
use crate::schema::{RawBackup, RawGroup};
use crate::{Group, is_volatile};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const DAY: Duration = Duration::from_hours(24);
const KEEP_MAX: i128 = 1000;

/// The regular backups of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backup {
    pub directory: PathBuf,
    pub every: Duration,
    /// The local time of day with which the intervals are aligned.
    pub at: Duration,
    /// The number of images that remain in the directory.
    pub keep: usize,
}

impl Backup {
    /// Returns the last scheduled time up to `now`. Both are seconds of the local time since 1970.
    #[must_use]
    pub fn last_due(&self, now: i64) -> i64 {
        let [every, at] = [self.every, self.at].map(|it| it.as_secs().cast_signed());
        now - (now - at).rem_euclid(every)
    }
}

/// Returns the backups by the name of their volume.
pub fn read(
    raw: &[RawGroup],
    groups: &[Group],
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, Backup> {
    let volumes = raw.iter().flat_map(|group| &group.volumes);
    let lines = volumes.filter_map(|it| Some((&it.name.value, it.backup.as_ref()?)));
    lines
        .map(|(name, line)| (name.clone(), backup(line, groups, problems)))
        .collect()
}

fn backup(line: &RawBackup, groups: &[Group], problems: &mut Vec<Problem>) -> Backup {
    let directory = Path::new(&line.directory.value);
    let mut mounts = groups.iter().flat_map(Group::mounts);
    if !directory.is_absolute()
        || is_volatile(directory)
        || mounts.any(|it| directory.starts_with(&it.mount_point))
    {
        let message = "backups need a permanent directory outside the groups' mounts";
        let help = "use a directory such as \"/var/backups/hotspare\"";
        report(problems, line.directory.span, message, help);
    }

    let mut backup = Backup {
        directory: directory.into(),
        every: DAY,
        at: Duration::from_hours(3),
        keep: 7,
    };
    let mut reject = |span, name: &str, help: &str| {
        report(problems, span, format!("invalid value for `{name}`"), help);
    };
    match &line.every {
        Some(it) if (Duration::from_mins(1)..=DAY * 366).contains(&it.value) => {
            backup.every = it.value
        }
        Some(it) => reject(it.span, "every", "use \"1min\" to \"366d\""),
        None => {}
    }
    match line.at.as_ref().map(|it| (it.span, time_of_day(it))) {
        Some((_, Some(at))) => backup.at = at,
        Some((span, None)) => reject(span, "at", "use a time of day, such as \"03:00\""),
        None => {}
    }
    match &line.keep {
        Some(it) if (1..=KEEP_MAX).contains(&it.value) => backup.keep = it.value as usize,
        Some(it) => reject(it.span, "keep", "use a number of images from 1 to 1000"),
        None => {}
    }
    backup
}

fn time_of_day(text: &Spanned<String>) -> Option<Duration> {
    let (hours, minutes) = text.value.split_once(':')?;
    let hours = hours.parse::<u64>().ok().filter(|it| *it < 24)?;
    let minutes = minutes.parse::<u64>().ok().filter(|it| *it < 60)?;
    Some(Duration::from_mins(hours * 60 + minutes))
}

#[cfg(test)]
mod tests {
    use crate::Config;

    fn parse(line: &str) -> Result<Config, String> {
        let text = include_str!("../../../kdl-examples/volume.kdl");
        let text = text.replace("mount \"/srv", &format!("{line}\nmount \"/srv"));
        Config::parse("", &text).map_err(|it| it.render(false))
    }

    #[test]
    fn a_backup_is_due_at_its_time_of_day_and_changes_nothing_else() {
        let config = parse(r#"backup "/var/backups/a""#).unwrap();
        let plain = parse("").unwrap();
        assert_eq!(config.groups, plain.groups);
        assert_eq!(config.without_groups(), plain.without_groups());

        let hour = 3600;
        let daily = &config.backups["data"];
        assert_eq!(daily.last_due(50 * hour), 27 * hour);
        assert_eq!(daily.last_due(51 * hour), 51 * hour);
        let often = parse(r#"backup "/b" every="6h" at="1:30" keep=2"#).unwrap();
        assert_eq!(often.backups["data"].last_due(24 * hour), 19 * hour + 1800);
    }

    #[test]
    fn a_mistake_is_refused_with_its_cause() {
        let mount = &parse("").unwrap().groups[0].volumes[0].mount;
        let inside = format!("\"{}/b\"", mount.as_ref().unwrap().mount_point);
        for (arguments, cause) in [
            (r#""backups""#, "permanent directory"),
            (r#""/tmp/b""#, "permanent directory"),
            (&inside, "permanent directory"),
            (r#""/b" every="0s""#, "`every`"),
            (r#""/b" at="24:00""#, "`at`"),
            (r#""/b" keep=0"#, "`keep`"),
        ] {
            let error = parse(&format!("backup {arguments}")).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
