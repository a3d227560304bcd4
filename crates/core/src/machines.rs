//! Tells apart the machines that use one node's key, such as a node and a booted image of its disk (M1, M2).
//!
//! Every handshake names the sender's boot and uptime. Two boots of one machine never overlap, so a boot that is still
//! sending after another one has started belongs to a second machine.

use crate::fault::{Fault, is_disabled};
use crate::timetable::LEASE_MAX;
use core::net::IpAddr;
use std::cmp::Reverse;
use std::time::Duration;

/// An overlap of this length is not explained by delayed packets.
const CERTAIN_OVERLAP: Duration = Duration::from_secs(2);
/// The shortest silence after which a machine counts as stopped. Voters contact each other every 4 s.
const SILENCE_MIN: Duration = Duration::from_secs(5);
/// The number of boots that are remembered for each node.
const BOOTS_MAX: usize = 8;

/// One boot of a machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Boot {
    pub id: u64,
    /// A time on the local clock at which the machine was already running.
    pub started: Duration,
}

/// The source of an authenticated packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Source {
    pub address: IpAddr,
    /// The address is one of the node's configured links.
    pub is_link: bool,
}

impl Source {
    fn is_same_place(self, other: Source) -> bool {
        self.address == other.address || (self.is_link && other.is_link)
    }
}

/// The addresses of two machines with the same key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Duplicate {
    pub admitted: IpAddr,
    pub refused: IpAddr,
}

#[derive(Clone, Copy, Debug)]
struct Machine {
    boot: Boot,
    source: Source,
    first_seen: Duration,
    last_seen: Duration,
    /// The address of the preferred machine that certainly ran at the same time.
    copy_of: Option<IpAddr>,
}

impl Machine {
    /// Returns whether this machine ran at the same time as `other` and is preferred to it.
    fn displaces(&self, other: &Machine) -> bool {
        // A stalled receiver reads the last packets before a reboot late, but still before those of the next boot.
        let since = if self.source.is_same_place(other.source) {
            other.first_seen
        } else {
            other.boot.started
        };
        let rank = |it: &Machine| {
            (
                it.copy_of.is_none(),
                it.source.is_link,
                Reverse((it.boot.started, it.first_seen)),
            )
        };
        self.last_seen > since && rank(self) > rank(other)
    }
}

/// The machines that have used one node's key.
#[derive(Clone, Debug, Default)]
pub struct Machines {
    known: Vec<Machine>,
    /// The latest refusal and when it stops being reported.
    refusal: Option<(Duplicate, Duration)>,
}

/// The decision on a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Standing {
    /// It comes from a second machine and must be dropped (M1).
    Refused,
    /// An earlier boot of the node may still be running elsewhere (V9).
    #[default]
    Unverified,
    /// The sender has taken the place of the node's earlier boots (M2).
    Sole,
}

impl Machines {
    /// Judges a packet that is authenticated and not a replay. A running machine sends at least
    /// once in every `lease`.
    pub fn admit(
        &mut self,
        now: Duration,
        boot: Boot,
        source: Source,
        lease: Duration,
    ) -> Standing {
        if is_disabled(Fault::AnyMachine) {
            return Standing::Sole;
        }
        let silence = lease.max(SILENCE_MIN);
        let is_running = |machine: &&Machine| now < machine.last_seen + silence;

        let mut sender = self.take(now, boot, source);
        let rival = self
            .known
            .iter()
            .filter(is_running)
            .find(|other| other.displaces(&sender));
        if let Some(rival) =
            rival.filter(|rival| rival.last_seen > sender.first_seen + CERTAIN_OVERLAP)
        {
            sender.copy_of = Some(rival.source.address);
        }

        // A known copy must not step in when the original fails or is cut off, unless it has the node's address.
        let admitted = rival
            .map(|rival| rival.source.address)
            .or(sender.copy_of.filter(|_| !sender.source.is_link));
        // `lease` is that of the fastest group. A machine that is cut off can hold the lease of another one for longer.
        let may_hold = |machine: &&Machine| now < machine.last_seen + LEASE_MAX + SILENCE_MIN;
        let is_alone = self
            .known
            .iter()
            .filter(may_hold)
            .all(|other| other.source.is_same_place(sender.source));
        let is_sole = is_alone
            && self.known.last().map_or(sender.source.is_link, |previous| {
                previous.last_seen <= sender.boot.started
                    && previous.source.is_same_place(sender.source)
            });

        self.known.push(sender);
        match admitted {
            Some(admitted) if sender.copy_of.is_some() => {
                self.refuse(admitted, sender.source, now + silence)
            }
            Some(_) => Standing::Refused,
            None if is_sole => Standing::Sole,
            None => Standing::Unverified,
        }
    }

