//! Saves the second round trip of a write that is followed by a flush, which is how databases commit.
//!
//! If the last flush followed a single write, the next write is sent with FUA. Its flush then finds nothing in the disk
//! caches and completes at once (R1). A wrong guess costs at most one FUA write per flush.

use crate::message::{Op, WriteKind};

/// Predicts which writes are followed by a flush.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WriteThrough {
    /// The number of writes without FUA since the last flush.
    writes: u64,
    /// Exactly one such write preceded the last flush.
    expects_flush: bool,
}

impl WriteThrough {
    /// Records a request, and returns the operation to perform for it.
    pub fn apply(&mut self, op: Op) -> Op {
        match op {
            Op::Flush if self.writes > 0 => {
                *self = WriteThrough {
                    writes: 0,
                    expects_flush: self.writes == 1,
                }
            }
            Op::Write {
                what,
                durable: false,
            } => {
                self.writes += 1;
                return Op::Write {
                    what,
                    durable: self.expects_flush && self.writes == 1 && what == WriteKind::Data,
                };
            }
            _ => {}
        }
        op
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies a sequence of flushes (`f`), writes (`w`) and FUA writes (`W`).
    fn applied(requests: &str) -> String {
        let mut write_through = WriteThrough::default();
        let write = |durable| Op::Write {
            what: WriteKind::Data,
            durable,
        };
        let apply = |letter| match write_through.apply(if letter == 'f' {
            Op::Flush
        } else {
            write(letter == 'W')
        }) {
            Op::Write { durable: true, .. } => 'W',
            Op::Write { durable: false, .. } => 'w',
            _ => 'f',
        };
        requests.chars().map(apply).collect()
    }

    #[test]
    fn single_writes_between_flushes_use_fua() {
        assert_eq!(applied("wfwfwffwf"), "wfWfWffWf");
        assert_eq!(applied("wfWwfWwf"), "wfWWfWWf");
    }

    #[test]
    fn a_wrong_guess_affects_one_write() {
        assert_eq!(applied("wfwwwfwwfwf"), "wfWwwfwwfwf");
        assert_eq!(applied("wwww"), "wwww");
    }
}
