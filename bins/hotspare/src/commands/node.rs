//! `hotspare node`: what this machine does for `hotspare setup` and its like, which run on any of the others.

use crate::change::apply;
use crate::change::impact;
use crate::checks;
use crate::checks::components;
use crate::local::control::call;
use crate::local::{active, key};
use crate::remote::{Facts, NodeReply, NodeRequest, firewall};
use crate::state::timeline;
use hotspare_config::{Config, PATH};
use hotspare_daemon::{Exit, Failure, identity, in_force, modes, whole};
use std::io::{BufRead, Read};
use std::path::Path;
use std::process::Command;

/// A request has at most so many bytes: a configuration, written as JSON.
const MOST: u64 = 4 * hotspare_config::limits::FILE as u64;
/// Where the voter keeps its registers.
const REGISTERS: &str = "/var/lib/hotspare-arbiter";
/// What the lease client remembers.
const STATE: &str = "/var/lib/hotspare";

/// Reads one request, which is a line, does it, and answers.
pub fn serve() -> Result<Exit, Failure> {
    let mut text = String::new();
    std::io::stdin().lock().take(MOST).read_line(&mut text).map_err(Exit::IoErr.why("cannot read the request"))?;
    let request: NodeRequest = serde_json::from_str(&text).map_err(Exit::Usage.why("not a request of this release"))?;
    let reply = carry_out(request).unwrap_or_else(|failure| NodeReply::Refused { reason: failure.message });
    say!("{}", serde_json::to_string(&reply).expect("plain data"));
    Ok(Exit::Done)
}

fn carry_out(request: NodeRequest) -> Result<NodeReply, Failure> {
    if !nix::unistd::geteuid().is_root() {
        return Err(Failure::new(Exit::NoPerm, "only root may do this"));
    }
    match request {
        NodeRequest::Facts { units, addresses, port } => {
            Ok(NodeReply::Facts(Box::new(Facts::look(&units, &addresses, port)?)))
        }
        NodeRequest::Check { text } => {
            let config = parse(&text)?;
            identity::this_node(&config, None)?;
            let _ = checks::held_by_the_gate(&config, None); // for what it says; what it refuses is among the notes
            Ok(NodeReply::Problems { lines: [components::missing(&config), checks::notes(&config)].concat() })
        }
        NodeRequest::Predict { text } => {
            let draft = Path::new("/run/hotspare-draft.kdl");
            whole::write(draft, text.as_bytes(), 0o600).map_err(Exit::CantCreate.why("cannot write a draft"))?;
            let seen = impact::predict(draft, call);
            let _ = std::fs::remove_file(draft);
            seen.map(|_| NodeReply::Done)
        }
        NodeRequest::Key => {
            let path = Path::new(identity::KEY);
            if !path.exists() {
                key::make(path)?;
            }
            let key = identity::read_key(path).map_err(Exit::IoErr.why(format!("cannot read {}", identity::KEY)))?;
            let key =
                key.ok_or_else(|| Failure::new(Exit::DataErr, format!("{} does not hold a key", identity::KEY)))?;
            Ok(NodeReply::Text { text: identity::format_key(&key).1 })
        }
        NodeRequest::Read => {
            let text = in_force::text(Path::new(PATH), active::digest().as_deref()).unwrap_or_default();
            Ok(NodeReply::Text { text: String::from_utf8_lossy(&text).into_owned() })
        }
        NodeRequest::PrimaryGroups => Ok(NodeReply::Text { text: led().join("\n") }),
        NodeRequest::Install { text, open } => install(&text, open),
        NodeRequest::Apply => apply::apply(call).map(|_| NodeReply::Done),
        NodeRequest::Start => {
            systemctl(&["daemon-reload"])?;
            systemctl(&["enable", "--now", "hotspare.target"]).map(|()| NodeReply::Done)
        }
        NodeRequest::Status => {
            let status = call(&hotspare_local::ControlRequest::Status)?;
            Ok(NodeReply::Text { text: serde_json::to_string(&status).expect("plain data") })
        }
        NodeRequest::Journal { units } => timeline::journal(&units).map(|text| NodeReply::Text { text }),
        NodeRequest::Moves { group } => timeline::moves_here(&group).map(|moves| NodeReply::Moves { moves }),
        NodeRequest::Drill { act } => crate::faults::agent::carry_out(act),
        NodeRequest::Leave { keep } => leave(&keep),
    }
}

