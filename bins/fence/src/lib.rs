//! hotspare-fence: fences nodes and reserves shared disks. `plan` decides what counts as proof, and `device` runs the
//! agents.
//!
//! There is no main loop. Each invocation runs one command, such as a fence action, and exits.

mod args;
mod daemons;
mod device;
mod device_test;
mod metadata;
mod miswired;
mod pill;
mod plan;
mod reservation;
mod self_reset;
mod shared_disk;
mod switch;

use args::{Args, FenceCommand};
use daemons::{FenceAction, live_link, live_link_quick};
use device::FenceDevice;
use hotspare_config::limits::TEXT;
use hotspare_config::{Config, FenceProofKind, Node};
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::{Priority, identity, journal, message_id, run, strip_controls};
use hotspare_daemon::{say, say_error};
use hotspare_os::paths::FENCE_TESTS;
use hotspare_os::prelude::*;
use pill::PillDisk;

use std::path::Path;
use std::process::ExitCode;
use std::time::Instant;
use switch::{PowerState, PowerSwitch};

/// Runs the command.
pub fn main() -> ExitCode {
    run(|args: Args| {
        if matches!(args.command, FenceCommand::Swallow) {
            return self_reset::on_pill(); // Before loading the configuration, whose disk may have failed.
        }

        let config = hotspare_daemon::active_config::load(&args.config)?;
        let me = || identity::this_node(&config, args.node.as_deref());
        let own_name = || me().ok().map(|node| node.name.as_str());
        match &args.command {
            FenceCommand::Off { target } => {
                off(&config, fence_target(&config, target, &me()?.name)?)
            }
            FenceCommand::On { target } => on(&config, fenceable_node(&config, target)?),
            FenceCommand::Reboot { target } => {
                let node = fence_target(&config, target, &me()?.name)?;
                match off(&config, node)? {
                    Exit::Done if !is_powering_off() => on(&config, node),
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
                shared_disk::claim(&config, group.as_deref(), device, &me()?.name)
                    .prefix(device.display())
            }
            FenceCommand::Free { device } => {
                shared_disk::free(&config, device, own_name()).prefix(device.display())
            }
            FenceCommand::Test { target } => device_test::test(
                &config,
                &select_nodes(&config, target.as_deref())?,
                own_name(),
            ),
        }
    })
}

fn devices<'a>(config: &Config, node: &'a Node) -> Vec<FenceDevice<'a>> {
    // A pill records its sender. The ID is zero on an operator's machine that is not a node.
    let me = identity::this_node(config, None).map_or_default(|me| me.id);
    let device = |fence| FenceDevice {
        fence,
        node: &node.name,
        pill_disk: PillDisk::new(config, node, me),
    };
    node.fences.iter().map(device).collect()
}

fn node<'a>(config: &'a Config, name: &str) -> Result<&'a Node> {
    config.node(name).ok_or_else(|| {
        let known: Vec<&str> = config.nodes.iter().map(|node| node.name.as_str()).collect();
        failure!(
            Config,
            "unknown node \"{name}\" (configured nodes: {})",
            known.join(", ")
        )
    })
}

fn fenceable_node<'a>(config: &'a Config, name: &str) -> Result<&'a Node> {
    let node = node(config, name)?;
    ensure!(
        !node.fences.is_empty(),
        Config,
        "\"{name}\" has no `fence` in the configuration",
        help = "Add one, for example: fence \"agent\" \"fence_ipmilan\" {{ option \"ip\" \"203.0.113.5\"; }}"
    );
    Ok(node)
}

/// Returns the node to fence. It must not be the local node, which could not verify its own power-off.
fn fence_target<'a>(config: &'a Config, name: &str, me: &str) -> Result<&'a Node> {
    ensure!(
        name != me,
        Usage,
        "cannot fence \"{name}\": it is the local node",
        help = "Run the command on another node, or shut this one down with: systemctl poweroff"
    );
    fenceable_node(config, name)
}

fn select_nodes<'a>(config: &'a Config, name: Option<&str>) -> Result<Vec<&'a Node>> {
    if let Some(name) = name {
        return Ok(vec![fenceable_node(config, name)?]);
    }
    let all: Vec<&Node> = config
        .nodes
        .iter()
        .filter(|node| !node.fences.is_empty())
        .collect();
    ensure!(
        !all.is_empty(),
        Config,
        "no node has a `fence` in the configuration"
    );
    Ok(all)
}

/// Logs `message` to the journal and prints it for the operator.
fn log_and_print(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    if std::env::var_os("JOURNAL_STREAM").is_none() {
        say!("{message}");
    }
    log(id, priority, message, fields);
}

