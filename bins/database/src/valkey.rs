//! The adapter for Valkey and Redis, with asynchronous replication between two candidates.
//!
//! Writes cannot wait for a standby. They are refused instead when it has been silent for [`LAG_MAX`] seconds, which
//! bounds what a failover loses. The stamp is the name of a function, which `FLUSHALL` and eviction leave alone.

mod audit;
mod inspect;
mod instance;
mod parameters;
mod resp;
mod unreplicated;

use crate::adapter::{
    Adapter, Connection, Observation, Replication, Role, Settings, Stamp, Wait, finding,
};
use crate::cluster::{GroupClient, Peer};
use crate::data_directory::ensure_space;
use crate::watcher::Watcher;
use crate::{error, settings};
use hotspare_core::eligibility::Reason;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use instance::Instance;
use resp::Fields;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Nothing can listen on port 0, so the server starts read-only and refuses to overwrite its replicas.
const START_SETTINGS: &str = "# Written by hotspare-database before every start. Do not edit.
replicaof 127.0.0.1 0
replica-read-only yes
replica-serve-stale-data yes
appendfsync always
no-appendfsync-on-rewrite no
repl-ping-replica-period 1
repl-diskless-sync no
repl-diskless-load disabled
propagation-error-behavior panic-on-replicas
replica-ignore-disk-write-errors no
replica-ignore-maxmemory yes
";
/// The settings that name certificates or keys.
pub const TLS_FILES: &str = "tls-*-file tls-*-dir";
const RELEASE_SETTINGS: &str = "replicaof no one\nmin-replicas-to-write 0\n";
const LAG_MAX: &str = "2";
/// After this many seconds without the primary's ping, the replica tries another link. The server itself waits 60.
const SILENCE_MAX: u64 = 3;
const MIN_REPLICAS: &str = "min-replicas-to-write";
const LAG_PARAMETER: &str = "min-replicas-max-lag";
const REMOTE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the server gets to connect before it is pointed to the primary again.
const CONNECT_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone)]
struct State {
    info: Fields,
    stamp: Option<Stamp>,
}

pub struct Valkey {
    instance: Instance,
    connection: Option<resp::Connection>,
    /// The value of `min-replicas-to-write` that was set on this connection.
    min_replicas: Option<&'static str>,
    /// How many replicas `WAITAOF` counted for the previous stamp. `None` until this connection has written one.
    confirmations: Option<u64>,
    standby: Option<Watcher<State>>,
    /// The standby's append-only file has been complete since it connected, so a rewrite is a routine one.
    standby_is_persistent: bool,
    /// The server was empty when it was last observed.
    is_empty: bool,
    connected_at: Option<Instant>,
    counters: audit::Counters,
}

/// Reads the state. The stamp is read first, so that it is never newer than the rest, and is unknown during a load.
fn read_state(connection: &mut resp::Connection) -> Result<State> {
    let mut replies = connection.pipeline(&[
        &["FUNCTION", "LIST", "LIBRARYNAME", "hotspare"],
        &["INFO", "server", "replication", "persistence", "keyspace"],
    ])?;
    let stamp = |name: &String| {
        let (generation, number) = name.strip_prefix("hotspare_stamp_")?.split_once('_')?;
        Some(Stamp {
            generation: generation.into(),
            number: number.parse().ok()?,
        })
    };
    let info = Fields::from_info(&replies.remove(1).map_err(error)?);
    match replies.remove(0) {
        Ok(names) => Ok(State {
            info,
            stamp: names.iter().find_map(stamp),
        }),
        Err(message) if message.starts_with("LOADING") => Ok(State { info, stamp: None }),
        Err(message) => Err(error(message)),
    }
}

/// Returns whether all data is in the append-only file. After a full synchronization, that takes a rewrite.
fn is_persistent(info: &Fields) -> bool {
    let rewrites =
        info.number("aof_rewrite_in_progress") + info.number("aof_rewrite_scheduled") > 0;
    appends(info) && !rewrites
}

fn appends(info: &Fields) -> bool {
    info.number("aof_enabled") == 1 && info.text("aof_last_write_status") == "ok"
}

fn hears_primary(info: &Fields) -> bool {
    info.text("master_link_status") == "up"
        && info.number("master_last_io_seconds_ago") < SILENCE_MAX
}

