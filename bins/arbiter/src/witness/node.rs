//! `hotspare node` on a standalone witness: the requests of the node protocol that concern a voter.

use super::{CONFIG_DIR, Lock, SPARE_KEY, WITNESS_STATE, admitted, ensure_durable, poll, status};
use hotspare_config::{Config, PATH};
use hotspare_daemon::active_config::digest_of;
use hotspare_daemon::admission::Origin;
use hotspare_daemon::clusters;
use hotspare_daemon::{identity, say};
use hotspare_ipc::status::voter::{self, ClusterStatus};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, paths};
use hotspare_remote_protocol::recipient::{Machine, Recipient};
use hotspare_remote_protocol::revisions::{self, ConfigState};
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::standalone::{Incoming, encode};
use hotspare_remote_protocol::{Facts, NodeReply, NodeRequest, transport};
use hotspare_wire::Key;
use serde_json::json;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// How long the arbiter may take to start, stop or answer.
const TIMEOUT: Duration = Duration::from_secs(30);
const ONLY_VOTES: &str = "it is a standalone witness, which only votes";
const NOT_RUNNING: &str = "`hotspare witness` is not running; start it on that machine";

/// Reads one request line, handles it and prints the reply.
pub(super) fn serve() -> Result<Exit> {
    let line = transport::read_line().reading("the request")?;
    let incoming: Incoming = serde_json::from_str(&line).context(Exit::Usage, "invalid request")?;
    if incoming.is_session() {
        // After this status, the caller sends the steps that need no recovery without a session.
        return Ok(Exit::Usage);
    }
    let request = incoming.request().context(Exit::Usage, "invalid request")?;

    let reply = select(incoming.recipient, request.as_ref())
        .and_then(|file| handle(request.context(Exit::No, ONLY_VOTES)?, &file));
    say!("{}", encode(&reply.unwrap_or_else(NodeReply::from)));
    Ok(Exit::Done)
}

/// Returns the configuration file that `request` is meant for.
fn select(recipient: Option<Recipient>, request: Option<&NodeRequest>) -> Result<PathBuf> {
    let recipient = Recipient::require(recipient)?;
    let file = recipient
        .selector()
        .select(&clusters::installed(), || false)?;
    verify(&recipient, request, &file, &[paths::KEY, SPARE_KEY]).map(|()| file)
}

/// Fails if `request` is meant for another machine than the one with these files.
fn verify(
    recipient: &Recipient,
    request: Option<&NodeRequest>,
    file: &Path,
    key_files: &[&str],
) -> Result {
    let Some(name) = &recipient.name else {
        return Ok(());
    };
    let keys = key_files.iter().copied().flat_map(public_key);
    let machine = Machine::local(keys, hotspare_config::load(file).ok().as_ref())?;
    ensure!(
        machine.accept(recipient, request).is_ok(),
        No,
        "the machine at this ssh destination, {}, does not have the key of {name}",
        machine.host,
        help = "If it is another machine, correct the destination. If {name} was reinstalled, \
                run: hotspare replace-node {name}"
    );
    Ok(())
}

