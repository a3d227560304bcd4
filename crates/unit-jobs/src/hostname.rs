//! `hotspare hostname`: names the UTS namespaces of a group's services. [`hotspare_units::hostname`] has the design.

use hotspare_checks::components::SEARCH_PATH;
use hotspare_daemon::notify;
use hotspare_local_node::slice;
use hotspare_os::{atomic_file, prelude::*, process};
use hotspare_ui::args::HostnameCommand;
use hotspare_units::hostname::directory;
use nix::sched::{CloneFlags, setns, unshare};
use nix::sys::socket::getsockopt;
use nix::sys::socket::sockopt::PeerCredentials;
use std::ffi::{CString, OsString};
use std::fs::{self, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};

/// The helper's reply when it has set the name. Any reply other than these two is an error message.
const DONE: &str = "done";
const SHARED: &str = "the process is in the machine's UTS namespace";

pub fn run(command: HostnameCommand) -> Result<Exit> {
    match command {
        HostnameCommand::Serve { group, name } => serve(&group, &name).context(
            Exit::OsErr,
            format!("cannot provide the host name of group {group}"),
        ),
        HostnameCommand::Exec {
            group,
            argv0,
            sigpipe,
            command,
        } => {
            acquire(&group).context(
                Exit::OsErr,
                format!("cannot take the host name of group {group}"),
            )?;
            let error = exec(
                &locate(&command[0]),
                &command[usize::from(argv0)..],
                sigpipe,
            );
            Err(error).cannot(Exit::OsErr, "run", &command[0])
        }
    }
}

fn socket(group: &str) -> PathBuf {
    Path::new(&directory(group)).join("socket")
}

fn serve(group: &str, name: &str) -> io::Result<Exit> {
    let directory = PathBuf::from(directory(group));
    atomic_file::create_directory(&directory)?;
    let hosts = process::text(&fs::read("/etc/hosts")?);
    atomic_file::write(
        &directory.join("hosts"),
        with_local_name(&hosts, name).as_bytes(),
        0o644,
    )?;
    atomic_file::write(
        &directory.join("hostname"),
        format!("{name}\n").as_bytes(),
        0o644,
    )?;

    let _ = fs::remove_file(socket(group));
    let listener = UnixListener::bind(socket(group))?;
    fs::set_permissions(socket(group), Permissions::from_mode(0o666))?;
    let machine = fs::metadata("/proc/self/ns/uts")?.ino();
    notify::ready(name);

    loop {
        let (mut client, _) = listener.accept()?;
        let reply = name_client(&client, group, name, machine)
            .map_or_else(|error| error.to_string(), |()| DONE.into());
        let _ = client.write_all(reply.as_bytes());
    }
}

/// Sets the host name in the client's namespace, unless that is the namespace with the inode number `machine`.
fn name_client(client: &UnixStream, group: &str, name: &str, machine: u64) -> io::Result<()> {
    let pid = getsockopt(client, PeerCredentials)?.pid();
    let namespace = File::open(format!("/proc/{pid}/ns/uts"))?;
    if slice::group_of(pid).as_deref() != Some(group) {
        return Err(io::Error::other("the process does not belong to the group"));
    }
    if namespace.metadata()?.ino() == machine {
        return Err(io::Error::other(SHARED));
    }
    setns(namespace, CloneFlags::CLONE_NEWUTS)?;
    Ok(nix::unistd::sethostname(name)?)
}

/// Makes `name` resolve to this machine only, even if it is also the name of another node.
fn with_local_name(hosts: &str, name: &str) -> String {
    let short = name.split('.').next().unwrap_or(name);
    // The fully qualified name stays the same as it was for that node.
    let mut entries = hosts.lines().map(|line| {
        line.split('#')
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .skip(1)
    });
    let canonical = entries
        .find(|names| names.clone().any(|it| it == name))
        .and_then(|mut names| names.next());
    let name = canonical
        .filter(|it| it.starts_with(&format!("{name}.")))
        .unwrap_or(name);

    let mut text = format!("127.0.1.1 {name} {short}\n");
    for line in hosts.lines() {
        let words = line
            .split_whitespace()
            .take_while(|word| !word.starts_with('#'));
        let words: Vec<&str> = words
            .filter(|word| ![name, short].iter().any(|it| it.eq_ignore_ascii_case(word)))
            .collect();
        if words.len() > 1 {
            text += &format!("{}\n", words.join(" "));
        }
    }
    text
}

fn acquire(group: &str) -> io::Result<()> {
    let request = || {
        let mut reply = String::new();
        UnixStream::connect(socket(group))?
            .read_to_string(&mut reply)
            .map(|_| reply)
    };
    let mut reply = request()?;
    // systemd creates no namespace for a command with full privileges, which can therefore create one itself.
    if reply == SHARED {
        unshare(CloneFlags::CLONE_NEWUTS)?;
        reply = request()?;
    }
    if reply == DONE {
        Ok(())
    } else {
        Err(io::Error::other(reply))
    }
}

/// Finds a program as systemd does. The service's PATH could lead a privileged command to a file of the service's user.
fn locate(program: &OsString) -> OsString {
    let paths = SEARCH_PATH.map(|directory| Path::new(directory).join(program));
    paths
        .iter()
        .find(|path| path.is_file())
        .unwrap_or(&paths[0])
        .into()
}

/// Replaces this process. Rust ignores SIGPIPE, as systemd does by default, and only `Command` restores it.
fn exec(program: &OsString, argv: &[OsString], sigpipe: bool) -> io::Error {
    if let Some((argv0, arguments)) = argv.split_first().filter(|_| sigpipe) {
        return std::process::Command::new(program)
            .arg0(argv0)
            .args(arguments)
            .exec();
    }
    let convert =
        |word: &OsString| CString::new(word.as_bytes()).expect("arguments contain no NUL");
    let Err(errno) = nix::unistd::execv(
        &convert(program),
        &argv.iter().map(convert).collect::<Vec<_>>(),
    );
    errno.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_another_node_resolves_locally() {
        let hosts = "# nodes\n192.0.2.1 Alpha # first\n192.0.2.2\tbeta alpha.example\n";
        assert_eq!(
            with_local_name(hosts, "alpha.example"),
            "127.0.1.1 alpha.example alpha\n192.0.2.2 beta\n"
        );
        assert_eq!(
            with_local_name("192.0.2.1 alpha.example alpha", "alpha"),
            "127.0.1.1 alpha.example alpha\n"
        );
    }
}
