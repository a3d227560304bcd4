//! Publishes a daemon's read-only objects on the system bus, without ever blocking the daemon.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch::{Receiver, Sender};
use tokio::task::JoinSet;
use zbus::fdo::{DBusProxy, RequestNameFlags};
use zbus::object_server::{Interface, SignalEmitter};
use zbus::{Connection, Error};

/// The delay before another attempt. For a name, it doubles each time.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(300);

pub trait Object: Interface + Clone + PartialEq {
    fn path(name: &str) -> String;

    /// Signals the properties that differ from those of `old`.
    fn signal(
        &self,
        old: &Self,
        emitter: &SignalEmitter<'_>,
    ) -> impl Future<Output = zbus::Result<()>> + Send;
}

/// Holds the current state of each object, by its name.
#[derive(Default)]
pub struct Publisher<T>(Sender<BTreeMap<String, T>>);

impl<T: Object> Publisher<T> {
    /// Replaces all objects, and returns whether that is a change.
    pub fn set(&self, objects: impl IntoIterator<Item = (String, T)>) -> bool {
        let new = BTreeMap::from_iter(objects);
        self.0
            .send_if_modified(|current| std::mem::replace(current, new) != *current)
    }

    /// Returns a task that serves the objects under the bus `names`, and reconnects as long as the publisher exists.
    pub fn task(&self, names: Vec<String>) -> impl Future<Output = ()> + Send + use<T> {
        let mut objects = self.0.subscribe();
        async move {
            while objects.has_changed().is_ok() {
                if let Err(error) = serve(&names, &mut objects).await {
                    tracing::debug!("cannot publish on D-Bus: {error}");
                }
                tokio::time::sleep(RETRY_MIN).await;
            }
        }
    }

    /// Runs that task on a new thread.
    pub fn on_thread(names: Vec<String>) -> std::io::Result<Self> {
        let publisher = Self(Sender::default());
        let task = publisher.task(names);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let thread = std::thread::Builder::new().name("bus".into());
        thread.spawn(move || runtime.block_on(task))?;
        Ok(publisher)
    }
}

async fn serve<T: Object>(
    names: &[String],
    objects: &mut Receiver<BTreeMap<String, T>>,
) -> zbus::Result<()> {
    let connection = Connection::system().await?;
    let server = connection.object_server();
    let mut owners = JoinSet::new();
    for name in names {
        owners.spawn(own(connection.clone(), name.clone()));
    }

    loop {
        let current = objects.borrow_and_update().clone();
        for (name, new) in current {
            if let Some(new) = server.at(T::path(&name), new).await? {
                let interface = server.interface::<_, T>(T::path(&name)).await?;
                let old = std::mem::replace(&mut *interface.get_mut().await, new.clone());
                new.signal(&old, interface.signal_emitter()).await?;
            }
        }
        tokio::select! {
            Ok(()) = objects.changed() => {}
            () = connection.closed() => return Ok(()),
        }
    }
}

/// Requests `name` until it is granted or the connection closes. Each retry reloads the bus policy, because rules for a
/// newly created user apply only after a reload.
async fn own(connection: Connection, name: String) {
    let mut pause = RETRY_MIN;
    loop {
        // Queue for the name, because a previous instance may still own it.
        match connection
            .request_name_with_flags(name.as_str(), RequestNameFlags::REPLACE_EXISTING)
            .await
        {
            Ok(_) => return,
            Err(error @ (Error::FDO(_) | Error::MethodError(..))) if pause < RETRY_MAX => {
                if pause == RETRY_MIN {
                    tracing::warn!("cannot acquire the D-Bus name {name} yet: {error}");
                }
            }
            Err(Error::FDO(_) | Error::MethodError(..)) => {}
            Err(_) => return, // the connection is gone, and its owner reconnects
        }
        if let Ok(bus) = DBusProxy::new(&connection).await {
            let _ = bus.reload_config().await;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_MAX);
    }
}
