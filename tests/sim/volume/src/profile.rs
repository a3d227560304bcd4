//! Simulation profiles.

#[derive(Clone, Debug)]
pub struct Profile {
    pub name: &'static str,
    pub nodes: usize,
    /// The number of asynchronous replicas, which are the last nodes.
    pub asynchronous: usize,
    /// The client issues overlapping writes.
    pub overlaps: bool,
    pub disk_errors: bool,
    /// The volume can grow.
    pub grows: bool,
    /// Connections break briefly, and the last replica is slow and partitioned during a resize.
    pub cut_short: bool,
    /// The group has a second volume with independent in-sync requests.
    pub siblings: bool,
    /// Messages between the engine and the lease client can be delayed.
    pub delayed_control: bool,
    /// Programs are replaced as an upgrade does it, and not only killed.
    pub upgrades: bool,
    /// Half of the faults are crashes of an engine that restarts at once.
    pub crashes: bool,
    /// Pages of the bitmap rot.
    pub rot: bool,
    /// Disks are restored offline, to at least this many milliseconds before the last flush.
    pub restores: Option<u64>,
    /// The metadata is external and can be restored separately.
    pub apart: bool,
    /// Something goes wrong about twice as often as this.
    pub fault_every_ms: u64,
    /// How long things go wrong in a run.
    pub faults_for_ms: u64,
}

impl Profile {
    /// Returns whether this node's replica is asynchronous.
    pub fn is_asynchronous(&self, node: usize) -> bool {
        node + self.asynchronous >= self.nodes
    }
}

/// The minimum age of a detectable snapshot, in milliseconds.
const AGE: u64 = 250;

pub fn all() -> Vec<Profile> {
    let base = Profile {
        name: "two-copies",
        nodes: 2,
        asynchronous: 0,
        overlaps: false,
        disk_errors: false,
        grows: false,
        cut_short: false,
        siblings: false,
        delayed_control: false,
        upgrades: false,
        crashes: false,
        rot: false,
        restores: None,
        apart: false,
        fault_every_ms: 800,
        faults_for_ms: 15_000,
    };
    vec![
        base.clone(),
        Profile {
            name: "overlaps",
            overlaps: true,
            ..base.clone()
        },
        Profile {
            name: "growing",
            nodes: 3,
            asynchronous: 1,
            grows: true,
            overlaps: true,
            ..base.clone()
        },
        Profile {
            name: "cut-short",
            nodes: 3,
            asynchronous: 1,
            grows: true,
            cut_short: true,
            overlaps: true,
            fault_every_ms: 400,
            faults_for_ms: 5_000, // it grows once
            ..base.clone()
        },
        Profile {
            name: "three-copies",
            nodes: 3,
            overlaps: true,
            ..base.clone()
        },
        Profile {
            name: "late-words",
            nodes: 3,
            delayed_control: true,
            overlaps: true,
            fault_every_ms: 300,
            ..base.clone()
        },
        Profile {
            name: "siblings",
            nodes: 3,
            siblings: true,
            delayed_control: true,
            overlaps: true,
            fault_every_ms: 300,
            ..base.clone()
        },
        Profile {
            name: "bad-disks",
            disk_errors: true,
            rot: true,
            ..base.clone()
        },
        Profile {
            name: "storm",
            nodes: 3,
            overlaps: true,
            disk_errors: true,
            rot: true,
            fault_every_ms: 200,
            ..base.clone()
        },
        Profile {
            name: "far",
            nodes: 3,
            asynchronous: 1,
            overlaps: true,
            rot: true,
            ..base.clone()
        },
        Profile {
            name: "upgrades",
            nodes: 3,
            asynchronous: 1,
            overlaps: true,
            upgrades: true,
            ..base.clone()
        },
        Profile {
            name: "restored",
            restores: Some(AGE),
            overlaps: true,
            ..base.clone()
        },
        Profile {
            name: "restored-three",
            nodes: 3,
            restores: Some(AGE),
            overlaps: true,
            rot: true,
            disk_errors: true,
            fault_every_ms: 400,
            ..base.clone()
        },
        Profile {
            name: "restored-far",
            nodes: 3,
            asynchronous: 1,
            grows: true,
            restores: Some(AGE),
            overlaps: true,
            ..base.clone()
        },
        Profile {
            name: "restored-apart",
            restores: Some(AGE),
            apart: true,
            overlaps: true,
            upgrades: true,
            ..base.clone()
        },
        Profile {
            name: "crashes",
            crashes: true,
            disk_errors: true,
            fault_every_ms: 300,
            ..base.clone()
        },
        Profile {
            name: "crashes-three",
            nodes: 3,
            crashes: true,
            overlaps: true,
            fault_every_ms: 300,
            ..base.clone()
        },
        Profile {
            name: "calm",
            overlaps: true,
            fault_every_ms: 3000,
            ..base
        },
    ]
}
