//! hotspare-fence: fences nodes and reserves shared disks. `plan` decides what counts as proof, and `device` runs the
//! agents.
//!
//! There is no main loop. Each invocation runs one command, such as a fence action, and exits.

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod daemons;
mod device;
mod metadata;
mod miswired;
mod pill;
mod plan;
mod reservation;
mod self_reset;
mod switch;

use args::{Args, FenceCommand};
use daemons::{FenceAction, live_link, live_link_quick};
use device::{Action, FenceDevice};
use hotspare_config::limits::TEXT;
use hotspare_config::{Config, FenceKind, FenceProofKind, Node};
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_daemon::{Exit, Failure, Priority, clock, identity, journal, message_id, run, say, strip_controls};
use hotspare_host::atomic_file;
use hotspare_local::page::{LeaseState, LeaseWatch};
use hotspare_local::{FENCE_TESTS, FenceTest};
use pill::PillDisk;
use reservation::{ClaimResult, LeaseGuarded, Reservations};
use reservation::disk::Disk;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};
use switch::PowerState;

/// Runs the command.
#[must_use]
pub fn main() -> ExitCode {
    run(|args: Args| {
        if matches!(args.command, FenceCommand::Swallow) {
            return self_reset::on_pill(); // Before loading the configuration, whose disk may have failed.
        }
        let config = hotspare_daemon::active_config::load(&args.config)?;
        let me = || identity::this_node(&config, args.node.as_deref());
        match &args.command {
            FenceCommand::Off { target } => {
                off(&config, fence_target(&config, target, &me()?.name)?)
            }
            FenceCommand::On { target } => on(&config, fenceable_node(&config, target)?),
            FenceCommand::Reboot { target } => {
                let node = fence_target(&config, target, &me()?.name)?;
                match off(&config, node)? {
                    Exit::Done => on(&config, node),
                    other => Ok(other),
                }
            }
            FenceCommand::Confirm { target, reason } => {
                confirm(&config, target, reason, &me()?.name)
            }
            FenceCommand::Swallow => unreachable!("handled above"),
            FenceCommand::Status { target } => {
                status(&config, &select_nodes(&config, target.as_deref())?)
            }
            FenceCommand::List => list(&config),
            FenceCommand::Claim { group, device } => {
                claim(&config, group.as_deref(), device, &me()?.name)
            }
            FenceCommand::Free { device } => {
                free(&config, device, me().ok().map(|node| node.name.as_str()))
            }
            FenceCommand::Test { target } => test(
                &config,
                &select_nodes(&config, target.as_deref())?,
                me().ok().map(|node| node.name.as_str()),
            ),
        }
    })
}

fn devices<'a>(config: &Config, node: &'a Node) -> Vec<FenceDevice<'a>> {
    // A pill records its sender. The ID is zero on an operator's machine that is not a node.
    let me = identity::this_node(config, None)
        .map(|me| me.id)
        .unwrap_or_default();
    let device = |fence| FenceDevice {
        fence,
        node: &node.name,
        pill_disk: PillDisk::new(config, node, me),
    };
    node.fences.iter().map(device).collect()
}

fn node<'a>(config: &'a Config, name: &str) -> Result<&'a Node, Failure> {
    config.node(name).ok_or_else(|| {
        let known: Vec<&str> = config.nodes.iter().map(|node| node.name.as_str()).collect();
        let message = format!(
            "unknown node \"{name}\" (configured nodes: {})",
            known.join(", ")
        );
        Failure::new(Exit::Config, message)
    })
}

fn fenceable_node<'a>(config: &'a Config, name: &str) -> Result<&'a Node, Failure> {
    let node = node(config, name)?;
    if node.fences.is_empty() {
        let help = "Add one, for example: fence \"agent\" \"fence_ipmilan\" { option \"ip\" \"203.0.113.5\"; }";
        return Err(Failure::new(
            Exit::Config,
            format!("\"{name}\" has no `fence` in the configuration\n{help}"),
        ));
    }
    Ok(node)
}

