//! `hotspare volume replace-peer`: a group's data moves from one machine to another for good. At no time do fewer copies count than before: the old
//! one stays until the new one has everything, and the same command, given again, takes it out.

use crate::change::apply;
use crate::change::edit::{agree, change_if, load, no};
use crate::local::control::status;
use hotspare_config::{Group, PATH};
use hotspare_daemon::{Exit, Failure, say};
use hotspare_local::{ControlReply, ControlRequest};
use kdl::{KdlDocument, KdlNode};

/// What can be done now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// The new copy is made beside the old one.
    Add,
    /// The old copy does not count, so nothing is lost with it.
    Swap,
    /// The new copy counts, or the old one does not.
    Remove,
    Done,
}

/// `counting`: whose copies count, by the voters; nobody, where that is not known. `leads`: who does.
fn step(group: &Group, (old, new): (&str, &str), counting: &[String], leads: Option<&str>) -> Result<Step, Failure> {
    let among = |list: &[String], name: &str| list.iter().any(|known| known == name);
    match (among(&group.candidates, old), among(&group.candidates, new)) {
        (false, true) => Ok(Step::Done),
        (false, false) => {
            let known = group.candidates.join(", ");
            Err(Failure::new(Exit::Usage, format!("\"{old}\" has no copy of it (these do: {known})")))
        }
        (true, false) if counting.is_empty() || among(counting, old) => Ok(Step::Add),
        (true, false) => Ok(Step::Swap),
        (true, true) if leads == Some(old) => Err(no(format!("{old} leads: first `hotspare switchover`"))),
        (true, true) if among(counting, new) => Ok(Step::Remove),
        (true, true) if !counting.is_empty() && !among(counting, old) => Ok(Step::Remove), // nothing is lost with it
        (true, true) => {
            let why =
                format!("the copy on {new} does not count: that on {old} stays until it does (`hotspare status -v`)");
            Err(Failure::new(Exit::TempFail, why))
        }
    }
}

/// Moves the copy of `volume`, and those of all volumes of its group, from `old` to `new`: the next step of it.
pub fn replace(
    volume: &str,
    (old, new): (&str, &str),
    yes: bool,
    call: impl Fn(&ControlRequest) -> Result<ControlReply, Failure>,
) -> Result<Exit, Failure> {
    let config = load()?;
    let Some((group, _)) = config.volume(volume) else {
        return Err(Failure::new(Exit::Usage, format!("the configuration has no volume \"{volume}\"")));
    };
    if config.node(new).is_none() {
        let help = format!(
            "write a line `node \"{new}\" key=\"...\" {{ link \"...\"; }}` first (`hotspare keygen` on it prints the key)"
        );
        return Err(Failure::new(Exit::Usage, format!("{PATH} has no node \"{new}\": {help}")));
    }
    let seen = status(&call).ok_or_else(|| Failure::new(Exit::Unavailable, "hotspare-leased is not running here"))?;
    let seen = seen.groups.iter().find(|seen| seen.name == group.name);
    let seen = seen.ok_or_else(|| no(format!("this node has no copy of {volume}: run it on one that has")))?;
    let step = step(group, (old, new), &seen.copies, seen.holder.as_deref())?;
    if step != Step::Done {
        let edit = |document: &mut KdlDocument| edit(document, &group.name, (old, new), step);
        change_if(edit, |before, after| if yes { Ok(()) } else { agree(before, after) })?;
    }
    let all: Vec<&str> = group.volumes.iter().map(|volume| volume.name.as_str()).collect();
    match step {
        Step::Add => say!("{new} gets a copy of {}. That on {old} stays until it has everything.", all.join(", ")),
        Step::Swap => say!("{new} gets a copy of {} in place of {old}, whose own does not count.", all.join(", ")),
        Step::Remove => say!("{old} has no part in {} any more; what is on its disk stays there.", all.join(", ")),
        Step::Done => {
            say!("{new} has taken the place of {old} already.");
            return Ok(Exit::Done);
        }
    }
    say!("Copy {PATH} to every other node, and run `hotspare apply` there.");
    if step != Step::Remove {
        say!("On {new} before that:");
        all.iter().for_each(|name| say!("  hotspare volume create {name}"));
        say!("  systemctl enable --now hotspare.target");
    }
    if step == Step::Add {
        say!("When `hotspare status -v` says that the copy on {new} counts, run this command again.");
    }
    apply::apply(call)
}

