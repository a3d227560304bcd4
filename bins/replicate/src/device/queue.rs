//! The request queue of a ublk device. Each request arrives as an io_uring completion, with its data in one of our
//! buffers, and is answered by the next submission. Requests are translated to NBD for the engine.
//!
//! ```text
//! fetch ---> [owned by the kernel] --- completion ---> [sent to the engine] --- commit and fetch ---> ...
//! ```

use super::request::{Client, Payload, READ, REPLY_HEADER_LEN, RawRequest, WRITE, handle};
use crate::net::nbd::{HEADER_LEN, NO_HOLE, REQUEST_MAGIC, protocol_error};
use crate::net::sockets::Poll;
use hotspare_backing::buffer::{Buffer, Shared};
use io_uring::types::Fd;
use io_uring::{IoUring, opcode};
use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
use std::collections::VecDeque;
use std::fs::File;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::{io, ptr};

/// The queue depth.
pub const DEPTH: u16 = 128;
/// Maximum payload of a request, in bytes. The kernel splits larger ones.
pub const BUFFER: u32 = 128 << 10;
const FETCH: u32 = command_code(3, 0x20, 16);
const COMMIT_AND_FETCH: u32 = command_code(3, 0x21, 16);

/// Encodes a ublk command like an ioctl(2) number (`UBLK_U_CMD_*`, `UBLK_U_IO_*`).
pub const fn command_code(direction: u32, number: u32, size: u32) -> u32 {
    direction << 30 | size << 16 | 0x75 << 8 | number
}

/// The result that announces the removal of the device.
const GONE: i32 = -nix::libc::ENODEV;
const FUA: u32 = 1 << 13;
/// Write-zeroes must not deallocate.
const NO_UNMAP: u32 = 1 << 15;
/// `NBD_CMD_FLUSH`.
const FLUSH: u16 = 3;

/// `struct ublksrv_io_desc`.
#[derive(Clone, Copy)]
#[repr(C)]
struct IoDescriptor {
    op_flags: u32,
    sectors: u32,
    at: u64,
    address: u64,
}

impl IoDescriptor {
    /// Translates the descriptor to an NBD header. Returns `None` for unsupported requests.
    fn head(self, tag: u16) -> Option<[u8; HEADER_LEN]> {
        let kind: u16 = match self.op_flags & 0xff {
            0 => READ,
            1 => WRITE,
            2 => FLUSH,
            3 => 4, // discard
            5 => 6, // write zeroes
            _ => return None,
        };
        // A flush covers the whole device, and its range is undefined.
        let (at, sectors) = if kind == FLUSH {
            (0, 0)
        } else {
            (self.at, self.sectors)
        };
        let flags = u16::from(self.op_flags & FUA != 0)
            | if self.op_flags & NO_UNMAP == 0 {
                0
            } else {
                NO_HOLE
            };
        let mut head = [0; HEADER_LEN];
        head[..4].copy_from_slice(&REQUEST_MAGIC.to_be_bytes());
        head[4..6].copy_from_slice(&flags.to_be_bytes());
        head[6..8].copy_from_slice(&kind.to_be_bytes());
        head[8..16].copy_from_slice(&u64::from(tag).to_be_bytes());
        head[16..24].copy_from_slice(&at.checked_mul(512)?.to_be_bytes());
        head[24..].copy_from_slice(&sectors.checked_mul(512)?.to_be_bytes());
        Some(head)
    }
}

/// The shared mapping with one I/O descriptor per tag.
struct DescriptorMap(*mut std::ffi::c_void);

impl DescriptorMap {
    const LENGTH: usize = (DEPTH as usize * size_of::<IoDescriptor>()).next_multiple_of(4096);

    #[allow(unsafe_code)]
    fn new(device: &File) -> io::Result<DescriptorMap> {
        // SAFETY: this creates a new mapping, which aliases nothing.
        let address = unsafe {
            mmap(
                ptr::null_mut(),
                DescriptorMap::LENGTH,
                ProtFlags::READ,
                MapFlags::SHARED,
                device,
                0,
            )
        }?;
        Ok(DescriptorMap(address))
    }

