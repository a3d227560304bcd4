//! Finds and runs external programs.

use crate::{Context, Exit, Failure, Result, child};
use nix::sys::signalfd::{SfdFlags, SigSet, SignalFd};
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Output, Stdio};
use std::time::Duration;

/// Builds a [`Command`] from a program and arguments, which may mix strings and paths.
#[macro_export]
macro_rules! cmd {
    ($program:expr $(, $argument:expr)+ $(,)?) => {{
        let mut command = std::process::Command::new($program);
        $(command.arg($argument);)+
        command
    }};
}

/// Runs a [`Command`]. The status of a failure is [`Exit::Unavailable`] if the program cannot be started, and
/// [`Exit::No`] if it does not succeed.
pub trait Run {
    /// Returns the output, whatever the exit status. Standard input is empty unless it was set.
    fn capture(&mut self) -> Result<Output>;

    /// Returns the standard output. A failure includes the exit status and the standard error.
    fn run(&mut self) -> Result<String>;

    /// Like [`Run::run`], but trims the output, and a failure fits on one status line.
    fn read(&mut self) -> Result<String>;

    /// Like [`Run::run`], with `input` on standard input.
    fn feed(&mut self, input: &str) -> Result<String>;

    /// Runs the program without capturing its output. After `limit`, kills its process group, waits for it to exit
    /// and returns `None`. A check that may block on a disk needs [`child::wait_or_abandon`] instead.
    fn run_within(&mut self, limit: Duration) -> Result<Option<ExitStatus>>;

    /// Replaces this process. Returns only if that fails.
    fn replace_process(&mut self) -> Failure;
}

impl Run for Command {
    fn capture(&mut self) -> Result<Output> {
        self.output().map_err(|error| cannot_run(self, error))
    }

    fn run(&mut self) -> Result<String> {
        self.capture().and_then(|output| check(self, &output))
    }

    fn read(&mut self) -> Result<String> {
        let output = self.capture()?;
        ensure!(
            output.status.success(),
            No,
            "{} failed: {}",
            name(self),
            one_line(&text(&output.stderr))
        );
        Ok(text(&output.stdout).trim().into())
    }

    fn feed(&mut self, input: &str) -> Result<String> {
        self.stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let output = std::thread::scope(|scope| {
            let mut child = self.spawn()?;
            if let Some(mut pipe) = child.stdin.take() {
                // If the program stops reading, its exit status gives the reason.
                scope.spawn(move || pipe.write_all(input.as_bytes()));
            }
            child.wait_with_output()
        });
        check(self, &output.map_err(|error| cannot_run(self, error))?)
    }

    fn run_within(&mut self, limit: Duration) -> Result<Option<ExitStatus>> {
        self.process_group(0)
            .spawn()
            .and_then(|mut child| child::wait_or_kill(&mut child, limit))
            .map_err(|error| cannot_run(self, error))
    }

    fn replace_process(&mut self) -> Failure {
        let error = self.exec();
        cannot_run(self, error)
    }
}

fn cannot_run(command: &Command, error: std::io::Error) -> Failure {
    failure!(Unavailable, "cannot run {}: {error}", name(command))
}

fn check(command: &Command, output: &Output) -> Result<String> {
    let status = output.status;
    ensure!(
        status.success(),
        No,
        "{} failed ({status}): {}",
        name(command),
        text(&output.stderr).trim()
    );
    Ok(text(&output.stdout))
}

/// A shorthand for [`Run::run`].
pub fn run(program: &str, arguments: &[&str]) -> Result<String> {
    Command::new(program).args(arguments).run()
}

/// Runs a program in the C locale, and returns its standard output if it succeeds.
pub fn output(program: &str, arguments: &[&str]) -> Option<String> {
    Command::new(program)
        .args(arguments)
        .env("LC_ALL", "C")
        .run()
        .ok()
}

/// Returns the name of a command's program, without the directory.
pub fn name(command: &Command) -> String {
    Path::new(command.get_program())
        .file_name()
        .unwrap_or_default()
        .display()
        .to_string()
}

/// Decodes output, replacing invalid UTF-8.
pub fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into()
}

/// Collapses all whitespace into single spaces.
pub fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Searches `PATH` for a program. An absolute path is returned if the file exists.
pub fn find(program: &str) -> Option<PathBuf> {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default())
        .map(|directory| directory.join(program))
        .find(|path| path.is_file())
}

/// Like [`find`], but also searches the directories that a user's `PATH` may lack.
pub fn find_tool(program: &str) -> Option<PathBuf> {
    [
        "",
        "/usr/local/sbin/",
        "/usr/local/bin/",
        "/usr/sbin/",
        "/sbin/",
    ]
    .iter()
    .find_map(|directory| find(&format!("{directory}{program}")))
}

/// Finds one of hotspare's programs, preferably beside the running one.
pub fn find_own(program: &str) -> Option<PathBuf> {
    let sibling = current_exe().ok().map(|own| own.with_file_name(program));
    sibling
        .filter(|path| path.exists())
        .or_else(|| find_tool(program))
}

pub fn current_exe() -> Result<PathBuf> {
    std::env::current_exe().context(Exit::OsErr, "cannot find this program")
}

/// Blocks the signals in `set` for this thread, and returns a non-blocking descriptor that receives them.
pub fn receive_signals(set: SigSet) -> Result<SignalFd> {
    set.thread_block()
        .and_then(|()| SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC))
        .context(Exit::OsErr, "cannot handle signals")
}

pub fn is_root() -> bool {
    nix::unistd::geteuid().is_root()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_include_the_standard_error() {
        let mut script = cmd!("/bin/sh", "-c", "echo a >&2; echo b >&2; exit 3");
        assert_eq!(
            script.run(),
            Err(failure!(No, "sh failed (exit status: 3): a\nb"))
        );
        assert_eq!(script.read(), Err(failure!(No, "sh failed: a b")));
        assert_eq!(run("/nowhere/x", &[]).unwrap_err().exit, Exit::Unavailable);
    }

    #[test]
    fn input_may_exceed_the_pipe_buffer() {
        let input = "x".repeat(1 << 20);
        assert!(cmd!("cat", "-").feed(&input).unwrap() == input);
    }

    #[test]
    fn a_slow_program_is_killed() {
        assert_eq!(cmd!("sleep", "60").run_within(Duration::ZERO), Ok(None));
    }

    #[test]
    fn finds_programs_by_name_and_by_path() {
        assert!(find_own("sh").is_some());
        assert_eq!(find("/bin/sh"), Some("/bin/sh".into()));
        assert_eq!(find("/bin"), None);
    }
}
