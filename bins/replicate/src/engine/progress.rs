//! Estimates resync rates.

use crate::control::{ReplicaStatus, ResyncProgress};
use hotspare_core::NodeId;
use hotspare_ipc::ResyncSummary;
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum interval between samples.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The latest sample for each resyncing replica.
#[derive(Default)]
pub struct ResyncRates(BTreeMap<NodeId, Sample>);

/// One measurement of resync progress.
#[derive(Clone, Copy)]
struct Sample {
    at: Duration,
    left: u64,
    rate: u64,
}

impl ResyncRates {
    /// Samples the remaining bytes of each resync, at most once a second.
    pub fn sample(&mut self, now: Duration, left: &[(NodeId, u64)]) {
        self.0
            .retain(|node, _| left.iter().any(|(other, _)| other == node));
        for (node, left) in left {
            let fresh = Sample {
                at: now,
                left: *left,
                rate: 0,
            };
            let seen = self.0.entry(*node).or_insert(fresh);
            let span = now.saturating_sub(seen.at);
            if *left > seen.left {
                *seen = fresh; // the resync restarted
            } else if span >= SAMPLE_INTERVAL {
                let rate = u128::from(seen.left - left) * 1000 / span.as_millis();
                *seen = Sample {
                    rate: u64::try_from(rate).unwrap_or(u64::MAX),
                    ..fresh
                };
            }
        }
    }

    /// Returns the progress of `node`, which has `left` bytes to go.
    pub fn estimate(&self, node: NodeId, left: u64) -> ResyncProgress {
        let rate = self.0.get(&node).map_or(0, |sample| sample.rate);
        ResyncProgress {
            bytes_left: left,
            bytes_per_second: rate,
            seconds_left: left.checked_div(rate),
        }
    }
}

/// Returns the synchronous replica that is closest to being in sync, for a volume of `bytes`.
pub fn closest_to_sync(bytes: u64, copies: &[ReplicaStatus]) -> Option<ResyncSummary> {
    let coming = copies
        .iter()
        .filter(|copy| copy.behind.is_none())
        .filter_map(|copy| Some((copy, copy.resync?)));
    let (copy, resync) = coming.min_by_key(|(_, resync)| resync.bytes_left)?;
    let percent =
        (u128::from(bytes.saturating_sub(resync.bytes_left)) * 100).checked_div(bytes.into())?;
    Some(ResyncSummary {
        node: copy.node.clone(),
        percent: u8::try_from(percent).ok()?,
        seconds_left: resync
            .seconds_left
            .and_then(|seconds| seconds.try_into().ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_the_latest_interval() {
        let mut progress = ResyncRates::default();
        let node = NodeId(7);
        let at = Duration::from_millis;
        progress.sample(at(0), &[(node, 10_000)]);
        assert_eq!(
            progress.estimate(node, 10_000),
            ResyncProgress {
                bytes_left: 10_000,
                bytes_per_second: 0,
                seconds_left: None
            }
        );
        progress.sample(at(500), &[(node, 9000)]);
        assert_eq!(
            progress.estimate(node, 9000).bytes_per_second,
            0,
            "too soon to tell"
        );
        progress.sample(at(2000), &[(node, 6000)]);
        assert_eq!(
            progress.estimate(node, 5000),
            ResyncProgress {
                bytes_left: 5000,
                bytes_per_second: 2000,
                seconds_left: Some(2)
            }
        );
        progress.sample(at(3500), &[(node, 6000)]);
        assert_eq!(
            progress.estimate(node, 6000).seconds_left,
            None,
            "no progress"
        );
        progress.sample(at(4000), &[(node, 8000)]);
        assert_eq!(
            progress.estimate(node, 8000).bytes_per_second,
            0,
            "the resync restarted"
        );
        progress.sample(at(5000), &[]);
        assert!(progress.0.is_empty());
    }
}
