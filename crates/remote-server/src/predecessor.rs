//! Finds the cluster software that `setup --adopt` replaces, and checks that none is left.

use crate::keepalived;
use hotspare_bus::unit::is_active;
use hotspare_os::prelude::*;
use hotspare_os::{process, systemctl};
use hotspare_remote_protocol::adoption::{AdoptedAddress, KeepalivedUnit, Predecessor};
use hotspare_remote_protocol::local_networks;
use std::time::Duration;

const MANAGERS: [&str; 4] = [
    "pacemaker.service",
    "heartbeat.service",
    "drbd-reactor.service",
    "linstor-satellite.service",
];

/// The protocol number of the routes that keepalived adds.
const KEEPALIVED_ROUTES: &str = "18";

pub fn inspect() -> Result<Predecessor> {
    let is_used = |unit: &str| is_active(unit) || systemctl::is_enabled(unit);
    let mut vrrp = keepalived::inspect()?;
    // One that has failed would return with the next boot.
    let name = KeepalivedUnit::default().name;
    if !is_active(&name)
        && is_used(&name)
        && std::path::Path::new("/etc/keepalived/keepalived.conf").exists()
    {
        vrrp.get_or_insert_default();
    }
    Ok(Predecessor {
        vrrp,
        managers: MANAGERS
            .into_iter()
            .filter(|it| is_used(it))
            .map(String::from)
            .collect(),
        resources: hotspare_volume_steps::drbd::resources()?,
    })
}

pub fn reinstate(keepalived: Option<&KeepalivedUnit>, addresses: &[(String, String)]) -> Result {
    if let Some(unit) = keepalived {
        return keepalived::reinstate(unit);
    }
    for (interface, net) in addresses {
        process::run("ip", &["address", "replace", net, "dev", interface])?;
    }
    Ok(())
}

/// Removes the adopted addresses that the old software has left on a standby. On a primary, it waits until another
/// machine's VRRP would have taken over, and fails if that answers.
pub fn check_addresses(addresses: &[AdoptedAddress], wait: Duration) -> Result {
    let is_primary = |it: &&AdoptedAddress| hotspare_ipc::gate_files::open_file(&it.group).exists();
    let (held, others): (Vec<_>, Vec<_>) = addresses.iter().partition(is_primary);
    for (interface, net) in local_networks() {
        if others.iter().any(|it| it.ip == net.ip()) {
            process::run(
                "ip",
                &[
                    "address",
                    "flush",
                    "dev",
                    &interface,
                    "to",
                    &net.ip().to_string(),
                ],
            )?;
        }
    }
    // keepalived was killed before it could remove its routes. The group has its own by now.
    for family in ["-4", "-6"] {
        let _ = process::run(
            "ip",
            &[family, "route", "flush", "proto", KEEPALIVED_ROUTES],
        );
    }
    if !held.is_empty() {
        std::thread::sleep(wait);
    }
    for (interface, net) in
        local_networks().filter(|(_, net)| held.iter().any(|it| it.ip == net.ip()))
    {
        ensure!(
            !hotspare_address::announce::is_answered(&interface, net.ip()),
            No,
            "another machine also answers for {}",
            net.ip(),
            help = "Stop keepalived on that machine."
        );
    }
    Ok(())
}
