//! The signals and proxies through which the observers follow systemd.

use super::{Outcome, Stopped};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, SelectAll};
use hotspare_bus::systemd::{ManagerProxy, ReloadingStream, ServiceProxy, UnitProxy};
use zbus::OwnedObjectPath;
use zbus::proxy::{CacheProperties, PropertyChanged, PropertyStream};

pub type Manager = ManagerProxy<'static>;

pub enum Change {
    /// The named unit has a new state. Its initial state also arrives as a change.
    State(String, PropertyChanged<'static, String>),
    Reloading,
    Reloaded,
}

/// The reloads of systemd, and the state changes of some units.
pub struct Subscription {
    reloads: ReloadingStream,
    states: SelectAll<BoxStream<'static, Change>>,
}

impl Subscription {
    pub async fn new(manager: &Manager) -> Outcome<Self> {
        Ok(Self {
            reloads: manager.receive_reloading().await?,
            states: SelectAll::new(),
        })
    }

    /// Adds the `ActiveState` of a unit.
    pub async fn watch(&mut self, manager: &Manager, name: &str) -> Outcome {
        let path = manager.load_unit(name).await?;
        let unit = UnitProxy::builder(manager.inner().connection())
            .path(path)
            .build()
            .await?;
        self.add(name.into(), unit.receive_active_state_changed().await);
        Ok(())
    }

    pub fn add(&mut self, unit: String, states: PropertyStream<'static, String>) {
        self.states.push(
            states
                .map(move |state| Change::State(unit.clone(), state))
                .boxed(),
        );
    }

    pub fn forget_units(&mut self) {
        self.states.clear();
    }

    /// Waits for a change. Cancelling this loses none.
    pub async fn next(&mut self) -> Outcome<Change> {
        // Only the reloads end with the connection.
        let reload = tokio::select! {
            Some(change) = self.states.next() => return Ok(change),
            reload = self.reloads.next() => reload.ok_or(Stopped::Closed)?,
        };
        let is_active = reload.args()?.active;
        Ok(if is_active {
            Change::Reloading
        } else {
            Change::Reloaded
        })
    }
}

/// Loads a unit. Like the other proxies here, the result caches nothing, and so needs no match rule.
pub async fn load_unit(manager: &Manager, name: &str) -> zbus::Result<UnitProxy<'static>> {
    unit_at(manager, manager.load_unit(name).await?).await
}

pub async fn unit_at(manager: &Manager, path: OwnedObjectPath) -> zbus::Result<UnitProxy<'static>> {
    UnitProxy::builder(manager.inner().connection())
        .path(path)
        .cache_properties(CacheProperties::No)
        .build()
        .await
}

pub async fn service_at(
    manager: &Manager,
    path: OwnedObjectPath,
) -> zbus::Result<ServiceProxy<'static>> {
    ServiceProxy::builder(manager.inner().connection())
        .path(path)
        .cache_properties(CacheProperties::No)
        .build()
        .await
}
