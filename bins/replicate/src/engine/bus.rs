//! Publishes the replica's status on D-Bus, on a best-effort basis and without blocking the engine.

use crate::control::Status;
use crate::threads;
use hotspare_bus::replicate1::{self, Replicate1};
use std::io;
use std::time::Duration;
use tokio::sync::watch::{Receiver, Sender, channel};

/// Delay before reconnecting to the bus.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Converts `status` to D-Bus properties.
pub fn properties(status: &Status) -> Replicate1 {
    let copies = status.copies.iter().map(|copy| {
        let rate = copy.resync.map_or(0, |resync| resync.bytes_per_second);
        (
            copy.node.clone(),
            copy.connected,
            copy.joined,
            copy.differs,
            rate,
        )
    });
    Replicate1 {
        role: status.role.clone(),
        state: status.state.clone(),
        epoch: status.epoch,
        whole: status.whole,
        copies: copies.collect(),
    }
}

/// Starts the D-Bus thread.
pub fn start(volume: &str) -> io::Result<Sender<Replicate1>> {
    let (sender, events) = channel(Replicate1::default());
    let volume = volume.to_owned();
    threads::spawn(
        "bus",
        move || match tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
        {
            Ok(runtime) => runtime.block_on(publish(&volume, events)),
            Err(error) => tracing::warn!("cannot publish the status on D-Bus: {error}"),
        },
    )?;
    Ok(sender)
}

/// Publishes updates until the engine exits, reconnecting as needed.
async fn publish(volume: &str, mut events: Receiver<Replicate1>) {
    loop {
        if let Err(error) = publish_once(volume, &mut events).await {
            tracing::debug!("D-Bus is unavailable: {error}");
        }
        if events.has_changed().is_err() {
            return;
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn publish_once(volume: &str, events: &mut Receiver<Replicate1>) -> zbus::Result<()> {
    let connection = zbus::Connection::system().await?;
    let first = events.borrow_and_update().clone();
    connection
        .object_server()
        .at(replicate1::path(volume), first)
        .await?;
    for name in [replicate1::name(volume), replicate1::ALL.into()] {
        let refused = move |error: &zbus::Error| {
            tracing::warn!("cannot acquire the D-Bus name, retrying: {error}")
        };
        tokio::spawn(hotspare_bus::own(connection.clone(), name, refused));
    }
    let interface = connection
        .object_server()
        .interface::<_, Replicate1>(replicate1::path(volume))
        .await?;
    while events.changed().await.is_ok() {
        let newer = events.borrow_and_update().clone();
        interface
            .get_mut()
            .await
            .update(newer, interface.signal_emitter())
            .await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::control::{ReplicaStatus, ResyncProgress};

    #[test]
    fn resync_rate_is_published() {
        let resync = Some(ResyncProgress {
            bytes_left: 10,
            bytes_per_second: 5,
            seconds_left: Some(2),
        });
        let copy = |node: &str, resync| ReplicaStatus {
            link: None,
            write_usec: None,
            node: node.into(),
            connected: true,
            joined: resync_is_over(resync),
            counts: None,
            differs: 4096,
            behind: None,
            resync,
        };
        let status = Status {
            settings: None,
            volume: "data".into(),
            group: "default".into(),
            backing: "/dev/x".into(),
            bytes: 1,
            room: 1,
            role: "primary".into(),
            state: "serves".into(),
            epoch: 7,
            whole: true,
            generation: "1".into(),
            requests: 0,
            restored: false,
            after_a_crash: 0,
            zeroed: None,
            write_usec: None,
            copies: vec![copy("beta", resync), copy("gamma", None)],
            verifying: None,
            sectors: None,
            heard_seconds: None,
            waits: None,
        };
        let publisher = properties(&status);
        let copies = [
            ("beta".into(), true, false, 4096, 5),
            ("gamma".into(), true, true, 4096, 0),
        ];
        assert_eq!(
            (
                publisher.role.as_str(),
                publisher.epoch,
                publisher.copies.as_slice()
            ),
            ("primary", 7, copies.as_slice())
        );
    }

    fn resync_is_over(resync: Option<ResyncProgress>) -> bool {
        resync.is_none()
    }
}
