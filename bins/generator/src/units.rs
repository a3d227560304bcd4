//! The units of a group. Each line that looks odd was tried; so was the obvious one in its place (ARCHITECTURE.md, "The
//! units").
//!
//! Gate and `vip-claim` start while clients wait, so their sandbox has no mount namespace: setting one up costs more
//! time than the two programs need for all they do. They are confined by capabilities instead.

use crate::along;
use crate::probes::{probe_unit, uplink_unit};
use crate::storage::{
    behind_the_storage, claimed_disk, disk_free_unit, disk_unit, mount_unit, open_volume, volume_unit,
};
use crate::text::{value, word};
use hotspare_config::Group;
use std::collections::BTreeMap;
use std::path::Path;

/// Where the programs are.
pub const BINDIR: &str = match option_env!("HOTSPARE_BINDIR") {
    Some(folder) => folder,
    None => "/usr/bin",
};

/// What confines a program without a mount namespace of its own.
pub const CONFINED: &str = "LockPersonality=yes\nMemoryDenyWriteExecute=yes\nRestrictNamespaces=yes\nRestrictSUIDSGID=yes\n\
                        RestrictRealtime=yes\nSystemCallArchitectures=native\n\
                        RestrictAddressFamilies=AF_UNIX AF_NETLINK AF_PACKET AF_INET AF_INET6\n";

/// A group has at most so many programs that claim its addresses: each takes process 1 some 10 ms, while clients wait.
const CLAIMERS: usize = 8;

/// systemd.unit(5), in bytes.
const UNIT_NAME_MAX: usize = 255;

/// File name to content; a name with a slash is in a folder, a content of `link:TARGET` is a symbolic link.
pub type Files = BTreeMap<String, String>;

/// The names of a group's units.
pub struct Names<'a>(pub &'a Group);

impl Names<'_> {
    pub fn unit(&self, stem: &str, kind: &str) -> String {
        self.0.unit_name(stem, kind)
    }
    pub fn name(&self) -> &str {
        &self.0.name
    }
    pub fn primary(&self) -> String {
        self.unit("cluster-primary", "target")
    }
    pub fn standby(&self) -> String {
        self.unit("cluster-standby", "target")
    }
    pub fn gate(&self) -> String {
        self.unit("cluster-lease", "service")
    }
    pub fn prove(&self) -> String {
        self.unit("cluster-prove", "service")
    }
    pub fn up(&self) -> String {
        self.unit("cluster-up", "service")
    }
    pub fn slice(&self) -> String {
        format!("cluster-{}.slice", self.name())
    }
    pub fn served(&self) -> String {
        self.unit("cluster-served", "socket")
    }
    pub fn address(&self, n: usize) -> String {
        self.unit(&format!("cluster-address-{}", n + 1), "service")
    }
    pub fn give(&self) -> String {
        self.unit("cluster-yield", "target")
    }
    pub fn path(&self, what: &str) -> String {
        self.unit(&format!("cluster-{what}"), "path")
    }
    pub fn enter(&self) -> String {
        self.unit("hotspare-enter", "service")
    }
    /// What is started when `unit` has failed for good. It is named by both, so that it can say which one it was; a name too long for systemd
    /// would be no name at all.
    pub fn give_up(&self, unit: &str) -> String {
        let named = format!("hotspare-giveup@{}:{unit}.service", self.name());
        if named.len() <= UNIT_NAME_MAX { named } else { format!("hotspare-giveup@{}.service", self.name()) }
    }
}

/// The file that a group's units are made from.
#[derive(Clone, Copy)]
pub struct Origin<'a> {
    pub file: &'a Path,
    /// It is a copy that is there for a file that cannot be used.
    pub kept: bool,
}

