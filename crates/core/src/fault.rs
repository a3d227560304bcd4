//! Fault injection: disables one protocol rule at a time to verify that the simulator detects it (`make faults`).
//!
//! It needs the `faults` feature, which no shipped program uses. Without it, `is_disabled` is constant.

/// A rule that can be disabled. `docs/internals/protocol.md` lists the invariant that each one protects.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// V1: a prepare is refused while another node's lease is live.
    PrepareIgnoresLease,
    /// V1a: a release applies only to the lease term that it names.
    ReleaseOfAnything,
    /// V2: a restarted voter waits out what it may have forgotten.
    NoQuarantine,
    /// V3: a ballot below the promised one is not promised.
    PromiseGoesBack,
    /// V3: a value below the promised ballot is not accepted.
    AcceptBelowPromise,
    /// V1b: a value from another node does not replace a valid lease.
    AcceptIgnoresLease,
    /// V3: accepting a value starts the lease of its holder.
    AcceptGrantsNothing,
    /// V4: a renewal must match the recorded holder, incarnation and epoch.
    RenewAnyHolder,
    /// V4: a renewal is refused once another node was promised a higher ballot.
    RenewDespitePromise,
    /// A released lease term is never granted again.
    ReleasedIsRenewed,
    /// A delayed accept does not revive a released lease term.
    AcceptRevivesReleased,
    /// V5: votes count under the list of voters that the registers name.
    AnyVoters,
    /// V7: a voter counts with whichever clock ran slower.
    VoterCountsFast,
    /// V7: a promise to a node is never shortened, even if the configured lease is.
    PromiseShrinks,
    /// Only the proposer may use its ballot.
    ForeignBallotAccepted,
    /// H0: only a node that stands by, or waits at the gate, bids.
    IneligibleBids,
    /// H1: the value accepted under the highest ballot is built on.
    OldestValueWins,
    /// H1: a ballot is above every counter that was seen.
    CounterNotRaised,
    /// H1: every bid has a fresh incarnation.
    IncarnationReused,
    /// H15: a quorum override ends a suspension.
    SuspensionSurvivesOverride,
    /// H15: a holder whose own voter suffices is never suspended.
    SoloHolderSuspends,
    /// V8: a voter that lost its register waits before it joins again.
    JoinWithoutWaiting,
    /// V8: it first queries enough peer voters.
    JoinFromOnePeer,
    /// V8: it takes over the newest value that they accepted.
    JoinForgetsValue,
    /// H10: promises count for one lease.
    PromisesCountForEver,
    /// A majority is more than half.
    HalfIsEnough,
    /// One voter counts once.
    VotesCountTwice,
    /// H2: the lease counts from when the round was sent.
    CountFromAnswer,
    /// H2: belief ends before the voters' promise can (drift margin, kill at 33/48).
    NoDriftMargin,
    /// H2: answers count for the current round only.
    OldRoundsCount,
    /// H2: the shortest lease that the majority granted counts.
    OwnLeaseCounts,
    /// H3: a holder counts with whichever clock ran faster.
    HolderCountsSlow,
    /// H5: a successor renews before it acts.
    HandedIsHeld,
    /// H5: a release needs a stop proof.
    ReleaseWithoutProof,
    /// H6: a holder stops when it learns of a later epoch.
    LaterEpochIgnored,
    /// H8: the holder refreshes a voter that promised another node.
    NoRefresh,
    /// H9: a bid never asks a live holder.
    BidAsksHolder,
    /// A lease term that no gate claims is released.
    NoClaimTimeout,
    /// A lease term is not resumed after its teardown.
    ReadoptAfterTeardown,
    /// An expired lease term is not resumed.
    ReadoptTooLate,
    /// Renewal stops when the gate exits without a proof.
    AbandonedIsRenewed,
    /// A paused node does not take over automatically.
    PauseIgnored,
    /// A node backs off after a permanent service failure.
    NoBackoff,
    /// A handover waits for the stop proof.
    HandoverBeforeProof,
    /// F1: a fence proof covers only the incarnation that it names.
    ProofForAnyIncarnation,
    /// F1: a fence proof covers what was known when the action started.
    ProofForLaterIncarnation,
    /// F1: an unconfirmed fence action is not a proof.
    UnprovenCounts,
    /// F2: only an eligible node fences.
    IneligibleFences,
    /// F3: a fence proof for a voter applies to the boot in which it was last seen.
    CreditForAnyBoot,
    /// F4: the vote of a returning voter is required again.
    CreditOutlivesReturn,
    /// P1: the own voter alone is a quorum only for a term that has been claimed.
    SoloBeforeClaim,
    /// P1: a voter that has missed a value which the own voter chose alone is refreshed.
    SoloValueNotSpread,
    /// P3: under a promise, phase 1 needs the pinned node's voter.
    PromiseIgnoredInPrepare,
    /// P3: under a promise, phase 2 needs the pinned node's voter.
    PromiseIgnoredInAccept,
    /// P3: a new promise ends every open proposal.
    PromiseKeepsProposal,
    /// P3: a pin is sent only when it is durable.
    PinEchoedBeforeStored,
    /// P4: a pin needs the promise of every candidate.
    PinWithoutEchoes,
    /// P4: a pin needs a refresh that began after the last promise.
    PinWithoutRefresh,
    /// P5: a pin is not resumed with other candidates or voters.
    PinSurvivesReconfiguration,
    /// P6: a promise is released only when the grants of the own voter alone have expired.
    UnpinWithoutWaiting,
    /// P6: a promise is released only when a majority has the holder's value.
    UnpinWithoutRefresh,
    /// P7: a pinned primary is not fenced.
    PinnedIsFenced,
    /// P8: there is no takeover from a node that is heard.
    TakeoverWhileHeard,
    /// P8: an operator's confirmation ends with its request.
    TakeoverOutlivesRequest,
    /// P9: a takeover outbids the ballots that only the old primary's voter has seen.
    TakeoverKeepsBallot,
    /// P11: a holder does not outbid a takeover with its own voter.
    SoloOutbidsTakeover,
    /// P12: a standby stores that it was dropped.
    DropForgotten,
    /// P13: a solo holder's voter does not recover the other in-sync replicas.
    SoloSetRecovered,
    /// P14: a candidate without the promise learns it from the registers.
    PinMarkIgnored,
    /// V13: a voter merges its peers' registers after a boot.
    NoCatchUp,
    /// A1: a standby bids alone only if the addresses do not answer.
    VacancyAssumed,
    /// D1: writes also wait for sets that may have been chosen.
    OnlyChosenCounts,
    /// D3: writes wait for a replica until the voters have dropped it.
    DropsAtOnce,
    /// D5: an out-of-sync replica does not become primary.
    OutOfSyncPromoted,
    /// D5, H5: an out-of-sync replica does not receive a handover.
    HandoverToOutOfSync,
    /// U4: a set counts as recorded only when no other proposal can still be chosen.
    UnsettledIsRecorded,
    /// C1: a majority of the joint list is a majority of the old and of the new list.
    NoJointList,
    /// C2: a voter seals only when its grants under the old list have expired.
    SealWithoutWaiting,
    /// C2: a sealed voter does not answer the old list.
    SealAnswersOldList,
    /// C2: a seal survives a restart.
    SealForgotten,
    /// C3: a voter answers the new list only after its transfer.
    NewListBeforeTransfer,
    /// C3: a transfer reads a majority of the old voters.
    TransferFromMinority,
    /// C4: a transfer adopts the newest value.
    TransferForgetsValue,
    /// C4: V1 and V2 apply to what a transfer adopts.
    TransferIgnoresLease,
    /// Q1: a quorum disk replies only after its write has succeeded.
    DiskRepliesUnwritten,
    /// Q1: every grant increments the sector's grant counter.
    DiskGrantNotCounted,
    /// Q2: a changed grant counter counts as a lease that has just been granted.
    DiskChangeIgnored,
    /// Q3: a quorum disk does not grant a resource of another group's lease.
    DiskIgnoresResources,
    /// Q3: it reads all sectors again between a grant and its reply.
    DiskGrantUnconfirmed,
    /// Q4: an instance from before a quorum override does not vote.
    DiskIgnoresEra,
    /// Q4: a sector that went back in time is a lost register.
    DiskRollbackIgnored,
    /// M1, V9: a lease belongs to one boot of one machine.
    AnyMachine,
    /// A new override does not list voters that have been restored.
    RestoredVotersStayLost,
    /// F7: a voter that is still waiting to join does not end its peer's double vote.
    CreditEndsEarly,
    /// F7: a node whose voter is missing is fenced even if its lease client is reachable.
    HellosPreventFencing,
    /// V10: the register of a group that missed changes of the voters does not stop the voter.
    OutdatedRegisterRefuses,
    /// V11: a returning node copies from a majority of the current voters.
    ReadmissionFromMinority,
    /// V12: the voters that remain after a quorum override merge their registers.
    SurvivorsNotMerged,
    /// D9: the recent replies of a majority supersede older ones.
    DeadVoterCounts,
    /// H8: the holder refreshes a voter whose ballot is behind.
    RenewalsIgnoreBallots,
}

/// Defines `is_disabled` and, with the calling crate's `faults` feature, `disable_rule` for a set of rules.
#[macro_export]
macro_rules! define_fault_switch {
    ($fault:ident) => {
        #[cfg(feature = "faults")]
        mod switch {
            use super::$fault;
            use std::cell::Cell;

            thread_local! {
                static DISABLED: Cell<Option<$fault>> = const { Cell::new(None) };
            }

            /// Disables the rule on this thread until the next call.
            pub fn disable_rule(fault: Option<$fault>) {
                DISABLED.set(fault);
            }

            pub(crate) fn is_disabled(fault: $fault) -> bool {
                DISABLED.get() == Some(fault)
            }
        }

        #[cfg(feature = "faults")]
        pub use switch::disable_rule;
        #[cfg(feature = "faults")]
        pub(crate) use switch::is_disabled;

        #[cfg(not(feature = "faults"))]
        pub(crate) const fn is_disabled(_: $fault) -> bool {
            false
        }
    };
}

define_fault_switch!(Fault);
