//! What this process knows about the nodes: their destinations, expected keys and open logins.

use super::login::Login;
use hotspare_config::Config;
use hotspare_daemon::identity;
use hotspare_local_node::{active, node};
use hotspare_remote_protocol::recipient::{Recipient, is_host_name_of};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{LazyLock, Mutex, MutexGuard, Once, PoisonError};

/// The logins of this process.
#[derive(Default)]
pub struct Registry {
    /// The destinations to try for each node, in order.
    pub destinations: BTreeMap<String, Vec<String>>,
    pub established: BTreeMap<String, Login>,
    /// The keys of each node according to the active and the wanted configuration.
    configured: BTreeMap<String, BTreeSet<String>>,
    cluster_names: BTreeSet<String>,
    /// The keys of the machines that this command sets up. They replace the configured ones.
    identified: BTreeMap<String, BTreeSet<String>>,
    /// The cluster that `setup` has chosen on each machine, in place of the configured one. `None` is `cluster.kdl`.
    chosen: BTreeMap<String, Option<String>>,
    /// The directories of ssh's control sockets, by the uid that owns them.
    pub sockets: BTreeMap<Option<u32>, PathBuf>,
    /// The last password that sudo accepted. It is tried first on the next node.
    pub password: Option<String>,
}

pub fn registry() -> MutexGuard<'static, Registry> {
    static REGISTRY: LazyLock<Mutex<Registry>> = LazyLock::new(Mutex::default);
    REGISTRY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Registers the keys of the nodes in `config`, and their destinations: `ssh=`, the name and, if neither resolves, the
/// first link.
pub fn register(config: &Config) {
    for node in &config.nodes {
        let link = node.links.first().map(ToString::to_string);
        let all = node
            .ssh
            .iter()
            .cloned()
            .chain([node.name.clone()])
            .chain(link)
            .collect();
        let mut registry = registry();
        registry
            .destinations
            .entry(node.name.clone())
            .or_insert(all);
        registry
            .configured
            .entry(node.name.clone())
            .or_default()
            .insert(identity::format_public_key(&node.key));
        registry.cluster_names.insert(config.cluster.clone());
    }
}

pub fn register_own_cluster() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        node::config()
            .iter()
            .chain(&active::last_applied())
            .for_each(register)
    });
}

/// Returns the identity that node `name` must have, and the cluster that requests to it mean.
pub fn recipient(name: &str) -> Recipient {
    register_own_cluster();
    let registry = registry();
    let mut recipient = Recipient::default();
    if !is_local(name) {
        let configured = registry.configured.get(name);
        recipient.name = Some(name.into());
        recipient.keys = registry
            .identified
            .get(name)
            .or(configured)
            .cloned()
            .unwrap_or_default();
    }

    if let Some(chosen) = registry.chosen.get(name) {
        recipient.cluster_names.extend(chosen.clone());
    } else if recipient.name.is_some() {
        recipient.cluster = registry.configured.values().flatten().cloned().collect();
        recipient.cluster_names.clone_from(&registry.cluster_names);
    }
    recipient
}

/// Directs the requests for node `name` to the cluster with this name, or else to the one in its `cluster.kdl`.
pub fn choose_cluster(name: &str, cluster: Option<String>) {
    registry().chosen.insert(name.into(), cluster);
}

/// Records a key that node `name` has generated.
pub fn add_key(name: &str, key: &str) {
    let mut registry = registry();
    match registry.identified.get_mut(name) {
        Some(keys) => keys.insert(key.into()),
        None => registry
            .configured
            .entry(name.into())
            .or_default()
            .insert(key.into()),
    };
}

/// Makes the machine that was found at `destination`, with this key, the node `name`.
pub fn adopt(destination: &str, name: &str, key: Option<String>) {
    let mut registry = registry();
    registry
        .identified
        .insert(name.into(), key.into_iter().collect());
    if let Some(login) = registry.established.get(destination).cloned() {
        registry.established.insert(name.into(), login);
    }
}

/// Checks whether a node name or ssh destination refers to this host.
pub fn is_local(name: &str) -> bool {
    let name = name.rsplit('@').next().unwrap_or(name);
    identity::host_name().is_ok_and(|host| is_host_name_of(&host, name))
        || name
            .parse::<std::net::IpAddr>()
            .is_ok_and(|address| hotspare_os::network::addresses().any(|own| own.ip == address))
}
