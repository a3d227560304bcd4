//! `hotspare force`: an operator's word in place of a majority. It edits the configuration, where everybody sees it, and puts
//! it in force here; the other survivors get the file and `hotspare apply` (docs/protocol.md).

use crate::change::apply;
use crate::change::edit::{self, change, load, no};
use crate::local::control::status;
use hotspare_config::limits::TEXT;
use hotspare_config::{Forced, PATH};
use hotspare_daemon::{Exit, Failure, Priority, identity, journal, message_id, say};
use hotspare_local::{ControlReply, ControlRequest, NodeStatus, VoterLine};
use kdl::{KdlDocument, KdlEntry, KdlNode, KdlNodeFormat};

/// A reason that says nothing is none.
const REASON_MIN: usize = 8;

fn says_enough(reason: &str, question: &str) -> Result<(), Failure> {
    let message = match reason.trim().len() {
        0..REASON_MIN => format!("--reason \"{reason}\" says too little: {question}"),
        REASON_MIN..=TEXT => return Ok(()),
        length => format!("--reason has {length} bytes: at most {TEXT}"),
    };
    Err(Failure::new(Exit::Usage, message))
}

/// `--lost`: goes on without `names`.
pub fn lost(
    names: &[String],
    reason: &str,
    call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>,
) -> Result<Exit, Failure> {
    let config = load()?;
    let me = identity::this_node(&config, None)?;
    says_enough(reason, "what happened, and how do you know that they are off?")?;
    let votes = |name: &String| config.voters.contains(name);
    // One that is lost already may be named along with the next.
    let may_be_named = |name: &String| votes(name) || config.is_lost(name) && names.iter().any(votes);
    for name in names {
        if *name == me.name {
            return Err(Failure::new(Exit::Usage, format!("\"{name}\" is this node, and it is not lost")));
        }
        if !may_be_named(name) {
            let known = config.voters.join(", ");
            return Err(Failure::new(Exit::Usage, format!("\"{name}\" does not vote (these do: {known})")));
        }
    }
    if let Some(status) = status(&call) {
        check_silence(names, &status)?;
    }
    let count = config.era() + 1;
    // Who was lost before and votes again is like anybody else.
    let kept = |list: fn(&Forced) -> &Vec<String>| -> Vec<String> {
        let former =
            config.forced.iter().flat_map(|forced| list(forced).iter().filter(|name| !forced.votes.contains(name)));
        former.filter(|name| !names.contains(name)).cloned().collect()
    };
    let forced = Forced {
        count,
        reason: reason.trim().to_owned(),
        lost: kept(|forced| &forced.lost).into_iter().chain(names.iter().cloned()).collect(),
        back: kept(|forced| &forced.back),
        votes: Vec::new(),
    };
    write(&forced)?;
    let names = names.join(", ");
    tell(&forced, &format!("goes on without {names}: {reason}"));
    say!("{names}: declared lost for good. What only they knew is lost.");
    say!("They must never run again with their old disks: wipe them, or keep them off.");
    say!("Copy {PATH} to every other node that is left, and run `hotspare apply` there.");
    apply::apply(call)
}

/// Nobody is lost who answers, nothing is forced that goes on by itself, and nothing that would not go on then.
/// A voter that goes by other voters answers, too: it may go by those that are left.
fn check_silence(names: &[String], status: &NodeStatus) -> Result<(), Failure> {
    let speaks = |voter: &VoterLine| voter.answering || voter.refuses;
    for group in &status.groups {
        if group.quorum {
            return Err(no(format!("the group {} has its majority: there is nothing to force", group.name)));
        }
        if let Some(voter) = group.voters.iter().find(|voter| speaks(voter) && names.contains(&voter.name)) {
            return Err(no(format!("{} answers: it is not lost. Switch it off first, for good", voter.name)));
        }
        let left = group.voters.iter().filter(|voter| !names.contains(&voter.name));
        let (here, silent): (Vec<_>, Vec<_>) = left.partition(|voter| speaks(voter));
        if here.len() < hotspare_core::majority(here.len() + silent.len()) {
            let silent: Vec<&str> = silent.iter().map(|voter| voter.name.as_str()).collect();
            let all: Vec<String> =
                names.iter().map(String::as_str).chain(silent.clone()).map(|name| format!("--lost {name}")).collect();
            let message = format!(
                "without {} still only {} of {} voters would answer, and {} would not go on: {} is silent as well. If that is gone for good, too, \
                 name all of them at once ({}); else bring it back",
                names.join(", "),
                here.len(),
                here.len() + silent.len(),
                group.name,
                silent.join(", "),
                all.join(" ")
            );
            return Err(no(message));
        }
    }
    Ok(())
}

