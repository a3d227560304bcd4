//! Determines the implicit members of a group: units that are gated although the configuration does not list them.
//!
//! These are the members of a target, the service of a socket, timer or path unit, the private dependencies of a
//! service, the enabled units that trigger a member, and every unit that requires a member or one of the group's mounts.
//! The generator applies these rules to unit files. `hotspare reconcile` applies them to the units that systemd has
//! loaded, and saves what the generator missed.

#[cfg(test)]
mod tests;

use crate::unit_files::{UnitFiles, UnitName, boolean};
use hotspare_config::{Group, is_own_unit};
use hotspare_os::{files, unit_block};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The [`MembersByGroup`] that only the loaded units reveal, as JSON. The file persists, so that they are gated at boot.
pub use hotspare_os::paths::MEMBERS as DISCOVERED_FILE;
/// Bounds each traversal, because templates can instantiate each other without end.
const UNITS_MAX: usize = 4096;
/// What a quorum disk can reserve for one group.
const RESOURCES_MAX: usize = 48;
const PULLS_IN: [&str; 4] = ["Requires", "Wants", "BindsTo", "Upholds"];
/// The inverse dependencies by which a unit gets started with another.
pub const PULLED_IN_BY: [&str; 4] = ["RequiredBy", "WantedBy", "BoundBy", "UpheldBy"];
/// Directives that mention a unit without starting it.
const PASSIVE: [&str; 5] = [
    "After",
    "Before",
    "Conflicts",
    "Description",
    "Documentation",
];

/// How an implicit member relates to its group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MemberKind {
    /// A long-running service of a listed target. The target stays active if it fails, so it reports its own failure.
    Essential,
    /// Started by another unit, which also handles its failure.
    Auxiliary,
    /// An enabled unit that requires or triggers a member. Its start at boot is skipped, so the group starts it.
    EnabledDependent,
}

/// Implicit members by unit name.
pub type Members = BTreeMap<String, MemberKind>;
/// Implicit members by group name.
pub type MembersByGroup = BTreeMap<String, Members>;

/// A source of unit properties, named as in `systemctl show`.
pub trait UnitGraph {
    /// Returns the values of a property.
    fn values(&self, unit: &str, property: &str) -> Vec<String>;
    /// Resolves an alias.
    fn id(&self, unit: &str) -> String;
    /// Returns whether `unit` exists and no unit other than `members` can start it.
    fn is_private(&self, unit: &str, members: &[String]) -> bool;

    /// Returns the units that any of the dependency `properties` names.
    fn related(&self, unit: &str, properties: &[&str]) -> Vec<String> {
        let units = properties
            .iter()
            .flat_map(|property| self.values(unit, property));
        units
            .filter(|unit| is_gateable(unit))
            .map(|unit| self.id(&unit))
            .collect()
    }
}

impl UnitGraph for UnitFiles {
    fn values(&self, unit: &str, property: &str) -> Vec<String> {
        let directive = match property {
            "RequiredBy" => "Requires",
            "RequisiteOf" => "Requisite",
            "WantedBy" => "Wants",
            "BoundBy" => "BindsTo",
            "UpheldBy" => "Upholds",
            "TriggeredBy" => "Triggers",
            _ => {
                return self
                    .directives(unit)
                    .get(property)
                    .cloned()
                    .unwrap_or_default();
            }
        };
        // Whether an instance has its template's dependency can depend on the instance name.
        let references = self
            .references_to(unit)
            .iter()
            .filter(|reference| !reference.unit.contains("@."));
        references
            .filter(|reference| reference.directive == directive)
            .map(|by| by.unit.clone())
            .collect()
    }

    fn id(&self, unit: &str) -> String {
        self.resolve_alias(unit).to_owned()
    }

    fn is_private(&self, unit: &str, members: &[String]) -> bool {
        // Another generator may start an instance.
        self.exists(unit) && !unit.contains('@') && !has_other_users(self, unit, members)
    }
}

/// Returns whether `unit` has an alias, or a unit file outside `members` may start it.
#[must_use]
pub fn has_other_users(files: &UnitFiles, unit: &str, members: &[String]) -> bool {
    let mut users = files
        .references_to(unit)
        .iter()
        .filter(|by| !PASSIVE.contains(&by.directive.as_str()));
    files.aliases_of(unit).next().is_some()
        || users.any(|by| by.unit != unit && !members.contains(&by.unit))
}

