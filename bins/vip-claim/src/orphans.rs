//! Resets clients' connections to a previous primary that vanished in a power cut or partition. A client that is only
//! waiting for a response would otherwise hang until its own timeout.

use hotspare_address::{is_link_scoped, tickle};
use hotspare_daemon::clock;
use hotspare_daemon::say_error;
use hotspare_ipc::{Client, ControlError, ControlReply, ControlRequest};
use std::net::IpAddr;
use std::time::Duration;

/// Delays between rounds, in milliseconds. Packets can be lost, and a client responds at most twice a second (tcp(7),
/// `tcp_invalid_ratelimit`).
const PAUSES: [u64; 4] = [0, 300, 300, 600];
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// Resets the orphaned connections to `ips` in a background thread.
pub fn reset(group: &str, ips: Vec<IpAddr>) {
    let request = ControlRequest::Connections {
        group: group.into(),
    };
    let _ = std::thread::Builder::new()
        .name("orphans".into())
        .spawn(move || {
            if let Err(error) = send_tickles(&request, &ips) {
                say_error!("cannot reset client connections to the previous primary: {error}");
            }
        });
}

fn send_tickles(request: &ControlRequest, ips: &[IpAddr]) -> Result<(), ControlError> {
    let mut leased = Client::leased()?;
    leased.set_timeout(Some(REPLY_TIMEOUT))?;
    let ControlReply::Connections { mut all } = leased.call(request)? else {
        return Ok(());
    };
    all.retain(|(local, _)| ips.contains(&local.ip()) && !is_link_scoped(local.ip()));
    let mut done = Ok(());
    for pause in PAUSES.into_iter().filter(|_| !all.is_empty()) {
        std::thread::sleep(Duration::from_millis(pause));
        let [.., a, b, c, d] = clock::seed().to_ne_bytes();
        done = tickle(&all, u32::from_ne_bytes([a, b, c, d]));
    }
    Ok(done?)
}