/// Returns the node to fence. It must not be the local node, which could not verify its own power-off.
fn fence_target<'a>(config: &'a Config, name: &str, me: &str) -> Result<&'a Node, Failure> {
    if name == me {
        let help =
            "Run the command on another node, or shut this one down with: systemctl poweroff";
        return Err(Failure::new(
            Exit::Usage,
            format!("cannot fence \"{name}\": it is the local node\n{help}"),
        ));
    }
    fenceable_node(config, name)
}

fn select_nodes<'a>(config: &'a Config, name: Option<&str>) -> Result<Vec<&'a Node>, Failure> {
    if let Some(name) = name {
        return Ok(vec![fenceable_node(config, name)?]);
    }
    let all: Vec<&Node> = config
        .nodes
        .iter()
        .filter(|node| !node.fences.is_empty())
        .collect();
    if all.is_empty() {
        return Err(Failure::new(
            Exit::Config,
            "no node has a `fence` in the configuration",
        ));
    }
    Ok(all)
}

/// Logs `message` to the journal and prints it for the operator.
fn log_and_print(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    if std::env::var_os("JOURNAL_STREAM").is_none() {
        say!("{message}");
    }
    if let Err(error) = journal::record_operator_action(id, priority, message, fields) {
        eprintln!("hotspare-fence: cannot write to the journal: {error}");
    }
}

fn off(config: &Config, node: &Node) -> Result<Exit, Failure> {
    let began = Instant::now();
    // A lease client that requests fencing has already waited, and in a two-voter cluster a proof that takes two rounds
    // costs the survivor its lease.
    let urgent = config.fence_votes() || hotspare_local::Trigger::new(&node.name, "fence").is_set();
    let last_seen = || {
        if urgent {
            live_link_quick(&node.name, config.heartbeat.interval)
        } else {
            live_link(&node.name, config)
        }
    };
    let action = FenceAction::begin(&node.name).inspect_err(|why| {
        eprintln!("hotspare-fence: fencing will not shorten the failover: {why}")
    });
    let miswired = miswired::levels(Path::new(FENCE_TESTS), node);
    let mut trusted = devices(config, node);
    trusted.retain(|device| !miswired.contains(&device.fence.level));
    let skipped = |level| {
        let name = &node.name;
        format!(
            "level {level}: a device controls another machine or is off. Correct it, and run: hotspare-fence test {name}"
        )
    };
    let ended =
        plan::off(&trusted).map_err(|errors| miswired.iter().map(skipped).chain(errors).collect());
    let ended = ended.and_then(|(level, proof)| {
        // A node that was reset soon sends again, but one that is powered off must not.
        let link = (proof == FenceProofKind::PowerOff).then(last_seen).flatten();
        let wrong = |link| {
            format!(
                "level {level}: the device reports power off, but {} is still reachable over {link}. The device \
                 controls another machine, which may now be off. To restore its power, run: hotspare-fence on {}",
                node.name, node.name
            )
        };
        link.map_or(Ok((level, proof)), |link| Err(vec![wrong(link)]))
    });
    let proof = ended.as_ref().ok().map(|(_, proof)| *proof);
    action.into_iter().for_each(|action| action.end(proof));
    let seconds = began.elapsed().as_secs_f64();
    match ended {
        Ok((level, proof)) => {
            let message = format!(
                "fenced {} (proof: {}, level {level}, {seconds:.1} s)",
                node.name,
                proof.as_str()
            );
            let fields = [
                ("PEER", node.name.clone()),
                ("PROOF", proof.as_str().to_owned()),
            ];
            log_and_print(message_id::FENCED, Priority::Warning, message, &fields);
            Ok(Exit::Done)
        }
        Err(output) => {
            let message = format!("failed to fence {}: {}", node.name, output.join("; "));
            let fields = [("PEER", node.name.clone()), ("REASON", output.join("; "))];
            log_and_print(message_id::FENCE_FAILED, Priority::Error, message, &fields);
            Ok(Exit::No)
        }
    }
}

