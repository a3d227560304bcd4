//! Follows the active configuration as a whole: completes its activation, publishes its progress, and undoes it.

use crate::active::Active;
use crate::agreement::{Action, Stance, View};
use crate::is_switching;
use crate::monitor::Monitor;
use crate::trial::{PROOF_TIME, WATCH_TIME};
use hotspare_bus::config1::Config1;
use hotspare_config::PATH;
use hotspare_core::heartbeat::Health;
use hotspare_daemon::admission::Origin;
use hotspare_daemon::renumbering::missing_link;
use hotspare_daemon::{Priority, active_config, journal, message_id, say_error};
use hotspare_ipc::activation::{Progress, Published, Rejection};
use hotspare_ipc::status::links::{self, LinkStatus};
use hotspare_ipc::{GroupStatus, NodeStatus};
use hotspare_local_node::generations::{self, Generation, Lock};
use hotspare_local_node::{control, revisions};
use hotspare_os::prelude::*;
use hotspare_rollout::{apply, impact, machine};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// A lease client that has not loaded the configuration after this time will not do so by itself.
const RELOAD_TIME: Duration = Duration::from_secs(10);
/// After this time, the arbiter has reported every reachable node that has another configuration.
const DIFFERENCE_TIME: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct Owner {
    active: Option<Active>,
    monitors: BTreeMap<String, Monitor>,
    state: State,
    published: Published,
}

/// What applies to one activation.
#[derive(Default)]
struct State {
    is_checked: bool,
    /// Why this machine cannot run what NixOS has switched to.
    problem: Option<String>,
    settled_since: Option<Instant>,
    behind_since: Option<Instant>,
    has_completed: bool,
    /// Nothing is tried twice.
    tried: Option<Action>,
}

impl Owner {
    pub fn forget_groups(&mut self) {
        self.monitors.clear();
    }

    pub fn poll(&mut self, status: &NodeStatus) {
        self.refresh(&status.node);
        let is_loaded = |it: &&Active| format!("{:016x}", it.config.digest) == status.config;
        let loaded = self.active.as_ref().filter(is_loaded);
        if let Some(active) = loaded.filter(|_| !self.state.is_checked && !is_switching()) {
            self.state.is_checked = true;
            self.state.problem = problem_after_switch(active);
        }

        let usable = loaded.filter(|_| self.state.is_checked && self.state.problem.is_none());
        self.monitors
            .retain(|name, _| status.groups.iter().any(|it| it.name == *name));
        for group in &status.groups {
            let monitor = self.monitors.entry(group.name.clone()).or_default();
            monitor.poll(usable, &status.node, group);
        }

        let has_run = usable.is_some();
        let result = if loaded.is_some() {
            self.agree(status, has_run)
        } else {
            self.complete()
        };
        if let Err(failure) = result {
            say_error!("hotspare: {failure}");
        }
    }

    /// Describes the active configuration, and the last change, for the bus.
    pub fn properties(&self) -> Option<Config1> {
        let active = self.active.as_ref()?;
        let is_file = |it: &Rejection| {
            let file = hotspare_local_node::active::file_text()
                .and_then(|it| active_config::settings_of(&it));
            file == Some(it.settings) && it.settings != active.config.settings
        };
        let progress = match &self.published.progress {
            _ if self.published.activation != active.activation => Progress::Applying,
            Progress::InEffect => Rejection::stored()
                .filter(is_file)
                .map_or(Progress::InEffect, Progress::Undone),
            progress => progress.clone(),
        };
        let (state, pending) = match progress {
            Progress::InEffect => ("in-effect", String::new()),
            Progress::Applying | Progress::Copying(_) => ("applying", String::new()),
            Progress::Deferred(why) => ("deferred", why),
            Progress::AwaitsNode(why) => ("awaits-node", why),
            Progress::Failed(why) => ("failed", why),
            Progress::Undone(why) => ("undone", why.to_string()),
        };
        Some(Config1 {
            generation: format!("{:016x}", active.config.digest),
            state: state.into(),
            pending,
        })
    }

