//! `hotspare volume replace-peer`: move a group's replicas to another node. Redundancy never drops: the old replica
//! stays until the new one is in sync, and running the command again then removes it.

use hotspare_cluster::lines::Line;
use hotspare_cluster::procedure::{Cluster, Plan, SshCluster, group_status};
use hotspare_config::{Group, PATH};
use hotspare_daemon::identity;
use hotspare_node::edit::{edited, load, parse, remove_node_lines};
use hotspare_node::{active, control};
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_ui::args::Confirmation;
use hotspare_ui::diff::difference;
use kdl::{KdlDocument, KdlNode};

/// The next step of the replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// Add the new replica and keep the old one.
    Add,
    /// Replace the old replica at once, because it is out of sync.
    Swap,
    /// Remove the old replica, because the new one is in sync or the old one is not.
    Remove,
    Done,
}

/// Chooses the next step. `in_sync` is the voters' in-sync set, and is empty if it is unknown.
fn next_step(
    group: &Group,
    old: &str,
    new: &str,
    in_sync: &[String],
    primary: Option<&str>,
) -> Result<Step> {
    let among = |list: &[String], name: &str| list.iter().any(|known| known == name);
    let is_synchronous = |node: &&String| {
        !group
            .volumes
            .iter()
            .any(|volume| among(&volume.asynchronous.nodes, node))
    };
    let synchronous = group.candidates.iter().filter(is_synchronous).count();

    match (among(&group.candidates, old), among(&group.candidates, new)) {
        (false, true) => Ok(Step::Done),
        (false, false) => {
            let known = group.candidates.join(", ");
            Err(failure!(
                Usage,
                "\"{old}\" has no replica of this volume (replicas: {known})"
            ))
        }
        (true, true) if old == new || (group.candidates.len() == 2 && among(in_sync, old)) => {
            fail!(
                No,
                "{new} already has a replica, so this would only remove that of {old}",
                help = "To rebuild a replica on the same node, run: hotspare volume replace-disk"
            )
        }
        (true, false) if in_sync.is_empty() || among(in_sync, old) => Ok(Step::Add),
        (true, false) => Ok(Step::Swap),
        (true, true) if primary == Some(old) => fail!(
            No,
            "{old} is the primary",
            help = "Run this first: hotspare switchover"
        ),
        (true, true)
            if among(in_sync, old)
                && among(in_sync, new)
                && in_sync.len() == 2
                && synchronous > 2 =>
        {
            fail!(
                TempFail,
                "cannot remove the replica on {old}: only that on {new} would be in sync",
                help = "Check the others with: hotspare status"
            )
        }
        (true, true) if among(in_sync, new) => Ok(Step::Remove),
        (true, true) if !in_sync.is_empty() && !among(in_sync, old) => Ok(Step::Remove), // No data is lost.
        (true, true) => Err(failure!(
            TempFail,
            "cannot remove the replica on {old}: {new} is not in sync yet",
            help = "Check its progress with: hotspare status"
        )),
    }
}

/// Performs the next step of moving all replicas of `volume`'s group from `old` to `new`.
pub fn replace(volume: &str, old: &str, new: &str, yes: bool) -> Result<Exit> {
    let me = identity::this_node(&load()?, None)?.name.clone();
    let cluster = SshCluster::default();
    let file = active::file_text().unwrap_or_default();
    let mut plan = plan(&cluster, &file, &me, volume, old, new).map_err(|failure| {
        let is_down = failure.exit == Exit::No && control::status(control::call).is_none();
        if is_down {
            failure!(Unavailable, "hotspare-leased is not running here")
        } else {
            failure
        }
    })?;

    let candidates = |text: &str| Some(parse(text).ok()?.volume(volume)?.0.candidates.clone());
    if candidates(&file) != candidates(&active::text()) {
        fail!(
            No,
            "an unapplied edit of {PATH} changes the candidates",
            help = "Apply or undo it first."
        );
    }
    if !plan.summary.is_empty() && file != active::text() {
        let edit = hotspare_node::generations::Generation::read(PATH.as_ref())?;
        hotspare_cluster::impact::check(&edit, hotspare_daemon::admission::Origin::Apply)?;
        cluster.call(&me, &NodeRequest::Predict { text: file.clone() })?;
        plan.summary += &format!(
            "These earlier edits will also be applied:\n{}",
            difference(&active::text(), &file)
        );
    }

    plan.execute(
        &cluster,
        Confirmation {
            dry_run: false,
            yes: yes || plan.summary.is_empty(),
        },
    )?;
    Ok(Exit::Done)
}