/// All units of `group`.
pub fn of_group(group: &Group, origin: Origin) -> Files {
    let (names, mut files) = (Names(group), Files::new());
    let mut addresses: Vec<String> = (0..group.addresses.len().min(CLAIMERS)).map(|n| names.address(n)).collect();
    if !addresses.is_empty() {
        addresses.insert(0, names.served());
        files.insert(names.served(), served(&names));
    }
    files.insert(names.primary(), primary(&names, &addresses));
    files.insert(names.standby(), standby(&names));
    files.insert(names.gate(), gate(&names, origin));
    files.insert(names.prove(), prove(&names));
    files.insert(names.up(), up(&names, &addresses));
    files.insert(names.slice(), slice(&names));
    files.insert(names.enter(), enter(&names));
    files.insert(names.give(), give(&names));
    for (what, condition, target) in [("take", "PathExists", names.primary()), ("yield", "PathChanged", names.give())] {
        files.insert(names.path(what), path(&names, (what, condition), &target));
    }
    let storage = group.storage_units();
    for (n, unit) in group.units.iter().enumerate() {
        let before = n.checked_sub(1).map_or(storage.as_slice(), |n| &group.units[n..=n]);
        files.insert(format!("{unit}.d/50-hotspare.conf"), primary_unit(&names, unit, before));
    }
    let vital = along::vital(group);
    for unit in along::brought(group) {
        let text =
            if vital.contains(&unit) { primary_unit(&names, &unit, &storage) } else { brought_unit(&names, &unit) };
        files.insert(format!("{unit}.d/50-hotspare.conf"), text);
    }
    for volume in &group.volumes {
        files.insert(volume.unit(), volume_unit(&names, volume));
        if let Some(mount) = &volume.mount {
            let device = format!("/dev/hotspare/{}", volume.name);
            let text = mount_unit(&names, (&device, &volume.unit(), &open_volume(volume)), mount);
            files.insert(mount.unit(), text);
        }
    }
    for (n, disk) in group.shared.iter().enumerate() {
        files.insert(group.disk_unit(n), disk_unit(&names, n, disk));
        files.insert(group.disk_free_unit(n), disk_free_unit(&names, disk));
        if let Some(mount) = &disk.mount {
            let device = disk.device.to_string_lossy();
            files.insert(
                mount.unit(),
                mount_unit(&names, (&device, &group.disk_unit(n), &claimed_disk(group, n)), mount),
            );
        }
    }
    for unit in &group.standby_units {
        files.insert(format!("{unit}.d/50-hotspare.conf"), standby_unit(&names, &addresses));
    }
    for n in 0..group.addresses.len() {
        let claimer = n % CLAIMERS;
        let text = if n == claimer { address_unit(&names, n) } else { format!("link:{}", names.address(claimer)) };
        files.insert(names.address(n), text);
    }
    for (n, probe) in group.probes.iter().enumerate() {
        files.insert(group.probe_unit(n), probe_unit(&names, &group.probe_unit(n), probe, &addresses));
    }
    for (n, uplink) in group.uplinks.iter().enumerate() {
        files.insert(group.uplink_unit(n), uplink_unit(&names, uplink));
    }
    // Pulled in by the lease client, so that installing and starting it is all there is to do. A path unit fails where root's
    // inotify instances are used up (128 by default): it is tried again until it stands.
    let uplinks = (0..group.uplinks.len()).map(|n| group.uplink_unit(n));
    let paths = [names.path("take"), names.path("yield")].into_iter().chain(uplinks).collect::<Vec<_>>().join(" ");
    let header = header("What the lease client needs to move this group");
    let free: String = (0..group.shared.len()).map(|n| format!(" {}", group.disk_free_unit(n))).collect();
    let copies: String =
        group.volumes.iter().map(|volume| format!(" hotspare-replicate@{}.service", volume.name)).collect();
    files.insert(
        format!("hotspare-leased.service.d/50-{}.conf", group.name),
        format!("{header}[Unit]\nUpholds={paths}\nWants={}{free}{copies}\n", names.enter()),
    );
    files.insert(format!("multi-user.target.wants/{}", names.enter()), format!("link:../{}", names.enter()));
    // Not in drop-ins: those units have another source.
    let source = format!("[Unit]\nSourcePath={}\n", value(&origin.file.to_string_lossy()));
    for (_, text) in files.iter_mut().filter(|(name, _)| !name.contains('/')) {
        *text = text.replacen("[Unit]\n", &source, 1);
    }
    files
}

/// What keeps the services of `group` down on a machine that does not know which node it is: nobody opens this gate.
pub fn closed(group: &Group) -> Files {
    let header = header("This machine does not know which node it is: until it does, this unit does not start here");
    let text = format!("{header}[Unit]\n{}", users_unit_behind_the_gate(&Names(group)));
    let units = group.units.iter().cloned().chain(along::brought(group));
    units.map(|unit| (format!("{unit}.d/50-hotspare.conf"), text.clone())).collect()
}

pub fn header(what: &str) -> String {
    format!("# {what}.\n# Made by hotspare-generator from the cluster configuration; changes here are lost.\n\n")
}

/// The storage, units, addresses and probes, in the order in which they start.
fn everything(group: &Group, addresses: &[String]) -> String {
    let probes = (0..group.probes.len()).map(|n| group.probe_unit(n));
    let units = group.units.iter().chain(addresses).cloned();
    group.storage_units().into_iter().chain(units).chain(probes).collect::<Vec<_>>().join(" ")
}

