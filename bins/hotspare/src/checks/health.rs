//! `hotspare health`: what is wrong on this machine, or soon will be, before the service notices. hotspare-health.service looks, again and again; it
//! leaves what it finds in a file, and whoever asks reads that.

mod checks;
mod damp;
mod disks;
mod machine;
mod network;
mod space;

use crate::local::node;
use crate::ui::color::Paint;
use damp::Damper;
use hotspare_config::{Config, Group, Node};
use hotspare_daemon::{Exit, Failure, Priority, identity, journal, message_id, whole};
use hotspare_local::health::{FOUND, Finding, Grade, read};
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::os::linux::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Whoever has not looked for so long hangs.
const SILENT: Duration = Duration::from_secs(60);

fn finding(grade: Grade, what: &str, text: String, next: &str) -> Finding {
    Finding { grade, what: what.into(), text, next: next.into(), group: None }
}

fn warn(what: &str, text: impl Into<String>, next: &str) -> Finding {
    finding(Grade::Warn, what, text.into(), next)
}

fn bad(what: &str, text: String, next: &str) -> Finding {
    finding(Grade::Bad, what, text, next)
}

/// What the service has found, the worst first.
pub fn known() -> Result<Vec<Finding>, Failure> {
    let failed = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => {
            let why = "nobody looks at this machine's health yet: systemctl start hotspare-health, and ask again in half a minute";
            Failure::new(Exit::Unavailable, why)
        }
        _ => Failure::new(Exit::Unavailable, format!("cannot read {FOUND}: {error}")),
    };
    let mut found = read(Path::new(FOUND)).map_err(failed)?;
    let age = std::fs::metadata(FOUND).and_then(|file| file.modified()).ok().and_then(|at| at.elapsed().ok());
    if let Some(age) = age.filter(|age| *age > SILENT) {
        let text = format!("it has not looked for {} s; what follows is as old", age.as_secs());
        let next = "a disk that hangs would do that: journalctl -k; systemctl restart hotspare-health";
        found.insert(0, bad("hotspare-health.service", text, next));
    }
    Ok(found)
}

/// A line for each, and what to type.
pub fn render(found: &[Finding], colour: bool) -> String {
    let paint = Paint(colour);
    if found.is_empty() {
        return "this machine is well\n".into();
    }
    let line = |finding: &Finding| {
        let grade = match finding.grade {
            Grade::Bad => paint.bad("bad "),
            _ => paint.warn("warn"),
        };
        let of = finding.group.as_ref().map(|group| format!(" ({group})")).unwrap_or_default();
        format!("{grade}  {}{of}: {}\n  next  {}\n", finding.what, finding.text, finding.next)
    };
    found.iter().map(line).collect()
}

pub fn look_on(every: Duration) -> Result<Exit, Failure> {
    let folder = std::env::var_os("RUNTIME_DIRECTORY").map(PathBuf::from);
    let file = folder.map_or_else(|| PathBuf::from(FOUND), |folder| folder.join("found"));
    journal::init();
    let mut told = read(&file).unwrap_or_default();
    let mut sampler = Sampler::new(&told);
    loop {
        let found = sampler.look();
        tell(&told, &found);
        let text = serde_json::to_vec(&found).map_err(Exit::Software.why("cannot encode"))?;
        // A full /run is one of the things to tell the journal of. What was found earlier is not left to be believed.
        if let Err(error) = whole::write(&file, &text, 0o644)
            && std::fs::remove_file(&file).is_ok()
        {
            eprintln!("cannot write {}: {error}; what is found is in the journal alone meanwhile", file.display());
        }
        told = found;
        std::thread::sleep(every);
    }
}

fn same(one: &Finding, other: &Finding) -> bool {
    (&one.what, &one.group) == (&other.what, &other.group)
}