/// `--back`: `name` has been made anew. It does not vote yet: it has to learn first what a voter must know.
pub fn back(name: &str, call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>) -> Result<Exit, Failure> {
    let config = load()?;
    let Some(mut forced) = config.forced.clone().filter(|_| config.is_lost(name)) else {
        return Err(Failure::new(Exit::Usage, format!("\"{name}\" is not lost")));
    };
    forced.back.push(name.to_owned());
    write(&forced)?;
    tell(&forced, &format!("lets {name}, made anew, come back"));
    say!("{name} may come back. Copy {PATH} to every node, {name} too, and run `hotspare apply` there.");
    say!("A minute after its start it has learned enough: then run `hotspare force --vote` on {name}.");
    apply::apply(call)
}

/// `--vote`: this node came back, and its arbiter (which says `votes`) has learned enough.
pub fn vote(votes: &str, call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>) -> Result<Exit, Failure> {
    let config = load()?;
    let me = identity::this_node(&config, None)?.name.clone();
    let Some(mut forced) = config.forced.clone().filter(|forced| forced.back.contains(&me)) else {
        return Err(Failure::new(Exit::Usage, format!("\"{me}\" did not come back from anywhere")));
    };
    if forced.votes.contains(&me) {
        return Err(Failure::new(Exit::Usage, format!("\"{me}\" votes already")));
    }
    if votes.contains("\"joining\"") || !votes.contains("\"epoch\"") {
        let message = "the arbiter of this node has not learned enough yet: it takes a minute (hotspare status)";
        return Err(Failure::new(Exit::TempFail, message));
    }
    forced.votes.push(me.clone());
    write(&forced)?;
    tell(&forced, &format!("lets {me} vote again"));
    say!(
        "{me} votes again. Copy {PATH} to every other node and run `hotspare apply` there before the next one comes back."
    );
    apply::apply(call)
}

/// `--volume`: no copy of `name` that counts is left; the one on this node takes their place (docs/volumes.md).
pub fn volume(
    name: &str,
    reason: &str,
    call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>,
) -> Result<Exit, Failure> {
    let config = load()?;
    let me = identity::this_node(&config, None)?.name.clone();
    says_enough(reason, "what became of the copies that count?")?;
    let Some((group, _)) = config.volume(name) else {
        return Err(Failure::new(Exit::Usage, format!("the configuration has no volume \"{name}\"")));
    };
    let seen = status(&call).ok_or_else(|| Failure::new(Exit::Unavailable, "hotspare-leased is not running here"))?;
    let seen = seen.groups.iter().find(|seen| seen.name == group.name);
    let seen = seen.ok_or_else(|| no(format!("{me} is no candidate of {}: it has no copy", group.name)))?;
    check_copies(seen, name, &me, said(name).is_ok_and(|status| status["restored"] == true))?;
    // A node leads with all of a group's copies or with none (D0): they are given up together.
    let names: Vec<&str> = group.volumes.iter().map(|volume| volume.name.as_str()).collect();
    let generations = names.iter().map(|name| generation(name)).collect::<Result<Vec<_>, _>>()?;
    let generation = &generations[0];
    if let Some((name, other)) = names.iter().zip(&generations).find(|(_, other)| *other != generation) {
        let message =
            format!("the copy of {name} here is of the data {other}, and that of {} of {generation}", names[0]);
        return Err(no(message));
    }
    let former = config.forced.clone();
    let forced = Forced {
        count: config.era() + 1,
        reason: reason.trim().to_owned(),
        lost: former.iter().flat_map(|forced| forced.lost.clone()).collect(),
        back: former.iter().flat_map(|forced| forced.back.clone()).collect(),
        votes: former.iter().flat_map(|forced| forced.votes.clone()).collect(),
    };
    change(|document| {
        document.nodes_mut().retain(|node| node.name().value() != "forced");
        document.nodes_mut().push(node(&forced));
        names.iter().for_each(|name| abandon(document, name, generation, (&me, reason.trim())));
    })?;
    let all = names.join(", ");
    tell(&forced, &format!("takes the copy of {all} on {me} for the data: {reason}"));
    say!("{all}: the copy on {me} is the data from now on. What was written without it is lost.");
    say!("Copy {PATH} to every other node and run `hotspare apply` there: the voters hear of it with that.");
    say!("Every other copy is made anew:");
    names.iter().for_each(|name| say!("  hotspare-replicate create {name} --again"));
    apply::apply(call)
}

