//! Refuses a generation that would hide data or give it another owner, before a switch and at boot.

use crate::host::Host;
use crate::import::local_directory;
use crate::links::{self, Depth};
use crate::locations::Records;
use crate::superseded::Superseded;
use crate::tree::{self, is_within};
use crate::{Refusals, Spec, accounts, layout};
use hotspare_daemon::say;
use hotspare_os::{files, paths, prelude::*};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// When the check runs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    /// The generation is about to replace the running one.
    Switch,
    /// It is being installed for the next boot.
    Install,
    /// It is already active.
    Admission,
}

/// Checks a generation before `switch-to-configuration ACTION`.
pub fn before_switch(spec: &Spec, host: &dyn Host, action: &str) -> Result<Refusals> {
    let occasion = match action {
        "boot" => Occasion::Install,
        _ => Occasion::Switch,
    };
    let refusals = Check::new(spec, host, occasion).run()?;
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
    superseded: Superseded,
    refusals: Refusals,
    /// The directories that a group which does not converge gains or loses.
    changed: Vec<String>,
}

impl<'a> Check<'a> {
    fn new(spec: &'a Spec, host: &'a dyn Host, occasion: Occasion) -> Check<'a> {
        Check {
            spec,
            host,
            occasion,
            active: MountPoints::read(&host.path(paths::CONFIG), &spec.host),
            locations: Records::read(host, spec.converges),
            superseded: Superseded::of(spec, host),
            refusals: Refusals::new(),
            changed: Vec::new(),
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
            } else if spec.converges {
                self.check_for_convergence(directory)?;
            } else {
                self.check_for_next_start(directory)?;
            }
        }
        // A node that has booted this configuration protects its mount points, even if it has failed the check.
        let last = self.refusals.pop();
        self.refusals.extend(last.map(|refusal| {
            refusal.help("To change a write-protected directory, run `hotspare-gate all --act unprotect` before and `hotspare-gate all --act protect` after.")
        }));
        self.refusals.extend(layout::check(spec, &[]));
        if !spec.converges {
            self.check_changes();
        }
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
            _ => self.active.contains(directory),
        };
        if is_known || self.spec.converges && self.is_own_mount(directory) {
            None
        } else if self.host.is_mount_point(directory) {
            Some(failure!(
                No,
                "cannot mount the storage of group {group} on {directory}, which is already a mount point on {node}",
                help = "Mount that file system elsewhere. If it is left from an earlier configuration of the group, run `hotspare out` first."
            ))
        } else if has_local_data(self.spec, self.host, directory) {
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
    fn check_for_convergence(&mut self, directory: &str) -> Result {
        let spec = self.spec;
        let names = spec.names_of(directory);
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
        let skipped = Vec::from_iter(children.iter().flat_map(|it| spec.names_of(it)));
        if let Some(child) = children.first()
            && tree::has_data(&local, &spec.tmpfiles_copies, &skipped)
        {
            self.refusals.push(replaced_child(spec, directory, child));
        }
        if spec.imports_from_here() && children.is_empty() {
            self.refusals
                .extend(links::check(spec, &local, self.depth())?);
        }
        Ok(())
    }

    /// Checks a directory that `prepare` creates when the group next starts.
    fn check_for_next_start(&mut self, directory: &str) -> Result {
        let spec = self.spec;
        let is_mounted = self.host.is_mount_point(directory);
        // Earlier releases leave the record in place while the service writes to the local directory again.
        if !self.active.contains(directory) && !is_mounted {
            self.superseded.invalidate(directory)?;
        }
        if let Some(public) = directory_in_place_of_link(self.host, directory)
            && tree::has_files(Path::new(&public))
        {
            self.refusals.push(failure!(
                No,
                "systemd must replace {public} with a link to {directory}, but it contains files on {}",
                spec.host,
                help = "Rename it to {directory} to import it, or to any other name if it is outdated."
            ));
        }
        if is_mounted {
            if !(self.active.contains(directory) && self.is_running()) {
                self.refusals.push(foreign_mount(spec, directory));
            }
            return Ok(());
        }
        self.refusals.extend(self.check_local_data(directory));
        if !self.superseded.contains(directory) && !spec.imports_from_elsewhere() {
            self.refusals
                .extend(links::check(spec, Path::new(directory), self.depth())?);
        }
        self.changed.push(directory.to_owned());
        Ok(())
    }

    fn check_local_data(&self, directory: &str) -> Option<Failure> {
        let spec = self.spec;
        let Spec {
            group, host: node, ..
        } = spec;
        let mut children = self.superseded.directories();
        children.retain(|child| {
            let is_current = self.occasion == Occasion::Admission || self.active.contains(child);
            child != directory && is_within(child, directory) && is_current
        });
        if let Some(child) = children.first() {
            let needs_import = spec.import_from.is_some()
                || tree::has_data(Path::new(directory), &spec.tmpfiles_copies, &children);
            return needs_import.then(|| replaced_child(spec, directory, child));
        }
        match &spec.import_from {
            None if self.superseded.conflicts().iter().any(|it| it == directory) => {
                say!(
                    "hotspare: {directory} on {node} is kept, but the group will use the data on the volume"
                );
            }
            _ if !has_local_data(spec, self.host, directory) => {}
            None => {
                return Some(failure!(
                    No,
                    "{directory} on {node} contains data that the volume of group {group} would hide",
                    help = "Name the node whose data the group should use. For this one, add on all nodes: {}.importFrom = \"{node}\";\n\
                            If the volume already has newer data, as for a module that was in the group before, move this directory away instead.",
                    spec.option()
                ));
            }
            Some(source) if source == node => {
                say!(
                    "hotspare: {directory} will be copied to the volume when the group next starts on {node}, unless the volume already has it"
                );
            }
            Some(source) => {
                say!(
                    "hotspare: {directory} on {node} is kept, but the group will use the data of {source}"
                );
            }
        }
        None
    }

    /// Refuses to change the directories of a primary. It keeps the mounts that it started with, so a new service would
    /// write to the local disk.
    fn check_changes(&mut self) {
        let spec = self.spec;
        for directory in self.superseded.directories() {
            if !spec.directories.contains(&directory) {
                let stored = spec.on_volume(&directory);
                say!(
                    "hotspare: {directory} leaves the group; its current data stays in {}",
                    stored.display()
                );
                say!(
                    "If the service now uses another directory, the group will not start here until you have moved the data."
                );
                self.changed.push(directory);
            }
        }
        if self.occasion == Occasion::Switch && !self.changed.is_empty() && self.is_running() {
            self.refusals.push(failure!(
                No,
                "cannot add or remove {} while group {} runs on {}",
                self.changed.join(" "),
                spec.group,
                spec.host,
                help = "Run `hotspare out` before the switch and `hotspare back` after it."
            ));
        }
    }

    /// Returns whether the group runs here. Its target becomes active only once all services have started.
    fn is_running(&self) -> bool {
        self.host.active_state(&self.spec.target()) == "active"
            || self
                .host
                .active_state(&self.spec.prepare_unit())
                .starts_with("activ")
    }

    fn depth(&self) -> Depth {
        match self.occasion {
            Occasion::Admission => Depth::FirstHop,
            _ => Depth::Complete,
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
    if !spec
        .names_of(directory)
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
pub fn foreign_mount(spec: &Spec, directory: &str) -> Failure {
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
    let and_unset = if spec.converges {
        ""
    } else {
        " and unset importFrom"
    };
    failure!(
        No,
        "cannot import {directory}: the volume of group {} already has its subdirectory {child}",
        spec.group,
        help = "Add its other subdirectories to {}.state instead. To start without their content, move it away{and_unset}.",
        spec.option()
    )
}

pub fn has_local_data(spec: &Spec, host: &dyn Host, directory: &str) -> bool {
    !Superseded::of(spec, host).contains(directory)
        && !host.is_mount_point(directory)
        && tree::has_data(Path::new(directory), &spec.tmpfiles_copies, &[])
}

/// Returns /var/lib/NAME if it is a directory, although `DynamicUser=` needs it to be a link to `directory`. systemd
/// moves it only if the private directory does not exist, which it always does as a mount point.
pub fn directory_in_place_of_link(host: &dyn Host, directory: &str) -> Option<String> {
    let public = tree::without_private(directory);
    (public != directory && tree::is_plain_directory(&public) && !host.is_mount_point(&public))
        .then_some(public)
}
