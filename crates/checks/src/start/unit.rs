//! Checks the prerequisites of a unit that systemd verifies only when starting it.

use super::access::{Account, find_group, find_user};
use super::preparation::mentions;
use super::program::{check_format, check_program, env_command, interpreter};
use super::unit_text;
use crate::components::{SEARCH_PATH, find_program};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// The sandbox settings whose paths must exist, unless they have the prefix `-`.
const SANDBOX: [&str; 5] = [
    "ReadWritePaths",
    "ReadOnlyPaths",
    "InaccessiblePaths",
    "ExecPaths",
    "NoExecPaths",
];
/// The directories that systemd creates when it starts a unit, with their base paths.
pub const MANAGED: [(&str, &str); 4] = [
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
    ("CacheDirectory", "/var/cache"),
    ("LogsDirectory", "/var/log"),
];

/// A reason why a unit cannot start.
pub struct Problem {
    pub cause: String,
    pub fix: String,
}

impl Problem {
    pub fn new(cause: String, fix: String) -> Problem {
        Problem { cause, fix }
    }

    /// Reports that `account` may not execute or enter `path`.
    pub fn denied(account: &str, path: &Path) -> Problem {
        let cause = format!("{account} has no execute permission for {}", path.display());
        Problem::new(
            cause,
            "give it the owner and mode that it has on the primary".into(),
        )
    }
}

/// The settings that determine whether a unit can start.
#[derive(Debug, Default)]
pub struct StartSettings {
    state: String,
    error: String,
    /// The start commands whose failure is fatal, with variables unexpanded.
    pub commands: Vec<Vec<String>>,
    /// The programs of these commands, and of the others without which the unit does not start.
    programs: Vec<String>,
    /// The programs that the unit's user must be allowed to execute, and the directory that it must be able to enter.
    unprivileged: Vec<String>,
    /// `ExecSearchPath=`.
    search_path: Vec<String>,
    owners: [String; 2],
    supplementary_groups: Vec<String>,
    /// `DynamicUser=`: the user exists only while the unit runs.
    dynamic: bool,
    /// The variables available to the commands.
    pub environment: BTreeMap<String, String>,
    /// Directories that need not exist until the unit starts.
    pub managed_directories: Vec<String>,
    /// The files that systemd reads before it runs a command.
    files: Vec<String>,
    /// The names and paths in `LoadCredentialEncrypted=`.
    encrypted: Vec<(String, String)>,
    /// The paths from which systemd builds the unit's mount namespace.
    sandbox: Vec<String>,
    /// The destinations of bind mounts, which only the unit sees.
    bound: Vec<String>,
    /// `ProtectHome=yes`.
    hides_home: bool,
    /// The addresses that a socket unit binds without `FreeBind=`.
    listens_on: Vec<IpAddr>,
    socket_owners: [String; 2],
    /// The files that receive standard output and standard error.
    outputs: Vec<PathBuf>,
    directory: String,
    /// It has `RootDirectory=` or `RootImage=`.
    chrooted: bool,
    /// It has `ExecCondition=`, so systemd may skip it.
    pub has_exec_condition: bool,
}

