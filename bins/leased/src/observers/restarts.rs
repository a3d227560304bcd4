//! Makes systemd honour `RestartSec=` precisely. Its restart timer has sd-event's default accuracy of 250 ms, but any
//! wakeup dispatches due timers, so this module pings systemd when a restart is due.

use super::Outcome;
use super::subscription::{Change, Manager, Subscription, service_at};
use std::time::Duration;
use zbus::fdo::PeerProxy;

/// Watches a service until the connection closes.
pub async fn observe(manager: Manager, name: String) -> Outcome {
    let connection = manager.inner().connection();
    let service = service_at(&manager, manager.load_unit(&name).await?).await?;
    let systemd = PeerProxy::new(
        connection,
        manager.inner().destination(),
        manager.inner().path(),
    )
    .await?;

    let mut subscription = Subscription::new(&manager).await?;
    subscription.add(&manager, &name, "SubState").await?;
    loop {
        if let Change::State(_, state) = subscription.next().await?
            && state == "auto-restart"
            && let Ok(wait) = service.restart_usec_next().await
        {
            tokio::time::sleep(Duration::from_micros(wait)).await;
            let _ = systemd.ping().await; // what it answers does not matter
        }
    }
}
