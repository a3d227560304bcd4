//! The adapter for PostgreSQL 15 and later, with physical streaming replication.
//!
//! Each standby connects through a replication slot. A slot admits one connection, so a node can never count twice in
//! `synchronous_standby_names`.

mod archive;
mod archiver;
mod audit;
mod conf;
mod consumers;
mod inspect;
mod instance;
mod limits;
mod local_archive;
mod overrides;
mod padding;
mod parameters;
mod pgbackrest;
mod repair;
mod wait;

use crate::adapter::{
    Adapter, Connection, LOCAL_TIMEOUT, Observation, Replication, Role, Settings, Stamp, Wait,
};
use crate::cluster::{GroupClient, Peer};
use crate::data_directory::free_bytes;
use crate::session::Session;
use crate::{error, process};
use hotspare_core::eligibility::Reason;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use instance::Instance;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

/// The settings that name certificates or keys.
pub const TLS_FILES: &str = "ssl_*_file";
/// A slot retains WAL for an absent standby while the free space is this many times as large.
const FREE_SPACE_FACTOR: u64 = 4;
/// The settings for every start.
const START_SETTINGS: [(&str, &str); 6] = [
    ("hot_standby", "on"),
    ("wal_log_hints", "on"),
    ("primary_conninfo", ""),
    ("primary_slot_name", ""),
    ("recovery_min_apply_delay", "0"),
    ("wal_retrieve_retry_interval", "500ms"),
];

/// A file in the data directory that says whether the data has ever been part of this replication. A server from the same
/// disk image has the primary's identifier and timeline, so PostgreSQL would stream into its unrelated WAL.
const ORIGIN: &str = "hotspare.origin";
const STANDALONE: &str = "standalone\n";
const REPLICATED: &str = "replicated\n";

const STANDBY_SIGNAL: &str = "standby.signal";

pub struct Postgresql {
    instance: Instance,
    session: Option<Session>,
    /// The names of the session's prepared statements.
    prepared: Vec<&'static str>,
    /// The value of `synchronous_standby_names` that is confirmed to be in effect in this session's server.
    confirmed: Option<String>,
    /// The link on which the primary last answered.
    link: Option<SocketAddr>,
    parameters: parameters::Cache,
    takeover: Option<archive::Takeover>,
    /// When the server loaded the configuration with which it last offered TLS.
    tls_loaded_at: String,
}

/// Returns the name of a node's replication slot.
fn slot(id: u64) -> String {
    format!("hotspare_{id:016x}")
}

/// Renders an SQL array of names that need no escaping.
fn array(names: impl IntoIterator<Item = String>) -> String {
    format!("'{{{}}}'::text[]", Vec::from_iter(names).join(","))
}

