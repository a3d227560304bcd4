//! Follows the versions of a group's Debian packages, so that an older one does not start on newer data.

use hotspare_footprint::versions;
use hotspare_local_node::node;
use hotspare_nixos_state::Spec;
use hotspare_os::known_services::format_version;
use hotspare_volume_steps::scope::LocalScope;
use std::collections::BTreeSet;
use std::time::SystemTime;

/// What the versions depend on.
#[derive(Clone, Copy, PartialEq)]
pub struct Inputs {
    pub config: Option<u64>,
    /// The node has the lease, so its programs may migrate the data.
    pub is_holder: bool,
    /// The programs run, which shows the packages behind a start script.
    pub is_running: bool,
}

#[derive(Default)]
pub struct PackageWatch {
    known: Option<(Inputs, SystemTime)>,
    /// The packages that the services have used. An upgrade hides those of the programs that it stops.
    used: BTreeSet<String>,
    /// Unset without dpkg, and for a group without data.
    pub spec: Option<Spec>,
}

impl PackageWatch {
    /// Keeps the former versions if dpkg fails, which the footprint monitor reports.
    pub fn refresh(&mut self, group: &str, inputs: Inputs) {
        let current = versions::last_change().map(|at| (inputs, at));
        if current != self.known && self.read(group, inputs).is_some() {
            self.known = current;
        }
    }

    fn read(&mut self, name: &str, inputs: Inputs) -> Option<()> {
        let (config, me) = node::config_and_name()?;
        let Some(group) = config.group(name).filter(|it| it.has_data()) else {
            self.spec = None;
            return Some(());
        };
        if self.known.is_some_and(|(it, _)| it.config != inputs.config) {
            self.used.clear();
        }
        let mut installed = versions::packages().ok()?;
        // A standby cannot see all packages that the services need, so it compares any that the primary names.
        if inputs.is_holder {
            let used = versions::of_group(group, &LocalScope::read().ok()?).ok()?;
            self.used.extend(used.into_keys());
            installed.retain(|package, _| self.used.contains(package));
        }
        let formats = installed.into_iter().filter_map(|(package, version)| {
            let format = format_version(&package, &version)?;
            Some((package, format))
        });
        self.spec = Some(Spec::of_packages(name, &me, formats.collect()));
        Some(())
    }
}
