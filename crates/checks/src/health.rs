//! The health monitor. hotspare-health.service samples the host periodically and writes its findings to a file, which
//! `hotspare health` and the lease client read.

mod disks;
mod hysteresis;
mod machine;
mod mounts;
mod network;
mod plugins;
mod space;
mod usage;

pub use network::has_recovered;
pub use plugins::DIRECTORY as PLUGIN_DIRECTORY;

use hotspare_config::{Config, Group, Node};
use hotspare_daemon::{Exit, Failure, Priority, identity, journal, message_id};
use hotspare_host::atomic_file;
use hotspare_local::health::{FINDINGS_FILE, Finding, Grade, STALE_AFTER, read, start_findings};
use hotspare_node::node;
use hotspare_ui::color::Paint;
use hysteresis::Hysteresis;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::os::linux::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

fn finding(grade: Grade, what: &str, text: String, next: &str) -> Finding {
    Finding {
        grade,
        what: what.into(),
        text,
        next: next.into(),
        group: None,
    }
}

fn warn(what: &str, text: impl Into<String>, next: &str) -> Finding {
    finding(Grade::Warn, what, text.into(), next)
}

fn bad(what: &str, text: String, next: &str) -> Finding {
    finding(Grade::Bad, what, text, next)
}

/// Returns the monitor's latest findings, most severe first.
pub fn read_findings() -> Result<Vec<Finding>, Failure> {
    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => {
            let why = "the health monitor has no results yet\nRun `systemctl start hotspare-health` and retry in 30 seconds.";
            Failure::new(Exit::Unavailable, why)
        }
        _ => Failure::new(
            Exit::Unavailable,
            format!("cannot read {FINDINGS_FILE}: {error}"),
        ),
    };
    let mut found = read(Path::new(FINDINGS_FILE)).map_err(failed)?;
    let age = std::fs::metadata(FINDINGS_FILE)
        .and_then(|file| file.modified())
        .ok()
        .and_then(|at| at.elapsed().ok());
    if age.is_some_and(|age| age > STALE_AFTER) {
        found.insert(0, Finding::hung_monitor());
    }
    Ok(found)
}

/// Formats each finding with its suggested action.
pub fn render(found: &[Finding], colour: bool) -> String {
    let paint = Paint(colour);
    if found.is_empty() {
        return "no health problems found\n".into();
    }
    let line = |finding: &Finding| {
        let grade = match finding.grade {
            Grade::Bad => paint.bad("critical"),
            _ => paint.warn("warning "),
        };
        let of = finding
            .group
            .as_ref()
            .map(|group| format!(" ({group})"))
            .unwrap_or_default();
        format!(
            "{grade}  {}{of}: {}\n  action  {}\n",
            finding.what, finding.text, finding.next
        )
    };
    found.iter().map(line).collect()
}

pub fn run_monitor(every: Duration) -> Result<Exit, Failure> {
    let directory = std::env::var_os("RUNTIME_DIRECTORY").map(PathBuf::from);
    let file = directory.map_or_else(
        || PathBuf::from(FINDINGS_FILE),
        |directory| directory.join("found"),
    );
    journal::init();
    let mut previous = read(&file).unwrap_or_default();
    let mut sampler = Sampler::new(&previous);
    loop {
        let found = sampler.sample();
        log_changes(&previous, &found);
        let text = serde_json::to_vec(&found).map_err(Exit::Software.context("cannot encode"))?;
        // Keep running if /run is full, since that must be logged too. Remove the stale file so that it is not trusted.
        if let Err(error) = atomic_file::write(&file, &text, 0o644)
            && std::fs::remove_file(&file).is_ok()
        {
            eprintln!(
                "cannot write {}: {error}; findings go only to the journal for now",
                file.display()
            );
        }
        previous = found;
        std::thread::sleep(every);
    }
}

fn same(one: &Finding, other: &Finding) -> bool {
    (&one.what, &one.group) == (&other.what, &other.group)
}

/// Logs each finding once when it appears or worsens, and once when it clears.
fn log_changes(before: &[Finding], now: &[Finding]) {
    let record = |id, priority, finding: &Finding, text: String| {
        let node = identity::host_name().unwrap_or_default();
        let mut fields = vec![("NODE", node), ("REASON", finding.describe())];
        fields.extend(finding.group.clone().map(|group| ("GROUP", group)));
        journal::record(id, priority, text, &fields);
    };
    for finding in now.iter().filter(|now| {
        !before
            .iter()
            .any(|before| same(before, now) && before.grade >= now.grade)
    }) {
        let (priority, word) = match finding.grade {
            Grade::Bad => (Priority::Error, "critical"),
            _ => (Priority::Warning, "warning"),
        };
        record(
            message_id::HEALTH_PROBLEM,
            priority,
            finding,
            format!("{word}: {} ({})", finding.describe(), finding.next),
        );
    }
    for finding in before
        .iter()
        .filter(|before| !now.iter().any(|now| same(before, now)))
    {
        record(
            message_id::HEALTH_RESTORED,
            Priority::Notice,
            finding,
            format!("{}: recovered", finding.what),
        );
    }
}

