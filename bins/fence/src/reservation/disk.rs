//! The kernel's reservation ioctls (`include/uapi/linux/pr.h`) for SCSI and NVMe.

use super::paths::{self, Paths};
use super::{ReservationStatus, Reservations, UNUSED_KEY};
use hotspare_daemon::block;
use hotspare_os::prelude::*;
use rustix::io::Errno;
use rustix::ioctl::{self, Ioctl, IoctlOutput, Opcode, opcode};
use std::ffi::c_void;
use std::fs::File;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

/// Registered initiators can write, and all others can only read.
const WRITE_EXCLUSIVE_REGISTRANTS: u32 = 3;
/// Replaces any existing registration of this initiator.
const IGNORE_KEY: u32 = 1;
/// The status for a wrong or missing key (`PR_STS_RESERVATION_CONFLICT`, SAM-5).
const CONFLICT: i32 = 0x18;
/// The NVMe conflict status before Linux 6.3. The bits above `NVME_STATUS` are retry hints.
const NVME_CONFLICT: i32 = 0x83;
const NVME_STATUS: i32 = 0x7ff;
/// Path failure statuses (`PR_STS_PATH_FAILED`, `PR_STS_RETRY_PATH_FAILURE`, `PR_STS_PATH_FAST_FAILED`).
const PATH_FAILED: [i32; 3] = [0x1_0000, 0xe_0000, 0xf_0000];
/// The size of the buffer for registered keys. A disk normally has only a few.
const KEYS_MAX: usize = 256;
/// The first command after a preempt by another node fails with a unit attention, and must be retried.
const TRIES: usize = 3;

/// An exclusively opened disk with all of its paths.
pub struct Disk {
    file: File,
    pub paths: Paths<DiskPath>,
    /// The map name of a multipath device.
    name: Option<String>,
}

/// A single path to a disk.
pub struct DiskPath(File);

impl Disk {
    /// Opens the disk exclusively, because a leftover mount would resume writing once the disk is reserved.
    pub fn open(path: &Path) -> Result<Self> {
        Self::open_exclusive(path, true)
    }

    /// Opens the disk exclusively but read-only. Closing a writable descriptor would make udev probe it again.
    pub fn open_read_only(path: &Path) -> Result<Self> {
        Self::open_exclusive(path, false)
    }

    fn open_exclusive(path: &Path, write: bool) -> Result<Self> {
        let file = File::options()
            .read(true)
            .write(write)
            .custom_flags(nix::libc::O_EXCL)
            .open(path);
        let file = file.map_err(|error| match error.raw_os_error() {
            Some(nix::libc::EBUSY) => {
                let users = block::users(path);
                let users = if users.is_empty() {
                    "no user found in /proc".into()
                } else {
                    users.join(", ")
                };
                failure!(
                    No,
                    "the disk is in use on this node: {users}",
                    help = "Unmount or close it first."
                )
            }
            _ => failure!(No, "cannot open the disk: {error}"),
        })?;

        let found = file.metadata().map_err(|error| failure!(No, "{error}"))?;
        ensure!(
            found.file_type().is_block_device(),
            No,
            "not a block device"
        );
        let sysfs = paths::sysfs(found.rdev());
        ensure!(
            !sysfs.join("partition").exists(),
            No,
            "partitions cannot be reserved",
            help = "Configure the whole disk, and create the file system directly on it."
        );

        let name = paths::multipath(&sysfs);
        let (working, dead) = if name.is_some() {
            paths::open(&sysfs, DiskPath)
        } else {
            let only = file.try_clone().map_err(|error| failure!(No, "{error}"))?;
            (vec![("disk".into(), DiskPath(only))], Vec::new())
        };
        Ok(Self {
            file,
            paths: Paths::new(working, dead),
            name,
        })
    }

    /// Whether this process is permitted to issue reservation commands.
    pub fn is_permitted(&self) -> bool {
        self.paths.first().is_none_or(|path| {
            let nothing = Registration {
                old: UNUSED_KEY,
                new: UNUSED_KEY,
                flags: 0,
                pad: 0,
            };
            // SAFETY: as in `request`.
            #[allow(unsafe_code)]
            let status = unsafe { ioctl::ioctl(&path.0, ReservationIoctl(nothing)) };
            status.err() != Some(Errno::PERM)
        })
    }

    /// Makes `multipathd` register the key on paths that return later. Returns warnings for the operator.
    pub fn update_multipathd(&self, key: u64) -> Vec<String> {
        let mut status: Vec<String> = self
            .paths
            .dead()
            .iter()
            .map(|why| format!("failed path {why}"))
            .collect();
        status.extend(
            self.name
                .as_ref()
                .and_then(|name| paths::store_key(name, key).err())
                .map(String::from),
        );
        status
    }

    /// Drops cached data, which another node may have overwritten.
    pub fn invalidate_cache(&self) -> Result {
        const FLUSH_BUFFERS: Opcode = opcode::none(0x12, 97);
        // SAFETY: BLKFLSBUF has no argument.
        #[allow(unsafe_code)]
        let done = unsafe { ioctl::ioctl(&self.file, ioctl::NoArg::<FLUSH_BUFFERS>::new()) };
        done.context(Exit::No, "cannot invalidate the buffer cache")
    }
}

