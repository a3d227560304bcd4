//! Validation and defaults for `volume`.

use crate::disks::mount;
use crate::fields::{Spanned, reject_in_lock, report};
use crate::problem::{Problem, suggest};
use crate::schema::{RawAbandon, RawBacking, RawGroup, RawVolume};
use crate::{
    AbandonedGeneration, AsyncReplicas, BackingConfig, Frontend, Group, Volume, parse_bytes,
};
use hotspare_core::copies::REPLICAS_MAX;
use hotspare_core::id::fnv1a;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directory in which volume devices appear.
const DEVICE_DIRECTORY: &str = "/dev/hotspare";
/// Volumes per cluster. This bounds the port range that a firewall has to open.
const VOLUMES_MAX: usize = 64;

pub fn volumes(
    cluster: &str,
    raw: &[RawGroup],
    port: u16,
    groups: &mut [Group],
    problems: &mut Vec<Problem>,
) {
    let ports = crate::ports::assign(raw, port, problems);
    let mut names: Vec<&str> = Vec::new();
    for (raw, group) in raw.iter().zip(groups) {
        if let (Some(volume), true) = (raw.volumes.first(), group.is_lock()) {
            reject_in_lock(problems, volume.name.span, &group.name, "a volume");
        }
        for volume in &raw.volumes {
            check_name(&volume.name, &names, problems);
            names.push(&volume.name.value);
            if names.len() > VOLUMES_MAX {
                report(
                    problems,
                    volume.name.span,
                    "too many volumes",
                    format!("a cluster can have at most {VOLUMES_MAX}"),
                );
            }
            let Some(&port) = ports.get(volume.name.value.as_str()) else {
                continue;
            };
            let name = volume.name.value.clone();
            let id = Volume::id_of(cluster, &name);
            let mounted = format!("volume \"{name}\"");
            let (frontend, mount) = (
                frontend(volume, problems),
                mount(&volume.mounts, &mounted, problems),
            );
            if let (Frontend::Socket, Some(mount)) = (frontend, volume.mounts.first()) {
                let help = "remove `frontend`; a file system needs a block device";
                report(
                    problems,
                    mount.place.span,
                    "a volume with frontend \"socket\" cannot be mounted",
                    help,
                );
            }
            let stack = crate::stack::stack(volume, frontend, mount.as_ref(), problems);
            let backings = backings(volume, raw, problems);
            let abandon = volume
                .abandon
                .as_ref()
                .and_then(|line| abandon(line, raw, problems));
            let asynchronous = asynchronous(volume, raw, problems);
            group.volumes.push(Volume {
                name,
                id,
                port,
                backings,
                frontend,
                mount,
                stack,
                abandon,
                asynchronous,
                is_declared: false,
                size: None,
            });
        }
        check_group_consistency(raw, group, problems);
    }

    reject_shared_paths(raw, problems);
    crate::stack::check_volume_groups(raw, problems);
}

impl Volume {
    /// Returns the identifier of a volume on disk and on the wire.
    #[must_use]
    pub fn id_of(cluster: &str, name: &str) -> u64 {
        fnv1a(format!("{cluster}/{name}").as_bytes())
    }
}

fn frontend(volume: &RawVolume, problems: &mut Vec<Problem>) -> Frontend {
    let known = [
        ("ublk", Frontend::Ublk),
        ("nbd", Frontend::Nbd),
        ("socket", Frontend::Socket),
    ];
    let Some(word) = &volume.frontend else {
        return Frontend::Device;
    };
    let found = known
        .iter()
        .find(|(name, _)| *name == word.value)
        .map(|(_, frontend)| *frontend);
    if found.is_none() {
        let message = format!("unknown frontend \"{}\"", word.value);
        report(
            problems,
            word.span,
            message,
            suggest(&word.value, &known.map(|(name, _)| name)),
        );
    }
    found.unwrap_or(Frontend::Device)
}

/// The default lag limit of an asynchronous replica.
const LAG: Duration = Duration::from_secs(30);
const LAG_BYTES: u64 = 64 << 20;

