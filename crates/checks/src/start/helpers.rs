//! Checks what the generated units for probes and addresses need, because they run only on the primary.

use super::access::Account;
use super::problem;
use super::program::{check_program, interpreter};
use super::unit::is_unknown_user;
use crate::Finding;
use hotspare_config::{Group, ProbeKind};
use hotspare_os::process;
use std::path::Path;

/// Returns the problems. A dynamic user exists only while its service runs.
pub fn problems(group: &Group, me: &str, has_dynamic_users: bool) -> Vec<Finding> {
    let mut found = Vec::new();
    for (n, probe) in group.probes.iter().enumerate() {
        let finding = match (probe.user.as_deref(), &probe.kind) {
            (Some(user), _) if !has_dynamic_users && is_unknown_user(user) => {
                Some(problem(format!("unknown user {user}"), "create the user"))
            }
            (user, ProbeKind::Exec(words)) => check_command(group, words, user),
            _ => None,
        };
        found.extend(finding.map(|it| it.about(group.probe_unit(n))));
    }

    for (unit, .., attach) in group.attachments() {
        found.extend(check_command(group, &attach.command, Some("0")).map(|it| it.about(unit)));
    }

    for address in group
        .addresses
        .iter()
        .filter(|address| address.net.is_ipv6())
    {
        let interface = address.interface_on(me);
        let setting = format!("net/ipv6/conf/{interface}/disable_ipv6");
        let is_disabled = std::fs::read_to_string(format!("/proc/sys/{setting}"))
            .is_ok_and(|it| it.trim() != "0");
        if is_disabled || !Path::new("/proc/sys/net/ipv6").exists() {
            found.push(
                problem(
                    format!("IPv6 is disabled on {interface}"),
                    format!("sysctl {setting}=0"),
                )
                .about(address.net),
            );
        }
    }
    found
}

/// Checks a command that runs as `user`, or else as a dynamic user.
fn check_command(group: &Group, words: &[String], user: Option<&str>) -> Option<Finding> {
    let program = words.first()?;
    let is_local = |program: &str| {
        !group
            .mounts()
            .any(|mount| Path::new(program).starts_with(&mount.mount_point))
    };
    if !is_local(program) {
        return None;
    }

    let path = process::find_tool(program).unwrap_or_else(|| program.into());
    let file = path.to_string_lossy();
    let check = |program: &str| check_program(program, "install it on every candidate");
    check(&file)
        .or_else(|| check(&interpreter(&file).filter(|it| is_local(it))?))
        .or_else(|| {
            let account = match user {
                Some(user) => Account::look_up(user, "", &[])?,
                None => Account::dynamic(),
            };
            account.check_access(user, &path)
        })
        .map(|it| it.with_subject(program))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_probe_must_be_executable_for_its_user() {
        use std::os::unix::fs::PermissionsExt;
        let program = tempfile::NamedTempFile::new().unwrap();
        std::fs::set_permissions(program.path(), std::fs::Permissions::from_mode(0o750)).unwrap();
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let config = hotspare_config::Config::parse("cluster.kdl", text).unwrap();
        let words = [program.path().display().to_string()];
        for (user, is_denied) in [(None, true), (Some("nobody"), true), (Some("0"), false)] {
            assert_eq!(
                check_command(&config.groups[0], &words, user).is_some(),
                is_denied,
                "{user:?}"
            );
        }
    }

    #[test]
    fn probes_and_attach_commands_must_be_able_to_run() {
        for (setting, expected) in [
            (r#"probe "exec" "/bin/sh""#, None),
            (r#"probe "exec" "/srv/data/probe""#, None),
            (
                r#"probe "exec" "/etc/passwd""#,
                Some("/etc/passwd is not executable"),
            ),
            (
                r#"probe "exec" "/bin/sh" user="nobody-here""#,
                Some("unknown user nobody-here"),
            ),
            (
                r#"address "192.0.2.99/24" interface="eth0" { attach "/nowhere"; }"#,
                Some("/nowhere: No such file or directory (os error 2)"),
            ),
        ] {
            let text = include_str!("../../../../kdl-examples/volume.kdl");
            let text = text.replace("unit ", &format!("{setting}\nunit "));
            let config = hotspare_config::Config::parse("cluster.kdl", &text).unwrap();
            let found = problems(&config.groups[0], "beta", false);
            assert_eq!(
                found.first().map(|problem| problem.text.as_str()),
                expected,
                "{setting}"
            );
        }
    }
}
