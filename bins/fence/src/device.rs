//! Runs one fence method. A ClusterLabs fence agent reads its options from standard input (`FenceAgentAPI.md`). A
//! custom program receives the action as its last argument. Both use the same exit statuses.

use crate::metadata;
use crate::pill::PillDisk;
use crate::switch::{PowerState, PowerSwitch, SwitchError};
use hotspare_config::{Fence, FenceKind, FenceProofKind};
use hotspare_os::child::wait_or_kill;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::time::Duration;

/// An action of the fence agent API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    On,
    Off,
    Status,
    /// Prints the agent's parameters as XML.
    Metadata,
}

impl Action {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::On => "on",
            Self::Off => "off",
            Self::Status => "status",
            Self::Metadata => "metadata",
        }
    }
}

/// The exit status of `status` for a node that is off. Usage errors and missing scripts also produce it, so it only
/// counts if the output says "off" as well.
const STATUS_OFF: i32 = 2;
/// How much longer than the fence action the concurrent metadata query may take.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of characters of an agent's output that are quoted in errors.
const QUOTED_MAX: usize = 300;
/// The number of bytes of an agent's output that are captured.
const OUTPUT_MAX: u64 = 1 << 20;
/// How long to wait for remaining output after the agent has exited.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(1);
/// Where credentials are looked up if systemd has not passed them.
const CREDENTIAL_STORES: [&str; 2] = ["/etc/credstore", "/run/credstore"];

/// The exit status and output of an agent.
pub struct AgentOutput {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

/// A fence method and its target node.
pub struct FenceDevice<'a> {
    pub fence: &'a Fence,
    pub node: &'a str,
    /// The heartbeat disk, if the cluster has one.
    pub pill_disk: Option<PillDisk>,
}

impl FenceDevice<'_> {
    fn pill_disk(&self) -> Option<&PillDisk> {
        self.pill_disk
            .as_ref()
            .filter(|_| self.fence.kind == FenceKind::Pill)
    }

    /// Returns the node, the level and the name, as the commands list them.
    pub fn label(&self) -> String {
        format!("{}  level {}  {}", self.node, self.fence.level, self.name())
    }

    fn fabric_error(&self) -> String {
        format!("{}: {}", self.name(), metadata::FABRIC_AGENT_ERROR)
    }

    fn describe_failure(&self, action: Action, output: &AgentOutput) -> String {
        let end = output.code.map_or("was killed by a signal".into(), |code| {
            format!("exited with status {code}")
        });
        let lines = if output.err.trim().is_empty() {
            &output.out
        } else {
            &output.err
        };
        let last = lines
            .lines()
            .rev()
            .find(|line| !line.trim().is_empty())
            .unwrap_or("no output");
        let missing_path = self.missing_path().map_or_default(|why| format!("; {why}"));
        format!(
            "{} {}: {end}: {}{missing_path}",
            self.name(),
            action.as_str(),
            sanitize(last.trim())
        )
    }

    /// Reports a path argument that does not exist, which is the usual reason why a method only works from a shell.
    fn missing_path(&self) -> Option<String> {
        let words: Vec<&String> = match &self.fence.kind {
            FenceKind::Run(words) => words.iter().collect(),
            _ => self.fence.options.values().collect(),
        };
        let missing = words
            .into_iter()
            .find(|word| word.starts_with('/') && !Path::new(word).exists())?;
        let own = ["/tmp/", "/var/tmp/"]
            .iter()
            .any(|directory| missing.starts_with(directory));
        let help = if own {
            " (the hotspare-fence units have a private /tmp; move the file elsewhere)"
        } else {
            ""
        };
        Some(format!("{missing} does not exist{help}"))
    }

    /// Runs the agent and captures its output.
    pub fn run(&self, action: Action) -> Result<AgentOutput, String> {
        self.start(action)?.wait(self.fence.timeout)
    }

    fn start(&self, action: Action) -> Result<RunningAgent, String> {
        let (mut command, input) = self.command(action)?;
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0);
        let name = self.name();
        let mut child = command
            .spawn()
            .map_err(|error| format!("cannot run {name}: {error}"))?;

        let mut stdin = child.stdin.take().expect("stdin is piped");

        // Use threads, so that an agent that ignores its input, floods its output or leaves children behind cannot
        // block fencing.
        std::thread::spawn(move || drop(stdin.write_all(input.as_bytes())));
        Ok(RunningAgent {
            what: format!("{name} {}", action.as_str()),
            out: capture(child.stdout.take().expect("piped")),
            err: capture(child.stderr.take().expect("piped")),
            child,
        })
    }

    /// Returns the command and its standard input.
    fn command(&self, action: Action) -> Result<(Command, String), String> {
        match &self.fence.kind {
            FenceKind::Agent(program) => {
                let mut input = format!("action={}\n", action.as_str());
                if action != Action::Metadata {
                    input += &format!("nodename={}\n", self.node);
                    for (key, value) in &self.fence.options {
                        input += &format!("{key}={value}\n");
                    }
                    for (key, credential) in &self.fence.secrets {
                        input += &format!("{key}={}\n", secret(credential)?);
                    }
                }
                Ok((Command::new(program), input))
            }
            FenceKind::Run(words) => {
                let mut command = Command::new(&words[0]);
                command
                    .args(&words[1..])
                    .arg(action.as_str())
                    .env("HOTSPARE_NODE", self.node);
                Ok((command, String::new()))
            }
            FenceKind::Pill => Err("a poison pill has no program to run".into()),
        }
    }
}

