//! Validation and defaults for `fence` and `proof`.

use crate::fields::{Spanned, command_line, report};
use crate::problem::{Problem, suggest};
use crate::schema::{RawFence, RawNode};
use crate::{Config, Fence, FenceKind, FenceProofKind, Group, Node};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);
const LEVELS: RangeInclusive<i128> = 1..=9;
const KINDS: [&str; 3] = ["agent", "run", "pill"];
/// Fence agent options that hold secrets.
const SECRETS: [&str; 6] = [
    "password",
    "passwd",
    "secret",
    "secret_key",
    "snmp_priv_passwd",
    "token",
];
/// Fence agent options that hotspare-fence sets itself.
const RESERVED_OPTIONS: [&str; 3] = ["action", "nodename", "option"];

/// Fabric fencing agents, which disable a port or storage path but leave the node running. The list comes from the
/// metadata of fence-agents 4.16 (`<action name="on" automatic="1"/>`). Other agents are detected from their metadata
/// when they are tested or used.
const FABRIC_AGENTS: [&str; 7] = [
    "fence_brocade",
    "fence_cisco_mds",
    "fence_compute",
    "fence_ifmib",
    "fence_mpath",
    "fence_sanbox2",
    "fence_scsi",
];

impl Fence {
    /// Whether this method is known to isolate a node instead of powering it off.
    #[must_use]
    pub fn is_fabric_fencing(&self) -> bool {
        let FenceKind::Agent(program) = &self.kind else {
            return false;
        };
        FABRIC_AGENTS.contains(&program.rsplit('/').next().unwrap_or_default())
    }
}

impl Group {
    /// Whether fencing `node` can give a proof that this group accepts after the node has lost power. A poison pill is
    /// then never acknowledged, which fails its whole level.
    #[must_use]
    pub fn can_fence_without_power(&self, node: &Node) -> bool {
        let has_pill = |level| {
            node.fences
                .iter()
                .any(|fence| fence.level == level && fence.kind == FenceKind::Pill)
        };
        self.proofs.contains(&FenceProofKind::PowerOff)
            && node.fences.iter().any(|fence| !has_pill(fence.level))
    }
}

impl Config {
    /// The interval at which each node of a fence pair tests the fence devices.
    pub const FENCE_TEST_INTERVAL: Duration = Duration::from_secs(600);

    /// Returns how long the result of a fence test counts in a fence pair. That allows for one missed test, and for two
    /// slow queries of each device.
    #[must_use]
    pub fn fence_test_lifetime(&self) -> Duration {
        let timeouts: Duration = self
            .fenceable()
            .flat_map(|node| &node.fences)
            .map(|fence| fence.timeout)
            .sum();
        (Self::FENCE_TEST_INTERVAL + timeouts) * 2
    }
}

/// Validates the fence methods of a node. `disk` is true if the cluster has a heartbeat disk.
pub fn fences(node: &RawNode, disk: bool, problems: &mut Vec<Problem>) -> Vec<Fence> {
    node.fences
        .iter()
        .filter_map(|fence| parse_fence(fence, disk, problems))
        .collect()
}

/// Validates the kinds of fencing proof that a group accepts.
pub fn proofs(raw: &[Spanned<String>], problems: &mut Vec<Problem>) -> Vec<FenceProofKind> {
    let mut proofs = Vec::new();
    for word in raw {
        match FenceProofKind::from_name(&word.value) {
            None => {
                let message = format!("unknown fencing proof \"{}\"", word.value);
                report(
                    problems,
                    word.span,
                    message,
                    suggest(
                        &word.value,
                        &FenceProofKind::ALL.map(FenceProofKind::as_str),
                    ),
                );
            }
            Some(proof) if proofs.contains(&proof) => {
                report(
                    problems,
                    word.span,
                    format!("duplicate proof \"{}\"", word.value),
                    "remove one of the two",
                );
            }
            Some(proof) => proofs.push(proof),
        }
    }
    if raw.is_empty() {
        FenceProofKind::ALL.to_vec()
    } else {
        proofs
    }
}

