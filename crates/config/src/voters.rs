//! The generation of the voter list and a change of the voters (`generation=` and `previous-voters`).

use crate::fields::{
    Spanned, arguments, check_properties, name_span, property, reject_children, report,
};
use crate::problem::{Problem, suggest};
use crate::schema::RawConfig;
use crate::{Config, Node};
use hotspare_core::NodeId;
use hotspare_core::voter_change::{ChangeStage, VoterChange};
use kdl::KdlNode;
use miette::SourceSpan;

/// The `voters` and `previous-voters` lines as they are written, whatever an override has made of them.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct VoterLines {
    pub generation: u32,
    pub voters: Vec<String>,
    /// Empty if there is no such line. The stage is then `done`.
    pub previous: Vec<String>,
    pub stage: ChangeStage,
}

/// The `previous-voters` line before validation.
pub struct RawPrevious {
    pub names: Vec<Spanned<String>>,
    stage: Option<Spanned<String>>,
    span: SourceSpan,
}

pub fn read_previous(node: &KdlNode, problems: &mut Vec<Problem>) -> RawPrevious {
    check_properties(node, &["stage"], problems);
    reject_children(node, problems);
    let names = arguments(
        node,
        1..=usize::MAX,
        "the names of the previous voters",
        problems,
    );
    RawPrevious {
        names,
        stage: property(node, "stage", problems),
        span: name_span(node),
    }
}

/// Collects the lines, of which [`apply_change`] reports the errors.
pub fn lines(raw: &RawConfig, voters: &[String]) -> VoterLines {
    let previous = raw.previous_voters.as_ref();
    let stage = previous.and_then(|it| it.stage.as_ref());
    let is_written = |it: &ChangeStage| stage.is_some_and(|stage| stage.value == it.as_str());
    let generation = raw.voters_generation.as_ref();
    VoterLines {
        generation: generation.map_or(0, |it| u32::try_from(it.value).unwrap_or(0)),
        voters: voters.into(),
        previous: Vec::from_iter(
            previous
                .iter()
                .flat_map(|it| &it.names)
                .map(|it| it.value.clone()),
        ),
        stage: ChangeStage::ALL
            .into_iter()
            .find(is_written)
            .unwrap_or(ChangeStage::Done),
    }
}

/// Applies `previous-voters`: replaces `voters` with the list of the configured stage, and returns that list's
/// generation and the change.
pub fn apply_change(
    raw: &RawConfig,
    nodes: &[Node],
    voters: &mut Vec<String>,
    problems: &mut Vec<Problem>,
) -> (u32, Option<VoterChange>) {
    let generation = raw.voters_generation.as_ref().map_or(0, |written| {
        u32::try_from(written.value).unwrap_or_else(|_| {
            report(
                problems,
                written.span,
                "`generation` is out of range",
                "use the number of voter changes so far",
            );
            0
        })
    });
    let Some(previous) = &raw.previous_voters else {
        return (generation, None);
    };

    let words = ChangeStage::ALL.map(ChangeStage::as_str);
    let Some(written) = &previous.stage else {
        report(
            problems,
            previous.span,
            "`previous-voters` requires `stage`",
            "start with stage=\"prepare\"",
        );
        return (generation, None);
    };
    let Some(stage) = ChangeStage::ALL
        .into_iter()
        .find(|stage| stage.as_str() == written.value)
    else {
        let message = format!("invalid value \"{}\" for `stage`", written.value);
        report(
            problems,
            written.span,
            message,
            suggest(&written.value, &words),
        );
        return (generation, None);
    };
    if generation == 0 {
        let help =
            "increase it by one for each change, starting with: voters \"alpha\" ... generation=1";
        report(
            problems,
            previous.span,
            "`previous-voters` requires a `generation` on the `voters` line",
            help,
        );
        return (generation, None);
    }

    let known = || {
        nodes
            .iter()
            .map(|node| &node.name)
            .chain(raw.quorum_disks.iter().map(|disk| &disk.name.value))
    };
    for name in previous
        .names
        .iter()
        .filter(|name| known().all(|known| *known != name.value))
    {
        if stage != ChangeStage::Done {
            let help = "keep the `node` line of a previous voter until the stage is \"done\"";
            report(
                problems,
                name.span,
                format!("unknown node \"{}\"", name.value),
                help,
            );
        }
    }

    let old: Vec<NodeId> = previous
        .names
        .iter()
        .map(|name| NodeId::from_name(&name.value))
        .collect();
    let new: Vec<NodeId> = voters.iter().map(|name| NodeId::from_name(name)).collect();
    let Some(change) = VoterChange::new(&old, &new, generation, stage) else {
        let help = "replace one voter, add two, remove two or add one to a pair; at least three must remain";
        report(
            problems,
            previous.span,
            "the voters cannot change like this in one step",
            help,
        );
        return (generation, None);
    };
    if old.len() == 2 && stage != ChangeStage::Done {
        let candidates = raw.groups.iter().flat_map(|group| &group.candidates);
        for name in candidates.filter(|name| !old.contains(&NodeId::from_name(&name.value))) {
            let help = "in a two-voter cluster only voters can be candidates; add it when the stage is \"done\"";
            report(
                problems,
                name.span,
                format!("candidate \"{}\" is not a voter yet", name.value),
                help,
            );
        }
    }

    if stage != ChangeStage::Done {
        let used = change.voters_at(stage);
        *voters = known()
            .filter(|name| used.contains(&NodeId::from_name(name)))
            .cloned()
            .collect();
    }
    // A quorum override freezes the change, and applies to the list that was in use.
    let is_forced = raw
        .forced
        .as_ref()
        .is_some_and(|forced| !forced.lost.is_empty());
    (
        generation - u32::from(stage == ChangeStage::Prepare),
        (!is_forced).then_some(change),
    )
}

