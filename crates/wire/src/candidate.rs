//! The eligibility report that a lease client sends to the voters and the other candidates.
//!
//! Trailing bytes are ignored, so that fields can be appended.

use crate::{evidence, reason_details};
use hotspare_core::bytes::{Malformed, Reader, Writer};
use hotspare_core::eligibility::{Cause, EligibilityImpact, Reason};
use hotspare_core::takeover::Evidence;
use std::collections::BTreeMap;

/// The largest body, which leaves room for other frames in its datagram.
const BODY_MAX: usize = 722;
const UNITS_TEXT_MAX: usize = 120;
const USERS_MAX: usize = 8;
const USER_NAME_MAX: usize = 32;
const REASONS_MAX: usize = 12;
const HASHES_MAX: usize = 8;

/// A candidate's problems, and the facts that standbys compare with the primary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CandidateReport {
    /// The digest of the active configuration.
    pub config: u64,
    /// The digest of its settings.
    pub settings: u64,
    /// The sender holds the lease.
    pub primary: bool,
    /// The primary role is up and is not being stopped.
    pub serving: bool,
    /// Set during a handover: the units that are still stopping.
    pub stopping: Option<String>,
    /// The users that run the group's services.
    pub uids: BTreeMap<String, u32>,
    /// The most severe reason comes first. Later texts are truncated if space runs out.
    pub reasons: Vec<Reason>,
    /// The last runs of `Persistent=` timers: microseconds since the Unix epoch, by the hash of the unit name.
    pub timers: BTreeMap<u64, u64>,
    pub evidence: Evidence,
    /// The sender's replica unit has had an in-sync set (U10), or its volumes may have data.
    pub has_managed_data: bool,
    /// The hashed names of the units that were faulty when the sender gave up the group.
    pub faulty_units: Vec<u32>,
    /// The hashed names of the primary's services that listen on a port.
    pub server_units: Vec<u32>,
    pub recovery: RecoveryReport,
    /// The sender runs no `hotspare notify`, so another node must send the notifications.
    pub lacks_notifier: bool,
    /// A voter's record of the last change of the voters, as JSON. It is empty if there has been none.
    pub voter_change: Vec<u8>,
}

/// What the candidates need to know to take turns at a failing service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryReport {
    /// The sender is a primary that waits for a standby to end its backoff.
    pub seeks_successor: bool,
    /// The epoch in which the sender gave up the group, or zero.
    pub left_in: u64,
    /// Those of its faulty units that failed in a fresh start.
    pub failed_starts: Vec<u32>,
}

impl CandidateReport {
    /// The number of timers that fit in one report.
    pub const TIMERS_MAX: usize = 4;

    /// Returns whether the sender has the configuration with these digests, apart from comments and layout.
    #[must_use]
    pub fn has_config(&self, text: u64, settings: u64) -> bool {
        self.config == text || self.settings == settings
    }
}

pub(crate) fn write(body: &mut Writer, report: &CandidateReport) {
    body.u64(report.config);
    body.bool(report.primary);
    body.bool(report.serving);
    body.option(report.stopping.as_ref(), |w, units| {
        w.text(units, UNITS_TEXT_MAX)
    });

    let users = report
        .uids
        .iter()
        .filter(|(name, _)| name.len() <= USER_NAME_MAX)
        .take(USERS_MAX);
    body.u8(u8::try_from(users.clone().count()).expect("bounded"));
    for (name, uid) in users {
        body.text(name, USER_NAME_MAX);
        body.0.extend(uid.to_be_bytes());
    }

    let timers = report.timers.iter().take(CandidateReport::TIMERS_MAX);
    body.u8(u8::try_from(timers.len()).expect("bounded"));
    for (timer, last_run) in timers {
        body.u64(*timer);
        body.u64(*last_run);
    }

    let mut tail = Writer(Vec::new());
    evidence::write(&mut tail, &report.evidence);
    // Advisory reasons follow the evidence, so they are the first to be truncated.
    let (mut trailing, mut reasons): (Vec<&Reason>, Vec<&Reason>) =
        report.reasons.iter().partition(|it| it.is_advisory());
    reasons.truncate(REASONS_MAX);
    trailing.truncate(REASONS_MAX - reasons.len());

    let lists = [&report.faulty_units, &report.server_units];
    let hashes: usize = lists.map(|it| it.len().min(HASHES_MAX)).iter().sum();
    let recovery = encode_recovery(&report.recovery);
    let details = reason_details::SIZE_MIN * (reasons.len() + trailing.len());
    let reserved = 4 + size_of::<u64>() + hashes * size_of::<u32>() + recovery.len() + details;
    write_reasons(body, &reasons, tail.0.len() + 1 + reserved);
    body.0.extend(tail.0);
    write_reasons(body, &trailing, reserved);
    body.bool(report.has_managed_data);
    body.u64(report.settings);

    for list in lists {
        write_hashes(body, list);
    }
    let room = BODY_MAX.saturating_sub(body.0.len() + recovery.len() + 1);
    let details = reason_details::encode(&[reasons, trailing].concat(), room);
    let change = report.voter_change.clone();
    let has_flag = report.lacks_notifier || !change.is_empty();
    let notifier = Vec::from_iter(has_flag.then_some(report.lacks_notifier.into()));
    let length = u16::try_from(change.len()).ok().filter(|it| *it > 0);
    let change = length.map_or(Vec::new(), |it| [&it.to_be_bytes(), &change[..]].concat());
    for section in [recovery, details, notifier, change] {
        if body.0.len() + section.len() > BODY_MAX {
            break;
        }
        body.0.extend(section);
    }
}

