//! The shared memory in which an NBD connection keeps its requests and replies, so that another process can resume it.
//!
//! ```text
//!  | header: two copies of the positions | input 0 | input 1 | output |
//! ```
//! The owner can be killed between any two instructions. It therefore changes the positions by writing the unused copy
//! and then switching to it. It transfers bytes with recvmmsg(2) and sendmmsg(2), because these store the length in the
//! log before they return, whereas a return value would die with the process.
//!
//! Only one process uses a log at a time. An upgraded engine reads the log of its predecessor, so a change of the layout
//! needs a new [`crate::net::nbd::LEND_OPTION`].

use crate::memlock::LENT_BYTES;
use nix::libc;
use rustix::fs::{MemfdFlags, memfd_create};
use rustix::mm::{Advice, MapFlags, ProtFlags, madvise, mmap, munmap};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::ptr;
use std::sync::atomic::{AtomicUsize, Ordering, compiler_fence};

/// The size of each area. Only the pages in use take up memory.
const AREA: usize = 64 << 20;
/// The space for the header, which is a multiple of every page size.
const HEADER: usize = 64 << 10;
const LENGTH: usize = HEADER + 3 * AREA;
/// The length of the kernel's largest requests by default.
const KERNEL_REQUEST: usize = 4 << 20;
/// The index of the output area.
const OUTPUT: usize = 2;

/// Offsets in the current input area and in the output area.
#[derive(Clone, Copy, Default)]
#[repr(C)]
pub struct Positions {
    /// The index of the current input area.
    pub area: usize,
    /// The end of the requests that may have been started.
    pub admitted: usize,
    pub received: usize,
    /// One more than the offset of the request that was answered last, or zero.
    pub answered: usize,
    pub queued: usize,
    pub sent: usize,
}

/// The positions, and the calls whose lengths add to them.
#[repr(C)]
struct Slot {
    positions: Positions,
    receive: libc::mmsghdr,
    send: libc::mmsghdr,
}

#[repr(C)]
struct Header {
    current: AtomicUsize,
    slots: [Slot; 2],
}

/// A mapped log.
pub struct RequestLog(*mut u8);

// SAFETY: a mapping belongs to the process and not to a thread.
#[allow(unsafe_code)]
unsafe impl Send for RequestLog {}

/// Creates the file of an empty log.
pub fn create() -> io::Result<File> {
    let file = File::from(memfd_create("hotspare-requests", MemfdFlags::CLOEXEC)?);
    file.set_len(LENGTH as u64)?;
    Ok(file)
}

#[allow(unsafe_code)]
impl RequestLog {
    pub fn open(file: &File) -> io::Result<RequestLog> {
        if file.metadata()?.len() != LENGTH as u64 {
            return Err(io::Error::other("the request log has the wrong size"));
        }
        let access = ProtFlags::READ | ProtFlags::WRITE;
        // SAFETY: this creates a new mapping, which aliases nothing that is in use.
        Ok(RequestLog(
            unsafe { mmap(ptr::null_mut(), LENGTH, access, MapFlags::SHARED, file, 0) }?.cast(),
        ))
    }

    /// Allocates the first bytes of each area without changing them, so that requests never wait for memory.
    pub fn reserve(&self, input: usize, output: usize) -> io::Result<()> {
        for (area, length) in [input, input, output].into_iter().enumerate() {
            // SAFETY: the range is within the mapping, and its content is not accessed.
            unsafe {
                madvise(
                    self.start_of(area).cast(),
                    length.min(AREA),
                    Advice::LinuxPopulateWrite,
                )
            }?;
        }
        Ok(())
    }

    /// Reserves what a kernel device uses. The engine repeats this for its own mapping, whose page tables need memory too.
    pub fn reserve_for_device(&self) {
        if let Err(error) = self.reserve(2 * LENT_BYTES + KERNEL_REQUEST, KERNEL_REQUEST) {
            tracing::warn!(
                "cannot preallocate memory, so writes may stall under memory pressure: {error}"
            );
        }
    }

    fn start_of(&self, area: usize) -> *mut u8 {
        assert!(area <= OUTPUT, "the request log is corrupt");
        self.0.wrapping_add(HEADER + area * AREA)
    }

    fn header(&self) -> &Header {
        // SAFETY: the mapping is aligned and large enough, and any bytes are a valid header.
        unsafe { &*self.0.cast() }
    }