fn asynchronous(
    volume: &RawVolume,
    group: &RawGroup,
    problems: &mut Vec<Problem>,
) -> AsyncReplicas {
    let mut all = AsyncReplicas {
        nodes: Vec::new(),
        lag: LAG,
        lag_bytes: LAG_BYTES,
    };
    let Some(raw) = &volume.asynchronous else {
        return all;
    };

    let known = group.candidate_names();
    for node in &raw.nodes {
        if !group.check_candidate(node, problems) {
            continue;
        }
        if known.first() == Some(&node.value.as_str()) {
            let message = format!(
                "the preferred candidate \"{}\" cannot be asynchronous",
                node.value
            );
            report(
                problems,
                node.span,
                message,
                "list a candidate with a synchronous replica first",
            );
        } else if all.nodes.contains(&node.value) {
            report(
                problems,
                node.span,
                format!("duplicate node \"{}\"", node.value),
                "keep one of the two",
            );
        } else {
            all.nodes.push(node.value.clone());
        }
    }

    if let Some(lag) = &raw.lag {
        if !(Duration::from_secs(1)..=Duration::from_hours(1)).contains(&lag.value) {
            let help = "use \"1s\" to \"1h\"; the default is \"30s\"";
            report(problems, lag.span, "`lag` is out of range", help);
        }
        all.lag = lag.value;
    }
    if let Some(raw) = &raw.bytes {
        let bytes = parse_bytes(&raw.value).filter(|bytes| (1 << 20..=1 << 30).contains(bytes));
        if bytes.is_none() {
            let help = "use \"1MiB\" to \"1GiB\"; the backlog is held in memory, and the default is \"64MiB\"";
            report(
                problems,
                raw.span,
                format!("invalid value \"{}\" for `lag-bytes`", raw.value),
                help,
            );
        }
        all.lag_bytes = bytes.unwrap_or(LAG_BYTES);
    }
    all
}

fn generation(raw: &Spanned<String>, help: &str, problems: &mut Vec<Problem>) -> Option<u64> {
    let generation = u64::from_str_radix(&raw.value, 16)
        .ok()
        .filter(|generation| *generation != 0);
    if generation.is_none() {
        report(
            problems,
            raw.span,
            format!("\"{}\" is not a valid volume generation", raw.value),
            help,
        );
    }
    generation
}

/// Validates the `removed-data` line that `hotspare volume remove` writes.
pub fn removed_data(group: &RawGroup, problems: &mut Vec<Problem>) -> Option<u64> {
    let raw = group.removed_data.as_ref()?;
    if (!group.volumes.is_empty() && group.candidates.len() > 1) || group.replica.is_some() {
        let message =
            "`removed-data` applies only to a group without a volume or a replica on another node";
        report(problems, raw.span, message, "remove this line");
    }
    generation(
        raw,
        "`hotspare status` shows the generation, for example \"67ef3285556f4d4b\"",
        problems,
    )
    .filter(|_| group.volumes.is_empty())
}

/// Validates the `abandon` line that `hotspare force --volume` writes.
pub fn abandon(
    raw: &RawAbandon,
    group: &RawGroup,
    problems: &mut Vec<Problem>,
) -> Option<AbandonedGeneration> {
    let span = raw.generation.span;
    let example = "`hotspare force --volume` writes this: abandon \"67ef3285556f4d4b\" for=\"alpha\" reason=\"beta has burned down\"";
    let generation = generation(&raw.generation, example, problems);
    let to = raw.to.as_ref();
    match to {
        None => report(
            problems,
            span,
            "`abandon` requires `for`, the node whose replica becomes authoritative",
            example,
        ),
        Some(to) => {
            group.check_candidate(to, problems);
        }
    }
    if raw
        .reason
        .as_ref()
        .is_none_or(|reason| reason.value.trim().is_empty())
    {
        report(problems, span, "`abandon` requires `reason`", example);
    }
    Some(AbandonedGeneration {
        generation: generation?,
        to: to?.value.clone(),
        reason: raw.reason.as_ref()?.value.clone(),
        count: raw
            .count
            .as_ref()
            .map_or(0, |it| u32::try_from(it.value).unwrap_or(0)),
    })
}

/// D0: a node is primary for all volumes of a group or for none, so they must agree on `abandon` and `asynchronous`.
fn check_group_consistency(raw: &RawGroup, group: &Group, problems: &mut Vec<Problem>) {
    let Some((first, others)) = group.volumes.split_first() else {
        return;
    };
    let abandoned = |volume: &Volume| {
        volume
            .abandon
            .clone()
            .map(|abandon| (abandon.generation, abandon.to))
    };
    let asynchronous_nodes = |volume: &Volume| {
        volume
            .asynchronous
            .nodes
            .iter()
            .cloned()
            .collect::<std::collections::BTreeSet<_>>()
    };
    for other in others {
        let Some(raw) = raw.volumes.iter().find(|raw| raw.name.value == other.name) else {
            continue;
        };
        let names = format!("\"{}\" and \"{}\"", first.name, other.name);
        if abandoned(first) != abandoned(other) {
            let help = "use the same generation and node in every volume of the group, as `hotspare force --volume` does";
            report(
                problems,
                raw.name.span,
                format!("volumes {names} have different `abandon` settings"),
                help,
            );
        }
        if asynchronous_nodes(first) != asynchronous_nodes(other) {
            let help = "list the same nodes in every volume of the group, or move the volume to its own group";
            let message = format!(
                "volumes {names} fail over together but have different `asynchronous` nodes"
            );
            report(problems, raw.name.span, message, help);
        }
    }
}

