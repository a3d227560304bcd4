//! `hotspare doctor`: run the host and unit checks and print the findings.

use hotspare_checks::{Finding, Grade, Report, check_all, start};
use hotspare_cluster_commands::drift;
use hotspare_config::Config;
use hotspare_daemon::{active_config, identity, permissions, print};
use hotspare_os::prelude::*;
use hotspare_remote::{Ssh, login};
use hotspare_rollout::network::PortTest;
use hotspare_rollout::retire;
use hotspare_status::assessment::assess;
use hotspare_status::doctor::report_verdict;
use hotspare_status::snapshot::Snapshot;
use std::path::Path;

/// Checks this host and prints the findings. With `only_start`, checks only that its groups could start.
///
/// Fails if there is no usable configuration or this machine is not part of it.
pub fn run(file: &Path, json: bool, only_start: bool) -> Result<Exit, Failure> {
    let found = active_config::candidate(file, active_config::parse).map_err(|error| {
        let failure = Failure::from(error);
        if file.exists() {
            return failure;
        }
        failure.help("To create a cluster, run: hotspare setup")
    })?;
    let config = found.config;
    let me = identity::this_node(&config, None)?.clone();

    let mut report = Report::default();
    if let Some(why) = &found.refused {
        report.bad(
            "configuration",
            active_config::fallback_message(file, &found.file, why),
        );
    }
    if !only_start {
        check_all(&config, &me, &mut report);
    }

    if permissions::is_installed(file) {
        if !only_start {
            for text in retire::blocked_at_boot(&config, &me.name) {
                report.warn("unit", text);
            }
            check_other_nodes(&config, &me.name, &mut report);
            match Snapshot::collect() {
                Ok(snapshot) => {
                    let verdict = assess(&snapshot);
                    report_verdict(&verdict, &me.name, &mut report);
                    // These include what the health and footprint monitors have found.
                    verdict
                        .warnings()
                        .into_iter()
                        .for_each(|text| report.warn("status", text));
                }
                Err(_) => report.warn(
                    "status",
                    "the state of the cluster is unknown (see `hotspare status`)",
                ),
            }
        }
        start::check(&config, &me, &mut report);
    }

    let worst = report
        .0
        .iter()
        .map(|finding| finding.grade)
        .max()
        .unwrap_or(Grade::Good);
    if json {
        let line = |finding: &Finding| {
            let grade = match finding.grade {
                Grade::Good => "fine",
                Grade::Warn => "warn",
                Grade::Bad => "bad",
            };
            serde_json::json!({"grade": grade, "what": finding.what, "text": finding.text})
        };
        print(format!(
            "{}\n",
            serde_json::Value::from(report.0.iter().map(line).collect::<Vec<_>>())
        ));
    } else {
        let line = |finding: &Finding| {
            let grade = match finding.grade {
                Grade::Good => "ok  ",
                Grade::Warn => "warn",
                Grade::Bad => "BAD ",
            };
            format!("{grade}  {}: {}\n", finding.what, finding.text)
        };
        print(report.0.iter().map(line).collect::<String>());
    }
    Ok(if worst == Grade::Bad {
        Exit::No
    } else {
        Exit::Done
    })
}

/// Runs the checks that need ssh.
fn check_other_nodes(config: &Config, me: &str, report: &mut Report) {
    if !nix::unistd::geteuid().is_root() {
        return report.warn(
            "firewall",
            "run as root to test the ports between the nodes, and to compare their files",
        );
    }
    login::register(config);
    check_ports(config, report);

    match drift::unmonitored_findings(config, me) {
        Ok(findings) => {
            for text in findings {
                report.warn("drift", format!("{text} (see `hotspare drift`)"));
            }
        }
        Err(_) => report.warn(
            "drift",
            "the candidates' files could not be compared (see `hotspare drift`)",
        ),
    }
}

/// Sends test packets between all nodes that ssh reaches.
fn check_ports(config: &Config, report: &mut Report) {
    let nodes: Vec<String> = config
        .active_nodes()
        .map(|node| node.name.clone())
        .collect();
    let (test, before) = (PortTest::run(&Ssh, config, &nodes), report.0.len());
    test.blocked()
        .into_iter()
        .for_each(|text| report.bad("firewall", text));
    test.warnings
        .iter()
        .for_each(|text| report.warn("firewall", text));
    for (node, reason) in &test.skipped {
        report.warn(
            "firewall",
            format!("the ports to and from {node} were not tested: {reason}"),
        );
    }
    if report.0.len() == before {
        report.passed(
            "firewall",
            "test packets arrive on all ports that the nodes need",
        );
    }
}
