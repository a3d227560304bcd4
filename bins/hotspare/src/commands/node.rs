//! `hotspare node`: the remote end of cluster-wide commands such as `hotspare setup`.

use crate::change::apply;
use crate::change::edit::parse;
use crate::change::impact;
use crate::change::retire;
use crate::checks;
use crate::checks::components;
use crate::local::control::call;
use crate::local::{active, file, key};
use crate::remote::{Facts, NodeReply, NodeRequest, firewall};
use crate::state::timeline;
use hotspare_config::PATH;
use hotspare_daemon::{Exit, Failure, active_config, atomic_file, identity, permissions};
use std::io::{BufRead, Read};
use std::path::Path;
use std::process::Command;

/// The maximum size of a request, which may contain a JSON-encoded configuration.
const REQUEST_MAX: u64 = 4 * hotspare_config::limits::FILE as u64;
/// The arbiter's state directory.
const REGISTERS: &str = "/var/lib/hotspare-arbiter";
/// The state directory of hotspare-leased.
const STATE: &str = "/var/lib/hotspare";

/// Reads one request line, handles it and prints the reply.
pub fn serve() -> Result<Exit, Failure> {
    let mut text = String::new();
    std::io::stdin()
        .lock()
        .take(REQUEST_MAX)
        .read_line(&mut text)
        .map_err(Exit::IoErr.context("cannot read the request"))?;
    let request: NodeRequest =
        serde_json::from_str(&text).map_err(Exit::Usage.context("this version does not support the request"))?;
    let reply = handle(request).unwrap_or_else(|failure| NodeReply::Refused { reason: failure.message });
    say!("{}", serde_json::to_string(&reply).expect("serialization cannot fail"));
    Ok(Exit::Done)
}

fn handle(request: NodeRequest) -> Result<NodeReply, Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root can run this command"));
    }
    match request {
        NodeRequest::Facts { units, addresses, port } => {
            Ok(NodeReply::Facts(Box::new(Facts::gather(&units, &addresses, port)?)))
        }
        NodeRequest::Check { text } => {
            file::ensure_config_writable()?;
            let config = parse(&text)?;
            identity::this_node(&config, None)?;
            let _ = checks::ensure_gateable(&config, None); // Prints warnings; its errors are also among the notes.
            Ok(NodeReply::Problems { lines: [components::missing(&config), checks::notes(&config)].concat() })
        }
        NodeRequest::Predict { text } => {
            file::ensure_config_writable()?;
            let draft = Path::new("/run/hotspare-draft.kdl");
            atomic_file::write(draft, text.as_bytes(), 0o600)
                .map_err(Exit::CantCreate.context("cannot write a draft"))?;
            let seen = impact::predict(draft, call);
            let _ = std::fs::remove_file(draft);
            seen.map(|_| NodeReply::Done)
        }
        NodeRequest::Key => {
            let path = Path::new(identity::KEY);
            if !path.exists() {
                key::generate(path)?;
            }
            let key =
                identity::read_key(path).map_err(Exit::IoErr.context(format!("cannot read {}", identity::KEY)))?;
            let key =
                key.ok_or_else(|| Failure::new(Exit::DataErr, format!("{} does not hold a key", identity::KEY)))?;
            Ok(NodeReply::Text { text: identity::format_key(&key).1 })
        }
        NodeRequest::Read => {
            let text = active_config::text(Path::new(PATH), active::digest().as_deref()).unwrap_or_default();
            Ok(NodeReply::Text { text: String::from_utf8_lossy(&text).into_owned() })
        }
        NodeRequest::PrimaryGroups => Ok(NodeReply::Text { text: primary_groups().join("\n") }),
        NodeRequest::Install { text, open } => install(&text, open),
        NodeRequest::Apply => apply::apply(call).map(|_| NodeReply::Done),
        NodeRequest::Start => {
            systemctl(&["daemon-reload"])?;
            systemctl(&["enable", "--now", "hotspare.target"]).map(|()| NodeReply::Done)
        }
        NodeRequest::Status => {
            let status = call(&hotspare_local::ControlRequest::Status)?;
            Ok(NodeReply::Text { text: serde_json::to_string(&status).expect("serialization cannot fail") })
        }
        NodeRequest::Journal { units } => timeline::journal(&units).map(|text| NodeReply::Text { text }),
        NodeRequest::Moves { group } => timeline::local_history(&group).map(|moves| NodeReply::Moves { moves }),
        NodeRequest::Drill { act } => crate::faults::agent::execute(act),
        NodeRequest::Volume { text, name, action } => {
            crate::storage::handle(&text, &name, action).map(|text| NodeReply::Text { text })
        }
        NodeRequest::Leave { keep } => leave(&keep),
    }
}

