//! Handles the requests of a cluster in clusters.d, in which this machine is only a witness.

use super::configuration::{check_key, open_ports, store};
use super::session::Handler;
use crate::ARBITER;
use crate::firewall::Firewall;
use hotspare_bus::jobs::{self, Job};
use hotspare_config::Config;
use hotspare_daemon::admission::{self, Facts, Origin};
use hotspare_daemon::{active_config, clusters, identity};
use hotspare_local_node::active;
use hotspare_local_node::edit::parse;
use hotspare_local_node::file::ensure_writable;
use hotspare_local_node::revisions::ConfigState;
use hotspare_os::paths;
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::FootprintAction;
use hotspare_remote_protocol::revisions;
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::{NodeReply, NodeRequest};
use hotspare_rollout::apply::{activate_for_start, check_voter_list};
use std::path::Path;

/// Handles `request` for the cluster in `file`. `of_machine` gets the requests that do not depend on a cluster.
pub fn handle(file: &Path, request: NodeRequest, of_machine: Handler) -> Result<NodeReply> {
    let config = active_config::find(file, active_config::parse)
        .ok()
        .map(|found| found.config);
    let voter = config
        .as_ref()
        .and_then(|config| active::voter_status_of(&config.cluster));
    let digest = voter
        .as_ref()
        .and_then(|it| it.config.clone())
        .or(config.as_ref().map(|it| format!("{:016x}", it.digest)));
    let active =
        hotspare_config::decode(&active_config::text(file, digest.as_deref()).unwrap_or_default());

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
            let config = validate(file, &text)?;
            return Ok(NodeReply::problems(hotspare_checks::network_errors(
                &config,
            )));
        }
        // The journal does not tell the groups of different clusters apart.
        NodeRequest::PrimaryGroups | NodeRequest::Journal { .. } => {
            return Ok(String::new().into());
        }
        NodeRequest::VoterStatus => {
            return Ok(serde_json::json!(voter).to_string().into());
        }
        NodeRequest::ConfigState => return record_active(file, active).map(NodeReply::ConfigState),
        NodeRequest::Predict { text } => predict(file, &active, &validate(file, &text)?)?,
        NodeRequest::Record { number, text } => {
            let _ = std::fs::remove_file(paths::SPARE_KEY);
            revisions::record(&revisions::path(file), Some(number), &text)?;
        }
        NodeRequest::Install { text, open } => install(file, &text, open)?,
        NodeRequest::Apply => apply(file)?,
        NodeRequest::Start => {
            jobs::set_enabled(ARBITER, true)?;
            apply(file)?;
        }
        NodeRequest::Leave { .. } => leave(file, config)?,
        NodeRequest::Host {
            act: HostAction::Withdraw { text, .. },
        } => {
            leave(file, config)?;
            text.map_or(Ok(()), |text| install(file, &text, false))?;
        }
        _ => fail!(No, "it is a shared witness, which only votes"),
    }
    Ok(NodeReply::Done)
}

fn validate(file: &Path, text: &str) -> Result<Config> {
    ensure_writable(file)?;
    let config = parse(text)?;
    if let Some(group) = config
        .groups_of(&identity::this_node(&config, None)?.name)
        .next()
    {
        fail!(
            No,
            "it belongs to another cluster, so it can only be a witness, and not a candidate of {}",
            group.name,
            help = "Remove it from that cluster first."
        );
    }
    Ok(config)
}

fn record_active(file: &Path, active: String) -> Result<ConfigState> {
    if active.is_empty() {
        return Ok(ConfigState::default());
    }

    let edit = hotspare_config::read(file)
        .ok()
        .map(|bytes| hotspare_config::decode(&bytes))
        .filter(|text| *text != active);
    Ok(ConfigState {
        revisions: revisions::record(&revisions::path(file), None, &active)?,
        active,
        edit,
    })
}

fn predict(file: &Path, active: &str, after: &Config) -> Result {
    check_key(after)?;
    let Ok(before) = parse(active) else {
        return Ok(());
    };

    let facts = Facts {
        origin: Origin::Rollout,
        voter: active::voter_status_of(&before.cluster),
        ..Facts::stored(file, &before, after)
    };
    admission::check(&before, after, &facts)
}

fn install(file: &Path, text: &str, open: bool) -> Result {
    let config = validate(file, text)?;
    if open {
        open_ports(&config)?;
    }

    store(file, text, &config, file.is_file())
}

/// Restarts the arbiter, which keeps the leases of all its clusters.
fn apply(file: &Path) -> Result {
    let config = hotspare_config::load(file)?;
    activate_for_start(file)?;
    Job::Restart.run_if_present(ARBITER)?;

    match active::voter_status_of(&config.cluster) {
        Some(voter) if voter.config == Some(format!("{:016x}", config.digest)) => {
            check_voter_list(&voter)
        }
        None if !config.runs_voter(&identity::this_node(&config, None)?.name) => Ok(()),
        _ => Err(failure!(
            No,
            "the arbiter has not loaded {}",
            file.display(),
            help = "Run there: journalctl -u {ARBITER}"
        )),
    }
}

fn leave(file: &Path, config: Option<Config>) -> Result {
    let Some(config) = config else { return Ok(()) };
    ensure_writable(file)?;

    std::fs::rename(file, file.with_added_extension("backup")).cannot(
        Exit::IoErr,
        "remove",
        file,
    )?;

    let remaining = clusters::installed();
    if remaining
        .iter()
        .any(|it| it.me.as_ref().is_some_and(|me| it.config.runs_voter(me)))
    {
        Job::TryRestart.run_if_present(ARBITER)?;
    } else {
        crate::leave::switch_off(ARBITER)?;
    }
    if remaining.is_empty() {
        crate::leave::switch_off("hotspare.target")?;
        crate::leave::switch_off("hotspare-health.service")?;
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
    let _ = std::fs::remove_dir_all(Path::new(paths::ARBITER_STATE).join(&config.cluster));
    Ok(())
}
