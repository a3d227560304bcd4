//! Units for a `replica`, a service that runs in both roles, and for its adapter.

use crate::builder::{BINDIR, Files, UnitFile, drop_in, new_unit};
use crate::names::UnitNames;
use crate::text::word;
use hotspare_config::{Group, Replica};
use hotspare_os::known_services::QUIESCING_ADAPTERS;

/// The adapter's runtime directory, which holds credentials and is shared by its units.
const RUNTIME: &str = "hotspare-database";

pub fn render(group: &UnitNames) -> Files {
    let mut files = Files::new();
    let (Some(replica), Some(demote)) = (&group.replica, group.demote_unit()) else {
        return files;
    };
    files.insert(
        format!("{}.d/50-hotspare.conf", replica.unit),
        replica_drop_in(group, replica),
    );
    files.insert(demote.clone(), demote_unit(group, replica));

    let mut wants = drop_in("The replica unit runs in both roles").wants(&replica.unit);
    if let Some(promote) = group.promote_unit() {
        let follow = group.unit_name("cluster-follow", "service");
        wants = wants.set("Upholds", &follow);
        files.insert(promote.clone(), promote_unit(group, &promote, demote));
        files.insert(follow, follow_unit(group));
    }
    files.insert(
        format!("hotspare-leased.service.d/55-{group}-replica.conf"),
        wants,
    );
    files
}

/// Renders the socket and the service that encrypt the replication of all databases without TLS.
pub fn tunnel(port: u16) -> Files {
    let name = |kind| format!("hotspare-tunnel@{port}.{kind}");
    let unit = || {
        new_unit(
            "Encrypts the replication of databases that have no TLS",
            "Tunnel to the databases of the other nodes".into(),
        )
        .manual("hotspare-database(8)")
        .no_start_limit()
        .ignore_isolate()
    };
    let socket = unit()
        .section("Socket")
        .set("ListenStream", port)
        .with(&["BindIPv6Only=both", "TriggerLimitIntervalSec=0"]);
    let service = unit()
        .after("network.target")
        .set("Before", "hotspare-leased.service")
        .section("Service")
        .in_own_slice()
        .run("hotspare-database tunnel")
        .with(&["StandardInput=socket", "StandardOutput=journal"])
        .no_oom_kill()
        .no_core()
        .confine("CAP_DAC_READ_SEARCH")
        .sandbox();
    let upholds = drop_in("The tunnel runs in both roles").set("Upholds", name("socket"));
    Files::from([
        (name("socket"), socket),
        (name("service"), service),
        ("hotspare-leased.service.d/55-tunnel.conf".into(), upholds),
    ])
}

/// The adapter's step is told the unit, so that it works even if the configuration has changed or cannot be read.
fn replica_drop_in(group: &UnitNames, replica: &Replica) -> UnitFile {
    let unit = word(&replica.unit);
    let adapter = replica.adapter.as_deref();
    let prepare = adapter
        .map(|adapter| format!("+{BINDIR}/hotspare-database prepare {group} {adapter} {unit}"));
    let quiesce = adapter
        .filter(|adapter| QUIESCING_ADAPTERS.contains(adapter))
        .map(|_| format!("-+{BINDIR}/hotspare-database quiesce {group} {unit}"));

    drop_in(
        "This unit runs in both roles and starts read-only; the gate kills it when the lease ends",
    )
    .ignore_isolate()
    .section("Service")
    .set("Slice", Group::replica_slice(&group.name))
    .each("ExecStartPre", prepare)
    .each("ExecStop", quiesce)
}

/// Renders the service that stops last. It has no start command, so it costs a failover no time.
fn demote_unit(group: &UnitNames, replica: &Replica) -> UnitFile {
    new_unit(
        "Stops the replica unit cleanly; it starts again after the stop proof",
        format!("Stop the replica of group {group} before a switchover"),
    )
    .manual("hotspare-gate(8)")
    .assert_open(group)
    .behind_gate(group, &[])
    .no_start_limit()
    .ignore_isolate()
    .lasting_oneshot()
    .in_own_slice()
    .set("ExecStop", format!("-{BINDIR}/hotspare-gate {group}"))
    .option("--replica", [&replica.unit])
    .and("--act demote")
    .stop_timeout(15)
}

/// The adapter limits the time without progress itself, because applying a backlog can take long.
fn promote_unit(group: &UnitNames, unit: &str, demote: String) -> UnitFile {
    new_unit(
        "Makes the replica writable and records the in-sync set",
        format!("Promote the replica of group {group}"),
    )
    .manual("hotspare-database(8)")
    .assert_open(group)
    .behind_gate(group, &[demote])
    .essential(group, unit)
    .ignore_isolate()
    .service("notify")
    .in_slice(group)
    .run("hotspare-database promote")
    .and(group)
    .restart("on-abnormal", "100ms")
    .set("WatchdogSec", 60)
    .timeouts("infinity", 5)
    .no_oom_kill()
    .shared_runtime(RUNTIME)
    .no_core()
}

fn follow_unit(group: &UnitNames) -> UnitFile {
    new_unit(
        "Replicates from the primary, repairs the replica and reports whether it can be promoted",
        format!("Keep the replica of group {group} up to date"),
    )
    .manual("hotspare-database(8)")
    .after("hotspare-leased.service network.target")
    .no_start_limit()
    .ignore_isolate()
    .section("Service")
    .run("hotspare-database follow")
    .and(group)
    .with(&["Restart=on-failure", "RestartSec=1"])
    .stop_timeout(5)
    .shared_runtime(RUNTIME)
    .no_core()
}