fn log(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    if let Err(error) = journal::record_operator_action(id, priority, message, fields) {
        say_error!("hotspare-fence: cannot write to the journal: {error}");
    }
}

fn off(config: &Config, node: &Node) -> Result<Exit> {
    let name = &node.name;
    let began = Instant::now();
    // A lease client that requests fencing has already waited, and in a two-voter cluster a proof that takes two rounds
    // costs the survivor its lease.
    let urgent = config.fence_votes() || hotspare_ipc::Trigger::new(name, "fence").is_set();
    let last_seen = || {
        if urgent {
            live_link_quick(name, config.heartbeat.interval)
        } else {
            live_link(name, config)
        }
    };

    let action = FenceAction::begin(name).inspect_err(|why| {
        say_error!("hotspare-fence: fencing will not shorten the failover: {why}")
    });
    let miswired = miswired::levels(Path::new(FENCE_TESTS), node);
    let mut trusted = devices(config, node);
    trusted.retain(|device| !miswired.contains(&device.fence.level));
    let skipped = |level| {
        format!(
            "level {level}: a device controls another machine or is off. Correct it, and run: hotspare-fence test {name}"
        )
    };

    let ended =
        plan::off(&trusted).map_err(|errors| miswired.iter().map(skipped).chain(errors).collect());
    let ended = ended.and_then(|(level, proof)| {
        // A node that was reset soon sends again, but one that is powered off must not.
        let link = (proof == FenceProofKind::PowerOff)
            .then(last_seen)
            .flatten();
        let wrong = |link| {
            format!(
                "level {level}: the device reports power off, but {name} is still reachable \
                 over {link}. The device controls another machine, which may now be off. To \
                 restore its power, run: hotspare-fence on {name}"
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
                "fenced {name} (proof: {}, level {level}, {seconds:.1} s)",
                proof.as_str()
            );
            let fields = [("PEER", name.clone()), ("PROOF", proof.as_str().to_owned())];
            log_and_print(message_id::FENCED, Priority::Warning, message, &fields);
            Ok(Exit::Done)
        }
        Err(errors) => {
            let message = format!("failed to fence {name}: {}", errors.join("; "));
            let fields = [("PEER", name.clone()), ("REASON", errors.join("; "))];
            log_and_print(message_id::FENCE_FAILED, Priority::Error, message, &fields);
            Ok(Exit::No)
        }
    }
}

/// Accepts an operator's confirmation in place of a device's proof.
fn confirm(config: &Config, target: &str, reason: &str, me: &str) -> Result<Exit> {
    let node = node(config, target)?;
    ensure!(
        node.name != me,
        Usage,
        "cannot confirm that \"{me}\" is off: it is the local node"
    );
    ensure!(
        !config.is_manual_pair(),
        No,
        "a cluster with manual failover accepts no fencing proof",
        help = "Run: hotspare force --takeover-from {target}"
    );

    let reason = &strip_controls(reason);
    if reason.trim().is_empty() || reason.contains('\n') || reason.len() > TEXT {
        fail!(
            Usage,
            "the reason must be one line of at most {TEXT} bytes",
            help = "For example: --reason \"unplugged both power cables\""
        );
    }
    if let Some(link) = live_link(&node.name, config) {
        fail!(
            No,
            "{target} is not off: it is reachable over {link}",
            help = "Power it off first. Confirming a running node would cause a split brain."
        );
    }

    FenceAction::begin(&node.name)?.end(Some(FenceProofKind::Human));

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

/// Returns whether this machine is being switched off. Its peer then stays off too.
fn is_powering_off() -> bool {
    hotspare_os::systemctl::read("list-jobs --no-legend", &["poweroff.target", "halt.target"])
        .is_ok_and(|jobs| jobs.contains(".target"))
}

fn on(config: &Config, node: &Node) -> Result<Exit> {
    if let Err(errors) = plan::on(&devices(config, node)) {
        fail!(
            No,
            "failed to power on {}: {}",
            node.name,
            errors.join("; ")
        );
    }
    say!("{} is powered on", node.name);
    Ok(Exit::Done)
}

fn status(config: &Config, nodes: &[&Node]) -> Result<Exit> {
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
        say!("{}  {power}", device.label());
    }
    Ok(yes_or_no(all_known))
}

fn list(config: &Config) -> Result<Exit> {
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
        say!("{}{options}  (timeout {timeout} s)", device.label());
    }
    Ok(Exit::Done)
}
