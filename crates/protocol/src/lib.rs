//! The requests and replies that nodes exchange over SSH.

pub mod revisions;
