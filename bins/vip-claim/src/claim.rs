//! The life cycle of one floating address: adding, renewing, announcing and defending it.

use crate::permit::Permit;
use hotspare_address::announce::{Announcer, Rival};
use hotspare_address::early::{LOOPBACK, alone};
use hotspare_address::{AddressError, Answers, Netlink, Placed, interface_index};
use hotspare_core::Stamp;
use hotspare_core::time::nanos;
use hotspare_daemon::{Exit, Failure, Priority, clock, message_id, notify, record};
use ipnetwork::IpNetwork;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use std::net::IpAddr;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

/// Announcement times after a claim, in milliseconds. The burst covers switch ports that have just come up.
const BURST: [u64; 5] = [0, 20, 100, 300, 1000];
const PACE: Duration = Duration::from_secs(30);
/// Minimum time between two announcements in response to an address conflict.
const RIVAL_PAUSE: Duration = Duration::from_secs(1);
const RIVAL_SAID: Duration = Duration::from_secs(600);
/// How long a conflict is remembered. The other host only reveals itself when probed, which is infrequent.
const RIVAL_LATELY: Duration = Duration::from_secs(120);
/// Interval for polling the lease while it does not permit the address.
const MISSING: Duration = Duration::from_millis(10);
/// Interval between attempts to add an address after an error.
const RETRY: Duration = Duration::from_millis(200);
/// Minimum time between two restorations of a removed address. `ip addr flush` loops until the interface is empty and
/// fails if it never is.
const INSISTS: Duration = Duration::from_millis(100);
/// How long to watch for the first response to a client.
const ANSWERED: Duration = Duration::from_secs(60);
const PROBES: u32 = 3;
const PROBE_PAUSE: Duration = Duration::from_millis(70);

/// State shared by all addresses of this process.
pub struct Shared {
    pub netlink: Netlink,
    pub permit: Permit,
    pub group: Option<String>,
    /// The `--lifetime` override. Otherwise the lifetime follows the lease, which a new configuration may shorten.
    pub lifetime: Option<Duration>,
}

/// Events since the last iteration of the event loop.
#[derive(Clone, Copy)]
pub struct News {
    /// An address of this machine was removed.
    pub removed: bool,
    /// An interface of this machine has changed.
    pub changed: bool,
    /// A packet socket is readable.
    pub heard: bool,
}

/// Why an address cannot be added, and since when.
pub struct Trouble {
    pub since: u64,
    pub failure: Failure,
}

pub struct Claim {
    pub place: Placed,
    /// The unit to log under, if it is not this process's own.
    unit: Option<String>,
    /// The interface index and the announcer bound to it.
    here: Option<(u32, Announcer)>,
    /// The watch for the first response to a client, and its deadline.
    answers: Option<(Answers, u64)>,
    pub trouble: Option<Trouble>,
    pub present: bool,
    /// Whether the claim has been logged.
    told: bool,
    /// Boot-clock times, in nanoseconds.
    renew_at: u64,
    announce_at: Vec<u64>,
    quiet_until: u64,
    put_back: u64,
    rival: Option<(Rival, u64)>,
    rival_heard: u64,
}

pub fn failed(error: AddressError) -> Failure {
    let exit = match &error {
        AddressError::NoInterface(_) => Exit::Unavailable,
        AddressError::Refused { source, .. } if source.raw_os_error() == Some(1) => Exit::NoPerm,
        AddressError::Socket(_) | AddressError::Refused { .. } | AddressError::Garbled(_) => Exit::OsErr,
    };
    Failure::new(exit, error)
}

impl Claim {
    pub fn new(place: Placed, unit: Option<String>) -> Claim {
        Claim {
            place,
            unit,
            here: None,
            answers: None,
            trouble: None,
            present: false,
            told: false,
            renew_at: 0,
            announce_at: Vec::new(),
            quiet_until: 0,
            put_back: 0,
            rival: None,
            rival_heard: 0,
        }
    }

    pub fn ip(&self) -> IpAddr {
        self.place.net.ip()
    }

    /// Returns the time of the next renewal or announcement.
    pub fn due(&self) -> u64 {
        self.announce_at.first().copied().unwrap_or(u64::MAX).min(self.renew_at)
    }

    /// Returns the sockets that signal an address conflict or the first response to a client.
    pub fn ears(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        let answers = self.answers.iter().map(|(answers, _)| answers.as_fd());
        self.here.iter().map(|(_, announcer)| announcer.as_fd()).chain(answers)
    }

    pub fn tell(&self, shared: &Shared, id: &str, priority: Priority, what: &str) {
        let Placed { net, interface } = &self.place;
        let mut fields = vec![("ADDRESS", net.to_string()), ("INTERFACE", interface.clone())];
        fields.extend(shared.group.clone().map(|group| ("GROUP", group)));
        fields.extend(self.unit.clone().map(|unit| ("OBJECT_SYSTEMD_UNIT", unit)));
        record(id, priority, format!("{net} on {interface}: {what}"), &fields);
    }

