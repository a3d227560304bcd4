//! Makes systemd honour `RestartSec=` precisely. Its restart timer has sd-event's default accuracy of 250 ms, but any
//! wakeup dispatches due timers, so this module pings systemd when a restart is due.

use super::Outcome;
use super::subscription::{Change, Manager, Subscription};
use hotspare_bus::systemd::{ServiceProxy, UnitProxy};
use std::time::Duration;
use zbus::fdo::PeerProxy;

/// Watches a service until the connection closes.
pub async fn observe(manager: Manager, name: String) -> Outcome {
    let connection = manager.inner().connection();
    let path = manager.load_unit(&name).await?;
    let unit = UnitProxy::builder(connection)
        .path(path.clone())
        .build()
        .await?;
    let service = ServiceProxy::builder(connection)
        .path(&path)
        .build()
        .await?;
    let systemd = PeerProxy::new(
        connection,
        manager.inner().destination(),
        manager.inner().path(),
    )
    .await?;

    let states = unit.receive_sub_state_changed().await;
    let mut subscription = Subscription::new(&manager).await?;
    subscription.add(name, states);
    loop {
        if let Change::State(_, state) = subscription.next().await?
            && state.get().await.is_ok_and(|state| state == "auto-restart")
            && let Ok(wait) = service.restart_usec_next().await
        {
            tokio::time::sleep(Duration::from_micros(wait)).await;
            let _ = systemd.ping().await; // what it answers does not matter
        }
    }
}
