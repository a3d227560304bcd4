//! Seeded faults in the core (`hotspare_core::fault`) and its environment. `hotspare-sim --faults` enables them one at
//! a time and writes tests/faults.md.

#[cfg(feature = "faults")]
use hotspare_core::fault::Fault as F;
use std::cell::Cell;

/// Seeded faults in the daemons, gate, disk and units.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelFault {
    PromiseNotSynced,
    ValueNotSynced,
    MemoryForgotten,
    ProofWhilePopulated,
    ProofLeavesAddress,
    ProofOnce,
    GateIgnoresDeadline,
    GateOpensLate,
    GateLeavesAddress,
    ClaimNotMissed,
    DeadGateUnnoticed,
    GatePulledIn,
    RequisiteOnGate,
    StartsAnywhere,
    RoleWantedByBoot,
    StandbyUnordered,
    NoWayBackToStandby,
    GateOutlivesRole,
    FailureForgotten,
    OldGateEndsNewTerm,
    ServiceOutlivesRole,
    NoGiveUp,
    OldEpochsWrite,
    VotesUnjoined,
    StartsWritable,
    ReplicaOutlivesGate,
    RecordsBeforeWaiting,
    RecordsBeforeStamp,
    ReleasesBeforeRecord,
    StampUnchecked,
    ReloadReleasesLock,
    NoReservations,
    ReservationsForgotten,
    ExtendsBeforeGrant,
    ReleasesBeforeStop,
    SetEndsWithVolume,
}

thread_local! {
    static SEEDED: Cell<Option<ModelFault>> = const { Cell::new(None) };
}

/// Returns whether `fault` is enabled on this thread.
#[must_use]
pub fn is_seeded(fault: ModelFault) -> bool {
    SEEDED.get() == Some(fault)
}

/// One seeded fault.
#[derive(Clone, Copy, Debug)]
pub enum Seeded {
    #[cfg(feature = "faults")]
    Core(F),
    Model(ModelFault),
}

impl Seeded {
    /// Enables `fault` on this thread. `None` disables all faults.
    pub fn enforce(fault: Option<Seeded>) {
        SEEDED.set(match fault {
            Some(Seeded::Model(fault)) => Some(fault),
            _ => None,
        });
        #[cfg(feature = "faults")]
        hotspare_core::fault::disable_rule(match fault {
            Some(Seeded::Core(fault)) => Some(fault),
            _ => None,
        });
    }

    #[must_use]
    pub fn name(&self) -> String {
        match self {
            #[cfg(feature = "faults")]
            Seeded::Core(fault) => format!("{fault:?}"),
            Seeded::Model(fault) => format!("{fault:?}"),
        }
    }
}

