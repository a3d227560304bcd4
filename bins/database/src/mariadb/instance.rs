//! Locates a MariaDB server from its unit, and accesses its files and programs.

use super::client::{Client, LOCAL_OPTIONS, SESSION_OPTIONS, Values};
use super::options::{self, START_OPTIONS};
use crate::adapter::{LOCAL_TIMEOUT, LOGIN_TIMEOUT};
use crate::cluster::{GroupClient, Peer, runtime_file};
use crate::data_directory::DataDirectory;
use crate::error;
use crate::process::{self, Owner};
use crate::unit::{Unit, words};
use hotspare_core::id::fnv1a;
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

pub const BINARY_LOG: &str = "hotspare-bin";
pub const RELAY_LOG: &str = "hotspare-relay";
/// The directories from which distributions include option files.
const OPTION_DIRECTORIES: [&str; 2] = ["/etc/mysql/mariadb.conf.d", "/etc/my.cnf.d"];

#[derive(Clone)]
pub struct Instance {
    pub unit: Unit,
    pub owner: Owner,
    parent_owner: Owner,
    pub data: PathBuf,
    /// The server's options when this was created, with dashes in their names.
    options: BTreeMap<String, String>,
    server: PathBuf,
    /// The start of the unit for which [`Instance::refresh`] has read the options.
    invocation: String,
}

pub struct OptionCheck {
    pub problems: Vec<String>,
    pub has_filter: bool,
    /// The problem with which the server would be writable without the lease (U1).
    unsafe_start: Option<String>,
}

impl Instance {
    pub fn locate(name: &str) -> Result<Self> {
        ensure!(
            !name.contains('@'),
            No,
            "cannot manage {name}: only the default MariaDB instance is supported"
        );

        let unit = Unit(name.into());
        let invocation = unit.read()?.invocation_id();
        let owner = unit.owner()?;
        let server = find_server(&unit)?;

        let help = process::output(owner.command(&server).args(["--help", "--verbose"]))?;
        let table = help
            .lines()
            .skip_while(|line| !line.starts_with("-----"))
            .filter_map(|line| line.split_once(' '));
        let value = |text: &str| text.trim().replace("(No default value)", "");
        let options: BTreeMap<String, String> = table
            .map(|(name, text)| (name.into(), value(text)))
            .collect();

        let data = options
            .get("datadir")
            .ok_or_else(|| failure!(No, "cannot find the data directory of {name}"))?;
        let data: PathBuf = Path::new(data).components().collect();
        Ok(Self {
            unit,
            owner,
            parent_owner: Owner::of_parent(&data)?,
            data,
            options,
            server,
            invocation,
        })
    }

    /// Reads the options again if the server may have restarted with another port, socket or data directory.
    pub fn refresh(&mut self) -> Result {
        if self.unit.read()?.invocation_id() != self.invocation {
            *self = Self::locate(&self.unit.0)?;
        }
        Ok(())
    }

    pub fn option(&self, name: &str) -> &str {
        self.options.get(name).map_or("", String::as_str)
    }

    pub fn port(&self) -> Result<u16> {
        self.option("port")
            .parse()
            .context(Exit::Config, "the port of MariaDB is invalid")
    }

    pub fn has_tls(&self) -> bool {
        self.option("ssl") != "FALSE"
    }

    pub fn missing_backup_program(&self) -> Option<String> {
        let missing = ["mariadb-backup", "mbstream"]
            .into_iter()
            .find(|name| !self.path_of(name).exists());
        missing.map(|name| format!("a clone needs {name}; install the package mariadb-backup"))
    }

