//! Checks the local daemons and their view of the cluster.

use super::Report;
use hotspare_config::{Config, Node};
use hotspare_core::joining::JoinStage;
use hotspare_local::status::voter::{ClusterStatus, VotingState};
use hotspare_local::{ControlReply, ControlRequest};
use hotspare_node::active::{drift, running_config};
use hotspare_node::control;
use hotspare_node::process::output;

pub fn daemons(config: &Config, me: &Node, report: &mut Report) {
    let loaded = |unit| {
        output("systemctl", &["show", "-p", "LoadState", "--value", unit])
            .is_some_and(|state| state.trim() == "loaded")
    };
    let mut wanted = Vec::new();
    if loaded("hotspare-heartbeat.service") {
        wanted.push("hotspare-heartbeat.service");
    } else {
        report.passed(
            "daemon",
            "hotspare-heartbeat (component monitor) is not installed, so links are not monitored",
        );
    }
    wanted.extend(
        config
            .runs_voter(&me.name)
            .then_some("hotspare-arbiter.service"),
    );
    wanted.extend(
        config
            .groups_of(&me.name)
            .next()
            .map(|_| "hotspare-leased.service"),
    );
    if nix::unistd::User::from_name("hotspare").is_ok_and(|user| user.is_none()) {
        report.bad(
            "daemon",
            "the daemons cannot start because the user hotspare does not exist: systemd-sysusers",
        );
    }
    crate::components::missing(config)
        .iter()
        .for_each(|line| report.bad("component", line.as_str()));
    let pulled = output("systemctl", &["is-enabled", "hotspare.target"]).is_some();
    for unit in wanted {
        let state = output(
            "systemctl",
            &["show", "-p", "ActiveState,UnitFileState", "--value", unit],
        )
        .unwrap_or_default();
        let words: Vec<&str> = state.split_whitespace().collect();
        let enabled = pulled || words.iter().any(|word| word.starts_with("enabled"));
        if words.first() != Some(&"active") {
            report.bad(
                "daemon",
                format!("{unit} is not running: systemctl enable --now hotspare.target"),
            );
        } else if enabled {
            report.passed("daemon", format!("{unit} is running"));
        } else {
            report.warn(
                "daemon",
                format!(
                    "{unit} is running but will not start at boot: systemctl enable hotspare.target"
                ),
            );
        }
    }
}

/// Reports a voter that is not voting yet, for example because a new cluster is still waiting for its other voters.
pub fn joining(report: &mut Report) {
    for group in control::arbiter_status()
        .into_iter()
        .flatten()
        .flat_map(|cluster| cluster.groups)
    {
        let name = &group.name;
        if let VotingState::Refused { refused } = &group.state {
            report.bad("voter", format!("{name}: {refused}"));
        }
        let VotingState::Joining {
            joining,
            waits_for: waits,
        } = &group.state
        else {
            continue;
        };
        if waits.is_empty() {
            report.warn(
                "voter",
                format!("not voting on {name} yet: recovering state from the other voters, which takes 66 s"),
            );
        } else {
            let (waits, why) = (
                waits.join(", "),
                match joining {
                    JoinStage::Returning => {
                        "the peer may have continued alone while this node was off. If the peer is permanently lost, see `hotspare force --help`"
                    }
                    _ => "all voters must be online to form a new cluster",
                },
            );
            report.bad(
                "voter",
                format!("not voting on {name} yet: waiting for {waits}; {why}"),
            );
        }
    }
}

