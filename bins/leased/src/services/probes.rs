//! What is known about a probe of a group.

use super::state::{Phase, Service};
use hotspare_config::{Probe, ProbeKind};
use nix::errno::Errno;
use std::time::{Duration, Instant};

pub struct WatchedProbe {
    pub unit: String,
    pub config: Probe,
    pub state: Service,
    /// The TCP port to which it connects, if its configuration shows that.
    pub port: Option<u16>,
    /// When it began to fail, or to start.
    pub failing_since: Option<Instant>,
    /// The last error since then, which a new run has not repeated yet.
    pub last_error: Option<(Errno, String)>,
}

impl WatchedProbe {
    pub fn new(unit: String, config: &Probe) -> Self {
        let port = match &config.kind {
            ProbeKind::Tcp(address) => Some(address.port()),
            ProbeKind::Http(url) => port_of(url),
            ProbeKind::Exec(words) => words.iter().find_map(|word| port_of(word)),
            ProbeKind::Ping(_) => None,
        };
        Self {
            unit,
            config: config.clone(),
            state: Service::default(),
            port,
            failing_since: None,
            last_error: None,
        }
    }

    pub fn update(&mut self, state: Service, now: Instant) {
        if state.phase == Phase::Stopped || state.is_active() && state.error.is_none() {
            self.failing_since = None;
            self.last_error = None;
        } else {
            self.failing_since.get_or_insert(now);
            self.last_error = state.error.clone().or(self.last_error.take());
        }
        self.state = state;
    }

    pub fn fails_with(&self, errno: Errno) -> bool {
        matches!(self.last_error, Some((last, _)) if last == errno)
    }

    /// Returns the time after which a result comes from a new check.
    pub fn round(&self) -> Duration {
        self.config.interval.max(self.config.timeout) + self.config.timeout
    }

    /// Returns the time by which a probe that is down now was certainly still passing.
    pub fn last_pass(&self) -> Option<Instant> {
        let config = &self.config;
        let detection = config.interval.max(config.timeout) * config.fall + config.timeout;
        let before_fall = self.state.left.and_then(|at| at.checked_sub(detection));
        before_fall.into_iter().chain(self.state.entered).max()
    }

    /// Returns when it last showed progress.
    pub fn progressed(&self, now: Instant) -> Option<Instant> {
        if matches!(self.config.kind, ProbeKind::Tcp(_)) {
            None // the kernel completes a handshake even for a hung server
        } else if self.state.is_active() {
            Some(self.failing_since.unwrap_or(now))
        } else {
            self.last_pass()
        }
    }
}

fn port_of(url: &str) -> Option<u16> {
    let (scheme, rest) = url.split_once("://")?;
    let authority = rest.split(['/', '?']).next()?;
    let explicit = authority
        .rsplit_once(':')
        .and_then(|(_, port)| port.parse().ok());
    match scheme {
        "http" => explicit.or(Some(80)),
        "https" => explicit.or(Some(443)),
        _ => explicit,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn finds_the_port_of_a_url() {
        let urls = [
            "http://[::1]/a:1",
            "https://shop",
            "http://[::1]:81?a",
            "-fs",
        ];
        assert_eq!(
            urls.map(super::port_of),
            [Some(80), Some(443), Some(81), None]
        );
    }
}