    pub fn directory(&self) -> DataDirectory<'_> {
        DataDirectory {
            path: &self.data,
            parent_owner: &self.parent_owner,
            required_entry: "mysql",
        }
    }

    /// Returns whether the data directory has this entry.
    pub fn has(&self, name: &str) -> bool {
        self.data.join(name).exists()
    }

    /// Reads a file in the data directory; a missing one is empty.
    pub fn read(&self, name: &str) -> Result<String> {
        self.owner.read(&self.data.join(name))
    }

    pub fn write(&self, name: &str, text: &str) -> Result {
        self.owner.write(&self.data.join(name), text)
    }

    pub fn remove(&self, name: &str) -> Result {
        self.owner.remove(&self.data.join(name))
    }

    /// Returns the path of a program. Debian has the server in sbin, and the others in bin.
    fn path_of(&self, name: &str) -> PathBuf {
        self.server
            .ancestors()
            .nth(2)
            .unwrap_or(Path::new("/usr"))
            .join("bin")
            .join(name)
    }

    pub fn program(&self, name: &str) -> Command {
        self.owner.command(self.path_of(name))
    }

    pub fn server(&self) -> Command {
        self.owner.command(&self.server)
    }

    /// Prepares a client that logs in as root through a Unix socket.
    pub fn local_client(&self, options: &str) -> Command {
        let mut client = Command::new(self.path_of("mariadb"));
        client.env_clear().env("HOME", "/root").args([
            "--user=root",
            "--protocol=socket",
            "--skip-ssl",
            "--skip-force",
        ]);
        client.args([
            "--socket",
            self.option("socket"),
            &format!("--connect-timeout={}", LOGIN_TIMEOUT.as_secs()),
            options,
        ]);
        client
    }

    /// Opens a local session whose statements are not replicated.
    pub fn connect(&self) -> Result<Client> {
        Client::open(self.local_client(LOCAL_OPTIONS), LOCAL_TIMEOUT)
    }

    /// Writes the option file with which programs log in to `peer`, and returns its path.
    pub fn credentials(&self, cluster: &GroupClient, peer: &Peer) -> Result<PathBuf> {
        let path = runtime_file(&cluster.group, "cnf");
        let text = format!(
            "[client]\nuser={}\npassword={}\n",
            peer.account,
            password(peer)
        );
        self.owner.write_secret(&path, &text)?;
        Ok(path)
    }

    /// Opens a session on another candidate.
    pub fn remote(
        &self,
        credentials: &Path,
        route: SocketAddr,
        timeout: Duration,
    ) -> Result<Client> {
        let mut command = self.program("mariadb");
        command.arg(format!("--defaults-file={}", credentials.display()));
        command.args([
            SESSION_OPTIONS,
            "--protocol=tcp",
            "--connect-timeout=2",
            "--host",
            &route.ip().to_string(),
            "--port",
            &route.port().to_string(),
        ]);
        // Since MariaDB 11.4, a client insists on TLS by default.
        command.args((!self.has_tls()).then_some("--skip-ssl"));
        Client::open(command, timeout)
    }

    /// Runs `sql` on another candidate. Returns the address that has answered, and the result.
    pub fn ask(
        &self,
        cluster: &GroupClient,
        peer: &Peer,
        sql: &str,
        timeout: Duration,
    ) -> Result<(SocketAddr, Values)> {
        let credentials = self.credentials(cluster, peer)?;
        peer.reach(self.port()?, self.has_tls(), |route| {
            self.remote(&credentials, route, timeout)?.query(sql)
        })
    }

    /// Returns the numbered files of a log in order.
    pub fn logs(&self, name: &str) -> Result<Vec<PathBuf>> {
        let entries = self.owner.access(&self.data, |data| fs::read_dir(data))?;
        let mut logs = BTreeMap::new();
        for path in entries.flatten().map(|entry| entry.path()) {
            if path.file_stem() == Some(name.as_ref())
                && let Some(number) = path.to_str().and_then(log_number)
            {
                logs.insert(number, path);
            }
        }
        Ok(logs.into_values().collect())
    }

    /// Returns the files of the binary log that the user has configured, if any.
    pub fn foreign_binary_log(&self) -> Result<Option<Vec<PathBuf>>> {
        let base = self.option("log-bin");
        if base.is_empty() || base.ends_with(BINARY_LOG) {
            return Ok(None);
        }
        let index = Some(self.option("log-bin-index"))
            .filter(|index| !index.is_empty())
            .unwrap_or(base);
        let index = self
            .owner
            .read(&self.data.join(index).with_extension("index"))?;
        Ok(Some(index.lines().map(|log| self.data.join(log)).collect()))
    }

    /// Takes over the binary log of an existing primary, so that its replica can continue.
    pub fn import_binary_log(&self) -> Result {
        let Some(logs) = self.foreign_binary_log()? else {
            return Ok(());
        };
        let mut names = String::new();
        for log in logs {
            let name = format!(
                "{BINARY_LOG}.{:06}",
                log_number(&log.to_string_lossy()).unwrap_or_default()
            );
            let copy = self.data.join(&name);
            self.owner.remove(&copy)?;
            self.owner.access(&log, |log| {
                fs::hard_link(log, &copy).or_else(|_| fs::copy(log, &copy).map(drop))?;
                fs::File::open(&copy)?.sync_all()
            })?;
            names += &format!("./{name}\n");
        }
        self.owner
            .write(&self.data.join(format!("{BINARY_LOG}.index")), &names)
    }

    pub fn option_file() -> Result<PathBuf> {
        let directory = OPTION_DIRECTORIES
            .iter()
            .map(Path::new)
            .find(|directory| directory.is_dir());
        directory
            .map(|directory| directory.join("zz-hotspare.cnf"))
            .ok_or_else(|| {
                failure!(
                    No,
                    "cannot find a directory for option files",
                    help = "Create /etc/my.cnf.d, and name it with !includedir."
                )
            })
    }

    /// Writes the options for the next start. With `truncate`, crash recovery discards the commits that are in doubt.
    pub fn configure(&self, truncate: bool) -> Result {
        let id = server_id()?;
        let path = Self::option_file()?;
        let role = if truncate { "SLAVE" } else { "MASTER" };
        let text = format!("{START_OPTIONS}server_id = {id}\ninit_rpl_role = {role}\n");
        files::write(&path, &text, 0o644)?;
        // The monitor reports the other problems. Refusing them here would stop both nodes.
        self.check_options()?
            .unsafe_start
            .map_or(Ok(()), |problem| Err(error(problem)))
    }

    /// Checks the option files and the command line against the start options.
    pub fn check_options(&self) -> Result<OptionCheck> {
        let path = Self::option_file()?;
        let print = || process::output(self.server().arg("--print-defaults"));
        let (marker, printed) = if path.exists() {
            (format!("--server_id={}", server_id()?), print()?)
        } else {
            // Before the first start, an option without effect shows when the file will be read.
            let probe = path.with_file_name("zz-hotspare-probe.cnf");
            files::write(&probe, "[mariadbd]\nloose-hotspare-probe\n", 0o644)?;
            let printed = print();
            Owner::of_parent(&probe)?.remove(&probe)?;
            ("--loose-hotspare-probe".into(), printed?)
        };

        let mut arguments = words(&printed);
        arguments.extend(self.command_line()?);

        let file = path.display();
        let describe = |name| {
            format!(
                "{name} overrides {file}; remove it from later option files and from the command line"
            )
        };
        let (mut problems, unsafe_start) =
            if let Some(position) = arguments.iter().position(|it| *it == marker) {
                let names = options::overridden(&arguments[position..]);
                let unsafe_start = names.contains(&"read_only").then(|| describe("read_only"));
                (names.into_iter().map(describe).collect(), unsafe_start)
            } else {
                let problem = format!("MariaDB does not read {file}; add !includedir to my.cnf");
                (vec![problem.clone()], Some(problem))
            };

        let filters = options::filters(&arguments);
        problems.extend(filters.iter().map(|name| filter_problem(name)));
        Ok(OptionCheck {
            problems,
            has_filter: !filters.is_empty(),
            unsafe_start,
        })
    }

    /// Returns the arguments of the running server, or else those of its next start.
    fn command_line(&self) -> Result<Vec<String>> {
        let pid = self.unit.main_pid()?;
        if pid != 0 {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline"))
                .context(Exit::OsErr, "cannot read the command line of MariaDB")?;
            return Ok(line.split(['\0', ' ']).map(str::to_owned).collect());
        }
        // In `ExecStartPre=`, this process has the unit's environment, such as Debian's `MYSQLD_OPTS`.
        let expand = |word: String| match word.strip_prefix('$') {
            Some(name) => std::env::var(name.trim_matches(['{', '}'])).unwrap_or_default(),
            None => word,
        };
        Ok(self
            .unit
            .command_line()?
            .into_iter()
            .flat_map(|word| words(&expand(word)))
            .collect())
    }

    pub fn create_clone_directory(&self) -> Result<PathBuf> {
        let path = self.directory().clone_path()?;
        self.parent_owner
            .create_directory_for(&self.owner, &path)
            .map(|()| path)
    }
}

