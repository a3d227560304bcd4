//! Applies a changed configuration on this node without causing a failover.

use super::secret;
use hotspare_bus::unit;
use hotspare_config::{Config, PATH};
use hotspare_daemon::admission::{Change, Facts, Origin, data, voters};
use hotspare_daemon::{active_config, disk_socket, identity, permissions};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::status::volume;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{ControlReply, ControlRequest, NodeStatus, OTHER_VOTERS, Role};
use hotspare_node::active::{last_applied, removed_groups};
use hotspare_node::{control, revisions};
use hotspare_os::paths::{self, REPLICAS_DIR};
use hotspare_os::prelude::*;
use hotspare_os::{files, systemctl, wait};
use std::path::Path;
use std::time::Duration;

const LEASED: &str = "hotspare-leased.service";
const ARBITER: &str = "hotspare-arbiter.service";
/// How long a daemon may take to reload the configuration.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a change waits for a switchover. It exceeds systemd's default timeout for a stop.
const SWITCHOVER_TIMEOUT: Duration = Duration::from_secs(100);

/// Lists the volumes that have run on this node since boot and that `config` has removed or renamed.
fn removed_volumes(config: &Config, dir: &Path) -> Vec<String> {
    let sockets =
        files::list(dir).filter(|path| path.extension().is_some_and(|kind| kind == "sock"));
    let names = sockets.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    names.filter(|name| config.volume(name).is_none()).collect()
}

/// Makes a daemon re-execute itself, and returns whether it then has the new configuration.
fn reload(unit: &str, has_loaded: impl Fn() -> bool) -> bool {
    control_unit("kill --signal=HUP --kill-whom=main", unit).is_ok()
        && wait::until(RELOAD_TIMEOUT, 20, has_loaded)
}

fn control_unit(verb: &str, unit: &str) -> Result {
    systemctl::run(verb, unit).with_exit(Exit::Unavailable)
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
    let verb = if !config.runs_voter(me) && permissions::other_cluster_files().is_empty() {
        "stop"
    } else if !config.runs_voter(me) || loaded().is_none_or(|loaded| loaded == digest) {
        "try-restart" // There is no new digest that would confirm a reload.
    } else if !secret::has_old_credential(ARBITER)
        && reload(ARBITER, || loaded().is_some_and(|loaded| loaded == digest))
    {
        "start" // It is already running; this saves the configuration as the last good one.
    } else {
        "restart"
    };
    control_unit(verb, ARBITER)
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
            control_unit("stop --no-block", &unit)?;
        } else if !has_loaded() && !reload(&unit, has_loaded) {
            say_error!(
                "hotspare: warning: {unit} has not loaded the configuration yet; check its device"
            );
        }
    }
    config
        .quorum_disks_of(me)
        .try_for_each(|disk| control_unit("start --no-block", &disk.unit()))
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

/// Runs `activate` while the loaders accept `config`, which the caller has checked, and saves it as the last good one.
pub fn with_approval<T>(config: &Config, activate: impl FnOnce() -> Result<T>) -> Result<T> {
    active_config::approve(config)?;
    let result = activate()?;
    if systemctl::run("start", "hotspare-keep.service").is_ok() {
        let _ = files::remove(paths::APPROVED);
    }
    Ok(result)
}

/// Checks and applies the configuration on this node alone.
pub fn check_and_apply() -> Result<Exit> {
    super::impact::check(Path::new(PATH), Origin::Apply)?;

    // Record the revisions before and after. A failure to do so must not prevent the change.
    let _ = revisions::record_active();
    let exit = apply(control::call)?;
    let _ = revisions::record_active();
    Ok(exit)
}

/// Regenerates the units, and stops the replicas of removed volumes.
fn reload_systemd(config: &Config) -> Result {
    // A former mount point must be writable before the services start in it.
    let mounts = config.groups.iter().flat_map(hotspare_units::mounts::outer);
    let mount_points: Vec<&Path> = mounts.map(|mount| Path::new(&mount.mount_point)).collect();
    if let Err(failure) = hotspare_ipc::mount_point::release_except(&mount_points) {
        say_error!("hotspare: {failure}");
    }

    systemctl::daemon_reload().with_exit(Exit::Unavailable)?;
    if unit::is_active("hotspare.target") {
        control_unit("start --no-block", "hotspare.target")?; // This node may need other daemons now.
    }
    for name in removed_volumes(config, Path::new(REPLICAS_DIR)) {
        control_unit("stop", &format!("hotspare-replicate@{name}.service"))?; // A renamed volume reuses the disk.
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
        let verb = if !volume.backings.contains_key(me) {
            "stop"
        } else if is_engine_current(config, &volume.name, &unit) {
            continue;
        } else {
            "try-restart"
        };
        if unit::is_loaded(&unit) {
            control_unit(verb, &unit)?;
        }
    }
    Ok(())
}

