//! Finds the active configuration.
//!
//! A submission stores the text in [`ACTIVE`], and programs load only that, so an edit of the file has no effect by
//! itself. Until the first submission of a boot, they load what that one will choose: the [`candidate`].

use crate::admission::{self, Facts};
use crate::journal::{self, Priority};
use crate::{message_id, overrides, voter_records};
use hotspare_config::{Config, LoadError};
use hotspare_ipc::activation::Rejection;
use hotspare_os::files;
use hotspare_os::paths::{ACTIVE, LAST_GOOD, PREVIOUS, RUNTIME};
use hotspare_os::{ensure, fail};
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

/// Returns whether NixOS has generated `file`.
#[must_use]
pub fn is_generated(file: &Path) -> bool {
    file.canonicalize()
        .is_ok_and(|real| real.starts_with("/nix/store"))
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

/// Returns the file with the text that was last submitted for `file` in this boot. Deleting the last good copies
/// withdraws it.
#[must_use]
pub fn submitted(file: &Path) -> Option<&'static Path> {
    let active = Path::new(ACTIVE);
    let is_saved = || last_good_paths(file).iter().any(|copy| copy.exists());
    (file == Path::new(hotspare_config::PATH) && active.exists() && is_saved()).then_some(active)
}

/// Returns the copies of the text that was last admitted for `file`, in search order.
pub fn copies(file: &Path) -> impl Iterator<Item = PathBuf> {
    let active = submitted(file).map(PathBuf::from);
    active.into_iter().chain(last_good_paths(file))
}

/// Returns the text of a new configuration for this node with the cluster's records, which a user's file may lack.
#[must_use]
pub fn with_records(bytes: Vec<u8>) -> Vec<u8> {
    let saved =
        copies(hotspare_config::PATH.as_ref()).find_map(|it| hotspare_config::read(&it).ok());
    let active = saved
        .filter(|it| *it != bytes)
        .and_then(|it| hotspare_config::load_from("".as_ref(), &it).ok());
    match active {
        Some(active) => with_records_of(&active, bytes),
        None => bytes,
    }
}

/// Returns what the file `bytes` stands for while `active` is active.
#[must_use]
pub fn with_records_of(active: &Config, bytes: Vec<u8>) -> Vec<u8> {
    let text = hotspare_config::decode(&bytes);
    let overridden = overrides::complete(&text, active);
    let completed = voter_records::complete(overridden.as_ref().unwrap_or(&text), active);
    completed.or(overridden).map_or(bytes, String::into_bytes)
}

/// Returns the file that stands for `text` once its `config` is active. Records that a user has written stay in it.
#[must_use]
pub fn without_records(text: &str, config: &Config) -> String {
    let suffices = |it: &String| with_records_of(config, it.clone().into()) == text.as_bytes();
    let file = voter_records::without(text).filter(suffices);
    let file = file.unwrap_or_else(|| text.into());
    overrides::without(&file).filter(suffices).unwrap_or(file)
}

/// Reads `path`, and adds the cluster's records if it is this node's file.
pub fn read(path: &Path) -> std::io::Result<Vec<u8>> {
    let bytes = hotspare_config::read(path)?;
    Ok(match path == Path::new(hotspare_config::PATH) {
        true => with_records(bytes),
        false => bytes,
    })
}

/// Parses what [`read`] returns.
pub fn parse(path: &Path) -> Result<Config, LoadError> {
    hotspare_config::load_from(path, &read(path).map_err(LoadError::unreadable(path))?)
}

/// Returns what [`read`] returns as standard KDL, for commands that edit or distribute it.
pub fn read_as_standard_kdl(path: &Path) -> Result<String, LoadError> {
    let bytes = read(path).map_err(LoadError::unreadable(path))?;
    hotspare_config::load_from(path, &bytes)?;
    Ok(hotspare_config::standardize(&hotspare_config::decode(
        &bytes,
    )))
}