fn min_replicas(wait: &Wait) -> &'static str {
    match wait {
        Wait::None => "0",
        Wait::All(_) => "1",
        Wait::Forever => "1000",
    }
}

/// Returns whether the server still has the limits that the adapter has set. A lag of 0 turns both of them off.
fn has_limits(parameters: &Fields, min_replicas: Option<&str>) -> bool {
    min_replicas == Some(parameters.text(MIN_REPLICAS)) && parameters.text(LAG_PARAMETER) == LAG_MAX
}

fn connect(peer: &Peer, route: SocketAddr) -> Result<resp::Connection> {
    resp::Connection::open(route, Some((&peer.account, &peer.password)), REMOTE_TIMEOUT)
}

impl Valkey {
    pub fn open(unit: &str) -> Result<Self> {
        Ok(Self {
            instance: Instance::locate(unit)?,
            connection: None,
            min_replicas: None,
            confirmations: None,
            standby: None,
            standby_is_persistent: false,
            is_empty: false,
            connected_at: None,
            counters: audit::Counters::default(),
        })
    }

    /// Runs `request` on the local server. An error ends the connection.
    fn with<T>(&mut self, request: impl FnOnce(&mut resp::Connection) -> Result<T>) -> Result<T> {
        let connection = match &mut self.connection {
            Some(connection) => connection,
            None => self.connection.insert(self.instance.connect()?),
        };
        request(connection).inspect_err(|_| {
            self.connection = None;
            self.min_replicas = None;
            self.confirmations = None;
        })
    }

    fn call(&mut self, command: &[&str]) -> Result<Vec<String>> {
        self.with(|connection| connection.call(command))
    }

    /// Counts the replicas that have the last stamp in an append-only file, without waiting. `INFO` does not show which
    /// replicas have such a file, and `WAITAOF` counts all of them on a connection that has not written.
    fn count_confirmations(&mut self) -> Result<u64> {
        if self.confirmations.is_none() {
            return Ok(0);
        }
        // If the command is renamed, it confirms nothing.
        let counts = self
            .with(|connection| connection.pipeline(&[&["WAITAOF", "0", "0", "1"]]))?
            .remove(0);
        Ok(counts
            .ok()
            .and_then(|counts| counts.get(1)?.parse().ok())
            .unwrap_or(0))
    }

    /// Returns an address on which `primary` is writable.
    fn find_link(&self, primary: &Peer) -> Result<SocketAddr> {
        let read = |route| read_state(&mut connect(primary, route)?);
        let (link, state) = primary.reach(self.port()?, false, read)?;
        ensure!(
            state.info.text("role") == "master",
            No,
            "it is not writable yet"
        );
        Ok(link)
    }
}

impl Adapter for Valkey {
    fn prepare_start(&mut self, _: bool) -> Result {
        if !self.instance.settings()?.is_on("appendonly") {
            let file = self.instance.config.display();
            fail!(
                No,
                "the append-only file is off",
                help = "Set `appendonly yes` in {file}."
            );
        }
        self.instance.override_settings(START_SETTINGS)
    }

    fn is_managed(&self) -> Result<bool> {
        Ok(!matches!(
            self.instance.overrides()?.as_str(),
            "" | RELEASE_SETTINGS
        ))
    }

    fn release(&mut self) -> Result {
        self.instance.override_settings(RELEASE_SETTINGS)
    }

    fn inspect(&mut self) -> Result<Inspection> {
        inspect::inspect(self)
    }

    fn bind_setting(&self) -> Result<(&'static str, String)> {
        Ok(("bind", self.instance.settings()?.get("bind", "*").into()))
    }

    fn port(&self) -> Result<u16> {
        Ok(self.instance.settings()?.port())
    }

    fn log_in(&mut self) -> Result<u16> {
        self.connection = None;
        self.call(&["INFO", "server"])?;
        self.port()
    }

    fn directories(&self) -> Result<Vec<PathBuf>> {
        let settings = self.instance.settings()?;
        Ok(Some(PathBuf::from(settings.get("dir", "")))
            .into_iter()
            .filter(|path| path.is_absolute())
            .collect())
    }

    fn audit(&mut self, _: &GroupClient, role: Role) -> Result<Vec<Reason>> {
        audit::audit(self, role)
    }

