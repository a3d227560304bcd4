//! The command `test`, which checks fence devices without changing the power state.

use crate::daemons::live_link;
use crate::device::{self, Action, FenceDevice};
use crate::{devices, log, metadata, miswired, plan};
use hotspare_config::{Config, FenceKind, Node};
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_daemon::{Priority, clock, message_id};
use hotspare_daemon::{say, say_error};
use hotspare_ipc::FenceTest;
use hotspare_os::atomic_file;
use hotspare_os::paths::FENCE_TESTS;
use hotspare_os::prelude::*;

use crate::switch::{PowerState, PowerSwitch};
use std::path::Path;
use std::time::Duration;

pub fn test(config: &Config, nodes: &[&Node], me: Option<&str>) -> Result<Exit> {
    let mut failures = 0;
    for node in nodes {
        let mut wrong = Vec::new();
        let mut levels = plan::levels(&devices(config, node));
        for device in devices(config, node) {
            let what = device.label();
            match test_device(&device, me, config) {
                Ok(power) => say!("ok     {what}: {power}"),
                Err(all) => {
                    for why in &all {
                        say!("failed {what}: {why}");
                    }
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
        fail!(No, "{failures} of the fence devices failed the test");
    }
    Ok(Exit::Done)
}

/// Saves the result for `hotspare status` and logs failures, as an error if no working level remains.
fn record_test_result(node: &Node, wrong: Vec<String>, a_level_is_left: bool) {
    if !wrong.is_empty() {
        let (priority, consequence) = match a_level_is_left {
            true => (Priority::Warning, "another level still works"),
            false => (Priority::Error, "the node cannot be fenced"),
        };
        let message = format!(
            "fence devices of {} failed the test, {consequence}: {}",
            node.name,
            wrong.join("; ")
        );
        let fields = [("PEER", node.name.clone()), ("REASON", wrong.join("; "))];
        log(message_id::FENCE_DEVICE, priority, message, &fields);
    }

    if !hotspare_os::is_root() {
        return; // An unprivileged test may fail only for lack of permissions.
    }
    let at_s = Duration::from_nanos(clock::now().boot).as_secs();
    let text = serde_json::to_string(&FenceTest { at_s, wrong }).expect("plain data");
    let path = Path::new(FENCE_TESTS).join(&node.name);
    let written = atomic_file::create_directory(Path::new(FENCE_TESTS))
        .and_then(|()| atomic_file::write(&path, text.as_bytes(), 0o644));
    if let Err(error) = written {
        let _ = std::fs::remove_file(&path); // An earlier result must not stand in for this one.
        say_error!(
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
    if let Some(program) = program.filter(|program| hotspare_os::process::find(program).is_none()) {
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
        PowerState::Off if me == Some(device.node) => Err(vec![
            "the device reports that the local node is off, so it controls another \
                 machine"
                .into(),
        ]),
        PowerState::On => Ok("on"),
        PowerState::Off => match live_link(device.node, config) {
            Some(link) => Err(vec![format!(
                "the device reports that {} is off, but the node is reachable over \
                 {link}, so it controls another machine",
                device.node
            )]),
            None if miswired::is_marked(Path::new(FENCE_TESTS), device.node, device.fence) => {
                Err(vec![
                    "the device has reported off while the node ran; repeat the test when \
                     the node is on"
                        .into(),
                ])
            }
            None => return Ok("off"), // This does not show which machine the device controls.
        },
    };

    if hotspare_os::is_root()
        && let Err(error) = miswired::record(
            Path::new(FENCE_TESTS),
            device.node,
            device.fence,
            result.is_err(),
        )
    {
        say_error!("hotspare-fence: cannot save the result in {FENCE_TESTS}: {error}");
    }
    result
}
