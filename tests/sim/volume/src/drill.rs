//! Disables one volume rule at a time and verifies that an invariant fails.

use hotspare_volume_sim::profile::Profile;
use hotspare_volume_sim::run;
use std::process::ExitCode;

/// Traces `seed` with the rule disabled, or searches for a seed that detects the fault.
#[cfg(feature = "faults")]
pub fn drill(name: &str, seed: Option<u64>, profiles: &[Profile], table: Option<&str>) -> ExitCode {
    use hotspare_volume::fault::disable_rule;
    let all: Vec<_> = seeded()
        .into_iter()
        .filter(|(fault, ..)| name.is_empty() || format!("{fault:?}") == name)
        .collect();
    if all.is_empty() {
        let names: Vec<_> = seeded()
            .iter()
            .map(|(fault, ..)| format!("{fault:?}"))
            .collect();
        eprintln!(
            "hotspare-volume-sim: unknown fault {name:?}; available faults: {}",
            names.join(", ")
        );
        return ExitCode::from(64);
    }
    if let Some(seed) = seed {
        disable_rule(Some(all[0].0));
        return crate::print_trace(profiles, seed);
    }
    let mut text = String::from(
        "| Fault | Rule | Effect | Detected by | Profile | Runs | CPU s |\n|---|---|---|---|---|---|---|\n",
    );
    let next = std::sync::atomic::AtomicUsize::new(0);
    let found = std::sync::Mutex::new(std::collections::BTreeMap::new());
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                while let Some((at, (fault, rule, _))) =
                    Some(next.fetch_add(1, std::sync::atomic::Ordering::Relaxed))
                        .and_then(|at| Some((at, all.get(at)?)))
                {
                    // The rules for restored disks matter only in profiles that restore disks, and those for the
                    // size only in profiles that grow.
                    let restores = ["R11", "R12"].contains(rule);
                    let fitting = profiles
                        .iter()
                        .filter(|profile| !restores || profile.restores.is_some())
                        .filter(|profile| *rule != "size" || profile.grows);
                    let row = match unit_test(*fault) {
                        Some(name) => Some(format!("unit test `{name}` | | | ")),
                        None => find_violation(*fault, &fitting.cloned().collect::<Vec<_>>()),
                    };
                    println!(
                        "{:<22} {}",
                        format!("{fault:?}"),
                        row.as_deref().unwrap_or("NOT FOUND")
                    );
                    found.lock().expect("not poisoned").insert(at, row);
                }
            });
        }
    });
    let found = found.into_inner().expect("not poisoned");
    for (at, (fault, rule, what)) in all.iter().enumerate() {
        let row = found[&at].as_deref().unwrap_or("**nothing** | | |");
        text += &format!("| {fault:?} | {rule} | {what} | {row} |\n");
    }
    let missed = found.values().filter(|row| row.is_none()).count();
    println!(
        "{} faults, {} found, {missed} not found",
        all.len(),
        all.len() - missed
    );
    if let Some(path) = table
        && let Err(error) = std::fs::write(path, text)
    {
        eprintln!("hotspare-volume-sim: cannot write {path}: {error}");
        return ExitCode::from(74);
    }
    if missed == 0 {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

#[cfg(not(feature = "faults"))]
pub fn drill(_: &str, _: Option<u64>, _: &[Profile], _: Option<&str>) -> ExitCode {
    let _ = run;
    eprintln!("hotspare-volume-sim: built without the feature `faults`; use `make faults`");
    ExitCode::from(64)
}

/// Runs seeds in all profiles until an invariant fails or three minutes of CPU time have passed.
#[cfg(feature = "faults")]
fn find_violation(
    fault: hotspare_volume::fault::VolumeFault,
    profiles: &[Profile],
) -> Option<String> {
    hotspare_volume::fault::disable_rule(Some(fault));
    let (began, mut runs) = (cpu(), 0_usize);
    while cpu() - began < 180.0 {
        let profile = &profiles[runs % profiles.len()];
        let seed = 1 + (runs / profiles.len()) as u64;
        runs += 1;
        if let Some(text) = run(profile, seed, false).broken {
            let invariant = text.split(':').next().unwrap_or_default();
            let invariant = if invariant.contains(' ') {
                format!("assert: {invariant}")
            } else {
                invariant.to_owned()
            };
            return Some(format!(
                "{invariant} | {} | {runs} | {:.2}",
                profile.name,
                cpu() - began
            ));
        }
    }
    None
}

/// Names the unit test for a fault that is too rare for random seeds.
#[cfg(feature = "faults")]
fn unit_test(fault: hotspare_volume::fault::VolumeFault) -> Option<&'static str> {
    use hotspare_volume::fault::VolumeFault as F;
    match fault {
        F::RollbackBySequenceOnly => {
            Some("a_restored_primary_is_detected_by_its_peer_and_steps_down")
        }
        F::SequenceIgnoresHotWrites => Some("the_sequence_advances_while_an_extent_is_hot"),
        F::ClearsBeforeHistoryMark => {
            Some("a_superblock_from_before_the_peers_mark_allows_no_clear")
        }
        F::IntactTooEarly => Some("a_pair_is_intact_only_after_both_sides_have_flushed"),
        F::IntactAfterDiskError => Some("a_disk_error_causes_a_full_comparison"),
        F::StaleRecordUsed => Some("a_missing_or_stale_record_causes_a_full_comparison"),
        _ => None,
    }
}