/// Lists every fault with its rule and description.
#[must_use]
pub fn all() -> Vec<(Seeded, &'static str, &'static str)> {
    use ModelFault as M;
    let model = |fault, rule, what| (Seeded::Model(fault), rule, what);
    #[cfg(feature = "faults")]
    let mut all = core();
    #[cfg(not(feature = "faults"))]
    let mut all = Vec::new();
    all.extend([
        model(
            M::PromiseNotSynced,
            "V3",
            "a promise is given before it is on disk",
        ),
        model(
            M::ValueNotSynced,
            "V3",
            "a value is acknowledged before it is on disk",
        ),
        model(
            M::MemoryForgotten,
            "4.4",
            "a voter restarted within a boot forgets its lease and does not wait",
        ),
        model(
            M::ProofWhilePopulated,
            "H5",
            "the proof is given while processes of the role run",
        ),
        model(
            M::ProofLeavesAddress,
            "H5",
            "the proof is given while the address is up",
        ),
        model(
            M::ProofOnce,
            "H5",
            "only ExecStopPost= writes the stop proof, even if it is killed",
        ),
        model(
            M::GateIgnoresDeadline,
            "5",
            "the gate acts only when leased notifies it",
        ),
        model(
            M::GateOpensLate,
            "5",
            "a gate opens however old the last renewal is",
        ),
        model(
            M::GateLeavesAddress,
            "5",
            "at the kill step the address stays",
        ),
        model(
            M::ClaimNotMissed,
            "leased",
            "the lease is renewed although the gate left no claim",
        ),
        model(
            M::DeadGateUnnoticed,
            "leased",
            "a restarted lease client does not check for a running gate",
        ),
        model(
            M::GatePulledIn,
            "units",
            "the user's unit has BindsTo= on the gate",
        ),
        model(
            M::RequisiteOnGate,
            "units",
            "the user's unit has Requisite= on the gate: its start cancels the gate's stop",
        ),
        model(
            M::StartsAnywhere,
            "units",
            "the user's unit does not ask whether the gate is open",
        ),
        model(
            M::RoleWantedByBoot,
            "units",
            "multi-user.target wants the standby target",
        ),
        model(
            M::StandbyUnordered,
            "units",
            "the standby's own unit is not ordered after the primary's",
        ),
        model(
            M::NoWayBackToStandby,
            "units",
            "the gate's OnFailure does not start the standby target",
        ),
        model(
            M::GateOutlivesRole,
            "units",
            "neither the standby target nor the end of the primary stops the gate",
        ),
        model(
            M::ServiceOutlivesRole,
            "units",
            "the user's unit is neither PartOf the role nor stopped with the gate",
        ),
        model(M::NoGiveUp, "units", "the user's unit has no OnFailure"),
        model(
            M::FailureForgotten,
            "H9",
            "a failure during a pause is ignored on resume",
        ),
        model(
            M::VotesUnjoined,
            "F4",
            "one of two voters votes after a power cycle before it has heard the other",
        ),
        model(
            M::OldEpochsWrite,
            "D6",
            "a replica accepts writes from an earlier epoch",
        ),
        model(
            M::StartsWritable,
            "U1",
            "a replica unit that was primary starts writable",
        ),
        model(
            M::ReplicaOutlivesGate,
            "U2",
            "the gate and the proof do not kill the replica unit",
        ),
        model(
            M::RecordsBeforeWaiting,
            "U5",
            "a replica is recorded before writes wait for it",
        ),
        model(
            M::RecordsBeforeStamp,
            "U5",
            "a replica is recorded before it has the earlier writes",
        ),
        model(
            M::ReleasesBeforeRecord,
            "U6",
            "writes stop waiting for a replica before the smaller set is recorded",
        ),
        model(
            M::StampUnchecked,
            "U3, U7",
            "a restored replica unit is promoted",
        ),
        model(
            M::ReloadReleasesLock,
            "H13",
            "a restarted lease client releases a lock whose job is running",
        ),
        model(
            M::NoReservations,
            "G1",
            "a voter grants one resource to two groups",
        ),
        model(
            M::ReservationsForgotten,
            "G2",
            "a restarted voter forgets the group of a resource",
        ),
        model(
            M::ExtendsBeforeGrant,
            "G4",
            "a running group starts an addition before a renewal covers it",
        ),
        model(
            M::ReleasesBeforeStop,
            "G3",
            "a running group releases a resource before it has stopped",
        ),
        model(
            M::SetEndsWithVolume,
            "D5",
            "the in-sync set is discarded with the last volume",
        ),
        model(
            M::OldGateEndsNewTerm,
            "leased",
            "a gate's disconnection also ends the next lease term",
        ),
    ]);
    all
}