/// Handles a request for the cluster in `file`.
fn handle(request: NodeRequest, file: &Path) -> Result<NodeReply> {
    match request {
        NodeRequest::Facts { .. } => return facts(file),
        NodeRequest::Check { text } => {
            parse(&text)?;
            let problem = (!is_supervised()?).then(|| NOT_RUNNING.to_owned().into());
            return Ok(NodeReply::problems(Vec::from_iter(problem)));
        }
        NodeRequest::Predict { text } => predict(file, &text)?,

        NodeRequest::Key if Path::new(paths::KEY).exists() => {
            return Ok(public_key(paths::KEY)?.into());
        }
        NodeRequest::Key => return Ok(generate_key(paths::KEY)?.into()),
        NodeRequest::SpareKey => {
            clusters::ensure_key_is_unshared()?;
            return Ok(generate_key(SPARE_KEY)?.into());
        }
        NodeRequest::PrimaryGroups => return Ok(String::new().into()),
        NodeRequest::VoterStatus => return Ok(json!(status(file).ok()).to_string().into()),

        NodeRequest::Lock => {
            let _lock = Lock::Change
                .try_acquire()?
                .context(Exit::No, hotspare_ipc::activation::LOCK_IS_BUSY)?;
            hotspare_daemon::say!("{}", transport::READY);
            transport::wait_while_caller_is_alive();
        }
        NodeRequest::ConfigState => {
            let mut state = ConfigState::default();
            if let Some(text) = read_config(&admitted::active(file))? {
                state.revisions = revisions::record(&revisions::path(file), None, &text)?;
                state.active = text;
            }
            return Ok(NodeReply::ConfigState(state));
        }
        NodeRequest::Record { number, text } => {
            if status(file).is_ok_and(|status| status.config == Some(digest_of(text.as_bytes()))) {
                remove(Path::new(SPARE_KEY), std::fs::remove_file)?;
            }
            revisions::record(&revisions::path(file), Some(number), &text)?;
        }

        NodeRequest::Install { text, .. } => install(file, &text)?,
        NodeRequest::Start if !is_supervised()? => fail!(No, "{NOT_RUNNING}"),
        NodeRequest::Apply | NodeRequest::Start => {
            admitted::save(file, |_| Ok(()))?;
            if is_supervised()? {
                wait_for_arbiter(file)?;
            } else {
                say!("warning: {NOT_RUNNING}");
            }
        }
        NodeRequest::Leave { .. } => leave(file)?,
        NodeRequest::Host {
            act: HostAction::Withdraw { text, .. },
        } => {
            leave(file)?;
            text.map_or(Ok(()), |text| install(file, &text))?;
        }
        _ => fail!(No, "{ONLY_VOTES}"),
    }
    Ok(NodeReply::Done)
}

/// Fails if the voter could not follow a change to `text` safely.
fn predict(file: &Path, text: &str) -> Result {
    let config = parse(text)?;
    let me = identity::this_node(&config, None)?;
    if public_key(SPARE_KEY).ok() != Some(identity::format_public_key(&me.key)) {
        identity::load_key(&config, me)?;
    }

    admitted::check(file, &config, Origin::Rollout)
}

/// Parses a configuration, and refuses one that needs more than a voter on this machine.
fn parse(text: &str) -> Result<Config> {
    let config = Config::parse(PATH, text)
        .map_err(|problems| Failure::new(Exit::No, problems.render(false)))?;
    if let Some(group) = config
        .groups_of(&identity::this_node(&config, None)?.name)
        .next()
    {
        fail!(
            No,
            "it is a standalone witness, and cannot be a candidate of {}",
            group.name
        );
    }
    Ok(config)
}

fn read_config(file: &Path) -> Result<Option<String>> {
    let text = hotspare_config::read(file).map(|bytes| hotspare_config::decode(&bytes));
    files::if_exists(text).reading(file)
}

fn install(file: &Path, text: &str) -> Result {
    parse(text)?;
    write(file, text)
}

fn write(path: &Path, text: &str) -> Result {
    atomic_file::create_directory(path.parent().unwrap_or(path)).writing(path)?;
    ensure_durable(Path::new(CONFIG_DIR))?;
    files::write(path, text, 0o600)
}

fn remove<'a>(path: &'a Path, remove: fn(&'a Path) -> io::Result<()>) -> Result {
    files::if_exists(remove(path))
        .cannot(Exit::No, "remove", path)
        .map(drop)
}

fn public_key(path: &str) -> Result<String> {
    let key = identity::read_key(Path::new(path)).reading(path)?;
    key.map(|key| identity::format_key(&key).1)
        .ok_or_else(|| failure!(No, "{path} does not hold a key"))
}

