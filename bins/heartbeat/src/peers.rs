//! Tracks and reports the state of every link to every peer.

use crate::quality::QualityEstimator;
use hotspare_bus::heartbeat1::Heartbeat1;
use hotspare_config::{Config, Node};
use hotspare_core::heartbeat::{Beat as Sample, Detector, Health};
use hotspare_core::{NodeId, Timestamp};
use hotspare_daemon::{Priority, message_id, record};
use hotspare_ipc::status::links::LinkStatus;
use hotspare_wire::Heartbeat;
use hotspare_wire::disk::DiskHeartbeat;
use std::collections::BTreeMap;
use std::time::Duration;

/// Name of the link over the shared disk.
const DISK: &str = "disk";
/// A heartbeat with this bit in its link number reports loss on that link, with the percentage as its sequence number.
pub const LOSS_REPORT: u8 = 0x80;
/// A heartbeat with this link number has the digest of the sender's settings as its sequence number. It is sent only to
/// peers that are not known to have the same text.
pub const SETTINGS_REPORT: u8 = u8::MAX;

/// One network or disk path to a peer.
struct Link {
    /// Destination of heartbeats, or `None` for the shared disk.
    address: Option<hotspare_config::Link>,
    detector: Detector,
    estimator: QualityEstimator,
    /// The peer's timestamp in its last heartbeat, and the local time of receipt.
    last: Option<(Timestamp, Timestamp)>,
}

impl Link {
    fn name(&self) -> String {
        self.address
            .as_ref()
            .map_or_else(|| DISK.to_owned(), ToString::to_string)
    }

    /// Returns the health, and whether the peer receives our heartbeats. A change of either is an event.
    fn state(&self) -> (Health, bool) {
        (self.detector.health(), self.detector.hears_us)
    }
}

/// Another node and the state of its links.
struct Peer {
    name: String,
    links: Vec<Link>,
    sequence: u64,
    config: Option<u64>,
    /// The digest of a text of the peer that has the same settings as that of this node.
    equivalent: Option<u64>,
}

/// All peers of this node.
pub struct Peers {
    peers: BTreeMap<NodeId, Peer>,
    interval: Duration,
    digest: u64,
    settings: u64,
    /// Sequence number of the last disk heartbeat.
    sequence: u64,
}

/// Returns the name of a link state, as used in JSON, on D-Bus and in the journal.
pub fn state_name(health: Health) -> &'static str {
    match health {
        Health::Alive => "alive",
        Health::Late => "late",
        Health::Suspect => "suspect",
        Health::Unknown => "unknown",
        Health::Dead => "dead",
    }
}

impl Peers {
    pub fn new(config: &Config, me: &Node, disk: bool, now: Timestamp) -> Self {
        let link = |address| Link {
            address,
            detector: Detector::new(config.heartbeat, now),
            estimator: QualityEstimator::default(),
            last: None,
        };
        let disk = disk.then_some(None);
        let peers = config
            .active_nodes()
            .filter(|node| node.id != me.id)
            .map(|node| {
                let links = node
                    .links
                    .iter()
                    .cloned()
                    .map(Some)
                    .chain(disk.clone())
                    .map(link)
                    .collect();
                (
                    node.id,
                    Peer {
                        name: node.name.clone(),
                        links,
                        sequence: now.boot / 1000,
                        config: None,
                        equivalent: None,
                    },
                )
            });

        Self {
            peers: peers.collect(),
            interval: config.heartbeat.interval,
            digest: config.digest,
            settings: config.settings,
            sequence: now.boot / 1000,
        }
    }

    /// Returns the heartbeats to send now, each with its destination.
    pub fn beats(&mut self, now: Timestamp) -> Vec<(NodeId, hotspare_config::Link, Heartbeat)> {
        let mut beats = Vec::new();
        for (id, peer) in &mut self.peers {
            peer.sequence += 1;
            for (number, link) in peer.links.iter().enumerate() {
                let Some(address) = link.address.clone() else {
                    continue;
                };
                let beat = Heartbeat {
                    link: u8::try_from(number).unwrap_or(u8::MAX),
                    sequence: peer.sequence,
                    hears_you: alive(link),
                    sent: now,
                    echo: link
                        .last
                        .map(|(sent, last_seen)| (sent, now.longest_since(last_seen))),
                    config: self.digest,
                };

                if peer.config != Some(self.digest) {
                    let report = Heartbeat {
                        link: SETTINGS_REPORT,
                        sequence: self.settings,
                        ..beat
                    };
                    beats.push((*id, address.clone(), report));
                }
                if let Some(percent) = link.estimator.inbound_loss() {
                    let report = Heartbeat {
                        link: beat.link | LOSS_REPORT,
                        sequence: percent,
                        ..beat
                    };
                    beats.push((*id, address.clone(), report));
                }
                beats.push((*id, address, beat));
            }
        }
        beats
    }

