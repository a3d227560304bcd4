//! The adapter for MariaDB, with semi-synchronous replication between two candidates.
//!
//! While commits wait, every statement that writes or locks the binary log waits too. The adapter therefore keeps its
//! own statements out of that log, except for the stamps that a standby must confirm, which have their own session.

mod binlog;
mod channel;
mod client;
mod clone;
mod donor;
mod follow;
mod gtid;
mod inspect;
mod instance;
mod lost_ack;
mod options;
mod origin;
mod pipe;
mod quiesce;
mod saved;
mod stamps;
mod standby_state;
mod variables;

use crate::adapter::{
    Adapter, LOCAL_TIMEOUT, Observation, Replication, Role, Settings, Stamp, Wait, finding,
    last_resort,
};
use crate::cluster::{GroupClient, Peer};
use crate::data_directory::is_full;
use crate::settings;
use crate::watcher::Watcher;
use client::{CREATE_STAMP_TABLE, Client, SELECT_STAMP, Values};
use gtid::Position;
use hotspare_core::eligibility::Reason;
use hotspare_daemon::say_error;
use hotspare_ipc::replica::Inspection;
use hotspare_os::prelude::*;
use instance::{Instance, password};
use origin::{ORIGIN, Origin};
pub use quiesce::quiesce;
use stamps::Stamps;
use std::path::PathBuf;
use std::time::Instant;

/// The settings that name certificates or keys.
pub const TLS_FILES: &str = "ssl_*_file ssl_ca* ssl_crl* ssl_cert ssl_key";
const INCOMPLETE: &str = "it was written to or has replicated with a filter, and needs a clone";
/// What the peer's account needs on `localhost` to take a backup, and to acknowledge commits on a full server.
const LOCAL_PRIVILEGES: &str = "RELOAD, PROCESS, LOCK TABLES, BINLOG MONITOR, SLAVE MONITOR, REPLICATION SLAVE, CONNECTION ADMIN";
const ER_GTID_STRICT_OUT_OF_ORDER: u64 = 1950;

/// The state that exists only while this process manages the primary.
struct Serving {
    wait: Wait,
    standby: Option<Watcher<Values>>,
    stamps: Stamps,
}

pub struct Mariadb {
    instance: Instance,
    /// The generation that this process has stamped. A stamp of another one can then only come from a dump.
    stamped: Option<String>,
    client: Option<Client>,
    /// Counts the local sessions. A session never outlives its server.
    sessions: u64,
    /// The server's number for the current session.
    connection_id: u64,
    /// The local session in which a clone was last sent, and the standby's session that asked for it.
    donated: (u64, u64),
    serving: Option<Serving>,
    /// The session in which the peer's account was last set up.
    admitted: Option<u64>,
    /// The last session in which the binary log had no filter. Only a restart can add one.
    unfiltered: Option<u64>,
    /// When the replication threads were last started, or could not be.
    connected_at: Option<Instant>,
}

/// Returns the last transactions that the server has applied, as a primary or as a standby.
fn applied(state: &Values) -> Position {
    Position::parse(state.text("applied"))
}

/// Returns whether the relay log has complete transactions that are not applied.
fn has_relay_backlog(state: &Values) -> bool {
    !applied(state).covers(&Position::parse(state.text("Gtid_IO_Pos")))
}

impl Mariadb {
    pub fn open(unit: &str) -> Result<Self> {
        Ok(Self {
            instance: Instance::locate(unit)?,
            stamped: None,
            client: None,
            sessions: 0,
            connection_id: 0,
            donated: (0, 0),
            serving: None,
            admitted: None,
            unfiltered: None,
            connected_at: None,
        })
    }