    /// Runs `step`. With a group, a failure is recorded and retried later, so that it does not affect other addresses.
    ///
    /// # Errors
    /// Without a group, returns the error of `step`.
    pub fn attempt(
        &mut self,
        shared: &mut Shared,
        step: fn(&mut Claim, &mut Shared) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let Err(failure) = step(self, shared) else { return Ok(()) };
        if shared.group.is_none() {
            return Err(failure);
        }
        let now = clock::now().boot;
        let former = self.trouble.take();
        if former.as_ref().is_none_or(|former| former.failure.message != failure.message) {
            eprintln!("cannot add {}: {}", self.place, failure.message);
        }
        self.trouble = Some(Trouble { since: former.map_or(now, |former| former.since), failure });
        if self.here.take().is_some() {
            notify::close(&self.stored());
        }
        (self.present, self.told) = (false, false);
        self.hear_no_more();
        (self.renew_at, self.announce_at) = (now + nanos(RETRY), Vec::new());
        Ok(())
    }

    /// Returns the name of the packet socket in systemd's file descriptor store.
    fn stored(&self) -> String {
        format!("packets-{}", self.ip()).replace(':', ".")
    }

    /// Opens the announcer and removes leftovers of the address from every interface.
    pub fn prepare(&mut self, shared: &mut Shared) -> Result<(), Failure> {
        let interface = &self.place.interface;
        let index = interface_index(interface).map_err(failed)?;
        let announcer = Announcer::new(index, self.ip()).map_err(|error| {
            let exit = if error.raw_os_error() == Some(1) { Exit::NoPerm } else { Exit::OsErr };
            Failure::new(exit, format!("cannot open a packet socket on {interface} (requires CAP_NET_RAW): {error}"))
        })?;
        notify::leave_closing(&self.stored(), announcer.as_fd());
        self.here = Some((index, announcer));
        for (index, prefix) in shared.netlink.find(self.ip()).map_err(failed)? {
            // Keep the gate's loopback copy, which services are binding to.
            if shared.group.is_none() || index != LOOPBACK {
                let net = IpNetwork::new(self.ip(), prefix).expect("the kernel's own prefix");
                shared.netlink.delete(index, net).map_err(failed)?;
            }
        }
        Ok(())
    }

    /// Runs duplicate address detection.
    pub fn probe(&mut self) -> Result<(), Failure> {
        let Some((_, announcer)) = &self.here else { return Ok(()) };
        for _ in 0..PROBES {
            announcer.probe().map_err(Exit::OsErr.why(format!("cannot probe on {}", self.place.interface)))?;
            let timeout = PollTimeout::try_from(PROBE_PAUSE).expect("short");
            let _ = poll(&mut [PollFd::new(announcer.as_fd(), PollFlags::POLLIN)], timeout);
            if let Some(rival) = announcer.overheard() {
                let message = format!("{} is in use by {rival}\nUse --no-probe to claim it anyway.", self.ip());
                return Err(Failure::new(Exit::TempFail, message));
            }
        }
        Ok(())
    }

    /// Adds or renews the address if the lease permits it. Otherwise the gate removes it.
    pub fn keep(&mut self, shared: &mut Shared) -> Result<(), Failure> {
        let now = clock::now();
        if !shared.permit.allows(now) {
            self.present = self.is_there(shared)?;
            self.renew_at = now.boot + nanos(MISSING);
            return Ok(());
        }
        if self.here.is_none() {
            self.prepare(shared)?;
        }
        let Some((index, _)) = self.here else { return Ok(()) };
        let was_there = self.present && self.is_there(shared)?;
        let lifetime = shared.lifetime.unwrap_or_else(|| shared.permit.lifetime());
        shared.netlink.add(index, self.place.net, Some(lifetime)).map_err(|error| self.refused(error))?;
        if !self.told && self.answers.is_none() && shared.group.is_some() {
            // Start after adding the address, to ignore earlier local traffic, but before announcing it.
            let answers = Answers::of(index, self.ip());
            let answers =
                answers.map_err(|error| eprintln!("{}: cannot watch for the first response: {error}", self.place));
            self.answers = answers.ok().map(|answers| (answers, now.boot + nanos(ANSWERED)));
        }
        self.renew_at = now.boot + nanos(lifetime / 3);
        if !was_there {
            if self.present {
                self.tell(
                    shared,
                    message_id::ADDRESS_READDED,
                    Priority::Notice,
                    "restored after another program removed it",
                );
                self.put_back = now.boot;
            }
            self.announce_soon(now);
        }
        (self.present, self.trouble) = (true, None);
        self.announce(shared);
        if !self.told {
            if shared.group.is_some() {
                shared.netlink.delete(LOOPBACK, alone(self.place.net)).map_err(failed)?;
            }
            self.tell(shared, message_id::ADDRESS_CLAIMED, Priority::Info, "claimed");
            self.told = true;
        }
        Ok(())
    }