    #[allow(unsafe_code)]
    fn read(&self, tag: u16) -> IoDescriptor {
        assert!(tag < DEPTH, "ublk tag out of range");
        // SAFETY: the index is in bounds. The kernel wrote the entry before the completion and leaves it until we
        // commit.
        unsafe {
            self.0
                .cast::<IoDescriptor>()
                .add(usize::from(tag))
                .read_volatile()
        }
    }
}

impl Drop for DescriptorMap {
    #[allow(unsafe_code)]
    fn drop(&mut self) {
        // SAFETY: the mapping made by `new`, with no reference into it.
        let _ = unsafe { munmap(self.0, DescriptorMap::LENGTH) };
    }
}

// SAFETY: a mapping belongs to the process and not to a thread.
#[allow(unsafe_code)]
unsafe impl Send for DescriptorMap {}

/// The single queue of a device. The kernel ties it to the thread that first calls [`Client::flush`].
pub struct Queue {
    ring: IoUring,
    device: File,
    descriptors: DescriptorMap,
    /// One buffer per tag. Only the current owner of the tag, the kernel or this process, accesses it.
    buffers: Vec<Buffer>,
    /// The payload length of each tag's current request.
    lengths: Vec<u32>,
    ready: VecDeque<u16>,
    gone: bool,
}

impl Queue {
    /// Creates the queue for the ublk character device `device`.
    pub fn new(device: File) -> io::Result<Queue> {
        let ring = IoUring::builder()
            .setup_coop_taskrun()
            .build(u32::from(DEPTH))?;
        let descriptors = DescriptorMap::new(&device)?;
        let buffers = (0..DEPTH).map(|_| Buffer::zeros(BUFFER as usize)).collect();
        let lengths = vec![0; usize::from(DEPTH)];
        let mut queue = Queue {
            ring,
            device,
            descriptors,
            buffers,
            lengths,
            ready: VecDeque::new(),
            gone: false,
        };
        (0..DEPTH).for_each(|tag| queue.submit_tag(FETCH, tag, -1));
        Ok(queue)
    }

    /// Returns a tag to the kernel with the result of its request. The ring has one slot per tag, so it never
    /// overflows.
    #[allow(unsafe_code)]
    fn submit_tag(&mut self, how: u32, tag: u16, result: i32) {
        let address = self.buffers[usize::from(tag)]
            .bytes_mut()
            .as_mut_ptr()
            .expose_provenance() as u64;
        let mut command = [0; 16]; // struct ublksrv_io_cmd
        command[2..4].copy_from_slice(&tag.to_ne_bytes());
        command[4..8].copy_from_slice(&result.to_ne_bytes());
        command[8..].copy_from_slice(&address.to_ne_bytes());
        let entry = opcode::UringCmd16::new(Fd(self.device.as_raw_fd()), how)
            .cmd(command)
            .build();
        // SAFETY: the buffer is on the heap and is never freed while the kernel owns the tag (see Drop).
        unsafe {
            self.ring
                .submission()
                .push(&entry.user_data(u64::from(tag)))
        }
        .expect("one slot per tag");
    }

    /// Reads the request with this tag.
    fn read_request(&mut self, tag: u16) -> Option<RawRequest> {
        let head = self.descriptors.read(tag).head(tag)?;
        let kind = RawRequest::kind(&head);
        let length = RawRequest::length(&head);
        let moved = if kind == READ || kind == WRITE {
            length
        } else {
            0
        };
        if moved > BUFFER {
            return None;
        }
        self.lengths[usize::from(tag)] = moved;
        // Copy the data: the buffer returns to the kernel with the reply, while a resend may still be queued.
        let data = &self.buffers[usize::from(tag)].bytes()[..moved as usize];
        let data = (kind == WRITE).then(|| Shared::new(Buffer::from(data)));
        Some(RawRequest { head, data })
    }
}

impl Client for Queue {
    #[allow(unsafe_code)]
    fn register(&mut self, poll: &Poll, number: u64) -> io::Result<()> {
        // SAFETY: the ring's descriptor outlives this call.
        poll.add(
            unsafe { BorrowedFd::borrow_raw(self.ring.as_raw_fd()) },
            number,
        )
    }