    /// Removes and updates the entry of `boot`. The list is ordered by the time of the last packet.
    fn take(&mut self, now: Duration, boot: Boot, source: Source) -> Machine {
        let Some(index) = self
            .known
            .iter()
            .position(|machine| machine.boot.id == boot.id)
        else {
            if self.known.len() == BOOTS_MAX {
                self.known.remove(0);
            }
            return Machine {
                boot,
                source,
                first_seen: now,
                last_seen: now,
                copy_of: None,
            };
        };
        let known = self.known.remove(index);
        Machine {
            source: if known.source.is_link {
                known.source
            } else {
                source
            },
            last_seen: now,
            ..known
        }
    }

    fn refuse(&mut self, admitted: IpAddr, source: Source, until: Duration) -> Standing {
        self.refusal = Some((
            Duplicate {
                admitted,
                refused: source.address,
            },
            until,
        ));
        Standing::Refused
    }

    /// Returns both addresses while a second machine is being refused.
    #[must_use]
    pub fn duplicate(&self, now: Duration) -> Option<Duplicate> {
        self.refusal
            .filter(|(_, until)| now < *until)
            .map(|(duplicate, _)| duplicate)
    }
}

#[cfg(test)]
mod tests {
    use super::Standing::{Refused, Sole, Unverified};
    use super::*;

    const LINK: u8 = 1;

    fn address(host: u8) -> IpAddr {
        [192, 0, 2, host].into()
    }

    /// Delivers a packet from the boot that began in the second `started`.
    fn packet(machines: &mut Machines, second: u64, started: u64, host: u8) -> Standing {
        let boot = Boot {
            id: started,
            started: Duration::from_secs(started),
        };
        let source = Source {
            address: address(host),
            is_link: host == LINK,
        };
        machines.admit(
            Duration::from_secs(second),
            boot,
            source,
            Duration::from_secs(2),
        )
    }

    #[test]
    fn a_reboot_is_recognised_at_once_even_behind_nat() {
        for (before, after, expected) in [(LINK, LINK, Sole), (7, 7, Sole), (7, 8, Unverified)] {
            let mut machines = Machines::default();
            packet(&mut machines, 10, 0, before);
            assert_eq!(packet(&mut machines, 12, 11, after), expected);
            assert_eq!(machines.duplicate(Duration::from_secs(12)), None);
        }
    }

    #[test]
    fn a_copy_is_refused_and_named_wherever_it_runs() {
        for (original, copy) in [(LINK, 9), (LINK, LINK), (7, 7), (7, 9)] {
            let mut machines = Machines::default();
            packet(&mut machines, 10, 0, original);
            assert_ne!(packet(&mut machines, 10, 8, copy), Sole);
            for second in 11..15 {
                assert_ne!(packet(&mut machines, second, 0, original), Refused);
                assert_eq!(packet(&mut machines, second, 8, copy), Refused);
            }
            let both = Duplicate {
                admitted: address(original),
                refused: address(copy),
            };
            assert_eq!(machines.duplicate(Duration::from_secs(15)), Some(both));
            assert_eq!(machines.duplicate(Duration::from_secs(30)), None);
            assert_eq!(
                packet(&mut machines, 60, 8, copy) == Refused,
                copy != LINK,
                "the original is off"
            );
            assert_eq!(
                packet(&mut machines, 61, 55, original),
                Unverified,
                "the original has rebooted"
            );
        }
    }

    #[test]
    fn a_rebooted_copy_does_not_inherit_the_lease_of_an_unreachable_original() {
        let mut machines = Machines::default();
        packet(&mut machines, 10, 0, LINK);
        assert_eq!(packet(&mut machines, 13, 12, 9), Unverified);
        assert_eq!(
            packet(&mut machines, 20, 18, 9),
            Unverified,
            "a lease of 30 s is still valid"
        );
        assert_eq!(
            packet(&mut machines, 80, 18, 9),
            Sole,
            "every lease has expired"
        );
    }

    #[test]
    fn the_configured_address_displaces_an_older_copy() {
        let mut machines = Machines::default();
        assert_eq!(packet(&mut machines, 10, 0, 9), Unverified);
        assert_eq!(packet(&mut machines, 11, 8, LINK), Unverified);
        assert_eq!(packet(&mut machines, 12, 0, 9), Refused);
    }
}
