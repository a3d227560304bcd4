//! Replaces systemd on a standalone witness: runs the arbiter in a child process, and restarts it when it exits or the
//! configuration changes.

use super::{CONFIG_DIR, Lock, SPARE_KEY, WITNESS_STATE, admitted, ensure_durable, poll};
use crate::args::Args;
use hotspare_config::Config;
use hotspare_daemon::admission::Origin;
use hotspare_daemon::{clusters, identity, say_error};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, paths};
use nix::fcntl::{AT_FDCWD, RenameFlags, renameat2};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::stat::{Mode, umask};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getpid, getppid};
use std::collections::BTreeMap;
use std::ffi::{c_char, c_int};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const RESTART_DELAY: Duration = Duration::from_secs(2);

/// Runs until it is terminated. It returns in the child, with the arbiter's result.
pub fn supervise() -> Result<Exit> {
    // A predecessor that is exiting, or a request that tests the lock, holds it only for a moment.
    let _lock = poll(Duration::from_secs(2), || Lock::Supervisor.try_acquire())?.context(
        Exit::TempFail,
        "cannot start the witness: it is already running",
    )?;
    wait_for_disk();
    prepare_directories()?;
    prepare_process();

    let termination = SigSet::from(Signal::SIGTERM);
    let signals = termination
        .thread_block()
        .and_then(|()| SignalFd::with_flags(&termination, SfdFlags::SFD_NONBLOCK))
        .context(Exit::OsErr, "cannot handle signals")?;

    let supervisor = getpid();
    let mut files: BTreeMap<PathBuf, ConfigFile> = BTreeMap::new();
    let mut child = None;
    let mut next_start = Instant::now();
    if !clusters::files().any(|file| file.exists()) {
        say_error!(
            "waiting for a configuration; on a candidate, name this machine in `hotspare \
             setup` or `voters`"
        );
    }

    while !matches!(signals.read_signal(), Ok(Some(_))) {
        for path in clusters::files() {
            files.entry(path).or_default();
        }
        let mut has_changed = false;
        for (path, file) in &mut files {
            has_changed |= file.poll(path);
        }
        if has_changed {
            stop(child.take(), Signal::SIGKILL);
            next_start = Instant::now();
        }
        if child
            .take_if(|pid| waitpid(*pid, Some(WaitPidFlag::WNOHANG)) != Ok(WaitStatus::StillAlive))
            .is_some()
        {
            say_error!(
                "the arbiter has exited; restarting it in {} s",
                RESTART_DELAY.as_secs()
            );
            next_start = Instant::now() + RESTART_DELAY;
        }

        let configs: BTreeMap<_, _> = files
            .iter()
            .filter_map(|(path, file)| Some((path, file.config.as_ref()?)))
            .collect();
        if !configs.is_empty() && child.is_none() && Instant::now() >= next_start {
            // SAFETY: This process has only one thread.
            #[allow(unsafe_code)]
            let forked = unsafe { fork() };
            match forked {
                Ok(ForkResult::Child) => {
                    let _ = termination.thread_unblock();
                    return vote(&configs, supervisor);
                }
                Ok(ForkResult::Parent { child: pid }) => child = Some(pid),
                Err(error) => say_error!("cannot start the arbiter: {error}"),
            }
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    stop(child, Signal::SIGTERM);
    Ok(Exit::Done)
}

/// Waits while a directory is a symbolic link to a disk that is not mounted yet.
fn wait_for_disk() {
    for directory in [CONFIG_DIR, WITNESS_STATE].map(Path::new) {
        let is_missing = || directory.is_symlink() && !directory.exists();
        if is_missing() {
            say_error!(
                "waiting for the target of {}; check that its disk is mounted",
                directory.display()
            );
        }
        while is_missing() {
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}

fn prepare_directories() -> Result {
    // One node must never alternate between two sets of registers.
    ensure!(
        files::list(paths::ARBITER_STATE).next().is_none(),
        Config,
        "{} holds the registers of a full installation",
        paths::ARBITER_STATE,
        help = "Use that installation, or remove the machine from its cluster and delete the \
                directory."
    );

    umask(Mode::from_bits_truncate(0o077));
    let create = || {
        atomic_file::create_directory(Path::new(WITNESS_STATE))?;
        [CONFIG_DIR, "/etc"]
            .into_iter()
            .try_for_each(|parent| std::fs::File::open(parent)?.sync_all())
    };
    create().cannot(Exit::CantCreate, "create", WITNESS_STATE)?;
    [CONFIG_DIR, WITNESS_STATE]
        .into_iter()
        .try_for_each(|directory| ensure_durable(Path::new(directory)))
}

/// Lets the resolver save its results, and keeps a static C library from loading the host's name service modules.
#[allow(unsafe_code)]
fn prepare_process() {
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    // SAFETY: This process has only one thread, and both strings are terminated.
    unsafe {
        std::env::set_var("STATE_DIRECTORY", WITNESS_STATE);
        __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr());
    }
}

/// Stops the arbiter. It stores everything before it replies, so even SIGKILL loses nothing.
fn stop(child: Option<Pid>, signal: Signal) {
    if let Some(child) = child {
        let _ = kill(child, signal);
        let _ = waitpid(child, None);
    }
}

fn vote(configs: &BTreeMap<&PathBuf, &Config>, supervisor: Pid) -> Result<Exit> {
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)
        .context(Exit::OsErr, "cannot follow the supervisor")?;
    let _lock = Lock::Registers
        .try_acquire()?
        .filter(|_| getppid() == supervisor)
        .context(Exit::TempFail, "another process is using the registers")?;

    let spare = identity::read_key(Path::new(SPARE_KEY)).ok().flatten();
    if spare.is_some_and(|spare| {
        configs
            .values()
            .flat_map(|it| &it.nodes)
            .any(|node| node.key == spare.public())
    }) {
        let swap = || {
            renameat2(
                AT_FDCWD,
                SPARE_KEY,
                AT_FDCWD,
                paths::KEY,
                RenameFlags::RENAME_EXCHANGE,
            )?;
            std::fs::File::open(CONFIG_DIR)?.sync_all()
        };
        swap().context(Exit::IoErr, "cannot activate the new key")?;
    }

    crate::vote(&Args {
        config: configs.keys().map(|file| admitted::active(file)).collect(),
        state: Some(WITNESS_STATE.into()),
        is_standalone: true,
        ..Args::default()
    })
}

/// Follows one configuration file.
#[derive(Default)]
struct ConfigFile {
    /// The content at the last poll.
    seen: Option<Vec<u8>>,
    /// The content that was last evaluated.
    settled: Option<Vec<u8>>,
    /// Why that content is ignored, and when to check it again.
    refusal: Option<(String, Instant)>,
    config: Option<Config>,
}

impl ConfigFile {
    /// Returns whether the configuration was replaced or removed. A file that is still being written, has errors
    /// or is refused leaves the previous one active.
    fn poll(&mut self, path: &Path) -> bool {
        let content = match hotspare_config::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            read => Some(read.unwrap_or_default()), // Loading it reports the error.
        };
        let previous = std::mem::replace(&mut self.seen, content);
        let is_due = self
            .refusal
            .as_ref()
            .is_some_and(|(_, retry)| Instant::now() >= *retry);
        if self.seen != previous || (self.seen == self.settled && !is_due) {
            return false;
        }
        self.settled = previous;

        let copy = admitted::path(path);
        let result = match self.settled {
            Some(_) => admitted::save(path, |config| admitted::check(path, config, Origin::Load)),
            None => files::remove(&copy).writing(&copy),
        };
        let logged = self.refusal.take();
        if let Err(why) = result.map_err(String::from) {
            if logged.is_none_or(|(earlier, _)| earlier != why) {
                say_error!("ignoring {}: {why}", path.display());
            }
            self.refusal = Some((why, Instant::now() + RESTART_DELAY));
        }

        let previous = std::mem::replace(
            &mut self.config,
            hotspare_config::load(&admitted::active(path)).ok(),
        );
        self.config != previous
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_settled_and_valid_file_restarts_the_arbiter() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("cluster.kdl");
        let mut file = ConfigFile::default();
        let mut polls = || ([(); 3].map(|()| file.poll(&path)), file.config.is_some());
        assert_eq!(polls(), ([false; 3], false));
        std::fs::write(
            &path,
            include_str!("../../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        assert_eq!(polls(), ([false, true, false], true));
        std::fs::write(&path, "group {").unwrap();
        assert_eq!(polls(), ([false; 3], true));
        let mut restarted = ConfigFile::default();
        assert_eq!([(); 2].map(|()| restarted.poll(&path)), [false, true]);
        std::fs::remove_file(&path).unwrap();
        assert_eq!(polls(), ([false, true, false], false));
    }
}
