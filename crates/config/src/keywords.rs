//! The configuration's keywords and their accepted spellings.

use crate::characters::to_ascii;

/// All KDL node and property names.
pub const ALL: &[&str] = &[
    "abandon",
    "adapter",
    "address",
    "address-order",
    "apart",
    "asynchronous",
    "at",
    "attach",
    "back",
    "backing",
    "backup",
    "bind",
    "boot-grace",
    "busy-timeout",
    "candidates",
    "cluster",
    "count",
    "create",
    "dead",
    "defaults",
    "device",
    "disk",
    "effect",
    "every",
    "failback",
    "failover",
    "fall",
    "fence",
    "first",
    "follows",
    "footprint",
    "for",
    "forced",
    "frontend",
    "generation",
    "group",
    "health",
    "heartbeat",
    "hold-down",
    "hostname",
    "import-from",
    "interface",
    "interval",
    "keep",
    "key",
    "key-file",
    "lag",
    "lag-bytes",
    "late",
    "level",
    "link",
    "lost",
    "luks",
    "lv",
    "lvm",
    "metadata",
    "metric",
    "mode",
    "mount",
    "moves-per-hour",
    "node",
    "on-hang",
    "on-quorum-loss",
    "option",
    "options",
    "outage-budget",
    "port",
    "previous-voters",
    "priority",
    "probe",
    "proof",
    "quorum-disk",
    "reason",
    "removed-data",
    "replica",
    "rise",
    "room",
    "route",
    "secret",
    "shared",
    "size",
    "ssh",
    "stage",
    "standby-unit",
    "sync-path",
    "timeout",
    "type",
    "unit",
    "uplink",
    "check",
    "user",
    "via",
    "volume",
    "voters",
    "votes",
];

/// Keywords with a fixed number of arguments, and their properties. For these, a missing `=` is unambiguous.
const PROPERTIES: [(&str, &[&str]); 10] = [
    ("create", &["size"]),
    ("address", &["interface", "node"]),
    ("route", &["via", "metric"]),
    ("backing", &["node", "metadata"]),
    ("mount", &["type", "options", "lv", "size"]),
    ("quorum-disk", &["device"]),
    ("cluster", &["port"]),
    ("node", &["key", "room", "ssh"]),
    ("heartbeat", &["interval", "late", "dead", "boot-grace"]),
    ("forced", &["count", "reason"]),
];

/// Returns the keyword that matches `word`, ignoring case, dashes and underscores.
pub fn canonical(word: &str) -> Option<&'static str> {
    let first = to_ascii(word.chars().next()?).to_ascii_lowercase();
    let mut known = ALL.iter().filter(|known| known.starts_with(first));
    let same = |known: &&&str| {
        let mut ours = known.bytes().filter(|byte| *byte != b'-');
        let mut theirs = word
            .chars()
            .map(to_ascii)
            .filter(|c| !matches!(c, '-' | '_'));
        theirs.all(|c| {
            ours.next()
                .is_some_and(|byte| char::from(byte) == c.to_ascii_lowercase())
        }) && ours.next().is_none()
    };
    known.find(same).copied()
}

/// Whether `key` can only be a property of `node`, and never an argument.
pub fn has_property(node: &str, key: &str) -> bool {
    PROPERTIES
        .iter()
        .any(|(name, keys)| *name == node && keys.contains(&key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capitals_and_dashes_do_not_matter() {
        for word in [
            "outage-budget",
            "Outage-Budget",
            "outage_budget",
            "outageBudget",
            "outage–budget",
            "OUTAGEBUDGET",
        ] {
            assert_eq!(canonical(word), Some("outage-budget"), "{word}");
        }
        for word in ["", "-", "outage", "budgets", "nodes"] {
            assert_eq!(canonical(word), None, "{word}");
        }
    }
}
