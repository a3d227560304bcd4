//! A changed configuration: what of it is not in force yet, and how to put it in force without moving a role.

use crate::local::active::{deferred_changes, has_voter_mismatch, voters_of};
use crate::local::process::systemctl;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, identity, modes, say};
use hotspare_local::{COPIES, ControlReply, ControlRequest, OTHER_VOTERS};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

const LEASED: &str = "hotspare-leased.service";
/// How long the lease client may take to come back with the new file.
const RELOAD: Duration = Duration::from_secs(10);

/// Whether these voters may follow those in a running cluster: an operator has said who is gone for good, or lets one of those
/// vote again (docs/protocol.md). In all other changes a majority of before and one of after might have no voter in common.
pub(crate) fn is_safe_voter_change(before: &[&str], after: &[&str], config: &Config) -> bool {
    let again =
        |voter: &str| config.forced.as_ref().is_some_and(|forced| forced.votes.iter().any(|name| name == voter));
    let added: Vec<&&str> = after.iter().filter(|voter| !before.contains(voter)).collect();
    let mut removed = before.iter().filter(|voter| !after.contains(voter));
    removed.all(|voter| config.is_lost(voter)) && added.len() <= 1 && added.iter().all(|voter| again(voter))
}

/// Volumes that a program of this node has had since the boot, and `config` has no more: removed, or called something else.
fn gone(config: &Config, folder: &Path) -> Vec<String> {
    let files = std::fs::read_dir(folder).into_iter().flatten().flatten().map(|file| file.path());
    let sockets = files.filter(|path| path.extension().is_some_and(|kind| kind == "sock"));
    let names = sockets.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()));
    names.filter(|name| config.volume(name).is_none()).collect()
}

/// Why `config` must wait: a volume that it has no more is written to here, and what becomes of its other copies nobody could record.
pub(crate) fn removed_volume_in_use(config: &Config) -> Option<String> {
    refused(config, Path::new(COPIES))
}

fn refused(config: &Config, folder: &Path) -> Option<String> {
    let served = gone(config, folder).into_iter().find(|name| folder.join(format!("{name}.open")).exists())?;
    Some(format!(
        "the volume \"{served}\" is served on this node, and the new configuration has none of that name. Apply it on the other nodes; here end the \
         role first (systemctl stop cluster-primary.target hotspare-volume@{served}), then hotspare apply, then systemctl start cluster-standby.target"
    ))
}

