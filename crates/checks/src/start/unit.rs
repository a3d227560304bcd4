//! Checks the prerequisites of a unit that systemd verifies only when starting it.

use super::access::{Account, find_group, find_user};
use super::program::{check_format, check_program, env_command};
use super::settings::{StartSettings, credentials, stream_file};
use super::{problem, unit_problem};
use crate::Finding;
use crate::components::SEARCH_PATH;
use crate::properties::{binds, is_chrooted};
use hotspare_os::cmd;
use hotspare_os::{prelude::*, process};
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Stdio;

impl StartSettings {
    /// Returns why systemd cannot load the unit, if it cannot.
    pub fn unloadable(&self, unit: &str) -> Option<Finding> {
        Some(match self.unit.get("LoadState") {
            "loaded" => return None,
            "not-found" => problem(
                "the unit is not installed",
                format!("install the package that provides {unit}"),
            ),
            "masked" => problem("the unit is masked", format!("systemctl unmask {unit}")),
            state => {
                let (_, error): (String, String) = self.unit.value("LoadError");
                let why = if error.is_empty() { state } else { &error };
                problem(
                    format!("the unit cannot be loaded: {why}"),
                    format!("systemctl status {unit}; systemctl cat {unit}"),
                )
            }
        })
    }

    /// Returns the first missing prerequisite. `is_primary_only` identifies paths that exist only on the primary, and
    /// `is_prepared` those that an earlier unit creates.
    pub fn missing_prerequisite(
        &self,
        unit: &str,
        is_primary_only: &dyn Fn(&Path) -> bool,
        is_prepared: &dyn Fn(&Path) -> bool,
    ) -> Option<Finding> {
        let fault = |cause| Some(unit_problem(unit, cause));
        let owners = (!self.dynamic).then_some(["User", "Group"]);
        for keys in owners.into_iter().chain([["SocketUser", "SocketGroup"]]) {
            let [user, group] = keys.map(|key| self.unit.get(key));
            if is_unknown_user(user) {
                return fault(format!("unknown user {user}"));
            }
            if is_unknown_group(group) {
                return fault(format!("unknown group {group}"));
            }
        }

        // Only the unit sees the destinations of its bind mounts.
        let chrooted = is_chrooted(&self.unit);
        let mut bound = binds(&self.unit);
        bound.retain(|it| !chrooted && it.source != it.destination);
        let is_hidden = |path: &Path| {
            is_primary_only(path) || bound.iter().any(|it| path.starts_with(&it.destination))
        };

        let edit = unit_problem(unit, "").next;
        let directories = self
            .sandbox_paths()
            .into_iter()
            .chain((!chrooted).then(|| self.directory.clone()));
        for name in self.files.iter().cloned().chain(directories) {
            let path = Path::new(&name);
            let is_missing = path.is_absolute()
                && !path.exists()
                && !is_hidden(path)
                && !name.contains(['*', '?', '[', '%']);
            let is_created = || {
                self.managed_directories
                    .iter()
                    .any(|it| Path::new(it).starts_with(path))
                    || is_prepared(path)
            };
            if is_missing && (self.files.contains(&name) || !is_created()) {
                return Some(problem(
                    format!("{name} does not exist"),
                    format!("copy it from the primary; {edit}"),
                ));
            }
        }

        for (name, path) in credentials(&self.text, "LoadCredential", "Encrypted") {
            if is_undecryptable(name, path) {
                return Some(problem(
                    format!("cannot decrypt the credential {path}"),
                    "encrypt it on this node with `systemd-creds encrypt`",
                ));
            }
        }
        if chrooted {
            return None;
        }

        if Path::new(&self.directory).is_file() {
            return fault(format!("{} is not a directory", self.directory));
        }
        let is_in_home = |path: &String| {
            ["/home/", "/root/"]
                .iter()
                .any(|home| path.starts_with(home) && path != home)
        };
        if self.unit.get("ProtectHome") == "yes"
            && let Some(path) = self.unprivileged_paths().into_iter().find(is_in_home)
        {
            return fault(format!("ProtectHome=yes hides {path}"));
        }

        let programs = self.programs(&[
            "ExecStartPre",
            "ExecStart",
            "ExecCondition",
            "ExecStartPost",
        ]);
        programs
            .iter()
            .find_map(|program| match program.starts_with('/') {
                true if is_hidden(Path::new(program)) => None,
                true => check_program(program, &edit).or_else(|| check_format(program)),
                false if self.finds_program(program, &is_hidden) => None,
                false => fault(format!("{program} is not in systemd's search path")),
            })
            .or_else(|| self.missing_env_command(&programs, &is_hidden))
            .or_else(|| self.denied_path(&is_hidden))
    }