fn primary(names: &Names, addresses: &[String]) -> String {
    let gate = names.gate();
    let all = [everything(names.0, addresses), names.up()].join(" ");
    format!(
        "{}[Unit]\nDescription=Primary role of the group {}\nDocumentation=man:hotspare(7)\n\
         BindsTo={gate}\nWants={all}\nAfter={gate} {all}\n\
         Conflicts={} rescue.target emergency.target\nOnFailure={}\n{}IgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Starting this asks the cluster for the primary role"),
        names.name(),
        names.standby(),
        names.standby(),
        isolate(names),
    )
}

/// `systemctl isolate` is for the one group that has the plain names, and leaves only what its target requires. The others end with the same
/// target, but don't require it: process 1 would look at all units of the machine for each role that it starts.
fn isolate(names: &Names) -> &'static str {
    match names.name() {
        "default" => "Requires=multi-user.target\nAllowIsolate=yes\n",
        _ => "PartOf=multi-user.target\n",
    }
}

fn standby(names: &Names) -> String {
    let free = (0..names.0.shared.len()).map(|n| names.0.disk_free_unit(n));
    let wants = match names.0.standby_units.iter().cloned().chain(free).collect::<Vec<_>>().join(" ") {
        units if units.is_empty() => String::new(),
        units => format!("Wants={units}\n"),
    };
    format!(
        "{}[Unit]\nDescription=Standby role of the group {}\nDocumentation=man:hotspare(7)\n\
         Conflicts={} {}\n{wants}{}IgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Starting this gives the primary role back"),
        names.name(),
        names.primary(),
        names.gate(),
        isolate(names),
    )
}

fn gate(names: &Names, origin: Origin) -> String {
    let addresses: String = names
        .0
        .addresses
        .iter()
        .map(|a| format!(" --address {}", word(&format!("{}@{}", a.net, a.interface))))
        .collect();
    let program = format!("{BINDIR}/hotspare-gate {}", names.name());
    // It keeps a copy of what its units were made from.
    let kept = if origin.kept { format!(" --config {}", word(&origin.file.to_string_lossy())) } else { String::new() };
    format!(
        "{}[Unit]\nDescription=Lease gate of the group {}\nDocumentation=man:hotspare-gate(8)\n\
         After=hotspare-leased.service {slice} {prove}\nWants={slice}\nPartOf={}\nOnFailure={prove} {}\n\
         RefuseManualStop=yes\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\
         \n\
         [Service]\nX-RestartIfChanged=false\nX-StopIfChanged=false\nType=notify\nNotifyAccess=exec\nRestart=no\nSlice=hotspare.slice\n\
         ExecStart={program}{kept}{addresses}\nExecStopPost={program}{addresses} --act prove\n\
         TimeoutStartSec=180\nTimeoutStopSec=30\nWatchdogSec={watchdog}\nWatchdogSignal=SIGKILL\nKillSignal=SIGINT\nLimitCORE=0\n\
         LimitMEMLOCK=infinity\nOOMScoreAdjust=-1000\nRuntimeDirectory=hotspare-gate\nRuntimeDirectoryPreserve=yes\n\
         RuntimeDirectoryMode=0755\nUMask=0022\nCapabilityBoundingSet=CAP_NET_ADMIN CAP_SYS_BOOT CAP_KILL CAP_IPC_LOCK CAP_DAC_OVERRIDE CAP_DAC_READ_SEARCH\n\
         NoNewPrivileges=yes\n{CONFINED}",
        header("The guard behind a held lease: the primary role cannot start without it and does not outlive it"),
        names.name(),
        names.primary(),
        names.standby(),
        slice = names.slice(),
        prove = names.prove(),
        watchdog = hotspare_config::GATE_WATCHDOG.as_secs(),
    )
}

/// The same proof as the gate's ExecStopPost, from a cgroup of its own: after a `cgroup.kill` (which is what
/// `systemctl kill -s KILL` does) some kernels kill whatever systemd puts into that cgroup next, ExecStopPost included.
fn prove(names: &Names) -> String {
    let addresses: String = names
        .0
        .addresses
        .iter()
        .map(|a| format!(" --address {}", word(&format!("{}@{}", a.net, a.interface))))
        .collect();
    format!(
        "{}[Unit]\nDescription=Prove that nothing of the group {} runs here\nDocumentation=man:hotspare-gate(8)\n\
         StartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n[Service]\nType=oneshot\nNotifyAccess=main\nRestart=on-failure\nRestartMode=direct\nRestartSec=20ms\n\
         RestartSteps=6\nRestartMaxDelaySec=2\nSlice=hotspare.slice\nExecStart={BINDIR}/hotspare-gate {}{addresses} --act prove\nOOMScoreAdjust=-1000\n\
         RuntimeDirectory=hotspare-gate\nRuntimeDirectoryPreserve=yes\nRuntimeDirectoryMode=0755\n",
        header("Kills what is left of the role, and writes down that nothing is"),
        names.name(),
        names.name(),
    )
}