impl Config {
    /// Returns whether the node runs a voter: it votes, takes part in a change, or catches up after it was lost.
    #[must_use]
    pub fn runs_voter(&self, name: &str) -> bool {
        self.voters
            .iter()
            .chain(self.forced.iter().flat_map(|forced| &forced.back))
            .any(|voter| voter == name)
            || self
                .voter_change
                .as_ref()
                .is_some_and(|change| change.involves(NodeId::from_name(name)))
    }

    /// Returns the change of the voters that has begun but is not done.
    #[must_use]
    pub fn unfinished_voter_change(&self) -> Option<&VoterChange> {
        self.voter_change
            .as_ref()
            .filter(|change| change.stage != ChangeStage::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../kdl-examples/voter-change.kdl");

    fn parse(from: &str, to: &str) -> Result<Config, String> {
        assert!(EXAMPLE.contains(from), "{from}");
        Config::parse("voter-change.kdl", &EXAMPLE.replace(from, to))
            .map_err(|problems| problems.render(false))
    }

    #[test]
    fn the_stage_selects_the_list_in_use() {
        for (stage, voters, generation, witness_runs) in [
            ("prepare", "alpha beta witness", 0, true),
            ("joint", "alpha beta cloud witness", 1, true),
            ("done", "alpha beta cloud", 1, false),
        ] {
            let config = parse("stage=\"prepare\"", &format!("stage=\"{stage}\"")).unwrap();
            assert_eq!(
                (config.voters.join(" ").as_str(), config.voters_generation),
                (voters, generation)
            );
            assert_eq!(
                (config.runs_voter("cloud"), config.runs_voter("witness")),
                (true, witness_runs)
            );
        }
    }

    #[test]
    fn a_quorum_override_freezes_the_change() {
        let forced =
            "stage=\"joint\"\nforced count=1 reason=\"fire\" { lost \"beta\" \"witness\"; }";
        let config = parse("stage=\"prepare\"", forced).unwrap();
        assert_eq!(
            (config.voters.join(" ").as_str(), config.voter_change),
            ("alpha cloud", None)
        );
    }

    #[test]
    fn invalid_changes_are_explained() {
        for (from, to, message) in [
            (" generation=1", "", "requires a `generation`"),
            ("generation=1", "generation=-1", "out of range"),
            (" stage=\"prepare\"", "", "requires `stage`"),
            (
                "stage=\"prepare\"",
                "stage=\"join\"",
                "invalid value \"join\"",
            ),
            ("\"witness\" stage", "\"cloud\" stage", "in one step"),
            (
                "\"beta\" \"witness\" stage",
                "\"witness\" stage",
                "in one step",
            ),
            (
                "\"beta\" \"witness\" stage",
                "\"cloud\" stage",
                "\"beta\" is not a voter yet",
            ),
            (
                "\"witness\" stage",
                "\"gone\" stage",
                "unknown node \"gone\"",
            ),
        ] {
            assert!(parse(from, to).unwrap_err().contains(message), "{message}");
        }
    }
}
