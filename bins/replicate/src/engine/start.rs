//! Starts the replication daemon: opens the replica, creates the sockets and threads, and runs the engine.

use super::*;
use crate::memlock;
use crate::net::{self, dial, export};
use crate::storage::{local_backing, open::open, saved::SavedVersions};
use crate::threads;
use hotspare_backing::backing::Backing;
use hotspare_backing::{fingerprint, length};
use hotspare_config::{Group, Node, Volume as VolumeSpec};
use hotspare_daemon::{clock, identity, journal};
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_volume::{Lag, VolumeConfig};
use std::path::Path;

/// How long writes wait for an unreachable in-sync replica. Long enough to upgrade its daemon.
const GRACE: Duration = Duration::from_secs(2);
/// How long a new primary waits for the previous primary's replica.
const TAKEOVER_GRACE: Duration = Duration::from_millis(500);
const FLUSH_EVERY: Duration = Duration::from_secs(1);
/// Extents that are idle this long lose their write-intent mark and need no resync after a crash.
const COOL_AFTER: Duration = Duration::from_secs(5);
/// Resolution of rollback detection: `SUPERBLOCK_INTERVAL` with a reachable peer, `CHECKPOINT_INTERVAL` with only the voters.
const SUPERBLOCK_INTERVAL: Duration = Duration::from_secs(1);
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(16);

fn volume_config(group: &Group, spec: &VolumeSpec, others: &[&String]) -> VolumeConfig {
    VolumeConfig {
        grace: GRACE,
        takeover_grace: TAKEOVER_GRACE,
        flush_every: FLUSH_EVERY,
        disk_timeout: group.disk_timeout(),
        cool_after: COOL_AFTER,
        superblock_interval: SUPERBLOCK_INTERVAL,
        checkpoint_interval: CHECKPOINT_INTERVAL,
        incarnation: clock::seed().max(1),
        others: others.iter().map(|name| NodeId::from_name(name)).collect(),
        asynchronous: spec
            .asynchronous
            .nodes
            .iter()
            .map(|name| NodeId::from_name(name))
            .collect(),
        lag: Lag {
            bytes: spec.asynchronous.lag_bytes,
            span: spec.asynchronous.lag,
        },
    }
}

/// Applies the crash record of the previous engine to `volume`, and starts a new one.
fn recover(volume: &mut Volume, backing: &Backing, path: &Path) -> CrashRecord {
    let (record, former) = CrashRecord::replace(path, backing).unwrap_or_else(|error| {
        tracing::warn!(
            "cannot create {}: {error}; recovery from a crash will take longer",
            path.display()
        );
        Default::default()
    });
    volume.recover(&former);
    record
}

/// Runs the daemon until it is asked to terminate.
pub fn run(config: &Config, group: &Group, spec: &VolumeSpec, me: &Node) -> Result {
    let name = &spec.name;
    let place = local_backing(group, spec, me)?;
    let key = identity::load_key(config, me)?;
    let signals = threads::block_stop_signals()?;
    journal::init_nonblocking();
    memlock::lock();
    memlock::reserve(1);

    let (backing, sequence, content) = open(config, group, spec, me, place)?;
    let bits = backing.bits(&content);
    let others: Vec<&String> = group
        .candidates
        .iter()
        .filter(|name| **name != me.name && !config.is_lost(name))
        .collect();

    let now = Duration::from_nanos(clock::now().boot);
    let extents = content.geometry(backing.capacity).extents();
    let mut volume = Volume::new(
        volume_config(group, spec, &others),
        now,
        (sequence, content),
        bits,
    );

    let record_path = control::crash_record_path(name);
    let crash_record = recover(&mut volume, &backing, &record_path);

    let saved = SavedVersions::load(&length::directory(), name).reading(length::directory())?;

    let (poll, sender, events) =
        Poll::new().context(Exit::OsErr, "cannot create the event loop")?;
    let trims = backing.disk().discards;
    let disk =
        Disk::start(backing, saved, &sender, &poll).context(Exit::OsErr, "cannot start threads")?;

    let cannot_create = |what: &str| {
        Exit::CantCreate.context(format!("cannot create {what} in {}", paths::REPLICAS_DIR))
    };
    listener::listen(name, sender.clone()).map_err(cannot_create("the control socket"))?;
    let nbd = control::bind(&control::engine_path(name), 0o600)
        .map_err(cannot_create("the NBD socket"))?;
    let (lease_requests, outgoing) = std::sync::mpsc::channel();
    let serving = export::ExportState::default();
    let size = Arc::new(AtomicU64::new(content.size));
    let state = Arc::new(export::ExportListener {
        size: size.clone(),
        trims,
        serving: serving.clone(),
        sender: sender.clone(),
    });

    let peers = others
        .into_iter()
        .filter_map(|name| config.node(name))
        .cloned()
        .collect();
    let network = dial::PeerNetwork {
        key,
        cluster: identity::handshake_parameters(config),
        volume: spec.id,
        port: spec.port,
        me: me.id,
        peers,
        sender: sender.clone(),
        sessions: AtomicU64::new(clock::now().boot),
    };
    net::connect_peers(Arc::new(network), me).context(
        Exit::Unavailable,
        format!("cannot listen on TCP port {}", spec.port),
    )?;

    let group_name = group.name.clone();
    let volume_name = name.clone();
    let follower = sender.clone();
    threads::start("leased", move || {
        leased::follow(group_name, volume_name, &outgoing, &follower)
    })?;
    threads::start("nbd", move || export::listen(nbd, state))?;
    threads::start("signals", move || {
        let _ = signals.wait();
        let _ = sender.send(EngineEvent::Terminate);
    })?;
    let publisher = bus::start(name).context(Exit::OsErr, "cannot start threads")?;

    let last_event = if volume.status().restored {
        log::rollback_advice(name)
    } else {
        "started".into()
    };
    let mut engine = Engine {
        config: config.clone(),
        group: group.name.clone(),
        name: name.clone(),
        backing: place.path.display().to_string(),
        me: me.id,
        volume,
        crash_record,
        disk,
        lease_requests,
        publisher,
        clients: Clients::new(size.clone()),
        size,
        extents,
        served: serving,
        connections: BTreeMap::new(),
        next: FIRST_TOKEN,
        time: clock::now(),
        buffers: Buffers::default(),
        completed: Vec::new(),
        disk_jobs: 0,
        serving: None,
        copies: None,
        peers_without_discard: BTreeSet::new(),
        verifiers: Vec::new(),
        resizers: Vec::new(),
        progress: ResyncRates::default(),
        quality: Quality::default(),
        catching_up: false,
        next_report: Duration::ZERO,
        replica_state: None,
        last_contact: None,
        last_event,
    };
    notify::ready("running as a standby");
    engine.run(&poll, &events);

    let _ = std::fs::remove_file(&record_path); // it does not cover the flush below
    if engine.disk_jobs == 0
        && let Err(error) = fingerprint::record(engine.disk.backing(), name)
    {
        tracing::warn!(
            "cannot record the fingerprint of {}: {error}",
            engine.backing
        );
    }
    Ok(())
}
