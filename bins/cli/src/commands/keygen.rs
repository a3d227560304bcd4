//! `hotspare keygen`: generate this node's key pair.

use hotspare_daemon::identity;
use hotspare_daemon::say_error;
use hotspare_local_node::key::write;
use hotspare_os::prelude::*;
use hotspare_ui::{args::Confirmation, outcome};
use hotspare_wire::Key;
use std::io::{ErrorKind, Write};
use std::path::Path;

pub fn keygen(out: &Path, force: bool, confirmation: Confirmation) -> Result<Exit> {
    let shown = out.display();
    if !force {
        ensure_absent(out)?;
    }

    if !confirmation.proceeds(true, &format!("write a new key to {shown}")) {
        return Ok(Exit::Done);
    }

    let (private, public) = identity::format_key(&Key::generate());
    outcome::set("public_key", &public);
    write(out, &private).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => failure!(
            NoPerm,
            "cannot write {shown}: permission denied; run as root"
        ),
        _ => failure!(CantCreate, "cannot write {shown}: {error}"),
    })?;

    say_error!(
        "hotspare: wrote the private key to {shown}; add this public key to the configuration:"
    );
    let printed = writeln!(std::io::stdout(), "{public}");
    printed.context(
        Exit::IoErr,
        format!("the key was created, but its public key {public} cannot be printed"),
    )?;
    Ok(Exit::Done)
}

/// Refuses to overwrite an existing or unreadable file, which may be a key in use.
fn ensure_absent(out: &Path) -> Result {
    let shown = out.display();
    match identity::read_key(out) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => fail!(
            NoPerm,
            "cannot read {shown}: permission denied; run as root"
        ),
        Err(error) => fail!(CantCreate, "cannot read {shown}: {error}"),
        Ok(key) => {
            let help = match key {
                Some(key) => format!("its public key is {}", identity::format_key(&key).1),
                None => "it does not hold a key".into(),
            };
            Err(failure!(
                CantCreate,
                "{shown} already exists ({help})",
                help = "Use --force to replace it."
            ))
        }
    }
}
