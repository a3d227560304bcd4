//! `hotspare rotate-key`: replace the keys of nodes, one at a time, without losing quorum.

use hotspare_cluster::distribute::{Rollout, RolloutOptions, preflight_error, primary_groups};
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, say};
use hotspare_local::{ControlReply, Role};
use hotspare_node::edit::{load, refusal, set_keys};
use hotspare_remote::{NodeReply, NodeRequest, call};
use hotspare_ui::prompt::{confirm, explain_undo};
use kdl::KdlDocument;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long the cluster may take to regain full redundancy after each step.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);

pub fn rotate(names: Vec<String>, yes: bool) -> Result<Exit, Failure> {
    let config = load()?;
    if let Some(name) = names.iter().find(|name| config.node(name).is_none()) {
        return Err(Failure::new(
            Exit::Usage,
            format!("the cluster has no node {name}"),
        ));
    }
    if config.voters.len() < 3 {
        return Err(refusal(
            "cannot rotate keys: with fewer than three voters, replacing a key costs quorum",
        ));
    }
    let names = if names.is_empty() {
        nodes_with_own_key(&config)?
    } else {
        names
    };
    let mut steps = Vec::new();
    for name in names {
        steps.push((
            primary_groups(&name).map_err(|error| error.into_failure(&name))?,
            name,
        ));
    }
    steps.sort_by_key(|(groups, _)| groups.len());
    for (groups, name) in steps.iter().filter(|(groups, _)| !groups.is_empty()) {
        say!(
            "{name} is primary for {}, which will be switched over first.",
            groups.join(", ")
        );
    }
    if !yes {
        let names: Vec<&str> = steps.iter().map(|(_, name)| name.as_str()).collect();
        confirm(&format!("Replace the keys of {}?", names.join(", ")))?;
    }
    for (_, name) in &steps {
        wait_for_redundancy(&config)?;
        rotate_one(&config, name)?;
        say!("{name} has a new key");
    }
    explain_undo(
        yes,
        "The old keys are deleted. To undo a switchover, run: hotspare switchover GROUP --to NODE",
    );
    wait_for_redundancy(&config).map(|()| Exit::Done)
}

/// Lists the nodes whose key no other cluster knows.
fn nodes_with_own_key(config: &Config) -> Result<Vec<String>, Failure> {
    let request = NodeRequest::Facts {
        units: Vec::new(),
        addresses: Vec::new(),
        port: config.port,
    };
    let mut names = Vec::new();
    for name in config.active_nodes().map(|node| &node.name) {
        match call(name, &request).map_err(|error| error.into_failure(name))? {
            NodeReply::Facts(facts) if facts.clusters.as_ref().is_some_and(|all| all.len() > 1) => {
                say!("{name} keeps its key, because it also votes in another cluster.");
            }
            _ => names.push(name.clone()),
        }
    }
    Ok(names)
}

fn rotate_one(config: &Config, name: &str) -> Result<(), Failure> {
    let on_node =
        |request: &NodeRequest| call(name, request).map_err(|error| error.into_failure(name));
    let rollout = Rollout::begin(config)?;
    if let Some(node) = rollout.unreachable.first() {
        return Err(preflight_error(&[format!(
            "{node} is unreachable and would not learn the new key"
        )]));
    }
    let local = rollout
        .local()
        .ok_or_else(|| refusal("this host is not a node of the cluster"))?;
    if local.edit.is_some() {
        return Err(preflight_error(&[format!(
            "{PATH} has changes that are not applied; run `hotspare push` first"
        )]));
    }
    let text = hotspare_config::read_as_standard_kdl(PATH.as_ref())?;
    rollout.ensure_current(&text)?;
    let NodeReply::Text { text: key } = on_node(&NodeRequest::SpareKey)? else {
        return Err(Failure::new(
            Exit::Protocol,
            format!("{name}: unexpected reply"),
        ));
    };
    for group in primary_groups(name).map_err(|error| error.into_failure(name))? {
        on_node(&NodeRequest::Switchover { group, to: None })?;
    }
    let mut document = KdlDocument::parse_v2(&text)
        .map_err(Exit::Config.context(format!("cannot read {PATH}")))?;
    set_keys(&mut document, &BTreeMap::from([(name.to_owned(), key)]));
    rollout
        .apply(
            &document.to_string(),
            RolloutOptions {
                yes: true,
                ..RolloutOptions::default()
            },
        )
        .map(drop)
}

/// Waits until every candidate reaches all voters and every primary has an eligible standby.
fn wait_for_redundancy(config: &Config) -> Result<(), Failure> {
    let deadline = Instant::now() + SETTLE_TIMEOUT;
    let problem = |name: &str| {
        let Ok(NodeReply::Text { text }) = call(name, &NodeRequest::Status) else {
            return Some(format!("{name} does not report its status"));
        };
        let Ok(ControlReply::Status(status)) = serde_json::from_str(&text) else {
            return None;
        };
        status.groups.iter().find_map(|group| {
            let voter = group.voters.iter().find(|voter| !voter.answering);
            let lacks_standby = group.role == Role::Primary
                && group.candidates.len() > 1
                && !group
                    .candidates
                    .iter()
                    .any(|other| other.name != name && other.ready);
            let text = voter.map(|voter| format!("{name} does not reach the voter {}", voter.name));
            text.or(lacks_standby.then(|| format!("{} has no eligible standby", group.name)))
        })
    };
    loop {
        let candidates = config
            .active_nodes()
            .filter(|node| config.groups_of(&node.name).next().is_some());
        match candidates.filter_map(|node| problem(&node.name)).next() {
            None => return Ok(()),
            Some(text) if Instant::now() > deadline => {
                return Err(Failure::new(
                    Exit::TempFail,
                    format!("{text}\nFor details, run: hotspare status"),
                ));
            }
            Some(_) => std::thread::sleep(Duration::from_millis(500)),
        }
    }
}
