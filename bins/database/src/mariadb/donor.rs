//! Sends a physical backup of the primary to a standby that has asked for a clone.

use super::channel::{Kind, Sender};
use super::client::Client;
use super::instance::Instance;
use super::pipe;
use crate::channel::{HANDSHAKE_TIMEOUT, MESSAGE_MAX};
use crate::cluster::{GroupClient, Peer};
use crate::error;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_os::process::{one_line, text};
use std::io::Read;
use std::net::{IpAddr, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};

/// Without this file, `mariadb-upgrade` checks every table at the next start. MariaDB 11 has renamed it.
pub const UPGRADE_MARKERS: [&str; 2] = ["mariadb_upgrade_info", "mysql_upgrade_info"];

pub fn send(instance: &Instance, cluster: &GroupClient, standby: &Peer) -> Result {
    let port = instance.port()?;
    let connect = |link: IpAddr| {
        let socket =
            TcpStream::connect_timeout(&(link, port).into(), HANDSHAKE_TIMEOUT).map_err(error)?;
        Sender::open(socket, &cluster.key, &standby.key).map_err(error)
    };
    let (_, mut sender) = standby.reach_link(connect).context(
        Exit::Unavailable,
        format!("cannot connect to its port {port}"),
    )?;
    back_up(
        instance,
        &instance.credentials(cluster, standby)?,
        &mut sender,
    )
    .inspect_err(|failure| {
        let _ = sender.send(Kind::Error, failure.to_string().as_bytes()); // the connection may be what has failed
    })
}

fn back_up(instance: &Instance, credentials: &Path, sender: &mut Sender) -> Result {
    let mut send = |kind, body: &[u8]| {
        sender
            .send(kind, body)
            .context(Exit::IoErr, "cannot send the backup")
    };
    if let Some(problem) = instance.missing_backup_program() {
        fail!(No, "{problem} there");
    }

    let mut markers = UPGRADE_MARKERS
        .iter()
        .filter_map(|name| instance.owner.read(&instance.data.join(name)).ok());
    let marker = markers.find(|text| !text.is_empty()).unwrap_or_default();
    send(
        Kind::Start,
        format!("{} {marker}", size(instance)?).as_bytes(),
    )?;

    let mut backup = instance.program("mariadb-backup");
    // The system's option files can exclude tables from backups. The program asks the server for all that it needs,
    // and `--prepare` reads only the option file in the backup.
    backup.arg(format!("--defaults-file={}", credentials.display()));
    backup.args([
        "--backup",
        "--stream=xbstream",
        "--host=localhost",
        "--skip-ssl",
        "--open-files-limit=500000",
    ]);
    backup
        .arg(format!("--socket={}", instance.option("socket")))
        .arg("--target-dir")
        .arg(std::env::temp_dir());

    let mut admin = instance.connect()?;
    if !admin
        .query("SELECT @@rpl_semi_sync_master_enabled AS waits;")?
        .is_on("waits")
    {
        stream(backup, &mut send)?;
        return send(Kind::End, b"");
    }

    // In strict mode, commits wait for this clone, and the lock on commits would wait for them. None can complete, so
    // it is enough to block schema changes.
    if let Err(failure) =
        admin.query("SET lock_wait_timeout = 10; BACKUP STAGE START; BACKUP STAGE BLOCK_DDL;")
    {
        // Neither a schema change nor another backup can finish while commits wait. Only a restart ends that wait
        // without acknowledging them.
        let status = instance
            .connect()?
            .query("SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_master_%';")?;
        if status.number("Rpl_semi_sync_master_wait_sessions") > 0
            && status.text("Rpl_semi_sync_master_clients") == "0"
        {
            say_error!(
                "restarting {}, in which a schema change or a backup blocks the clone",
                instance.unit
            );
            instance.unit.restart()?;
        }
        return Err(failure.prefix("a schema change or a backup is in progress"));
    }

    let position = committed_position(&mut admin)?;
    backup.args(["--no-lock", "--binlog-info=OFF"]);
    stream(backup, &mut send)?;
    ensure!(
        committed_position(&mut admin)? == position,
        No,
        "a transaction was committed without a standby during the backup"
    );
    send(Kind::End, position.as_bytes())
}

fn committed_position(admin: &mut Client) -> Result<String> {
    let status = admin.query("SHOW STATUS LIKE 'Binlog_snapshot_%';")?;
    Ok(format!(
        "{} {}",
        status.text("Binlog_snapshot_file"),
        status.text("Binlog_snapshot_position")
    ))
}

/// Returns the size of the data directory without the binary logs.
fn size(instance: &Instance) -> Result<u64> {
    let mut du = instance.owner.command("du");
    du.args([
        "--summarize",
        "--block-size=1",
        "--exclude=*.[0-9][0-9][0-9][0-9][0-9][0-9]",
        "--exclude=ibtmp*",
    ]);
    // The exit status only says that a file has vanished meanwhile.
    let done = du.arg(&instance.data).capture()?;
    let size = text(&done.stdout)
        .split_whitespace()
        .next()
        .and_then(|size| size.parse().ok());
    size.ok_or_else(|| error(one_line(&text(&done.stderr))))
}

fn stream(mut backup: Command, send: &mut dyn FnMut(Kind, &[u8]) -> Result) -> Result {
    let mut child = pipe::spawn(backup.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let mut output = child.process.stdout.take().expect("piped");
    let mut buffer = vec![0; MESSAGE_MAX];
    loop {
        match output
            .read(&mut buffer)
            .context(Exit::IoErr, "cannot read the backup")?
        {
            0 => return child.finish(),
            length => send(Kind::Data, &buffer[..length])?,
        }
    }
}
