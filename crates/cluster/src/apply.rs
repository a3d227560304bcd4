//! Applies a changed configuration on this node without causing a failover.

use super::secret;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, disk_socket, identity, permissions, say};
use hotspare_local::status::voter::{ClusterStatus, VotingState};
use hotspare_local::{ControlReply, ControlRequest, OTHER_VOTERS, REPLICAS_DIR};
use hotspare_node::active::{
    deferred_changes, has_voter_mismatch, last_applied, running_config, voters_of,
};
use hotspare_node::process::systemctl;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const LEASED: &str = "hotspare-leased.service";
const ARBITER: &str = "hotspare-arbiter.service";
/// How long a daemon may take to reload the configuration.
const RELOAD_TIMEOUT: Duration = Duration::from_secs(10);

/// Checks whether a running cluster may change its voters from `before` to `after`. This is safe only for the next stage
/// of a planned change, or if an operator has declared voters lost or restores the vote of one of them
/// (docs/internals/protocol.md). After any other change, an old and a new majority might not overlap.
pub fn is_safe_voter_change(before: &[&str], after: &[&str], config: &Config) -> bool {
    let is_restored = |voter: &str| {
        config
            .forced
            .as_ref()
            .is_some_and(|forced| forced.votes.iter().any(|name| name == voter))
    };
    let added: Vec<&&str> = after
        .iter()
        .filter(|voter| !before.contains(voter))
        .collect();
    let mut removed = before.iter().filter(|voter| !after.contains(voter));
    super::voters::follows(before, config)
        || (removed.all(|voter| config.is_lost(voter))
            && added.len() <= 1
            && added.iter().all(|voter| is_restored(voter)))
}

/// Lists the volumes that have run on this node since boot and that `config` has removed or renamed.
fn removed_volumes(config: &Config, dir: &Path) -> Vec<String> {
    let files = std::fs::read_dir(dir)
        .into_iter()
        .flatten()
        .flatten()
        .map(|file| file.path());
    let sockets = files.filter(|path| path.extension().is_some_and(|kind| kind == "sock"));
    let names = sockets.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    names.filter(|name| config.volume(name).is_none()).collect()
}

/// Returns an error message if `config` removes a volume that is in use here. The state of its other replicas could no
/// longer be recorded.
pub fn removed_volume_in_use(config: &Config) -> Option<String> {
    find_removed_volume_in_use(last_applied().as_ref(), config, Path::new(REPLICAS_DIR))
}

fn find_removed_volume_in_use(
    before: Option<&Config>,
    config: &Config,
    dir: &Path,
) -> Option<String> {
    let served = removed_volumes(config, dir)
        .into_iter()
        .find(|name| dir.join(format!("{name}.open")).exists())?;
    let group = before
        .and_then(|before| before.volume(&served))
        .map(|(group, _)| group);
    let [primary, standby] = ["cluster-primary", "cluster-standby"].map(|stem| {
        group.map_or_else(
            || format!("{stem}@GROUP.target"),
            |group| group.unit_name(stem, "target"),
        )
    });
    Some(format!(
        "cannot remove volume \"{served}\": it is in use on this node\nTo keep its data, undo the edit and run: \
             hotspare volume remove {served}\nTo rename it or continue without it, apply the configuration on the other \
             nodes, then run here:\n  systemctl stop {primary} hotspare-volume@{served} && hotspare \
             apply && systemctl start {standby}"
    ))
}

