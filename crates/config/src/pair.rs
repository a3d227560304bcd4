//! Clusters with two voters: the fence pair (F3) and the manual pair (P2).

use crate::fields::report;
use crate::problem::Problem;
use crate::schema::RawConfig;
use crate::{Config, QuorumOverride};
use hotspare_core::voter_change::ChangeStage;

/// Validates `failover` on the `voters` line. A pair keeps it while it gains a third voter.
pub fn check_failover(raw: &RawConfig, problems: &mut Vec<Problem>) {
    let Some(failover) = &raw.failover else {
        return;
    };
    let was_pair = raw
        .previous_voters
        .as_ref()
        .is_some_and(|previous| previous.names.len() == 2);
    if failover.value != "manual" {
        let message = format!("invalid value \"{}\" for `failover`", failover.value);
        report(
            problems,
            failover.span,
            message,
            "use \"manual\", or omit `failover` for automatic failover",
        );
    } else if raw.voters.len() != 2 && !was_pair {
        let help = "remove `failover`; to prevent automatic failover, use `hotspare pause`";
        report(
            problems,
            failover.span,
            "manual failover requires exactly two voters",
            help,
        );
    }
}

impl Config {
    /// Returns whether the cluster has two voters by design, and not through `force` or as a joint list.
    pub(crate) fn has_two_voters(&self) -> bool {
        let all =
            |forced: &QuorumOverride| forced.lost.iter().all(|lost| forced.votes.contains(lost));
        let is_joint = self
            .voter_change
            .as_ref()
            .is_some_and(|change| change.stage == ChangeStage::Joint);
        self.voters.len() == 2 && !is_joint && self.forced.as_ref().is_none_or(all)
    }

    /// P2: whether the primary runs on without its peer, and only an operator takes over from it.
    #[must_use]
    pub fn is_manual_pair(&self) -> bool {
        self.manual_failover && self.has_two_voters()
    }

    /// Returns whether one of two voters can vote for both, in a fence pair or a manual pair (F3, F4).
    #[must_use]
    pub fn is_pair(&self) -> bool {
        self.fence_votes() || self.is_manual_pair()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EXAMPLE: &str = include_str!("../../../kdl-examples/manual-pair.kdl");

    fn parse(text: &str) -> Result<Config, String> {
        Config::parse("cluster.kdl", text).map_err(|problems| problems.render(false))
    }

    #[test]
    fn a_manual_pair_never_fences() {
        let fenced = include_str!("../../../kdl-examples/two-nodes.kdl");
        for text in [
            EXAMPLE.to_owned(),
            format!("{fenced}voters \"alpha\" \"beta\" failover=\"manual\"\n"),
        ] {
            let config = parse(&text).unwrap();
            assert!(config.is_manual_pair() && config.is_pair() && !config.fence_votes());
        }
    }

    #[test]
    fn manual_failover_ends_with_the_stage_prepare() {
        let witness = r#"node "witness" key="8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=" { link "192.0.2.3"; }"#;
        let text = EXAMPLE.replace(
            "\"beta\" failover",
            "\"beta\" \"witness\" generation=1 failover",
        );
        for stage in ChangeStage::ALL {
            let previous = format!(
                "previous-voters \"alpha\" \"beta\" stage=\"{}\"",
                stage.as_str()
            );
            let config = parse(&format!("{text}{witness}\n{previous}\n")).unwrap();
            assert_eq!(config.is_pair(), stage == ChangeStage::Prepare);
        }
    }

    #[test]
    fn invalid_uses_are_explained() {
        for (from, to, message) in [
            ("=\"manual\"", "=\"never\"", "invalid value"),
            ("\"beta\" failover", "failover", "exactly two voters"),
            (" failover=\"manual\"", "", "even number of voters"),
        ] {
            assert!(
                parse(&EXAMPLE.replace(from, to))
                    .unwrap_err()
                    .contains(message),
                "{message}"
            );
        }
    }
}
