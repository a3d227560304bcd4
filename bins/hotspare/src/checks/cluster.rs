//! The cluster, as the daemons of this node see it.

use super::Report;
use crate::local::active::drift;
use crate::local::control;
use crate::local::process::output;
use hotspare_config::{Config, Node};
use hotspare_local::{ControlReply, ControlRequest};

pub fn daemons(config: &Config, me: &Node, report: &mut Report) {
    let loaded = |unit| {
        output("systemctl", &["show", "-p", "LoadState", "--value", unit]).is_some_and(|state| state.trim() == "loaded")
    };
    let mut wanted = Vec::new();
    if loaded("hotspare-heartbeat.service") {
        wanted.push("hotspare-heartbeat.service");
    } else {
        report.fine(
            "daemon",
            "without hotspare-heartbeat (component monitor) nobody notices that nodes have different files",
        );
    }
    wanted.extend(config.voters.contains(&me.name).then_some("hotspare-arbiter.service"));
    wanted.extend(config.groups_of(&me.name).next().map(|_| "hotspare-leased.service"));
    if nix::unistd::User::from_name("hotspare").is_ok_and(|user| user.is_none()) {
        report.bad("daemon", "there is no user hotspare, so none of them can start: systemd-sysusers makes it");
    }
    crate::checks::components::missing(config).iter().for_each(|line| report.bad("component", line.as_str()));
    let pulled = output("systemctl", &["is-enabled", "hotspare.target"]).is_some();
    for unit in wanted {
        let state =
            output("systemctl", &["show", "-p", "ActiveState,UnitFileState", "--value", unit]).unwrap_or_default();
        let words: Vec<&str> = state.split_whitespace().collect();
        let enabled = pulled || words.iter().any(|word| word.starts_with("enabled"));
        if words.first() != Some(&"active") {
            report.bad("daemon", format!("{unit} does not run: systemctl enable --now hotspare.target"));
        } else if enabled {
            report.fine("daemon", format!("{unit} runs"));
        } else {
            report.warn("daemon", format!("{unit} runs, and is not enabled: after a reboot it does not"));
        }
    }
}

/// A voter that has no register does not vote: at the founding of a cluster it waits for all the others.
pub fn joining(report: &mut Report) {
    let clusters: serde_json::Value =
        control::arbiter_status().ok().and_then(|line| serde_json::from_str(&line).ok()).unwrap_or_default();
    let clusters = clusters.as_array().into_iter().flatten();
    for group in clusters.flat_map(|cluster| cluster["groups"].as_array().into_iter().flatten()) {
        if let Some(why) = group["refused"].as_str() {
            report.bad("voter", format!("{}: {why}", group["name"].as_str().unwrap_or_default()));
        }
        if group["joining"].is_null() {
            continue;
        }
        let waits: Vec<&str> =
            group["waits_for"].as_array().into_iter().flatten().filter_map(|name| name.as_str()).collect();
        let name = group["name"].as_str().unwrap_or_default();
        if waits.is_empty() {
            report.warn(
                "voter",
                format!("this one does not vote on {name} yet: it learns from the others, which takes 66 s"),
            );
        } else {
            let (waits, why) = (
                waits.join(", "),
                match group["joining"].as_str() {
                    Some("returning") => {
                        "it was off, and the other one may have gone on without it; if that one is gone for good: hotspare force"
                    }
                    _ => "a new cluster needs all its voters once",
                },
            );
            report.bad("voter", format!("this one does not vote on {name} yet: it waits for {waits}; {why}"));
        }
    }
}

/// Who answers: better evidence than any rule of a firewall.
pub fn reachable(report: &mut Report) {
    let Ok(ControlReply::Status(status)) = control::call(&ControlRequest::Status) else { return };
    if crate::local::active::has_voter_mismatch(&status) {
        report.bad("voter", hotspare_local::OTHER_VOTERS);
    }
    let mut silent: Vec<&str> = Vec::new();
    let voters = status.groups.iter().flat_map(|group| &group.voters);
    for voter in voters.filter(|voter| !voter.answering && !voter.refuses) {
        if !silent.contains(&voter.name.as_str()) {
            silent.push(&voter.name);
        }
    }
    for name in &silent {
        report.warn(
            "voter",
            format!("{name} does not answer: is it up, does its arbiter run, does a firewall drop UDP?"),
        );
    }
    if silent.is_empty() && !crate::local::active::has_voter_mismatch(&status) {
        report.fine("voter", "all of them answer");
    }
    for line in &status.fences {
        match (line.tried_s, line.wrong.is_empty()) {
            (None, _) => report.warn(
                "fence",
                format!("the devices of {} have not been tried since the boot: hotspare-fence test", line.node),
            ),
            (Some(_), true) => report.fine("fence", format!("{} can be switched off, as tried last", line.node)),
            (Some(_), false) => report.bad("fence", format!("{}: {}", line.node, line.wrong.join("; "))),
        }
    }
    for group in status.groups.iter().filter(|group| !group.quorum) {
        report.bad("quorum", format!("the group {} has none: {}", group.name, group.state));
    }
}

/// Whether all nodes have the same file.
pub fn same_file(config: &Config, report: &mut Report) {
    let Some((heard, other)) = drift(&format!("{:016x}", config.digest)) else { return };
    match (heard, other.is_empty()) {
        (0, _) => report.warn("configuration", "no other node was heard: whether they have the same file is not known"),
        (_, true) => report.fine("configuration", "the nodes that were heard have the same file"),
        (_, false) => {
            let names = other.join(", ");
            report.warn(
                "configuration",
                format!("{names} runs with another file than this one: copy it, then hotspare apply on each node"),
            );
        }
    }
}
