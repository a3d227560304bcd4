//! Monitors the units and interfaces that a standby needs.

use super::subscription::{Manager, Subscription};
use super::{Outcome, Watched};
use crate::events::{GroupEvent, MissingPrerequisites};
use hotspare_bus::systemd;
use std::collections::BTreeSet;
use std::time::Duration;

/// Interval for rechecking missing units.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Interval for polling interfaces.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

impl MissingPrerequisites {
    pub fn is_empty(&self) -> bool {
        self.inactive.is_empty() && self.unloadable.is_empty() && self.interfaces.is_empty()
    }

    /// Returns whether a problem can clear without a signal. systemd does not signal that a unit became loadable, nor
    /// changes of a unit that it loaded later.
    fn needs_polling(&self) -> bool {
        !self.unloadable.is_empty()
            || self.cannot_fence
            || !self.failed_standby_units.is_empty()
            || self.inactive.iter().any(|unit| unit.ends_with(".path"))
    }
}

/// Reports the missing prerequisites now and on every change.
pub async fn observe(manager: Manager, group: Watched) -> Outcome {
    let mut subscription = Subscription::new(&manager).await?;

    let fence_paths: Vec<String> = group
        .fence_units
        .iter()
        .filter(|unit| unit.ends_with(".path"))
        .cloned()
        .collect();
    for name in group
        .standby
        .iter()
        .chain(&group.config.standby_units)
        .chain(&fence_paths)
    {
        subscription.watch(&manager, name).await?;
    }

    loop {
        let can_fence = fence_paths.is_empty()
            || (systemd::inactive(&manager, &fence_paths).await?.is_empty()
                && systemd::unloadable(&manager, &group.fence_units)
                    .await?
                    .is_empty());
        let lacks = MissingPrerequisites {
            unloadable: systemd::unloadable(&manager, &group.units).await?,
            inactive: systemd::inactive(&manager, &group.standby).await?,
            interfaces: missing(&group.interfaces),
            failed_standby_units: systemd::broken(&manager, &group.config.standby_units).await?,
            cannot_fence: !can_fence,
        };
        let needs_polling = lacks.needs_polling();
        let interfaces = lacks.interfaces.clone();
        group.report(GroupEvent::Prerequisites(lacks)).await?;

        tokio::select! {
            change = subscription.next() => drop(change?),
            () = tokio::time::sleep(RETRY_INTERVAL), if needs_polling => {}
            () = interfaces_changed(&interfaces, &group.interfaces), if !group.interfaces.is_empty() => {}
        }
    }
}

/// Returns the interfaces that do not exist.
fn missing(interfaces: &BTreeSet<String>) -> Vec<String> {
    interfaces
        .iter()
        .filter(|name| hotspare_address::interface_index(name).is_err())
        .cloned()
        .collect()
}

/// Polls until the set of missing interfaces differs from `before`.
async fn interfaces_changed(before: &[String], all: &BTreeSet<String>) {
    while missing(all) == before {
        super::next_poll(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};
    use zbus::connection::Builder;
    use zbus::{OwnedObjectPath, interface};

    const UNIT: &str = "/org/freedesktop/systemd1/unit/one";

    /// A mock systemd with one unit that emits no change signals.
    struct MockManager(Arc<AtomicBool>);

    fn state(active: &AtomicBool) -> String {
        if active.load(Ordering::Relaxed) {
            "active"
        } else {
            "inactive"
        }
        .into()
    }

    #[interface(name = "org.freedesktop.systemd1.Manager")]
    impl MockManager {
        fn load_unit(&self, _name: String) -> OwnedObjectPath {
            OwnedObjectPath::try_from(UNIT).unwrap()
        }
        #[allow(clippy::type_complexity)]
        fn list_units_by_names(
            &self,
            names: Vec<String>,
        ) -> Vec<(
            String,
            String,
            String,
            String,
            String,
            String,
            OwnedObjectPath,
            u32,
            String,
            OwnedObjectPath,
        )> {
            let path = || OwnedObjectPath::try_from(UNIT).unwrap();
            let none = String::new;
            let line = |name| {
                (
                    name,
                    none(),
                    "loaded".into(),
                    state(&self.0),
                    none(),
                    none(),
                    path(),
                    0,
                    none(),
                    path(),
                )
            };
            names.into_iter().map(line).collect()
        }
    }

    struct MockUnit(Arc<AtomicBool>);

    #[interface(name = "org.freedesktop.systemd1.Unit")]
    impl MockUnit {
        #[zbus(property)]
        fn active_state(&self) -> String {
            state(&self.0)
        }
    }

    #[tokio::test(start_paused = true)]
    async fn polls_for_unsignalled_changes() {
        let (ours, theirs) = std::os::unix::net::UnixStream::pair().unwrap();
        let active = Arc::new(AtomicBool::new(false));
        let server = Builder::unix_stream(theirs)
            .server(zbus::Guid::generate())
            .p2p();
        let server = server.serve_at("/org/freedesktop/systemd1", MockManager(active.clone()));
        let server = server.serve_at(UNIT, MockUnit(active.clone())).build();
        let (_server, client) =
            tokio::try_join!(server, Builder::unix_stream(ours).p2p().build()).unwrap();
        let (mut group, mut updates) = crate::observers::watched::tests::example();
        group.standby = vec!["cluster-yield.path".into()];
        group.fence_units = vec!["hotspare-fence@beta.path".into()];
        group.units.clear();
        group.interfaces.clear();
        tokio::spawn(observe(Manager::new(&client).await.unwrap(), group.into()));
        let mut last = Vec::new();
        // The initial state also arrives as a change.
        while let Ok(Some((_, GroupEvent::Prerequisites(lacks)))) =
            tokio::time::timeout(RETRY_INTERVAL / 2, updates.recv()).await
        {
            assert!(lacks.cannot_fence);
            last = lacks.inactive;
        }
        assert_eq!(last, ["cluster-yield.path"]);
        active.store(true, Ordering::Relaxed);
        let Ok(Some((_, GroupEvent::Prerequisites(lacks)))) =
            tokio::time::timeout(RETRY_INTERVAL, updates.recv()).await
        else {
            panic!("it does not look again")
        };
        assert!(lacks.is_empty() && !lacks.cannot_fence);
    }
}