impl PowerSwitch for FenceDevice<'_> {
    fn level(&self) -> u8 {
        self.fence.level
    }

    fn timeout(&self) -> Duration {
        self.fence.timeout
    }

    /// Returns a name for messages, such as "fence_ipmilan" or "/usr/local/sbin/power 3".
    fn name(&self) -> String {
        match &self.fence.kind {
            FenceKind::Agent(program) => program.clone(),
            FenceKind::Run(words) => words.join(" "),
            FenceKind::Pill => "pill".into(),
        }
    }

    /// Returns the kind of proof that this method provides.
    fn proof(&self) -> FenceProofKind {
        if self.fence.kind == FenceKind::Pill {
            FenceProofKind::Reset
        } else {
            FenceProofKind::PowerOff
        }
    }

    /// Powers the node on or off.
    ///
    /// Fails unless the device reports success. The variant indicates whether a later status query can be trusted.
    fn switch(&self, on: bool) -> Result<(), SwitchError> {
        let action = if on { Action::On } else { Action::Off };
        if let Some(pill_disk) = self.pill_disk() {
            // A node that was reset boots by itself.
            return if on {
                Ok(())
            } else {
                pill_disk
                    .write_pill()
                    .map_err(|failure| SwitchError::Failed(failure.into()))
            };
        }
        if self.fence.is_fabric_fencing() {
            return Err(SwitchError::NoProof(self.fabric_error()));
        }

        // Query the metadata concurrently, so that it does not delay fencing.
        let agent = matches!(self.fence.kind, FenceKind::Agent(_)) && !on;
        let metadata = agent.then(|| self.start(Action::Metadata).ok()).flatten();
        let output = self.run(action).map_err(SwitchError::Failed);
        let metadata = metadata.and_then(|running| running.wait(METADATA_TIMEOUT).ok());
        if metadata.is_some_and(|output| metadata::is_fabric_agent(&output.out)) {
            return Err(SwitchError::NoProof(self.fabric_error()));
        }

        let output = output?;
        match output.code {
            Some(0) => Ok(()),
            Some(STATUS_OFF) => Err(SwitchError::NoProof(self.describe_failure(action, &output))),
            _ => Err(SwitchError::Failed(self.describe_failure(action, &output))),
        }
    }

    /// Queries the power state.
    fn power(&self) -> Result<PowerState, String> {
        if let Some(pill_disk) = self.pill_disk() {
            return Ok(pill_disk.power()?);
        }
        if self.fence.is_fabric_fencing() {
            return Err(self.fabric_error());
        }
        let output = self.run(Action::Status)?;
        let hint = match (output.code, reports_off(&output.out)) {
            (Some(0), false) => return Ok(PowerState::On),
            (Some(STATUS_OFF), true) => return Ok(PowerState::Off),
            (Some(STATUS_OFF), false) => {
                " (to report that the power is off, it must also print \"off\", because status 2 alone can be a usage error)"
            }
            (Some(0), true) => " (but status 0 means that the power is on)",
            _ => "",
        };
        Err(self.describe_failure(Action::Status, &output) + hint)
    }
}