/// Accepts an operator's confirmation in place of a device's proof.
fn confirm(config: &Config, target: &str, reason: &str, me: &str) -> Result<Exit, Failure> {
    let node = node(config, target)?;
    if node.name == me {
        return Err(Failure::new(
            Exit::Usage,
            format!("cannot confirm that \"{me}\" is off: it is the local node"),
        ));
    }
    if config.is_manual_pair() {
        let help = format!("Run: hotspare force --takeover-from {target}");
        return Err(Failure::new(
            Exit::No,
            format!("a cluster with manual failover accepts no fencing proof\n{help}"),
        ));
    }
    let reason = &strip_controls(reason);
    if reason.trim().is_empty() || reason.contains('\n') || reason.len() > TEXT {
        let help = "For example: --reason \"unplugged both power cables\"";
        return Err(Failure::new(
            Exit::Usage,
            format!("the reason must be one line of at most {TEXT} bytes\n{help}"),
        ));
    }
    if let Some(link) = live_link(&node.name, config) {
        let help = "Power it off first. Confirming a running node would cause a split brain.";
        return Err(Failure::new(
            Exit::No,
            format!("{target} is not off: it is reachable over {link}\n{help}"),
        ));
    }
    FenceAction::begin(&node.name)
        .map_err(|why| Failure::new(Exit::Unavailable, why))?
        .end(Some(FenceProofKind::Human));
    let uid = std::env::var("SUDO_UID").unwrap_or_else(|_| nix::unistd::getuid().to_string());
    let proof = FenceProofKind::Human.as_str().to_owned();
    let message = format!("uid {uid} confirmed that {} is off: {reason}", node.name);
    let fields = [
        ("PEER", node.name.clone()),
        ("PROOF", proof),
        ("UID", uid),
        ("REASON", reason.to_owned()),
    ];
    log_and_print(message_id::FENCED, Priority::Warning, message, &fields);
    Ok(Exit::Done)
}

/// Reserves `device` so that no other node can write to it.
fn claim(config: &Config, group: Option<&str>, device: &Path, me: &str) -> Result<Exit, Failure> {
    let key = |name: &str| reservation::key(&config.cluster, name);
    let others: Vec<(&str, u64)> = config
        .nodes
        .iter()
        .map(|node| (node.name.as_str(), key(&node.name)))
        .collect();
    let failed = |why: String| Failure::new(Exit::No, format!("{}: {why}", device.display()));
    let mut tenancy = group
        .map(LeaseWatch::open)
        .transpose()
        .map_err(|why| failed(why.to_string()))?;
    let held = || {
        tenancy
            .as_mut()
            .is_none_or(|tenancy| tenancy.check(clock::now()) == LeaseState::Valid)
    };
    let mut disk = LeaseGuarded(Disk::open(device).map_err(failed)?, held);
    let ClaimResult {
        preempted,
        foreign_keys,
    } = reservation::claim(&mut disk, key(me), &others).map_err(failed)?;
    disk.0.invalidate_cache().map_err(failed)?;
    for why in disk.0.update_multipathd(key(me)) {
        eprintln!("hotspare-fence: {}: {why}", device.display());
    }
    let from = if preempted.is_empty() {
        "none".into()
    } else {
        preempted.join(", ")
    };
    say!(
        "{}: reserved for {me} (preempted: {from})",
        device.display()
    );
    for key in foreign_keys {
        eprintln!(
            "hotspare-fence: {}: the key {key:#x} also has write access but belongs to no configured node\n\
             If it is left over from a removed node, preempt it with sg_persist or nvme resv-acquire.",
            device.display()
        );
    }
    Ok(Exit::Done)
}

