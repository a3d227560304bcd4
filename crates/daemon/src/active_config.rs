//! Selects the active configuration: the file itself or, if it is unusable, its last good copy.

use crate::journal::{self, Priority};
use crate::message_id;
use hotspare_config::{Config, LoadError};
use hotspare_host::paths::LAST_GOOD;
use std::path::{Path, PathBuf};

/// The maximum length of a logged error. A file in the wrong format can have an error on every line.
const ERROR_MAX: usize = 2000;

/// The active configuration and the file that it was read from.
#[derive(Clone, Debug)]
pub struct ActiveConfig {
    pub config: Config,
    pub file: PathBuf,
    /// The error in the requested file, if a fallback is used.
    pub refused: Option<String>,
}

/// Returns the paths of the last good copies of `file`, in search order. For a file in clusters.d, this is
/// `NAME.last-good`.
#[must_use]
pub fn last_good_paths(file: &Path) -> Vec<PathBuf> {
    let mut places = Vec::new();
    if file == Path::new(hotspare_config::PATH) {
        places.push(LAST_GOOD.into());
    }
    if file.file_name() == Path::new(hotspare_config::PATH).file_name() {
        places.push(file.with_file_name("last-good"));
    } else if file
        .parent()
        .and_then(Path::file_name)
        .is_some_and(|directory| directory == "clusters.d")
    {
        places.push(file.with_extension("last-good"));
    }
    places
}

/// Loads `file` with `read`, falling back to its last good copy.
///
/// Returns the error of `file` if no copy is usable either.
pub fn find<E: std::fmt::Display>(
    file: &Path,
    mut read: impl FnMut(&Path) -> Result<Config, E>,
) -> Result<ActiveConfig, E> {
    let error = match read(file) {
        Ok(config) => {
            return Ok(ActiveConfig {
                config,
                file: file.into(),
                refused: None,
            });
        }
        Err(error) => error,
    };
    let good = last_good_paths(file)
        .into_iter()
        .find_map(|kept| Some((read(&kept).ok()?, kept)));
    let Some((config, good)) = good else {
        return Err(error);
    };
    Ok(ActiveConfig {
        config,
        file: good,
        refused: Some(truncate_error(&error)),
    })
}

/// Loads the active configuration for a daemon, and logs a fallback.
pub fn load(file: &Path) -> Result<Config, LoadError> {
    let found = find(file, hotspare_config::load)?;
    if let Some(why) = &found.refused {
        journal::record_now(
            message_id::CONFIG_REFUSED,
            Priority::Error,
            fallback_message(file, &found.file, why),
            &[("REASON", why.clone())],
        );
    }
    Ok(found.config)
}

/// Returns the configuration text that has the lease client's `digest`, from `file` or a last good copy. Falls back to
/// `file` if none matches.
pub fn text(file: &Path, digest: Option<&str>) -> std::io::Result<Vec<u8>> {
    let now = hotspare_config::read(file);
    let has = |text: &Vec<u8>| digest.is_some_and(|digest| digest == digest_of(text));
    if now.as_ref().is_ok_and(has) {
        return now;
    }
    last_good_paths(file)
        .iter()
        .filter_map(|kept| hotspare_config::read(kept).ok())
        .find(has)
        .map_or(now, Ok)
}

/// Returns the digest of `text` in the lease client's format.
#[must_use]
pub fn digest_of(text: &[u8]) -> String {
    format!("{:016x}", hotspare_config::digest(text))
}

/// Returns the digest of the settings in `text`, if it is valid.
#[must_use]
pub fn settings_of(text: &str) -> Option<u64> {
    Config::parse(hotspare_config::PATH, text)
        .ok()
        .map(|config| config.settings)
}

/// Returns whether two texts differ at most in comments and layout.
#[must_use]
pub fn is_equivalent(one: &str, other: &str) -> bool {
    one == other || settings_of(one).is_some_and(|settings| settings_of(other) == Some(settings))
}

/// Returns the log message for a fallback.
#[must_use]
pub fn fallback_message(file: &Path, good: &Path, why: &str) -> String {
    format!(
        "{} is not active; using {} instead: {why}",
        file.display(),
        good.display()
    )
}

/// Formats `error`, truncated for logging.
#[must_use]
pub fn truncate_error(error: &impl std::fmt::Display) -> String {
    let mut text = error.to_string();
    if text.len() > ERROR_MAX {
        text.truncate(text.floor_char_boundary(ERROR_MAX));
        text.push_str("...");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOOD: &str = include_str!("../../../kdl-examples/three-node.kdl");

    #[test]
    fn an_unusable_file_falls_back_to_the_last_good_copy() {
        let directory = tempfile::tempdir().unwrap();
        let (file, good) = (
            directory.path().join("cluster.kdl"),
            directory.path().join("last-good"),
        );
        assert!(
            find(&file, hotspare_config::load).is_err(),
            "neither file exists"
        );
        std::fs::write(&file, GOOD).unwrap();
        assert_eq!(find(&file, hotspare_config::load).unwrap().refused, None);
        std::fs::write(&good, GOOD).unwrap();
        for broken in [Some("group {"), Some(""), None] {
            match broken {
                Some(text) => std::fs::write(&file, text).unwrap(),
                None => std::fs::remove_file(&file).unwrap(),
            }
            let found = find(&file, hotspare_config::load).unwrap();
            assert_eq!(
                (found.file.as_path(), found.config.cluster.as_str()),
                (good.as_path(), "shop")
            );
            assert!(found.refused.is_some_and(|why| why.contains("cluster.kdl")));
        }
        assert!(
            find(&directory.path().join("other.kdl"), hotspare_config::load).is_err(),
            "other files have no fallback"
        );
    }

    #[test]
    fn the_active_text_is_found_by_digest() {
        let directory = tempfile::tempdir().unwrap();
        let (file, good) = (
            directory.path().join("cluster.kdl"),
            directory.path().join("last-good"),
        );
        std::fs::write(&good, GOOD).unwrap();
        let digest = digest_of(GOOD.as_bytes());
        std::fs::write(&file, "a log").unwrap();
        assert_eq!(text(&file, Some(&digest)).unwrap(), GOOD.as_bytes());
        assert_eq!(text(&file, None).unwrap(), b"a log");
        std::fs::File::create(&file)
            .unwrap()
            .set_len(1 << 30)
            .unwrap();
        assert_eq!(text(&file, Some(&digest)).unwrap(), GOOD.as_bytes());
        assert!(text(&file, None).is_err());
        std::fs::remove_file(&file).unwrap();
        nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
        assert_eq!(
            text(&file, Some(&digest)).unwrap(),
            GOOD.as_bytes(),
            "a FIFO must not block"
        );
    }

    #[test]
    fn long_errors_are_truncated_at_a_character_boundary() {
        let text = truncate_error(&"ä".repeat(ERROR_MAX));
        assert!(
            text.len() <= ERROR_MAX + 3 && text.ends_with("ä..."),
            "{text}"
        );
    }
}
