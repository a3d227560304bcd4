//! Prepares a quorum disk for `hotspare setup` and `hotspare voters`.

use crate::preflight_error;
use hotspare_config::Config;
use hotspare_daemon::say_error;
use hotspare_daemon::shell_quote;
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_remote::{Node, NodeRequest};
use hotspare_remote_protocol::quorum_disk::DiskAction;
use hotspare_voter_store::quorum_disk::format::{DiskContent, DiskState};
use kdl::KdlDocument;

/// Stands for the name that formatting will generate.
pub const UNNAMED: &str = "the-new-quorum-disk";

/// Returns the configuration line of a quorum disk.
pub fn line(name: &str, device: &str) -> String {
    hotspare_daemon::voter_records::disk_line(name, device).to_string()
}

/// A device that both nodes have inspected.
pub struct DiskPlan {
    pub device: String,
    /// The name in its header, or `None` if it is blank.
    pub name: Option<String>,
    nodes: [String; 2],
    /// The configuration that it will vote in.
    text: String,
}

impl DiskPlan {
    /// Checks without writing that both `nodes` see the same disk, and that it can vote in the configuration `text`.
    pub fn inspect(text: &str, nodes: [String; 2], device: &str) -> Result<DiskPlan> {
        let plan = DiskPlan {
            device: device.into(),
            name: None,
            nodes,
            text: text.into(),
        };
        let read = |node: &str| -> Result<DiskState> {
            let reply = plan
                .run(node, DiskAction::Inspect)
                .map_err(|failure| preflight_error(&[failure.to_string()]))?;
            serde_json::from_str(&reply).context(Exit::Protocol, format!("{node}: invalid reply"))
        };
        let states = [read(&plan.nodes[0])?, read(&plan.nodes[1])?];
        let name =
            reusable_name(&parse(text)?, device, &states).map_err(|why| preflight_error(&[why]))?;
        Ok(DiskPlan { name, ..plan })
    }

    /// Describes the plan for the confirmation prompt.
    pub fn summary(&self) -> String {
        let Self {
            device,
            nodes: [first, second],
            ..
        } = self;
        match &self.name {
            Some(name) => {
                format!(
                    "{device} already is quorum disk {name}, and will be tested on {first} and {second}.\n"
                )
            }
            None => format!(
                "{device} will be formatted as a quorum disk on {first}, and tested on {second}.\n"
            ),
        }
    }

    /// Formats the disk if it is blank, tests it on both nodes, and returns its name.
    pub fn prepare(&self) -> Result<String> {
        let Self {
            device,
            nodes: [first, second],
            ..
        } = self;
        let name_on = |node: &str, action: DiskAction| -> Result<String> {
            let verb = if action == DiskAction::Format {
                "formatting"
            } else {
                "testing"
            };
            say_error!("hotspare: {node}: {verb} {device}");
            let reply = self.run(node, action)?;
            name_in(&reply).ok_or_else(|| failure!(Protocol, "{node}: unexpected reply {reply:?}"))
        };

        let name = name_on(
            first,
            if self.name.is_none() {
                DiskAction::Format
            } else {
                DiskAction::Test
            },
        )?;
        if self.name.as_ref().is_some_and(|planned| *planned != name)
            || name_on(second, DiskAction::Test)? != name
        {
            fail!(
                No,
                "{device} is no longer the same disk on {first} and {second}"
            );
        }
        Ok(name)
    }

    fn run(&self, node: &str, act: DiskAction) -> Result<String> {
        let request = NodeRequest::QuorumDisk {
            text: self.text.clone(),
            device: self.device.clone(),
            act,
        };
        Ok(Node::ssh(node).text(&request)?)
    }
}

fn name_in(line: &str) -> Option<String> {
    let document = KdlDocument::parse_v2(line).ok()?;
    document
        .get("quorum-disk")?
        .get(0)?
        .as_string()
        .map(str::to_owned)
}

/// Returns the name of a formatted disk that `config` may use, or `None` for a blank one.
fn reusable_name(
    config: &Config,
    device: &str,
    states: &[DiskState; 2],
) -> Result<Option<String>, String> {
    if states[0].identifier != states[1].identifier {
        return Err(format!(
            "{device} is a different disk on each node; use its name in /dev/disk/by-id"
        ));
    }

    let erase = format!(
        "if no cluster uses it, erase it with: dd if=/dev/zero of={} bs=1M count=1 oflag=direct",
        shell_quote(device)
    );
    match &states[0].content {
        DiskContent::Blank => Ok(None),
        DiskContent::Formatted { name, cluster, .. } if *cluster != config.cluster => Err(format!(
            "{device} is quorum disk {name} of cluster {cluster}; {erase}"
        )),
        // Its registers may be those of another cluster with this name, or of an earlier list of voters.
        DiskContent::Formatted {
            name,
            is_used: true,
            ..
        } if config.quorum_disk(name).is_none() => Err(format!(
            "{device} has voted as {name}, which is not in the configuration; {erase}"
        )),
        DiskContent::Formatted { name, .. } => match config.quorum_disk(name) {
            Some(known) if known.device != std::path::Path::new(device) => Err(format!(
                "{device} is {name}, which is configured as {}; use that path, or change `device` and run `hotspare \
                 push`",
                known.device.display()
            )),
            _ => Ok(Some(name.clone())),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_unused_or_configured_disk_of_this_cluster_is_reused() {
        let config = parse(include_str!("../../../kdl-examples/quorum-disk.kdl")).unwrap();
        let (own, known) = (
            config.cluster.as_str(),
            config.quorum_disks[0].name.as_str(),
        );
        for (name, cluster, is_used, is_reused) in [
            ("disk-1", own, false, true),
            ("disk-1", own, true, false),
            (known, own, true, true),
            ("disk-1", "another", false, false),
            (known, "another", true, false),
        ] {
            let content = DiskContent::Formatted {
                name: name.into(),
                cluster: cluster.into(),
                is_used,
            };
            let state = DiskState {
                identifier: 1,
                content,
            };
            let states = [state.clone(), state];
            let result = reusable_name(
                &config,
                config.quorum_disks[0].device.to_str().unwrap(),
                &states,
            );
            assert!(
                name != known || reusable_name(&config, "/dev/mapper/other-path", &states).is_err()
            );
            assert_eq!(
                result.ok(),
                is_reused.then(|| Some(name.to_owned())),
                "{name} {cluster} {is_used}"
            );
        }
        let blank = |identifier| DiskState {
            identifier,
            content: DiskContent::Blank,
        };
        assert_eq!(
            reusable_name(&config, "/dev/sdx", &[blank(1), blank(1)]),
            Ok(None)
        );
        assert!(
            reusable_name(&config, "/dev/sdx", &[blank(1), blank(2)])
                .unwrap_err()
                .contains("different disk")
        );
    }

    #[test]
    fn the_name_comes_from_the_printed_line() {
        assert_eq!(
            name_in(&line("disk-1", "/dev/sdx")).as_deref(),
            Some("disk-1")
        );
        assert_eq!(name_in(""), None);
    }
}
