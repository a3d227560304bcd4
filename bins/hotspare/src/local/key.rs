//! This node's private key file.

use hotspare_daemon::{Exit, Failure, atomic_file, identity};
use hotspare_wire::Key;
use std::path::Path;

/// Generates a private key and writes it to `out`.
pub fn generate(out: &Path) -> Result<(), Failure> {
    let private = identity::format_key(&Key::generate()).0;
    write(out, &private).map_err(Exit::CantCreate.context(format!("cannot write {}", out.display())))
}

pub fn write(out: &Path, private: &str) -> std::io::Result<()> {
    out.parent().map_or(Ok(()), atomic_file::create_directory)?;
    atomic_file::write(out, private.as_bytes(), 0o600)
}
