//! `hotspare migrate-state`: convert this node's state after an upgrade, once.
//!
//! Every step can be repeated, and the marker comes last, so the next run completes an interrupted one. The input stays
//! the same until then, because hotspare-keep.service requires the migration. `packaging/check-upgrade.sh` has refused
//! what cannot be converted.

use hotspare_bus::jobs;
use hotspare_config::Config;
use hotspare_daemon::identity;
use hotspare_ipc::deployment;
use hotspare_os::paths::{GATE_STATE, LAST_GOOD};
use hotspare_os::{atomic_file, files, prelude::*, unit_block};
use hotspare_units::former;
use std::fs::{self, File};
use std::path::Path;

const MARKER: &str = "/var/lib/hotspare-keep/migrated";
const GATED_UNITS: &str = "/var/lib/hotspare-gate/gated";
const OLD_BLOCKS: &str = "/etc/systemd/system";

/// With `reload`, has systemd generate its units from the converted state.
pub fn run(reload: bool) -> Result<Exit> {
    let marker = Path::new(MARKER);
    if marker.exists() {
        return Ok(Exit::Done);
    }

    let has_blocks = convert_blocks()?;
    // The system's configuration may already be that of a new NixOS generation.
    let previous = hotspare_config::load(Path::new(LAST_GOOD)).ok();
    if let Some(previous) = &previous
        && let Ok(me) = identity::this_node(previous, None)
        && !has_defaults(Path::new(LAST_GOOD))?
    {
        establish_parts(previous, &me.name)?;
    }
    remove_unused_records()?;

    atomic_file::store(marker, Some(""), 0o644).writing(marker)?;
    if reload && (has_blocks || previous.is_some()) {
        jobs::daemon_reload()?;
    }
    Ok(Exit::Done)
}

/// Replaces the list of gated units, and the drop-ins in the administrator's directory. Returns whether there were any.
fn convert_blocks() -> Result<bool> {
    let mut units = unit_block::units(OLD_BLOCKS);
    // A unit in the list can run elsewhere only in a group of other nodes.
    let may_run_elsewhere = hotspare_local_node::node::config().is_some_and(|config| {
        let me = identity::this_node(&config, None).map_or("", |it| &it.name);
        !former::foreign_groups(&config, me).is_empty()
    });
    if may_run_elsewhere {
        units.extend(files::names(GATED_UNITS));
    }

    for unit in &units {
        let block = unit_block::path(unit_block::DIRECTORY, unit);
        unit_block::write(unit, "")?;
        // With a read-only /etc, the old drop-in stays in effect.
        if block.exists() {
            for directory in block.ancestors().skip(2) {
                let synced = File::open(directory).and_then(|it| it.sync_all());
                synced.writing(directory)?;
            }
            let old = unit_block::path(OLD_BLOCKS, unit);
            atomic_file::store(&old, None, 0).writing(&old)?;
        }
    }
    Ok(!units.is_empty())
}

fn has_defaults(file: &Path) -> Result<bool> {
    let document =
        kdl::KdlDocument::parse(&hotspare_daemon::active_config::read_as_standard_kdl(file)?);
    Ok(document.reading(file)?.get("defaults").is_some())
}

/// Records what has run here, which a configuration without `defaults` did not. Otherwise the generator would hold the
/// group's storage back as an addition.
fn establish_parts(previous: &Config, me: &str) -> Result {
    for group in previous.groups_of(me) {
        let mut parts = group.parts();
        parts.extend(
            deployment::running(&group.name)
                .iter()
                .flat_map(|it| it.parts()),
        );
        parts.extend(unit_block::units(unit_block::DIRECTORY));
        deployment::establish(&group.name, &parts)?;
    }
    Ok(())
}

fn remove_unused_records() -> Result {
    for directory in [GATED_UNITS, "/var/lib/hotspare-gate/superseded"] {
        files::if_exists(fs::remove_dir_all(directory)).writing(directory)?;
    }
    let unused = ["local-data.kdl", "last-good.old"];
    let tolerated =
        files::list(GATE_STATE).filter(|it| it.extension() == Some("tolerated".as_ref()));
    for file in tolerated.chain(unused.map(|it| Path::new(LAST_GOOD).with_file_name(it))) {
        files::remove(&file).writing(&file)?;
    }
    Ok(())
}
