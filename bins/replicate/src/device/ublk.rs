//! Creates and removes devices of the ublk driver (linux/ublk_cmd.h). The `queue` module handles their I/O. Features
//! are probed, not inferred from the kernel version.

use super::queue::{BUFFER, DEPTH, Queue, command_code};
use crate::net::nbd::Export;
use bytemuck::{Pod, Zeroable};
use hotspare_os::files;
use io_uring::types::{Fd, SubmitArgs, Timespec};
use io_uring::{IoUring, cqueue, opcode, squeue};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;

/// Timeout of a control command, in seconds, so that a hung command cannot hang this process.
const TIMEOUT: u64 = 30;
/// Timeout for deleting a device that is still open. The device is already dead, and the unit's stop timeout is short.
const DELETE_TIMEOUT: u64 = 2;
/// Bytes of `struct ublksrv_ctrl_cmd`.
const COMMAND: u32 = 32;
const READS: u32 = 2;
const READS_AND_WRITES: u32 = 3;

const GET_INFO: u32 = command_code(READS, 0x02, COMMAND);
const ADD: u32 = command_code(READS_AND_WRITES, 0x04, COMMAND);
const DELETE: u32 = command_code(READS_AND_WRITES, 0x05, COMMAND);
const START: u32 = command_code(READS_AND_WRITES, 0x06, COMMAND);
const STOP: u32 = command_code(READS_AND_WRITES, 0x07, COMMAND);
const SET_PARAMETERS: u32 = command_code(READS_AND_WRITES, 0x08, COMMAND);
const GET_FEATURES: u32 = command_code(READS, 0x13, COMMAND);
const UPDATE_SIZE: u32 = command_code(READS_AND_WRITES, 0x15, COMMAND);

/// `UBLK_F_CMD_IOCTL_ENCODE`.
const F_IOCTL_ENCODE: u64 = 1 << 6;
/// `UBLK_F_UPDATE_SIZE`: devices can grow online.
const F_UPDATE_SIZE: u64 = 1 << 10;
/// Features required to select ublk automatically. Online growth must work with either frontend.
const REQUIRED_FEATURES: u64 = F_IOCTL_ENCODE | F_UPDATE_SIZE;

/// `struct ublksrv_ctrl_dev_info`.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct DeviceInfo {
    queues: u16,
    depth: u16,
    state: u16,
    pad: u16,
    buffer: u32,
    index: u32,
    pid: i32,
    pad1: u32,
    flags: u64,
    /// Opaque to the kernel. Holds the volume id.
    owner_id: u64,
    owner: [u32; 2],
    reserved: [u64; 2],
}

/// The prefix of `struct ublk_params` that we use.
#[derive(Clone, Copy, Pod, Zeroable)]
#[repr(C)]
struct Parameters {
    len: u32,
    types: u32,
    attributes: u32,
    /// Log2 of the logical block, physical block, optimal I/O and minimum I/O size.
    shifts: [u8; 4],
    max_sectors: u32,
    chunk: u32,
    sectors: u64,
    boundary: u64,
    discard_alignment: u32,
    discard_granularity: u32,
    max_discard_sectors: u32,
    max_write_zeroes_sectors: u32,
    discard_segments: u16,
    reserved: [u16; 3],
}

/// `UBLK_PARAM_TYPE_BASIC | UBLK_PARAM_TYPE_DISCARD`.
const BASIC_AND_DISCARD: u32 = 1 | 2;
/// `UBLK_ATTR_VOLATILE_CACHE | UBLK_ATTR_FUA`.
const CACHE_AND_FUA: u32 = 4 | 8;
/// Maximum discard length in sectors. NBD lengths have 32 bits.
const MAX_DISCARD_SECTORS: u32 = (1 << 30) >> 9;

/// Runs a control command. `bytes` is its input or output buffer.
fn control_command(
    command: u32,
    index: u32,
    bytes: Option<&mut [u8]>,
    data: u64,
) -> io::Result<()> {
    let control = open("/dev/ublk-control")?;
    let mut ring: IoUring<squeue::Entry128, cqueue::Entry> = IoUring::builder().build(2)?;
    let mut buffer = bytes.as_deref().unwrap_or_default().to_vec();
    let length = u16::try_from(buffer.len()).expect("short");
    let address = if buffer.is_empty() {
        0
    } else {
        buffer.as_mut_ptr().expose_provenance() as u64
    };

    let mut payload = [0; 80];
    payload[..4].copy_from_slice(&index.to_ne_bytes());
    payload[4..6].copy_from_slice(&u16::MAX.to_ne_bytes()); // no queue
    payload[6..8].copy_from_slice(&length.to_ne_bytes());
    payload[8..16].copy_from_slice(&address.to_ne_bytes());
    payload[16..24].copy_from_slice(&data.to_ne_bytes());
    let entry = opcode::UringCmd80::new(Fd(control.as_raw_fd()), command)
        .cmd(payload)
        .build();
    push(&mut ring, &entry);

    let time = Timespec::new().sec(if command == DELETE {
        DELETE_TIMEOUT
    } else {
        TIMEOUT
    });
    let mut waited = Err(io::ErrorKind::Interrupted.into());
    while waited
        .as_ref()
        .is_err_and(|error: &io::Error| error.kind() == io::ErrorKind::Interrupted)
    {
        waited = ring
            .submitter()
            .submit_with_args(1, &SubmitArgs::new().timespec(&time));
    }

    let done = ring.completion().next();
    let Some(done) = done else {
        std::mem::forget((ring, buffer, control)); // the kernel may still write there
        waited?;
        return Err(io::ErrorKind::TimedOut.into());
    };
    if done.result() < 0 {
        return Err(io::Error::from_raw_os_error(-done.result()));
    }
    if let Some(bytes) = bytes {
        bytes.copy_from_slice(&buffer);
    }
    Ok(())
}

