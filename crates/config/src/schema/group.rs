//! Reads a `group` block.

use super::{
    RawAddress, RawAttach, RawDisk, RawProbe, RawReplica, RawVolume, SeenKeywords, report_unknown,
};
use crate::fields::{
    Spanned, arguments, check_properties, duration_argument, integer_argument, reject_children,
    report,
};
use crate::problem::{Problem, suggest};
use kdl::KdlNode;
use std::ops::RangeInclusive;
use std::time::Duration;

/// A `group` block before validation.
#[derive(Default)]
pub struct RawGroup {
    pub name: Spanned<String>,
    pub candidates: Vec<Spanned<String>>,
    pub outage_budget: Option<Spanned<Duration>>,
    pub failback: Option<Spanned<String>>,
    pub health: Option<Spanned<String>>,
    pub on_hang: Option<Spanned<String>>,
    pub busy_timeout: Option<Spanned<Duration>>,
    pub boot_grace: Option<Spanned<Duration>>,
    pub hold_down: Option<Spanned<Duration>>,
    pub moves_per_hour: Option<Spanned<i128>>,
    pub addresses: Vec<RawAddress>,
    pub attach: Option<RawAttach>,
    pub on_quorum_loss: Option<Spanned<String>>,
    pub footprint: Option<Spanned<String>>,
    pub sync_paths: Vec<Spanned<String>>,
    pub address_order: Option<Spanned<String>>,
    pub hostname: Option<Spanned<String>>,
    pub units: Vec<Spanned<String>>,
    pub probes: Vec<RawProbe>,
    pub uplinks: Vec<RawProbe>,
    pub checks: Vec<RawProbe>,
    pub standby_units: Vec<Spanned<String>>,
    pub volumes: Vec<RawVolume>,
    pub replica: Option<RawReplica>,
    pub removed_data: Option<Spanned<String>>,
    pub shared: Vec<RawDisk>,
    pub proofs: Vec<Spanned<String>>,
    pub follows: Option<Spanned<String>>,
    /// An empty list means all other groups.
    pub apart: Option<Vec<Spanned<String>>>,
    pub priority: Option<Spanned<i128>>,
    pub import_from: Option<Spanned<String>>,
}

impl RawGroup {
    /// Whether the group runs nothing, which makes it a lock for scripts.
    pub fn is_lock(&self) -> bool {
        self.units.is_empty() && self.addresses.is_empty() && self.replica.is_none()
    }

    /// Returns whether `node` is a candidate, and reports it if not.
    pub fn check_candidate(&self, node: &Spanned<String>, problems: &mut Vec<Problem>) -> bool {
        let known = self.candidate_names();
        let is_known = known.contains(&node.value.as_str());
        if !is_known {
            let message = format!(
                "\"{}\" is not a candidate of group \"{}\"",
                node.value, self.name.value
            );
            report(problems, node.span, message, suggest(&node.value, &known));
        }
        is_known
    }

    pub fn candidate_names(&self) -> Vec<&str> {
        self.candidates
            .iter()
            .map(|candidate| candidate.value.as_str())
            .collect()
    }
}

/// One line of the block, with the list to which its errors are added.
struct Line<'a> {
    node: &'a KdlNode,
    problems: &'a mut Vec<Problem>,
}

impl Line<'_> {
    fn parse<T>(self, read: fn(&KdlNode, &mut Vec<Problem>) -> T) -> T {
        read(self.node, self.problems)
    }

    fn words(self, count: RangeInclusive<usize>, expected: &str) -> Vec<Spanned<String>> {
        check_properties(self.node, &[], self.problems);
        reject_children(self.node, self.problems);
        arguments(self.node, count, expected, self.problems)
    }

    fn word(self, expected: &str) -> Option<Spanned<String>> {
        self.words(1..=1, expected).pop()
    }

    fn probe(self, expected: &'static str) -> RawProbe {
        super::probe(self.node, expected, self.problems)
    }
}

struct Setting {
    keyword: &'static str,
    repeats: bool,
    read: fn(&mut RawGroup, Line),
}

const fn once(keyword: &'static str, read: fn(&mut RawGroup, Line)) -> Setting {
    Setting {
        keyword,
        repeats: false,
        read,
    }
}

