//! Buffers for non-blocking sockets, and the epoll wrapper of the event loops.

use crate::net::busy_poll::BusyPoll;
use hotspare_backing::buffer::Shared;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use nix::sys::eventfd::{EfdFlags, EventFd};
use std::cell::Cell;
use std::collections::VecDeque;
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

/// Maximum length of an encrypted record, and so the minimum free space for a read.
const RECORD: usize = (64 << 10) + 2;
/// Room for several records, so that large writes share their system calls.
const RECV_BUFFER_LEN: usize = 8 * RECORD;
/// Maximum buffers per vectored write.
const SLICES: usize = 64;
/// This many queued bytes are sent without waiting for the end of the loop iteration.
const EARLY_FLUSH_BYTES: usize = 256 << 10;
/// Small writes are coalesced up to this length.
const COALESCE_MAX: usize = 256 << 10;

/// Delay after a failed accept.
const PAUSE: Duration = Duration::from_millis(100);

/// Received bytes that have not been consumed.
pub struct RecvBuffer {
    bytes: Vec<u8>,
    start: usize,
    end: usize,
}

impl RecvBuffer {
    pub fn new() -> RecvBuffer {
        RecvBuffer {
            bytes: vec![0; RECV_BUFFER_LEN],
            start: 0,
            end: 0,
        }
    }

