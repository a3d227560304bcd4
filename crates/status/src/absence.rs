//! Finds out why a node does not answer, so that status blames power or network only if nothing else explains it.

use super::assessment::{
    START_ARBITER, START_DAEMONS, advice, missing_arbiter, missing_lease_client,
};
use super::snapshot::Snapshot;
use hotspare_core::eligibility::{Cause, Reason};
use hotspare_daemon::datagrams::Port;
use hotspare_os::prelude::*;
use hotspare_os::process::output;
use std::io::ErrorKind;
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const PROBE_TIMEOUT: Duration = Duration::from_millis(150);

/// Why a node that is up takes no part in a group.
#[derive(Clone, Debug)]
pub struct Absence {
    pub reason: String,
    pub action: String,
}

/// Returns whether the machine at `address` refuses a TCP connection or answers a ping.
pub fn is_up(address: SocketAddr) -> bool {
    let timeout = PROBE_TIMEOUT.as_secs_f32().to_string();
    TcpStream::connect_timeout(&address, PROBE_TIMEOUT)
        .is_err_and(|error| error.kind() == ErrorKind::ConnectionRefused)
        || output(
            "ping",
            &["-nqc1", "-W", &timeout, &address.ip().to_string()],
        )
        .is_some()
}

/// Explains why the daemon at `port` of node `name` does not answer, if its machine is known to be up.
pub fn explain(snapshot: &Snapshot, name: &str, port: Port) -> Option<Absence> {
    let is_voter = matches!(port, Port::Arbiter);
    let applies =
        |reason: &Reason| reason.cause == Cause::ConfigDiffers || (is_voter && reason.restricts());
    if let Some((_, reason)) = snapshot
        .voter_problems()
        .find(|(node, reason)| *node == name && applies(reason))
    {
        return Some(from_report(name, reason));
    }

    let daemon = if is_voter {
        "hotspare-arbiter"
    } else {
        "hotspare-leased"
    };
    if name == snapshot.me {
        let inspect = format!("systemctl status {daemon}");
        let (reason, fix) = if !is_voter {
            (
                missing_lease_client(snapshot)?,
                snapshot.startup_problem.is_none().then_some(START_DAEMONS),
            )
        } else if let Some(reason) = missing_arbiter(snapshot) {
            let is_stopped = snapshot
                .arbiter
                .as_ref()
                .is_err_and(|it| it.exit == Exit::Unavailable);
            (reason, is_stopped.then_some(START_ARBITER))
        } else {
            (format!("{daemon} on {name} does not vote"), None)
        };
        let action = format!("on {name}, run `{}`", fix.unwrap_or(&inspect));
        return Some(Absence { reason, action });
    }

    let port = port.number(&snapshot.config);
    snapshot.details.responding.contains(name).then(|| Absence {
        reason: format!("{name} is unreachable, although its machine is up"),
        action: format!(
            "on {name}, run `hotspare status`; if {daemon} runs there, open UDP port {port} in the firewalls"
        ),
    })
}

fn from_report(name: &str, reason: &Reason) -> Absence {
    let action = match reason.cause {
        Cause::Backoff => format!("wait until {name} has joined"),
        Cause::NoQuorum => {
            format!("wait until {name} has joined, for which it must reach those voters")
        }
        Cause::ConfigDiffers => {
            format!(
                "if {name} was reinstalled, {}; otherwise, {}",
                advice::replace_node(name),
                advice::sync_config()
            )
        }
        _ => format!("on {name}, run `hotspare status`"),
    };
    Absence {
        reason: format!("{name} does not vote: {}", reason.text),
        action,
    }
}
