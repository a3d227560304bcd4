//! Learns which resources each request covers, and stores the reservations of `hotspare_core::resources`.

use hotspare_config::{Config, Group};
use hotspare_core::message::ToVoter;
use hotspare_core::resources::{Admission, Owner, Reservations, ResourceId, ResourceSet, digest};
use hotspare_core::{GroupId, NodeId, Timestamp};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files};
use hotspare_wire::{Frame, FrameBody, ResourceMessage};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Bounds the memory for a set that a client sends. The configuration's limits allow far fewer members.
const MEMBERS_MAX: usize = 4096;

/// A stored reservation: the resource, its group, and the lease in nanoseconds.
type StoredOwner = (u64, u64, u64);

/// The resource reservations of one cluster's voter.
pub struct ResourceGuard {
    path: PathBuf,
    reservations: Reservations,
    /// The file lacks a reservation, so nothing may be granted.
    is_unsaved: bool,
    configured: BTreeMap<GroupId, (Owner, ResourceSet)>,
    /// The digests of the sets that differ from the configured ones, and the members received so far.
    declared: BTreeMap<(NodeId, GroupId), (u64, ResourceSet)>,
}

impl ResourceGuard {
    /// Loads the reservations from the cluster's state directory.
    pub fn open(config: &Config, directory: &Path, now: Timestamp) -> Result<ResourceGuard> {
        let path = directory.join("reservations.json");
        let stored = load(&path)?;
        let owners = stored.iter().map(|&(resource, group, lease)| {
            (
                ResourceId(resource),
                Owner {
                    group: GroupId(group),
                    lease: Duration::from_nanos(lease),
                },
            )
        });
        let entry = |it: &Group| {
            (
                it.id,
                (
                    Owner {
                        group: it.id,
                        lease: it.timetable.lease,
                    },
                    it.resources(),
                ),
            )
        };

        let mut guard = ResourceGuard {
            path,
            reservations: Reservations::restore(now, owners),
            is_unsaved: false,
            configured: config.groups.iter().map(entry).collect(),
            declared: BTreeMap::new(),
        };
        guard.is_unsaved = guard.state_to_store(now) != stored;
        Ok(guard)
    }

    /// Records a member of the set `covers`, which this voter has queried.
    pub fn add_member(
        &mut self,
        from: NodeId,
        group: GroupId,
        covers: Option<u64>,
        member: ResourceId,
    ) {
        if let Some((expected, members)) = self.declared.get_mut(&(from, group))
            && covers == Some(*expected)
            && members.len() < MEMBERS_MAX
        {
            members.insert(member);
        }
    }

    /// Returns whether the voter of `group` may handle `message`, and adds any other answer to `replies`. A request
    /// that names no set in `covers` is for the configured one.
    pub fn admit(
        &mut self,
        now: Timestamp,
        from: NodeId,
        group: GroupId,
        covers: Option<u64>,
        message: &ToVoter,
        replies: &mut Vec<Frame>,
    ) -> bool {
        let grants_nothing = !matches!(message, ToVoter::Accept { .. } | ToVoter::Renew { .. });
        let (owner, configured) = &self.configured[&group];
        let mut resources = configured;
        if let Some(covers) = covers.filter(|covers| *covers != digest(configured)) {
            let (expected, members) = self.declared.entry((from, group)).or_default();
            if std::mem::replace(expected, covers) != covers {
                members.clear();
            }
            if digest(members) != covers {
                replies.push(ResourceMessage::Query(covers).frame(group));
                return grants_nothing;
            }
            resources = members;
        }

        let conflict = self.reservations.conflict(now, group, resources);
        replies.extend(conflict.map(|resource| ResourceMessage::Reserved(resource).frame(group)));
        match self.reservations.admit(now, *owner, resources, message) {
            Admission::Proceed => {}
            Admission::Persist => self.is_unsaved = true,
            Admission::Refuse(reply) => {
                replies.push(Frame {
                    group,
                    body: FrameBody::FromVoter(reply),
                });
                return false;
            }
        }
        true
    }

