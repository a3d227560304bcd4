//! The D-Bus task: watches systemd units. While the bus is unavailable, the last known state
//! remains valid and the task keeps reconnecting.

use super::subscription::Manager;
use super::{
    Outcome, Stopped, Watched, failures, restarts, services, standby, start_path, stop_commands,
    strays,
};
use hotspare_core::GroupId;
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc::Receiver;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

/// Delay between connection attempts.
const RETRY: Duration = Duration::from_millis(500);

/// Units watched per connection. The bus allows a connection 128 pending calls and 512 match rules.
const UNITS_PER_CONNECTION: usize = 96;

/// Watches units until the main loop exits. It checks the groups that `requests` names for failed units.
pub async fn run(watched: Vec<Watched>, mut requests: Receiver<GroupId>) -> Outcome {
    let mut pending = BTreeSet::new();
    while !requests.is_closed() {
        if let Err(Stopped::Bus(error)) = connected(&watched, &mut requests, &mut pending).await {
            tracing::debug!("no bus: {error}");
        }
        tokio::time::sleep(RETRY).await;
        while let Ok(group) = requests.try_recv() {
            pending.insert(group);
        }
    }
    Ok(())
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
    requests: &mut Receiver<GroupId>,
    pending: &mut BTreeSet<GroupId>,
) -> Outcome {
    let manager = Manager::new(&zbus::Connection::system().await?).await?;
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
            if pending.contains(&group.config.id) {
                failures::check(&manager, group).await?;
                pending.remove(&group.config.id);
            }
        }

        let request = tokio::select! {
            Some(ended) = followers.join_next() => return ended.unwrap_or(Ok(())), // the connection is gone
            () = manager.inner().connection().closed() => return Ok(()),
            request = requests.recv() => request,
        };
        pending.insert(request.ok_or(Stopped::Closed)?);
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
