//! Learns from fanotify(7) which files of a file system were closed after writing, and which directories have changed.
#![allow(unsafe_code)]

use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::libc;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::os::fd::{AsFd, AsRawFd, FromRawFd};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// The file handle follows the event's metadata, the header of its record and the ID of the file system.
const HANDLE_OFFSET: usize = 24 + 4 + 8;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// A `struct file_handle`. The kernel pads it to whole words.
    Handle(Vec<u32>),
    /// Anything may have changed, for example because the kernel's queue has overflowed.
    Unknown,
}

impl Change {
    /// Opens the file or directory on the file system of `root`, unless it is gone or is of another type.
    pub fn open(&self, root: &File) -> io::Result<Option<File>> {
        let Change::Handle(handle) = self else {
            return Err(io::Error::other("its name is unknown"));
        };
        let handle = handle.as_ptr().cast_mut().cast();
        // SAFETY: the kernel has written this handle, and now only reads it.
        let opened = unsafe { libc::open_by_handle_at(root.as_raw_fd(), handle, libc::O_PATH) };
        let found = match Errno::result(opened) {
            Err(Errno::ESTALE) => return Ok(None),
            // SAFETY: the descriptor is new.
            result => unsafe { File::from_raw_fd(result?) },
        };

        // Opening a pipe or a device has side effects.
        let kind = found.metadata()?.file_type();
        let mut options = File::options();
        options.read(true);
        options.custom_flags(libc::O_NONBLOCK | libc::O_NOATIME);
        let reopen = || options.open(format!("/proc/self/fd/{}", found.as_raw_fd()));
        (kind.is_file() || kind.is_dir()).then(reopen).transpose()
    }
}

pub struct Changes(File);

impl Changes {
    pub fn watch(root: &Path) -> io::Result<Changes> {
        let flags = InitFlags::from_bits_retain(libc::FAN_REPORT_FID) | InitFlags::FAN_NONBLOCK;
        let queue = Fanotify::init(flags, EventFFlags::O_RDONLY)?;
        let entries = MaskFlags::FAN_CREATE | MaskFlags::FAN_DELETE | MaskFlags::FAN_MOVE;
        queue.mark(
            MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_FILESYSTEM,
            MaskFlags::FAN_CLOSE_WRITE | MaskFlags::FAN_ONDIR | entries,
            AT_FDCWD,
            Some(root),
        )?;
        Ok(Changes(queue.as_fd().try_clone_to_owned()?.into()))
    }

    /// Waits for a change.
    pub fn wait(&self) {
        let mut queue = [PollFd::new(self.0.as_fd(), PollFlags::POLLIN)];
        let _ = poll(&mut queue, PollTimeout::NONE);
    }

    /// Returns the changes since the last call. The buffer has room for the kernel's whole queue.
    pub fn take(&mut self) -> io::Result<BTreeSet<Change>> {
        let mut events = vec![0; 4 << 20];
        match self.0.read(&mut events) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(BTreeSet::new()),
            length => Ok(parse(&events[..length?])),
        }
    }
}

fn parse(mut events: &[u8]) -> BTreeSet<Change> {
    let mut changes = BTreeSet::new();
    while let Some(length) = events.first_chunk() {
        let (event, rest) = events.split_at(u32::from_ne_bytes(*length) as usize);
        changes.insert(event.get(HANDLE_OFFSET..).map_or(Change::Unknown, |it| {
            let words = it.as_chunks().0.iter().copied();
            Change::Handle(words.map(u32::from_ne_bytes).collect())
        }));
        events = rest;
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_events_are_merged_and_an_overflow_is_unknown() {
        let event = |handle: &[u32]| {
            let head = if handle.is_empty() { 6 } else { 9 };
            let mut words = vec![0; head];
            words.extend(handle);
            words[0] = u32::try_from(4 * words.len()).unwrap();
            Vec::from_iter(words.into_iter().flat_map(u32::to_ne_bytes))
        };
        let file = [8, 1, 12, 7];
        assert_eq!(
            parse(&[event(&file), event(&[]), event(&file)].concat()),
            [Change::Handle(file.into()), Change::Unknown].into()
        );
    }
}
