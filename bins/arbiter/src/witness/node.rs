//! `hotspare node` on a standalone witness: the requests of `remote/protocol.rs` that concern a voter.

use super::{DIRECTORY, Lock, SPARE_KEY, STATE, ensure_durable, poll, status};
use hotspare_config::{Config, PATH};
use hotspare_core::joining::JoinStage;
use hotspare_daemon::clock::unix_time;
use hotspare_daemon::clusters::{self, ClusterSelector};
use hotspare_daemon::{Exit, Failure, identity, say};
use hotspare_host::atomic_file;
use hotspare_local::status::voter::{self, ClusterStatus, VotingState};
use hotspare_local::{ControlError, OTHER_VOTERS};
use hotspare_protocol::revisions;
use hotspare_voter::safeguards::{register_refusals, voter_refusals};
use hotspare_wire::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::io::{self, BufRead, ErrorKind, Read};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The maximum size of a request, which may contain a JSON-encoded configuration.
const REQUEST_MAX: u64 = 4 * hotspare_config::limits::FILE as u64;
/// How long the arbiter may take to start, stop or answer.
const TIMEOUT: Duration = Duration::from_secs(30);
const NOT_RUNNING: &str = "`hotspare witness` is not running; start it on that machine";

/// A request from another node.
#[derive(Debug, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case")]
pub enum Request {
    #[serde(rename = "look")]
    Facts,
    Check {
        text: String,
    },
    #[serde(rename = "foresee")]
    Predict {
        text: String,
    },
    Key,
    SpareKey,
    #[serde(rename = "leads")]
    PrimaryGroups,
    Lock,
    ConfigState,
    Install {
        text: String,
    },
    Apply,
    Start,
    Record {
        number: u64,
        text: String,
    },
    VoterStatus,
    Leave,
    Host {
        act: HostAction,
    },
    Session,
    #[serde(other)]
    Unsupported,
}

/// A step of `hotspare setup`.
#[derive(Debug, Deserialize)]
#[serde(tag = "act", rename_all = "kebab-case")]
pub enum HostAction {
    /// Leaves the cluster, and restores the file `text`.
    Withdraw { text: Option<String> },
    #[serde(other)]
    Unsupported,
}

#[derive(Deserialize)]
struct Envelope {
    #[serde(flatten)]
    request: Request,
    recipient: Option<Recipient>,
}

/// The identity that the caller expects.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Recipient {
    name: Option<String>,
    keys: Vec<String>,
    /// The public keys of all nodes.
    cluster: BTreeSet<String>,
    cluster_names: BTreeSet<String>,
}

/// Reads one request line, handles it and prints the reply.
pub(super) fn serve() -> Result<Exit, Failure> {
    let mut line = String::new();
    io::stdin()
        .lock()
        .take(REQUEST_MAX)
        .read_line(&mut line)
        .map_err(Exit::IoErr.context("cannot read the request"))?;
    let Envelope { request, recipient } =
        serde_json::from_str(&line).map_err(Exit::Usage.context("invalid request"))?;
    if matches!(request, Request::Session) {
        // After this status, the caller sends the steps that need no recovery without a session.
        return Ok(Exit::Usage);
    }
    let reply = select(recipient, &request).and_then(|file| handle(request, &file));
    say!(
        "{}",
        reply.unwrap_or_else(|failure| json!({"is": "refused", "reason": failure.message}))
    );
    Ok(Exit::Done)
}

/// Returns the configuration file that `request` is meant for.
fn select(recipient: Option<Recipient>, request: &Request) -> Result<PathBuf, Failure> {
    if recipient.is_none() && matches!(request, Request::Install { .. } | Request::Leave) {
        clusters::ensure_unambiguous()?;
    }

    let recipient = recipient.unwrap_or_default();
    let selector = ClusterSelector {
        names: &recipient.cluster_names,
        keys: &recipient.cluster,
    };
    let file = selector.select(&clusters::installed(), || false)?;
    recipient.verify(request, &file).map(|()| file)
}