fn literal(text: &str) -> String {
    format!("E'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn number(text: &str) -> Result<u64> {
    text.parse()
        .map_err(|_| failure!(No, "PostgreSQL returned \"{text}\" instead of a number"))
}

fn fields<const N: usize>(row: &str) -> Result<[&str; N]> {
    let fields: Vec<&str> = row.splitn(N, '|').collect();
    fields
        .try_into()
        .map_err(|_| failure!(No, "PostgreSQL returned an unexpected row: {row}"))
}

impl Postgresql {
    pub fn open(unit: &str) -> Result<Self> {
        Ok(Self {
            instance: Instance::locate(unit)?,
            session: None,
            prepared: Vec::new(),
            confirmed: None,
            link: None,
            parameters: parameters::Cache::default(),
            takeover: None,
            tls_loaded_at: String::new(),
        })
    }

    /// Runs SQL in the local server and returns the rows. An error ends the session.
    fn query(&mut self, sql: &str) -> Result<String> {
        let session = match &mut self.session {
            Some(session) => session,
            None => {
                // The data directory may have moved while the server was stopped.
                let psql = self.instance.local_psql("hotspare").or_else(|failure| {
                    self.instance = Instance::locate(&self.instance.unit.0).map_err(|_| failure)?;
                    self.instance.local_psql("hotspare")
                })?;
                self.prepared.clear();
                self.session
                    .insert(Session::open(psql, "\\echo {}", LOCAL_TIMEOUT)?)
            }
        };
        session
            .query(sql, || false)
            .inspect_err(|_| (self.session, self.confirmed) = (None, None))
    }

    /// Runs a query that is repeated several times a second. Planning it each time would slow down the applications.
    fn query_prepared(&mut self, name: &'static str, sql: &str) -> Result<String> {
        if self.session.is_none() || !self.prepared.contains(&name) {
            self.query(&format!("PREPARE {name} AS {sql};"))?;
            self.prepared.push(name);
        }
        self.query(&format!("EXECUTE {name};"))
    }

    fn allow_replication(&mut self, cluster: &GroupClient) -> Result {
        let path = self.query("SHOW hba_file;")?;
        if self.instance.allow_replication(cluster, Path::new(&path))? {
            self.reload()?;
        }
        Ok(())
    }

    fn holds(&mut self, condition: &str) -> Result<bool> {
        Ok(self.query(&format!("SELECT {condition};"))? == "t")
    }

    fn reload(&mut self) -> Result {
        self.query("SELECT pg_reload_conf();").map(drop)
    }
}

impl Adapter for Postgresql {
    fn prepare_start(&mut self, gate_is_open: bool) -> Result {
        self.instance.directory().ensure_whole()?;

        if !self.instance.has(ORIGIN) {
            self.instance.write(
                ORIGIN,
                if self.instance.has(STANDBY_SIGNAL) {
                    REPLICATED
                } else {
                    STANDALONE
                },
            )?;
        }

        self.instance
            .configure(&START_SETTINGS.map(|(name, value)| (name, Some(value))))?;
        // No commit is acknowledged until the adapter says otherwise, even after a manual promotion.
        let mut settings = vec![(overrides::NAMES, Some(wait::FOREVER))];
        overrides::store(&self.instance, &settings)?;

        let limits = limits::for_start(
            &self.instance,
            gate_is_open && !self.instance.has(STANDBY_SIGNAL),
        );
        self.instance.write(STANDBY_SIGNAL, "")?;
        let limits = limits?;
        settings.extend(
            limits
                .iter()
                .map(|(name, value)| (*name, Some(value.as_str()))),
        );
        overrides::store(&self.instance, &settings)
    }

    fn is_managed(&self) -> Result<bool> {
        self.instance.directory().ensure_whole()?;
        self.instance
            .owner
            .access(&self.instance.data.join(ORIGIN), Path::try_exists)
    }

    fn release(&mut self) -> Result {
        self.instance
            .configure(&START_SETTINGS.map(|(name, _)| (name, None)))?;
        overrides::remove(&self.instance)?;
        // Nothing would limit the WAL that the standbys' slots retain.
        let slots = self.instance.data.join("pg_replslot");
        let is_own = |name: &&String| {
            name.strip_prefix("hotspare_")
                .is_some_and(|id| u64::from_str_radix(id, 16).is_ok_and(|id| slot(id) == **name))
        };
        for name in self.instance.owner.list(&slots)?.iter().filter(is_own) {
            self.instance.owner.remove(&slots.join(name))?;
        }
        self.instance.remove(STANDBY_SIGNAL)?;
        self.instance.remove(ORIGIN)
    }

    fn inspect(&mut self) -> Result<Inspection> {
        inspect::inspect(self)
    }

    fn bind_setting(&self) -> Result<(&'static str, String)> {
        Ok((
            "listen_addresses",
            self.instance.setting("listen_addresses")?,
        ))
    }

    fn port(&self) -> Result<u16> {
        self.instance.port()
    }

    fn log_in(&mut self) -> Result<u16> {
        self.session = None;
        self.query("SHOW port;")?
            .parse()
            .map_err(|_| error("PostgreSQL returned an invalid port"))
    }

    fn directories(&self) -> Result<Vec<PathBuf>> {
        let tablespaces = self
            .instance
            .owner
            .paths(&self.instance.data.join("pg_tblspc"))?;
        let mut all = vec![self.instance.data.clone()];
        all.extend(self.instance.wal_directory());
        all.extend(tablespaces.iter().flat_map(|link| link.canonicalize()));
        Ok(all)
    }

    fn audit(&mut self, cluster: &GroupClient, role: Role) -> Result<Vec<Reason>> {
        audit::audit(self, cluster, role)
    }

    fn publish(&mut self, settings: &Settings) -> Result {
        inspect::publish(&self.instance, settings)
    }

    fn settings_of(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        own: &Settings,
    ) -> Result<Settings> {
        Ok(inspect::published(&self.instance, cluster, primary)?.unwrap_or_else(|| own.clone()))
    }

    /// A receiver is also `streaming` while it waits for a position that the primary has not reached. Both message times
    /// are its start time until the first message arrives.
    fn observe(&mut self) -> Result<Observation> {
        let row = self.query_prepared(
            "observe",
            "SELECT pg_postmaster_start_time(), pg_is_in_recovery(), coalesce(pg_last_wal_replay_lsn() - '0/0', 0), \
             pg_is_in_recovery() AND pg_last_wal_receive_lsn() > pg_last_wal_replay_lsn(), \
             (SELECT pid FROM pg_stat_wal_receiver \
             WHERE status = 'streaming' AND last_msg_receipt_time <> last_msg_send_time), \
             to_regclass('hotspare.stamp') IS NOT NULL, \
             EXISTS (SELECT FROM pg_stat_get_activity(NULL) WHERE pg_is_in_recovery() AND wait_event = 'RecoveryPause')",
        )?;
        let [
            instance,
            recovering,
            applied,
            backlog,
            stream,
            stamped,
            paused,
        ] = fields(&row)?;

        // The replay pauses when the primary has raised a limit, and resuming it would shut the server down.
        let needs_restart = paused == "t"
            && !limits::ControlFile::read(&self.instance)?
                .above(|name| self.query(&format!("SHOW {name};")))?
                .is_empty();
        let mut stamp = None;
        if stamped == "t"
            && let Some((generation, text)) = self
                .query("SELECT generation, number FROM hotspare.stamp;")?
                .split_once('|')
        {
            stamp = Some(Stamp {
                generation: generation.into(),
                number: number(text)?,
            });
        }

        Ok(Observation {
            instance: instance.into(),
            writable: recovering == "f",
            stamp,
            applied: number(applied)?,
            backlog: backlog == "t",
            applying: false,
            needs_restart,
            damage: None,
            stream: Some(stream.to_owned()).filter(|pid| !pid.is_empty()),
        })
    }

    /// Ends a pause, and read-only queries if one of them blocks the replay.
    fn resume_apply(&mut self) -> Result {
        self.query(
            "DO $$ BEGIN PERFORM pg_wal_replay_resume(); EXCEPTION WHEN object_not_in_prerequisite_state THEN END $$; \
             SELECT pg_terminate_backend(pid) FROM pg_stat_activity \
             WHERE backend_type = 'client backend' AND xact_start IS NOT NULL AND application_name <> 'hotspare' \
             AND EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' \
             AND (wait_event LIKE 'RecoveryConflict%' OR wait_event_type IN ('Lock', 'BufferPin')));",
        )
        .map(drop)
    }

    /// PostgreSQL replays all WAL that it has before it ends recovery.
    fn promote(&mut self, wait: &Wait) -> Result<bool> {
        self.request_wait(wait)?;
        self.query(
            "DO $$ BEGIN PERFORM pg_promote(false); EXCEPTION WHEN object_not_in_prerequisite_state THEN END $$;",
        )?;
        self.holds("NOT pg_is_in_recovery()")
    }

    fn admit(&mut self, cluster: &GroupClient) -> Result {
        self.instance.write(ORIGIN, REPLICATED)?;
        // PostgreSQL leaves this file if standby.signal exists too.
        self.instance.remove(overrides::RECOVERY_SIGNAL)?;
        self.query(&format!(
            include_str!("postgresql/admit.sql"),
            accounts = array(cluster.accounts.clone())
        ))?;
        // psql hashes the password, so the server never sees or logs it.
        for Peer {
            account, password, ..
        } in &cluster.peers
        {
            self.query(&format!("\\password {account}\n{password}\n{password}"))?;
        }
        // A replica that the user makes from a backup must not take over this node's connection and slot.
        self.instance.configure(&[
            ("primary_conninfo", Some("")),
            ("primary_slot_name", Some("")),
        ])?;
        self.allow_replication(cluster)?;
        self.maintain(cluster)
    }

    fn set_wait(&mut self, wait: &Wait) -> Result {
        self.confirm_wait(wait)
    }

    fn write_stamp(
        &mut self,
        Stamp {
            generation,
            number: stamp,
        }: &Stamp,
    ) -> Result<u64> {
        number(&self.query(&format!(
            "INSERT INTO hotspare.stamp VALUES (true, '{generation}', {stamp}) \
             ON CONFLICT (single) DO UPDATE SET generation = excluded.generation, number = excluded.number; \
             SELECT pg_current_wal_flush_lsn() - '0/0';"
        ))?)
    }

    /// A standby does not count while another replica has its name, because either one can acknowledge a commit.
    fn replication(&mut self, cluster: &GroupClient) -> Result<Replication> {
        let rows = self.query_prepared(
            "senders",
            "SELECT (pg_current_wal_flush_lsn() - '0/0') || '|' || current_setting('synchronous_standby_names') \
             UNION ALL SELECT concat_ws('|', slot_name, name, flush_lsn - '0/0', coalesce(replay_lsn - '0/0', 0)) \
             FROM (SELECT *, count(*) OVER (PARTITION BY lower(name)) AS namesakes FROM pg_stat_get_wal_senders() own, \
             LATERAL (SELECT application_name AS name FROM pg_stat_get_activity(own.pid)) activity \
             WHERE flush_lsn IS NOT NULL) sender JOIN pg_replication_slots ON pid = active_pid \
             WHERE state = 'streaming' AND namesakes = 1 \
             UNION ALL SELECT concat_ws('|', (SELECT application_name FROM pg_stat_get_activity(backup.pid)), '', 0, \
             coalesce(100 * backup_streamed / nullif(backup_total, 0), 0)) FROM pg_stat_progress_basebackup backup",
        )?;

        let mut rows = rows.lines();
        let [position, names] = fields(rows.next().unwrap_or_default())?;
        let is_stored = overrides::stored_names(&self.instance)?.as_deref() == Some(names);
        self.confirmed
            .take_if(|confirmed| confirmed != names || !is_stored);
        ensure!(
            self.confirmed.is_some(),
            No,
            "another program has changed synchronous_standby_names"
        );

        let mut replication = Replication {
            position: number(position)?,
            ..Replication::default()
        };
        for row in rows {
            let Some(peer) = cluster
                .peers
                .iter()
                .find(|peer| row.starts_with(&format!("{}|", slot(peer.id))))
            else {
                continue;
            };
            let node = peer.name.clone();
            let [_, name, stored, applied] = fields(row)?;
            if name == node {
                let stored = number(stored)?;
                let applied = number(applied)?;
                let lag_bytes = replication.position.saturating_sub(applied);
                replication.connections.push(Connection {
                    node,
                    stored,
                    applied,
                    lag_bytes,
                    ..Connection::default()
                });
            } else if name.is_empty() {
                replication
                    .clones
                    .push((node, number(applied)?.try_into().unwrap_or(100)));
            }
        }
        Ok(replication)
    }

    fn checkpoint(&mut self) -> Result {
        let mut psql = self.instance.local_psql("hotspare")?;
        process::output(psql.args(["-c", "SET statement_timeout = '60s'", "-c", "CHECKPOINT"]))
            .map(drop)
    }

    fn handover_obstacle(
        &mut self,
        cluster: &GroupClient,
        standby: &Peer,
    ) -> Result<Option<String>> {
        match archive::handover_obstacle(self, cluster, standby)? {
            None => consumers::handover_obstacle(self, cluster, standby),
            obstacle => Ok(obstacle),
        }
    }

    fn maintain(&mut self, cluster: &GroupClient) -> Result {
        let slots = array(cluster.peers.iter().map(|peer| slot(peer.id)));
        let retained_max = free_bytes(&self.instance.data.join("pg_wal"))? / FREE_SPACE_FACTOR;
        self.query(&format!(
            include_str!("postgresql/slots.sql"),
            slots = slots,
            retained_max = retained_max
        ))?;

        if self.holds("current_setting('wal_keep_size') = '0'")? {
            self.instance.configure(&[("wal_keep_size", Some("1GB"))])?;
            self.reload()?;
        }

        overrides::tidy(&self.instance)?;
        // A value from `ALTER SYSTEM` stays in effect until a reload, although it has been removed from the file.
        if let Some(stored) = overrides::stored(&self.instance, overrides::SLOTS)?
            && !self.holds(&format!(
                "current_setting('{}', true) = {}",
                overrides::SLOTS,
                literal(&stored)
            ))?
        {
            self.reload()?;
        }
        Ok(())
    }

    fn probe(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        self.link = Some(repair::probe(&mut self.instance, cluster, primary)?);
        Ok(())
    }

    fn follow(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        if self.instance.read(ORIGIN)? == STANDALONE {
            return Ok(());
        }
        let mut links = self.instance.routes(primary)?;
        links.sort_by_key(|link| Some(*link) != self.link);
        // A slot stays busy until the primary notices that its connection is dead.
        let source = self.instance.conninfo(cluster, primary, &links)?;
        let source = format!(
            "{source} application_name={} options='-c wal_sender_timeout=5s'",
            cluster.me
        );
        let slot = slot(cluster.id);
        if self.instance.configure(&[
            ("primary_conninfo", Some(&source)),
            ("primary_slot_name", Some(&slot)),
        ])? {
            self.instance.reload();
        }
        Ok(())
    }

    fn missing_for_consumers(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
    ) -> Result<Option<Reason>> {
        consumers::awaited_slot(self, cluster, primary)
    }

    fn can_rewind(&self) -> bool {
        true
    }

    fn rewind(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        self.session = None;
        repair::rewind(&self.instance, cluster, primary)
    }

    fn clone_from(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        progress: &mut dyn FnMut(u8),
    ) -> Result {
        self.session = None;
        repair::clone(&self.instance, cluster, primary, progress)
    }
}