/// Returns the implicit members of each of a node's groups. No unit belongs to more than one group.
pub fn resolve(graph: &impl UnitGraph, groups: &[&Group]) -> MembersByGroup {
    let ids = |units: &[String]| units.iter().map(|unit| graph.id(unit)).collect::<Vec<_>>();
    let mut taken: BTreeSet<String> = ids(&configured_units(groups)).into_iter().collect();

    let mut all = MembersByGroup::new();
    for group in groups {
        // Nested targets are members too: systemd would not start the units of one that had stayed active.
        let of_targets = traverse(ids(&group.units), &taken, |unit, _| {
            target_members(graph, unit)
        });
        let members = all.entry(group.name.clone()).or_default();
        for unit in traverse(ids(&group.units), &taken, |unit, members| {
            dependencies(graph, unit, members)
        }) {
            let essential = of_targets.contains(&unit) && is_long_running(graph, &unit);
            taken.insert(unit.clone());
            members.insert(
                unit,
                if essential {
                    MemberKind::Essential
                } else {
                    MemberKind::Auxiliary
                },
            );
        }
    }

    // A second pass, so that a member of one group stays there even if it requires a member of another.
    for group in groups {
        let members = all.entry(group.name.clone()).or_default();
        let roots = [
            ids(&group.units),
            members.keys().cloned().collect(),
            group.storage_units(),
        ]
        .concat();
        for unit in traverse(roots, &taken, |unit, members| {
            dependents(graph, unit, members)
        }) {
            // A target that merely requires a member has no processes to gate.
            if is_target(&unit) {
                continue;
            }
            let enabled = is_enabled(graph, &unit);
            taken.insert(unit.clone());
            members.insert(
                unit,
                if enabled {
                    MemberKind::EnabledDependent
                } else {
                    MemberKind::Auxiliary
                },
            );
        }
    }
    drop_held_back(groups, &mut all);
    all
}

fn drop_held_back(groups: &[&Group], all: &mut MembersByGroup) {
    for group in groups {
        if let Some(members) = all.get_mut(&group.name) {
            members.retain(|unit, _| !group.held_back.contains(unit));
        }
    }
}

/// Returns the implicit members that the `listed` units would bring into a group, before there is a configuration.
pub fn expected(graph: &impl UnitGraph, listed: &[String]) -> Vec<String> {
    let roots: Vec<String> = listed.iter().map(|unit| graph.id(unit)).collect();
    let mut found = traverse(roots.clone(), &BTreeSet::new(), |unit, members| {
        dependencies(graph, unit, members)
    });
    let roots = [roots, found.clone()].concat();
    found.extend(traverse(roots, &BTreeSet::new(), |unit, members| {
        dependents(graph, unit, members)
    }));
    found
}

/// Reads [`DISCOVERED_FILE`]. A missing or damaged file is empty, and `hotspare reconcile` writes it again.
#[must_use]
pub fn read_discovered() -> MembersByGroup {
    files::read_json(DISCOVERED_FILE).unwrap_or_default()
}

/// Returns the implicit members that the generator gates: those in the unit files, and the discovered ones.
#[must_use]
pub fn gated(groups: &[&Group]) -> MembersByGroup {
    let graph = UnitFiles::system();
    let mut all = resolve(&graph, groups);
    let mut taken = configured_units(groups);
    taken.extend(all.values().flat_map(Members::keys).cloned());

    for (group, discovered) in read_discovered() {
        if let Some(members) = all.get_mut(&group) {
            members.extend(
                discovered
                    .into_iter()
                    .filter(|(unit, _)| is_gateable(unit) && !taken.contains(unit)),
            );
        }
    }
    drop_moved(&graph, groups, &mut all, unit_block::read);
    drop_held_back(groups, &mut all);
    all
}

/// Returns the line of a member's persistent drop-in that names its group. It holds until other units are listed.
#[must_use]
pub fn group_note(groups: &[&Group], name: &str) -> String {
    let listed: BTreeMap<_, _> = groups
        .iter()
        .filter(|it| !it.is_lock())
        .map(|it| (&it.name, &it.units))
        .collect();
    let digest = hotspare_config::digest(format!("{listed:?}").as_bytes());
    format!("X-Group={name} {digest:x}\n")
}

