//! The test client of a drill, which polls the service from another node and measures the longest outage.

use hotspare_config::{Group, ProbeKind};
use hotspare_os::prelude::*;
use hotspare_prober::check::Kind;
use serde::{Deserialize, Serialize};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The line that the test client prints once it is running. It is part of the protocol between nodes.
pub const READY_TOKEN: &str = "asks";
/// Time between requests. Requests may overlap.
const INTERVAL: Duration = Duration::from_millis(15);
/// Time after which a request counts as failed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// The test client's measurement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientOutage {
    pub asked: u64,
    pub failed: u64,
    /// The longest interval without a successful response.
    pub outage_ms: u64,
    /// The first error.
    pub why: String,
}

/// Accumulates the results of a drill's client requests.
struct Tally {
    measurement: ClientOutage,
    last_success: Instant,
}

impl Tally {
    fn record(&mut self, at: Instant, answer: Result<(), String>) {
        self.measurement.asked += 1;
        match answer {
            Ok(()) => self.close_gap(at),
            Err(why) => {
                self.measurement.failed += 1;
                if self.measurement.why.is_empty() {
                    self.measurement.why = why;
                }
            }
        }
    }

    /// Records the interval since the last success. Responses may arrive out of order.
    fn close_gap(&mut self, at: Instant) {
        let gap = at.saturating_duration_since(self.last_success).as_millis();
        self.measurement.outage_ms = self
            .measurement
            .outage_ms
            .max(u64::try_from(gap).unwrap_or(u64::MAX));
        self.last_success = self.last_success.max(at);
    }
}

/// Parses a target: a URL, an address and port to connect to, or an address to ping.
pub fn parse(text: &str) -> Result<Kind> {
    if text.starts_with("http://") || text.starts_with("https://") {
        return Ok(Kind::Http { url: text.into() });
    }
    let address = || {
        text.parse::<SocketAddr>()
            .map(|address| Kind::Tcp { address })
    };
    let ping = |_| text.parse::<IpAddr>().map(|address| Kind::Ping { address });
    address().or_else(ping).map_err(|_| {
        failure!(
            Usage,
            "invalid --client {text}: expected a URL, or an address and port such as \
             192.0.2.10:443"
        )
    })
}

/// Derives a target on the group's address from its probes, or else from the `port` that its services listen on.
pub fn default_target(group: &Group, port: Option<u16>) -> Option<String> {
    let address = group.addresses.first()?.net.ip();
    let probed = group.probes.iter().find_map(|probe| match &probe.kind {
        ProbeKind::Http(url) => {
            let (scheme, rest) = url.split_once("://")?;
            let (host, path) = rest.find('/').map_or((rest, "/"), |at| rest.split_at(at));
            let port = host
                .rsplit_once(':')
                .and_then(|(_, port)| port.parse().ok())
                .unwrap_or(if scheme == "https" { 443 } else { 80 });
            Some(format!(
                "{scheme}://{}{path}",
                SocketAddr::new(address, port)
            ))
        }
        ProbeKind::Tcp(place) => Some(SocketAddr::new(address, place.port()).to_string()),
        ProbeKind::Ping(_) | ProbeKind::Exec(_) => None,
    });

    let listens = || port.map(|port| SocketAddr::new(address, port).to_string());
    probed
        .or_else(listens)
        .or_else(|| Some(address.to_string()))
}

/// Sends one request.
pub fn check_once(client: &Kind) -> Result<(), String> {
    hotspare_prober::check::ask(client, TIMEOUT).map_err(|it| it.to_string())
}

