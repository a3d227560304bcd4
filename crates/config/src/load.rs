//! Reads a configuration from a file.

use crate::{Config, Problems, decode, encoding, syntax};
use std::path::Path;

/// An error from loading a configuration file.
#[derive(Debug)]
pub enum LoadError {
    /// The file could not be read.
    Unreadable {
        path: String,
        source: std::io::Error,
    },
    /// The file is not a valid configuration.
    Invalid(Problems),
}

impl std::fmt::Display for LoadError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            LoadError::Unreadable { path, source }
                if source.kind() == std::io::ErrorKind::PermissionDenied =>
            {
                write!(
                    f,
                    "cannot read the configuration {path}: permission denied\nThe daemons do not run as root. Make its directory world-searchable and run: chmod a+r {path}"
                )
            }
            LoadError::Unreadable { path, source } => {
                write!(f, "cannot read the configuration {path}: {source}")
            }
            LoadError::Invalid(problems) => write!(f, "{}", problems.render(false)),
        }
    }
}

impl std::error::Error for LoadError {}

/// Reads and checks the file at `path`.
pub fn load(path: &Path) -> Result<Config, LoadError> {
    load_from(path, &read(path)?)
}

/// Parses and validates `bytes`, which the caller has read from `path`.
pub fn load_from(path: &Path, bytes: &[u8]) -> Result<Config, LoadError> {
    Config::parse(&path.display().to_string(), &decode(bytes)).map_err(LoadError::Invalid)
}

/// Returns the file at `path` as standard KDL, with typing errors repaired and comments kept, for commands that edit
/// it.
pub fn read_as_standard_kdl(path: &Path) -> Result<String, LoadError> {
    let bytes = read(path)?;
    load_from(path, &bytes)?;
    Ok(syntax::standardize(&decode(&bytes)))
}

fn read(path: &Path) -> Result<Vec<u8>, LoadError> {
    encoding::read(path).map_err(|source| LoadError::Unreadable {
        path: path.display().to_string(),
        source,
    })
}