/// Nothing is given up that would go on by itself. A copy that counts and is `restored` from a backup does not.
fn check_copies(seen: &hotspare_local::GroupStatus, name: &str, me: &str, restored: bool) -> Result<(), Failure> {
    if let Some(holder) = &seen.holder {
        return Err(no(format!("{holder} leads {}: the data is there", seen.name)));
    }
    if !seen.quorum {
        return Err(no(format!("{} has no majority: first `hotspare force --lost`", seen.name)));
    }
    if !restored && (seen.copies.is_empty() || seen.copies.iter().any(|copy| copy == me)) {
        return Err(no(format!(
            "the copy of {name} on {me} counts, or nobody knows which does: there is nothing to force"
        )));
    }
    let ready = seen.candidates.iter().find(|candidate| candidate.ready && seen.copies.contains(&candidate.name));
    match ready {
        Some(other) => Err(no(format!("the copy of {name} on {} counts and is ready: it can lead", other.name))),
        None => Ok(()),
    }
}

/// What the copy on this node says of itself.
fn said(name: &str) -> Result<serde_json::Value, Failure> {
    let asked = std::process::Command::new("hotspare-replicate").args(["status", name, "--json"]).output();
    let said = asked.map_err(Exit::Unavailable.why("cannot run hotspare-replicate"))?;
    if !said.status.success() {
        return Err(Failure::new(Exit::Unavailable, String::from_utf8_lossy(&said.stderr).trim().to_owned()));
    }
    serde_json::from_slice(&said.stdout).map_err(Exit::Protocol.why("hotspare-replicate's answer is not understood"))
}

/// The generation of the copy on this node, which must be whole.
fn generation(name: &str) -> Result<String, Failure> {
    let status = said(name)?;
    if status["whole"] != true && status["restored"] != true {
        return Err(no(format!(
            "the copy of {name} here is a mixture of old and new: no file system survives that. If it is all that is left, \
             copy what can be read from the backing"
        )));
    }
    let generation = status["generation"].as_str().filter(|generation| *generation != "0");
    generation.map(str::to_owned).ok_or_else(|| no(format!("the copy of {name} here never had any data")))
}

/// Writes down what is given up, and for what.
pub fn abandon(document: &mut KdlDocument, name: &str, generation: &str, (to, reason): (&str, &str)) {
    let groups = document.nodes_mut().iter_mut().filter(|node| node.name().value() == "group");
    let children = groups.filter_map(|group| group.children_mut().as_mut());
    for volume in children.flat_map(|children| children.nodes_mut().iter_mut()) {
        if volume.name().value() == "volume" && volume.get(0).and_then(|value| value.as_string()) == Some(name) {
            let mut node = KdlNode::new("abandon");
            node.push(KdlEntry::new(generation));
            node.push(KdlEntry::new_prop("for", to));
            node.push(edit::reason(reason));
            node.autoformat();
            // A line of its own, whether or not the one before it has an end.
            let format =
                KdlNodeFormat { leading: "\n        ".into(), terminator: "\n".into(), ..KdlNodeFormat::default() };
            node.set_format(format);
            let children = volume.ensure_children().nodes_mut();
            children.retain(|child| child.name().value() != "abandon");
            children.push(node);
        }
    }
}

/// Puts `forced` into the file.
fn write(forced: &Forced) -> Result<(), Failure> {
    change(|document| {
        document.nodes_mut().retain(|node| node.name().value() != "forced");
        document.nodes_mut().push(node(forced));
    })
}