/// Removes the members that edited unit files have taken from another group, which may still run them elsewhere.
/// Without a gate, their `drop_in` blocks them until it is deleted.
pub fn drop_moved(
    graph: &impl UnitGraph,
    groups: &[&Group],
    all: &mut MembersByGroup,
    drop_in: impl Fn(&str) -> String,
) {
    for (name, members) in all {
        members.retain(|unit, _| {
            let text = drop_in(unit);
            !groups.iter().any(|former| {
                former.name != *name
                    && text.contains(&format!("={} ", former.name))
                    && text.contains(&group_note(groups, &former.name))
                    && !resolve(graph, &[&[*former], groups].concat())[&former.name]
                        .contains_key(unit)
            })
        });
    }
}

/// Returns `groups` with the implicit members that their leases must cover as further units (G3).
///
/// A helper that two groups may share is left out, or they would exclude each other. Without the unit files of the
/// `foreign` groups, that is any unit that they do not list.
pub fn covered(graph: &impl UnitGraph, groups: &[&Group], foreign: &[&Group]) -> Vec<Group> {
    let first = resolve(graph, groups);
    let last = resolve(graph, &groups.iter().rev().copied().collect::<Vec<_>>());

    let extend = |mut group: Group| {
        let units = first[&group.name].keys().filter(|unit| {
            foreign.iter().any(|it| it.units.contains(unit))
                || (foreign.is_empty() && last[&group.name].contains_key(*unit))
        });
        let room = RESOURCES_MAX.saturating_sub(group.resources().len());
        group.units.extend(units.take(room).cloned());
        group
    };
    groups.iter().copied().cloned().map(extend).collect()
}

/// Returns the units that the configuration assigns to any role of these groups.
fn configured_units(groups: &[&Group]) -> Vec<String> {
    let units = groups.iter().flat_map(|group| {
        let replica = group.replica.iter().map(|replica| &replica.unit);
        group
            .units
            .iter()
            .chain(&group.standby_units)
            .chain(replica)
    });
    units.cloned().collect()
}

/// Returns the units reachable from `roots`, without the roots. `step` receives a unit and all units found so far.
fn traverse(
    roots: Vec<String>,
    excluded: &BTreeSet<String>,
    step: impl Fn(&str, &[String]) -> Vec<String>,
) -> Vec<String> {
    let root_count = roots.len();
    let mut all = roots;
    let mut next = 0;
    while next < all.len().min(UNITS_MAX) {
        for unit in step(&all[next], &all) {
            if !all.contains(&unit) && !excluded.contains(&unit) {
                all.push(unit);
            }
        }
        next += 1;
    }
    all.split_off(root_count)
}

fn target_members(graph: &impl UnitGraph, unit: &str) -> Vec<String> {
    let units = if is_target(unit) {
        graph.related(unit, &PULLS_IN)
    } else {
        Vec::new()
    };
    units
        .into_iter()
        .filter(|unit| !is_system_target(graph, unit))
        .collect()
}

fn dependencies(graph: &impl UnitGraph, unit: &str, members: &[String]) -> Vec<String> {
    match UnitName::parse(unit).kind {
        "service" => {
            // D-Bus activation does not appear in any unit.
            let required = graph.related(unit, &["Requires", "BindsTo"]).into_iter();
            let required = required.filter(|other| {
                graph.values(other, "BusName").is_empty() && graph.is_private(other, members)
            });
            // A unit that is merely wanted may be started by anyone, unless it declares itself part of the service.
            let parts = graph.related(unit, &PULLS_IN).into_iter();
            let parts = parts.filter(|other| {
                graph
                    .related(other, &["PartOf"])
                    .iter()
                    .any(|owner| owner == unit)
            });
            required
                .chain(parts)
                .filter(|other| !is_target(other))
                .collect()
        }
        "target" => target_members(graph, unit),
        _ => graph
            .related(unit, &["Triggers"])
            .into_iter()
            .filter(|unit| !is_system_target(graph, unit))
            .collect(),
    }
}