fn refusal(message: impl std::fmt::Display) -> Failure {
    Failure::new(Exit::No, message)
}

impl Recipient {
    /// Fails if `request` is meant for another machine.
    fn verify(&self, request: &Request, file: &Path) -> Result<(), Failure> {
        let Some(name) = &self.name else {
            return Ok(());
        };
        let has_key = [identity::KEY, SPARE_KEY]
            .into_iter()
            .flat_map(public_key)
            .any(|key| self.keys.contains(&key));
        let host = identity::host_name()?;
        let has_name = host == *name || host.split('.').next() == Some(name.as_str());
        // A caller that has missed a change of this key must be able to catch up.
        let catches_up = matches!(request, Request::Lock | Request::ConfigState)
            && hotspare_config::load(file).is_ok_and(|config| {
                config.nodes.iter().any(|node| {
                    self.cluster
                        .contains(&identity::format_public_key(&node.key))
                })
            });
        if has_key || has_name && (self.keys.is_empty() || catches_up) {
            return Ok(());
        }
        Err(refusal(format!(
            "the machine at this ssh destination, {host}, does not have the key of {name}\nIf it is another machine, \
             correct the destination. If {name} was reinstalled, run: hotspare replace-node {name}"
        )))
    }
}

/// Handles a request for the cluster in `file`.
fn handle(request: Request, file: &Path) -> Result<Value, Failure> {
    let text_reply = |text: String| Ok(json!({"is": "text", "text": text}));
    match request {
        Request::Facts => return facts(file),
        Request::Check { text } => {
            parse(&text)?;
            let lines = Vec::from_iter((!is_supervised()?).then_some(NOT_RUNNING));
            return Ok(json!({"is": "wrong", "lines": lines}));
        }
        Request::Predict { text } => {
            let config = parse(&text)?;
            let me = identity::this_node(&config, None)?;
            if public_key(SPARE_KEY).ok() != Some(identity::format_public_key(&me.key)) {
                identity::load_key(&config, me)?;
            }
            let before = hotspare_config::load(file).ok();
            let reply = voter::query(&before.as_ref().unwrap_or(&config).cluster, TIMEOUT);
            // The arbiter may run for other clusters only.
            if file.exists() || !matches!(reply, Ok(None)) {
                check_change(before.as_ref(), &config, reply)?;
            }
            let problems = register_refusals(
                before.as_ref().unwrap_or(&config),
                &config,
                me,
                Path::new(STATE),
            );
            if !problems.is_empty() {
                return Err(refusal(problems.join("\n")));
            }
        }
        Request::Key if Path::new(identity::KEY).exists() => {
            return text_reply(public_key(identity::KEY)?);
        }
        Request::Key => return text_reply(generate_key(identity::KEY)?),
        Request::SpareKey => {
            clusters::ensure_key_is_unshared()?;
            return text_reply(generate_key(SPARE_KEY)?);
        }
        Request::PrimaryGroups => return text_reply(String::new()),
        Request::VoterStatus => return text_reply(json!(status(file).ok()).to_string()),
        Request::Lock => {
            let busy =
                "another command is changing the configuration; try again when it has finished";
            let _lock = Lock::Change.try_acquire()?.ok_or_else(|| refusal(busy))?;
            say!("ready");
            let _ = io::copy(&mut io::stdin(), &mut io::sink());
        }
        Request::ConfigState => {
            let active = read_config(file)?;
            let all = active
                .as_ref()
                .map(|text| revisions::record(&revisions::path(file), None, text));
            let all = all.transpose()?.unwrap_or_default();
            return Ok(
                json!({"is": "config-state", "active": active.unwrap_or_default(), "revisions": all}),
            );
        }
        Request::Record { number, text } => {
            if status(file).is_ok_and(|status| status.config == Some(digest(&text))) {
                remove(Path::new(SPARE_KEY), std::fs::remove_file)?;
            }
            revisions::record(&revisions::path(file), Some(number), &text)?;
        }
        Request::Install { text } => install(file, &text)?,
        Request::Apply if !is_supervised()? => say!("warning: {NOT_RUNNING}"),
        Request::Start if !is_supervised()? => return Err(refusal(NOT_RUNNING)),
        Request::Apply | Request::Start => wait_for_arbiter(file)?,
        Request::Leave => leave(file)?,
        Request::Host {
            act: HostAction::Withdraw { text },
        } => {
            leave(file)?;
            text.map_or(Ok(()), |text| install(file, &text))?;
        }
        Request::Host { .. } | Request::Session | Request::Unsupported => {
            return Err(refusal("it is a standalone witness, which only votes"));
        }
    }
    Ok(json!({"is": "done"}))
}