/// Checks the preconditions of [`claim`] without changing the disk.
fn free(config: &Config, device: &Path, me: Option<&str>) -> Result<Exit, Failure> {
    let failed = |why: String| Failure::new(Exit::No, format!("{}: {why}", device.display()));
    let mut disk = Disk::open_read_only(device).map_err(failed)?;
    let others = config
        .nodes
        .iter()
        .filter(|node| me.is_some_and(|me| node.name != me));
    let others: Vec<(&str, u64)> = others
        .map(|node| {
            (
                node.name.as_str(),
                reservation::key(&config.cluster, &node.name),
            )
        })
        .collect();
    if disk.is_permitted() {
        disk.is_registered_with(reservation::UNUSED_KEY)
            .map_err(failed)?; // Any reply shows support for reservations.
        reservation::check_unique_initiator(&mut disk, &others).map_err(failed)?;
        say!(
            "{}: supports reservations and is not in use on this node",
            device.display()
        );
    } else {
        say!(
            "{}: not in use on this node (run as root to check support for reservations)",
            device.display()
        );
    }
    Ok(Exit::Done)
}

fn on(config: &Config, node: &Node) -> Result<Exit, Failure> {
    match plan::on(&devices(config, node)) {
        Ok(()) => {
            say!("{} is powered on", node.name);
            Ok(Exit::Done)
        }
        Err(output) => Err(Failure::new(
            Exit::No,
            format!("failed to power on {}: {}", node.name, output.join("; ")),
        )),
    }
}

fn status(config: &Config, nodes: &[&Node]) -> Result<Exit, Failure> {
    let mut all_known = true;
    for device in nodes.iter().flat_map(|node| devices(config, node)) {
        let power = match device.power() {
            Ok(PowerState::On) => "on".to_owned(),
            Ok(PowerState::Off) => "off".to_owned(),
            Err(why) => {
                all_known = false;
                format!("unknown: {why}")
            }
        };
        say!(
            "{}  level {}  {}  {power}",
            device.node,
            device.fence.level,
            device.name()
        );
    }
    Ok(yes_or_no(all_known))
}

fn list(config: &Config) -> Result<Exit, Failure> {
    for device in select_nodes(config, None)?
        .into_iter()
        .flat_map(|node| devices(config, node))
    {
        let fence = device.fence;
        let options = fence
            .options
            .iter()
            .map(|(key, value)| format!(" {key}={value}"));
        let secrets = fence
            .secrets
            .iter()
            .map(|(key, name)| format!(" {key}=(credential {name})"));
        let options: String = options.chain(secrets).collect();
        let timeout = fence.timeout.as_secs();
        say!(
            "{}  level {}  {}{options}  (timeout {timeout} s)",
            device.node,
            fence.level,
            device.name()
        );
    }
    Ok(Exit::Done)
}

fn test(config: &Config, nodes: &[&Node], me: Option<&str>) -> Result<Exit, Failure> {
    let mut failures = 0;
    for node in nodes {
        let (mut wrong, mut levels) = (Vec::new(), plan::levels(&devices(config, node)));
        for device in devices(config, node) {
            let what = format!(
                "{}  level {}  {}",
                device.node,
                device.fence.level,
                device.name()
            );
            match test_device(&device, me, config) {
                Ok(power) => say!("ok     {what}: {power}"),
                Err(all) => {
                    all.iter().for_each(|why| say!("failed {what}: {why}"));
                    levels.retain(|level| *level != device.fence.level);
                    wrong.push(format!(
                        "level {} {}: {}",
                        device.fence.level,
                        device.name(),
                        all.join(", ")
                    ));
                }
            }
        }
        failures += wrong.len();
        record_test_result(node, wrong, !levels.is_empty());
    }
    // Also show the hardware watchdog, through which this node fences itself.
    say!(
        "self   {}",
        watchdog::summary(&Watchdog::all(Path::new(watchdog::SYSFS_DIRECTORY))).1
    );
    if failures > 0 {
        return Err(Failure::new(
            Exit::No,
            format!("{failures} of the fence devices failed the test"),
        ));
    }
    Ok(Exit::Done)
}

