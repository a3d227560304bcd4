//! Maps the KDL document to raw values, checking keywords, argument counts and types. `rules` validates the values.

mod address;
mod group;
mod stack;

pub use address::{RawAddress, RawAttach, RawRoute};
pub use group::RawGroup;

use crate::fields::{
    Spanned, arguments, check_properties, duration_property, example, integer_property, name_span,
    property, reject_children, report,
};
use crate::limits;
use crate::problem::{Problem, suggest};
use kdl::{KdlDocument, KdlNode};
use miette::SourceSpan;
use std::time::Duration;

/// The configuration as written, before validation and defaults.
pub struct RawConfig {
    /// The `cluster` line has no argument, which has been reported.
    pub has_bare_cluster_line: bool,
    pub cluster: Option<Spanned<String>>,
    pub defaults: Option<Spanned<String>>,
    pub port: Option<Spanned<i128>>,
    pub nodes: Vec<RawNode>,
    pub quorum_disks: Vec<crate::quorum_disks::RawQuorumDisk>,
    pub voters: Vec<Spanned<String>>,
    pub voters_span: Option<SourceSpan>,
    pub failover: Option<Spanned<String>>,
    pub voters_generation: Option<Spanned<i128>>,
    pub previous_voters: Option<crate::voters::RawPrevious>,
    pub groups: Vec<RawGroup>,
    pub forced: Option<RawForced>,
    pub heartbeat: RawHeartbeat,
}

/// The `heartbeat` line before validation.
#[derive(Default)]
pub struct RawHeartbeat {
    pub interval: Option<Spanned<Duration>>,
    pub late: Option<Spanned<Duration>>,
    pub dead: Option<Spanned<Duration>>,
    pub boot_grace: Option<Spanned<Duration>>,
    pub disks: Vec<Spanned<String>>,
}

/// The `forced` block before validation.
pub struct RawForced {
    pub span: SourceSpan,
    pub count: Option<Spanned<i128>>,
    pub reason: Option<Spanned<String>>,
    pub lost: Vec<Spanned<String>>,
    pub back: Vec<Spanned<String>>,
    pub votes: Vec<Spanned<String>>,
}

/// A `node` block before validation.
pub struct RawNode {
    pub name: Spanned<String>,
    pub key: Option<Spanned<String>>,
    pub links: Vec<Spanned<String>>,
    pub fences: Vec<RawFence>,
    pub room: Option<Spanned<i128>>,
    pub ssh: Option<Spanned<String>>,
}

/// A `fence` line before validation.
pub struct RawFence {
    /// The method, followed by its arguments.
    pub arguments: Vec<Spanned<String>>,
    pub level: Option<Spanned<i128>>,
    pub timeout: Option<Spanned<Duration>>,
    /// Keys and values.
    pub options: Vec<(Spanned<String>, Spanned<String>)>,
    pub secrets: Vec<(Spanned<String>, Spanned<String>)>,
}

/// A `replica` line before validation.
pub struct RawReplica {
    pub unit: Spanned<String>,
    pub adapter: Option<Spanned<String>>,
    pub first: Option<Spanned<String>>,
    pub mode: Option<Spanned<String>>,
    pub abandon: Option<RawAbandon>,
}

/// A `shared` block before validation.
pub struct RawDisk {
    pub device: Spanned<String>,
    pub mounts: Vec<RawMount>,
}

/// A `backing` line before validation.
pub struct RawBacking {
    pub path: Spanned<String>,
    pub on: Option<Spanned<String>>,
    pub metadata: Option<Spanned<String>>,
}

/// A `volume` block before validation.
pub struct RawVolume {
    pub name: Spanned<String>,
    pub port: Option<Spanned<i128>>,
    /// An entry without a node is the default for all candidates.
    pub backings: Vec<RawBacking>,
    pub frontend: Option<Spanned<String>>,
    pub mounts: Vec<RawMount>,
    pub stack: stack::RawStack,
    pub abandon: Option<RawAbandon>,
    pub asynchronous: Option<RawAsynchronous>,
    /// The `create` line with its size.
    pub create: Option<Spanned<Option<Spanned<String>>>>,
    pub backup: Option<RawBackup>,
}