const fn many(keyword: &'static str, read: fn(&mut RawGroup, Line)) -> Setting {
    Setting {
        repeats: true,
        ..once(keyword, read)
    }
}

const PROBE: &str = "a type (\"http\", \"tcp\" or \"exec\") and a target";
const CHECK: &str = "a type (\"ping\", \"tcp\", \"http\" or \"exec\") and a target";
const UNIT: &str = "the name of one unit";

const SETTINGS: &[Setting] = &[
    once("candidates", |group, line| {
        group.candidates = line.words(1..=usize::MAX, "node names in order of preference")
    }),
    once("outage-budget", |group, line| {
        group.outage_budget = line.parse(duration_argument)
    }),
    once("failback", |group, line| {
        group.failback = line.word("\"manual\" or \"auto\"")
    }),
    once("health", |group, line| {
        group.health = line.word("\"tell\" or \"move\"")
    }),
    once("boot-grace", |group, line| {
        group.boot_grace = line.parse(duration_argument)
    }),
    once("hold-down", |group, line| {
        group.hold_down = line.parse(duration_argument)
    }),
    once("moves-per-hour", |group, line| {
        group.moves_per_hour = line.parse(integer_argument)
    }),
    many("address", |group, line| {
        group.addresses.extend(line.parse(super::address::read))
    }),
    once("attach", |group, line| {
        group.attach = Some(line.parse(super::address::read_attach))
    }),
    many("unit", |group, line| {
        group.units.extend(line.words(1..=1, UNIT))
    }),
    many("probe", |group, line| group.probes.push(line.probe(PROBE))),
    many("uplink", |group, line| {
        group.uplinks.push(line.probe(CHECK))
    }),
    many("check", |group, line| group.checks.push(line.probe(CHECK))),
    many("standby-unit", |group, line| {
        group.standby_units.extend(line.words(1..=1, UNIT))
    }),
    many("volume", |group, line| {
        group.volumes.extend(line.parse(super::volume))
    }),
    once("replica", |group, line| {
        group.replica = line.parse(super::replica)
    }),
    once("removed-data", |group, line| {
        group.removed_data = line.word("a data generation")
    }),
    many("shared", |group, line| {
        group.shared.extend(line.parse(super::shared))
    }),
    once("proof", |group, line| {
        group.proofs = line.words(1..=usize::MAX, "the accepted fencing proofs")
    }),
    once("follows", |group, line| {
        group.follows = line.word("the name of one group")
    }),
    once("apart", |group, line| {
        group.apart = Some(line.words(0..=usize::MAX, "the names of groups"))
    }),
    once("priority", |group, line| {
        group.priority = line.parse(integer_argument)
    }),
    once("on-quorum-loss", |group, line| {
        group.on_quorum_loss = line.word("\"kill\" or \"suspend\"")
    }),
    once("address-order", |group, line| {
        group.address_order = line.word("\"last\" or \"first\"")
    }),
    once("hostname", |group, line| {
        group.hostname = line.word("one host name")
    }),
    once("busy-timeout", |group, line| {
        group.busy_timeout = line.parse(duration_argument)
    }),
    once("on-hang", |group, line| {
        group.on_hang = line.word("\"warn\" or \"failover\"")
    }),
    many("sync-path", |group, line| {
        group.sync_paths.extend(line.words(1..=1, "one path"))
    }),
    once("import-from", |group, line| {
        group.import_from = line.word("the name of one candidate")
    }),
    once("footprint", |group, line| {
        group.footprint = line.word("\"warn\" or \"enforce\"")
    }),
];

pub fn read(block: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawGroup> {
    check_properties(block, &[], problems);
    let name = arguments(block, 1..=1, "one name", problems).pop();

    let mut group = RawGroup::default();
    let mut seen = SeenKeywords::default();
    for node in block.iter_children() {
        let keyword = node.name().value();
        let Some(setting) = SETTINGS.iter().find(|it| it.keyword == keyword) else {
            let known: Vec<_> = SETTINGS.iter().map(|it| it.keyword).collect();
            report_unknown(node, keyword, &known, "`group`", problems);
            continue;
        };
        if setting.repeats || seen.first(node, problems) {
            (setting.read)(&mut group, Line { node, problems });
        }
    }
    group.name = name?;
    Some(group)
}
