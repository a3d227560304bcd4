//! Tests that arbitrary user input never changes the directives of a unit and reaches the programs unchanged.

#[path = "../../../tests/words/mod.rs"]
mod words;

use crate::Files;
use crate::group;
use crate::node;
use hotspare_config::{Config, ProbeKind};
use std::path::Path;

/// Generates every kind of unit, taking each free-text value from `word`. Also returns the probe arguments.
fn generate(mut word: impl FnMut() -> String) -> (Files, Vec<String>) {
    let read = |text: &str| Config::parse("cluster.kdl", text).unwrap();
    let mut config = read(include_str!(
        "../../../tests/golden/07-shared-disk/cluster.kdl"
    ));
    let more = read(include_str!("../../../tests/golden/04-probes/cluster.kdl"));
    let volumes = read(include_str!("../../../tests/golden/05-volume/cluster.kdl"));
    config.disk = Some(word().into());
    let mut group = config.groups[0].clone();
    group.volumes = volumes
        .groups
        .iter()
        .flat_map(|group| group.volumes.clone())
        .collect();
    group.probes = more
        .groups
        .iter()
        .flat_map(|group| group.probes.clone())
        .collect();
    group.uplinks = group.probes.clone();
    let mut arguments = Vec::new();
    for probe in group.probes.iter_mut().chain(&mut group.uplinks) {
        let words: Vec<String> = (0..3).map(|_| word()).collect();
        arguments.extend(words.clone());
        (probe.kind, probe.user) = (ProbeKind::Exec(words), Some(word()));
    }
    let mounts = group.volumes.iter_mut().map(|volume| &mut volume.mount);
    let mounts = mounts
        .chain(group.shared.iter_mut().map(|disk| &mut disk.mount))
        .flatten();
    for (n, mount) in mounts.enumerate() {
        (mount.mount_point, mount.kind, mount.options) =
            (format!("/{n}{}", word()), word(), Some(word()));
    }
    group
        .shared
        .iter_mut()
        .for_each(|disk| disk.device = word().into());
    group
        .addresses
        .iter_mut()
        .for_each(|address| address.interface = word());
    let file = word();
    let mut files =
        group::render_group(&group, &crate::membership::Members::new(), Path::new(&file));
    files.extend(node::disk_heartbeat_drop_ins(&config, "alpha"));
    (files, arguments)
}

/// Returns the directive names and section headers of all units, sorted.
fn directives(files: &Files) -> Vec<String> {
    let lines = files
        .values()
        .flat_map(|text| text.lines())
        .filter(|line| !line.starts_with("DeviceAllow="));
    let mut all: Vec<String> = lines
        .map(|line| line.split('=').next().unwrap_or_default().to_owned())
        .collect();
    all.sort();
    all
}

/// Splits a command line as systemd does (systemd.service(5), "COMMAND LINES").
fn split(line: &str) -> Vec<String> {
    let (mut words, mut word, mut quoted, mut characters) =
        (Vec::new(), None::<Vec<u8>>, false, line.chars());
    while let Some(character) = characters.next() {
        let mut push = |text: &str| {
            word.get_or_insert_default()
                .extend_from_slice(text.as_bytes())
        };
        match character {
            '"' => {
                push("");
                quoted = !quoted;
            }
            ' ' if !quoted => words.extend(word.take()),
            '\\' => match characters.next() {
                Some('x') => {
                    let digits: String = characters.by_ref().take(2).collect();
                    word.get_or_insert_default()
                        .push(u8::from_str_radix(&digits, 16).unwrap());
                }
                other => push(&other.unwrap().to_string()),
            },
            '%' | '$' => {
                assert_eq!(
                    characters.next(),
                    Some(character),
                    "a specifier or a variable in {line}"
                );
                push(&character.to_string());
            }
            other => push(&other.to_string()),
        }
    }
    words.extend(word);
    words
        .into_iter()
        .map(|word| String::from_utf8(word).unwrap())
        .collect()
}

#[test]
fn user_input_is_escaped_everywhere() {
    let plain = directives(&generate(|| "w".into()).0);
    words::awkward(40, |words| {
        let mut next = words.iter().cycle().cloned();
        let (files, arguments) = generate(|| next.next().expect("the cycle is endless"));
        assert!(
            directives(&files) == plain,
            "the input changed the set of directives"
        );
        let lines = files.values().flat_map(|text| text.lines());
        let commands: Vec<String> = lines
            .filter_map(|line| line.strip_prefix("ExecStart="))
            .flat_map(split)
            .collect();
        for word in arguments {
            assert!(commands.contains(&word), "{word:?} is not in {commands:?}");
        }
        for line in files.values().flat_map(|text| text.lines()) {
            assert!(
                !line.replace("%%", "").contains('%') && !line.ends_with('\\'),
                "{line}"
            );
        }
    });
}
