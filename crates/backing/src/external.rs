//! External metadata, for a backing that has no space to spare.
//!
//! ```text
//! [header: four lines of text, 4096 bytes] [superblocks and pages as in hotspare_volume::layout]
//! ```
//! Internal metadata travels with its data. An external file could be applied to a replacement disk and declare it in
//! sync. The header therefore identifies the disk, and the file is rejected with any other.

use hotspare_os::files;
use hotspare_os::prelude::*;
use hotspare_volume::layout::METADATA_BLOCK;
use nix::sys::stat::{major, minor};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

const MAGIC: &str = "hotspare metadata 1";
/// The udev properties that identify a device across renames, most reliable first.
const ID_PROPERTIES: [&str; 5] = [
    "DM_UUID",
    "MD_UUID",
    "ID_PART_ENTRY_UUID",
    "ID_WWN_WITH_EXTENSION",
    "ID_SERIAL",
];

/// The header of the metadata file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The identity of the disk.
    pub disk: String,
    /// The size of the disk, in bytes.
    pub length: u64,
}

impl Header {
    fn text(&self, backing: &Path) -> Vec<u8> {
        let lines = format!(
            "{MAGIC}\nbacking {}\ndisk {}\nlength {}\n",
            backing.display(),
            self.disk,
            self.length
        );
        let mut bytes = lines.into_bytes();
        bytes.resize(METADATA_BLOCK, 0);
        bytes
    }

    fn read(bytes: &[u8]) -> Option<Header> {
        let text = std::str::from_utf8(bytes).ok()?;
        let lines: Vec<&str> = text.trim_end_matches('\0').lines().collect();
        let [MAGIC, _, disk, length] = lines[..] else {
            return None;
        };
        let disk = disk.strip_prefix("disk ")?;
        let length = length.strip_prefix("length ")?;
        Some(Header {
            disk: disk.to_owned(),
            length: length.parse().ok()?,
        })
    }
}

/// An external metadata file and its configured backing.
pub struct ExternalMetadata {
    path: PathBuf,
    backing: PathBuf,
    /// The current identity of the disk.
    disk: String,
    /// `None` if the file does not exist yet.
    header: Option<Header>,
    /// The open file. Metadata starts at [`ExternalMetadata::BASE`].
    file: Option<File>,
}

impl ExternalMetadata {
    /// The offset of the superblocks.
    pub const BASE: u64 = METADATA_BLOCK as u64;

    /// Opens the metadata of `backing` at `path`, which need not exist yet.
    ///
    /// Fails if the file is not a metadata file or the disk has no stable identity.
    pub fn open(path: &Path, backing: &Path) -> Result<ExternalMetadata> {
        let shown = path.display();
        let disk = disk_identity(backing).context(Exit::DataErr, backing.display())?;
        let disk = disk.ok_or_else(|| {
            failure!(
                DataErr,
                "{} has neither serial number nor UUID, \
                 so the metadata in {shown} cannot be tied to it",
                backing.display(),
                help = "Remove `metadata`, or use a logical volume or a partition with a \
                        UUID."
            )
        })?;

        let file = File::options()
            .read(true)
            .write(true)
            .custom_flags(nix::libc::O_DSYNC)
            .open(path);
        let file = files::if_exists(file).context(Exit::DataErr, &shown)?;
        let header = file.as_ref().and_then(|file| {
            let mut bytes = [0; METADATA_BLOCK];
            file.read_exact_at(&mut bytes, 0).ok()?;
            Header::read(&bytes)
        });
        ensure!(
            file.is_none() || header.is_some(),
            DataErr,
            "{shown} is not a metadata file, or is damaged",
            help = "If another replica is in sync, move the file away and recreate this replica \
                    (see `hotspare volume create --help`)."
        );

        Ok(ExternalMetadata {
            path: path.to_owned(),
            backing: backing.to_owned(),
            disk,
            header,
            file,
        })
    }

    /// # Panics
    /// Panics if the file does not exist.
    pub fn file(&self) -> &File {
        self.file
            .as_ref()
            .expect("the caller checked that the file exists")
    }

    pub fn exists(&self) -> bool {
        self.header.is_some()
    }

    /// Returns the size of the disk when the metadata was written.
    pub fn length(&self) -> Option<u64> {
        self.header.as_ref().map(|header| header.length)
    }

    /// Checks the identity of the disk.
    ///
    /// Fails if the metadata belongs to another disk.
    pub fn check_owner(&self) -> Result {
        match &self.header {
            Some(header) if header.disk != self.disk => fail!(
                DataErr,
                "{} belongs to the disk {}, but {} is {}",
                self.path.display(),
                header.disk,
                self.backing.display(),
                self.disk,
                help = "If the disk was replaced, recreate the replica with --again (see \
                        `hotspare volume create --help`)."
            ),
            _ => Ok(()),
        }
    }

    /// Checks that the replica has no internal metadata as well, which could be older or newer.
    pub fn check_no_internal(&self, noted: Option<u64>) -> Result {
        ensure!(
            noted.is_none(),
            DataErr,
            "the replica on {} has internal metadata, which conflicts with {}",
            self.backing.display(),
            self.path.display(),
            help = "Remove `metadata`, or recreate the replica with --again (see \
                    `hotspare volume create --help`)."
        );
        Ok(())
    }

