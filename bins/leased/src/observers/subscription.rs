//! The signals and proxies through which the observers follow systemd.

use super::services::{PropertiesChanged, UNIT_INTERFACE, proxy};
use super::{Outcome, Stopped};
use futures_util::StreamExt;
use futures_util::stream::{BoxStream, SelectAll, unfold};
use hotspare_bus::systemd::{ManagerProxy, ReloadingStream, ServiceProxy, UnitProxy};
use tokio::sync::watch;
use tokio::task::JoinSet;
use zbus::proxy::CacheProperties;
use zbus::{OwnedObjectPath, OwnedVariant, Proxy};

pub type Manager = ManagerProxy<'static>;

pub enum Change {
    /// The named unit has a new state. Its initial state also arrives as a change.
    State(String, String),
    Reloading,
    Reloaded,
}

/// The reloads of systemd, and the state changes of some units.
pub struct Subscription {
    reloads: ReloadingStream,
    states: SelectAll<BoxStream<'static, Change>>,
    followers: JoinSet<Outcome>,
}

impl Subscription {
    pub async fn new(manager: &Manager) -> Outcome<Self> {
        Ok(Self {
            reloads: manager.receive_reloading().await?,
            states: SelectAll::new(),
            followers: JoinSet::new(),
        })
    }

    /// Adds the `ActiveState` of a unit.
    pub async fn watch(&mut self, manager: &Manager, name: &str) -> Outcome {
        self.add(manager, name, "ActiveState").await
    }

    /// Adds a string property of a unit. Only its latest value is kept.
    pub async fn add(&mut self, manager: &Manager, name: &str, key: &'static str) -> Outcome {
        let (sender, latest) = watch::channel(String::new());
        let unit = proxy(manager, name).await?;
        self.followers.spawn(follow(unit, key, sender));

        let changes = unfold((name.to_owned(), latest), |(name, mut latest)| async move {
            latest.changed().await.ok()?;
            let change = Change::State(name.clone(), latest.borrow_and_update().clone());
            Some((change, (name, latest)))
        });
        self.states.push(changes.boxed());
        Ok(())
    }

    pub fn forget_units(&mut self) {
        self.states.clear();
        self.followers = JoinSet::new();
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

/// Follows one property. A property stream of zbus would fetch and cache all of them.
async fn follow(unit: Proxy<'static>, key: &'static str, latest: watch::Sender<String>) -> Outcome {
    let mut signals = unit.receive_signal("PropertiesChanged").await?;
    let mut value: Option<OwnedVariant> = unit.call("Get", &(UNIT_INTERFACE, key)).await.ok();
    loop {
        if let Some(state) = value.and_then(|value| String::try_from(value).ok()) {
            latest.send_replace(state);
        }

        let signal = signals.next().await.ok_or(Stopped::Closed)?;
        let (_, mut changed, _): PropertiesChanged = signal.body().deserialize()?;
        value = changed.remove(key);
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