fn install(text: &str, open: bool) -> Result<NodeReply, Failure> {
    let config = parse(text)?;
    let path = Path::new(PATH);
    file::ensure_config_writable()?;
    if let Some(firewall) = firewall::blocking(config.port).filter(|_| open) {
        say!("{}", firewall::open(&firewall, &config).map_err(|why| Failure::new(Exit::No, why))?);
    }
    let failed = || Exit::CantCreate.context(format!("cannot write {PATH}"));
    path.parent().map_or(Ok(()), atomic_file::create_directory).map_err(failed())?;
    // Preserve the owner and mode, unless they make the file unreadable for the daemons.
    let good = path.is_file() && permissions::unreadable(path).is_none();
    let result =
        if good { file::replace(path, text).map(drop) } else { atomic_file::write(path, text.as_bytes(), 0o644) };
    result.map_err(failed())?;
    Ok(NodeReply::Done)
}

/// Lists the groups whose gate is open on this node.
fn primary_groups() -> Vec<String> {
    let all = std::fs::read_dir(hotspare_local::GATES).into_iter().flatten().flatten().map(|entry| entry.path());
    let open = all.filter(|path| path.extension().is_some_and(|open| open == "open"));
    open.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect()
}

/// Leaves the cluster, after handing this node's groups to another node if one is left.
fn leave(keep: &[String]) -> Result<NodeReply, Failure> {
    let config = active_config::find(Path::new(PATH), hotspare_config::load).ok().map(|found| found.config);
    systemctl(&["stop", "hotspare-enter*.service", "cluster-standby*.target", "cluster-primary*.target"])?;
    // A witness may also vote in other clusters.
    let elsewhere = !permissions::other_cluster_files().is_empty();
    let mut units = vec!["hotspare-leased.service", "hotspare-heartbeat.service", "hotspare-doctor.timer"];
    if !elsewhere {
        units.extend(["hotspare.target", "hotspare-arbiter.service", "hotspare-health.service"]);
    }
    for unit in units {
        systemctl(&["disable", "--now", unit])?;
    }
    let (kept, mut retired): (Vec<_>, Vec<_>) =
        config.iter().flat_map(|config| &config.groups).partition(|group| keep.contains(&group.name));
    let me = config.as_ref().and_then(|config| hotspare_daemon::identity::this_node(config, None).ok());
    retired.retain(|group| me.is_none_or(|me| group.candidates.contains(&me.name)));
    retire::unblock_units(&kept);
    retire::disable_units(&retired)?.iter().for_each(|line| eprintln!("{line}"));
    retire::release_mount_points(&[kept, retired].concat())?;
    let mut files = active_config::last_good_paths(Path::new(PATH));
    files.extend([PATH, hotspare_generator::membership::DISCOVERED_FILE].map(Into::into));
    files.iter().for_each(|file| drop(std::fs::remove_file(file)));
    for entry in std::fs::read_dir(STATE).into_iter().flatten().flatten() {
        let _ = std::fs::remove_file(entry.path()); // Pause state and failover history.
    }
    if let Some(config) = &config {
        let _ = std::fs::remove_dir_all(Path::new(REGISTERS).join(&config.cluster));
    }
    systemctl(&["daemon-reload"])?;
    if elsewhere {
        systemctl(&["restart", "hotspare-arbiter.service"])?;
    }
    // The units are no longer gated, so each must be enabled on only one host.
    for group in config.iter().flat_map(|config| &config.groups) {
        let stays = keep.contains(&group.name);
        for unit in &group.units {
            let _ = systemctl(&[if stays { "enable" } else { "disable" }, "--", unit]);
            if stays {
                systemctl(&["start", "--", unit])?;
            }
        }
    }
    Ok(NodeReply::Done)
}

fn systemctl(arguments: &[&str]) -> Result<(), Failure> {
    let done =
        Command::new("systemctl").args(arguments).output().map_err(Exit::OsErr.context("cannot run systemctl"))?;
    let stderr = String::from_utf8_lossy(&done.stderr);
    // Ignore the units of components that are not installed.
    let absent = stderr
        .lines()
        .all(|line| line.contains("does not exist") || line.contains("not loaded") || line.contains("Removed"));
    if done.status.success() || absent {
        return Ok(());
    }
    Err(Failure::new(Exit::No, format!("systemctl {}: {}", arguments.join(" "), stderr.trim())))
}
