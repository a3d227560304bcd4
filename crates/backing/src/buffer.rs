//! I/O buffers that are aligned for O_DIRECT and immutable once shared (R9).

use std::cell::RefCell;
use std::sync::Arc;

/// The memory alignment for direct I/O.
pub const ALIGN: usize = 4096;
/// Bytes that each thread pools for reuse, to avoid allocating and zeroing.
const POOL_MAX: usize = 4 << 20;

/// A page-aligned buffer. It over-allocates by one page instead of asking malloc for aligned memory, which would
/// fragment the heap and make it grow.
pub struct Buffer {
    memory: Vec<u8>,
    start: usize,
    len: usize,
}

/// Allocations of dropped buffers, kept for reuse.
#[derive(Default)]
struct Pool {
    free: Vec<Vec<u8>>,
    bytes: usize,
}

thread_local! {
    static POOL: RefCell<Pool> = RefCell::default();
}

impl Pool {
    /// Takes an allocation of exactly `length` bytes, if there is one.
    fn take(&mut self, length: usize) -> Option<Vec<u8>> {
        let place = self
            .free
            .iter()
            .rposition(|memory| memory.len() == length)?;
        self.bytes -= length;
        Some(self.free.swap_remove(place))
    }

    fn put(&mut self, memory: Vec<u8>) {
        if !memory.is_empty() && self.bytes + memory.len() <= POOL_MAX {
            self.bytes += memory.len();
            self.free.push(memory);
        }
    }
}

/// A buffer that several threads read.
pub type Shared = Arc<Buffer>;

impl Buffer {
    /// Allocates `len` zeroed bytes.
    pub fn zeros(len: usize) -> Buffer {
        Buffer::from_allocation(vec![0; Buffer::memory_for(len)], len)
    }

    /// Allocates `len` bytes with arbitrary old content, which the caller must overwrite.
    pub fn for_overwrite(len: usize) -> Buffer {
        let pool = POOL.with_borrow_mut(|pool| pool.take(Buffer::memory_for(len)));
        pool.map_or_else(
            || Buffer::zeros(len),
            |memory| Buffer::from_allocation(memory, len),
        )
    }

    /// Rounds up to whole pages and adds one for alignment.
    fn memory_for(len: usize) -> usize {
        len.next_multiple_of(ALIGN) + ALIGN
    }

    fn from_allocation(memory: Vec<u8>, len: usize) -> Buffer {
        let start = memory.as_ptr().addr().next_multiple_of(ALIGN) - memory.as_ptr().addr();
        Buffer { memory, start, len }
    }

    pub fn bytes(&self) -> &[u8] {
        &self.memory[self.start..][..self.len]
    }

    pub fn bytes_mut(&mut self) -> &mut [u8] {
        &mut self.memory[self.start..][..self.len]
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let memory = std::mem::take(&mut self.memory);
        let _ = POOL.try_with(|pool| pool.borrow_mut().put(memory)); // the pool is gone during thread exit
    }
}

impl From<&[u8]> for Buffer {
    fn from(bytes: &[u8]) -> Buffer {
        let mut buffer = Buffer::for_overwrite(bytes.len());
        buffer.bytes_mut().copy_from_slice(bytes);
        buffer
    }
}

/// Returns whether `bytes` are all zero.
pub fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; ALIGN] = [0; ALIGN];
    bytes.chunks(ALIGN).all(|page| ZEROS.starts_with(page))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buffers_are_aligned_and_have_the_requested_length() {
        for len in [0, 1, 512, 4096, 4097, 65536] {
            for buffer in [Buffer::zeros(len), Buffer::for_overwrite(len)] {
                assert_eq!(buffer.bytes().len(), len);
                assert!(buffer.bytes().as_ptr().addr().is_multiple_of(ALIGN));
            }
        }
        assert_eq!(Buffer::from([1, 2, 3].as_slice()).bytes(), [1, 2, 3]);
    }

    #[test]
    fn pool_is_bounded_and_zeroed_buffers_are_clean() {
        let place = |buffer: &Buffer| buffer.bytes().as_ptr().addr();
        let mut used = Buffer::for_overwrite(3 * ALIGN);
        used.bytes_mut().fill(7);
        let (was, other) = (place(&used), Buffer::for_overwrite(3 * ALIGN));
        drop(used);
        assert_ne!(
            place(&Buffer::for_overwrite(ALIGN)),
            was,
            "different length"
        );
        assert_eq!(place(&Buffer::for_overwrite(2 * ALIGN + 1)), was);
        assert!(
            Buffer::zeros(3 * ALIGN)
                .bytes()
                .iter()
                .all(|byte| *byte == 0)
        );
        drop(other);
        drop(
            (0..POOL_MAX / ALIGN)
                .map(|_| Buffer::zeros(ALIGN))
                .collect::<Vec<_>>(),
        );
        drop(Buffer::zeros(2 * POOL_MAX));
        POOL.with_borrow(|pool| {
            assert!(pool.bytes <= POOL_MAX && pool.bytes > POOL_MAX - 2 * ALIGN);
            assert_eq!(pool.free.iter().map(Vec::len).sum::<usize>(), pool.bytes);
        });
    }
}
