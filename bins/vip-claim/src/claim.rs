//! The life cycle of one floating address: adding, renewing, announcing and defending it.

use crate::permit::Permit;
use hotspare_address::announce::{Announcer, ConflictingHost};
use hotspare_address::nonlocal_bind::{LOOPBACK, host_prefix};
use hotspare_address::{
    AddressError, InterfaceAddress, Netlink, ResponseWatch, Route, interface_index, is_link_scoped,
};
use hotspare_core::Timestamp;
use hotspare_core::time::nanos;
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, clock, message_id, notify, record};
use hotspare_os::prelude::*;
use ipnetwork::IpNetwork;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

/// Announcement times after a claim, in milliseconds. The burst covers switch ports that have just come up.
const BURST: [u64; 5] = [0, 20, 100, 300, 1000];
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(30);
/// Interval between announcements and probes during an address conflict.
const DEFEND_INTERVAL: Duration = Duration::from_secs(1);
const CONFLICT_LOG_INTERVAL: Duration = Duration::from_secs(600);
/// A conflict ends when the other host has not answered the probes for this long. It may be a former primary that
/// resumed from a freeze just before its gate removed the address.
const CONFLICT_EXPIRY: Duration = Duration::from_secs(5);
/// Interval for polling the lease while it does not permit the address.
const LEASE_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Interval between attempts to add an address after an error.
const RETRY: Duration = Duration::from_millis(200);
/// Minimum time between two restorations of a removed address. `ip addr flush` loops until the interface is empty and
/// fails if it never is.
const RESTORE_BACKOFF: Duration = Duration::from_millis(100);
/// How long to watch for the first response to a client.
const RESPONSE_WATCH_TIMEOUT: Duration = Duration::from_secs(60);
const PROBES: u32 = 3;
const PROBE_PAUSE: Duration = Duration::from_millis(70);

/// State shared by all addresses of this process.
pub struct ClaimContext {
    pub netlink: Netlink,
    pub permit: Permit,
    pub group: Option<String>,
    /// The `--lifetime` override. Otherwise the lifetime follows the lease, which a new configuration may shorten.
    pub lifetime: Option<Duration>,
}

/// Events since the last iteration of the event loop.
#[derive(Clone, Copy)]
pub struct Events {
    /// An address of this machine was removed.
    pub removed: bool,
    /// An interface of this machine has changed.
    pub changed: bool,
    /// A packet socket is readable.
    pub readable: bool,
}

/// Why an address cannot be added, and since when.
pub struct ClaimError {
    pub since: u64,
    pub failure: Failure,
}

/// One service address that this process assigns, announces and watches.
pub struct Claim {
    pub address: InterfaceAddress,
    /// The unit to log under, if it is not this process's own.
    unit: Option<String>,
    /// The interface index and the announcer bound to it.
    bound: Option<(u32, Announcer)>,
    /// The watch for the first response to a client, and its deadline.
    response_watch: Option<(ResponseWatch, u64)>,
    pub error: Option<ClaimError>,
    pub routes: Vec<Route>,
    /// Why a route cannot be added. The address itself stays.
    pub route_error: Option<ClaimError>,
    pub present: bool,
    /// Whether the claim has been logged.
    claim_logged: bool,
    /// Boot-clock times, in nanoseconds.
    renew_at: u64,
    announce_at: Vec<u64>,
    quiet_until: u64,
    restored_at: u64,
    conflict: Option<(ConflictingHost, u64)>,
    conflict_since: u64,
    conflict_seen_at: u64,
}

pub fn to_failure(error: AddressError) -> Failure {
    let exit = match &error {
        AddressError::NoInterface(_) => Exit::Unavailable,
        AddressError::Refused { source, .. } if source.raw_os_error() == Some(1) => Exit::NoPerm,
        AddressError::Socket(_) | AddressError::Refused { .. } | AddressError::Malformed(_) => {
            Exit::OsErr
        }
    };
    Failure::new(exit, error)
}

impl Claim {
    pub fn new(address: InterfaceAddress, unit: Option<String>) -> Self {
        Self {
            address,
            unit,
            bound: None,
            response_watch: None,
            error: None,
            routes: Vec::new(),
            route_error: None,
            present: false,
            claim_logged: false,
            renew_at: 0,
            announce_at: Vec::new(),
            quiet_until: 0,
            restored_at: 0,
            conflict: None,
            conflict_since: 0,
            conflict_seen_at: 0,
        }
    }

    pub fn ip(&self) -> IpAddr {
        self.address.net.ip()
    }

    /// Returns why the address or one of its routes is missing.
    pub fn problem(&self) -> Option<&ClaimError> {
        self.error.as_ref().or(self.route_error.as_ref())
    }