impl StartSettings {
    /// Parses the output of `systemctl show` and the text of the unit's files.
    pub fn parse(shown: &str, text: &str) -> StartSettings {
        let all = |key: &str| {
            shown
                .lines()
                .filter_map(move |line| {
                    line.strip_prefix(key)?.strip_prefix('=').map(str::to_owned)
                })
                .collect::<Vec<_>>()
        };
        let one = |key: &str| all(key).into_iter().next_back().unwrap_or_default();
        let commands_of = |keys: [&'static str; 2]| {
            keys.into_iter()
                .flat_map(all)
                .filter_map(|line| command(&line))
        };
        let commands: Vec<Vec<String>> = commands_of(["ExecStartPre", "ExecStart"]).collect();
        let programs = commands
            .iter()
            .cloned()
            .chain(commands_of(["ExecCondition", "ExecStartPost"]));
        let with_interpreter = |program: String| {
            [Some(program.clone()), interpreter(&program)]
                .into_iter()
                .flatten()
        };
        let programs = programs
            .filter_map(|words| words.into_iter().next())
            .flat_map(with_interpreter)
            .collect();
        let keys = [
            "ExecCondition",
            "ExecStartPre",
            "ExecStart",
            "ExecStartPost",
        ];
        let unprivileged = keys
            .into_iter()
            .filter(|key| !may_bypass_modes(text, key))
            .flat_map(all);
        let mut unprivileged: Vec<String> = unprivileged
            .filter_map(|line| command(&line)?.into_iter().next())
            .flat_map(with_interpreter)
            .collect();
        let words = |key: &str| {
            one(key)
                .split_whitespace()
                .map(str::to_owned)
                .collect::<Vec<_>>()
        };
        let mut files: Vec<String> = all("EnvironmentFiles")
            .iter()
            .filter_map(|line| Some(line.strip_suffix(" (ignore_errors=no)")?.to_owned()))
            .collect();
        files.extend(credentials(text));
        files.extend(stream_file(text, "StandardInput").map(|path| path.display().to_string()));
        let encrypted = unit_text::list(text, "LoadCredential")
            .into_iter()
            .filter(|(key, _)| key.ends_with("Encrypted"));
        let encrypted = encrypted.filter_map(|(_, value)| value.split_once(':'));
        let pair = |word: &str| {
            word.split_once('=')
                .map(|(key, value)| (key.to_owned(), value.trim_matches(['"', '\'']).to_owned()))
        };
        let mut environment: BTreeMap<String, String> =
            one("Environment").split(' ').filter_map(pair).collect();
        for line in all("EnvironmentFiles") {
            let name = line.split(" (ignore_errors=").next().unwrap_or_default();
            let text = std::fs::read_to_string(name).unwrap_or_default();
            environment.extend(
                text.lines()
                    .map(str::trim)
                    .filter(|line| !line.starts_with(['#', ';']))
                    .filter_map(pair),
            );
        }
        let dynamic = one("DynamicUser") == "yes";
        let owners = [one("User"), one("Group")];
        let mut directory = one("WorkingDirectory");
        if directory == "~"
            && !dynamic
            && let Some(user) = find_user(&owners[0])
        {
            directory = user.dir.to_string_lossy().into_owned();
        }
        // A privileged command may change the owner of the directory first.
        if !keys.into_iter().any(|key| may_bypass_modes(text, key)) {
            unprivileged.push(directory.clone());
        }
        let mut managed_directories = vec!["/run/credentials".to_owned()];
        for (key, base) in MANAGED {
            managed_directories.extend(
                one(key)
                    .split_whitespace()
                    .map(|name| format!("{base}/{name}")),
            );
            if dynamic {
                managed_directories.extend(
                    one(key)
                        .split_whitespace()
                        .map(|name| format!("{base}/private/{name}")),
                );
            }
        }
        let [root, image] = [one("RootDirectory"), one("RootImage")];
        let chrooted = !image.is_empty() || !["", "/"].contains(&root.as_str());
        let mut sandbox = vec![root, image];
        sandbox.extend(SANDBOX.into_iter().filter(|_| !chrooted).flat_map(words));
        let mut bound = Vec::new();
        for bind in [words("BindPaths"), words("BindReadOnlyPaths")].concat() {
            if let [source, destination, ..] = bind.split(':').collect::<Vec<_>>()[..] {
                sandbox.push(source.to_owned());
                if !chrooted && source.trim_start_matches('-') != destination {
                    bound.push(destination.to_owned());
                }
            }
        }
        // systemd creates its directories first, and a privileged command runs outside the sandbox.
        let configuration = words("ConfigurationDirectory")
            .into_iter()
            .map(|name| format!("/etc/{name}"));
        let mut creators: Vec<String> = managed_directories
            .iter()
            .cloned()
            .chain(configuration)
            .collect();
        if may_bypass_modes(text, "ExecStartPre") {
            creators.extend(all("ExecStartPre"));
        }
        sandbox.retain(|path| {
            path.starts_with('/') && !creators.iter().any(|it| mentions(it, Path::new(path)))
        });
        // hotspare's own helpers provide these during the start.
        sandbox.retain(|path| !path.starts_with("/run/hotspare"));
        let sockets = all("Listen")
            .into_iter()
            .filter(|_| one("FreeBind") != "yes");
        let sockets = sockets.filter_map(|line| line.split(' ').next()?.parse::<SocketAddr>().ok());
        StartSettings {
            state: one("LoadState"),
            error: one("LoadError"),
            commands,
            programs,
            unprivileged,
            search_path: words("ExecSearchPath"),
            owners,
            supplementary_groups: words("SupplementaryGroups"),
            dynamic,
            environment,
            managed_directories,
            files,
            encrypted: encrypted
                .map(|(name, path)| (name.to_owned(), path.to_owned()))
                .collect(),
            sandbox,
            bound,
            hides_home: one("ProtectHome") == "yes",
            listens_on: sockets.map(|socket| socket.ip()).collect(),
            socket_owners: [one("SocketUser"), one("SocketGroup")],
            outputs: ["StandardOutput", "StandardError"]
                .into_iter()
                .filter_map(|key| stream_file(text, key))
                .collect(),
            directory,
            has_exec_condition: !one("ExecCondition").is_empty(),
            chrooted,
        }
    }

