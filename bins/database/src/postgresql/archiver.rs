//! Runs a shell command as the server's archiver would: with its groups, its search path and its working directory.

use super::instance::Instance;
use crate::error;
use hotspare_os::prelude::*;
use hotspare_os::process::{one_line, text};
use std::path::Path;

/// Returns the supplementary groups in a process's `status` file.
fn groups(status: &str) -> Vec<&str> {
    status
        .lines()
        .find_map(|line| line.strip_prefix("Groups:"))
        .unwrap_or_default()
        .split_whitespace()
        .collect()
}

/// Returns the trimmed output of `script`, which has five seconds, because a network file system can block for any time.
pub fn run(instance: &Instance, script: &str, arguments: &[&Path]) -> Result<String> {
    let server = Path::new("/proc").join(instance.unit.main_pid()?.to_string());
    let status = instance.owner.read(&server.join("status"))?;
    let mut command = instance
        .owner
        .command_in_groups("timeout", &groups(&status));

    // The environment can set pgBackRest's options. Without it, a repository can only appear to be local.
    let environment = instance
        .owner
        .read(&server.join("environ"))
        .unwrap_or_default();
    let variables = || {
        environment
            .split('\0')
            .filter_map(|entry| entry.split_once('='))
    };
    command.envs(variables().filter(|(name, _)| name.starts_with("PGBACKREST_")));

    command.args(["--signal=KILL", "5", "env"]);
    // The server's search path applies only after root's privileges have been dropped.
    if let Some((_, path)) = variables().find(|(name, _)| *name == "PATH") {
        command.arg(format!(
            "PATH={path}:{}",
            std::env::var("PATH").unwrap_or_default()
        ));
    }
    command
        .args(["/bin/sh", "-c", script, "sh"])
        .args(arguments)
        .current_dir(&instance.data);

    let done = command
        .output()
        .context(Exit::OsErr, "cannot run a command as the server's user")?;
    let output = text(&done.stdout);
    if done.status.success() {
        return Ok(output.trim().to_owned());
    }
    // pgBackRest prints its errors to the standard output.
    Err(error(one_line(&format!(
        "{}: {output} {}",
        done.status,
        text(&done.stderr)
    ))))
}

#[cfg(test)]
mod tests {
    use super::groups;

    #[test]
    fn the_servers_groups_are_found() {
        assert_eq!(
            groups("Gid:\t103\t103\nGroups:\t102 103 \nNStgid:\t7\n"),
            ["102", "103"]
        );
        assert!(groups("Groups:\t \n").is_empty() && groups("").is_empty());
    }
}