impl DiskPath {
    fn request<T: Request>(&self, request: T) -> Result<ReservationStatus> {
        let mut status = 0;
        for _ in 0..TRIES {
            // SAFETY: `T` is the structure that pr.h has for `T::NUMBER`, which the kernel reads and does not keep.
            #[allow(unsafe_code)]
            match unsafe { ioctl::ioctl(&self.0, ReservationIoctl(request)) } {
                Ok(0) => return Ok(ReservationStatus::Done),
                Ok(CONFLICT) => return Ok(ReservationStatus::Conflict),
                Ok(other) if other & NVME_STATUS == NVME_CONFLICT => {
                    return Ok(ReservationStatus::Conflict);
                }
                Ok(other) if PATH_FAILED.contains(&other) => {
                    fail!(No, "{}: the path to the disk has failed", T::NAME)
                }
                Ok(other) => status = other,
                Err(Errno::BADE) => return Ok(ReservationStatus::Conflict), // before Linux 6.3
                Err(Errno::OPNOTSUPP | Errno::NOTTY) => fail!(
                    No,
                    "the disk does not support persistent reservations (SCSI-3 or NVMe)"
                ),
                Err(Errno::PERM) => fail!(No, "reservations require root and a whole disk"),
                Err(error) => fail!(No, "{}: {error}", T::NAME),
            }
        }
        Err(failure!(
            No,
            "{} failed with status {status:#x}; check that the disk supports persistent reservations (SCSI-3 or NVMe)",
            T::NAME
        ))
    }
}

impl Reservations for DiskPath {
    fn register(&mut self, key: u64) -> Result<ReservationStatus> {
        self.request(Registration {
            old: 0,
            new: key,
            flags: IGNORE_KEY,
            pad: 0,
        })
    }

    fn reserve(&mut self, key: u64) -> Result<ReservationStatus> {
        self.request(Reservation {
            key,
            kind: WRITE_EXCLUSIVE_REGISTRANTS,
            flags: 0,
        })
    }

    fn preempt(&mut self, key: u64, other: u64) -> Result<ReservationStatus> {
        self.request(Preemption {
            own: key,
            other,
            kind: WRITE_EXCLUSIVE_REGISTRANTS,
            flags: 0,
        })
    }

    // Replace the key with itself. This is a conflict for every initiator except its owner.
    fn is_registered_with(&mut self, key: u64) -> Result<bool> {
        Ok(self.request(Registration {
            old: key,
            new: key,
            flags: 0,
            pad: 0,
        })? == ReservationStatus::Done)
    }

    fn keys(&mut self) -> Vec<u64> {
        const READ_KEYS: Opcode = opcode::read_write::<ReadKeys>(b'p', 206);
        let mut keys = vec![0_u64; KEYS_MAX];
        let count = u32::try_from(keys.len()).expect("KEYS_MAX fits");
        let mut asked = ReadKeys {
            generation: 0,
            count,
            place: keys.as_mut_ptr() as u64,
        };
        // SAFETY: `ReadKeys` is the structure that pr.h has for 206, and `place` has room for `count` keys and outlives the call.
        #[allow(unsafe_code)]
        let _ = unsafe {
            ioctl::ioctl(
                &self.0,
                ioctl::Updater::<READ_KEYS, ReadKeys>::new(&mut asked),
            )
        }; // On failure, the list stays empty.
        keys.retain(|key| *key != 0); // Unused entries.
        keys
    }
}

/// `struct pr_read_keys`.
#[repr(C)]
struct ReadKeys {
    generation: u32,
    count: u32,
    place: u64,
}

/// A request structure of pr.h with its ioctl number.
trait Request: Copy {
    const NUMBER: u8;
    const NAME: &'static str;
}

macro_rules! request {
    ($name:ident $number:literal $text:literal { $($field:ident: $type:ty),* }) => {
        #[derive(Clone, Copy)]
        #[repr(C)]
        struct $name { $($field: $type),* }

        impl Request for $name {
            const NUMBER: u8 = $number;
            const NAME: &'static str = $text;
        }
    };
}
request!(Registration 200 "register" { old: u64, new: u64, flags: u32, pad: u32 });
request!(Reservation 201 "reserve" { key: u64, kind: u32, flags: u32 });
// 204 is "preempt and abort"; 203 does not abort. Documentation/block/pr.rst describes the first field, `old_key`, as
// the victim's key. However, the sd and nvme drivers pass it as the caller's key, and the Linux target rejects the
// reverse.
request!(Preemption 204 "preempt" { own: u64, other: u64, kind: u32, flags: u32 });

/// A persistent reservation ioctl with its argument.
struct ReservationIoctl<T>(T);

// SAFETY: the opcode matches the type behind the pointer, and the kernel does not write to it.
#[allow(unsafe_code)]
unsafe impl<T: Request> Ioctl for ReservationIoctl<T> {
    type Output = i32;

    const IS_MUTATING: bool = false;

    fn opcode(&self) -> Opcode {
        opcode::write::<T>(b'p', T::NUMBER)
    }

    fn as_ptr(&mut self) -> *mut c_void {
        (&raw mut self.0).cast()
    }

    // The result is zero or the disk's status. Kernel errors are reported separately.
    unsafe fn output_from_ptr(status: IoctlOutput, _: *mut c_void) -> rustix::io::Result<i32> {
        Ok(status)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn structure_sizes_match_the_kernel() {
        assert_eq!(
            (
                size_of::<Registration>(),
                size_of::<Reservation>(),
                size_of::<Preemption>()
            ),
            (24, 16, 24)
        );
        assert_eq!(size_of::<ReadKeys>(), 16);
        let status = Disk::open(Path::new("/dev/null"))
            .err()
            .expect("a character device")
            .to_string();
        assert!(status.contains("not a block device"), "{status}");
    }
}
