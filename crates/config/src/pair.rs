//! Clusters with two voters: the fence pair (F3), the manual pair (P2) and the address pair (A1).

use crate::fields::report;
use crate::problem::Problem;
use crate::schema::{RawConfig, RawGroup};
use crate::{Config, QuorumOverride};
use hotspare_core::voter_change::ChangeStage;

/// The value of `failover` with which an address pair may have units, which can then run on both nodes.
pub const WITH_UNITS: &str = "address-and-units";

/// Validates `failover` on the `voters` line. A pair keeps it while it gains a third voter.
pub fn check_failover(raw: &RawConfig, problems: &mut Vec<Problem>) {
    let Some(failover) = &raw.failover else {
        return;
    };
    let was_pair = raw
        .previous_voters
        .as_ref()
        .is_some_and(|previous| previous.names.len() == 2);
    for group in raw
        .groups
        .iter()
        .filter(|_| ["address", WITH_UNITS].contains(&failover.value.as_str()))
    {
        let has_units = !group.units.is_empty() || !group.standby_units.is_empty();
        let (what, help) = if !can_run_twice(group) {
            (
                "needs an address, and can have no data and no `attach`",
                "these must never be active twice; add a witness for them",
            )
        } else if has_units && failover.value != WITH_UNITS {
            (
                "can have only addresses, routes and checks",
                "add a witness, or let units run on both nodes in a split with failover=\"address-and-units\" (`setup --allow-split`)",
            )
        } else {
            continue;
        };
        let message = format!(
            "with failover=\"{}\", group \"{}\" {what}",
            failover.value, group.name.value
        );
        report(problems, group.name.span, message, help);
    }
    if !["manual", "address", WITH_UNITS].contains(&failover.value.as_str()) {
        let message = format!("invalid value \"{}\" for `failover`", failover.value);
        report(
            problems,
            failover.span,
            message,
            "use \"manual\", \"address\" or \"address-and-units\", or omit `failover` for automatic failover",
        );
    } else if raw.voters.len() != 2 && !was_pair {
        let help = "remove `failover`; to prevent automatic failover, use `hotspare pause`";
        report(
            problems,
            failover.span,
            format!("{} failover requires exactly two voters", failover.value),
            help,
        );
    }
}

fn can_run_twice(group: &RawGroup) -> bool {
    !group.addresses.is_empty()
        && group.attach.is_none()
        && group.volumes.is_empty()
        && group.shared.is_empty()
        && group.replica.is_none()
        && group.addresses.iter().all(|it| it.attach.is_none())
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

    /// P2: whether the primary runs on without its peer, and is replaced only by a takeover.
    #[must_use]
    pub fn is_manual_pair(&self) -> bool {
        self.manual_failover && self.has_two_voters()
    }

    /// A1: whether this is a manual pair whose standby takes over by itself.
    #[must_use]
    pub fn is_address_pair(&self) -> bool {
        self.address_failover && self.has_two_voters()
    }

    /// Returns the value of `failover` on the `voters` line.
    #[must_use]
    pub fn failover(&self) -> Option<&'static str> {
        self.manual_failover.then_some(if self.allows_split {
            WITH_UNITS
        } else if self.address_failover {
            "address"
        } else {
            "manual"
        })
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

    use hotspare_core::eligibility::EligibilityImpact;

    const EXAMPLE: &str = include_str!("../../../kdl-examples/manual-pair.kdl");

    fn parse(text: &str) -> Result<Config, String> {
        Config::parse("cluster.kdl", text).map_err(|problems| problems.render(false))
    }

    #[test]
    fn an_address_pair_has_nothing_that_must_be_exclusive() {
        let (nodes, _) = include_str!("../../../kdl-examples/three-node.kdl")
            .split_once("voters ")
            .unwrap();
        let address = r#"address "192.0.2.10/24" interface="eth0""#;
        let parse = |lines: &str| {
            Config::parse(
                "test",
                &format!(
                    r#"{nodes}voters "alpha" "beta" failover="address"; group "g" {{ candidates "alpha" "beta"; {lines} }}"#
                ),
            )
        };
        let config = parse(&format!(
            r#"{address}; check "tcp" "127.0.0.1:80" effect="last-resort""#
        ))
        .unwrap();
        assert!(
            config.is_address_pair()
                && config.groups[0].checks[0].effect == EligibilityImpact::LastResort
        );

        let additions = [
            r#"; unit "a.service""#,
            r#"; standby-unit "a.service""#,
            r#"; volume "v" { backing "/dev/a"; }"#,
            r#" { attach "/bin/a"; }"#,
        ];
        for lines in additions
            .map(|it| format!("{address}{it}"))
            .into_iter()
            .chain([String::new()])
        {
            assert!(
                parse(&lines)
                    .unwrap_err()
                    .problems
                    .iter()
                    .any(|it| it.help.contains("add a witness")),
                "{lines}"
            );
        }
    }

    #[test]
    fn an_explicit_setting_allows_units_but_no_data() {
        let text = EXAMPLE.replace("=\"manual\"", "=\"address-and-units\"");
        let (nodes, _) = text.split_once("\ngroup ").unwrap();
        let group = |lines: &str| {
            parse(&format!(
                r#"{nodes}
                group g {{ candidates alpha beta; address "192.0.2.10/24" interface=eth0; unit a.service; {lines} }}"#
            ))
        };
        let config = group("standby-unit b.service").unwrap();
        assert!(config.is_address_pair() && config.failover() == Some(WITH_UNITS));
        for lines in [
            r#"volume v { backing "/dev/a"; }"#,
            "replica b.service",
            r#"attach "/bin/a""#,
        ] {
            assert!(
                group(lines).unwrap_err().contains("can have no data"),
                "{lines}"
            );
        }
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
