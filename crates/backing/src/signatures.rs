//! Detects foreign signatures on a disk: file systems, partition tables, RAID and LVM members, and encrypted
//! containers, including those at the end of the disk. It uses libblkid through `wipefs`, which every systemd
//! distribution has, to avoid linking a shared library.

use hotspare_os::prelude::*;
use hotspare_os::process;
use serde::Deserialize;
use std::fmt;
use std::path::Path;
use std::process::{Command, Output};

/// Bytes at the start of a disk that [`Signature::end`] needs.
pub const PROBE_LEN: u64 = 128 << 10;
const BTRFS: usize = 64 << 10;
/// The protective MBR of a GPT.
const PROTECTIVE: &str = "PMBR";

/// A signature found by libblkid.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Signature {
    /// The libblkid type, such as "ext4", "gpt" or "LVM2_member".
    #[serde(rename = "type")]
    pub kind: String,
    #[serde(default)]
    usage: Option<String>,
    #[serde(default)]
    label: Option<String>,
    #[serde(default)]
    pub uuid: Option<String>,
}

impl fmt::Display for Signature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let what = match self.usage.as_deref() {
            Some("filesystem") => " file system",
            Some("partition-table") => " partition table",
            Some("raid") => " (RAID or LVM member)",
            Some("crypto") => " (encrypted container)",
            _ => "",
        };
        write!(f, "{}{what}", self.kind)?;
        // Escape the label, which may contain terminal control sequences.
        match self.label.as_ref().or(self.uuid.as_ref()) {
            Some(name) => write!(f, " {name:?}"),
            None => Ok(()),
        }
    }
}

impl Signature {
    pub fn is(&self, kind: &str) -> bool {
        self.kind.eq_ignore_ascii_case(kind)
    }

    /// Returns whether this is a file system, as opposed to a container or a partition table.
    pub fn is_file_system(&self) -> bool {
        self.usage.as_deref() == Some("filesystem")
    }

    /// Returns the end offset recorded in the `head` of the disk. `None` means unknown, so assume the whole disk.
    pub fn end(&self, head: &[u8]) -> Option<u64> {
        let short = |at: usize| {
            Some(u64::from(u32::from_le_bytes(
                *head.get(at..)?.first_chunk()?,
            )))
        };
        match self.kind.as_str() {
            "ext2" | "ext3" | "ext4" => {
                let high = if short(1120)? & 0x80 != 0 {
                    short(1360)?
                } else {
                    0
                };
                Some((high << 32 | short(1028)?).saturating_mul(1024 << short(1048)?.min(20)))
            }
            "xfs" => {
                let block = u64::from(u32::from_be_bytes(*head.get(4..)?.first_chunk()?));
                Some(u64::from_be_bytes(*head.get(8..)?.first_chunk()?).saturating_mul(block))
            }
            "btrfs" => Some(u64::from_le_bytes(
                *head.get(BTRFS + 0xd1..)?.first_chunk()?,
            )),
            _ => None,
        }
    }

    /// Returns the logical sector size that the content requires, if the `head` of the disk shows one.
    pub fn needs_sector(&self, head: &[u8]) -> Option<u32> {
        let small = match self.kind.as_str() {
            "ext2" | "ext3" | "ext4" => *head.get(1048)? < 2,
            "xfs" => u16::from_be_bytes(*head.get(102..)?.first_chunk()?) < 4096,
            _ => false,
        };
        // The GPT header is in the second sector. With the wrong sector size, libblkid only finds the protective MBR.
        let header = |at: &u32| {
            head.get(*at as usize..)
                .is_some_and(|rest| rest.starts_with(b"EFI PART"))
        };
        let table = [512, 4096]
            .into_iter()
            .find(header)
            .filter(|_| self.is("gpt") || self.is(PROTECTIVE));
        table.or(small.then_some(512))
    }

    /// Returns whether this is a pristine ext4, as on new cloud disks: never mounted, with only `lost+found` and the
    /// orphan file.
    pub fn is_unused(&self, head: &[u8]) -> bool {
        let field = |at: usize| Some(u32::from_le_bytes(*head.get(1024 + at..)?.first_chunk()?));
        let [Some(inodes), Some(free), Some(mounted), Some(features)] =
            [0, 0x10, 0x2c, 0x5c].map(field)
        else {
            return false;
        };
        self.is("ext4")
            && mounted == 0
            && inodes.checked_sub(free) == Some(11 + u32::from(features & 0x1000 != 0))
    }

    /// Returns the tool that can shrink the file system.
    pub fn shrink_tool(&self) -> Option<&'static str> {
        match self.kind.as_str() {
            "ext2" | "ext3" | "ext4" => Some("resize2fs"),
            "btrfs" => Some("btrfs filesystem resize"),
            _ => None,
        }
    }
}

/// Formats a list such as `ext4 file system "home" and gpt partition table`.
pub fn describe<'a>(all: impl IntoIterator<Item = &'a Signature>) -> String {
    all.into_iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(" and ")
}

