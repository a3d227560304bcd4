//! `hotspare node`: the remote end of cluster-wide commands such as `hotspare setup`.

mod caller;
mod configuration;
mod facts;
mod firewall;
mod keepalived;
mod leave;
mod other_cluster;
mod ports;
mod predecessor;
mod quorum_disk;
mod session;

use crate::firewall::Firewall;
use configuration::{check, configure, install, open_ports, predict, with_draft};
use hotspare_bus::jobs::{self, Job};
use hotspare_config::PATH;
use hotspare_daemon::block;
use hotspare_daemon::say;
use hotspare_daemon::{clusters, identity};
use hotspare_footprint::application;
use hotspare_local_node::control::call;
use hotspare_local_node::edit::{self, parse};
use hotspare_local_node::revisions::{RevisionStore, record_active};
use hotspare_local_node::{active, key};
use hotspare_os::prelude::*;
use hotspare_os::{files, paths, process, systemctl};
use hotspare_remote_protocol::recipient::{Machine, Recipient};
use hotspare_remote_protocol::session::HostAction;
use hotspare_remote_protocol::session::SessionAction;
use hotspare_remote_protocol::transport::{READY, wait_for_caller, wait_while_caller_is_alive};
use hotspare_remote_protocol::volume::PROGRESS_END;
use hotspare_remote_protocol::{CommandOutput, Envelope, NodeReply, NodeRequest, RELAYED};
use hotspare_rollout::{apply, switchover};
use hotspare_status::timeline;
use hotspare_volume_steps::{scope::LocalScope, service};
use std::path::{Path, PathBuf};

const ARBITER: &str = "hotspare-arbiter.service";

/// Reads one request line, handles it and prints the reply.
pub fn serve() -> Result<Exit> {
    let text = caller::read_request()?;
    if text.is_empty() {
        caller::greet(); // The caller tests its login.
    }
    let Envelope { request, recipient } = serde_json::from_str(&text)
        .context(Exit::Usage, "this version does not support the request")?;

    if matches!(request, NodeRequest::Predict { .. } | NodeRequest::Apply) {
        hotspare_ui::detail::hide(); // The caller says that it has applied the configuration.
    }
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
    let reply = reply.unwrap_or_else(NodeReply::from);
    say!(
        "{}",
        serde_json::to_string(&reply).expect("serialization cannot fail")
    );
    Ok(Exit::Done)
}

/// Returns the configuration file that `request` is meant for.
fn select(recipient: Option<Recipient>, request: &NodeRequest) -> Result<PathBuf> {
    let leaves = matches!(request, NodeRequest::Leave { .. });
    // systemd starts the watcher of a session, which thus has no caller.
    let is_watcher = matches!(
        request,
        NodeRequest::Session {
            act: SessionAction::Watch,
            ..
        }
    );
    let recipient = if is_watcher {
        Recipient::default()
    } else {
        Recipient::require(recipient)?
    };
    if !is_watcher {
        caller::greet();
        this_machine()?.accept(&recipient, Some(request))?;
    }

    edit::require_root()?;
    recipient
        .selector()
        .select(&clusters::installed(), || !leaves && is_switched_off())
}

/// Returns whether hotspare neither runs nor starts at boot.
fn is_switched_off() -> bool {
    let any = |verb, unit| systemctl::run_all(verb, &[ARBITER, unit]).is_ok();
    !any("is-active", "hotspare-leased") && !any("is-enabled", "hotspare.target")
}

fn this_machine() -> Result<Machine> {
    let config = hotspare_local_node::node::config();
    // The daemons may get their key from another path, as a credential.
    let active = key::public(paths::KEY).ok().or_else(|| {
        let me = identity::this_node(config.as_ref()?, None).ok()?;
        Some(identity::format_public_key(&me.key))
    });
    Machine::local(
        active.into_iter().chain(key::public(paths::SPARE_KEY)),
        config.as_ref(),
    )
}