fn up(names: &Names, addresses: &[String]) -> String {
    let gate = names.gate();
    format!(
        "{}[Unit]\nDescription=Everything of the primary role of {} is up\n{assert}After={gate} {}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\n\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
         Slice=hotspare.slice\nExecStart=-{BINDIR}/hotspare-gate {} --act up\n",
        header("Says so, once all units and addresses are up"),
        names.name(),
        everything(names.0, addresses),
        names.primary(),
        names.name(),
        assert = behind_the_gate(names),
    )
}

/// A unit of the role starts only while the gate is open. `Requisite=` would say the same, and its verify job would cancel
/// the stop of the gate if somebody starts the unit in the middle of a stop (vm-tests/scenarios/units/undone-stop.py).
pub fn behind_the_gate(names: &Names) -> String {
    format!("AssertPathExists=/run/hotspare-gate/{}.open\n", names.name())
}

/// For a unit that is somebody else's: a start elsewhere is skipped, which is no failure, or an upgrade of its package would end there. A
/// drop-in of the user's that begins his conditions anew does not open the gate.
fn users_unit_behind_the_gate(names: &Names) -> String {
    format!("ConditionPathExists=/run/hotspare-gate/{}.open\n{}", names.name(), behind_the_gate(names))
}

fn slice(names: &Names) -> String {
    format!(
        "{}[Unit]\nDescription=What runs on the primary of the group {}\nDocumentation=man:hotspare(7)\n",
        header("Everything in here is killed when the lease is over"),
        names.name()
    )
}

/// Passes by: stops the gate and enters standby, each time it is started. A start of cluster-standby.target would do
/// nothing where that is active already, and so it is while a role stops; somebody who starts a unit of the role in that
/// moment makes systemd drop the stop of the gate, and then it must be asked for again.
fn give(names: &Names) -> String {
    format!(
        "{}[Unit]\nDescription=Give the primary role of the group {} back\nDocumentation=man:hotspare(7)\n\
         Conflicts={} {}\nWants={}\nStopWhenUnneeded=yes\nIgnoreOnIsolate=yes\nX-OnlyManualStart=yes\n",
        header("Stops the primary role, also if it half runs beside the standby target"),
        names.name(),
        names.primary(),
        names.gate(),
        names.standby(),
    )
}

fn path(names: &Names, (what, condition): (&str, &str), target: &str) -> String {
    format!(
        "{}[Unit]\nDescription=Starts {target} when the lease client asks\nDocumentation=man:hotspare-leased(8)\n\
         StartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n[Path]\n{condition}=/run/hotspare/orders/{}.{what}/given\nUnit={target}\nTriggerLimitIntervalSec=0\n",
        header("The lease client is unprivileged: it raises a file, and process 1 starts the role"),
        names.name()
    )
}

/// A role that is here has an open gate, and one that is on its way has a job that a start of the standby would cancel, which
/// `--job-mode=fail` refuses. No shell, no `grep`: on NixOS neither is where a unit made by a generator looks for it.
fn enter(names: &Names) -> String {
    format!(
        "{}[Unit]\nDescription=Enter the standby role of the group {name}\nAfter=hotspare-leased.service\n\
         ConditionPathExists=!/run/hotspare-gate/{name}.open\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice=hotspare.slice\n\
         ExecStart=-systemctl --no-block --job-mode=fail start {}\n",
        header("At boot the node stands by; a role that is active or on its way is left alone"),
        names.standby(),
        name = names.name(),
    )
}

/// The drop-in of a user's unit: it runs only behind an open gate, and dies with it. The primary target *wants* it, because a
/// restart of a unit restarts what requires it, and with that the whole role. A failed start is told by OnFailure=; a stop by
/// hand is an operator's own business (PropagatesStopTo= would act on every crash as well: tried).
fn primary_unit(names: &Names, unit: &str, after: &[String]) -> String {
    let gate = names.gate();
    // Not `Requires=`: a unit that is enabled elsewhere would fail at every boot of a standby, instead of not being started.
    let needs = behind_the_storage(names.0);
    let after: String = after.iter().map(|unit| format!(" {unit}")).collect();
    let mut text = format!(
        "{}[Unit]\n{assert}{needs}After={gate}{after}\nStopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n",
        header("This unit belongs to the primary role: it cannot be started elsewhere"),
        names.primary(),
        names.give_up(unit),
        assert = users_unit_behind_the_gate(names),
    );
    if unit.ends_with(".service") {
        // Direct: a failure that Restart= mends is none, and OnFailure= is not started for it.
        text.push_str(&format!("\n[Service]\nSlice={}\nRestartMode=direct\n", names.slice()));
    }
    text
}