/// Plans the change of the file `before` on node `me`. It reaches no other node, so it needs no ssh.
pub fn plan(
    cluster: &dyn Cluster,
    before: &str,
    me: &str,
    volume: &str,
    old: &str,
    new: &str,
) -> Result<Plan> {
    let config = parse(before)?;
    let Some((group, _)) = config.volume(volume) else {
        fail!(Usage, "the configuration has no volume \"{volume}\"");
    };
    if config.node(new).is_none() {
        fail!(
            Usage,
            "{PATH} has no node \"{new}\"",
            help = "Run `hotspare keygen` on {new}, then add `node \"{new}\" key=\"...\" {{ link \"...\"; }}`."
        );
    }
    if config.node(old).is_none() {
        let known = group.candidates.join(", ");
        fail!(Usage, "{PATH} has no node \"{old}\" (replicas: {known})");
    }

    let seen = group_status(cluster, me, Some(&group.name))?;
    let step = next_step(group, old, new, &seen.copies, seen.holder.as_deref())?;
    let names: Vec<&str> = group
        .volumes
        .iter()
        .map(|volume| volume.name.as_str())
        .collect();
    let all = names.join(", ");
    let mut plan = Plan::default();
    plan.result = match step {
        Step::Add => {
            format!(
                "{new} gets a replica of {all}. The replica on {old} stays until the new one is in sync.\n"
            )
        }
        Step::Swap => {
            format!("{new} gets a replica of {all} in place of {old}, which is out of sync.\n")
        }
        Step::Remove => format!("{old} no longer replicates {all}. Its disk was not erased.\n"),
        Step::Done => {
            format!("{new} is already a candidate, and {old} is not. Nothing was changed.\n")
        }
    };
    if step == Step::Done {
        if !seen.copies.iter().any(|node| node == new) {
            plan.result +=
                &format!("{new} is not in sync. For its progress, run: hotspare status\n");
        }
        return Ok(plan);
    }

    let runs_elsewhere = seen.holder.as_ref().is_some_and(|holder| holder != old);
    let mut outcome = Ok(());
    let text = edited(before, |document| {
        outcome = edit(document, &group.name, old, new, step, runs_elsewhere)
    });
    let text = outcome.and(text)?;
    plan.summary = format!(
        "{PATH} will change on this node:\n{}",
        difference(before, &text)
    );
    if step == Step::Swap {
        plan.summary += &format!(
            "The replica on {old} is not in the in-sync set, and stops receiving writes now.\n"
        );
    }

    // Reading the state records the new revision.
    plan.commit(me, before, &text, vec![NodeRequest::ConfigState]);
    if step == Step::Remove {
        plan.result += "Next, run: hotspare push\nWithout SSH, do this instead: ";
    }
    plan.result += &format!("Copy {PATH} to every other node, and run `hotspare apply` there.\n");
    if step != Step::Remove {
        plan.result += &format!("Before that, run on {new}:\n");
        plan.result.extend(
            names
                .iter()
                .map(|name| format!("  hotspare volume create {name}\n")),
        );
        plan.result += "  systemctl enable --now hotspare.target\n";
    }
    if step == Step::Add {
        plan.result += &format!(
            "When `hotspare status` shows that {new} is in sync, run this command again.\n"
        );
    }
    plan.way_back =
        format!("To undo this, revert the change shown above in {PATH}, and run: hotspare apply");
    Ok(plan)
}

