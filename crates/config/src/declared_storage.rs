//! Reads `create` and `import-from`, with which the nodes create and fill a group's storage themselves.

use crate::fields::{Spanned, report};
use crate::problem::Problem;
use crate::schema::RawGroup;
use crate::{Group, Volume, parse_bytes};

/// Below this, the metadata and a file system leave no room for data.
const SIZE_MIN: u64 = 32 << 20;

pub fn apply(raw: &RawGroup, group: &mut Group, problems: &mut Vec<Problem>) {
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
        let help =
            "use a whole number of MiB, GiB or TiB, such as \"20GiB\", and at least \"32MiB\"";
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

    fn parse(group: &str) -> Result<Config, String> {
        let nodes = VOLUME.split("\ngroup ").next().unwrap();
        let text = format!("{nodes}\ngroup a {{ candidates alpha beta; {group} }}");
        Config::parse("", &text).map_err(|problems| problems.render(false))
    }

    #[test]
    fn declared_storage_is_validated() {
        let file = "unit a.service; volume v { backing \"/var/lib/v.img\"; create size=\"1GiB\" }";
        let config = parse(file).unwrap();
        assert_eq!(config.groups[0].volumes[0].size, Some(1 << 30));
        let config = parse(&file.replace("1GiB", "2TiB")).unwrap();
        assert_eq!(config.groups[0].volumes[0].size, Some(2 << 40));

        for (group, error) in [
            ("import-from witness".into(), "not a candidate"),
            (file.replace("1GiB", "1MiB"), "invalid value"),
            (file.replace("/var/lib", "/dev"), "backing file"),
        ] {
            let text = parse(&group).unwrap_err();
            assert!(text.contains(error), "{text}");
        }
    }
}
