//! Resolves the links that are DNS names.
//!
//! A daemon only reads a cache, which one thread per name keeps up to date. A failed lookup keeps the last result, and
//! the result is saved, so that a node can restart while DNS is down or is served by the cluster itself.

use hotspare_config::Link;
use hotspare_os::atomic_file;
use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);
/// Every datagram goes to all addresses of a link, so their number is limited.
const ADDRESSES_PER_FAMILY: usize = 2;

static GENERATION: AtomicU64 = AtomicU64::new(0);

/// Locks the cache. No lookup or write to disk happens under this lock.
fn cache() -> MutexGuard<'static, BTreeMap<String, Vec<IpAddr>>> {
    static CACHE: Mutex<BTreeMap<String, Vec<IpAddr>>> = Mutex::new(BTreeMap::new());
    CACHE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns a number that changes whenever a result of [`cached`] does.
pub fn generation() -> u64 {
    GENERATION.load(Ordering::Acquire)
}

/// Returns the last known addresses of `link` without waiting for DNS. The first call for a name reads the saved
/// result and starts to follow the name.
#[must_use]
pub fn cached(link: &Link) -> Vec<IpAddr> {
    let Link::Name(name) = link else {
        return link.address().into_iter().collect();
    };
    if let Some(known) = cache().get(name) {
        return known.clone();
    }
    let file = std::env::var_os("STATE_DIRECTORY")
        .map(|directory| Path::new(&directory).join(format!("{name}.link")));
    let text = file
        .as_ref()
        .and_then(|file| std::fs::read_to_string(file).ok())
        .unwrap_or_default();
    let saved: Vec<IpAddr> = text.lines().filter_map(|line| line.parse().ok()).collect();
    if cache().insert(name.clone(), saved.clone()).is_none() {
        let (name, known) = (name.clone(), saved.clone());
        if let Err(error) = std::thread::Builder::new()
            .name("resolver".into())
            .spawn(|| follow(name, known, file))
        {
            tracing::error!("cannot start a thread to resolve {link}: {error}");
        }
    }
    saved
}

/// Looks up the addresses of `link` that another node could use. This blocks.
pub fn lookup(link: &Link) -> io::Result<Vec<IpAddr>> {
    let Link::Name(name) = link else {
        return Ok(link.address().into_iter().collect());
    };
    let found = usable(
        (name.as_str(), 0)
            .to_socket_addrs()?
            .map(|address| address.ip())
            .collect(),
    );
    if found.is_empty() {
        return Err(io::Error::other(
            "it has no routable address; check /etc/hosts",
        ));
    }
    Ok(found)
}

/// Selects routable addresses in a stable order, so that a rotating answer is not a change.
fn usable(mut all: Vec<IpAddr>) -> Vec<IpAddr> {
    let is_link_local = |ip: &IpAddr| match ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    all.retain(|ip| {
        !ip.is_loopback() && !ip.is_unspecified() && !ip.is_multicast() && !is_link_local(ip)
    });
    all.sort();
    all.dedup();
    let family = |ipv4| {
        all.iter()
            .copied()
            .filter(move |ip| ip.is_ipv4() == ipv4)
            .take(ADDRESSES_PER_FAMILY)
    };
    family(true).chain(family(false)).collect()
}

fn follow(name: String, mut known: Vec<IpAddr>, file: Option<PathBuf>) {
    let (link, mut failing) = (Link::Name(name.clone()), false);
    loop {
        let result = lookup(&link);
        let was_failing = std::mem::replace(&mut failing, result.is_err());
        match result {
            Ok(found) if found != known || was_failing => {
                cache().insert(name.clone(), found.clone());
                GENERATION.fetch_add(1, Ordering::Release);
                let words: Vec<String> = found.iter().map(ToString::to_string).collect();
                tracing::info!("link {name} resolves to {}", words.join(", "));
                if let Some(file) = file.as_ref().filter(|_| found != known)
                    && let Err(error) =
                        atomic_file::write(file, (words.join("\n") + "\n").as_bytes(), 0o600)
                {
                    tracing::warn!("cannot write {}: {error}", file.display());
                }
                known = found;
            }
            Err(error) if !was_failing => {
                let fallback = if known.is_empty() {
                    ""
                } else {
                    "; using its last known address"
                };
                tracing::warn!("cannot resolve link {name}: {error}{fallback}");
            }
            _ => {}
        }
        std::thread::sleep(if known.is_empty() {
            RETRY_INTERVAL
        } else {
            REFRESH_INTERVAL
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_are_filtered_ordered_and_limited() {
        let parse = |text: &str| {
            text.split(' ')
                .map(|ip| ip.parse().unwrap())
                .collect::<Vec<IpAddr>>()
        };
        let answer =
            parse("2001:db8::1 192.0.2.3 127.0.1.1 192.0.2.1 fe80::1 0.0.0.0 192.0.2.1 192.0.2.2");
        assert_eq!(usable(answer), parse("192.0.2.1 192.0.2.2 2001:db8::1"));
    }
}
