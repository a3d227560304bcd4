//! Runs the user's notification hook and passes it the event.

use hotspare_config::Config;
use hotspare_daemon::{Exit, Failure, escape_controls};
use hotspare_host::atomic_file;
use nix::unistd::{User, geteuid};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const PROGRAM: &str = "/etc/hotspare/notify";
/// Time limit for the hook, in seconds.
const TIMEOUT_SECONDS: &str = "60";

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
    pub fn validate(self) -> Result<(), Failure> {
        let why = match self {
            Hook::Program if Path::new(PROGRAM).exists() => return Ok(()),
            Hook::Program => format!(
                "{PROGRAM} does not exist\nInstall a notification program there. Examples are in {}.",
                super::manual::page("notify")
            ),
            Hook::Unit(_) if !geteuid().is_root() => {
                return Err(Failure::new(Exit::NoPerm, "starting a unit requires root"));
            }
            Hook::Unit(name) => {
                let unit = format!("{name}.service");
                let asked = Command::new("systemctl")
                    .args(["show", "-p", "LoadState,Type,RemainAfterExit", "--", &unit])
                    .output();
                let asked = asked.map_err(Exit::OsErr.context("cannot run systemctl"))?;
                let has = |line: &str| {
                    String::from_utf8_lossy(&asked.stdout)
                        .lines()
                        .any(|property| property == line)
                };
                if !asked.status.success() {
                    let why = format!(
                        "cannot query {unit}: {}",
                        String::from_utf8_lossy(&asked.stderr).trim()
                    );
                    return Err(Failure::new(Exit::Unavailable, why));
                } else if !has("LoadState=loaded") {
                    format!(
                        "{unit} is not installed, is masked or is invalid\nCheck: systemctl status {unit}"
                    )
                } else if !has("Type=oneshot") || has("RemainAfterExit=yes") {
                    format!(
                        "{unit} would miss events while it is active\nSet Type=oneshot and remove RemainAfterExit=."
                    )
                } else {
                    return Ok(());
                }
            }
        };
        Err(Failure::new(Exit::Config, why))
    }

    /// Returns the state directory. For a unit it is owned by root, because the environment file controls the unit.
    pub fn state_directory(self) -> PathBuf {
        match self {
            Hook::Program => std::env::var_os("RUNTIME_DIRECTORY")
                .unwrap_or_else(|| "/run/hotspare-notify".into())
                .into(),
            Hook::Unit(name) => format!("/run/hotspare-notify-{name}").into(),
        }
    }

    /// Runs the hook and waits for it, so that events are delivered in order.
    pub fn run(self, notification: &Notification) -> Result<(), String> {
        let Hook::Unit(name) = self else {
            return run_to_completion(PROGRAM, &mut program(notification));
        };
        let unit = format!("{name}.service");
        let file = self.state_directory().join("event.env");
        let written = atomic_file::create_directory(&self.state_directory())
            .and_then(|()| atomic_file::write(&file, notification.file().as_bytes(), 0o644));
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        // A node failure raises one event per group, and systemd allows only five starts in ten seconds.
        let _ = Command::new("systemctl")
            .args(["reset-failed", "--", &unit])
            .output();
        // `start` would merely join a run that is still hanging from the previous event.
        run_to_completion(
            &unit,
            Command::new("timeout").args([TIMEOUT_SECONDS, "systemctl", "restart", "--", &unit]),
        )
    }
}

/// Runs the hook program, if it exists, as the user of hotspare-notify.service.
pub fn run_unprivileged(notification: &Notification) -> Result<(), String> {
    if !Path::new(PROGRAM).exists() {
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
    run_to_completion(PROGRAM, &mut program)
}

fn program(notification: &Notification) -> Command {
    let mut program = Command::new("timeout");
    program
        .args([TIMEOUT_SECONDS, PROGRAM])
        .envs(notification.variables());
    program
}

fn run_to_completion(what: &str, command: &mut Command) -> Result<(), String> {
    match command
        .status()
        .map_err(|error| format!("cannot run {what}: {error}"))?
    {
        status if status.success() => Ok(()),
        status if status.code() == Some(124) => {
            Err(format!("{what} timed out after {TIMEOUT_SECONDS} s"))
        }
        status => Err(format!("{what} failed with {status}")),
    }
}

/// Sends a notification about a failed drill, if a hook program is installed.
pub fn notify_failed_drill(config: &Config, group: &str, text: &str) -> Result<(), Failure> {
    let notification = Notification {
        event: "drill".into(),
        cluster: config.cluster.clone(),
        group: group.into(),
        text: text.into(),
        ..Notification::default()
    };
    run_unprivileged(&notification).map_err(|why| {
        Failure::new(
            Exit::No,
            format!("{text}\ncannot send the notification: {why}"),
        )
    })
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
