//! Checks the host: systemd, clocks, disk, network and watchdog.

use super::Report;
use hotspare_config::{Config, Link, Node};
use hotspare_daemon::watchdog::{self, Watchdog};
use hotspare_daemon::{identity, permissions, resolver};
use hotspare_os::process::{self, output};
use hotspare_os::{files, paths, systemctl};
use nix::unistd::{AccessFlags, access};
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

/// The oldest supported systemd, as shipped by Debian 12 and RHEL 9.
pub const SYSTEMD_MIN: u32 = 252;
/// The first systemd with `OpenFile=`, which disk heartbeats need.
const SYSTEMD_DISK: u32 = 253;
/// The largest datagram and its headers.
const MTU_MIN: u32 = 1280;
/// The minimum free space in /run, in bytes. It allows a wide margin for a few one-page files.
const RUN_MIN: u64 = 1 << 20;
/// The number of writes in the latency test.
const WRITES: usize = 20;
/// How long to sample scheduling stalls.
const WATCH: Duration = Duration::from_millis(800);
/// Clocks that do not stop, jump or depend on a device that may hang.
const GOOD_CLOCKS: [&str; 6] = [
    "tsc",
    "kvm-clock",
    "arch_sys_counter",
    "hyperv_clocksource_tsc_page",
    "xen",
    "timebase",
];

pub fn systemd(config: &Config, report: &mut Report) {
    match systemctl::version() {
        Some(version) if version < SYSTEMD_DISK && config.disk.is_some() => {
            report.bad(
                "systemd",
                format!("version {version}; disk heartbeats require {SYSTEMD_DISK} or later"),
            );
        }
        Some(version) if version >= SYSTEMD_MIN => {
            report.passed("systemd", format!("version {version}"))
        }
        Some(version) => report.bad(
            "systemd",
            format!("version {version}; hotspare requires {SYSTEMD_MIN} or later"),
        ),
        None => report.bad(
            "systemd",
            "`systemctl --version` failed; hotspare requires systemd",
        ),
    }
}

/// Warns if SELinux is enforcing. `enforce` is the kernel's file of that name.
pub fn selinux(enforce: &Path, report: &mut Report) {
    match std::fs::read_to_string(enforce) {
        Ok(mode) if mode.trim() == "0" => {}
        Ok(_) => report.warn(
            "selinux",
            "SELinux is enforcing, and hotspare is untested with it; run `hotspare drill switchover`, and look for denials with `ausearch -m avc`",
        ),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(error) => report.warn("selinux", format!("cannot read {}: {error}", enforce.display())),
    }
}

/// Reports a missing program, without which a check is skipped.
pub fn tools(report: &mut Report) {
    if process::find("ss").is_none() {
        report.warn(
            "tools",
            "ss is not in PATH, so some network checks are skipped: install iproute2",
        );
    }
}

pub fn key(config: &Config, me: &Node, report: &mut Report) {
    match identity::load_key(config, me) {
        Ok(_) => report.passed("key", format!("matches node \"{}\"", me.name)),
        Err(failure) => report.bad("key", failure),
    }
}

/// Checks the permissions of the configuration, keys, hooks and programs.
pub fn files(config: &Config, me: &Node, report: &mut Report) {
    report.0.extend(super::programs::broken_checks(config));
    let keepalived = hotspare_os::files::read_or_empty("/etc/keepalived/keepalived.conf");
    for address in config.groups.iter().flat_map(|group| &group.addresses) {
        let ip = address.net.ip().to_string();
        if keepalived
            .split([' ', '\t', '\n', '/'])
            .any(|word| word == ip)
            && hotspare_bus::unit::is_active("keepalived.service")
        {
            report.warn(
                "check",
                format!("keepalived also manages {ip}; run: systemctl disable --now keepalived"),
            );
        }
    }
    let mut texts = permissions::other_cluster_files();
    texts.push(hotspare_config::PATH.into());
    let mut trusted = super::programs::run_as_root(config, &me.name);
    trusted.push(paths::NOTIFY_HOOK.into());

    let mut found = BTreeSet::new(); // One directory can cause the same problem for several files.
    for file in &texts {
        found.extend(permissions::unreadable(file));
        found.extend(permissions::writable(file));
        trusted.extend(hotspare_daemon::active_config::last_good_paths(file));
    }
    for file in [paths::KEY, paths::SPARE_KEY, paths::SECRET].map(Path::new) {
        if file.exists() {
            found.extend(permissions::disclosed(file));
            trusted.push(file.into());
        }
    }
    for file in trusted.iter().filter(|file| file.exists()) {
        found.extend(permissions::writable(file));
    }

    for why in &found {
        report.bad("files", why);
    }
    if found.is_empty() {
        report.passed(
            "files",
            "the daemons can read the configuration, and only root can change it or the key",
        );
    }
}

