//! Read-only checks of the host and its units, shared by `doctor`, `health`, `check` and `setup`.

mod cluster;
pub mod components;
mod containers;
mod dependencies;
pub mod health;
pub mod host;
mod mtu;
mod properties;
pub mod start;
mod strays;
mod units;
mod volumes;

use hotspare_config::{Config, Group, Node};
use hotspare_daemon::{Exit, Failure, identity};
use properties::LoadedUnits;
use std::path::Path;

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Grade {
    Fine,
    /// Works, but carries a risk.
    Warn,
    /// Does not work, or would not work during a failover.
    Bad,
}

/// The result of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub grade: Grade,
    pub what: String,
    /// The observation, followed by the fix if there is a problem.
    pub text: String,
}

/// Collects findings.
#[derive(Default)]
pub struct Report(pub Vec<Finding>);

impl Report {
    fn add(&mut self, grade: Grade, what: &str, text: impl Into<String>) {
        self.0.push(Finding { grade, what: what.into(), text: text.into() });
    }
    pub fn fine(&mut self, what: &str, text: impl Into<String>) {
        self.add(Grade::Fine, what, text);
    }
    pub fn warn(&mut self, what: &str, text: impl Into<String>) {
        self.add(Grade::Warn, what, text);
    }
    pub fn bad(&mut self, what: &str, text: impl Into<String>) {
        self.add(Grade::Bad, what, text);
    }
}

/// Returns the problems of this node's configured units, to be shown when the configuration changes.
pub fn notes(config: &Config) -> Vec<String> {
    let Ok(me) = identity::this_node(config, None) else { return Vec::new() };
    let mut report = Report::default();
    let shown = LoadedUnits::with(config.groups_of(&me.name));
    for group in config.groups_of(&me.name) {
        units::check_listed(&shown, group, &mut report);
        dependencies::check_group(&shown, group, &mut report);
    }
    report.0.into_iter().filter(|finding| finding.grade == Grade::Bad).map(|finding| finding.text).collect()
}

/// Rejects units whose processes would escape the gate, and warns where that cannot be determined. Groups whose units
/// are the same as `before` are skipped, so that an existing problem does not block unrelated changes.
pub fn held_by_the_gate(config: &Config, before: Option<&Config>) -> Result<(), Failure> {
    let me = identity::this_node(config, None).ok();
    let is_new =
        |group: &&Group| before.and_then(|before| before.group(&group.name)).is_none_or(|old| old.units != group.units);
    let groups =
        || config.groups.iter().filter(is_new).filter(|group| me.is_none_or(|me| group.candidates.contains(&me.name)));
    let mut report = Report::default();
    // Other distributions run the server in postgresql.service itself.
    let dummy =
        Path::new("/etc/debian_version").exists() && !Path::new("/etc/systemd/system/postgresql.service").is_file();
    if dummy && groups().any(|group| group.units.iter().any(|unit| unit == "postgresql.service")) {
        report.bad(
            "unit",
            "\"postgresql.service\" is a dummy on Debian: list the cluster's unit, e.g. \"postgresql@17-main.service\"",
        );
    }
    if me.is_some() {
        let shown = LoadedUnits::with(groups());
        for group in groups() {
            let units = [group.units.clone(), hotspare_generator::along::brought(group)].concat();
            units.iter().for_each(|unit| containers::check_unit(unit, &shown.of(unit), group, &mut report));
        }
    }
    let texts =
        |grade| report.0.iter().filter(move |finding| finding.grade == grade).map(|finding| finding.text.as_str());
    texts(Grade::Warn).for_each(|text| say!("note: {text}"));
    let refused: Vec<_> = texts(Grade::Bad).collect();
    if refused.is_empty() { Ok(()) } else { Err(Failure::new(Exit::Config, refused.join("\nhotspare: "))) }
}

/// Runs all checks except the start check.
pub fn check_all(config: &Config, me: &Node, report: &mut Report) {
    host::systemd(config, report);
    host::key(config, me, report);
    host::files(report);
    host::links(config, me, report);
    host::clocks(report);
    host::pauses(config, report);
    host::disk(config, me, report);
    host::run_directory(report);
    host::watchdog(report);
    host::firewall(config, report);
    cluster::daemons(config, me, report);
    cluster::joining(report);
    cluster::reachable(report);
    cluster::same_config(config, report);
    let shown = LoadedUnits::with(config.groups_of(&me.name));
    for group in config.groups_of(&me.name) {
        units::check_group(&shown, group, report);
        strays::check_group(group, report);
        dependencies::check_group(&shown, group, report);
        volumes::check_group(config, me, group, report);
    }
}
