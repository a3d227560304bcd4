//! Checks the local daemons and their view of the cluster.

use super::Report;
use hotspare_bus::{Unit, unit};
use hotspare_config::{Config, Node};
use hotspare_core::joining::JoinStage;
use hotspare_ipc::status::voter::{ClusterStatus, VotingState};
use hotspare_ipc::{ControlReply, ControlRequest, FenceStatus};
use hotspare_local_node::active::{self, drift, last_applied};
use hotspare_local_node::control;
use hotspare_os::systemctl;

pub fn daemons(config: &Config, me: &Node, report: &mut Report) {
    let mut wanted = Vec::new();
    if unit::is_loaded("hotspare-heartbeat.service") {
        wanted.push("hotspare-heartbeat.service");
    } else {
        report.passed(
            "daemon",
            "hotspare-heartbeat (component monitor) is not installed, so links are not monitored",
        );
    }
    if config.runs_voter(&me.name) {
        wanted.push("hotspare-arbiter.service");
    }
    if config.groups_of(&me.name).next().is_some() {
        wanted.push("hotspare-leased.service");
    }

    if nix::unistd::User::from_name("hotspare").is_ok_and(|user| user.is_none()) {
        report.bad(
            "daemon",
            "the daemons cannot start because the user hotspare does not exist: systemd-sysusers",
        );
    }
    for line in crate::components::missing(config) {
        report.bad("component", line);
    }

    let is_pulled_in = systemctl::is_enabled("hotspare.target");
    for unit in wanted {
        let properties = match Unit::read(unit) {
            Ok(properties) => properties,
            Err(failure) => return report.bad("daemon", failure.to_string()),
        };
        if properties.state() != "active" {
            report.bad(
                "daemon",
                format!("{unit} is not running: systemctl enable --now hotspare.target"),
            );
        } else if is_pulled_in || properties.get("UnitFileState").starts_with("enabled") {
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

        let VotingState::Joining { joining, waits_for } = &group.state else {
            continue;
        };
        if waits_for.is_empty() {
            report.warn(
                "voter",
                format!(
                    "not voting on {name} yet: recovering state from the other voters, \
                     which takes 66 s"
                ),
            );
        } else {
            let waits = waits_for.join(", ");
            let why = match joining {
                JoinStage::Returning => {
                    "the peer may have continued alone while this node was off. If the \
                     peer is permanently lost, see `hotspare force --help`"
                }
                _ => "all voters must be online to form a new cluster",
            };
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
    let has_mismatch = hotspare_daemon::admission::voters::has_voter_mismatch(&status);
    if has_mismatch {
        report.bad("voter", hotspare_ipc::OTHER_VOTERS);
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
    explain_voters(&unreachable, report);
    if unreachable.is_empty() && !has_mismatch {
        report.passed("voter", "all voters are reachable");
    }

    for FenceStatus {
        node,
        tried_s,
        wrong,
        ..
    } in &status.fences
    {
        match tried_s {
            None => report.warn(
                "fence",
                format!(
                    "the fence devices of {node} have not been tested since boot: \
                     hotspare-fence test"
                ),
            ),
            Some(age) if wrong.is_empty() => {
                let age = hotspare_ui::format::span(age * 1000);
                report.passed(
                    "fence",
                    format!("the fence devices of {node} passed their last test {age} ago"),
                )
            }
            Some(_) => report.bad("fence", format!("{node}: {}", wrong.join("; "))),
        }
    }

    for group in status.groups.iter().filter(|group| !group.quorum) {
        report.bad("quorum", format!("group {} has no quorum", group.name));
    }
}

/// Warns of each voter that is `unreachable` or cannot vote.
fn explain_voters(unreachable: &[&str], report: &mut Report) {
    let arbiter = active::voter_status();
    let config = hotspare_local_node::node::config();
    if let (Some(config), Some(own)) = (&config, &arbiter) {
        for text in disk_problems(config, own, unreachable) {
            report.warn("voter", text);
        }
    }

    for name in unreachable {
        let text = if config
            .as_ref()
            .is_some_and(|it| it.quorum_disk(name).is_some())
        {
            let cause = arbiter.as_ref().and_then(|it| it.quorum_disk_problem(name));
            format!(
                "quorum disk {name} is unreachable: {}",
                cause.as_deref().unwrap_or("its device does not answer")
            )
        } else {
            format!(
                "{name} is unreachable; check that it is up, that its arbiter is running, and that no firewall drops UDP"
            )
        };
        report.warn("voter", text);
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
    let running = last_applied().filter(|running| running.settings == config.settings);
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
                format!(
                    "differs on {names}; {}",
                    hotspare_local_node::active::sync_advice()
                ),
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_disk_that_answers_but_cannot_be_written_is_reported() {
        use hotspare_ipc::status::voter::VoterGroup;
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
