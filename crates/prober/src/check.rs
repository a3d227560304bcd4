//! The kinds of check, and how each is run.

use crate::ping;
use clap::Subcommand;
use hotspare_os::child::{is_still_blocked, spawn_within, wait_or_abandon};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

const ENOEXEC: i32 = 8;

/// The type and target of a check.
#[derive(Clone, Debug, Subcommand)]
pub enum Kind {
    /// Send an ICMP echo request and expect a reply (requires CAP_NET_RAW).
    Ping {
        #[arg(value_name = "ADDRESS")]
        address: std::net::IpAddr,
    },
    /// Send an HTTP or HTTPS GET request and expect a status from 200 to 399.
    ///
    /// Redirects are not followed, and certificates are not verified.
    Http {
        #[arg(value_name = "URL")]
        url: String,
    },
    /// Open a TCP connection.
    Tcp {
        #[arg(value_name = "ADDRESS:PORT", value_parser = parse_socket_address)]
        address: SocketAddr,
    },
    /// Run a program and expect exit status 0. On timeout, it is killed along with its children.
    Exec {
        #[arg(value_name = "PROGRAM")]
        program: PathBuf,
        #[arg(
            value_name = "ARGUMENT",
            trailing_var_arg = true,
            allow_hyphen_values = true
        )]
        arguments: Vec<String>,
    },
}

fn parse_socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| {
        "expected an address and a port, for example 127.0.0.1:5432 or [::1]:80".into()
    })
}

/// Why a check has failed.
#[derive(Debug, PartialEq, Eq)]
pub enum CheckError {
    NoAnswer(String),
    WrongAnswer(String),
}

impl std::fmt::Display for CheckError {
    fn fmt(&self, f: &mut std::fmt::Formatter) -> std::fmt::Result {
        let (Self::NoAnswer(text) | Self::WrongAnswer(text)) = self;
        f.write_str(text)
    }
}

/// The last program has passed, so the output of the next run is discarded instead of filling the journal.
static HAS_PASSED: AtomicBool = AtomicBool::new(false);

/// Runs one check.
pub fn ask(kind: &Kind, timeout: Duration) -> Result<(), CheckError> {
    match kind {
        Kind::Ping { address } => ping::ping(*address, timeout).map_err(CheckError::NoAnswer),
        Kind::Http { url } => {
            // The certificate is not verified. It rarely names the local address, and if it has expired,
            // it has done so on every node, so that a failover would only take the service down.
            let tls = ureq::tls::TlsConfig::builder()
                .disable_verification(true)
                .build();
            #[allow(deprecated)]
            // The ring provider lacks post-quantum key exchange, which a probe does not need.
            let _ = rustls::crypto::ring::default_provider().install_default(); // Fails if already installed.
            let config = ureq::Agent::config_builder()
                .tls_config(tls)
                .timeout_global(Some(timeout))
                .max_redirects(0)
                .build();
            let agent = ureq::Agent::new_with_config(config);
            agent
                .get(url)
                .call()
                .map(drop)
                .map_err(|error| match error {
                    ureq::Error::Timeout(_) => CheckError::NoAnswer(timed_out(timeout)),
                    ureq::Error::StatusCode(_) => CheckError::WrongAnswer(error.to_string()),
                    error => CheckError::NoAnswer(error.to_string()),
                })
        }
        Kind::Tcp { address } => TcpStream::connect_timeout(address, timeout)
            .map(drop)
            .map_err(|error| CheckError::NoAnswer(error.to_string())),
        Kind::Exec { program, arguments } => {
            let result = exec(program, arguments, timeout);
            HAS_PASSED.store(result.is_ok(), Ordering::Relaxed);
            result.map_err(CheckError::WrongAnswer)
        }
    }
}

fn timed_out(timeout: Duration) -> String {
    format!("timed out after {} ms", timeout.as_millis())
}

fn exec(program: &Path, arguments: &[String], timeout: Duration) -> Result<(), String> {
    if is_still_blocked(program, timeout) {
        return Err("an earlier run timed out and cannot be killed".into());
    }
    let spawn = |mut command: Command| {
        command
            .args(arguments)
            .stdin(Stdio::null())
            .process_group(0);
        if HAS_PASSED.load(Ordering::Relaxed) {
            command.stdout(Stdio::null()).stderr(Stdio::null());
        }
        spawn_within(command, timeout)
    };
    let child = spawn(Command::new(program))
        .or_else(|error| {
            if error.raw_os_error() != Some(ENOEXEC) {
                return Err(error);
            }
            // As for execvp(3), a file without `#!` is a shell script.
            let mut shell = Command::new("/bin/sh");
            shell.arg(program);
            spawn(shell)
        })
        .map_err(|error| format!("cannot run the program: {error}"))?;
    match wait_or_abandon(program, child, timeout) {
        Ok(Some(status)) if status.success() => Ok(()),
        Ok(Some(status)) => Err(status.to_string()),
        Ok(None) => Err(timed_out(timeout)),
        Err(error) => Err(format!("cannot wait for the program: {error}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_http_timeout_states_the_limit() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", silent.local_addr().unwrap());
        assert_eq!(
            ask(&Kind::Http { url }, Duration::from_millis(50)),
            Err(CheckError::NoAnswer("timed out after 50 ms".into()))
        );
    }
}
