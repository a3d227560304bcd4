//! Runs the configuration test of well-known services, such as `nginx -t`.

use super::problem;
use super::settings::StartSettings;
use crate::Finding;
use hotspare_os::{cmd, fail, failure};
use hotspare_os::{prelude::*, process};
use std::net::{IpAddr, SocketAddr};
use std::os::unix::process::CommandExt;
use std::process::Output;

/// The time limit of a test, in seconds.
const TIMEOUT: &str = "30";
/// The maximum length of the reported output, in characters.
const OUTPUT_MAX: usize = 150;
/// nginx binds last, so this error means that the rest of its configuration is valid.
const NO_ADDRESS: &str = "Cannot assign requested address";

/// Returns the error that a service reports about its configuration, if any. Errors about opening a path below
/// `primary_only`, or about binding one of the groups' `addresses`, are expected on a standby and ignored.
pub fn test(
    settings: &StartSettings,
    primary_only: &[String],
    addresses: &[IpAddr],
) -> Result<Option<Finding>> {
    let command = settings
        .commands
        .iter()
        .rev()
        .find_map(|command| test_command(command, settings));
    // Never use more privileges than the service has: its user may control the program, its files or its environment.
    let (Some(command), Some((uid, gid))) = (command, settings.runs_as()) else {
        return Ok(None);
    };

    // The service's own PATH need not contain it.
    let timeout = process::find("timeout").context(Exit::No, "timeout is not in PATH")?;
    let output = cmd!(timeout, TIMEOUT)
        .args(&command)
        .envs(&settings.environment)
        .env("LC_ALL", "C")
        .uid(uid)
        .gid(gid)
        .current_dir("/")
        .output()
        .map_err(|error| failure!(No, "{error}"))?;
    if matches!(output.status.code(), Some(126 | 127)) {
        fail!(No, "cannot run {}", command[0]);
    }

    let expected = |line: &String| {
        let absent = [
            "No such file",
            "not permitted",
            "does not exist",
            "not a directory",
            "annot access",
            "Missing",
        ];
        // systemd may grant an unprivileged service capabilities, directories or supplementary groups.
        (uid != 0 && line.contains("Permission denied"))
            || (absent.iter().any(|text| line.contains(text))
                && primary_only.iter().any(|path| line.contains(path)))
    };
    let fix = format!("reproduce with `{}`, and fix the error", command.join(" "));
    let line = error_line(&output, addresses).filter(|line| !expected(line));
    Ok(line.map(|line| problem(line.chars().take(OUTPUT_MAX).collect::<String>(), fix)))
}

/// Returns the command that tests the configuration which `command` uses.
fn test_command(command: &[String], settings: &StartSettings) -> Option<Vec<String>> {
    let (program, words) = command.split_first()?;
    // As in systemd, a lone `$WORD` expands to zero or more arguments.
    let words = words.iter().flat_map(|word| match word.strip_prefix('$') {
        Some(name) => {
            let value = settings
                .environment
                .get(name.trim_matches(['{', '}']))
                .map_or("", String::as_str);
            value.split_whitespace().map(str::to_owned).collect()
        }
        None => vec![word.clone()],
    });
    hotspare_os::known_services::config_test(program, &Vec::from_iter(words))
}

