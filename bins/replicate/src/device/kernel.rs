//! Creates, names, finds and removes the block device of a volume, using ublk or the kernel's NBD client.

use super::driver::{self, Driver, KernelSupport};
use super::queue::Queue;
use super::topology::{self, BlockDevice};
use super::{netlink, ublk};
use crate::control::runtime_file;
use crate::net::nbd::Export;
use hotspare_config::Volume;
use hotspare_daemon::block;
use hotspare_os::{files, paths, wait};
use std::fs;
use std::io;
use std::ops::Range;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long udev may take to create the symlink.
const UDEV_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to rely on the kernel's events. Each further one makes udev probe the device again.
const RETRIGGER_DELAY: Duration = Duration::from_secs(1);
const UBLK: &str = "ublkb";
const NBD: &str = "nbd";
/// The indices of our NBD devices. Scripts for tools such as qemu-nbd connect and disconnect /dev/nbd0 and its
/// neighbours without checking who uses them.
const NBD_INDICES: Range<u32> = 100..1000;
/// How many of those indices are tried.
const NBD_ATTEMPTS: usize = 3;

/// A kernel block device.
pub struct Device {
    pub name: String,
    /// The stable path that applications open.
    pub path: PathBuf,
    open: bool,
}

/// How the device's requests arrive.
pub enum Transport {
    /// As NBD requests on a socket.
    Socket(UnixStream),
    Queue(Box<Queue>),
}

fn identifier(volume: &str) -> String {
    format!("hotspare/{volume}")
}

/// Returns the udev properties of a device (see 61-hotspare.rules).
fn label(spec: &Volume) -> String {
    let mounted = u8::from(spec.mount.is_some());
    format!(
        "HOTSPARE_VOLUME={}\nHOTSPARE_MOUNTED={mounted}\n",
        spec.name
    )
}

/// Returns the file from which udev imports the properties.
fn label_path(name: &str) -> PathBuf {
    runtime_file(name, "device")
}

/// Returns the device node for a kernel name.
pub fn dev(name: &str) -> PathBuf {
    Path::new("/dev").join(name)
}

/// Parses the index in a kernel name.
fn index(name: &str) -> io::Result<u32> {
    name.trim_start_matches(|letter: char| !letter.is_ascii_digit())
        .parse()
        .map_err(io::Error::other)
}

/// Returns an unused NBD index. The search starts at one that depends on `id`, because volumes start concurrently.
fn free_nbd_index(id: u64, exists: impl Fn(u32) -> bool) -> Option<u32> {
    let offset = u32::try_from(id % u64::from(NBD_INDICES.end - NBD_INDICES.start))
        .expect("below the divisor");
    (NBD_INDICES.start + offset..NBD_INDICES.end)
        .chain(NBD_INDICES)
        .find(|index| !exists(*index))
}

/// Calls `connect` with an unused index, and lets the kernel choose one only as a last resort.
///
/// An attempt fails if another process takes the index first, or if udev opens the new device before the kernel has
/// configured it. The device then exists, so the next attempt uses another index.
fn connect_at_free_index<T>(
    id: u64,
    exists: impl Fn(u32) -> bool,
    connect: impl Fn(Option<u32>) -> io::Result<T>,
) -> io::Result<T> {
    for _ in 0..NBD_ATTEMPTS {
        if let Ok(connected) = connect(free_nbd_index(id, &exists)) {
            return Ok(connected);
        }
    }
    connect(None)
}

impl Device {
    /// Creates a device for a volume with the geometry of `export`.
    pub fn create(spec: &Volume, export: Export) -> io::Result<(Device, Transport)> {
        let volume = &spec.name;
        let id = spec.id;
        let path = Path::new("/dev/hotspare").join(volume);
        let _ = fs::remove_file(&path);

        let (preferred, fallback) =
            driver::choose(spec.frontend, export.sectors, KernelSupport::probe());
        let (name, transport) = Self::attach(preferred, volume, id, export).or_else(|error| {
            let Some(fallback) = fallback else {
                return Err(error);
            };
            tracing::warn!(
                "{volume}: cannot use the preferred block driver, trying the other one: {error}"
            );
            Self::attach(fallback, volume, id, export)
        })?;

        let device = Device {
            name,
            path,
            open: true,
        };
        fs::write(label_path(&device.name), label(spec))?;
        Ok((device, transport))
    }

    /// Creates the device with one driver, and returns its kernel name.
    fn attach(
        chosen: Driver,
        volume: &str,
        id: u64,
        export: Export,
    ) -> io::Result<(String, Transport)> {
        match chosen {
            Driver::Ublk => {
                let (index, queue) = ublk::create(id, export)?;
                Ok((format!("{UBLK}{index}"), Transport::Queue(Box::new(queue))))
            }
            Driver::Nbd => {
                let connect =
                    |index: Option<u32>| netlink::connect(index, &identifier(volume), export);
                let exists = |index: u32| Path::new(&format!("/sys/block/{NBD}{index}")).exists();
                let (index, socket) = connect_at_free_index(id, exists, connect)?;
                Ok((format!("{NBD}{index}"), Transport::Socket(socket)))
            }
        }
    }