/// CPU time of this thread, in seconds.
#[cfg(feature = "faults")]
fn cpu() -> f64 {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap_or_default();
    text.split(' ')
        .next()
        .and_then(|nanos| nanos.parse::<u64>().ok())
        .unwrap_or(0) as f64
        / 1e9
}

/// All faults: the rule, and what happens instead.
#[cfg(feature = "faults")]
fn seeded() -> Vec<(
    hotspare_volume::fault::VolumeFault,
    &'static str,
    &'static str,
)> {
    use hotspare_volume::fault::VolumeFault as F;
    vec![
        (
            F::AckWithoutPeers,
            "R1, D1",
            "a write is acknowledged when this replica has it",
        ),
        (
            F::AckWithoutLocal,
            "R1",
            "a write is acknowledged when the others have it",
        ),
        (
            F::FlushWithoutPeers,
            "R1",
            "a flush is acknowledged when this disk is flushed",
        ),
        (
            F::FlushWithoutLocal,
            "R1",
            "a flush is acknowledged when the other disks are flushed",
        ),
        (
            F::SkipsPeerFlush,
            "R1",
            "a flush is skipped when only the local disk has nothing to flush",
        ),
        (
            F::FlushedTooEarly,
            "R1",
            "a replica confirms a flush before it completes",
        ),
        (
            F::ReadsUnacked,
            "R1",
            "a read returns a write that the other replicas lack",
        ),
        (
            F::OnlyChosenCounts,
            "D1, D4",
            "writes wait for a joining replica only after the vote",
        ),
        (
            F::LastRequestOnly,
            "D4",
            "a withdrawn in-sync request is ignored while it is still in transit",
        ),
        (
            F::OneRequestIsEnough,
            "D0",
            "a node joins the in-sync set when only one of its volumes is ready",
        ),
        (
            F::OwnRequestForgotten,
            "D0",
            "a volume ignores its own in-sync request while other volumes request a smaller set",
        ),
        (F::NoIntent, "R4", "a write does not wait for its intent"),
        (
            F::NoIntentAtReplica,
            "R4",
            "a replica's write does not wait for its intent",
        ),
        (
            F::IntentToOldPeer,
            "R4",
            "an intent is announced to a peer that does not know the message",
        ),
        (
            F::ClearedWhenAcked,
            "R4",
            "dirty bits are cleared on acknowledgement, without a flush",
        ),
        (
            F::FlushCoversIncomplete,
            "R4",
            "a flush is taken to cover writes that were on their way to the disk",
        ),
        (
            F::ClearedByEither,
            "R4",
            "dirty bits are cleared when only one side has flushed",
        ),
        (
            F::ServesBeforeResync,
            "R4, D8",
            "a new primary serves data that an in-sync replica may lack",
        ),
        (
            F::TargetStaysConsistent,
            "R5",
            "a resync target stays marked consistent",
        ),
        (
            F::JoinsTooEarly,
            "R5",
            "a replica joins before all is copied",
        ),
        (
            F::JoinsWithoutFlush,
            "R5",
            "a replica joins with its cache not flushed",
        ),
        (
            F::InSyncTooEarly,
            "R5, D4",
            "a replica is in sync before it has flushed as far as the others",
        ),
        (
            F::OwnBitsOnly,
            "R5, D8",
            "what the other side has marked is not copied",
        ),
        (
            F::CopyWithoutLock,
            "R5",
            "a resync reads a block while it is being written",
        ),
        (
            F::ComparedIsSame,
            "R5",
            "a compared block is assumed to match",
        ),
        (
            F::HoleOnOneSide,
            "R5",
            "a hole on the primary is assumed to be one on the replica too",
        ),
        (
            F::PartlyZeroedIsDone,
            "R5",
            "a partly discarded block is not resynced",
        ),
        (F::NoLocks, "R8", "writes that overlap race at the primary"),
        (
            F::NoLocksAtReplica,
            "R8",
            "writes that overlap race at a replica",
        ),
        (
            F::OldEpochsWrite,
            "D6",
            "a replica accepts writes from an earlier epoch",
        ),
        (
            F::EpochNotKept,
            "D6, R5",
            "a replica reports state that is not durable yet",
        ),
        (
            F::NoDrain,
            "D7",
            "a session begins while writes of the last one are in flight",
        ),
        (
            F::FlushIsNoBarrier,
            "async",
            "an asynchronous replica continues while it flushes",
        ),
        (
            F::FuaIsNoBarrier,
            "async",
            "an asynchronous replica continues while a durable write is in flight",
        ),
        (
            F::FlushSkipsAsyncReplica,
            "async",
            "a flush is not sent to an asynchronous replica that is finishing its resync",
        ),
        (F::GrowsUnzeroed, "size", "added space is not zeroed"),
        (
            F::GrowsUnconfirmed,
            "size",
            "a larger size is shown before the other replicas have it on disk",
        ),
        (
            F::ClearsBeyond,
            "size",
            "a replica that matches up to the old size is assumed to match beyond it",
        ),
        (
            F::SizeNotTaken,
            "size",
            "a replica that joins keeps the size that it has",
        ),
        (
            F::RollbackBySequenceOnly,
            "R11",
            "only a replica's current position is checked, not its history",
        ),
        (
            F::FlushBeforeSuperblock,
            "R11",
            "a flush completes before the history counter records its write intents",
        ),
        (
            F::FuaBeforeSuperblock,
            "R11",
            "a FUA write completes before the history counter records its write intent",
        ),
        (
            F::ThirdReplicaIgnored,
            "R11",
            "a replica learns the history of only its direct peers",
        ),
        (
            F::SequenceIgnoresHotWrites,
            "R11",
            "the history counter does not advance while the same regions are rewritten",
        ),
        (
            F::CopiesBeforeServing,
            "R11",
            "an out-of-sync replica is resynced from an unverified primary",
        ),
        (
            F::BitmapsSurviveRollback,
            "R11",
            "a restored replica gets a partial resync instead of a full one",
        ),
        (
            F::ClearsBeforeHistoryMark,
            "R11",
            "dirty bits are cleared on disk before the peer's history is stored",
        ),
        (
            F::SamplesUnread,
            "R11",
            "a disk restored without its metadata is not detected",
        ),
        (
            F::SamplesStay,
            "R11",
            "a sample stays valid while its region is written",
        ),
        (
            F::SampledUnflushed,
            "R11",
            "a sample covers data that is not durable yet",
        ),
        (
            F::VotersForget,
            "R12",
            "a replica that starts alone is not checked against the voters' checkpoint",
        ),
        (
            F::CheckpointTooEarly,
            "R12",
            "the voters record a checkpoint that an in-sync replica lacks",
        ),
        (
            F::UnknownIsIntact,
            "R13",
            "a standby that lost power claims to have kept its writes",
        ),
        (
            F::IncompleteWritesSkipped,
            "R13",
            "the incomplete writes of a running primary are not resynced",
        ),
        (
            F::RecordedWritesSkipped,
            "R13",
            "the incomplete writes of a crashed primary are not resynced",
        ),
        (
            F::FlushOutcomeAssumed,
            "R13",
            "a flush that was in flight during a crash is assumed to have succeeded",
        ),
        (
            F::IntactTooEarly,
            "R13",
            "a pair is intact as soon as the standby has joined",
        ),
        (
            F::IntactAfterRemoval,
            "R13",
            "a pair stays intact while writes complete without the standby",
        ),
        (
            F::IntactAfterDiskError,
            "R13",
            "a pair stays intact after a disk error",
        ),
        (F::StaleRecordUsed, "R13", "an old crash record is used"),
        (
            F::AcksAfterRevoke,
            "R10",
            "requests complete after I/O has been fenced",
        ),
        (
            F::VerifyWithoutLock,
            "verify",
            "a block is verified while it is being written",
        ),
        (
            F::VerifyOutOfTurn,
            "verify",
            "a replica verifies a block out of order",
        ),
    ]
}