    /// Makes new reservations durable. This must precede the reply to an admitted request.
    ///
    /// Fails if the file cannot be written. The voter must then exit without replying.
    pub fn persist(&mut self, now: Timestamp) -> Result {
        if self.is_unsaved {
            let text = serde_json::json!(self.state_to_store(now)).to_string();
            atomic_file::write(&self.path, text.as_bytes(), 0o600).context(
                Exit::IoErr,
                format!(
                    "cannot write {}; the arbiter is exiting",
                    self.path.display()
                ),
            )?;
            self.is_unsaved = false;
        }
        Ok(())
    }

    fn state_to_store(&mut self, now: Timestamp) -> Vec<StoredOwner> {
        let configured = self
            .configured
            .values()
            .flat_map(|(owner, all)| all.iter().map(|it| (*it, *owner)));
        self.reservations.anticipate(now, configured);
        let owners = self.reservations.owners();
        owners
            .map(|(resource, owner)| {
                (
                    resource.0,
                    owner.group.0,
                    hotspare_core::time::nanos(owner.lease),
                )
            })
            .collect()
    }
}

fn load(path: &Path) -> Result<Vec<StoredOwner>> {
    let Some(bytes) = files::if_exists(std::fs::read(path)).reading(path)? else {
        return Ok(Vec::new());
    };
    serde_json::from_slice(&bytes)
        .context(Exit::DataErr, format!("{} is corrupt", path.display()))
        .help("Delete it, and start hotspare-arbiter when it has been stopped for 66 seconds.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::{Epoch, Incarnation};

    const TEXT: &str = include_str!("../../../kdl-examples/three-node.kdl");
    const NODE: NodeId = NodeId(1);

    fn at(seconds: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_secs(seconds))
    }

    fn open(directory: &Path, text: &str) -> Result<ResourceGuard, Failure> {
        ResourceGuard::open(
            &Config::parse("cluster.kdl", text).unwrap(),
            directory,
            at(0),
        )
    }

    /// Returns the first reply if the renewal is refused.
    fn renew(
        guard: &mut ResourceGuard,
        seconds: u64,
        group: &str,
        covers: Option<u64>,
    ) -> Option<FrameBody> {
        let message = ToVoter::Renew {
            epoch: Epoch(1),
            incarnation: Incarnation { boot: 1, nonce: 1 },
            round: 0,
        };
        let mut replies = Vec::new();
        let admitted = guard.admit(
            at(seconds),
            NODE,
            GroupId::from_name(group),
            covers,
            &message,
            &mut replies,
        );
        guard.persist(at(seconds)).unwrap();
        (!admitted).then(|| replies.remove(0).body)
    }

    #[test]
    fn a_renamed_group_waits_for_the_old_lease_after_a_reboot() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(
            renew(
                &mut open(directory.path(), TEXT).unwrap(),
                0,
                "default",
                None
            ),
            None
        );
        let mut guard = open(
            directory.path(),
            &TEXT.replace("group \"default\"", "group \"web\""),
        )
        .unwrap();
        assert!(matches!(
            renew(&mut guard, 1, "web", None),
            Some(FrameBody::Resources(ResourceMessage::Reserved(_)))
        ));
        assert_eq!(renew(&mut guard, 2, "web", None), None);
    }

    #[test]
    fn the_senders_resources_count_and_not_the_configured_ones() {
        let directory = tempfile::tempdir().unwrap();
        let text =
            format!("{TEXT}group \"other\" {{ candidates \"alpha\"; unit \"a.service\"; }}\n");
        let mut guard = open(directory.path(), &text).unwrap();
        let members = ["a.service", "nginx.service"].map(ResourceId::from_name);
        let covers = digest(&members.into());
        for member in members {
            let reply = renew(&mut guard, 0, "other", Some(covers));
            assert_eq!(
                reply,
                Some(FrameBody::Resources(ResourceMessage::Query(covers)))
            );
            guard.add_member(NODE, GroupId::from_name("other"), Some(covers), member);
        }
        assert_eq!(renew(&mut guard, 0, "other", Some(covers)), None);
        let reply = renew(&mut guard, 1, "default", None);
        assert_eq!(
            reply,
            Some(FrameBody::Resources(ResourceMessage::Reserved(members[1])))
        );
    }

    #[test]
    fn a_corrupt_file_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        std::fs::write(directory.path().join("reservations.json"), "[[1,").unwrap();
        assert!(open(directory.path(), TEXT).is_err_and(|failure| failure.exit == Exit::DataErr));
    }
}
