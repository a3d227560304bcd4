//! Finds everything that would keep one group from starting on this node.

use super::conditions::{self, Outcome};
use super::links::leads_into;
use super::settings::StartSettings;
use super::{config_test, helpers, preparation, problem, specifiers, storage, unit_problem};
use crate::properties::LoadedUnits;
use crate::{Code, Finding, Grade, Report, components};
use hotspare_address::Link;
use hotspare_bus::Unit;
use hotspare_config::{Config, Group, Mount};
use hotspare_os::{files, process};
use hotspare_units::membership::{MemberKind, Members};
use hotspare_units::mounts;
use std::path::Path;

const CANNOT_START: &str = "cannot start on this node";

pub struct GroupCheck<'a> {
    pub config: &'a Config,
    pub group: &'a Group,
    pub members: &'a Members,
    pub me: &'a str,
    pub loaded: &'a LoadedUnits,
    /// Whether the services' own configuration tests run too.
    pub tests_configuration: bool,
}

#[derive(Default)]
pub struct Problems {
    /// The lease client also tracks these.
    tracked: Vec<Finding>,
    /// Only this check detects these.
    saved: Vec<Finding>,
}

impl Problems {
    pub fn all(&self) -> impl Iterator<Item = &Finding> {
        self.tracked.iter().chain(&self.saved)
    }

    /// Returns all problems with the fix in their text.
    pub fn for_doctor(&self, grade: Grade) -> impl Iterator<Item = Finding> {
        self.all().map(move |it| {
            let text = format!("{}: {CANNOT_START}: {}; {}", it.what, it.text, it.next);
            Finding {
                code: Code::CannotStart,
                subject: it.subject.clone(),
                ..Finding::new(grade, "start", text, "")
            }
        })
    }

    /// Returns the problems to save for `hotspare health`.
    pub fn into_saved(mut self, group: &str) -> Vec<Finding> {
        for finding in &mut self.saved {
            finding.code = Code::CannotStart;
            finding.text = format!("{CANNOT_START}: {}", finding.text);
            finding.group = Some(group.into());
        }
        self.saved
    }
}

