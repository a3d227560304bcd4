//! Networking: connections to peer replicas and to NBD clients.

mod busy_poll;
pub mod clients;
pub mod connection;
pub mod dial;
mod dialer;
pub mod export;
pub mod lending;
pub mod link_choice;
pub mod nbd;
mod origins;
pub mod peer;
pub mod request_log;
pub mod sockets;