    /// Returns the unit's uid and gid, or `None` if only systemd can set up its environment.
    pub fn runs_as(&self) -> Option<(u32, u32)> {
        let [user, group] = Some(&self.owners).filter(|_| !self.dynamic && !self.chrooted)?;
        let user = find_user(if user.is_empty() { "0" } else { user })?;
        let group = group
            .parse()
            .ok()
            .or_else(|| Some(find_group(group)?.gid.as_raw()));
        Some((user.uid.as_raw(), group.unwrap_or(user.gid.as_raw())))
    }

    /// Returns why systemd cannot load the unit, if it cannot.
    pub fn unloadable(&self, unit: &str) -> Option<Problem> {
        match self.state.as_str() {
            "loaded" => None,
            "not-found" => Some(Problem::new(
                "the unit is not installed".into(),
                format!("install the package that provides {unit}"),
            )),
            "masked" => Some(Problem::new(
                "the unit is masked".into(),
                format!("systemctl unmask {unit}"),
            )),
            state => {
                let why = self
                    .error
                    .split_once(' ')
                    .map_or(state, |(_, why)| why.trim_matches('"'));
                Some(Problem::new(
                    format!("the unit cannot be loaded: {why}"),
                    format!("systemctl status {unit}; systemctl cat {unit}"),
                ))
            }
        }
    }

    /// Returns the first missing prerequisite. `is_primary_only` identifies paths that exist only on the primary, and
    /// `is_prepared` those that an earlier unit creates.
    pub fn missing_prerequisite(
        &self,
        unit: &str,
        is_primary_only: &dyn Fn(&Path) -> bool,
        is_prepared: &dyn Fn(&Path) -> bool,
    ) -> Option<Problem> {
        let edit = || format!("see `systemctl cat {}`", hotspare_daemon::shell_quote(unit));
        for [user, group] in Some(&self.owners)
            .filter(|_| !self.dynamic)
            .into_iter()
            .chain([&self.socket_owners])
        {
            if is_unknown_user(user) {
                return Some(Problem::new(format!("unknown user {user}"), edit()));
            }
            if is_unknown_group(group) {
                return Some(Problem::new(format!("unknown group {group}"), edit()));
            }
        }
        let is_hidden =
            |path: &Path| is_primary_only(path) || self.bound.iter().any(|it| path.starts_with(it));
        let is_missing = |path: &&String| {
            let path = Path::new(path.as_str());
            path.is_absolute()
                && !path.exists()
                && !is_hidden(path)
                && !path.to_string_lossy().contains(['*', '?', '[', '%'])
        };
        let directories = self
            .sandbox
            .iter()
            .chain(Some(&self.directory).filter(|_| !self.chrooted));
        let is_created = |path: &Path| {
            self.managed_directories
                .iter()
                .any(|it| Path::new(it).starts_with(path))
                || is_prepared(path)
        };
        let directories = directories
            .filter(is_missing)
            .filter(|path| !is_created(Path::new(path.as_str())));
        if let Some(path) = self
            .files
            .iter()
            .filter(is_missing)
            .chain(directories)
            .next()
        {
            return Some(Problem::new(
                format!("{path} does not exist"),
                format!("copy it from the primary; {}", edit()),
            ));
        }
        if let Some((_, path)) = self
            .encrypted
            .iter()
            .find(|(name, path)| is_undecryptable(name, path))
        {
            let fix = "encrypt it on this node with `systemd-creds encrypt`";
            return Some(Problem::new(
                format!("cannot decrypt the credential {path}"),
                fix.into(),
            ));
        }
        if self.chrooted {
            return None;
        }
        if Path::new(&self.directory).is_file() {
            return Some(Problem::new(
                format!("{} is not a directory", self.directory),
                edit(),
            ));
        }
        let is_in_home = |path: &&String| {
            ["/home/", "/root/"]
                .iter()
                .any(|home| path.starts_with(*home) && path.len() > home.len())
        };
        if let Some(path) = self
            .unprivileged
            .iter()
            .find(is_in_home)
            .filter(|_| self.hides_home)
        {
            return Some(Problem::new(
                format!("ProtectHome=yes hides {path}"),
                edit(),
            ));
        }
        let check = |program: &String| match program.starts_with('/') {
            true if is_hidden(Path::new(program)) => None,
            true => check_program(program, &edit()).or_else(|| check_format(program)),
            false => (!self.finds_program(program, &is_hidden)).then(|| {
                Problem::new(format!("{program} is not in systemd's search path"), edit())
            }),
        };
        let problem = self
            .programs
            .iter()
            .find_map(check)
            .or_else(|| self.missing_env_command(&is_hidden));
        problem.or_else(|| self.denied_path(&is_hidden))
    }