/// Loads the active configuration of `file` with `read`.
pub fn find<E: std::fmt::Display>(
    file: &Path,
    mut read: impl FnMut(&Path) -> Result<Config, E>,
) -> Result<ActiveConfig, E> {
    match submitted(file).map(|path| (path, read(path))) {
        Some((path, Ok(config))) => Ok(ActiveConfig {
            config,
            file: path.into(),
            refused: None,
        }),
        _ => candidate(file, read),
    }
}

/// Loads `file` with `read` as a boot would, which keeps the last admitted text if `file` is invalid or refused.
///
/// Returns the error of `file` if no copy is usable either.
pub fn candidate<E: std::fmt::Display>(
    file: &Path,
    mut read: impl FnMut(&Path) -> Result<Config, E>,
) -> Result<ActiveConfig, E> {
    let admitted = |config| ActiveConfig {
        config,
        file: file.into(),
        refused: None,
    };
    let loaded = read(file);
    if loaded.as_ref().is_ok_and(|it| is_admitted(it, file)) {
        return loaded.map(admitted);
    }

    let Some((config, copy)) = copies(file).find_map(|copy| Some((read(&copy).ok()?, copy))) else {
        return loaded.map(admitted);
    };
    let why = match loaded {
        Ok(new) => match refusal(file, &config, &new) {
            None => return Ok(admitted(new)),
            Some(why) => why,
        },
        Err(error) => truncate_error(&error),
    };
    Ok(ActiveConfig {
        config,
        file: copy,
        refused: Some(why),
    })
}

fn is_admitted(config: &Config, file: &Path) -> bool {
    let saved = copies(file).find_map(|it| hotspare_config::read(&it).ok());
    saved.is_some_and(|text| hotspare_config::digest(&text) == config.digest)
}

fn refusal(file: &Path, before: &Config, after: &Config) -> Option<String> {
    let applies = |it: &Rejection| it.settings == after.settings && it.settings != before.settings;
    if let Some(rejection) = Rejection::stored().filter(applies) {
        return Some(format!("{rejection}; to try it again, push or deploy it"));
    }
    let result = admission::check(before, after, &loader_facts(file, before, after));
    result.err().map(|refusal| truncate_error(&refusal))
}

/// Ignores the node's state once the lease client has loaded `after`, because it may already result from the change.
fn loader_facts(file: &Path, before: &Config, after: &Config) -> Facts {
    let facts = Facts::stored(file, before, after);
    if files::read_or_empty(Path::new(RUNTIME).join("digest")) != format!("{:016x}", after.digest) {
        return facts;
    }
    Facts {
        me: facts.me,
        lacks_registers: true,
        ..Facts::default()
    }
}

/// Loads `file` itself, and fails if it is invalid or refused.
pub fn load_admitted(file: &Path) -> hotspare_os::Result<Config> {
    let found = candidate(file, parse)?;
    if let Some(why) = found.refused {
        ensure!(
            !is_generated(file),
            Config,
            "{} is not active: {why}",
            file.display()
        );
        let file = file.display();
        let copy = found.file.display();
        fail!(
            Config,
            "{file} is not active: {why}",
            help = "To undo the edit, restore the file from {copy}."
        );
    }
    Ok(found.config)
}

/// Like [`load_admitted`], but passes over a generated file, which an operator cannot restore.
pub fn load_current(file: &Path) -> hotspare_os::Result<Config> {
    if is_generated(file) {
        return Ok(candidate(file, parse)?.config);
    }
    load_admitted(file)
}

/// Loads the active configuration for a daemon, and logs a fallback.
pub fn load(file: &Path) -> Result<Config, LoadError> {
    let found = find(file, parse)?;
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

/// Returns the text that has a running daemon's `digest`, or else the submitted text or that of `file`.
pub fn text(file: &Path, digest: Option<&str>) -> std::io::Result<Vec<u8>> {
    let active = submitted(file);
    let generations = active
        .into_iter()
        .chain(active.map(|_| Path::new(PREVIOUS)));
    let places = generations.chain([file]).map(PathBuf::from);
    let mut texts = places
        .chain(last_good_paths(file))
        .filter_map(|place| read(&place).ok());
    digest
        .and_then(|digest| texts.find(|text| digest_of(text) == digest))
        .map_or_else(|| read(active.unwrap_or(file)), Ok)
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