impl GroupCheck<'_> {
    /// Returns the problems, and warns in `report` of what cannot be checked.
    pub fn run(&self, report: &mut Report) -> Problems {
        let GroupCheck { group, me, .. } = *self;
        let Problems {
            mut tracked,
            mut saved,
        } = self.check_units(report);
        saved.extend(helpers::problems(group, me, self.has_dynamic_users()));
        saved.extend(storage::problems(group, me));

        let alone = Config {
            groups: vec![group.clone()],
            ..self.config.clone()
        };
        for cause in components::missing(&alone) {
            saved.push(Finding::bad(
                "hotspare",
                cause,
                "install the missing component",
            ));
        }

        for address in &group.addresses {
            let interface = address.interface_on(me);
            let cause = match Link::query(interface) {
                Ok(link) if link.carrier => continue,
                Ok(_) => format!("{interface} is down or has no carrier"),
                Err(_) => format!("interface {interface} does not exist"),
            };
            tracked.push(
                problem(cause, format!("ip link; ip link set {interface} up")).about(address.net),
            );
        }

        let kernel = files::read_or_empty("/proc/filesystems");
        for Mount {
            kind, mount_point, ..
        } in mounts::all(group)
        {
            // Bind mounts have the type "none".
            if kind == "none" || kernel.split_whitespace().any(|known| known == kind) {
                continue;
            }
            if process::find("modinfo").is_none() {
                report.warn(
                    "start",
                    format!("cannot check kernel support for {kind}: modinfo is not in PATH"),
                );
            } else if process::output("modinfo", &[kind]).is_none() {
                saved.push(Finding::bad(
                    mount_point,
                    format!("the kernel does not support {kind}"),
                    format!("install a kernel with the {kind} module"),
                ));
            }
        }

        Problems { tracked, saved }
    }

    fn units(&self) -> impl Iterator<Item = &String> {
        self.group.units.iter().chain(self.members.keys())
    }

    fn has_dynamic_users(&self) -> bool {
        self.units()
            .any(|unit| self.loaded.get(unit).flag("DynamicUser"))
    }

    fn is_active(&self, unit: &str) -> bool {
        self.loaded.get(unit).state() == "active"
    }

    fn check_units(&self, report: &mut Report) -> Problems {
        let mut roots = self.group.units.clone();
        for (unit, kind) in self.members {
            if *kind == MemberKind::Essential {
                roots.push(unit.clone());
            }
        }

        let mut problems = Problems::default();
        for unit in &self.with_required_services(&roots) {
            let (properties, text) = self.loaded.get_with_text(unit);
            let expanded = specifiers::expand(text.as_deref().unwrap_or_default(), unit);
            let settings = StartSettings::new(properties, expanded);

            let found = if let Some(found) = failed_query(unit, &settings.unit) {
                Some(found)
            } else if let Some(found) = settings.unloadable(unit) {
                // A target may want a unit that is not installed.
                if self.group.units.contains(unit) {
                    problems.tracked.push(found.about(unit).with_subject(unit));
                }
                None
            } else if settings.unit.is_stopped() && settings.unit.get("FreezerState") == "frozen" {
                // Since version 256, this follows `systemctl thaw` during a suspension. Only an active unit can be thawed.
                Some(problem(
                    "systemd still regards it as frozen",
                    "reboot this node",
                ))
            } else if text.is_none() && unit.ends_with(".service") {
                // Other types of unit need not have a file.
                Some(unit_problem(unit, "the unit's files cannot be read"))
            } else {
                self.check_unit(unit, &settings, !roots.contains(unit), report)
            };
            problems
                .saved
                .extend(found.map(|it| it.about(unit).with_subject(unit)));
        }
        problems
    }

    /// Returns `roots` and the services that they require or trigger, or that a target of the group wants, unless those
    /// run outside the group.
    fn with_required_services(&self, roots: &[String]) -> Vec<String> {
        let mut units = roots.to_vec();
        let mut next = 0;
        while let Some(unit) = units.get(next) {
            next += 1;
            let mut keys = vec!["Requires", "BindsTo", "Triggers"];
            if unit.ends_with(".target") && self.units().any(|it| it == unit) {
                keys.extend(["Wants", "Upholds"]);
            }

            for other in self.loaded.get(unit).list(&keys) {
                if !units.contains(&other)
                    && !other.ends_with(".slice")
                    && (self.members.contains_key(&other) || !self.is_active(&other))
                {
                    units.push(other);
                }
            }
        }

        units.retain(|unit| roots.contains(unit) || unit.ends_with(".service"));
        units
    }

    /// Returns the first problem of a loaded unit.
    fn check_unit(
        &self,
        unit: &String,
        settings: &StartSettings,
        is_dependency: bool,
        report: &mut Report,
    ) -> Option<Finding> {
        let GroupCheck { group, loaded, .. } = *self;

        // A running unit shows that the mounted storage has been initialised.
        let is_initialised = self.tests_configuration && self.is_active(unit);
        let mut places = preparation::pending_mounts(loaded, unit);
        let mut storage = settings.managed_directories.clone();
        let mut primary_only = storage.clone();
        for mount in mounts::all(group) {
            storage.push(mount.mount_point.clone());
            if !(is_initialised && self.is_active(&mount.unit())) {
                places.push(mount.mount_point.clone());
            }
        }
        // Dependencies often prepare files for each other in /run.
        places.extend(is_dependency.then(|| "/run".into()));
        primary_only.retain(|it| it.starts_with("/run/") || !is_initialised);
        primary_only.extend(places.clone());

        let starts = |other: &str| self.units().any(|it| it == other);
        let is_primary_only = |path: &Path| leads_into(path, &primary_only);
        let is_prepared = |path: &Path| preparation::is_prepared(loaded, unit, &starts, path);
        // A running unit may have changed its storage, so conditions on that are never evaluated.
        let appears_later = |path: &Path| {
            leads_into(path, &storage)
                || is_primary_only(path)
                || (!path.exists() && is_prepared(path))
        };

        let unmet = |setting| unit_problem(unit, format!("{setting} is not met"));
        match ["Condition", "Assert"]
            .map(|kind| conditions::evaluate(&settings.text, kind, &appears_later))
        {
            [Err(why), _] | [_, Err(why)] => {
                return Some(problem(
                    format!("its conditions cannot be evaluated: {why}"),
                    "check that `systemd-analyze condition ConditionPathExists=/` succeeds",
                ));
            }
            _ if is_dependency && settings.unit.0.contains_key("ExecCondition") => return None,
            [Ok(Outcome::Undecided), _] if is_dependency => return None,
            [Ok(Outcome::Failed(setting)), _] => {
                // It is normal for systemd to skip a dependency, or a oneshot service whose work is done.
                let is_listed = settings
                    .unit
                    .list(&["TriggeredBy"])
                    .iter()
                    .chain([unit])
                    .any(|it| group.units.contains(it));
                return (is_listed && settings.unit.get("Type") != "oneshot")
                    .then(|| unmet(setting));
            }
            [_, Ok(Outcome::Failed(setting))] => return Some(unmet(setting)),
            _ => {}
        }

        let addresses: Vec<_> = self
            .config
            .groups_of(self.me)
            .flat_map(|it| &it.addresses)
            .map(|it| it.net.ip())
            .collect();
        let found = settings
            .missing_prerequisite(unit, &is_primary_only, &is_prepared)
            .or_else(|| {
                settings.missing_output_directory(&|path| {
                    leads_into(path, &places) || is_prepared(path)
                })
            })
            .or_else(|| settings.foreign_address(&addresses))
            // The group of a dynamic user exists only while its service runs.
            .or_else(|| {
                settings
                    .unknown_supplementary_group()
                    .filter(|_| !self.has_dynamic_users())
            });
        if found.is_some() || !self.tests_configuration {
            return found;
        }

        config_test::test(settings, &primary_only, &addresses).unwrap_or_else(|why| {
            report.warn(
                "start",
                format!("cannot test the configuration of {unit}: {why}"),
            );
            None
        })
    }
}

