//! Recognises a group whose data has remained on its only candidate after the removal of a volume or a `replica`.
//!
//! The voters no longer restrict such a group, so any new candidate would be eligible without the data.

use hotspare_config::{Config, Group, PATH};

/// Returns the only node that has the group's data, if that data is no longer replicated.
pub fn holder(group: &Group) -> Option<&String> {
    group
        .candidates
        .first()
        .filter(|_| group.has_removed_data && group.candidates.len() == 1)
}

/// Lists the ways to give `group` more candidates than `node`, which has its data.
pub fn advice(group: &Group, node: &str) -> [String; 3] {
    let first = match group.has_data() {
        true => "before you list other candidates,".into(),
        false => {
            format!("list the other candidates in {PATH} there without applying the edit, and")
        }
    };
    [
        format!(
            "to replicate the data on {node}, {first} run: hotspare volume add NAME --group {} --data DIRECTORY",
            group.name
        ),
        format!("for a database, add a `replica` with first=\"{node}\" instead (see replicas.md)"),
        "if the group no longer needs that data, first apply a configuration that only drops `removed-data`".into(),
    ]
}

/// Explains why `group` cannot get another candidate, if its data is local.
pub fn refusal(group: &Group) -> Option<String> {
    let node = holder(group)?;
    Some(format!(
        "cannot add a candidate to group {}: its data is no longer replicated, and only {node} has it\n  {}",
        group.name,
        advice(group, node).join("\n  ")
    ))
}

/// Refuses `after` if it lets a node run `group` of `before`, or one of its resources, without its data.
pub fn check(before: &Config, group: &Group, after: &Config) -> Option<String> {
    check_candidates(before, group, after).or_else(|| check_moves(before, group, after))
}

/// Requires each destination to have the same only candidate, and a `removed-data` line so that the checks continue to
/// apply. A volume of the destination is no exception, because it does not contain this data.
fn check_moves(before: &Config, group: &Group, after: &Config) -> Option<String> {
    let node = holder(group)?;
    let mut moves = before
        .moved_resources(after)
        .into_iter()
        .filter(|it| it.from == group.name);
    let unsafe_move = moves.find(|it| after.group(&it.to).and_then(holder) != Some(node))?;
    Some(format!(
        "{unsafe_move}, but the data of {} is no longer replicated, and only {node} has it\n  to keep the data local, \
         give group {} the same `removed-data` line, and {node} as its only candidate\n  {}",
        group.name,
        unsafe_move.to,
        advice(group, node).join("\n  ")
    ))
}

fn check_candidates(before: &Config, group: &Group, after: &Config) -> Option<String> {
    let new = after.group(&group.name)?;
    // Lost nodes are omitted from the candidates, so one that returns need not be new.
    let gains_candidate = new
        .candidates
        .iter()
        .any(|name| !group.candidates.contains(name) && !before.is_lost(name));
    let starts_elsewhere = new
        .replica
        .as_ref()
        .is_some_and(|replica| replica.first.as_ref() != holder(group));
    refusal(group)
        .filter(|_| gains_candidate && (group.has_data() || !new.has_data() || starts_elsewhere))
}

