//! The local node's identity: its name and private key.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hotspare_config::{Config, Node};
use hotspare_core::machines::Boot;
use hotspare_core::{NodeId, VoterList};
use hotspare_os::paths::KEY;
use hotspare_os::paths::SECRET;
use hotspare_os::prelude::*;
use hotspare_wire::{Endpoint, HandshakeParameters, Key, Release, Service};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;

/// The placeholder that units pass for a missing key (`SetCredential=`).
const NO_KEY: &[u8] = b"none";

/// Returns the host name.
pub fn host_name() -> Result<String> {
    let name = nix::unistd::gethostname().context(Exit::OsErr, "cannot read the host name")?;
    name.into_string()
        .map_err(|name| failure!(OsErr, "the host name {} is not valid UTF-8", name.display()))
}

/// Finds the local node by `name`, by host name or, failing that, by its key. The host name may be wrong or not yet
/// set, because generators run before the network is up.
///
/// Fails if no node matches, or if the node was declared lost.
pub fn this_node<'a>(config: &'a Config, name: Option<&str>) -> Result<&'a Node> {
    let given = name.is_some();
    let name = match name {
        Some(name) => name.to_owned(),
        None => host_name()?,
    };
    let short = name.split('.').next().unwrap_or_default();
    let named = config.node(&name).or_else(|| config.node(short));
    let node = named.or_else(|| if given { None } else { node_of_key(config) }).ok_or_else(|| {
        let known: Vec<_> = config.nodes.iter().map(|node| node.name.as_str()).collect();
        let known = known.join(", ");
        let help = match given {
            true => "",
            false => "\nSet the host name to the node's name with hostnamectl, or put this machine's public key into the configuration and run as root.",
        };
        failure!(Config, "the cluster has no node \"{name}\" (configured nodes: {known}){help}")
    })?;
    if config.is_lost(&node.name) {
        let message = format!(
            "\"{}\" was declared lost and is excluded from cluster \"{}\"\nTo readmit it, run on a surviving node: hotspare force --back {0}",
            node.name, config.cluster
        );
        return Err(Failure::new(Exit::Config, message));
    }
    Ok(node)
}

/// Finds the node that matches the local private key, if the caller can read it.
fn node_of_key(config: &Config) -> Option<&Node> {
    let public = read_key(&credential("node.key", KEY)).ok()??.public();
    config.nodes.iter().find(|node| node.key == public)
}

fn credential(name: &str, fallback: &str) -> PathBuf {
    match std::env::var_os("CREDENTIALS_DIRECTORY") {
        Some(directory) if Path::new(&directory).join(name).exists() => {
            Path::new(&directory).join(name)
        }
        _ => PathBuf::from(fallback),
    }
}

/// Loads the private key from the credential `node.key`, or else from [`KEY`].
///
/// Fails if the key is missing, invalid or not the one configured for `node`.
pub fn load_key(config: &Config, node: &Node) -> Result<Key> {
    let path = credential("node.key", KEY);
    let shown = path.display();
    let key = read_key(&path).map_err(|error| match error.kind() {
        ErrorKind::PermissionDenied => failure!(
            NoPerm,
            "cannot read the private key {shown}: only root can read it"
        ),
        _ => Exit::Config.context(format!(
            "cannot read the private key {shown} (create one with `hotspare keygen`)"
        ))(error),
    })?;
    let key = key.ok_or_else(|| match hotspare_config::read(&path) {
        Ok(text) if text.trim_ascii() == NO_KEY => {
            let help = "Run `hotspare keygen`, then restart this daemon.";
            failure!(
                Config,
                "this machine has no private key in {KEY}",
                help = "{help}"
            )
        }
        _ => failure!(DataErr, "{shown} does not contain a valid private key"),
    })?;

    secret()?;
    if key.public() != node.key {
        let name = &node.name;
        let help = match config.nodes.iter().find(|other| other.key == key.public()) {
            Some(other) => format!(
                "it belongs to \"{0}\"\nIf this machine is {0}, run `hostnamectl hostname {0}`. Otherwise, create a new \
                 key with `hotspare keygen --force`.",
                other.name
            ),
            None => {
                let public = STANDARD.encode(key.public());
                format!(
                    "its public key is {public}\nPut this public key into the configuration, or restore the original key."
                )
            }
        };
        fail!(Config, "{shown} is not the key of \"{name}\": {help}");
    }
    Ok(key)
}

/// Reads a private key file. Returns `None` if it contains no key.
pub fn read_key(path: &Path) -> std::io::Result<Option<Key>> {
    Ok(parse_key(&hotspare_config::decode(&hotspare_config::read(
        path,
    )?)))
}

/// Formats a public key as it is written in the configuration.
#[must_use]
pub fn format_public_key(key: &[u8; 32]) -> String {
    STANDARD.encode(key)
}

