//! hotspare-fence: fences nodes and reserves shared disks. `plan` decides what counts as proof, and `device` runs the
//! agents.

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod cluster;
mod device;
mod metadata;
mod pill;
mod plan;
mod reservation;
mod swallow;

use args::{Act, Args};
use cluster::{Shot, beats_on, speaks};
use device::{Action, Device, Power};
use hotspare_config::limits::TEXT;
use hotspare_config::{Config, FenceKind, Node, Proof};
use hotspare_daemon::exit::yes_or_no;
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_daemon::{Exit, Failure, Priority, clock, identity, journal, message_id, run, say, typed, whole};
use hotspare_local::page::{LeaseState, LeaseWatch};
use hotspare_local::{FENCE_TESTS, FenceTest};
use pill::Desk;
use reservation::{Claimed, Reserve, WhileHeld, disk::Disk};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Runs the command.
#[must_use]
pub fn main() -> ExitCode {
    run(|args: Args| {
        if matches!(args.act, Act::Swallow) {
            return swallow::swallow(); // Before loading the configuration, whose disk may have failed.
        }
        let config = hotspare_daemon::in_force::load(&args.config)?;
        let me = || identity::this_node(&config, args.node.as_deref());
        match &args.act {
            Act::Off { target } => off(&config, another(&config, target, &me()?.name)?),
            Act::On { target } => on(&config, with_devices(&config, target)?),
            Act::Reboot { target } => {
                let node = another(&config, target, &me()?.name)?;
                match off(&config, node)? {
                    Exit::Done => on(&config, node),
                    other => Ok(other),
                }
            }
            Act::Confirm { target, reason } => confirm(&config, target, reason, &me()?.name),
            Act::Swallow => unreachable!("handled above"),
            Act::Status { target } => status(&config, &of(&config, target.as_deref())?),
            Act::List => list(&config),
            Act::Claim { group, device } => claim(&config, group.as_deref(), device, &me()?.name),
            Act::Free { device } => free(&config, device, me().ok().map(|node| node.name.as_str())),
            Act::Test { target } => {
                test(&config, &of(&config, target.as_deref())?, me().ok().map(|node| node.name.as_str()))
            }
        }
    })
}

fn devices<'a>(config: &Config, node: &'a Node) -> Vec<Device<'a>> {
    // A pill records its sender. The ID is zero on an operator's machine that is not a node.
    let me = identity::this_node(config, None).map(|me| me.id).unwrap_or_default();
    let device = |fence| Device { fence, node: &node.name, desk: Desk::new(config, node, me) };
    node.fences.iter().map(device).collect()
}

fn node<'a>(config: &'a Config, name: &str) -> Result<&'a Node, Failure> {
    config.node(name).ok_or_else(|| {
        let known: Vec<&str> = config.nodes.iter().map(|node| node.name.as_str()).collect();
        let message = format!("unknown node \"{name}\" (configured nodes: {})", known.join(", "));
        Failure::new(Exit::Config, message)
    })
}

fn with_devices<'a>(config: &'a Config, name: &str) -> Result<&'a Node, Failure> {
    let node = node(config, name)?;
    if node.fences.is_empty() {
        let help = "Add one, for example: fence \"agent\" \"fence_ipmilan\" { option \"ip\" \"203.0.113.5\"; }";
        return Err(Failure::new(Exit::Config, format!("\"{name}\" has no `fence` in the configuration\n{help}")));
    }
    Ok(node)
}

/// Returns the node to fence. It must not be the local node, which could not verify its own power-off.
fn another<'a>(config: &'a Config, name: &str, me: &str) -> Result<&'a Node, Failure> {
    if name == me {
        let help = "Run the command on another node, or shut this one down with: systemctl poweroff";
        return Err(Failure::new(Exit::Usage, format!("cannot fence \"{name}\": it is the local node\n{help}")));
    }
    with_devices(config, name)
}

fn of<'a>(config: &'a Config, name: Option<&str>) -> Result<Vec<&'a Node>, Failure> {
    if let Some(name) = name {
        return Ok(vec![with_devices(config, name)?]);
    }
    let all: Vec<&Node> = config.nodes.iter().filter(|node| !node.fences.is_empty()).collect();
    if all.is_empty() {
        return Err(Failure::new(Exit::Config, "no node has a `fence` in the configuration"));
    }
    Ok(all)
}

/// Logs `message` to the journal and prints it for the operator.
fn tell(id: &str, priority: Priority, message: String, fields: &[(&str, String)]) {
    if std::env::var_os("JOURNAL_STREAM").is_none() {
        say!("{message}");
    }
    if let Err(error) = journal::keep(id, priority, message, fields) {
        eprintln!("hotspare-fence: cannot write to the journal: {error}");
    }
}