    fn refresh(&mut self, me: &str) {
        let old = self.active.take();
        if old
            .as_ref()
            .is_some_and(|it| it.activation == generations::last_activation())
        {
            self.active = old;
            return;
        }
        self.active = Active::load(me);
        let is_same = old
            .zip(self.active.as_ref())
            .is_some_and(|(old, new)| old.text == new.text);
        self.state = State {
            settled_since: self.state.settled_since.filter(|_| is_same),
            ..State::default()
        };
    }

    /// Finishes an activation whose command was interrupted before it had reloaded the daemons.
    fn complete(&mut self) -> Result {
        let lock = Lock::try_acquire().filter(|_| !is_switching());
        let (Some(lock), Some(file)) = (lock, active_config::submitted(PATH.as_ref())) else {
            self.state.behind_since = None;
            return Ok(());
        };
        let since = self.state.behind_since.get_or_insert_with(Instant::now);
        if since.elapsed() < RELOAD_TIME || std::mem::replace(&mut self.state.has_completed, true) {
            return Ok(());
        }
        apply::reload(&lock, &Generation::read(file)?.config)
    }

    fn agree(&mut self, status: &NodeStatus, has_run: bool) -> Result {
        let Some(active) = &self.active else {
            return Ok(());
        };
        self.state.behind_since = None;
        let changed = self
            .monitors
            .iter()
            .filter(|(name, _)| active.changes(name));
        let mut progress = changed
            .map(|(_, it)| it.progress.clone())
            .max()
            .unwrap_or(Progress::InEffect);
        for group in status.groups.iter().filter(|it| active.adds(&it.name)) {
            let monitor = self.monitors.get_mut(&group.name);
            progress = monitor
                .map_or(Progress::InEffect, |it| it.first_start(group))
                .max(progress);
        }
        if let Some(previous) = &active.previous
            && let Some(why) = missing_link(&previous.config, &active.config, &active.me)
        {
            progress = progress.max(Progress::Deferred(why));
        }
        if !has_run {
            progress = Progress::Applying;
        }

        let mut view = self.view(active, status);
        let (progress, action) = view.advance(progress, self.state.tried.as_ref());
        let since = self.state.settled_since.unwrap_or_else(Instant::now);
        self.state.settled_since = view.is_settled.then_some(since);
        let stance = view.stance();
        self.monitors
            .values_mut()
            .for_each(|it| it.stance = Some(stance.clone()));

        let busy = view
            .peers
            .iter()
            .filter(|(_, it)| it.as_ref().is_some_and(|it| !it.is_settled));
        let peers = |it: &GroupStatus| self.monitors[&it.name].peers(&active.me, it);
        let silent = status.groups.iter().flat_map(peers);
        let silent = silent.filter(|it| !it.is_gone && it.report.is_none());
        let busy = busy.map(|(node, _)| node.clone());
        let published = Published {
            activation: active.activation,
            progress,
            busy_peers: Vec::from_iter(BTreeSet::from_iter(busy.chain(silent.map(|it| it.name)))),
        };
        if published != self.published && published.write().is_ok() {
            self.published = published;
        }
        // The primary may still have to undo a new unit, and the others must then be able to follow.
        let is_watched = active.adds_units() && since.elapsed() < WATCH_TIME + PROOF_TIME;
        let action = action.filter(|it| *it != Action::Commit || !is_watched);
        action.map_or(Ok(()), |action| self.act(action))
    }

    /// Follows the candidates on a node without groups, which hears of them only through the heartbeats.
    pub fn poll_as_witness(&mut self) -> Result {
        let heard = crate::records::heard::<Stance>();
        if heard.is_empty() {
            return Ok(());
        }
        let Some((_, me)) = hotspare_local_node::node::config_and_name() else {
            return Ok(());
        };
        self.refresh(&me);
        let is_witness = |it: &&Active| it.config.groups_of(&me).next().is_none();
        let Some(active) = self.active.as_ref().filter(is_witness) else {
            return Ok(());
        };

        let digest = Some(format!("{:016x}", active.config.digest));
        let is_ally = |link: &LinkStatus| {
            link.state == Health::Alive
                && link.config == digest
                && active.config.groups_of(&link.peer).next().is_some()
        };
        let links = links::query(Duration::from_secs(1));
        let mut view = View {
            me,
            active: active.config.settings,
            previous: active.previous.as_ref().map(|it| it.config.settings),
            is_reversible: links.is_ok_and(|it| !it.iter().any(is_ally)),
            stored: Rejection::stored(),
            peers: heard
                .into_iter()
                .map(|(node, it)| (node, Some(it)))
                .collect(),
            ..View::default()
        };
        let (_, action) = view.advance(Progress::Applying, self.state.tried.as_ref());
        action.map_or(Ok(()), |action| self.act(action))
    }