/// A `backup` line before validation.
pub struct RawBackup {
    pub directory: Spanned<String>,
    pub every: Option<Spanned<Duration>>,
    pub at: Option<Spanned<String>>,
    pub keep: Option<Spanned<i128>>,
}

/// An `asynchronous` line before validation.
pub struct RawAsynchronous {
    pub nodes: Vec<Spanned<String>>,
    pub lag: Option<Spanned<Duration>>,
    pub bytes: Option<Spanned<String>>,
}

/// An `abandon` line before validation.
pub struct RawAbandon {
    pub generation: Spanned<String>,
    pub to: Option<Spanned<String>>,
    pub reason: Option<Spanned<String>>,
    pub count: Option<Spanned<i128>>,
}

/// A `mount` line before validation.
pub struct RawMount {
    pub place: Spanned<String>,
    pub kind: Option<Spanned<String>>,
    pub options: Option<Spanned<String>>,
}

/// A `probe`, `uplink` or `check` line before validation.
pub struct RawProbe {
    pub span: SourceSpan,
    /// The probe type, followed by its arguments.
    pub arguments: Vec<Spanned<String>>,
    pub interval: Option<Spanned<Duration>>,
    pub timeout: Option<Spanned<Duration>>,
    pub rise: Option<Spanned<i128>>,
    pub fall: Option<Spanned<i128>>,
    pub effect: Option<Spanned<String>>,
    pub user: Option<Spanned<String>>,
}

const TOP_LEVEL: &[&str] = &[
    "cluster",
    "defaults",
    "heartbeat",
    "node",
    "quorum-disk",
    "voters",
    "previous-voters",
    "group",
    "forced",
];
const VOLUME: &[&str] = &[
    "backing",
    "backup",
    "create",
    "frontend",
    "mount",
    "luks",
    "lvm",
    "bind",
    "asynchronous",
    "abandon",
];
const FORCED: [&str; 3] = ["lost", "back", "votes"];

/// Whether `name` is a top-level keyword.
pub fn is_top_level(name: &str) -> bool {
    TOP_LEVEL.contains(&name)
}

/// Extracts the raw configuration from a parsed document.
pub fn read(document: &KdlDocument, problems: &mut Vec<Problem>) -> RawConfig {
    let mut raw = RawConfig {
        has_bare_cluster_line: document
            .get("cluster")
            .is_some_and(|line| line.get(0).is_none()),
        cluster: None,
        defaults: None,
        port: None,
        nodes: Vec::new(),
        quorum_disks: Vec::new(),
        voters: Vec::new(),
        voters_span: None,
        failover: None,
        voters_generation: None,
        previous_voters: None,
        groups: Vec::new(),
        forced: None,
        heartbeat: RawHeartbeat::default(),
    };

    let mut keywords = SeenKeywords::default();
    for node in document.nodes() {
        match node.name().value() {
            "cluster" if keywords.first(node, problems) => cluster(node, &mut raw, problems),
            "defaults" if keywords.first(node, problems) => {
                check_properties(node, &[], problems);
                reject_children(node, problems);
                raw.defaults = arguments(node, 1..=1, "one release", problems).pop();
            }
            "heartbeat" if keywords.first(node, problems) => {
                raw.heartbeat = heartbeat(node, problems)
            }
            "voters" if keywords.first(node, problems) => {
                check_properties(node, &["generation", "failover"], problems);
                raw.failover = property(node, "failover", problems);
                reject_children(node, problems);
                raw.voters_generation = integer_property(node, "generation", problems);
                raw.voters = arguments(node, 1..=usize::MAX, "the names of the voters", problems);
                raw.voters_span = Some(name_span(node));
            }
            "previous-voters" if keywords.first(node, problems) => {
                raw.previous_voters = Some(crate::voters::read_previous(node, problems));
            }
            "forced" if keywords.first(node, problems) => raw.forced = Some(forced(node, problems)),
            "node" => raw.nodes.extend(cluster_node(node, problems)),
            "quorum-disk" => raw
                .quorum_disks
                .extend(crate::quorum_disks::read(node, problems)),
            "group" => raw.groups.extend(group::read(node, problems)),
            "cluster" | "defaults" | "heartbeat" | "voters" | "previous-voters" | "forced" => {}
            other => report_unknown(node, other, TOP_LEVEL, "the configuration", problems),
        }
    }
    raw
}