/// Queues a command whose buffer is on the heap.
#[allow(unsafe_code)]
fn push(ring: &mut IoUring<squeue::Entry128, cqueue::Entry>, entry: &squeue::Entry128) {
    // SAFETY: the caller keeps the buffer until the command completes, or leaks it.
    unsafe { ring.submission().push(entry) }.expect("the ring is empty");
}

/// Returns the driver's feature flags.
fn features() -> io::Result<u64> {
    let mut bytes = [0; 8];
    match control_command(GET_FEATURES, 0, Some(&mut bytes), 0) {
        Ok(()) => Ok(u64::from_ne_bytes(bytes)),
        Err(error) => Err(io::Error::new(
            error.kind(),
            format!("the kernel has no ublk driver (ublk_drv): {error}"),
        )),
    }
}

/// Returns whether the driver has every feature that a volume needs.
pub fn is_supported() -> bool {
    features().is_ok_and(|features| features & REQUIRED_FEATURES == REQUIRED_FEATURES)
}

/// Lists the devices of the volume `id`, in any state.
pub fn find_stale(id: u64) -> Vec<u32> {
    let indices = files::names("/sys/class/ublk-char")
        .filter_map(|name| name.trim_start_matches("ublkc").parse().ok());
    indices
        .filter(|index| {
            let mut info = DeviceInfo::zeroed();
            control_command(GET_INFO, *index, Some(bytemuck::bytes_of_mut(&mut info)), 0).is_ok()
                && info.owner_id == id
        })
        .collect()
}

/// Creates a device for the volume `id` without starting it. Returns its index and queue.
pub fn create(id: u64, export: Export) -> io::Result<(u32, Queue)> {
    if features()? & F_IOCTL_ENCODE == 0 {
        return Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "the kernel's ublk driver is too old",
        ));
    }

    let mut info = DeviceInfo {
        queues: 1,
        depth: DEPTH,
        buffer: BUFFER,
        index: u32::MAX, // let the kernel pick one
        flags: F_IOCTL_ENCODE,
        owner_id: id,
        ..Zeroable::zeroed()
    };
    control_command(ADD, u32::MAX, Some(bytemuck::bytes_of_mut(&mut info)), 0)?;
    let index = info.index;
    queue(index, export)
        .map(|queue| (index, queue))
        .inspect_err(|_| drop(control_command(DELETE, index, None, 0)))
}

fn queue(index: u32, export: Export) -> io::Result<Queue> {
    let [logical, physical] = export.sectors.shifts();
    let mut parameters = Parameters {
        len: u32::try_from(size_of::<Parameters>()).expect("small"),
        types: BASIC_AND_DISCARD,
        attributes: CACHE_AND_FUA,
        shifts: [logical, physical, 16, physical], // optimal I/O size: 64 KiB
        max_sectors: BUFFER >> 9,
        sectors: export.size >> 9,
        discard_granularity: 4096,
        max_discard_sectors: if export.trims { MAX_DISCARD_SECTORS } else { 0 },
        max_write_zeroes_sectors: MAX_DISCARD_SECTORS,
        discard_segments: 1,
        ..Zeroable::zeroed()
    };
    control_command(
        SET_PARAMETERS,
        index,
        Some(bytemuck::bytes_of_mut(&mut parameters)),
        0,
    )?;
    Queue::new(open(&format!("/dev/ublkc{index}"))?)
}

fn open(path: &str) -> io::Result<File> {
    File::options().read(true).write(true).open(path)
}

/// Starts the device. Its requests must already be served, because the kernel scans for partitions.
pub fn start(index: u32) -> io::Result<()> {
    control_command(START, index, None, u64::from(std::process::id()))
}

/// Sets the size in bytes.
pub fn resize(index: u32, size: u64) -> io::Result<()> {
    control_command(UPDATE_SIZE, index, None, size >> 9)
}

/// Stops the device, failing pending and future I/O. It disappears when its last user closes it.
///
/// Fails if the kernel rejects the command or the device is still open.
pub fn remove(index: u32) -> io::Result<()> {
    control_command(STOP, index, None, 0)?;
    control_command(DELETE, index, None, 0).map_err(|error| match error.raw_os_error() {
        Some(nix::libc::ETIME) => io::Error::new(
            io::ErrorKind::ResourceBusy,
            "the device is still open or mounted",
        ),
        _ => error,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// linux/ublk_cmd.h
    #[test]
    fn layouts_match_the_kernel_abi() {
        assert_eq!(size_of::<DeviceInfo>(), 64);
        assert_eq!(size_of::<Parameters>(), 64);
        assert_eq!(
            [ADD, START, GET_FEATURES],
            [0xc020_7504, 0xc020_7506, 0x8020_7513]
        );
    }

    #[test]
    fn creation_fails_without_the_driver() {
        if !std::path::Path::new("/dev/ublk-control").exists() {
            assert!(!is_supported());
            assert_eq!(find_stale(7), Vec::<u32>::new());
            let Err(error) = create(
                7,
                Export {
                    size: 1 << 20,
                    trims: true,
                    sectors: Default::default(),
                },
            ) else {
                panic!("created a device without a driver")
            };
            assert!(error.to_string().contains("ublk_drv"), "{error}");
        }
    }
}