    /// The replication account must not read the configuration, so this continues as the default user.
    fn settings_of(&mut self, _: &GroupClient, primary: &Peer, own: &Settings) -> Result<Settings> {
        if !primary.has_tunnel() {
            return Ok(own.clone()); // the password would not be encrypted
        }
        let configured = self.instance.settings()?;
        let mut connection = connect(primary, self.find_link(primary)?)?;
        let login = ["AUTH", "default", configured.get(parameters::PASSWORD, "")];
        let found = match connection.pipeline(&[&login])?.remove(0) {
            Ok(_) => parameters::read(&mut connection)?,
            Err(_) => [(parameters::PASSWORD.into(), "another password".into())].into(),
        };
        Ok(settings::common(own, &found))
    }

    fn observe(&mut self) -> Result<Observation> {
        self.is_empty = false;
        let State { info, stamp } = self.with(read_state)?;
        ensure!(info.number("loading") != 1, No, "it is loading its data");
        self.is_empty = stamp.is_none() && !info.has_keys();
        let streams =
            info.text("master_link_status") == "up" || info.number("master_sync_in_progress") == 1;
        Ok(Observation {
            instance: info.text("run_id").into(),
            writable: info.text("role") == "master",
            stamp,
            applied: info.number("master_repl_offset"),
            stream: streams.then(|| info.text("master_host").to_owned()),
            ..Observation::default()
        })
    }

    /// A replica applies each write as it arrives.
    fn resume_apply(&mut self) -> Result {
        Ok(())
    }

    fn promote(&mut self, wait: &Wait) -> Result<bool> {
        self.set_wait(wait)?;
        self.call(&["REPLICAOF", "NO", "ONE"]).map(|_| true)
    }

    fn admit(&mut self, cluster: &GroupClient) -> Result {
        self.maintain(cluster)?;
        let port = self.port()?;
        self.standby = cluster.peers.first().map(|peer| {
            let standby = peer.clone();
            Watcher::start(
                cluster,
                peer,
                port,
                false,
                move |route| connect(&standby, route),
                read_state,
            )
        });
        Ok(())
    }

    fn set_wait(&mut self, wait: &Wait) -> Result {
        self.call(&[
            "CONFIG",
            "SET",
            MIN_REPLICAS,
            min_replicas(wait),
            LAG_PARAMETER,
            LAG_MAX,
        ])?;
        self.min_replicas = Some(min_replicas(wait));
        Ok(())
    }

    /// Lifts the limits that would refuse the stamp, for the duration of one pipeline.
    fn write_stamp(&mut self, Stamp { generation, number }: &Stamp) -> Result<u64> {
        let min_replicas = self
            .min_replicas
            .context(Exit::No, "the connection to the server was lost")?;
        let library = format!(
            "#!lua name=hotspare\nredis.register_function('hotspare_stamp_{generation}_{number}', function() end)"
        );
        self.confirmations = Some(self.count_confirmations()?);
        unreplicated::mark_primary(&self.instance)?;

        self.with(|connection| {
            let memory = Fields::from_pairs(&connection.call(&["CONFIG", "GET", "maxmemory"])?);
            let replies = connection.pipeline(&[
                &["CONFIG", "SET", MIN_REPLICAS, "0", "maxmemory", "0"],
                &["FUNCTION", "LOAD", "REPLACE", &library],
                &[
                    "CONFIG",
                    "SET",
                    MIN_REPLICAS,
                    min_replicas,
                    "maxmemory",
                    memory.text("maxmemory"),
                ],
            ])?;
            match replies.into_iter().find_map(Result::err) {
                Some(message) => Err(failure!(No, "cannot store the stamp: {message}")),
                None => Ok(read_state(connection)?.info.number("master_repl_offset")),
            }
        })
    }

    fn stamp_finding(&self) -> Option<Reason> {
        let text = "a replica of your own can confirm WAITAOF in place of the standby (set `appendonly no` on it)";
        self.confirmations
            .is_some_and(|count| count > 1)
            .then(|| finding(text))
    }

