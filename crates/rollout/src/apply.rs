//! Activates a configuration on this node, and brings systemd and the daemons to it without causing a failover.

use super::{impact, machine, secret};
use hotspare_bus::jobs::{self, Job};
use hotspare_bus::unit;
use hotspare_config::{Config, PATH};
use hotspare_daemon::admission::{Change, Facts, Origin, data, voters};
use hotspare_daemon::reload::RELOAD;
use hotspare_daemon::{active_config, disk_socket, identity, permissions};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::activation::Rejection;
use hotspare_ipc::status::volume;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{NodeStatus, OTHER_VOTERS, Role};
use hotspare_local_node::active::{last_applied, removed_groups};
use hotspare_local_node::generations::{Generation, Lock};
use hotspare_local_node::{control, revisions};
use hotspare_os::paths::{self, REPLICAS_DIR};
use hotspare_os::prelude::*;
use hotspare_os::{files, wait};
use std::path::Path;
use std::time::Duration;

const LEASED: &str = "hotspare-leased.service";
const ARBITER: &str = "hotspare-arbiter.service";
/// How long a daemon may take to reload the configuration.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change waits for a switchover. It exceeds systemd's default timeout for a stop.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(100);

/// Lists the volumes that have run on this node since boot and that `config` has removed, renamed or taken from it.
fn removed_volumes(config: &Config, dir: &Path) -> Vec<String> {
    let sockets =
        files::list(dir).filter(|path| path.extension().is_some_and(|kind| kind == "sock"));
    let names = sockets.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    let me = identity::this_node(config, None).ok();
    let is_kept = |name: &String| {
        let volume = config.volume(name);
        volume.is_some_and(|(_, it)| me.is_none_or(|me| it.backings.contains_key(&me.name)))
    };
    names.filter(|name| !is_kept(name)).collect()
}

/// Makes a daemon re-execute itself, and returns whether it then has the new configuration.
fn reload_daemon(unit: &str, has_loaded: impl Fn() -> bool) -> bool {
    jobs::signal(unit, RELOAD as i32).is_ok() && wait::until(RELOAD_TIMEOUT, 20, has_loaded)
}

/// Makes a running arbiter load `config`, or stops it if this node no longer votes.
fn apply_to_arbiter(config: &Config, me: &str, digest: &str) -> Result {
    let loaded = || {
        let clusters = control::arbiter_status().ok()?;
        clusters
            .into_iter()
            .find(|status| status.cluster == config.cluster)?
            .config
    };
    let job = if !config.runs_voter(me) && permissions::other_cluster_files().is_empty() {
        Job::Stop
    } else if !config.runs_voter(me) || loaded().is_none_or(|loaded| loaded == digest) {
        Job::TryRestart // There is no new digest that would confirm a reload.
    } else if !secret::has_old_credential(ARBITER)
        && reload_daemon(ARBITER, || loaded().is_some_and(|loaded| loaded == digest))
    {
        Job::Start // It is already running; this starts what it now wants.
    } else {
        Job::Restart
    };
    job.run(&[ARBITER])
}

/// Makes the voters of this node's quorum disks load `config`, and stops those of other disks. A voter that waits for
/// its device reloads when the device answers.
fn apply_to_quorum_disks(config: &Config, me: &str, digest: &str) -> Result {
    for name in files::names(paths::QUORUM_DISKS) {
        let unit = format!("hotspare-quorum-disk@{name}.service");
        let has_loaded = || {
            files::read_json::<ClusterStatus>(disk_socket::status_path(&name))
                .is_ok_and(|status| status.config.as_deref() == Some(digest))
        };
        if config.quorum_disks_of(me).all(|disk| disk.name != name) {
            Job::Stop.queue(&[&unit])?;
        } else if !has_loaded() && !reload_daemon(&unit, has_loaded) {
            say_error!(
                "hotspare: warning: {unit} has not loaded the configuration yet; check its device"
            );
        }
    }
    config
        .quorum_disks_of(me)
        .try_for_each(|disk| Job::Start.queue(&[&disk.unit()]))
}

/// Fails if the voter refuses to vote because its registers have another voter list.
pub fn check_voter_list(voter: &ClusterStatus) -> Result {
    ensure!(!voter.has_other_voters(), No, "{OTHER_VOTERS}");
    Ok(())
}

/// Checks the rules that also bind `force`, rollbacks and the steps of a plan, which the others must not interrupt.
fn check_step(after: &Config, lease: Option<&NodeStatus>) -> Result {
    let before = &last_applied().unwrap_or_else(|| after.clone());
    let facts = &Facts {
        lease: lease.cloned(),
        ..Facts::stored(Path::new(PATH), before, after)
    };
    let change = &Change {
        before,
        after,
        facts,
    };
    let refusal = lease
        .and(voters::unsafe_list(change))
        .or(data::volume_in_use(change));
    refusal.map_or(Ok(()), |why| Err(Failure::new(Exit::No, why)))
}

