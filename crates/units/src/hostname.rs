//! Gives the services of a group its `hostname`.
//!
//! `ProtectHostname=` puts each command in a UTS namespace of its own, but systemd 257 and earlier cannot name it. Each
//! command is therefore prefixed with `hotspare hostname exec`, which has a privileged helper set the name. The service
//! keeps its user and its sandbox.

use crate::builder::{BINDIR, Files, drop_in, new_unit};
use crate::membership::Members;
use crate::names::UnitNames;
use crate::unit_files::{UnitFiles, boolean};
use hotspare_os::paths::HOSTNAMES;

const COMMANDS: [&str; 7] = [
    "ExecCondition",
    "ExecStartPre",
    "ExecStart",
    "ExecStartPost",
    "ExecReload",
    "ExecStop",
    "ExecStopPost",
];
const WRAPPER: &str = "hotspare hostname exec";

/// Returns the directory with the helper's socket and the group's `hosts` and `hostname` files.
#[must_use]
pub fn directory(group: &str) -> String {
    format!("{HOSTNAMES}/{group}")
}

/// Returns the service's own part of a command line that this module has prefixed.
#[must_use]
pub fn original_command(line: &str) -> Option<&str> {
    line.split_once(" -- ")
        .filter(|(prefix, _)| prefix.contains(WRAPPER))
        .map(|(_, command)| command)
}

/// Renders the helper and the drop-ins of the services.
pub(crate) fn render(group: &UnitNames, members: &Members, unit_files: &UnitFiles) -> Files {
    let Some(hostname) = &group.hostname else {
        return Files::new();
    };

    let helper = format!("hotspare-hostname@{group}.service");
    let summary = "The group's services see the same host name on every node";
    let text = new_unit(summary, format!("Host name of group {group}"))
        .manual("hotspare.kdl(5)")
        .skip_unless_open(group)
        .behind_gate(group, &[])
        .no_start_limit()
        .ignore_isolate()
        .service("notify")
        .in_own_slice()
        .run(format!("hotspare hostname serve {group} {hostname}"))
        .set("Restart", "always")
        .no_oom_kill()
        .confine("CAP_SYS_ADMIN CAP_SYS_PTRACE CAP_DAC_READ_SEARCH");

    let mut files = Files::from([(helper.clone(), text)]);
    let directory = directory(&group.name);
    for unit in group
        .units
        .iter()
        .chain(members.keys())
        .filter(|unit| unit.ends_with(".service"))
    {
        let text = drop_in(summary)
            .wants(&helper)
            .after(&helper)
            .section("Service")
            .set("ProtectHostname", "yes")
            .set(
                "BindReadOnlyPaths",
                format!("{directory}/hosts:/etc/hosts {directory}/hostname:/etc/hostname"),
            )
            .append(&commands(&group.name, unit, unit_files));
        // The name sorts after the drop-ins whose commands this one replaces.
        files.insert(format!("{unit}.d/zzz-hotspare-hostname.conf"), text);
    }
    files
}

/// Renders the directives that replace the commands of `unit`.
fn commands(group: &str, unit: &str, unit_files: &UnitFiles) -> String {
    let settings = unit_files.service_settings(unit);
    let has_sigpipe = settings
        .get("IgnoreSIGPIPE")
        .and_then(|values| boolean(values))
        == Some(false);
    let sigpipe = if has_sigpipe { " --sigpipe" } else { "" };

    let mut text = String::new();
    for (key, lines) in COMMANDS
        .into_iter()
        .filter_map(|key| Some((key, settings.get(key)?)))
    {
        text += &format!("{key}=\n");
        for line in lines {
            let (flags, command) = split_flags(line);
            let argv0 = if flags.contains('@') { " --argv0" } else { "" };
            text += &format!(
                "{key}={}{BINDIR}/{WRAPPER}{argv0}{sigpipe} {group} -- {command}\n",
                flags.replace('@', "")
            );
        }
    }

    // The journal would otherwise attribute the service's output to the wrapper.
    if let Some(lines) = settings
        .get("ExecStart")
        .filter(|_| !settings.contains_key("SyslogIdentifier"))
    {
        let (_, command) = split_flags(&lines[0]);
        let program = command
            .split_whitespace()
            .next()
            .and_then(|path| path.rsplit('/').next());
        text.extend(program.map(|name| {
            format!(
                "SyslogIdentifier={}\n",
                name.trim_matches(['"', '\'', '\\'])
            )
        }));
    }
    text
}

/// Splits the special prefixes of systemd.service(5) off a command line. They may be inside quotes.
fn split_flags(line: &str) -> (&str, String) {
    let (quote, rest) = line.split_at(usize::from(line.starts_with(['"', '\''])));
    let command = rest.trim_start_matches(['@', '-', ':', '+', '!']);
    (
        &rest[..rest.len() - command.len()],
        format!("{quote}{command}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_keep_their_flags_order_and_overrides() {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in [
            (
                "my-app@.service",
                "[Service]\nExecStart=/old\nExecStop=\"-/a b\" $MAINPID\n[X-Other]\nExecStop=/no\n",
            ),
            (
                "my-app@x.service.d/a.conf",
                "[Service]\nExecStart=\nExecStart=+@/bin/new name \\\n%i\n",
            ),
            ("my-.service.d/b.conf", "[Service]\nExecStop = second\n"),
        ] {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let files = UnitFiles::new(&[root.path().into()]);
        let text = commands("g", "my-app@x.service", &files);
        let expected = "ExecStart=\nExecStart=+W --argv0 g -- /bin/new name  %i\n\
                        ExecStop=\nExecStop=-W g -- \"/a b\" $MAINPID\nExecStop=W g -- second\nSyslogIdentifier=new\n";
        assert_eq!(text.replace(&format!("{BINDIR}/{WRAPPER}"), "W"), expected);
        assert_eq!(
            text.lines().rev().find_map(original_command),
            Some("second")
        );
        assert_eq!(original_command("/bin/x -- y"), None);
        assert_eq!(
            commands("g", "my-generated.service", &files),
            "",
            "unknown commands must not be reset"
        );
    }
}
