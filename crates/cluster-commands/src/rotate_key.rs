//! `hotspare rotate-key`: replace the keys of nodes, one at a time, without losing quorum.

use hotspare_config::{Config, PATH};
use hotspare_daemon::identity::format_public_key;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::{NodeStatus, Role};
use hotspare_local_node::edit::{parse, set_keys};
use hotspare_os::prelude::*;
use hotspare_os::wait;
use hotspare_remote::{Hosts, NodeRequest};
use hotspare_rollout::distribute::{Rollout, RolloutOptions, newest};
use hotspare_rollout::lines::parse_document;
use hotspare_rollout::{refuse, unfinished};
use hotspare_ui::args::Confirmation;
use hotspare_ui::prompt::{confirm, explain_undo};
use std::collections::BTreeMap;
use std::time::Duration;

const SUBJECT: &str = "key.cluster";
/// How long the cluster may take to regain full redundancy after each step.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(120);

pub fn rotate(
    hosts: &'static dyn Hosts,
    names: Vec<String>,
    Confirmation { dry_run, yes }: Confirmation,
) -> Result<Exit> {
    let config = hosts.load()?;
    if let Some(name) = names.iter().find(|name| config.node(name).is_none()) {
        fail!(Usage, "the cluster has no node {name}");
    }
    if config.voters.len() < 3 {
        fail!(
            No,
            "cannot rotate keys: with fewer than three voters, replacing a key costs quorum"
        );
    }

    if !dry_run {
        finish_interrupted(hosts, &config)?;
    }
    let config = hosts.load()?;
    let names = if names.is_empty() {
        nodes_with_own_key(hosts, &config)?
    } else {
        names
    };
    let mut steps = Vec::new();
    for name in names {
        let groups = hosts.node(&name).primary_groups()?;
        if let Some(group) = config
            .groups
            .iter()
            .find(|it| it.candidates.len() == 1 && groups.contains(&it.name))
        {
            fail!(
                No,
                "cannot rotate the key of {name}: no other node can run group {}",
                group.name,
                help = "Stop that group first, or name only the other nodes."
            );
        }
        steps.push((groups, name));
    }
    steps.sort_by_key(|(groups, _)| groups.len());

    for (groups, name) in steps.iter().filter(|(groups, _)| !groups.is_empty()) {
        say!(
            "{name} is primary for {}, which will be switched over first.",
            groups.join(", ")
        );
    }
    let names: Vec<&str> = steps.iter().map(|(_, name)| name.as_str()).collect();
    if dry_run {
        say!("would replace the keys of {}", names.join(", "));
        return Ok(Exit::Done);
    } else if !yes {
        confirm(&format!("Replace the keys of {}?", names.join(", ")))?;
    }

    for (_, name) in &steps {
        wait_for_redundancy(hosts, &config)?;
        rotate_one(hosts, &config, name)?;
        say!("{name} has a new key");
    }
    explain_undo(
        yes,
        "The old keys are deleted. To undo a switchover, run: hotspare switchover GROUP --to NODE",
    );
    wait_for_redundancy(hosts, &config).map(|()| Exit::Done)
}

/// Lists the nodes whose key no other cluster knows.
fn nodes_with_own_key(hosts: &'static dyn Hosts, config: &Config) -> Result<Vec<String>> {
    let request = NodeRequest::Facts {
        units: Vec::new(),
        addresses: Vec::new(),
        port: config.port,
    };
    let mut names = Vec::new();
    for name in config.active_nodes().map(|node| &node.name) {
        if hosts.node(name).facts(&request)?.clusters.len() > 1 {
            say!("{name} keeps its key, because it also votes in another cluster.");
        } else {
            names.push(name.clone());
        }
    }
    Ok(names)
}

