//! Replaces the data with a physical backup of the primary (U8).
//!
//! The standby asks for it by taking a named lock on the primary, whose adapter then connects and sends it.

use super::channel::{Kind, Receiver};
use super::client::Client;
use super::donor::UPGRADE_MARKERS;
use super::instance::{BINARY_LOG, Instance};
use super::{ORIGIN, Origin, pipe};
use crate::adapter::LOCAL_TIMEOUT;
use crate::cluster::{GroupClient, Peer};
use crate::data_directory::ensure_space;
use crate::{error, process};
use hotspare_os::prelude::*;
use std::io::Write;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Duration, Instant};

/// The name of the lock, and the alias by which the primary finds the progress in its process list.
pub const REQUEST: &str = "hotspare_clone";
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(30);
/// The prefixes of the files in which `mariadb-backup` describes a backup, since and before MariaDB 11.1.
const METADATA: [&str; 2] = ["mariadb_backup_", "xtrabackup_"];
/// Marks a clone that has replaced the data directory, and whose recovery has not finished.
const UNRECOVERED: &str = "hotspare.unrecovered";

pub fn clone(
    instance: &Instance,
    cluster: &GroupClient,
    primary: &Peer,
    route: SocketAddr,
    progress: &mut dyn FnMut(u8),
) -> Result {
    instance
        .missing_backup_program()
        .map_or(Ok(()), |problem| Err(error(problem)))?;

    let credentials = instance.credentials(cluster, primary)?;
    let mut session = instance.remote(&credentials, route, LOCAL_TIMEOUT)?;
    let fresh = instance.create_clone_directory()?;
    let receiver = request(instance, cluster, primary, &mut session)?;
    let socket = receiver
        .socket()
        .context(Exit::OsErr, "cannot duplicate a socket")?;

    let percent = AtomicU8::new(0);
    let coordinates = std::thread::scope(|scope| {
        let restored = scope.spawn(|| restore(instance, receiver, &fresh, &percent));
        while !restored.is_finished() {
            let percent = percent.load(Ordering::Relaxed);
            progress(percent);
            if let Err(failure) =
                session.query(&format!("SELECT {percent} AS {REQUEST}, SLEEP(0.5);"))
            {
                let _ = socket.shutdown(Shutdown::Both);
                return Err(failure);
            }
        }
        restored.join().expect("it does not panic")
    })?;

    // The GTID that the backup records omits transactions that were replayed from saved logs.
    let [file, offset, ..] = coordinates.split_whitespace().collect::<Vec<_>>()[..] else {
        fail!(No, "the backup has no log position");
    };
    let found = session.query(&format!(
        "SELECT CONCAT('=', BINLOG_GTID_POS('{file}', {offset})) AS gtid;"
    ))?;
    let gtids = found
        .text("gtid")
        .strip_prefix('=')
        .ok_or_else(|| failure!(No, "{file} has been purged"))?;

    // A server without a binary log continues from this file.
    let state: String = gtids
        .split_terminator(',')
        .map(|gtid| format!("{gtid}\n"))
        .collect();
    instance
        .owner
        .write(&fresh.join(format!("{BINARY_LOG}.state")), &state)?;
    adopt(instance, &fresh)
}

