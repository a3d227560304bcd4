//! Creates and activates the layers that a volume declares: LUKS, LVM and file systems. Deactivation needs no
//! configuration: the device server removes whatever is stacked on its device.

use crate::device::teardown::tear_down;
use crate::device::topology::BlockDevice;
use hotspare_config::Volume;
use hotspare_daemon::say_error;
use hotspare_os::prelude::*;
use hotspare_os::process;
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::path::Path;
use std::process::{Command, Stdio};

/// A new container skips key stretching, which would delay every takeover, so its key must be long and random.
const MIN_KEY_BYTES: u64 = 32;

/// Starts an LVM command that sees only `device`. The backing disk has the same label and must never be used instead.
fn lvm(subcommand: &str, device: &str) -> Command {
    cmd!("lvm", subcommand, "--devices", device)
}

fn unlock(volume: &Volume, device: &str, key: &Path) -> Result {
    cmd!(
        "cryptsetup",
        "open",
        "--type",
        "luks",
        "--key-file",
        key,
        device,
        volume.luks_name()
    )
    .read()
    .map(drop)
}

/// Opens the container and activates the volume group on the primary.
///
/// Fails if a tool does, except in maintenance mode, where the operator needs the device for the repair.
pub fn activate(volume: &Volume, group: &str) -> Result<Exit> {
    match activate_layers(volume).context(
        Exit::Unavailable,
        format!("cannot activate volume {}", volume.name),
    ) {
        Err(failure) if hotspare_ipc::gate_files::file(group, "maintenance").exists() => {
            say_error!("{failure}");
            Ok(Exit::Done)
        }
        result => result.map(|()| Exit::Done),
    }
}

fn activate_layers(volume: &Volume) -> Result {
    let content = volume.content_device();
    if let Some(key) = volume
        .stack
        .key_file
        .as_ref()
        .filter(|_| !Path::new(&content).exists())
    {
        unlock(volume, &volume.device(), key)?;
    }
    if let Some(name) = &volume.stack.volume_group {
        lvm("vgchange", &content)
            .args(["--activate", "y", name])
            .read()?;
    }
    Ok(())
}

/// Checks the requirements of [`format()`] before anything is overwritten.
///
/// Fails if a tool or the key is missing, or the name of the volume group is taken.
pub fn check_requirements(volume: &Volume) -> Result {
    let operation = format!("cannot format volume {}", volume.name);
    if let Some(key) = &volume.stack.key_file {
        if !fs::metadata(key).is_ok_and(|file| file.len() >= MIN_KEY_BYTES) {
            let key = key.display();
            fail!(
                Config,
                "{operation}: the key file {key} is missing or shorter than {MIN_KEY_BYTES} bytes",
                help = "Create it with `(umask 077; head -c 64 /dev/urandom > {key})` and \
                        copy it to every candidate."
            );
        }
        cmd!("cryptsetup", "--version")
            .read()
            .context(Exit::Unavailable, &operation)?;
    }

    if let Some(name) = &volume.stack.volume_group {
        if Path::new("/dev").join(name).exists() {
            fail!(
                Config,
                "{operation}: /dev/{name} exists",
                help = "Choose another name for `lvm`."
            );
        }
        cmd!("lvm", "version")
            .read()
            .context(Exit::Unavailable, operation)?;
    }
    Ok(())
}

/// Creates the declared layers and their file systems in the first `size` bytes of `backing`. `kind` is the file system
/// for a volume without LVM.
pub fn format(volume: &Volume, kind: &str, backing: &Path, size: u64) -> Result {
    let operation = format!("cannot format volume {}", volume.name);
    // The loop device hides the metadata area from tools that use a whole device.
    let device = cmd!(
        "losetup",
        "--find",
        "--show",
        "--sizelimit",
        size.to_string(),
        backing
    )
    .read()
    .context(Exit::CantCreate, &operation)?;
    let created = create_layers(volume, kind, &device);
    let _ = cmd!("udevadm", "settle").read(); // udev keeps new devices open while it probes them
    let leftovers = tear_down(&BlockDevice::new(device.trim_start_matches("/dev/")));

    created.context(Exit::CantCreate, &operation)?;
    if let Some(leftover) = leftovers.first() {
        fail!(CantCreate, "{operation}: {leftover}");
    }
    Ok(())
}

fn create_layers(volume: &Volume, kind: &str, device: &str) -> io::Result<()> {
    let mkfs = |kind: &str, path: &str| {
        let size = File::open(path)?.seek(SeekFrom::End(0))?;
        make_file_system(kind, Path::new(path), size).map_err(io::Error::from)
    };
    cmd!("wipefs", "--all", "--force", device).read()?;

    let mut content = device.to_owned();
    if let Some(key) = &volume.stack.key_file {
        cmd!("cryptsetup", "luksFormat", "--batch-mode")
            .args(["--type", "luks2", "--sector-size", "4096"])
            .args([
                "--pbkdf",
                "pbkdf2",
                "--pbkdf-force-iterations",
                "1000",
                device,
            ])
            .arg(key)
            .read()?;
        unlock(volume, device, key)?;
        content = volume.content_device();
    }

    let Some(group) = &volume.stack.volume_group else {
        return mkfs(kind, &content);
    };
    lvm("vgcreate", &content)
        .args(["--yes", "--setautoactivation", "n", group, &content])
        .read()?;

    // Volumes without a size come last and share the remaining space equally.
    let mut volumes: Vec<_> = volume.stack.logical_volumes.iter().collect();
    volumes.sort_by_key(|logical| logical.size.is_none());
    for (index, logical) in volumes.iter().enumerate() {
        let size = match logical.size {
            Some(bytes) => format!("--size={}b", bytes.next_multiple_of(4096)),
            None => format!("--extents={}%FREE", 100 / (volumes.len() - index)),
        };
        lvm("lvcreate", &content)
            .args(["--yes", &size, "--name", &logical.name, group])
            .read()?;
        mkfs(&logical.mount.kind, &logical.device)?;
    }
    Ok(())
}

/// Creates a file system in the first `size` bytes of `path`.
pub fn make_file_system(kind: &str, path: &Path, size: u64) -> Result {
    let mut command = match kind {
        "ext4" => cmd!(
            "mkfs.ext4",
            "-q",
            "-F",
            "-b",
            "4096",
            path,
            (size / 4096).to_string()
        ),
        "xfs" => cmd!(
            "mkfs.xfs",
            "-q",
            "-f",
            "-s",
            "size=4096",
            "-d",
            format!("size={size}"),
            path
        ),
        _ => cmd!(
            "mkfs.btrfs",
            "-q",
            "-f",
            "--byte-count",
            size.to_string(),
            path
        ),
    };

    let program = process::name(&command);
    let status =
        command
            .stdin(Stdio::null())
            .status()
            .cannot(Exit::Unavailable, "run", &program)?;
    ensure!(
        status.success(),
        CantCreate,
        "{program} {}: {status}",
        path.display()
    );
    Ok(())
}
