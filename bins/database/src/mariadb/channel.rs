//! The encrypted connection that carries a clone.
//!
//! The standby's server is stopped, so the standby listens on that server's port, which firewalls already admit the
//! primary to. Each record starts with a byte that gives its [`Kind`].

use crate::channel;
use hotspare_wire::{Key, PublicKey};
use std::io::{Error, Result};
use std::net::TcpStream;
use std::time::Duration;

const PURPOSE: &str = "clone of a database";
/// The subject of the handshake.
const FORMAT_VERSION: u64 = 1;
/// The backup blocks commits during its last stage, so it must not wait long for a standby that has failed.
const SEND_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The size of the data in bytes, a space, and the contents of the upgrade marker.
    Start = 1,
    /// The output of `mariadb-backup`.
    Data = 2,
    /// The backup is complete. If it was made without blocking commits, this has its log file and offset.
    End = 3,
    /// Why the backup has failed.
    Error = 4,
}

pub struct Sender(channel::Sender);
pub struct Receiver(channel::Receiver);

impl Sender {
    pub fn open(socket: TcpStream, key: &Key, standby: &PublicKey) -> Result<Self> {
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        let (sender, _) = channel::initiate(socket, key, standby, PURPOSE, FORMAT_VERSION)?;
        Ok(Self(sender))
    }

    pub fn send(&mut self, kind: Kind, body: &[u8]) -> Result<()> {
        self.0.send(&[&[kind as u8], body])
    }
}

impl Receiver {
    pub fn open(socket: TcpStream, key: &Key, primary: &PublicKey) -> Result<Self> {
        let admit = |version, peer| (version == FORMAT_VERSION && peer == *primary).then_some(());
        let ((), _, receiver) = channel::accept(socket, key, PURPOSE, admit)?;
        Ok(Self(receiver))
    }

    /// Returns a handle with which another thread can end the connection.
    pub fn socket(&self) -> Result<TcpStream> {
        self.0.0.try_clone()
    }

    /// Returns the next message. The primary's error becomes this function's.
    pub fn receive(&mut self) -> Result<(Kind, Vec<u8>)> {
        let plain = self.0.receive()?;
        let (code, body) = plain
            .split_first()
            .ok_or_else(|| Error::other("a record is empty"))?;
        let kind = [Kind::Start, Kind::Data, Kind::End]
            .into_iter()
            .find(|kind| *kind as u8 == *code);
        kind.map(|kind| (kind, body.to_vec()))
            .ok_or_else(|| Error::other(String::from_utf8_lossy(body)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::channel::MESSAGE_MAX;

    #[test]
    fn only_the_primary_is_accepted_and_a_cut_stream_is_an_error() {
        let [primary, standby, other] = [(); 3].map(|()| Key::generate());
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let send = |key| {
            let mut sender = Sender::open(
                TcpStream::connect(listener.local_addr()?)?,
                key,
                &standby.public(),
            )?;
            sender.send(Kind::Data, &[7; MESSAGE_MAX])?;
            sender.send(Kind::Error, b"no disk")
        };
        let accept = || Receiver::open(listener.accept()?.0, &standby, &primary.public());
        std::thread::scope(|scope| {
            scope.spawn(|| assert!(send(&other).is_err() && send(&primary).is_ok()));
            assert!(accept().is_err());
            let mut receiver = accept().unwrap();
            assert_eq!(
                receiver.receive().unwrap(),
                (Kind::Data, vec![7; MESSAGE_MAX])
            );
            assert_eq!(receiver.receive().unwrap_err().to_string(), "no disk");
            assert_eq!(
                receiver.receive().unwrap_err().to_string(),
                "the connection was lost"
            );
        });
    }
}
