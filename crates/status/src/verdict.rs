//! The result of an assessment. Every interface renders this, and none derives a grade of its own.

use super::group::GroupState;
use crate::action::Action;
use crate::explanation::Explanation;
use hotspare_core::eligibility::Cause;
use hotspare_os::prelude::*;
use serde::Serialize;

/// The severity of a finding. The discriminant is the value of the metric.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Protection {
    #[default]
    Protected = 0,
    Unprotected = 1,
    Down = 2,
}

impl Protection {
    pub fn exit(self) -> Exit {
        match self {
            Protection::Protected => Exit::Done,
            Protection::Unprotected => Exit::No,
            Protection::Down => Exit::Down,
        }
    }
}

macro_rules! problems {
    ($($grade:ident: $($name:ident),*;)*) => {
        /// The machine-readable cause of a finding, as listed in docs/status.md.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "kebab-case")]
        pub enum DiagnosisKind {
            $($($name,)*)*
        }

        impl DiagnosisKind {
            #[cfg(test)]
            pub const ALL: &[DiagnosisKind] = &[$($(DiagnosisKind::$name,)*)*];

            fn grade(self) -> Protection {
                match self {
                    $($(DiagnosisKind::$name)|* => Protection::$grade,)*
                }
            }
        }
    };
}

// The first cause in this order provides the headline.
problems! {
    Down: CutOff, Starting, NoCurrentData, ServiceFailed, NoPrimary, Incomplete, Unreachable, WritesBlocked, NotServing;
    Unprotected: PrimaryUnreachable,
        PartlyUnreachable, Paused, AddressConflict, PrimaryUnhealthy, Resync, NoStandby, StandbyUnhealthy,
        QuorumAtRisk, TooFewVoters, NoMajority, NoRoom, FenceDevice, SlowVoter, OneReplica, DaemonMissing, DuplicateNode,
        ConfigUnknown, Footprint, Backup, WitnessUnhealthy, StateUnknown;
    Protected: Pending, WritesWaiting, LinksUnknown, Override, Warning;
}

/// One thing that is wrong or worth knowing.
#[derive(Clone, Debug, Serialize)]
pub struct Diagnosis {
    pub cause: DiagnosisKind,
    pub grade: Protection,
    /// The node that has or observes the problem.
    pub node: Option<String>,
    /// The cause that this node has reported, if that is the source of the finding.
    pub reported: Option<Cause>,
    /// The unit that the node has reported.
    #[serde(skip)]
    pub unit: Option<String>,
    pub text: String,
    pub reasons: Vec<Explanation>,
    /// Those of the reasons that only verbose output shows.
    #[serde(skip)]
    pub details: Vec<Explanation>,
    /// Alternatives, the least destructive one first.
    pub actions: Vec<Action>,
}

impl Diagnosis {
    pub fn new(cause: DiagnosisKind, text: impl Into<String>) -> Diagnosis {
        Diagnosis {
            cause,
            grade: cause.grade(),
            node: None,
            reported: None,
            unit: None,
            text: text.into(),
            reasons: Vec::new(),
            details: Vec::new(),
            actions: Vec::new(),
        }
    }

    pub fn on(self, node: &str) -> Diagnosis {
        Diagnosis {
            node: Some(node.into()),
            ..self
        }
    }

    pub fn because(
        mut self,
        reasons: impl IntoIterator<Item = impl Into<Explanation>>,
    ) -> Diagnosis {
        self.reasons
            .extend(reasons.into_iter().map(Into::<Explanation>::into));
        self
    }

    pub fn advise(mut self, actions: impl IntoIterator<Item = impl Into<Action>>) -> Diagnosis {
        self.actions.extend(actions.into_iter().map(Into::into));
        self
    }

    /// Adds pairs of a reason and its action.
    pub fn explain(mut self, pairs: impl IntoIterator<Item = (Explanation, Action)>) -> Diagnosis {
        for (reason, action) in pairs {
            self.reasons.push(reason);
            self.actions.push(action);
        }
        self
    }

    /// Formats the finding as a line below the node table.
    pub fn note(&self) -> String {
        let label = match self.cause {
            DiagnosisKind::Pending => "pending  ",
            DiagnosisKind::Override => "override ",
            DiagnosisKind::Warning => "warning  ",
            DiagnosisKind::FenceDevice => "DEGRADED ",
            DiagnosisKind::StateUnknown => "UNKNOWN  ",
            _ => "",
        };
        format!("{label}{}", self.text)
    }
}

/// The verdict on one group.
#[derive(Debug)]
pub struct Assessment<'a> {
    pub state: GroupState<'a>,
    /// The standbys for which there is evidence that they would take over now.
    pub successors: Vec<String>,
    /// The most severe finding comes first.
    pub findings: Vec<Diagnosis>,
    /// The value of `failover` in a pair that has no third vote.
    pub failover: Option<&'static str>,
}