/// Parses a configuration, and refuses one that needs more than a voter on this machine.
fn parse(text: &str) -> Result<Config, Failure> {
    let config = Config::parse(PATH, text).map_err(|problems| refusal(problems.render(false)))?;
    if let Some(group) = config
        .groups_of(&identity::this_node(&config, None)?.name)
        .next()
    {
        return Err(refusal(format!(
            "it is a standalone witness, and cannot be a candidate of {}",
            group.name
        )));
    }
    Ok(config)
}

/// Refuses an unsafe change. This may be the only reachable voter that knows of a lease.
///
/// `before` is `None` if the file is missing or invalid, in which case a running arbiter keeps its previous configuration.
fn check_change(
    before: Option<&Config>,
    after: &Config,
    reply: Result<Option<ClusterStatus>, ControlError>,
) -> Result<(), Failure> {
    let is_running = reply.is_ok();
    let voter = match reply {
        Ok(voter) => voter,
        Err(ControlError::Absent { .. }) => None,
        Err(error) => {
            let help = "Try again, or restart `hotspare witness`.";
            return Err(refusal(format!(
                "cannot check the change: the voter does not answer ({error})\n{help}"
            )));
        }
    };
    let is_active = voter
        .as_ref()
        .is_some_and(|voter| voter.config == Some(format!("{:016x}", after.digest)));
    let problems = match before {
        Some(before) => voter_refusals(before, after, voter.as_ref()),
        None if is_active || !is_running => Vec::new(),
        None => vec![format!(
            "cannot check the change: {PATH} is invalid, and the voter runs with an earlier version\nRestore that \
             version, or restart `hotspare witness`."
        )],
    };
    if problems.is_empty() {
        Ok(())
    } else {
        Err(refusal(problems.join("\n")))
    }
}

fn digest(text: &str) -> String {
    hotspare_daemon::active_config::digest_of(text.as_bytes())
}

fn read_config(file: &Path) -> Result<Option<String>, Failure> {
    match std::fs::read_to_string(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read
            .map(Some)
            .map_err(Exit::IoErr.context(format!("cannot read {}", file.display()))),
    }
}

fn install(file: &Path, text: &str) -> Result<(), Failure> {
    parse(text)?;
    write(file, text)
}

fn write(path: &Path, text: &str) -> Result<(), Failure> {
    let failed = || Exit::CantCreate.context(format!("cannot write {}", path.display()));
    atomic_file::create_directory(path.parent().unwrap_or(path)).map_err(failed())?;
    ensure_durable(Path::new(DIRECTORY))?;
    atomic_file::write(path, text.as_bytes(), 0o600).map_err(failed())
}

fn remove<'a>(path: &'a Path, remove: fn(&'a Path) -> io::Result<()>) -> Result<(), Failure> {
    match remove(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(refusal(format!(
            "cannot remove {}: {error}",
            path.display()
        ))),
        _ => Ok(()),
    }
}

