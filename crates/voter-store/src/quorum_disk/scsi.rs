//! SCSI commands through the `SG_IO` ioctl (SBC-3, SPC-4). They bypass the page cache.

use hotspare_core::id::fnv1a;
use hotspare_os::files;
use nix::libc;
use std::fs::File;
use std::io::{self, Error};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

const SG_IO: u16 = 0x2285;
const NO_DATA: i32 = -1;
const TO_DEVICE: i32 = -2;
const FROM_DEVICE: i32 = -3;
/// A shorter timeout would not help, because the kernel's error recovery takes longer than a lease.
const TIMEOUT_MS: u32 = 30_000;
/// A device reports each pending unit attention once, instead of executing the command.
const TRIES: usize = 5;

const CHECK_CONDITION: u8 = 0x02;
const RESERVATION_CONFLICT: u8 = 0x18;
const ILLEGAL_REQUEST: u8 = 0x05;
const UNIT_ATTENTION: u8 = 0x06;
const DATA_PROTECT: u8 = 0x07;
const MISCOMPARE: u8 = 0x0e;
const FUA: u8 = 0x08;

/// `struct sg_io_hdr` of `<scsi/sg.h>`.
#[repr(C)]
struct SgIoHeader {
    interface_id: i32,
    direction: i32,
    command_length: u8,
    sense_capacity: u8,
    iovec_count: u16,
    data_length: u32,
    data: *mut u8,
    command: *const u8,
    sense: *mut u8,
    timeout_ms: u32,
    flags: u32,
    pack_id: i32,
    user_pointer: *mut u8,
    status: u8,
    masked_status: u8,
    message_status: u8,
    sense_length: u8,
    host_status: u16,
    driver_status: u16,
    residual: i32,
    duration_ms: u32,
    info: u32,
}

/// The result of a command that the device has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Outcome {
    Good { missing: i32 },
    Sense { key: u8 },
}

impl Outcome {
    /// Checks the result of the flush after a write. A unit attention is an error, because a target that has restarted
    /// has lost its cache, and a second flush would succeed.
    fn check_flush(self, has_fua: bool) -> io::Result<()> {
        match self {
            Outcome::Good { .. } => Ok(()),
            Outcome::Sense {
                key: ILLEGAL_REQUEST,
            } if has_fua => Ok(()),
            other => Err(other.into_error("SYNCHRONIZE CACHE")),
        }
    }

    fn into_error(self, command: &str) -> Error {
        match self {
            Outcome::Sense {
                key: ILLEGAL_REQUEST,
            } => Error::other(format!("the device does not support {command}")),
            Outcome::Sense { key: DATA_PROTECT } => Error::from_raw_os_error(libc::EROFS),
            Outcome::Sense { key } => {
                Error::other(format!("{command} failed with sense key {key:#x}"))
            }
            Outcome::Good { missing } => {
                Error::other(format!("{command} returned {missing} bytes too few"))
            }
        }
    }
}

/// A whole SCSI disk, or a multipath device of one.
pub struct ScsiDisk {
    file: File,
    pub block_size: usize,
    pub blocks: u64,
    /// Cleared once the device has rejected the FUA bit.
    has_fua: bool,
}

impl ScsiDisk {
    /// Opens the device. With `exclusive`, this fails if it is in use on this node.
    pub fn open(path: &Path, exclusive: bool) -> io::Result<ScsiDisk> {
        // CAP_SYS_RAWIO permits any command. Closing a writable descriptor would make udev probe the device again.
        let flags = libc::O_NONBLOCK | if exclusive { libc::O_EXCL } else { 0 };
        let file = File::options().read(true).custom_flags(flags).open(path)?;
        check_whole_disk(&file)?;
        let mut disk = ScsiDisk {
            file,
            block_size: 0,
            blocks: 0,
            has_fua: true,
        };

        let mut inquiry = [0; 36];
        match disk.execute(&[0x12, 0, 0, 0, 36, 0], FROM_DEVICE, &mut inquiry)? {
            Outcome::Good { .. } => check_product(&inquiry)?,
            other => return Err(other.into_error("INQUIRY")),
        }

        let mut capacity = [0; 32];
        match disk.execute(
            &[0x9e, 0x10, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 32, 0, 0],
            FROM_DEVICE,
            &mut capacity,
        )? {
            Outcome::Good { .. } => {}
            other => return Err(other.into_error("READ CAPACITY (16)")),
        }

        disk.blocks =
            u64::from_be_bytes(capacity[..8].try_into().expect("8 bytes")).saturating_add(1);
        disk.block_size = u32::from_be_bytes(capacity[8..12].try_into().expect("4 bytes")) as usize;
        if !matches!(disk.block_size, 512 | 1024 | 2048 | 4096) {
            return Err(Error::other(format!(
                "its block size of {} bytes is not supported",
                disk.block_size
            )));
        }
        Ok(disk)
    }

