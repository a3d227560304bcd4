//! Implements `hold`, which enforces the gate's stop deadlines on a process tree.
//!
//! The command runs below a forked supervisor. Both processes are subreapers that watch the lease page, and each kills
//! the tree when the other dies. The supervisor is isolated, so that one signal does not end or stop both.

use crate::connection;
use hotspare_core::{Incarnation, Timestamp};
use hotspare_daemon::clock;
use hotspare_daemon::{say, say_error};
use hotspare_ipc::page::{LeaseState, LeaseWatch, PageReader};
use hotspare_ipc::{
    Client, ControlError, ControlReply, ControlRequest, GateExit, IncarnationJson, StopProof,
};
use hotspare_os::files;
use hotspare_os::prelude::*;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::SignalFd;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork, getpgrp, getppid, setpgid};
use std::io::ErrorKind;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{fs, thread};

/// Interval for polling the lease page.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time between SIGTERM and SIGKILL.
const GRACE: Duration = Duration::from_secs(10);
const SUPERVISOR_NAME: &std::ffi::CStr = c"lock-supervisor";

/// Why the lock is released.
#[derive(PartialEq)]
enum HoldOutcome {
    Ended(i32),
    Lost,
    /// A signal or a switchover requested the release.
    ReleaseRequested,
}

pub fn hold(
    group: &str,
    timeout: Option<u64>,
    is_strict: bool,
    command: &[String],
) -> Result<Exit> {
    prctl::set_child_subreaper(true).context(Exit::OsErr, "cannot become a subreaper")?;
    ensure_children_are_listed(Path::new("/proc"))?;
    let signals = signals()?;

    let (client, epoch, incarnation_id) = acquire(&signals, group, timeout)?;
    let mine = Incarnation {
        boot: number(&incarnation_id.boot)?,
        nonce: number(&incarnation_id.nonce)?,
    };
    let page = PageReader::open(&hotspare_ipc::page::path(group))
        .map_err(|error| Failure::new(Exit::OsErr, error))?;
    let mut lease = LeaseWatch::on(page).filter(|lease| lease.incarnation() == mine);

    let mut supervisor = None;
    if let (Some(lease), Some((program, rest))) = (&mut lease, command.split_first()) {
        let holder = Pid::this();
        let process_group = getpgrp();
        // SAFETY: this process has not started a second thread yet.
        #[allow(unsafe_code)]
        let forked = unsafe { fork() };
        match forked.context(Exit::OsErr, "cannot start a process")? {
            ForkResult::Parent { child } => supervisor = Some(child),
            ForkResult::Child => {
                drop(client); // The lease client must notice when the holder exits.
                return supervise(holder, lease, &signals, || {
                    start(group, epoch, process_group, program, rest)
                });
            }
        }
    }

    let name = group.to_owned();
    let term = incarnation_id.clone();
    let follower = thread::Builder::new().spawn(move || connection::follow(client, name, term));
    follower.context(Exit::OsErr, "cannot start a thread")?;

    let outcome = match &mut lease {
        Some(lease) => {
            if supervisor.is_none() {
                say!("holding {group} in epoch {epoch}");
            }
            let outcome = watch(lease, &signals, supervisor);
            if outcome == HoldOutcome::ReleaseRequested {
                signal_all(&descendants(), Signal::SIGTERM);
                await_descendants(|| is_valid(lease));
            }
            outcome
        }
        None => HoldOutcome::Lost, // lost since the reply; the proof is still sent below
    };

    let how = if outcome == HoldOutcome::Lost {
        GateExit::Expired
    } else {
        GateExit::Stopped
    };
    kill_all();
    connection::send_proof(
        group,
        StopProof {
            incarnation_id,
            how,
        },
    );

    if outcome == HoldOutcome::ReleaseRequested && supervisor.is_some() {
        say_error!("warning: released {group} on request; the command was interrupted");
    }
    match outcome {
        HoldOutcome::ReleaseRequested if is_strict => Ok(Exit::Unavailable),
        HoldOutcome::Ended(0) | HoldOutcome::ReleaseRequested => Ok(Exit::Done),
        HoldOutcome::Ended(code) => std::process::exit(code),
        HoldOutcome::Lost => Err(failure!(
            Unavailable,
            "lost the lease of {group}; the command was killed"
        )),
    }
}

/// Runs the command for as long as the lease is held and the parent process `holder` lives.
fn supervise(
    holder: Pid,
    lease: &mut LeaseWatch,
    signals: &SignalFd,
    start: impl FnOnce() -> Result<Pid>,
) -> Result<Exit> {
    prctl::set_child_subreaper(true)
        .and_then(|()| prctl::set_pdeathsig(Signal::SIGHUP))
        .and_then(|()| isolate())
        .context(Exit::OsErr, "cannot supervise the command")?;
    let has_holder = || getppid() == holder;
    if !has_holder() {
        return Ok(Exit::Unavailable);
    }

    let outcome = watch(lease, signals, Some(start()?));
    if outcome == HoldOutcome::ReleaseRequested && has_holder() {
        let _ = kill(holder, Signal::SIGTERM); // The signal may have reached only this process.
        await_descendants(|| has_holder() && is_valid(lease));
    }

    kill_all();
    match outcome {
        HoldOutcome::Ended(code) => std::process::exit(code),
        HoldOutcome::ReleaseRequested => Ok(Exit::Done),
        HoldOutcome::Lost => Ok(Exit::Unavailable),
    }
}