    /// Processes a received heartbeat and returns state changes as JSON events.
    pub fn on_beat(&mut self, now: Timestamp, from: NodeId, beat: &Heartbeat) -> Vec<LinkStatus> {
        let Some(peer) = self.peers.get_mut(&from) else {
            return Vec::new();
        };
        peer.config = Some(beat.config);
        if beat.link == SETTINGS_REPORT {
            peer.equivalent = (beat.sequence == self.settings).then_some(beat.config);
            return Vec::new();
        }

        let link = peer
            .links
            .get_mut(usize::from(beat.link & !LOSS_REPORT))
            .filter(|link| link.address.is_some());
        let Some(link) = link else { return Vec::new() };
        if beat.link & LOSS_REPORT != 0 {
            link.estimator.on_loss_report(beat.sequence);
            return Vec::new();
        }

        // Clock drift distorts the round trip of a heartbeat that the peer has held for long.
        let echo = beat.echo.filter(|(_, held)| *held <= self.interval * 2);
        link.estimator.on_beat(
            beat.sequence,
            echo.map(|(sent, held)| now.longest_since(sent).saturating_sub(held)),
        );
        let was = link.state();
        let sample = Sample {
            sequence: beat.sequence,
            hears_us: beat.hears_you,
            echo: beat.echo,
        };
        link.last = Some((beat.sent, now));
        link.detector.on_beat(now, sample);
        if was != link.state() {
            vec![log_change(&peer.name, link, was.0, now)]
        } else {
            Vec::new()
        }
    }

    /// Returns the next heartbeat to write to the disk.
    pub fn disk_beat(&mut self, node: NodeId, boot: u64) -> DiskHeartbeat {
        self.sequence += 1;
        let is_alive_on_disk = |peer: &Peer| {
            peer.links
                .iter()
                .any(|link| link.address.is_none() && alive(link))
        };
        let hears = self
            .peers
            .iter()
            .filter(|(_, peer)| is_alive_on_disk(peer))
            .map(|(id, _)| *id)
            .collect();
        DiskHeartbeat {
            node,
            boot,
            sequence: self.sequence,
            config: self.digest,
            hears,
        }
    }

    /// Processes the heartbeats read in one disk round and returns state changes.
    pub fn on_disk(
        &mut self,
        now: Timestamp,
        me: NodeId,
        beats: &[DiskHeartbeat],
        elapsed: Duration,
    ) -> Vec<LinkStatus> {
        let mut events = Vec::new();
        for beat in beats {
            let Some(peer) = self.peers.get_mut(&beat.node) else {
                continue;
            };
            peer.config = Some(beat.config);
            for link in peer.links.iter_mut().filter(|link| link.address.is_none()) {
                let was = link.state();
                let sample = Sample {
                    sequence: beat.sequence,
                    hears_us: beat.hears.contains(&me),
                    echo: None,
                };
                link.detector.on_beat(now, sample);
                link.detector.round_trip = Some(elapsed);
                if was != link.state() {
                    events.push(log_change(&peer.name, link, was.0, now));
                }
            }
        }
        events
    }

    /// Applies timeouts and returns state changes.
    pub fn tick(&mut self, now: Timestamp) -> Vec<LinkStatus> {
        let mut events = Vec::new();
        for peer in self.peers.values_mut() {
            let working = peer
                .links
                .iter()
                .filter(|link| link.detector.health() <= Health::Suspect);
            let fastest = working.filter_map(|link| link.estimator.round_trip()).min();
            for link in &mut peer.links {
                link.estimator.compare(fastest);
                let was = link.detector.health();
                if link.detector.tick(now).is_some() {
                    events.push(log_change(&peer.name, link, was, now));
                }
            }
        }
        events
    }

    /// Returns the digest of a peer's configuration, or that of this node if their settings are the same.
    fn config_of(&self, peer: &Peer) -> Option<u64> {
        peer.config.map(|digest| {
            if peer.equivalent == Some(digest) {
                self.digest
            } else {
                digest
            }
        })
    }