    fn temporary_path(&self) -> PathBuf {
        self.path.with_added_extension("new")
    }

    /// Starts a new file for a disk of `length` bytes. [`ExternalMetadata::finish`] moves it into place.
    pub fn begin(&mut self, length: u64) -> io::Result<()> {
        let fresh = self.temporary_path();
        let _ = fs::remove_file(&fresh);
        fs::create_dir_all(self.directory())?;

        let mut file = File::options()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .custom_flags(nix::libc::O_DSYNC)
            .open(&fresh)?;
        let header = Header {
            disk: self.disk.clone(),
            length,
        };
        file.write_all(&header.text(&self.backing))?;
        (self.file, self.header) = (Some(file), Some(header));
        Ok(())
    }

    /// Replaces the old file atomically and durably.
    pub fn finish(&self) -> io::Result<()> {
        self.file().sync_all()?;
        fs::rename(self.temporary_path(), &self.path)?;
        File::open(self.directory())?.sync_all()
    }

    fn directory(&self) -> &Path {
        self.path.parent().unwrap_or(Path::new("/"))
    }
}

/// Returns a stable identity: a udev property for a device, or the inode number and birth time for a file.
fn disk_identity(backing: &Path) -> io::Result<Option<String>> {
    let found = fs::metadata(backing)?;
    if !found.file_type().is_block_device() {
        let born = found
            .created()
            .ok()
            .and_then(|born| born.duration_since(UNIX_EPOCH).ok());
        return Ok(born.map(|born| format!("file {} born {}", found.ino(), born.as_nanos())));
    }
    let major = major(found.rdev());
    let minor = minor(found.rdev());
    Ok(udev_identity(&files::read_or_empty(format!(
        "/run/udev/data/b{major}:{minor}"
    ))))
}

fn udev_identity(known: &str) -> Option<String> {
    ID_PROPERTIES.iter().find_map(|name| {
        let mut lines = known.lines().filter_map(|line| {
            line.strip_prefix("E:")?
                .strip_prefix(name)?
                .strip_prefix('=')
        });
        lines
            .next()
            .filter(|value| !value.is_empty())
            .map(|value| format!("{name}={value}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_identity_prefers_the_most_specific_property() {
        let known =
            "S:disk/by-id/x\nE:ID_SERIAL=QEMU_1\nE:DM_UUID_OF=no\nE:ID_PART_ENTRY_UUID=ab-cd\n";
        assert_eq!(
            udev_identity(known).unwrap(),
            "ID_PART_ENTRY_UUID=ab-cd",
            "a partition, and not its disk"
        );
        assert_eq!(
            udev_identity("E:DM_UUID=\nE:ID_SERIAL=QEMU_1\n").unwrap(),
            "ID_SERIAL=QEMU_1"
        );
        assert_eq!(udev_identity("E:MAJOR=7\n"), None);
    }

    #[test]
    fn header_format_is_stable() {
        let header = Header {
            disk: "ID_SERIAL=QEMU_1".into(),
            length: 1 << 20,
        };
        let text = header.text(Path::new("/dev/sdb"));
        let expected =
            "hotspare metadata 1\nbacking /dev/sdb\ndisk ID_SERIAL=QEMU_1\nlength 1048576\n";
        assert_eq!(
            String::from_utf8_lossy(&text).trim_end_matches('\0'),
            expected
        );
        assert_eq!(text.len() as u64, ExternalMetadata::BASE);
    }

    #[test]
    fn metadata_is_tied_to_its_disk_and_replaced_atomically() {
        let dir = tempfile::tempdir().unwrap();
        let (disk, path) = (dir.path().join("disk"), dir.path().join("data.meta"));
        File::create(&disk).unwrap().set_len(1 << 20).unwrap();
        let mut external = ExternalMetadata::open(&path, &disk).unwrap();
        assert!(!external.exists() && external.length().is_none());
        external.begin(1 << 20).unwrap();
        external
            .file()
            .write_all_at(b"abc", ExternalMetadata::BASE)
            .unwrap();
        assert!(
            !ExternalMetadata::open(&path, &disk).unwrap().exists(),
            "not before it is finished"
        );
        external.finish().unwrap();
        let external = ExternalMetadata::open(&path, &disk).unwrap();
        assert_eq!(
            (external.length(), external.check_owner()),
            (Some(1 << 20), Ok(()))
        );
        let mut found = [0; 3];
        external
            .file()
            .read_exact_at(&mut found, ExternalMetadata::BASE)
            .unwrap();
        assert_eq!(&found, b"abc");
        // Replace the disk with one that may have the same inode number and content.
        fs::remove_file(&disk).unwrap();
        File::create(&disk).unwrap().set_len(1 << 20).unwrap();
        let refused = ExternalMetadata::open(&path, &disk)
            .unwrap()
            .check_owner()
            .unwrap_err()
            .to_string();
        assert!(refused.contains("the disk was replaced"), "{refused}");
        fs::write(&path, b"something else").unwrap();
        assert!(
            ExternalMetadata::open(&path, &disk)
                .err()
                .unwrap()
                .to_string()
                .contains("is not a metadata file")
        );
        assert!(ExternalMetadata::open(&path, Path::new("/nonexistent")).is_err());
    }
}
