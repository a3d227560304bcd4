//! Chooses the kernel driver of a volume's block device.
//!
//! NBD is faster, because the engine serves its socket directly. It cannot report a physical sector size, and it scans
//! for partitions only if the module allows them. Every kernel on which ublk is preferred also has discard, zeroing and
//! online growth in its NBD driver.

use super::ublk;
use hotspare_config::Frontend;
use hotspare_volume::SectorSizes;
use std::fs;

/// A kernel driver that can provide the block device.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Driver {
    Nbd,
    Ublk,
}

/// What the drivers of the running kernel offer.
#[derive(Clone, Copy)]
pub struct KernelSupport {
    /// Whether the NBD driver is loaded and scans its devices for partitions.
    nbd: bool,
    /// Whether the ublk driver is loaded and has every feature that a volume needs.
    ublk: bool,
}

impl KernelSupport {
    /// Probes the running kernel.
    pub fn probe() -> KernelSupport {
        let nbd = fs::read_to_string("/sys/module/nbd/parameters/max_part")
            .is_ok_and(|limit| limit.trim() != "0");
        KernelSupport {
            nbd,
            ublk: ublk::is_supported(),
        }
    }
}

/// Returns the driver to use, and the one to fall back to if it fails.
pub fn choose(
    frontend: Frontend,
    sectors: SectorSizes,
    kernel: KernelSupport,
) -> (Driver, Option<Driver>) {
    let nbd_suffices = kernel.nbd && sectors.logical() == sectors.physical();
    match frontend {
        Frontend::Nbd => (Driver::Nbd, None),
        Frontend::Ublk => (Driver::Ublk, None),
        _ if kernel.ublk && !nbd_suffices => (Driver::Ublk, Some(Driver::Nbd)),
        _ => (Driver::Nbd, Some(Driver::Ublk)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOTH: KernelSupport = KernelSupport {
        nbd: true,
        ublk: true,
    };
    const ONLY_NBD: KernelSupport = KernelSupport {
        nbd: true,
        ublk: false,
    };
    const ONLY_UBLK: KernelSupport = KernelSupport {
        nbd: false,
        ublk: true,
    };
    const NBD_FIRST: (Driver, Option<Driver>) = (Driver::Nbd, Some(Driver::Ublk));
    const UBLK_FIRST: (Driver, Option<Driver>) = (Driver::Ublk, Some(Driver::Nbd));

    fn by_default(logical: u32, physical: u32, kernel: KernelSupport) -> (Driver, Option<Driver>) {
        choose(
            Frontend::Device,
            SectorSizes::new(logical, physical).unwrap(),
            kernel,
        )
    }

    #[test]
    fn nbd_is_the_default_if_it_shows_the_same_sector_sizes() {
        assert_eq!(by_default(512, 512, BOTH), NBD_FIRST);
        assert_eq!(by_default(4096, 4096, BOTH), NBD_FIRST);
        assert_eq!(by_default(512, 4096, BOTH), UBLK_FIRST);
        assert_eq!(by_default(4096, 16384, BOTH), UBLK_FIRST);
        assert_eq!(
            choose(Frontend::Device, SectorSizes::default(), BOTH),
            UBLK_FIRST,
            "a volume without recorded sector sizes"
        );
    }

    #[test]
    fn the_default_is_the_driver_that_the_kernel_has() {
        for physical in [512, 4096] {
            assert_eq!(by_default(512, physical, ONLY_NBD), NBD_FIRST);
            assert_eq!(by_default(512, physical, ONLY_UBLK), UBLK_FIRST);
        }
    }

    #[test]
    fn an_explicit_frontend_has_no_fallback() {
        for kernel in [BOTH, ONLY_NBD, ONLY_UBLK] {
            for sectors in [SectorSizes::default(), SectorSizes::new(512, 512).unwrap()] {
                assert_eq!(choose(Frontend::Nbd, sectors, kernel), (Driver::Nbd, None));
                assert_eq!(
                    choose(Frontend::Ublk, sectors, kernel),
                    (Driver::Ublk, None)
                );
            }
        }
    }
}
