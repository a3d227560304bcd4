//! hotspare-health samples the host periodically and writes its findings to a file, which
//! `hotspare health` and the lease client read.

mod args;
mod disks;
mod hysteresis;
mod machine;
mod mounts;
mod network;
mod plugins;
mod space;
mod usage;

use hotspare_config::{Config, Group, Node};
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, identity, journal, message_id};
use hotspare_ipc::health::{Finding, Grade, read, start_findings};
use hotspare_local_node::node;
use hotspare_os::{atomic_file, paths, prelude::*};
use hysteresis::Hysteresis;
use std::collections::{BTreeMap, BTreeSet};
use std::os::linux::fs::MetadataExt;
use std::path::Path;

/// Runs `hotspare-health`.
pub fn main() -> std::process::ExitCode {
    hotspare_daemon::run(monitor)
}

fn monitor(args: args::Args) -> Result<Exit> {
    let file = std::env::var_os("RUNTIME_DIRECTORY").map_or(paths::FINDINGS_FILE.into(), |it| {
        Path::new(&it).join("found")
    });
    journal::init();
    let mut previous = read(&file).unwrap_or_default();
    let mut sampler = Sampler {
        hysteresis: Hysteresis::resume(&previous),
        clock: Default::default(),
        disks: disks::DiskMonitor::new(Path::new("/sys")),
        network: Default::default(),
        parsed: None,
        mount_owners: BTreeSet::new(),
    };

    loop {
        let found = sampler.sample();
        log_changes(&previous, &found);

        let text = serde_json::to_vec(&found).context(Exit::Software, "cannot encode")?;
        // Keep running if /run is full, since that must be logged too. Remove the stale file so that it is not trusted.
        if let Err(error) = atomic_file::write(&file, &text, 0o644)
            && std::fs::remove_file(&file).is_ok()
        {
            say_error!(
                "cannot write {}: {error}; findings go only to the journal for now",
                file.display()
            );
        }

        previous = found;
        std::thread::sleep(args.every);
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
    /// Parsing many groups takes longer than all checks.
    parsed: Option<Config>,
    /// The groups that have or had mounts. Their units can outlive the configuration.
    mount_owners: BTreeSet<String>,
}

impl Sampler {
    fn sample(&mut self) -> Vec<Finding> {
        let digest = hotspare_config::read(Path::new(hotspare_config::PATH))
            .map(|text| hotspare_config::digest(&text));
        let unchanged = self
            .parsed
            .take()
            .filter(|it| digest.is_ok_and(|digest| digest == it.digest));
        self.parsed = unchanged.or_else(|| {
            node::config().inspect(|it| self.mount_owners.extend(mounts::owners(&it.groups)))
        });
        let here = self
            .parsed
            .as_ref()
            .and_then(|config| Some((config, identity::this_node(config, None).ok()?)));
        let groups: Vec<&Group> = here
            .iter()
            .flat_map(|(config, me)| config.groups_of(&me.name))
            .collect();

        let mut found = machine::sample();
        found.extend(self.clock.sample());
        found.extend(mounts::sample(&groups, &self.mount_owners));
        let mounts = space::mounts(&mount_points(&groups));
        found.extend(usage::demote_unused(
            space::sample(
                &mounts,
                &Vec::from_iter(groups.iter().flat_map(|it| &it.volumes)),
            ),
            &mounts,
            &groups,
        ));
        let disks = self.disks.sample(&devices(&mounts, here));
        found.extend(disks.into_iter().filter(|it| !is_volume(&it.what)));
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
    let mut points = BTreeMap::new();
    for group in groups {
        let volumes = group
            .volumes
            .iter()
            .flat_map(|volume| volume.file_systems());
        for mount in volumes.chain(group.shared.iter().flat_map(|disk| &disk.mount)) {
            points.insert(mount.mount_point.clone(), group.name.clone());
        }
    }
    points
}

/// Returns the device numbers of the mounted file systems and of the replicas' backing storage.
fn devices(mounts: &[space::Mount], here: Option<(&Config, &Node)>) -> BTreeSet<(u32, u32)> {
    // btrfs reports anonymous device numbers.
    let mut devices: BTreeSet<_> = mounts
        .iter()
        .filter_map(|mount| match mount.device {
            (0, _) if mount.source.starts_with("/dev/") => {
                Some(numbers(std::fs::metadata(&mount.source).ok()?.st_rdev()))
            }
            device => Some(device),
        })
        .collect();

    if let Some((config, me)) = here {
        let volumes = config.groups_of(&me.name).flat_map(|group| &group.volumes);
        for file in volumes.filter_map(|it| it.backings.get(&me.name)?.path.metadata().ok()) {
            devices.insert(numbers(match file.st_rdev() {
                0 => file.st_dev(),
                device => device,
            }));
        }
    }
    devices
}

/// Returns whether `disk` is a volume's device. It also waits for the network, and its backing disk is checked anyway.
fn is_volume(disk: &str) -> bool {
    hotspare_os::files::list("/dev/hotspare")
        .any(|link| link.canonicalize().is_ok_and(|it| name(&it) == disk))
}

/// Splits a device number into its major and minor part.
fn numbers(device: u64) -> (u32, u32) {
    (rustix::fs::major(device), rustix::fs::minor(device))
}

/// Returns a critical finding or a warning.
fn graded(is_critical: bool, what: &str, text: String, next: &str) -> Finding {
    Finding::new(
        if is_critical { Grade::Bad } else { Grade::Warn },
        what,
        text,
        next,
    )
}

/// Returns the name of a disk or a plugin.
fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().display().to_string()
}
