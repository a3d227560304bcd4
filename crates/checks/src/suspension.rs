//! Reports whether a group can be suspended when the quorum is lost.

use crate::Report;
use hotspare_config::{Config, Group};
use hotspare_ipc::gate_files::external_cgroups;
use hotspare_os::files;
use hotspare_units::unit_files::UnitFiles;
use hotspare_units::{membership, suspension};

pub fn check(config: &Config, groups: &[&Group], report: &mut Report) {
    let unit_files = UnitFiles::system();
    let members = membership::gated(groups);
    for group in groups
        .iter()
        .filter(|it| it.wants_suspension && !it.is_lock())
    {
        let name = &group.name;
        let units = group.units.iter().chain(members[name].keys());
        let has_external = !files::read_or_empty(external_cgroups(name)).is_empty();
        let obstacle = config
            .suspension_obstacle(group)
            .or(has_external.then_some("one of its units runs outside its slice"))
            .map(str::to_owned)
            .or_else(|| suspension::obstacle(&unit_files, units))
            .or_else(hotspare_daemon::freezer::obstacle)
            .map(|why| format!("{name} cannot be suspended, because {why}"));

        let allowed = || format!("{name} has settings and units that allow a suspension");
        report.passed("unit", obstacle.unwrap_or_else(allowed));
    }
}