/// Shields this process from signals for the holder: those from a terminal, for its process group, or by name.
fn isolate() -> nix::Result<()> {
    SigSet::all().thread_block()?;
    setpgid(Pid::this(), Pid::this())?;
    if replace_command_line().is_none() {
        say_error!(
            "warning: cannot rename the supervisor, so `pkill -KILL -f` can leave the job's workers running"
        );
    }
    prctl::set_name(SUPERVISOR_NAME)
}

/// Overwrites the command line, which `pkill -f` would match by the name of this program or of the job.
fn replace_command_line() -> Option<()> {
    // These fields are `arg_start` and `arg_end`.
    let field = |number| hotspare_os::procfs::stat("self", number);
    let start = field(48)?;
    let mut title = SUPERVISOR_NAME.to_bytes().to_vec();
    title.resize(usize::try_from(field(49)?.checked_sub(start + 1)?).ok()?, 0);
    fs::File::options()
        .write(true)
        .open("/proc/self/mem")
        .ok()?
        .write_all_at(&title, start)
        .ok()
}

/// Gives the descendants the grace period to exit, for as long as they `may_run`.
fn await_descendants(mut may_run: impl FnMut() -> bool) {
    let end = clock::now().plus(GRACE);
    while !descendants().is_empty() && !clock::now().any_past(end) && may_run() {
        reap();
        thread::sleep(Duration::from_millis(5));
    }
}

fn number(text: &str) -> Result<u64> {
    text.parse()
        .context(Exit::Protocol, "cannot parse the daemon's reply")
}

fn signals() -> Result<SignalFd> {
    hotspare_os::process::receive_signals(
        Signal::SIGTERM | Signal::SIGINT | Signal::SIGHUP | Signal::SIGCHLD,
    )
}

/// Requests the lease until it is granted or `timeout` expires, reconnecting if the daemon restarts.
fn acquire(
    signals: &SignalFd,
    group: &str,
    timeout: Option<u64>,
) -> Result<(Client, u64, IncarnationJson)> {
    let end = timeout.map(|seconds| clock::now().plus(Duration::from_secs(seconds)));
    let mut warned = false;
    loop {
        match connect(timeout.is_some())? {
            Some(client) => {
                if let Some(held) = ask(client, signals, group, end)? {
                    return Ok(held);
                }
            }
            None if !warned => {
                say_error!("hotspare-leased is not running; waiting for it");
                warned = true;
            }
            None => {}
        }
        pause(None, signals, group, end)?;
    }
}

/// Connects to the daemon, or returns `None` to retry. A daemon that never ran is waited for only if a timeout is set.
fn connect(patient: bool) -> Result<Option<Client>> {
    match Client::leased() {
        Ok(client) => Ok(Some(client)),
        Err(ControlError::Stuck { .. }) => Ok(None),
        Err(error @ ControlError::Denied { .. }) => Err(Failure::new(Exit::NoPerm, error)),
        Err(ControlError::Absent { source, .. })
            if patient || source.kind() == ErrorKind::ConnectionRefused =>
        {
            Ok(None)
        }
        Err(error) => Err(Failure::new(Exit::Unavailable, error)),
    }
}

/// Waits briefly and returns whether `client` has a reply.
fn pause(
    client: Option<&Client>,
    signals: &SignalFd,
    group: &str,
    end: Option<Timestamp>,
) -> Result<bool> {
    let longest = if client.is_some() {
        POLL_INTERVAL * 50
    } else {
        POLL_INTERVAL * 5
    };
    let left = end
        .map_or(longest, |end| clock::now().longest_until(end))
        .min(longest);
    ensure!(
        !left.is_zero(),
        TempFail,
        "timed out waiting for the lease of {group}"
    );

    let mut ready = vec![PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
    ready.extend(client.map(|client| PollFd::new(client.socket().as_fd(), PollFlags::POLLIN)));
    let _ = poll(
        &mut ready,
        PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX),
    );
    ensure!(
        !ready[0].any().unwrap_or(false),
        TempFail,
        "stopped before the lease was held"
    );
    Ok(ready
        .get(1)
        .is_some_and(|socket| socket.any().unwrap_or(false)))
}

