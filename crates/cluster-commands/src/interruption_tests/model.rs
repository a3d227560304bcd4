//! A model of three hosts with one service, one volume and a client. It follows rules D0, D5 and R6.
//!
//! Every request takes one tick, in which a node may take over and the client writes. The scenarios `data-*` test the
//! real implementation of each request.

use hotspare_config::Group;
use hotspare_daemon::{Exit, Failure};
use hotspare_ipc::replica::{PeerProgress, SyncState};
use hotspare_ipc::status::volume::{ReplicaStatus, VolumeStatus};
use hotspare_ipc::{ControlReply, GroupStatus, NodeStatus, Role};
use hotspare_local_node::edit::parse;
use hotspare_local_node::revisions::{ConfigState, Revision};
use hotspare_remote::{NodeReply, NodeRequest};
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::volume::{
    DataFacts, DiskFacts, DiskIdentity, MigrationRole, ReplicaFacts, VolumeAction, VolumeState,
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

/// The standby comes first, so that it wins every race.
pub const NODES: [&str; 3] = ["beta", "alpha", "witness"];
pub const BYSTANDER: &str = "/dev/bystander";
/// The only write in the backup image.
pub const BACKUP: u64 = u64::MAX;
const INITIAL: Option<ReplicaFacts> = Some(ReplicaFacts {
    generation: 0,
    consistent: true,
});

type Writes = BTreeSet<u64>;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Disk {
    device: String,
    data: Writes,
    replica: Option<ReplicaFacts>,
    is_staged: bool,
}

#[derive(Clone, Default)]
pub struct Host {
    pub config: ConfigState,
    pub has_daemons: bool,
    pub is_standby: bool,
    replicates: bool,
    /// The service runs outside the cluster's control.
    pub is_standalone: bool,
    directory: Writes,
    /// Disks and image files, by path.
    pub disks: BTreeMap<String, Disk>,
    migration: Option<MigrationRole>,
    restoring: Option<String>,
}

#[derive(Clone, Default)]
pub struct World {
    pub hosts: BTreeMap<String, Host>,
    pub holder: Option<String>,
    /// A former holder that the next status still shows.
    pub stale_holder: Option<String>,
    pub epoch: u64,
    generation: u64,
    pub in_sync: Vec<String>,
    pub acknowledged: Writes,
    pub ticks: u64,
    /// Decides from its configuration and its data whether the service fails to start.
    pub is_broken: Option<fn(&Group, &Writes) -> bool>,
}

pub fn group(text: &str) -> Option<Arc<Group>> {
    static PARSED: Mutex<BTreeMap<String, Option<Arc<Group>>>> = Mutex::new(BTreeMap::new());
    let mut parsed = PARSED.lock().unwrap();
    parsed
        .entry(text.into())
        .or_insert_with(|| Some(parse(text).ok()?.groups.remove(0).into()))
        .clone()
}

pub fn backing(text: &str, node: &str) -> Option<String> {
    Some(
        group(text)?
            .volumes
            .first()?
            .backings
            .get(node)?
            .path
            .display()
            .to_string(),
    )
}

impl World {
    pub fn new() -> World {
        let disk = |path: &str, data: &[u64]| {
            (
                path.to_owned(),
                Disk {
                    device: path.into(),
                    data: data.iter().copied().collect(),
                    ..Disk::default()
                },
            )
        };
        let disks = [
            disk("/dev/a", &[]),
            disk("/dev/b", &[]),
            disk(BYSTANDER, &[0]),
            disk("/backup", &[BACKUP]),
        ];
        let host = |name| Host {
            is_standalone: name == "alpha",
            disks: disks.clone().into(),
            ..Host::default()
        };
        World {
            hosts: NODES.map(|name| (name.into(), host(name))).into(),
            ..World::default()
        }
    }

    pub fn host(&mut self, node: &str) -> &mut Host {
        self.hosts.get_mut(node).unwrap()
    }

    pub fn group(&self, node: &str) -> Option<Arc<Group>> {
        group(&self.hosts[node].config.active)
            .filter(|group| group.candidates.iter().any(|it| it == node))
    }

    fn running_replica(&mut self, node: &str) -> Option<&mut Disk> {
        let host = self.host(node);
        let path = backing(&host.config.active, node).filter(|_| host.replicates)?;
        host.disks
            .get_mut(&path)
            .filter(|disk| disk.replica.is_some())
    }

    fn data(&mut self, node: &str) -> &mut Writes {
        if self.hosts[node].is_standalone || self.group(node).unwrap().volumes.is_empty() {
            return &mut self.host(node).directory;
        }
        &mut self
            .running_replica(node)
            .expect("the primary's replica was stopped")
            .data
    }

    /// Returns the node on which the service runs.
    pub fn server(&mut self) -> Option<String> {
        let mut active = NODES
            .iter()
            .filter(|it| self.hosts[**it].is_standalone || self.holder.as_deref() == Some(it));
        let node = *active.next()?;
        assert_eq!(active.next(), None, "two nodes are active");
        let is_broken = self.is_broken.filter(|_| self.holder.is_some());
        (!is_broken.is_some_and(|is_broken| is_broken(&self.group(node).unwrap(), self.data(node))))
            .then(|| node.into())
    }

    fn bid(&mut self, node: &str) {
        let Some(group) = self.group(node).filter(|_| self.hosts[node].is_standby) else {
            return;
        };
        let generation = self.generation;
        let abandon = group.abandoned().filter(|it| it.generation == generation);
        let replica = self.running_replica(node).and_then(|disk| disk.replica);
        if group.volumes.is_empty() && (generation == 0 || group.removed_data == Some(generation)) {
            // The preferred node wins if it is ready, and a database has its data only there.
            if node != "alpha" && (group.replica.is_some() || self.hosts["alpha"].is_standby) {
                return;
            }
            self.generation = 0;
            self.in_sync.clear();
        } else if replica == INITIAL && (generation == 0 || abandon.is_some_and(|it| it.to == node))
        {
            self.generation = self.epoch + 1;
            self.in_sync = vec![node.into()];
            self.running_replica(node).unwrap().replica = Some(ReplicaFacts {
                generation: self.generation,
                consistent: true,
            });
        } else {
            let is_usable = group.volumes.is_empty()
                || replica
                    == Some(ReplicaFacts {
                        generation,
                        consistent: true,
                    });
            if !is_usable || abandon.is_some() || !self.in_sync.iter().any(|it| it == node) {
                return;
            }
        }
        self.holder = Some(node.into());
        self.epoch += 1;
        self.hosts
            .values_mut()
            .for_each(|host| host.is_standalone &= !host.has_daemons);
    }

    pub fn tick(&mut self) {
        self.ticks += 1;
        for node in NODES {
            if self.hosts.values().filter(|host| host.has_daemons).count() < 2 {
                self.holder = None;
            } else if self.holder.is_none() {
                self.bid(node);
            }
        }
        let Some(server) = self.server() else { return };
        let write = self.ticks;
        let data = self.data(&server).clone();
        if data == [BACKUP].into() {
            let mut files = self.hosts.values().flat_map(|host| &host.disks);
            let is_kept = files.any(|(path, file)| {
                path.starts_with("/kept") && file.data.is_superset(&self.acknowledged)
            });
            assert!(
                is_kept,
                "the restore kept no copy of the acknowledged writes"
            );
            self.acknowledged.clone_from(&data);
        }
        assert!(
            data.is_superset(&self.acknowledged),
            "{server} serves without all acknowledged writes"
        );
        self.data(&server).insert(write);
        self.acknowledged.insert(write);
        let Some(primary) = self
            .running_replica(&server)
            .cloned()
            .filter(|_| self.holder.is_some())
        else {
            return;
        };
        self.in_sync.clear();
        for node in NODES {
            let accepted = [0, self.generation];
            if let Some(disk) = self
                .running_replica(node)
                .filter(|it| accepted.contains(&it.replica.unwrap().generation))
            {
                *disk = Disk {
                    device: disk.device.clone(),
                    is_staged: false,
                    ..primary.clone()
                };
                self.in_sync.push(node.into());
            }
        }
    }

    fn status(&mut self, node: &str) -> GroupStatus {
        let is_primary = self.holder.is_some() && self.server().as_deref() == Some(node);
        let peer = PeerProgress {
            node: "beta".into(),
            state: SyncState::InSync,
            lag_bytes: None,
            clone_percent: None,
        };
        GroupStatus {
            name: "default".into(),
            role: if is_primary {
                Role::Primary
            } else {
                Role::Standby
            },
            holder: self.stale_holder.take().or(self.holder.clone()),
            quorum: true,
            copies: self.in_sync.clone(),
            replicas: vec![peer],
            ..GroupStatus::default()
        }
    }

    pub fn install(&mut self, node: &str, text: &str) {
        let history = self
            .hosts
            .values()
            .map(|host| host.config.revisions.clone())
            .max_by_key(Vec::len);
        let mut revisions = history.unwrap();
        if revisions.last().is_none_or(|last| last.digest != text) {
            revisions.push(Revision {
                number: revisions.len() as u64 + 1,
                digest: text.into(),
                ..Revision::default()
            });
        }
        let host = self.host(node);
        host.config = ConfigState {
            active: text.into(),
            edit: None,
            revisions,
        };
        host.replicates = host.has_daemons;
    }

    fn set_standby(&mut self, node: &str, is_standby: bool) {
        self.host(node).is_standby = is_standby;
        self.host(node).replicates |= is_standby;
        self.holder.take_if(|holder| holder == node && !is_standby);
    }

    /// A host with a data-change marker replicates, but does not bid.
    pub fn reboot(&mut self, node: &str, has_marker: bool) {
        self.holder.take_if(|holder| holder == node);
        let host = self.host(node);
        host.is_standby = host.has_daemons && !has_marker;
        host.replicates = host.has_daemons;
        host.is_standalone |= node == "alpha" && host.config.active.is_empty();
        self.tick();
    }

    /// Runs a request. One that `fails` stops halfway.
    pub fn handle(
        &mut self,
        node: &str,
        request: &NodeRequest,
        fails: bool,
    ) -> Result<NodeReply, Failure> {
        let mut reply = Value::Null;
        match request {
            NodeRequest::Volume {
                text, action, disk, ..
            } => {
                reply = self.volume_step(
                    node,
                    &backing(text, node).unwrap_or_default(),
                    action,
                    disk.as_ref(),
                    fails,
                )?;
            }
            _ if fails => return Err(Failure::new(Exit::No, "injected")),
            NodeRequest::ConfigState => {
                return Ok(NodeReply::ConfigState(self.hosts[node].config.clone()));
            }
            NodeRequest::Status => {
                let status = NodeStatus {
                    groups: vec![self.status(node)],
                    ..NodeStatus::default()
                };
                reply = json!(ControlReply::Status(status.into()));
            }
            NodeRequest::Install { text, .. } => self.install(node, text),
            NodeRequest::Start => {
                self.host(node).has_daemons = true;
                self.set_standby(node, true);
            }
            NodeRequest::Switchover { to, .. } => self.holder.clone_from(to),
            NodeRequest::Restarts { .. } => reply = json!(0),
            NodeRequest::Check { .. } | NodeRequest::Record { .. } => {}
            NodeRequest::Host { act } => match act {
                HostAction::RetireKeepalived { .. }
                | HostAction::InstallScripts { .. }
                | HostAction::CheckAddresses { .. }
                | HostAction::Reinstate { .. } => {
                    unreachable!("no plan here adopts")
                }
                HostAction::StopGroup { .. } => self.set_standby(node, false),
                HostAction::StartGroup { .. } => self.set_standby(node, true),
                HostAction::Configure { before, text } => {
                    assert!([before, text].contains(&&self.hosts[node].config.active));
                    self.install(node, text);
                }
                HostAction::Enable | HostAction::Note { .. } | HostAction::CheckUnits { .. } => {}
                HostAction::Withdraw { units, .. } => {
                    self.set_standby(node, false);
                    let host = self.host(node);
                    host.config = ConfigState::default();
                    host.has_daemons = false;
                    host.is_standalone = !units.is_empty();
                }
            },
            other => panic!("the model lacks {other:?}"),
        }
        Ok(NodeReply::Text {
            text: reply.to_string(),
        })
    }

    fn state(&mut self, node: &str) -> VolumeState {
        let peer = |node| ReplicaStatus {
            node,
            joined: true,
            counts: Some(true),
            ..ReplicaStatus::default()
        };
        let status = VolumeStatus {
            bytes: 1,
            copies: self.in_sync.iter().cloned().map(peer).collect(),
            ..VolumeStatus::default()
        };
        VolumeState {
            configured: backing(&self.hosts[node].config.active, node).is_some(),
            migration: self.hosts[node].migration,
            restoring: self.hosts[node].restoring.clone(),
            group: Some(self.status(node)),
            paused: false,
            repairing: false,
            generation: Some((self.epoch, format!("{:x}", self.generation))),
            capacity: Some(1 << 30),
            replica: self.running_replica(node).map(|_| status),
        }
    }

    fn volume_step(
        &mut self,
        node: &str,
        path: &str,
        action: &VolumeAction,
        planned: Option<&DiskIdentity>,
        fails: bool,
    ) -> Result<Value, Failure> {
        use VolumeAction::*;
        if *action == State {
            return Ok(json!(self.state(node)));
        }
        let is_mounted = self.holder.as_deref() == Some(node);
        let host = self.host(node);
        let mut disk = host.disks[path].clone();
        let writes = matches!(
            action,
            Create { .. } | Import(_) | WriteImage { .. } | RevertImage { .. }
        );
        let reads = matches!(
            action,
            Export(_) | Reclaim | SaveImage { .. } | Extend { .. }
        );
        if ((writes || reads) && planned.is_some_and(|it| it.device != disk.device))
            || (fails && !writes)
        {
            return Err(Failure::new(Exit::No, "injected"));
        }
        host.replicates &= !matches!(action, RevertImage { .. });
        let is_open = host.replicates
            && disk.replica.is_some()
            && backing(&host.config.active, node).as_deref() == Some(path);
        assert!(
            !(writes && is_open),
            "{node}: {action:?} while the replica runs"
        );
        match action {
            Drbd { .. } => unreachable!("no plan here adopts"),
            FindMissing { .. } => unreachable!("the model lists no files"),
            Survey => {
                let identity = DiskIdentity {
                    device: disk.device,
                    uuids: Vec::new(),
                };
                let content = (!disk.data.is_empty()).then(|| "data".into());
                let Disk {
                    replica, is_staged, ..
                } = disk;
                return Ok(json!(DiskFacts {
                    warning: None,
                    identity,
                    capacity: Some(1 << 30),
                    content,
                    replica,
                    is_staged
                }));
            }
            InspectData { .. } => {
                return Ok(json!(DataFacts {
                    running: vec!["app".into()],
                    ..DataFacts::default()
                }));
            }
            ListAccounts if !is_mounted => return Err(Failure::new(Exit::No, "not mounted")),
            ListAccounts | ResolveIds { .. } | AlignIds { .. } => return Ok(json!([])),
            CheckDisk {
                overwrite: false, ..
            } if !disk.data.is_empty() && !disk.is_staged => {
                return Err(Failure::new(Exit::No, "not empty"));
            }
            CheckDisk { size, .. } => return Ok(json!(size)),
            CheckImage { image } => return Ok(json!({"id": image, "content": "data"})),
            ChooseImagePath { .. } => return Ok(json!(format!("/kept{}", host.disks.len()))),
            Import(_) if fails => disk.data.clear(),
            Create { migration, .. } => {
                host.migration = *migration;
                disk.is_staged = *migration == Some(MigrationRole::Source);
                disk.replica = (!disk.is_staged).then(ReplicaFacts::default);
                disk.data.clear();
            }
            Import(_) => disk.data.clone_from(&host.directory),
            SetAside if host.migration.take().is_some() && !is_mounted => {
                disk.replica = disk.replica.or(INITIAL.filter(|_| disk.is_staged));
                host.directory.clear();
            }
            Export(_) | Reclaim => host.directory.clone_from(&disk.data),
            CancelExport if backing(&host.config.active, node).is_some() => host.directory.clear(),
            SaveImage { image } => drop(host.disks.insert(image.clone(), disk.clone())),
            WriteImage { image, id, .. } => {
                disk.data.clone_from(&host.disks[image].data);
                disk.replica = if fails {
                    Some(ReplicaFacts::default())
                } else {
                    INITIAL
                };
                host.restoring.clone_from(id);
            }
            RevertImage { saved } => {
                if disk.replica.is_some_and(|it| it.generation == 0) {
                    disk = host.disks[saved.as_ref().unwrap()].clone();
                }
                host.restoring = None;
            }
            EndRestore => host.restoring = None,
            StopUnits | StartUnits { .. } => host.is_standalone = *action != StopUnits,
            StopReplicas { .. } | StartReplicas => host.replicates = *action == StartReplicas,
            StopGroup | StartGroup => self.set_standby(node, *action == StartGroup),
            State
            | SetAside
            | CancelExport
            | CheckExportUnchanged
            | CheckExport
            | Extend { .. }
            | Readopt
            | ClearMountPoints
            | Resize
            | Trim => {}
        }
        self.host(node).disks.insert(path.into(), disk);
        if fails {
            Err(Failure::new(Exit::No, "injected"))
        } else {
            Ok(Value::Null)
        }
    }
}
