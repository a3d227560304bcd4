//! Polls a standby in the background, so that an unreachable one never delays the primary's decisions.

use crate::cluster::{GroupClient, Peer};
use hotspare_os::prelude::*;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, Weak};
use std::thread;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(100);
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

type Latest<T> = Mutex<Option<(Instant, T)>>;

/// The latest answer of a standby. The polling ends when this is dropped.
pub struct Watcher<T> {
    pub node: String,
    latest: Arc<Latest<T>>,
    max_age: Duration,
}

impl<T: Clone + Send + 'static> Watcher<T> {
    /// Connects to each of the [`Peer::routes`] in turn, and calls `ask` on the connection until it fails.
    pub fn start<C: 'static>(
        cluster: &GroupClient,
        peer: &Peer,
        port: u16,
        has_tls: bool,
        connect: impl Fn(SocketAddr) -> Result<C> + Send + 'static,
        ask: fn(&mut C) -> Result<T>,
    ) -> Watcher<T> {
        let latest = Arc::new(Mutex::new(None));
        let standby = peer.clone();
        let shared = Arc::downgrade(&latest);
        thread::spawn(move || {
            let routes = || standby.routes(port, has_tls);
            let all = std::iter::repeat_with(routes).take_while(|it| !it.is_empty());
            for route in all.flatten().take_while(|_| shared.strong_count() > 0) {
                if let Ok(mut connection) = connect(route) {
                    while publish(&shared, ask(&mut connection).ok()) && routes().contains(&route) {
                        thread::sleep(POLL_INTERVAL);
                    }
                }
                thread::sleep(RETRY_INTERVAL);
            }
        });
        Watcher {
            node: peer.name.clone(),
            latest,
            max_age: cluster.silence_max + POLL_INTERVAL,
        }
    }

    /// Returns the latest answer, unless it is older than half a lease.
    pub fn latest(&self) -> Option<T> {
        let latest = self.latest.lock().ok()?;
        latest
            .as_ref()
            .filter(|(at, _)| at.elapsed() <= self.max_age)
            .map(|(_, answer)| answer.clone())
    }
}

/// Stores the answer, and returns whether to ask again on the same connection.
fn publish<T>(shared: &Weak<Latest<T>>, answer: Option<T>) -> bool {
    let Some(shared) = shared.upgrade() else {
        return false;
    };
    let Ok(mut latest) = shared.lock() else {
        return false;
    };
    *latest = answer.map(|answer| (Instant::now(), answer));
    latest.is_some()
}
