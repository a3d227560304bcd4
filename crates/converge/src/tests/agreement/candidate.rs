//! A candidate's files and its hotspare-converge.service. The decisions are the real ones, and the I/O is a model.

use super::{Edit, Verdict};
use crate::agreement::{Action, View};
use crate::decision::{Peer, Situation, StandbyAction};
use crate::report::Report;
use hotspare_config::parts::Parts;
use hotspare_ipc::activation::{Progress, Rejection};
use hotspare_sim::node::{ms, span};
use std::collections::BTreeMap;

pub const OLD: u64 = 1;
/// This configuration changes the first group.
pub const NEW: u64 = 2;
const PROBE: &str = "probe 1";
const REPORT_LIFETIME_MS: u64 = 5000;
const GONE_AFTER_MS: u64 = 10_000;

/// What the lease client knows about the first group.
pub struct Status {
    pub now: u64,
    pub is_serving: bool,
    pub has_holder: bool,
    /// The other candidates, and whether the lease client of each runs.
    pub peers: Vec<(usize, bool)>,
}

/// The memory of hotspare-converge.service.
#[derive(Default)]
pub struct Service {
    report: Report,
    reports: BTreeMap<usize, Report>,
    heard: BTreeMap<usize, u64>,
    vacant_since: Option<u64>,
    watches_since: Option<u64>,
    breakage: Option<String>,
    is_settled: bool,
    tried: Option<Action>,
}

#[derive(Default)]
pub struct Candidate {
    pub name: String,
    pub refuses: bool,
    edit_adds_probe: bool,

    // On disk:
    pub file: u64,
    pub active: u64,
    pub previous: Option<u64>,
    pub stored: Option<Rejection>,
    is_established: bool,

    // Until the next boot:
    /// Identifies the lease term whose gate runs here.
    term: Option<usize>,
    /// The loaded units include the probe.
    pub has_probe: bool,
    pub is_on_trial: bool,
    published: Progress,
    pub service: Service,
    /// The reports that the lease client has received, and when.
    pub inbox: BTreeMap<usize, (u64, Report)>,

    // For the checks:
    pub activations: u32,
    pub has_proven: bool,
    pub has_committed_alone: bool,
}

impl Candidate {
    pub fn new(index: usize, edit: &Edit) -> Candidate {
        Candidate {
            name: index.to_string(),
            edit_adds_probe: edit.adds_probe,
            file: OLD,
            active: OLD,
            ..Candidate::default()
        }
    }

    fn wants_probe(&self) -> bool {
        self.active == NEW && self.edit_adds_probe
    }

    fn is_untried(&self) -> bool {
        self.wants_probe() && self.previous.is_some() && !self.is_established
    }

    /// Runs the generator, which leaves a running group alone.
    fn generate(&mut self) {
        if self.term.is_none() {
            self.has_probe = self.wants_probe() && !self.is_untried();
        }
    }

    pub fn set_term(&mut self, term: Option<usize>) {
        if self.term.is_some() && self.term != term {
            (self.term, self.is_on_trial) = (None, false);
            self.service.watches_since = None;
            self.generate();
        }
        self.term = term;
    }

    pub fn lose_power(&mut self) {
        self.set_term(None);
        (self.service, self.published, self.inbox) = Default::default();
    }

    fn activate(&mut self, settings: u64) {
        self.previous = Some(std::mem::replace(&mut self.active, settings));
        self.stored.take_if(|it| it.settings == settings);
        self.published = Progress::Applying;
        let service = &mut self.service;
        (service.is_settled, service.tried, service.breakage) = Default::default();
        self.activations += 1;
        self.generate();
    }

    pub fn submit(&mut self) {
        self.file = NEW;
        if self.refuses {
            self.stored = Some(Rejection {
                settings: NEW,
                node: self.name.clone(),
                reason: "refused".into(),
            });
        } else if self.active != NEW {
            self.activate(NEW);
        }
    }

    /// Answers a `push` of the new configuration.
    pub fn progress(&self) -> Progress {
        match (&self.published, &self.stored) {
            (progress, _) if self.active == NEW => progress.clone(),
            (Progress::Applying | Progress::AwaitsNode(_), _) => Progress::Applying,
            (_, Some(rejection)) => Progress::Undone(rejection.clone()),
            (_, None) => Progress::Failed("another change has replaced it".into()),
        }
    }

    pub fn is_at_rest(&self) -> bool {
        let is_loaded = self.has_probe == self.wants_probe();
        is_loaded && self.previous.is_none() && self.published == Progress::InEffect
    }

    fn peers(&self, now: u64) -> Vec<Peer> {
        let peer = |(index, heard): (&usize, &u64)| Peer {
            name: index.to_string(),
            report: self.service.reports.get(index).cloned(),
            is_gone: now - heard >= ms(GONE_AFTER_MS),
        };
        self.service.heard.iter().map(peer).collect()
    }