fn parse_fence(raw: &RawFence, disk: bool, problems: &mut Vec<Problem>) -> Option<Fence> {
    let kind = parse_kind(raw, disk, problems);
    let timeout = raw
        .timeout
        .as_ref()
        .map_or(TIMEOUT, |timeout| timeout.value);
    if let Some(given) = &raw.timeout {
        given.check_range("timeout", TIMEOUTS, "use \"1s\" to \"10min\"", problems);
    }

    let level = raw.level.as_ref().map_or(1, |level| level.value);
    if let Some(given) = &raw.level {
        let help = "use 1 to 9; the next level is tried unless all methods of a level succeed";
        given.check_range("level", LEVELS, help, problems);
    }

    let (mut options, mut secrets) = (BTreeMap::new(), BTreeMap::new());
    for (list, all) in [(&raw.options, &mut options), (&raw.secrets, &mut secrets)] {
        for (key, value) in list {
            match kind {
                Some(FenceKind::Run(_)) => {
                    let help = "pass arguments instead: fence \"run\" \"/path\" \"argument\"; the program must read its own secrets";
                    report(problems, key.span, "fence \"run\" takes no options", help);
                }
                Some(FenceKind::Pill) => report(
                    problems,
                    key.span,
                    "fence \"pill\" takes no options",
                    "remove this",
                ),
                _ => {}
            }
            check_option_name(key, problems);
            if value.value.chars().any(char::is_control) {
                report(
                    problems,
                    value.span,
                    "the value contains a control character",
                    "fence agents only accept single-line values",
                );
            }
            all.insert(key.value.clone(), value.value.clone());
        }
    }

    for (key, _) in &raw.options {
        if SECRETS.contains(&key.value.as_str()) {
            let help = format!(
                "store it in a systemd credential: secret \"{}\" \"NAME\"",
                key.value
            );
            report(
                problems,
                key.span,
                format!(
                    "\"{}\" is a secret, but the configuration is world-readable",
                    key.value
                ),
                help,
            );
        }
    }
    for (key, name) in &raw.secrets {
        let good = !name.value.is_empty()
            && name
                .value
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c));
        if !good || name.value.starts_with('.') {
            let help =
                "use the name of a file in /etc/credstore, made of letters, digits and - _ .";
            report(
                problems,
                name.span,
                format!("\"{}\" is not a valid credential name", name.value),
                help,
            );
        }
        if options.contains_key(&key.value) {
            report(
                problems,
                key.span,
                format!("`{}` is given twice", key.value),
                "keep one of the two",
            );
        }
    }

    let level = u8::try_from(level).unwrap_or(1);
    Some(Fence {
        kind: kind?,
        level,
        timeout,
        options,
        secrets,
    })
}

fn check_option_name(key: &Spanned<String>, problems: &mut Vec<Problem>) {
    let text = key.value.as_str();
    if RESERVED_OPTIONS.contains(&text) {
        report(
            problems,
            key.span,
            format!("option `{text}` is set by hotspare-fence"),
            "remove this",
        );
    } else if text.is_empty()
        || !text
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-')
    {
        let help = "use a parameter name from the agent's man page, such as ip, username or plug";
        report(
            problems,
            key.span,
            format!("\"{text}\" is not a valid option name"),
            help,
        );
    }
}

fn parse_kind(raw: &RawFence, disk: bool, problems: &mut Vec<Problem>) -> Option<FenceKind> {
    let (kind, arguments) = raw.arguments.split_first()?;
    if kind.value == "pill" {
        if let Some(extra) = arguments.first() {
            report(
                problems,
                extra.span,
                "fence \"pill\" takes no arguments",
                "remove this",
            );
        }
        if !disk {
            let help = "add a disk that all nodes see: heartbeat { disk \"/dev/disk/by-id/...\"; }";
            report(
                problems,
                kind.span,
                "fence \"pill\" requires a heartbeat disk",
                help,
            );
        }
        return Some(FenceKind::Pill);
    }

    let [program, more @ ..] = arguments else {
        let help =
            "fence \"agent\" \"fence_ipmilan\" { ... }, or fence \"run\" \"/path/to/program\"";
        report(
            problems,
            kind.span,
            format!("fence \"{}\" requires a program", kind.value),
            help,
        );
        return None;
    };

    match kind.value.as_str() {
        "agent" => {
            if let Some(extra) = more.first() {
                report(
                    problems,
                    extra.span,
                    "a fence agent takes no arguments",
                    "use options instead: { option \"ip\" \"203.0.113.5\"; }",
                );
            }
            let name = program.value.rsplit('/').next().unwrap_or_default();
            let plain = name
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || c == '_' || c == '-');
            let whole = program.value == name || program.value.starts_with('/');
            if !name.starts_with("fence_") || !plain || !whole {
                let help = "use a name such as \"fence_ipmilan\", or for other programs: fence \"run\" \"/path/to/program\"";
                report(
                    problems,
                    program.span,
                    format!("\"{}\" is not a valid fence agent name", program.value),
                    help,
                );
            }
            Some(FenceKind::Agent(program.value.clone()))
        }
        "run" => Some(FenceKind::Run(command_line(
            &raw.arguments[1..],
            "/usr/local/sbin/power",
            problems,
        ))),
        other => {
            let message = format!("unknown fence method \"{other}\"");
            report(problems, kind.span, message, suggest(other, &KINDS));
            None
        }
    }
}
