//! Networking: connections to peer replicas and to NBD clients.

pub mod clients;
pub mod dial;
pub mod export;
pub mod line;
pub mod nbd;
pub mod sockets;
mod vigil;
