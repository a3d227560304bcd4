//! Clones the primary by copying a consistent snapshot into a temporary server (U8).
//!
//! `mariadb-dump` provides the definitions and the system tables, and [`table`] copies and verifies the rows. A physical
//! backup would have to run on the primary's machine, and would need a network channel of its own.

use super::client::{Client, RowClient};
use super::gtid::Position;
use super::instance::Instance;
use super::{ORIGIN, Origin, REMOTE_TIMEOUT, pipe, table};
use crate::process;
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The alias by which the primary finds the progress of a clone in its process list.
pub const PROGRESS: &str = "hotspare_clone";
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a server may take to return the next row, or to store a batch of rows.
const ROW_TIMEOUT: Duration = Duration::from_secs(600);
const DUMP_OPTIONS: &str = "--single-transaction --hex-blob --max-allowed-packet=1G";
/// The system tables contain the accounts and routines. The dump omits the rows of `mysql.event`.
const SYSTEM_TABLES: &str = "--skip-triggers --ignore-table-data=mysql.gtid_slave_pos --databases mysql";
const DEFINITIONS: &str = "--skip-triggers --no-data --all-databases --ignore-database=mysql";
const TRIGGERS: &str = "--triggers --no-data --no-create-info --no-create-db --all-databases";
/// The temporary server has the user's options, such as the page size, but touches no file of the real one.
const SERVER_OPTIONS: &str = "--skip-networking --skip-log-bin --skip-slave-start --skip-read-only --skip-general-log \
    --skip-slow-query-log --event-scheduler=OFF --max-allowed-packet=1G --innodb-flush-log-at-trx-commit=0 \
    --pid-file=clone.pid --log-error=clone.err";

struct TemporaryServer(Child);

