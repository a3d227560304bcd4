//! Validation and unit names for `replica`, a service that replicates its own data.

use crate::fields::report;
use crate::problem::{Problem, suggest};
use crate::rules::{check_unit_name, parse_choice};
use crate::schema::RawGroup;
use crate::{AbandonedGeneration, Group};
use hotspare_core::copies::REPLICAS_MAX;

/// The adapters of `hotspare-database`.
pub const ADAPTERS: &[&str] = &["postgresql", "mariadb", "valkey"];
/// The adapters whose database accepts a confirmation from any replica, so that only one replica can be in sync.
pub const PAIR_ADAPTERS: &[&str] = &["mariadb", "valkey"];

/// A service that runs on every candidate, always starts read-only, and is killed when the lease ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replica {
    pub unit: String,
    /// The adapter that manages the service. Without one, the group's own units do.
    pub adapter: Option<String>,
    /// The node that has the data before the group's first primary.
    pub first: Option<String>,
    /// Whether writes wait rather than complete on one node alone.
    pub strict: bool,
    /// Data loss that an operator accepted with `hotspare force --replica`.
    pub abandon: Option<AbandonedGeneration>,
}

impl Group {
    /// Whether only nodes in the in-sync set can become primary.
    #[must_use]
    pub fn has_data(&self) -> bool {
        !self.volumes.is_empty() || self.replica.is_some()
    }

    /// Returns the data generation that an operator has abandoned, if any.
    #[must_use]
    pub fn abandoned(&self) -> Option<&AbandonedGeneration> {
        let of_volume = self
            .volumes
            .first()
            .and_then(|volume| volume.abandon.as_ref());
        of_volume.or(self
            .replica
            .as_ref()
            .and_then(|replica| replica.abandon.as_ref()))
    }

    /// Returns the slice in which the replica unit of the group `name` runs.
    #[must_use]
    pub fn replica_slice(name: &str) -> String {
        format!("replica-{name}.slice")
    }

    /// Returns the unit in which the adapter promotes the replica and maintains the in-sync set.
    #[must_use]
    pub fn promote_unit(&self) -> Option<String> {
        self.replica
            .as_ref()?
            .adapter
            .as_ref()
            .map(|_| self.unit_name("cluster-promote", "service"))
    }

    /// Returns the unit that stops the replica cleanly at the end of a switchover.
    #[must_use]
    pub fn demote_unit(&self) -> Option<String> {
        self.replica
            .as_ref()
            .map(|_| self.unit_name("cluster-demote", "service"))
    }

    /// Returns the units that provide the group's data, in start order. They start before the listed units.
    #[must_use]
    pub fn data_units(&self) -> Vec<String> {
        self.storage_units()
            .into_iter()
            .chain(self.demote_unit())
            .chain(self.promote_unit())
            .collect()
    }
}

pub fn replica(group: &RawGroup, problems: &mut Vec<Problem>) -> Option<Replica> {
    let raw = group.replica.as_ref()?;
    let (unit, before) = (&raw.unit, problems.len());
    check_unit_name(unit, problems);
    if problems.len() == before && !unit.value.ends_with(".service") {
        let help = "name the service that runs the server, such as \"postgresql@17-main.service\"";
        report(
            problems,
            unit.span,
            format!("the replica \"{}\" is not a service", unit.value),
            help,
        );
    }

    if group
        .standby_units
        .iter()
        .any(|other| other.value == unit.value)
    {
        let help = "remove the `standby-unit` line; a replica runs in both roles";
        report(
            problems,
            unit.span,
            format!(
                "\"{}\" is both a `replica` and a `standby-unit`",
                unit.value
            ),
            help,
        );
    }
    if !group.volumes.is_empty() || !group.shared.is_empty() {
        let message = "a group with a `replica` cannot have a volume or a shared disk";
        report(
            problems,
            unit.span,
            message,
            "move the storage to another group that `follows` this one",
        );
    }
    if let Some(extra) = group.candidates.get(REPLICAS_MAX) {
        let help =
            format!("every candidate runs a replica; list at most {REPLICAS_MAX} candidates");
        report(
            problems,
            extra.span,
            format!("\"{}\" has more than {REPLICAS_MAX} replicas", unit.value),
            help,
        );
    }

    match &raw.adapter {
        Some(name) if !ADAPTERS.contains(&name.value.as_str()) => {
            report(
                problems,
                name.span,
                format!("unknown adapter \"{}\"", name.value),
                suggest(&name.value, ADAPTERS),
            );
        }
        Some(name)
            if PAIR_ADAPTERS.contains(&name.value.as_str()) && group.candidates.len() > 2 =>
        {
            let message = format!("the {} adapter supports only two candidates", name.value);
            report(
                problems,
                group.candidates[2].span,
                message,
                "list two candidates; other nodes can be witnesses",
            );
        }
        None if group.units.is_empty() => {
            let help = "add adapter=\"postgresql\", or a `unit` that promotes the service";
            report(
                problems,
                unit.span,
                format!("nothing promotes the replica \"{}\"", unit.value),
                help,
            );
        }
        _ => {}
    }

    if let Some(first) = &raw.first {
        group.check_candidate(first, problems);
    }

    let strict = parse_choice("mode", raw.mode.as_ref(), ["available", "strict"], problems);
    match &raw.mode {
        Some(mode) if raw.adapter.is_none() => {
            let help =
                "remove `mode`; without an adapter, the group's units decide when writes wait";
            report(problems, mode.span, "`mode` requires `adapter`", help);
        }
        Some(mode) if strict && group.candidates.len() < 2 => {
            let help = "add a second candidate, or remove `mode`";
            report(
                problems,
                mode.span,
                "strict mode with one candidate would never commit",
                help,
            );
        }
        _ => {}
    }

    Some(Replica {
        unit: unit.value.clone(),
        adapter: raw.adapter.as_ref().map(|name| name.value.clone()),
        first: raw.first.as_ref().map(|name| name.value.clone()),
        strict,
        abandon: raw
            .abandon
            .as_ref()
            .and_then(|line| crate::volumes::abandon(line, group, problems)),
    })
}