/// Requests the lease once. Returns `None` if the daemon disconnects first.
fn ask(
    mut client: Client,
    signals: &SignalFd,
    group: &str,
    end: Option<Timestamp>,
) -> Result<Option<(Client, u64, IncarnationJson)>> {
    if client
        .send(&ControlRequest::Attach {
            group: group.into(),
            ask: false,
            wait: true,
        })
        .is_err()
    {
        return Ok(None);
    }

    while !pause(Some(&client), signals, group, end)? {}
    match client.receive() {
        Ok(ControlReply::Held {
            epoch,
            incarnation_id,
        }) => Ok(Some((client, epoch, incarnation_id))),
        Ok(ControlReply::Refused { reason, .. }) => Err(failure!(TempFail, "not held: {reason}")),

        Err(ControlError::HungUp | ControlError::Lost(_)) => Ok(None),
        Err(error) => Err(Failure::new(Exit::Unavailable, error)),
        Ok(other) => Err(crate::rejection(other)),
    }
}

fn start(
    group: &str,
    epoch: u64,
    process_group: Pid,
    program: &str,
    rest: &[String],
) -> Result<Pid> {
    let mut command = Command::new(program);
    command
        .args(rest)
        .env("HOTSPARE_GROUP", group)
        .env("HOTSPARE_EPOCH", epoch.to_string());
    command.process_group(process_group.as_raw()); // It keeps the terminal and the shell's job control.
    // SAFETY: both calls are async-signal-safe system calls, made between fork and exec.
    #[allow(unsafe_code)]
    unsafe {
        command.pre_exec(|| {
            SigSet::empty().thread_set_mask()?;
            prctl::set_pdeathsig(Signal::SIGKILL)?;
            Ok(())
        });
    }
    let child = command
        .spawn()
        .context(Exit::Usage, format!("cannot run {program}"))?;
    Ok(Pid::from_raw(i32::try_from(child.id()).expect("a pid")))
}

/// Returns whether the kill deadline is still ahead.
fn is_valid(lease: &mut LeaseWatch) -> bool {
    lease.check(clock::now()) != LeaseState::Expired
}

fn watch(lease: &mut LeaseWatch, signals: &SignalFd, child: Option<Pid>) -> HoldOutcome {
    loop {
        if !is_valid(lease) {
            return HoldOutcome::Lost;
        }
        let mut ready = [PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
        let _ = poll(
            &mut ready,
            PollTimeout::try_from(POLL_INTERVAL).expect("short"),
        );
        while let Ok(Some(signal)) = signals.read_signal() {
            if signal.ssi_signo != Signal::SIGCHLD as u32 {
                // A suspended holder gets SIGHUP when the supervisor has killed the job.
                return if is_valid(lease) {
                    HoldOutcome::ReleaseRequested
                } else {
                    HoldOutcome::Lost
                };
            }
        }
        for (pid, code) in reap() {
            if Some(pid) == child {
                return if is_valid(lease) {
                    HoldOutcome::Ended(code)
                } else {
                    HoldOutcome::Lost
                };
            }
        }
    }
}

/// Reaps exited children, including adopted ones.
fn reap() -> Vec<(Pid, i32)> {
    let mut ended = Vec::new();
    loop {
        match waitpid(None, Some(WaitPidFlag::WNOHANG)) {
            Ok(WaitStatus::Exited(pid, code)) => ended.push((pid, code)),
            Ok(WaitStatus::Signaled(pid, signal, _)) => ended.push((pid, 128 + signal as i32)),
            Ok(WaitStatus::StillAlive) | Err(_) => return ended,
            Ok(_) => {}
        }
    }
}

/// Refuses a system on which [`descendants`] would find nothing, which would make the stop proof false. The path also
/// does not exist if `proc` belongs to another PID namespace.
fn ensure_children_are_listed(proc: &Path) -> Result {
    let path = proc.join(format!("self/task/{}/children", Pid::this()));
    fs::read(&path).map(drop).map_err(|error| {
        failure!(
            OsErr,
            "cannot track the command's processes: {}: {error}",
            path.display(),
            help = "Use a kernel with CONFIG_PROC_CHILDREN, and mount /proc in this PID namespace."
        )
    })
}

/// Every process below this one. As a subreaper, this process inherits those whose parents are gone.
fn descendants() -> Vec<Pid> {
    let mut found = vec![Pid::this()];
    let mut next = 0;
    while let Some(&parent) = found.get(next) {
        for task in files::list(format!("/proc/{parent}/task")) {
            let children = files::read_or_empty(task.join("children"));
            found.extend(
                children
                    .split_whitespace()
                    .flat_map(str::parse)
                    .map(Pid::from_raw),
            );
        }
        next += 1;
    }
    found.split_off(1)
}

/// Signals each process, ignoring those that have exited.
fn signal_all(pids: &[Pid], signal: Signal) {
    for pid in pids {
        let _ = kill(*pid, signal);
    }
}

/// Kills all descendants, repeating to catch concurrent forks.
fn kill_all() {
    loop {
        reap();
        let left = descendants();
        if left.is_empty() {
            return;
        }
        signal_all(&left, Signal::SIGKILL);
        thread::sleep(Duration::from_millis(1));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lock_needs_the_list_of_child_processes() {
        assert!(ensure_children_are_listed(Path::new("/proc")).is_ok());
        assert!(
            ensure_children_are_listed(Path::new("/proc/sys"))
                .is_err_and(|failure| failure.exit == Exit::OsErr)
        );
    }
}