fn parse(text: &str) -> Result<Config, Failure> {
    Config::parse(PATH, text).map_err(|problems| Failure::new(Exit::Config, problems.render(false)))
}

fn install(text: &str, open: bool) -> Result<NodeReply, Failure> {
    let config = parse(text)?;
    let path = Path::new(PATH);
    if std::fs::canonicalize(path).is_ok_and(|real| real.starts_with("/nix/store")) {
        return Err(Failure::new(
            Exit::No,
            "its configuration is made by NixOS: change it there (/usr/share/doc/hotspare/nixos.md)",
        ));
    }
    if let Some(firewall) = firewall::blocking(config.port).filter(|_| open) {
        say!("{}", firewall::open(&firewall, &config).map_err(|why| Failure::new(Exit::No, why))?);
    }
    let failed = || Exit::CantCreate.why(format!("cannot write {PATH}"));
    path.parent().map_or(Ok(()), whole::folder).map_err(failed())?;
    // Owner and mode stay, unless they are what is wrong with it.
    let good = path.is_file() && modes::unreadable(path).is_none();
    let put = if good {
        crate::local::file::replace(path, text).map(drop)
    } else {
        whole::write(path, text.as_bytes(), 0o644)
    };
    put.map_err(failed())?;
    Ok(NodeReply::Done)
}

/// Groups whose gate is open here.
fn led() -> Vec<String> {
    let all = std::fs::read_dir(hotspare_local::GATES).into_iter().flatten().flatten().map(|entry| entry.path());
    let open = all.filter(|path| path.extension().is_some_and(|open| open == "open"));
    open.filter_map(|path| Some(path.file_stem()?.to_str()?.to_owned())).collect()
}

/// What it leads goes to another node first, if there is one left.
fn leave(keep: &[String]) -> Result<NodeReply, Failure> {
    let config = in_force::find(Path::new(PATH), hotspare_config::load).ok().map(|found| found.config);
    systemctl(&["stop", "hotspare-enter*.service", "cluster-standby*.target", "cluster-primary*.target"])?;
    // A witness may vote in other clusters, too.
    let elsewhere = !modes::of_other_clusters().is_empty();
    let mut ends = vec!["hotspare-leased.service", "hotspare-heartbeat.service", "hotspare-doctor.timer"];
    if !elsewhere {
        ends.extend(["hotspare.target", "hotspare-arbiter.service", "hotspare-health.service"]);
    }
    for unit in ends {
        systemctl(&["disable", "--now", unit])?;
    }
    let mut gone = in_force::kept(Path::new(PATH));
    gone.push(PATH.into());
    gone.iter().for_each(|file| drop(std::fs::remove_file(file)));
    for entry in std::fs::read_dir(STATE).into_iter().flatten().flatten() {
        let _ = std::fs::remove_file(entry.path()); // a pause, and who has led
    }
    if let Some(config) = &config {
        let _ = std::fs::remove_dir_all(Path::new(REGISTERS).join(&config.cluster));
    }
    systemctl(&["daemon-reload"])?;
    if elsewhere {
        systemctl(&["restart", "hotspare-arbiter.service"])?;
    }
    // From here on nothing guards these units: each is to start on one machine at boot.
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

fn systemctl(words: &[&str]) -> Result<(), Failure> {
    let done = Command::new("systemctl").args(words).output().map_err(Exit::OsErr.why("cannot run systemctl"))?;
    let said = String::from_utf8_lossy(&done.stderr);
    // A component that is not installed has no unit to stop.
    let absent = said
        .lines()
        .all(|line| line.contains("does not exist") || line.contains("not loaded") || line.contains("Removed"));
    if done.status.success() || absent {
        return Ok(());
    }
    Err(Failure::new(Exit::No, format!("systemctl {}: {}", words.join(" "), said.trim())))
}