/// Returns the local interface that has the address of `link`. This may wait for DNS.
pub fn interface_of(link: &Link) -> Option<String> {
    let addresses = resolver::lookup(link).ok()?;
    hotspare_os::network::addresses()
        .find(|it| addresses.contains(&it.ip))
        .map(|it| it.interface)
}

pub fn links(config: &Config, me: &Node, report: &mut Report) {
    for node in config.active_nodes().filter(|node| node.id != me.id) {
        for link in &node.links {
            if let Err(error) = resolver::lookup(link) {
                report.bad_about(
                    "link",
                    link,
                    format!("cannot resolve {link}, a link of {}: {error}", node.name),
                );
            }
        }
    }

    for link in &me.links {
        let Some(interface) = &interface_of(link) else {
            let text = format!("{link} is not assigned to any interface");
            if link.address().is_none() {
                // Debian maps a host's own name to a loopback address, and a name may point at a NAT router.
                report.passed("link", format!("{link} is resolved by the other nodes"));
            } else if config.groups_of(&me.name).next().is_none() {
                report.warn(
                    "link",
                    format!(
                        "{text}, which is correct only if the provider forwards it to this host"
                    ),
                );
            } else {
                report.bad_about(
                    "link",
                    link,
                    format!("{text}; assign it or correct the configuration"),
                );
            }
            continue;
        };

        match hotspare_address::mtu(interface) {
            Some(mtu) if mtu < MTU_MIN => {
                report.bad_about(
                    "link",
                    link,
                    format!("{interface} ({link}) has an MTU of {mtu}; datagrams need {MTU_MIN}"),
                );
            }
            Some(mtu) => report.passed("link", format!("{link} on {interface}, MTU {mtu}")),
            None => report.warn(
                "link",
                format!("{link} on {interface}; its MTU cannot be read"),
            ),
        }
    }

    if me.links.len() == 1 && config.nodes.len() > 1 {
        report.warn(
            "link",
            "only one link is configured, so a single cable fault causes a \
             failover; add a second network",
        );
    }

    for address in config
        .groups_of(&me.name)
        .flat_map(|group| &group.addresses)
    {
        let net = address.net;
        let interface = address.interface_on(&me.name);
        if hotspare_address::interface_index(interface).is_err() {
            report.bad_about(
                "address",
                net,
                format!(
                    "{net}: interface {interface} does not exist; if it has a different \
                     name on this node, set interface=\"...\" node=\"{}\"",
                    me.name
                ),
            );
        }

        if let Some(attach) = &address.attach
            && let Some(program) = attach.command.first()
            && !(Path::new(program).is_file()
                && access(program.as_str(), AccessFlags::X_OK).is_ok())
        {
            report.bad_about(
                "address",
                net,
                format!(
                    "{net}: the attach program {program} is missing or not executable; \
                     install it on every candidate"
                ),
            );
        }
    }
}

pub fn clocks(report: &mut Report) {
    let source: String =
        files::value("/sys/devices/system/clocksource/clocksource0/current_clocksource")
            .unwrap_or_default();
    if GOOD_CLOCKS.iter().any(|good| source.starts_with(good)) {
        report.passed("clock", format!("source {source}"));
    } else {
        report.warn(
            "clock",
            format!(
                "source \"{source}\" is not known to stay within the 5 % drift that leases tolerate"
            ),
        );
    }

    let before = hotspare_daemon::clock::now();
    std::thread::sleep(Duration::from_millis(200));
    let after = hotspare_daemon::clock::now();
    let boot = after.boot - before.boot;
    let raw = after.raw - before.raw;
    let millionths = (i128::from(boot) - i128::from(raw)) * 1_000_000 / i128::from(raw.max(1));
    if millionths.abs() > 5_000 {
        report.warn(
            "clock",
            format!(
                "slewing by {millionths} ppm against the raw clock; let NTP step the clock once"
            ),
        );
    } else {
        report.passed("clock", format!("{millionths} ppm off the raw clock"));
    }
}

