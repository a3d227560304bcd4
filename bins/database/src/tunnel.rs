//! Encrypts the connections to the database of another candidate, for servers that have no TLS.
//!
//! ```text
//!  replica ──▶ 127.A.B.C:PORT ══ Noise ══▶ peer's LINK:PORT ──▶ its server, on that link address
//! ```
//! PORT is the cluster's. Each pair of a group and a peer has its own loopback address, so one socket serves both ends.

use crate::channel::{self, MESSAGE_MAX, Receiver, Sender};
use crate::cluster::{GroupClient, Peer, runtime_file};
use crate::error;
use hotspare_core::id::fnv1a;
use hotspare_os::{files, prelude::*};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, Read, Write};
use std::net::{IpAddr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

const PURPOSE: &str = "tunnel to a database";
/// The clients wait for two seconds, in which a second link must have its turn.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(800);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(1);
/// After this time without an acknowledgement, the replica tries another link.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// Returns the local address that leads to the database of `peer`.
pub fn entrance(group: &str, peer: &str, port: u16) -> SocketAddr {
    let [a, b, c, ..] = fnv1a(format!("{group}/{peer}").as_bytes()).to_le_bytes();
    ([127, a.max(1), b, c.min(254)], port).into()
}

/// Tells the tunnel where the group's server listens.
pub fn publish_port(group: &str, port: u16) -> Result {
    let path = runtime_file(group, "port");
    match files::value(&path) == Some(port) {
        true => Ok(()),
        false => files::write(path, port.to_string(), 0o600),
    }
}

/// Connects to the tunnel of `peer` on the best link.
pub fn connect(peer: &Peer) -> Result<TcpStream> {
    let port = peer.tunnel.port();
    let attempt = |link| TcpStream::connect_timeout(&(link, port).into(), CONNECT_TIMEOUT);
    let (_, socket) = peer
        .reach_link(|link| attempt(link).map_err(error))
        .context(
            Exit::Unavailable,
            format!("cannot connect to its TCP port {port}, which its firewall must admit"),
        )?;
    Ok(socket)
}

/// Serves the listening socket that systemd passes as the standard input.
pub fn run() -> Result {
    let socket = io::stdin().as_fd().try_clone_to_owned();
    let listener = TcpListener::from(socket.context(Exit::Usage, "there is no socket")?);
    let mut groups = Arc::new(Vec::new());
    loop {
        let (client, _) = listener.accept().context(Exit::OsErr, "cannot accept")?;
        if groups.first().is_none_or(GroupClient::is_outdated) {
            groups = Arc::new(GroupClient::load_all()?);
        }
        let groups = groups.clone();
        // The database's client reports a failure, and tries again.
        let _ = thread::Builder::new().spawn(move || serve(client, &groups));
    }
}

fn serve(client: TcpStream, groups: &[GroupClient]) -> io::Result<()> {
    let address = client.local_addr()?.ip().to_canonical();
    let subject = |group: &GroupClient| fnv1a(group.group.as_bytes());
    let key = &groups.first().ok_or(io::ErrorKind::NotFound)?.key;
    for group in groups {
        if let Some(peer) = group.peers.iter().find(|it| it.tunnel.ip() == address) {
            let socket = connect(peer).map_err(io::Error::other)?;
            SockRef::from(&socket).set_tcp_user_timeout(Some(SILENCE_MAX))?;
            let (mut sender, receiver) =
                channel::initiate(socket, key, &peer.key, PURPOSE, subject(group))?;
            sender.send(&[&[0]])?;
            return relay(client, sender, receiver);
        }
    }

    let admit = |wanted, key| {
        let group = groups.iter().find(|it| subject(it) == wanted)?;
        let port = files::value(runtime_file(&group.group, "port"));
        port.filter(|_| group.peers.iter().any(|it| it.key == key))
    };
    let (port, sender, receiver) = channel::accept(client, key, PURPOSE, admit)?;
    open_server(address, port, sender, receiver)
}

/// A handshake can be replayed, so the server is contacted only after the first record.
fn open_server(link: IpAddr, port: u16, sender: Sender, mut receiver: Receiver) -> io::Result<()> {
    receiver.0.set_read_timeout(Some(SILENCE_MAX))?;
    receiver.receive()?;
    receiver.0.set_read_timeout(None)?;
    relay(TcpStream::connect((link, port))?, sender, receiver)
}

/// Passes data in both directions, until the `plain` connection or the encrypted one ends.
fn relay(plain: TcpStream, mut sender: Sender, mut receiver: Receiver) -> io::Result<()> {
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_INTERVAL)
        .with_interval(KEEPALIVE_INTERVAL);
    SockRef::from(&sender.0).set_tcp_keepalive(&keepalive)?;
    sender.0.set_nodelay(true)?;
    plain.set_nodelay(true)?;

    let mut input = plain.try_clone()?;
    thread::Builder::new().spawn(move || {
        let mut data = vec![0; MESSAGE_MAX];
        while let Ok(length @ 1..) = input.read(&mut data)
            && sender.send(&[&data[..length]]).is_ok()
        {}
        sender.0.shutdown(Shutdown::Write)
    })?;
    while let Ok(data) = receiver.receive()
        && (&plain).write_all(&data).is_ok()
    {}
    plain.shutdown(Shutdown::Both)
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_wire::Key;

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (near, listener.accept().unwrap().0)
    }

    #[test]
    fn data_and_the_end_of_the_connection_pass_in_both_directions() {
        let [own, peer] = [(); 2].map(|()| Key::generate());
        let public = peer.public();
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = server.local_addr().unwrap();
        let ((mut client, entrance), (near, far)) = (pair(), pair());
        thread::spawn(move || {
            let (mut sender, receiver) = channel::initiate(near, &own, &public, PURPOSE, 7)?;
            sender.send(&[&[0]])?;
            relay(entrance, sender, receiver)
        });
        thread::spawn(move || {
            let admit = |subject, _| (subject == 7).then_some(address.port());
            let (port, sender, receiver) = channel::accept(far, &peer, PURPOSE, admit)?;
            open_server(address.ip(), port, sender, receiver)
        });

        let log = vec![9; 5 * MESSAGE_MAX];
        let sent = log.clone();
        thread::spawn(move || {
            let mut session = server.accept()?.0;
            session.read_exact(&mut [0; 4])?;
            session.write_all(&sent)
        });
        client.write_all(b"SYNC").unwrap();
        let mut received = Vec::new();
        client.read_to_end(&mut received).unwrap();
        assert!(received == log);
    }

    #[test]
    fn each_group_and_peer_has_its_own_entrance() {
        let all = [("a", "beta"), ("b", "beta"), ("a", "gamma")].map(|it| entrance(it.0, it.1, 1));
        assert!(all.iter().all(|it| it.ip().is_loopback()));
        assert_eq!(std::collections::BTreeSet::from(all).len(), all.len());
    }
}
