//! Locates a PostgreSQL instance from its unit, and accesses its files and programs.

use super::conf;
use crate::adapter::LOGIN_TIMEOUT;
use crate::cluster::{GroupClient, Peer, runtime_file};
use crate::data_directory::DataDirectory;
use crate::process::{self, Owner};
use crate::unit::Unit;
use hotspare_os::prelude::*;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::cell::Cell;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Makes the adapter's sessions independent of the user's defaults. Its own commits must never wait for a standby.
const SESSION_OPTIONS: &str = "-c synchronous_commit=local -c search_path=pg_catalog -c statement_timeout=0 \
    -c lock_timeout=0 -c idle_session_timeout=0 -c default_transaction_read_only=off -c client_min_messages=error \
    -c default_transaction_isolation=read\\ committed -c password_encryption=scram-sha-256";
const SUPERUSER_OPTIONS: &str = "-c log_statement=none -c log_min_duration_statement=-1";
const DEFAULT_PORT: u16 = 5432;
pub const AUTO_CONF: &str = "postgresql.auto.conf";
/// The adapter's directory within the data directory. Backup programs skip everything with this name.
pub const PRIVATE: &str = "pgsql_tmp";

pub struct Instance {
    pub unit: Unit,
    pub owner: Owner,
    pub data: PathBuf,
    /// The directory that contains postgresql.conf.
    pub config: PathBuf,
    /// The primary's port, while it differs from the one with which this server has started.
    pub primary_port: Option<u16>,
    /// Whether the other servers offer TLS. Until one has answered, they are taken to be configured like this one.
    peers_have_tls: Cell<Option<bool>>,
    programs: PathBuf,
}

impl Instance {
    /// Understands Debian's `postgresql@VERSION-NAME.service`, and any unit that sets `PGDATA`.
    pub fn locate(name: &str) -> Result<Self> {
        let unit = Unit(name.into());
        let debian = name
            .strip_circumfix("postgresql@", ".service")
            .and_then(|rest| rest.split_once('-'));
        let (config, programs) = match debian {
            Some((version, name)) => (
                format!("/etc/postgresql/{version}/{name}").into(),
                format!("/usr/lib/postgresql/{version}/bin").into(),
            ),
            None => from_environment(&unit)?,
        };

        let owner = Owner::named("postgres")?;
        let mut instance = Self {
            unit,
            owner,
            data: config.clone(),
            config,
            primary_port: None,
            peers_have_tls: Cell::new(None),
            programs,
        };
        if debian.is_some() {
            instance.data = instance.setting("data_directory")?.into();
        }
        Ok(instance)
    }

