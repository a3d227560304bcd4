//! Watches the starts of the service on the primary. It keeps the files that work, and falls back to them.
//!
//! It only exchanges files. The lease client keeps restarting a service that fails.

use super::local::LocalFiles;
use super::{copy_command, with_fix};
use hotspare_config::{Group, is_own_unit};
use hotspare_core::eligibility::Cause;
use hotspare_daemon::cgroup;
use hotspare_footprint::copy::fallback::{WorkingSet, way_back};
use hotspare_footprint::copy::merge::Paths;
use hotspare_footprint::copy::sandbox::{Check, Lock, backups};
use hotspare_footprint::versions;
use hotspare_ipc::Role;
use hotspare_ipc::strays::units_in;
use hotspare_local_node::control;
use hotspare_remote_protocol::footprint::Replacement;
use hotspare_volume_steps::scope::LocalScope;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::time::{Duration, Instant, SystemTime};

/// A service that has been healthy for this long has started and served.
const PROOF_TIME: Duration = Duration::from_secs(10);
/// The failed starts with the newer files that lead to the first fallback, and to each later one. One may be chance.
const FAILURES_FIRST: u32 = 2;
const FAILURES_LATER: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Health {
    Serving,
    /// The service runs, but its clients fail.
    NotServing,
    Unclear,
}

/// The latest invocation of a unit.
#[derive(Clone)]
struct Start {
    unit: String,
    invocation: String,
    has_failed: bool,
}

/// Decides from the starts of one lease term when to exchange the two sets of files. It does no I/O.
#[derive(Default)]
struct Attempts {
    /// The invocations that have been counted, or that have begun with the other set.
    known: BTreeSet<String>,
    failures: u32,
    /// The units that have failed, with their invocations at the last exchange.
    suspects: BTreeMap<String, Option<String>>,
    has_returned: bool,
}

impl Attempts {
    fn should_exchange(&mut self, starts: &[Start], health: Health, has_older: bool) -> bool {
        if health == Health::Serving {
            // A start that was under way at the exchange has succeeded, so its files return.
            let is_unchanged = |start: &Start| match self.suspects.get(&start.unit) {
                Some(invocation) => invocation.as_ref() == Some(&start.invocation),
                None => true,
            };
            let was_needless = !self.suspects.is_empty() && starts.iter().all(is_unchanged);
            self.suspects.clear();
            self.failures = 0;
            return was_needless;
        }

        let is_faulty = |start: &&Start| start.has_failed || health == Health::NotServing;
        let mut is_new = false;
        for start in starts.iter().filter(is_faulty) {
            if self.known.insert(start.invocation.clone()) {
                self.suspects.entry(start.unit.clone()).or_default();
                is_new = true;
            }
        }
        match health {
            _ if !is_new => {}
            Health::NotServing => self.failures = FAILURES_LATER, // it has lasted, and a restart is far off
            _ => self.failures += 1,
        }
        self.failures
            >= match (has_older, self.has_returned) {
                (true, _) => 1,
                (false, false) => FAILURES_FIRST,
                (false, true) => FAILURES_LATER,
            }
    }

    fn note_exchange(&mut self, starts: &[Start], has_older: bool) {
        self.failures = 0;
        self.has_returned |= !has_older;
        for start in starts {
            self.known.insert(start.invocation.clone());
            if let Some(invocation) = self.suspects.get_mut(&start.unit) {
                *invocation = Some(start.invocation.clone());
            }
        }
    }
}

#[derive(Default)]
pub struct StartWatch {
    term: Option<SystemTime>,
    attempts: Attempts,
    /// The service has served in this term, so no later failure is that of a takeover.
    is_over: bool,
    /// When the oldest service started, and since when the group has been healthy with it.
    healthy: Option<(SystemTime, Instant)>,
    /// The start that the files were last compared with.
    judged: Option<SystemTime>,
    /// Why the earlier files are not tried, until the service serves.
    obstacle: Option<String>,
    pub report: Option<String>,
}