/// Returns the most relevant error line, or `None` if the test passed or could not run.
fn error_line(ended: &Output, addresses: &[IpAddr]) -> Option<String> {
    let message = [&ended.stderr[..], b"\n", &ended.stdout].concat();
    // Apache gives the cause on the line after the position.
    let message = String::from_utf8_lossy(&message).replace(".conf:\n", ".conf: ");
    let is_floating = |word: &str| {
        word.parse::<SocketAddr>()
            .is_ok_and(|socket| addresses.contains(&socket.ip()))
    };
    let is_expected =
        |line: &str| line.contains(NO_ADDRESS) && line.split_whitespace().any(is_floating);
    match ended.status.code() {
        Some(0 | 126 | 127) => return None,
        Some(124) => {
            return Some(format!(
                "the configuration test timed out after {TIMEOUT} s"
            ));
        }
        _ if message.lines().any(is_expected) => return None,
        _ => {}
    }

    let matters = |line: &&str| {
        ["emerg", "alert", "error", "fatal"]
            .iter()
            .any(|word| line.to_lowercase().contains(word))
    };
    let line = message
        .lines()
        .find(matters)
        .or_else(|| message.lines().find(|line| !line.trim().is_empty()));
    let line = line.unwrap_or("the configuration test failed").trim();

    // Strip a log prefix, as in `2026/12/22 21:13:20 [emerg] 131#131: unknown directive`.
    let dated = line.starts_with(|c: char| c.is_ascii_digit());
    let line = line
        .split_once(": ")
        .filter(|_| dated)
        .map_or(line, |(_, text)| text);
    Some(line.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    #[test]
    fn derives_the_test_command_from_the_start_command() {
        let settings = StartSettings::parse("Environment=CONFIG=/etc/haproxy/a.cfg EMPTY=\n", "");
        let ask = |command: &str| {
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            test_command(&words, &settings).map_or_default(|words| words.join(" "))
        };
        for (command, test) in [
            (
                "/usr/sbin/nginx -g daemon on; master_process on;",
                "/usr/sbin/nginx -t -q",
            ),
            (
                "/usr/sbin/nginx -c /etc/shop.conf",
                "/usr/sbin/nginx -t -q -c /etc/shop.conf",
            ),
            (
                "/usr/sbin/haproxy -Ws -f $CONFIG -p $PIDFILE $EMPTY",
                "/usr/sbin/haproxy -c -q -f /etc/haproxy/a.cfg",
            ),
            (
                "/usr/sbin/haproxy -Ws -f ${CONFIG} -f /b",
                "/usr/sbin/haproxy -c -q -f /etc/haproxy/a.cfg -f /b",
            ),
            ("/usr/sbin/haproxy -Ws $UNKNOWN", ""),
            (
                "/usr/sbin/apachectl start",
                "/usr/sbin/apachectl configtest",
            ),
            ("/usr/sbin/sshd -D $OPTIONS", "/usr/sbin/sshd -t"),
            (
                "/usr/sbin/named -f -u bind -c /etc/n.conf",
                "named-checkconf /etc/n.conf",
            ),
            ("/usr/bin/shop", ""),
        ] {
            assert_eq!(ask(command), test, "{command}");
        }
    }

    #[test]
    fn reports_the_relevant_error_line() {
        let message = |code: i32, stderr: &str| {
            let status = ExitStatus::from_raw(code << 8);
            let addresses: [IpAddr; 2] =
                ["192.0.2.10", "2001:db8::10"].map(|address| address.parse().unwrap());
            error_line(
                &Output {
                    status,
                    stdout: Vec::new(),
                    stderr: stderr.into(),
                },
                &addresses,
            )
            .unwrap_or_default()
        };
        let nginx = "nginx: [warn] old\nnginx: [emerg] unknown directive \"x\" in /etc/nginx/x:1\nnginx: test failed\n";
        assert_eq!(
            message(1, nginx),
            "nginx: [emerg] unknown directive \"x\" in /etc/nginx/x:1"
        );
        for (socket, is_ignored) in [
            ("192.0.2.10:80", true),
            ("[2001:db8::10]:80", true),
            ("192.0.2.1:80", false),
            ("[::1]:80", false),
        ] {
            let line = format!("nginx: [emerg] bind() to {socket} failed (99: {NO_ADDRESS})");
            assert_eq!(message(1, &line).is_empty(), is_ignored, "{socket}");
        }
        assert_eq!(
            (
                message(0, "odd"),
                message(127, "no such file"),
                message(3, "")
            ),
            (
                String::new(),
                String::new(),
                "the configuration test failed".into()
            )
        );
        assert_eq!(
            message(
                1,
                "2026/12/22 21:13:20 [emerg] 1#1: unexpected end in x:2\n"
            ),
            "unexpected end in x:2"
        );
        assert_eq!(message(3, "\n\u{fffd}odd\n"), "\u{fffd}odd");
    }

    #[test]
    fn runs_as_the_service_user() {
        use std::os::unix::fs::PermissionsExt;
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("nginx");
        std::fs::write(&program, "#!/bin/sh\nid -u; exit 1\n").unwrap();
        for path in [directory.path(), &program] {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let message = |shown: &str| {
            let mut settings = StartSettings::parse(shown, "");
            settings.commands = vec![vec![program.display().to_string()]];
            test(&settings, &[], &[])
                .unwrap_or_default()
                .map(|problem| problem.text)
        };
        assert_eq!(
            message("User=nobody\n"),
            nix::unistd::geteuid().is_root().then(|| "65534".into())
        );
        assert_eq!(message("DynamicUser=yes\n"), None);
    }

    #[test]
    fn ignores_directories_that_systemd_creates() {
        let directory = tempfile::tempdir().unwrap();
        let program = directory.path().join("nginx");
        let run = |properties: &str| {
            let mut settings = StartSettings::parse(
                &format!("User={}\n{properties}", nix::unistd::geteuid()),
                "",
            );
            settings.commands = vec![vec![program.display().to_string()]];
            test(&settings, &settings.managed_directories, &[]).map(|problem| problem.is_some())
        };
        assert!(run("").is_err(), "a missing program is reported");
        std::fs::write(
            &program,
            "#!/bin/sh\necho 'open() /run/nginx/pid failed (2: No such file or directory)'; exit 1\n",
        )
        .unwrap();
        std::fs::set_permissions(
            &program,
            std::os::unix::fs::PermissionsExt::from_mode(0o755),
        )
        .unwrap();
        assert_eq!(run("Environment=PATH=/nowhere"), Ok(true));
        assert_eq!(run("RuntimeDirectory=nginx"), Ok(false));
    }
}
