//! Reads a configuration from a file.

use crate::{Config, Problems, decode, encoding};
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

impl LoadError {
    pub fn unreadable(path: &Path) -> impl FnOnce(std::io::Error) -> LoadError {
        let path = path.display().to_string();
        |source| LoadError::Unreadable { path, source }
    }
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
    load_from(
        path,
        &encoding::read(path).map_err(LoadError::unreadable(path))?,
    )
}

/// Parses and validates `bytes`, which the caller has read from `path`.
pub fn load_from(path: &Path, bytes: &[u8]) -> Result<Config, LoadError> {
    Config::parse(&path.display().to_string(), &decode(bytes)).map_err(LoadError::Invalid)
}