fn check_name(name: &Spanned<String>, names: &[&str], problems: &mut Vec<Problem>) {
    let text = &name.value;
    let letters = text
        .chars()
        .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
    if !text.starts_with(|c: char| c.is_ascii_lowercase()) || !letters || text.len() > 32 {
        let help = "use at most 32 lowercase letters, digits and _, starting with a letter";
        report(
            problems,
            name.span,
            format!("\"{text}\" is not a valid volume name"),
            help,
        );
    }
    if names.contains(&text.as_str()) {
        let help = "volume names must be unique in the cluster";
        report(
            problems,
            name.span,
            format!("duplicate volume \"{text}\""),
            help,
        );
    }
}

fn backings(
    volume: &RawVolume,
    group: &RawGroup,
    problems: &mut Vec<Problem>,
) -> BTreeMap<String, BackingConfig> {
    let candidates = group.candidate_names();
    let (mut everywhere, mut places) = (None, BTreeMap::new());
    if let Some(extra) = group.candidates.get(REPLICAS_MAX) {
        let help =
            format!("every candidate holds a replica; list at most {REPLICAS_MAX} candidates");
        report(
            problems,
            extra.span,
            format!(
                "volume \"{}\" has more than {REPLICAS_MAX} replicas",
                volume.name.value
            ),
            help,
        );
    }

    for RawBacking { path, on, metadata } in &volume.backings {
        let help = "use a name that persists across reboots, such as \"/dev/vg0/data\" or one in /dev/disk/by-id";
        check_path(path, "device or file", help, problems);
        if Path::new(&path.value)
            .components()
            .collect::<PathBuf>()
            .starts_with(DEVICE_DIRECTORY)
        {
            let help = "use the underlying disk, such as \"/dev/vg0/data\"";
            report(
                problems,
                path.span,
                format!(
                    "devices in {DEVICE_DIRECTORY} are replicated volumes and cannot be used as backing storage"
                ),
                help,
            );
        }
        if let Some(metadata) = metadata {
            let help =
                "use a file on persistent storage: \"/var/lib/hotspare-replicate/data.metadata\"";
            check_path(metadata, "file", help, problems);
        }
        let place = || BackingConfig {
            path: PathBuf::from(&path.value),
            metadata: metadata.as_ref().map(|file| PathBuf::from(&file.value)),
        };
        match on {
            None if everywhere.is_some() => {
                let help = "keep one default line, and add node=\"...\" to the others";
                report(problems, path.span, "duplicate default `backing`", help);
            }
            None => everywhere = Some(place()),
            Some(node) => {
                if group.check_candidate(node, problems)
                    && places.insert(node.value.clone(), place()).is_some()
                {
                    let message = format!("duplicate `backing` for node \"{}\"", node.value);
                    report(problems, node.span, message, "keep one of the two");
                }
            }
        }
    }

    for candidate in candidates {
        if let Some(place) = everywhere
            .as_ref()
            .filter(|_| !places.contains_key(candidate))
        {
            places.insert(candidate.to_owned(), place.clone());
        } else if !places.contains_key(candidate) {
            let message = format!(
                "volume \"{}\" has no backing device on \"{candidate}\"",
                volume.name.value
            );
            let help = "add backing \"/dev/...\" as the default, or one line with node=\"...\" per candidate";
            report(problems, volume.name.span, message, help);
        }
    }
    places
}

fn check_path(path: &Spanned<String>, of: &str, help: &str, problems: &mut Vec<Problem>) {
    if !path.value.starts_with('/') || path.value.contains(|c: char| c.is_control()) {
        report(
            problems,
            path.span,
            format!("\"{}\" is not an absolute path to a {of}", path.value),
            help,
        );
    }
}

/// Rejects a path that is used for two replicas, or for a replica and metadata. Both would be corrupted.
fn reject_shared_paths(groups: &[RawGroup], problems: &mut Vec<Problem>) {
    let mut seen: Vec<(&str, Option<&str>, (&str, bool))> = Vec::new();
    for volume in groups.iter().flat_map(|group| &group.volumes) {
        for backing in &volume.backings {
            let on = backing.on.as_ref().map(|node| node.value.as_str());
            for (path, data) in [
                (Some(&backing.path), true),
                (backing.metadata.as_ref(), false),
            ] {
                let Some(path) = path else { continue };
                let me = (volume.name.value.as_str(), data);
                let meets = |(other, place, whose): &&(&str, Option<&str>, (&str, bool))| {
                    *other == path.value
                        && (*place == on || place.is_none() || on.is_none())
                        && *whose != me
                };
                if let Some((.., (other, _))) = seen.iter().find(meets) {
                    let message =
                        format!("\"{}\" is already used by volume \"{other}\"", path.value);
                    report(
                        problems,
                        path.span,
                        message,
                        "use a separate device or file for each volume and for its metadata",
                    );
                }
                seen.push((&path.value, on, me));
            }
        }
    }
}
