//! Checks what an edit changes against this machine. A problem that the node already has blocks nothing.

use hotspare_address::announce::is_answered;
use hotspare_address::{interface_index, kernel_name};
use hotspare_checks::Finding;
use hotspare_checks::programs::try_new_checks;
use hotspare_checks::start::check_drivers;
use hotspare_config::ProbeKind;
use hotspare_config::parts::other_state_directory;
use hotspare_config::{Address, BindMount, Config, Group, Mount, Volume};
use hotspare_core::eligibility::EligibilityImpact;
use hotspare_daemon::{cgroup, identity, renumbering};
use hotspare_ipc::activation::Rejection;
use hotspare_ipc::gate_files::open_file;
use hotspare_local_node::revisions::RevisionStore;
use hotspare_os::{files, mounts, parallel, prelude::*};
use hotspare_remote_protocol::local_networks;
use hotspare_units::held_back::has_state_in;
use hotspare_units::membership;
use hotspare_units::unit_files::UnitFiles;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// The change of one group, as this node runs it.
pub struct Change<'a> {
    before: &'a Group,
    after: &'a Group,
    /// The addresses of all groups before the change.
    known_addresses: &'a [IpAddr],
    me: &'a str,
    is_primary: bool,
}

pub type Check = fn(&Change) -> Vec<String>;

/// The checks of a NixOS switch. It may create units and interfaces, and derives mounts and sizes that a rollback
/// must be able to restore.
const BEFORE_SWITCH: &[Check] = &[backings, file_systems, bind_sources, removed_volumes];
pub const AFTER_SWITCH: &[Check] = &[missing_interfaces, addresses, drivers];
/// The checks that `push` adds to those of `setup`, which find missing units and interfaces.
pub const PUSH: &[Check] = &[
    backings,
    file_systems,
    sizes,
    directories,
    bind_sources,
    local_files,
    drivers,
    removed_volumes,
    addresses,
    missing_programs,
    failing_checks,
];
const APPLY: &[Check] = &[missing_units, missing_interfaces];

/// Lists what `checks` find in the groups of this node that `after` changes.
pub fn run(checks: &[Check], before: Option<&Config>, after: &Config) -> Vec<String> {
    let Ok(me) = identity::this_node(after, None) else {
        return Vec::new();
    };
    let known = before
        .iter()
        .flat_map(|it| &it.groups)
        .flat_map(|it| &it.addresses);
    let known_addresses = Vec::from_iter(known.map(|it| it.net.ip()));
    let change = |group: &Group| {
        let before = before?
            .groups_of(&me.name)
            .find(|it| it.name == group.name && *it != group)?;
        let change = Change {
            before: &before.on(&me.name),
            after: &group.on(&me.name),
            known_addresses: &known_addresses,
            me: &me.name,
            is_primary: open_file(&group.name).exists(),
        };
        Some(Vec::from_iter(
            checks.iter().flat_map(|check| check(&change)),
        ))
    };
    after
        .groups_of(&me.name)
        .filter_map(change)
        .flatten()
        .collect()
}

/// Lists the reasons why this machine cannot change to `after` on its own. NixOS has made a file that `is_generated`.
pub fn problems(after: &Config, is_generated: bool) -> Vec<String> {
    let before = hotspare_local_node::active::last_applied();
    if is_generated {
        return run(BEFORE_SWITCH, before.as_ref(), after);
    }
    let mut lines = run(&[PUSH, APPLY].concat(), before.as_ref(), after);
    if let (Some(before), Ok(me)) = (&before, identity::this_node(after, None)) {
        lines.extend(renumbering::missing_link(before, after, &me.name));
    }
    lines
}

/// Fails if there are [`problems`], and records that for the other candidates, which then keep their configuration too.
pub fn admit(after: &Config, is_generated: bool) -> Result {
    let problems = problems(after, is_generated);
    if let Some(reason) = problems.first().filter(|_| hotspare_os::is_root()) {
        let node = identity::this_node(after, None)?.name.clone();
        Rejection {
            settings: after.settings,
            node,
            reason: reason.clone(),
        }
        .store()?;
    }
    crate::ensure_no_problems(&problems)
}