impl Drop for TemporaryServer {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

pub fn clone(instance: &Instance, credentials: &Path, link: IpAddr, progress: &mut dyn FnMut(u8)) -> Result<()> {
    let mut primary = Client::open(instance.remote("mariadb", credentials, link), REMOTE_TIMEOUT * 10)?;
    let size = primary
        .query("SELECT SUM(data_length) AS data, SUM(index_length) AS indexes FROM information_schema.tables;")?;
    let fresh = instance.create_clone_directory()?;
    let redo_log: u64 = instance.option("innodb-log-file-size").parse().unwrap_or_default();
    ensure_space(&fresh, size.number("data") + size.number("indexes") + redo_log)?;
    let (datadir, socket) = (format!("--datadir={}", fresh.display()), fresh.join("clone.sock"));
    let mut install = instance.program("mariadb-install-db");
    process::output(install.args([&datadir, "--skip-test-db", "--skip-name-resolve", "--skip-log-bin"]))?;
    let mut server = start(instance, &datadir, &socket)?;
    let remote = |program: &str| instance.remote(program, credentials, link);
    let bytes = AtomicU64::new(0);
    std::thread::scope(|scope| {
        let copied = scope.spawn(|| copy(instance, &remote, &socket, &bytes));
        while !copied.is_finished() {
            // The size on disk is only an estimate of what is transferred.
            let percent = (bytes.load(Ordering::Relaxed) * 100 / size.number("data").max(1)).min(99) as u8;
            progress(percent);
            if primary.query(&format!("SELECT {percent} AS {PROGRESS}, SLEEP(0.5);")).is_err() {
                std::thread::sleep(Duration::from_millis(500));
            }
        }
        copied.join().expect("it does not panic")
    })?;
    process::output(instance.client_at(&socket).args(["-e", "SHUTDOWN"]))?;
    if !server.0.wait().map_err(Exit::OsErr.context("cannot wait for mariadbd"))?.success() {
        return Err(error(format!("the temporary server failed; see {}/clone.err", fresh.display())));
    }
    // Debian's package scripts move a data directory away if it lacks their version flag.
    for entry in std::fs::read_dir(&instance.data).into_iter().flatten().flatten() {
        if entry.file_name().to_str().is_some_and(|name| name.starts_with("debian-") && name.ends_with(".flag")) {
            instance.owner.write(&fresh.join(entry.file_name()), "")?;
        }
    }
    instance.owner.write(&fresh.join(ORIGIN), Origin::Standby.as_str())?;
    process::output(instance.owner.command(Path::new("sync")).arg("--file-system").arg(&fresh))?;
    instance.directory().replace_with_clone()
}

fn ensure_space(directory: &Path, needed: u64) -> Result<()> {
    let shown = directory.display();
    let found = nix::sys::statvfs::statvfs(directory);
    let found = found.map_err(Exit::IoErr.context(format!("cannot read the free space of {shown}")))?;
    let free = u128::from(found.blocks_available()) * u128::from(found.fragment_size());
    if free < u128::from(needed) {
        return Err(error(format!(
            "{shown} needs about {} MiB, but only {} MiB are free; make room on that file system",
            needed.div_ceil(1 << 20),
            free >> 20
        )));
    }
    Ok(())
}

/// Fills the server at `socket`. It keeps its own accounts until it restarts, because nothing reloads the privileges.
fn copy(instance: &Instance, remote: &dyn Fn(&str) -> Command, socket: &Path, bytes: &AtomicU64) -> Result<()> {
    let dump = |name: &str, options: &str| {
        let path = socket.with_file_name(name);
        let mut command = remote("mariadb-dump");
        command.arg("--result-file").arg(&path).args(DUMP_OPTIONS.split(' ')).args(options.split(' '));
        process::output(&mut command).map(|_| path)
    };
    let load = |path: &Path| {
        let mut reader = instance.owner.command(Path::new("cat"));
        reader.arg(path);
        pipe::run(reader, instance.client_at(socket), &mut || std::thread::sleep(Duration::from_millis(10)))?;
        instance.owner.remove(path)
    };
    let mut source = RowClient::open(remote("mariadb"), ROW_TIMEOUT)?;
    let tables = table::list(&mut source)?;
    let position = begin_snapshot(&mut source)?;
    // A snapshot does not cover definitions, so they are all read before anything slow happens.
    let system_tables = dump("system.sql", SYSTEM_TABLES)?;
    let definitions = dump("definitions.sql", DEFINITIONS)?;
    let triggers = dump("triggers.sql", TRIGGERS)?;
    if table::list(&mut source)? != tables {
        return Err(error("a table was created, altered or dropped at the start of the clone"));
    }
    load(&system_tables)?;
    load(&definitions)?;
    let mut target = RowClient::open(instance.client_at(socket), ROW_TIMEOUT)?;
    for table in &tables {
        let copied = table.copy(&mut source, &mut target, bytes);
        copied.map_err(|failure| error(format!("table {}: {}", table.identifier(), failure.message)))?;
    }
    load(&triggers)?;
    target.execute(&format!("SET GLOBAL gtid_slave_pos = '{position}';"))
}

/// Starts a transaction, and returns the position of the data that it sees.
fn begin_snapshot(source: &mut RowClient) -> Result<Position> {
    source.execute("START TRANSACTION WITH CONSISTENT SNAPSHOT;")?;
    let unknown = || error("the primary did not report the log position of its snapshot");
    let status = source.rows("SHOW STATUS LIKE 'Binlog_snapshot_%';")?;
    let [[_, file], [_, offset]] = status.as_slice() else { return Err(unknown()) };
    match source.rows(&format!("SELECT BINLOG_GTID_POS('{file}', {offset});"))?.as_slice() {
        [[position]] if position != "NULL" => Ok(Position::parse(position)),
        _ => Err(unknown()),
    }
}

fn start(instance: &Instance, datadir: &str, socket: &Path) -> Result<TemporaryServer> {
    let mut command = instance.server();
    command.arg(datadir).arg("--socket").arg(socket).args(SERVER_OPTIONS.split_whitespace());
    let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let mut server = TemporaryServer(child.map_err(Exit::OsErr.context("cannot run mariadbd"))?);
    let began = Instant::now();
    while !socket.exists() || process::output(instance.client_at(socket).args(["-e", "DO 0"])).is_err() {
        if !matches!(server.0.try_wait(), Ok(None)) || began.elapsed() > START_TIMEOUT {
            let log = socket.with_extension("err");
            return Err(error(format!("the temporary server did not start; see {}", log.display())));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    Ok(server)
}