/// Parses the first line that is not a comment as a private key.
#[must_use]
pub fn parse_key(text: &str) -> Option<Key> {
    text.split(['\n', '\r'])
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('#'))
        .and_then(hotspare_config::parse_key)
        .map(Key)
}

/// Returns the contents of the key file and the public key in base64.
#[must_use]
pub fn format_key(key: &Key) -> (String, String) {
    let public = STANDARD.encode(key.public());
    (
        format!(
            "# private key of a hotspare node, public key {public}\n{}\n",
            STANDARD.encode(key.0)
        ),
        public,
    )
}

/// Creates the session endpoint of `service` for all active nodes. A new handshake starts after `reply_timeout` without a
/// reply.
#[must_use]
pub fn endpoint(config: &Config, key: &Key, service: Service, reply_timeout: Duration) -> Endpoint {
    let seed = u32::try_from(crate::clock::seed() >> 32).expect("32 bits");
    // Records are exchanged with every node, whichever overrides it has missed and even if it is lost.
    let is_universal = service == Service::Records;
    let parameters = parameters_of_era(config, if is_universal { 0 } else { config.era() });
    let mut endpoint = Endpoint::new(key.clone(), parameters, service, reply_timeout, seed);
    endpoint.set_epoch(crate::clock::epoch());
    // The lease client and the arbiter refuse to start without a boot ID.
    if let Ok(id) = crate::clock::boot_digest() {
        let started = crate::clock::started()
            .unwrap_or_else(|| Duration::from_nanos(crate::clock::now().boot));
        endpoint.set_boot(Boot { id, started });
    }
    let nodes = config.nodes.iter();
    for node in nodes.filter(|it| is_universal || !config.is_lost(&it.name)) {
        endpoint.add_peer(node.id, node.key);
    }
    endpoint
}

/// Returns the versions of `me` and of the nodes that have recently sent a packet to one of `endpoints`. A node whose
/// daemons differ has the oldest of their versions.
#[must_use]
pub fn versions(config: &Config, me: &Node, endpoints: [&Endpoint; 2]) -> BTreeMap<String, String> {
    let now = Duration::from_nanos(crate::clock::now().boot);
    let mut oldest = BTreeMap::from([(me.id, Release::CURRENT)]);
    for (node, release) in endpoints
        .into_iter()
        .flat_map(|endpoint| endpoint.releases(now))
    {
        oldest
            .entry(node)
            .and_modify(|known| *known = release.min(*known))
            .or_insert(release);
    }
    let named = |(node, release): (NodeId, Release)| {
        (config.node_name(node).to_owned(), release.to_string())
    };
    oldest.into_iter().map(named).collect()
}

/// Logs that the handshake of `node` was refused as outdated. It is repeated until the upgrade, so this logs only once.
pub fn log_outdated(config: &Config, node: NodeId) {
    static LOGGED: Mutex<BTreeSet<NodeId>> = Mutex::new(BTreeSet::new());
    if LOGGED.lock().is_ok_and(|mut logged| logged.insert(node)) {
        tracing::error!("{} {}", config.node_name(node), Release::refusal());
    }
}

/// Returns the configured voter list.
#[must_use]
pub fn voter_list(config: &Config) -> VoterList {
    if let Some(change) = &config.voter_change {
        return VoterList::changing(change.clone());
    }
    let again = config
        .forced
        .iter()
        .flat_map(|forced| &forced.votes)
        .map(|name| NodeId::from_name(name));
    VoterList::of_generation(
        config.voters_generation,
        &config.voter_ids(),
        &again.collect::<Vec<_>>(),
    )
}

/// Reads the cluster secret, which is empty if there is none. An unreadable secret is an error, because no handshake
/// would succeed. In a directory that the daemons cannot search it counts as absent, since systemd passes it as a
/// credential.
fn secret() -> Result<Vec<u8>> {
    let path = credential("cluster.secret", SECRET);
    match hotspare_config::read(&path) {
        Err(error) if std::fs::metadata(&path).is_ok() => {
            let help = format!(
                "Add LoadCredential=cluster.secret:{SECRET} to the daemon's unit in a drop-in."
            );
            Err(failure!(
                Config,
                "cannot read the secret {}: {error}",
                path.display(),
                help = "{help}"
            ))
        }
        read => Ok(read.unwrap_or_default()),
    }
}

/// Returns the cluster's handshake parameters. [`load_key`] has already verified that the secret is readable.
#[must_use]
pub fn handshake_parameters(config: &Config) -> HandshakeParameters {
    parameters_of_era(config, config.era())
}

fn parameters_of_era(config: &Config, era: u32) -> HandshakeParameters {
    let secret = secret().unwrap_or_default();
    HandshakeParameters::new(&config.cluster, secret.trim_ascii(), era)
}
