//! Orders the output of one group's voter, so that only this group waits for the write of its register.
//!
//! Only a renewal overtakes a write, and only one that leaves the lease term as it is. The durable register grants that
//! renewal too, so a crash leaves the same states as it would with blocking writes.

use hotspare_core::NodeId;
use hotspare_core::message::{FromVoter, VoterMessage};
use hotspare_core::voter::VolatileState;
use hotspare_os::prelude::*;
use hotspare_voter_store::store::{RegisterWrite, StoredRegister};
use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, sync_channel};
use tokio::sync::Notify;

/// The number of concurrent writes, which can share a cache flush.
pub const WRITERS: usize = 16;
/// The queue length at which the group drops messages.
const QUEUE_MAX: usize = 64;

/// Wakes the event loop after a write.
pub static WRITTEN: Notify = Notify::const_new();

pub enum Effect {
    Remember(VolatileState),
    ToClient {
        to: NodeId,
        message: FromVoter,
    },
    ToPeer {
        to: NodeId,
        list: u64,
        message: VoterMessage,
    },
}

impl Effect {
    /// Returns whether this depends on no part of the register other than the lease term.
    fn needs_only_the_term(&self) -> bool {
        matches!(
            self,
            Effect::Remember(_)
                | Effect::ToClient {
                    message: FromVoter::Renewed { granted: true, .. },
                    ..
                }
        )
    }
}

/// What a write of the register means for renewals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Term {
    Same,
    Changed,
}

impl Term {
    /// Returns whether both registers grant the same renewals (V4), and have the same quarantine after a reboot.
    pub fn compare(old: &StoredRegister, new: &StoredRegister) -> Term {
        let renewable = |stored: &StoredRegister| {
            let (ballot, value) = stored.register.accepted?;
            let promised = stored.register.promised;
            (promised == ballot || promised.node == value.holder).then_some(value)
        };
        let has_same_settings = *old
            == StoredRegister {
                register: old.register,
                ..*new
            };
        match (renewable(old), renewable(new)) {
            (Some(old), Some(new)) if has_same_settings && old.is_same_term(&new) => Term::Same,
            _ => Term::Changed,
        }
    }
}

enum Step {
    Effect(Box<Effect>),
    Write(RegisterWrite, Term),
    Writing(Receiver<std::io::Result<()>>, Term),
}

impl Step {
    fn changes_term(&self) -> bool {
        matches!(
            self,
            Step::Write(_, Term::Changed) | Step::Writing(_, Term::Changed)
        )
    }
}

#[derive(Default)]
pub struct EffectQueue(VecDeque<Step>);

impl EffectQueue {
    pub fn push(&mut self, effect: Effect) {
        let overtakes = effect.needs_only_the_term() && self.can_renew();
        if !self.is_full() || overtakes || matches!(effect, Effect::Remember(_)) {
            self.0.push_back(Step::Effect(Box::new(effect)));
        }
    }

    pub fn push_write(&mut self, write: RegisterWrite, term: Term) {
        self.0.push_back(Step::Write(write, term));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.0.len() >= QUEUE_MAX
    }

    /// Returns whether a renewal is answered without waiting for a write.
    pub fn can_renew(&self) -> bool {
        !self.0.iter().any(Step::changes_term)
    }