    /// Starts the device and waits for udev to link it as /dev/hotspare/VOLUME, so that units can depend on it. Without
    /// udev, creates the link itself. Requests must already be served, because the kernel and udev probe the device.
    pub fn activate(&self, volume: &str) -> io::Result<()> {
        if self.name.starts_with(UBLK) {
            ublk::start(index(&self.name)?)?;
        }
        let number = BlockDevice::new(&self.name)
            .attribute("dev")
            .unwrap_or_default();
        fs::write(owner_path(&self.name), format!("{volume} {number}"))?;

        // Polling is simpler than monitoring all udev events.
        let device = dev(&self.name);
        let await_link = |timeout| {
            wait::attempts(timeout, 5)
                .take_while(|()| Path::new("/run/udev/control").exists())
                .any(|()| fs::canonicalize(&self.path).is_ok_and(|found| found == device))
        };
        if await_link(RETRIGGER_DELAY) {
            return Ok(());
        }
        fs::write(format!("/sys/block/{}/uevent", self.name), "change")?;
        if await_link(UDEV_TIMEOUT) {
            return Ok(());
        }

        fs::create_dir_all("/dev/hotspare")?;
        match std::os::unix::fs::symlink(&device, &self.path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            result => result,
        }
    }

    /// Sets the size in bytes. The kernel notifies udev.
    pub fn resize(&self, volume: &str, size: u64) -> io::Result<()> {
        let index = index(&self.name)?;
        if self.name.starts_with(UBLK) {
            ublk::resize(index, size)
        } else {
            netlink::resize(index, &identifier(volume), size)
        }
    }

    /// Returns whether this is an NBD device without requests in flight.
    pub fn is_idle_nbd(&self) -> bool {
        let in_flight = BlockDevice::new(&self.name).attribute("inflight");
        self.name.starts_with(NBD)
            && in_flight.is_some_and(|counts| counts.split_whitespace().all(|count| count == "0"))
    }

    /// Removes the device and describes its users, for example "pid 123 (postgres)" or "mounted on /srv".
    ///
    /// Listing them is slow. An NBD device is removed first, because only that fails the requests on a closed socket,
    /// and the gate may be about to kill this process. A ublk device has no node afterwards.
    pub fn remove_and_list_users(&mut self) -> (Vec<String>, io::Result<()>) {
        let removed = self.name.starts_with(NBD).then(|| self.remove());
        let users = block::users(&dev(&self.name));
        (users, removed.unwrap_or_else(|| self.remove()))
    }

    /// Removes the device. Pending and future I/O fails.
    pub fn remove(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.open) {
            remove(&self.name)?;
            let _ = fs::remove_file(&self.path);
        }
        Ok(())
    }
}

impl Drop for Device {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            tracing::warn!("cannot remove {}: {error}", self.name);
        }
    }
}

/// Removes the device `name`. Pending and future I/O fails.
pub fn remove(name: &str) -> io::Result<()> {
    let index = index(name)?;
    if name.starts_with(UBLK) {
        ublk::remove(index)
    } else {
        netlink::disconnect(index)
    }?;
    let _ = fs::remove_file(label_path(name));
    let _ = fs::write(format!("/sys/block/{name}/uevent"), "change");
    Ok(())
}

/// Lists the devices of `volume` that an earlier server left, using the owner tag that the kernel stores.
pub fn find_stale(volume: &str, id: u64) -> Vec<String> {
    let of_nbd = files::names("/sys/block")
        .filter(|name| name.starts_with(NBD))
        .filter(|name| {
            fs::read_to_string(format!("/sys/block/{name}/backend"))
                .is_ok_and(|backend| backend.trim() == identifier(volume))
        });
    of_nbd
        .chain(
            ublk::find_stale(id)
                .into_iter()
                .map(|index| format!("{UBLK}{index}")),
        )
        .collect()
}

/// Returns the file that records which volume last used the device `name`, and the device's number.
fn owner_path(name: &str) -> PathBuf {
    runtime_file(name, "owner")
}

/// Lists the devices that earlier servers of `volume` used, including those that only live on in a mount or mapping. The
/// kernel reuses a name or number only after its last user is gone, so one that is in use again is no longer ours.
pub fn retired(volume: &str, id: u64) -> Vec<BlockDevice> {
    let removed = files::names(paths::REPLICAS_DIR).filter_map(|file| {
        let device = BlockDevice::new(file.strip_suffix(".owner")?);
        let record = fs::read_to_string(owner_path(&device.name)).ok()?;
        let (owner, number) = record.split_once(' ')?;
        let number = topology::parse_number(number)
            .filter(|_| !Path::new("/sys/dev/block").join(number).exists());
        (owner == volume && device.number.is_none()).then_some(BlockDevice { number, ..device })
    });
    removed
        .chain(
            find_stale(volume, id)
                .iter()
                .map(|name| BlockDevice::new(name)),
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nbd_indices_avoid_low_and_existing_devices() {
        assert_eq!(free_nbd_index(0, |_| false), Some(100));
        assert_eq!(free_nbd_index(907, |index| index == 107), Some(108));
        assert_eq!(free_nbd_index(899, |index| index == 999), Some(100));
        assert_eq!(free_nbd_index(u64::MAX, |_| true), None);
    }

    #[test]
    fn a_lost_race_for_an_nbd_index_leads_to_the_next_one() {
        let taken = std::cell::Cell::new(None);
        let lose_first = |index: Option<u32>| match taken.replace(index) {
            None => Err(io::Error::from(io::ErrorKind::ResourceBusy)),
            Some(_) => Ok(index),
        };
        assert_eq!(
            connect_at_free_index(0, |index| taken.get() == Some(index), lose_first).unwrap(),
            Some(101)
        );
        let lose_all = |index: Option<u32>| match index {
            Some(_) => Err(io::Error::from(io::ErrorKind::ResourceBusy)),
            None => Ok(index),
        };
        assert_eq!(connect_at_free_index(0, |_| false, lose_all).unwrap(), None);
    }
}