/// The drop-in of what a user's unit brings along. If it fails that is the affair of the unit that wants it.
fn brought_unit(names: &Names, unit: &str) -> String {
    let gate = names.gate();
    let storage: String = names.0.storage_units().iter().map(|unit| format!(" {unit}")).collect();
    let mut text = format!(
        "{}[Unit]\n{}{}After={gate}{storage}\nStopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\n",
        header(
            "A unit of the primary role brings this one along: it ends with the role, and cannot be started elsewhere"
        ),
        users_unit_behind_the_gate(names),
        behind_the_storage(names.0),
        names.primary(),
    );
    if unit.ends_with(".service") {
        text.push_str(&format!("\n[Service]\nSlice={}\n", names.slice()));
    }
    text
}

fn standby_unit(names: &Names, addresses: &[String]) -> String {
    let others: Vec<&str> = names.0.units.iter().chain(addresses).map(String::as_str).collect();
    format!(
        "{}[Unit]\nPartOf={}\nAfter={} {} {}\nIgnoreOnIsolate=yes\n",
        header("This unit belongs to the standby role: it starts when everything of the primary has stopped"),
        names.standby(),
        names.gate(),
        names.prove(),
        others.join(" "),
    )
}

/// What process 1 makes without a process of its own, which would take 25 ms: a socket. That it is there says that the services are up.
fn served(names: &Names) -> String {
    let (gate, group) = (names.gate(), names.0);
    let all = group.storage_units().into_iter().chain(group.units.iter().cloned()).collect::<Vec<_>>().join(" ");
    format!(
        "{}[Unit]\nDescription=The services of the group {name} are up\nDocumentation=man:vip-claim(8)\n{assert}After={gate} {all}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\nDefaultDependencies=no\nConflicts=shutdown.target\n\
         Before=shutdown.target\n\n[Socket]\nListenStream={}\nAccept=yes\nSocketMode=0000\nRemoveOnStop=yes\n",
        header("Its file tells vip-claim that it is time; nobody connects to it"),
        names.primary(),
        sign(names),
        name = names.name(),
        assert = behind_the_gate(names),
    )
}

fn sign(names: &Names) -> String {
    format!("/run/hotspare-served/{}", names.name())
}

/// Started beside the services, ready when they are; `Nice=1` has process 1 start those first, which take longer. Whoever starts it anew has the
/// sign made, too, if there is none: an upgrade came in between.
fn address_unit(names: &Names, first: usize) -> String {
    let gate = names.gate();
    let mut mine = names.0.addresses.iter().enumerate().skip(first).step_by(CLAIMERS);
    let place = mine.next().map(|(_, address)| format!("{} --interface {}", address.net, word(&address.interface)));
    let place = place.expect("one for each unit");
    let others = mine.map(|(n, address)| word(&format!("{}={}@{}", names.address(n), address.net, address.interface)));
    let others: Vec<String> = others.map(|other| format!(" --also {other}")).collect();
    let more = if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    format!(
        "{}[Unit]\nDescription=Address {place}{more} of the group {}\nDocumentation=man:vip-claim(8)\n{assert}Wants={}\nAfter={gate}\n\
         StopPropagatedFrom={gate}\nPartOf={}\nIgnoreOnIsolate=yes\nStartLimitIntervalSec=0\n\n\
         [Service]\nNice=1\nType=notify\nSlice={}\nExecStart={BINDIR}/vip-claim {place} --group {} --when {}{}\nTimeoutStartSec=infinity\nRestart=always\nRestartMode=direct\nRestartSec=20ms\n\
         FileDescriptorStoreMax={}\n\
         RestartSteps=6\nRestartMaxDelaySec=2\nWatchdogSec=10\nTimeoutStopSec=5\nOOMScoreAdjust=-1000\n\
         CapabilityBoundingSet=CAP_NET_ADMIN CAP_NET_RAW\nNoNewPrivileges=yes\n{CONFINED}",
        header("The address: last up and first down"),
        names.name(),
        names.served(),
        names.primary(),
        names.slice(),
        names.name(),
        sign(names),
        others.concat(),
        others.len() + 2,
        assert = behind_the_gate(names),
    )
}
