//! `hotspare node`: the remote end of cluster-wide commands such as `hotspare setup`.

#[macro_use]
extern crate hotspare_daemon;

pub mod facts;
mod leave;
mod other_cluster;
mod session;

use hotspare_checks::components;
use hotspare_cluster::{apply, impact, switchover};
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, clusters, identity, permissions};
use hotspare_host::atomic_file;
use hotspare_node::control::call;
use hotspare_node::edit::{self, parse, refusal};
use hotspare_node::revisions::{ConfigState, REPLACED_EDIT, RevisionStore};
use hotspare_node::{active, file, key, process};
use hotspare_remote::firewall::Firewall;
use hotspare_remote::recipient::{Machine, Recipient};
use hotspare_remote::session::HostAction;
use hotspare_remote::volume::PROGRESS_END;
use hotspare_remote::{Envelope, NodeReply, NodeRequest, READY, exchange, ports, quorum_disk};
use hotspare_status::timeline;
use hotspare_storage::service;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Locked by the command that is changing the configuration.
const LOCK: &str = "/run/hotspare-change.lock";

/// Reads one request line, handles it and prints the reply.
pub fn serve() -> Result<Exit, Failure> {
    let text = exchange::read_request()?;
    if text.is_empty() {
        exchange::greet(); // The caller tests its login.
    }
    let Envelope { request, recipient } = serde_json::from_str(&text)
        .map_err(Exit::Usage.context("this version does not support the request"))?;
    let file = select(recipient, &request);
    let reports_progress = request.reports_progress();
    let reply = match file {
        Ok(file) if file == Path::new(PATH) => handle(request),
        // Sessions belong to the machine's own cluster. After this status, the caller sends its steps without one.
        Ok(_) if matches!(request, NodeRequest::Session { .. }) => return Ok(Exit::Usage),
        file => file.and_then(|file| other_cluster::handle(&file, request, handle)),
    };
    if reports_progress {
        say!("{PROGRESS_END}");
    }
    let reply = reply.unwrap_or_else(|failure| NodeReply::Refused {
        reason: failure.message,
    });
    say!(
        "{}",
        serde_json::to_string(&reply).expect("serialization cannot fail")
    );
    Ok(Exit::Done)
}

/// Returns the configuration file that `request` is meant for.
fn select(recipient: Option<Recipient>, request: &NodeRequest) -> Result<PathBuf, Failure> {
    let leaves = matches!(request, NodeRequest::Leave { .. });
    if let Some(recipient) = &recipient {
        exchange::greet();
        Machine::local()?.accept(recipient, request)?;
    } else if leaves || matches!(request, NodeRequest::Install { .. }) {
        clusters::ensure_unambiguous()?;
    }

    edit::require_root()?;
    recipient
        .unwrap_or_default()
        .selector()
        .select(&clusters::installed(), || !leaves && is_switched_off())
}

/// Returns whether hotspare neither runs nor starts at boot.
fn is_switched_off() -> bool {
    let any = |state: &str, unit: &str| {
        process::output("systemctl", &[state, "-q", "hotspare-arbiter", unit]).is_some()
    };
    !any("is-active", "hotspare-leased") && !any("is-enabled", "hotspare.target")
}