/// Reports a unit whose properties could not be read, because a check that has seen nothing must not clear an earlier
/// finding. systemd always refuses a template.
fn failed_query(name: &str, unit: &Unit) -> Option<Finding> {
    (unit.get("LoadState").is_empty() && !name.contains("@.")).then(|| {
        problem(
            "systemd did not answer the start check",
            "journalctl -b _PID=1",
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::parse_unit;

    #[test]
    fn doctor_and_health_get_the_code_and_the_subject() {
        let found = problem("no user", "create it").about("a.service");
        let problems = Problems {
            tracked: Vec::new(),
            saved: vec![found.with_subject("a.service")],
        };
        let shown = problems.for_doctor(Grade::Warn).next().unwrap();
        assert_eq!(
            shown.describe(),
            "start: a.service: cannot start on this node: no user; create it"
        );
        let saved = problems.into_saved("shop").remove(0);
        assert_eq!(
            saved.describe(),
            "a.service: cannot start on this node: no user"
        );
        assert_eq!(saved.group.as_deref(), Some("shop"));
        for finding in [shown, saved] {
            assert_eq!(finding.code, Code::CannotStart);
            assert_eq!(finding.subject.as_deref(), Some("a.service"));
        }
    }

    #[test]
    fn a_failed_query_is_a_finding() {
        for (name, shown, expected) in [
            ("a.service", "LoadState=not-found\n", false),
            ("a.service", "", true),
            ("a@b.service", "", true),
            ("a@.service", "", false),
        ] {
            assert_eq!(
                failed_query(name, &parse_unit(shown)).is_some(),
                expected,
                "{name}"
            );
        }
    }
}
