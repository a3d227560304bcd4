//! vip-claim: holds floating addresses while it runs, and never beyond their lease.
//!
//! A single event loop handles signals, netlink notifications, packets from neighbours and timers.
//!
//! Each iteration waits for one of these or for the earliest deadline, advances the claim of every address, and reports
//! the result. On a termination signal, it resets the clients' connections and removes the addresses.

mod args;
mod attach;
mod claim;
mod orphans;
mod permit;
mod report;
mod takeover;
mod trigger;

use args::{AddressRoute, Args};
use claim::{Claim, ClaimContext, Events, to_failure};
use hotspare_address::{Netlink, NetlinkWatch};
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, clock, message_id, notify, run};
use hotspare_os::prelude::*;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::SignalFd;
use permit::Permit;
use report::ProblemReport;
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::process::ExitCode;
use std::time::Duration;

/// Longest sleep of the event loop. With a long lease, renewals alone are too rare to feed the watchdog.
const MAX_SLEEP: Duration = Duration::from_secs(3);

/// Runs `vip-claim`.
pub fn main() -> ExitCode {
    run(|args: Args| {
        if let Some(group) = args.group.as_ref().filter(|_| args.takeover) {
            let mut addresses = Vec::from_iter(args.first());
            addresses.extend(args.also.iter().map(|it| it.address.clone()));
            takeover::run(group, &addresses)
        } else if args.attach.is_empty() {
            claim(&args)
        } else {
            attach::keep_attached(&args)
        }
    })
}

/// All addresses that this process holds.
struct Claims {
    all: Vec<Claim>,
    context: ClaimContext,
    report: ProblemReport,
}

fn claim(args: &Args) -> Result<Exit> {
    hotspare_daemon::memlock::lock();
    // SIGHUP ends this process without a release, so that the unit of another number can take the address over.
    SigSet::from(Signal::SIGHUP)
        .thread_unblock()
        .context(Exit::OsErr, "cannot handle signals")?;
    let signals = hotspare_os::process::receive_signals(Signal::SIGTERM | Signal::SIGINT)?;

    let mut context = ClaimContext {
        netlink: Netlink::new().map_err(to_failure)?,
        permit: Permit::new(args.group.as_deref())?,
        group: args.group.clone(),
        lifetime: args.lifetime.map(Duration::from_secs),
    };
    let first = args.first().map(|address| Claim::new(address, None));
    let others = args
        .also
        .iter()
        .map(|also| Claim::new(also.address.clone(), also.unit.clone()));
    let mut all: Vec<Claim> = first.into_iter().chain(others).collect();
    for route in &args.route {
        assign_route(route, &mut all)?;
    }

    for claim in &mut all {
        claim.attempt(&mut context, Claim::prepare)?;
        if args.group.is_none() && !args.no_probe {
            claim.probe()?;
        }
    }

    let removals = NetlinkWatch::removals().map_err(to_failure)?;
    let links = NetlinkWatch::links().map_err(to_failure)?;
    if let Some(file) = &args.when
        && !trigger::wait_for_file(file, &signals).cannot(Exit::OsErr, "wait for", file)?
    {
        return Ok(Exit::Done);
    }

    for claim in &mut all {
        claim.attempt(&mut context, Claim::renew)?;
        if !claim.present && claim.error.is_none() {
            fail!(
                TempFail,
                "the lease was lost before the address could be claimed"
            );
        }
    }

    let mut claims = Claims {
        all,
        context,
        report: ProblemReport::default(),
    };
    if args.once {
        claims.notify_ready();
        let error = claims
            .all
            .into_iter()
            .find_map(|claim| claim.error.or(claim.route_error));
        return error.map_or(Ok(Exit::Done), |error| Err(error.failure));
    }
    if let Some(group) = &args.group {
        orphans::reset(group, claims.all.iter().map(Claim::ip).collect());
    }
    claims.watch(&signals, &removals, &links)
}

