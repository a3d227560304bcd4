//! Clones the primary by loading a consistent dump into a temporary server (U8).
//!
//! A physical backup would have to run on the primary's machine, and would need a network channel of its own.

use super::client::Client;
use super::instance::Instance;
use super::{ORIGIN, Origin, REMOTE_TIMEOUT, pipe};
use crate::process;
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::net::IpAddr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

/// The alias by which the primary finds the progress of a clone in its process list.
pub const PROGRESS: &str = "hotspare_clone";
const START_TIMEOUT: Duration = Duration::from_secs(120);
const DUMP_OPTIONS: &str = "--all-databases --single-transaction --master-data=1 --gtid --routines --events --hex-blob \
    --dump-history --max-allowed-packet=1G --ignore-table-data=mysql.gtid_slave_pos";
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
    let size = primary.query("SELECT SUM(data_length) AS size FROM information_schema.tables;")?.number("size");
    let fresh = instance.create_clone_directory()?;
    let (datadir, socket) = (format!("--datadir={}", fresh.display()), fresh.join("clone.sock"));
    let mut install = instance.program("mariadb-install-db");
    process::output(install.args([&datadir, "--skip-test-db", "--skip-name-resolve", "--skip-log-bin"]))?;
    let mut server = start(instance, &datadir, &socket)?;
    // The dump replaces the accounts, so this session is opened first.
    let mut local = Client::open(instance.client_at(&socket), START_TIMEOUT)?;
    local.query("")?;
    let mut dump = instance.remote("mariadb-dump", credentials, link);
    dump.args(DUMP_OPTIONS.split_whitespace());
    pipe::run(dump, instance.client_at(&socket), &mut |bytes| {
        // The size on disk is only an estimate of the dump's.
        let percent = (bytes * 100 / size.max(1)).min(99) as u8;
        progress(percent);
        if primary.query(&format!("SELECT {percent} AS {PROGRESS}, SLEEP(0.5);")).is_err() {
            std::thread::sleep(Duration::from_millis(500));
        }
    })?;
    local.0.send("SHUTDOWN;");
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
