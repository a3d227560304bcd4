//! Refuses a generation that would hide data or give it another owner, before a switch and at boot.

use crate::host::Host;
use crate::import::local_directory;
use crate::links::{self, Depth};
use crate::locations::Records;
use crate::tree::{self, with_alias};
use crate::{Refusals, Spec, accounts, layout};
use hotspare_os::{files, paths, prelude::*};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// When the check runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The generation is about to replace the running one, now or at the next boot.
    Switch,
    /// It is already active.
    Admission,
}

/// Checks a generation before `switch-to-configuration ACTION`.
pub fn before_switch(spec: &Spec, host: &dyn Host, action: &str) -> Result<Refusals> {
    let refusals = Check::new(spec, host, Occasion::Switch).run()?;
    if refusals.is_empty() && matches!(action, "switch" | "test") {
        files::write(spec.checked_marker(host), format!("{}\n", spec.file), 0o644)?;
    }
    Ok(refusals)
}

/// Checks the active generation, unless its switch has done so. A switch applies tmpfiles rules after its check, and
/// their files are not data.
pub fn admit(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    if spec.was_switched_to(host) {
        return Ok(Refusals::new());
    }
    let mut refusals = Check::new(spec, host, Occasion::Admission).run()?;
    if !refusals.is_empty() {
        refusals.push(failure!(
            No,
            "the storage of group {} stays offline on {}",
            spec.group,
            spec.host,
            help = "Resolve the errors above, and then switch or reboot."
        ));
    }
    Ok(refusals)
}

struct Check<'a> {
    spec: &'a Spec,
    host: &'a dyn Host,
    occasion: Occasion,
    active: MountPoints,
    locations: Records,
    refusals: Refusals,
}

impl<'a> Check<'a> {
    fn new(spec: &'a Spec, host: &'a dyn Host, occasion: Occasion) -> Check<'a> {
        Check {
            spec,
            host,
            occasion,
            active: MountPoints::read(&host.path(paths::CONFIG), &spec.host),
            locations: Records::read(host),
            refusals: Refusals::new(),
        }
    }

    fn run(mut self) -> Result<Refusals> {
        let spec = self.spec;
        if self.occasion == Occasion::Admission {
            self.check_late_disks();
        }
        self.refusals.extend(accounts::check(spec, self.host)?);
        for directory in &spec.explicit_mounts {
            self.refusals.extend(self.check_explicit_mount(directory));
        }
        for directory in &spec.directories {
            if let Some(refusal) = check_path(spec, directory) {
                self.refusals.push(refusal);
            } else {
                self.check_directory(directory)?;
            }
        }
        // A node that has booted this configuration protects its mount points, even if it has failed the check.
        let last = self.refusals.pop();
        self.refusals.extend(last.map(|refusal| {
            refusal.help("To change a write-protected directory, run `hotspare-gate all --act unprotect` before and `hotspare-gate all --act protect` after.")
        }));
        self.refusals.extend(layout::check(spec, self.host));
        Ok(self.refusals)
    }

    /// Refuses new directories on a disk with `nofail` or `_netdev`, which can be mounted after the check at boot.
    fn check_late_disks(&mut self) {
        for directory in self
            .spec
            .directories
            .iter()
            .chain(&self.spec.explicit_mounts)
        {
            if !self.locations.was_admitted(directory)
                && let Some(disk) = self.host.missing_disk(Path::new(directory))
            {
                self.refusals.push(failure!(
                    No,
                    "cannot check {directory} for data, because {} is not mounted yet on {}",
                    disk.display(),
                    self.spec.host,
                    help = "Switch to this configuration once it is mounted."
                ));
            }
        }
    }

    fn check_explicit_mount(&self, directory: &str) -> Option<Failure> {
        let Spec {
            group, host: node, ..
        } = self.spec;
        // At boot the active configuration is already the new one.
        let is_known = match self.occasion {
            Occasion::Admission => self.locations.was_admitted(directory),
            Occasion::Switch => self.active.contains(directory),
        };
        if is_known || self.is_own_mount(directory) {
            None
        } else if self.host.is_mount_point(directory) {
            Some(failure!(
                No,
                "cannot mount the storage of group {group} on {directory}, which is already a mount point on {node}",
                help = "Mount that file system elsewhere. If it is left from an earlier configuration of the group, run `hotspare out` first."
            ))
        } else if tree::has_data(Path::new(directory), &self.spec.tmpfiles_copies, &[]) {
            Some(failure!(
                No,
                "{directory} on {node} contains data that its new mount would hide, and only derived directories are imported",
                help = "Remove that mount point from {} and set importFrom, or move the data away.",
                self.spec.option()
            ))
        } else {
            None
        }
    }

    /// Returns whether the group has mounted `directory`. Its mounts can lag behind the active configuration.
    fn is_own_mount(&self, directory: &str) -> bool {
        let Spec {
            group,
            root,
            volume,
            ..
        } = self.spec;
        let Some(device) = self.host.mounted_device(Path::new(directory)) else {
            return false;
        };
        let gate_file = |kind: &str| self.host.path(&format!("{}/{group}.{kind}", paths::GATES));
        let volume = self.host.path("/dev/hotspare").join(volume).metadata();
        let running = || MountPoints::read(&gate_file("kdl"), &self.spec.host);
        volume.is_ok_and(|it| it.rdev() == device)
            || directory != root && self.host.mounted_device(Path::new(root)) == Some(device)
            || gate_file("open").exists() && running().contains(directory)
    }

    /// Refuses only what is unsafe in every order of deployment. hotspare-converge.service waits for the rest.
    fn check_directory(&mut self, directory: &str) -> Result {
        let spec = self.spec;
        let names = with_alias(directory);
        let mounted = Vec::from_iter(names.iter().filter(|it| self.host.is_mount_point(it)));
        if !mounted.is_empty() {
            if !mounted.iter().any(|it| self.is_own_mount(it)) {
                self.refusals.push(foreign_mount(spec, mounted[0]));
            }
            return Ok(());
        }
        // While a directory waits for its import, the service can write anything to it.
        let is_waiting =
            self.occasion == Occasion::Admission && self.locations.was_admitted(directory);
        if is_waiting || self.locations.is_stored(directory) || spec.imports_from_elsewhere() {
            return Ok(());
        }
        let local = local_directory(Path::new(directory));
        let children = self.locations.derived_below(directory);
        let skipped = Vec::from_iter(children.iter().flat_map(|it| with_alias(it)));
        if let Some(child) = children.first()
            && tree::has_data(&local, &spec.tmpfiles_copies, &skipped)
        {
            self.refusals.push(replaced_child(spec, directory, child));
        }
        if self.occasion == Occasion::Switch && tree::has_data(&local, &spec.tmpfiles_copies, &[]) {
            self.refusals
                .extend(accounts::check_import(spec, self.host, &local)?);
        }
        if spec.imports_from_here() && children.is_empty() {
            self.refusals
                .extend(links::check(spec, &local, self.depth())?);
        }
        Ok(())
    }

    fn depth(&self) -> Depth {
        match self.occasion {
            Occasion::Admission => Depth::FirstHop,
            Occasion::Switch => Depth::Complete,
        }
    }
}