/// Gives a route to the address that it belongs to.
fn assign_route(given: &AddressRoute, claims: &mut [Claim]) -> Result {
    let route = &given.route;
    let claim = claims.iter_mut().find(|claim| {
        given
            .address
            .as_ref()
            .is_none_or(|address| *address == claim.address)
    });
    let fits = |claim: &&mut Claim| {
        route
            .via
            .into_iter()
            .chain([route.destination.ip()])
            .all(|ip| ip.is_ipv4() == claim.ip().is_ipv4())
    };
    let Some(claim) = claim.filter(fits) else {
        fail!(
            Usage,
            "the route to {} has no address",
            route.destination,
            help = "Prefix it with one of the addresses of the same family: ADDRESS/PREFIX@INTERFACE=ROUTE"
        );
    };
    claim.routes.push(route.clone());
    Ok(())
}

impl Claims {
    /// Signals readiness to systemd, listing the addresses that are present.
    fn notify_ready(&self) {
        let bound = self
            .all
            .iter()
            .filter(|claim| claim.present)
            .map(|claim| &claim.address);
        let bound: Vec<String> = bound
            .map(|address| format!("{} on {}", address.net, address.interface))
            .collect();
        notify::ready(&bound.join(", "));
    }

    fn watch(
        &mut self,
        signals: &SignalFd,
        removals: &NetlinkWatch,
        links: &NetlinkWatch,
    ) -> Result<Exit> {
        let mut ready = false;
        loop {
            if !ready && (self.all.iter().all(|claim| claim.present) || self.report.has_failed()) {
                self.notify_ready();
                ready = true;
            }

            let now = clock::now().boot;
            let next_deadline = self
                .all
                .iter()
                .map(Claim::next_deadline)
                .min()
                .unwrap_or(u64::MAX);
            let span = Duration::from_nanos(next_deadline.saturating_sub(now))
                .clamp(Duration::from_millis(1), MAX_SLEEP);
            let sockets = self.all.iter().flat_map(Claim::sockets);
            let all = [signals.as_fd(), removals.as_fd(), links.as_fd()]
                .into_iter()
                .chain(sockets);
            let mut all: Vec<PollFd> = all.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
            let _ = poll(
                &mut all,
                PollTimeout::try_from(span).unwrap_or(PollTimeout::MAX),
            );

            let mut happened = all.iter().map(|one| one.any().unwrap_or(false));
            let [signalled, removed, changed] = [(); 3].map(|()| happened.next().unwrap_or(false));
            let events = Events {
                removed,
                changed,
                readable: happened.any(|readable| readable),
            };

            if signalled && matches!(signals.read_signal(), Ok(Some(_))) {
                return self.release();
            }
            if removed {
                removals.drain();
            }
            if changed {
                links.drain();
            }
            for claim in &mut self.all {
                claim.handle(&mut self.context, events)?;
            }
            self.report.update(self.context.group.as_deref(), &self.all);
            notify::ping_watchdog();
        }
    }

    fn release(&mut self) -> Result<Exit> {
        notify::stopping("removing the address");
        self.all.iter_mut().for_each(Claim::close_response_watch);
        let ended = self.reset_connections();
        let removed = self
            .all
            .iter()
            .map(|claim| claim.remove(&mut self.context))
            .fold(Ok(()), Result::and);
        let late = self.reset_connections(); // Connections accepted in the meantime.
        removed?;

        for ((claim, ended), late) in self.all.iter().zip(ended).zip(late) {
            let what = match ended + late {
                0 => "released".to_owned(),
                ended => format!("released; {ended} connections reset"),
            };
            claim.log(
                &self.context,
                message_id::ADDRESS_RELEASED,
                Priority::Info,
                &what,
            );
        }
        Ok(Exit::Done)
    }

    /// Resets all connections, so that neither clients nor services wait on an address that is gone.
    fn reset_connections(&self) -> Vec<usize> {
        let ips: Vec<IpAddr> = self.all.iter().map(Claim::ip).collect();
        hotspare_address::reset_connections(&ips).unwrap_or_else(|error| {
            say_error!("cannot reset the connections to {ips:?}: {error}");
            vec![0; ips.len()]
        })
    }
}
