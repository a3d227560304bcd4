//! Runs the command on another node over SSH, if it concerns that node or a group that this one does not have.

use hotspare_daemon::{print, print_error};
use hotspare_local_node::node;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest, login};
use hotspare_remote_protocol::{CommandOutput, RELAYED};
use hotspare_ui::args::{Command, GroupCommand, VolumeCommand};

/// Returns the nodes that can run `command` in place of this one.
fn other_nodes(command: &Command) -> Result<Vec<String>> {
    let (name, group) = match command {
        Command::Out { node, .. } | Command::Back { node, .. } if node.is_some() => {
            (node.as_ref(), None)
        }
        Command::Stop(it) | Command::Start(it) | Command::Restart(it) => {
            let GroupCommand { group, .. } = it;
            (None, Some(group))
        }
        Command::Pause { group, .. } | Command::Resume { group, .. } if group.is_some() => {
            (None, group.as_ref())
        }
        Command::Pause { .. }
        | Command::Resume { .. }
        | Command::Volume {
            command: Some(VolumeCommand::List),
            ..
        } if node::is_witness() => (None, None),
        _ => return Ok(Vec::new()),
    };
    let Some((config, me)) = node::config_and_name() else {
        ensure!(name.is_none(), Config, "this host is not in a cluster");
        return Ok(Vec::new());
    };

    let nodes = match (name, group) {
        (Some(name), _) => {
            ensure!(
                config.node(name).is_some(),
                Usage,
                "the cluster has no node {name}"
            );
            vec![name.clone()]
        }
        (_, Some(group)) => config
            .group(group)
            .map_or_default(|it| it.candidates.clone()),
        _ if matches!(command, Command::Volume { .. }) => {
            let first = config.volumes().next();
            first.map_or_default(|(group, _)| group.candidates.clone())
        }
        _ => {
            let has_all = |name: &String| config.groups_of(name).count() == config.groups.len();
            let names = config.nodes.iter().map(|it| it.name.clone());
            names.filter(has_all).collect()
        }
    };
    if nodes.contains(&me) {
        return Ok(Vec::new());
    }
    ensure!(
        nodes.is_empty() || std::env::var_os(RELAYED).is_none(),
        No,
        "the nodes have different configurations"
    );
    login::register(&config);
    Ok(nodes)
}

/// Exits with the status of the other node, if one has to run `command`.
pub fn run_elsewhere(command: &Command) -> Result {
    let request = NodeRequest::Operate {
        arguments: std::env::args().skip(1).collect(),
    };
    let mut result = Ok(());
    for name in other_nodes(command)? {
        match Node::ssh(&name).json::<CommandOutput>(&request) {
            Ok(output) => {
                print_error(output.stderr);
                print(output.stdout);
                login::close_all();
                std::process::exit(output.status);
            }
            Err(error) if error.unreachable => {
                result = Err(Failure::from(error).help(format!("Run this command on {name}.")))
            }
            Err(error) => return Err(error.into()),
        }
    }
    result
}