/// The state carried from one sample to the next.
struct Sampler {
    hysteresis: Hysteresis,
    clock: machine::ClockMonitor,
    disks: disks::DiskMonitor,
    network: network::NetworkMonitor,
}

impl Sampler {
    fn new(held: &[Finding]) -> Sampler {
        let disks = disks::DiskMonitor::new(Path::new("/sys"));
        Sampler {
            hysteresis: Hysteresis::resume(held),
            clock: machine::ClockMonitor::default(),
            disks,
            network: network::NetworkMonitor::default(),
        }
    }

    fn sample(&mut self) -> Vec<Finding> {
        let config = node::config();
        let here = config
            .as_ref()
            .and_then(|config| Some((config, identity::this_node(config, None).ok()?)));
        let groups: Vec<&Group> = here
            .iter()
            .flat_map(|(config, me)| config.groups_of(&me.name))
            .collect();
        let mut found = machine::sample();
        found.extend(self.clock.sample());
        found.extend(mounts::sample(&groups));
        let mounts = space::mounts(&mount_points(&groups));
        found.extend(usage::demote_unused(
            space::sample(&mounts),
            &mounts,
            &groups,
        ));
        found.extend(self.disks.sample(&devices(&mounts, here)));
        found.extend(
            here.iter()
                .flat_map(|(config, me)| self.network.sample(config, me)),
        );
        found.extend(plugins::run_all());
        let mut held = self.hysteresis.sample(found);
        let known: Vec<Finding> = groups
            .iter()
            .flat_map(|group| start_findings(&group.name))
            .collect();
        held.retain(|finding| !known.iter().any(|known| same(known, finding)));
        held.extend(known);
        held.sort_by_key(|finding| std::cmp::Reverse(finding.grade));
        held
    }
}

/// Maps each mount point to its group.
fn mount_points(groups: &[&Group]) -> BTreeMap<String, String> {
    let of = |group: &&Group| {
        let volumes = group
            .volumes
            .iter()
            .flat_map(|volume| volume.file_systems());
        let mounts = volumes.chain(group.shared.iter().filter_map(|disk| disk.mount.as_ref()));
        let name = group.name.clone();
        mounts
            .map(|mount| (mount.mount_point.clone(), name.clone()))
            .collect::<Vec<_>>()
    };
    groups.iter().flat_map(of).collect()
}

/// Returns the device numbers of the mounted file systems and of the replicas' backing storage.
fn devices(mounts: &[space::Mount], here: Option<(&Config, &Node)>) -> BTreeSet<(u32, u32)> {
    let numbers = |device: u64| {
        let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
        Some((u32::try_from(major).ok()?, u32::try_from(minor).ok()?))
    };
    // btrfs reports anonymous device numbers.
    let mounted = mounts.iter().filter_map(|mount| match mount.device {
        (0, _) if mount.source.starts_with("/dev/") => {
            numbers(std::fs::metadata(&mount.source).ok()?.st_rdev())
        }
        device => Some(device),
    });
    let volumes = here
        .iter()
        .flat_map(|(config, me)| config.groups_of(&me.name).map(|group| (group, &me.name)));
    let backings = volumes.flat_map(|(group, me)| {
        group
            .volumes
            .iter()
            .filter_map(|volume| volume.backings.get(me))
    });
    let copies = backings.filter_map(|place| {
        let found = std::fs::metadata(&place.path).ok()?;
        numbers(if found.st_rdev() == 0 {
            found.st_dev()
        } else {
            found.st_rdev()
        })
    });
    mounted.chain(copies).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn renders_findings_with_actions() {
        let full = Finding {
            group: Some("shop".into()),
            ..bad("/srv", "99 % full".into(), "du -xh /srv")
        };
        let expected = "\
critical  /srv (shop): 99 % full
  action  du -xh /srv
warning   clock: not synchronised
  action  timedatectl
";
        assert_eq!(
            render(
                &[full, warn("clock", "not synchronised", "timedatectl")],
                false
            ),
            expected
        );
        assert_eq!(render(&[], false), "no health problems found\n");
    }
}