#[cfg(test)]
mod tests {
    use crate::Config;

    const EXAMPLE: &str =
        include_str!("../../../kdl-examples/workloads/postgresql-replication.kdl");

    #[test]
    fn a_group_with_only_a_replica_has_data_and_is_no_lock() {
        let text = EXAMPLE.replace(
            "first=\"alpha\"",
            "mode=\"strict\" { abandon \"ab\" for=\"beta\" reason=\"fire\"; }",
        );
        let text = text.replace("address \"", "// \"");
        let group = Config::parse("", &text).unwrap().groups.remove(0);
        assert!(group.has_data() && !group.is_lock() && group.replica.as_ref().unwrap().strict);
        assert_eq!(
            group.abandoned().map(|it| (it.generation, it.to.as_str())),
            Some((0xab, "beta"))
        );
        assert_eq!(
            group.data_units(),
            ["cluster-demote.service", "cluster-promote.service"]
        );
    }

    #[test]
    fn only_postgresql_supports_three_candidates() {
        let text = EXAMPLE.replace("\"alpha\" \"beta\"", "\"alpha\" \"beta\" \"witness\"");
        assert!(Config::parse("", &text).is_ok());
        for adapter in super::PAIR_ADAPTERS {
            let text = text.replace("adapter=\"postgresql\"", &format!("adapter=\"{adapter}\""));
            assert!(
                Config::parse("", &text).unwrap_err().problems[0]
                    .message
                    .contains("only two candidates")
            );
        }
    }

    #[test]
    fn invalid_replicas_are_refused() {
        for (from, to, message) in [
            ("main.service", "main.target", "is not a service"),
            (
                "adapter=\"postgresql\"",
                "adapter=\"postgres\"",
                "unknown adapter",
            ),
            ("adapter=\"postgresql\"", "", "nothing promotes"),
            (
                "adapter=\"postgresql\" first=\"alpha\"",
                "mode=\"strict\"; unit \"a.service\"",
                "requires `adapter`",
            ),
            ("first=\"alpha\"", "first=\"witness\"", "is not a candidate"),
            ("first=\"alpha\"", "mode=\"fast\"", "invalid value"),
            (
                " \"beta\"\n    replica",
                "\n    replica mode=\"strict\"",
                "would never commit",
            ),
            (
                "    address",
                "unit \"postgresql@17-main.service\"; address",
                "already belongs",
            ),
            (
                "    address",
                "standby-unit \"postgresql@17-main.service\"; address",
                "is both",
            ),
            (
                "    address",
                "replica \"other.service\"; address",
                "given twice",
            ),
            (
                "    address",
                "volume \"data\" { backing \"/dev/a\"; }; address",
                "cannot have a volume",
            ),
        ] {
            let problems = Config::parse("", &EXAMPLE.replace(from, to))
                .unwrap_err()
                .problems;
            assert!(
                problems.len() == 1 && problems[0].message.contains(message),
                "{to}: {problems:?}"
            );
        }
    }
}
