//! Coordinates the steps of a volume command across the candidates of its group.

use super::edit::{parse, refusal};
use crate::remote::volume::{CopyPass, PROGRESS, PROGRESS_END, VolumeAction, VolumeState};
use crate::remote::{self, NodeReply, NodeRequest};
use crate::ui::progress::ProgressBar;
use hotspare_config::{Group, Volume};
use hotspare_daemon::{Exit, Failure};
use nix::sys::signal::{SigSet, Signal};
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// How long to wait for a state change, or for a resync that makes no progress.
const TIMEOUT: Duration = Duration::from_secs(180);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The state of a volume's replica on each node.
pub type StatesByNode = BTreeMap<String, VolumeState>;

/// A volume in a configuration, which may be a draft.
pub struct ClusterVolume {
    pub text: String,
    pub group: Group,
    pub volume: Volume,
    voters: Vec<String>,
    /// The candidates that have not been declared lost.
    pub nodes: Vec<String>,
}

impl ClusterVolume {
    pub fn new(text: String, name: &str) -> Result<ClusterVolume, Failure> {
        let config = parse(&text)?;
        let Some((group, volume)) = config.volume(name) else {
            let known: Vec<&str> = config.volumes().map(|(_, volume)| volume.name.as_str()).collect();
            let known = if known.is_empty() { "none".into() } else { known.join(", ") };
            return Err(Failure::new(Exit::Usage, format!("there is no volume \"{name}\" (volumes: {known})")));
        };
        let nodes = group.candidates.iter().filter(|name| !config.is_lost(name)).cloned().collect();
        Ok(ClusterVolume { text, group: group.clone(), volume: volume.clone(), voters: config.voters.clone(), nodes })
    }

    pub fn run(&self, node: &str, action: VolumeAction) -> Result<(), Failure> {
        self.query(node, action)
    }

    pub fn query<T: DeserializeOwned>(&self, node: &str, action: VolumeAction) -> Result<T, Failure> {
        self.call(node, action, |_| {})
    }

    pub fn with_progress<T: DeserializeOwned>(
        &self,
        node: &str,
        action: VolumeAction,
        label: &str,
    ) -> Result<T, Failure> {
        let mut bar = ProgressBar::new(label);
        bar.set(0);
        self.call(node, action, |percent| bar.set(percent.min(99))).inspect(|_| bar.set(100))
    }

    fn call<T: DeserializeOwned>(
        &self,
        node: &str,
        action: VolumeAction,
        mut report: impl FnMut(u64),
    ) -> Result<T, Failure> {
        let request = NodeRequest::Volume { text: self.text.clone(), name: self.volume.name.clone(), action };
        let mut call = remote::spawn(node, &request).map_err(|error| error.into_failure(node))?;
        let lines = std::iter::repeat_with(|| call.line()).take_while(|line| !line.is_empty() && line != PROGRESS_END);
        lines.filter_map(|line| line.strip_prefix(PROGRESS)?.parse().ok()).for_each(&mut report);
        match call.finish().map_err(|error| error.into_failure(node))? {
            NodeReply::Text { text } => {
                serde_json::from_str(&text).map_err(Exit::Protocol.context(format!("{node}: invalid reply")))
            }
            other => Err(Failure::new(Exit::Protocol, format!("{node}: unexpected reply {other:?}"))),
        }
    }

    pub fn state(&self, node: &str) -> Result<VolumeState, Failure> {
        self.query(node, VolumeAction::State)
    }

    pub fn states(&self) -> Result<StatesByNode, Failure> {
        self.nodes.iter().map(|node| Ok((node.clone(), self.state(node)?))).collect()
    }

    pub fn others<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a String> {
        self.nodes.iter().filter(move |other| *other != node)
    }

    pub fn primary(&self, states: &StatesByNode) -> Result<String, Failure> {
        let primary = states.iter().find(|(_, state)| state.is_primary()).map(|(node, _)| node.clone());
        primary.ok_or_else(|| {
            refusal(format!("group {} has no primary\nFor the reason, run: hotspare status", self.group.name))
        })
    }

    /// Returns the group's data generation as the voters have recorded it, if it has ever had data.
    pub fn generation(&self) -> Option<String> {
        let newest = self.voters.iter().filter_map(|voter| self.state(voter).ok()?.generation).max();
        newest.map(|(_, generation)| generation).filter(|generation| generation != "0")
    }

    /// Copies twice while the service runs, so that little is left for the last pass, which is returned.
    pub fn precopy(&self, node: &str, action: fn(CopyPass) -> VolumeAction) -> Result<VolumeAction, Failure> {
        let mut since = None;
        for label in ["copying the data", "copying recent changes"] {
            since = Some(self.with_progress(node, action(CopyPass { since, last: false }), label)?);
        }
        Ok(action(CopyPass { since, last: true }))
    }