fn encode_recovery(recovery: &RecoveryReport) -> Vec<u8> {
    let mut bytes = Writer(Vec::new());
    bytes.bool(recovery.seeks_successor);
    bytes.u64(recovery.left_in);
    write_hashes(&mut bytes, &recovery.failed_starts);
    bytes.0
}

/// Writes as many hashes as fit.
fn write_hashes(body: &mut Writer, list: &[u32]) {
    if let Some(room) = BODY_MAX.checked_sub(body.0.len() + 1) {
        let units = list.iter().take(HASHES_MAX.min(room / size_of::<u32>()));
        body.u8(u8::try_from(units.len()).expect("bounded"));
        body.0.extend(units.flat_map(|unit| unit.to_be_bytes()));
    }
}

fn read_hashes(r: &mut Reader) -> Result<Vec<u32>, Malformed> {
    (0..r.u8()?)
        .map(|_| r.take().map(u32::from_be_bytes))
        .collect()
}

/// Writes a list of reasons, and truncates their texts so that `reserved` more bytes fit.
fn write_reasons(body: &mut Writer, reasons: &[&Reason], reserved: usize) {
    body.u8(u8::try_from(reasons.len()).expect("bounded"));
    for reason in reasons {
        // Keep room for the cause, effect and text length of every reason.
        let room = (BODY_MAX - 3 * REASONS_MAX).saturating_sub(body.0.len() + reserved);
        body.u8(reason.cause as u8);
        body.u8(reason.effect as u8);
        body.text(&reason.text, room);
    }
}

pub(crate) fn read(r: &mut Reader) -> Result<CandidateReport, Malformed> {
    let mut report = CandidateReport {
        config: r.u64()?,
        primary: r.bool()?,
        serving: r.bool()?,
        stopping: r.option(Reader::text)?,
        ..CandidateReport::default()
    };
    for _ in 0..r.u8()? {
        report.uids.insert(r.text()?, u32::from_be_bytes(r.take()?));
    }
    for _ in 0..r.u8()? {
        report.timers.insert(r.u64()?, r.u64()?);
    }
    read_reasons(r, &mut report.reasons)?;
    report.evidence = evidence::read(r)?;
    read_reasons(r, &mut report.reasons)?;
    report.has_managed_data = r.bool()?;
    report.settings = r.u64()?;

    // The sender leaves out the sections that do not fit.
    for list in [&mut report.faulty_units, &mut report.server_units] {
        if !r.0.is_empty() {
            *list = read_hashes(r)?;
        }
    }
    if !r.0.is_empty() {
        report.recovery = RecoveryReport {
            seeks_successor: r.bool()?,
            left_in: r.u64()?,
            failed_starts: read_hashes(r)?,
        };
    }
    if !r.0.is_empty() {
        reason_details::read(r, &mut report.reasons)?;
    }
    report.lacks_notifier = !r.0.is_empty() && r.bool()?;
    if !r.0.is_empty() {
        let length = u16::from_be_bytes(r.take()?);
        report.voter_change = r.0.iter().take(length.into()).copied().collect();
    }
    Ok(report)
}

