//! A long-lived `psql` process, which runs a query in about a millisecond.

use crate::process::one_line;
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::thread::JoinHandle;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(20);
/// The line that follows the output of each query.
const END: &str = "end of result";

pub struct Session {
    psql: Child,
    lines: Receiver<String>,
    /// Returns the last messages once psql has exited.
    errors: Option<JoinHandle<String>>,
}

impl Session {
    pub fn open(mut psql: Command) -> Result<Session> {
        let psql = psql.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut psql = psql.map_err(Exit::OsErr.context("cannot run psql"))?;
        let (stdout, stderr) = (psql.stdout.take().expect("piped"), psql.stderr.take().expect("piped"));
        let (sender, lines) = channel();
        std::thread::spawn(move || text_lines(stdout).try_for_each(|line| sender.send(line)));
        let errors = std::thread::spawn(move || {
            let messages = text_lines(stderr).filter(|line| !line.starts_with("Enter "));
            one_line(&messages.take(20).collect::<Vec<_>>().join(" "))
        });
        Ok(Session { psql, lines, errors: Some(errors) })
    }

    /// Runs `input` and returns its output. psql exits after an error, so the session cannot be used again.
    pub fn query(&mut self, input: &str) -> Result<String> {
        let stdin = self.psql.stdin.as_mut().expect("piped");
        let _ = stdin.write_all(format!("{input}\n\\echo {END}\n").as_bytes()); // an exit is noticed below
        let mut rows = Vec::new();
        loop {
            match self.lines.recv_timeout(TIMEOUT) {
                Ok(line) if line == END => return Ok(rows.join("\n")),
                Ok(line) => rows.push(line),
                Err(RecvTimeoutError::Timeout) => {
                    return Err(error(format!("PostgreSQL did not answer within {} s", TIMEOUT.as_secs())));
                }
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(error(self.errors.take().and_then(|errors| errors.join().ok()).unwrap_or_default()));
                }
            }
        }
    }
}

/// Returns the lines of a stream, whose encoding is the server's.
pub fn text_lines(stream: impl std::io::Read) -> impl Iterator<Item = String> {
    let lines = BufReader::new(stream).split(b'\n').map_while(std::io::Result::ok);
    lines.map(|line| String::from_utf8_lossy(&line).into_owned())
}

impl Drop for Session {
    fn drop(&mut self) {
        let _ = self.psql.kill();
        let _ = self.psql.wait();
    }
}