    /// Runs SQL in the local server without replicating it. An error ends the session.
    fn query(&mut self, sql: &str) -> Result<Values> {
        let client = match &mut self.client {
            Some(client) => client,
            None => {
                if self.sessions > 0 {
                    self.instance.refresh()?;
                }
                self.sessions += 1;
                let mut client = self.instance.connect()?;
                self.connection_id = client.query("SELECT CONNECTION_ID() AS id;")?.number("id");
                self.client.insert(client)
            }
        };
        // A backup can hold a lock for any time.
        let waits_for_lock = || {
            let sql = format!(
                "SELECT state LIKE 'Waiting for%lock' AS waits FROM information_schema.processlist WHERE id = {};",
                self.connection_id
            );
            self.instance
                .connect()
                .and_then(|mut other| other.query(&sql))
                .is_ok_and(|found| found.is_on("waits"))
        };
        client
            .query_patiently(sql, waits_for_lock)
            .inspect_err(|_| (self.client, self.serving) = (None, None))
    }

    /// `logged` is read first, so that a transaction in it is never newer than what has been received.
    fn state(&mut self) -> Result<Values> {
        self.query(
            "SELECT @@gtid_binlog_pos AS logged, @@gtid_binlog_state AS by_server, @@server_id AS id; SHOW SLAVE STATUS; \
             SELECT CONCAT(@@gtid_slave_pos, ',', @@gtid_binlog_pos) AS applied, @@gtid_slave_pos AS replicated, \
             @@read_only AS read_only, @@max_allowed_packet AS packet, @@slave_parallel_threads AS workers, \
             @@rpl_semi_sync_master_enabled AS waits;",
        )
    }

    fn origin(&self) -> Result<Origin> {
        let text = self.instance.read(ORIGIN)?;
        let known = [Origin::Standby, Origin::Primary, Origin::Incomplete];
        Ok(known
            .into_iter()
            .find(|it| it.as_str() == text)
            .unwrap_or(Origin::Standalone))
    }

    fn set_origin(&self, origin: Origin) -> Result {
        self.instance.write(ORIGIN, origin.as_str())
    }

    /// Stops a standby whose data differs from receiving the log for good, and returns the resulting origin.
    fn stop_if_diverged(&mut self, state: &Values) -> Result<Origin> {
        let mut origin = self.origin()?;
        if origin == Origin::Standby
            && let Some(cause) = self.divergence(state)?
        {
            say_error!("{cause}, so this standby needs a clone");
            saved::save_relay_logs(&self.instance)?;
            origin = Origin::Incomplete;
            self.set_origin(origin)?;
        }
        if origin == Origin::Incomplete && !matches!(state.text("Slave_IO_Running"), "" | "No") {
            self.query("STOP SLAVE IO_THREAD;")?;
        }
        Ok(origin)
    }

    /// Returns why a standby's data differs. An administrator can remove the evidence without repairing the data.
    fn divergence(&mut self, state: &Values) -> Result<Option<String>> {
        if (state.is_on("Slave_IO_Running")
            && (follow::has_own_write(state) || follow::has_foreign_write(state)))
            || state.number("Last_SQL_Errno") == ER_GTID_STRICT_OUT_OF_ORDER
            || self.may_skip_backlog(state)?
        {
            return Ok(Some("a local session has written to it".into()));
        }

        let mut filter = options::dropping_filter(&self.query(&options::select_filters())?);
        if filter.is_none() && self.unfiltered != Some(self.sessions) && !state.is_on("waits") {
            filter = options::log_filter(&self.query("SHOW MASTER STATUS;")?);
            self.unfiltered = filter.is_none().then_some(self.sessions);
        }
        Ok(filter.map(|filter| format!("{filter} leaves writes out of the replication")))
    }

    /// A local write takes the next GTID, so the received transaction with that number would count as applied.
    fn may_skip_backlog(&self, state: &Values) -> Result<bool> {
        let is_behind = !Position::parse(state.text("replicated"))
            .covers(&Position::parse(state.text("Gtid_IO_Pos")));
        Ok(follow::has_own_write(state) && (is_behind || !saved::list(&self.instance)?.is_empty()))
    }

    /// Marks a crashed primary for a clone if it was written to since its recovery, and returns whether it was.
    fn mark_if_displaced(&self, state: &Values) -> Result<bool> {
        if self.origin()? != Origin::Primary
            || !saved::has_displaced_commit(&self.instance, &applied(state))?
        {
            return Ok(false);
        }
        say_error!(
            "a local session has written to it since its crash, so this server needs a clone"
        );
        self.set_origin(Origin::Incomplete).map(|()| true)
    }

