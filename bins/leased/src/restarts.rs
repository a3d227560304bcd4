//! Makes systemd honour `RestartSec=` precisely. Its restart timer has sd-event's default accuracy of 250 ms, but any
//! wakeup dispatches due timers, so this module pings systemd when a restart is due.

use futures_util::StreamExt;
use hotspare_bus::systemd::{ManagerProxy, ServiceProxy, UnitProxy};
use std::time::Duration;
use zbus::fdo::PeerProxy;

/// Watches `service` until the connection closes.
///
/// # Errors
/// Fails if systemd cannot be queried.
pub async fn wake_on_restart(manager: ManagerProxy<'static>, service: &str) -> zbus::Result<()> {
    let (connection, path) = (
        manager.inner().connection(),
        manager.load_unit(service).await?,
    );
    let unit = UnitProxy::builder(connection).path(&path).build().await?;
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
    let mut states = unit.receive_sub_state_changed().await;
    let mut reloads = manager.receive_reloading().await?; // these end with the connection, and the states don't
    loop {
        let state = tokio::select! {
            state = states.next() => state,
            reload = reloads.next() => match reload {
                Some(_) => continue,
                None => None,
            },
        };
        let Some(state) = state else { return Ok(()) };
        if state.get().await.is_ok_and(|state| state == "auto-restart")
            && let Ok(wait) = service.restart_usec_next().await
        {
            tokio::time::sleep(Duration::from_micros(wait)).await;
            let _ = systemd.ping().await; // what it answers does not matter
        }
    }
}