/// Saves the result for `hotspare status` and logs failures, as an error if no working level remains.
fn record_test_result(node: &Node, wrong: Vec<String>, a_level_is_left: bool) {
    if !wrong.is_empty() {
        let (priority, so) = match a_level_is_left {
            true => (Priority::Warning, "another level still works"),
            false => (Priority::Error, "the node cannot be fenced"),
        };
        let message = format!(
            "fence devices of {} failed the test, {so}: {}",
            node.name,
            wrong.join("; ")
        );
        let fields = [("PEER", node.name.clone()), ("REASON", wrong.join("; "))];
        if let Err(error) =
            journal::record_operator_action(message_id::FENCE_DEVICE, priority, message, &fields)
        {
            eprintln!("hotspare-fence: cannot write to the journal: {error}");
        }
    }
    if !nix::unistd::geteuid().is_root() {
        return; // An unprivileged test may fail only for lack of permissions.
    }
    let at_s = Duration::from_nanos(clock::now().boot).as_secs();
    let text = serde_json::to_string(&FenceTest { at_s, wrong }).expect("plain data");
    let path = Path::new(FENCE_TESTS).join(&node.name);
    let written = atomic_file::create_directory(Path::new(FENCE_TESTS))
        .and_then(|()| atomic_file::write(&path, text.as_bytes(), 0o644));
    if let Err(error) = written {
        let _ = std::fs::remove_file(&path); // An earlier result must not stand in for this one.
        eprintln!(
            "hotspare-fence: cannot save the result for `hotspare status` in {}: {error}",
            path.display()
        );
    }
}

/// Tests a device without changing the power state.
fn test_device(
    device: &FenceDevice<'_>,
    me: Option<&str>,
    config: &Config,
) -> Result<&'static str, Vec<String>> {
    let program = match &device.fence.kind {
        FenceKind::Agent(program) => Some(program),
        FenceKind::Run(words) => Some(&words[0]),
        FenceKind::Pill => None,
    };
    if device.fence.is_fabric_fencing() {
        return Err(vec![metadata::FABRIC_AGENT_ERROR.to_owned()]);
    }
    if let Some(program) = program.filter(|program| device::find(program).is_none()) {
        return Err(vec![format!(
            "program {program} not found (PATH: {})",
            std::env::var("PATH").unwrap_or_default()
        )]);
    }
    let mut wrong: Vec<String> = device
        .fence
        .secrets
        .values()
        .filter_map(|name| device::secret(name).err())
        .collect();
    if matches!(device.fence.kind, FenceKind::Agent(_)) {
        match device.run(Action::Metadata) {
            Ok(output) => wrong.extend(metadata::check_options(&output.out, device.fence)),
            Err(why) => wrong.push(why),
        }
    }
    if !wrong.is_empty() {
        return Err(wrong); // A status query would fail for the same reasons.
    }
    let result = match device.power().map_err(|why| vec![why])? {
        PowerState::Off if me == Some(device.node) => {
            Err(vec!["the device reports that the local node is off, so it controls another machine".into()])
        }
        PowerState::On => Ok("on"),
        PowerState::Off => match live_link(device.node, config) {
            Some(link) => Err(vec![format!(
                "the device reports that {} is off, but the node is reachable over {link}, so it controls another machine",
                device.node
            )]),
            None if miswired::is_marked(Path::new(FENCE_TESTS), device.node, device.fence) => {
                Err(vec!["the device has reported off while the node ran; repeat the test when the node is on".into()])
            }
            None => return Ok("off"), // This does not show which machine the device controls.
        },
    };
    if nix::unistd::geteuid().is_root()
        && let Err(error) = miswired::record(
            Path::new(FENCE_TESTS),
            device.node,
            device.fence,
            result.is_err(),
        )
    {
        eprintln!("hotspare-fence: cannot save the result in {FENCE_TESTS}: {error}");
    }
    result
}