    fn replication(&mut self, _: &GroupClient) -> Result<Replication> {
        let was_persistent = std::mem::take(&mut self.standby_is_persistent);
        let answer = self
            .standby
            .as_ref()
            .and_then(|standby| Some((standby.node.clone(), standby.latest()?)));
        let own = Fields::from_info(&self.call(&["INFO", "replication"])?);
        let limits =
            Fields::from_pairs(&self.call(&["CONFIG", "GET", MIN_REPLICAS, LAG_PARAMETER])?);
        if own.text("role") != "master" || !has_limits(&limits, self.min_replicas) {
            fail!(
                No,
                "another program has changed the role, {MIN_REPLICAS} or {LAG_PARAMETER}"
            );
        }

        let mut replication = Replication {
            position: own.number("master_repl_offset"),
            ..Replication::default()
        };
        let Some((node, State { info, stamp })) = answer else {
            return Ok(replication);
        };

        if info.number("master_sync_in_progress") == 1 {
            let percent = (info.number("master_sync_read_bytes") * 100)
                .checked_div(info.number("master_sync_total_bytes"));
            replication
                .clones
                .push((node, percent.unwrap_or_default().min(100) as u8));
        } else if hears_primary(&info) && info.text("master_replid") == own.text("master_replid") {
            let applied = info.number("slave_repl_offset");
            self.standby_is_persistent = if was_persistent {
                appends(&info)
            } else {
                is_persistent(&info)
            };
            let stamp = Some(
                stamp
                    .filter(|_| self.standby_is_persistent)
                    .map_or(0, |stamp| stamp.number),
            );
            let lag_bytes = replication.position.saturating_sub(applied);
            replication.connections.push(Connection {
                node,
                stored: applied,
                applied,
                applying: false,
                lag_bytes,
                stamp,
            });
        }
        Ok(replication)
    }

    fn checkpoint(&mut self) -> Result {
        unreplicated::mark_handover(&self.instance)
    }

    /// Creates the peer's account, which can replicate and read the replication state. A restart deletes it.
    fn maintain(&mut self, cluster: &GroupClient) -> Result {
        for Peer {
            account, password, ..
        } in &cluster.peers
        {
            self.call(&[
                "ACL",
                "SETUSER",
                account,
                "on",
                "resetpass",
                &format!(">{password}"),
                "+psync",
                "+replconf",
                "+ping",
                "+info",
                "+select",
                "+function|list",
            ])?;
        }
        Ok(())
    }

    fn probe(&mut self, _: &GroupClient, primary: &Peer) -> Result {
        self.find_link(primary)?;
        ensure!(
            !self.is_empty,
            No,
            "the server has not connected yet; see its log"
        );
        Ok(())
    }

    fn follow(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        if self.connection.is_none()
            || self
                .connected_at
                .is_some_and(|at| at.elapsed() < CONNECT_INTERVAL)
        {
            return Ok(());
        }

        let State { info, stamp } = self.with(read_state)?;
        let source = info.text("master_host");
        let routes = primary.routes(self.port()?, false);
        let streams = (hears_primary(&info) || info.number("master_sync_in_progress") == 1)
            && routes.iter().any(|it| it.ip().to_string() == source);
        // A synchronization would overwrite data that was never managed here, so that is set aside first.
        if streams || (stamp.is_none() && info.has_keys()) {
            return Ok(());
        }
        let Ok(link) = self.find_link(primary) else {
            return Ok(());
        };

        // A full synchronization stores a snapshot next to the old data.
        let source = read_state(&mut connect(primary, link)?)?.info;
        if source.text("master_replid") != info.text("master_replid") {
            for path in &self.directories()? {
                ensure_space(&[(path, source.number("aof_base_size"))])?;
            }
        }

        unreplicated::keep(&self.instance, info.has_keys())?;
        self.connected_at = Some(Instant::now());
        self.maintain(cluster)?;
        self.call(&[
            "CONFIG",
            "SET",
            "masteruser",
            &primary.account,
            "masterauth",
            &primary.password,
        ])?;
        self.call(&[
            "REPLICAOF",
            &link.ip().to_string(),
            &link.port().to_string(),
        ])
        .map(drop)
    }

    /// The empty server then synchronizes by itself.
    fn clone_from(&mut self, _: &GroupClient, _: &Peer, _: &mut dyn FnMut(u8)) -> Result {
        self.connection = None;
        self.instance.set_data_aside()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_either_limit_is_noticed() {
        let is_kept = |replicas: &str, lag: &str| {
            let reply = [MIN_REPLICAS, replicas, LAG_PARAMETER, lag].map(String::from);
            has_limits(&Fields::from_pairs(&reply), Some("1"))
        };
        assert!(is_kept("1", LAG_MAX));
        assert!(!is_kept("0", LAG_MAX));
        assert!(!is_kept("1", "0") && !is_kept("1", "10"));
    }
}