    fn serving(&mut self) -> Result<&mut Serving> {
        self.serving
            .as_mut()
            .context(Exit::No, "the connection to MariaDB was lost")
    }

    fn check_pending_stamp(&mut self) -> Result {
        let waits = self.query(stamps::SELECT_WAITS)?;
        self.serving.as_mut().map_or(Ok(()), |serving| {
            serving.stamps.check_progress(&self.instance, &waits)
        })
    }

    fn request_wait(&mut self, wait: &Wait) -> Result {
        self.query(&format!(
            "SET GLOBAL rpl_semi_sync_master_enabled = {};",
            u8::from(*wait != Wait::None)
        ))
        .map(drop)
    }

    /// Creates an account with the peer's name and password, unless it exists.
    fn grant(&mut self, peer: &Peer, host: &str, privileges: &str) -> Result {
        let found = self.query(&format!(
            "SET @hash = CONCAT('*', UPPER(SHA1(UNHEX(SHA1('{}'))))); SELECT @hash AS hash; \
             SELECT authentication_string AS current, process_priv AS processes, \
             repl_slave_priv AS replicates FROM mysql.user WHERE user = '{}' AND host = '{host}';",
            password(peer),
            peer.account
        ))?;
        let hash = found.text("hash");
        if found.text("current") == hash
            && found.text("processes") == "Y"
            && found.text("replicates") == "Y"
        {
            return Ok(());
        }
        let account = format!("'{}'@'{host}'", peer.account);
        self.query(&format!(
            "GRANT {privileges} ON *.* TO {account} IDENTIFIED BY PASSWORD '{hash}'; \
             ALTER USER {account} PASSWORD EXPIRE NEVER;"
        ))
        .map(drop)
    }

    /// Applies the received transactions that the SQL thread will not. Returns false if it still has work to do.
    fn apply_received(&mut self) -> Result<bool> {
        let Some(_lock) = saved::try_lock(&self.instance)? else {
            return Ok(false);
        };
        let state = self.state()?;
        let origin = self.origin()?;
        let follows = origin == Origin::Standby;
        if origin == Origin::Incomplete
            || (follows && self.may_skip_backlog(&state)?)
            || self.mark_if_displaced(&state)?
        {
            fail!(
                No,
                "cannot use the data of {}: {INCOMPLETE}",
                self.instance.unit
            );
        }

        if follows && has_relay_backlog(&state) {
            if state.is_on("Slave_SQL_Running") {
                if state.number("SQL_Delay") > 0 {
                    self.query("STOP SLAVE SQL_THREAD;")?; // the next call replays the backlog
                }
                return Ok(false);
            }
            saved::save_relay_logs(&self.instance)?;
        }

        if !saved::list(&self.instance)?.is_empty() {
            self.query("SET GLOBAL max_allowed_packet = 1073741824;")?;
            let replayed = saved::replay(&self.instance, applied(&state));
            self.query(&format!(
                "SET GLOBAL max_allowed_packet = {};",
                state.number("packet")
            ))?;
            replayed.and_then(|()| saved::discard(&self.instance))?;
        }
        Ok(true)
    }
}

impl Adapter for Mariadb {
    fn prepare_start(&mut self, _: bool) -> Result {
        let instance = &self.instance;
        instance.directory().ensure_whole()?;
        if !instance.has(ORIGIN) {
            // Nothing shows whether an existing replica has its primary's rows, so it is cloned too.
            if !instance.has("master.info") {
                instance.import_binary_log()?;
            }
            self.set_origin(Origin::Standalone)?;
        }
        let origin = self.origin()?;
        if origin == Origin::Standby {
            saved::save_relay_logs(instance)?;
        }
        instance.configure(origin == Origin::Primary && saved::save_binary_log(instance)?)
    }

    fn is_managed(&self) -> Result<bool> {
        self.instance.directory().ensure_whole()?;
        let has_options = Instance::option_file().is_ok_and(|path| path.exists());
        Ok(has_options
            || self.instance.has(ORIGIN)
            || !self.instance.logs(instance::BINARY_LOG)?.is_empty())
    }