/// What has become worse, and what is over, once each.
fn tell(before: &[Finding], now: &[Finding]) {
    let record = |id, priority, finding: &Finding, text: String| {
        let node = identity::host_name().unwrap_or_default();
        let mut fields = vec![("NODE", node), ("REASON", finding.sentence())];
        fields.extend(finding.group.clone().map(|group| ("GROUP", group)));
        journal::record(id, priority, text, &fields);
    };
    for finding in now.iter().filter(|now| !before.iter().any(|before| same(before, now) && before.grade >= now.grade))
    {
        let (priority, word) = match finding.grade {
            Grade::Bad => (Priority::Error, "bad"),
            _ => (Priority::Warning, "warning"),
        };
        record(message_id::UNWELL, priority, finding, format!("{word}: {} ({})", finding.sentence(), finding.next));
    }
    for finding in before.iter().filter(|before| !now.iter().any(|now| same(before, now))) {
        record(message_id::WELL_AGAIN, Priority::Notice, finding, format!("{}: well again", finding.what));
    }
}

/// What is compared with the look before.
struct Sampler {
    damper: Damper,
    clock: machine::Clock,
    disks: disks::Disks,
    network: network::Network,
}

impl Sampler {
    fn new(held: &[Finding]) -> Sampler {
        let disks = disks::Disks::new(Path::new("/sys"));
        Sampler {
            damper: Damper::resume(held),
            clock: machine::Clock::default(),
            disks,
            network: network::Network::default(),
        }
    }

    fn look(&mut self) -> Vec<Finding> {
        let config = node::config();
        let here = config.as_ref().and_then(|config| Some((config, identity::this_node(config, None).ok()?)));
        let groups: Vec<&Group> = here.iter().flat_map(|(config, me)| config.groups_of(&me.name)).collect();
        let mut found = machine::look();
        found.extend(self.clock.look());
        let mounts = space::mounts(&places(&groups));
        found.extend(space::look(&mounts));
        found.extend(self.disks.look(&devices(&mounts, here)));
        found.extend(here.iter().flat_map(|(config, me)| self.network.look(config, me)));
        found.extend(checks::look_at_all());
        let mut held = self.damper.look(found);
        let known: Vec<Finding> = groups.iter().flat_map(|group| crate::checks::start::known(group)).collect();
        held.retain(|finding| !known.iter().any(|known| same(known, finding)));
        held.extend(known);
        held.sort_by_key(|finding| std::cmp::Reverse(finding.grade));
        held
    }
}

/// Where the file systems of each group go.
fn places(groups: &[&Group]) -> BTreeMap<String, String> {
    let of = |group: &&Group| {
        let volumes = group.volumes.iter().filter_map(|volume| volume.mount.as_ref());
        let mounts = volumes.chain(group.shared.iter().filter_map(|disk| disk.mount.as_ref()));
        let name = group.name.clone();
        mounts.map(|mount| (mount.place.clone(), name.clone())).collect::<Vec<_>>()
    };
    groups.iter().flat_map(of).collect()
}

/// What is mounted, and what the copies of volumes are on.
fn devices(mounts: &[space::Mount], here: Option<(&Config, &Node)>) -> BTreeSet<(u32, u32)> {
    let numbers = |device: u64| {
        let (major, minor) = (nix::sys::stat::major(device), nix::sys::stat::minor(device));
        Some((u32::try_from(major).ok()?, u32::try_from(minor).ok()?))
    };
    // btrfs has numbers of its own, which are no device's.
    let mounted = mounts.iter().filter_map(|mount| match mount.device {
        (0, _) if mount.source.starts_with("/dev/") => numbers(std::fs::metadata(&mount.source).ok()?.st_rdev()),
        device => Some(device),
    });
    let volumes = here.iter().flat_map(|(config, me)| config.groups_of(&me.name).map(|group| (group, &me.name)));
    let backings = volumes.flat_map(|(group, me)| group.volumes.iter().filter_map(|volume| volume.backings.get(me)));
    let copies = backings.filter_map(|place| {
        let found = std::fs::metadata(&place.path).ok()?;
        numbers(if found.st_rdev() == 0 { found.st_dev() } else { found.st_rdev() })
    });
    mounted.chain(copies).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_finding_has_its_line_and_what_to_type() {
        let full = Finding { group: Some("shop".into()), ..bad("/srv", "99 % full".into(), "du -xh /srv") };
        let expected = "\
bad   /srv (shop): 99 % full
  next  du -xh /srv
warn  clock: nobody keeps it right
  next  timedatectl
";
        assert_eq!(render(&[full, warn("clock", "nobody keeps it right", "timedatectl")], false), expected);
        assert_eq!(render(&[], false), "this machine is well\n");
    }
}
