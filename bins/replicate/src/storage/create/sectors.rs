//! Chooses the sector sizes of a new volume.

use super::CreateOptions;
use hotspare_config::Frontend;
use hotspare_volume::SectorSizes;

/// What the existing content of a backing says about sector sizes.
#[derive(Clone, Copy, Default)]
pub struct BackingContent {
    /// The sizes that it had as a volume.
    pub previous: Option<SectorSizes>,
    /// The logical size that it requires.
    pub needs: Option<u32>,
    /// Whether it is a file system.
    pub is_file_system: bool,
}

/// Returns the volume's sector sizes. Preserved content may come from another disk, so it takes precedence over `disk`.
///
/// The physical size mainly guides mkfs and partitioning tools. A new volume whose file system is made directly on the
/// disk therefore omits it by default, so that the faster NBD driver can provide the device.
pub fn choose(
    options: &CreateOptions<'_>,
    frontend: Frontend,
    disk: SectorSizes,
    content: BackingContent,
) -> SectorSizes {
    let kept = if options.keeps_data() {
        content
    } else {
        BackingContent::default()
    };
    let usual = kept.previous.unwrap_or(disk);
    let logical = options.sector_size.or(kept.needs);
    let sizes = logical
        .and_then(|logical| SectorSizes::new(logical, usual.physical().max(logical)))
        .unwrap_or(usual);
    let has_defaults = frontend == Frontend::Device && options.sector_size.is_none();
    let is_formatted = options.format.is_some() || kept.is_file_system;
    if has_defaults && is_formatted && kept.previous.is_none() {
        sizes.logical_only()
    } else {
        sizes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEEP: CreateOptions<'static> = CreateOptions {
        first: true,
        again: false,
        format: None,
        destroy: &[],
        sector_size: None,
        dry_run: false,
    };
    const FORMAT: CreateOptions<'static> = CreateOptions {
        format: Some("ext4"),
        ..KEEP
    };
    const BLANK: BackingContent = BackingContent {
        previous: None,
        needs: None,
        is_file_system: false,
    };
    const FILE_SYSTEM: BackingContent = BackingContent {
        is_file_system: true,
        ..BLANK
    };

    fn on_512e(
        options: &CreateOptions<'_>,
        frontend: Frontend,
        content: BackingContent,
    ) -> [u32; 2] {
        let sizes = choose(
            options,
            frontend,
            SectorSizes::new(512, 4096).unwrap(),
            content,
        );
        [sizes.logical(), sizes.physical()]
    }

    #[test]
    fn new_volume_with_a_file_system_has_one_sector_size() {
        assert_eq!(on_512e(&FORMAT, Frontend::Device, BLANK), [512, 512]);
        assert_eq!(
            on_512e(&KEEP, Frontend::Device, FILE_SYSTEM),
            [512, 512],
            "as in `setup --data`"
        );
        let native = SectorSizes::new(4096, 4096).unwrap();
        assert_eq!(choose(&FORMAT, Frontend::Device, native, BLANK), native);
        let small = BackingContent {
            needs: Some(512),
            ..FILE_SYSTEM
        };
        assert_eq!(
            choose(&KEEP, Frontend::Device, native, small).logical(),
            512
        );
    }

    #[test]
    fn existing_raw_and_explicitly_configured_volumes_keep_the_physical_size() {
        let used = BackingContent {
            previous: Some(SectorSizes::default()),
            ..FILE_SYSTEM
        };
        assert_eq!(on_512e(&KEEP, Frontend::Device, used), [512, 4096]);
        assert_eq!(on_512e(&KEEP, Frontend::Device, BLANK), [512, 4096]);
        assert_eq!(on_512e(&FORMAT, Frontend::Ublk, BLANK), [512, 4096]);
        assert_eq!(
            on_512e(
                &CreateOptions {
                    sector_size: Some(512),
                    ..FORMAT
                },
                Frontend::Device,
                BLANK
            ),
            [512, 4096]
        );
    }
}