    fn release(&mut self) -> Result {
        // A server that was killed needs its logs for recovery, so they are saved and applied before they are removed.
        if self.origin()? != Origin::Standalone {
            self.prepare_start(false)?;
        }
        if !saved::list(&self.instance)?.is_empty() {
            self.instance.unit.start()?;
            self.apply_received()?;
            self.instance.unit.stop()?;
        }

        let path = Instance::option_file()?;
        let instance = &self.instance;
        crate::process::Owner::of_parent(&path)?.remove(&path)?;
        for name in [
            ORIGIN,
            "master.info",
            "relay-log.info",
            "hotspare-bin.index",
            "hotspare-bin.state",
        ] {
            instance.remove(name)?;
        }

        // The user's backups need the binary log.
        for log in instance.logs(instance::BINARY_LOG)? {
            let kept = instance
                .data
                .join("released-bin")
                .with_extension(log.extension().unwrap_or_default());
            instance
                .owner
                .access(&log, |log| std::fs::rename(log, kept))?;
        }
        say_error!(
            "keeping the binary log as {}/released-bin.*",
            instance.data.display()
        );
        Ok(())
    }

    fn inspect(&mut self) -> Result<Inspection> {
        inspect::inspect(self)
    }

    fn bind_setting(&self) -> Result<(&'static str, String)> {
        Ok((
            "bind-address",
            Some(self.instance.option("bind-address"))
                .filter(|it| !it.is_empty())
                .unwrap_or("*")
                .into(),
        ))
    }

    fn is_dual_stack(&self) -> bool {
        true
    }

    fn port(&self) -> Result<u16> {
        self.instance.port()
    }

    fn log_in(&mut self) -> Result<u16> {
        self.client = None;
        let found = self.query("SELECT @@port AS port;")?;
        found
            .text("port")
            .parse()
            .context(Exit::Protocol, "MariaDB returned an invalid port")
    }

    fn log_out(&mut self) {
        self.client = None;
    }

    fn directories(&self) -> Result<Vec<PathBuf>> {
        Ok(vec![self.instance.data.clone()])
    }

    fn audit(&mut self, _: &GroupClient, role: Role) -> Result<Vec<Reason>> {
        let state = self.query(
            "SHOW GLOBAL STATUS LIKE 'Threads_connected'; SELECT @@max_connections AS connections, \
             @@sync_binlog = 1 AND @@innodb_flush_log_at_trx_commit IN (1, 3) AS durable, \
             @@GLOBAL.binlog_format AS format;",
        )?;

        let mut found = Vec::new();
        // A promotion needs several sessions, and only one connection is reserved.
        if state.number("Threads_connected") >= state.number("connections") {
            found.push(last_resort(
                role,
                "all connections are in use (close some, or raise max_connections)",
            ));
        }
        if !state.is_on("durable") {
            found.push(finding(
                "commits are not durable (set sync_binlog and innodb_flush_log_at_trx_commit to 1)",
            ));
        }
        if state.text("format") != "ROW" {
            found.push(finding(
                "a standby can compute other values than its primary (set binlog_format to ROW)",
            ));
        }

        found.extend(follow::apply_obstacle(&self.state()?).map(finding));
        let running = self.query(options::SELECT_MISCONFIGURED)?;
        let names = running.text("misconfigured");
        if !names.is_empty() {
            found.push(finding(format!(
                "MariaDB runs with another {names} than zz-hotspare.cnf sets (restart it)"
            )));
        }
        Ok(found)
    }

    fn settings_of(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        own: &Settings,
    ) -> Result<Settings> {
        let instance = &self.instance;
        let (_, found) = instance.ask(cluster, primary, variables::SELECT, LOCAL_TIMEOUT)?;
        Ok(settings::common(own, &variables::settings(&found)))
    }