/// Reads the file for a submission, and excludes all others.
fn begin() -> Result<(Lock, Generation)> {
    hotspare_local_node::edit::require_root()?;
    let lock = Lock::acquire()?;
    let generation = Generation::read(Path::new(PATH))?;
    if let Some(why) = permissions::unreadable(Path::new(PATH)) {
        fail!(Config, "{why}; no changes were made");
    }
    permissions::writable(Path::new(PATH))
        .iter()
        .for_each(|why| say_error!("hotspare: {why}"));
    Ok((lock, generation))
}

/// Records for `--json` whether `generation` differs from the active one.
pub(crate) fn note_change(generation: &Generation) {
    let is_active = Generation::active().is_ok_and(|it| it.text == generation.text);
    hotspare_ui::outcome::note_change(!is_active);
}

/// Checks and applies the file on this node alone. Without `reloads`, the caller reloads systemd and the daemons.
pub fn check_and_apply(reloads: bool) -> Result<Exit> {
    let (lock, generation) = begin()?;
    note_change(&generation);
    // Record the revisions before and after. A failure to do so must not prevent the change.
    let _ = revisions::record_active();
    if reloads {
        submit(&lock, &generation)?;
    } else {
        impact::check(&generation, Origin::Apply)?;
        lock.activate(Path::new(PATH), &generation)?;
        stop_removed_volumes(&generation.config)?;
    }
    let _ = revisions::record_active();
    Ok(Exit::Done)
}

/// Checks `generation` against the cluster's rules and this machine, and applies it.
pub fn submit(lock: &Lock, generation: &Generation) -> Result {
    impact::check(generation, Origin::Apply)?;
    machine::admit(&generation.config, generation.is_generated)?;
    apply_generation(lock, generation)
}

/// Applies the file, which the caller has checked on all nodes. It is undone if it breaks a group.
pub fn apply_checked() -> Result {
    let (lock, generation) = begin()?;
    apply_generation(&lock, &generation)
}

/// Applies `text`, for which the file stands, as a step of a plan. Only the command itself may undo it.
pub fn apply_for_good(text: &str) -> Result {
    let (lock, generation) = begin()?;
    let generation = generation.with_text(text.into())?;
    let result = apply_generation(&lock, &generation);
    lock.commit().and(result)?;
    stop_removed_volumes(&generation.config)
}

/// Applies `next`, which differs from the active generation only in the cluster's records. The file is left alone.
pub fn apply_records(lock: &Lock, next: &Generation) -> Result {
    let file_settings = || active_config::settings_of(&hotspare_local_node::active::file_text()?);
    let rejection = Rejection::stored().filter(|it| Some(it.settings) == file_settings());
    let _ = revisions::record_active();
    let result = apply_generation(lock, next);
    let _ = revisions::record_active();

    // A rejected edit stays rejected, although the records have changed its digest.
    if let Some((rejection, settings)) = rejection.zip(file_settings()) {
        Rejection {
            settings,
            ..rejection
        }
        .store()?;
    }
    lock.commit().and(result)
}

/// Activates `file`, which the caller has checked, for daemons that the caller then starts.
pub fn activate_for_start(file: &Path) -> Result {
    let lock = Lock::acquire()?;
    lock.activate(file, &Generation::read(file)?)
}

/// Regenerates the units, and stops the replicas of removed volumes.
fn reload_systemd(config: &Config) -> Result {
    // A former mount point must be writable before the services start in it.
    let mounts = config.groups.iter().flat_map(hotspare_units::mounts::outer);
    let mount_points: Vec<&Path> = mounts.map(|mount| Path::new(&mount.mount_point)).collect();
    if let Err(failure) = hotspare_ipc::mount_point::release_except(&mount_points) {
        say_error!("hotspare: {failure}");
    }

    jobs::daemon_reload()?;
    if unit::is_active("hotspare.target") {
        Job::Start.queue(&["hotspare.target"])?; // This node may need other daemons now.
    }
    stop_removed_volumes(config)
}

/// Leaves the volumes that the primary must close first to hotspare-converge.service.
fn stop_removed_volumes(config: &Config) -> Result {
    let previous = Generation::previous();
    for name in removed_volumes(config, Path::new(REPLICAS_DIR)) {
        let can_leave = |it: &Generation| data::can_leave(&it.config, config, &name);
        let is_open = Path::new(&format!("{REPLICAS_DIR}/{name}.open")).exists();
        if !is_open && !previous.as_ref().is_some_and(can_leave) {
            Job::Stop.run(&[&format!("hotspare-replicate@{name}.service")])?; // A renamed volume reuses the disk.
        }
    }
    Ok(())
}

/// Returns whether the engine of the volume `name` already runs with these settings and the current secret.
fn is_engine_current(config: &Config, name: &str, unit: &str) -> bool {
    volume::query(name, RELOAD_TIMEOUT).is_ok_and(|it| it.settings == config.engine_settings(name))
        && !secret::has_old_credential(unit)
        && !secret::has_changed_since(unit, &volume::path(name))
}

