//! Read-only checks of the host and its units, shared by `doctor`, `health`, `check` and `setup`.

mod cluster;
pub mod components;
pub mod containers;
pub mod dependencies;
pub mod devices;
pub mod health;
pub mod host;
mod hostname;
pub mod locations;
mod mtu;
pub mod programs;
pub mod properties;
mod registers;
pub mod secrets;
pub mod start;
mod strays;
mod suspension;
#[cfg(test)]
mod tests;
pub mod units;
pub mod volumes;

use hotspare_config::{Config, Group, Node};
use hotspare_daemon::identity;
use hotspare_daemon::say;
use hotspare_os::known_services::dummy_unit;
use hotspare_os::prelude::*;
use hotspare_units::membership::{self, Members, MembersByGroup};
use hotspare_units::unit_files::UnitFiles;
use hotspare_units::{former, mounts};
use properties::LoadedUnits;
use std::path::Path;

pub use hotspare_ipc::health::{Code, Finding, Grade};

/// Collects the findings of `doctor`, whose text includes the fix.
#[derive(Default)]
pub struct Report(pub Vec<Finding>);

impl Report {
    pub fn texts(&self, grade: Grade) -> Vec<String> {
        self.0
            .iter()
            .filter(|finding| finding.grade == grade)
            .map(|finding| finding.text.clone())
            .collect()
    }

    fn problems(mut self) -> Vec<Finding> {
        self.0.retain(|finding| finding.grade == Grade::Bad);
        self.0
    }

    /// Runs `checks`, and makes `unit` the subject of what they find.
    fn check_unit(&mut self, unit: &str, checks: impl FnOnce(&mut Report)) {
        let mut own = Report::default();
        checks(&mut own);
        self.0
            .extend(own.0.into_iter().map(|it| it.with_subject(unit)));
    }

    pub fn passed(&mut self, what: &str, text: impl Into<String>) {
        self.0.push(Finding::new(Grade::Good, what, text, ""));
    }

    pub fn warn(&mut self, what: &str, text: impl Into<String>) {
        self.0.push(Finding::new(Grade::Warn, what, text, ""));
    }

    pub fn bad(&mut self, what: &str, text: impl Into<String>) {
        self.0.push(Finding::new(Grade::Bad, what, text, ""));
    }

    /// Like [`Report::bad`], for a problem that `push` must recognise under another configuration.
    fn bad_about(&mut self, what: &str, subject: impl ToString, text: String) {
        let finding = Finding::bad(what, text, "");
        self.0.push(finding.with_subject(&subject.to_string()));
    }
}

/// Returns the problems of this node's configured units, to be shown when the configuration changes.
pub fn notes(config: &Config) -> Vec<Finding> {
    let Ok(me) = identity::this_node(config, None) else {
        return Vec::new();
    };
    let mut report = Report::default();
    check_units(&config.groups_of(&me.name).collect::<Vec<_>>(), &mut report);
    report.problems()
}

/// Returns the problems of this node's links and interfaces.
pub fn network_errors(config: &Config) -> Vec<Finding> {
    let mut report = Report::default();
    if let Ok(me) = identity::this_node(config, None) {
        host::links(config, me, &mut report);
    }
    report.problems()
}

/// Checks the listed units and the implicit members of `groups`.
fn check_units(groups: &[&Group], report: &mut Report) -> LoadedUnits {
    let loaded = LoadedUnits::prefetch(groups);
    let members = all_members(&loaded, groups);
    for group in groups {
        units::check_listed(&loaded, group, report);
        let members = &members[&group.name];
        for unit in members.keys() {
            report.check_unit(unit, |report| {
                units::check_placement(unit, &loaded.get(unit), group, report);
            });
        }
        dependencies::check_group(&loaded, group, members, report);
        hostname::check_group(&loaded, group, members, report);
    }
    loaded
}

/// Returns the implicit members that either the unit files or the loaded units reveal.
fn all_members(loaded: &LoadedUnits, groups: &[&Group]) -> MembersByGroup {
    let mut all = membership::resolve(&UnitFiles::system(), groups);
    for (group, members) in membership::resolve(loaded, groups) {
        all.entry(group).or_default().extend(members);
    }
    all
}