fn read_reasons(r: &mut Reader, reasons: &mut Vec<Reason>) -> Result<(), Malformed> {
    for _ in 0..r.u8()? {
        let cause = Cause::from_code(r.u8()?);
        let effect = match r.u8()? {
            0 => EligibilityImpact::Warning,
            1 => EligibilityImpact::LastResort,
            _ => EligibilityImpact::Ineligible,
        };
        reasons.push(Reason::new(cause, r.text()?).with_effect(effect));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DATAGRAM_MAX, Frame, FrameBody, decode, encode};
    use hotspare_core::GroupId;
    use hotspare_core::NodeId;
    use hotspare_core::eligibility::Subcause;
    use hotspare_core::takeover::{FenceEvidence, VoteEvidence};

    fn frames(count: u8, text: &str) -> [Frame; 1] {
        let report = CandidateReport {
            evidence: Evidence {
                votes: (0..count)
                    .map(|n| (NodeId(n.into()), VoteEvidence::Written { ms: n.into() }))
                    .collect(),
                fence: Some(FenceEvidence::Failed),
            },
            config: 7,
            settings: 8,
            has_managed_data: count > 0,
            lacks_notifier: count != 1,
            voter_change: vec![b'{'; count.into()],
            faulty_units: (0..count.into()).collect(),
            server_units: (1..count.into()).collect(),
            recovery: RecoveryReport {
                seeks_successor: true,
                left_in: 5,
                failed_starts: (2..count.into()).collect(),
            },
            primary: true,
            serving: false,
            stopping: Some(text.into()),
            timers: (0..count).map(|n| (n.into(), 1 << 50)).collect(),
            uids: (0..count).map(|n| (format!("{n:032}"), n.into())).collect(),
            reasons: (0..count)
                .map(|n| Reason::new(Cause::from_code(9 + n), text))
                .collect(),
        };
        [Frame {
            group: GroupId(9),
            body: FrameBody::Candidate(Box::new(report)),
        }]
    }

    #[test]
    fn report_round_trips() {
        for sent in [
            frames(3, "db.service"),
            frames(0, ""),
            [Frame::disk_test(VoteEvidence::WriteFailed { errno: 30 })],
            [Frame::disk_test(VoteEvidence::Distant { ms: 200 })],
            [Frame::disk_test(VoteEvidence::NotRenewing {
                refuses: false,
            })],
            [Frame::disk_test(VoteEvidence::NotRenewing {
                refuses: true,
            })],
            [Frame::echo(std::time::Duration::from_secs(7))],
        ] {
            assert_eq!(decode(&encode(&sent)).unwrap(), sent);
        }
    }

    /// Sends `reason` in a report, and returns what arrives.
    fn received(reason: &Reason) -> Reason {
        let mut sent = frames(1, "");
        let FrameBody::Candidate(report) = &mut sent[0].body else {
            unreachable!()
        };
        report.reasons = vec![reason.clone()];
        match decode(&encode(&sent)).unwrap().remove(0).body {
            FrameBody::Candidate(mut report) => report.reasons.remove(0),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn details_do_not_depend_on_the_text() {
        for reason in [
            Reason::new(Cause::Address, "taken").with_subcause(Subcause::AddressConflict),
            Reason::new(Cause::Replica, "old").with_subcause(Subcause::OutOfSync),
            Reason::new(Cause::UnitStopped, "down")
                .with_unit("a.service")
                .with_command("reboot"),
            Reason::new(Cause::CheckFailed, "a script prints (systemctl poweroff)"),
        ] {
            assert_eq!(received(&reason), reason);
        }
    }

    #[test]
    fn long_texts_leave_room_for_the_subcauses() {
        let reason = Reason::new(Cause::Replica, "x".repeat(255))
            .with_subcause(Subcause::OutOfSync)
            .with_unit(&"u".repeat(200));
        let sent = [Frame::voter_report(1, 2, vec![reason; 5], b"{}".into())];
        let FrameBody::Candidate(report) = decode(&encode(&sent)).unwrap().remove(0).body else {
            unreachable!()
        };
        assert_eq!(report.reasons.len(), 5);
        assert!(
            report
                .reasons
                .iter()
                .all(|it| it.has_subcause(Subcause::OutOfSync))
        );
    }

    #[test]
    fn oversized_report_is_truncated_to_one_datagram() {
        let bytes = encode(&frames(100, &"ü".repeat(500)));
        assert!(bytes.len() + 64 <= DATAGRAM_MAX, "{}", bytes.len());
        assert!(
            matches!(&decode(&bytes).unwrap()[0].body, FrameBody::Candidate(report) if report.reasons.len() == REASONS_MAX)
        );
    }
}