/// Measures scheduling stalls and compares them with the shortest lease.
pub fn pauses(config: &Config, report: &mut Report) {
    let kind = output("systemd-detect-virt", &[]).unwrap_or_else(|| "none".into());
    let began = Instant::now();
    let mut longest = Duration::ZERO;
    while began.elapsed() < WATCH {
        let before = Instant::now();
        std::thread::sleep(Duration::from_millis(1));
        longest = longest.max(before.elapsed().saturating_sub(Duration::from_millis(1)));
    }

    let step = config.shortest_step();
    let longest_ms = longest.as_secs_f64() * 1e3;
    let step_ms = step.as_millis();
    let text = format!(
        "virtualisation: {}; the longest pause in {} ms was {longest_ms:.1} ms",
        kind.trim(),
        WATCH.as_millis()
    );
    if longest > step {
        report.bad(
            "pauses",
            format!(
                "{text}, more than 1/12 of the shortest lease ({step_ms} ms); raise \
                 outage-budget"
            ),
        );
    } else if longest > step / 4 {
        report.warn(
            "pauses",
            format!("{text}; the limit is {step_ms} ms, 1/12 of the shortest lease"),
        );
    } else {
        report.passed("pauses", text);
    }

    if kind.trim() != "none" {
        report.warn(
            "pauses",
            "pausing or migrating a virtual machine for longer than the lease \
             causes a failover; the node stops its services when it resumes",
        );
    }
}

/// Returns the sorted durations of synced writes to a temporary file.
fn time_synced_writes(path: &Path) -> std::io::Result<Vec<Duration>> {
    // The directory belongs to an unprivileged user, so root must not follow a link in it.
    let _ = std::fs::remove_file(path);
    let mut file = std::fs::File::create_new(path)?;
    let _ = std::fs::remove_file(path);

    let mut times = Vec::new();
    for _ in 0..WRITES {
        let began = Instant::now();
        file.write_all(&[0; 1024])?;
        file.sync_data()?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    Ok(times)
}

/// Measures the arbiter's fsync latency. A failover waits for two synced writes.
pub fn disk(config: &Config, me: &Node, report: &mut Report) {
    if !config.voters.contains(&me.name) {
        return;
    }

    let directory = paths::ARBITER_STATE;
    let step = config.shortest_step();
    match time_synced_writes(&Path::new(directory).join(".doctor")) {
        Ok(times) => {
            let ms = |span: Duration| span.as_secs_f64() * 1e3;
            let median = times[WRITES / 2];
            let worst = times[WRITES - 1];
            let text = format!(
                "a synced write takes {:.1} ms, at worst {:.1} ms, on the disk of the voter",
                ms(median),
                ms(worst)
            );
            if worst > step {
                report.warn(
                    "disk",
                    format!(
                        "{text}, more than 1/12 of the shortest lease ({} ms); this delays failovers",
                        step.as_millis()
                    ),
                );
            } else {
                report.passed("disk", text);
            }
        }
        Err(error) if error.kind() == std::io::ErrorKind::PermissionDenied => {
            report.warn("disk", "run as root to measure the arbiter's write latency");
        }
        Err(error) => report.bad(
            "disk",
            format!("the arbiter cannot write to {directory}: {error}"),
        ),
    }
}

/// Checks the free space in /run, where the daemons keep state across their restarts.
pub fn run_directory(report: &mut Report) {
    let Ok(found) = nix::sys::statvfs::statvfs("/run") else {
        return;
    };
    let left = found.blocks_available() * found.fragment_size();
    if left < RUN_MIN {
        let text = format!(
            "only {} KiB free; this node cannot become primary if /run fills up",
            left >> 10
        );
        report.bad("/run", text);
    } else {
        report.passed("/run", format!("{} MiB free", left >> 20));
    }
}

/// Checks that systemd feeds a watchdog, which is the only thing that resets a primary with a hung kernel.
pub fn watchdog(report: &mut Report) {
    match watchdog::summary(&Watchdog::all(Path::new(watchdog::SYSFS_DIRECTORY))) {
        (true, text) => report.passed("watchdog", text),
        (false, text) => report.warn("watchdog", text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Grade;

    #[test]
    fn only_enforcing_selinux_is_reported() {
        let directory = tempfile::tempdir().unwrap();
        let enforce = directory.path().join("enforce");
        let mut report = Report::default();
        selinux(&enforce, &mut report);
        std::fs::write(&enforce, "0").unwrap();
        selinux(&enforce, &mut report);
        assert_eq!(report.0, []);
        std::fs::write(&enforce, "1").unwrap();
        selinux(&enforce, &mut report);
        assert!(report.texts(Grade::Warn)[0].contains("untested"));
    }

    #[test]
    fn the_disk_test_does_not_write_through_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let other = directory.path().join("other");
        let link = directory.path().join(".doctor");
        std::fs::write(&other, "unchanged").unwrap();
        std::os::unix::fs::symlink(&other, &link).unwrap();
        assert_eq!(time_synced_writes(&link).unwrap().len(), WRITES);
        assert_eq!(std::fs::read_to_string(other).unwrap(), "unchanged");
    }
}
