//! Checks that the listed units are suitable for a group (see docs/configuration.md).

use super::{Report, containers};
use crate::properties::{LoadedUnits, MANAGED, command_texts, directories, start_commands};
use hotspare_bus::Unit;
use hotspare_config::Group;
use hotspare_os::files;
use hotspare_os::process::output;
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

/// A longer stop timeout causes a warning.
const STOP_MAX: Duration = Duration::from_secs(90);

pub fn check_listed(shown: &LoadedUnits, group: &Group, report: &mut Report) {
    for unit in group.units.iter().chain(&group.standby_units) {
        report.check_unit(unit, |report| {
            check_unit(unit, &shown.get(unit), group, report)
        });
    }
    if let Some(unit) = group.replica.as_ref().map(|it| &it.unit) {
        report.check_unit(unit, |report| {
            check_replica(unit, &shown.get(unit), group, report)
        });
    }
}

/// Checks that the replica unit exists, has processes, and does not override the slice that the gate kills.
fn check_replica(unit: &str, properties: &Unit, group: &Group, report: &mut Report) {
    let slice = Group::replica_slice(&group.name);
    let generated = properties
        .list(&["DropInPaths"])
        .concat()
        .contains("/50-hotspare.conf");
    match (properties.get("LoadState"), properties.get("Type")) {
        ("loaded", "oneshot") => report.bad(
            "unit",
            format!("{unit} is a oneshot: name the unit that runs the server"),
        ),
        ("loaded", _) if generated && properties.get("Slice") != slice => {
            report.bad(
                "unit",
                format!("{unit} must run in {slice}: remove Slice= from its drop-ins"),
            );
        }
        ("loaded", _) => report.passed("unit", format!("{unit} is suitable as a replica")),
        (state, _) => report.bad(
            "unit",
            format!("{unit} cannot be loaded ({state}): systemctl status {unit}"),
        ),
    }
}

pub fn check_group(shown: &LoadedUnits, group: &Group, report: &mut Report) {
    let lease_client_active = hotspare_bus::unit::is_active("hotspare-leased.service");
    for path in group.path_units() {
        if let Some(why) = explain_inactive(&path, &shown.get(&path), lease_client_active) {
            report.bad(
                "unit",
                format!("{path} is not active, so this node cannot change its role: {why}"),
            );
        }
    }

    for address in &group.addresses {
        check_listeners(group, address.net.ip(), report);
    }
}

/// Explains why a path unit is not active, or returns `None` if it is.
fn explain_inactive(path: &str, shown: &Unit, lease_client_active: bool) -> Option<String> {
    match (shown.get("LoadState"), shown.get("Result")) {
        _ if shown.state() == "active" => None,
        ("not-found", _) => Some("it has not been generated yet (systemctl daemon-reload)".into()),
        ("loaded", _) if !lease_client_active => {
            Some("it is started by hotspare-leased.service, which is not running".into())
        }
        (_, "resources") => Some(format!(
            "root may have exhausted its {} inotify instances. Each group needs two; raise fs.inotify.max_user_instances in /etc/sysctl.d (systemctl status {path})",
            files::read_or_empty("/proc/sys/fs/inotify/max_user_instances").trim()
        )),
        _ => Some(format!("see `systemctl status {path}`")),
    }
}

/// Checks the properties of one unit.
fn check_unit(unit: &str, properties: &Unit, group: &Group, report: &mut Report) {
    if !properties.is_loaded() {
        let cause = match properties.get("LoadState") {
            "masked" => format!("is masked: systemctl unmask {unit}"),
            "not-found" => "is not installed here, so the group cannot start".into(),
            other => format!("cannot be loaded ({other}): systemctl status {unit}"),
        };
        return report.bad("unit", format!("{unit} {cause}"));
    }

    let before = report.0.len();
    if properties.get("Type") == "oneshot" && !properties.flag("RemainAfterExit") {
        report.bad(
            "unit",
            format!(
                "{unit} is a oneshot service that does not stay active: set RemainAfterExit=yes"
            ),
        );
    }
    if does_nothing(properties) {
        report.bad(
            "unit",
            format!(
                "{unit} does nothing itself: list the unit that does the work (systemctl list-dependencies {unit})"
            ),
        );
    }

    let commands = start_commands(properties).join(" ");
    let words: Vec<&str> = commands.split([' ', ';']).collect();
    for (n, address) in group.addresses.iter().enumerate() {
        let ip = address.net.ip().to_string();
        if !group.addresses_first && words.windows(2).any(|two| two == ["src", &ip]) {
            report.bad(
                "unit",
                format!(
                    "{unit} adds a route with source {ip}, which is assigned only after the services start: use `route` in the `address` instead, \
                     or remove the unit from the group, set BindsTo={address}, After={address} and WantedBy={address} in it, and enable it",
                    address = group.unit_name(&format!("cluster-address-{}", n + 1), "service")
                ),
            );
        }
    }

    if !group.standby_units.iter().any(|listed| listed == unit) {
        check_placement(unit, properties, group, report);
    }
    if properties.get("Type") == "dbus" {
        report.warn(
            "unit",
            format!("{unit} can be activated by D-Bus; such a start is skipped on a standby"),
        );
    }

    let mut wanted = properties.list(&["WantedBy"]);
    wanted.retain(|by| !by.starts_with("cluster-"));
    if !wanted.is_empty() {
        report.passed(
            "unit",
            format!(
                "{unit} is enabled in {}: its start at boot is skipped, which is harmless",
                wanted.join(", ")
            ),
        );
    }

    let timeout = properties.duration("TimeoutStopUSec");
    if timeout.is_none_or(|it| it > STOP_MAX) {
        report.warn(
            "unit",
            format!(
                "{unit} has a stop timeout of {}, which can delay a switchover: set TimeoutStopSec=",
                timeout.map_or("infinity".into(), format_span)
            ),
        );
    }

    if report.0.len() == before {
        report.passed("unit", format!("{unit} is suitable for a group"));
    }
}

