//! What the user has run for an event, and how that gets the facts.

use hotspare_config::Config;
use hotspare_daemon::{Exit, Failure, plain, whole};
use nix::unistd::{User, geteuid};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

pub const PROGRAM: &str = "/etc/hotspare/notify";
/// Seconds that it may take.
const PATIENCE: &str = "60";

#[derive(Default)]
pub struct News<'a> {
    pub event: &'a str,
    pub cluster: &'a str,
    pub group: &'a str,
    pub node: &'a str,
    pub from: &'a str,
    pub text: &'a str,
}

impl News<'_> {
    fn variables(&self) -> [(&str, &str); 6] {
        [
            ("HOTSPARE_EVENT", self.event),
            ("HOTSPARE_CLUSTER", self.cluster),
            ("HOTSPARE_GROUP", self.group),
            ("HOTSPARE_NODE", self.node),
            ("HOTSPARE_FROM", self.from),
            ("HOTSPARE_TEXT", self.text),
        ]
    }

    /// For `EnvironmentFile=`, which reads double quotes as a shell does.
    fn file(&self) -> String {
        let quoted = |text| {
            ["\\", "\"", "$", "`"]
                .iter()
                .fold(plain(text, false), |text, mark| text.replace(mark, &format!("\\{mark}")))
        };
        self.variables().map(|(name, text)| format!("{name}=\"{}\"\n", quoted(text))).concat()
    }
}

#[derive(Clone, Copy)]
pub enum Hook<'a> {
    Program,
    /// A service, without its ending.
    Unit(&'a str),
}

impl Hook<'_> {
    /// A mistake shows when it is set up, and not in the night of the first event.
    pub fn is_there(self) -> Result<(), Failure> {
        let why = match self {
            Hook::Program if Path::new(PROGRAM).exists() => return Ok(()),
            Hook::Program => format!(
                "there is no {PROGRAM}: put a program there that tells you; examples are in /usr/share/doc/hotspare/notify"
            ),
            Hook::Unit(_) if !geteuid().is_root() => {
                return Err(Failure::new(Exit::NoPerm, "only root may start a unit"));
            }
            Hook::Unit(name) => {
                let unit = format!("{name}.service");
                let asked = Command::new("systemctl")
                    .args(["show", "-p", "LoadState,Type,RemainAfterExit", "--", &unit])
                    .output();
                let asked = asked.map_err(Exit::OsErr.why("cannot run systemctl"))?;
                let has = |line: &str| String::from_utf8_lossy(&asked.stdout).lines().any(|said| said == line);
                if !asked.status.success() {
                    let why = format!("cannot ask for {unit}: {}", String::from_utf8_lossy(&asked.stderr).trim());
                    return Err(Failure::new(Exit::Unavailable, why));
                } else if !has("LoadState=loaded") {
                    format!("{unit} is not installed, masked, or has a mistake (systemctl status {unit})")
                } else if !has("Type=oneshot") || has("RemainAfterExit=yes") {
                    format!(
                        "{unit} would miss events while it is active: give it Type=oneshot, without RemainAfterExit="
                    )
                } else {
                    return Ok(());
                }
            }
        };
        Err(Failure::new(Exit::Config, why))
    }

    /// Has what was told. That of a unit is root's: whoever writes its environment decides what it does.
    pub fn folder(self) -> PathBuf {
        match self {
            Hook::Program => {
                std::env::var_os("RUNTIME_DIRECTORY").unwrap_or_else(|| "/run/hotspare-notify".into()).into()
            }
            Hook::Unit(name) => format!("/run/hotspare-notify-{name}").into(),
        }
    }

    /// Waits for its end, so that one event comes after the other.
    pub fn run(self, news: &News) -> Result<(), String> {
        let Hook::Unit(name) = self else { return ended(PROGRAM, &mut program(news)) };
        let (unit, file) = (format!("{name}.service"), self.folder().join("event.env"));
        let written = whole::folder(&self.folder()).and_then(|()| whole::write(&file, news.file().as_bytes(), 0o644));
        written.map_err(|error| format!("cannot write {}: {error}", file.display()))?;
        // A dead machine is an event in each of its groups, and process 1 allows five starts in ten seconds.
        let _ = Command::new("systemctl").args(["reset-failed", "--", &unit]).output();
        // A start would only join a run that hangs since the event before.
        ended(&unit, Command::new("timeout").args([PATIENCE, "systemctl", "restart", "--", &unit]))
    }
}

/// Root runs the program, if there is one, as hotspare-notify.service would.
pub fn unprivileged(news: &News) -> Result<(), String> {
    if !Path::new(PROGRAM).exists() {
        return Ok(());
    }
    let mut program = program(news);
    if let Some(user) = User::from_name("hotspare").ok().flatten() {
        program.uid(user.uid.as_raw()).gid(user.gid.as_raw()).env("HOME", user.dir).current_dir("/");
    }
    ended(PROGRAM, &mut program)
}

fn program(news: &News) -> Command {
    let mut program = Command::new("timeout");
    program.args([PATIENCE, PROGRAM]).envs(news.variables());
    program
}

fn ended(what: &str, command: &mut Command) -> Result<(), String> {
    match command.status().map_err(|error| format!("cannot run {what}: {error}"))? {
        status if status.success() => Ok(()),
        status if status.code() == Some(124) => Err(format!("{what} did not end within {PATIENCE} s")),
        status => Err(format!("{what} ended with {status}")),
    }
}

/// Tells of a drill that did not pass, as the user that hotspare-notify.service has. Who has no such program wants to hear nothing.
pub fn of_drill(config: &Config, group: &str, text: &str) -> Result<(), Failure> {
    let news = News { event: "drill", cluster: &config.cluster, group, text, ..News::default() };
    unprivileged(&news).map_err(|why| Failure::new(Exit::No, format!("{text}\nnobody was told: {why}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stay_one_value_in_the_environment_of_a_unit() {
        crate::escaping_tests::samples::awkward(1, |words| {
            let script = News { text: &words[0], ..News::default() }.file() + "printf %s \"$HOTSPARE_TEXT\"";
            let read = Command::new("sh").args(["-c", &script]).output().unwrap();
            assert_eq!(String::from_utf8(read.stdout).unwrap(), plain(&words[0], false));
        });
    }
}
