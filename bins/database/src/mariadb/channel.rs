//! The encrypted connection that carries a clone.
//!
//! The standby's server is stopped, so the standby listens on that server's port, which firewalls already admit the
//! primary to. Each record starts with a byte that gives its [`Kind`].

use hotspare_wire::stream::{self, Decryptor, Encryptor, HEADER_BYTES};
use hotspare_wire::{HandshakeParameters, Key, PublicKey};
use std::io::{Error, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Takes the place of the volume in the handshake.
const FORMAT_VERSION: u64 = 1;
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The backup blocks commits during its last stage, so it must not wait long for a standby that has failed.
const SEND_TIMEOUT: Duration = Duration::from_secs(20);
/// A message of this size fits into one record.
pub const MESSAGE_MAX: usize = 60 << 10;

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

pub struct Sender(TcpStream, Encryptor);
pub struct Receiver(TcpStream, Decryptor);

fn parameters() -> HandshakeParameters {
    HandshakeParameters::new("clone of a database", &[], 0)
}

fn read_bytes(socket: &mut TcpStream, length: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes).map(|()| bytes)
}

fn read_record(socket: &mut TcpStream) -> Result<Vec<u8>> {
    let mut length = [0; 2];
    socket.read_exact(&mut length)?;
    read_bytes(socket, u16::from_be_bytes(length).into())
}

impl Sender {
    pub fn open(mut socket: TcpStream, key: &Key, standby: &PublicKey) -> Result<Self> {
        socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
        socket.set_write_timeout(Some(SEND_TIMEOUT))?;
        let (initiator, hello) =
            stream::initiate(key, &parameters(), standby, FORMAT_VERSION).map_err(Error::other)?;
        socket.write_all(&hello)?;
        let (encryptor, ..) = initiator
            .finish(&read_record(&mut socket)?)
            .map_err(Error::other)?;
        Ok(Self(socket, encryptor))
    }

    pub fn send(&mut self, kind: Kind, body: &[u8]) -> Result<()> {
        let mut record = Vec::new();
        self.1.encrypt_parts(&[&[kind as u8], body], &mut record);
        self.0.write_all(&record)
    }
}

impl Receiver {
    pub fn open(mut socket: TcpStream, key: &Key, primary: &PublicKey) -> Result<Self> {
        socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
        let mut header = [0; HEADER_BYTES];
        socket.read_exact(&mut header)?;
        let (_, length) = stream::parse_header(&parameters(), &header).map_err(Error::other)?;
        let hello = read_bytes(&mut socket, length)?;
        let (peer, reply, _, decryptor) =
            stream::respond(key, &parameters(), FORMAT_VERSION, &hello).map_err(Error::other)?;
        if peer != *primary {
            return Err(Error::other("the peer is not the primary"));
        }
        socket.write_all(&reply)?;
        // A backup can wait for a schema change for any time.
        socket.set_read_timeout(None)?;
        Ok(Self(socket, decryptor))
    }

    /// Returns a handle with which another thread can end the connection.
    pub fn socket(&self) -> Result<TcpStream> {
        self.0.try_clone()
    }

    /// Returns the next message. The primary's error becomes this function's.
    pub fn receive(&mut self) -> Result<(Kind, Vec<u8>)> {
        let record =
            read_record(&mut self.0).map_err(|_| Error::other("the connection was lost"))?;
        let mut plain = vec![0; record.len()];
        let length = self.1.decrypt(&record, &mut plain).map_err(Error::other)?;
        let (code, body) = plain[..length]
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
