//! A disk with a volatile write cache. After a power failure, each unflushed sector can hold any value written since
//! the last flush. In-flight writes can be torn. Metadata is written through but can also be torn.

use hotspare_core::rng::Rng;
use hotspare_volume::geometry::SECTOR;
use hotspare_volume::samples::Sample;
use hotspare_volume::{Digest, Geometry, Range, layout};

/// What a sector holds: the request that wrote it last; 0: nothing yet.
pub type Cell = u64;

#[derive(Clone, Debug)]
pub struct Disk {
    /// The content that reads return.
    pub cells: Vec<Cell>,
    /// The durable content.
    platter: Vec<Cell>,
    /// Which write of this disk reached each sector in the cache last; 0: it is on the platter.
    cached: Vec<u64>,
    /// Earlier cached values of each sector, with their write numbers. Any of them can survive a power failure.
    between: Vec<Vec<(u64, Cell)>>,
    /// Up to which write what was written to a sector is on the platter.
    safe: Vec<u64>,
    writes: u64,
    pub meta: Vec<u8>,
}

pub fn sectors(range: Range) -> std::ops::Range<usize> {
    usize::try_from(range.at / SECTOR).expect("small")
        ..usize::try_from(range.end() / SECTOR).expect("small")
}

impl Disk {
    pub fn new(size: u64, meta: u64) -> Disk {
        let cells = vec![0; usize::try_from(size / SECTOR).expect("small")];
        let meta = vec![0; usize::try_from(meta).expect("small")];
        let between = vec![Vec::new(); cells.len()];
        Disk {
            platter: cells.clone(),
            cached: cells.clone(),
            between,
            safe: cells.clone(),
            writes: 0,
            cells,
            meta,
        }
    }

    /// Sets the initial durable content.
    pub fn fill(&mut self, range: Range, cell: Cell) {
        sectors(range).for_each(|at| (self.cells[at], self.platter[at]) = (cell, cell));
    }

    pub fn read(&self, range: Range) -> Vec<Cell> {
        self.cells[sectors(range)].to_vec()
    }

    /// Returns a digest whose first four bytes already distinguish different content.
    pub fn digest(&self, range: Range) -> Digest {
        let mix =
            |sum: u64, cell: &Cell| (sum.rotate_left(7) ^ cell).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut digest = [0; 32];
        digest[..8].copy_from_slice(&self.cells[sectors(range)].iter().fold(0, mix).to_be_bytes());
        digest
    }

    /// Returns the content samples stored in the metadata.
    pub fn samples(&self, shape: &Geometry, volume: u64) -> Vec<(usize, Sample)> {
        let sheet = |page| {
            &self.meta[usize::try_from(layout::page_at(shape, 0, page)).expect("small")..]
                [..layout::METADATA_BLOCK]
        };
        let of = |page| {
            layout::read_samples(volume, shape, page, sheet(page))
                .into_iter()
                .map(move |one| (page, one))
        };
        (0..shape.pages()).flat_map(of).collect()
    }

    /// Returns whether the data contradicts the metadata, which means that only one was restored.
    pub fn contradicts(&self, samples: &[(usize, Sample)]) -> bool {
        samples
            .iter()
            .any(|(_, sample)| !sample.fits(&self.digest(sample.range)))
    }

    pub fn write(&mut self, range: Range, data: &[Cell], durable: bool) {
        self.writes += 1;
        let now = self.writes;
        for (at, cell) in sectors(range).zip(data) {
            self.cells[at] = *cell;
            if durable {
                (self.platter[at], self.cached[at], self.safe[at]) = (*cell, 0, now);
                self.between[at].clear();
            } else {
                self.cached[at] = now;
                self.between[at].push((now, *cell));
            }
        }
    }

    /// What a flush that begins now makes durable, after so many writes.
    pub fn cache(&self) -> (u64, Vec<(usize, Cell)>) {
        let cached = self.cached.iter().enumerate().filter(|(_, at)| **at != 0);
        (
            self.writes,
            cached
                .map(|(sector, _)| (sector, self.cells[sector]))
                .collect(),
        )
    }

    /// A flush that began after `began` writes, with `cache` in the cache, is done.
    pub fn flushed(&mut self, (began, cache): &(u64, Vec<(usize, Cell)>)) {
        for (sector, cell) in cache {
            if self.safe[*sector] >= *began {
                continue;
            }
            (self.safe[*sector], self.platter[*sector]) = (*began, *cell);
            self.between[*sector].retain(|(write, _)| write > began);
            if self.cached[*sector] <= *began {
                self.cached[*sector] = 0;
            }
        }
    }

    /// What a sector holds if the power goes and the cache is lost.
    pub fn at_worst(&self, sector: usize) -> Cell {
        self.platter[sector]
    }

    /// The power goes; `under_way` are writes that had not ended.
    pub fn power_cut(&mut self, rng: &mut Rng, under_way: &[(Range, Vec<Cell>)]) {
        for (range, data) in under_way {
            for (at, cell) in sectors(*range).zip(data) {
                if rng.one_in(2) {
                    (self.cells[at], self.cached[at]) = (*cell, 1);
                }
            }
        }
        for sector in 0..self.cells.len() {
            if self.cached[sector] != 0 && rng.one_in(2) {
                let between = &self.between[sector];
                let which = usize::try_from(rng.below(between.len() as u64 + 1)).expect("few");
                self.cells[sector] = between
                    .get(which)
                    .map_or(self.platter[sector], |(_, cell)| *cell);
            }
        }
        self.platter.clone_from(&self.cells);
        self.cached.fill(0);
        self.between.iter_mut().for_each(Vec::clear);
    }

    /// Restores a snapshot, including its cached writes. In an image of a live disk, the data can be older than the
    /// metadata at its end.
    pub fn restore(&mut self, data: &Disk, end: &Disk) {
        self.cells.clone_from(&data.cells);
        self.platter.clone_from(&data.cells);
        self.meta.clone_from(&end.meta);
        self.cached.fill(0);
        self.between.iter_mut().for_each(Vec::clear);
    }

    pub fn write_meta(&mut self, at: u64, bytes: &[u8]) {
        let at = usize::try_from(at).expect("small");
        self.meta[at..at + bytes.len()].copy_from_slice(bytes);
    }

    /// Tears a metadata write: some sectors are written and the next is corrupt.
    pub fn tear_meta(&mut self, rng: &mut Rng, at: u64, bytes: &[u8]) {
        let whole =
            usize::try_from(rng.below(bytes.len() as u64 / SECTOR + 1)).expect("small") * 512;
        self.write_meta(at, &bytes[..whole]);
        if whole < bytes.len() && rng.one_in(2) {
            self.write_meta(at + whole as u64, &[0x5a; 512]);
        }
    }

    /// A byte of a bitmap page rots.
    pub fn rot(&mut self, rng: &mut Rng) {
        let first = 2 * layout::METADATA_BLOCK as u64;
        let at = first + rng.below(self.meta.len() as u64 - first);
        self.meta[usize::try_from(at).expect("small")] ^= 1 << rng.below(8);
    }
}