/// Has the lease client begin again in its own process: a restart waits for process 1, and on a machine with far too much to do that can
/// take longer than the lease. False: it does not run, or did not do it.
fn reloaded(
    in_force: Option<&str>,
    digest: &str,
    call: &impl Fn(&ControlRequest) -> Result<ControlReply, Failure>,
) -> bool {
    let is = |in_force: &str| in_force == digest;
    match in_force {
        None => return false,
        Some(in_force) if is(in_force) => return true,
        Some(_) => {}
    }
    if systemctl(&["kill", "--signal=HUP", LEASED]).is_err() {
        return false;
    }
    let since = Instant::now();
    while since.elapsed() < RELOAD {
        if matches!(call(&ControlRequest::Status), Ok(ControlReply::Status(status)) if is(&status.config)) {
            return true;
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    false
}

/// A component that is not there has nothing to read.
fn installed(daemon: &str) -> bool {
    let shown = Command::new("systemctl").args(["show", "-p", "LoadState", "--value", daemon]).output();
    shown.is_ok_and(|shown| shown.stdout.trim_ascii() == b"loaded")
}

/// `hotspare apply`: reloads process 1 and has the daemons read the file, one after the other.
pub fn apply(call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>) -> Result<Exit, Failure> {
    let config = hotspare_config::load(Path::new(PATH))?;
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root may do this"));
    }
    if let Some(why) = modes::unreadable(Path::new(PATH)) {
        return Err(Failure::new(Exit::Config, format!("{why}; nothing has changed")));
    }
    modes::writable(Path::new(PATH)).iter().for_each(|why| eprintln!("hotspare: {why}"));
    let mut in_force = None;
    if let Ok(ControlReply::Status(status)) = call(&ControlRequest::Status) {
        in_force = Some(status.config.clone());
        let (before, mut after) = (voters_of(&status), config.voters.iter().map(String::as_str).collect::<Vec<_>>());
        after.sort_unstable();
        if !before.is_empty() && !has_voter_mismatch(&status) && !is_safe_voter_change(&before, &after, &config) {
            let message = format!(
                "the voters would change from {} to {}, and then two majorities might not meet. A machine is replaced under its \
                 old name (hotspare-arbiter(8), REPLACING A VOTER); for other voters stop the whole cluster first \
                 (hotspare-arbiter(8), OTHER VOTERS)",
                before.join(", "),
                after.join(", ")
            );
            return Err(Failure::new(Exit::No, message));
        }
    }
    if let Some(why) = removed_volume_in_use(&config) {
        return Err(Failure::new(Exit::No, why));
    }
    systemctl(&["daemon-reload"])?;
    if Command::new("systemctl")
        .args(["is-active", "-q", "hotspare.target"])
        .status()
        .is_ok_and(|status| status.success())
    {
        systemctl(&["start", "--no-block", "hotspare.target"])?; // this machine may have another part by now
    }
    for name in gone(&config, Path::new(COPIES)) {
        systemctl(&["stop", &format!("hotspare-replicate@{name}.service")])?; // its disk may be that of a new name
    }
    let me = identity::this_node(&config, None)?.name.clone();
    for (_, volume) in config.volumes() {
        // Whoever uses it sees a pause: its holder keeps what is under way. A node that is no candidate any more has no copy.
        let verb = if volume.backings.contains_key(&me) { "try-restart" } else { "stop" };
        let unit = format!("hotspare-replicate@{}.service", volume.name);
        if installed(&unit) {
            systemctl(&[verb, &unit])?;
        }
    }
    // The voter last: its renewals must not wait for the others.
    if installed("hotspare-heartbeat") {
        systemctl(&["try-restart", "hotspare-heartbeat.service"])?;
    }
    let verb = if reloaded(in_force.as_deref(), &format!("{:016x}", config.digest), &call) {
        "start" // it runs: of what it wants, the standby targets of groups that are new
    } else {
        "try-restart"
    };
    systemctl(&[verb, LEASED])?;
    systemctl(&["try-restart", "hotspare-arbiter.service"])?;
    let votes = crate::local::control::arbiter_status().unwrap_or_default();
    if votes.contains("\"refused\"") {
        return Err(Failure::new(Exit::No, OTHER_VOTERS));
    }
    say!("{PATH} is in force on this node");
    crate::checks::notes(&config).iter().for_each(|note| eprintln!("hotspare: {note}"));
    for line in deferred_changes(&config) {
        say!("pending: {line}");
    }
    Ok(Exit::Done)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_volume_that_is_gone_is_let_go_unless_it_is_served() {
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let config = Config::parse("volume.kdl", text).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let touch = |name: &str| std::fs::write(folder.path().join(name), "").unwrap();
        ["data.sock", "data.open", "old.sock", "old.engine"].iter().for_each(|name| touch(name));
        assert_eq!(gone(&config, folder.path()), ["old"]);
        assert_eq!(refused(&config, folder.path()), None);
        touch("old.open");
        assert!(refused(&config, folder.path()).unwrap().contains("\"old\" is served on this node"));
    }

    #[test]
    fn voters_change_only_by_an_operators_word() {
        let text = include_str!("../../../../kdl-examples/forced.kdl");
        let lost = Config::parse("forced.kdl", text).unwrap();
        let voting = text.replace("back \"beta\"", "back \"beta\"\n    votes \"beta\"");
        let voting = Config::parse("forced.kdl", &voting).unwrap();
        let calm = include_str!("../../../../kdl-examples/three-node.kdl");
        let calm = Config::parse("three-node.kdl", calm).unwrap();
        assert!(is_safe_voter_change(&["alpha", "beta", "witness"], &["alpha", "beta", "witness"], &calm));
        assert!(!is_safe_voter_change(&["alpha", "beta", "witness"], &["alpha"], &calm), "nobody is lost");
        assert!(!is_safe_voter_change(&["alpha"], &["alpha", "beta", "witness"], &calm));
        assert!(
            !is_safe_voter_change(&["alpha", "beta", "witness"], &["alpha", "beta", "gamma"], &calm),
            "another name"
        );
        assert!(is_safe_voter_change(&["alpha", "witness"], &["alpha"], &lost), "the witness is lost");
        assert!(!is_safe_voter_change(&["alpha"], &["alpha", "beta"], &lost), "it is back, and does not vote yet");
        assert!(is_safe_voter_change(&["alpha"], &["alpha", "beta"], &voting));
        assert!(!is_safe_voter_change(&["alpha"], &["alpha", "beta", "witness"], &voting));
    }
}
