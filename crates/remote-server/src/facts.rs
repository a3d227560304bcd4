//! Gathers the facts about this host.

use hotspare_address::announce::is_answered;
use hotspare_bus::unit;
use hotspare_checks::properties::LoadedUnits;
use hotspare_daemon::{clock, clusters};
use hotspare_local_node::active;
use hotspare_os::prelude::*;
use hotspare_os::{paths, systemctl};
use hotspare_remote_protocol::{Facts, local_networks};
use hotspare_units::unit_files::UnitFiles;
use hotspare_units::{membership, suspension};
use std::net::{IpAddr, Ipv6Addr, UdpSocket};
use std::path::Path;

/// Gathers the facts for the cluster in `file`.
pub fn gather(file: &Path, units: &[String], addresses: &[String], port: u16) -> Result<Facts> {
    let runs = ["hotspare-arbiter.service", "hotspare-leased.service"]
        .iter()
        .any(|unit| unit::is_active(unit));
    let installed = clusters::installed();
    let own = installed.iter().find(|it| it.file == file);

    let members = membership::expected(&LoadedUnits::default(), units);
    let clock = clock::unix_time(); // The voter may be slow to reply.
    let voter = own.and_then(|it| active::voter_status_of(&it.config.cluster));
    let common = Facts::local(file, voter.as_ref(), Path::new(paths::ARBITER_STATE))?;

    Ok(Facts {
        key: hotspare_local_node::key::public(paths::KEY).ok(),
        systemd: systemctl::version().unwrap_or(0),
        default_interfaces: hotspare_address::default_interfaces(),
        text: hotspare_daemon::active_config::read(file)
            .ok()
            .map(|bytes| hotspare_config::decode(&bytes)),
        runs: runs && (own.is_some() || installed.is_empty()),
        clock,
        installed: units
            .iter()
            .filter(|unit| unit::is_loaded(unit))
            .cloned()
            .collect(),
        local_units: units
            .iter()
            .filter(|unit| {
                hotspare_local_node::units::property(unit, "FragmentPath").starts_with("/etc/")
            })
            .cloned()
            .collect(),
        active: units
            .iter()
            .filter(|unit| unit::is_active(unit))
            .cloned()
            .collect(),
        running: hotspare_local_node::units::running_with_dependents(units),
        busy: if runs {
            Vec::new()
        } else {
            (port..port + 3).filter(|port| is_busy(*port)).collect()
        },
        taken: hotspare_os::parallel::map(addresses, |ip| {
            ip.parse().is_ok_and(is_in_use).then(|| ip.clone())
        })
        .into_iter()
        .flatten()
        .collect(),
        suspension_obstacle: suspension::obstacle(
            &UnitFiles::system(),
            units.iter().chain(&members),
        )
        .or_else(hotspare_daemon::freezer::obstacle),
        ..common
    })
}

/// Checks whether this host or a neighbour has `ip`. ARP and neighbour discovery also find hosts that ignore pings.
fn is_in_use(ip: IpAddr) -> bool {
    let Some((interface, own)) = local_networks().find(|(_, net)| net.contains(ip)) else {
        return false;
    };
    own.ip() == ip || is_answered(&interface, ip)
}

fn is_busy(port: u16) -> bool {
    UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::AddrInUse)
}
