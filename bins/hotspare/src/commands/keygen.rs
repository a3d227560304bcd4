//! `hotspare keygen`: the key by which others know this node.

use crate::local::key::write;
use hotspare_daemon::{Exit, Failure, identity};
use hotspare_wire::Key;
use std::io::{ErrorKind, Write};
use std::path::Path;

pub fn keygen(out: &Path, force: bool) -> Result<Exit, Failure> {
    let shown = out.display();
    if !force {
        nothing_there(out)?;
    }
    let (private, public) = identity::format_key(&Key::generate());
    write(out, &private).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => Failure::new(Exit::NoPerm, format!("cannot write {shown}: only root may")),
        _ => Failure::new(Exit::CantCreate, format!("cannot write {shown}: {error}")),
    })?;
    eprintln!("hotspare: wrote the private key to {shown}; this is the public one, for every node's configuration:");
    let printed = writeln!(std::io::stdout(), "{public}");
    printed.map_err(Exit::IoErr.why(format!("the key is made, and its public half {public} cannot be printed")))?;
    Ok(Exit::Done)
}

/// What is there may be in use; what cannot be read is nobody's to replace.
fn nothing_there(out: &Path) -> Result<(), Failure> {
    let shown = out.display();
    match identity::read_key(out) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            Err(Failure::new(Exit::NoPerm, format!("{shown} cannot be read: only root may")))
        }
        Err(error) => Err(Failure::new(Exit::CantCreate, format!("{shown} cannot be read: {error}"))),
        Ok(key) => {
            let help = match key {
                Some(key) => format!("its public key is {}", identity::format_key(&key).1),
                None => "it does not hold a key".into(),
            };
            Err(Failure::new(Exit::CantCreate, format!("{shown} is there already ({help}); --force replaces it")))
        }
    }
}