    pub fn directory(&self) -> DataDirectory<'_> {
        DataDirectory {
            path: &self.data,
            parent_owner: &self.owner,
            required_entry: "PG_VERSION",
        }
    }

    /// Returns whether the data directory has this entry.
    pub fn has(&self, name: &str) -> bool {
        self.data.join(name).exists()
    }

    /// Reads a file in the data directory; a missing one is empty.
    pub fn read(&self, name: &str) -> Result<String> {
        self.owner.read(&self.data.join(name))
    }

    pub fn write(&self, name: &str, text: &str) -> Result {
        self.owner.write(&self.data.join(name), text)
    }

    pub fn remove(&self, name: &str) -> Result {
        self.owner.remove(&self.data.join(name))
    }

    pub fn program(&self, name: &str) -> Command {
        self.owner.command(self.programs.join(name))
    }

    /// Reads a parameter from the configuration files. The server need not run.
    pub fn setting(&self, name: &str) -> Result<String> {
        process::output(
            self.program("postgres")
                .args(["-C", name, "-D"])
                .arg(&self.config),
        )
    }

    /// Returns the lines of postmaster.pid.
    fn lock_file(&self) -> Result<Vec<String>> {
        Ok(self
            .read("postmaster.pid")?
            .lines()
            .map(str::to_owned)
            .collect())
    }

    /// Prepares psql for the local server's socket.
    pub fn local_psql(&self, application: &str) -> Result<Command> {
        let lines = self.lock_file()?;
        let [_, _, _, port, directory, ..] = lines.as_slice() else {
            fail!(No, "the server is not running");
        };
        let mut psql = self.psql();
        psql.args([
            "-h", directory, "-p", port, "-U", "postgres", "-d", "postgres",
        ]);
        psql.env("PGAPPNAME", application).env(
            "PGOPTIONS",
            format!("{} {SUPERUSER_OPTIONS}", self.options()),
        );
        psql.env("PGCONNECT_TIMEOUT", LOGIN_TIMEOUT.as_secs().to_string());
        Ok(psql)
    }

    fn psql(&self) -> Command {
        let mut psql = self.program("psql");
        psql.args(["-XqAtw", "-v", "ON_ERROR_STOP=1"])
            .env("PGOPTIONS", self.options());
        psql
    }

    fn options(&self) -> String {
        let version = self
            .read("PG_VERSION")
            .ok()
            .and_then(|it| it.trim().parse::<u32>().ok());
        format!(
            "{SESSION_OPTIONS}{}",
            if version >= Some(17) {
                " -c transaction_timeout=0"
            } else {
                ""
            }
        )
    }

    /// Makes a running server reread its configuration, even if it accepts no connections yet.
    pub fn reload(&self) {
        if let Ok([pid, ..]) = self.lock_file().as_deref() {
            self.signal(pid, Signal::SIGHUP);
        }
    }

    /// Signals one of the server's processes.
    pub fn signal(&self, pid: &str, signal: Signal) {
        // The number can be stale, and the server's user can forge it.
        let is_server = |pid: &i32| {
            fs::read_to_string(format!("/proc/{pid}/cgroup"))
                .is_ok_and(|path| path.contains(&self.unit.0))
        };
        if let Some(pid) = pid.parse().ok().filter(is_server) {
            let _ = kill(Pid::from_raw(pid), signal);
        }
    }

    /// Returns the port of the running server, or else the configured one. An empty data directory may have neither.
    pub fn port(&self) -> Result<u16> {
        let running = self.lock_file()?.into_iter().nth(3);
        let port = running.or_else(|| self.setting("port").ok());
        Ok(port.and_then(|it| it.parse().ok()).unwrap_or(DEFAULT_PORT))
    }

    fn has_tls(&self) -> bool {
        let configured = || self.setting("ssl").is_ok_and(|it| it == "on");
        let has_tls = self.peers_have_tls.get().unwrap_or_else(configured);
        self.peers_have_tls.set(Some(has_tls));
        has_tls
    }

    pub fn routes(&self, peer: &Peer) -> Result<Vec<SocketAddr>> {
        let port = self.primary_port.map_or_else(|| self.port(), Ok)?;
        Ok(peer.routes(port, self.has_tls()))
    }

    /// Passes connection strings for `peer` to `attempt`, until one works. `ssl` can change while the servers run.
    pub fn reach<T>(
        &self,
        cluster: &GroupClient,
        peer: &Peer,
        attempt: impl Fn(String) -> Result<T>,
    ) -> Result<(SocketAddr, T)> {
        let port = self.primary_port.map_or_else(|| self.port(), Ok)?;
        let attempt = |route| attempt(self.conninfo(cluster, peer, &[route])?);
        let has_tls = self.has_tls();
        peer.reach(port, has_tls, attempt).or_else(|failure| {
            let answer = peer.reach(port, !has_tls, attempt).map_err(|_| failure)?;
            self.peers_have_tls.set(Some(!has_tls));
            Ok(answer)
        })
    }

    /// Returns a connection string for `primary`, which fails if that server is not writable. It names a file with the
    /// password.
    pub fn conninfo(
        &self,
        cluster: &GroupClient,
        primary: &Peer,
        routes: &[SocketAddr],
    ) -> Result<String> {
        let passfile = runtime_file(&cluster.group, "pgpass");
        let line = |peer: &Peer| format!("*:*:*:{}:{}\n", peer.account, peer.password);
        let passwords: String = cluster.peers.iter().map(line).collect();
        self.owner.write_secret(&passfile, &passwords)?;

        let hosts = Vec::from_iter(routes.iter().map(|it| it.ip().to_string())).join(",");
        let port = routes.first().map_or(DEFAULT_PORT, SocketAddr::port);
        // The password binds the TLS session, so the certificate need not be verified.
        let tls = match routes == [primary.tunnel] {
            true => "sslmode=disable",
            false if primary.has_tunnel() => "sslmode=require channel_binding=require",
            false => "sslmode=prefer",
        };
        Ok(format!(
            "host={hosts} port={port} {tls} dbname=postgres user={} passfile={} target_session_attrs=primary \
             connect_timeout=2 keepalives_idle=2 keepalives_interval=1 keepalives_count=3 tcp_user_timeout=5000",
            primary.account,
            passfile.display()
        ))
    }

    /// Runs SQL in a new session with the connection string `target`.
    pub fn run_sql(&self, target: &str, sql: &str) -> Result<String> {
        process::output(self.psql().args([target, "-c", sql]))
    }

    /// Runs SQL on the primary in a new session.
    pub fn ask(&self, cluster: &GroupClient, primary: &Peer, sql: &str) -> Result<String> {
        let ask = |target: String| self.run_sql(&target, sql);
        Ok(self.reach(cluster, primary, ask)?.1)
    }

    /// Runs SQL on a standby in a new session.
    pub fn ask_standby(&self, cluster: &GroupClient, standby: &Peer, sql: &str) -> Result<String> {
        let ask = |target| self.run_sql(&format!("{target} target_session_attrs=standby"), sql);
        Ok(self.reach(cluster, standby, ask)?.1)
    }

    /// Keeps the adapter's other threads and processes from editing the configuration.
    pub fn lock(&self) -> Result<fs::File> {
        process::lock(&self.data)
    }

    pub fn read_private(&self, name: &str) -> Result<String> {
        self.read(&format!("{PRIVATE}/{name}"))
    }

    pub fn write_private(&self, name: &str, text: &str) -> Result {
        let directory = self.data.join(PRIVATE);
        if !directory.exists() {
            self.owner.create_directory_for(&self.owner, &directory)?;
        }
        self.edit(&directory.join(name), |_| text.into()).map(drop)
    }

    /// Returns the WAL directory if it is outside the data directory.
    pub fn wal_directory(&self) -> Option<PathBuf> {
        let link = self.data.join("pg_wal");
        let target = fs::read_link(&link).ok()?;
        Some(link.canonicalize().unwrap_or(target))
    }

    /// Returns the WAL directory or a tablespace, which a clone replaces together with the data directory.
    pub fn external<'a>(&'a self, path: &'a Path) -> DataDirectory<'a> {
        DataDirectory {
            path,
            parent_owner: &self.owner,
            required_entry: ".",
        }
    }

    /// Changes postgresql.auto.conf, and returns whether it differed.
    pub fn configure(&self, settings: &[(&str, Option<&str>)]) -> Result<bool> {
        if !self.has("PG_VERSION") {
            return Ok(false);
        }
        let _lock = self.lock()?;
        self.edit(&self.data.join(AUTO_CONF), |text| {
            conf::with_settings(text, settings)
        })
    }

    /// Admits the other candidates in pg_hba.conf, and returns whether it changed. A read-only file, as on NixOS, must
    /// have the rules already.
    pub fn allow_replication(&self, cluster: &GroupClient, path: &Path) -> Result<bool> {
        let _lock = self.lock()?;
        let links = cluster
            .peers
            .iter()
            .flat_map(|peer| &peer.links)
            .chain(&cluster.links)
            .copied();
        match self.edit(path, |text| conf::with_replication_rules(text, links)) {
            Err(_) if self.owner.read(path)?.contains("+hotspare") => Ok(false),
            edited => edited,
        }
    }

    pub fn edit(&self, path: &Path, change: impl FnOnce(&str) -> String) -> Result<bool> {
        let before = self.owner.read(path)?;
        let after = change(&before);
        if after != before {
            self.owner.write(path, &after)?;
        }
        Ok(after != before)
    }
}

/// Returns the data directory and the directory of the programs, from a unit's `Environment=`.
fn from_environment(unit: &Unit) -> Result<(PathBuf, PathBuf)> {
    let properties = unit.read()?;
    let environment = properties.list(&["Environment"]);
    let variable = |name: &str| environment.iter().find_map(|pair| pair.strip_prefix(name));
    let data = variable("PGDATA=").ok_or_else(|| {
        failure!(
            No,
            "cannot find the data directory of {unit}: the unit does not set PGDATA",
            help = "On Debian, name the instance, such \
             as postgresql@17-main.service."
        )
    })?;

    let start = properties.commands(&["ExecStart"]);
    let server = start
        .iter()
        .find_map(|command| Path::new(&command.path).parent());
    let mut directories = server.into_iter().chain(
        variable("PATH=")
            .unwrap_or_default()
            .split(':')
            .map(Path::new),
    );
    let programs = directories.find(|directory| directory.join("pg_rewind").exists());
    let programs = programs
        .ok_or_else(|| failure!(No, "cannot find pg_rewind next to the server of {unit}"))?;
    Ok((data.into(), programs.into()))
}