/// Applies `step` to the group's configuration. If the group `runs_elsewhere`, an `abandon` line for `old` is obsolete.
fn edit(
    document: &mut KdlDocument,
    group: &str,
    old: &str,
    new: &str,
    step: Step,
    runs_elsewhere: bool,
) -> Result {
    let groups = document
        .nodes_mut()
        .iter_mut()
        .filter(|node| node.is("group") && node.argument() == Some(group));
    for children in groups.filter_map(|group| group.children_mut().as_mut()) {
        if step != Step::Add {
            remove_node_lines(children.nodes_mut(), |node| node == old)?;
        }
        for node in children.nodes_mut() {
            match node.name().value() {
                "candidates" => update_node_list(node, old, new, step),
                "volume" => {
                    let Some(children) = node.children_mut() else {
                        continue;
                    };
                    let lists = children
                        .nodes_mut()
                        .iter_mut()
                        .filter(|node| node.is("asynchronous"));
                    lists.for_each(|node| update_node_list(node, old, new, step));
                    if step != Step::Add {
                        children
                            .nodes_mut()
                            .retain(|node| match node.name().value() {
                                "asynchronous" => node.argument().is_some(),
                                "backing" => node.property("node") != Some(old),
                                "abandon" => !(runs_elsewhere && node.property("for") == Some(old)),
                                _ => true,
                            });
                    }
                }
                _ => {}
            }
        }
    }
    Ok(())
}

