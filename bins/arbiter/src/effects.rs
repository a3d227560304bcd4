//! Orders the output of one group's voter, so that only this group waits for the write of its register.
//!
//! Nothing overtakes a write, so a crash leaves the same states as it would with blocking writes.

use hotspare_core::NodeId;
use hotspare_core::message::{FromVoter, VoterMessage};
use hotspare_core::voter::VolatileState;
use hotspare_os::prelude::*;
use hotspare_voter_store::store::RegisterWrite;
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

enum Step {
    Effect(Box<Effect>),
    Write(RegisterWrite),
    Writing(Receiver<std::io::Result<()>>),
}

#[derive(Default)]
pub struct EffectQueue(VecDeque<Step>);

impl EffectQueue {
    pub fn push(&mut self, effect: Effect) {
        if !self.is_full() || matches!(effect, Effect::Remember(_)) {
            self.0.push_back(Step::Effect(Box::new(effect)));
        }
    }

    pub fn push_write(&mut self, write: RegisterWrite) {
        self.0.push_back(Step::Write(write));
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.0.len() >= QUEUE_MAX
    }

    /// Returns the next effect if all earlier writes are durable. After an error, the voter must exit.
    pub fn pop(&mut self) -> Result<Option<Effect>> {
        while let Some(step) = self.0.pop_front() {
            match step {
                Step::Effect(effect) => return Ok(Some(*effect)),
                Step::Write(write) => {
                    let (sender, outcome) = sync_channel(1);
                    tokio::task::spawn_blocking(move || {
                        let _ = sender.send(write());
                        WRITTEN.notify_one();
                    });
                    self.0.push_front(Step::Writing(outcome));
                }
                Step::Writing(outcome) => {
                    let Ok(result) = outcome.try_recv() else {
                        self.0.push_front(Step::Writing(outcome));
                        break;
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
    use std::io;
    use std::sync::mpsc::SyncSender;

    fn query(round: u64) -> Effect {
        let message = VoterMessage::Recall { round, boot: 0 };
        Effect::ToPeer {
            to: NodeId(1),
            list: round,
            message,
        }
    }

    /// Queues a write that ends when it receives its result. A send completes only once the write has started.
    fn stall(queue: &mut EffectQueue) -> SyncSender<io::Result<()>> {
        let (disk, result) = sync_channel(0);
        queue.push_write(Box::new(move || result.recv().unwrap_or(Ok(()))));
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
        let first = stall(&mut queue);
        queue.push(query(1));
        let second = stall(&mut queue);
        queue.push(query(2));
        assert!(queue.pop().unwrap().is_none());

        first.send(Ok(())).unwrap();
        assert_eq!(wait(&mut queue).unwrap(), 1);
        assert!(second.try_send(Ok(())).is_err(), "it has started early");
        assert!(queue.pop().unwrap().is_none());

        second.send(Err(io::ErrorKind::StorageFull.into())).unwrap();
        assert!(wait(&mut queue).is_err());
    }

    #[test]
    fn a_full_queue_drops_only_messages() {
        let mut queue = EffectQueue::default();
        (0..1000).for_each(|round| queue.push(query(round)));
        queue.push(Effect::Remember(VolatileState::default()));
        let _disk = stall(&mut queue);
        assert_eq!(queue.0.len(), QUEUE_MAX + 2);
    }
}