/// Checks that voters and fence devices respond.
pub fn reachable(report: &mut Report) {
    let Ok(ControlReply::Status(status)) = control::call(&ControlRequest::Status) else {
        return;
    };
    if hotspare_node::active::has_voter_mismatch(&status) {
        report.bad("voter", hotspare_local::OTHER_VOTERS);
    }
    for group in &status.groups {
        for node in &group.candidates {
            for reason in node
                .reasons
                .iter()
                .flatten()
                .filter(|reason| reason.restricts())
            {
                report.warn(
                    "eligibility",
                    format!("{} on {}: {}", group.name, node.name, reason.text),
                );
            }
        }
    }
    let mut unreachable: Vec<&str> = Vec::new();
    let voters = status.groups.iter().flat_map(|group| &group.voters);
    for voter in voters.filter(|voter| !voter.answering && !voter.refuses) {
        if !unreachable.contains(&voter.name.as_str()) {
            unreachable.push(&voter.name);
        }
    }
    let arbiter = hotspare_node::active::voter_status();
    let config = hotspare_node::node::config();
    let disks = config
        .as_ref()
        .zip(arbiter.as_ref())
        .map(|(config, own)| disk_problems(config, own, &unreachable));
    for text in disks.into_iter().flatten() {
        report.warn("voter", text);
    }
    for name in &unreachable {
        if config
            .as_ref()
            .is_some_and(|config| config.quorum_disk(name).is_some())
        {
            let cause = arbiter
                .as_ref()
                .and_then(|status| status.quorum_disk_problem(name));
            let cause = cause.unwrap_or_else(|| "its device does not answer".into());
            report.warn(
                "voter",
                format!("quorum disk {name} is unreachable: {cause}"),
            );
            continue;
        }
        report.warn(
            "voter",
            format!("{name} is unreachable; check that it is up, that its arbiter is running, and that no firewall drops UDP"),
        );
    }
    if unreachable.is_empty() && !hotspare_node::active::has_voter_mismatch(&status) {
        report.passed("voter", "all voters are reachable");
    }
    for line in &status.fences {
        match (line.tried_s, line.wrong.is_empty()) {
            (None, _) => report.warn(
                "fence",
                format!(
                    "the fence devices of {} have not been tested since boot: hotspare-fence test",
                    line.node
                ),
            ),
            (Some(age), true) => {
                let age = hotspare_ui::format::span(age * 1000);
                report.passed(
                    "fence",
                    format!(
                        "the fence devices of {} passed their last test {age} ago",
                        line.node
                    ),
                )
            }
            (Some(_), false) => {
                report.bad("fence", format!("{}: {}", line.node, line.wrong.join("; ")))
            }
        }
    }
    for group in status.groups.iter().filter(|group| !group.quorum) {
        report.bad("quorum", format!("group {} has no quorum", group.name));
    }
}

/// Describes the quorum disks that are not `unreachable` but cannot vote for this node, such as a read-only one.
fn disk_problems(config: &Config, own: &ClusterStatus, unreachable: &[&str]) -> Vec<String> {
    let names = config
        .quorum_disks_of(&own.node)
        .map(|disk| disk.name.as_str());
    let describe = |name: &str| {
        Some(format!(
            "quorum disk {name} does not vote: {}",
            own.quorum_disk_problem(name)?
        ))
    };
    names
        .filter(|name| !unreachable.contains(name))
        .filter_map(describe)
        .collect()
}

/// Checks that all nodes run the same configuration.
pub fn same_config(config: &Config, report: &mut Report) {
    let running = running_config().filter(|running| running.settings == config.settings);
    let Some((last_seen, other)) = drift(&format!(
        "{:016x}",
        running.as_ref().unwrap_or(config).digest
    )) else {
        return;
    };
    match (last_seen, other.is_empty()) {
        (0, _) => report.warn(
            "configuration",
            "cannot compare configurations, because no other node is reachable",
        ),
        (_, true) => report.passed("configuration", "identical on all reachable nodes"),
        (_, false) => {
            let names = other.join(", ");
            report.warn(
                "configuration",
                format!("differs on {names}; run `hotspare config sync` on any node"),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_disk_that_answers_but_cannot_be_written_is_reported() {
        use hotspare_local::status::voter::VoterGroup;
        let config = Config::parse(
            "test",
            include_str!("../../../kdl-examples/quorum-disk.kdl"),
        )
        .unwrap();
        let state = VotingState::Refused {
            refused: "Read-only file system".into(),
        };
        let group = VoterGroup {
            name: "default".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let disk = ClusterStatus {
            node: "disk-3f9a1c2e".into(),
            groups: vec![group],
            ..ClusterStatus::default()
        };
        let own = ClusterStatus {
            node: "beta".into(),
            quorum_disks: vec![disk],
            ..ClusterStatus::default()
        };
        assert!(disk_problems(&config, &own, &[])[0].contains("Read-only"));
        assert!(
            disk_problems(&config, &own, &["disk-3f9a1c2e"]).is_empty(),
            "it is reported as unreachable"
        );
    }
}