/// Handles a request for the cluster in [`PATH`].
fn handle(request: NodeRequest) -> Result<NodeReply, Failure> {
    match request {
        NodeRequest::Facts {
            units,
            addresses,
            port,
        } => {
            session::wait_for_recovery();
            Ok(NodeReply::Facts(Box::new(crate::facts::gather(
                Path::new(PATH),
                &units,
                &addresses,
                port,
            )?)))
        }
        NodeRequest::Check { text } => {
            file::ensure_config_writable()?;
            let config = parse(&text)?;
            identity::this_node(&config, None)?;
            hotspare_checks::locations::ensure_safe(&config)?;
            if active::text().is_empty() {
                let _ = hotspare_checks::ensure_gateable(&config, None); // Prints warnings; its errors are also among the notes.
            }
            let lines = [
                components::missing(&config),
                hotspare_checks::notes(&config),
                hotspare_checks::network_errors(&config),
            ];
            Ok(NodeReply::Problems {
                lines: lines.concat(),
            })
        }
        NodeRequest::Predict { text } => {
            file::ensure_config_writable()?;
            check_key(&parse(&text)?)?;
            with_draft(&text, |draft| {
                impact::predict_as(draft, "the configuration", call)
            })
            .map(|_| NodeReply::Done)
        }
        NodeRequest::FenceStatus { text, name } => with_draft(&text, |draft| {
            // It exits with status 1 if a device does not answer, and still prints all of them.
            let output = Command::new("hotspare-fence")
                .arg("--config")
                .arg(draft)
                .args(["status", "--", &name])
                .output();
            let output = output.map_err(Exit::Unavailable.context("cannot run hotspare-fence"))?;
            Ok(NodeReply::Text {
                text: String::from_utf8_lossy(&output.stdout).into_owned(),
            })
        }),
        NodeRequest::Key => {
            let path = Path::new(identity::KEY);
            if !path.exists() {
                key::generate(path)?;
            }
            key::public(identity::KEY).map(|text| NodeReply::Text { text })
        }
        NodeRequest::SpareKey => {
            clusters::ensure_key_is_unshared()?;
            key::generate(Path::new(key::SPARE))?;
            key::public(key::SPARE).map(|text| NodeReply::Text { text })
        }
        NodeRequest::Read => Ok(NodeReply::Text {
            text: active::text(),
        }),
        NodeRequest::Lock => {
            let _lock = lock_configuration()?;
            wait_for_caller();
            Ok(NodeReply::Done)
        }
        NodeRequest::ConfigState => ConfigState::read().map(NodeReply::ConfigState),
        NodeRequest::Revision { number } => RevisionStore::system()
            .text(number)
            .map(|text| NodeReply::Text { text }),
        NodeRequest::Record { number, text } => {
            let _ = std::fs::remove_file(key::SPARE);
            RevisionStore::system()
                .record(number, &text)
                .map(|()| NodeReply::Done)
        }
        NodeRequest::Listen { token, tcp_ports } => {
            let listener = ports::ProbeListener::start(token, &tcp_ports);
            let listener =
                listener.map_err(Exit::OsErr.context("cannot listen for test packets"))?;
            wait_for_caller();
            Ok(NodeReply::Probes {
                arrived: listener.finish(),
                firewall: Firewall::active().map(|it| it.name()),
            })
        }
        NodeRequest::SendProbes { token, probes } => Ok(NodeReply::Probes {
            arrived: ports::send(token, &probes),
            firewall: None,
        }),
        NodeRequest::OpenPorts { text } => open_ports(&parse(&text)?).map(|()| NodeReply::Done),
        NodeRequest::Switchover { group, to } => {
            switchover::switchover(group, to).map(|_| NodeReply::Done)
        }
        NodeRequest::PrimaryGroups => Ok(NodeReply::Text {
            text: primary_groups().join("\n"),
        }),
        NodeRequest::Install { text, open } => install(&text, open),
        NodeRequest::Apply => apply::apply(call).map(|_| NodeReply::Done),
        NodeRequest::Start => {
            systemctl(&["daemon-reload"])?;
            if leave::votes_elsewhere() {
                systemctl(&["try-restart", "hotspare-arbiter.service"])?;
            }
            systemctl(&["enable", "--now", "hotspare.target"]).map(|()| NodeReply::Done)
        }
        NodeRequest::Status => {
            let status = call(&hotspare_local::ControlRequest::Status)?;
            Ok(NodeReply::Text {
                text: serde_json::to_string(&status).expect("serialization cannot fail"),
            })
        }
        NodeRequest::VoterStatus => Ok(NodeReply::Text {
            text: serde_json::json!(active::voter_status()).to_string(),
        }),
        NodeRequest::Journal { units } => {
            timeline::journal(&units).map(|text| NodeReply::Text { text })
        }
        NodeRequest::Moves { group } => {
            timeline::local_history(&group).map(|moves| NodeReply::Moves { moves })
        }
        NodeRequest::Drill { act } => hotspare_drill::agent::execute(act),
        NodeRequest::Volume {
            text,
            name,
            action,
            disk,
        } => hotspare_storage::handle(&text, &name, action, disk)
            .map(|text| NodeReply::Text { text }),
        NodeRequest::Footprint { group, act, draft } => {
            hotspare_footprint::handle(&group, act, draft.as_deref())
                .map(|text| NodeReply::Text { text })
        }
        NodeRequest::Database { unit } => {
            let program = components::find_program("hotspare-database").ok_or_else(|| {
                Failure::new(
                    Exit::Unavailable,
                    "install the component databases (hotspare-databases)",
                )
            })?;
            process::run(&program.to_string_lossy(), &["inspect", "--", &unit])
                .map(|text| NodeReply::Text { text })
        }
        NodeRequest::QuorumDisk { text, device, act } => {
            quorum_disk::handle(&parse(&text)?, &device, act).map(|text| NodeReply::Text { text })
        }
        NodeRequest::Leave { keep } => leave::leave(&keep).map(|()| NodeReply::Done),
        NodeRequest::Restarts { units } => Ok(NodeReply::Text {
            text: hotspare_node::units::restarts(&units).to_string(),
        }),
        NodeRequest::Session { id, act } => session::handle(id, act, handle),
        NodeRequest::Host { act } => handle_host(act).map(|()| NodeReply::Done),
    }
}