    fn observe(&mut self) -> Result<Observation> {
        // Even `IF NOT EXISTS` would wait for a backup's lock.
        let exists = "SELECT COUNT(*) AS found FROM information_schema.tables \
            WHERE table_schema = 'mysql' AND table_name = 'hotspare_stamp';";
        if self.client.is_none() && !self.query(exists)?.is_on("found") {
            self.query(CREATE_STAMP_TABLE)?;
        }

        let stamp = self.query(SELECT_STAMP)?.stamp();
        let state = self.state()?;
        let state = state.with_workers(|sql| self.query(sql))?;
        let origin = self.stop_if_diverged(&state)?;
        let follows = origin == Origin::Standby;
        // `STOP SLAVE; START SLAVE` would delete a backlog that a failed primary cannot send again.
        if follows
            && !state.is_on("Slave_IO_Running")
            && has_relay_backlog(&state)
            && let Some(_lock) = saved::try_lock(&self.instance)?
        {
            saved::save_relay_logs(&self.instance)?;
        }

        let damage = match (origin, state.number("Last_SQL_Errno")) {
            (Origin::Incomplete, _) => Some(INCOMPLETE.into()),
            (Origin::Standby, code @ 1..) => {
                Some(format!("it cannot apply its log (MariaDB error {code})"))
            }
            _ => None,
        };
        let streams = follows && state.is_on("Slave_IO_Running") && damage.is_none();
        Ok(Observation {
            instance: self.sessions.to_string(),
            writable: !state.is_on("read_only"),
            stamp,
            applied: applied(&state).count(),
            backlog: (follows && has_relay_backlog(&state))
                || !saved::list(&self.instance)?.is_empty(),
            applying: follows && has_relay_backlog(&state) && state.is_applying(),
            needs_restart: false,
            stream: streams.then(|| state.text("Master_Host").to_owned()),
            damage,
        })
    }

    /// Replays the saved logs, and ends the other sessions if one of them blocks the SQL thread.
    fn resume_apply(&mut self) -> Result {
        if self.apply_received()? {
            return Ok(());
        }
        let blockers = self.query(
            "SELECT GROUP_CONCAT('KILL ', id, ';' SEPARATOR ' ') AS kills FROM information_schema.processlist \
             WHERE user <> 'system user' AND id <> CONNECTION_ID() AND EXISTS (SELECT 1 FROM \
             information_schema.processlist WHERE user = 'system user' AND state LIKE 'Waiting for%lock');",
        )?;
        self.query(blockers.text("kills")).map(drop)
    }

    /// The old primary's lease has ended, so every acknowledged commit has been received.
    fn drain(&mut self) -> Result<bool> {
        if self.origin()? == Origin::Standby {
            self.request_wait(&Wait::None)?; // after a `SET GLOBAL`, the SQL thread would wait for ever
        }
        if !self.apply_received()? {
            return Ok(false);
        }
        quiesce::ensure_stop_is_covered(&self.instance.unit).map(|()| true)
    }

    /// Stopping the receiving thread takes a second if the old primary is dead, so [`Adapter::admit`] does it later.
    fn promote(&mut self, wait: &Wait) -> Result<bool> {
        self.query("STOP SLAVE SQL_THREAD;")?;
        self.set_origin(Origin::Primary)?;
        // The user's replicas and backups need the table before the first stamp. Nothing waits for a standby yet.
        if self.query(SELECT_STAMP)?.stamp().is_none() && self.state()?.is_on("read_only") {
            // `IF NOT EXISTS` is not logged for a table that exists.
            let create = CREATE_STAMP_TABLE.replace("TABLE IF NOT EXISTS", "OR REPLACE TABLE");
            self.query(&format!(
                "SET sql_log_bin = 1; {create} SET sql_log_bin = 0;"
            ))?;
        }

        self.query(&options::restore_wait_options())?;
        self.request_wait(wait)?;
        self.query("SET GLOBAL read_only = OFF;")?;
        self.serving = Some(Serving {
            wait: wait.clone(),
            standby: None,
            stamps: Stamps::open(&self.instance)?,
        });
        Ok(true)
    }

    fn admit(&mut self, cluster: &GroupClient) -> Result {
        self.query("STOP SLAVE; RESET SLAVE ALL;")?;
        self.maintain(cluster)?;
        let standby = cluster
            .peers
            .first()
            .map(|peer| standby_state::watch(&self.instance, cluster, peer));
        self.serving()?.standby = standby.transpose()?;
        Ok(())
    }