impl StartWatch {
    pub fn turn(
        &mut self,
        files: &mut LocalFiles,
        scope: &LocalScope,
        lock: &Lock,
    ) -> io::Result<()> {
        if self.term != files.term {
            *self = Self {
                term: files.term,
                ..Self::default()
            };
        }
        let result = match self.term {
            None if files.history.set_aside.is_empty() => Ok(()),
            None => return_to_newer(files, scope, lock),
            Some(_) => self.watch(files, scope, lock),
        };
        self.report = describe_fallback(files).or(self.obstacle.clone());
        result
    }

    fn watch(&mut self, files: &mut LocalFiles, scope: &LocalScope, lock: &Lock) -> io::Result<()> {
        let started = oldest_start(&files.group);
        if self.is_over && (files.has_served() || started.is_some() && started == self.judged) {
            return Ok(());
        }
        let health = health(&files.group, &files.me);
        self.healthy = match (started, self.healthy) {
            (Some(started), Some(known)) if health == Health::Serving && known.0 == started => {
                Some(known)
            }
            (Some(started), _) if health == Health::Serving => Some((started, Instant::now())),
            _ => None,
        };
        let has_served = self
            .healthy
            .is_some_and(|(_, since)| since.elapsed() >= PROOF_TIME);
        if health == Health::Serving && !has_served {
            return Ok(());
        }
        if !self.is_over {
            self.try_other_files(health, files, scope, lock)?;
        }
        if has_served {
            self.is_over = true;
            self.obstacle = None;
            self.judged = started;
            let is_proven = first_activation(&files.group).is_some_and(|at| files.predate(at));
            if is_proven && files.history.set_aside.is_empty() {
                files.keep_as_working(scope)?;
            }
        }
        Ok(())
    }

    fn try_other_files(
        &mut self,
        health: Health,
        files: &mut LocalFiles,
        scope: &LocalScope,
        lock: &Lock,
    ) -> io::Result<()> {
        let has_older = !files.history.set_aside.is_empty();
        if !self
            .attempts
            .should_exchange(&starts(&files.group), health, has_older)
        {
            return Ok(());
        }
        if has_older {
            return_to_newer(files, scope, lock)?;
        } else if !self.fall_back(files, scope, lock)? {
            self.attempts = Attempts::default();
            self.is_over = true;
            self.judged = None;
            return Ok(());
        }
        self.attempts
            .note_exchange(&starts(&files.group), !has_older);
        Ok(())
    }

    /// Installs the last files that worked, and returns whether there are any to try.
    fn fall_back(
        &mut self,
        files: &mut LocalFiles,
        scope: &LocalScope,
        lock: &Lock,
    ) -> io::Result<bool> {
        let Some(working) = WorkingSet::load(&files.group)? else {
            return Ok(false);
        };
        let mut steps = working.steps(&files.tree);
        // An administrator may be at work on these, or the service generates them.
        steps.retain(|step| !files.was_edited(&step.path));
        if steps.is_empty() {
            return Ok(false);
        }
        if working.is_outdated(&files.group, &steps, scope)? {
            let problem = format!("does not try the earlier {}", names(&steps));
            let reason = format!("the service has changed since; see {}", backups().display());
            self.obstacle = Some(with_fix(&problem, &reason));
            return Ok(false);
        }
        files.history.set_aside = way_back(&steps, &files.contents);
        files.save_history()?;
        let what = "the service has failed to start; trying the last working";
        let result = files.install(steps, Check::None, what, scope, lock);
        if result.is_err() {
            files.history.set_aside.clear();
        }
        result.map(|()| true)
    }
}

fn names(steps: &[Replacement]) -> String {
    Vec::from_iter(steps.iter().map(|step| step.path.as_str())).join(", ")
}

fn return_to_newer(files: &mut LocalFiles, scope: &LocalScope, lock: &Lock) -> io::Result<()> {
    let steps = files.history.set_aside.clone();
    let result = files.install(steps, Check::None, "returned to the newer", scope, lock);
    if result.is_err() {
        files.history.abandon_fallback();
        files.read_at = None;
    }
    result
}

