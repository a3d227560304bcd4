//! hotspare-replicate runs one replica of a volume. It connects the sans-io state machine in `hotspare_volume` to a
//! disk, an NBD socket, the peer replicas and the lease client, which reports the in-sync set.
//!
//! `run` starts the single-threaded loop in `engine`. Each iteration polls the sockets and the disk, checks the lease
//! page, passes requests, messages and completions to the state machine, and executes its commands. It sends the
//! replies last. On the primary, `serve` is a separate process that provides the block device.

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod backoff;
mod commands;
mod control;
mod control_client;
mod device;
mod engine;
mod memlock;
mod net;
mod stack;
mod storage;
mod tools;

use args::{Action, Args};
use engine::{Engine, bus, leased};
use hotspare_backing::backing::Backing;
use hotspare_backing::{DISK_TIMEOUT, fingerprint, length};
use hotspare_config::{Config, Group, Node, Volume as VolumeSpec};
use hotspare_core::NodeId;
use hotspare_daemon::{Exit, Failure, block, clock, identity, journal, notify, run};
use hotspare_volume::{Lag, Volume, VolumeConfig};
use net::events::EngineEvent;
use net::sockets::Poll;
use net::{dial, export};
use nix::sys::signal::{SigSet, Signal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::mpsc::channel;
use std::time::Duration;
use storage::crash_record::CrashRecord;
use storage::{adopt, create, disk, local_backing, udev};

// The reserved memory must hold a full ublk queue.
const _: () = assert!(
    device::queue::DEPTH as usize * device::queue::BUFFER as usize == memlock::MAX_IN_FLIGHT_BYTES
);

/// How long writes wait for an unreachable in-sync replica. Long enough to upgrade its daemon.
const GRACE: Duration = Duration::from_secs(2);
/// How long a new primary waits for the previous primary's replica.
const TAKEOVER_GRACE: Duration = Duration::from_millis(500);
const FLUSH_EVERY: Duration = Duration::from_secs(1);
/// Extents that are idle this long lose their write-intent mark and need no resync after a crash.
const COOL_AFTER: Duration = Duration::from_secs(5);
/// Resolution of rollback detection: `COUNT_EVERY` with a reachable peer, `NOTE_EVERY` with only the voters.
const COUNT_EVERY: Duration = Duration::from_secs(1);
const NOTE_EVERY: Duration = Duration::from_secs(16);

/// Runs the program.
#[must_use]
pub fn main() -> ExitCode {
    let mut argv = std::env::args_os().skip(1);
    let flag = argv.next().unwrap_or_default();
    let paths = argv.map(PathBuf::from);
    if flag == device::flush::FLAG {
        return device::flush::run_helper(&paths.collect::<Vec<_>>());
    }
    if flag == udev::FILTER_FLAG {
        return udev::filter_links(&paths.collect::<Vec<_>>());
    }
    if flag == udev::FLAG {
        return udev::print_properties(&paths.collect::<Vec<_>>());
    }
    run(|args: Args| {
        let config = hotspare_daemon::active_config::load(&args.config)?;
        match &args.action {
            Action::Serve { volume } => {
                let (group, spec) = find_volume(&config, volume)?;
                identity::this_node(&config, args.node.as_deref())?; // fail early on an unknown node, with the real cause
                device::serve(spec, &group.name)
            }
            Action::End { volume } => {
                let spec = find_volume(&config, volume)?.1;
                device::remove(&spec.name, spec.id)
            }
            Action::Activate { volume } => {
                let (group, spec) = find_volume(&config, volume)?;
                stack::activate(spec, &group.name)
            }
            Action::Cleanup { volume } => {
                let (group, spec) = find_volume(&config, volume)?;
                device::cleanup::run(spec, &group.name)
            }
            Action::Verify { volume } => commands::verify(&find_volume(&config, volume)?.1.name),
            Action::Resize { volume } => commands::resize(find_volume(&config, volume)?.1),
            Action::Stall { volume, seconds } => {
                commands::stall(&find_volume(&config, volume)?.1.name, *seconds)
            }
            Action::Status { volume, json } => {
                commands::status(&find_volume(&config, volume)?.1.name, *json)
            }
            Action::Create {
                volume,
                first,
                again,
                if_blank,
                format,
                destroy,
                sector_size,
            } => {
                let (group, spec) = find_volume(&config, volume)?;
                let me = identity::this_node(&config, args.node.as_deref())?;
                block::check_distinct_storage(&config, &me.name)
                    .map_err(|why| Failure::new(Exit::Config, why))?;
                let options = create::CreateOptions {
                    first: *first,
                    again: *again,
                    format: format.as_deref(),
                    destroy,
                    sector_size: *sector_size,
                };
                if *if_blank {
                    return create::create_if_blank(&config.cluster, group, spec, me, options);
                }
                create::create(&config.cluster, group, spec, me, &options)
            }
            Action::Run { volume } => {
                let config = if std::env::var_os("NOTIFY_SOCKET").is_some() {
                    wait_until_created(&args, config, volume)?
                } else {
                    config
                };
                let (group, spec) = find_volume(&config, volume)?;
                let me = identity::this_node(&config, args.node.as_deref())?;
                let starts = control::backoff_path(&spec.name);
                if std::env::var_os("INVOCATION_ID").is_some() {
                    let unit = format!("hotspare-replicate@{}.service", spec.name);
                    let place = local_backing(group, spec, me)?;
                    let changed = || {
                        std::fs::metadata(&args.config)
                            .and_then(|file| file.modified())
                            .ok()
                    };
                    let probe = || (place.path.exists(), changed());
                    backoff::delay_start(
                        &starts,
                        &unit,
                        || Duration::from_nanos(clock::now().boot),
                        probe,
                    );
                }
                block::check_distinct_storage(&config, &me.name)
                    .map_err(|why| Failure::new(Exit::Config, why))?;
                let end = replicate(&config, group, spec, me)?;
                backoff::reset(&starts);
                Ok(end)
            }
        }
    })
}

/// Waits until this node's replica has been created, and returns the configuration that is active by then. A volume that
/// is configured but not created yet is a normal state, which must not fail the unit.
fn wait_until_created(args: &Args, mut config: Config, volume: &str) -> Result<Config, Failure> {
    loop {
        let (group, spec) = find_volume(&config, volume)?;
        let me = identity::this_node(&config, args.node.as_deref())?;
        let backing = local_backing(group, spec, me)?;
        // `create` writes the size record or the metadata file last. The backing stays closed, because `create` needs it.
        let has_record = || length::recorded(&length::directory(), volume).is_some();
        let probe = || {
            let modified = std::fs::metadata(&args.config)
                .and_then(|file| file.modified())
                .ok();
            (
                has_record(),
                backing.path.exists(),
                backing.metadata.as_ref().map(|file| file.exists()),
                modified,
            )
        };
        let before = probe();
        if has_record() || create::has_metadata(backing, volume) {
            return Ok(config);
        }
        let rebuild = create::rebuild_command(group, volume, &me.name);
        let rebuild = rebuild
            .map(|it| format!("if another replica is in sync, run `{it}`; otherwise "))
            .unwrap_or_default();
        let status = format!(
            "waiting for the replica on {} to be created: {rebuild}run `hotspare volume create {volume}`, with \
             --first on the node that has the data",
            backing.path.display()
        );
        eprintln!("volume {volume}: {status}");
        notify::ready(&status);
        while probe() == before {
            notify::ping_watchdog();
            std::thread::sleep(Duration::from_millis(200));
        }
        config = hotspare_daemon::active_config::load(&args.config)?;
    }
}

fn find_volume<'a>(config: &'a Config, name: &str) -> Result<(&'a Group, &'a VolumeSpec), Failure> {
    config.volume(name).ok_or_else(|| {
        let known: Vec<&str> = config
            .volumes()
            .map(|(_, volume)| volume.name.as_str())
            .collect();
        let known = if known.is_empty() {
            "none".into()
        } else {
            known.join(", ")
        };
        Failure::new(
            Exit::Config,
            format!("the configuration has no volume \"{name}\" (configured volumes: {known})"),
        )
    })
}

