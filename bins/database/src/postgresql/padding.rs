//! Completes a WAL segment whose padding a standby has received only in part.
//!
//! The previous primary may have archived that segment, and an archive accepts it again only if it is identical.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// The offset of `xlp_pageaddr` in the header of every page.
const PAGE_ADDRESS: usize = 8;
/// The offset of `xlp_xlog_blcksz` in the header of the first page.
const PAGE_SIZE: usize = 36;

/// Zeroes the pages that are left from the file's previous use.
pub fn complete(segment: &Path) -> std::io::Result<()> {
    let file = File::options().read(true).write(true).open(segment)?;
    let read = |offset: u64| {
        let mut header = [0; PAGE_SIZE + 4];
        file.read_exact_at(&mut header, offset).map(|()| header)
    };
    let address = |header: &[u8]| {
        u64::from_ne_bytes(header[PAGE_ADDRESS..][..8].try_into().expect("8 bytes"))
    };
    let first = read(0)?;
    let size = u32::from_ne_bytes(first[PAGE_SIZE..].try_into().expect("4 bytes"));
    if !size.is_power_of_two() || size > 1 << 16 {
        return Err(std::io::Error::other("it is not a WAL segment"));
    }
    let zeroes = vec![0; size as usize];
    for offset in (0..file.metadata()?.len()).step_by(zeroes.len()) {
        if address(&read(offset)?) != address(&first) + offset {
            file.write_all_at(&zeroes, offset)?;
        }
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn received_pages_are_kept_and_recycled_ones_become_padding() {
        let page = |address: u64| {
            let mut page = vec![7; 1024];
            page[PAGE_ADDRESS..][..8].copy_from_slice(&address.to_ne_bytes());
            page[PAGE_SIZE..][..4].copy_from_slice(&1024u32.to_ne_bytes());
            page
        };
        let path = std::env::temp_dir().join(format!("hotspare-segment-{}", std::process::id()));
        std::fs::write(
            &path,
            [page(8192), page(9216), vec![0; 1024], page(3072)].concat(),
        )
        .unwrap();
        complete(&path).unwrap();
        let completed = std::fs::read(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        assert_eq!(completed, [page(8192), page(9216), vec![0; 2048]].concat());
    }
}