impl Change<'_> {
    fn volumes(&self) -> impl Iterator<Item = (&Volume, &Volume)> {
        let pair = |old| self.after.volumes.iter().map(move |new| (old, new));
        let pairs = self.before.volumes.iter().flat_map(pair);
        pairs.filter(|(old, new)| old.name == new.name)
    }

    /// Returns the addresses that are new, or have another interface.
    fn addresses(&self) -> impl Iterator<Item = &Address> {
        let is_known = |new: &Address| {
            let mut old = self.before.addresses.iter();
            old.any(|it| it.net == new.net && it.interface == new.interface)
        };
        self.after.addresses.iter().filter(move |it| !is_known(it))
    }
}

fn missing_units(change: &Change) -> Vec<String> {
    let new = change
        .after
        .units
        .iter()
        .filter(|it| !change.before.units.contains(it));
    new.filter(|unit| !hotspare_bus::unit::is_loaded(unit))
        .map(|unit| {
            format!("{unit} is not installed; correct its name, or install it on every candidate")
        })
        .collect()
}

fn missing_programs(change: &Change) -> Vec<String> {
    let programs = |group: &Group| {
        let probes = [&group.probes, &group.checks, &group.uplinks]
            .into_iter()
            .flatten();
        BTreeSet::from_iter(probes.filter_map(|it| match &it.kind {
            ProbeKind::Exec(words) => words.first().cloned(),
            _ => None,
        }))
    };
    let added = &programs(change.after) - &programs(change.before);
    // A copied file reaches the standbys only after the change.
    let is_missing =
        |it: &&String| it.starts_with('/') && !Path::new(it).exists() && !change.after.syncs(it);
    let missing = added.iter().filter(is_missing);
    missing
        .map(|it| {
            format!("{it} does not exist; correct its name, or install it on every candidate")
        })
        .collect()
}

/// Tries each new uplink, and each new check that would make this node ineligible.
fn failing_checks(change: &Change) -> Vec<String> {
    let Change { before, after, .. } = *change;
    // A check may test a standby unit that the same edit adds.
    let can_pass = before.standby_units == after.standby_units;
    let checks = after.checks.iter();
    let checks = checks.filter(|it| can_pass && it.effect == EligibilityImpact::Ineligible);
    let failures = try_new_checks(Some(before), after, checks.chain(&after.uplinks));
    let describe = |(target, cause)| {
        format!(
            "the new check {target} fails ({cause}), so this node could not take over; correct it, or make it pass first"
        )
    };
    failures.into_iter().map(describe).collect()
}

fn missing_interfaces(change: &Change) -> Vec<String> {
    let missing = change
        .addresses()
        .filter(|it| interface_index(&it.interface).is_err());
    missing
        .map(|it| {
            format!(
                "{}: interface {} does not exist; correct its name, or create it",
                it.net, it.interface
            )
        })
        .collect()
}

fn addresses(change: &Change) -> Vec<String> {
    let replaced = change.before.addresses.iter().find(|old| {
        change
            .after
            .addresses
            .iter()
            .all(|it| it.part() != old.part())
            && local_networks().any(|(_, it)| it.contains(old.net.ip()) && it.ip() != old.net.ip())
    });
    let problem = |address: &Address| {
        let (net, ip) = (address.net, address.net.ip());
        let interface = kernel_name(&address.interface);
        let attached = local_networks().filter(|(_, it)| it.contains(ip) && it.ip() != ip);
        let attached = Vec::from_iter(attached.map(|(name, _)| name));
        if let Some(other) = attached.first().filter(|_| !attached.contains(&interface)) {
            return Some(format!(
                "{net}: its network is on {other}, and not on {interface}; set interface=\"{other}\""
            ));
        }
        // A provider may route a single address to the machine, but a typo must not cost the one that works.
        let is_routed = net.prefix() == if ip.is_ipv4() { 32 } else { 128 };
        if let Some(old) = replaced.filter(|_| attached.is_empty() && !is_routed) {
            return Some(format!(
                "{net} would replace {}, but is in no network of this machine; correct it, or add it before you remove the other",
                old.net
            ));
        }
        // A standby would hear the primary, which may already have the address.
        let is_taken = change.is_primary
            && !change.known_addresses.contains(&ip)
            && is_answered(&interface, ip);
        is_taken.then(|| {
            format!("{net}: another host has this address; choose a free one, or remove it there")
        })
    };
    let problems = parallel::map(&Vec::from_iter(change.addresses()), |it| problem(it));
    problems.into_iter().flatten().collect()
}