/// Checks that a member's processes stay in the group's slice, and that it can use the group's mounts.
pub fn check_placement(unit: &str, properties: &Unit, group: &Group, report: &mut Report) {
    containers::check_unit(unit, properties, group, report);
    if !properties.flag("DynamicUser") {
        return;
    }

    // systemd turns these directories into symbolic links, which fails if one is or contains a mount point.
    for (key, base) in MANAGED.into_iter().filter(|(_, base)| *base != "/run") {
        for mount in hotspare_units::mounts::all(group) {
            let place = &mount.mount_point;
            if directories(properties, key, base)
                .iter()
                .any(|it| Path::new(place).starts_with(it))
            {
                let private = place.replacen(base, &format!("{base}/private"), 1);
                report.bad(
                    "unit",
                    format!(
                        "{unit} has DynamicUser=yes and cannot start with a mount on {place}: mount {private} instead"
                    ),
                );
            }
        }
    }
}

/// Formats whole seconds as systemd does: "1min 30s".
fn format_span(span: Duration) -> String {
    let mut rest = span.as_secs();
    let mut parts = Vec::new();
    for (unit, seconds) in [("d", 86400), ("h", 3600), ("min", 60), ("s", 1)] {
        if rest >= seconds {
            parts.push(format!("{}{unit}", rest / seconds));
        }
        rest %= seconds;
    }
    parts.join(" ")
}

/// Reports processes that listen on a group's address from outside its slice, such as containers or manually started
/// daemons. The gate would not stop them.
fn check_listeners(group: &Group, address: IpAddr, report: &mut Report) {
    let Some(sockets) = output("ss", &["-Hnltup", "src", &address.to_string()]) else {
        return;
    };

    let slice = format!("cluster-{}.slice", group.name);
    let mut seen = std::collections::BTreeSet::new();
    for pid in sockets
        .split("pid=")
        .skip(1)
        .filter_map(|rest| rest.split(',').next())
    {
        let [cgroup, name] =
            ["cgroup", "comm"].map(|it| files::read_or_empty(format!("/proc/{pid}/{it}")));
        if !cgroup.is_empty() && !cgroup.contains(&slice) && seen.insert(pid) {
            report.bad(
                "slice",
                format!(
                    "pid {pid} ({}) listens on {address} outside {slice} and will not \
                     stop with the group; run it as one of the group's units",
                    name.trim()
                ),
            );
        }
    }
}

