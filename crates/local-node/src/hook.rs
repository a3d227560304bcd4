//! Runs the user's notification hook and passes it the event.

use hotspare_bus::Unit;
use hotspare_bus::jobs::{self, Job};
use hotspare_config::Config;
use hotspare_daemon::escape_controls;
use hotspare_os::paths::NOTIFY_HOOK;
use hotspare_os::paths::NOTIFY_RUNTIME;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, is_root};
use nix::unistd::User;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

/// Time limit for the hook, in seconds.
const TIMEOUT_SECONDS: u64 = 60;

/// An event as passed to the hook.
#[derive(Clone, Default, serde::Serialize, serde::Deserialize)]
pub struct Notification {
    pub event: String,
    pub cluster: String,
    pub group: String,
    pub node: String,
    pub from: String,
    pub text: String,
}

impl Notification {
    fn variables(&self) -> [(&str, &str); 6] {
        [
            ("HOTSPARE_EVENT", &self.event),
            ("HOTSPARE_CLUSTER", &self.cluster),
            ("HOTSPARE_GROUP", &self.group),
            ("HOTSPARE_NODE", &self.node),
            ("HOTSPARE_FROM", &self.from),
            ("HOTSPARE_TEXT", &self.text),
        ]
    }

    /// Formats the variables for `EnvironmentFile=`, which treats double quotes as a shell does.
    fn file(&self) -> String {
        let quoted = |text| {
            ["\\", "\"", "$", "`"]
                .iter()
                .fold(escape_controls(text, false), |text, mark| {
                    text.replace(mark, &format!("\\{mark}"))
                })
        };
        self.variables()
            .map(|(name, text)| format!("{name}=\"{}\"\n", quoted(text)))
            .concat()
    }
}

/// The recipient of a notification: /etc/hotspare/notify or a systemd unit.
#[derive(Clone, Copy)]
pub enum Hook<'a> {
    Program,
    /// The name of a service, without the `.service` suffix.
    Unit(&'a str),
}

impl Hook<'_> {
    /// Checks that the hook can run, so that errors surface during setup and not at the first event.
    pub fn validate(self) -> Result {
        let Hook::Unit(name) = self else {
            ensure!(
                Path::new(NOTIFY_HOOK).exists(),
                Config,
                "{NOTIFY_HOOK} does not exist",
                help = "Install a notification program there. Examples are in {}.",
                super::manual::page("notify")
            );
            return Ok(());
        };

        ensure!(is_root(), NoPerm, "starting a unit requires root");
        let name = format!("{name}.service");
        let unit = Unit::read(&name)?;
        ensure!(
            unit.is_loaded(),
            Config,
            "{name} is not installed, is masked or is invalid",
            help = "Check: systemctl status {name}"
        );
        ensure!(
            unit.get("Type") == "oneshot" && !unit.flag("RemainAfterExit"),
            Config,
            "{name} would miss events while it is active",
            help = "Set Type=oneshot and remove RemainAfterExit=."
        );
        Ok(())
    }

    /// Returns the state directory. For a unit it is owned by root, because the environment file controls the unit.
    pub fn state_directory(self) -> PathBuf {
        match self {
            Hook::Program => std::env::var_os("RUNTIME_DIRECTORY")
                .unwrap_or_else(|| NOTIFY_RUNTIME.into())
                .into(),
            Hook::Unit(name) => format!("{NOTIFY_RUNTIME}-{name}").into(),
        }
    }

    /// Runs the hook and waits for it, so that events are delivered in order.
    pub fn run(self, notification: &Notification) -> Result<(), String> {
        let Hook::Unit(name) = self else {
            return run_to_completion(&mut program(notification));
        };
        let unit = format!("{name}.service");
        let file = self.state_directory().join("event.env");
        atomic_file::create_directory(&self.state_directory()).writing(&file)?;
        files::write(file, notification.file(), 0o644)?;

        // A node failure raises one event per group, and systemd allows only five starts in ten seconds.
        let _ = jobs::reset_failed(&unit);
        // A start would merely join a run that is still hanging from the previous event.
        let (sender, result) = std::sync::mpsc::channel();
        std::thread::spawn(move || sender.send(Job::Restart.run(&[unit])));
        match result.recv_timeout(Duration::from_secs(TIMEOUT_SECONDS)) {
            Ok(result) => Ok(result?),
            Err(_) => Err(format!(
                "{name}.service timed out after {TIMEOUT_SECONDS} s"
            )),
        }
    }
}

/// Runs the hook program, if it exists, as the user of hotspare-notify.service.
pub fn run_unprivileged(notification: &Notification) -> Result<(), String> {
    if !Path::new(NOTIFY_HOOK).exists() {
        return Ok(());
    }
    let mut program = program(notification);
    if let Some(user) = User::from_name("hotspare").ok().flatten() {
        program
            .uid(user.uid.as_raw())
            .gid(user.gid.as_raw())
            .env("HOME", user.dir)
            .current_dir("/");
    }
    run_to_completion(&mut program)
}

fn program(notification: &Notification) -> Command {
    let mut program = Command::new("timeout");
    program
        .args([&TIMEOUT_SECONDS.to_string(), NOTIFY_HOOK])
        .envs(notification.variables());
    program
}

fn run_to_completion(command: &mut Command) -> Result<(), String> {
    match command
        .status()
        .map_err(|error| format!("cannot run {NOTIFY_HOOK}: {error}"))?
    {
        status if status.success() => Ok(()),
        status if status.code() == Some(124) => {
            Err(format!("{NOTIFY_HOOK} timed out after {TIMEOUT_SECONDS} s"))
        }
        status => Err(format!("{NOTIFY_HOOK} failed with {status}")),
    }
}

/// Sends a notification about a failed drill, if a hook program is installed.
pub fn notify_failed_drill(config: &Config, group: &str, text: &str) -> Result {
    let notification = Notification {
        event: "drill".into(),
        cluster: config.cluster.clone(),
        group: group.into(),
        text: text.into(),
        ..Notification::default()
    };
    run_unprivileged(&notification)
        .map_err(|why| failure!(No, "{text}\ncannot send the notification: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_file_quotes_values() {
        crate::samples::awkward(1, |words| {
            let script = Notification {
                text: words[0].clone(),
                ..Notification::default()
            }
            .file()
                + "printf %s \"$HOTSPARE_TEXT\"";
            let read = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(
                String::from_utf8(read.stdout).unwrap(),
                escape_controls(&words[0], false)
            );
        });
    }
}