impl Assessment<'_> {
    pub fn name(&self) -> &str {
        &self.state.group.name
    }

    /// Returns the findings that keep the group from being OK.
    pub fn faults(&self) -> impl Iterator<Item = &Diagnosis> {
        self.findings
            .iter()
            .filter(|finding| finding.grade > Protection::Protected)
    }

    pub fn grade(&self) -> Protection {
        self.faults()
            .next()
            .map_or(Protection::Protected, |worst| worst.grade)
    }

    /// Returns whether the group has faults, and other nodes may see none of them.
    pub fn has_only_local_faults(&self) -> bool {
        self.grade() > Protection::Protected
            && self.faults().all(|fault| {
                matches!(
                    fault.cause,
                    DiagnosisKind::DaemonMissing
                        | DiagnosisKind::DuplicateNode
                        | DiagnosisKind::ConfigUnknown
                )
            })
    }

    pub fn word(&self) -> &'static str {
        match self.faults().next().map(|worst| (worst.cause, worst.grade)) {
            None if self.state.is_stopped() => "STOPPED",
            None => "OK",
            Some((DiagnosisKind::CutOff, _)) => "CUT OFF",
            Some((DiagnosisKind::Paused, _)) => "PAUSED",
            Some((_, Protection::Down)) => "DOWN",
            Some(_) => "DEGRADED",
        }
    }

    pub fn headline(&self) -> String {
        if let Some(worst) = self.faults().next() {
            return worst.text.clone();
        } else if self.state.is_stopped() {
            let name = self.name();
            return format!(
                "an operator has stopped {name}; to start it, run `hotspare start {name}`"
            );
        }

        let mode = match self.failover {
            Some("manual") => " (manual failover)",
            Some(_) => " (if the network splits, both can have the address)",
            None => "",
        };
        format!(
            "{}, and {} can take over{mode}",
            self.state.runs_on(),
            self.successors.join(" or ")
        )
    }

    /// Returns the reasons of all faults, so that one does not hide another.
    pub fn reasons(&self) -> Vec<Explanation> {
        let mut all: Vec<Explanation> = Vec::new();
        for (n, fault) in self.faults().enumerate() {
            all.extend_from_slice(&fault.reasons);
            if n > 0 && fault.reasons.is_empty() {
                all.push(fault.text.clone().into());
            }
        }
        unique(all)
    }

    /// Returns the actions for the worst fault.
    pub fn actions(&self) -> &[Action] {
        self.faults().next().map_or(&[], |worst| &worst.actions)
    }

    /// Returns the assessment as plain text.
    pub fn text(&self) -> String {
        self.text_with(self.actions())
    }

    /// Like [`Self::text`], with a selection of the actions.
    pub fn text_with(&self, actions: &[Action]) -> String {
        let mut text = format!("{} {}", self.word(), self.headline());
        for reason in self.reasons() {
            text += &format!("\nreason: {reason}");
        }
        for action in actions {
            text += &format!("\naction: {}", action.text);
        }
        text
    }
}

/// The verdict on the cluster, as seen from one node.
#[derive(Debug, Default)]
pub struct Verdict<'a> {
    pub groups: Vec<Assessment<'a>>,
    /// The findings that belong to no single group. Each group also lists those that are faults.
    pub general: Vec<Diagnosis>,
}

impl Verdict<'_> {
    pub fn grade(&self) -> Protection {
        let general = self.general.iter().map(|finding| finding.grade);
        self.groups
            .iter()
            .map(Assessment::grade)
            .chain(general)
            .max()
            .unwrap_or(Protection::Protected)
    }

    /// Returns the faults that no group lists, because this node knows no group with a service.
    pub fn ungrouped_faults(&self) -> impl Iterator<Item = &Diagnosis> {
        self.general
            .iter()
            .filter(|finding| finding.grade > Protection::Protected && self.groups.is_empty())
    }

    /// Returns the finding that this node cannot assess any of the cluster's services.
    pub fn unknown(&self) -> Option<&Diagnosis> {
        self.general
            .iter()
            .find(|finding| finding.cause == DiagnosisKind::StateUnknown)
    }

    pub fn group(&self, name: &str) -> Option<&Assessment<'_>> {
        self.groups.iter().find(|group| group.name() == name)
    }

    /// Returns the notes about problems that prevent neither the service nor the next failover.
    pub fn warnings(&self) -> Vec<String> {
        let all = self
            .general
            .iter()
            .chain(self.groups.iter().flat_map(|group| &group.findings));
        unique(
            all.filter(|finding| finding.cause == DiagnosisKind::Warning)
                .map(Diagnosis::note),
        )
    }

    /// Returns the general findings and the warnings of all groups.
    pub fn notes(&self) -> Vec<String> {
        self.notes_where(|_| true)
    }

    /// Returns the notes for the findings that `is_chosen` accepts.
    pub fn notes_where(&self, is_chosen: impl Fn(&Diagnosis) -> bool) -> Vec<String> {
        let of_groups = self.groups.iter().flat_map(|group| &group.findings);
        let warnings = of_groups.filter(|finding| finding.grade == Protection::Protected);
        unique(
            self.general
                .iter()
                .chain(warnings)
                .filter(|it| is_chosen(it))
                .map(Diagnosis::note),
        )
    }
}

/// Returns whether `cause` only reflects that an operator has paused the cluster.
pub fn is_intended(cause: Cause) -> bool {
    matches!(cause, Cause::Paused | Cause::Pinned | Cause::Promised)
}

/// Removes repetitions and keeps the order.
pub fn unique<T: PartialEq>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut kept = Vec::new();
    for item in items {
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}