/// Inserts `new` after `old` in a list of nodes, removes `old`, or both.
fn update_node_list(node: &mut KdlNode, old: &str, new: &str, step: Step) {
    let entries = node.entries_mut();
    let is_old =
        |entry: &kdl::KdlEntry| entry.name().is_none() && entry.value().as_string() == Some(old);
    let Some(place) = entries.iter().position(is_old) else {
        return;
    };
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

    const TEXT: &str = include_str!("../../../kdl-examples/volume.kdl");

    fn group(text: &str) -> Group {
        Config::parse("volume.kdl", text)
            .unwrap_or_else(|errors| panic!("{}", errors.render(false)))
            .groups[0]
            .clone()
    }

    fn after(text: &str, step: Step) -> String {
        let mut document = KdlDocument::parse_v2(text).unwrap();
        edit(&mut document, "other", "beta", "witness", step, true).unwrap();
        assert_eq!(document.to_string(), text, "another group is left alone");
        edit(&mut document, "default", "beta", "witness", step, true).unwrap();
        document.to_string()
    }

    #[test]
    fn the_old_replica_stays_until_the_new_one_is_in_sync() {
        let (old, new) = ("beta", "witness");
        let both = ["alpha".to_owned(), "beta".to_owned()];
        let all = [both.as_slice(), &["witness".to_owned()]].concat();
        let first = group(TEXT);
        assert_eq!(
            next_step(&first, old, new, &both, Some("beta")).unwrap(),
            Step::Add
        );
        assert_eq!(
            next_step(&first, old, new, &[], None).unwrap(),
            Step::Add,
            "the in-sync set is unknown"
        );
        assert_eq!(
            next_step(&first, old, new, &both[..1], Some("alpha")).unwrap(),
            Step::Swap
        );
        assert_eq!(
            next_step(&first, "witness", "nobody", &both, None)
                .unwrap_err()
                .exit,
            Exit::Usage
        );
        let text = after(TEXT, Step::Add);
        assert!(
            text.contains("candidates \"alpha\" \"beta\" \"witness\"\n"),
            "{text}"
        );
        let second = group(&text);
        assert_eq!(
            next_step(&second, old, new, &both, Some("alpha"))
                .unwrap_err()
                .exit,
            Exit::TempFail
        );
        assert_eq!(
            next_step(&second, old, new, &all, Some("beta"))
                .unwrap_err()
                .exit,
            Exit::No
        );
        assert_eq!(
            next_step(&second, old, new, &all, Some("alpha")).unwrap(),
            Step::Remove
        );
        let third = after(&text, Step::Remove);
        assert_eq!(
            next_step(&group(&third), old, new, &all, Some("alpha")).unwrap(),
            Step::Done
        );
        assert_eq!(
            third,
            after(TEXT, Step::Swap),
            "both paths give the same result"
        );
        assert!(
            third.contains("// the default for all") && !third.contains("/srv/data.img"),
            "{third}"
        );
    }

    #[test]
    fn a_third_replica_is_removed_with_the_lines_that_name_its_node() {
        let address =
            "address \"192.0.2.10/24\" interface=\"eth1\" node=\"witness\"\n    unit \"shop";
        let text = after(TEXT, Step::Add)
            .replace(
                "mount \"/srv",
                "asynchronous \"witness\" lag=\"30s\"\n        mount \"/srv",
            )
            .replace("unit \"shop", address);
        let both = ["alpha".to_owned(), "beta".to_owned()];
        assert_eq!(
            next_step(&group(&text), "witness", "beta", &both, Some("alpha")).unwrap(),
            Step::Remove
        );
        assert_eq!(
            next_step(&group(&text), "beta", "alpha", &both, Some("alpha")).unwrap(),
            Step::Remove
        );
        let last_standby = next_step(
            &group(&after(TEXT, Step::Add)),
            "beta",
            "alpha",
            &both,
            Some("alpha"),
        );
        assert!(
            last_standby
                .unwrap_err()
                .to_string()
                .contains("only that on alpha would be in sync")
        );
        let with_block = text.replace(
            "node=\"witness\"\n",
            "node=\"witness\" { attach \"/bin/true\"; }\n",
        );
        let refused = edit(
            &mut with_block.parse().unwrap(),
            "default",
            "witness",
            "beta",
            Step::Remove,
            true,
        );
        assert!(
            refused
                .unwrap_err()
                .to_string()
                .contains("its block applies to all nodes")
        );
        let mut document = KdlDocument::parse_v2(&text).unwrap();
        edit(
            &mut document,
            "default",
            "witness",
            "beta",
            Step::Remove,
            true,
        )
        .unwrap();
        assert_eq!(group(&document.to_string()), group(TEXT));
    }

    #[test]
    fn the_only_standby_is_not_removed_without_a_replacement() {
        for new in ["alpha", "beta"] {
            let refused = next_step(
                &group(TEXT),
                "beta",
                new,
                &["alpha".into(), "beta".into()],
                Some("alpha"),
            );
            assert!(refused.unwrap_err().to_string().contains("replace-disk"));
        }
    }

    #[test]
    fn a_node_on_which_a_restore_ran_can_be_replaced() {
        let text = TEXT.replace(
            "mount \"/srv",
            "abandon \"1f\" for=\"beta\" reason=\"restored\"\nmount \"/srv",
        );
        assert!(group(&after(&text, Step::Add)).abandoned().is_some());
        assert!(group(&after(&text, Step::Swap)).abandoned().is_none());
    }

    #[test]
    fn an_asynchronous_replica_is_replaced_by_an_asynchronous_one() {
        let text = TEXT.replace(
            "mount \"/srv",
            "asynchronous \"beta\" lag=\"30s\"\n        mount \"/srv",
        );
        let (old, new) = ("beta", "witness");
        assert_eq!(
            next_step(&group(&text), old, new, &["alpha".into()], Some("alpha")).unwrap(),
            Step::Swap
        );
        let text = after(&text, Step::Swap);
        assert!(
            text.contains("asynchronous \"witness\" lag=\"30s\"\n"),
            "{text}"
        );
        assert_eq!(group(&text).volumes[0].asynchronous.nodes, ["witness"]);
    }

    #[test]
    fn an_in_sync_replica_is_not_dropped_for_an_asynchronous_one() {
        let text = after(TEXT, Step::Add).replace(
            "mount \"/srv",
            "asynchronous \"witness\"\n        mount \"/srv",
        );
        let (far, both) = (group(&text), ["alpha".to_owned(), "beta".to_owned()]);
        assert_eq!(
            next_step(&far, "beta", "witness", &both, Some("alpha"))
                .unwrap_err()
                .exit,
            Exit::TempFail
        );
        assert_eq!(
            next_step(&far, "beta", "witness", &[], None)
                .unwrap_err()
                .exit,
            Exit::TempFail,
            "the in-sync set is unknown"
        );
        assert_eq!(
            next_step(&far, "beta", "witness", &both[..1], Some("alpha")).unwrap(),
            Step::Remove
        );
    }
}
