//! hotspare-footprint: learns which files the services of each group use, and compares them between the candidates.

mod args;
mod group;
mod manifest;
mod repairs;
mod sync;
mod watch;

use group::{GroupMonitor, Round};
use hotspare_footprint::copy::sandbox;
use hotspare_footprint::files::Survey;
use hotspare_footprint::{UNITS_ONLY, monitor::REQUEST};
use hotspare_os::{paths, prelude::*};
use hotspare_volume_steps::scope::{LocalScope, mount_points};
use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};
use watch::Watcher;

const EXCHANGE_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while files are being copied.
const TRANSFER_INTERVAL: Duration = Duration::from_millis(10);
/// The interval while a finding or a change is unsettled.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Runs `hotspare-footprint`.
pub fn main() -> std::process::ExitCode {
    hotspare_daemon::run(|args: args::Args| match args.every {
        Some(every) => monitor(every),
        None => install(&args.install.unwrap_or_default(), args.job),
    })
}

fn install(name: &str, is_job: bool) -> Result<Exit> {
    let result = if is_job {
        sandbox::serve(name)
    } else {
        let config = hotspare_local_node::node::config()
            .context(Exit::Config, "cannot load the configuration")?;
        let group = config
            .group(name)
            .context(Exit::Config, format!("there is no group {name}"))?;
        sandbox::undo(group)
    };
    result.context(Exit::IoErr, name).map(|()| Exit::Done)
}

/// Returns when the configuration, the packages and the NixOS system last changed.
fn last_changes() -> [Option<SystemTime>; 3] {
    let config = hotspare_local_node::generations::last_activation();
    let system = std::fs::symlink_metadata("/run/current-system").and_then(|it| it.modified());
    let packages = hotspare_footprint::versions::last_change();
    [config, packages, system.ok()]
}

fn monitor(every: Duration) -> Result<Exit> {
    let watcher = Watcher::start();
    let mut monitors: BTreeMap<String, GroupMonitor> = BTreeMap::new();
    let request = Path::new(paths::FOOTPRINT_STATE).join(REQUEST);
    loop {
        // A request that arrives during this round needs another one.
        let is_requested = request.exists();
        let changes = last_changes();
        let here = hotspare_local_node::node::config_and_name();
        let me = here.as_ref().map_or("", |(_, me)| me);
        let groups: Vec<_> = here
            .iter()
            .flat_map(|(config, _)| config.groups_of(me))
            .filter(|group| !group.is_lock() && group.candidates.len() > 1)
            .collect();

        let round = observe(watcher.as_deref().map_err(|errno| *errno), here.is_some())?;
        monitors.retain(|name, _| groups.iter().any(|group| group.name == *name));
        for group in groups {
            monitors
                .entry(group.name.clone())
                .or_default()
                .check(group, me, &round);
        }

        let is_saved = monitors
            .values()
            .all(|monitor| monitor.unsaved == Default::default());
        if is_requested && is_saved {
            for (name, monitor) in &mut monitors {
                monitor.exchange(name, &round.scope);
            }
            std::fs::remove_file(&request)
                .context(Exit::IoErr, "cannot confirm the requested round")?;
        }

        let started = Instant::now();
        while started.elapsed() < every && !(is_saved && request.exists()) {
            for (name, monitor) in &mut monitors {
                monitor.exchange(name, &round.scope);
            }
            let end = Instant::now() + EXCHANGE_INTERVAL.min(every);
            while Instant::now() < end && monitors.values().any(GroupMonitor::is_busy) {
                std::thread::sleep(TRANSFER_INTERVAL);
                for (name, monitor) in monitors.iter_mut().filter(|(_, it)| it.is_busy()) {
                    monitor.relay(name, Vec::new());
                }
            }
            std::thread::sleep(end.saturating_duration_since(Instant::now()));
            if started.elapsed() > RECHECK_INTERVAL
                && (changes != last_changes()
                    || monitors.values().any(|monitor| monitor.is_unsettled))
            {
                break;
            }
        }
    }
}

fn observe(watcher: nix::Result<&Watcher>, is_configured: bool) -> Result<Round> {
    // The scope is read last, so that it excludes a volume that has just been mounted.
    let mounts = mount_points()?;
    let scope = LocalScope::read()?;
    let survey = Survey::take(&scope);

    let limitation = match watcher.and_then(|it| it.watch(&survey, &mounts, &scope)) {
        Err(errno) => Some(format!(
            "fanotify is unavailable ({}), {UNITS_ONLY}",
            errno.desc()
        )),
        Ok(()) => watcher.is_ok_and(Watcher::has_lost_events).then(|| {
            "too many files were accessed at once in the last hour, so some may \
             have been missed"
                .into()
        }),
    };

    // While the configuration is invalid, the watcher keeps the accesses.
    let mut accesses = BTreeMap::new();
    match watcher {
        Ok(watcher) if is_configured => accesses = watcher.take(),
        Ok(watcher) => watcher.suspend_muting(),
        Err(_) => {}
    }
    Ok(Round {
        scope,
        survey,
        limitation,
        accesses,
    })
}