    /// Returns the time of the next renewal or announcement.
    pub fn next_deadline(&self) -> u64 {
        self.announce_at
            .first()
            .copied()
            .unwrap_or(u64::MAX)
            .min(self.renew_at)
    }

    /// Returns the sockets that signal an address conflict or the first response to a client.
    pub fn sockets(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let response_watch = self.response_watch.iter().map(|(watch, _)| watch.as_fd());
        self.bound
            .iter()
            .map(|(_, announcer)| announcer.as_fd())
            .chain(response_watch)
    }

    pub fn log(&self, context: &ClaimContext, id: &str, priority: Priority, what: &str) {
        let InterfaceAddress { net, interface } = &self.address;
        let mut fields = vec![
            ("ADDRESS", net.to_string()),
            ("INTERFACE", interface.clone()),
        ];
        fields.extend(context.group.clone().map(|group| ("GROUP", group)));
        fields.extend(self.unit.clone().map(|unit| ("OBJECT_SYSTEMD_UNIT", unit)));
        record(
            id,
            priority,
            format!("{net} on {interface}: {what}"),
            &fields,
        );
    }

    /// Runs `step`. With a group, a failure is recorded and retried later, so that it does not affect other addresses.
    ///
    /// Without a group, returns the error of `step`.
    pub fn attempt(
        &mut self,
        context: &mut ClaimContext,
        step: fn(&mut Self, &mut ClaimContext) -> Result,
    ) -> Result {
        let Err(failure) = step(self, context) else {
            return Ok(());
        };
        if context.group.is_none() {
            return Err(failure);
        }

        let now = clock::now().boot;
        let former = self.error.take();
        if former
            .as_ref()
            .is_none_or(|former| former.failure.message != failure.message)
        {
            say_error!("cannot add {}: {failure}", self.address);
        }
        self.error = Some(ClaimError {
            since: former.map_or(now, |former| former.since),
            failure,
        });

        if self.bound.take().is_some() {
            notify::close(&self.fd_store_name());
        }
        self.present = false;
        self.claim_logged = false;
        self.close_response_watch();
        self.renew_at = now + nanos(RETRY);
        self.announce_at = Vec::new();
        Ok(())
    }

    /// Returns the name of the packet socket in systemd's file descriptor store.
    fn fd_store_name(&self) -> String {
        let scope = if is_link_scoped(self.ip()) {
            format!("-{}", self.address.interface)
        } else {
            String::new()
        };
        format!("packets-{}{scope}", self.ip()).replace(':', ".")
    }

    /// Opens the announcer and removes leftovers of the address from every interface.
    pub fn prepare(&mut self, context: &mut ClaimContext) -> Result {
        let interface = &self.address.interface;
        let index = interface_index(interface).map_err(to_failure)?;
        let announcer = Announcer::new(index, self.ip()).map_err(|error| {
            let exit = if error.raw_os_error() == Some(1) {
                Exit::NoPerm
            } else {
                Exit::OsErr
            };
            Failure::new(
                exit,
                format!(
                    "cannot open a packet socket on {interface} (requires CAP_NET_RAW): {error}"
                ),
            )
        })?;
        notify::store_descriptor(&self.fd_store_name(), announcer.as_fd());
        self.bound = Some((index, announcer));

        let mut leftovers = context.netlink.find(self.ip()).map_err(to_failure)?;
        leftovers.retain(|(other, _)| *other == index || !is_link_scoped(self.ip()));
        let assigned = (index, host_prefix(self.address.net).prefix());
        for (index, prefix) in leftovers {
            // Keep what the gate has added: the address itself, or a loopback copy that services are binding to.
            if context.group.is_none() || (index != LOOPBACK && (index, prefix) != assigned) {
                let net = IpNetwork::new(self.ip(), prefix).expect("the kernel's own prefix");
                context.netlink.delete(index, net).map_err(to_failure)?;
            }
        }
        Ok(())
    }

    /// Runs duplicate address detection.
    pub fn probe(&mut self) -> Result {
        let Some((_, announcer)) = &self.bound else {
            return Ok(());
        };
        for _ in 0..PROBES {
            announcer.probe().context(
                Exit::OsErr,
                format!("cannot probe on {}", self.address.interface),
            )?;
            let timeout = PollTimeout::try_from(PROBE_PAUSE).expect("short");
            let _ = poll(
                &mut [PollFd::new(announcer.as_fd(), PollFlags::POLLIN)],
                timeout,
            );
            if let Some(conflict) = announcer.read_conflict() {
                fail!(
                    TempFail,
                    "{} is in use by {conflict}",
                    self.ip(),
                    help = "Use --no-probe to claim it anyway."
                );
            }
        }
        Ok(())
    }