/// Polls the target until `over` returns true.
pub fn sample(client: &Kind, mut over: impl FnMut() -> bool) -> ClientOutage {
    let tally = Arc::new(Mutex::new(Tally {
        measurement: ClientOutage::default(),
        last_success: Instant::now(),
    }));

    let mut next = Instant::now();
    while !over() {
        let client = client.clone();
        let shared = tally.clone();
        let ask = move || {
            let answer = check_once(&client);
            shared
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .record(Instant::now(), answer);
        };
        // If no thread can be started, skip this sample.
        let _ = std::thread::Builder::new().spawn(ask);
        next = (next + INTERVAL).max(Instant::now());
        std::thread::sleep(next.saturating_duration_since(Instant::now()));
    }

    let mut tally = tally.lock().unwrap_or_else(PoisonError::into_inner);
    tally.close_gap(Instant::now());
    tally.measurement.clone()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;
    use std::net::TcpListener;

    #[test]
    fn outage_is_the_longest_gap_between_successes() {
        let began = Instant::now();
        let at = |ms| began + Duration::from_millis(ms);
        let mut tally = Tally {
            measurement: ClientOutage::default(),
            last_success: began,
        };
        tally.record(at(10), Ok(()));
        tally.record(at(500), Err("refused".into()));
        tally.record(at(900), Err("no answer".into()));
        tally.record(at(1310), Ok(()));
        tally.record(at(1300), Ok(())); // overtaken
        tally.close_gap(at(1400));
        assert_eq!(
            tally.measurement,
            ClientOutage {
                asked: 5,
                failed: 2,
                outage_ms: 1300,
                why: "refused".into()
            }
        );
        tally.close_gap(at(3000));
        assert_eq!(tally.measurement.outage_ms, 1600, "it did not come back");
    }

    #[test]
    fn measures_a_service_that_stops() {
        // No other test uses this address, so none can take the port once it is closed.
        let listener = TcpListener::bind("127.77.1.1:0").unwrap();
        let client = parse(&listener.local_addr().unwrap().to_string()).unwrap();
        assert_eq!(check_once(&client), Ok(()));
        listener.accept().unwrap();
        listener.set_nonblocking(true).unwrap();
        let began = Instant::now();
        let mut listener = Some(listener);
        let mut accepted = Vec::new();
        let measurement = sample(&client, || {
            accepted.extend(
                listener
                    .as_ref()
                    .and_then(|listener| listener.accept().ok())
                    .map(|_| Instant::now()),
            );
            listener.take_if(|_| accepted.len() == 8);
            listener.is_none() && accepted[7].elapsed() > Duration::from_millis(1500)
        });
        // The eighth request started at least seven intervals after the first.
        let longest = began.elapsed().saturating_sub(INTERVAL * 7);
        let outage = Duration::from_millis(measurement.outage_ms);
        assert!(
            measurement.failed > 0 && measurement.asked >= measurement.failed + 8,
            "{measurement:?}"
        );
        assert!(
            (Duration::from_secs(1)..=longest).contains(&outage),
            "{measurement:?}, at most {longest:?}"
        );
    }

    #[test]
    fn default_target_is_the_probe_on_the_floating_address() {
        let text = include_str!("../../../kdl-examples/three-node.kdl");
        let with = |probe: &str| {
            let text = text.replace("probe \"http\" \"http://127.0.0.1/\" fall=3", probe);
            let config = Config::parse("three-node.kdl", &text)
                .unwrap_or_else(|wrong| panic!("{}", wrong.render(false)));
            let address = config.groups[0].addresses[0].net.ip().to_string();
            default_target(&config.groups[0], Some(5432))
                .unwrap()
                .replace(&address, "ADDRESS")
        };
        assert_eq!(
            with("probe \"http\" \"http://127.0.0.1:8080/health\""),
            "http://ADDRESS:8080/health"
        );
        assert_eq!(with("probe \"tcp\" \"127.0.0.1:25\""), "ADDRESS:25");
        assert_eq!(with(""), "ADDRESS:5432");
        assert_eq!(
            with("probe \"http\" \"https://localhost/\""),
            "https://ADDRESS:443/"
        );
        assert!(parse("ftp://192.0.2.10/").is_err() && parse("192.0.2.10:443").is_ok());
    }
}
