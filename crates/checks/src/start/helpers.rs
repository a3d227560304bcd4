//! Checks what the generated units for probes and addresses need, because they run only on the primary.

use super::access::Account;
use super::program::{check_program, interpreter};
use super::unit::{Problem, is_unknown_user};
use crate::components::find_tool;
use hotspare_config::{Group, ProbeKind};
use std::path::Path;

/// Returns each problem with its subject. A dynamic user exists only while its service runs.
pub fn problems(group: &Group, me: &str, has_dynamic_users: bool) -> Vec<(String, Problem)> {
    let mut found = Vec::new();
    for (n, probe) in group.probes.iter().enumerate() {
        let user = probe
            .user
            .as_ref()
            .filter(|user| !has_dynamic_users && is_unknown_user(user));
        let user =
            user.map(|user| Problem::new(format!("unknown user {user}"), "create the user".into()));
        let command = if let ProbeKind::Exec(words) = &probe.kind {
            check_command(group, words, probe.user.as_deref())
        } else {
            None
        };
        found.extend(
            user.or(command)
                .map(|problem| (group.probe_unit(n), problem)),
        );
    }
    for (unit, .., attach) in group.attachments() {
        found.extend(
            check_command(group, &attach.command, Some("0")).map(|problem| (unit, problem)),
        );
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
            let problem = Problem::new(
                format!("IPv6 is disabled on {interface}"),
                format!("sysctl {setting}=0"),
            );
            found.push((address.net.to_string(), problem));
        }
    }
    found
}

/// Checks a command that runs as `user`, or else as a dynamic user.
fn check_command(group: &Group, words: &[String], user: Option<&str>) -> Option<Problem> {
    let program = words.first()?;
    let is_local = |program: &str| {
        !group
            .mounts()
            .any(|mount| Path::new(program).starts_with(&mount.mount_point))
    };
    if !is_local(program) {
        return None;
    }
    let path = find_tool(program).unwrap_or_else(|| program.into());
    let file = path.to_string_lossy();
    let check = |program: &str| check_program(program, "install it on every candidate");
    let problem = check(&file).or_else(|| check(&interpreter(&file).filter(|it| is_local(it))?));
    problem.or_else(|| {
        let (account, name) = match user {
            Some(user) => (Account::look_up(user, "", &[])?, format!("user {user}")),
            None => (Account::dynamic(), "a dynamic user".to_owned()),
        };
        Some(Problem::denied(&name, &account.denied_component(&path)?))
    })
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
                found.first().map(|(_, problem)| problem.cause.as_str()),
                expected,
                "{setting}"
            );
        }
    }
}
