//! The D-Bus task: watches systemd units and publishes group state. While the bus is unavailable, the last known state
//! remains valid and the task keeps reconnecting.

use super::subscription::Manager;
use super::{
    Outcome, Stopped, Watched, failures, restarts, services, standby, start_path, stop_commands,
    strays,
};
use hotspare_bus::lease1::{self, Lease1};
use hotspare_core::GroupId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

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
pub async fn run(watched: Vec<Watched>, mut requests: Receiver<BusRequest>) {
    let mut known = PendingState::default();
    loop {
        if let Err(Stopped::Bus(error)) = connected(&watched, &mut requests, &mut known).await {
            tracing::debug!("no bus: {error}");
        }
        if requests.is_closed() {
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
    manager: Manager,
    left: usize,
}

impl ConnectionPool {
    /// Returns a connection with capacity for `units` more watches.
    async fn reserve(&mut self, units: usize) -> Outcome<Manager> {
        if self.left < units {
            self.manager = Manager::new(&zbus::Connection::system().await?).await?;
            self.left = UNITS_PER_CONNECTION;
        }
        self.left = self.left.saturating_sub(units);
        Ok(self.manager.clone())
    }
}

async fn connected(
    watched: &[Watched],
    requests: &mut Receiver<BusRequest>,
    known: &mut PendingState,
) -> Outcome {
    let connection = zbus::Connection::system().await?;
    for group in watched {
        connection
            .object_server()
            .at(
                lease1::path(&group.config.name),
                known
                    .states
                    .get(&group.config.name)
                    .cloned()
                    .unwrap_or_default(),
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

    let manager = Manager::new(&connection).await?;
    manager.subscribe().await?;
    let mut pool = ConnectionPool {
        manager: manager.clone(),
        left: UNITS_PER_CONNECTION,
    };
    let mut followers = JoinSet::new();
    if watched.iter().any(|group| !group.config.is_lock()) {
        followers.spawn(strays::reconcile_after_reloads(manager.clone()));
    }
    let interval = strays::idle_interval(u32::try_from(watched.len()).expect("few"));
    for group in watched {
        start_observers(group, interval, &mut pool, &mut followers).await?;
    }

    loop {
        // A group stays pending if the connection fails during its check.
        for group in watched {
            if known.pending_checks.contains(&group.config.id) {
                failures::check(&manager, group).await?;
                known.pending_checks.remove(&group.config.id);
            }
        }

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

/// Starts the observers that follow systemd for one group.
async fn start_observers(
    group: &Watched,
    interval: Duration,
    pool: &mut ConnectionPool,
    tasks: &mut JoinSet<Outcome>,
) -> Outcome {
    let units = group.units.len();
    let (stops_reported, first_stops) = oneshot::channel();
    if !group.standby.is_empty() {
        tasks.spawn(start_path::observe(
            pool.reserve(1).await?,
            group.clone(),
            interval,
        ));
        let watches =
            group.standby.len() + group.config.standby_units.len() + group.fence_units.len();
        let standby = standby::observe(pool.reserve(watches).await?, group.clone());
        tasks.spawn(async move {
            // The prerequisites let the node bid, so the main loop must learn of unfinished stops first.
            if units > 0 && first_stops.await.is_err() {
                return Ok(());
            }
            standby.await
        });
    }

    if units > 0 {
        tasks.spawn(stop_commands::observe(
            pool.reserve(1).await?,
            group.clone(),
            stops_reported,
        ));
        tasks.spawn(strays::observe(
            pool.reserve(units).await?,
            group.clone(),
            interval,
        ));
    }
    if units > 0 || group.config.replica.is_some() {
        tasks.spawn(services::observe(
            pool.reserve(units + 1).await?,
            group.clone(),
        ));
    }

    let mut names = group.units.clone();
    names.retain(|unit| unit.ends_with(".service"));
    names.extend(
        group
            .config
            .volumes
            .iter()
            .map(|volume| format!("hotspare-replicate@{}.service", volume.name)),
    );
    for name in names {
        tasks.spawn(restarts::observe(pool.reserve(1).await?, name));
    }
    Ok(())
}
