//! Feeds the SQL that one program prints to a client.

use crate::process::{one_line, program_name};
use crate::session::text_lines;
use crate::{Result, error};
use hotspare_daemon::Exit;
use std::process::{Child, Command, Stdio};

fn spawn(command: &mut Command) -> Result<Child> {
    command.stderr(Stdio::piped()).spawn().map_err(Exit::OsErr.context(format!("cannot run {}", program_name(command))))
}

/// Waits for a program. The error contains its last message, which follows any echo of the user's data.
fn finish(command: &Command, mut child: Child) -> Result<()> {
    let messages = text_lines(child.stderr.take().expect("piped"));
    let message = messages.filter(|line| !line.is_empty()).last().unwrap_or_default();
    match child.wait() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(error(format!("{} failed: {}", program_name(command), one_line(&message)))),
    }
}

/// Runs both programs, and fails if either does. Meanwhile it calls `pause` repeatedly.
pub fn run(mut source: Command, mut client: Command, pause: &mut dyn FnMut()) -> Result<()> {
    client.args(["--binary-mode", "--max-allowed-packet=1G"]);
    let mut consumer = spawn(client.stdin(Stdio::piped()).stdout(Stdio::null()))?;
    let mut producer = spawn(source.stdin(Stdio::null()).stdout(Stdio::piped()))?;
    let (mut from, mut to) = (producer.stdout.take().expect("piped"), consumer.stdin.take().expect("piped"));
    std::thread::scope(|scope| {
        let copied = scope.spawn(move || std::io::copy(&mut from, &mut to).map(drop));
        let produced = scope.spawn(|| finish(&source, producer));
        let consumed = scope.spawn(|| finish(&client, consumer));
        while !consumed.is_finished() {
            pause();
        }
        let [produced, consumed] = [produced, consumed].map(|thread| thread.join().expect("it does not panic"));
        let copied = copied.join().expect("it does not panic");
        // The first program to fail takes the other one with it.
        match copied {
            Ok(()) => produced.and(consumed),
            Err(cause) => consumed.and(Err(error(format!("cannot pass SQL to the client: {cause}")))),
        }
    })
}