pub fn node(forced: &Forced) -> KdlNode {
    let mut node = KdlNode::new("forced");
    node.push(KdlEntry::new_prop("count", i128::from(forced.count)));
    node.push(edit::reason(&forced.reason));
    let mut children = KdlDocument::new();
    for (name, list) in [("lost", &forced.lost), ("back", &forced.back), ("votes", &forced.votes)] {
        if !list.is_empty() {
            let mut child = KdlNode::new(name);
            list.iter().for_each(|item| child.push(KdlEntry::new(item.as_str())));
            children.nodes_mut().push(child);
        }
    }
    node.set_children(children);
    node.autoformat();
    node
}

/// One record that says who did this and why.
fn tell(forced: &Forced, what: &str) {
    let uid = std::env::var("SUDO_UID").unwrap_or_else(|_| nix::unistd::getuid().to_string());
    let fields = [("UID", uid), ("REASON", forced.reason.clone()), ("LOST", forced.lost.join(" "))];
    if let Err(error) = journal::keep(message_id::FORCED, Priority::Warning, format!("an operator {what}"), &fields) {
        eprintln!("hotspare: this is not in the journal: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;
    use hotspare_local::GroupStatus;

    #[test]
    fn nobody_is_given_up_for_nothing() {
        let voter = |(name, answering): &(&str, bool)| VoterLine {
            name: (*name).into(),
            answering: *answering && *name != "gamma",
            silent_ms: None,
            refuses: *name == "gamma",
        };
        let why = |voters: &[(&str, bool)], lost: &[&str]| {
            let group = GroupStatus { voters: voters.iter().map(voter).collect(), ..GroupStatus::default() };
            let status = NodeStatus { groups: vec![group], ..NodeStatus::default() };
            let lost: Vec<String> = lost.iter().map(|name| (*name).to_owned()).collect();
            check_silence(&lost, &status).map_or_else(|failure| failure.message, |()| "goes on".into())
        };
        let three = [("alpha", true), ("beta", false), ("witness", false)];
        assert_eq!(why(&three, &["beta", "witness"]), "goes on");
        let half = why(&three, &["beta"]);
        assert!(half.contains("only 1 of 2 voters") && half.contains("(--lost beta --lost witness)"), "{half}");
        assert!(why(&three, &["alpha"]).contains("alpha answers"));
        assert_eq!(why(&[("alpha", true), ("beta", false)], &["beta"]), "goes on");
        assert_eq!(why(&[("gamma", true), ("beta", false), ("witness", false)], &["beta", "witness"]), "goes on");
        assert!(why(&[("gamma", true), ("beta", false), ("alpha", true)], &["gamma"]).contains("gamma answers"));
    }

    #[test]
    fn what_is_given_up_is_written_into_the_volume_and_nothing_else_changes() {
        for text in ["volume \"data\" { backing \"/dev/a\" }", "volume \"data\" { backing \"/dev/a\"; }"] {
            let mut document = KdlDocument::parse_v2(&format!("group \"default\" {{\n{text}\n}}\n")).unwrap();
            abandon(&mut document, "data", "ab", ("alpha", "why"));
            let volume = document.nodes()[0].children().unwrap().nodes()[0].clone();
            let again = KdlDocument::parse_v2(&document.to_string()).unwrap();
            assert_eq!(
                again.nodes()[0].children().unwrap().nodes()[0].children().unwrap().nodes().len(),
                2,
                "{volume}"
            );
        }
        let text = include_str!("../../../../kdl-examples/volume.kdl");
        let mut document = KdlDocument::parse_v2(text).unwrap();
        for generation in ["ab", "cd"] {
            abandon(&mut document, "data", generation, ("alpha", "the other room has burned down"));
            abandon(&mut document, "other", generation, ("alpha", "no such volume"));
        }
        let after = Config::parse("volume.kdl", &document.to_string()).unwrap();
        let given_up = after.volume("data").unwrap().1.abandon.clone().unwrap();
        assert_eq!((given_up.generation, given_up.to.as_str()), (0xcd, "alpha"));
        let mut before = Config::parse("volume.kdl", text).unwrap().groups;
        before[0].volumes[0].abandon = Some(given_up);
        assert_eq!(after.groups, before);
        assert!(document.to_string().contains("// on every candidate,"), "remarks stay");
    }
}
