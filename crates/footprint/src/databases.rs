//! Finds the local databases that do not fail over with a group, and sees whether its services connect to them.

use super::places;
use hotspare_address::servers::{self, Endpoint};
use hotspare_bus::Unit;
use hotspare_config::{Config, Group};
use hotspare_local_node::slice;
use hotspare_os::known_services::DATABASES;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::IpAddr;
use std::path::Path;

/// Checks whether a running service is a database server, by its name or that of its program.
pub fn is_database(unit: &Unit) -> bool {
    let pid: u32 = unit.value("MainPID");
    let program = std::fs::read_link(format!("/proc/{pid}/exe")).unwrap_or_default();
    let names = [
        unit.get("Id").split(['.', '@']).next(),
        program.file_name().and_then(|it| it.to_str()),
    ];
    pid != 0 && names.iter().flatten().any(|it| DATABASES.contains(it))
}

/// Reads the properties of all running services.
pub fn running_services() -> io::Result<Vec<Unit>> {
    let services = hotspare_bus::unit::list("*.service")?.into_iter();
    let running = services.filter(|it| it.sub_state == "running");
    Ok(Unit::read_all(&Vec::from_iter(running.map(|it| it.name)))?)
}

/// Returns the inodes of the sockets among `descriptors`.
pub fn sockets(descriptors: &[slice::Descriptor]) -> BTreeSet<u32> {
    let inode = |target: &Path| {
        target
            .to_str()?
            .strip_circumfix("socket:[", ']')?
            .parse()
            .ok()
    };
    let targets = descriptors.iter().map(|it| it.target.as_path());
    targets.filter_map(inode).collect()
}

struct Database {
    unit: String,
    directory: String,
    sockets: BTreeSet<u32>,
}

/// Watches the databases outside one group.
#[derive(Default)]
pub struct DatabaseWatch {
    databases: Vec<Database>,
    /// A client that connects to one of these reaches the database from any node.
    floating: Vec<IpAddr>,
    /// The clients of the last sample, whose owners need not be searched again.
    known: BTreeSet<u32>,
    /// The units of the databases that the group has connected to, by their data directories.
    pub used: BTreeMap<String, String>,
}

impl DatabaseWatch {
    /// Finds the databases that run here, and that neither belong to `group` nor move with it.
    pub fn refresh(&mut self, config: &Config, group: &Group) -> io::Result<()> {
        let addresses = config.groups.iter().flat_map(|it| &it.addresses);
        self.floating = addresses.map(|it| it.net.ip()).collect();
        self.databases.clear();
        let moving = super::colocated_units(config, group);
        for service in running_services()?.iter().filter(|it| is_database(it)) {
            let unit = service.get("Id").to_owned();
            let descriptors = slice::unit_descriptors(&unit);
            let written = descriptors.iter().filter(|it| it.is_writable);
            let mut files = written.filter(|it| !places::is_transient(&it.target));
            let directory = files.find_map(|it| places::data_directory(it.target.parent()?, &[]));
            if let Some(directory) = directory.filter(|_| !moving.contains(&unit)) {
                self.databases.push(Database {
                    directory: directory.display().to_string(),
                    sockets: sockets(&descriptors),
                    unit,
                });
            }
        }
        Ok(())
    }

    /// Notes the databases to which the services of `group` are connected now.
    pub fn sample(&mut self, group: &str) -> io::Result<()> {
        if self.databases.is_empty() {
            return Ok(());
        }
        let servers = servers::list()?;
        let own = std::cell::LazyCell::new(|| sockets(&slice::descriptors(group)));
        let known = std::mem::take(&mut self.known);
        for database in &self.databases {
            let listeners = servers.iter();
            let listeners = listeners.filter(|it| database.sockets.contains(&it.inode));
            for (client, endpoint) in listeners.flat_map(|it| &it.clients) {
                let follows =
                    matches!(endpoint, Endpoint::Tcp(to) if self.floating.contains(&to.ip()));
                self.known.insert(*client);
                if !follows && !known.contains(client) && own.contains(client) {
                    let (directory, unit) = (database.directory.clone(), database.unit.clone());
                    self.used.insert(directory, unit);
                }
            }
        }
        Ok(())
    }
}