    /// Adds or renews the address if the lease permits it. Otherwise the gate removes it.
    pub fn renew(&mut self, context: &mut ClaimContext) -> Result {
        let now = clock::now();
        if !context.permit.allows(now) {
            self.present = self.is_configured(context)?;
            self.renew_at = now.boot + nanos(LEASE_POLL_INTERVAL);
            return Ok(());
        }

        if self.bound.is_none() {
            self.prepare(context)?;
        }
        let Some((index, _)) = self.bound else {
            return Ok(());
        };

        let was_configured = self.present && self.is_configured(context)?;
        let lifetime = context
            .lifetime
            .unwrap_or_else(|| context.permit.lifetime());
        context
            .netlink
            .add(index, self.address.net, Some(lifetime))
            .map_err(|error| self.explain_add_error(error))?;
        self.renew_routes(context, index, lifetime)?;

        if !self.claim_logged && self.response_watch.is_none() && context.group.is_some() {
            // Start after adding the address, to ignore earlier local traffic, but before announcing it.
            match ResponseWatch::open(index, self.ip()) {
                Ok(watch) => {
                    self.response_watch = Some((watch, now.boot + nanos(RESPONSE_WATCH_TIMEOUT)))
                }
                Err(error) => say_error!(
                    "{}: cannot watch for the first response: {error}",
                    self.address
                ),
            }
        }

        self.renew_at = now.boot + nanos(lifetime / 3);
        if !was_configured {
            if self.present {
                self.log(
                    context,
                    message_id::ADDRESS_READDED,
                    Priority::Notice,
                    "restored after the gate or another program removed it",
                );
                self.restored_at = now.boot;
            }
            self.announce_soon(now);
        }
        self.present = true;
        self.error = None;
        self.announce(context);

        if !self.claim_logged {
            if context.group.is_some() {
                context
                    .netlink
                    .delete(LOOPBACK, host_prefix(self.address.net))
                    .map_err(to_failure)?;
            }
            self.log(
                context,
                message_id::ADDRESS_CLAIMED,
                Priority::Info,
                "claimed",
            );
            self.claim_logged = true;
        }
        Ok(())
    }

    /// Adds the routes, which also restores those that a link-down or another program has removed.
    fn renew_routes(
        &mut self,
        context: &mut ClaimContext,
        index: u32,
        lifetime: Duration,
    ) -> Result {
        let add = |route| {
            context
                .netlink
                .add_route(index, self.ip(), route, lifetime)
                .err()
        };
        let errors: Vec<AddressError> = self.routes.iter().filter_map(add).collect();
        let former = self.route_error.take();
        let Some(failure) = errors.into_iter().next().map(to_failure) else {
            return Ok(());
        };
        if context.group.is_none() && !self.present {
            self.remove(context)?;
            return Err(failure);
        }
        if former
            .as_ref()
            .is_none_or(|former| former.failure.message != failure.message)
        {
            say_error!("{}: {failure}", self.address);
        }
        self.route_error = Some(ClaimError {
            since: former.map_or(clock::now().boot, |former| former.since),
            failure,
        });
        Ok(())
    }

    fn explain_add_error(&self, error: AddressError) -> Failure {
        let interface = &self.address.interface;
        let mut failure = to_failure(error);
        let sysctl = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
        if self.ip().is_ipv6() && std::fs::read(sysctl).is_ok_and(|set| set != b"0\n") {
            failure.message = format!(
                "IPv6 is disabled on {interface} (enable it with `sysctl net.ipv6.conf.{interface}.disable_ipv6=0`)"
            );
        }
        failure
    }

    fn is_configured(&self, context: &mut ClaimContext) -> Result<bool> {
        let Some((bound, _)) = self.bound else {
            return Ok(false);
        };
        let found = context.netlink.find(self.ip()).map_err(to_failure)?;
        Ok(found.iter().any(|(index, _)| *index == bound))
    }

    fn announce_soon(&mut self, now: Timestamp) {
        self.announce_at = BURST.iter().map(|ms| now.boot + ms * 1_000_000).collect();
    }

    /// Sends an announcement if one is due. The lease is checked again, because this process may resume from a stall
    /// before the gate does and must not attract traffic then.
    fn announce(&mut self, context: &mut ClaimContext) {
        let now = clock::now();
        if self.announce_at.first().is_none_or(|at| *at > now.boot) {
            return;
        }

        self.announce_at.retain(|at| *at > now.boot);
        let settled = self.announce_at.is_empty();
        if settled {
            self.announce_at.push(now.boot + nanos(ANNOUNCE_INTERVAL));
        }
        let in_conflict = self.conflict().is_some();
        let next_probe = now.boot + nanos(DEFEND_INTERVAL);
        if in_conflict && self.announce_at[0] > next_probe {
            self.announce_at.insert(0, next_probe);
        }

        if let Some((_, announcer)) = self.bound.as_mut().filter(|_| context.permit.allows(now)) {
            // If the interface is down, the next announcement retries.
            let _ = announcer.announce();
            if settled || in_conflict {
                // Probe for duplicates only after the burst, when it no longer delays clients.
                let _ = announcer.probe();
            }
        }
    }