    /// Reports an interpreter that env(1) would not find, unless a file that is hidden here may set PATH.
    fn missing_env_command(
        &self,
        programs: &[String],
        is_hidden: &dyn Fn(&Path) -> bool,
    ) -> Option<Finding> {
        let may_exist = |file: PathBuf| file.is_relative() || is_hidden(&file) || file.exists();
        let is_found = |name: &str| match self.environment.get("PATH") {
            Some(path) => path
                .split(':')
                .any(|directory| may_exist(Path::new(directory).join(name))),
            None => self.finds_program(name, is_hidden) || process::find(name).is_some(),
        };
        let name = programs
            .iter()
            .filter(|_| !self.files.iter().any(|file| is_hidden(Path::new(file))))
            .filter_map(|script| env_command(script))
            .find(|name| !is_found(name.as_str()))?;
        let cause = format!(
            "the interpreter {} is not in the unit's PATH",
            name.escape_debug()
        );
        Some(problem(cause, "install it, or set PATH in the unit"))
    }

    /// Reports a socket's address that is neither on this node nor among the groups' `addresses`.
    pub fn foreign_address(&self, addresses: &[IpAddr]) -> Option<Finding> {
        let is_absent = |ip: IpAddr| {
            UdpSocket::bind((ip, 0))
                .is_err_and(|it| it.kind() == std::io::ErrorKind::AddrNotAvailable)
        };
        let sockets: Vec<(String, String)> = self.unit.value("Listen");
        let ip = sockets
            .iter()
            .filter(|_| !self.unit.flag("FreeBind"))
            .filter_map(|(_, address)| Some(address.parse::<SocketAddr>().ok()?.ip()))
            .find(|ip| !addresses.contains(ip) && is_absent(*ip))?;
        let fix = "listen on an address of the group, or set FreeBind=yes";
        Some(problem(
            format!("this node does not have the address {ip}"),
            fix,
        ))
    }

    /// Reports a program that the unit's user may not execute, or a working directory that it may not enter.
    fn denied_path(&self, is_primary_only: &dyn Fn(&Path) -> bool) -> Option<Finding> {
        let [user, group] = ["User", "Group"].map(|key| self.unit.get(key));
        let others = self.unit.list(&["SupplementaryGroups"]);
        let account = if self.dynamic {
            Account::look_up_dynamic(user, group, &others)
        } else {
            Account::look_up(user, group, &others)?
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
        self.unprivileged_paths()
            .iter()
            .map(Path::new)
            .filter(|path| path.is_absolute() && !is_primary_only(path) && !is_granted(path))
            .find_map(|path| account.check_access((!self.dynamic).then_some(user), path))
    }

    /// Returns whether systemd could find a program that is named without its directory.
    fn finds_program(&self, program: &str, is_primary_only: &dyn Fn(&Path) -> bool) -> bool {
        let has_program =
            |directory: &str| check_program(&format!("{directory}/{program}"), "").is_none();
        match self.unit.list(&["ExecSearchPath"]).as_slice() {
            [] => SEARCH_PATH.into_iter().any(has_program),
            own => own
                .iter()
                .any(|directory| has_program(directory) || is_primary_only(Path::new(directory))),
        }
    }

    /// Reports a supplementary group that does not exist.
    pub fn unknown_supplementary_group(&self) -> Option<Finding> {
        let group = self
            .unit
            .list(&["SupplementaryGroups"])
            .into_iter()
            .find(|group| is_unknown_group(group))?;
        Some(problem(
            format!("unknown group {group}"),
            "create the group",
        ))
    }

    /// Reports an output file whose directory is missing, unless that `appears_later`. systemd opens the file before it
    /// creates `LogsDirectory=` or runs any command.
    pub fn missing_output_directory(
        &self,
        appears_later: &dyn Fn(&Path) -> bool,
    ) -> Option<Finding> {
        let is_missing = |path: &&Path| !path.exists() && !appears_later(path);
        let directory = ["StandardOutput", "StandardError"]
            .iter()
            .filter_map(|key| stream_file(&self.text, key)?.parent())
            .find(is_missing)?
            .display();
        let fix = format!("mkdir -p {}", hotspare_daemon::shell_quote(&directory));
        Some(problem(
            format!("the output directory {directory} does not exist"),
            fix,
        ))
    }
}

/// Returns whether a credential file exists, but was encrypted for another machine or under another name.
fn is_undecryptable(name: &str, path: &str) -> bool {
    path.starts_with('/')
        && Path::new(path).is_file()
        && cmd!(
            "systemd-creds",
            "decrypt",
            format!("--name={name}"),
            path,
            "-"
        )
        .stdout(Stdio::null())
        .run()
        .is_err()
}

fn is_unknown_group(group: &str) -> bool {
    !group.is_empty() && find_group(group).is_none()
}

/// Returns whether systemd could not resolve `user`. A lookup fails while a directory service is down, also for systemd.
pub fn is_unknown_user(user: &str) -> bool {
    !user.is_empty() && find_user(user).is_none()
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
            .map_or_default(|problem| problem.text)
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
            StartSettings::parse("", "").unloadable("x").unwrap().text,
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
    }
}
