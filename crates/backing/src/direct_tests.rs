use super::*;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

const MIB: u64 = 1 << 20;

fn run(program: &str, args: &[&str]) -> String {
    let done = Command::new(program)
        .args(args)
        .output()
        .expect("installed by vm-tests/tools.sh");
    assert!(
        done.status.success(),
        "{program} {args:?}: {}",
        String::from_utf8_lossy(&done.stderr)
    );
    String::from_utf8(done.stdout).unwrap().trim().to_owned()
}

/// A loop device, optionally with a mounted file system, removed on drop. Without root it is a plain file.
pub struct Disk {
    pub path: PathBuf,
    device: Option<PathBuf>,
    mounted: Option<PathBuf>,
    file: tempfile::NamedTempFile,
}

impl Disk {
    pub fn new(bytes: u64, sector: u64) -> Disk {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(bytes).unwrap();
        let mut disk = Disk {
            path: file.path().to_owned(),
            device: None,
            mounted: None,
            file,
        };
        if rustix::process::geteuid().is_root() {
            let (sector, path) = (sector.to_string(), disk.path.to_str().unwrap().to_owned());
            disk.path = run(
                "losetup",
                &["--find", "--show", "--sector-size", &sector, &path],
            )
            .into();
            disk.device = Some(disk.path.clone());
        }
        disk
    }

    /// Creates a 16 MiB file on a new file system of this type.
    fn with(kind: &str) -> (Disk, PathBuf) {
        let (mut disk, dir) = (
            Disk::new(320 * MIB, 512),
            tempfile::tempdir().unwrap().keep(),
        );
        if let Some(device) = &disk.device {
            let (device, place) = (device.to_str().unwrap(), dir.to_str().unwrap());
            run(&format!("mkfs.{kind}"), &["-q", device]);
            run("mount", &["-t", kind, device, place]);
        }
        let path = dir.join("backing");
        File::create(&path).unwrap().set_len(16 * MIB).unwrap();
        disk.mounted = Some(dir);
        (disk, path)
    }

    /// Returns the bytes allocated in the underlying file.
    fn allocated(&self) -> u64 {
        self.file.as_file().sync_all().unwrap();
        self.file.as_file().metadata().unwrap().blocks() * 512
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Some(dir) = &self.mounted {
            if self.device.is_some() {
                let _ = Command::new("umount").arg(dir).status();
            }
            let _ = fs::remove_file(dir.join("backing"));
            let _ = fs::remove_dir(dir);
        }
        if let Some(device) = &self.device {
            let _ = Command::new("losetup").arg("--detach").arg(device).status();
        }
    }
}

fn range(at: u64, len: u64) -> Range {
    Range { at, len }
}

/// Alternates page and sector writes while other threads read through the page cache, as blkid and partition scans do.
/// Returns the number of lost writes.
fn count_lost_writes(path: &Path, rounds: u32) -> usize {
    const PAGES: u64 = 16;
    let (disk, done) = (DirectFile::open(path).unwrap(), AtomicBool::new(false));
    std::thread::scope(|scope| {
        for _ in 0..2 {
            scope.spawn(|| {
                let (file, mut bytes) = (File::open(path).unwrap(), [0; 4096]);
                while !done.load(Ordering::Relaxed) {
                    (0..4 * PAGES)
                        .for_each(|page| file.read_exact_at(&mut bytes, page * 4096).unwrap());
                }
            });
        }
        let write = |first: u64| {
            let mut lost = 0;
            for (round, page) in
                (1..=rounds).flat_map(|round| (0..PAGES).map(move |page| (round, page)))
            {
                let (at, place) = (first + page * 4096, u64::from(round) % 8 * 512);
                let mut expected = (2 * round).to_le_bytes().repeat(1024);
                disk.write(range(at, 4096), &expected, false).unwrap();
                let sector = (2 * round + 1).to_le_bytes().repeat(128);
                disk.write(range(at + place, 512), &sector, false).unwrap();
                expected[usize::try_from(place).unwrap()..][..512].copy_from_slice(&sector);
                lost += usize::from(disk.read(range(at, 4096)).unwrap().bytes() != expected);
            }
            lost
        };
        let writers: Vec<_> = (0..4)
            .map(|writer| scope.spawn(move || write(writer * PAGES * 4096)))
            .collect();
        let lost = writers
            .into_iter()
            .map(|writer| writer.join().unwrap())
            .sum();
        done.store(true, Ordering::Relaxed);
        lost
    })
}

#[test]
fn buffered_readers_cause_no_lost_writes() {
    for sector in [512, 4096] {
        let disk = Disk::new(16 * MIB, sector);
        assert_eq!(
            count_lost_writes(&disk.path, 200),
            0,
            "sectors of {sector} bytes"
        );
    }
}

/// Checks that concurrent writes to the sectors of one page do not overwrite each other.
fn check_adjacent_writes(path: &Path) {
    let disk = DirectFile::open(path).unwrap();
    std::thread::scope(|scope| {
        for sector in 0..8 {
            let disk = &disk;
            scope.spawn(move || {
                for round in 0..100_u8 {
                    let place = range(8192 + sector * 512, 512);
                    disk.write(place, &[round; 512], round % 8 == 0).unwrap();
                    assert_eq!(
                        disk.read(place).unwrap().bytes(),
                        [round; 512],
                        "sector {sector}"
                    );
                }
            });
        }
    });
}