    /// Reports an interpreter that env(1) would not find, unless a file that is hidden here may set PATH.
    fn missing_env_command(&self, is_hidden: &dyn Fn(&Path) -> bool) -> Option<Problem> {
        let may_exist = |file: PathBuf| file.is_relative() || is_hidden(&file) || file.exists();
        let is_found = |name: &str| match self.environment.get("PATH") {
            Some(path) => path
                .split(':')
                .any(|directory| may_exist(Path::new(directory).join(name))),
            None => self.finds_program(name, is_hidden) || find_program(name).is_some(),
        };
        let scripts = self
            .programs
            .iter()
            .filter(|_| !self.files.iter().any(|file| is_hidden(Path::new(file))));
        let name = scripts
            .filter_map(|script| env_command(script))
            .find(|name| !is_found(name.as_str()))?;
        let cause = format!(
            "the interpreter {} is not in the unit's PATH",
            name.escape_debug()
        );
        Some(Problem::new(
            cause,
            "install it, or set PATH in the unit".into(),
        ))
    }

    /// Reports a socket's address that is neither on this node nor among the groups' `addresses`.
    pub fn foreign_address(&self, addresses: &[IpAddr]) -> Option<Problem> {
        let is_absent = |ip: IpAddr| {
            UdpSocket::bind((ip, 0))
                .is_err_and(|it| it.kind() == std::io::ErrorKind::AddrNotAvailable)
        };
        let ip = self
            .listens_on
            .iter()
            .copied()
            .find(|ip| !addresses.contains(ip) && is_absent(*ip))?;
        let fix = "listen on an address of the group, or set FreeBind=yes";
        Some(Problem::new(
            format!("this node does not have the address {ip}"),
            fix.into(),
        ))
    }

    /// Reports a program that the unit's user may not execute, or a working directory that it may not enter.
    fn denied_path(&self, is_primary_only: &dyn Fn(&Path) -> bool) -> Option<Problem> {
        let [user, group] = &self.owners;
        let (account, name) = if self.dynamic {
            (
                Account::look_up_dynamic(user, group, &self.supplementary_groups),
                "a dynamic user".to_owned(),
            )
        } else {
            (
                Account::look_up(user, group, &self.supplementary_groups)?,
                format!("user {user}"),
            )
        };
        // systemd gives a dynamic user its directories, although only root can enter /var/lib/private.
        let is_granted = |path: &Path| {
            self.dynamic
                && path.canonicalize().is_ok_and(|path| {
                    self.managed_directories
                        .iter()
                        .any(|it| path.starts_with(it))
                })
        };
        let paths = self.unprivileged.iter().map(Path::new);
        let mut local =
            paths.filter(|path| path.is_absolute() && !is_primary_only(path) && !is_granted(path));
        local
            .find_map(|path| account.denied_component(path))
            .map(|path| Problem::denied(&name, &path))
    }

    /// Returns whether systemd could find a program that is named without its directory.
    fn finds_program(&self, program: &str, is_primary_only: &dyn Fn(&Path) -> bool) -> bool {
        let has_program =
            |directory: &str| check_program(&format!("{directory}/{program}"), "").is_none();
        match self.search_path.as_slice() {
            [] => SEARCH_PATH.into_iter().any(has_program),
            own => own
                .iter()
                .any(|directory| has_program(directory) || is_primary_only(Path::new(directory))),
        }
    }

