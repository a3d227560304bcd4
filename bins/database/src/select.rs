//! Selects the adapter for a database.

use crate::adapter::Adapter;
use crate::cluster::GroupClient;
use crate::mariadb::Mariadb;
use crate::postgresql::Postgresql;
use crate::valkey::Valkey;
use hotspare_os::prelude::*;

/// Returns the adapter for a unit, judging by its name.
pub fn detect(unit: &str) -> Result<&'static str> {
    let names = hotspare_config::ADAPTERS.iter().map(|name| (*name, *name));
    let mut prefixes = names.chain([("mysql", "mariadb"), ("redis", "valkey")]);
    prefixes
        .find_map(|(prefix, name)| unit.starts_with(prefix).then_some(name))
        .ok_or_else(|| {
            let known = hotspare_config::ADAPTERS.join(", ");
            failure!(
                No,
                "there is no adapter for {unit} (adapters: {known})",
                help = "Use --unit with --data for other services."
            )
        })
}

pub fn open(name: &str, unit: &str) -> Result<Box<dyn Adapter>> {
    match name {
        "postgresql" => Ok(Box::new(Postgresql::open(unit)?)),
        "mariadb" => Ok(Box::new(Mariadb::open(unit)?)),
        "valkey" => Ok(Box::new(Valkey::open(unit)?)),
        _ => Err(failure!(
            No,
            "unknown adapter \"{name}\"",
            help = "Upgrade hotspare-database."
        )),
    }
}

pub fn open_for(cluster: &GroupClient) -> Result<Box<dyn Adapter>> {
    open(&cluster.adapter, &cluster.unit.0)
}