    pub fn rest(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    pub fn rest_mut(&mut self) -> &mut [u8] {
        &mut self.bytes[self.start..self.end]
    }

    pub fn skip(&mut self, length: usize) {
        self.start += length;
        assert!(self.start <= self.end, "consumed more than was received");
    }

    /// Returns at least `least` bytes of free space. Call [`RecvBuffer::commit`] after filling it.
    pub fn reserve(&mut self, least: usize) -> &mut [u8] {
        if self.start > 0 && (self.start == self.end || self.bytes.len() - self.end < least) {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if self.bytes.len() - self.end < least {
            self.bytes.resize(self.end + least, 0);
        }
        &mut self.bytes[self.end..]
    }

    /// Marks `length` bytes of the free space as received.
    pub fn commit(&mut self, length: usize) {
        self.end += length;
        assert!(
            self.end <= self.bytes.len(),
            "committed more than was reserved"
        );
    }

    /// Reads once. Returns whether more data may be available.
    ///
    /// Returns socket errors, and [`io::ErrorKind::UnexpectedEof`] if the peer has closed the connection.
    pub fn fill(&mut self, from: &mut impl Read) -> io::Result<bool> {
        let Some(length) = read_some(from, self.reserve(RECORD))? else {
            return Ok(false);
        };
        self.commit(length);
        Ok(self.end == self.bytes.len()) // a short read has drained the socket
    }
}

/// Reads once into `place`. Returns `None` if the read would block.
pub fn read_some(from: &mut impl Read, place: &mut [u8]) -> io::Result<Option<usize>> {
    if place.is_empty() {
        return Ok(None);
    }
    match from.read(place) {
        Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
        Ok(length) => Ok(Some(length)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) if error.kind() == io::ErrorKind::Interrupted => Ok(None),
        Err(error) => Err(error),
    }
}

/// Yields accepted connections. Pauses after an error, such as running out of file descriptors.
pub fn accepted<S>(incoming: impl Iterator<Item = io::Result<S>>) -> impl Iterator<Item = S> {
    incoming.filter_map(|caller| caller.inspect_err(|_| std::thread::sleep(PAUSE)).ok())
}

/// A buffer in a send queue.
enum Chunk {
    Owned(Vec<u8>),
    Shared(Shared),
}

impl Chunk {
    fn bytes(&self) -> &[u8] {
        match self {
            Chunk::Owned(bytes) => bytes,
            Chunk::Shared(buffer) => buffer.bytes(),
        }
    }
}

/// Bytes queued for sending.
#[derive(Default)]
pub struct SendQueue {
    chunks: VecDeque<Chunk>,
    /// Bytes of the first chunk that have been sent.
    sent: usize,
    /// The allocation of a sent chunk, kept for reuse.
    spare: Vec<u8>,
    /// Bytes reported to [`SendQueue::flush_if_large`] since the last flush.
    unflushed: usize,
}

impl SendQueue {
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// Returns a buffer at the end of the queue to append to.
    pub fn tail(&mut self) -> &mut Vec<u8> {
        let fits =
            matches!(self.chunks.back(), Some(Chunk::Owned(bytes)) if bytes.len() < COALESCE_MAX);
        if !fits {
            self.chunks
                .push_back(Chunk::Owned(std::mem::take(&mut self.spare)));
        }
        match self.chunks.back_mut() {
            Some(Chunk::Owned(bytes)) => bytes,
            _ => unreachable!("an owned chunk was just pushed"),
        }
    }

    /// Queues a buffer without copying it.
    pub fn share(&mut self, buffer: Shared) {
        self.chunks.push_back(Chunk::Shared(buffer));
    }

    /// Sends as much as the socket accepts.
    pub fn flush(&mut self, to: &mut impl Write) -> io::Result<()> {
        self.unflushed = 0;
        while !self.chunks.is_empty() {
            let mut slices: Vec<IoSlice<'_>> = self
                .chunks
                .iter()
                .take(SLICES)
                .map(|chunk| IoSlice::new(chunk.bytes()))
                .collect();
            let mut slices = slices.as_mut_slice();
            IoSlice::advance_slices(&mut slices, self.sent);
            match to.write_vectored(slices) {
                Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
                Ok(length) => self.advance(length),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Accounts for `length` new bytes and flushes once enough have accumulated, so that the receiver works in
    /// parallel. An error resurfaces in the next [`SendQueue::flush`].
    pub fn flush_if_large(&mut self, length: usize, to: &mut impl Write) {
        self.unflushed += length;
        if self.unflushed >= EARLY_FLUSH_BYTES {
            let _ = self.flush(to);
        }
    }

    fn advance(&mut self, length: usize) {
        self.sent += length;
        while let Some(first) = self
            .chunks
            .front()
            .map(|chunk| chunk.bytes().len())
            .filter(|first| *first <= self.sent)
        {
            self.sent -= first;
            if let Some(Chunk::Owned(mut bytes)) = self.chunks.pop_front()
                && bytes.capacity() <= 2 * COALESCE_MAX
            {
                bytes.clear();
                self.spare = bytes;
            }
        }
    }
}

/// A channel sender that also wakes the receiving event loop.
pub struct EventSender<T> {
    events: Sender<T>,
    waker: Arc<EventFd>,
}

impl<T> Clone for EventSender<T> {
    fn clone(&self) -> EventSender<T> {
        EventSender {
            events: self.events.clone(),
            waker: self.waker.clone(),
        }
    }
}

impl<T> EventSender<T> {
    pub fn send(&self, events: T) -> io::Result<()> {
        self.events
            .send(events)
            .map_err(|_| io::Error::other("the event loop has exited"))?;
        self.waker.write(1).map_err(io::Error::from)?;
        Ok(())
    }
}

/// An epoll instance with a waker and adaptive busy-polling.
pub struct Poll {
    epoll: Arc<Epoll>,
    waker: Arc<EventFd>,
    /// `None` with a single processor, where spinning would only delay the process that it waits for.
    busy_poll: Option<Cell<BusyPoll>>,
}

/// Polls a socket until it is dropped. Closing is not enough for a socket that another process has open too.
pub struct Registration {
    epoll: Arc<Epoll>,
    socket: OwnedFd,
    number: u64,
    interest: Interest,
}

impl Registration {
    pub fn change(&mut self, interest: Interest) -> io::Result<()> {
        if std::mem::replace(&mut self.interest, interest) != interest {
            self.epoll
                .modify(&self.socket, &mut interest.event(self.number))?;
        }
        Ok(())
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        let _ = self.epoll.delete(&self.socket);
    }
}

/// The events that a socket is polled for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Interest {
    pub reads: bool,
    pub writes: bool,
}

impl Interest {
    pub const READ: Interest = Interest {
        reads: true,
        writes: false,
    };

    fn event(self, number: u64) -> EpollEvent {
        let mut flags = EpollFlags::empty();
        flags.set(EpollFlags::EPOLLIN, self.reads);
        flags.set(EpollFlags::EPOLLOUT, self.writes);
        EpollEvent::new(flags, number)
    }
}

/// The waker's token in [`Poll::wait`].
pub const WAKER: u64 = 0;

impl Poll {
    /// Creates a poller and a channel that wakes it.
    pub fn new<T>() -> io::Result<(Poll, EventSender<T>, Receiver<T>)> {
        let waker = Arc::new(EventFd::from_value_and_flags(
            0,
            EfdFlags::EFD_NONBLOCK | EfdFlags::EFD_CLOEXEC,
        )?);
        let epoll = Arc::new(Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?);
        let spins = std::thread::available_parallelism().is_ok_and(|count| count.get() > 1);
        let poll = Poll {
            epoll,
            waker: waker.clone(),
            busy_poll: spins.then(Cell::default),
        };
        poll.add(&*waker, WAKER)?;
        let (sender, events) = channel();
        Ok((
            poll,
            EventSender {
                events: sender,
                waker,
            },
            events,
        ))
    }

    /// Registers `what` for readability under the token `number`.
    pub fn add(&self, what: impl AsFd, number: u64) -> io::Result<()> {
        Ok(self
            .epoll
            .add(what, EpollEvent::new(EpollFlags::EPOLLIN, number))?)
    }

    /// Changes the events that `what` is polled for.
    pub fn change(&self, what: impl AsFd, number: u64, interest: Interest) -> io::Result<()> {
        Ok(self.epoll.modify(what, &mut interest.event(number))?)
    }

    /// Polls `socket` under the token `number`, for as long as the result lives.
    pub fn register(
        &self,
        socket: impl AsFd,
        number: u64,
        interest: Interest,
    ) -> io::Result<Registration> {
        let socket = socket.as_fd().try_clone_to_owned()?;
        self.epoll.add(&socket, interest.event(number))?;
        Ok(Registration {
            epoll: self.epoll.clone(),
            socket,
            number,
            interest,
        })
    }

    /// Waits up to `limit` and stores the tokens of the ready descriptors in `ready`.
    pub fn wait(&self, limit: Duration, ready: &mut Vec<u64>) {
        ready.clear();
        let least = Duration::from_millis(u64::from(!limit.is_zero()));
        let waits = !limit.is_zero();
        let limit = EpollTimeout::try_from(limit.max(least)).unwrap_or(EpollTimeout::ZERO);
        let mut events = [EpollEvent::empty(); 32];
        let mut count = 0;
        let mut wait = |limit| {
            count = self.epoll.wait(&mut events, limit).unwrap_or(0); // treat EINTR as no events
            count > 0
        };

        if let Some(state) = &self.busy_poll {
            let began = Instant::now();
            let mut busy_poll = state.get();
            if !(waits && busy_poll.spin(Instant::now, || wait(EpollTimeout::ZERO))) {
                wait(limit);
            }
            busy_poll.record_wait(began.elapsed());
            state.set(busy_poll);
        } else {
            wait(limit);
        }

        ready.extend(events[..count].iter().map(EpollEvent::data));
        if ready.contains(&WAKER) {
            let _ = self.waker.read();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_backing::buffer::Buffer;
    use std::os::unix::net::UnixStream;

    #[test]
    fn data_survives_partial_reads_and_writes() {
        let (mut ours, mut theirs) = UnixStream::pair().unwrap();
        [&ours, &theirs]
            .iter()
            .for_each(|end| end.set_nonblocking(true).unwrap());
        let (mut out, mut inbox) = (SendQueue::default(), RecvBuffer::new());
        let mut sent: Vec<u8> = Vec::new();
        for n in 0..200_u32 {
            let bytes = vec![n.to_le_bytes()[0]; 1 + n as usize * 37];
            sent.extend(&bytes);
            if n % 3 == 0 {
                out.share(Arc::new(Buffer::from(bytes.as_slice())));
            } else {
                out.tail().extend(&bytes);
            }
        }
        let mut came: Vec<u8> = Vec::new();
        while came.len() < sent.len() {
            out.flush(&mut ours).unwrap();
            inbox.fill(&mut theirs).unwrap();
            let take = inbox.rest().len().min(100_000);
            came.extend(&inbox.rest()[..take]);
            inbox.skip(take);
        }
        assert!(out.is_empty() && came == sent);
        drop(ours);
        assert_eq!(
            inbox.fill(&mut theirs).unwrap_err().kind(),
            io::ErrorKind::UnexpectedEof
        );
    }

    #[test]
    fn large_output_is_flushed_early() {
        let mut out = SendQueue::default();
        let came = |out: &mut SendQueue, length: usize| {
            let mut sent = Vec::new();
            out.tail().extend(vec![7; length]);
            out.flush_if_large(length, &mut sent);
            sent.len()
        };
        assert_eq!(
            [
                came(&mut out, EARLY_FLUSH_BYTES / 2),
                came(&mut out, EARLY_FLUSH_BYTES / 2),
                came(&mut out, EARLY_FLUSH_BYTES / 2)
            ],
            [0, EARLY_FLUSH_BYTES, 0]
        );
        assert!(!out.is_empty());
    }

    #[test]
    fn sender_wakes_the_loop_once() {
        let (poll, sender, events) = Poll::new().unwrap();
        let other = std::thread::spawn(move || sender.send(7));
        let mut ready = Vec::new();
        while ready.is_empty() {
            poll.wait(Duration::from_secs(1), &mut ready);
        }
        assert_eq!(ready, [WAKER]);
        assert_eq!(events.try_recv(), Ok(7));
        other.join().unwrap().unwrap();
        poll.wait(Duration::from_millis(1), &mut ready);
        assert!(ready.is_empty());
    }
}
