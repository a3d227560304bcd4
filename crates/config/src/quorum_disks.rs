//! Shared disks that vote (`quorum-disk`).

use crate::fields::{Spanned, arguments, check_properties, property, reject_children, report};
use crate::problem::Problem;
use crate::schema::RawConfig;
use crate::{Config, Group, Node};
use hotspare_core::NodeId;
use hotspare_core::quorum_disk::GROUPS_MAX;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use kdl::KdlNode;
use std::path::{Path, PathBuf};

/// The resources of one group. A sector has room for more, because a running term also covers those that were removed.
const RESOURCES_MAX: usize = 48;
const FORMAT_HELP: &str =
    "use the line that `hotspare-arbiter --format-disk` or `--test-disk` prints";

/// A shared disk that can be a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QuorumDisk {
    pub name: String,
    pub id: NodeId,
    pub device: PathBuf,
}

impl QuorumDisk {
    /// Returns the unit that runs the disk's voter on a node.
    #[must_use]
    pub fn unit(&self) -> String {
        format!("hotspare-quorum-disk@{}.service", self.name)
    }
}

/// A `quorum-disk` line before validation.
pub struct RawQuorumDisk {
    pub name: Spanned<String>,
    device: Option<Spanned<String>>,
}

pub fn read(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawQuorumDisk> {
    check_properties(node, &["device"], problems);
    reject_children(node, problems);
    let device = property(node, "device", problems);
    Some(RawQuorumDisk {
        name: arguments(node, 1..=1, "the name of the disk", problems).pop()?,
        device,
    })
}

/// Validates the `quorum-disk` lines.
pub fn disks(raw: &RawConfig, nodes: &[Node], problems: &mut Vec<Problem>) -> Vec<QuorumDisk> {
    let mut disks: Vec<QuorumDisk> = Vec::new();
    if let Some(third) = raw.quorum_disks.get(2) {
        report(
            problems,
            third.name.span,
            "more than two quorum disks",
            "remove those that do not vote",
        );
    }

    for RawQuorumDisk { name, device } in raw.quorum_disks.iter().take(2) {
        let text = &name.value;
        let id = NodeId::from_name(text);
        let is_valid = text.len() <= 63
            && text.starts_with(|c: char| c.is_ascii_alphanumeric())
            && text.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
        if !is_valid {
            report(
                problems,
                name.span,
                format!("\"{text}\" is not a valid name for a quorum disk"),
                FORMAT_HELP,
            );
        } else if nodes.iter().any(|node| node.id == id) || disks.iter().any(|disk| disk.id == id) {
            report(
                problems,
                name.span,
                format!("the name \"{text}\" is already in use"),
                FORMAT_HELP,
            );
        }

        let path = device.as_ref().map_or("", |device| device.value.as_str());
        if !path.starts_with("/dev/") || path.contains(char::is_control) {
            let span = device.as_ref().map_or(name.span, |device| device.span);
            report(
                problems,
                span,
                "`quorum-disk` requires `device`, a path below /dev",
                FORMAT_HELP,
            );
        }

        disks.push(QuorumDisk {
            name: text.clone(),
            id,
            device: path.into(),
        });
    }
    disks
}

/// Checks the voter lists that include a disk, and that the groups fit on it. `voters` is the `voters` line.
pub fn check_use(
    raw: &RawConfig,
    disks: &[QuorumDisk],
    voters: &[NodeId],
    change: Option<&VoterChange>,
    groups: &[Group],
    problems: &mut Vec<Problem>,
) {
    let previous = change
        .filter(|change| change.stage != ChangeStage::Done)
        .map(VoterChange::old_voters);

    for (disk, line) in disks.iter().zip(&raw.quorum_disks) {
        let mut refuse =
            |message: String, help: &str| report(problems, line.name.span, message, help);
        let is_device = |path: &Path| path == disk.device;
        let volumes = groups.iter().flat_map(|group| &group.volumes);
        if groups
            .iter()
            .flat_map(|group| &group.shared)
            .any(|shared| is_device(&shared.device))
            || volumes
                .flat_map(|volume| volume.backings.values())
                .any(|backing| is_device(&backing.path))
            || raw
                .heartbeat
                .disks
                .iter()
                .any(|path| is_device(Path::new(&path.value)))
        {
            refuse(
                format!("{} has another use", disk.device.display()),
                "give the quorum disk a device of its own",
            );
        }

        let lists: Vec<&[NodeId]> = previous
            .into_iter()
            .chain([voters])
            .filter(|it| it.contains(&disk.id))
            .collect();
        if lists.is_empty() {
            continue;
        }
        let has_other_disk = |list: &[NodeId]| {
            disks
                .iter()
                .any(|it| it.id != disk.id && list.contains(&it.id))
        };
        if lists
            .iter()
            .any(|list| list.len() != 3 || has_other_disk(list))
        {
            let help = format!(
                "list two nodes and the disk: voters \"alpha\" \"beta\" \"{}\"",
                disk.name
            );
            refuse("a quorum disk votes with exactly two nodes".into(), &help);
        }

        let votes = |name: &String| {
            lists
                .iter()
                .all(|list| list.contains(&NodeId::from_name(name)))
        };
        if let Some(name) = groups
            .iter()
            .flat_map(|group| &group.candidates)
            .find(|name| !votes(name))
        {
            refuse(
                format!("candidate \"{name}\" is not a voter"),
                "with a quorum disk, only voters can be candidates",
            );
        }

        if groups.len() > GROUPS_MAX {
            refuse(
                format!("a quorum disk has room for {GROUPS_MAX} groups"),
                "remove groups, or use a witness",
            );
        }
        if let Some(group) = groups
            .iter()
            .find(|group| group.resources().len() > RESOURCES_MAX)
        {
            let message = format!(
                "group \"{}\" has more than {RESOURCES_MAX} units, addresses and disks",
                group.name
            );
            refuse(
                message,
                "split the group, or use a witness instead of a quorum disk",
            );
        }
    }
}

impl Config {
    /// Returns the quorum disk called `name`.
    #[must_use]
    pub fn quorum_disk(&self, name: &str) -> Option<&QuorumDisk> {
        self.quorum_disks.iter().find(|disk| disk.name == name)
    }

    /// Returns the quorum disks whose voter runs on `node`, which are those that it shares a voter list with.
    pub fn quorum_disks_of<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a QuorumDisk> {
        self.quorum_disks.iter().filter(move |disk| {
            let has_both = |list: &[NodeId]| {
                list.contains(&disk.id) && list.contains(&NodeId::from_name(node))
            };
            match self.unfinished_voter_change() {
                Some(change) => has_both(change.old_voters()) || has_both(change.new_voters()),
                None => self.runs_voter(&disk.name) && self.runs_voter(node),
            }
        })
    }

    /// Returns the names of everything that can vote: the nodes, and then the quorum disks.
    pub fn possible_voters(&self) -> impl Iterator<Item = &String> {
        self.nodes
            .iter()
            .map(|node| &node.name)
            .chain(self.quorum_disks.iter().map(|disk| &disk.name))
    }

    /// Returns the voters that are nodes.
    pub fn voting_nodes(&self) -> impl Iterator<Item = &String> {
        self.voters
            .iter()
            .filter(|name| self.quorum_disk(name).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../kdl-examples/quorum-disk.kdl");
    const DISK: &str = "disk-3f9a1c2e";
    const WITNESS: &str =
        "node \"w\" key=\"8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=\" { link \"192.0.2.3\"; }";

    #[test]
    fn a_disk_votes_by_default_and_runs_on_both_nodes() {
        let config = Config::parse("test", EXAMPLE).unwrap();
        assert_eq!(config.voters, ["alpha", "beta", DISK]);
        assert_eq!(config.node_name(NodeId::from_name(DISK)), DISK);
        assert_eq!(config.voting_nodes().count(), 2);
        assert!(
            ["alpha", "beta"]
                .iter()
                .all(|node| config.quorum_disks_of(node).count() == 1)
        );
    }

    #[test]
    fn a_witness_that_replaces_the_disk_does_not_use_it() {
        for (stage, voters, instances) in [("prepare", 3, 1), ("joint", 4, 1), ("done", 3, 0)] {
            let change = format!(
                "voters alpha beta w generation=1\nprevious-voters alpha beta {DISK} stage={stage}"
            );
            let config = Config::parse("test", &format!("{EXAMPLE}{WITNESS}\n{change}\n")).unwrap();
            assert_eq!(
                (config.voters.len(), config.quorum_disks_of("alpha").count()),
                (voters, instances)
            );
            assert_eq!(config.quorum_disks_of("w").count(), 0);
        }
    }

    #[test]
    fn a_disk_needs_exactly_the_two_nodes_that_are_candidates() {
        for (lines, message) in [
            (format!("voters {DISK}"), "exactly two nodes"),
            (
                format!("quorum-disk other device=\"/dev/sdb\"\nvoters alpha other {DISK}"),
                "exactly two nodes",
            ),
            (
                format!("{WITNESS}\nvoters alpha w {DISK}"),
                "\"beta\" is not a voter",
            ),
            (
                "quorum-disk alpha device=\"/dev/sdb\"".to_owned(),
                "already in use",
            ),
            ("quorum-disk other".to_owned(), "requires `device`"),
        ] {
            let errors = Config::parse("test", &format!("{EXAMPLE}{lines}\n"))
                .unwrap_err()
                .render(false);
            assert!(errors.contains(message), "{errors}");
        }
    }

    #[test]
    fn a_disk_cannot_also_back_a_volume() {
        let device = Config::parse("test", EXAMPLE)
            .unwrap()
            .quorum_disks
            .remove(0)
            .device;
        let lines = format!(
            "volume \"data\" {{ backing \"{}\"; mount \"/srv/data\" type=\"ext4\"; }}\naddress ",
            device.display()
        );
        let errors = Config::parse("test", &EXAMPLE.replacen("    address ", &lines, 1))
            .unwrap_err()
            .render(false);
        assert!(errors.contains("has another use"), "{errors}");
    }
}
