//! Handles the requests of a cluster in clusters.d, in which this machine is only a witness.

use super::session::Handler;
use super::{check_key, open_ports, systemctl};
use hotspare_cluster::apply::check_voter_list;
use hotspare_cluster::impact::quorum_refusals;
use hotspare_config::Config;
use hotspare_daemon::{Exit, Failure, active_config, clusters, identity};
use hotspare_host::atomic_file;
use hotspare_node::edit::{parse, refusal};
use hotspare_node::file::{ensure_writable, replace};
use hotspare_node::node::REGISTERS;
use hotspare_node::revisions::ConfigState;
use hotspare_node::{active, key};
use hotspare_protocol::revisions;
use hotspare_remote::firewall::Firewall;
use hotspare_remote::footprint::FootprintAction;
use hotspare_remote::session::HostAction;
use hotspare_remote::{NodeReply, NodeRequest};
use std::path::Path;

const ARBITER: &str = "hotspare-arbiter.service";

/// Handles `request` for the cluster in `file`. `of_machine` gets the requests that do not depend on a cluster.
pub fn handle(
    file: &Path,
    request: NodeRequest,
    of_machine: Handler,
) -> Result<NodeReply, Failure> {
    let config = active_config::find(file, hotspare_config::load)
        .ok()
        .map(|found| found.config);
    let voter = config
        .as_ref()
        .and_then(|config| active::voter_status_of(&config.cluster));
    let digest = voter
        .as_ref()
        .and_then(|it| it.config.clone())
        .or(config.as_ref().map(|it| format!("{:016x}", it.digest)));
    let active = active::decode(&active_config::text(file, digest.as_deref()).unwrap_or_default());

    match request {
        NodeRequest::Key
        | NodeRequest::SpareKey
        | NodeRequest::Lock
        | NodeRequest::Footprint {
            act: FootprintAction::Preview,
            ..
        }
        | NodeRequest::Listen { .. }
        | NodeRequest::OpenPorts { .. } => return of_machine(request),
        NodeRequest::Facts {
            units,
            addresses,
            port,
        } => {
            return Ok(NodeReply::Facts(Box::new(crate::facts::gather(
                file, &units, &addresses, port,
            )?)));
        }
        NodeRequest::Check { text } => {
            return Ok(NodeReply::Problems {
                lines: hotspare_checks::network_errors(&validate(file, &text)?),
            });
        }
        // The journal does not tell the groups of different clusters apart.
        NodeRequest::PrimaryGroups | NodeRequest::Journal { .. } => {
            return Ok(NodeReply::Text {
                text: String::new(),
            });
        }
        NodeRequest::VoterStatus => {
            return Ok(NodeReply::Text {
                text: serde_json::json!(voter).to_string(),
            });
        }
        NodeRequest::ConfigState => return read_state(file, active).map(NodeReply::ConfigState),
        NodeRequest::Predict { text } => predict(&active, &validate(file, &text)?)?,
        NodeRequest::Record { number, text } => {
            let _ = std::fs::remove_file(key::SPARE);
            revisions::record(&revisions::path(file), Some(number), &text)?;
        }
        NodeRequest::Install { text, open } => install(file, &text, open)?,
        NodeRequest::Apply => apply(file)?,
        NodeRequest::Start => {
            systemctl(&["enable", ARBITER])?;
            apply(file)?;
        }
        NodeRequest::Leave { .. } => leave(file, config)?,
        NodeRequest::Host {
            act: HostAction::Withdraw { text, .. },
        } => {
            leave(file, config)?;
            text.map_or(Ok(()), |text| install(file, &text, false))?;
        }
        _ => return Err(refusal("it is a shared witness, which only votes")),
    }
    Ok(NodeReply::Done)
}

fn validate(file: &Path, text: &str) -> Result<Config, Failure> {
    ensure_writable(file)?;
    let config = parse(text)?;
    if let Some(group) = config
        .groups_of(&identity::this_node(&config, None)?.name)
        .next()
    {
        return Err(refusal(format!(
            "it belongs to another cluster, so it can only be a witness, and not a candidate of {}\nRemove it from \
             that cluster first.",
            group.name
        )));
    }
    Ok(config)
}

fn read_state(file: &Path, active: String) -> Result<ConfigState, Failure> {
    if active.is_empty() {
        return Ok(ConfigState::default());
    }

    let edit = hotspare_config::read(file)
        .ok()
        .map(|bytes| active::decode(&bytes))
        .filter(|text| *text != active);
    Ok(ConfigState {
        revisions: revisions::record(&revisions::path(file), None, &active)?,
        active,
        edit,
    })
}

fn predict(active: &str, after: &Config) -> Result<(), Failure> {
    check_key(after)?;
    let Ok(before) = parse(active) else {
        return Ok(());
    };

    let refused = quorum_refusals(
        &before,
        after,
        &identity::this_node(after, None)?.name,
        None,
    );
    if refused.is_empty() {
        Ok(())
    } else {
        Err(refusal(refused.join("\n")))
    }
}

fn install(file: &Path, text: &str, open: bool) -> Result<(), Failure> {
    let config = validate(file, text)?;
    if open {
        open_ports(&config)?;
    }

    let failed = || Exit::CantCreate.context(format!("cannot write {}", file.display()));
    file.parent()
        .map_or(Ok(()), atomic_file::create_directory)
        .map_err(failed())?;
    let written = if file.is_file() {
        replace(file, text).map(drop)
    } else {
        atomic_file::write(file, text.as_bytes(), 0o644)
    };
    written.map_err(failed())?;
    key::select(&config).map_err(Exit::IoErr.context("cannot activate the new key"))
}

/// Restarts the arbiter, which keeps the leases of all its clusters.
fn apply(file: &Path) -> Result<(), Failure> {
    let config = hotspare_config::load(file)?;
    systemctl(&["restart", ARBITER])?;

    match active::voter_status_of(&config.cluster) {
        Some(voter) if voter.config == Some(format!("{:016x}", config.digest)) => {
            check_voter_list(&voter)
        }
        None if !config.runs_voter(&identity::this_node(&config, None)?.name) => Ok(()),
        _ => Err(refusal(format!(
            "the arbiter has not loaded {}\nRun there: journalctl -u {ARBITER}",
            file.display()
        ))),
    }
}

fn leave(file: &Path, config: Option<Config>) -> Result<(), Failure> {
    let Some(config) = config else { return Ok(()) };
    ensure_writable(file)?;
    let failed = Exit::IoErr.context(format!("cannot remove {}", file.display()));
    std::fs::rename(file, file.with_added_extension("backup")).map_err(failed)?;

    let remaining = clusters::installed();
    if remaining
        .iter()
        .any(|it| it.me.as_ref().is_some_and(|me| it.config.runs_voter(me)))
    {
        systemctl(&["try-restart", ARBITER])?;
    } else {
        systemctl(&["disable", "--now", ARBITER])?;
    }
    if remaining.is_empty() {
        systemctl(&[
            "disable",
            "--now",
            "hotspare.target",
            "hotspare-health.service",
        ])?;
        Firewall::active()
            .iter()
            .for_each(|firewall| firewall.close(&config));
    }

    for copy in active_config::last_good_paths(file)
        .into_iter()
        .chain([revisions::path(file)])
    {
        let _ = std::fs::remove_file(copy);
    }
    let _ = std::fs::remove_dir_all(Path::new(REGISTERS).join(&config.cluster));
    Ok(())
}