    /// Stops the group on every node but `primary`, so that it cannot fail over.
    pub fn stop_standbys(&self, primary: &str) -> Result<(), Failure> {
        for node in self.others(primary) {
            if self.state(node)?.is_primary() {
                return Err(refusal(format!("{node} has become primary in place of {primary}")));
            }
            self.run(node, VolumeAction::StopGroup)?;
        }
        Ok(())
    }

    /// Runs `work`, which stops the group, and then starts it again on `primary` even if `work` has failed.
    pub fn with_downtime(&self, primary: &str, work: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
        let _guard = SignalGuard::new();
        let result = work();
        let restarted = self.start(primary);
        match (result, restarted) {
            (Err(first), Err(second)) => {
                Err(Failure::new(first.exit, format!("{}\n{}", first.message, second.message)))
            }
            (result, restarted) => result.and(restarted),
        }
    }

    /// Starts the group on `primary`, and then on the standbys.
    pub fn start(&self, primary: &str) -> Result<(), Failure> {
        eprintln!("hotspare: {primary}: starting group {}", self.group.name);
        let is_settled = |state: &VolumeState| {
            let holder = state.group.as_ref().and_then(|group| group.holder.as_ref());
            state.is_primary() || holder.is_some_and(|holder| holder != primary)
        };
        let started = self
            .run(primary, VolumeAction::StartGroup)
            .and_then(|()| self.wait(primary, "the group to start", is_settled));
        self.others(primary).map(|node| self.run(node, VolumeAction::StartGroup)).fold(started, Result::and)
    }

    pub fn wait(&self, node: &str, what: &str, is_done: impl Fn(&VolumeState) -> bool) -> Result<(), Failure> {
        let started = Instant::now();
        while !is_done(&self.state(node)?) {
            if started.elapsed() > TIMEOUT {
                return Err(timeout(node, what));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// Waits until the replica on `node` is up to date, for as long as its resync makes progress.
    pub fn wait_in_sync(&self, primary: &str, node: &str) -> Result<(), Failure> {
        let mut bar = ProgressBar::new(format!("syncing {} to {node}", self.volume.name));
        let asynchronous = self.volume.asynchronous.nodes.iter().any(|name| name == node);
        let (mut last_left, mut last_progress) = (None, Instant::now());
        while last_progress.elapsed() < TIMEOUT {
            let status = self.state(primary)?.replica;
            if let Some(peer) = status["copies"].as_array().into_iter().flatten().find(|peer| peer["node"] == node) {
                if peer["joined"] == true && (asynchronous || peer["counts"] == true) {
                    bar.set(100);
                    return Ok(());
                }
                let (left, total) = (peer["resync"]["bytes_left"].as_u64(), status["bytes"].as_u64().unwrap_or(1));
                if let Some(bytes) = left.filter(|_| left != last_left) {
                    bar.set((total.saturating_sub(bytes) * 100 / total.max(1)).min(99));
                    (last_left, last_progress) = (left, Instant::now());
                }
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(timeout(node, "its replica to resync"))
    }

    /// Discards the free space of a new volume, so that the initial sync skips it, and waits for that sync.
    pub fn finish_initial_sync(&self, primary: &str) -> Result<(), Failure> {
        if let Err(failure) = self.run(primary, VolumeAction::Trim) {
            eprintln!("hotspare: the initial sync includes the free space: {}", failure.message);
        }
        self.wait_all_in_sync(primary)
    }

    pub fn wait_all_in_sync(&self, primary: &str) -> Result<(), Failure> {
        self.others(primary).try_for_each(|node| self.wait_in_sync(primary, node))
    }
}

fn timeout(node: &str, what: &str) -> Failure {
    Failure::new(Exit::TempFail, format!("{node}: timed out waiting for {what}\nFor the reason, run: hotspare status"))
}

/// Fails if failover is paused, because a group that is stopped would then not start again.
pub fn ensure_not_paused(states: &StatesByNode) -> Result<(), Failure> {
    if states.values().any(|state| state.paused) {
        return Err(refusal("cannot restart the group while failover is paused\nRun this first: hotspare resume"));
    }
    Ok(())
}

/// Defers Ctrl-C and hangups, in this process and its children, so that they cannot leave the service stopped.
pub struct SignalGuard(SigSet);

impl SignalGuard {
    pub fn new() -> SignalGuard {
        let signals = SigSet::from_iter([Signal::SIGINT, Signal::SIGHUP]);
        let _ = signals.thread_block();
        SignalGuard(signals)
    }
}

impl Drop for SignalGuard {
    fn drop(&mut self) {
        let _ = self.0.thread_unblock();
    }
}
