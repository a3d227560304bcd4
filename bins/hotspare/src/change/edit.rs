//! The configuration, changed by a command where a command knows better what to write than an operator does.

use crate::local::file::replace;
use crate::ui::diff::difference;
use crate::ui::prompt::confirm;
use hotspare_config::{Config, PATH, limits, quoted};
use hotspare_daemon::{Exit, Failure, say};
use kdl::{KdlDocument, KdlEntry, KdlEntryFormat};
use std::collections::BTreeMap;
use std::path::Path;

pub use hotspare_daemon::typed as plain;

/// The configuration of this node, for somebody who may change it.
pub fn load() -> Result<Config, Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root may do this"));
    }
    Ok(hotspare_config::load(Path::new(PATH))?)
}

/// Changes the file; what else is there stays as it was written.
pub fn change(edit: impl FnOnce(&mut KdlDocument)) -> Result<(), Failure> {
    change_if(edit, |_, _| Ok(()))
}

/// The same, if `agreed` does not fail on what is there and what would be.
pub fn change_if(
    edit: impl FnOnce(&mut KdlDocument),
    agreed: impl FnOnce(&str, &str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let path = Path::new(PATH);
    let before = hotspare_config::standard(path)?;
    let mut document = KdlDocument::parse_v2(&before).map_err(Exit::Config.why(format!("cannot read {PATH}")))?;
    edit(&mut document);
    let text = document.to_string();
    if text.len() > limits::FILE {
        let message =
            format!("{PATH} would have {} KiB with that, and may have {}", text.len() >> 10, limits::FILE >> 10);
        return Err(Failure::new(Exit::Config, message));
    }
    Config::parse(PATH, &text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))?;
    agreed(&before, &text)?;
    let built = replace(path, &text).map_err(Exit::CantCreate.why(format!("cannot write {PATH}")))?;
    if let Some(built) = built {
        say!(
            "{PATH} was a link to {}, and is a file now, until the next boot or nixos-rebuild switch.",
            built.display()
        );
        say!("Write the same into this machine's NixOS configuration before that (/usr/share/doc/hotspare/nixos.md).");
    }
    Ok(())
}

/// Shows a person at a terminal what would change, and asks.
pub fn agree(before: &str, after: &str) -> Result<(), Failure> {
    confirm(&format!(
        "{PATH} would change:\n{}Write this, and put it in force on this node?",
        difference(before, after)
    ))
}

/// What an operator says, as it goes into the file.
pub fn reason(text: &str) -> KdlEntry {
    let mut entry = KdlEntry::new_prop("reason", text);
    let value_repr = quoted(text);
    entry.set_format(KdlEntryFormat { value_repr, leading: " ".into(), autoformat_keep: true, ..Default::default() });
    entry
}

/// Writes the public keys that the machines have by now; what else is there stays as it was written.
pub fn set_keys(document: &mut KdlDocument, keys: &BTreeMap<String, String>) {
    for node in document.nodes_mut().iter_mut().filter(|node| node.name().value() == "node") {
        let name = node.get(0).and_then(|value| value.as_string()).map(str::to_owned);
        let Some(key) = name.and_then(|name| keys.get(&name)) else { continue };
        let known = node.entries_mut().iter_mut().find(|entry| entry.name().is_some_and(|name| name.value() == "key"));
        match known {
            Some(entry) if entry.value().as_string() == Some(key) => {}
            Some(entry) => {
                entry.set_value(key.as_str());
                entry.clear_format();
                entry.set_format(kdl::KdlEntryFormat {
                    value_repr: quoted(key),
                    leading: " ".into(),
                    autoformat_keep: true,
                    ..Default::default()
                });
            }
            None => node.push(KdlEntry::new_prop("key", key.as_str())),
        }
    }
}

pub fn no(message: impl Into<String>) -> Failure {
    Failure::new(Exit::No, message.into())
}