/// The mount points that a configuration gives to a node.
struct MountPoints(Vec<String>);

impl MountPoints {
    fn read(file: &Path, node: &str) -> MountPoints {
        let Ok(config) = hotspare_config::load(file) else {
            // A later release may have written it, so every string in it counts.
            let text = files::read_or_empty(file);
            return MountPoints(text.split('"').map(str::to_owned).collect());
        };
        let mounts = config.groups_of(node).flat_map(|group| group.mounts());
        MountPoints(mounts.map(|it| it.mount_point.clone()).collect())
    }

    fn contains(&self, directory: &str) -> bool {
        self.0
            .iter()
            .any(|it| Path::new(it) == Path::new(directory))
    }
}

/// Refuses a state directory that cannot be a mount point.
fn check_path(spec: &Spec, directory: &str) -> Option<Failure> {
    let real = tree::resolve(Path::new(directory));
    if !with_alias(directory)
        .iter()
        .any(|name| real == Path::new(name))
    {
        // Excluding it would leave the service with a local directory on a node that lacks the link.
        return Some(failure!(
            No,
            "cannot mount the volume on {directory}: its path contains a symbolic link",
            help = "Replace the link with the directory that it leads to, or configure the service to use {}.",
            real.display()
        ));
    }
    (real.exists() && !real.is_dir()).then(|| {
        failure!(
            No,
            "cannot mount the volume on {directory}: it is a file",
            help = "Move it into a state directory. If each node may have its own, add it to {}.exclude.",
            spec.option()
        )
    })
}

/// Refuses a mount that systemd would take for the volume's, so that the service would write to it.
fn foreign_mount(spec: &Spec, directory: &str) -> Failure {
    failure!(
        No,
        "cannot mount the volume on {directory}: another file system is mounted there",
        help = "Move its data into a plain directory, or add it to {}.exclude.",
        spec.option()
    )
}

/// Refuses a directory that replaces a state directory within it. The volume already has it as a parent, so it is never
/// imported.
fn replaced_child(spec: &Spec, directory: &str, child: &str) -> Failure {
    failure!(
        No,
        "cannot import {directory}: the volume of group {} already has its subdirectory {child}",
        spec.group,
        help = "Add its other subdirectories to {}.state instead. To start without their content, move it away.",
        spec.option()
    )
}