/// Checks whether a service only stands for other units.
pub fn does_nothing(properties: &Unit) -> bool {
    command_texts(properties, &["ExecStart"])
        .iter()
        .flat_map(|text| text.split("-- "))
        .any(|it| it.starts_with("/bin/true") || it.starts_with("/usr/bin/true"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Grade;
    use crate::tests::parse_unit;

    fn findings(pairs: &[(&str, &str)]) -> Vec<(Grade, String)> {
        let text = include_str!("../../../kdl-examples/three-node.kdl");
        let config = hotspare_config::Config::parse("three-node.kdl", text).unwrap();
        let usual = "LoadState=loaded\nType=simple\nTimeoutStopUSec=1min 30s\nRemainAfterExit=no\n"
            .to_owned();
        let own = pairs.iter().map(|(key, value)| format!("{key}={value}\n"));
        let properties = parse_unit(&[usual].into_iter().chain(own).collect::<String>());
        let mut report = Report::default();
        check_unit("web.service", &properties, &config.groups[0], &mut report);
        report
            .0
            .into_iter()
            .map(|finding| (finding.grade, finding.text))
            .collect()
    }

    #[test]
    fn rejects_a_mount_on_the_state_directory_of_a_dynamic_user() {
        let properties = parse_unit("DynamicUser=yes\nStateDirectory=shop\n");
        let check = |place| {
            let text = include_str!("../../../tests/golden/05-volume/cluster.kdl")
                .replace("/srv/shop-data", place);
            let (config, mut report) = (
                hotspare_config::Config::parse("", &text).unwrap(),
                Report::default(),
            );
            check_placement("shop.service", &properties, &config.groups[0], &mut report);
            report.texts(Grade::Bad).concat()
        };
        assert!(check("/var/lib/shop").contains("mount /var/lib/private/shop instead"));
        assert_eq!(check("/var/lib/private/shop"), "");
    }

    #[test]
    fn a_long_stop_timeout_is_shown_as_systemd_shows_it() {
        for span in ["1min 31s", "15min", "1h 5s"] {
            let found = findings(&[("TimeoutStopUSec", span)]);
            assert!(found[0].1.contains(&format!("of {span},")), "{found:?}");
        }
    }

    #[test]
    fn explains_inactive_path_units() {
        let why = |load: &str, result: &str, lease_client_active| {
            let shown = format!("LoadState={load}\nActiveState=inactive\nResult={result}\n");
            explain_inactive(
                "cluster-take.path",
                &parse_unit(&shown),
                lease_client_active,
            )
            .unwrap()
        };
        assert!(why("not-found", "success", false).contains("daemon-reload"));
        assert!(why("loaded", "success", false).contains("started by hotspare-leased.service"));
        assert!(why("loaded", "resources", true).contains("inotify"));
        assert!(!why("masked", "success", true).contains("inotify"));
        let active = parse_unit("LoadState=loaded\nActiveState=active\n");
        assert_eq!(explain_inactive("cluster-take.path", &active, false), None);
    }

    #[test]
    fn grades_each_kind_of_unit() {
        type Case<'a> = (&'a [(&'a str, &'a str)], Grade, &'a str);
        let route = "{ path=/sbin/ip ; argv[]=/sbin/ip route replace default via 192.0.2.254 src 192.0.2.10 ; }";
        let docker = "{ path=/usr/bin/docker ; argv[]=/usr/bin/docker run -d shop ; }";
        let run = "{ path=systemd-run ; argv[]=systemd-run --unit=apart sleep 9 ; }";
        let cases: [Case<'_>; 22] = [
            (
                &[("ExecStartPost", "argv[]=docker exec app npm run migrate")],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[("ExecStartPre", "argv[]=systemctl start docker")],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[("ExecStart", "argv[]=docker run --cgroup-parent=${SLICE} x")],
                Grade::Good,
                "is suitable",
            ),
            (
                &[("ExecStartPost", route)],
                Grade::Bad,
                "WantedBy=cluster-address-1.service",
            ),
            (
                &[("ExecStart", docker), ("ExecStart", "argv[]=sleep 1")],
                Grade::Bad,
                "--cgroup-parent",
            ),
            (
                &[(
                    "ExecStartPre",
                    "argv[]=podman run --cgroupns=host --cgroups=no-conmon x",
                )],
                Grade::Bad,
                "--cgroups=split",
            ),
            (
                &[("ExecStart", "argv[]=podman run --cgroups split x")],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[("ExecStartPre", "argv[]=docker network create x")],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[
                    (
                        "ExecStartPre",
                        "argv[]=docker create --cgroup-parent=cluster-default.slice x",
                    ),
                    ("ExecStart", "argv[]=docker start x"),
                ],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[("ExecStart", "argv[]=virsh start x")],
                Grade::Good,
                "is suitable",
            ),
            (&[("ExecStart", run)], Grade::Bad, "--slice-inherit"),
            (
                &[("ExecStart", docker)],
                Grade::Bad,
                "--cgroup-parent=cluster-default.slice",
            ),
            (
                &[("ExecStart", route)],
                Grade::Bad,
                "WantedBy=cluster-address-1.service",
            ),
            (&[], Grade::Good, "suitable for a group"),
            (
                &[("WantedBy", "multi-user.target cluster-primary.target")],
                Grade::Good,
                "enabled in multi-user.target:",
            ),
            (
                &[("TriggeredBy", "web.socket")],
                Grade::Good,
                "suitable for a group",
            ),
            (&[("Type", "oneshot")], Grade::Bad, "RemainAfterExit=yes"),
            (
                &[("Type", "oneshot"), ("RemainAfterExit", "yes")],
                Grade::Good,
                "suitable for a group",
            ),
            (
                &[("ExecStart", "{ path=/bin/true ; argv[]=/bin/true }")],
                Grade::Bad,
                "list the unit that does the work",
            ),
            (&[("Type", "dbus")], Grade::Warn, "activated by D-Bus"),
            (
                &[("TimeoutStopUSec", "infinity")],
                Grade::Warn,
                "TimeoutStopSec=",
            ),
            (
                &[("LoadState", "not-found")],
                Grade::Bad,
                "not installed here",
            ),
        ];
        for (pairs, grade, text) in cases {
            let found = findings(pairs);
            assert!(
                found.iter().any(|(g, t)| *g == grade && t.contains(text)),
                "{pairs:?}: {found:?}"
            );
            assert_eq!(
                found.iter().map(|(grade, _)| *grade).max(),
                Some(grade),
                "{pairs:?}: {found:?}"
            );
        }
    }
}