#[cfg(feature = "faults")]
fn core() -> Vec<(Seeded, &'static str, &'static str)> {
    let core = |fault, rule, what| (Seeded::Core(fault), rule, what);
    vec![
        core(
            F::PrepareIgnoresLease,
            "V1",
            "a prepare is granted while another node's lease is live",
        ),
        core(
            F::ReleaseOfAnything,
            "V1a",
            "any release ends the lease, whatever lease term it names",
        ),
        core(
            F::AcceptIgnoresLease,
            "V1b",
            "a value is accepted while another node's lease is live",
        ),
        core(F::NoQuarantine, "V2", "a restarted voter promises at once"),
        core(
            F::PromiseGoesBack,
            "V3",
            "a lower ballot is promised after a higher one",
        ),
        core(
            F::AcceptBelowPromise,
            "V3",
            "a value below the promised ballot is accepted",
        ),
        core(
            F::AcceptGrantsNothing,
            "V3",
            "accepting a value starts no lease",
        ),
        core(
            F::RenewAnyHolder,
            "V4",
            "any node can renew the recorded lease",
        ),
        core(
            F::RenewDespitePromise,
            "V4",
            "renewals go on after a higher promise to another node",
        ),
        core(
            F::ReleasedIsRenewed,
            "V4",
            "a late renewal revives a released lease term",
        ),
        core(
            F::AcceptRevivesReleased,
            "V3",
            "a late accept revives a released lease term",
        ),
        core(
            F::AnyVoters,
            "V5",
            "a node whose configuration names other voters counts their votes",
        ),
        core(
            F::NoJointList,
            "C1",
            "lease clients use the new list in place of the joint one",
        ),
        core(
            F::SealWithoutWaiting,
            "C2",
            "a voter seals while its grants under the old list are valid",
        ),
        core(
            F::SealAnswersOldList,
            "C2",
            "a sealed voter answers the old list",
        ),
        core(
            F::SealForgotten,
            "C2",
            "a restarted voter is no longer sealed",
        ),
        core(
            F::NewListBeforeTransfer,
            "C3",
            "a voter answers the new list before its transfer",
        ),
        core(
            F::TransferFromMinority,
            "C3",
            "a transfer reads fewer than a majority of the old voters",
        ),
        core(
            F::TransferForgetsValue,
            "C4",
            "a transfer does not adopt the newest value",
        ),
        core(
            F::TransferIgnoresLease,
            "C4",
            "a transfer adopts another node's ballot while a lease is live",
        ),
        core(
            F::PromiseShrinks,
            "V7",
            "a shorter lease of a new configuration shortens what was promised",
        ),
        core(
            F::VoterCountsFast,
            "V7",
            "a grant expires on the faster clock",
        ),
        core(
            F::ForeignBallotAccepted,
            "V6",
            "a node speaks for another node's ballot",
        ),
        core(
            F::IneligibleBids,
            "H0",
            "a node that does not stand by bids",
        ),
        core(
            F::OldestValueWins,
            "H1",
            "the value under the lowest ballot is built on",
        ),
        core(
            F::CounterNotRaised,
            "H1",
            "the next ballot is not above what was seen",
        ),
        core(
            F::IncarnationReused,
            "H1",
            "one value is proposed under two ballots",
        ),
        core(
            F::JoinWithoutWaiting,
            "V8",
            "a voter that lost its register joins again at once",
        ),
        core(
            F::JoinFromOnePeer,
            "V8",
            "a voter rejoins with the state of only one peer",
        ),
        core(
            F::JoinForgetsValue,
            "V8",
            "a rejoining voter adopts the highest promise but not the newest value",
        ),
        core(F::PromisesCountForEver, "H10", "promises of any age count"),
        core(
            F::HalfIsEnough,
            "quorum",
            "half of the voters count as a majority",
        ),
        core(
            F::VotesCountTwice,
            "quorum",
            "an answer that comes twice counts twice",
        ),
        core(
            F::CountFromAnswer,
            "H2",
            "the lease is measured from the reply instead of the request",
        ),
        core(
            F::NoDriftMargin,
            "H2",
            "the holder leaves no margin for clock drift",
        ),
        core(F::OldRoundsCount, "H2", "answers to earlier rounds count"),
        core(
            F::OwnLeaseCounts,
            "H2",
            "the longest lease granted counts, not the shortest",
        ),
        core(
            F::HolderCountsSlow,
            "H3",
            "the holder's lease expires on the slower clock",
        ),
        core(
            F::HandedIsHeld,
            "H5",
            "a named successor acts without a renewal of its own",
        ),
        core(
            F::ReleaseWithoutProof,
            "H5",
            "a lost lease is released without a proof",
        ),
        core(
            F::HandoverBeforeProof,
            "H5",
            "the successor is named before the proof",
        ),
        core(F::LaterEpochIgnored, "H6", "a holder ignores a later epoch"),
        core(
            F::NoRefresh,
            "H8",
            "a voter that was promised to another stays lost",
        ),
        core(
            F::BidAsksHolder,
            "H9",
            "a bid asks the live holder to hand over",
        ),
        core(
            F::NoClaimTimeout,
            "leased",
            "a lease term that no gate takes is renewed for ever",
        ),
        core(
            F::ReadoptAfterTeardown,
            "leased",
            "a restarted lease client resumes a term that has a stop proof",
        ),
        core(
            F::ReadoptTooLate,
            "leased",
            "a restarted lease client resumes a term after its kill deadline",
        ),
        core(
            F::SuspensionSurvivesOverride,
            "H15",
            "a suspended term is renewed after a quorum override",
        ),
        core(
            F::SoloHolderSuspends,
            "H15",
            "a pinned primary resumes with its own voter",
        ),
        core(
            F::AbandonedIsRenewed,
            "H5",
            "the lease is renewed although the gate exited without a stop proof",
        ),
        core(F::PauseIgnored, "pause", "a paused node bids"),
        core(
            F::NoBackoff,
            "give-up",
            "a node whose service failed bids again at once",
        ),
        core(
            F::ProofForAnyIncarnation,
            "F1",
            "a fencing proof ends the lease of any incarnation of the node",
        ),
        core(
            F::ProofForLaterIncarnation,
            "F1",
            "a fencing proof applies to the incarnation known at the end of the fence action",
        ),
        core(
            F::UnprovenCounts,
            "F1",
            "a fence agent that could not confirm counts as a proof",
        ),
        core(
            F::IneligibleFences,
            "F2",
            "an ineligible node fences another",
        ),
        core(
            F::CreditForAnyBoot,
            "F3",
            "a proof that a voter was off in a former boot counts as its vote",
        ),
        core(
            F::CreditOutlivesReturn,
            "F4",
            "a voter that is back counts as granted without being asked",
        ),
        core(
            F::SoloBeforeClaim,
            "P1",
            "a term that no gate has claimed is renewed by the own voter alone",
        ),
        core(
            F::SoloValueNotSpread,
            "P1",
            "a value that the own voter chose alone never reaches the others",
        ),
        core(
            F::PromiseIgnoredInPrepare,
            "P3",
            "phase 1 completes without the pinned node's voter",
        ),
        core(
            F::PromiseIgnoredInAccept,
            "P3",
            "phase 2 completes without the pinned node's voter",
        ),
        core(
            F::PromiseKeepsProposal,
            "P3",
            "a proposal from before the promise continues",
        ),
        core(
            F::PinEchoedBeforeStored,
            "P3",
            "a pin is sent before it is durable",
        ),
        core(
            F::PinWithoutEchoes,
            "P4",
            "a pin is effective without the promises of the other candidates",
        ),
        core(
            F::PinWithoutRefresh,
            "P4",
            "a pin is effective without a refresh after the last promise",
        ),
        core(
            F::PinSurvivesReconfiguration,
            "P5",
            "a pin is resumed with other candidates or voters",
        ),
        core(
            F::UnpinWithoutWaiting,
            "P6",
            "a promise is released while a grant of the own voter alone is valid",
        ),
        core(
            F::UnpinWithoutRefresh,
            "P6",
            "a promise is released before a majority has the holder's value",
        ),
        core(F::PinnedIsFenced, "P7", "a standby fences a pinned primary"),
        core(
            F::TakeoverWhileHeard,
            "P8",
            "a takeover from a reachable node is accepted",
        ),
        core(
            F::TakeoverOutlivesRequest,
            "P8",
            "an operator's confirmation remains after its request has ended",
        ),
        core(
            F::TakeoverKeepsBallot,
            "P9",
            "a takeover does not outbid the old primary's register",
        ),
        core(
            F::SoloOutbidsTakeover,
            "P11",
            "an old primary that was only cut off outbids its successor",
        ),
        core(
            F::DropForgotten,
            "P12",
            "a restarted standby forgets that it is out of sync",
        ),
        core(
            F::SoloSetRecovered,
            "P13",
            "a primary that ran alone recovers an outdated in-sync set",
        ),
        core(
            F::PinMarkIgnored,
            "P14",
            "a restored candidate takes over from a pinned primary",
        ),
        core(
            F::NoCatchUp,
            "V13",
            "a reverted voter votes with its old register",
        ),
        core(
            F::VacancyAssumed,
            "A1",
            "a firewall between the nodes causes a second holder",
        ),
        core(
            F::DiskRepliesUnwritten,
            "Q1",
            "a quorum disk replies before its write has succeeded",
        ),
        core(
            F::DiskGrantNotCounted,
            "Q1",
            "a grant does not increment the sector's counter",
        ),
        core(
            F::DiskChangeIgnored,
            "Q2",
            "an instance ignores the grants of the other one",
        ),
        core(
            F::DiskIgnoresResources,
            "Q3",
            "a quorum disk grants one resource to two groups",
        ),
        core(
            F::DiskGrantUnconfirmed,
            "Q3",
            "a grant is answered without another read",
        ),
        core(
            F::DiskIgnoresEra,
            "Q4",
            "an instance from before a quorum override votes",
        ),
        core(
            F::DiskRollbackIgnored,
            "Q4",
            "a sector that was restored from a snapshot is used",
        ),
        core(
            F::OnlyChosenCounts,
            "D1, D4",
            "writes wait for a joining replica only after the vote",
        ),
        core(
            F::DropsAtOnce,
            "D3",
            "writes stop waiting for a lost replica before the vote",
        ),
        core(F::OutOfSyncPromoted, "D5", "an out-of-sync node takes over"),
        core(
            F::HandoverToOutOfSync,
            "D5, H5",
            "a switchover targets an out-of-sync node",
        ),
        core(
            F::AnyMachine,
            "M1, V9",
            "a clone of a node is treated as that node",
        ),
        core(
            F::RestoredVotersStayLost,
            "force",
            "a new override voids the registers of restored voters",
        ),
        core(
            F::CreditEndsEarly,
            "F7",
            "the double vote ends while the peer is still waiting to join",
        ),
        core(
            F::HellosPreventFencing,
            "F7",
            "a peer without a voter is not fenced while it sends hellos",
        ),
        core(
            F::OutdatedRegisterRefuses,
            "V10",
            "the old register of a group that is added again is refused",
        ),
        core(
            F::ReadmissionFromMinority,
            "V11",
            "a returning node copies from half of the voters, and only once",
        ),
        core(
            F::SurvivorsNotMerged,
            "V12",
            "after an override, a majority overlooks the last in-sync set",
        ),
        core(
            F::DeadVoterCounts,
            "D9",
            "the last value of a dead voter keeps a standby from bidding",
        ),
        core(
            F::RenewalsIgnoreBallots,
            "H8",
            "the holder does not notice a restored voter",
        ),
        core(
            F::UnsettledIsRecorded,
            "U4",
            "a set counts as recorded while another proposal is open",
        ),
    ]
}