fn public_key(path: &str) -> Result<String, Failure> {
    let key = identity::read_key(Path::new(path))
        .map_err(Exit::IoErr.context(format!("cannot read {path}")))?;
    key.map(|key| identity::format_key(&key).1)
        .ok_or_else(|| refusal(format!("{path} does not hold a key")))
}

fn generate_key(path: &str) -> Result<String, Failure> {
    let (private, public) = identity::format_key(&Key::generate());
    write(Path::new(path), &private).map(|()| public)
}

fn is_supervised() -> Result<bool, Failure> {
    Ok(Lock::Supervisor.try_acquire()?.is_none())
}

fn timed_out(action: &str) -> Failure {
    refusal(format!(
        "the arbiter did not {action}\nFor the cause, read the output of `hotspare witness`."
    ))
}

/// Waits until the arbiter runs with the configuration file.
fn wait_for_arbiter(file: &Path) -> Result<(), Failure> {
    let config = hotspare_config::load(file)?;
    if !config.runs_voter(&identity::this_node(&config, None)?.name) {
        return Ok(());
    }
    let wanted = Some(format!("{:016x}", config.digest));
    let loaded = poll(TIMEOUT, || {
        Ok(status(file).ok().filter(|status| status.config == wanted))
    })?;
    check_voter_list(&loaded.ok_or_else(|| timed_out("start"))?)
}

/// Fails if the configured voters differ from those in a register, so that the arbiter does not vote.
fn check_voter_list(voter: &ClusterStatus) -> Result<(), Failure> {
    let mut states = voter.groups.iter().map(|group| &group.state);
    if states
        .any(|state| matches!(state, VotingState::Refused { refused } if refused == OTHER_VOTERS))
    {
        return Err(refusal(format!(
            "the witness does not vote: {PATH} lists other voters than its registers\nCopy the configuration from a \
             working node. To change the voters, see `hotspare voters --help` on a candidate."
        )));
    }
    Ok(())
}

/// Removes the configuration, which ends its votes, and then the cluster's registers.
fn leave(file: &Path) -> Result<(), Failure> {
    let Some(text) = read_config(file)? else {
        return Ok(());
    };
    let cluster = hotspare_config::load(file)?.cluster;
    write(&file.with_added_extension("backup"), &text)?;
    remove(file, std::fs::remove_file)?;

    let has_left = || {
        Ok(matches!(voter::query(&cluster, TIMEOUT), Ok(None))
            || Lock::Registers.try_acquire()?.is_some())
    };
    poll(TIMEOUT, || has_left().map(|left| left.then_some(())))?
        .ok_or_else(|| timed_out("stop"))?;
    remove(&revisions::path(file), std::fs::remove_file)?;
    remove(&Path::new(STATE).join(&cluster), std::fs::remove_dir_all)
}

/// Returns the reply to [`Request::Facts`].
///
/// # Errors
/// Fails if the host name or the configuration file is unreadable.
pub fn facts(file: &Path) -> Result<Value, Failure> {
    let status = status(file).ok();
    let knows_no_primary = match &status {
        Some(status) => status.groups.iter().all(|group| match &group.state {
            VotingState::Voting(record) => record.epoch == 0,
            VotingState::Joining { joining, .. } => *joining != JoinStage::Returning,
            VotingState::Refused { .. } => false,
        }),
        None => !clusters::has_registers(file, Path::new(STATE)),
    };
    Ok(json!({
        "is": "facts",
        "standalone": true,
        "host": identity::host_name()?,
        "key": public_key(identity::KEY).ok(),
        "version": env!("CARGO_PKG_VERSION"),
        "clock": unix_time(),
        "systemd": 0,
        "keywords": hotspare_config::KEYWORDS,
        "networks": networks(),
        "text": read_config(file)?,
        "clusters": clusters::texts(),
        "runs": status.is_some(),
        "knows_no_primary": knows_no_primary,
        "installed": [], "active": [], "busy": [], "taken": [],
    }))
}

