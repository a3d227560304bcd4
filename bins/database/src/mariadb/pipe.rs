//! Runs MariaDB's programs with their input or output piped.

use crate::session::text_lines;
use hotspare_os::prelude::*;
use hotspare_os::process::{name, one_line};
use std::process::{Child, Command, Stdio};
use std::thread::{self, JoinHandle};

/// A program that is killed if it is dropped.
pub struct Running {
    pub process: Child,
    name: String,
    message: Option<JoinHandle<String>>,
}

pub fn spawn(command: &mut Command) -> Result<Running> {
    let name = name(command);
    let mut process = crate::process::spawn(command.stderr(Stdio::piped()))?;
    let lines = text_lines(process.stderr.take().expect("piped")).filter(|line| !line.is_empty());

    // The client's error follows an echo of the user's data. The other programs log more after their first error.
    let is_client = name == "mariadb";
    let is_cause = move |line: &str| {
        !is_client
            && ["ERROR", "Error", "error:", "failed"]
                .iter()
                .any(|it| line.contains(it))
    };
    let message = thread::spawn(move || {
        lines.fold(
            String::new(),
            |kept, line| if is_cause(&kept) { kept } else { line },
        )
    });
    Ok(Running {
        process,
        name,
        message: Some(message),
    })
}

impl Running {
    pub fn finish(mut self) -> Result {
        if self.process.wait().is_ok_and(|status| status.success()) {
            return Ok(());
        }
        let message = self
            .message
            .take()
            .and_then(|thread| thread.join().ok())
            .unwrap_or_default();
        Err(failure!(No, "{} failed: {}", self.name, one_line(&message)))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// Feeds the SQL that `source` prints to `client`, and fails if either does. Meanwhile it pings the watchdog.
pub fn run(mut source: Command, mut client: Command) -> Result {
    // Comments are part of the text of a stored program.
    client.args(["--binary-mode", "--comments", "--max-allowed-packet=1G"]);
    let mut consumer = spawn(client.stdin(Stdio::piped()).stdout(Stdio::null()))?;
    let mut producer = spawn(source.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let mut from = producer.process.stdout.take().expect("piped");
    let mut to = consumer.process.stdin.take().expect("piped");

    thread::scope(|scope| {
        let copied = scope.spawn(move || std::io::copy(&mut from, &mut to).map(drop));
        let produced = scope.spawn(|| producer.finish());
        let consumed = scope.spawn(|| consumer.finish());
        while !consumed.is_finished() {
            hotspare_daemon::notify::ping_watchdog();
            thread::sleep(std::time::Duration::from_millis(10));
        }
        let [produced, consumed] =
            [produced, consumed].map(|thread| thread.join().expect("it does not panic"));
        let copied = copied.join().expect("it does not panic");
        // The first program to fail takes the other one with it.
        match copied {
            Ok(()) => produced.and(consumed),
            Err(cause) => consumed.and(Err(failure!(No, "cannot pass SQL to the client: {cause}"))),
        }
    })
}