fn backings(change: &Change) -> Vec<String> {
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let problem = |(old, new): (&Volume, &Volume)| {
        let (from, to) = (
            &old.backings.get(change.me)?.path,
            &new.backings.get(change.me)?.path,
        );
        let (name, shown) = (&new.name, to.display());
        match (identity(from), identity(to)) {
            _ if from == to => None,
            (_, None) => Some(format!(
                "volume {name}: {shown} does not exist; correct the path, or create it first"
            )),
            (Some(one), Some(other)) if one != other && change.is_primary => Some(format!(
                "volume {name} is in use on {}; switch over before you move it to {shown}",
                from.display()
            )),
            _ => None,
        }
    };
    change.volumes().filter_map(problem).collect()
}

/// Finds the new volumes that could not be opened, which would fail the whole group.
fn drivers(change: &Change) -> Vec<String> {
    let is_new = |new: &&Volume| change.before.volumes.iter().all(|it| it.name != new.name);
    let problem = |volume: &Volume| {
        let Finding { text, next, .. } = check_drivers(volume).err()?;
        Some(format!("volume {}: {text}; {next}", volume.name))
    };
    let new = change.after.volumes.iter().filter(is_new);
    new.filter_map(problem).collect()
}

fn sizes(change: &Change) -> Vec<String> {
    let problem = |(old, new): (&Volume, &Volume)| {
        let length = new.backings.get(change.me)?.path.metadata().ok()?.len();
        (new.size? < old.size?.min(length))
            .then(|| format!("volume {} cannot shrink; restore its `size`", new.name))
    };
    change.volumes().filter_map(problem).collect()
}

/// Tries a mount that nothing else can see.
pub fn can_mount(source: impl AsRef<OsStr>, kind: &str, options: &str) -> bool {
    let mut trial = cmd!("unshare", "--mount", "mount", "-n", "-t", kind);
    trial.args(["-o", options, "--"]).arg(source).arg("/tmp");
    trial.run().is_ok()
}

/// Tries a new type or new options with a second mount of the file system.
fn file_systems(change: &Change) -> Vec<String> {
    let mounted = mounts::read().unwrap_or_default();
    let problem = |(old, new): (&Mount, &Mount)| {
        let entry = mounted
            .iter()
            .rfind(|it| it.target == Path::new(&old.mount_point))?;
        if (&old.kind, &old.options) == (&new.kind, &new.options) {
            return None;
        }
        let options = new.options.as_deref().unwrap_or("defaults");
        (!can_mount(&entry.source, &new.kind, options)).then(|| {
            let (place, kind) = (&new.mount_point, &entry.kind);
            format!("{place}: its {kind} file system cannot be mounted as {} with {options}; correct the line", new.kind)
        })
    };
    let pairs = change
        .volumes()
        .flat_map(|(old, new)| old.file_systems().zip(new.file_systems()));
    pairs.filter_map(problem).collect()
}

/// Returns the listed units and the implicit members of `group`.
fn all_units(group: &Group) -> Vec<String> {
    let members = membership::gated(&[group]).into_values().flatten();
    let members = members.map(|(unit, _)| unit);
    group.units.iter().cloned().chain(members).collect()
}

/// Finds the remaining services that use a volume which would be closed under them.
fn removed_volumes(change: &Change) -> Vec<String> {
    let Change { before, after, .. } = *change;
    let problem = |volume: &Volume| {
        let device = std::fs::canonicalize(volume.content_device()).ok();
        let device = device.map(|it| it.to_string_lossy().into_owned());
        let mut places = Vec::from_iter(volume.mounts().map(|it| it.mount_point.clone()));
        places.extend(device);
        let unit_files = UnitFiles::system();
        let is_user = |unit: &String| places.iter().any(|it| uses(&unit_files, after, unit, it));
        let unit = all_units(after).into_iter().find(is_user)?;
        let name = &volume.name;
        Some(format!(
            "{unit} uses volume {name}; keep the volume, or remove that unit too"
        ))
    };
    let removed = before.volumes_missing_in(after);
    removed
        .filter(|_| change.is_primary)
        .filter_map(problem)
        .collect()
}

