//! Completes the commits whose acknowledgements were lost with the standby's connection.
//!
//! A standby that reconnects by GTID does not acknowledge what it already has, so all commits can wait for ever. MariaDB
//! does take a semi-synchronous request for a file position as an acknowledgement of everything before it. None of its
//! client programs can send one, so this module speaks the protocol.

use super::client::{REMOTE_TIMEOUT, Values};
use super::gtid::Position;
use super::instance::password;
use super::{Mariadb, applied, stamps};
use crate::cluster::Peer;
use crate::error;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use std::io::{self, Read, Write};
use std::os::unix::net::UnixStream;

/// `CLIENT_MYSQL | CLIENT_PROTOCOL_41 | CLIENT_SECURE_CONNECTION`
const CAPABILITIES: u32 = 0x8201;
const COM_QUERY: u8 = 0x03;
const COM_BINLOG_DUMP: u8 = 0x12;
/// The flag `BINLOG_DUMP_NON_BLOCK`, and the server ID 0, which displaces no replica.
const DUMP_OPTIONS: [u8; 6] = [1, 0, 0, 0, 0, 0];
const ERR_PACKET: u8 = 0xff;
const REGISTER: &[u8] =
    b"SET @rpl_semi_sync_slave = 1, @master_binlog_checksum = @@binlog_checksum";

/// Returns whether a commit waits although the standby has applied the primary's whole log.
fn is_ack_lost(primary: &Values, standby: &Values) -> bool {
    let logged = Position::parse(primary.text("logged"));
    primary.number("Rpl_semi_sync_master_wait_sessions") > 0
        && logged.count() > 0
        && applied(standby).covers(&logged)
}

fn receive(mut socket: &UnixStream) -> Result<Vec<u8>> {
    let mut header = [0; 4];
    socket.read_exact(&mut header).map_err(error)?;
    let mut body = vec![0; u32::from_le_bytes(header) as usize & 0xff_ffff];
    socket.read_exact(&mut body).map_err(error)?;
    match body.as_slice() {
        [ERR_PACKET, _, _, message @ ..] => Err(error(String::from_utf8_lossy(message))),
        _ => Ok(body),
    }
}

fn request(mut socket: &UnixStream, sequence: u32, fields: &[&[u8]]) -> Result {
    let body = fields.concat();
    let header = sequence << 24 | body.len() as u32;
    socket.write_all(&header.to_le_bytes()).map_err(error)?;
    socket.write_all(&body).map_err(error)?;
    receive(socket).map(drop)
}

impl Mariadb {
    /// Acknowledges the log on behalf of a connected standby that has applied it. Later commits wait as usual.
    pub(super) fn complete_replicated_commits(&mut self, peer: &Peer, standby: &Values) -> Result {
        // The end is read first, so that `logged` covers it.
        let end = stamps::log_end(&self.instance)?;
        let primary = self.query(&format!(
            "{} SELECT @@gtid_binlog_pos AS logged;",
            stamps::SELECT_WAITS
        ))?;
        let Some((log, size)) = end.filter(|_| is_ack_lost(&primary, standby)) else {
            return Ok(());
        };

        say_error!("completing a commit that the standby has applied but not acknowledged");
        let offset = u32::try_from(size).map_err(error)?.to_le_bytes();
        let name = log.file_name().unwrap_or_default().as_encoded_bytes();
        let mut socket = self.connect_as(peer)?;
        request(&socket, 0, &[&[COM_QUERY], REGISTER])?;
        request(
            &socket,
            0,
            &[&[COM_BINLOG_DUMP], &offset, &DUMP_OPTIONS, name],
        )?;
        // The server counts a second standby until it closes the connection.
        io::copy(&mut socket, &mut io::sink())
            .map(drop)
            .map_err(error)
    }

    /// Logs in to the local server with `mysql_native_password`.
    fn connect_as(&mut self, peer: &Peer) -> Result<UnixStream> {
        let socket = UnixStream::connect(self.instance.option("socket")).map_err(error)?;
        socket
            .set_read_timeout(Some(REMOTE_TIMEOUT))
            .map_err(error)?;

        // The two parts of the seed are at fixed offsets after the server's version.
        let handshake = receive(&socket)?;
        let fields = handshake.iter().skip_while(|byte| **byte != 0);
        let seed = fields
            .clone()
            .skip(5)
            .take(8)
            .chain(fields.skip(32).take(12));
        let seed: String = seed.map(|byte| format!("{byte:02x}")).collect();
        let hashes = self.query(&format!(
            "SELECT hash, SHA1(UNHEX(CONCAT('{seed}', SHA1(UNHEX(hash))))) AS mask FROM (SELECT SHA1('{}') AS hash) AS own;",
            password(peer)
        ))?;
        let byte = |name, at: usize| {
            u8::from_str_radix(hashes.text(name).get(2 * at..2 * at + 2)?, 16).ok()
        };
        let token: Vec<u8> = (0..20)
            .filter_map(|at| Some(byte("hash", at)? ^ byte("mask", at)?))
            .collect();

        let user = peer.account.as_bytes();
        request(
            &socket,
            1,
            &[
                &CAPABILITIES.to_le_bytes(),
                &[0; 28],
                user,
                &[0, 20],
                &token,
            ],
        )?;
        Ok(socket)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_ended_only_if_the_standby_has_applied_the_whole_log() {
        let is_lost = |waiters: u8, logged: &str, applied: &str| {
            let primary =
                format!("Rpl_semi_sync_master_wait_sessions: {waiters}\nlogged: {logged}");
            is_ack_lost(
                &Values::parse(&primary),
                &Values::parse(&format!("applied: {applied}")),
            )
        };
        assert!(is_lost(1, "0-7-36,1-7-4", "0-7-36,1-7-4"));
        for applied in ["0-7-35,1-7-4", "0-7-40", ""] {
            assert!(!is_lost(1, "0-7-36,1-7-4", applied), "{applied}");
        }
        assert!(!is_lost(0, "0-7-36", "0-7-36"), "no statement waits");
        assert!(!is_lost(1, "", "0-7-36"), "the position is unknown");
    }
}