fn off(config: &Config, node: &Node) -> Result<Exit, Failure> {
    let began = Instant::now();
    // A lease client that requests fencing has already waited, and in a two-voter cluster a proof that takes two rounds
    // costs the survivor its lease.
    let urgent = config.fence_votes() || hotspare_local::Order::new(&node.name, "fence").is_given();
    let heard = || if urgent { beats_on(&node.name, config.heartbeat.interval) } else { speaks(&node.name, config) };
    let shot =
        Shot::begin(&node.name).inspect_err(|why| eprintln!("hotspare-fence: fencing will not shorten the failover: {why}"));
    let ended = plan::off(&devices(config, node)).and_then(|(level, proof)| {
        // A node that was reset soon sends again, but one that is powered off must not.
        let link = (proof == Proof::PowerOff).then(heard).flatten();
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
    shot.into_iter().for_each(|shot| shot.end(proof));
    let seconds = began.elapsed().as_secs_f64();
    match ended {
        Ok((level, proof)) => {
            let message = format!("fenced {} (proof: {}, level {level}, {seconds:.1} s)", node.name, proof.word());
            let fields = [("PEER", node.name.clone()), ("PROOF", proof.word().to_owned())];
            tell(message_id::FENCED, Priority::Warning, message, &fields);
            Ok(Exit::Done)
        }
        Err(said) => {
            let message = format!("failed to fence {}: {}", node.name, said.join("; "));
            let fields = [("PEER", node.name.clone()), ("REASON", said.join("; "))];
            tell(message_id::FENCE_FAILED, Priority::Error, message, &fields);
            Ok(Exit::No)
        }
    }
}

/// Accepts an operator's confirmation in place of a device's proof.
fn confirm(config: &Config, target: &str, reason: &str, me: &str) -> Result<Exit, Failure> {
    let node = node(config, target)?;
    if node.name == me {
        return Err(Failure::new(Exit::Usage, format!("cannot confirm that \"{me}\" is off: it is the local node")));
    }
    let reason = &typed(reason);
    if reason.trim().is_empty() || reason.contains('\n') || reason.len() > TEXT {
        let help = "For example: --reason \"unplugged both power cables\"";
        return Err(Failure::new(
            Exit::Usage,
            format!("the reason must be one line of at most {TEXT} bytes\n{help}"),
        ));
    }
    if let Some(link) = speaks(&node.name, config) {
        let help = "Power it off first. Confirming a running node would cause a split brain.";
        return Err(Failure::new(Exit::No, format!("{target} is not off: it is reachable over {link}\n{help}")));
    }
    Shot::begin(&node.name).map_err(|why| Failure::new(Exit::Unavailable, why))?.end(Some(Proof::Human));
    let uid = std::env::var("SUDO_UID").unwrap_or_else(|_| nix::unistd::getuid().to_string());
    let proof = Proof::Human.word().to_owned();
    let message = format!("uid {uid} confirmed that {} is off: {reason}", node.name);
    let fields = [("PEER", node.name.clone()), ("PROOF", proof), ("UID", uid), ("REASON", reason.to_owned())];
    tell(message_id::FENCED, Priority::Warning, message, &fields);
    Ok(Exit::Done)
}

/// Reserves `device` so that no other node can write to it.
fn claim(config: &Config, group: Option<&str>, device: &Path, me: &str) -> Result<Exit, Failure> {
    let key = |name: &str| reservation::key(&config.cluster, name);
    let others: Vec<(&str, u64)> = config.nodes.iter().map(|node| (node.name.as_str(), key(&node.name))).collect();
    let failed = |why: String| Failure::new(Exit::No, format!("{}: {why}", device.display()));
    let mut tenancy = group.map(LeaseWatch::open).transpose().map_err(|why| failed(why.to_string()))?;
    let held = || tenancy.as_mut().is_none_or(|tenancy| tenancy.look(clock::now()) == LeaseState::Valid);
    let mut disk = WhileHeld(Disk::open(device).map_err(failed)?, held);
    let Claimed { lost, strangers } = reservation::claim(&mut disk, key(me), &others).map_err(failed)?;
    disk.0.forget().map_err(failed)?;
    for why in disk.0.settle(key(me)) {
        eprintln!("hotspare-fence: {}: {why}", device.display());
    }
    let from = if lost.is_empty() { "none".into() } else { lost.join(", ") };
    say!("{}: reserved for {me} (preempted: {from})", device.display());
    for key in strangers {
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
    let mut disk = Disk::look(device).map_err(failed)?;
    let others = config.nodes.iter().filter(|node| me.is_some_and(|me| node.name != me));
    let others: Vec<(&str, u64)> =
        others.map(|node| (node.name.as_str(), reservation::key(&config.cluster, &node.name))).collect();
    if disk.may_ask() {
        disk.is_known_as(reservation::NOBODY).map_err(failed)?; // Any reply shows support for reservations.
        reservation::impostor(&mut disk, &others).map_err(failed)?;
        say!("{}: supports reservations and is not in use on this node", device.display());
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
        Err(said) => {
            Err(Failure::new(Exit::No, format!("failed to power on {}: {}", node.name, said.join("; "))))
        }
    }
}

fn status(config: &Config, nodes: &[&Node]) -> Result<Exit, Failure> {
    let mut all_say = true;
    for device in nodes.iter().flat_map(|node| devices(config, node)) {
        let power = match device.power() {
            Ok(Power::On) => "on".to_owned(),
            Ok(Power::Off) => "off".to_owned(),
            Err(why) => {
                all_say = false;
                format!("unknown: {why}")
            }
        };
        say!("{}  level {}  {}  {power}", device.node, device.fence.level, device.name());
    }
    Ok(yes_or_no(all_say))
}

fn list(config: &Config) -> Result<Exit, Failure> {
    for device in of(config, None)?.into_iter().flat_map(|node| devices(config, node)) {
        let fence = device.fence;
        let options = fence.options.iter().map(|(key, value)| format!(" {key}={value}"));
        let secrets = fence.secrets.iter().map(|(key, name)| format!(" {key}=(credential {name})"));
        let options: String = options.chain(secrets).collect();
        let timeout = fence.timeout.as_secs();
        say!("{}  level {}  {}{options}  (timeout {timeout} s)", device.node, fence.level, device.name());
    }
    Ok(Exit::Done)
}

fn test(config: &Config, nodes: &[&Node], me: Option<&str>) -> Result<Exit, Failure> {
    let mut all_wrong = 0;
    for node in nodes {
        let (mut wrong, mut levels) = (Vec::new(), plan::levels(&devices(config, node)));
        for device in devices(config, node) {
            let what = format!("{}  level {}  {}", device.node, device.fence.level, device.name());
            match look(&device, me, config) {
                Ok(power) => say!("ok     {what}: {power}"),
                Err(all) => {
                    all.iter().for_each(|why| say!("failed {what}: {why}"));
                    levels.retain(|level| *level != device.fence.level);
                    wrong.push(format!("level {} {}: {}", device.fence.level, device.name(), all.join(", ")));
                }
            }
        }
        all_wrong += wrong.len();
        keep(node, wrong, !levels.is_empty());
    }
    // Also show the hardware watchdog, through which this node fences itself.
    say!("self   {}", watchdog::summary(&Watchdog::all(Path::new(watchdog::FOLDER))).1);
    if all_wrong > 0 {
        return Err(Failure::new(Exit::No, format!("{all_wrong} of the fence devices failed the test")));
    }
    Ok(Exit::Done)
}

/// Saves the result for `hotspare status` and logs failures, as an error if no working level remains.
fn keep(node: &Node, wrong: Vec<String>, a_level_is_left: bool) {
    if !wrong.is_empty() {
        let (priority, so) = match a_level_is_left {
            true => (Priority::Warning, "another level still works"),
            false => (Priority::Error, "the node cannot be fenced"),
        };
        let message = format!("fence devices of {} failed the test, {so}: {}", node.name, wrong.join("; "));
        let fields = [("PEER", node.name.clone()), ("REASON", wrong.join("; "))];
        if let Err(error) = journal::keep(message_id::FENCE_DEVICE, priority, message, &fields) {
            eprintln!("hotspare-fence: cannot write to the journal: {error}");
        }
    }
    if !nix::unistd::geteuid().is_root() {
        return; // An unprivileged test may fail only for lack of permissions.
    }
    let at_s = Duration::from_nanos(clock::now().boot).as_secs();
    let text = serde_json::to_string(&FenceTest { at_s, wrong }).expect("plain data");
    let path = Path::new(FENCE_TESTS).join(&node.name);
    let written = whole::folder(Path::new(FENCE_TESTS)).and_then(|()| whole::write(&path, text.as_bytes(), 0o644));
    if let Err(error) = written {
        eprintln!("hotspare-fence: cannot save the result for `hotspare status` in {}: {error}", path.display());
    }
}

/// Tests a device without changing the power state.
fn look(device: &Device<'_>, me: Option<&str>, config: &Config) -> Result<&'static str, Vec<String>> {
    let program = match &device.fence.kind {
        FenceKind::Agent(program) => Some(program),
        FenceKind::Run(words) => Some(&words[0]),
        FenceKind::Pill => None,
    };
    if device.fence.cuts_only() {
        return Err(vec![metadata::CUTS_ONLY.to_owned()]);
    }
    if let Some(program) = program.filter(|program| device::find(program).is_none()) {
        return Err(vec![format!(
            "program {program} not found (PATH: {})",
            std::env::var("PATH").unwrap_or_default()
        )]);
    }
    let mut wrong: Vec<String> = device.fence.secrets.values().filter_map(|name| device::secret(name).err()).collect();
    if matches!(device.fence.kind, FenceKind::Agent(_)) {
        match device.ask(Action::Metadata) {
            Ok(said) => wrong.extend(metadata::wrong(&said.out, device.fence)),
            Err(why) => wrong.push(why),
        }
    }
    if !wrong.is_empty() {
        return Err(wrong); // A status query would fail for the same reasons.
    }
    match device.power() {
        Ok(Power::Off) if me == Some(device.node) => {
            Err(vec!["the device reports that the local node is off, so it controls another machine".into()])
        }
        Ok(Power::On) => Ok("on"),
        Ok(Power::Off) => match speaks(device.node, config) {
            Some(link) => Err(vec![format!(
                "the device reports that {} is off, but the node is reachable over {link}, so it controls another machine",
                device.node
            )]),
            None => Ok("off"),
        },
        Err(why) => Err(vec![why]),
    }
}
