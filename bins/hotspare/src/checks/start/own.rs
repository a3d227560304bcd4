//! Services that can test their own configuration without acting on it.

use super::unit::{Facts, Lack};
use std::os::unix::process::CommandExt;
use std::process::{Command, Output};

/// Seconds that a test may take.
const PATIENCE: &str = "30";
/// Letters of what it says that are shown.
const TEXT: usize = 150;
/// An address of the group is not here without the role, and nginx tries it last of all.
const NO_ADDRESS: &str = "Cannot assign requested address";

/// What a service finds wrong with its own configuration.
pub fn test(facts: &Facts) -> Option<Lack> {
    let command = facts.commands.iter().rev().find_map(|command| of(command, facts))?;
    // Never with more rights than the service has: its user may own the program, its files or its environment.
    let (uid, gid) = facts.runs_as()?;
    let mut test = Command::new("timeout");
    test.arg(PATIENCE).args(&command).envs(&facts.environment).env("LC_ALL", "C").uid(uid).gid(gid).current_dir("/");
    // Process 1 may give such a user more: a capability, a folder, further groups.
    let why = complaint(&test.output().ok()?).filter(|why| uid == 0 || !why.contains("Permission denied"))?;
    Some((why, format!("{} shows it; once it is mended: hotspare doctor", command.join(" "))))
}

/// The command that tests what `command` would go by.
fn of(command: &[String], facts: &Facts) -> Option<Vec<String>> {
    let (program, words) = command.split_first()?;
    // As process 1 does it: `$WORD` alone is split, and nothing if it is empty.
    let words = words.iter().flat_map(|word| match word.strip_prefix('$') {
        Some(name) => {
            let value = facts.environment.get(name.trim_matches(['{', '}'])).map_or("", String::as_str);
            value.split_whitespace().map(str::to_owned).collect()
        }
        None => vec![word.clone()],
    });
    let words: Vec<String> = words.collect();
    let given = |flags: &[&str]| {
        let pairs = words.windows(2).filter(|pair| flags.contains(&pair[0].as_str()));
        pairs.flatten().cloned().collect::<Vec<String>>()
    };
    let with =
        |fixed: &[&str], more: Vec<String>| Some(fixed.iter().map(|word| (*word).to_owned()).chain(more).collect());
    match program.rsplit('/').next()? {
        "nginx" => with(&[program, "-t", "-q"], given(&["-c", "-p"])),
        "haproxy" => match given(&["-f"]) {
            files if files.is_empty() => None,
            files => with(&[program, "-c", "-q"], files),
        },
        "apache2ctl" | "apachectl" => with(&[program, "configtest"], Vec::new()),
        "httpd" => with(&[program, "-t"], given(&["-f", "-d"])),
        "sshd" => with(&[program, "-t"], given(&["-f"])),
        "named" => with(&["named-checkconf"], given(&["-c"]).into_iter().skip(1).collect()),
        _ => None,
    }
}

/// The line that matters; nothing, if it is content, or could not be run.
fn complaint(ended: &Output) -> Option<String> {
    let said = [&ended.stderr[..], b"\n", &ended.stdout].concat();
    let said = String::from_utf8_lossy(&said).into_owned();
    match ended.status.code() {
        Some(0 | 126 | 127) => return None,
        Some(124) => return Some(format!("the test of its configuration did not end within {PATIENCE} s")),
        _ if said.contains(NO_ADDRESS) => return None,
        _ => {}
    }
    let matters =
        |line: &&str| ["emerg", "alert", "error", "fatal"].iter().any(|word| line.to_lowercase().contains(word));
    let line = said.lines().find(matters).or_else(|| said.lines().find(|line| !line.trim().is_empty()));
    let line = line.unwrap_or("it refuses its configuration").trim();
    // As for a log: `2026/12/22 21:13:20 [emerg] 131#131: unknown directive`.
    let dated = line.starts_with(|c: char| c.is_ascii_digit());
    let line = line.split_once(": ").filter(|_| dated).map_or(line, |(_, text)| text);
    Some(line.chars().take(TEXT).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::ExitStatus;

    #[test]
    fn each_is_asked_in_its_own_way_about_the_file_that_it_goes_by() {
        let facts = Facts::of("Environment=CONFIG=/etc/haproxy/a.cfg EMPTY=\n", "");
        let ask = |command: &str| {
            let words: Vec<String> = command.split(' ').map(str::to_owned).collect();
            of(&words, &facts).map(|words| words.join(" ")).unwrap_or_default()
        };
        for (command, test) in [
            ("/usr/sbin/nginx -g daemon on; master_process on;", "/usr/sbin/nginx -t -q"),
            ("/usr/sbin/nginx -c /etc/shop.conf", "/usr/sbin/nginx -t -q -c /etc/shop.conf"),
            ("/usr/sbin/haproxy -Ws -f $CONFIG -p $PIDFILE $EMPTY", "/usr/sbin/haproxy -c -q -f /etc/haproxy/a.cfg"),
            ("/usr/sbin/haproxy -Ws -f ${CONFIG} -f /b", "/usr/sbin/haproxy -c -q -f /etc/haproxy/a.cfg -f /b"),
            ("/usr/sbin/haproxy -Ws $UNKNOWN", ""),
            ("/usr/sbin/apachectl start", "/usr/sbin/apachectl configtest"),
            ("/usr/sbin/sshd -D $OPTIONS", "/usr/sbin/sshd -t"),
            ("/usr/sbin/named -f -u bind -c /etc/n.conf", "named-checkconf /etc/n.conf"),
            ("/usr/bin/shop", ""),
        ] {
            assert_eq!(ask(command), test, "{command}");
        }
    }

    #[test]
    fn the_line_that_matters_is_told() {
        let said = |code: i32, stderr: &str| {
            let status = ExitStatus::from_raw(code << 8);
            complaint(&Output { status, stdout: Vec::new(), stderr: stderr.into() }).unwrap_or_default()
        };
        let nginx = "nginx: [warn] old\nnginx: [emerg] unknown directive \"x\" in /etc/nginx/x:1\nnginx: test failed\n";
        assert_eq!(said(1, nginx), "nginx: [emerg] unknown directive \"x\" in /etc/nginx/x:1");
        assert_eq!(
            said(1, "nginx: [emerg] bind() to 192.0.2.10:80 failed (99: Cannot assign requested address)\n"),
            ""
        );
        assert_eq!(
            (said(0, "odd"), said(127, "no such file"), said(3, "")),
            (String::new(), String::new(), "it refuses its configuration".into())
        );
        assert_eq!(said(1, "2026/12/22 21:13:20 [emerg] 1#1: unexpected end in x:2\n"), "unexpected end in x:2");
        assert_eq!(said(3, "\n\u{fffd}odd\n"), "\u{fffd}odd");
    }

    #[test]
    fn a_service_is_asked_as_its_own_user() {
        use std::os::unix::fs::PermissionsExt;
        let folder = tempfile::tempdir().unwrap();
        let program = folder.path().join("nginx");
        std::fs::write(&program, "#!/bin/sh\nid -u; exit 1\n").unwrap();
        for path in [folder.path(), &program] {
            std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
        }
        let said = |shown: &str| {
            let mut facts = Facts::of(shown, "");
            facts.commands = vec![vec![program.display().to_string()]];
            test(&facts).map(|(why, _)| why)
        };
        assert_eq!(said("User=nobody\n"), nix::unistd::geteuid().is_root().then(|| "65534".into()));
        assert_eq!(said("DynamicUser=yes\n"), None);
    }
}