/// Warns before `node` is replaced by a machine that would start `group` without its data.
pub fn replacement_warning(group: &Group, node: &str) -> Option<String> {
    holder(group).filter(|holder| *holder == node)?;
    Some(format!(
        "only the old {node} has the data of group {}, and the group will start on the new machine\nCopy the data to it \
         before you continue.",
        group.name
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOCAL: &str = r#"candidates "alpha"; removed-data "1f""#;
    const DISCARDED: &str = r#"candidates "alpha" "beta"; removed-data "1f""#;
    const SINGLE: &str = r#"candidates "alpha""#;
    const BOTH: &str = r#"candidates "alpha" "beta""#;

    fn config(lines: &str) -> Config {
        let head = include_str!("../../../../kdl-examples/three-node.kdl");
        Config::parse(
            "",
            &format!("{head}\ngroup \"g\" {{ unit \"g.service\"\n{lines}\n}}"),
        )
        .unwrap()
    }

    fn change(before: &str, after: &str) -> Option<String> {
        let before = config(before);
        check(&before, before.group("g").unwrap(), &config(after))
    }

    #[test]
    fn a_lost_candidate_can_return_to_a_group_that_discarded_its_data() {
        let mut before = config(LOCAL);
        before.forced = Some(hotspare_config::QuorumOverride::next(
            None,
            &["beta".to_owned()],
            "fire",
        ));
        assert_eq!(
            check(&before, before.group("g").unwrap(), &config(DISCARDED)),
            None
        );
    }

    #[test]
    fn a_candidate_without_the_local_data_is_refused() {
        for after in [DISCARDED, BOTH, r#"candidates "beta"; removed-data "1f""#] {
            let text = change(LOCAL, after).unwrap();
            assert!(
                text.contains("only alpha has it") && text.contains("volume add NAME --group g"),
                "{text}"
            );
            assert!(text.contains("add a `replica` with first="), "{text}");
        }
    }

    #[test]
    fn a_unit_moves_only_to_a_group_that_keeps_its_data_local() {
        let head = include_str!("../../../../kdl-examples/three-node.kdl");
        let remainder = format!("group \"g\" {{ unit \"other.service\"\n{LOCAL}\n}}");
        let replicated = r#"candidates "alpha" "beta"; volume "v" { backing "/dev/a"; }"#;
        let elsewhere = r#"candidates "beta"; removed-data "1f""#;
        for rest in ["", remainder.as_str()] {
            let relocate = |old: &str, new: &str| {
                let before = config(old);
                let text = format!("{head}\n{rest}\ngroup \"h\" {{ unit \"g.service\"\n{new}\n}}");
                check(
                    &before,
                    before.group("g").unwrap(),
                    &Config::parse("", &text).unwrap(),
                )
            };
            for new in [BOTH, DISCARDED, SINGLE, replicated, elsewhere] {
                let text = relocate(LOCAL, new).unwrap();
                assert!(
                    text.contains("to group h") && text.contains("only alpha has it"),
                    "{text}"
                );
            }
            assert_eq!(relocate(LOCAL, LOCAL), None);
            assert_eq!(relocate(SINGLE, BOTH), None);
        }
    }

    #[test]
    fn a_new_replica_must_start_from_the_local_data() {
        let replica = |first: &str| {
            format!("{BOTH}; replica \"db.service\" adapter=\"valkey\" first=\"{first}\"")
        };
        assert_eq!(change(LOCAL, &replica("alpha")), None);
        assert!(
            change(LOCAL, &replica("beta"))
                .unwrap()
                .contains("first=\"alpha\"")
        );
    }

    #[test]
    fn only_the_replacement_of_the_node_with_the_data_gets_a_warning() {
        let warns = |lines: &str, node: &str| {
            replacement_warning(config(lines).group("g").unwrap(), node).is_some()
        };
        assert!(warns(LOCAL, "alpha") && !warns(LOCAL, "beta") && !warns(SINGLE, "alpha"));
    }

    #[test]
    fn the_volume_commands_and_the_advice_are_accepted() {
        let replicated = r#"candidates "alpha" "beta"; volume "v" { backing "/dev/a"; }"#;
        for (before, after) in [
            (LOCAL, LOCAL),
            (LOCAL, replicated),
            (replicated, LOCAL),
            (replicated, DISCARDED),
            (
                DISCARDED,
                r#"candidates "alpha" "beta" "witness"; removed-data "1f""#,
            ),
            (LOCAL, SINGLE),
            (SINGLE, BOTH),
        ] {
            assert_eq!(change(before, after), None, "{before} -> {after}");
        }
    }
}