    fn view(&self, active: &Active, status: &NodeStatus) -> View {
        let mut peers = BTreeMap::new();
        for group in &status.groups {
            let all = self.monitors[&group.name].peers(&active.me, group);
            for peer in all.into_iter().filter(|it| !it.is_gone) {
                let known: &mut Option<_> = peers.entry(peer.name).or_default();
                *known = known.take().or(peer.report.and_then(|it| it.stance));
            }
        }

        let broken = self.monitors.values().find_map(|it| it.breakage.clone());
        let mut groups = active.config.groups_of(&active.me);
        View {
            me: active.me.clone(),
            active: active.config.settings,
            is_settled: self.state.settled_since.is_some(),
            previous: active.previous.as_ref().map(|it| it.config.settings),
            has_untried: groups.any(|it| !active.untried(it).is_empty()),
            is_reversible: active.can_undo(),
            breakage: self
                .state
                .problem
                .clone()
                .or(broken.filter(|_| active.can_undo_alone())),
            stored: Rejection::stored(),
            peers: peers.into_iter().collect(),
        }
    }

    /// Carries out `action`, unless a command is at work or has activated another configuration since the decision.
    fn act(&mut self, action: Action) -> Result {
        let is_current = |it: &&Active| it.activation == generations::last_activation();
        let (Some(lock), Some(active)) =
            (Lock::try_acquire(), self.active.as_ref().filter(is_current))
        else {
            return Ok(());
        };
        if action == Action::Commit {
            return commit(&lock, active);
        }
        let Some(_changes) = generations::lock_changes().ok().filter(|_| !is_switching()) else {
            return Ok(());
        };

        self.state.tried = Some(action.clone());
        self.state.problem = None;
        let _ = revisions::record_active();
        match (action, &active.previous) {
            (Action::Undo(rejection), Some(previous)) => undo(&lock, previous, &rejection)?,
            (Action::Resume(settings), _) => match Generation::read(PATH.as_ref()) {
                Ok(file) if file.config.settings == settings => apply::submit(&lock, &file)?,
                _ => {}
            },
            _ => {}
        }
        revisions::record_active().map(drop)
    }
}

/// Forgets the previous configuration. Its links stay in use until no reachable voter can still depend on them.
fn commit(lock: &Lock, active: &Active) -> Result {
    if !active.has_former_links() {
        return lock.commit();
    }
    let has_stragglers = || {
        let voter = hotspare_local_node::active::voter_status();
        voter.is_some_and(|it| !it.config_differs.is_empty())
    };
    if active.age() < DIFFERENCE_TIME || has_stragglers() {
        return Ok(());
    }
    lock.commit()?;
    control::reconfigure()
}

/// Checks the interfaces and addresses, which only exist once a NixOS switch has ended.
fn problem_after_switch(active: &Active) -> Option<String> {
    let previous = active.previous.as_ref()?;
    // After a boot, the interfaces may still be coming up.
    let [booted, current] =
        ["/run/booted-system", "/run/current-system"].map(|it| std::fs::canonicalize(it).ok());
    if booted == current || !active.can_undo_alone() {
        return None;
    }
    machine::run(
        machine::AFTER_SWITCH,
        Some(&previous.config),
        &active.config,
    )
    .into_iter()
    .next()
}

fn undo(lock: &Lock, previous: &Generation, rejection: &Rejection) -> Result {
    impact::check(previous, Origin::Rollout)?;
    let message = format!("undoing the last change of the configuration, because {rejection}");
    journal::record_now(
        message_id::CONFIG_UNDONE,
        Priority::Error,
        message,
        &[("REASON", rejection.to_string())],
    );
    rejection.store()?;
    let result = apply::apply_generation(lock, previous);
    lock.commit().and(result)
}
