//! Journal messages for the events of a replica.

use hotspare_config::Config;
use hotspare_core::NodeId;
use hotspare_daemon::{Priority, record};
use hotspare_volume::{Event, PromotionError, ResizeError, SessionRefusal};

/// Logs `event` and returns the message.
pub fn log_event(config: &Config, group: &str, volume: &str, event: Event) -> String {
    let (id, priority, peer, message) = describe(config, volume, event);
    let mut fields = vec![
        ("GROUP", group.to_owned()),
        ("VOLUME", volume.to_owned()),
        ("REASON", message.clone()),
    ];
    fields.extend(peer.map(|peer| ("PEER", config.node_name(peer).to_owned())));
    record(id, priority, format!("volume {volume}: {message}"), &fields);
    message
}

fn describe(
    config: &Config,
    volume: &str,
    event: Event,
) -> (&'static str, Priority, Option<NodeId>, String) {
    use Priority::{Error, Info, Notice, Warning};
    use hotspare_daemon::message_id::*;
    let name = |node| config.node_name(node);

    match event {
        Event::Promoted { epoch } => (
            VOLUME_PROMOTED,
            Info,
            None,
            format!("promoted to primary, epoch {epoch}"),
        ),
        Event::Serving { epoch, after } => {
            let text = format!(
                "serving, epoch {epoch}: in-sync replicas were reconciled in {} ms",
                after.as_millis()
            );
            (VOLUME_SERVING, Notice, None, text)
        }
        Event::PromotionRefused { epoch, why } => {
            let text = format!(
                "cannot promote this replica in epoch {epoch}: {}",
                describe_promotion_error(volume, why)
            );
            (VOLUME_REFUSED, Error, None, text)
        }
        Event::Frozen { peer } => (
            VOLUME_FROZEN,
            Warning,
            Some(peer),
            format!("writes are waiting for the replica on {}", name(peer)),
        ),
        Event::Thawed { after } => (
            VOLUME_THAWED,
            Notice,
            None,
            format!("writes resumed after {} ms", after.as_millis()),
        ),
        Event::Dropped { peer } => {
            let text = format!(
                "the replica on {} is out of sync; continuing without it",
                name(peer)
            );
            (REPLICA_DROPPED, Warning, Some(peer), text)
        }
        Event::ResyncBegins {
            peer,
            blocks,
            bytes,
        } => {
            let text = format!(
                "resyncing {blocks} blocks (up to {bytes} bytes) to {}",
                name(peer)
            );
            (REPLICA_RESYNC, Info, Some(peer), text)
        }
        Event::Joined { peer } => (
            REPLICA_JOINED,
            Notice,
            Some(peer),
            format!("the replica on {} is up to date", name(peer)),
        ),
        Event::Refused { peer, why } => {
            let text = format!(
                "the replica on {} refused replication: {}",
                name(peer),
                describe_refusal(volume, why)
            );
            (REPLICA_REFUSED, Error, Some(peer), text)
        }
        Event::TooSlow { peer } => {
            let text = format!(
                "the replica on {} is not responding; disconnected",
                name(peer)
            );
            (REPLICA_SLOW, Warning, Some(peer), text)
        }
        Event::LagExceeded { peer, lag } => {
            let text = format!(
                "the replica on {} exceeded its lag limit ({} bytes, {} ms behind) and will be resynced later",
                name(peer),
                lag.bytes,
                lag.span.as_millis()
            );
            (REPLICA_SLOW, Warning, Some(peer), text)
        }
        Event::Deposed { by } => (
            VOLUME_ENDED,
            Warning,
            None,
            format!("superseded by epoch {by}"),
        ),
        Event::IoShutDown { requests } => {
            let text = format!(
                "stopped serving I/O: failing {requests} pending requests and all further ones"
            );
            (VOLUME_ENDED, Info, None, text)
        }
        Event::Demoted { epoch } => (
            VOLUME_ENDED,
            Info,
            None,
            format!("demoted to standby after epoch {epoch}"),
        ),
        Event::DiskFailed => (
            VOLUME_DISK,
            Error,
            None,
            "I/O error on the backing disk".into(),
        ),
        Event::DiskHangs { after, sealed } => {
            let then = if sealed {
                "failing over to another replica"
            } else {
                "waiting, because no other node can take over or no request is blocked"
            };
            let text = format!(
                "the backing disk has not responded for {} ms: {then}",
                after.as_millis()
            );
            (VOLUME_DISK, Error, None, text)
        }
        Event::MetaFailed => (
            VOLUME_DISK,
            Error,
            None,
            "cannot write the metadata; retrying".into(),
        ),
        Event::GrowthBegins { from, to } => {
            let text =
                format!("growing from {from} to {to} bytes: zeroing the new space on all replicas");
            (VOLUME_GROWN, Info, None, text)
        }
        Event::Grown { size } => (
            VOLUME_GROWN,
            Notice,
            None,
            format!("resized to {size} bytes on all replicas"),
        ),
        Event::NotGrown { why } => (
            VOLUME_GROWN,
            Warning,
            None,
            format!("cannot resize: {}", describe_resize_error(config, why)),
        ),
        Event::VerifyBegins => (
            REPLICAS_VERIFIED,
            Info,
            None,
            "verifying all up-to-date replicas".into(),
        ),
        Event::Differs { peer, at, len } => {
            let text = format!("{len} bytes at offset {at} differ on {}", name(peer));
            (REPLICA_DIFFERS, Error, Some(peer), text)
        }
        Event::Verified {
            compared,
            differ,
            missed,
        } => {
            let missed: Vec<&str> = missed.iter().map(name).collect();
            let priority = match (differ, missed.is_empty()) {
                (0, true) => Notice,
                (0, false) => Warning,
                _ => Error,
            };
            (
                REPLICAS_VERIFIED,
                priority,
                None,
                describe_verification(compared, differ, &missed),
            )
        }
        Event::RolledBack { by } => {
            let text = format!(
                "the backing disk was rolled back, according to {}, possibly by a restore from backup. This node \
                 is not eligible until a full resync has finished",
                name(by)
            );
            (REPLICA_RESYNC, Error, Some(by), text)
        }
        Event::Inconsistent { peer } => {
            let text = format!(
                "inconsistent until the resync from {} has finished",
                name(peer)
            );
            (REPLICA_RESYNC, Notice, Some(peer), text)
        }
    }
}

