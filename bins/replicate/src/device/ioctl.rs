//! Block device and file system calls that need `unsafe`.
#![allow(unsafe_code)]

use nix::errno::Errno;
use nix::libc::{Ioctl, ioctl};
use std::fs::File;
use std::os::fd::AsRawFd;

const BLKFLSBUF: Ioctl = 0x1261;
const LOOP_CLR_FD: Ioctl = 0x4c01;
const LOOP_GET_STATUS64: Ioctl = 0x4c05;
/// `EXT4_IOC_SHUTDOWN` and `XFS_IOC_GOINGDOWN`.
const FS_IOC_SHUTDOWN: Ioctl = 0x8004_587d_u32 as Ioctl;

/// Syncs the ext4 or XFS file system on a block device, wherever it is mounted and even after a lazy unmount.
pub fn sync_holder(device: &File) -> nix::Result<()> {
    // SAFETY: the request takes no argument.
    Errno::result(unsafe { ioctl(device.as_raw_fd(), BLKFLSBUF, 0) }).map(drop)
}

/// Freezes the file system that contains `file`, which writes all its data, and makes every later write fail.
pub fn shut_down(file: &File) -> nix::Result<()> {
    let default_flags = 0_u32;
    // SAFETY: the kernel reads one integer.
    Errno::result(unsafe { ioctl(file.as_raw_fd(), FS_IOC_SHUTDOWN, &raw const default_flags) })
        .map(drop)
}

/// Returns the number of the device that a loop device maps, or of the one that holds its backing file.
pub fn loop_backing(device: &File) -> nix::Result<u64> {
    let mut info = [0_u64; 29];
    // SAFETY: the buffer has the 232 bytes of `struct loop_info64`.
    Errno::result(unsafe { ioctl(device.as_raw_fd(), LOOP_GET_STATUS64, info.as_mut_ptr()) })?;
    let [file_system, _inode, block_device, ..] = info;
    Ok(if block_device == 0 {
        file_system
    } else {
        block_device
    })
}

/// Detaches a loop device when its last user closes it.
pub fn detach_loop(device: &File) -> nix::Result<()> {
    // SAFETY: the request takes no argument.
    Errno::result(unsafe { ioctl(device.as_raw_fd(), LOOP_CLR_FD, 0) }).map(drop)
}

/// Lazily unmounts the mount whose root is open as `root`.
pub fn detach_mount(root: &File) -> nix::Result<()> {
    let path = format!("/proc/self/fd/{}\0", root.as_raw_fd());
    // SAFETY: the path is NUL-terminated and outlives the call.
    Errno::result(unsafe { nix::libc::umount2(path.as_ptr().cast(), nix::libc::MNT_DETACH) })
        .map(drop)
}