/// An agent process with the channels that deliver its output.
struct RunningAgent {
    what: String,
    child: Child,
    out: Receiver<String>,
    err: Receiver<String>,
}

impl RunningAgent {
    fn wait(mut self, timeout: Duration) -> Result<AgentOutput, String> {
        let what = self.what;
        let ended = wait_or_kill(&mut self.child, timeout);
        let ended = ended.map_err(|error| format!("cannot wait for {what}: {error}"))?;
        let code = ended
            .ok_or_else(|| format!("{what}: timed out after {} s", timeout.as_secs()))?
            .code();
        let captured =
            |pipe: Receiver<String>| pipe.recv_timeout(DRAIN_TIMEOUT).unwrap_or_default();
        Ok(AgentOutput {
            code,
            out: captured(self.out),
            err: captured(self.err),
        })
    }
}

/// Whether a line ends with the word "off" ("Status: OFF") and is not a usage message ("on|off").
fn reports_off(out: &str) -> bool {
    out.lines().any(|line| {
        let words = || {
            line.split(|c: char| !c.is_alphanumeric())
                .filter(|word| !word.is_empty())
        };
        let is = |wanted: &'static str| move |word: &str| word.eq_ignore_ascii_case(wanted);
        words().next_back().is_some_and(is("off")) && !words().any(is("on"))
    })
}

/// Truncates an agent's output and escapes control characters, for terminals and the journal.
fn sanitize(output: &str) -> String {
    let shown = output.chars().take(QUOTED_MAX);
    shown
        .map(|c| {
            if c.is_control() {
                c.escape_default().to_string()
            } else {
                c.to_string()
            }
        })
        .collect()
}

fn capture(pipe: impl Read + Send + 'static) -> Receiver<String> {
    let (output, captured) = channel();
    std::thread::spawn(move || {
        let mut bytes = Vec::new();
        let mut pipe = pipe.take(OUTPUT_MAX);
        let _ = pipe.read_to_end(&mut bytes);
        let _ = output.send(String::from_utf8_lossy_owned(bytes));
        let _ = std::io::copy(&mut pipe.into_inner(), &mut std::io::sink()); // A full pipe would block the agent.
    });
    captured
}

/// Reads a systemd credential from the unit's credentials directory or from the credential store.
///
/// Fails if the credential is missing or is not a single line.
pub fn secret(name: &str) -> Result<String, String> {
    let given = std::env::var_os("CREDENTIALS_DIRECTORY").map(PathBuf::from);
    let places: Vec<PathBuf> = given
        .into_iter()
        .chain(CREDENTIAL_STORES.map(PathBuf::from))
        .map(|directory| directory.join(name))
        .collect();
    let found = places.iter().find_map(|place| {
        Some((
            place,
            String::from_utf8(hotspare_config::read(place).ok()?).ok()?,
        ))
    });
    let Some((place, text)) = found else {
        let places: Vec<String> = places
            .iter()
            .map(|place| place.display().to_string())
            .collect();
        return Err(format!(
            "cannot read the credential \"{name}\" (tried {})",
            places.join(", ")
        ));
    };

    let line = text.trim_end_matches('\n');
    if line.is_empty() || line.chars().any(char::is_control) {
        return Err(format!(
            "the credential {} must be a single line of text",
            place.display()
        ));
    }
    Ok(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn usage_messages_are_not_mistaken_for_power_off() {
        for out in ["Status: OFF\n", "off", "warming up\noutlet 3 is off.\n"] {
            assert!(reports_off(out), "{out}");
        }
        for out in [
            "",
            "Status: ON",
            "usage: plug N on|off",
            "usage: plug [-h] {on,off}",
            "offline",
            "turn off failed",
        ] {
            assert!(!reports_off(out), "{out}");
        }
    }

    #[test]
    fn agent_output_is_escaped_and_truncated() {
        assert_eq!(sanitize("\u{1b}[2Jgrün\tx"), "\\u{1b}[2Jgrün\\tx");
        assert_eq!(sanitize(&"x".repeat(5000)).len(), QUOTED_MAX);
    }
}