fn wipefs(arguments: &[&str], path: &Path) -> Result<Output> {
    let output = Command::new("wipefs")
        .args(arguments)
        .arg(path)
        .env("LC_ALL", "C")
        .output()
        .context(
            Exit::Unavailable,
            "cannot run wipefs (from util-linux) to check the disk for existing data",
        )?;
    ensure!(
        output.status.success(),
        IoErr,
        "wipefs {}: {}: {}",
        path.display(),
        output.status,
        process::text(&output.stderr).trim()
    );
    Ok(output)
}

/// Lists the signatures on `path`.
pub fn scan(path: &Path) -> Result<Vec<Signature>> {
    let output = wipefs(&["--json", "--output", "TYPE,USAGE,LABEL,UUID"], path)?.stdout;
    parse(&output).context(Exit::Protocol, "cannot parse the output of wipefs")
}

fn parse(output: &[u8]) -> serde_json::Result<Vec<Signature>> {
    #[derive(Deserialize)]
    struct WipefsOutput {
        signatures: Vec<Signature>,
    }
    if output.trim_ascii().is_empty() {
        return Ok(Vec::new());
    }

    let mut all: Vec<Signature> = Vec::new();
    // wipefs prints labels as raw bytes, in any encoding.
    for signature in
        serde_json::from_str::<WipefsOutput>(&String::from_utf8_lossy(output))?.signatures
    {
        // wipefs lists a signature once for each of its locations.
        if !all.contains(&signature) {
            all.push(signature);
        }
    }
    if all.iter().any(|signature| signature.kind == "gpt") {
        all.retain(|signature| signature.kind != PROTECTIVE);
    }
    Ok(all)
}

/// Erases the given signatures.
pub fn erase(path: &Path, destroyed: &[&Signature]) -> Result {
    let mut kinds: Vec<&str> = destroyed
        .iter()
        .map(|signature| signature.kind.as_str())
        .collect();
    if kinds.contains(&"gpt") {
        kinds.push(PROTECTIVE);
    }
    wipefs(
        &["--all", "--force", "--quiet", "--types", &kinds.join(",")],
        path,
    )
    .map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signatures_are_deduplicated() {
        let output = br#"{"signatures": [
            {"type":"gpt", "usage":"partition-table", "uuid":null, "label":null},
            {"type":"gpt", "usage":"partition-table", "uuid":null, "label":null},
            {"type":"PMBR", "usage":"partition-table", "uuid":null, "label":null},
            {"type":"ext4", "usage":"filesystem", "uuid":"1-2", "label":"a\u001bb"}
        ]}"#;
        let all = parse(output).unwrap();
        assert_eq!(
            describe(&all),
            "gpt partition table and ext4 file system \"a\\u{1b}b\""
        );
        assert!(parse(b"\n").unwrap().is_empty());
        assert!(parse(b"{}").is_err());
    }

    #[test]
    fn file_system_size_is_read_from_its_superblock() {
        let of = |kind: &str| Signature {
            kind: kind.into(),
            usage: None,
            label: None,
            uuid: None,
        };
        let mut ext = vec![0; 2048];
        ext[1048] = 2; // blocks of 4096 bytes
        ext[1028] = 100;
        assert_eq!(of("ext4").end(&ext), Some(409_600));
        ext[1120] = 0x80; // the 64bit feature, with 1 in the upper half
        ext[1360] = 1;
        assert_eq!(of("ext4").end(&ext), Some((1 << 44) + 409_600));
        let mut xfs = b"XFSB\0\0\x10\0".to_vec();
        xfs.extend(100_u64.to_be_bytes());
        assert_eq!(of("xfs").end(&xfs), Some(409_600));
        assert_eq!(of("btrfs").end(&xfs), None, "too little was read");
        assert_eq!(of("zfs_member").end(&ext), None, "unknown format");
    }

    #[test]
    fn required_sector_size_is_detected() {
        let needs = |kind: &str, at: usize, bytes: &[u8]| {
            let mut head = vec![0; 8192];
            head[at..at + bytes.len()].copy_from_slice(bytes);
            Signature {
                kind: kind.into(),
                usage: None,
                label: None,
                uuid: None,
            }
            .needs_sector(&head)
        };
        assert_eq!(
            [needs("ext4", 1048, &[0]), needs("ext4", 1048, &[2])],
            [Some(512), None]
        );
        assert_eq!(
            [needs("xfs", 102, &[2, 0]), needs("xfs", 102, &[16, 0])],
            [Some(512), None]
        );
        assert_eq!(
            [
                needs("gpt", 512, b"EFI PART"),
                needs(PROTECTIVE, 4096, b"EFI PART")
            ],
            [Some(512), Some(4096)]
        );
        assert_eq!(needs("btrfs", 4096, b"EFI PART"), None, "left over");
    }
}
