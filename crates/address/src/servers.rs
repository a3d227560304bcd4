//! Lists the servers of this network namespace, with their local clients.

use crate::queues::{ESTABLISHED, LISTEN};
use crate::sock_diag::{Entry, SockDiag};
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Endpoint {
    Tcp(SocketAddr),
    Unix(PathBuf),
}

/// A listening socket. Sockets are identified by their inodes.
#[derive(Debug)]
pub struct Server {
    pub inode: u32,
    pub endpoint: Endpoint,
    /// The sockets on this host that are connected to it, each with the address that it has connected to.
    pub clients: Vec<(u32, Endpoint)>,
}

pub fn list() -> io::Result<Vec<Server>> {
    let diag = SockDiag::open()?;
    let connected = diag.tcp(ESTABLISHED, false, |_| true)?;
    let local = BTreeSet::from_iter(connected.iter().map(Entry::local));
    let mut servers = Vec::new();
    for listener in diag.tcp(LISTEN, false, |_| true)? {
        let own = listener.local();
        let is_client = |it: &&Entry| {
            let remote = it.remote();
            remote.port() == own.port()
                && (own.ip().is_unspecified() || own.ip() == remote.ip())
                && local.contains(&remote)
        };
        let clients = connected.iter().filter(is_client);
        servers.push(Server {
            inode: listener.inode(),
            endpoint: Endpoint::Tcp(own),
            clients: Vec::from_iter(clients.map(|it| (it.inode(), Endpoint::Tcp(it.remote())))),
        });
    }

    let listeners = crate::queues::unix_listeners()?;
    let accepted = match listeners.is_empty() {
        true => Vec::new(),
        false => crate::queues::unix_clients()?,
    };
    for listener in listeners {
        let name = listener.name.strip_suffix(&[0]).unwrap_or(&listener.name);
        let endpoint = Endpoint::Unix(OsString::from_vec(name.into()).into());
        let own = accepted.iter().filter(|it| it.name == listener.name);
        servers.push(Server {
            inode: listener.inode,
            clients: own.map(|it| (it.peer, endpoint.clone())).collect(),
            endpoint,
        });
    }
    Ok(servers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::{AsFd, AsRawFd};
    use std::os::unix::fs::MetadataExt;
    use std::os::unix::net::{UnixListener, UnixStream};

    fn inode(socket: &impl AsFd) -> u32 {
        let link = format!("/proc/self/fd/{}", socket.as_fd().as_raw_fd());
        std::fs::metadata(link).unwrap().ino().try_into().unwrap()
    }

    fn clients_of(server: &impl AsFd) -> Vec<(u32, Endpoint)> {
        let mut all = list().unwrap().into_iter();
        all.find(|it| it.inode == inode(server)).unwrap().clients
    }

    #[test]
    fn a_server_has_its_own_clients() {
        let [server, idle] = [(); 2].map(|()| TcpListener::bind("127.77.0.10:0").unwrap());
        let address = server.local_addr().unwrap();
        let client = TcpStream::connect(address).unwrap();
        let expected = [(inode(&client), Endpoint::Tcp(address))];
        assert_eq!(clients_of(&server), expected);
        assert_eq!(clients_of(&idle), []);

        let path = std::env::temp_dir().join(format!("hotspare-servers-{}", std::process::id()));
        let server = UnixListener::bind(&path).unwrap();
        let client = UnixStream::connect(&path).unwrap();
        let _accepted = server.accept().unwrap();
        std::fs::remove_file(&path).unwrap();
        let expected = [(inode(&client), Endpoint::Unix(path))];
        assert_eq!(clients_of(&server), expected);
    }
}
