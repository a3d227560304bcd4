//! A replica's storage: the backing disk, the metadata, and their creation.

pub mod adopt;
pub mod backing;
pub mod create;
mod direct;
pub mod disk;
mod external;
pub mod fingerprint;
pub mod latency;
pub mod length;
pub mod offline;
mod restored;
mod ring;
pub mod udev;