    fn refused(&self, error: AddressError) -> Failure {
        let interface = &self.place.interface;
        let mut failure = failed(error);
        let switch = format!("/proc/sys/net/ipv6/conf/{interface}/disable_ipv6");
        if self.ip().is_ipv6() && std::fs::read(switch).is_ok_and(|set| set != b"0\n") {
            failure.message = format!(
                "IPv6 is disabled on {interface} (enable it with `sysctl net.ipv6.conf.{interface}.disable_ipv6=0`)"
            );
        }
        failure
    }

    fn is_there(&self, shared: &mut Shared) -> Result<bool, Failure> {
        let Some((here, _)) = self.here else { return Ok(false) };
        let found = shared.netlink.find(self.ip()).map_err(failed)?;
        Ok(found.iter().any(|(index, _)| *index == here))
    }

    fn announce_soon(&mut self, now: Stamp) {
        self.announce_at = BURST.iter().map(|ms| now.boot + ms * 1_000_000).collect();
    }

    /// Sends an announcement if one is due. The lease is checked again, because this process may resume from a stall
    /// before the gate does and must not attract traffic then.
    fn announce(&mut self, shared: &mut Shared) {
        let now = clock::now();
        if self.announce_at.first().is_none_or(|at| *at > now.boot) {
            return;
        }
        self.announce_at.retain(|at| *at > now.boot);
        let settled = self.announce_at.is_empty();
        if settled {
            self.announce_at.push(now.boot + nanos(PACE));
        }
        if let Some((_, announcer)) = self.here.as_mut().filter(|_| shared.permit.allows(now)) {
            // If the interface is down, the next announcement retries.
            let _ = announcer.announce();
            if settled {
                // Probe for duplicates only after the burst, when it no longer delays clients.
                let _ = announcer.probe();
            }
        }
    }

    /// Closes the response watch in the background, because closing a packet socket takes 10 ms or more.
    pub fn hear_no_more(&mut self) {
        let Some(answers) = self.answers.take() else { return };
        let _ = std::thread::Builder::new().spawn(move || drop(answers)); // Closes inline if the spawn fails.
    }

    fn notice_answer(&mut self, shared: &Shared) {
        let Some((answers, until)) = &self.answers else { return };
        let heard = answers.heard();
        if heard {
            self.tell(shared, message_id::ADDRESS_ANSWERS, Priority::Info, "first response sent to a client");
        }
        if heard || clock::now().boot > *until {
            self.hear_no_more();
        }
    }

    /// Handles `events` and expired timers.
    ///
    /// # Errors
    /// See [`Claim::attempt`].
    pub fn turn(&mut self, shared: &mut Shared, news: News) -> Result<(), Failure> {
        if news.heard
            && let Some(rival) = self.here.as_ref().and_then(|(_, announcer)| announcer.overheard())
        {
            self.answer(shared, rival);
        }
        self.notice_answer(shared);
        if news.changed {
            self.look_at_interface();
        }
        let mut gone = news.removed && self.present && !self.is_there(shared)?;
        let again = self.put_back + nanos(INSISTS);
        if gone && clock::now().boot < again {
            (gone, self.renew_at) = (false, self.renew_at.min(again));
        }
        if gone || clock::now().boot >= self.renew_at {
            self.attempt(shared, Claim::keep)?;
        }
        self.announce(shared);
        Ok(())
    }

    /// Announces at once after a link change, and renews to restore the subnet route that a link-down removes.
    fn look_at_interface(&mut self) {
        let Some((_, announcer)) = &mut self.here else { return };
        let moved = announcer.has_moved();
        if !matches!(moved, Ok(false)) {
            self.renew_at = 0;
        }
        if matches!(moved, Ok(true)) && self.present {
            self.announce_soon(clock::now());
        }
    }

    /// Returns the other host that recently claimed this address, if any.
    pub fn rival(&self) -> Option<Rival> {
        let lately = clock::now().boot.saturating_sub(self.rival_heard) < nanos(RIVAL_LATELY);
        self.rival.filter(|_| lately).map(|(rival, _)| rival)
    }

    /// Defends the address against a conflicting host. The lease holder is its rightful owner.
    fn answer(&mut self, shared: &mut Shared, rival: Rival) {
        let now = clock::now();
        self.rival_heard = now.boot;
        if now.boot < self.quiet_until || !shared.permit.allows(now) {
            return;
        }
        self.quiet_until = now.boot + nanos(RIVAL_PAUSE);
        if self.rival.is_none_or(|(known, said)| known != rival || now.boot - said > nanos(RIVAL_SAID)) {
            self.rival = Some((rival, now.boot));
            let what = format!(
                "also claimed by {rival}; announcing again. If this persists, remove the address from that host"
            );
            self.tell(shared, message_id::ADDRESS_RIVAL, Priority::Warning, &what);
        }
        self.announce_at.insert(0, now.boot);
    }

    /// Removes the address from its interface.
    ///
    /// # Errors
    /// Fails if the kernel rejects the request.
    pub fn remove(&self, shared: &mut Shared) -> Result<(), Failure> {
        let Some((index, _)) = self.here else { return Ok(()) };
        shared.netlink.delete(index, self.place.net).map(drop).map_err(failed)
    }
}