    /// Returns whether `node` is a peer, and its heartbeats do not show the settings of this node.
    pub fn may_differ(&self, node: NodeId) -> bool {
        self.peers.get(&node).is_some_and(|peer| {
            !peer.links.iter().any(alive) || self.config_of(peer) != Some(self.digest)
        })
    }

    pub fn interval(&self) -> Duration {
        self.interval
    }

    /// Returns the state of every link.
    pub fn snapshot(&self, now: Timestamp) -> Vec<LinkStatus> {
        let one = |peer: &Peer, link: &Link| {
            let mut line = describe(&peer.name, link, None, now);
            // `hotspare doctor` compares the digests to detect configuration drift.
            line.config = self.config_of(peer).map(|digest| format!("{digest:016x}"));
            line
        };
        self.peers
            .values()
            .flat_map(|peer| peer.links.iter().map(move |link| one(peer, link)))
            .collect()
    }

    /// Returns the D-Bus object of each peer.
    pub fn bus_objects(&self) -> Vec<(String, Heartbeat1)> {
        self.peers.values().map(bus_object).collect()
    }

    /// Returns the status line for `systemctl status`.
    pub fn summary(&self) -> String {
        let one = |peer: &Peer| {
            let alive = peer.links.iter().filter(|link| alive(link)).count();
            let drift = if self
                .config_of(peer)
                .is_some_and(|digest| digest != self.digest)
            {
                ", different configuration"
            } else {
                ""
            };
            format!("{} {alive}/{} links{drift}", peer.name, peer.links.len())
        };
        self.peers.values().map(one).collect::<Vec<_>>().join("; ")
    }
}

fn alive(link: &Link) -> bool {
    link.detector.health() == Health::Alive
}

fn milliseconds(span: Duration) -> u64 {
    u64::try_from(span.as_millis()).unwrap_or(u64::MAX)
}

fn describe(peer: &str, link: &Link, was: Option<Health>, now: Timestamp) -> LinkStatus {
    let detector = &link.detector;
    LinkStatus {
        peer: peer.into(),
        link: link.name(),
        state: detector.health(),
        was,
        round_trip_usec: detector.round_trip.map(microseconds),
        loss_percent: detector.loss_percent(),
        hears_us: detector.hears_us,
        silent_ms: detector.silence(now).map(milliseconds),
        heard_ms: detector.last_seen_ago(now).map(milliseconds),
        config: None,
        quality: link.address.as_ref().map(|_| link.estimator.quality()),
    }
}

/// Writes the change to the journal and returns it as an event.
fn log_change(peer: &str, link: &Link, was: Health, now: Timestamp) -> LinkStatus {
    let health = link.detector.health();
    let (id, priority) = match health {
        Health::Alive => (message_id::PEER_ALIVE, Priority::Info),
        Health::Late | Health::Suspect | Health::Unknown => (message_id::PEER_LATE, Priority::Info),
        Health::Dead => (message_id::PEER_DEAD, Priority::Notice),
    };
    let one_way = if health == Health::Alive && !link.detector.hears_us {
        ", but it misses our heartbeats"
    } else {
        ""
    };
    let message = format!(
        "{peer} over {}: {} (was {}){one_way}",
        link.name(),
        state_name(health),
        state_name(was)
    );

    let silence = link.detector.silence(now).unwrap_or_default();
    let fields = [
        ("PEER", peer.to_owned()),
        ("LINK", link.name()),
        ("STATE", state_name(health).to_owned()),
        ("SILENT_USEC", silence.as_micros().to_string()),
        ("REASON", format!("silent for {silence:?}")),
    ];
    record(id, priority, message, &fields);
    describe(peer, link, Some(was), now)
}

fn bus_object(peer: &Peer) -> (String, Heartbeat1) {
    let best = peer
        .links
        .iter()
        .map(|link| link.detector.health())
        .min()
        .unwrap_or(Health::Unknown);
    let links = peer.links.iter().map(|link| {
        let detector = &link.detector;
        let state = state_name(detector.health()).to_owned();
        (
            link.name(),
            state,
            detector.round_trip.map_or(0, microseconds),
            detector.loss_percent(),
            detector.hears_us,
        )
    });
    (
        peer.name.clone(),
        Heartbeat1 {
            state: state_name(best).into(),
            links: links.collect(),
        },
    )
}

fn microseconds(span: Duration) -> u64 {
    u64::try_from(span.as_micros()).unwrap_or(u64::MAX)
}