/// Detects a repeated keyword within one block.
#[derive(Default)]
struct SeenKeywords(Vec<String>);

impl SeenKeywords {
    /// Returns true for the first occurrence of a keyword, and reports any later one.
    fn first(&mut self, node: &KdlNode, problems: &mut Vec<Problem>) -> bool {
        let name = node.name().value();
        if self.0.iter().any(|seen| seen == name) {
            let list = ["candidates", "voters", "lost", "back", "votes"].contains(&name);
            let help = if list {
                format!("list all names on one line: {}", example(name))
            } else {
                "keep one of the two".into()
            };
            report(
                problems,
                name_span(node),
                format!("`{name}` is given twice"),
                help,
            );
            return false;
        }
        self.0.push(name.to_owned());
        true
    }
}

fn report_unknown(
    node: &KdlNode,
    name: &str,
    known: &[&str],
    place: &str,
    problems: &mut Vec<Problem>,
) {
    // Suggestions are expensive, and only the first errors are shown.
    let help = if problems.len() < limits::SHOWN {
        suggest(name, known)
    } else {
        String::new()
    };
    report(
        problems,
        name_span(node),
        format!("unknown keyword `{name}` in {place}"),
        help,
    );
}

fn cluster(node: &KdlNode, raw: &mut RawConfig, problems: &mut Vec<Problem>) {
    check_properties(node, &["port"], problems);
    reject_children(node, problems);
    raw.cluster = arguments(node, 1..=1, "the name of the cluster", problems).pop();
    raw.port = integer_property(node, "port", problems);
}

fn heartbeat(node: &KdlNode, problems: &mut Vec<Problem>) -> RawHeartbeat {
    check_properties(node, &["interval", "late", "dead", "boot-grace"], problems);
    arguments(node, 0..=0, "properties only", problems);
    let mut disks = Vec::new();
    for child in node.iter_children() {
        match child.name().value() {
            "disk" => {
                check_properties(child, &[], problems);
                reject_children(child, problems);
                disks.extend(arguments(child, 1..=1, "the path of one disk", problems));
            }
            other => report_unknown(child, other, &["disk"], "`heartbeat`", problems),
        }
    }
    RawHeartbeat {
        interval: duration_property(node, "interval", problems),
        late: duration_property(node, "late", problems),
        dead: duration_property(node, "dead", problems),
        boot_grace: duration_property(node, "boot-grace", problems),
        disks,
    }
}

fn forced(node: &KdlNode, problems: &mut Vec<Problem>) -> RawForced {
    check_properties(node, &["count", "reason"], problems);
    arguments(node, 0..=0, "properties only", problems);
    let count = integer_property(node, "count", problems);
    let reason = property(node, "reason", problems);
    let mut forced = RawForced {
        span: name_span(node),
        count,
        reason,
        lost: Vec::new(),
        back: Vec::new(),
        votes: Vec::new(),
    };
    let mut keywords = SeenKeywords::default();
    for child in node.iter_children() {
        let name = child.name().value();
        if !FORCED.contains(&name) {
            report_unknown(child, name, &FORCED, "`forced`", problems);
            continue;
        }
        check_properties(child, &[], problems);
        reject_children(child, problems);
        let names = arguments(child, 1..=usize::MAX, "node names", problems);
        if keywords.first(child, problems) {
            match name {
                "lost" => forced.lost = names,
                "back" => forced.back = names,
                _ => forced.votes = names,
            }
        }
    }
    forced
}