/// Rejects units whose processes would escape the gate, and warns where that cannot be determined. Groups whose units
/// and mounts are the same as `before` are skipped, so that an existing problem does not block unrelated changes.
pub fn ensure_gateable(config: &Config, before: Option<&Config>) -> Result {
    let me = identity::this_node(config, None).ok();
    let old = |group: &Group| before?.group(&group.name);
    let is_new = |group: &&Group| {
        old(group)
            .is_none_or(|old| old.units != group.units || !mounts::all(old).eq(mounts::all(group)))
    };
    let new: Vec<&Group> = config
        .groups
        .iter()
        .filter(is_new)
        .filter(|group| me.is_none_or(|me| group.candidates.contains(&me.name)))
        .collect();

    let mut report = Report::default();
    if let Some(text) = new
        .iter()
        .flat_map(|group| &group.units)
        .find_map(|unit| dummy_unit(unit))
    {
        report.bad("unit", text);
    }
    let known = before.iter().flat_map(|it| &it.groups);
    let known = Vec::from_iter(known.flat_map(secrets::problems));
    for text in config.groups.iter().flat_map(secrets::problems) {
        ensure!(known.contains(&text), Config, "{text}");
    }

    if let Some(me) = me {
        let local: Vec<&Group> = config.groups_of(&me.name).collect();
        if !new.is_empty() {
            let loaded = LoadedUnits::prefetch(&local);
            let members = all_members(&loaded, &local);
            for group in local.iter().copied().filter(is_new) {
                for unit in group.units.iter().chain(members[&group.name].keys()) {
                    units::check_placement(unit, &loaded.get(unit), group, &mut report);
                }
            }
        }

        let is_moved = |group: &Group| {
            is_new(&group) || old(group).is_some_and(|old| old.candidates != group.candidates)
        };
        if !former::foreign_groups(config, &me.name).is_empty()
            && !local.is_empty()
            && config.groups.iter().any(is_moved)
        {
            for (group, members) in membership::resolve(&LoadedUnits::prefetch(&local), &local) {
                for text in shared_members(config, &me.name, &group, &members) {
                    report.bad("unit", text);
                }
            }
        }
    }

    for text in report.texts(Grade::Warn) {
        say!("note: {text}");
    }
    refuse(&report.texts(Grade::Bad))
}

/// Fails if a configuration has any `problems`.
fn refuse(problems: &[String]) -> Result {
    ensure!(
        problems.is_empty(),
        Config,
        "{}",
        problems.join("\nhotspare: ")
    );
    Ok(())
}

/// Recommends leases that outlast a restart of the lease client, which opens the groups one after another.
fn check_group_count(groups: &[&Group], report: &mut Report) {
    const GROUPS_PER_SECOND: f64 = 60.0;
    let count = groups.len();
    let seconds = count as f64 / GROUPS_PER_SECOND;
    if let Some(group) = groups
        .iter()
        .find(|it| (it.timetable.step() * 12).as_secs_f64() < seconds)
    {
        let budget = seconds.ceil() + 1.0;
        report.warn("unit", format!("with {count} groups, a restart of hotspare-leased can outlast the lease of {}: set `outage-budget \"{budget}s\"`", group.name));
    }
}

/// Describes the implicit `members` of a local group that a group of other nodes lists. Both groups would run them.
pub fn shared_members(config: &Config, me: &str, group: &str, members: &Members) -> Vec<String> {
    let listed = former::foreign_groups(config, me)
        .into_iter()
        .flat_map(|it| it.units.iter().map(|unit| (unit, &it.name)));
    let describe = |(unit, other)| {
        format!(
            "{unit} can run twice: group {other} lists it, and {group} includes it here (remove that dependency)"
        )
    };
    listed
        .filter(|(unit, _)| members.contains_key(*unit))
        .map(describe)
        .collect()
}

/// Returns the problems that `doctor` would report for a planned group, as far as they show without the daemons.
pub fn preview(config: &Config, me: &Node, group: &Group) -> Vec<Finding> {
    let mut report = Report::default();
    check_host(config, me, &mut report);
    if group.candidates.contains(&me.name) {
        let loaded = check_units(&[group], &mut report);
        start::preview(config, me, group, &loaded, &mut report);
    }
    report.0.retain(|it| it.grade > Grade::Good);
    report.0
}

/// Runs the checks of the host that need no installed configuration.
fn check_host(config: &Config, me: &Node, report: &mut Report) {
    host::systemd(config, report);
    host::selinux(Path::new("/sys/fs/selinux/enforce"), report);
    host::tools(report);
    host::links(config, me, report);

    for text in locations::problems(config) {
        report.warn("storage", text.replace('\n', ". "));
    }
    for text in devices::problems(config) {
        report.warn("configuration", text.replace('\n', ". "));
    }

    host::clocks(report);
    host::pauses(config, report);
    host::run_directory(report);
    host::watchdog(report);
}

/// Runs all checks except the start check.
pub fn check_all(config: &Config, me: &Node, report: &mut Report) {
    check_host(config, me, report);
    host::key(config, me, report);
    host::files(config, me, report);
    host::disk(config, me, report);

    cluster::daemons(config, me, report);
    cluster::joining(report);
    registers::check(config, report);
    cluster::reachable(report);
    cluster::same_config(config, report);

    let groups: Vec<&Group> = config.groups_of(&me.name).collect();
    let loaded = check_units(&groups, report);
    check_group_count(&groups, report);
    suspension::check(config, &groups, report);
    for group in groups {
        units::check_group(&loaded, group, report);
        strays::check_group(group, report);
        volumes::check_group(config, me, group, report);
    }
}