fn apply_to_replicas(config: &Config, me: &str) -> Result {
    for (_, volume) in config.volumes() {
        // A restart only pauses I/O, because the device server keeps requests in flight. A node that is no longer a
        // candidate has no replica.
        let unit = format!("hotspare-replicate@{}.service", volume.name);
        let job = if !volume.backings.contains_key(me) {
            Job::Stop
        } else if is_engine_current(config, &volume.name, &unit) {
            continue;
        } else {
            Job::TryRestart
        };
        if unit::is_loaded(&unit) {
            job.run(&[&unit])?;
        }
    }
    Ok(())
}

/// Activates `generation`, and brings systemd and the daemons to it.
pub fn apply_generation(lock: &Lock, generation: &Generation) -> Result {
    let config = &generation.config;
    let running = status_after_switchover(config);
    check_step(config, running.as_deref())?;
    lock.activate(Path::new(PATH), generation)?;
    reload_all(config, running.as_deref())
}

/// Brings systemd and the daemons to `config`, which is already active.
pub fn reload(_lock: &Lock, config: &Config) -> Result {
    reload_all(config, status_after_switchover(config).as_deref())
}

/// Returns the lease client's status. If it must reload `config`, waits for a switchover that would delay that.
fn status_after_switchover(config: &Config) -> Option<Box<NodeStatus>> {
    let digest = format!("{:016x}", config.digest);
    let moving = |status: &Option<Box<NodeStatus>>| {
        let groups = &status.as_ref().filter(|it| it.config != digest)?.groups;
        let mut groups = groups.iter().filter(|it| it.stopping.is_some());
        groups
            .find(|it| !matches!(it.role, Role::Lock | Role::Holder))
            .map(|it| it.name.clone())
    };

    let status = control::status(control::call);
    let Some(group) = moving(&status) else {
        return status;
    };
    say_error!("hotspare: waiting for {group} to finish its switchover");
    wait::poll(
        SWITCHOVER_TIMEOUT,
        200,
        || control::status(control::call),
        |status| moving(status).is_none(),
    )
}

/// Reloads systemd and then each daemon in turn.
fn reload_all(config: &Config, running: Option<&NodeStatus>) -> Result {
    let me = identity::this_node(config, None).map(|me| me.name.clone());
    if let Ok(me) = &me {
        super::retire::record_new_units(config, me)?;
    }
    reload_systemd(config)?;
    let me = me?;
    super::retire::stop_former_units(config, &me)?;
    if unit::is_loaded("hotspare-heartbeat") {
        Job::TryRestart.run(&["hotspare-heartbeat.service"])?;
    }

    let digest = format!("{:016x}", config.digest);
    let has_loaded =
        || control::status(control::call).is_some_and(|status| status.config == digest);
    // Without a new digest, nothing would confirm that a reload has read the secret.
    let has_old_secret = |loaded: &str| {
        secret::has_old_credential(LEASED)
            || (loaded == digest && secret::has_changed_since_load(LEASED))
    };
    let reloadable = running.filter(|status| !has_old_secret(&status.config));

    // If this node was a candidate of a group earlier in this boot, the unit that enters standby is still active.
    let is_new =
        |name: &str| running.is_some_and(|status| status.groups.iter().all(|it| it.name != name));
    let entries: Vec<_> = config
        .groups_of(&me)
        .filter(|group| !group.is_lock() && is_new(&group.name))
        .map(|group| group.unit_name("hotspare-enter", "service"))
        .collect();
    Job::Stop.run(&entries)?;

    let is_reloaded = reloadable.is_some_and(|status| {
        status.config == digest
            || control::reconfigure().is_ok() && wait::until(RELOAD_TIMEOUT, 20, has_loaded)
    });
    if !is_reloaded {
        Job::TryRestart.run(&[LEASED])?;
    }
    // The voters follow at once. After a quorum override, they renew no lease until they have loaded it too.
    apply_to_quorum_disks(config, &me, &digest)?;
    apply_to_arbiter(config, &me, &digest)?;
    // The lease client must know of an `abandon` first, or it would promote the chosen replica in the old generation.
    apply_to_replicas(config, &me)?;

    if is_reloaded {
        Job::Start.run(&[LEASED])?; // This starts the standby targets of new groups.
    }
    Job::Start.run(&entries)?;

    let voter = hotspare_local_node::active::voter_status();
    voter.iter().try_for_each(check_voter_list)?;

    hotspare_local_node::nftables::repair();
    if hotspare_ui::detail::is_shown() {
        say!("{PATH} is applied on this node");
    }
    hotspare_checks::notes(config)
        .iter()
        .for_each(|note| say_error!("hotspare: {}", note.text));
    for line in removed_groups(config) {
        say!("pending: {line}");
    }
    Ok(())
}
