//! The transport of one request: a process whose input and output never block without a limit.

use super::error::RemoteError;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::transport::{GREETING, KEEPALIVE, KEEPALIVE_INTERVAL};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, poll};
use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::process::{Child, Command, Output, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::{Duration, Instant};

const POLL_MILLISECONDS: u8 = 100;

/// The limits of each wait. [`Duration::MAX`] disables one.
#[derive(Clone, Copy)]
pub struct Timeouts {
    pub greeting: Duration,
    /// The longest gap in the output after the greeting.
    pub keepalive: Duration,
    pub reply: Duration,
}

/// A running process. Dropping it closes its input.
pub struct Exchange {
    child: Child,
    timeouts: Timeouts,
    unsent: Vec<u8>,
    stdout: Vec<u8>,
    stderr: Vec<u8>,
    greeted: bool,
    /// The output up to this line is not the process's own, and is dropped.
    pub marker: Option<&'static str>,
    /// Why the process was abandoned.
    error: Option<String>,
}

impl Exchange {
    pub fn start(command: &mut Command, input: String, timeouts: Timeouts) -> io::Result<Exchange> {
        let child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()?;
        for pipe in pipes(&child, true) {
            fcntl(pipe.as_fd(), FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }

        let mut exchange = Exchange {
            child,
            timeouts,
            unsent: input.into(),
            stdout: Vec::new(),
            stderr: Vec::new(),
            greeted: false,
            marker: None,
            error: None,
        };
        exchange.wait_until(|it| it.unsent.is_empty());
        Ok(exchange)
    }

    /// Returns the next line of output, or `None` at its end and after a timeout.
    pub fn line(&mut self) -> Option<String> {
        self.skip_to_marker();
        self.wait_until(|it| it.stdout.contains(&b'\n') || it.child.stdout.is_none());
        let end = self.stdout.iter().position(|byte| *byte == b'\n')?;
        Some(
            String::from_utf8_lossy(self.stdout.drain(..=end).as_slice())
                .trim()
                .to_owned(),
        )
    }

    /// Sends keepalives until the sender of `stop` is dropped.
    pub fn keep_alive(&mut self, stop: &Receiver<()>) {
        while stop.recv_timeout(KEEPALIVE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            self.unsent.push(KEEPALIVE);
            self.transfer();
        }
    }

    /// Closes the input, and returns the remaining output when the process has exited.
    pub fn finish(mut self) -> Result<Output, RemoteError> {
        self.child.stdin = None;
        self.skip_to_marker();
        let mut status = None;
        self.wait_until(|it| {
            status = it.child.try_wait().ok().flatten();
            // A process that ssh leaves in the background may keep standard error open.
            status.is_some() && it.child.stdout.is_none()
        });
        self.transfer();

        match (status, self.error) {
            (Some(status), None) => Ok(Output {
                status,
                stdout: self.stdout,
                stderr: self.stderr,
            }),
            (_, error) => Err(RemoteError::new(
                Exit::Unavailable,
                error.unwrap_or_default(),
            )),
        }
    }

    fn skip_to_marker(&mut self) {
        if let Some(marker) = self.marker.take() {
            while self.line().is_some_and(|it| !it.ends_with(marker)) {}
        }
    }

    fn wait_until(&mut self, mut is_done: impl FnMut(&mut Exchange) -> bool) {
        let mut total = Duration::ZERO;
        let mut idle = Duration::ZERO;
        while self.error.is_none() && !is_done(self) {
            let began = Instant::now();
            // After the end of its output, the process is about to exit.
            let interval = if self.child.stdout.is_some() {
                POLL_MILLISECONDS
            } else {
                1
            };
            let _ = poll(&mut pipes(&self.child, !self.unsent.is_empty()), interval);
            let has_progressed = self.transfer();

            // The time during which this command was suspended does not count.
            let elapsed = began.elapsed().min(Duration::from_secs(1));
            total += elapsed;
            idle = if has_progressed {
                Duration::ZERO
            } else {
                idle + elapsed
            };

            if !self.greeted && total > self.timeouts.greeting {
                self.abandon(
                    total,
                    "hotspare to start; check that ssh and sudo work there without further input",
                );
            } else if self.greeted && idle > self.timeouts.keepalive {
                self.abandon(idle, "a keepalive; check the node and its network");
            } else if total > self.timeouts.reply {
                self.abandon(
                    total,
                    "the reply; check `systemctl list-jobs` and the journal there",
                );
            }
        }
    }

    fn abandon(&mut self, waited: Duration, what: &str) {
        self.error = Some(format!(
            "timed out after {} s waiting for {what}",
            waited.as_secs()
        ));
        self.child.stdin = None;
        let _ = self.child.kill();
    }

    /// Writes and reads what is possible without blocking. Returns whether any output arrived.
    fn transfer(&mut self) -> bool {
        match self
            .child
            .stdin
            .as_mut()
            .map(|stdin| stdin.write(&self.unsent))
        {
            Some(Ok(count)) => drop(self.unsent.drain(..count)),
            Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => {}
            _ => self.unsent.clear(), // The exit status tells why the process does not read.
        }

        let count = receive(&mut self.child.stdout, &mut self.stdout)
            + receive(&mut self.child.stderr, &mut self.stderr);
        self.stderr.retain(|byte| *byte != KEEPALIVE);
        self.greeted = self.greeted || has_greeting(&self.stderr);
        count > 0
    }
}

pub fn has_greeting(stderr: &[u8]) -> bool {
    String::from_utf8_lossy(stderr).contains(GREETING)
}

fn pipes(child: &Child, with_input: bool) -> Vec<PollFd<'_>> {
    let input = child
        .stdin
        .iter()
        .filter(|_| with_input)
        .map(|pipe| PollFd::new(pipe.as_fd(), PollFlags::POLLOUT));
    let outputs = child
        .stdout
        .iter()
        .map(AsFd::as_fd)
        .chain(child.stderr.iter().map(AsFd::as_fd));
    input
        .chain(outputs.map(|pipe| PollFd::new(pipe, PollFlags::POLLIN)))
        .collect()
}

/// Appends the available bytes to `buffer` and returns their number. Closes the pipe at its end.
fn receive(pipe: &mut Option<impl Read>, buffer: &mut Vec<u8>) -> usize {
    let before = buffer.len();
    pipe.take_if(|pipe| {
        !pipe
            .read_to_end(buffer)
            .is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    });
    buffer.len() - before
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_remote_protocol::transport::TIMEOUT;

    const LONG: Timeouts = Timeouts {
        greeting: TIMEOUT,
        keepalive: TIMEOUT,
        reply: TIMEOUT,
    };
    const SHORT: Duration = Duration::from_millis(200);

    fn start(script: &str, input: String, timeouts: Timeouts) -> Exchange {
        Exchange::start(
            Command::new("sh").args(["-c", script, GREETING]),
            input,
            timeouts,
        )
        .unwrap()
    }

    #[test]
    fn a_hung_process_times_out_even_if_it_does_not_read() {
        for (script, timeouts, cause) in [
            (
                "kill -STOP $$",
                Timeouts {
                    greeting: SHORT,
                    ..LONG
                },
                "to start",
            ),
            (
                "printf \"$0\" >&2; kill -STOP $$",
                Timeouts {
                    keepalive: SHORT,
                    ..LONG
                },
                "keepalive",
            ),
            (
                "kill -STOP $$",
                Timeouts {
                    keepalive: Duration::ZERO,
                    reply: SHORT,
                    ..LONG
                },
                "the reply",
            ),
        ] {
            for size in [1, 1 << 20] {
                let mut exchange = start(script, " ".repeat(size), timeouts);
                assert_eq!(exchange.line(), None);
                assert!(
                    exchange
                        .finish()
                        .is_err_and(|error| error.unreachable && error.reason.contains(cause))
                );
            }
        }
    }

    #[test]
    fn keepalives_extend_the_wait() {
        let script = r#"printf "$0" >&2; while printf '\0' >&2; do sleep 0.1; done"#;
        let timeouts = Timeouts {
            keepalive: Duration::from_secs(2),
            reply: Duration::from_secs(3),
            ..LONG
        };
        assert!(
            start(script, String::new(), timeouts)
                .finish()
                .is_err_and(|error| error.reason.contains("the reply"))
        );
    }

    #[test]
    fn large_output_on_both_pipes_does_not_block() {
        let mut exchange = start("echo first; tee /dev/stderr", "x".repeat(1 << 20), LONG);
        assert_eq!(exchange.line().as_deref(), Some("first"));
        assert!(
            exchange.finish().is_ok_and(
                |output| output.stdout.len() == 1 << 20 && output.stderr == output.stdout
            )
        );
    }

    #[test]
    fn the_output_before_the_marker_is_dropped() {
        let start = || {
            let mut exchange = start(
                "date; sleep 0.2; printf welcome; echo MARK; echo own",
                String::new(),
                LONG,
            );
            exchange.marker = Some("MARK");
            exchange
        };
        assert_eq!(start().line().as_deref(), Some("own"));
        assert!(start().finish().is_ok_and(|it| it.stdout == b"own\n"));
    }
}
