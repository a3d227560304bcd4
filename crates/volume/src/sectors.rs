//! The sector sizes of a volume. Partition tables and file systems depend on them, so they belong to the data. They
//! come from the disk on which the volume was created, and other replicas learn them in the hello.

use crate::geometry::{BLOCK, SECTOR};
use std::fmt;

/// The largest logical sector size that all kernels support, in bytes.
pub const LOGICAL_MAX: u32 = 4096;

/// The logical and physical sector sizes of a block device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SectorSizes {
    logical: u32,
    physical: u32,
}

/// The sizes that are assumed for a file, and those of a volume whose superblock records none.
impl Default for SectorSizes {
    fn default() -> SectorSizes {
        SectorSizes {
            logical: 512,
            physical: 4096,
        }
    }
}

impl fmt::Display for SectorSizes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "sectors of {} bytes ({} physical)",
            self.logical, self.physical
        )
    }
}

impl SectorSizes {
    /// Creates sector sizes from byte counts. Returns `None` if they are unsupported.
    #[must_use]
    pub fn new(logical: u32, physical: u32) -> Option<SectorSizes> {
        let sane =
            |bytes: u32| bytes.is_power_of_two() && (SECTOR..BLOCK).contains(&u64::from(bytes));
        let ordered = logical <= physical.min(LOGICAL_MAX);
        (sane(logical) && sane(physical) && ordered).then_some(SectorSizes { logical, physical })
    }

    /// Returns the logical sector size in bytes.
    #[must_use]
    pub fn logical(self) -> u32 {
        self.logical
    }

    /// Returns the physical sector size in bytes.
    #[must_use]
    pub fn physical(self) -> u32 {
        self.physical
    }

    /// Returns these sizes with the physical size reduced to the logical one.
    #[must_use]
    pub fn logical_only(self) -> SectorSizes {
        SectorSizes {
            physical: self.logical,
            ..self
        }
    }

    /// Returns the base-2 logarithms of both sizes, as they are stored and sent.
    #[must_use]
    pub fn shifts(self) -> [u8; 2] {
        [self.logical, self.physical].map(|bytes| u8::try_from(bytes.ilog2()).expect("below 32"))
    }

    pub(crate) fn of_shifts([logical, physical]: [u8; 2]) -> Option<SectorSizes> {
        SectorSizes::new(
            1_u32.checked_shl(logical.into())?,
            1_u32.checked_shl(physical.into())?,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_supported_sector_sizes_are_decoded() {
        for shifts @ [logical, physical] in (0..=u16::MAX).map(u16::to_be_bytes) {
            let possible = (9..=12).contains(&logical) && (logical..16).contains(&physical);
            assert_eq!(
                SectorSizes::of_shifts(shifts).map(SectorSizes::shifts),
                possible.then_some(shifts)
            );
        }
        assert_eq!(SectorSizes::new(520, 4160), None);
    }
}
