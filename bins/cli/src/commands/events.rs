//! `hotspare events`: run journalctl with a filter for hotspare's own records.

use hotspare_daemon::try_print;
use hotspare_local_node::journal::{matches, units};
use hotspare_os::prelude::*;
use nix::unistd::User;
use serde_json::Value;
use std::io::{BufRead, BufReader};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// The message catalog is embedded, because journalctl cannot find it on NixOS.
const CATALOG: &str = include_str!("../../../../units/catalog/hotspare.catalog");

pub fn show(follow: bool, group: Option<&str>, json: bool, explain: bool) -> Result<Exit> {
    let mut command = Command::new("journalctl");
    // Without --all, long fields are null in JSON. In text output it would let escape sequences through.
    command.args(if json || explain {
        &["--output=json", "--all"][..]
    } else {
        &["--output=short-precise"]
    });
    if follow {
        command.arg("--follow");
    }

    let user = User::from_name("hotspare")
        .ok()
        .flatten()
        .map(|user| user.uid.as_raw());
    command.args(matches(user, &units(), group));
    let result = if explain && !json {
        print_explained(&mut command)
    } else {
        Err(command.exec())
    };
    result.context(Exit::Unavailable, "cannot run journalctl")
}

fn print_explained(journalctl: &mut Command) -> std::io::Result<Exit> {
    let mut child = journalctl.stdout(Stdio::piped()).spawn()?;
    let lines = BufReader::new(child.stdout.take().expect("stdout is piped"))
        .lines()
        .map_while(Result::ok);
    for record in lines.filter_map(|line| serde_json::from_str(&line).ok()) {
        let text = render(&record);
        if !matches!(try_print(&text), Ok(true)) {
            hotspare_daemon::print(text); // Records a write error for the exit status.
            child.kill()?;
            return child.wait().map(|_| Exit::Done);
        }
    }
    Ok(if child.wait()?.success() {
        Exit::Done
    } else {
        Exit::No
    })
}

/// Formats a journal record, followed by its catalog entry.
fn render(record: &Value) -> String {
    // journalctl encodes a field that has control characters as an array of bytes.
    let field = |name: &str| match &record[name] {
        Value::String(text) => text.clone(),
        other => String::from_utf8_lossy(
            &serde_json::from_value::<Vec<u8>>(other.clone()).unwrap_or_default(),
        )
        .into(),
    };

    let time = field("__REALTIME_TIMESTAMP")
        .parse()
        .ok()
        .and_then(|us| jiff::Timestamp::from_microsecond(us).ok());
    let time = time
        .unwrap_or_default()
        .to_zoned_datetime(jiff::tz::TimeZone::system())
        .strftime("%b %d %H:%M:%S%.6f")
        .to_string();
    let [host, program, pid, message] =
        ["_HOSTNAME", "SYSLOG_IDENTIFIER", "_PID", "MESSAGE"].map(field);

    let heading = field("MESSAGE_ID") + "\n";
    let entry = CATALOG
        .split("\n-- ")
        .find_map(|entry| entry.strip_prefix(&heading))
        .unwrap_or_default();
    let names = record
        .as_object()
        .into_iter()
        .flat_map(serde_json::Map::keys);
    let entry = names.fold(entry.to_owned(), |entry, name| {
        entry.replace(&format!("@{name}@"), &field(name))
    });
    let explanation: String = entry.lines().map(|line| format!("-- {line}\n")).collect();
    format!(
        "{time} {host} {program}[{pid}]: {}\n{explanation}",
        message.replace('\n', "\n    ")
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_is_explained_without_an_installed_catalog() {
        for (name, id) in hotspare_daemon::message_id::ALL {
            let text = render(
                &serde_json::json!({"MESSAGE_ID": id, "MESSAGE": [104, 105], "HOTSPARE_GROUP": "shop"}),
            );
            assert!(
                text.contains(": hi\n-- Subject: ") && !text.contains("@HOTSPARE_GROUP@"),
                "{name}: {text}"
            );
        }
    }
}
