//! Locates a Valkey or Redis server from its unit, and accesses its configuration and data files.

use super::resp::Connection;
use crate::adapter::LOCAL_TIMEOUT;
use crate::data_directory::{place_for_old_data, rename};
use crate::process::Owner;
use crate::unit::Unit;
use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::io::Write;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

const INCLUDE_DEPTH_MAX: usize = 8;
/// The entry of [`Settings`] for an `include` with a wildcard, whose files are not read.
pub const WILDCARD_INCLUDE: &str = "include";

/// The entry of [`Settings`] for the rules of the default user, which override `requirepass` at a start.
pub const DEFAULT_USER: &str = "user default";

pub struct Instance {
    pub unit: Unit,
    pub owner: Owner,
    pub config: PathBuf,
}

/// The last value of each directive in the configuration files.
#[derive(Default)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    pub fn get<'a>(&'a self, name: &str, default: &'a str) -> &'a str {
        self.0.get(name).map_or(default, String::as_str)
    }

    /// Returns whether a switch that is off by default is set.
    pub fn is_on(&self, name: &str) -> bool {
        self.get(name, "no") == "yes"
    }

    pub fn port(&self) -> u16 {
        self.get("port", "6379").parse().unwrap_or_default()
    }

    fn read(&mut self, path: &Path, depth: usize) -> Result {
        for (name, value) in Owner::of_parent(path)?
            .read(path)?
            .lines()
            .filter_map(directive)
        {
            if name == "rename-command" {
                let command = value
                    .split_whitespace()
                    .next()
                    .unwrap_or_default()
                    .trim_matches(['"', '\'']);
                self.0
                    .insert(format!("{name} {}", command.to_uppercase()), "yes".into());
            } else if name == "user" && value.split_whitespace().next() == Some("default") {
                self.0.insert(DEFAULT_USER.into(), value);
            } else if name != "include" && name != "aclfile" {
                self.0.insert(name, value);
            } else if value.contains(['*', '?', '[']) {
                self.0.insert(WILDCARD_INCLUDE.into(), value);
            } else if depth < INCLUDE_DEPTH_MAX && Path::new(&value).exists() {
                self.read(Path::new(&value), depth + 1)?;
            }
        }
        Ok(())
    }
}

fn directive(line: &str) -> Option<(String, String)> {
    let (name, value) = line
        .trim()
        .split_once([' ', '\t'])
        .filter(|(name, _)| !name.starts_with('#'))?;
    let value = value.trim();
    let quoted = |quote: char| value.strip_circumfix(quote, quote);
    let unescape = |text: &str| {
        text.split("\\\\")
            .map(|part| part.replace("\\\"", "\""))
            .collect::<Vec<_>>()
            .join("\\")
    };
    Some((
        name.to_lowercase(),
        quoted('"').map_or_else(|| quoted('\'').unwrap_or(value).into(), unescape),
    ))
}

impl Instance {
    pub fn locate(name: &str) -> Result<Self> {
        let unit = Unit(name.into());
        let owner = unit.owner()?;
        let config = unit
            .command_line()?
            .into_iter()
            .find(|word| word.starts_with('/') && word.ends_with(".conf"));
        let config = config
            .ok_or_else(|| failure!(No, "ExecStart= of {name} names no configuration file"))?;
        Ok(Self {
            unit,
            owner,
            config: config.into(),
        })
    }

    pub fn settings(&self) -> Result<Settings> {
        let mut settings = Settings::default();
        settings.read(&self.config, 0).map(|()| settings)
    }

    /// Connects to the local server as the default user.
    pub fn connect(&self) -> Result<Connection> {
        let settings = self.settings()?;
        let login = Some(("default", settings.get("requirepass", "")))
            .filter(|(_, password)| !password.is_empty());
        Connection::open(
            SocketAddr::from((Ipv4Addr::LOCALHOST, settings.port())),
            login,
            LOCAL_TIMEOUT,
        )
    }

    fn override_file(&self) -> PathBuf {
        self.config.with_added_extension("hotspare")
    }

    /// Returns the text of the last [`Instance::override_settings`], which is empty if there was none.
    pub fn overrides(&self) -> Result<String> {
        Owner::of_parent(&self.config)?.read(&self.override_file())
    }

    /// Puts `text` into a file that the configuration includes last, so that it overrides everything else.
    pub fn override_settings(&self, text: &str) -> Result {
        let owner = Owner::of_parent(&self.config)?;
        let path = self.override_file();
        owner.access(&path, |path| {
            hotspare_os::atomic_file::write(path, text.as_bytes(), 0o644)
        })?;
        let include = format!("include {}", path.display());
        if owner.read(&self.config)?.lines().next_back() == Some(&include) {
            return Ok(());
        }
        owner.access(&self.config, |config| {
            let mut file = std::fs::OpenOptions::new().append(true).open(config)?;
            file.write_all(format!("\n{include}\n").as_bytes())
                .and_then(|()| file.sync_all())
        })
    }

    pub fn directory(&self) -> Result<PathBuf> {
        Ok(self.settings()?.get("dir", "/").into())
    }

    /// Returns the data files that exist.
    pub fn data_files(&self) -> Result<Vec<PathBuf>> {
        let settings = self.settings()?;
        let files = [
            settings.get("appenddirname", "appendonlydir"),
            settings.get("dbfilename", "dump.rdb"),
        ]
        .map(|name| Path::new(settings.get("dir", "/")).join(name));
        Ok(files.into_iter().filter(|file| file.exists()).collect())
    }

    /// Moves the data files into a subdirectory, so that the server starts empty.
    pub fn set_data_aside(&self) -> Result {
        let files = self.data_files()?;
        let Some(directory) = files.first().and_then(|file| file.parent()) else {
            return Ok(());
        };
        let old = place_for_old_data(&self.owner, |name| {
            directory.join(format!("hotspare-{name}"))
        })?;
        self.owner.create_directory_for(&self.owner, &old)?;
        for file in &files {
            rename(
                &self.owner,
                file,
                &old.join(file.file_name().unwrap_or_default()),
            )?;
        }
        self.owner
            .sync(&old)
            .and_then(|()| self.owner.sync(directory))
    }
}

#[cfg(test)]
mod tests {
    use super::directive;

    #[test]
    fn directives_are_unquoted() {
        let value = |line| directive(line).map(|(name, value)| format!("{name}={value}"));
        assert_eq!(value(" Port\t6380 ").unwrap(), "port=6380");
        assert_eq!(
            value(r#"requirepass "a \"b\" \\""#).unwrap(),
            r#"requirepass=a "b" \"#
        );
        assert_eq!(value("dir '/srv/a b'").unwrap(), "dir=/srv/a b");
        assert_eq!(value("# port 1"), None);
    }
}
