//! Units for a `replica`, a service that runs in both roles, and for its adapter.

use crate::fragments::{BINDIR, Files, assert_gate_open, header};
use crate::names::UnitNames;
use crate::text::word;
use hotspare_config::{Group, Replica};

/// The adapter's runtime directory, which holds credentials and is shared by its units.
const RUNTIME: &str =
    "RuntimeDirectory=hotspare-database\nRuntimeDirectoryPreserve=yes\nLimitCORE=0\n";

/// Returns the argument that puts the replica unit under the gate's control.
pub fn gate_argument(group: &Group) -> String {
    group
        .replica
        .as_ref()
        .map(|replica| format!(" --replica {}", word(&replica.unit)))
        .unwrap_or_default()
}

pub fn render(names: &UnitNames) -> Files {
    let (group, mut files) = (names.0, Files::new());
    let (Some(replica), Some(demote)) = (&group.replica, group.demote_unit()) else {
        return files;
    };
    files.insert(
        format!("{}.d/50-hotspare.conf", replica.unit),
        drop_in(names, replica),
    );
    files.insert(demote.clone(), demote_unit(names));
    let header = header("The replica unit runs in both roles");
    let mut wants = format!("{header}[Unit]\nWants={}\n", replica.unit);
    if let Some(promote) = group.promote_unit() {
        let follow = names.unit("cluster-follow", "service");
        files.insert(promote.clone(), promote_unit(names, &promote, &demote));
        files.insert(follow.clone(), follow_unit(names));
        wants.push_str(&format!("Upholds={follow}\n"));
    }
    files.insert(
        format!("hotspare-leased.service.d/55-{}-replica.conf", group.name),
        wants,
    );
    files
}

/// The adapter's step is told the unit, so that it works even if the configuration has changed or cannot be read.
fn drop_in(names: &UnitNames, replica: &Replica) -> String {
    let prepare = replica.adapter.as_ref().map(|adapter| {
        format!(
            "ExecStartPre=+{BINDIR}/hotspare-database prepare {} {adapter} {}\n",
            names.name(),
            word(&replica.unit)
        )
    });
    // On SIGTERM, MariaDB can acknowledge the commits that are waiting for its standby.
    let quiesce = (replica.adapter.as_deref() == Some("mariadb")).then(|| {
        format!(
            "ExecStop=-+{BINDIR}/hotspare-database quiesce {} {}\n",
            names.name(),
            word(&replica.unit)
        )
    });
    format!(
        "{}[Unit]\nIgnoreOnIsolate=yes\n\n[Service]\nSlice={}\n{}{}",
        header(
            "This unit runs in both roles and starts read-only; the gate kills it when the lease ends"
        ),
        Group::replica_slice(names.name()),
        prepare.unwrap_or_default(),
        quiesce.unwrap_or_default(),
    )
}

/// Renders the service that stops last. It has no start command, so it costs a failover no time.
fn demote_unit(names: &UnitNames) -> String {
    let gate = names.gate();
    format!(
        "{}[Unit]\nDescription=Stop the replica of group {name} before a switchover\nDocumentation=man:hotspare-gate(8)\n\
         {}After={gate}\nStopPropagatedFrom={gate}\nPartOf={}\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=oneshot\nRemainAfterExit=yes\nSlice=hotspare.slice\n\
         ExecStop=-{BINDIR}/hotspare-gate {name}{} --act demote\nTimeoutStopSec=15\n",
        header("Stops the replica unit cleanly; it starts again after the stop proof"),
        assert_gate_open(names),
        names.primary(),
        gate_argument(names.0),
        name = names.name(),
    )
}

/// The adapter limits the time without progress itself, because applying a backlog can take long.
fn promote_unit(names: &UnitNames, unit: &str, demote: &str) -> String {
    let gate = names.gate();
    format!(
        "{}[Unit]\nDescription=Promote the replica of group {name}\nDocumentation=man:hotspare-database(8)\n\
         {}After={gate} {demote}\nStopPropagatedFrom={gate}\nPartOf={}\nOnFailure={}\nIgnoreOnIsolate=yes\n\n\
         [Service]\nType=notify\nSlice={}\nExecStart={BINDIR}/hotspare-database promote {name}\n\
         Restart=on-abnormal\nRestartMode=direct\nRestartSec=100ms\nWatchdogSec=60\nTimeoutStartSec=infinity\nTimeoutStopSec=5\n\
         OOMScoreAdjust=-1000\n{RUNTIME}",
        header("Makes the replica writable and records the in-sync set"),
        assert_gate_open(names),
        names.primary(),
        names.give_up(unit),
        names.slice(),
        name = names.name(),
    )
}

fn follow_unit(names: &UnitNames) -> String {
    format!(
        "{}[Unit]\nDescription=Keep the replica of group {name} up to date\nDocumentation=man:hotspare-database(8)\n\
         After=hotspare-leased.service network.target\nStartLimitIntervalSec=0\nIgnoreOnIsolate=yes\n\n\
         [Service]\nExecStart={BINDIR}/hotspare-database follow {name}\nRestart=on-failure\nRestartSec=1\nTimeoutStopSec=5\n{RUNTIME}",
        header(
            "Replicates from the primary, repairs the replica and reports whether it can be promoted"
        ),
        name = names.name(),
    )
}