/// Makes a daemon re-execute itself, and returns whether it then has the new configuration.
fn reload(unit: &str, has_loaded: impl Fn() -> bool) -> bool {
    if systemctl(&["kill", "--signal=HUP", unit]).is_err() {
        return false;
    }
    let since = Instant::now();
    while since.elapsed() < RELOAD_TIMEOUT {
        if has_loaded() {
            return true;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    false
}

/// Makes a running arbiter load `config`, or stops it if this node no longer votes.
fn apply_to_arbiter(config: &Config, me: &str, digest: &str) -> Result<(), Failure> {
    let loaded = || {
        let clusters = hotspare_node::control::arbiter_status().ok()?;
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
    systemctl(&[verb, ARBITER])
}

/// Makes the voters of this node's quorum disks load `config`, and stops those of other disks. A voter that waits for
/// its device reloads when the device answers.
fn apply_to_quorum_disks(config: &Config, me: &str, digest: &str) -> Result<(), Failure> {
    let running = std::fs::read_dir(disk_socket::DIRECTORY)
        .into_iter()
        .flatten()
        .flatten();
    for name in running.filter_map(|entry| entry.file_name().into_string().ok()) {
        let unit = format!("hotspare-quorum-disk@{name}.service");
        let has_loaded = || {
            let text = std::fs::read(disk_socket::status_path(&name)).unwrap_or_default();
            serde_json::from_slice::<ClusterStatus>(&text)
                .is_ok_and(|status| status.config.as_deref() == Some(digest))
        };
        if config.quorum_disks_of(me).all(|disk| disk.name != name) {
            systemctl(&["stop", "--no-block", &unit])?;
        } else if !has_loaded() && !reload(&unit, has_loaded) {
            eprintln!(
                "hotspare: warning: {unit} has not loaded the configuration yet; check its device"
            );
        }
    }
    config
        .quorum_disks_of(me)
        .try_for_each(|disk| systemctl(&["start", "--no-block", &disk.unit()]))
}

/// Fails if the voter refuses to vote because its registers have another voter list.
pub fn check_voter_list(voter: &ClusterStatus) -> Result<(), Failure> {
    let mut states = voter.groups.iter().map(|group| &group.state);
    if states
        .any(|state| matches!(state, VotingState::Refused { refused } if refused == OTHER_VOTERS))
    {
        return Err(Failure::new(Exit::No, OTHER_VOTERS));
    }
    Ok(())
}

/// Checks whether the unit of an optional component is installed.
fn is_installed(daemon: &str) -> bool {
    let shown = Command::new("systemctl")
        .args(["show", "-p", "LoadState", "--value", daemon])
        .output();
    shown.is_ok_and(|shown| shown.stdout.trim_ascii() == b"loaded")
}

/// Reloads systemd and then each daemon in turn.
pub fn apply(
    call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>,
) -> Result<Exit, Failure> {
    let config = hotspare_config::load(Path::new(PATH))?;
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root can run this command"));
    }
    if let Some(why) = permissions::unreadable(Path::new(PATH)) {
        return Err(Failure::new(
            Exit::Config,
            format!("{why}; no changes were made"),
        ));
    }
    permissions::writable(Path::new(PATH))
        .iter()
        .for_each(|why| eprintln!("hotspare: {why}"));
    let running = hotspare_node::control::status(&call);
    if let Some(status) = &running {
        let (before, mut after) = (
            voters_of(status),
            config.voters.iter().map(String::as_str).collect::<Vec<_>>(),
        );
        after.sort_unstable();
        let is_safe = is_safe_voter_change(&before, &after, &config)
            || running_config()
                .is_some_and(|running| super::voters::ends_joint_stage(&running, &config));
        if !before.is_empty() && !has_voter_mismatch(status) && !is_safe {
            let message = format!(
                "cannot change the voters from {} to {}: the old and new majorities might not overlap\n{}",
                before.join(", "),
                after.join(", "),
                super::voters::HELP
            );
            return Err(Failure::new(Exit::No, message));
        }
    }
    if let Some(why) = removed_volume_in_use(&config) {
        return Err(Failure::new(Exit::No, why));
    }
    // A former mount point must be writable before the services start in it.
    let mounts = config.groups.iter().flat_map(hotspare_units::mounts::outer);
    let mount_points: Vec<&Path> = mounts.map(|mount| Path::new(&mount.mount_point)).collect();
    if let Err(failure) = hotspare_local::mount_point::release_except(&mount_points) {
        eprintln!("hotspare: {}", failure.message);
    }
    systemctl(&["daemon-reload"])?;
    if Command::new("systemctl")
        .args(["is-active", "-q", "hotspare.target"])
        .status()
        .is_ok_and(|status| status.success())
    {
        systemctl(&["start", "--no-block", "hotspare.target"])?; // This node may need other daemons now.
    }
    for name in removed_volumes(&config, Path::new(REPLICAS_DIR)) {
        systemctl(&["stop", &format!("hotspare-replicate@{name}.service")])?; // A renamed volume reuses the disk.
    }
    let me = identity::this_node(&config, None)?.name.clone();
    super::retire::stop_former_units(&config, &me)?;
    for (_, volume) in config.volumes() {
        // A restart only pauses I/O, because the device server keeps requests in flight. A node that is no longer a
        // candidate has no replica.
        let verb = if volume.backings.contains_key(&me) {
            "try-restart"
        } else {
            "stop"
        };
        let unit = format!("hotspare-replicate@{}.service", volume.name);
        if is_installed(&unit) {
            systemctl(&[verb, &unit])?;
        }
    }
    // Reload the arbiter last, so that renewals do not wait for the other daemons.
    if is_installed("hotspare-heartbeat") {
        systemctl(&["try-restart", "hotspare-heartbeat.service"])?;
    }
    let digest = format!("{:016x}", config.digest);
    let has_loaded = || matches!(call(&ControlRequest::Status), Ok(ControlReply::Status(it)) if it.config == digest);
    // Without a new digest, nothing would confirm that a reload has read the secret.
    let has_old_secret = |loaded: &str| {
        secret::has_old_credential(LEASED)
            || (loaded == digest && secret::has_changed_since_load(LEASED))
    };
    let reloadable = running
        .as_ref()
        .filter(|status| !has_old_secret(&status.config));
    let verb =
        if reloadable.is_some_and(|status| status.config == digest || reload(LEASED, has_loaded)) {
            "start" // It is already running; this starts the standby targets of new groups.
        } else {
            "try-restart"
        };
    systemctl(&[verb, LEASED])?;
    // If this node was a candidate of a group earlier in this boot, the unit that enters standby is still active.
    let is_new = |name: &str| {
        running
            .as_ref()
            .is_some_and(|status| status.groups.iter().all(|it| it.name != name))
    };
    for group in config
        .groups_of(&me)
        .filter(|group| !group.is_lock() && is_new(&group.name))
    {
        systemctl(&["try-restart", &group.unit_name("hotspare-enter", "service")])?;
    }
    apply_to_quorum_disks(&config, &me, &digest)?;
    apply_to_arbiter(&config, &me, &digest)?;
    let voter = hotspare_node::active::voter_status();
    voter.iter().try_for_each(check_voter_list)?;
    // The daemons fall back to the last valid configuration if their sandbox hides the file.
    let loaded = voter.as_ref().and_then(|status| status.config.as_deref());
    if loaded.is_some_and(|loaded| loaded != digest) && !config.is_lost(&me) {
        let help = "If it is a symbolic link, move its target out of /home and /root. For details, run: hotspare events";
        return Err(Failure::new(
            Exit::Config,
            format!("the daemons have not loaded {PATH}\n{help}"),
        ));
    }
    hotspare_remote::firewall::boot_file::repair();
    say!("{PATH} is applied on this node");
    hotspare_checks::notes(&config)
        .iter()
        .for_each(|note| eprintln!("hotspare: {note}"));
    for line in deferred_changes(&config) {
        say!("pending: {line}");
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_cannot_be_removed_while_in_use() {
        let text = include_str!("../../../kdl-examples/volume.kdl");
        let config = Config::parse("volume.kdl", text).unwrap();
        let dir = tempfile::tempdir().unwrap();
        let touch = |name: &str| std::fs::write(dir.path().join(name), "").unwrap();
        ["data.sock", "data.open", "old.sock", "old.engine"]
            .iter()
            .for_each(|name| touch(name));
        assert_eq!(removed_volumes(&config, dir.path()), ["old"]);
        assert_eq!(find_removed_volume_in_use(None, &config, dir.path()), None);
        touch("old.open");
        let mut before = Config::parse("volume.kdl", text).unwrap();
        before.groups[0].volumes[0].name = "old".into();
        for (group, suffix) in [("default", ".target"), ("db", "@db.target")] {
            before.groups[0].name = group.into();
            let message = find_removed_volume_in_use(Some(&before), &config, dir.path()).unwrap();
            assert!(
                message.contains("\"old\": it is in use on this node"),
                "{message}"
            );
            assert!(
                message.contains(&format!("stop cluster-primary{suffix} ")),
                "{message}"
            );
            assert!(
                message.ends_with(&format!("start cluster-standby{suffix}")),
                "{message}"
            );
        }
        assert!(
            find_removed_volume_in_use(None, &config, dir.path())
                .unwrap()
                .contains("primary@GROUP.target")
        );
    }

    #[test]
    fn voters_change_only_when_forced() {
        let text = include_str!("../../../kdl-examples/forced.kdl");
        let lost = Config::parse("forced.kdl", text).unwrap();
        let voting = text.replace("back \"beta\"", "back \"beta\"\n    votes \"beta\"");
        let voting = Config::parse("forced.kdl", &voting).unwrap();
        let normal = include_str!("../../../kdl-examples/three-node.kdl");
        let normal = Config::parse("three-node.kdl", normal).unwrap();
        assert!(is_safe_voter_change(
            &["alpha", "beta", "witness"],
            &["alpha", "beta", "witness"],
            &normal
        ));
        assert!(
            !is_safe_voter_change(&["alpha", "beta", "witness"], &["alpha"], &normal),
            "nobody is lost"
        );
        assert!(!is_safe_voter_change(
            &["alpha"],
            &["alpha", "beta", "witness"],
            &normal
        ));
        assert!(
            !is_safe_voter_change(
                &["alpha", "beta", "witness"],
                &["alpha", "beta", "gamma"],
                &normal
            ),
            "another name"
        );
        assert!(
            is_safe_voter_change(&["alpha", "witness"], &["alpha"], &lost),
            "the witness is lost"
        );
        assert!(
            !is_safe_voter_change(&["alpha"], &["alpha", "beta"], &lost),
            "beta has rejoined but does not vote yet"
        );
        assert!(is_safe_voter_change(
            &["alpha"],
            &["alpha", "beta"],
            &voting
        ));
        assert!(!is_safe_voter_change(
            &["alpha"],
            &["alpha", "beta", "witness"],
            &voting
        ));
    }
}
