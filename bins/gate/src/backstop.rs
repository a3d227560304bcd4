//! Kills the groups whose gates have missed their deadline (hotspare-backstop.service).
//!
//! One process covers all groups of a node. It reads the lease pages itself, so a slow gate or a busy systemd cannot
//! make it kill a group whose lease is valid. The stop proof follows when systemd sees the gate die.

use crate::addresses::Addresses;
use crate::slice::Slice;
use crate::systemd::unit_name;
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Timestamp, Timetable};
use hotspare_daemon::{Priority, cgroup, clock, message_id};
use hotspare_host::{files, paths};
use hotspare_local::gate_files::{external_cgroups, file, open_file};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a gate that has just opened may go unnoticed.
const SCAN_INTERVAL: Duration = Duration::from_millis(400);

pub fn run() -> ! {
    crate::lock_memory();

    let mut gates: BTreeMap<String, (LeaseTerm, Option<Timestamp>)> = BTreeMap::new();
    loop {
        let mut previous = std::mem::take(&mut gates);
        let mut pause = SCAN_INTERVAL;
        let now = clock::now();
        for name in files::names(paths::GATES) {
            let Some(group) = name.strip_suffix(".open") else {
                continue;
            };
            let (last, grace) = previous.remove(&name).unzip();
            let page = crate::open_page(group).ok();
            let Some(term) = page.and_then(|page| page.read()).or(last) else {
                continue;
            };

            // The gate gets half a step to act first, also if the whole machine has been frozen.
            let table = Timetable::new(term.lease);
            let deadline = term.sent.plus(table.kill());
            let grace = now
                .any_past(deadline)
                .then(|| grace.flatten().unwrap_or(now.plus(table.step() / 2)));
            if grace.is_some_and(|end| now.any_past(end)) {
                kill_group(group, &term);
            } else {
                let wake = now.wake_before(grace.unwrap_or(deadline));
                pause = pause.min(Duration::from_nanos(wake.saturating_sub(now.boot)));
                gates.insert(name, (term, grace));
            }
        }
        std::thread::sleep(pause);
    }
}

fn kill_group(group: &str, term: &LeaseTerm) {
    let listed = files::read_or_empty(open_file(group));
    if std::fs::remove_file(open_file(group)).is_err() {
        return; // The gate has just closed.
    }

    Slice::new(&format!("cluster-{group}.slice"))
        .with_external_cgroups(external_cgroups(group))
        .with_external_cgroups(file(group, "replica"))
        .kill();
    let gate = cgroup::slice_directory("hotspare.slice").join(unit_name(
        group,
        "cluster-lease",
        "service",
    ));
    let _ = std::fs::write(gate.join("cgroup.kill"), "1");

    let listed: Vec<_> = listed.lines().flat_map(str::parse).collect();
    if let Err(failure) = Addresses::new(&listed).and_then(|mut addresses| addresses.sweep()) {
        eprintln!("{failure}");
    }
    let text = "the lease expired and the gate did not act; killed it and the group";
    crate::guard::log(group, term, message_id::GATE_KILL, Priority::Error, text);
}