    /// Returns a digest of the logical unit's identifier, which is the same on every path.
    pub fn identifier(&self) -> io::Result<u64> {
        let mut page = [0; 1024];
        match self.execute(&[0x12, 1, 0x83, 4, 0, 0], FROM_DEVICE, &mut page)? {
            Outcome::Good { .. } => designator(&page)
                .map(fnv1a)
                .ok_or_else(|| Error::other("it has no identifier")),
            other => Err(other.into_error("INQUIRY for page 0x83")),
        }
    }

    /// Reads `count` blocks.
    pub fn read(&self, first: u64, count: usize) -> io::Result<Vec<u8>> {
        let mut data = vec![0; count * self.block_size];
        match self.execute(
            &block_command(0x88, 0, first, count),
            FROM_DEVICE,
            &mut data,
        )? {
            Outcome::Good { missing: 0 } => Ok(data),
            other => Err(other.into_error("READ (16)")),
        }
    }

    /// Atomically and durably replaces one block if it equals `expected`, and returns whether it did. After an error,
    /// the outcome is unknown.
    pub fn compare_and_write(
        &mut self,
        block: u64,
        expected: &[u8],
        new: &[u8],
    ) -> io::Result<bool> {
        assert!(expected.len() == self.block_size && new.len() == self.block_size);
        let command = block_command(0x89, if self.has_fua { FUA } else { 0 }, block, 1);
        match self.execute(&command, TO_DEVICE, &mut [expected, new].concat())? {
            // Linux's target accepts FUA but ignores it if the backing disk lacks it, so every write is flushed.
            Outcome::Good { .. } => {
                let flushed =
                    self.execute_once(&[0x35, 0, 0, 0, 0, 0, 0, 0, 0, 0], NO_DATA, &mut [])?;
                flushed.check_flush(self.has_fua).map(|()| true)
            }
            Outcome::Sense { key: MISCOMPARE } => Ok(false),
            Outcome::Sense {
                key: ILLEGAL_REQUEST,
            } if self.has_fua => {
                self.has_fua = false;
                self.compare_and_write(block, expected, new)
            }
            other => Err(other.into_error("COMPARE AND WRITE")),
        }
    }

    fn execute(&self, command: &[u8], direction: i32, data: &mut [u8]) -> io::Result<Outcome> {
        for _ in 1..TRIES {
            match self.execute_once(command, direction, data)? {
                Outcome::Sense {
                    key: UNIT_ATTENTION,
                } => {}
                outcome => return Ok(outcome),
            }
        }
        self.execute_once(command, direction, data)
    }

    #[allow(unsafe_code)]
    fn execute_once(&self, command: &[u8], direction: i32, data: &mut [u8]) -> io::Result<Outcome> {
        let mut sense = [0_u8; 32];
        // SAFETY: all fields are integers or raw pointers, for which zero is valid.
        let mut header: SgIoHeader = unsafe { std::mem::zeroed() };
        header.interface_id = i32::from(b'S');
        header.direction = direction;
        header.command = command.as_ptr();
        header.command_length = u8::try_from(command.len()).expect("at most 16 bytes");
        header.data = data.as_mut_ptr();
        header.data_length = u32::try_from(data.len()).expect("a few blocks");
        header.sense = sense.as_mut_ptr();
        header.sense_capacity = 32;
        header.timeout_ms = TIMEOUT_MS;

        // SAFETY: the buffers have the stated lengths and outlive the call, which returns when the command has ended.
        if unsafe { libc::ioctl(self.file.as_raw_fd(), SG_IO.into(), &raw mut header) } < 0 {
            return Err(Error::last_os_error());
        }

        // Some kernels also set the host status when the device has reported an error.
        match (header.status, sense_key(&sense)) {
            (0, _) if header.host_status == 0 && header.driver_status == 0 => Ok(Outcome::Good {
                missing: header.residual,
            }),
            (CHECK_CONDITION, Some(key)) => Ok(Outcome::Sense { key }),
            (RESERVATION_CONFLICT, _) => {
                Err(Error::other("another initiator has reserved the device"))
            }
            (status, _) => Err(Error::other(format!(
                "the device did not complete a command (status {status:#x}, host status {:#x})",
                header.host_status
            ))),
        }
    }
}

