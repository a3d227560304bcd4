//! The object that `--json` prints for a command whose own output is text. That text then goes to standard error.

use hotspare_os::prelude::*;
use serde::Serialize;
use serde_json::{Map, Value, json};
use std::fs::File;
use std::io::{self, Write};
use std::os::fd::AsFd;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};

static FIELDS: LazyLock<Mutex<Map<String, Value>>> = LazyLock::new(Mutex::default);

fn fields() -> MutexGuard<'static, Map<String, Value>> {
    FIELDS.lock().unwrap_or_else(PoisonError::into_inner)
}

pub fn set(key: &str, value: impl Serialize) {
    fields().insert(key.into(), json!(value));
}

/// Appends to the array `key`.
pub fn push(key: &str, value: Value) {
    if let Value::Array(all) = fields().entry(key).or_insert(json!([])) {
        all.push(value);
    }
}

/// Records whether a step of the command changes something. A command that records nothing counts as a change.
pub fn note_change(is_change: bool) {
    let mut fields = fields();
    let has_changed = fields.get("changed") == Some(&json!(true));
    fields.insert("changed".into(), json!(is_change || has_changed));
}

/// Runs `command`, and prints what it has recorded. One that `can_change` something always has the key `changed`.
pub fn print_as_json(can_change: bool, command: impl FnOnce() -> Result<Exit>) -> Result<Exit> {
    let output = io::stdout().as_fd().try_clone_to_owned();
    let output = output.context(Exit::IoErr, "cannot write the output")?;
    nix::unistd::dup2_stdout(io::stderr()).context(Exit::IoErr, "cannot write the output")?;

    let result = command();
    if let Err(failure) = &result {
        fields().clear();
        set("error", failure.to_string());
    } else if can_change {
        fields().entry("changed").or_insert(json!(true));
    }
    let text = hotspare_daemon::escape_controls(&json!(*fields()).to_string(), false);
    let written = writeln!(File::from(output), "{text}");
    result.and_then(|exit| {
        written
            .map(|()| exit)
            .context(Exit::IoErr, "cannot write the output")
    })
}