/// Describes the result of a verification. `missed` lists the replicas that were unavailable for part of it.
pub fn describe_verification(compared: u64, differ: u64, missed: &[impl AsRef<str>]) -> String {
    let missed: Vec<&str> = missed.iter().map(AsRef::as_ref).collect();
    let absent = format!(
        "the replica on {} was disconnected or out of date",
        missed.join(" and on ")
    );
    match (compared, differ, missed.is_empty()) {
        (0, 0, true) => "there is no other replica to compare with".into(),
        (0, 0, false) => format!("nothing was compared: {absent}"),
        (_, 0, true) => format!("{compared} blocks were compared: all replicas are identical"),
        (_, 0, false) => format!("{compared} blocks were compared and are identical, but {absent}"),
        _ => format!("{differ} of {compared} blocks differed and are being resynced"),
    }
}

fn describe_resize_error(config: &Config, why: ResizeError) -> String {
    let name = |node| config.node_name(node);
    match why {
        ResizeError::NotPrimary => "this node is not the primary; run the command on the primary, \
             which `hotspare status` shows"
            .into(),
        ResizeError::InProgress => "a resize is already in progress".into(),
        ResizeError::Missing(node) => format!(
            "the replica on {} is disconnected or out of date",
            name(node)
        ),
        ResizeError::NoCapacity(node) => format!(
            "the replica on {} has no spare capacity; enlarge its backing and \
             restart its replication daemon",
            name(node)
        ),
        ResizeError::Failed => "I/O error while zeroing the new space".into(),
    }
}

fn describe_promotion_error(volume: &str, why: PromotionError) -> String {
    match why {
        PromotionError::Inconsistent => {
            "it is inconsistent, because its last resync did not finish".into()
        }
        PromotionError::LaterEpoch(epoch) => format!("it has seen the later epoch {epoch}"),
        PromotionError::OtherGeneration(generation) => {
            format!("it holds unrelated data (generation {generation:x})")
        }
        PromotionError::RolledBack => rollback_advice(volume),
    }
}

/// Explains how to recover from a rolled-back replica.
pub fn rollback_advice(volume: &str) -> String {
    format!(
        "the backing disk was rolled back or modified outside hotspare. A node with an up-to-date replica will become \
         primary. If there is none, accept this data with `hotspare force --volume {volume} --reason 'the disk was \
         restored'`, or with `hotspare volume create {volume} --first --again` if it predates the volume's first use"
    )
}

fn describe_refusal(volume: &str, why: SessionRefusal) -> String {
    match why {
        SessionRefusal::LaterEpoch(epoch) => format!("it has seen the later epoch {epoch}"),
        SessionRefusal::OtherGeneration(generation) => {
            format!(
                "it holds unrelated data (generation {generation:x}); recreate it there with `hotspare-replicate \
                 create {volume} --again`"
            )
        }
        SessionRefusal::OtherVolume => "it belongs to another volume".into(),
        SessionRefusal::NoCapacity(room) => {
            format!(
                "its capacity is only {room} bytes; enlarge its backing and \
             restart its replication daemon"
            )
        }
        SessionRefusal::Inconsistent => {
            "it is in the in-sync set but inconsistent; check its journal and its disk first".into()
        }
        SessionRefusal::RolledBack => "its disk was rolled back and needs a full resync".into(),
        SessionRefusal::PrimaryRolledBack => {
            "the local disk was rolled back, and the peer has newer data".into()
        }
        SessionRefusal::Busy => "it has not finished its own demotion".into(),
    }
}
