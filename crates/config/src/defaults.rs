//! The `defaults` line, and the settings that only a cluster with it can have.

use crate::fields::{Spanned, report};
use crate::problem::{Problem, suggest};
use crate::schema::{RawConfig, RawGroup};
use crate::{Group, Volume, parse_bytes};

/// The only value of `defaults`. Its meaning never changes.
pub const DEFAULTS: &str = "0.7";
/// Below this, the metadata and a file system leave no room for data.
const SIZE_MIN: u64 = 32 << 20;

/// Applies `defaults` to the `groups`, and returns whether the cluster converges.
pub fn apply(raw: &RawConfig, groups: &mut [Group], problems: &mut Vec<Problem>) -> bool {
    if let Some(given) = raw.defaults.as_ref().filter(|it| it.value != DEFAULTS) {
        let message = format!("unknown defaults \"{}\"", given.value);
        let help = suggest(&given.value, &[DEFAULTS]);
        report(problems, given.span, message, help);
    }

    for (raw_group, group) in raw.groups.iter().zip(groups) {
        apply_to_group(raw_group, group, problems);
    }
    true
}

fn apply_to_group(raw: &RawGroup, group: &mut Group, problems: &mut Vec<Problem>) {
    group.converges = true;
    if !group.units.is_empty() || group.replica.is_some() {
        group.fails_over_on_hang.get_or_insert(true);
    }
    if raw.footprint.is_none() && !group.units.is_empty() {
        group.enforces_footprint = true;
    }
    if let Some(node) = &raw.import_from
        && raw.check_candidate(node, problems)
    {
        group.import_from = Some(node.value.clone());
    }

    for raw_volume in &raw.volumes {
        let mut volumes = group.volumes.iter_mut();
        if let Some(volume) = volumes.find(|it| it.name == raw_volume.name.value)
            && let Some(create) = &raw_volume.create
        {
            volume.is_declared = true;
            if let Some(size) = &create.value {
                apply_size(size, volume, problems);
            }
        }
    }
}

fn apply_size(size: &Spanned<String>, volume: &mut Volume, problems: &mut Vec<Problem>) {
    volume.size = parse_bytes(&size.value).filter(|bytes| (SIZE_MIN..1 << 50).contains(bytes));
    if volume.size.is_none() {
        let message = format!("invalid value \"{}\" for `size`", size.value);
        let help = "use at least \"32MiB\", for example \"20GiB\"";
        report(problems, size.span, message, help);
    }
    let mut backings = volume.backings.values();
    if backings.any(|it| it.path.starts_with("/dev") || it.metadata.is_some()) {
        let message = "`size` needs a backing file without external metadata";
        let help = "remove it; a volume on a device has the size of that device";
        report(problems, size.span, message, help);
    }
}

#[cfg(test)]
mod tests {
    use crate::Config;

    const VOLUME: &str = include_str!("../../../kdl-examples/volume.kdl");

    fn parse(head: &str, group: &str) -> Result<Config, String> {
        let nodes = VOLUME.split("\ngroup ").next().unwrap();
        let nodes = nodes.replace("defaults \"0.7\"", "");
        let text = format!("{head}\n{nodes}\ngroup a {{ candidates alpha beta; {group} }}");
        Config::parse("", &text).map_err(|problems| problems.render(false))
    }

    #[test]
    fn one_line_implies_three_settings_unless_they_are_given() {
        let service = "unit a.service; address \"192.0.2.9/24\" interface=eth0";
        let settings = |head: &str, lines: &str| {
            let config = parse(head, &format!("{service}; {lines}")).unwrap();
            let group = &config.groups[0];
            let hang = group.fails_over_on_hang == Some(true);
            [hang, config.suspends(group), group.enforces_footprint]
        };
        let explicit = "on-hang warn; on-quorum-loss kill; footprint warn";
        assert_eq!(settings("", ""), [true; 3]);
        assert_eq!(settings("defaults \"0.7\"", ""), [true; 3]);
        assert_eq!(settings("defaults \"0.7\"", explicit), [false; 3]);
    }

    #[test]
    fn declared_storage_is_validated() {
        let volume = |lines: &str| format!("unit a.service; volume v {{ {lines} }}");
        let file = volume("backing \"/var/lib/v.img\"; create size=\"1GiB\"");
        let config = parse("defaults \"0.7\"", &file).unwrap();
        assert_eq!(config.groups[0].volumes[0].size, Some(1 << 30));

        for (head, group, error) in [
            ("defaults \"0.8\"", String::new(), "unknown defaults"),
            (
                "defaults \"0.7\"",
                "import-from witness".into(),
                "not a candidate",
            ),
            (
                "defaults \"0.7\"",
                file.replace("1GiB", "1MiB"),
                "invalid value",
            ),
            (
                "defaults \"0.7\"",
                file.replace("/var/lib", "/dev"),
                "backing file",
            ),
        ] {
            let text = parse(head, &group).unwrap_err();
            assert!(text.contains(error), "{text}");
        }
    }
}