/// Refuses tgt by its vendor and product. It passes a sequential test, but compares and writes without a lock.
fn check_product(inquiry: &[u8; 36]) -> io::Result<()> {
    if inquiry[8..].starts_with(b"IET") && inquiry[16..].starts_with(b"VIRTUAL-DISK") {
        return Err(Error::other(
            "its target is tgt, whose COMPARE AND WRITE is not atomic; use LIO or SCST",
        ));
    }
    Ok(())
}

/// Refuses a device whose block numbers differ from those of the disk that would receive its commands.
fn check_whole_disk(file: &File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if !metadata.file_type().is_block_device() {
        return Err(Error::other("it is not a block device"));
    }

    let major = libc::major(metadata.rdev());
    let minor = libc::minor(metadata.rdev());
    let sysfs = PathBuf::from(format!("/sys/dev/block/{major}:{minor}"));
    let is_multipath = files::read_or_empty(sysfs.join("dm/uuid")).starts_with("mpath-");
    if sysfs.join("partition").exists() {
        Err(Error::other("it is a partition, not a whole disk"))
    } else if is_multipath || sysfs.join("device/scsi_disk").exists() {
        Ok(())
    } else {
        Err(Error::other(
            "it is neither a SCSI disk nor a multipath device",
        ))
    }
}

/// Builds a 16-byte command. COMPARE AND WRITE has only the last byte of the count.
fn block_command(operation: u8, flags: u8, first: u64, count: usize) -> Vec<u8> {
    let count = u32::try_from(count).expect("a few blocks");
    [
        &[operation, flags][..],
        &first.to_be_bytes(),
        &count.to_be_bytes(),
        &[0, 0],
    ]
    .concat()
}

/// Returns the sense key of a current error, in the fixed or the descriptor format.
fn sense_key(sense: &[u8; 32]) -> Option<u8> {
    match sense[0] & 0x7f {
        0x70 => Some(sense[2] & 0x0f),
        0x72 => Some(sense[1] & 0x0f),
        _ => None,
    }
}

/// Returns the logical unit's best designator in VPD page 0x83: NAA, EUI-64, SCSI name or T10 vendor ID.
fn designator(page: &[u8]) -> Option<&[u8]> {
    let length = usize::from(u16::from_be_bytes([*page.get(2)?, *page.get(3)?]));
    let mut rest = page.get(4..page.len().min(4 + length))?;
    let mut found = Vec::new();
    while let Some((head, tail)) = rest.split_first_chunk::<4>()
        && let Some((value, next)) = tail.split_at_checked(usize::from(head[3]))
    {
        // The upper two bits of the mask are the association, which is zero for the logical unit.
        found.push((head[1] & 0x3f, value));
        rest = next;
    }
    [3, 2, 8, 1].into_iter().find_map(|kind| {
        found
            .iter()
            .find(|(it, _)| *it == kind)
            .map(|(_, value)| *value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tgt_is_refused() {
        assert!(check_product(b"........IET     VIRTUAL-DISK    0001").is_err());
        assert!(check_product(b"........LIO-ORG VIRTUAL-DISK    4.0 ").is_ok());
    }

    #[test]
    fn commands_have_the_layout_of_the_standard() {
        assert_eq!(
            block_command(0x89, FUA, 0x0102, 1),
            [0x89, 8, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 1, 0, 0]
        );
        assert_eq!(
            size_of::<SgIoHeader>(),
            if cfg!(target_pointer_width = "64") {
                88
            } else {
                64
            }
        );
    }

    #[test]
    fn a_write_is_not_durable_if_the_target_may_have_lost_its_cache() {
        for has_fua in [false, true] {
            assert!(Outcome::Good { missing: 0 }.check_flush(has_fua).is_ok());
            assert!(
                Outcome::Sense {
                    key: UNIT_ATTENTION
                }
                .check_flush(has_fua)
                .is_err()
            );
            assert_eq!(
                Outcome::Sense {
                    key: ILLEGAL_REQUEST
                }
                .check_flush(has_fua)
                .is_ok(),
                has_fua
            );
        }
    }

    #[test]
    fn the_identifier_of_a_port_is_not_that_of_the_disk() {
        let page = [
            0, 0x83, 0, 15, 1, 0x13, 0, 1, b'p', 2, 1, 0, 1, b't', 1, 3, 0, 1, b'n', 9, 9,
        ];
        assert_eq!(designator(&page), Some(&b"n"[..]));
        assert_eq!(designator(&page[..14]), Some(&b"t"[..]));
        assert_eq!(designator(&page[..9]), None);
    }
}
