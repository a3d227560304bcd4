//! Loads a configuration in bounded time, because systemd is waiting.
//!
//! A child process parses each text first. It is killed if it takes too long, and a crash does not affect the generator.

use hotspare_config::{Config, limits};
use hotspare_daemon::active_config::{truncate_error, with_records};
use hotspare_daemon::permissions;
use hotspare_os::cmd;
use hotspare_os::files;
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, ExitCode, Stdio};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// The first argument of the child process that validates a file.
pub const VALIDATE_VERB: &str = "try";
/// The CPU time limit for validation. Wall-clock time would be unreliable during boot. Parsing takes a few milliseconds,
/// but up to a hundred times longer in a virtual machine on a busy host, where steal time is included.
const CPU_MAX: Duration = Duration::from_secs(1);
/// The wall-clock limit, for kernels that do not report CPU time.
const WAIT_MAX: Duration = Duration::from_secs(10);

/// Loads configurations and caches them by content.
#[derive(Default)]
pub struct ConfigLoader {
    cache: Vec<(Vec<u8>, Rc<Config>)>,
}

impl ConfigLoader {
    /// Loads the configuration in `file`.
    pub fn read(&mut self, file: &Path) -> Result<Rc<Config>, String> {
        let text = bytes(file).map_err(|why| format!("{}: {why}", file.display()))?;
        if let Some((_, config)) = self.cache.iter().find(|(cached, _)| *cached == text) {
            return Ok(config.clone());
        }
        validate_in_child(file, &text)?;
        let text = match file == Path::new(hotspare_config::PATH) {
            true => with_records(text),
            false => text,
        };
        let config = Rc::new(
            hotspare_config::load_from(file, &text).map_err(|error| truncate_error(&error))?,
        );
        self.cache.push((text, config.clone()));
        Ok(config)
    }

    /// Returns the text that `config` was loaded from.
    pub fn text_of(&self, config: &Config) -> Option<&[u8]> {
        self.cache
            .iter()
            .find(|(_, cached)| **cached == *config)
            .map(|(text, _)| text.as_slice())
    }
}

fn bytes(file: &Path) -> Result<Vec<u8>, String> {
    let metadata = std::fs::metadata(file).map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("not a regular file".into()); // reading a FIFO would block
    }
    if metadata.len() > limits::FILE as u64 {
        return Err(format!(
            "file is too large ({} KiB; the limit is {} KiB)",
            metadata.len() >> 10,
            limits::FILE >> 10
        ));
    }
    if let Some(why) = permissions::unreadable(file) {
        return Err(why);
    }
    hotspare_config::read(file).map_err(|error| error.to_string())
}

/// Validates the text on stdin, in the child process. The error is kept short enough to fit into the pipe buffer.
pub fn validate_stdin(file: &Path) -> ExitCode {
    let mut text = Vec::new();
    if std::io::stdin().read_to_end(&mut text).is_err() {
        return ExitCode::FAILURE;
    }
    match hotspare_config::load_from(file, &text) {
        Ok(_) => ExitCode::SUCCESS,
        Err(error) => {
            hotspare_daemon::print(truncate_error(&error));
            ExitCode::FAILURE
        }
    }
}

fn validate_in_child(file: &Path, text: &[u8]) -> Result<(), String> {
    let mut child = cmd!("/proc/self/exe", VALIDATE_VERB, file)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(|error| format!("{}: cannot start the parser: {error}", file.display()))?;
    // Pass the text instead of the path, because the file may change. A thread is needed if it exceeds the pipe buffer.
    if let Some(mut pipe) = child.stdin.take() {
        let text = text.to_owned();
        std::thread::spawn(move || pipe.write_all(&text));
    }

    let began = Instant::now();
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status,
            Ok(None) if cpu_time(&child) < CPU_MAX && began.elapsed() < WAIT_MAX => {
                std::thread::sleep(Duration::from_millis(1));
            }
            _ => {
                let _ = child.kill();
                let _ = child.wait();
                return Err(format!(
                    "{}: parsing timed out; is this a hotspare configuration?",
                    file.display()
                ));
            }
        }
    };
    if status.success() {
        return Ok(());
    }

    let mut why = String::new();
    let _ = child
        .stdout
        .take()
        .map(|mut stdout| stdout.read_to_string(&mut why));
    Err(if why.is_empty() {
        format!("{}: the parser failed ({status})", file.display())
    } else {
        why
    })
}

/// Returns the CPU time that `child` has used, from `/proc/PID/schedstat`.
fn cpu_time(child: &Child) -> Duration {
    let text = files::read_or_empty(format!("/proc/{}/schedstat", child.id()));
    text.split(' ')
        .next()
        .and_then(|spent| spent.parse().ok())
        .map_or(Duration::ZERO, Duration::from_nanos)
}