/// Finds the mounts that would take a remaining service's data away from it.
fn directories(change: &Change) -> Vec<String> {
    let group = change.after;
    let units = all_units(group);
    let unit_files = UnitFiles::system();
    let mut lines = Vec::new();

    for (old, _) in change.volumes() {
        let stays = |it: &&Mount| {
            let places = [it.mount_point.clone()]
                .into_iter()
                .chain(other_state_directory(&it.mount_point));
            places.map(PathBuf::from).any(|place| {
                group
                    .mounts()
                    .any(|new| place.starts_with(&new.mount_point))
            })
        };
        for place in old
            .mounts()
            .filter(|it| !stays(it))
            .map(|it| &it.mount_point)
        {
            let user = units
                .iter()
                .find(|unit| uses(&unit_files, group, unit, place));
            lines.extend(user.map(|unit| {
                format!("{unit} uses {place}, which would leave the volume; correct the path, or change and stop that unit first")
            }));
        }
    }
    lines
}

/// Finds the directories of a volume that would replace the one with the data.
fn bind_sources(change: &Change) -> Vec<String> {
    let mut lines = Vec::new();
    for (old, _) in change.volumes() {
        for bind in &old.stack.binds {
            let Some(new) = change
                .after
                .binds()
                .find(|it| it.mount == bind.mount && it.source != bind.source)
            else {
                continue;
            };
            // The volume's own mount point may move too.
            let relative = Path::new(&new.source).strip_prefix(&new.parent.mount_point);
            let source =
                Path::new(&bind.parent.mount_point).join(relative.unwrap_or(Path::new("")));
            if files::names(&bind.source).any(|it| source.join(it).symlink_metadata().is_err()) {
                lines.push(format!(
                    "{} lacks the data, and would hide that of {}; correct the path, or copy the data first",
                    new.source, new.mount.mount_point
                ));
            }
        }
    }
    lines
}

/// Finds the local files that a new bind could not import, or that it would hide because its volume has older ones.
fn local_files(change: &Change) -> Vec<String> {
    let Change { before, after, .. } = *change;
    let problem = |bind: &BindMount| {
        let (source, place) = (&bind.source, &bind.mount.mount_point);
        if before.mounts().all(|it| *it != bind.parent) || !Path::new(source).exists() {
            return hotspare_volume_steps::ensure_rsync()
                .err()
                .map(String::from);
        }
        let had_bind = |text: &str| {
            let groups = hotspare_local_node::edit::parse(text).map_or_default(|it| it.groups);
            let mut binds = groups.iter().flat_map(Group::binds);
            binds.any(|it| it.source == *source)
        };
        let time = RevisionStore::system().end_of(had_bind)?;
        let mut find = cmd!("find", place, "-type", "f", "-newermt", format!("@{time}"));
        let file = find.args(["-print", "-quit"]).run().ok()?;
        let file = hotspare_daemon::strip_controls(file.lines().next()?);
        Some(format!(
            "{file} was written after {place} had left its volume, and the older data in {source} would hide it; \
             move one of the two directories away"
        ))
    };
    let known = before.storage_parts();
    let new = after.binds().filter(|it| !known.contains(&it.part()));
    new.filter(|it| change.is_primary && Path::new(&it.mount.mount_point).exists())
        .filter_map(problem)
        .collect()
}

/// Returns whether `unit` of `group` has its state or an open file in `directory`.
pub fn uses(unit_files: &UnitFiles, group: &Group, unit: &str, directory: &str) -> bool {
    let slice = cgroup::slice_directory(&format!("cluster-{}.slice", group.name));
    let has_open = |pid| {
        let mut links =
            files::list(format!("/proc/{pid}/fd")).chain([format!("/proc/{pid}/cwd").into()]);
        links.any(|link| link.read_link().is_ok_and(|it| it.starts_with(directory)))
    };
    has_state_in(unit_files, unit, directory)
        || cgroup::processes(&slice.join(unit))
            .into_iter()
            .any(has_open)
}