    /// Reports a supplementary group that does not exist.
    pub fn unknown_supplementary_group(&self) -> Option<Problem> {
        let group = self
            .supplementary_groups
            .iter()
            .find(|group| is_unknown_group(group))?;
        Some(Problem::new(
            format!("unknown group {group}"),
            "create the group".into(),
        ))
    }

    /// Reports an output file whose directory is missing, unless that `appears_later`. systemd opens the file before it
    /// creates `LogsDirectory=` or runs any command.
    pub fn missing_output_directory(
        &self,
        appears_later: &dyn Fn(&Path) -> bool,
    ) -> Option<Problem> {
        let is_missing = |path: &&Path| !path.exists() && !appears_later(path);
        let directory = self
            .outputs
            .iter()
            .filter_map(|file| file.parent())
            .find(is_missing)?
            .display();
        let fix = format!("mkdir -p {}", hotspare_daemon::shell_quote(&directory));
        Some(Problem::new(
            format!("the output directory {directory} does not exist"),
            fix,
        ))
    }
}

/// Returns whether the commands of `key` may get privileges, or see other directories than this process does.
fn may_bypass_modes(text: &str, key: &str) -> bool {
    text.lines()
        .filter_map(|line| line.split_once('='))
        .any(|(name, value)| match name.trim() {
            "AmbientCapabilities" => {
                value.contains('~') || value.to_uppercase().contains("CAP_DAC_")
            }
            "PermissionsStartOnly" => key != "ExecStart",
            "ProtectHome" => value.contains("tmpfs"),
            "TemporaryFileSystem" => true,
            name => name == key && value.split(" ; ").any(has_privileged_prefix),
        })
}

/// Returns whether a command line has the prefix `+` or `!`. In an argument, these characters mean nothing to systemd.
fn has_privileged_prefix(command: &str) -> bool {
    command
        .trim_start()
        .trim_start_matches(['"', '\'', '-', '@', ':', '|'])
        .starts_with(['+', '!'])
}

/// Returns whether a credential file exists, but was encrypted for another machine or under another name.
fn is_undecryptable(name: &str, path: &str) -> bool {
    let mut decrypt = Command::new("systemd-creds");
    decrypt
        .args(["decrypt", &format!("--name={name}"), path, "-"])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    path.starts_with('/')
        && Path::new(path).is_file()
        && !decrypt.status().is_ok_and(|status| status.success())
}

fn is_unknown_group(group: &str) -> bool {
    !group.is_empty() && find_group(group).is_none()
}

/// Returns the file that the last assignment of `key` names, which `systemctl show` omits. Unexpanded specifiers
/// may appear only in the file's own name.
fn stream_file(text: &str, key: &str) -> Option<PathBuf> {
    let value = text.lines().rev().find_map(|line| {
        line.trim()
            .strip_prefix(key)?
            .trim_start()
            .strip_prefix('=')
    })?;
    let path = Path::new(
        ["file:", "append:", "truncate:"]
            .iter()
            .find_map(|mode| value.trim().strip_prefix(mode))?,
    );
    (path.is_absolute() && !path.parent()?.to_string_lossy().contains('%')).then(|| path.into())
}

/// Returns whether systemd could not resolve `user`. A lookup fails while a directory service is down, also for systemd.
pub fn is_unknown_user(user: &str) -> bool {
    !user.is_empty() && find_user(user).is_none()
}

/// Parses `{ path=/usr/sbin/nginx ; argv[]=... ; ignore_errors=no ; ...`. Returns `None` if the command may fail.
fn command(line: &str) -> Option<Vec<String>> {
    let (_, rest) = line.split_once("path=")?;
    let (path, rest) = rest.split_once(" ; argv[]=")?;
    let (words, rest) = rest.split_once(" ; ignore_errors=")?;
    let original = hotspare_units::hostname::original_command(words);
    let path = original
        .and_then(|words| words.split_whitespace().next())
        .unwrap_or(path);
    let words = original.unwrap_or(words);
    let words = words.split_whitespace().skip(1).map(str::to_owned);
    (!rest.starts_with("yes")).then(|| std::iter::once(path.to_owned()).chain(words).collect())
}