/// Asks for the backup, and waits for the primary's connection. Clients of the stopped server connect too.
fn request(
    instance: &Instance,
    cluster: &GroupClient,
    primary: &Peer,
    session: &mut Client,
) -> Result<Receiver> {
    let port = instance.port()?;
    let any = if cluster.links.iter().all(IpAddr::is_ipv4) {
        IpAddr::from(Ipv4Addr::UNSPECIFIED)
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let listener = TcpListener::bind((any, port))
        .and_then(|it| it.set_nonblocking(true).map(|()| it))
        .context(Exit::OsErr, format!("cannot listen on port {port}"))?;

    // After a power cut, the previous session still holds the lock.
    let stale = session.query(&format!(
        "SELECT CONCAT('KILL ', IS_USED_LOCK('{REQUEST}'), ';') AS stale;"
    ))?;
    session.query(&format!(
        "{} DO GET_LOCK('{REQUEST}', 10);",
        stale.text("stale")
    ))?;

    let (accepted, receivers) = std::sync::mpsc::channel();
    let began = Instant::now();
    while began.elapsed() < ACCEPT_TIMEOUT {
        if let Ok((socket, _)) = listener.accept() {
            let accepted = accepted.clone();
            let key = cluster.key.clone();
            let peer = primary.key;
            std::thread::spawn(move || {
                Receiver::open(socket, &key, &peer).map(|it| drop(accepted.send(it)))
            });
        }
        if let Ok(receiver) = receivers.recv_timeout(Duration::from_millis(10)) {
            return Ok(receiver);
        }
    }

    Err(failure!(
        No,
        "it did not connect to port {port} of this node; open that port, and upgrade hotspare-databases on {}",
        primary.name
    ))
}

/// Unpacks the backup and makes it consistent. Returns its log file and offset.
fn restore(
    instance: &Instance,
    mut receiver: Receiver,
    fresh: &Path,
    percent: &AtomicU8,
) -> Result<String> {
    let mut unpacker = pipe::spawn(
        instance
            .program("mbstream")
            .args(["-x", "-C"])
            .arg(fresh)
            .stdin(Stdio::piped()),
    )?;
    let mut input = unpacker.process.stdin.take().expect("piped");

    let mut total = 1;
    let mut received = 0;
    let unlocked = loop {
        match receiver.receive().map_err(error)? {
            (Kind::Start, body) => {
                let text = String::from_utf8_lossy(&body);
                let (size, marker) = text.split_once(' ').unwrap_or_default();
                total = size
                    .parse::<u64>()
                    .context(Exit::Protocol, "the size of the backup is invalid")?
                    .max(1);
                ensure_space(&[(fresh, total)])?;
                let name = UPGRADE_MARKERS[usize::from(marker.starts_with("10."))];
                if !marker.is_empty() {
                    instance.owner.write(&fresh.join(name), marker)?;
                }
            }
            (Kind::Data, body) => {
                if let Err(cause) = input.write_all(&body) {
                    return unpacker
                        .finish()
                        .and(Err(failure!(No, "cannot unpack the backup: {cause}")));
                }
                received += body.len() as u64;
                percent.store((received * 100 / total).min(99) as u8, Ordering::Relaxed);
            }
            (_, body) => break String::from_utf8_lossy_owned(body),
        }
    };
    drop(input);
    unpacker.finish()?;

    let mut recorded = String::new();
    for prefix in METADATA {
        recorded += &instance
            .owner
            .read(&fresh.join(format!("{prefix}binlog_info")))?;
    }
    let mut prepare = instance.program("mariadb-backup");
    prepare
        .args(["--prepare", "--open-files-limit=500000"])
        .arg(format!("--target-dir={}", fresh.display()));
    pipe::spawn(prepare.stdin(Stdio::null()))?.finish()?;
    if unlocked.is_empty() {
        return Ok(recorded);
    }

    instance.owner.write(&fresh.join(UNRECOVERED), "")?;
    Ok(unlocked)
}

/// Runs the server's crash recovery on a restored backup. `AppArmor` allows that only in the data directory.
fn recover(instance: &Instance, options: &[&str]) -> Result {
    let mut server = instance.server();
    server
        .args(
            ["--datadir", "--aria-log-dir-path"]
                .map(|name| format!("{name}={}", instance.data.display())),
        )
        .args(["--bootstrap", "--skip-log-bin", "--skip-log-error"])
        .args(options);
    pipe::spawn(server.stdin(Stdio::null()))?.finish()
}

/// Makes a restored backup this node's data directory.
fn adopt(instance: &Instance, fresh: &Path) -> Result {
    let owner = &instance.owner;
    for name in &owner.list(fresh)? {
        if METADATA.iter().any(|prefix| name.starts_with(prefix)) && fresh.join(name).is_file() {
            owner.remove(&fresh.join(name))?;
        }
    }
    // Certificates belong to the node. Debian's package scripts move a data directory away if it lacks their flag.
    for name in owner
        .list(&instance.data)?
        .iter()
        .filter(|name| name.ends_with(".pem") || name.ends_with(".flag"))
    {
        owner.access(&instance.data.join(name), |file| {
            std::fs::copy(file, fresh.join(name))
        })?;
    }

    owner.write(&fresh.join(ORIGIN), Origin::Standby.as_str())?;
    process::output(owner.command("sync").arg("--file-system").arg(fresh))?;
    let directory = instance.directory();
    let unrecovered = instance.data.join(UNRECOVERED);
    directory.change(|| {
        if unrecovered.exists() {
            // A failed clone must not displace the data that was kept before it.
            owner.remove(&instance.data.join(directory.required_entry))?;
        }
        directory.swap_in_clone()?;
        if !unrecovered.exists() {
            return Ok(());
        }

        // The commits that were waiting for a standby are in doubt. They arrive again through the replication.
        // The first run reports an error even if it has worked. The second one fails if a commit is still in doubt.
        recover(instance, &["--tc-heuristic-recover=ROLLBACK"])
            .or_else(|_| recover(instance, &[]))?;
        owner.remove(&unrecovered)?;
        owner.sync(&instance.data)
    })
}