    fn next(&mut self) -> io::Result<Option<RawRequest>> {
        loop {
            while let Some(tag) = self.ready.pop_front() {
                match self.read_request(tag) {
                    Some(request) => return Ok(Some(request)),
                    None => self.submit_tag(COMMIT_AND_FETCH, tag, -nix::libc::EOPNOTSUPP),
                }
            }
            for done in self.ring.completion() {
                match (done.result(), u16::try_from(done.user_data())) {
                    (0, Ok(tag)) => self.ready.push_back(tag),
                    (GONE, _) => self.gone = true,
                    (result, _) => {
                        return Err(protocol_error(format!("the ublk driver returned {result}")));
                    }
                }
            }
            if self.ready.is_empty() {
                return if self.gone {
                    Err(io::ErrorKind::UnexpectedEof.into())
                } else {
                    Ok(None)
                };
            }
        }
    }

    fn answer(&mut self, head: &[u8; REPLY_HEADER_LEN], data: Payload<'_>) {
        let tag = u16::try_from(handle(head)).expect("a tag");
        let length = self.lengths[usize::from(tag)];
        let read = match &data {
            Payload::Empty => &[],
            Payload::Bytes(bytes) => *bytes,
            Payload::Owned(buffer) => buffer.bytes(),
        };
        self.buffers[usize::from(tag)].bytes_mut()[..read.len()].copy_from_slice(read);
        let error = i32::from_be_bytes(*head[4..].first_chunk().expect("four bytes"));
        let result = if error == 0 {
            length.cast_signed()
        } else {
            -error
        }; // NBD errors are errno values
        self.submit_tag(COMMIT_AND_FETCH, tag, result);
    }

    /// Always 0: the kernel accepts every reply immediately.
    fn waiting(&self) -> usize {
        0
    }

    fn flush(&mut self, _: bool) -> io::Result<()> {
        while !self.ring.submission().is_empty() {
            match self.ring.submit() {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                other => drop(other?),
            }
        }
        Ok(())
    }
}

impl Drop for Queue {
    fn drop(&mut self) {
        std::mem::forget(std::mem::take(&mut self.buffers)); // ring teardown is asynchronous and may still write here
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::net::nbd::parse_request;
    use hotspare_volume::{Op, Range, WriteKind};

    #[test]
    fn descriptors_translate_to_nbd_requests() {
        let descriptor = |op_flags, sectors, at| IoDescriptor {
            op_flags,
            sectors,
            at,
            address: 0,
        };
        let command = |descriptor: IoDescriptor| {
            parse_request(&descriptor.head(7).unwrap())
                .unwrap()
                .unwrap()
        };
        let range = |at, len| Range { at, len };
        let write = |what, durable| Some(Op::Write { what, durable });
        let cases = [
            (descriptor(0, 8, 1), Some(Op::Read), range(512, 4096)),
            (
                descriptor(1 | 1 << 8, 1, 2),
                write(WriteKind::Data, false),
                range(1024, 512),
            ),
            (
                descriptor(1 | FUA, 1, 2),
                write(WriteKind::Data, true),
                range(1024, 512),
            ),
            (descriptor(2, 0, u64::MAX), Some(Op::Flush), range(0, 0)), // as sent by Linux
            (
                descriptor(3, 1 << 21, 0),
                write(WriteKind::Discard, false),
                range(0, 1 << 30),
            ),
            (
                descriptor(5 | FUA | NO_UNMAP, 8, 0),
                write(WriteKind::Zeroes, true),
                range(0, 4096),
            ),
            (
                descriptor(5, 8, 0),
                write(WriteKind::Discard, false),
                range(0, 4096),
            ),
        ];
        for (descriptor, op, range) in cases {
            let header = command(descriptor);
            assert_eq!((header.handle, header.op, header.range), (7, op, range));
        }
        assert!(
            descriptor(4, 8, 0).head(7).is_none(),
            "unsupported operation"
        );
        assert!(
            descriptor(3, 1 << 23, 0).head(7).is_none(),
            "length exceeds 32 bits"
        );
        assert!(descriptor(0, 8, u64::MAX).head(7).is_none());
    }
}