/// Calls `action` with a temporary file that contains `text`.
fn with_draft<T>(
    text: &str,
    action: impl FnOnce(&Path) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let draft = &PathBuf::from(format!("/run/hotspare-draft-{}.kdl", std::process::id()));
    atomic_file::write(draft, text.as_bytes(), 0o600)
        .map_err(Exit::CantCreate.context("cannot write a draft"))?;
    let result = action(draft);
    let _ = std::fs::remove_file(draft);
    result
}

fn handle_host(action: HostAction) -> Result<(), Failure> {
    match action {
        HostAction::StopGroup { group } => service::stop_group(&group),
        HostAction::StartGroup {
            group,
            promote: false,
        } => service::start_group(&group),
        HostAction::StartGroup {
            group,
            promote: true,
        } => service::start_primary(&group),
        HostAction::Configure { before, text } => configure(&before, &text),
        HostAction::Enable => systemctl(&["enable", "--no-reload", "hotspare.target"]),
        HostAction::CheckUnits { units } => service::check_units(&units),
        HostAction::Withdraw {
            database,
            units,
            text,
        } => {
            leave::withdraw(database.as_deref(), &units)?;
            text.map_or(Ok(()), |text| install(&text, false).map(drop))
        }
    }
}

/// Replaces the configuration `before` with `text`, and restores it if that fails.
fn configure(before: &str, text: &str) -> Result<(), Failure> {
    // A recovery repeats this, and must not depend on a lock that another command may hold.
    if active::text() == text
        && active::file_text().as_deref() == Some(text)
        && service::ensure_units_match().is_ok()
    {
        return Ok(());
    }
    let _lock = lock_configuration()?;
    let state = ConfigState::read()?;
    if !state.runs(before)
        && !state.runs(text)
        && state
            .edit
            .as_ref()
            .is_none_or(|edit| edit != before && edit != text)
    {
        return Err(refusal(
            "another command has changed the configuration meanwhile",
        ));
    }
    if state.edit.is_some_and(|edit| edit != before) {
        save_edit(text)?;
    }
    let activate = |text| {
        if Path::new(PATH).exists() {
            edit::write(text)
        } else {
            install(text, false).map(drop)
        }?;
        apply::apply(call).map(drop)
    };
    activate(text)
        .and_then(|()| service::ensure_units_match())
        .inspect_err(|_| drop(activate(before)))
}