/// Checks that zeroing is byte-exact and deallocates only on request.
fn check_zeroing(path: &Path, allocated: impl Fn() -> u64) {
    let disk = DirectFile::open(path).unwrap();
    assert!(disk.discards);
    for deallocate in [true, false] {
        disk.write(range(0, 4 * MIB), &vec![7; 4 << 20], true)
            .unwrap();
        let full = allocated();
        disk.zero(range(512, 4 * MIB - 1024), deallocate, true)
            .unwrap();
        let found = disk.read(range(0, 4 * MIB)).unwrap();
        let (first, rest) = found.bytes().split_at(512);
        let (zeros, last) = rest.split_at(rest.len() - 512);
        assert!(first == [7; 512] && last == [7; 512] && zeros.iter().all(|byte| *byte == 0));
        let left = allocated();
        assert_eq!(
            left + 3 * MIB < full,
            deallocate,
            "{full} bytes before, {left} after"
        );
    }
    // The fallback for disks whose discard does not guarantee zeros.
    disk.write(range(MIB + 8192, 512), &[7; 512], false)
        .unwrap();
    disk.clear(range(0, 4 * MIB)).unwrap();
    assert!(
        disk.read(range(0, 4 * MIB))
            .unwrap()
            .bytes()
            .iter()
            .all(|byte| *byte == 0)
    );
}

#[test]
fn devices_work_with_both_sector_sizes() {
    for sector in [512, 4096] {
        let disk = Disk::new(16 * MIB, sector);
        check_adjacent_writes(&disk.path);
        if disk.device.is_some() {
            assert_eq!(DirectFile::open(&disk.path).unwrap().unit, sector);
        }
        check_zeroing(&disk.path, || disk.allocated());
    }
}

#[test]
fn files_work_on_ext4_xfs_and_btrfs() {
    for kind in ["ext4", "xfs", "btrfs"] {
        let (disk, path) = Disk::with(kind);
        check_adjacent_writes(&path);
        assert_eq!(count_lost_writes(&path, 20), 0, "{kind}");
        check_zeroing(&path, || {
            let file = File::open(&path).unwrap();
            file.sync_all().unwrap();
            file.metadata().unwrap().blocks() * 512
        });
        drop(disk);
    }
}

#[test]
fn tmpfs_files_use_buffered_io() {
    let file = tempfile::NamedTempFile::new_in("/dev/shm").unwrap();
    file.as_file().set_len(16 * MIB).unwrap();
    let disk = DirectFile::open(file.path()).unwrap();
    assert!(disk.in_memory);
    assert!(
        !OFlag::from_bits_retain(fcntl(&disk.file, FcntlArg::F_GETFL).unwrap())
            .contains(OFlag::O_DIRECT)
    );
    drop(disk);
    check_adjacent_writes(file.path());
    assert_eq!(count_lost_writes(file.path(), 20), 0);
}

#[test]
fn open_device_excludes_mounts_but_not_udev() {
    let disk = Disk::new(16 * MIB, 512);
    let open = DirectFile::open(&disk.path).unwrap();
    let other = DirectFile::open(&disk.path).err().unwrap();
    assert!(
        other.exit == Exit::TempFail && other.message.contains("in use"),
        "{}",
        other.message
    );
    if disk.device.is_some() {
        assert!(other.message.contains("pid"), "{}", other.message);
        let alone = File::options()
            .read(true)
            .custom_flags(nix::libc::O_EXCL)
            .open(&disk.path);
        assert_eq!(
            alone.unwrap_err().kind(),
            io::ErrorKind::ResourceBusy,
            "mount(8) and LVM use O_EXCL"
        );
        flock(
            File::open(&disk.path).unwrap(),
            FlockOperation::NonBlockingLockShared,
        )
        .expect("udev takes a shared lock");
    }
    drop(open);
    DirectFile::open(&disk.path).unwrap();
}

#[test]
fn sector_sizes_come_from_the_device_or_the_defaults() {
    for sector in [512_u32, 4096] {
        let disk = Disk::new(MIB, sector.into());
        let reported = |path: &Path| DirectFile::open(path).unwrap().sectors().unwrap();
        assert_eq!(reported(disk.file.path()), SectorSizes::default());
        if let Some(device) = &disk.device {
            let sizes = run(
                "blockdev",
                &["--getss", "--getpbsz", device.to_str().unwrap()],
            );
            assert_eq!(
                (
                    reported(device).logical(),
                    format!("{sector}\n{}", reported(device).physical())
                ),
                (sector, sizes)
            );
        }
    }
}

#[test]
fn a_discard_keeps_the_space_of_a_preallocated_file() {
    for kind in ["ext4", "xfs", "btrfs"] {
        let (_disk, path) = Disk::with(kind);
        run("fallocate", &["--length", "16M", path.to_str().unwrap()]);
        let file = DirectFile::open(&path).unwrap();
        let range = Range { at: MIB, len: MIB };
        file.write(range, &vec![7; length(range)], true).unwrap();
        file.zero(range, true, true).unwrap();
        assert!(
            file.read(range)
                .unwrap()
                .bytes()
                .iter()
                .all(|byte| *byte == 0),
            "{kind}"
        );
        assert!(
            fs::metadata(&path).unwrap().blocks() * SECTOR >= 16 * MIB,
            "{kind}"
        );
    }
}

#[test]
fn a_sparse_write_frees_its_blocks_of_zeros() {
    let disk = Disk::new(4 * MIB, 512);
    let direct = DirectFile::open(&disk.path).unwrap();
    let whole = range(MIB, 8 * BLOCK + SECTOR);
    direct.write(whole, &vec![7; length(whole)], true).unwrap();
    let before = disk.allocated();

    let mut bytes = vec![0; length(whole)];
    bytes[3 * BLOCK as usize - 1] = 1;
    bytes[8 * BLOCK as usize] = 2;
    direct.write_sparse(whole, &bytes, true).unwrap();
    assert!(direct.read(whole).unwrap().bytes() == bytes);
    assert_eq!(before - disk.allocated(), 7 * BLOCK);
}
