//! Repeats the stop commands of a service that were killed, failed or did not run.
//!
//! systemd cannot stop a service twice. The commands therefore run in a copy of it outside the group's slice, with the
//! same user, environment and sandbox.

use crate::systemd;
use hotspare_ipc::gate_files::file;
use hotspare_ipc::stop_retry::StopRetry;
use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_os::systemctl::{split_list, value};
use hotspare_units::text::word;
use hotspare_units::unit_files::{assignments, normalize, section};

const PROPERTIES: &str = "Id,FragmentPath,DropInPaths,User,Type,RemainAfterExit,Result,ExecMainStatus,ExecStop,ExecStopPost";
/// The prefixes of the settings that concern only the running service.
const OMITTED: &str = "ExecCondition ExecStart ExecReload ExecStop Restart RemainAfterExit ExitType KillMode \
                       PIDFile BusName Sockets Watchdog RuntimeMax StartLimit FailureAction";

/// Starts an attempt if one is due.
pub fn start(group: &str, service: &str) -> Result {
    let retry = StopRetry::new(service);
    if !retry.is_due() {
        return Ok(());
    }

    let shown = systemd::show(PROPERTIES, &[service])?;
    let mut source = String::new();
    // The helper that sets the group's host name has stopped.
    let drop_ins = split_list(value(&shown, "DropInPaths"))
        .filter(|path| !path.ends_with("hotspare-hostname.conf"));
    for path in [value(&shown, "FragmentPath").into()]
        .into_iter()
        .chain(drop_ins)
    {
        let bytes = std::fs::read(&path).cannot(Exit::OsErr, "read", &path)?;
        source += &String::from_utf8_lossy(&bytes);
        source.push('\n');
    }

    let tool = format!(
        "+/usr/bin/env {}",
        word(&format!(
            "PATH={}",
            std::env::var("PATH").unwrap_or_default()
        ))
    );
    let text = format!(
        "[Unit]\nDescription=Finish the stop of {service}\nCollectMode=inactive-or-failed\n\
         ConditionPathExists=!{}\n[Service]\n{}Type=oneshot\nSlice=system.slice\nRuntimeDirectoryPreserve=yes\n\
         ExecStart={tool} true\nExecStop={tool} systemctl reset-failed {}\nExecStop={tool} rm -f {} %y\n",
        file(group, "claim").display(),
        settings(&source, &shown),
        word(service),
        word(&retry.marker.to_string_lossy()),
    );
    files::write(&retry.unit_file, text, 0o600)?;
    systemd::run("start --no-block --job-mode=fail", &[retry.unit])
}

/// Returns the settings in a service's unit files, with the commands that have not succeeded as `ExecStop=`.
fn settings(source: &str, shown: &str) -> String {
    let get = |key| value(shown, key);
    let source = section(&normalize(source), "[Service]");
    let mut text = format!(
        "User={}\nEnvironment=SERVICE_RESULT={}\n",
        get("User"),
        get("Result")
    );
    for (key, setting) in assignments(&source) {
        if !OMITTED.split(' ').any(|prefix| key.starts_with(prefix)) {
            text += &format!("{key}={setting}\n");
        }
    }

    // Like systemd, skip `ExecStop=` of a main process that was killed.
    let needs_stop = get("RemainAfterExit") == "yes"
        && (get("Type") == "oneshot" || get("ExecMainStatus") == "0");
    for key in needs_stop
        .then_some("ExecStop")
        .into_iter()
        .chain(["ExecStopPost"])
    {
        let commands = values(&source, key);
        let runs = values(shown, key);
        for (n, command) in commands.iter().enumerate() {
            if runs.len() != commands.len() || !runs[n].contains("; code=exited ; status=0") {
                text += &format!("ExecStop={command}\n");
            }
        }
    }

    // The copy's name has the same instance, but another prefix.
    let stem = get("Id").trim_end_matches(".service");
    let prefix = stem.split('@').next().unwrap_or(stem);
    let expand = |part: &str| {
        part.replace("%n", get("Id"))
            .replace("%N", stem)
            .replace("%p", prefix)
    };
    Vec::from_iter(text.split("%%").map(expand)).join("%%")
}

/// Returns the values of `key` that no empty assignment has reset.
fn values<'a>(text: &'a str, key: &str) -> Vec<&'a str> {
    let all = assignments(text).filter_map(|(name, value)| (name == key).then_some(value));
    let mut kept: Vec<_> = all.rev().take_while(|value| !value.is_empty()).collect();
    kept.reverse();
    kept
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: &str = "[Unit]\nWants=x\n[Service]\nExecStart=serve\nExecStartPost=announce\nRestart=always\n\
        EnvironmentFile=/etc/%p\nExecStop=old\nExecStopPost=-rm %N %i %%n\n\
        [Service]\nExecStop=\nExecStop=first\nExecStop=second\n";

    #[test]
    fn only_unfinished_stop_commands_are_repeated() {
        let shown = "Id=a@b.service\nUser=u\nResult=signal\nType=oneshot\nRemainAfterExit=yes\n\
            ExecStop={ pid=7 ; code=exited ; status=0 }\nExecStop={ pid=8 ; code=killed ; status=9/KILL }\n\
            ExecStopPost={ pid=0 ; code=(null) ; status=0/0 }\n";
        assert_eq!(
            settings(SOURCE, shown),
            "User=u\nEnvironment=SERVICE_RESULT=signal\nEnvironmentFile=/etc/a\n\
             ExecStop=second\nExecStop=-rm a@b %i %%n\n"
        );
    }

    #[test]
    fn a_killed_daemon_is_not_asked_to_stop() {
        let text = settings(
            SOURCE,
            "Id=a.service\nRemainAfterExit=no\nExecMainStatus=9\n",
        );
        assert_eq!(values(&text, "ExecStop"), ["-rm a %i %%n"]);
    }
}
