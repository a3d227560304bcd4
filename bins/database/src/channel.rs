//! Opens a TCP connection that is encrypted with the node keys, and transfers its records.

use hotspare_wire::stream::{self, Decryptor, Encryptor, HEADER_BYTES};
use hotspare_wire::{HandshakeParameters, Key, PublicKey};
use std::io::{Error, Read, Result, Write};
use std::net::TcpStream;
use std::time::Duration;

pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A message of this size fits into one record.
pub const MESSAGE_MAX: usize = 60 << 10;

pub struct Sender(pub TcpStream, Encryptor);
pub struct Receiver(pub TcpStream, Decryptor);

fn read_bytes(socket: &mut TcpStream, length: usize) -> Result<Vec<u8>> {
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes).map(|()| bytes)
}

fn read_record(socket: &mut TcpStream) -> Result<Vec<u8>> {
    let mut length = [0; 2];
    socket.read_exact(&mut length)?;
    read_bytes(socket, u16::from_be_bytes(length).into())
}

/// Both ends must name the same `purpose`. The `subject` tells the peer what the connection is for.
pub fn initiate(
    mut socket: TcpStream,
    key: &Key,
    peer: &PublicKey,
    purpose: &str,
    subject: u64,
) -> Result<(Sender, Receiver)> {
    socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    let parameters = HandshakeParameters::new(purpose, &[], 0);
    let (initiator, hello) =
        stream::initiate(key, &parameters, peer, subject).map_err(Error::other)?;
    socket.write_all(&hello)?;
    let (encryptor, decryptor, _) = initiator
        .finish(&read_record(&mut socket)?)
        .map_err(Error::other)?;
    halves(socket, encryptor, decryptor)
}

/// Completes the handshake if `admit` accepts its subject and the peer's key.
pub fn accept<T>(
    mut socket: TcpStream,
    key: &Key,
    purpose: &str,
    admit: impl FnOnce(u64, PublicKey) -> Option<T>,
) -> Result<(T, Sender, Receiver)> {
    socket.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    let parameters = HandshakeParameters::new(purpose, &[], 0);
    let mut header = [0; HEADER_BYTES];
    socket.read_exact(&mut header)?;
    let (subject, length) = stream::parse_header(&parameters, &header).map_err(Error::other)?;
    let hello = read_bytes(&mut socket, length)?;
    let (peer, reply, encryptor, decryptor) =
        stream::respond(key, &parameters, subject, &hello).map_err(Error::other)?;
    let admitted = admit(subject, peer).ok_or_else(|| Error::other("the peer is not admitted"))?;
    socket.write_all(&reply)?;
    let (sender, receiver) = halves(socket, encryptor, decryptor)?;
    Ok((admitted, sender, receiver))
}

fn halves(socket: TcpStream, send: Encryptor, receive: Decryptor) -> Result<(Sender, Receiver)> {
    socket.set_read_timeout(None)?;
    Ok((Sender(socket.try_clone()?, send), Receiver(socket, receive)))
}

impl Sender {
    pub fn send(&mut self, parts: &[&[u8]]) -> Result<()> {
        let mut record = Vec::new();
        self.1.encrypt_parts(parts, &mut record);
        self.0.write_all(&record)
    }
}

impl Receiver {
    pub fn receive(&mut self) -> Result<Vec<u8>> {
        let record =
            read_record(&mut self.0).map_err(|_| Error::other("the connection was lost"))?;
        let mut plain = vec![0; record.len()];
        let length = self.1.decrypt(&record, &mut plain).map_err(Error::other)?;
        plain.truncate(length);
        Ok(plain)
    }
}