/// Returns the credential files that have no `SetCredential=` fallback.
fn credentials(text: &str) -> Vec<String> {
    let of = |key: &str| {
        unit_text::list(text, key)
            .into_iter()
            .filter_map(|(_, value)| value.split_once(':'))
            .collect::<Vec<_>>()
    };
    let set = of("SetCredential");
    let given = of("LoadCredential");
    let needed = given
        .into_iter()
        .filter(|(name, _)| !set.iter().any(|(other, _)| other == name));
    needed.map(|(_, path)| path.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    const NGINX: &str = "LoadState=loaded\nExecStartPre={ path=/bin/sh ; argv[]=/bin/sh -t -q -g daemon on; master_process on; ; ignore_errors=no ; start_time=[n/a] ; pid=0 }\nExecStart={ path=/bin/sh ; argv[]=/bin/sh -c /etc/x.conf -g daemon on; ; ignore_errors=no ; pid=0 }\n";

    fn problem(more: &str, text: &str) -> String {
        let settings = StartSettings::parse(&format!("{NGINX}{more}"), text);
        let is_primary_only = |path: &Path| path.starts_with("/srv/data");
        let missing_prerequisite = || {
            settings.missing_prerequisite("nginx.service", &is_primary_only, &|path| {
                path == Path::new("/prepared")
            })
        };
        settings
            .unloadable("nginx.service")
            .or_else(missing_prerequisite)
            .or_else(|| settings.unknown_supplementary_group())
            .or_else(|| settings.missing_output_directory(&is_primary_only))
            .or_else(|| settings.foreign_address(&[IpAddr::from([192, 0, 2, 10])]))
            .map(|problem| problem.cause)
            .unwrap_or_default()
    }

    #[test]
    fn finds_missing_prerequisites() {
        let program = |path: &str, may_fail| {
            format!("ExecStart={{ path={path} ; argv[]=x ; ignore_errors={may_fail} ; pid=0 }}\n")
        };
        for (more, text, expected) in [
            ("", "", ""),
            ("LoadState=not-found\n", "", "the unit is not installed"),
            (
                "LoadState=bad-setting\nLoadError=org.freedesktop.systemd1.BadUnitSetting \"Unit has a bad setting.\"\n",
                "",
                "the unit cannot be loaded: Unit has a bad setting.",
            ),
            (
                &program("/nowhere/x", "no"),
                "",
                "/nowhere/x: No such file or directory (os error 2)",
            ),
            (&program("/nowhere/x", "yes"), "", ""),
            (&program("/srv/data/x", "no"), "", ""),
            (
                &program("/etc/passwd", "no"),
                "",
                "/etc/passwd is not executable",
            ),
            ("User=nobody-here\n", "", "unknown user nobody-here"),
            ("User=nobody-here\nDynamicUser=yes\n", "", ""),
            (
                "User=0\nGroup=nobody-here\n",
                "",
                "unknown group nobody-here",
            ),
            ("User=4711\n", "", "unknown user 4711"),
            ("User=0\nGroup=4711\n", "", "unknown group 4711"),
            (
                "EnvironmentFiles=/nowhere/env (ignore_errors=yes)\n",
                "",
                "",
            ),
            (
                "EnvironmentFiles=/nowhere/env (ignore_errors=no)\n",
                "",
                "/nowhere/env does not exist",
            ),
            ("WorkingDirectory=/nowhere\n", "", "/nowhere does not exist"),
            ("WorkingDirectory=!/nowhere\n", "", ""),
            ("WorkingDirectory=/nowhere\nRootDirectory=/usr\n", "", ""),
            ("RootDirectory=/nowhere\n", "", "/nowhere does not exist"),
            ("WorkingDirectory=/prepared\n", "", ""),
            (
                "WorkingDirectory=/var/lib/absent\nStateDirectory=absent/data\n",
                "",
                "",
            ),
            (
                "WorkingDirectory=/var/lib/abs\nStateDirectory=absent/data\n",
                "",
                "/var/lib/abs does not exist",
            ),
            (
                "WorkingDirectory=/etc/passwd\n",
                "",
                "/etc/passwd is not a directory",
            ),
            (
                "ReadWritePaths=/etc -/absent /srv/data/x /prepared /nowhere\n",
                "",
                "/nowhere does not exist",
            ),
            (
                "ReadWritePaths=/etc/nowhere\nConfigurationDirectory=nowhere\n",
                "",
                "",
            ),
            (
                "ReadWritePaths=/nowhere\nExecStartPre={ path=mkdir ; argv[]=mkdir /nowhere ; ignore_errors=no }\n",
                "ExecStartPre=+mkdir /nowhere\n",
                "",
            ),
            (
                "BindPaths=-/absent:/a:rbind /nowhere:/nowhere:rbind\n",
                "",
                "/nowhere does not exist",
            ),
            (
                "BindPaths=/etc:/nowhere:rbind\nWorkingDirectory=/nowhere\n",
                "",
                "",
            ),
            (
                &(program("/home/app/run", "no") + "ProtectHome=yes\n"),
                "",
                "ProtectHome=yes hides /home/app/run",
            ),
            (
                "BindReadOnlyPaths=/run/hotspare-hostname/shop/hosts:/etc/hosts:rbind\n",
                "",
                "",
            ),
            ("SocketGroup=nobody-here\n", "", "unknown group nobody-here"),
            (
                "Listen=127.0.0.1:80 (Stream)\nListen=192.0.2.10:80 (Stream)\nListen=/run/x (Stream)\n",
                "",
                "",
            ),
            (
                "Listen=203.0.113.77:80 (Stream)\n",
                "",
                "this node does not have the address 203.0.113.77",
            ),
            ("Listen=203.0.113.77:80 (Stream)\nFreeBind=yes\n", "", ""),
            (
                "",
                "StandardInput=file:/nowhere/in\n",
                "/nowhere/in does not exist",
            ),
            ("", "LoadCredential=key:/nowhere/key\nLoadCredential=\n", ""),
            (
                "",
                "LoadCredentialEncrypted=key:/etc/passwd\n",
                "cannot decrypt the credential /etc/passwd",
            ),
            ("", "LoadCredential=key:/nowhere/%i.key\n", ""),
            (
                "",
                "LoadCredential=key:/nowhere/key\n",
                "/nowhere/key does not exist",
            ),
            (
                "",
                "LoadCredential=key:/nowhere/key\nSetCredential=key:none\n",
                "",
            ),
        ] {
            assert_eq!(problem(more, text), expected, "{more}{text}");
        }
        assert_eq!(
            StartSettings::parse("", "").unloadable("x").unwrap().cause,
            "the unit cannot be loaded: ",
            "empty output"
        );
    }

    #[test]
    fn finds_every_program_that_a_start_needs() {
        for (key, program, more, expected) in [
            (
                "ExecStartPost",
                "/etc/passwd",
                "",
                "/etc/passwd is not executable",
            ),
            (
                "ExecCondition",
                "/etc/passwd",
                "",
                "/etc/passwd is not executable",
            ),
            (
                "ExecStart",
                "not-installed",
                "",
                "not-installed is not in systemd's search path",
            ),
            ("ExecStart", "sh", "", ""),
            (
                "ExecStart",
                "sh",
                "ExecSearchPath=/nowhere\n",
                "sh is not in systemd's search path",
            ),
            (
                "ExecStart",
                "app",
                "ExecSearchPath=/nowhere /srv/data/bin\n",
                "",
            ),
        ] {
            let shown =
                format!("{key}={{ path={program} ; argv[]=x ; ignore_errors=no ; pid=0 }}\n{more}");
            assert_eq!(problem(&shown, ""), expected, "{shown}");
        }
    }

    #[test]
    fn finds_what_systemd_needs_before_it_runs_a_program() {
        assert_eq!(
            problem("SupplementaryGroups=0 nobody-here\n", ""),
            "unknown group nobody-here"
        );
        for (text, is_missing) in [
            ("StandardOutput=append:/nowhere/%n.log\n", true),
            ("StandardError = file:/nowhere/log\n", true),
            (
                "StandardOutput=append:/nowhere/log\nStandardOutput=journal\n",
                false,
            ),
            ("StandardOutput=append:/new.log\n", false),
            ("StandardOutput=append:/nowhere/%i/log\n", false),
            ("StandardOutput=truncate:/srv/data/app/log\n", false),
        ] {
            let expected = if is_missing {
                "the output directory /nowhere does not exist"
            } else {
                ""
            };
            assert_eq!(problem("", text), expected, "{text}");
        }
    }

    #[test]
    fn a_script_needs_its_interpreter() {
        let script = tempfile::NamedTempFile::new().unwrap();
        std::fs::set_permissions(script.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
        let path = script.path().display();
        let shown = format!("ExecStart={{ path={path} ; argv[]=x ; ignore_errors=no ; pid=0 }}\n");
        for (content, expected) in [
            ("#! /bin/sh -e\n", ""),
            ("#!/usr/bin/env -S sh -e\n", ""),
            (
                "#!/usr/bin/env not-installed\n",
                "the interpreter not-installed is not in the unit's PATH",
            ),
            ("#!/srv/data/venv/python\n", ""),
            (
                "#!/nowhere/python\n",
                "/nowhere/python: No such file or directory (os error 2)",
            ),
            (
                "#!/bin/sh\r\n",
                "/bin/sh\\r: No such file or directory (os error 2)",
            ),
            ("echo\n", &format!("{path} has no #! line")),
        ] {
            std::fs::write(script.path(), content).unwrap();
            assert_eq!(problem(&shown, ""), expected, "{content}");
        }
    }

    #[test]
    fn the_user_must_be_able_to_enter_the_working_directory() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().canonicalize().unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
        let shown = format!("User=nobody\nWorkingDirectory={}\n", path.display());
        assert_eq!(
            problem(&shown, ""),
            format!(
                "user nobody has no execute permission for {}",
                path.display()
            )
        );
        assert_eq!(problem(&shown, "ExecStartPre=-+/bin/chown nobody .\n"), "");
        let at_home = StartSettings::parse("User=nobody\nWorkingDirectory=~\n", "");
        assert_eq!(
            Path::new(&at_home.directory),
            find_user("nobody").unwrap().dir.as_path()
        );
    }

    #[test]
    fn the_user_must_be_allowed_to_execute_the_program() {
        let directory = tempfile::tempdir().unwrap();
        let parent = directory.path().canonicalize().unwrap();
        let program = parent.join("app");
        std::fs::write(&program, "#!/bin/sh\n").unwrap();
        std::fs::set_permissions(&parent, std::fs::Permissions::from_mode(0o700)).unwrap();
        let start = format!(
            "ExecStart={{ path={} ; argv[]=x ; ignore_errors=no ; pid=0 }}\n",
            program.display()
        );
        let as_nobody = format!("{start}User=nobody\n");
        for (mode, private) in [(0o744, &program), (0o750, &program), (0o755, &parent)] {
            std::fs::set_permissions(&program, std::fs::Permissions::from_mode(mode)).unwrap();
            let expected = format!(
                "user nobody has no execute permission for {}",
                private.display()
            );
            assert_eq!(problem(&as_nobody, "ExecStartPre=+/bin/true\n"), expected);
            assert_eq!(
                problem(&as_nobody, "ExecStart=app -XX:+UseG1GC\n"),
                expected
            );
            assert_eq!(problem(&as_nobody, "ExecStart=+app\n"), "");
            assert_eq!(
                problem(&as_nobody, "AmbientCapabilities=CAP_DAC_OVERRIDE\n"),
                ""
            );
            assert_eq!(problem(&start, ""), "", "root");
            let as_dynamic =
                format!("{start}User=nobody-here\nGroup=nobody-here\nDynamicUser=yes\n");
            assert_eq!(
                problem(&as_dynamic, ""),
                expected.replace("user nobody", "a dynamic user")
            );
        }
        std::fs::set_permissions(&parent, std::fs::Permissions::from_mode(0o750)).unwrap();
        let mut settings = StartSettings::parse(&format!("{start}DynamicUser=yes\n"), "");
        assert!(settings.denied_path(&|_| false).is_some());
        settings
            .managed_directories
            .push(parent.display().to_string());
        assert!(
            settings.denied_path(&|_| false).is_none(),
            "its state directory"
        );
        let member = format!(
            "{start}DynamicUser=yes\nSupplementaryGroups={}\n",
            nix::unistd::getegid()
        );
        assert_eq!(problem(&member, ""), "");
    }

    #[test]
    fn parses_commands() {
        let settings = StartSettings::parse(NGINX, "");
        assert_eq!(
            settings.commands[1],
            ["/bin/sh", "-c", "/etc/x.conf", "-g", "daemon", "on;"]
        );
        for malformed in [
            "",
            "{ path=/x }",
            "{ path=/x ; argv[]=",
            "ignore_errors=no ; path=/x ; argv[]=/x",
        ] {
            assert_eq!(command(malformed), None, "{malformed:?}");
        }
    }
}
