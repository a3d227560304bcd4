//! Adds an image to the directory of a volume's `backup` line, and then deletes the oldest ones.

use crate::backup;
use hotspare_backing::offline;
use hotspare_config::{Backup, Volume};
use hotspare_daemon::say;
use hotspare_ipc::volume_facts::BackupRecord;
use hotspare_os::{files, prelude::*, process};
use jiff::Timestamp;
use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

const TIME_FORMAT: &str = "%Y%m%dT%H%M%SZ";

/// Makes the next backup, and records the result for status.
pub fn run(volume: &Volume, settings: &Backup) -> Result<Exit> {
    hotspare_local_node::edit::require_root()?;
    let began = Timestamp::now();
    let result = add_image(volume, settings, began);

    let mut record = BackupRecord::read(&volume.name, &settings.directory);
    match &result {
        Ok(_) => (record.completed, record.failed) = (Some(began.as_second()), None),
        // The replica was busy or not in sync. If that lasts, the backup becomes overdue.
        Err(it) if it.exit == Exit::TempFail => {}
        Err(it) => record.failed = Some((began.as_second(), process::one_line(&it.message))),
    }
    let recorded = record.write(&volume.name);
    say!("{}", result?.display());
    recorded.map(|()| Exit::Done)
}

fn add_image(volume: &Volume, settings: &Backup, began: Timestamp) -> Result<PathBuf> {
    let (name, directory) = (&volume.name, &settings.directory);
    let created = DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory);
    created.cannot(Exit::CantCreate, "create", directory)?;
    let image = directory.join(format!("{name}-{}.img", began.strftime(TIME_FORMAT)));
    backup::run(name, &image.to_string_lossy())?;

    // Another cluster can have a volume of this name.
    let is_own = |path: &Path| {
        let found = offline::image_superblock(&path.to_string_lossy());
        matches!(found, Ok(Some(it)) if it.volume == volume.id)
    };
    let mut earlier = series(directory, name, ".img");
    earlier.retain(|it| *it != image && is_own(it));
    let expired = earlier.into_iter().rev().skip(settings.keep - 1);
    let expired = expired.flat_map(|it| [it.with_added_extension("metadata"), it]);
    // A power failure leaves a partial image.
    for file in expired.chain(series(directory, name, ".img.part")) {
        files::remove(&file).cannot(Exit::IoErr, "remove", &file)?;
    }
    Ok(image)
}

/// Lists the files that are named after `volume` and a time, with the oldest first.
fn series(directory: &Path, volume: &str, suffix: &str) -> Vec<PathBuf> {
    let is_member = |name: &String| {
        let time = name.strip_prefix(&format!("{volume}-"));
        let time = time.and_then(|it| it.strip_suffix(suffix));
        time.is_some_and(|it| jiff::civil::DateTime::strptime(TIME_FORMAT, it).is_ok())
    };
    let mut names = Vec::from_iter(files::names(directory).filter(is_member));
    names.sort();
    names.iter().map(|it| directory.join(it)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_images_with_the_name_of_the_volume_and_a_time_belong_to_the_series() {
        let directory = tempfile::tempdir().unwrap();
        let own = ["data-20270101T030000Z.img", "data-20270102T030000Z.img"];
        let others = [
            "data-before-upgrade.img",
            "data2-20270101T030000Z.img",
            "data-20270101T030000Z.img.gz",
        ];
        for name in own.iter().rev().chain(&others) {
            std::fs::write(directory.path().join(name), "").unwrap();
        }
        let found = series(directory.path(), "data", ".img");
        assert_eq!(found, own.map(|it| directory.path().join(it)));
    }
}