fn replicate(
    config: &Config,
    group: &Group,
    spec: &VolumeSpec,
    me: &Node,
) -> Result<Exit, Failure> {
    let place = local_backing(group, spec, me)?;
    let key = identity::load_key(config, me)?;
    let mut set = SigSet::empty();
    [Signal::SIGTERM, Signal::SIGINT]
        .into_iter()
        .for_each(|signal| set.add(signal));
    set.thread_block()
        .map_err(Exit::OsErr.context("cannot handle signals"))?;
    journal::init();
    memlock::lock();
    memlock::reserve(1);
    let mut backing = Backing::open(place)?;
    let shown = backing.path().display().to_string();
    let dir = &length::directory();
    let noted = length::recorded(dir, &spec.name);
    if let Some(external) = backing.external() {
        external
            .check_owner()
            .and_then(|()| external.check_no_internal(noted))
            .map_err(|why| Failure::new(Exit::DataErr, why))?;
    }
    let noted = backing.length(noted);
    length::check_not_shrunk(&shown, noted, backing.total)?;
    let superblock = backing
        .find(noted)
        .map_err(Exit::IoErr.context(format!("{shown}: cannot read the metadata")))?;
    let (sequence, mut content) = superblock.map_err(|why| {
        let rebuild = create::rebuild_command(group, &spec.name, &me.name);
        create::metadata_error(
            &shown,
            &spec.name,
            rebuild,
            why,
            noted.is_some() || backing.external().is_some(),
        )
    })?;
    let failed = || Exit::IoErr.context(format!("{shown}: cannot write the metadata"));
    let mut sequence = backing
        .detect_rollback(sequence, &mut content)
        .map_err(failed())?;
    if fingerprint::was_modified(&backing, &spec.name) {
        tracing::error!(
            "{shown} was modified outside hotspare. This node is not eligible until a full resync has undone the change"
        );
        sequence = backing
            .invalidate(sequence, &mut content)
            .map_err(failed())?;
    }
    if let Err(error) = fingerprint::discard(&spec.name) {
        tracing::warn!("cannot remove the fingerprint of {shown}: {error}");
    }
    let sequence =
        adopt::follow_rename(config, spec, &backing, sequence, &mut content).map_err(failed())?;
    create::check_owner(&shown, &content, spec, me, backing.capacity)?;
    let (mut sequence, moved) = backing
        .move_to_end(sequence, &content, noted)
        .map_err(failed())?;
    if moved {
        let capacity = backing.capacity;
        tracing::info!(
            "{shown} has grown to a capacity of {capacity} bytes. To use it, run: hotspare volume grow {0} \
             (without ssh: hotspare volume resize {0})",
            spec.name
        );
    }
    if backing.external().is_none()
        && (moved || noted.is_none())
        && let Err(error) = length::record(dir, &spec.name, backing.total)
    {
        tracing::error!("{}: {error}", length::path(dir, &spec.name).display());
    }
    let takes_over = create::apply_abandon(&mut content, spec, me);
    let peers_added = create::add_new_peers(&backing, &mut content, group, me).map_err(failed())?;
    if takes_over || peers_added {
        sequence += 1;
        let (at, bytes) = hotspare_volume::layout::superblock(sequence, &content);
        backing.write_meta(at, &bytes).map_err(failed())?;
    }
    if takes_over {
        tracing::warn!(
            "{}: this replica was forced to become authoritative; writes that it missed are lost",
            spec.name
        );
    }
    if peers_added {
        tracing::info!(
            "{}: the group has a new candidate, which needs a full resync",
            spec.name
        );
    }
    let capacity = backing.capacity;
    let bits = backing.bits(&content);
    let others: Vec<&String> = group
        .candidates
        .iter()
        .filter(|name| **name != me.name && !config.is_lost(name))
        .collect();
    let volume_config = VolumeConfig {
        grace: GRACE,
        takeover_grace: TAKEOVER_GRACE,
        flush_every: FLUSH_EVERY,
        disk_timeout: DISK_TIMEOUT,
        cool_after: COOL_AFTER,
        superblock_interval: COUNT_EVERY,
        checkpoint_interval: NOTE_EVERY,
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
    };
    let now = Duration::from_nanos(clock::now().boot);
    let extents = content.geometry(capacity).extents();
    let mut volume = Volume::new(volume_config, now, (sequence, content), bits);
    let record_path = control::crash_record_path(&spec.name);
    let (crash_record, former) =
        CrashRecord::replace(&record_path, &backing).unwrap_or_else(|error| {
            tracing::warn!(
                "cannot create {}: {error}; recovery from a crash will take longer",
                record_path.display()
            );
            (CrashRecord::default(), Vec::new())
        });
    volume.recover(&former);
    let (poll, sender, events) =
        Poll::new().map_err(Exit::OsErr.context("cannot create the event loop"))?;
    let trims = backing.disk().discards;
    let disk = disk::Disk::start(backing, &sender, &poll)
        .map_err(Exit::OsErr.context("cannot start threads"))?;
    let boxed = |what: &str| {
        Exit::CantCreate.context(format!("cannot create {what} in {}", control::RUNTIME_DIR))
    };
    engine::listener::listen(&spec.name, sender.clone()).map_err(boxed("the control socket"))?;
    let nbd =
        control::bind(&control::engine_path(&spec.name), 0o600).map_err(boxed("the NBD socket"))?;
    let (lease_requests, outgoing) = channel();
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
    net::connect_peers(Arc::new(network))
        .map_err(Exit::Unavailable.context(format!("cannot listen on TCP port {}", spec.port)))?;
    let names = (group.name.clone(), spec.name.clone());
    let follower = sender.clone();
    let threads = [
        std::thread::Builder::new()
            .name("leased".into())
            .spawn(move || leased::follow(&names.0, &names.1, &outgoing, &follower)),
        std::thread::Builder::new()
            .name("nbd".into())
            .spawn(move || export::listen(nbd, state)),
        std::thread::Builder::new()
            .name("signals".into())
            .spawn(move || {
                let _ = set.wait();
                let _ = sender.send(EngineEvent::Terminate);
            }),
    ];
    threads
        .into_iter()
        .collect::<Result<Vec<_>, _>>()
        .map_err(Exit::OsErr.context("cannot start threads"))?;
    let publisher = bus::start(&spec.name).map_err(Exit::OsErr.context("cannot start threads"))?;
    let mut engine = Engine::new(engine::EngineParts {
        config: config.clone(),
        group: group.name.clone(),
        name: spec.name.clone(),
        backing: shown,
        me: me.id,
        volume,
        crash_record,
        disk,
        extents,
        served: serving,
        size,
        lease_requests,
        publisher,
    });
    notify::ready("running as a standby");
    engine.run(&poll, &events);
    let _ = std::fs::remove_file(&record_path); // it does not cover the flush below
    if engine.disk_jobs == 0
        && let Err(error) = fingerprint::record(engine.disk.backing(), &spec.name)
    {
        tracing::warn!(
            "cannot record the fingerprint of {}: {error}",
            engine.backing
        );
    }
    Ok(Exit::Done)
}