/// Tells the caller that the request is active, and waits until the caller closes standard input.
fn wait_for_caller() {
    say!("{READY}");
    let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
}

fn lock_configuration() -> Result<std::fs::File, Failure> {
    let file = std::fs::File::options()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(LOCK);
    let file = file.map_err(Exit::CantCreate.context(format!("cannot open {LOCK}")))?;
    let busy = "another command is changing the configuration; try again when it has finished";
    file.try_lock()
        .map_err(|_| Failure::new(Exit::TempFail, busy))?;
    Ok(file)
}

/// Refuses a configuration that would lock this node out because it names another key.
fn check_key(config: &Config) -> Result<(), Failure> {
    match identity::this_node(config, None) {
        Ok(me) if !key::is_configured(config, key::SPARE) => {
            identity::load_key(config, me).map(drop)
        }
        _ => Ok(()),
    }
}

fn open_ports(config: &Config) -> Result<(), Failure> {
    if let Some(firewall) = Firewall::active() {
        say!(
            "{}",
            firewall
                .open(config)
                .map_err(|why| Failure::new(Exit::No, why))?
        );
    }
    Ok(())
}

/// Saves an edit of the file that `text` would otherwise erase.
fn save_edit(text: &str) -> Result<(), Failure> {
    let path = Path::new(PATH);
    let Ok(bytes) = hotspare_config::read(path) else {
        return Ok(());
    };
    let edit = active::decode(&bytes);
    if edit != text
        && edit != active::text()
        && hotspare_config::read_as_standard_kdl(path).ok().as_deref() != Some(text)
    {
        let failed = Exit::CantCreate.context(format!("cannot write {REPLACED_EDIT}"));
        atomic_file::write(Path::new(REPLACED_EDIT), &bytes, 0o600).map_err(failed)?;
        say!("{PATH} had changes that were not applied; they are saved in {REPLACED_EDIT}");
    }
    Ok(())
}

fn install(text: &str, open: bool) -> Result<NodeReply, Failure> {
    let config = parse(text)?;
    let path = Path::new(PATH);
    file::ensure_config_writable()?;
    if open {
        open_ports(&config)?;
    }
    save_edit(text)?;
    let failed = || Exit::CantCreate.context(format!("cannot write {PATH}"));
    path.parent()
        .map_or(Ok(()), atomic_file::create_directory)
        .map_err(failed())?;
    // Preserve the owner and mode, unless they make the file unreadable for the daemons.
    let good = path.is_file() && permissions::unreadable(path).is_none();
    let result = if good {
        file::replace(path, text).map(drop)
    } else {
        atomic_file::write(path, text.as_bytes(), 0o644)
    };
    result.map_err(failed())?;
    key::select(&config).map_err(Exit::IoErr.context("cannot activate the new key"))?;
    Ok(NodeReply::Done)
}

/// Lists the groups whose gate is open on this node.
fn primary_groups() -> Vec<String> {
    let all = std::fs::read_dir(hotspare_local::GATES)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let open = all.filter(|path| path.extension().is_some_and(|open| open == "open"));
    open.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned()))
        .collect()
}

fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let done = Command::new("systemctl")
        .args(arguments)
        .output()
        .map_err(Exit::OsErr.context("cannot run systemctl"))?;
    let stderr = String::from_utf8_lossy(&done.stderr);
    // Ignore the units of components that are not installed.
    let absent = stderr.lines().all(|line| {
        line.contains("does not exist") || line.contains("not loaded") || line.contains("Removed")
    });
    if done.status.success() || absent {
        return Ok(());
    }
    Err(Failure::new(
        Exit::No,
        format!("systemctl {}: {}", arguments.join(" "), stderr.trim()),
    ))
}