fn rotate_one(hosts: &'static dyn Hosts, config: &Config, name: &str) -> Result {
    let rollout = begin(hosts, config)?;
    if let Some(node) = rollout.unreachable.first() {
        refuse!("{node} is unreachable and would not learn the new key");
    }
    let local = rollout
        .local()
        .context(Exit::No, "this host is not a node of the cluster")?;
    if local.edit.is_some() {
        refuse!("{PATH} has changes that are not applied; run `hotspare push` first");
    }
    let text = hosts.file_text()?;
    rollout.ensure_current(&text)?;

    let node = hosts.node(name);
    let key = node.spare_key()?;
    for group in node.primary_groups()? {
        node.call(&NodeRequest::Switchover { group, to: None })?;
    }

    distribute(&rollout, &text, &BTreeMap::from([(name.to_owned(), key)]))
}

fn begin(hosts: &'static dyn Hosts, config: &Config) -> Result<Rollout> {
    let mut rollout = Rollout::begin(hosts, config)?;
    rollout.note = Some((SUBJECT.into(), unfinished::describe("")));
    Ok(rollout)
}

fn distribute(rollout: &Rollout, text: &str, keys: &BTreeMap<String, String>) -> Result {
    let mut document = parse_document(text)?;
    set_keys(&mut document, keys);
    rollout.apply(
        &document.to_string(),
        RolloutOptions {
            yes: true,
            ..Default::default()
        },
    )?;
    rollout.set_unfinished(false);
    Ok(())
}

/// Distributes the key that an interrupted run has activated. Its node is the first whose file names it.
fn finish_interrupted(hosts: &'static dyn Hosts, config: &Config) -> Result {
    if !hosts.has_note(SUBJECT) {
        return Ok(());
    }
    let rollout = begin(hosts, config)?;
    let mut keys = BTreeMap::new();
    for (name, state) in &rollout.nodes {
        let own = parse(state.edit.as_ref().unwrap_or(&state.active))?;
        keys.extend(
            own.node(name)
                .map(|it| (name.clone(), format_public_key(&it.key))),
        );
    }
    distribute(&rollout, &newest(&rollout.nodes)?.active, &keys)
}

/// Waits until every candidate reaches all voters and every primary has an eligible standby.
fn wait_for_redundancy(hosts: &'static dyn Hosts, config: &Config) -> Result {
    let mut shown = String::new();
    let first_problem = || {
        config
            .active_nodes()
            .map(|node| &node.name)
            .filter(|name| config.groups_of(name).next().is_some())
            .find_map(|name| redundancy_problem(name, hosts.node(name).status().ok()))
            .inspect(|text| {
                if std::mem::replace(&mut shown, text.clone()) != *text {
                    say_error!("hotspare: waiting, because {text}");
                }
            })
    };
    if let Some(text) = wait::poll(SETTLE_TIMEOUT, 500, first_problem, Option::is_none) {
        fail!(
            TempFail,
            "{text}",
            help = "For details, run: hotspare status"
        );
    }
    Ok(())
}

/// Returns why the candidate `name` is not known to be ready for the next key.
fn redundancy_problem(name: &str, status: Option<NodeStatus>) -> Option<String> {
    let Some(status) = status else {
        return Some(format!("{name} does not report its status"));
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::ControlReply;
    use hotspare_remote::{Node, NodeReply};

    fn problem(reply: NodeReply) -> Option<String> {
        let node = Node::<Failure>::via("alpha", move |_| Ok(reply.clone()));
        redundancy_problem("alpha", node.status().ok())
    }

    #[test]
    fn an_unreadable_status_holds_up_the_rotation() {
        let error = ControlReply::Error {
            reason: "busy".into(),
            denied: false,
        };
        for reply in [NodeReply::from("{".to_owned()), NodeReply::json(&error)] {
            assert_eq!(
                problem(reply).as_deref(),
                Some("alpha does not report its status")
            );
        }
        assert_eq!(
            problem(NodeReply::json(&ControlReply::Status(Box::default()))),
            None
        );
    }
}