    fn slot_mut(&mut self, index: usize) -> &mut Slot {
        // SAFETY: as in `header`, and `self` is borrowed exclusively.
        unsafe { &mut (*self.0.cast::<Header>()).slots[index] }
    }

    fn current(&self) -> usize {
        self.header().current.load(Ordering::Relaxed)
    }

    pub fn positions(&self) -> Positions {
        let Slot {
            positions,
            receive,
            send,
        } = &self.header().slots[self.current()];
        let received = positions.received + receive.msg_len as usize;
        let sent = positions.sent + send.msg_len as usize;
        Positions {
            received,
            sent,
            ..*positions
        }
    }

    /// Replaces the positions atomically, after all earlier changes to the log and before all later ones.
    pub fn commit(&mut self, positions: Positions) {
        let next = self.current() ^ 1;
        let slot = self.slot_mut(next);
        (slot.positions, slot.receive.msg_len, slot.send.msg_len) = (positions, 0, 0);
        self.header().current.store(next, Ordering::Release);
        compiler_fence(Ordering::SeqCst);
    }

    pub fn input(&self, area: usize) -> &[u8] {
        // SAFETY: the area is within the mapping.
        unsafe { std::slice::from_raw_parts(self.start_of(area), AREA) }
    }

    pub fn input_mut(&mut self, area: usize) -> &mut [u8] {
        // SAFETY: the area is within the mapping, and `self` is borrowed exclusively.
        unsafe { std::slice::from_raw_parts_mut(self.start_of(area), AREA) }
    }

    pub fn output_mut(&mut self) -> &mut [u8] {
        self.input_mut(OUTPUT)
    }

    /// Copies `span` of the input area `area` to offset `to` of the other one.
    pub fn copy_input(&mut self, area: usize, span: Range<usize>, to: usize) {
        // SAFETY: both areas are within the mapping, and `self` is borrowed exclusively.
        let both = unsafe { std::slice::from_raw_parts_mut(self.start_of(0), 2 * AREA) };
        both.copy_within(
            area * AREA + span.start..area * AREA + span.end,
            (area ^ 1) * AREA + to,
        );
    }

    /// Appends up to `most` bytes from `socket` to the input, and returns their number.
    ///
    /// Returns socket errors, including [`io::ErrorKind::WouldBlock`].
    pub fn receive(&mut self, socket: &UnixStream, most: usize) -> io::Result<usize> {
        let Positions { area, received, .. } = self.positions();
        self.transfer(area, received..received + most, |slot, place| {
            (
                slot.receive.msg_hdr.msg_iov,
                slot.receive.msg_hdr.msg_iovlen,
            ) = (place, 1);
            let call = &raw mut slot.receive;
            let flags = libc::MSG_DONTWAIT as _;
            // SAFETY: the message names one buffer within the mapping, and its other fields are zero.
            unsafe { libc::recvmmsg(socket.as_raw_fd(), call, 1, flags, ptr::null_mut()) }
        })?;
        Ok(self.positions().received - received)
    }

    /// Sends as much of the queued output as `socket` accepts.
    ///
    /// Returns socket errors, including [`io::ErrorKind::WouldBlock`].
    pub fn send(&mut self, socket: &UnixStream) -> io::Result<()> {
        let Positions { sent, queued, .. } = self.positions();
        self.transfer(OUTPUT, sent..queued, |slot, place| {
            (slot.send.msg_hdr.msg_iov, slot.send.msg_hdr.msg_iovlen) = (place, 1);
            let flags = (libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL) as _;
            // SAFETY: as in `receive`.
            unsafe { libc::sendmmsg(socket.as_raw_fd(), &raw mut slot.send, 1, flags) }
        })
    }

    fn transfer(
        &mut self,
        area: usize,
        span: Range<usize>,
        call: impl FnOnce(&mut Slot, *mut libc::iovec) -> i32,
    ) -> io::Result<()> {
        self.commit(self.positions()); // the call overwrites the length of the previous one
        let place = &mut self.input_mut(area)[span];
        let mut place = libc::iovec {
            iov_base: place.as_mut_ptr().cast(),
            iov_len: place.len(),
        };
        if call(self.slot_mut(self.current()), &raw mut place) < 0 {
            Err(io::Error::last_os_error())
        } else {
            Ok(())
        }
    }
}

impl Drop for RequestLog {
    #[allow(unsafe_code)]
    fn drop(&mut self) {
        // SAFETY: the mapping made by `open`, with no reference into it.
        let _ = unsafe { munmap(self.0.cast(), LENGTH) };
    }
}