    fn set_wait(&mut self, wait: &Wait) -> Result {
        self.request_wait(wait)?;
        self.serving()?.wait = wait.clone();
        Ok(())
    }

    fn write_stamp(&mut self, Stamp { generation, number }: &Stamp) -> Result<u64> {
        // Without the column list, this would need a lock that a waiting `GRANT` holds.
        let write = |replicated| {
            format!(
                "REPLACE mysql.hotspare_stamp (replicated, generation, number) \
                 VALUES ({replicated}, '{generation}', {number});"
            )
        };
        if let Serving {
            wait: Wait::All(_),
            stamps,
            ..
        } = self.serving()?
        {
            stamps.send(&write(true));
        } else {
            // Only the first stamp of a generation deletes, because a waiting stamp holds the lock on the other row.
            let abandoned = self
                .query(SELECT_STAMP)?
                .stamp()
                .is_some_and(|stamp| stamp.generation != *generation);
            let is_loaded = self.stamped.as_ref() == Some(generation);
            let delete = if !abandoned {
                ""
            } else if is_loaded && self.serving()?.wait == Wait::None {
                self.query(&stamps::void_loaded(generation))?;
                ""
            } else {
                "DELETE FROM mysql.hotspare_stamp;"
            };
            self.query(&format!("BEGIN; {delete} {} COMMIT;", write(false)))?;
            self.stamped = Some(generation.clone());
        }
        Ok(applied(&self.state()?).count())
    }

    fn has_pending_stamp(&self) -> bool {
        self.serving
            .as_ref()
            .is_some_and(|serving| serving.stamps.is_pending())
    }

    /// A stamp would tell the standby that it has been removed from the in-sync set; see `find_link`.
    fn test_write(&mut self, _: &Stamp) -> Result {
        if self
            .serving
            .as_mut()
            .is_some_and(|it| it.stamps.poll().is_ok() && it.stamps.is_pending())
        {
            self.check_pending_stamp()?;
        }
        self.query(stamps::TEST_WRITE).map(drop)
    }

    fn replication(&mut self, cluster: &GroupClient) -> Result<Replication> {
        let state = self.query(&format!(
            "SELECT CONCAT(@@gtid_slave_pos, ',', @@gtid_binlog_pos) AS applied, @@server_id AS id, \
             @@read_only AS read_only, @@rpl_semi_sync_master_timeout > 1e11 AND @@rpl_semi_sync_master_wait_no_slave \
             AND @@rpl_semi_sync_master_wait_point = 'AFTER_SYNC' AS patient; {SELECT_STAMP} \
             SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_%'; SHOW GLOBAL STATUS LIKE 'Binlog_snapshot_%';"
        ))?;
        let Some(Serving {
            wait,
            standby,
            stamps,
        }) = &mut self.serving
        else {
            fail!(No, "the connection to MariaDB was lost");
        };

        let waits = state.is_on("Rpl_semi_sync_master_status");
        if waits != (*wait != Wait::None) || !state.is_on("patient") || state.is_on("read_only") {
            fail!(
                No,
                "another program has changed read_only or the semi-synchronous settings"
            );
        }

        stamps.poll()?;
        let needs_check = stamps.needs_check();
        let mut replication = Replication {
            position: applied(&state).count(),
            ..Replication::default()
        };
        let Some(standby) = standby else {
            return Ok(replication);
        };
        let node = standby.node.clone();
        let answer = standby.latest();

        if let Some(answer) = answer {
            let mut connection = standby_state::connection(&self.instance, &node, &state, &answer);
            // A stamp counts only when it is visible here too, which `find_link` relies on.
            if let Some(connection) = connection.as_mut().filter(|_| stamps.is_pending()) {
                connection.stamp = Some(0);
            }
            // A GTID is assigned before it is written. Dropping the standby for one that never will be would prevent
            // the failover.
            if let Some(connection) = &connection
                && is_full(&self.instance.data)?
            {
                replication.position = replication.position.min(connection.stored);
            }
            if needs_check
                && connection.is_some()
                && let Err(failure) = self.complete_replicated_commits(&cluster.peers[0], &answer)
            {
                say_error!("cannot complete the commits that {node} has applied: {failure}");
            }
            replication.connections.extend(connection);
        } else {
            let clone = self.query(&format!(
                "SELECT SUBSTRING_INDEX(SUBSTRING(info, 8), ' ', 1) AS percent FROM information_schema.processlist \
                 WHERE user LIKE 'hotspare%' AND info LIKE 'SELECT % AS {},%';",
                clone::REQUEST
            ))?;
            replication.clones.extend(
                clone
                    .text("percent")
                    .parse()
                    .ok()
                    .map(|percent| (node, percent)),
            );
        }

        if needs_check {
            self.check_pending_stamp()?;
        }
        Ok(replication)
    }

