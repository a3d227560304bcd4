//! Creates and activates the LUKS container and LVM volume group that a volume declares. Deactivation needs no
//! configuration: the device server removes whatever is stacked on its device.

use crate::device::teardown::tear_down;
use crate::device::topology::BlockDevice;
use crate::tools::{make_file_system, run};
use hotspare_config::Volume;
use hotspare_daemon::{Exit, Failure};
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom};
use std::path::Path;
use std::process::Command;

/// A new container skips key stretching, which would delay every takeover, so its key must be long and random.
const MIN_KEY_BYTES: u64 = 32;

/// Starts an LVM command that sees only `device`. The backing disk has the same label and must never be used instead.
fn lvm(subcommand: &str, device: &str) -> Command {
    let mut command = Command::new("lvm");
    command.args([subcommand, "--devices", device]);
    command
}

fn unlock(volume: &Volume, device: &str, key: &Path) -> io::Result<()> {
    let mut command = Command::new("cryptsetup");
    run(command
        .args(["open", "--type", "luks", "--key-file"])
        .arg(key)
        .args([device, &volume.luks_name()]))
    .map(drop)
}

/// Opens the container and activates the volume group on the primary.
///
/// # Errors
/// Fails if a tool does, except in maintenance mode, where the operator needs the device for the repair.
pub fn activate(volume: &Volume, group: &str) -> Result<Exit, Failure> {
    let attempt = || -> io::Result<()> {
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
            run(lvm("vgchange", &content).args(["--activate", "y", name]))?;
        }
        Ok(())
    };
    match attempt()
        .map_err(Exit::Unavailable.context(format!("cannot activate volume {}", volume.name)))
    {
        Err(failure)
            if Path::new(hotspare_local::GATES)
                .join(format!("{group}.maintenance"))
                .exists() =>
        {
            eprintln!("{}", failure.message);
            Ok(Exit::Done)
        }
        result => result.map(|()| Exit::Done),
    }
}

/// Checks the requirements of [`format()`] before anything is overwritten.
///
/// # Errors
/// Fails if a tool or the key is missing, or the name of the volume group is taken.
pub fn check_requirements(volume: &Volume) -> Result<(), Failure> {
    let operation = format!("cannot format volume {}", volume.name);
    if let Some(key) = &volume.stack.key_file {
        if !fs::metadata(key).is_ok_and(|file| file.len() >= MIN_KEY_BYTES) {
            let key = key.display();
            let message = format!(
                "{operation}: the key file {key} is missing or shorter than {MIN_KEY_BYTES} bytes\n\
                 Create it with `(umask 077; head -c 64 /dev/urandom > {key})` and copy it to every candidate."
            );
            return Err(Failure::new(Exit::Config, message));
        }
        run(Command::new("cryptsetup").arg("--version"))
            .map_err(Exit::Unavailable.context(operation.clone()))?;
    }
    if let Some(name) = &volume.stack.volume_group {
        if Path::new("/dev").join(name).exists() {
            return Err(Failure::new(
                Exit::Config,
                format!("{operation}: /dev/{name} exists\nChoose another name for `lvm`."),
            ));
        }
        run(Command::new("lvm").arg("version")).map_err(Exit::Unavailable.context(operation))?;
    }
    Ok(())
}

/// Creates the declared layers and their file systems in the first `size` bytes of `backing`. `kind` is the file system
/// for a volume without LVM.
///
/// # Errors
/// Fails if a tool does.
pub fn format(volume: &Volume, kind: &str, backing: &Path, size: u64) -> Result<(), Failure> {
    let failed = || Exit::CantCreate.context(format!("cannot format volume {}", volume.name));
    // The loop device hides the metadata area from tools that use a whole device.
    let mut losetup = Command::new("losetup");
    let device = run(losetup
        .args(["--find", "--show", "--sizelimit", &size.to_string()])
        .arg(backing))
    .map_err(failed())?;
    let created = create_layers(volume, kind, &device);
    let _ = run(Command::new("udevadm").arg("settle")); // udev keeps new devices open while it probes them
    let leftovers = tear_down(&BlockDevice::new(device.trim_start_matches("/dev/")));
    created
        .and(
            leftovers
                .into_iter()
                .next()
                .map_or(Ok(()), |leftover| Err(io::Error::other(leftover))),
        )
        .map_err(failed())
}

fn create_layers(volume: &Volume, kind: &str, device: &str) -> io::Result<()> {
    let mkfs = |kind: &str, path: &str| {
        let size = File::open(path)?.seek(SeekFrom::End(0))?;
        make_file_system(kind, Path::new(path), size)
            .map_err(|failure| io::Error::other(failure.message))
    };
    run(Command::new("wipefs").args(["--all", "--force", device]))?;
    let mut content = device.to_owned();
    if let Some(key) = &volume.stack.key_file {
        let mut command = Command::new("cryptsetup");
        command.args([
            "luksFormat",
            "--batch-mode",
            "--type",
            "luks2",
            "--sector-size",
            "4096",
        ]);
        run(command
            .args([
                "--pbkdf",
                "pbkdf2",
                "--pbkdf-force-iterations",
                "1000",
                device,
            ])
            .arg(key))?;
        unlock(volume, device, key)?;
        content = volume.content_device();
    }
    let Some(group) = &volume.stack.volume_group else {
        return mkfs(kind, &content);
    };
    run(lvm("vgcreate", &content).args(["--yes", "--setautoactivation", "n", group, &content]))?;
    // Volumes without a size come last and share the remaining space equally.
    let mut volumes: Vec<_> = volume.stack.logical_volumes.iter().collect();
    volumes.sort_by_key(|logical| logical.size.is_none());
    for (index, logical) in volumes.iter().enumerate() {
        let size = match logical.size {
            Some(bytes) => format!("--size={}b", bytes.next_multiple_of(4096)),
            None => format!("--extents={}%FREE", 100 / (volumes.len() - index)),
        };
        run(lvm("lvcreate", &content).args(["--yes", &size, "--name", &logical.name, group]))?;
        mkfs(&logical.mount.kind, &logical.device)?;
    }
    Ok(())
}
