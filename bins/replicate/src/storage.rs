//! A replica's storage: the backing disk, the metadata, and their creation.

pub mod adopt;
pub mod backing;
pub mod create;
mod direct;
pub mod disk;
pub mod inside;
pub mod length;
mod own;
mod restored;
mod ring;
