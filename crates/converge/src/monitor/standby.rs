//! The round of a standby: it prepares for an import, and then follows the primary.

use super::{GONE_AFTER, Monitor, Outcome, Round};
use crate::decision::{Situation, StandbyAction};
use crate::{directories, volumes};
use hotspare_bus::jobs::{self, Job};
use hotspare_config::parts::Parts;
use hotspare_core::eligibility::Cause;
use hotspare_ipc::Role;
use hotspare_ipc::deployment::{establish, established};
use hotspare_local_node::units::{is_running, running_with_dependents};
use hotspare_os::prelude::*;
use hotspare_rollout::retire;

impl Monitor {
    pub(super) fn on_standby(&mut self, round: &Round) -> Result<Outcome> {
        let Round {
            group, generated, ..
        } = round;
        let name = &group.name;
        self.report.primary = None;
        let mut situation = self.observe(round, &Parts::new());
        // The generator cannot tell what is untried while /var is not mounted.
        if !situation.untried.is_disjoint(&generated.in_effect) {
            jobs::daemon_reload()?;
            return Ok(Outcome::Pending(None));
        }
        // The additions may be what repairs a group that has failed here and runs nowhere.
        let own = round
            .status
            .candidates
            .iter()
            .filter(|it| it.name == situation.me);
        let mut reasons = own.flat_map(|it| it.reasons.iter().flatten());
        let is_vacant = self
            .vacant_since
            .is_some_and(|it| it.elapsed() >= GONE_AFTER);
        if is_vacant && reasons.any(|it| it.cause == Cause::Backoff) {
            situation.untried.clear();
        }

        let new_volumes = Vec::from_iter(
            group
                .volumes
                .iter()
                .filter(|it| situation.volumes.contains(&it.part())),
        );
        let running = running_additions(&situation);
        let is_following = situation.is_primary_ahead();
        if is_following {
            retire::record_additions(&round.active.config, &situation.me, &situation.additions)?;
        }

        let obstacle = new_volumes
            .iter()
            .try_for_each(|it| volumes::check(it, &situation.me));
        self.report.is_ready =
            obstacle.is_ok() && situation.in_use.is_empty() && running.is_empty();
        situation.own.is_ready = self.report.is_ready;
        obstacle?;

        match situation.on_standby() {
            StandbyAction::Admit(parts) => {
                for volume in &new_volumes {
                    volumes::create(volume, &situation.me, false)?;
                }
                establish(name, &(&generated.in_effect | &parts))?;
                jobs::daemon_reload()?;
                let engines = new_volumes.iter().map(|it| volumes::engine(it));
                Job::Start.queue(&Vec::from_iter(engines))?;
            }
            StandbyAction::Prepare => {
                let mut parts = generated.in_effect.clone();
                for bind in group
                    .binds()
                    .filter(|it| situation.directories.contains(&it.part()))
                {
                    parts = &parts
                        - &directories::users(
                            group,
                            bind,
                            &generated.in_effect,
                            &situation.additions,
                        );
                }
                establish(name, &parts)?;
                jobs::daemon_reload()?;
                Job::Stop.run(&running_with_dependents(&running))?;
            }
            StandbyAction::None if !situation.untried.is_empty() => {
                self.rest_on_standby(round, &situation)?;
                return Ok(Outcome::Untried(situation.await_proof(!is_vacant)));
            }
            StandbyAction::None if is_following => drop(self.rest_on_standby(round, &situation)?),
            StandbyAction::None => return self.rest_on_standby(round, &situation),
        }
        Ok(Outcome::Pending(Some("applying the configuration".into())))
    }

    fn rest_on_standby(&mut self, round: &Round, situation: &Situation) -> Result<Outcome> {
        let Round {
            group, generated, ..
        } = round;
        let parts = established(&group.name);
        // The generator cannot read the record while /var is not mounted.
        let storage = &situation.volumes | &situation.directories;
        if !storage.is_disjoint(&parts) {
            jobs::daemon_reload()?;
            return Ok(Outcome::Pending(None));
        }
        if parts != generated.in_effect {
            establish(&group.name, &generated.in_effect)?;
            if round.status.role == Role::Standby {
                let cleanups = group.without(&generated.held_back).volumes;
                let cleanups = cleanups.iter().filter_map(|it| it.cleanup_unit());
                let units = Vec::from_iter(group.standby_units.iter().cloned().chain(cleanups));
                Job::StartIfIdle.queue(&units)?;
            }
        }

        self.maintain_replicas(round)?;
        // This node stays in sync only while it replicates every volume that the primary uses.
        for volume in round.active.former_volumes(group) {
            if situation.has_primary_closed_volumes() {
                volumes::release_leftover(volume)?;
            } else if is_running(&volumes::engine(volume)) {
                let name = &volume.name;
                let text = format!("volume {name} is replicated until the primary has removed it");
                let mut peers = situation.peers.iter();
                return Ok(match &round.status.holder {
                    Some(holder) if peers.any(|it| it.name == *holder && situation.differs(it)) => {
                        Outcome::AwaitsNode(text)
                    }
                    Some(_) => Outcome::Pending(Some(text)),
                    None => Outcome::Deferred(Some(text)),
                });
            }
        }
        Ok(if situation.additions.is_empty() && self.report.has_grown {
            Outcome::Settled(None)
        } else if self.report.has_grown {
            Outcome::Deferred(None)
        } else {
            Outcome::Pending(None)
        })
    }
}

fn running_additions(situation: &Situation) -> Vec<String> {
    let units = hotspare_config::parts::units(&situation.additions);
    units.filter(|unit| is_running(unit)).cloned().collect()
}