/// Writes `step` into the group; what else is there stays as it was written.
fn edit(document: &mut KdlDocument, group: &str, (old, new): (&str, &str), step: Step) {
    let text = |node: &KdlNode| node.get(0).and_then(|value| value.as_string()).map(str::to_owned);
    let groups = document.nodes_mut().iter_mut();
    let groups = groups.filter(|node| node.name().value() == "group" && text(node).as_deref() == Some(group));
    for children in groups.filter_map(|group| group.children_mut().as_mut()) {
        for node in children.nodes_mut() {
            match node.name().value() {
                "candidates" => rename(node, (old, new), step),
                "volume" => {
                    let Some(children) = node.children_mut() else { continue };
                    let theirs = |node: &KdlNode| node.get("node").and_then(|value| value.as_string()) == Some(old);
                    let lists = children.nodes_mut().iter_mut().filter(|node| node.name().value() == "asynchronous");
                    lists.for_each(|node| rename(node, (old, new), step));
                    if step != Step::Add {
                        children.nodes_mut().retain(|node| node.name().value() != "backing" || !theirs(node));
                    }
                }
                _ => {}
            }
        }
    }
}

/// Puts `new` behind `old` in a list of nodes, takes `old` out of it, or both.
fn rename(node: &mut KdlNode, (old, new): (&str, &str), step: Step) {
    let entries = node.entries_mut();
    let is_old = |entry: &kdl::KdlEntry| entry.name().is_none() && entry.value().as_string() == Some(old);
    let Some(place) = entries.iter().position(is_old) else { return };
    if step != Step::Remove {
        let mut entry = entries[place].clone();
        entry.set_value(new);
        if let Some(format) = entry.format_mut() {
            format.value_repr = format!("\"{new}\"");
        }
        entries.insert(place + 1, entry);
    }
    if step != Step::Add {
        entries.remove(place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_config::Config;

    const TEXT: &str = include_str!("../../../../kdl-examples/volume.kdl");

    fn group(text: &str) -> Group {
        Config::parse("volume.kdl", text).unwrap_or_else(|mistakes| panic!("{}", mistakes.render(false))).groups[0]
            .clone()
    }

    fn after(text: &str, step: Step) -> String {
        let mut document = KdlDocument::parse_v2(text).unwrap();
        edit(&mut document, "other", ("beta", "witness"), step);
        assert_eq!(document.to_string(), text, "another group is left alone");
        edit(&mut document, "default", ("beta", "witness"), step);
        document.to_string()
    }

    #[test]
    fn the_old_copy_stays_until_the_new_one_counts() {
        let names = ("beta", "witness");
        let both = ["alpha".to_owned(), "beta".to_owned()];
        let all = [both.as_slice(), &["witness".to_owned()]].concat();
        let first = group(TEXT);
        assert_eq!(step(&first, names, &both, Some("beta")).unwrap(), Step::Add);
        assert_eq!(step(&first, names, &[], None).unwrap(), Step::Add, "nobody knows what counts");
        assert_eq!(step(&first, names, &both[..1], Some("alpha")).unwrap(), Step::Swap);
        assert_eq!(step(&first, ("witness", "nobody"), &both, None).unwrap_err().exit, Exit::Usage);
        let text = after(TEXT, Step::Add);
        assert!(text.contains("candidates \"alpha\" \"beta\" \"witness\"\n"), "{text}");
        let second = group(&text);
        assert_eq!(step(&second, names, &both, Some("alpha")).unwrap_err().exit, Exit::TempFail);
        assert_eq!(step(&second, names, &all, Some("beta")).unwrap_err().exit, Exit::No);
        assert_eq!(step(&second, names, &all, Some("alpha")).unwrap(), Step::Remove);
        let third = after(&text, Step::Remove);
        assert_eq!(step(&group(&third), names, &all, Some("alpha")).unwrap(), Step::Done);
        assert_eq!(third, after(TEXT, Step::Swap), "both ways lead there");
        assert!(third.contains("// on every candidate,") && !third.contains("/srv/data.img"), "{third}");
    }

    #[test]
    fn a_copy_that_nobody_waits_for_is_replaced_by_another_such() {
        let text = TEXT.replace("mount \"/srv", "asynchronous \"beta\" lag=\"30s\"\n        mount \"/srv");
        let names = ("beta", "witness");
        assert_eq!(step(&group(&text), names, &["alpha".into()], Some("alpha")).unwrap(), Step::Swap);
        let text = after(&text, Step::Swap);
        assert!(text.contains("asynchronous \"witness\" lag=\"30s\"\n"), "{text}");
        assert_eq!(group(&text).volumes[0].asynchronous.nodes, ["witness"]);
    }

    #[test]
    fn a_copy_that_counts_does_not_go_for_one_that_never_will() {
        let text = after(TEXT, Step::Add).replace("mount \"/srv", "asynchronous \"witness\"\n        mount \"/srv");
        let (far, both) = (group(&text), ["alpha".to_owned(), "beta".to_owned()]);
        assert_eq!(step(&far, ("beta", "witness"), &both, Some("alpha")).unwrap_err().exit, Exit::TempFail);
        assert_eq!(step(&far, ("beta", "witness"), &[], None).unwrap_err().exit, Exit::TempFail, "nobody knows");
        assert_eq!(step(&far, ("beta", "witness"), &both[..1], Some("alpha")).unwrap(), Step::Remove);
    }
}