/// Lists the interfaces, each with an address and prefix length at which other nodes can reach this host.
fn networks() -> Vec<(String, String)> {
    let ip = |address: nix::sys::socket::SockaddrStorage| {
        let v4 = address.as_sockaddr_in().map(|it| IpAddr::from(it.ip()));
        v4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))
    };
    let network = |item: nix::ifaddrs::InterfaceAddress| {
        let address = ip(item.address?)?;
        let prefix = match ip(item.netmask?)? {
            IpAddr::V4(mask) => mask.to_bits().count_ones(),
            // DHCPv6 assigns /128 addresses from a /64 network.
            IpAddr::V6(mask) if mask.to_bits() == u128::MAX => 64,
            IpAddr::V6(mask) => mask.to_bits().count_ones(),
        };
        let is_local = address.is_loopback()
            || matches!(address, IpAddr::V6(ip) if ip.is_unicast_link_local());
        (!is_local).then(|| (item.interface_name, format!("{address}/{prefix}")))
    };
    nix::ifaddrs::getifaddrs()
        .into_iter()
        .flatten()
        .filter_map(network)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_local::status::voter::{VoterGroup, VoterRecord};

    #[test]
    fn neither_the_holders_key_nor_the_cluster_name_changes_under_a_lease() {
        let before = Config::parse(
            PATH,
            include_str!("../../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let mut rekeyed = before.clone();
        rekeyed.nodes[0].key = [7; 32];
        let renamed = Config {
            cluster: "other".into(),
            ..before.clone()
        };
        for holder in [Some("alpha"), None] {
            let state = VotingState::Voting(VoterRecord {
                holder: holder.map(Into::into),
                ..VoterRecord::default()
            });
            let group = VoterGroup {
                name: "default".into(),
                state,
                reports: vec![],
                served_ms: None,
                reachability: None,
            };
            let voter = ClusterStatus {
                groups: vec![group],
                ..ClusterStatus::default()
            };
            let accepted = [&before, &rekeyed, &renamed]
                .map(|after| check_change(Some(&before), after, Ok(Some(voter.clone()))).is_ok());
            assert_eq!(accepted, [true, holder.is_none(), holder.is_none()]);
        }
    }

    #[test]
    fn a_change_that_cannot_be_checked_is_refused() {
        let config = Config::parse(
            PATH,
            include_str!("../../../../kdl-examples/three-node.kdl"),
        )
        .unwrap();
        let running = |digest: u64| ClusterStatus {
            config: Some(format!("{digest:016x}")),
            ..ClusterStatus::default()
        };
        let absent = ControlError::Absent {
            daemon: "",
            path: String::new(),
            source: ErrorKind::NotFound.into(),
        };
        assert!(
            check_change(
                Some(&config),
                &config,
                Err(ControlError::Slow { seconds: 1 })
            )
            .is_err()
        );
        assert!(check_change(None, &config, Ok(Some(running(!config.digest)))).is_err());
        assert!(
            check_change(None, &config, Ok(None)).is_err(),
            "the cluster is renamed"
        );
        assert!(
            check_change(None, &config, Ok(Some(running(config.digest)))).is_ok(),
            "the file is repaired"
        );
        assert!(
            check_change(None, &config, Err(absent)).is_ok(),
            "a new witness"
        );
    }

    #[test]
    fn a_refused_voter_list_is_an_error() {
        let is_accepted = |state: VotingState| {
            let group = VoterGroup {
                name: "default".into(),
                state,
                reports: vec![],
                served_ms: None,
                reachability: None,
            };
            check_voter_list(&ClusterStatus {
                groups: vec![group],
                ..ClusterStatus::default()
            })
            .is_ok()
        };
        assert!(is_accepted(VotingState::Voting(VoterRecord::default())));
        assert!(!is_accepted(VotingState::Refused {
            refused: OTHER_VOTERS.into()
        }));
    }
}
