//! A long-lived SQL client process, which runs a query in about a millisecond.

use crate::{error, process};
use hotspare_os::prelude::*;
use hotspare_os::process::one_line;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, TryRecvError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

const EXIT_TIMEOUT: Duration = Duration::from_millis(100);
/// The end of the line that follows the output of each query.
const END: &str = "end of result";

pub struct Session {
    client: Child,
    /// The client's command that prints the text `{}`.
    echo: &'static str,
    timeout: Duration,
    lines: Receiver<String>,
    /// Returns the last messages once the client has exited.
    errors: Option<JoinHandle<String>>,
}

impl Session {
    pub fn open(mut command: Command, echo: &'static str, timeout: Duration) -> Result<Self> {
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut client = process::spawn(&mut command)?;
        let stdout = client.stdout.take().expect("piped");
        let stderr = client.stderr.take().expect("piped");

        let (sender, lines) = channel();
        std::thread::spawn(move || text_lines(stdout).try_for_each(|line| sender.send(line)));
        let errors = std::thread::spawn(move || {
            // A password prompt is not an error.
            let messages = text_lines(stderr).filter(|line| !line.starts_with("Enter "));
            one_line(&messages.take(20).collect::<Vec<_>>().join(" "))
        });

        Ok(Self {
            client,
            echo,
            timeout,
            lines,
            errors: Some(errors),
        })
    }

    /// Runs `input` and returns its output. The client exits after an error, so the session cannot be used again.
    /// Keeps waiting after a timeout if the server `is_busy` rather than hung.
    pub fn query(&mut self, input: &str, is_busy: impl Fn() -> bool) -> Result<String> {
        let mut rows = Vec::new();
        self.send(input);
        loop {
            match self.lines.recv_timeout(self.timeout) {
                Ok(line) if line.ends_with(END) => return Ok(rows.join("\n")),
                Ok(line) => rows.push(line),
                Err(RecvTimeoutError::Timeout) if is_busy() => {
                    hotspare_daemon::notify::ping_watchdog()
                }
                Err(RecvTimeoutError::Timeout) => {
                    fail!(
                        No,
                        "the server did not answer within {} s",
                        self.timeout.as_secs()
                    );
                }
                Err(RecvTimeoutError::Disconnected) => return Err(self.failure()),
            }
        }
    }

    /// Starts `input` without waiting for it.
    pub fn send(&mut self, input: &str) {
        let stdin = self.client.stdin.as_mut().expect("piped");
        let end = self.echo.replace("{}", END);
        let _ = stdin.write_all(format!("{input}\n{end}\n").as_bytes()); // the reader notices an exit
    }

    /// Returns how many inputs have completed since the last call, and discards their output.
    pub fn completed(&mut self) -> Result<usize> {
        let mut count = 0;
        loop {
            match self.lines.try_recv() {
                Ok(line) => count += usize::from(line.ends_with(END)),
                Err(TryRecvError::Empty) => return Ok(count),
                Err(TryRecvError::Disconnected) => return Err(self.failure()),
            }
        }
    }

    fn failure(&mut self) -> Failure {
        error(
            self.errors
                .take()
                .and_then(|errors| errors.join().ok())
                .unwrap_or_default(),
        )
    }
}

/// Returns the lines of a stream, whose encoding is the server's.
pub fn text_lines(stream: impl std::io::Read) -> impl Iterator<Item = String> {
    let lines = BufReader::new(stream)
        .split(b'\n')
        .map_while(std::io::Result::ok);
    lines.map(String::from_utf8_lossy_owned)
}

impl Drop for Session {
    fn drop(&mut self) {
        // An idle client logs out at the end of its input. MariaDB would log a warning for one that is killed.
        drop(self.client.stdin.take());
        let _ = self.lines.recv_timeout(EXIT_TIMEOUT);
        let _ = self.client.kill();
        let _ = self.client.wait();
    }
}
