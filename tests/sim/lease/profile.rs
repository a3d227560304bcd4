//! Simulation profiles: cluster shape, network quality and clock behaviour.

use crate::outcomes::Scenario;
use std::time::Duration;

/// The shape of a simulated cluster.
#[derive(Clone, Debug)]
pub struct Profile {
    pub name: &'static str,
    /// Nodes that may hold; they come first.
    pub candidates: usize,
    /// Nodes in all. Every node votes, unless the voters change.
    pub voters: usize,
    pub groups: usize,
    /// One message in so many is lost; 0 = none.
    pub loss_one_in: u64,
    pub lease: Duration,
    /// How far a clock's rate may be off, in millionths; rho is 50 000.
    pub clock_spread_ppm: u64,
    /// Virtual machines can be paused, which stops their clocks.
    pub pauses: bool,
    /// The groups have replicated data.
    pub data: bool,
    /// A replica unit holds the data, instead of a volume.
    pub replica_unit: bool,
    /// The data is added later, at a different time on each node.
    pub data_later: bool,
    /// The candidates can fence each other.
    pub fences: bool,
    /// The cluster is a fence pair (F3, F4).
    pub fence_votes: bool,
    /// Uplinks fail and recover.
    pub uplinks: bool,
    /// A node's file names other voters for a while.
    pub lists: bool,
    /// The voters change repeatedly, starting with the first three nodes.
    pub changes: bool,
    /// Nodes disagree about placement.
    pub places: bool,
    /// How long the safety phase lasts.
    pub faults_for: Duration,
    /// Runs this scenario of [`crate::outcomes`], which draws its own shape and ignores the other settings.
    pub scenario: Option<Scenario>,
}

impl Profile {
    /// Whether leases bound anything: clocks within rho and no paused machine. Otherwise only what does not rest on
    /// time is checked: registers, epochs, proofs, roles, healing.
    #[must_use]
    pub fn clocks_hold(&self) -> bool {
        self.clock_spread_ppm < 50_000 && !self.pauses
    }
}

/// The profiles that judge only outcomes.
#[must_use]
pub fn outcomes() -> Vec<Profile> {
    let base = all().remove(0);
    Scenario::ALL
        .map(|(scenario, name)| Profile {
            name,
            scenario: Some(scenario),
            ..base.clone()
        })
        .into()
}

/// The profiles that model systemd and check every invariant.
#[must_use]
pub fn all() -> Vec<Profile> {
    let base = Profile {
        name: "two-data-and-arbiter",
        candidates: 2,
        voters: 3,
        groups: 1,
        loss_one_in: 50,
        lease: Duration::from_secs(2),
        clock_spread_ppm: 48_000,
        pauses: false,
        data: false,
        replica_unit: false,
        data_later: false,
        fences: false,
        fence_votes: false,
        uplinks: false,
        lists: false,
        changes: false,
        places: false,
        faults_for: Duration::from_secs(120),
        scenario: None,
    };
    vec![
        base.clone(),
        Profile {
            name: "heavy-loss",
            loss_one_in: 4,
            ..base.clone()
        },
        Profile {
            name: "three-data",
            candidates: 3,
            ..base.clone()
        },
        Profile {
            name: "five-voters",
            candidates: 2,
            voters: 5,
            ..base.clone()
        },
        Profile {
            name: "short-lease",
            lease: Duration::from_millis(500),
            ..base.clone()
        },
        Profile {
            name: "two-groups",
            groups: 2,
            ..base.clone()
        },
        Profile {
            name: "storm",
            candidates: 3,
            voters: 5,
            loss_one_in: 2,
            lease: Duration::from_millis(500),
            faults_for: Duration::from_secs(30),
            ..base.clone()
        },
        Profile {
            name: "wild-clocks",
            clock_spread_ppm: 300_000,
            ..base.clone()
        },
        Profile {
            name: "paused-machines",
            pauses: true,
            ..base.clone()
        },
        Profile {
            name: "data",
            data: true,
            ..base.clone()
        },
        Profile {
            name: "data-comes-later",
            data: true,
            data_later: true,
            ..base.clone()
        },
        Profile {
            name: "fencing",
            fences: true,
            ..base.clone()
        },
        Profile {
            name: "two-and-a-fence",
            voters: 2,
            fences: true,
            fence_votes: true,
            data: true,
            ..base.clone()
        },
        Profile {
            name: "three-copies",
            candidates: 3,
            data: true,
            fences: true,
            ..base.clone()
        },
        Profile {
            name: "data-without-clocks",
            candidates: 3,
            data: true,
            pauses: true,
            clock_spread_ppm: 300_000,
            ..base.clone()
        },
        Profile {
            name: "replica-unit",
            data: true,
            replica_unit: true,
            loss_one_in: 6,
            ..base.clone()
        },
        Profile {
            name: "three-replica-units",
            candidates: 3,
            data: true,
            replica_unit: true,
            ..base.clone()
        },
        Profile {
            name: "uplinks",
            candidates: 3,
            uplinks: true,
            ..base.clone()
        },
        Profile {
            name: "other-voters",
            lists: true,
            ..base.clone()
        },
        Profile {
            name: "other-voters-of-five",
            voters: 5,
            lists: true,
            ..base.clone()
        },
        Profile {
            name: "changing-voters",
            voters: 5,
            groups: 2,
            changes: true,
            ..base.clone()
        },
        Profile {
            name: "changing-voters-with-data",
            candidates: 3,
            voters: 6,
            loss_one_in: 10,
            data: true,
            changes: true,
            ..base.clone()
        },
        Profile {
            name: "places",
            candidates: 3,
            voters: 5,
            places: true,
            ..base
        },
    ]
}