    /// Closes the response watch in the background, because closing a packet socket takes 10 ms or more.
    pub fn close_response_watch(&mut self) {
        let Some(response_watch) = self.response_watch.take() else {
            return;
        };
        let _ = std::thread::Builder::new().spawn(move || drop(response_watch)); // Closes inline if the spawn fails.
    }

    fn log_first_response(&mut self, context: &ClaimContext) {
        let Some((response_watch, until)) = &self.response_watch else {
            return;
        };
        let readable = response_watch.has_responded();
        if readable {
            self.log(
                context,
                message_id::ADDRESS_FIRST_RESPONSE,
                Priority::Info,
                "first response sent to a client",
            );
        }
        if readable || clock::now().boot > *until {
            self.close_response_watch();
        }
    }

    /// Handles `events` and expired timers.
    pub fn handle(&mut self, context: &mut ClaimContext, events: Events) -> Result {
        if events.readable
            && let Some(conflict) = self
                .bound
                .as_ref()
                .and_then(|(_, announcer)| announcer.read_conflict())
        {
            self.defend(context, conflict);
        }
        self.log_first_response(context);
        if events.changed {
            self.on_link_change();
        }

        let mut gone = events.removed && self.present && !self.is_configured(context)?;
        let again = self.restored_at + nanos(RESTORE_BACKOFF);
        if gone && clock::now().boot < again {
            gone = false;
            self.renew_at = self.renew_at.min(again);
        }
        if gone || clock::now().boot >= self.renew_at {
            self.attempt(context, Self::renew)?;
        }
        self.announce(context);
        Ok(())
    }

    /// Announces at once after a link change, and renews to restore the routes that a link-down removes.
    fn on_link_change(&mut self) {
        let Some((_, announcer)) = &mut self.bound else {
            return;
        };
        let moved = announcer.refresh_link();
        if !matches!(moved, Ok(false)) {
            self.renew_at = 0;
        }
        if matches!(moved, Ok(true)) && self.present {
            self.announce_soon(clock::now());
        }
    }

    /// Returns the other host that recently claimed this address, if any.
    fn conflict(&self) -> Option<ConflictingHost> {
        let lately =
            clock::now().boot.saturating_sub(self.conflict_seen_at) < nanos(CONFLICT_EXPIRY);
        self.conflict
            .filter(|_| lately)
            .map(|(conflict, _)| conflict)
    }

    /// Returns that host if it persists. A former primary withdraws sooner.
    pub fn lasting_conflict(&self) -> Option<ConflictingHost> {
        self.conflict().filter(|_| {
            self.conflict_seen_at - self.conflict_since > nanos(DEFEND_INTERVAL * 3 / 2)
        })
    }

    /// Defends the address against a conflicting host. The lease holder is its rightful owner.
    fn defend(&mut self, context: &mut ClaimContext, conflict: ConflictingHost) {
        let now = clock::now();
        if self.conflict().is_none() {
            self.conflict_since = now.boot;
        }
        self.conflict_seen_at = now.boot;
        if now.boot < self.quiet_until || !context.permit.allows(now) {
            return;
        }
        self.quiet_until = now.boot + nanos(DEFEND_INTERVAL);
        if self.conflict.is_none_or(|(known, logged_at)| {
            known != conflict || now.boot - logged_at > nanos(CONFLICT_LOG_INTERVAL)
        }) {
            self.conflict = Some((conflict, now.boot));
            let what = format!(
                "also claimed by {conflict}; announcing again. If this persists, remove the address from that host"
            );
            self.log(
                context,
                message_id::ADDRESS_CONFLICT,
                Priority::Warning,
                &what,
            );
        }
        self.announce_at.insert(0, now.boot);
    }

    /// Removes the address and its routes from the interface.
    pub fn remove(&self, context: &mut ClaimContext) -> Result {
        let Some((index, _)) = self.bound else {
            return Ok(());
        };
        let routes = self
            .routes
            .iter()
            .map(|route| context.netlink.delete_route(index, self.ip(), route));
        let routes = routes.fold(Ok(()), Result::and);
        context
            .netlink
            .delete(index, self.address.net)
            .and(routes)
            .map_err(to_failure)
    }
}
