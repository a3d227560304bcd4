//! The D-Bus task: watches systemd units and publishes group state. While the bus is unavailable, the last known state
//! remains valid and the task keeps reconnecting.

use crate::events::{GroupEvent, WatchedGroup};
use crate::{failures, restarts, services, standby, start_path, stop_commands, strays};
use hotspare_bus::lease1::{self, Lease1};
use hotspare_bus::systemd::ManagerProxy;
use hotspare_core::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc::{Receiver, Sender};

/// Delay between connection attempts.
const RETRY: Duration = Duration::from_millis(500);

/// Units watched per connection. The bus allows a connection 128 pending calls and 512 match rules.
const UNITS_PER_CONNECTION: usize = 96;

/// A request from the main loop to the D-Bus task.
pub enum BusRequest {
    /// Publish the state of the named group.
    Publish(String, Lease1),
    /// Check whether a unit of the primary role has failed.
    CheckFailedUnits(GroupId),
}

/// Requests that are retained across reconnections.
#[derive(Default)]
struct PendingState {
    /// The latest state of each group.
    states: BTreeMap<String, Lease1>,
    /// Groups that still need a check for failed units.
    pending_checks: BTreeSet<GroupId>,
}

impl PendingState {
    fn note(&mut self, request: BusRequest) {
        match request {
            BusRequest::Publish(name, state) => drop(self.states.insert(name, state)),
            BusRequest::CheckFailedUnits(group) => drop(self.pending_checks.insert(group)),
        }
    }
}

/// Watches units and serves requests until the main loop exits.
pub async fn run(
    watched: Vec<WatchedGroup>,
    changes: Sender<(GroupId, GroupEvent)>,
    mut requests: Receiver<BusRequest>,
) {
    let mut known = PendingState::default();
    loop {
        if let Err(error) = connected(&watched, &changes, &mut requests, &mut known).await {
            tracing::debug!("no bus: {error}");
        }
        if changes.is_closed() {
            return;
        }
        tokio::time::sleep(RETRY).await;
        while let Ok(request) = requests.try_recv() {
            known.note(request);
        }
    }
}

/// Spreads unit watches over several bus connections.
struct ConnectionPool {
    manager: ManagerProxy<'static>,
    left: usize,
}

impl ConnectionPool {
    /// Returns a connection with capacity for `units` more watches.
    async fn reserve(&mut self, units: usize) -> zbus::Result<ManagerProxy<'static>> {
        if self.left < units {
            self.manager = ManagerProxy::new(&zbus::Connection::system().await?).await?;
            self.left = UNITS_PER_CONNECTION;
        }
        self.left = self.left.saturating_sub(units);
        Ok(self.manager.clone())
    }
}

async fn connected(
    watched: &[WatchedGroup],
    changes: &Sender<(GroupId, GroupEvent)>,
    requests: &mut Receiver<BusRequest>,
    known: &mut PendingState,
) -> zbus::Result<()> {
    let connection = zbus::Connection::system().await?;
    for item in watched {
        connection
            .object_server()
            .at(
                lease1::path(&item.name),
                known.states.get(&item.name).cloned().unwrap_or_default(),
            )
            .await?;
    }
    let refused = |error: &zbus::Error| {
        tracing::warn!(
            "cannot acquire the D-Bus name {} yet: {error}",
            lease1::NAME
        )
    };
    tokio::spawn(hotspare_bus::own(
        connection.clone(),
        lease1::NAME.into(),
        refused,
    ));
    let manager = ManagerProxy::new(&connection).await?;
    manager.subscribe().await?;
    let mut pool = ConnectionPool {
        manager: manager.clone(),
        left: UNITS_PER_CONNECTION,
    };
    let mut followers = tokio::task::JoinSet::new();
    let groups = u32::try_from(watched.len()).expect("few");
    for item in watched {
        let (stops_reported, first_stops) = tokio::sync::oneshot::channel();
        if !item.standby.is_empty() {
            let interval = strays::idle_interval(groups);
            followers.spawn(start_path::follow(
                pool.reserve(1).await?,
                item.clone(),
                interval,
                changes.clone(),
            ));
            let watches = item.standby.len() + item.standby_units.len() + item.fence_units.len();
            let (manager, item, changes) =
                (pool.reserve(watches).await?, item.clone(), changes.clone());
            followers.spawn(async move {
                // The prerequisites let the node bid, so the main loop must learn of unfinished stops first.
                if !item.units.is_empty() && first_stops.await.is_err() {
                    return Ok(());
                }
                standby::follow(manager, item, changes).await
            });
        }
        if !item.units.is_empty() {
            let manager = pool.reserve(1).await?;
            followers.spawn(stop_commands::follow(
                manager,
                item.clone(),
                changes.clone(),
                stops_reported,
            ));
            let (manager, item, changes) = (
                pool.reserve(item.units.len()).await?,
                item.clone(),
                changes.clone(),
            );
            followers.spawn(async move { strays::follow(manager, item, groups, changes).await });
        }
        if !item.units.is_empty() || item.replica.is_some() {
            let manager = pool.reserve(item.units.len() + 1).await?;
            followers.spawn(services::follower::follow(
                manager,
                item.clone(),
                changes.clone(),
            ));
        }
        for service in item
            .units
            .iter()
            .filter(|unit| unit.ends_with(".service"))
            .chain(&item.engines)
        {
            let (manager, service) = (pool.reserve(1).await?, service.clone());
            followers.spawn(async move { restarts::wake_on_restart(manager, &service).await });
        }
    }
    loop {
        failures::check(&manager, watched, changes, &mut known.pending_checks).await?;
        let request = tokio::select! {
            Some(ended) = followers.join_next() => return ended.unwrap_or(Ok(())), // the connection is gone
            request = requests.recv() => request,
        };
        let Some(request) = request else {
            return Ok(());
        };
        if let BusRequest::Publish(name, state) = &request {
            let interface = connection
                .object_server()
                .interface::<_, Lease1>(lease1::path(name))
                .await?;
            interface
                .get_mut()
                .await
                .update(state.clone(), interface.signal_emitter())
                .await?;
        }
        known.note(request);
    }
}
