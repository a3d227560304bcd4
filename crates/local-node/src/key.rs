//! This node's private key file.

use hotspare_config::Config;
use hotspare_daemon::identity;
use hotspare_os::atomic_file;
use hotspare_os::paths::SPARE_KEY;
use hotspare_os::prelude::*;
use hotspare_wire::Key;
use std::path::Path;

/// Returns the public key of the private key in `path`.
pub fn public(path: &str) -> Result<String> {
    let key = identity::read_key(Path::new(path)).reading(path)?;
    let key = key.ok_or_else(|| failure!(DataErr, "{path} does not hold a key"))?;
    Ok(identity::format_key(&key).1)
}

/// Checks whether `config` names the key in `path` for this node.
pub fn is_configured(config: &Config, path: &str) -> bool {
    let key = identity::read_key(Path::new(path)).ok().flatten();
    key.zip(identity::this_node(config, None).ok())
        .is_some_and(|(key, me)| key.public() == me.key)
}

/// Swaps the active and the spare key if `config` names the spare one.
pub fn select(config: &Config) -> std::io::Result<()> {
    use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
    if is_configured(config, SPARE_KEY) {
        renameat2(
            AT_FDCWD,
            SPARE_KEY,
            AT_FDCWD,
            hotspare_os::paths::KEY,
            RenameFlags::RENAME_EXCHANGE,
        )?;
    }
    Ok(())
}

/// Generates a private key and writes it to `out`.
pub fn generate(out: &Path) -> Result {
    let private = identity::format_key(&Key::generate()).0;
    write(out, &private).writing(out)
}

pub fn write(out: &Path, private: &str) -> std::io::Result<()> {
    out.parent().map_or(Ok(()), atomic_file::create_directory)?;
    atomic_file::write(out, private.as_bytes(), 0o600)
}