    fn serve_clone(&mut self, cluster: &GroupClient) -> Result {
        let Some(standby) = cluster.peers.first().cloned() else {
            return Ok(());
        };
        let id = self
            .query(&format!("SELECT IS_USED_LOCK('{}') AS id;", clone::REQUEST))?
            .number("id");
        if id == 0 || self.donated == (self.sessions, id) {
            return Ok(());
        }

        self.donated = (self.sessions, id);
        let holder = self.query(&format!(
            "SELECT user AS name FROM information_schema.processlist WHERE id = {id};"
        ))?;
        if holder.text("name") != standby.account {
            return Ok(());
        }

        self.grant(&standby, "localhost", LOCAL_PRIVILEGES)?;
        let instance = Instance::locate(&self.instance.unit.0)?;
        let cluster = cluster.clone();
        say_error!("sending a backup to {}", standby.name);
        std::thread::spawn(move || {
            if let Err(failure) = donor::send(&instance, &cluster, &standby) {
                say_error!("cannot send a backup to {}: {failure}", standby.name);
            }
        });
        Ok(())
    }

    /// Creates the peer's account. It can replicate, read the replication state, and read the data.
    fn maintain(&mut self, cluster: &GroupClient) -> Result {
        if self.serving.is_none() && self.admitted == Some(self.sessions) {
            return Ok(());
        }

        let mut accounts = Vec::new();
        for peer in &cluster.peers {
            self.grant(peer, "localhost", LOCAL_PRIVILEGES)?;
            accounts.push(format!("\"'{}'@'localhost'\"", peer.account));
            for link in peer.links.iter().chain(&cluster.links) {
                let privileges =
                    "REPLICATION SLAVE, SLAVE MONITOR, BINLOG MONITOR, PROCESS, SELECT";
                self.grant(peer, &link.to_string(), privileges)?;
                accounts.push(format!("\"'{}'@'{link}'\"", peer.account));
            }
        }

        let stale = self.query(&format!(
            "SELECT GROUP_CONCAT('DROP USER IF EXISTS ', name, ';' SEPARATOR ' ') AS drops FROM \
             (SELECT CONCAT(QUOTE(user), '@', QUOTE(host)) AS name FROM mysql.global_priv \
             WHERE user RLIKE '^hotspare_[0-9a-f]{{16}}$') AS own WHERE name NOT IN (''{});",
            accounts
                .iter()
                .map(|account| format!(", {account}"))
                .collect::<String>()
        ))?;
        self.query(stale.text("drops"))?;
        self.admitted = Some(self.sessions);
        Ok(())
    }

    fn probe(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        // The monitor names the filter.
        if self.origin()? == Origin::Incomplete {
            let check = self.instance.check_options()?;
            ensure!(!check.has_filter, No, "a clone would have the same filter");
        }
        self.find_link(cluster, primary).map(drop)
    }

    fn follow(&mut self, cluster: &GroupClient, primary: &Peer) -> Result {
        self.replicate_from(cluster, primary)
    }

    fn clone_from(
        &mut self,
        cluster: &GroupClient,
        primary: &Peer,
        progress: &mut dyn FnMut(u8),
    ) -> Result {
        self.client = None;
        let (link, _) = self.find_link(cluster, primary)?;
        let cloned = clone::clone(&self.instance, cluster, primary, link, progress);
        // A partial clone could fill the disk.
        cloned.and(self.instance.directory().clone_path().map(drop))
    }
}