fn cluster_node(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawNode> {
    check_properties(node, &["key", "room", "ssh"], problems);
    let name = arguments(node, 1..=1, "one host name", problems).pop();
    let (key, room) = (
        property(node, "key", problems),
        integer_property(node, "room", problems),
    );
    let (mut links, mut fences) = (Vec::new(), Vec::new());
    for child in node.iter_children() {
        match child.name().value() {
            "link" => {
                check_properties(child, &[], problems);
                reject_children(child, problems);
                links.extend(arguments(
                    child,
                    1..=1,
                    "one IP address or DNS name",
                    problems,
                ));
            }
            "fence" => fences.push(fence(child, problems)),
            other => report_unknown(child, other, &["link", "fence"], "`node`", problems),
        }
    }
    Some(RawNode {
        name: name?,
        key,
        links,
        fences,
        room,
        ssh: property(node, "ssh", problems),
    })
}

fn fence(node: &KdlNode, problems: &mut Vec<Problem>) -> RawFence {
    check_properties(node, &["level", "timeout"], problems);
    let method = arguments(
        node,
        1..=usize::MAX,
        "\"agent\" or \"run\" and the program, or \"pill\"",
        problems,
    );
    let (level, timeout) = (
        integer_property(node, "level", problems),
        duration_property(node, "timeout", problems),
    );

    let (mut options, mut secrets) = (
        Vec::<(Spanned<String>, _)>::new(),
        Vec::<(Spanned<String>, _)>::new(),
    );
    for child in node.iter_children() {
        let list = match child.name().value() {
            "option" => &mut options,
            "secret" => &mut secrets,
            other => {
                report_unknown(child, other, &["option", "secret"], "`fence`", problems);
                continue;
            }
        };
        reject_children(child, problems);
        let many = list.len() + child.entries().len().saturating_sub(1) > limits::OPTIONS;
        if many {
            let message = format!(
                "more than {} options or secrets in one fence method",
                limits::OPTIONS
            );
            report(
                problems,
                name_span(child),
                message,
                "remove those that the agent does not need",
            );
            break;
        }
        for (key, value) in pairs(child, problems) {
            if list.iter().any(|(other, _)| other.value == key.value) {
                report(
                    problems,
                    key.span,
                    format!("`{}` is given twice", key.value),
                    "keep one of the two",
                );
            }
            list.push((key, value));
        }
    }

    RawFence {
        arguments: method,
        level,
        timeout,
        options,
        secrets,
    }
}

/// Reads `option "ip" "203.0.113.5"` or the equivalent `option ip="203.0.113.5"`.
fn pairs(node: &KdlNode, problems: &mut Vec<Problem>) -> Vec<(Spanned<String>, Spanned<String>)> {
    if node.entries().is_empty() || node.entries().iter().any(|entry| entry.name().is_none()) {
        check_properties(node, &[], problems);
        let pair: Result<[_; 2], _> =
            arguments(node, 2..=2, "a name and a value", problems).try_into();
        return pair.into_iter().map(|[key, value]| (key, value)).collect();
    }
    let names = node.entries().iter().filter_map(|entry| entry.name());
    let pair = |name: &kdl::KdlIdentifier| {
        let key = Spanned {
            value: name.value().to_owned(),
            span: name.span(),
        };
        Some((key, property(node, name.value(), problems)?))
    };
    names.filter_map(pair).collect()
}

fn probe(node: &KdlNode, takes: &'static str, problems: &mut Vec<Problem>) -> RawProbe {
    let mut properties = vec!["interval", "timeout", "rise", "fall", "user"];
    properties.extend((node.name().value() == "check").then_some("effect"));
    check_properties(node, &properties, problems);
    reject_children(node, problems);
    RawProbe {
        span: name_span(node),
        arguments: arguments(node, 2..=usize::MAX, takes, problems),
        interval: duration_property(node, "interval", problems),
        timeout: duration_property(node, "timeout", problems),
        rise: integer_property(node, "rise", problems),
        fall: integer_property(node, "fall", problems),
        effect: property(node, "effect", problems),
        user: property(node, "user", problems),
    }
}

fn volume(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawVolume> {
    check_properties(node, &["port"], problems);
    let port = integer_property(node, "port", problems);
    let name = arguments(node, 1..=1, "one name", problems).pop();

    let (mut backings, mut frontend, mut mounts, mut abandon) =
        (Vec::new(), None, Vec::new(), None);
    let (mut asynchronous, mut create, mut backup) = (None, None, None);
    let mut stack = stack::RawStack::default();
    let mut keywords = SeenKeywords::default();
    for child in node.iter_children() {
        match child.name().value() {
            "frontend" | "abandon" | "luks" | "lvm" | "asynchronous" | "create" | "backup"
                if !keywords.first(child, problems) => {}
            "create" => {
                check_properties(child, &["size"], problems);
                reject_children(child, problems);
                arguments(child, 0..=0, "properties only", problems);
                create = Some(Spanned {
                    value: property(child, "size", problems),
                    span: name_span(child),
                });
            }
            "backup" => backup = backup_line(child, problems),
            "luks" => stack.read_luks(child, problems),
            "lvm" => stack.read_lvm(child, problems),
            "bind" => stack.read_bind(child, problems),
            "asynchronous" => {
                check_properties(child, &["lag", "lag-bytes"], problems);
                reject_children(child, problems);
                let (lag, bytes) = (
                    duration_property(child, "lag", problems),
                    property(child, "lag-bytes", problems),
                );
                let nodes = arguments(child, 1..=usize::MAX, "the names of candidates", problems);
                asynchronous = Some(RawAsynchronous { nodes, lag, bytes });
            }
            "abandon" => abandon = abandoned_generation(child, problems),
            "frontend" => {
                check_properties(child, &[], problems);
                reject_children(child, problems);
                frontend =
                    arguments(child, 1..=1, "\"ublk\", \"nbd\" or \"socket\"", problems).pop();
            }
            "mount" => mounts.extend(mount(child, problems)),
            "backing" => {
                check_properties(child, &["node", "metadata"], problems);
                reject_children(child, problems);
                let [on, metadata] = ["node", "metadata"].map(|key| property(child, key, problems));
                let path = arguments(
                    child,
                    1..=1,
                    "the path of one block device or file",
                    problems,
                )
                .pop();
                backings.extend(path.map(|path| RawBacking { path, on, metadata }));
            }
            other => report_unknown(child, other, VOLUME, "`volume`", problems),
        }
    }

    Some(RawVolume {
        name: name?,
        port,
        backings,
        frontend,
        mounts,
        stack,
        abandon,
        asynchronous,
        create,
        backup,
    })
}

fn backup_line(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawBackup> {
    check_properties(node, &["every", "at", "keep"], problems);
    reject_children(node, problems);
    Some(RawBackup {
        every: duration_property(node, "every", problems),
        at: property(node, "at", problems),
        keep: integer_property(node, "keep", problems),
        directory: arguments(node, 1..=1, "a directory", problems).pop()?,
    })
}

fn abandoned_generation(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawAbandon> {
    check_properties(node, &["for", "reason", "count"], problems);
    reject_children(node, problems);
    let [to, reason] = ["for", "reason"].map(|key| property(node, key, problems));
    let generation = arguments(node, 1..=1, "the generation to abandon", problems).pop();
    generation.map(|generation| RawAbandon {
        generation,
        to,
        reason,
        count: integer_property(node, "count", problems),
    })
}

fn replica(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawReplica> {
    check_properties(node, &["adapter", "first", "mode"], problems);
    let [adapter, first, mode] =
        ["adapter", "first", "mode"].map(|key| property(node, key, problems));
    let unit = arguments(node, 1..=1, "the name of one service", problems).pop();
    let (mut abandon, mut keywords) = (None, SeenKeywords::default());
    for child in node.iter_children() {
        match child.name().value() {
            "abandon" if !keywords.first(child, problems) => {}
            "abandon" => abandon = abandoned_generation(child, problems),
            other => report_unknown(child, other, &["abandon"], "`replica`", problems),
        }
    }
    Some(RawReplica {
        unit: unit?,
        adapter,
        first,
        mode,
        abandon,
    })
}

fn mount(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawMount> {
    check_properties(node, &["type", "options"], problems);
    reject_children(node, problems);
    let [kind, options] = ["type", "options"].map(|key| property(node, key, problems));
    let place = arguments(node, 1..=1, "one mount point", problems).pop();
    place.map(|place| RawMount {
        place,
        kind,
        options,
    })
}

fn shared(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawDisk> {
    check_properties(node, &[], problems);
    let device = arguments(node, 1..=1, "the path of one disk", problems).pop();
    let mut mounts = Vec::new();
    for child in node.iter_children() {
        match child.name().value() {
            "mount" => mounts.extend(mount(child, problems)),
            other => report_unknown(child, other, &["mount"], "`shared`", problems),
        }
    }
    device.map(|device| RawDisk { device, mounts })
}
