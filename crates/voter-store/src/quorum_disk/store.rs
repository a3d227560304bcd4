//! The storage of a quorum disk's registers.

use super::scsi::ScsiDisk;
use hotspare_config::QuorumDisk;
use hotspare_core::quorum_disk::{GROUPS_MAX, Sector, SectorWrite};
use hotspare_daemon::clock;
use hotspare_wire::quorum_disk::{Header, decode_header, decode_sector, encode_sector};
use std::io::{self, Error};

/// The block that running voters write to as a test. `--test-disk` uses the next one.
pub const SCRATCH: u64 = GROUPS_MAX as u64 + 1;

/// Shared storage with an atomic compare-and-write.
pub trait SectorStore {
    /// Returns the current contents of all sectors.
    fn read(&mut self) -> io::Result<Vec<Option<Sector>>>;
    /// Returns whether the sector matched and was durably replaced. After an error, the outcome is unknown.
    fn compare_and_write(&mut self, write: &SectorWrite) -> io::Result<bool>;
    /// Verifies that this node can write, without changing a sector.
    fn test_write(&mut self) -> io::Result<()>;
}

/// The header of a disk that is not the configured one.
#[derive(Debug, thiserror::Error)]
#[error("it is quorum disk {} of cluster {}", .0.name, .0.cluster)]
pub struct OtherDisk(pub Header);

/// A SCSI disk whose header matches the configuration.
pub struct ScsiStore {
    disk: ScsiDisk,
    expected: Header,
}

impl ScsiStore {
    pub fn open(config: &QuorumDisk, cluster: &str) -> io::Result<ScsiStore> {
        let disk = ScsiDisk::open(&config.device, false)?;
        let expected = Header {
            identifier: disk.identifier()?,
            name: config.name.clone(),
            cluster: cluster.into(),
        };
        let store = ScsiStore { disk, expected };
        store.check_header(&store.disk.read(0, 1)?)?;
        Ok(store)
    }

    fn check_header(&self, block: &[u8]) -> io::Result<()> {
        let found = read_header(block, self.expected.identifier)?;
        if found != self.expected {
            return Err(Error::other(OtherDisk(found)));
        }
        Ok(())
    }
}

/// Decodes the header of the device with `identifier`.
pub fn read_header(block: &[u8], identifier: u64) -> io::Result<Header> {
    match decode_header(block) {
        Ok(Some(header)) if header.identifier == identifier => Ok(header),
        Ok(Some(header)) => Err(Error::other(format!(
            "it is a copy of {}: its SCSI identifier differs",
            header.name
        ))),
        Ok(None) => Err(Error::other("it is not formatted as a quorum disk")),
        Err(error) => Err(Error::other(format!("its header is invalid: {error}"))),
    }
}

impl SectorStore for ScsiStore {
    fn read(&mut self) -> io::Result<Vec<Option<Sector>>> {
        let bytes = self.disk.read(0, 1 + GROUPS_MAX)?;
        let (header, sectors) = bytes.split_at(self.disk.block_size);
        self.check_header(header)?;
        // A corrupt sector may have belonged to any group.
        let corrupt = |error| Error::other(format!("a sector is corrupt: {error}"));
        sectors
            .chunks(self.disk.block_size)
            .map(|block| decode_sector(block).map_err(corrupt))
            .collect()
    }

    fn compare_and_write(&mut self, write: &SectorWrite) -> io::Result<bool> {
        let size = self.disk.block_size;
        let expected = encode_sector(write.expected.as_ref(), size);
        self.disk.compare_and_write(
            write.index as u64 + 1,
            &expected,
            &encode_sector(Some(&write.new), size),
        )
    }

    fn test_write(&mut self) -> io::Result<()> {
        // The other node may run the same test at this moment.
        for _ in 0..3 {
            let old = self.disk.read(SCRATCH, 1)?;
            let new = clock::seed().to_be_bytes().repeat(self.disk.block_size / 8);
            if self.disk.compare_and_write(SCRATCH, &old, &new)? {
                return Ok(());
            }
        }
        Err(Error::other("COMPARE AND WRITE rejects matching data"))
    }
}
