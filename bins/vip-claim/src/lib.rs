//! vip-claim: holds floating addresses while it runs, and never beyond their lease.
//!
//! A single event loop handles signals, netlink notifications, packets from neighbours and timers.

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod claim;
mod complaint;
mod orphans;
mod permit;
mod sign;

use args::Args;
use claim::{Claim, News, Shared, failed};
use complaint::Complaint;
use hotspare_address::{Netlink, Placed, Watch};
use hotspare_daemon::{Exit, Failure, Priority, clock, message_id, notify, run};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use permit::Permit;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

/// Longest sleep of the event loop. With a long lease, renewals alone are too rare to feed the watchdog.
const TURN: Duration = Duration::from_secs(3);

/// Runs `vip-claim`.
#[must_use]
pub fn main() -> ExitCode {
    run(|args: Args| claim(&args))
}

/// All addresses that this process holds.
struct Claims {
    all: Vec<Claim>,
    shared: Shared,
    complaint: Complaint,
}

fn claim(args: &Args) -> Result<Exit, Failure> {
    let mut set = SigSet::empty();
    set.add(Signal::SIGTERM);
    set.add(Signal::SIGINT);
    set.thread_block().map_err(Exit::OsErr.why("cannot handle signals"))?;
    let signals = SignalFd::with_flags(&set, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC);
    let signals = signals.map_err(Exit::OsErr.why("cannot handle signals"))?;
    let mut shared = Shared {
        netlink: Netlink::new().map_err(failed)?,
        permit: Permit::new(args.group.as_deref())?,
        group: args.group.clone(),
        lifetime: args.lifetime.map(Duration::from_secs),
    };
    let first = Claim::new(Placed { net: args.address, interface: args.interface.clone() }, None);
    let others = args.also.iter().map(|also| Claim::new(also.place.clone(), also.unit.clone()));
    let mut all: Vec<Claim> = std::iter::once(first).chain(others).collect();
    for claim in &mut all {
        claim.attempt(&mut shared, Claim::prepare)?;
        if args.group.is_none() && !args.no_probe {
            claim.probe()?;
        }
    }
    let (removals, links) = (Watch::removals().map_err(failed)?, Watch::links().map_err(failed)?);
    if let Some(file) = &args.when
        && !sign::comes(file, &signals).map_err(Exit::OsErr.why(format!("cannot wait for {}", file.display())))?
    {
        return Ok(Exit::Done);
    }
    for claim in &mut all {
        claim.attempt(&mut shared, Claim::keep)?;
        if !claim.present && claim.trouble.is_none() {
            return Err(Failure::new(Exit::TempFail, "the lease was lost before the address could be claimed"));
        }
    }
    let mut claims = Claims { all, shared, complaint: Complaint::default() };
    if args.once {
        claims.are_ready();
        let trouble = claims.all.into_iter().find_map(|claim| claim.trouble);
        return trouble.map_or(Ok(Exit::Done), |trouble| Err(trouble.failure));
    }
    if let Some(group) = &args.group {
        orphans::reset(group, claims.all.iter().map(Claim::ip).collect());
    }
    claims.watch(&signals, &removals, &links)
}

impl Claims {
    /// Signals readiness to systemd, listing the addresses that are present.
    fn are_ready(&self) {
        let here = self.all.iter().filter(|claim| claim.present).map(|claim| &claim.place);
        let here: Vec<String> = here.map(|place| format!("{} on {}", place.net, place.interface)).collect();
        notify::ready(&here.join(", "));
    }

    fn watch(&mut self, signals: &SignalFd, removals: &Watch, links: &Watch) -> Result<Exit, Failure> {
        let mut ready = false;
        loop {
            if !ready && (self.all.iter().all(|claim| claim.present) || self.complaint.is_made()) {
                self.are_ready();
                ready = true;
            }
            let now = clock::now().boot;
            let due = self.all.iter().map(Claim::due).min().unwrap_or(u64::MAX);
            let span = Duration::from_nanos(due.saturating_sub(now)).clamp(Duration::from_millis(1), TURN);
            let ears = self.all.iter().flat_map(Claim::ears);
            let all = [signals.as_fd(), removals.as_fd(), links.as_fd()].into_iter().chain(ears);
            let mut all: Vec<PollFd> = all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
            let _ = poll(&mut all, PollTimeout::try_from(span).unwrap_or(PollTimeout::MAX));
            let mut happened = all.iter().map(|one| one.any().unwrap_or(false));
            let [signalled, removed, changed] = [(); 3].map(|()| happened.next().unwrap_or(false));
            let news = News { removed, changed, heard: happened.any(|heard| heard) };
            if signalled && matches!(signals.read_signal(), Ok(Some(_))) {
                return self.release();
            }
            for (watch, _) in [(removals, removed), (links, changed)].into_iter().filter(|(_, happened)| *happened) {
                watch.drain();
            }
            for claim in &mut self.all {
                claim.turn(&mut self.shared, news)?;
            }
            self.complaint.mind(self.shared.group.as_deref(), &self.all);
            notify::alive();
        }
    }

    fn release(&mut self) -> Result<Exit, Failure> {
        notify::stopping("removing the address");
        self.all.iter_mut().for_each(Claim::hear_no_more);
        let ended = self.hang_up();
        let removed = self.all.iter().map(|claim| claim.remove(&mut self.shared)).fold(Ok(()), Result::and);
        let late = self.hang_up(); // Connections accepted in the meantime.
        removed?;
        for ((claim, ended), late) in self.all.iter().zip(ended).zip(late) {
            let what = match ended + late {
                0 => "released".to_owned(),
                ended => format!("released; {ended} connections reset"),
            };
            claim.tell(&self.shared, message_id::ADDRESS_RELEASED, Priority::Info, &what);
        }
        Ok(Exit::Done)
    }

    /// Resets all connections, so that neither clients nor services wait on an address that is gone.
    fn hang_up(&self) -> Vec<usize> {
        let ips: Vec<IpAddr> = self.all.iter().map(Claim::ip).collect();
        hotspare_address::hang_up(&ips).unwrap_or_else(|error| {
            eprintln!("cannot reset the connections to {ips:?}: {error}");
            vec![0; ips.len()]
        })
    }
}