fn describe_fallback(files: &LocalFiles) -> Option<String> {
    let paths = Paths::from_iter(files.history.set_aside.iter().map(|step| step.path.clone()));
    if paths.is_empty() {
        return None;
    }
    let other = files.group.candidates.iter().find(|it| **it != files.me)?;
    let fix = copy_command(&files.group, other, &paths);
    let names = names(&files.history.set_aside);
    let problem = format!("failed to start with newer files, and uses the earlier {names}");
    Some(with_fix(
        &problem,
        &format!("correct them on {other}, and run: {fix}"),
    ))
}

/// Returns when the service started that has been running for the longest time.
fn oldest_start(group: &Group) -> Option<SystemTime> {
    let slice = cgroup::slice_directory(&format!("cluster-{}.slice", group.name));
    let services = units_in(&slice).filter(|unit| !is_own_unit(unit));
    // systemd creates this link when a unit starts its first process.
    let link = |unit| super::local::change_time(format!("/run/systemd/units/invocation:{unit}"));
    services.chain(group.units.clone()).filter_map(link).min()
}

/// Returns when the first of the running services became active. It may generate files until then.
fn first_activation(group: &Group) -> Option<SystemTime> {
    let units = versions::units(group);
    let running = units.iter().filter(|unit| unit.state() == "active");
    let services = running.filter(|unit| unit.get("Id").ends_with(".service"));
    let micros = services
        .map(|unit| unit.value("ActiveEnterTimestamp"))
        .min()?;
    Some(SystemTime::UNIX_EPOCH + Duration::from_micros(micros))
}

fn starts(group: &Group) -> Vec<Start> {
    let mut starts = Vec::new();
    for unit in versions::units(group) {
        let invocation = unit.invocation_id();
        if unit.get("Id").ends_with(".service") && !invocation.is_empty() {
            starts.push(Start {
                unit: unit.get("Id").into(),
                invocation,
                has_failed: unit.get("Result") != "success",
            });
        }
    }
    starts
}

fn health(group: &Group, me: &str) -> Health {
    let Some(status) = control::group_status(&group.name) else {
        return Health::Unclear;
    };
    let own = status.candidates.iter().find(|it| it.name == me);
    let Some(reasons) = own.and_then(|it| it.reasons.as_ref()) else {
        return Health::Unclear;
    };
    let has = |cause| reasons.iter().any(|reason| reason.cause == cause);
    if has(Cause::NotServing) {
        Health::NotServing
    } else if status.role != Role::Primary || !status.stopped.is_empty() || has(Cause::ServiceFault)
    {
        Health::Unclear
    } else {
        Health::Serving
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Plays one poll for each word: an invocation, and whether it has failed (`!`), does not serve (`?`), serves (`+`)
    /// or is starting. Returns the set of files after each, `N` for the newer and `O` for the older.
    fn play(script: &str) -> String {
        let mut attempts = Attempts::default();
        let mut has_older = false;
        let mut sets = String::new();
        for word in script.split(' ') {
            let starts = [Start {
                unit: "shop.service".into(),
                invocation: word[..1].into(),
                has_failed: word.ends_with('!'),
            }];
            let health = match &word[1..] {
                "+" => Health::Serving,
                "?" => Health::NotServing,
                _ => Health::Unclear,
            };
            if attempts.should_exchange(&starts, health, has_older) {
                has_older = !has_older;
                attempts.note_exchange(&starts, has_older);
            }
            sets.push(if has_older { 'O' } else { 'N' });
        }
        sets
    }

    #[test]
    fn the_older_files_stay_only_if_they_have_helped() {
        for (script, sets, case) in [
            ("a! a! b b+", "NNNN", "one failure is chance"),
            ("a! b! b! c c+", "NOOOO", "the older files help"),
            (
                "a! b! c! d! e! f! g! h+",
                "NONNNNOO",
                "they do not, until later",
            ),
            (
                "a a? a? b b+",
                "NOOOO",
                "the service runs but rejects its clients",
            ),
            ("a a? a+", "NON", "the start was only slow"),
            (
                "a! b! c? c+",
                "NONO",
                "the start with the older files was slow",
            ),
        ] {
            assert_eq!(play(script), sets, "{case}");
        }
    }
}
