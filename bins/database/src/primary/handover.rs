//! Prepares a planned handover while the database still serves, so that the stop and the promotion are short.

use crate::adapter::{Connection, Replication};
use crate::cluster::GroupClient;
use crate::{error, select};
use hotspare_daemon::say_error;
use hotspare_ipc::{Client, ControlReply, ControlRequest};
use hotspare_os::prelude::*;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A backlog that takes no longer than this to apply is acceptable as part of the outage.
const LAG_MAX: Duration = Duration::from_secs(2);
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// The monitor of a standby copies a new replication slot within this time.
const CONSUMER_TIMEOUT: Duration = Duration::from_secs(10);

/// The latest state of the in-sync standbys.
pub type Standbys = Arc<Mutex<Replication>>;

/// Answers the lease client's requests until the process ends.
pub fn serve(cluster: &GroupClient, standbys: &Standbys) {
    loop {
        let mut client = Client::leased();
        let mut flushed = None;
        while let Ok(client) = &mut client
            && let Ok(ControlReply::Flush) = client.call(&ControlRequest::AwaitFlush {
                group: cluster.group.clone(),
                flushed,
            })
        {
            // A server that does not work must still be able to hand over.
            let checkpoint = select::open_for(cluster).and_then(|mut adapter| adapter.checkpoint());
            if let Err(failure) = &checkpoint {
                say_error!("cannot write a checkpoint before the switchover: {failure}");
            }
            let result = await_consumers(cluster, standbys, checkpoint.is_ok())
                .and_then(|()| await_standbys(standbys));
            flushed = Some(
                result
                    .inspect_err(|it| say_error!("aborting the switchover: {it}"))
                    .is_ok(),
            );
        }
        thread::sleep(Duration::from_secs(1));
    }
}

/// Waits until every standby could serve the other consumers of the log.
///
/// A check that fails does not prevent a switchover. It is repeated first if this server `is_working`, because a new
/// standby takes some seconds to accept the primary's login.
fn await_consumers(cluster: &GroupClient, standbys: &Standbys, is_working: bool) -> Result {
    let Ok(mut adapter) = select::open_for(cluster) else {
        return Ok(());
    };
    let began = Instant::now();
    loop {
        let obstacle = read(standbys)
            .connections
            .iter()
            .filter_map(|standby| cluster.peer(&standby.node))
            .filter_map(|standby| {
                adapter
                    .handover_obstacle(cluster, standby)
                    .map_err(|failure| failure.prefix(format!("cannot check {}", standby.name)))
                    .transpose()
            })
            .min_by_key(Result::is_err);
        let is_late = began.elapsed() > CONSUMER_TIMEOUT;
        match obstacle {
            None => return Ok(()),
            Some(Ok(obstacle)) if is_late => return Err(error(obstacle)),
            Some(Err(failure)) if is_late || !is_working => {
                say_error!("{failure}");
                return Ok(());
            }
            Some(_) => thread::sleep(Duration::from_secs(1)),
        }
    }
}

/// Waits for the standbys that are working through a backlog. One that is blocked is released by its promotion.
fn await_standbys(standbys: &Standbys) -> Result {
    let began = Instant::now();
    loop {
        let before = read(standbys);
        let deadline = Instant::now() + LAG_MAX;
        let mut behind = before.connections.clone();
        while !behind.is_empty() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
            behind = read(standbys).connections;
            behind.retain(|standby| standby.applied < before.position);
        }

        let has_moved = |now: &Connection| {
            before
                .connections
                .iter()
                .any(|it| it.node == now.node && it.applied < now.applied)
        };
        let Some(busy) = behind
            .iter()
            .find(|standby| standby.applying || has_moved(standby))
        else {
            return Ok(());
        };
        if began.elapsed() > CATCH_UP_TIMEOUT {
            fail!(
                No,
                "{} is still applying its backlog",
                busy.node,
                help = "Try again when it has caught up."
            );
        }
    }
}

fn read(standbys: &Standbys) -> Replication {
    standbys
        .lock()
        .expect("no thread panics with the lock")
        .clone()
}
