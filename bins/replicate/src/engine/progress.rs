//! Estimates resync rates.

use crate::control::{Copy, Resync};
use hotspare_core::NodeId;
use hotspare_local::CatchingUp;
use std::collections::BTreeMap;
use std::time::Duration;

/// Minimum interval between samples.
const EVERY: Duration = Duration::from_secs(1);

/// The latest sample for each resyncing replica.
#[derive(Default)]
pub struct Progress(BTreeMap<NodeId, (Duration, u64, u64)>);

impl Progress {
    /// Samples the remaining bytes of each resync, at most once a second.
    pub fn look(&mut self, now: Duration, left: &[(NodeId, u64)]) {
        self.0.retain(|node, _| left.iter().any(|(other, _)| other == node));
        for (node, left) in left {
            let seen = self.0.entry(*node).or_insert((now, *left, 0));
            let span = now.saturating_sub(seen.0);
            if *left > seen.1 {
                *seen = (now, *left, 0); // the resync restarted
            } else if span >= EVERY {
                let rate = u128::from(seen.1 - left) * 1000 / span.as_millis();
                *seen = (now, *left, u64::try_from(rate).unwrap_or(u64::MAX));
            }
        }
    }

    /// Returns the progress of `node`, which has `left` bytes to go.
    pub fn of(&self, node: NodeId, left: u64) -> Resync {
        let rate = self.0.get(&node).map_or(0, |(.., rate)| *rate);
        Resync { bytes_left: left, bytes_per_second: rate, seconds_left: left.checked_div(rate) }
    }
}

/// Returns the synchronous replica that is closest to being in sync, for a volume of `bytes`.
pub fn nearest(bytes: u64, copies: &[Copy]) -> Option<CatchingUp> {
    let coming = copies.iter().filter(|copy| copy.behind.is_none()).filter_map(|copy| Some((copy, copy.resync?)));
    let (copy, resync) = coming.min_by_key(|(_, resync)| resync.bytes_left)?;
    let percent = (u128::from(bytes.saturating_sub(resync.bytes_left)) * 100).checked_div(bytes.into())?;
    Some(CatchingUp {
        node: copy.node.clone(),
        percent: u8::try_from(percent).ok()?,
        seconds_left: resync.seconds_left.and_then(|seconds| seconds.try_into().ok()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_covers_the_latest_interval() {
        let (mut progress, node) = (Progress::default(), NodeId(7));
        let at = Duration::from_millis;
        progress.look(at(0), &[(node, 10_000)]);
        assert_eq!(progress.of(node, 10_000), Resync { bytes_left: 10_000, bytes_per_second: 0, seconds_left: None });
        progress.look(at(500), &[(node, 9000)]);
        assert_eq!(progress.of(node, 9000).bytes_per_second, 0, "too soon to tell");
        progress.look(at(2000), &[(node, 6000)]);
        assert_eq!(progress.of(node, 5000), Resync { bytes_left: 5000, bytes_per_second: 2000, seconds_left: Some(2) });
        progress.look(at(3500), &[(node, 6000)]);
        assert_eq!(progress.of(node, 6000).seconds_left, None, "no progress");
        progress.look(at(4000), &[(node, 8000)]);
        assert_eq!(progress.of(node, 8000).bytes_per_second, 0, "the resync restarted");
        progress.look(at(5000), &[]);
        assert!(progress.0.is_empty());
    }
}