/// Applies the configuration file, which the caller has checked.
pub fn apply(call: impl Fn(&ControlRequest) -> Result<ControlReply>) -> Result<Exit> {
    let config = hotspare_config::load(Path::new(PATH))?;
    hotspare_node::edit::require_root()?;
    if let Some(why) = permissions::unreadable(Path::new(PATH)) {
        fail!(Config, "{why}; no changes were made");
    }
    permissions::writable(Path::new(PATH))
        .iter()
        .for_each(|why| say_error!("hotspare: {why}"));

    let running = status_after_switchover(&config, &call);
    check_step(&config, running.as_deref())?;
    with_approval(&config, || activate(&config, running.as_deref(), call))
}

/// Returns the lease client's status. If it must reload `config`, waits for a switchover that would delay that.
fn status_after_switchover(
    config: &Config,
    call: impl Fn(&ControlRequest) -> Result<ControlReply>,
) -> Option<Box<NodeStatus>> {
    let digest = format!("{:016x}", config.digest);
    let moving = |status: &Option<Box<NodeStatus>>| {
        let groups = &status.as_ref().filter(|it| it.config != digest)?.groups;
        let mut groups = groups.iter().filter(|it| it.stopping.is_some());
        groups
            .find(|it| !matches!(it.role, Role::Lock | Role::Holder))
            .map(|it| it.name.clone())
    };

    let status = control::status(&call);
    let Some(group) = moving(&status) else {
        return status;
    };
    say_error!("hotspare: waiting for {group} to finish its switchover");
    wait::poll(
        SWITCHOVER_TIMEOUT,
        200,
        || control::status(&call),
        |status| moving(status).is_none(),
    )
}

/// Reloads systemd and then each daemon in turn.
fn activate(
    config: &Config,
    running: Option<&NodeStatus>,
    call: impl Fn(&ControlRequest) -> Result<ControlReply>,
) -> Result<Exit> {
    let me = identity::this_node(config, None).map(|me| me.name.clone());
    if let Ok(me) = &me {
        super::retire::record_new_units(config, me)?;
    }
    reload_systemd(config)?;
    let me = me?;
    super::retire::stop_former_units(config, &me)?;
    if unit::is_loaded("hotspare-heartbeat") {
        control_unit("try-restart", "hotspare-heartbeat.service")?;
    }

    let digest = format!("{:016x}", config.digest);
    let has_loaded = || control::status(&call).is_some_and(|status| status.config == digest);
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
    systemctl::run_all("stop", &entries).with_exit(Exit::Unavailable)?;

    let is_reloaded =
        reloadable.is_some_and(|status| status.config == digest || reload(LEASED, has_loaded));
    if !is_reloaded {
        control_unit("try-restart", LEASED)?;
    }
    // The voters follow at once. After a quorum override, they renew no lease until they have loaded it too.
    apply_to_quorum_disks(config, &me, &digest)?;
    apply_to_arbiter(config, &me, &digest)?;
    // The lease client must know of an `abandon` first, or it would promote the chosen replica in the old generation.
    apply_to_replicas(config, &me)?;

    if is_reloaded {
        control_unit("start", LEASED)?; // This starts the standby targets of new groups.
    }
    systemctl::run_all("start", &entries).with_exit(Exit::Unavailable)?;

    let voter = hotspare_node::active::voter_status();
    voter.iter().try_for_each(check_voter_list)?;
    // The daemons fall back to the last valid configuration if their sandbox hides the file.
    let loaded = voter.as_ref().and_then(|status| status.config.as_deref());
    if loaded.is_some_and(|loaded| loaded != digest) && !config.is_lost(&me) {
        fail!(
            Config,
            "the daemons have not loaded {PATH}",
            help = "If it is a symbolic link, move its target out of /home and /root. For details, run: hotspare events"
        );
    }

    hotspare_node::nftables::repair();
    if hotspare_ui::detail::is_shown() {
        say!("{PATH} is applied on this node");
    }
    hotspare_checks::notes(config)
        .iter()
        .for_each(|note| say_error!("hotspare: {note}"));
    for line in removed_groups(config) {
        say!("pending: {line}");
    }
    Ok(Exit::Done)
}