fn generate_key(path: &str) -> Result<String> {
    let (private, public) = identity::format_key(&Key::generate());
    write(Path::new(path), &private).map(|()| public)
}

fn is_supervised() -> Result<bool> {
    Ok(Lock::Supervisor.try_acquire()?.is_none())
}

fn timed_out(action: &str) -> Failure {
    failure!(
        No,
        "the arbiter did not {action}",
        help = "For the cause, read the output of `hotspare witness`."
    )
}

/// Waits until the arbiter runs with the configuration file.
fn wait_for_arbiter(file: &Path) -> Result {
    let config = hotspare_config::load(&admitted::active(file))?;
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
fn check_voter_list(voter: &ClusterStatus) -> Result {
    if voter.has_other_voters() {
        fail!(
            No,
            "the witness does not vote: {PATH} lists other voters than its registers",
            help = "Replace it with /etc/hotspare/last-good of a working node, which includes the \
                    cluster's records."
        );
    }
    Ok(())
}

/// Removes the configuration, which ends its votes, and then the cluster's registers.
fn leave(file: &Path) -> Result {
    let Some(text) = read_config(file)? else {
        return Ok(());
    };
    let cluster =
        hotspare_daemon::active_config::find(file, hotspare_daemon::active_config::parse)?
            .config
            .cluster;
    write(&file.with_added_extension("backup"), &text)?;
    remove(file, std::fs::remove_file)?;
    remove(&admitted::path(file), std::fs::remove_file)?;

    let has_left = || {
        Ok(matches!(voter::query(&cluster, TIMEOUT), Ok(None))
            || Lock::Registers.try_acquire()?.is_some())
    };
    poll(TIMEOUT, || has_left().map(|left| left.then_some(())))?
        .ok_or_else(|| timed_out("stop"))?;
    remove(&revisions::path(file), std::fs::remove_file)?;
    remove(
        &Path::new(WITNESS_STATE).join(&cluster),
        std::fs::remove_dir_all,
    )
}

fn facts(file: &Path) -> Result<NodeReply> {
    let voter = status(file).ok();
    Ok(NodeReply::Facts(Box::new(Facts {
        standalone: true,
        key: public_key(paths::KEY).ok(),
        text: read_config(file)?,
        runs: voter.is_some(),
        ..Facts::local(file, voter.as_ref(), Path::new(WITNESS_STATE))?
    })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_ipc::OTHER_VOTERS;
    use hotspare_ipc::status::voter::{VoterGroup, VoterRecord, VotingState};

    #[test]
    fn a_reinstalled_witness_can_be_locked_and_removed() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("cluster.kdl");
        let key_file = format!("{}/node.key", directory.path().display());
        let host = identity::host_name().unwrap();
        let accepted = |name: &str| {
            let recipient = Recipient {
                name: Some(name.into()),
                keys: ["the lost key".into()].into(),
                ..Recipient::default()
            };
            [
                NodeRequest::Lock,
                NodeRequest::Leave {
                    keep: Vec::new(),
                    keeps_addresses: false,
                },
                NodeRequest::Apply,
            ]
            .map(|request| verify(&recipient, Some(&request), &file, &[&key_file]).is_ok())
        };

        assert_eq!(accepted(&host), [true, true, false]);
        assert_eq!(accepted("another-machine"), [false; 3]);

        std::fs::write(&key_file, identity::format_key(&Key::generate()).0).unwrap();
        assert_eq!(accepted(&host), [false; 3], "it has another key");
    }

    #[test]
    fn the_client_can_read_the_facts() {
        let directory = tempfile::tempdir().unwrap();
        let line = encode(&facts(&directory.path().join("cluster.kdl")).unwrap());
        let reply = serde_json::from_str(&line).unwrap();
        assert!(
            matches!(reply, NodeReply::Facts(facts) if facts.standalone && !facts.is_outdated())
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