pub fn filter_problem(name: &str) -> String {
    let more = if name.starts_with("binlog") {
        ", and clone every replica that has followed this server"
    } else {
        ""
    };
    format!("{name} leaves writes out of the replication; remove it{more}")
}

fn server_id() -> Result<u64> {
    let host = nix::unistd::gethostname().context(Exit::OsErr, "cannot read the host name")?;
    Ok((fnv1a(host.as_encoded_bytes()) % u64::from(u32::MAX)) + 1)
}

/// Returns the part of the password that `CHANGE MASTER` accepts in every version: 128 bits.
pub fn password(peer: &Peer) -> &str {
    &peer.password[..32]
}

pub fn log_number(name: &str) -> Option<u64> {
    name.rsplit_once('.')?.1.parse().ok()
}

/// Finds the server in the unit's command line, or in the script that the unit runs, as on NixOS.
fn find_server(unit: &Unit) -> Result<PathBuf> {
    let words = unit.command_line()?;
    let server = |word: &str| {
        let path = Path::new(word);
        let is_server =
            path.is_absolute() && (path.ends_with("mariadbd") || path.ends_with("mysqld"));
        Some(path.with_file_name("mariadbd")).filter(|path| is_server && path.exists())
    };
    let in_script = || {
        fs::read_to_string(words.first()?)
            .ok()?
            .split_whitespace()
            .find_map(server)
    };
    let found = words
        .iter()
        .find_map(|word| server(word))
        .or_else(in_script);
    found.ok_or_else(|| {
        failure!(
            No,
            "{unit} does not run mariadbd",
            help = "MySQL is not supported; use --unit with --data."
        )
    })
}