    /// Returns the next effect that waits for no write. After an error, the voter must exit.
    pub fn pop(&mut self) -> Result<Option<Effect>> {
        while let Some(step) = self.0.pop_front() {
            match step {
                Step::Effect(effect) => return Ok(Some(*effect)),
                Step::Write(write, term) => {
                    let (sender, outcome) = sync_channel(1);
                    tokio::task::spawn_blocking(move || {
                        let _ = sender.send(write());
                        WRITTEN.notify_one();
                    });
                    self.0.push_front(Step::Writing(outcome, term));
                }
                Step::Writing(outcome, term) => {
                    let Ok(result) = outcome.try_recv() else {
                        self.0.push_front(Step::Writing(outcome, term));
                        let overtaking = self.0.iter().take_while(|step| !step.changes_term()).position(|step| matches!(step, Step::Effect(effect) if effect.needs_only_the_term()));
                        let Some(step) = overtaking.and_then(|index| self.0.remove(index)) else {
                            break;
                        };
                        self.0.push_front(step);
                        continue;
                    };
                    result.context(
                        Exit::IoErr,
                        "cannot write a register; the arbiter is exiting",
                    )?;
                }
            }
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_core::voter::Register;
    use hotspare_core::{Ballot, Epoch, Incarnation, LeaseRecord};
    use std::io;
    use std::sync::mpsc::SyncSender;
    use std::time::Duration;

    fn query(round: u64) -> Effect {
        let message = VoterMessage::Recall { round, boot: 0 };
        Effect::ToPeer {
            to: NodeId(1),
            list: round,
            message,
        }
    }

    /// Queues a write that ends when it receives its result. A send completes only once the write has started.
    fn stall(queue: &mut EffectQueue, term: Term) -> SyncSender<io::Result<()>> {
        let (disk, result) = sync_channel(0);
        queue.push_write(Box::new(move || result.recv().unwrap_or(Ok(()))), term);
        disk
    }

    fn wait(queue: &mut EffectQueue) -> Result<u64> {
        loop {
            if let Some(Effect::ToPeer { list, .. }) = queue.pop()? {
                return Ok(list);
            }
            std::thread::yield_now();
        }
    }

    #[tokio::test]
    async fn nothing_overtakes_a_write_or_follows_a_failed_one() {
        let mut queue = EffectQueue::default();
        let first = stall(&mut queue, Term::Changed);
        queue.push(query(1));
        let second = stall(&mut queue, Term::Changed);
        queue.push(query(2));
        assert!(queue.pop().unwrap().is_none());

        first.send(Ok(())).unwrap();
        assert_eq!(wait(&mut queue).unwrap(), 1);
        assert!(second.try_send(Ok(())).is_err(), "it has started early");
        assert!(queue.pop().unwrap().is_none());

        second.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
        assert!(wait(&mut queue).is_err());
    }

    #[tokio::test]
    async fn a_renewal_overtakes_only_writes_within_its_term() {
        let renew = |queue: &mut EffectQueue| {
            let message = FromVoter::Renewed {
                round: 1,
                lease: Duration::from_secs(2),
                granted: true,
                promised: Ballot::default(),
                credit: false,
            };
            queue.push(Effect::Remember(VolatileState::default()));
            queue.push(Effect::ToClient {
                to: NodeId(1),
                message,
            });
            Vec::from_iter(std::iter::from_fn(|| queue.pop().unwrap()))
        };
        let mut queue = EffectQueue::default();
        let _first = stall(&mut queue, Term::Same);
        (0..1000).for_each(|round| queue.push(query(round)));
        assert!(matches!(
            renew(&mut queue)[..],
            [Effect::Remember(_), Effect::ToClient { .. }]
        ));

        let _second = stall(&mut queue, Term::Changed);
        assert!(renew(&mut queue).is_empty());
    }

    #[test]
    fn only_a_refresh_by_the_holder_keeps_the_term() {
        let ballot = |counter, node| Ballot {
            counter,
            node: NodeId(node),
            nonce: 0,
        };
        let stored = |promised, epoch| {
            let value =
                LeaseRecord::lease_term(Epoch(epoch), NodeId(1), Incarnation { boot: 1, nonce: 1 });
            let register = Register {
                promised,
                accepted: Some((ballot(1, 2), value)),
            };
            StoredRegister {
                register,
                ..StoredRegister::default()
            }
        };
        let held = stored(ballot(1, 2), 1);
        let lease = Duration::from_secs(9);
        for (other, term) in [
            (stored(ballot(2, 1), 1), Term::Same),
            (stored(ballot(2, 2), 1), Term::Changed),
            (stored(ballot(2, 1), 2), Term::Changed),
            (StoredRegister { lease, ..held }, Term::Changed),
            (StoredRegister::default(), Term::Changed),
        ] {
            assert_eq!(Term::compare(&held, &other), term, "{other:?}");
            assert_eq!(Term::compare(&other, &held), term, "{other:?}");
        }
    }

    #[test]
    fn a_full_queue_drops_only_messages() {
        let mut queue = EffectQueue::default();
        (0..1000).for_each(|round| queue.push(query(round)));
        queue.push(Effect::Remember(VolatileState::default()));
        let _disk = stall(&mut queue, Term::Changed);
        assert_eq!(queue.0.len(), QUEUE_MAX + 2);
    }
}
