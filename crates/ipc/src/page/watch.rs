//! Lets programs other than the gate follow a lease term on its page. They check it before every externally visible
//! action, because the machine may have been frozen for longer than the lease (R10).

use super::{PageError, PageReader, path};
use hotspare_core::lease::LeaseTerm;
use hotspare_core::{Epoch, Incarnation, Timestamp, Timetable};
use std::time::Duration;

/// A suspension can end at any time.
const SUSPENDED_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The state of a lease term relative to its deadlines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseState {
    Valid,
    /// Past 28/48 of the lease: no operation starts or completes until it is renewed.
    Expiring,
    /// Past 33/48 of the lease or the end of a suspension, released or superseded.
    Expired,
}

/// Follows the deadline of one lease term in the lease page.
pub struct LeaseWatch {
    page: PageReader,
    last: LeaseTerm,
}

impl LeaseWatch {
    /// Watches this node's lease term in `group`.
    ///
    /// Fails if the page is missing or the lease is not held.
    pub fn open(group: &str) -> Result<LeaseWatch, PageError> {
        let page = PageReader::open(&path(group))?;
        LeaseWatch::on(page).ok_or_else(|| PageError::NotHeld {
            group: group.into(),
        })
    }

    /// Watches the lease term on `page`, if it is held.
    #[must_use]
    pub fn on(page: PageReader) -> Option<LeaseWatch> {
        let last = page.read().filter(|lease_term| lease_term.held)?;
        Some(LeaseWatch { page, last })
    }

    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.last.value.incarnation
    }

    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.last.value.epoch
    }

    /// Returns the timetable of the last grant.
    #[must_use]
    pub fn timetable(&self) -> Timetable {
        Timetable::new(self.last.lease)
    }

    /// Returns whether the group is frozen, according to the last check.
    #[must_use]
    pub fn is_suspended(&self, now: Timestamp) -> bool {
        self.last.is_suspended(now)
    }

    /// Reads the page. If it is torn, the previous contents apply.
    pub fn check(&mut self, now: Timestamp) -> LeaseState {
        let current = self.page.read().unwrap_or(self.last);
        if !current.held || current.value.incarnation != self.last.value.incarnation {
            return LeaseState::Expired;
        }
        self.last = current;
        let past = |span| now.any_past(current.sent.plus(span));
        match (
            now.any_past(current.kill_at()),
            past(self.timetable().begin_stop()),
        ) {
            (true, _) => LeaseState::Expired,
            (false, true) => LeaseState::Expiring,
            (false, false) => LeaseState::Valid,
        }
    }

    /// Returns the time until the lease expires without renewal or, with `hold`, until it starts expiring.
    #[must_use]
    pub fn until_step(&self, now: Timestamp, hold: bool) -> Duration {
        if self.is_suspended(now) {
            return SUSPENDED_POLL_INTERVAL;
        }
        let steps = [
            hold.then(|| self.timetable().begin_stop()),
            Some(self.timetable().kill()),
        ];
        let next = steps
            .into_iter()
            .flatten()
            .map(|span| self.last.sent.plus(span))
            .find(|step| !now.any_past(*step));
        let wait = next.map_or(0, |step| now.wake_before(step).saturating_sub(now.boot));
        Duration::from_nanos(wait).max(Duration::from_millis(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::page::PageWriter;
    use hotspare_core::{LeaseRecord, NodeId};

    fn at(ms: u64) -> Timestamp {
        Timestamp::default().plus(Duration::from_millis(ms))
    }

    fn lease_term(nonce: u64, sent: u64) -> LeaseTerm {
        let value =
            LeaseRecord::lease_term(Epoch(nonce), NodeId(1), Incarnation { boot: 1, nonce });
        LeaseTerm {
            value,
            sent: at(sent),
            lease: Duration::from_millis(1200),
            held: true,
            may_suspend: false,
        }
    }

    #[test]
    fn state_follows_deadlines_and_page() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("x.page");
        let (mut writer, _) = PageWriter::open(&path).unwrap();
        let follow = || LeaseWatch::on(PageReader::open(&path).unwrap());
        assert!(follow().is_none(), "nothing is on it yet");
        writer.publish(&lease_term(1, 1000));
        let mut watch = follow().unwrap();
        let mut standing = |now| watch.check(at(now));
        assert_eq!(standing(1699), LeaseState::Valid);
        assert_eq!(standing(1700), LeaseState::Expiring);
        assert_eq!(standing(1825), LeaseState::Expired);
        writer.publish(&lease_term(1, 1850));
        assert_eq!(standing(1900), LeaseState::Valid, "renewed in time");
        assert_eq!(watch.until_step(at(1900), true), Duration::from_millis(650));
        assert_eq!(
            watch.until_step(at(1900), false),
            Duration::from_millis(775)
        );
        assert_eq!(
            watch.check(Timestamp {
                boot: at(9000).boot,
                raw: at(1900).raw
            }),
            LeaseState::Expired,
            "a suspend counts"
        );
        writer.publish(&lease_term(2, 1900));
        assert_eq!(
            watch.check(at(1950)),
            LeaseState::Expired,
            "the page is for another lease term"
        );
        writer.publish(&LeaseTerm {
            held: false,
            ..lease_term(2, 1900)
        });
        assert!(follow().is_none());
    }
}