/// Handles a request for the cluster in [`PATH`].
fn handle(request: NodeRequest) -> Result<NodeReply> {
    use NodeRequest::*;

    let done = |()| NodeReply::Done;
    Ok(match request {
        Facts {
            units,
            addresses,
            port,
        } => {
            session::wait_for_recovery();
            NodeReply::Facts(facts::gather(Path::new(PATH), &units, &addresses, port)?.into())
        }
        Key => {
            let path = Path::new(paths::KEY);
            if !path.exists() {
                key::generate(path)?;
            }
            key::public(paths::KEY)?.into()
        }
        SpareKey => {
            clusters::ensure_key_is_unshared()?;
            key::generate(Path::new(paths::SPARE_KEY))?;
            key::public(paths::SPARE_KEY)?.into()
        }

        Check { text } => NodeReply::problems(check(&text)?),
        Predict { text } => predict(&text).map(done)?,
        Predecessor => NodeReply::json(&predecessor::inspect()?),
        DiskNames => NodeReply::json(&block::stable_names(block::STABLE_NAMES.as_ref())),
        Application { units, copies } => {
            let found = application::find(&units, copies, &LocalScope::read()?);
            NodeReply::json(&found.context(Exit::IoErr, "cannot inspect the services")?)
        }
        Read => active::text().into(),
        Lock => {
            let _lock = hotspare_local_node::generations::await_changes()?;
            say!("{READY}");
            wait_while_caller_is_alive();
            NodeReply::Done
        }
        ConfigState => NodeReply::ConfigState(record_active()?),
        Revision { number } => RevisionStore::system().text(number)?.into(),
        Record { number, text } => {
            let _ = std::fs::remove_file(paths::SPARE_KEY);
            RevisionStore::system().record(number, &text).map(done)?
        }
        Install { text, open } => install(&text, open).map(done)?,
        Apply => apply::apply_checked().map(done)?,
        Progress { settings } => NodeReply::json(&active::progress(settings)),
        Start => start().map(done)?,
        Leave {
            keep,
            keeps_addresses,
        } => leave::leave(&keep, keeps_addresses).map(done)?,

        Listen { token, tcp_ports } => {
            let listener = ports::ProbeListener::start(token, &tcp_ports)
                .context(Exit::OsErr, "cannot listen for test packets")?;
            wait_for_caller();
            NodeReply::Probes {
                arrived: listener.finish(),
                firewall: Firewall::active().map(|it| it.name()),
            }
        }
        SendProbes { token, probes } => NodeReply::Probes {
            arrived: ports::send(token, &probes),
            firewall: None,
        },
        OpenPorts { text } => open_ports(&parse(&text)?).map(done)?,

        PrimaryGroups => primary_groups().join("\n").into(),
        Status => NodeReply::json(&call(&hotspare_ipc::ControlRequest::Status)?),
        VoterStatus => serde_json::json!(active::voter_status()).to_string().into(),
        FenceStatus { text, name } => fence_status(&text, &name)?.into(),
        Journal { units } => timeline::journal(&units)?.into(),
        Moves { group } => NodeReply::Moves {
            moves: timeline::local_history(&group)?,
        },
        Restarts { units } => NodeReply::json(&hotspare_local_node::units::restarts(&units)),
        Database { unit } => inspect_database(&unit)?.into(),

        Switchover { group, to } => switchover::switchover(group, to).map(|_| NodeReply::Done)?,
        Operate { arguments } => NodeReply::json(&operate(&arguments)?),
        Drill { act } => hotspare_drill::agent::execute(act)?,
        Volume {
            text,
            name,
            action,
            disk,
        } => hotspare_volume_steps::handle(&text, &name, action, disk)?.into(),
        Footprint { group, act, draft } => {
            hotspare_footprint::handle(&group, act, draft.as_deref())?.into()
        }
        QuorumDisk { text, device, act } => {
            quorum_disk::handle(&parse(&text)?, &device, act)?.into()
        }
        Session { id, act } => session::handle(id, act, handle)?,
        Host { act } => handle_host(act).map(done)?,
    })
}

fn operate(arguments: &[String]) -> Result<CommandOutput> {
    let words = arguments.iter().filter(|it| *it != "--json");
    let words = Vec::from_iter(words.map(String::as_str));
    let is_known = matches!(
        words[..],
        [
            "stop" | "start" | "restart" | "pause" | "resume" | "out" | "back",
            ..
        ] | ["volume", "list"]
    );
    ensure!(is_known, Usage, "this command cannot run for another node");
    let mut command = std::process::Command::new(process::current_exe()?);
    let output = command.args(arguments).env(RELAYED, "1").capture()?;
    Ok(CommandOutput {
        status: output.status.code().unwrap_or(Exit::Software as i32),
        stdout: process::text(&output.stdout),
        stderr: process::text(&output.stderr),
    })
}

fn start() -> Result {
    apply::activate_for_start(Path::new(PATH))?;
    jobs::daemon_reload()?;
    if leave::votes_elsewhere() {
        Job::TryRestart.run_if_present(ARBITER)?;
    }
    jobs::set_enabled("hotspare.target", true)?;
    Job::Start.run_if_present("hotspare.target")
}

fn fence_status(text: &str, name: &str) -> Result<String> {
    // It exits with status 1 if a device does not answer, and still prints all of them.
    let output = with_draft(text, |draft| {
        cmd!("hotspare-fence", "--config", draft, "status", "--", name).capture()
    })?;
    Ok(process::text(&output.stdout))
}

fn inspect_database(unit: &str) -> Result<String> {
    let program = process::find("hotspare-database").context(
        Exit::Unavailable,
        "install the component databases (hotspare-databases)",
    )?;
    cmd!(program, "inspect", "--", unit).run()
}

fn handle_host(action: HostAction) -> Result {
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
        HostAction::Note { subject, text } => {
            hotspare_ipc::unfinished::store(&subject, text.as_deref())
        }
        HostAction::RetireKeepalived { unit } => keepalived::retire(&unit.unwrap_or_default()),
        HostAction::InstallScripts { units, held } => keepalived::install_scripts(&units, &held),
        HostAction::CheckAddresses { addresses, seconds } => {
            predecessor::check_addresses(&addresses, std::time::Duration::from_secs(seconds))
        }
        HostAction::Reinstate {
            keepalived,
            unit,
            addresses,
        } => predecessor::reinstate(
            keepalived.then(|| unit.unwrap_or_default()).as_ref(),
            &addresses,
        ),
        HostAction::Enable => systemctl::run("enable --no-reload", "hotspare.target"),
        HostAction::CheckUnits { units } => service::check_units(&units),
        HostAction::Withdraw {
            database,
            units,
            text,
        } => {
            leave::withdraw(database.as_deref(), &units)?;
            text.map_or(Ok(()), |text| install(&text, false))
        }
    }
}

/// Lists the groups whose gate is open on this node.
fn primary_groups() -> Vec<String> {
    files::names(paths::GATES)
        .filter_map(|name| name.strip_suffix(".open").map(String::from))
        .collect()
}