fn dependents(graph: &impl UnitGraph, unit: &str, members: &[String]) -> Vec<String> {
    let mut units = graph.related(unit, &["RequiredBy", "BoundBy", "RequisiteOf"]);
    // On a standby, a socket or path unit would trigger the skipped service until it fails at its rate limit.
    units.extend(
        graph
            .related(unit, &["TriggeredBy"])
            .into_iter()
            .filter(|trigger| is_enabled(graph, trigger)),
    );

    // Ordering a unit of early boot after the gate could create a cycle, unless it is the group that starts it.
    let started_by_member = |unit: &str| {
        graph
            .related(unit, &PULLED_IN_BY)
            .iter()
            .any(|by| members.contains(by))
    };
    units.retain(|unit| {
        !is_system_target(graph, unit)
            && boolean(&graph.values(unit, "Transient")) != Some(true)
            && (!is_early_boot(graph, unit) || started_by_member(unit))
    });
    units
}

/// Excludes invalid names, unit types without processes, and the units of systemd, D-Bus and hotspare.
fn is_gateable(unit: &str) -> bool {
    matches!(
        UnitName::parse(unit).kind,
        "service" | "socket" | "timer" | "path" | "target"
    ) && unit
        .chars()
        .all(|character| character.is_ascii_alphanumeric() || ":-_.\\@".contains(character))
        && (unit.starts_with("systemd-nspawn@")
            || !["systemd-", "dbus", "modprobe@"]
                .iter()
                .any(|prefix| unit.starts_with(prefix)))
        && !is_own_unit(unit)
}

fn is_target(unit: &str) -> bool {
    unit.ends_with(".target")
}

/// Recognises the targets of systemd.special(7). Their directory is no indication, because NixOS has all units in `/etc`.
fn is_special_target(graph: &impl UnitGraph, unit: &str) -> bool {
    let well_known = [
        "default",
        "multi-user",
        "basic",
        "sysinit",
        "network",
        "network-online",
    ];
    unit.strip_suffix(".target").is_some_and(|stem| {
        well_known.contains(&stem)
            || graph
                .values(unit, "Documentation")
                .iter()
                .any(|page| page.contains("systemd.special"))
    })
}

/// Returns whether `unit` is a target that the machine needs in any role: one of systemd's, or an enabled one with
/// early-boot members, such as `nfs-client.target` or `zfs.target`.
pub fn is_system_target(graph: &impl UnitGraph, unit: &str) -> bool {
    let has_early_member = || {
        graph
            .related(unit, &PULLS_IN)
            .iter()
            .any(|member| !is_target(member) && is_early_boot(graph, member))
    };
    is_special_target(graph, unit)
        || (is_target(unit) && has_early_member() && is_enabled(graph, unit))
}

/// Returns whether one of systemd's targets pulls in `unit`, directly or through other units.
pub fn is_enabled(graph: &impl UnitGraph, unit: &str) -> bool {
    let parents = traverse(vec![unit.to_owned()], &BTreeSet::new(), |unit, _| {
        if is_special_target(graph, unit) {
            Vec::new()
        } else {
            graph.related(unit, &PULLED_IN_BY)
        }
    });
    // Other special targets, such as sleep.target, are not part of boot.
    let boot = [
        "default",
        "graphical",
        "multi-user",
        "basic",
        "sysinit",
        "sockets",
        "timers",
        "paths",
        "remote-fs",
        "local-fs",
        "machines",
    ];
    parents
        .iter()
        .filter_map(|parent| parent.strip_suffix(".target"))
        .any(|stem| boot.contains(&stem))
}

fn is_early_boot(graph: &impl UnitGraph, unit: &str) -> bool {
    // The drop-in of a gated socket or path unit sets this too.
    let is_gated = graph
        .values(unit, "PartOf")
        .iter()
        .any(|whole| whole.starts_with("cluster-primary"));
    boolean(&graph.values(unit, "DefaultDependencies")) == Some(false) && !is_gated
}

/// A service without a readable file counts as long-running, since it is usually a generated container.
fn is_long_running(graph: &impl UnitGraph, unit: &str) -> bool {
    let oneshot = graph
        .values(unit, "Type")
        .last()
        .is_some_and(|kind| kind == "oneshot");
    unit.ends_with(".service")
        && (!oneshot || boolean(&graph.values(unit, "RemainAfterExit")) == Some(true))
}
