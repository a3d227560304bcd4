//! The format of `GROUP.pin`, which holds a node's promise to a pinned primary.

use hotspare_config::Config;
use hotspare_core::lease::PinRecord;
use hotspare_core::message::Pin;
use hotspare_core::{Epoch, NodeId};
use std::io::{self, ErrorKind};
use std::path::Path;

pub fn encode(
    PinRecord {
        pin,
        wish,
        relied,
        dropped,
    }: PinRecord,
) -> String {
    let relied = relied.map_or("-".into(), |digest| digest.to_string());
    let dropped = dropped.map_or(String::new(), |counter| format!(" {counter}"));
    format!(
        "{} {} {} {wish} {relied}{dropped}\n",
        pin.epoch.0, pin.version, pin.holder.0
    )
}

pub fn decode(text: &str) -> Option<PinRecord> {
    let words: Vec<&str> = text.strip_suffix('\n')?.split(' ').collect();
    let [epoch, version, holder, wish, relied, rest @ ..] = words.as_slice() else {
        return None;
    };
    let number = |word: &str| word.parse::<u64>().ok();
    let pin = Pin {
        epoch: Epoch(number(epoch)?),
        version: number(version)?,
        holder: NodeId(number(holder)?),
    };
    let relied = if *relied == "-" {
        None
    } else {
        Some(number(relied)?)
    };
    Some(PinRecord {
        pin,
        wish: number(wish)?,
        relied,
        dropped: rest.first().and_then(|word| number(word)),
    })
}

pub fn read(path: &Path) -> io::Result<PinRecord> {
    match std::fs::read_to_string(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(PinRecord::default()),
        text => {
            decode(&text?).ok_or_else(|| io::Error::new(ErrorKind::InvalidData, "invalid content"))
        }
    }
}

/// Returns whether `GROUP.pin` in `directory` would bind the lease client when it starts with `config`.
pub fn has_stored_promise(directory: &Path, config: &Config, group: &str) -> io::Result<bool> {
    let pin = read(&directory.join(format!("{group}.pin")))?.pin;
    let is_voter = config
        .voters
        .iter()
        .any(|name| NodeId::from_name(name) == pin.holder);
    // `hotspare force --lost` ends the promise to a lost node (P6).
    Ok(pin.is_promise() && (is_voter || pin.epoch > config.epoch_floor()))
}