    fn observe(&mut self, now: u64) -> Situation {
        let probe_if = |applies: bool| Parts::from_iter(applies.then(|| PROBE.into()));
        self.service.report.config = self.active;
        self.service.report.is_ready = true;
        Situation {
            me: self.name.clone(),
            own: self.service.report.clone(),
            peers: self.peers(now),
            additions: probe_if(self.wants_probe() && !self.has_probe),
            untried: probe_if(self.is_untried()),
            ..Situation::default()
        }
    }

    fn on_primary(&mut self, now: u64, edit: &Edit) -> Progress {
        let mut situation = self.observe(now);
        let decision = situation.on_primary();
        self.service.report.primary = Some(situation.progress(&decision));
        if let Err(wait) = &decision {
            return Progress::AwaitsNode(wait.describe(""));
        }
        if self.has_probe != self.wants_probe() {
            self.has_probe = self.wants_probe();
            (self.is_on_trial, self.service.watches_since) = (self.has_probe, None);
            return Progress::Applying;
        }

        if self.is_on_trial {
            let lasted = now - *self.service.watches_since.get_or_insert(now);
            match edit.fails_after {
                Some(time) if lasted >= time => {
                    self.service.breakage = self.previous.map(|_| "the probe has failed".into());
                    return Progress::Failed("the probe has not worked".into());
                }
                None if lasted >= span(crate::trial::PROOF_TIME) => self.has_proven = true,
                _ => return Progress::Applying,
            }
        }
        (self.is_on_trial, self.is_established) = (false, self.has_probe);
        situation.untried.clear();
        self.service.report.primary = Some(situation.progress(&decision));
        Progress::InEffect
    }

    fn on_standby(&mut self, now: u64) -> Progress {
        self.service.report.primary = None;
        let situation = self.observe(now);
        if let StandbyAction::Admit(_) = situation.on_standby() {
            self.is_established = true;
            self.generate();
            return Progress::Applying;
        }
        self.is_established = self.has_probe;
        if situation.untried.is_empty() {
            return Progress::InEffect;
        }
        let since = self.service.vacant_since;
        situation.await_proof(since.is_none_or(|it| now - it < ms(GONE_AFTER_MS)))
    }

    /// Runs one round, and returns the report that it sends.
    pub fn poll(&mut self, status: &Status, edit: &Edit) -> Verdict<Report> {
        let now = status.now;
        for (peer, is_running) in &status.peers {
            let heard = self.service.heard.entry(*peer).or_insert(now);
            *heard = if *is_running { now } else { *heard };
        }
        let since = self.service.vacant_since.unwrap_or(now);
        self.service.vacant_since = (!status.has_holder).then_some(since);

        let progress = match self.term {
            Some(_) if status.is_serving => self.on_primary(now, edit),
            Some(_) => Progress::Applying,
            None => self.on_standby(now),
        };
        let mut report = self.service.report.clone();
        report.primary = report.primary.map(|it| it.with_state(&progress));
        self.inbox
            .retain(|_, (at, _)| now - *at < ms(REPORT_LIFETIME_MS));
        let reports = self.inbox.iter();
        self.service.reports = reports.map(|(from, (_, it))| (*from, it.clone())).collect();

        self.agree(progress, status, edit)?;
        Ok(report)
    }

    fn agree(&mut self, progress: Progress, status: &Status, edit: &Edit) -> Verdict {
        let peers = self.peers(status.now).into_iter().filter(|it| !it.is_gone);
        let mut view = View {
            me: self.name.clone(),
            active: self.active,
            is_settled: self.service.is_settled,
            previous: self.previous,
            has_untried: self.is_untried(),
            is_reversible: edit.is_reversible,
            breakage: self.service.breakage.clone(),
            stored: self.stored.clone(),
            peers: peers
                .map(|it| (it.name, it.report.and_then(|it| it.stance)))
                .collect(),
        };
        let action;
        (self.published, action) = view.advance(progress, self.service.tried.as_ref());
        self.service.is_settled = view.is_settled;
        self.service.report.stance = Some(view.stance());

        match action.clone() {
            Some(Action::Undo(_)) if !edit.is_reversible => return Err("moved data was undone"),
            Some(Action::Undo(rejection)) => {
                self.activate(OLD);
                (self.stored, self.previous) = (Some(rejection), None);
            }
            Some(Action::Resume(settings)) if settings == self.file => {
                self.service.tried = action;
                self.submit();
            }
            Some(Action::Commit) => {
                self.has_committed_alone |= view.peers.len() < status.peers.len();
                self.previous = None;
            }
            _ => {}
        }
        Ok(())
    }
}
