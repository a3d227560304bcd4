//! Downloads and installs the primary's changes on a standby, and explains those that it holds.

use super::channel::{Download, INDEX};
use super::encoding::unbundle;
use super::local::{LocalFiles, change_time};
use super::{copy_command, with_fix};
use crate::group::summarise;
use hotspare_config::sync_paths::{belongs_to_machine, controls_logins};
use hotspare_daemon::{say_error, shell_quote, strip_controls};
use hotspare_footprint::copy::fallback::WorkingSet;
use hotspare_footprint::copy::merge::{Index, Merge, Paths, Standby};
use hotspare_footprint::copy::sandbox::{Check, Lock};
use hotspare_footprint::copy::{self, Contents, ancestors};
use hotspare_footprint::{load, places, versions};
use hotspare_ipc::health::start_findings;
use hotspare_remote_protocol::footprint::Replacement;
use hotspare_volume_steps::scope::LocalScope;
use std::io;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

/// A change that was undone is tried again after this time, even if nothing relevant seems to have changed.
const RETRY_INTERVAL: Duration = Duration::from_secs(120);
/// Any new package or account may be what a change needs.
const RELEVANT: [&str; 3] = ["/var/lib/dpkg/status", "/etc/passwd", "/etc/group"];

pub struct Primary<'a> {
    pub name: &'a str,
    pub index: &'a Index,
    pub download: &'a mut Download,
}

/// A change that could not be installed, or has failed the start check.
struct Rejection {
    /// Without their content.
    steps: Vec<Replacement>,
    report: String,
    at: Instant,
    /// When the local files had last changed.
    changed_at: Option<Instant>,
    /// The other paths that it may depend on, with their states.
    watched: Vec<(String, PathState)>,
}

/// The number of directories on the way that exist, and when the file last changed.
type PathState = (usize, Option<SystemTime>);

fn state_of(path: &str) -> PathState {
    let depth = ancestors(path).filter(|it| Path::new(it).exists()).count();
    let is_stable = Path::new(path).is_file() && !places::is_transient(Path::new(path));
    (depth, if is_stable { change_time(path) } else { None })
}

#[derive(Default)]
pub struct Follower {
    rejections: Vec<Rejection>,
}

impl Primary<'_> {
    /// Returns the contents of the files that were edited for `me`, once they have arrived.
    fn contents(&mut self, me: &str) -> Option<Contents> {
        let position = self.index.edits.keys().position(|peer| peer == me)?;
        let item = INDEX + 1 + (self.index.tree.entries.len() + position) as u64;
        self.download.want(vec![item]);
        self.download.items.get(&item).map(|bytes| unbundle(bytes))
    }
}

impl Follower {
    /// Takes what it can of the primary's files, and returns why the others still differ.
    pub fn follow(
        &mut self,
        mut primary: Primary,
        files: &mut LocalFiles,
        scope: &LocalScope,
        lock: &Lock,
    ) -> io::Result<Vec<String>> {
        let Primary { name, index, .. } = primary;
        let mut obstacles = copy::obstacles(&index.tree, scope);
        for parent in index.tree.missing_parents(&files.tree).into_keys() {
            let fix = copy_command(&files.group, name, &Paths::new());
            obstacles.push((parent.clone(), format!("{parent} does not exist ({fix})")));
        }
        let standby = Standby {
            name: &files.me,
            primary: name,
            tree: &files.tree,
            accepted: &load(&files.group, "accepted")?,
            obstacles: &obstacles.iter().map(|(path, _)| path.clone()).collect(),
        };
        let merge = standby.merge(index, &mut files.history);
        let mut problems = explain(&merge, &primary, files, &obstacles);

        let all = Paths::from_iter(merge.changes.iter().flatten().cloned());
        if all.is_empty() && (merge != Merge::default() || !index.has_served) {
            return Ok(problems);
        }
        let other_version = versions::differences(&index.tree.versions, scope)?.pop();
        let Some(paths) = summarise(&all) else {
            if other_version.is_none() {
                files.keep_as_working(scope)?;
            }
            return Ok(problems);
        };
        if let Some(difference) = other_version {
            problems.push(format!("files are not copied: {difference}"));
            return Ok(problems);
        }

        // A later change may correct an earlier one. If it does not, it follows by itself.
        let mut attempts = vec![&all];
        attempts.extend(merge.changes.iter().filter(|change| **change != all));
        self.rejections.retain(|it| it.stands(files));
        let mut report = None;
        for attempt in attempts {
            let mut found = files.tree.parents.clone();
            found.extend(files.tree.entries.clone());
            let steps = copy::plan(&found, &index.tree.entries, attempt);
            if let Some(known) = self.rejections.iter().find(|it| it.steps == steps) {
                report = Some(known.report.clone());
                continue;
            }
            let Some(contents) = primary.contents(&files.me) else {
                report.get_or_insert(format!("has not received {paths} from {name} yet"));
                break;
            };
            match install(&steps, &contents, name, files, scope, lock) {
                Ok(()) => {}
                Err(error) => {
                    let rejection = Rejection::new(steps, &error.to_string(), name, files, scope);
                    report = Some(rejection.report.clone());
                    self.rejections.push(rejection);
                }
            }
            break;
        }
        problems.splice(..0, report);
        Ok(problems)
    }
}

fn install(
    steps: &[Replacement],
    contents: &Contents,
    primary: &str,
    files: &mut LocalFiles,
    scope: &LocalScope,
    lock: &Lock,
) -> io::Result<()> {
    // Without copying, this node would have started with the files that it has.
    if !WorkingSet::load(&files.group).is_ok_and(|set| set.is_some()) {
        files.keep_as_working(scope)?;
    }
    let mut filled = steps.to_vec();
    copy::fill(&mut filled, contents);
    let what = format!("installed {primary}'s");
    files.install(filled, Check::Start, &what, scope, lock)?;
    // The primary's next change may arrive before the next comparison.
    files.history.note_received(primary, steps);
    Ok(())
}

impl Rejection {
    fn new(
        steps: Vec<Replacement>,
        cause: &str,
        primary: &str,
        files: &LocalFiles,
        scope: &LocalScope,
    ) -> Self {
        let group = &files.group;
        let words = cause.split(|c: char| c.is_whitespace() || "\"'`:;,()".contains(c));
        let mut named = Vec::from_iter(words.filter(|word| word.starts_with('/')));
        named.retain(|path| {
            !group.syncs(path) && scope.resolve(Path::new(path), &mut Vec::new()).is_some()
        });

        let paths = Paths::from_iter(steps.iter().map(|step| step.path.clone()));
        let fix = missing_file_fix(
            &named,
            &files.me,
            &copy_command(group, primary, &Paths::new()),
        )
        .unwrap_or_else(|| {
            format!(
                "correct it, or run: {}",
                copy_command(group, &files.me, &paths)
            )
        });
        let paths = summarise(&paths).unwrap_or_default();
        let problem = format!("has undone {primary}'s change of {paths}: {cause}");
        say_error!("{}: {}", group.name, strip_controls(&problem));
        let report = with_fix(&problem, &fix);
        let watched = named.into_iter().chain(RELEVANT);
        Self {
            steps,
            report,
            at: Instant::now(),
            changed_at: files.changed_at,
            watched: watched.map(|path| (path.into(), state_of(path))).collect(),
        }
    }

    /// Returns whether another attempt would probably fail too.
    fn stands(&self, files: &LocalFiles) -> bool {
        self.at.elapsed() < RETRY_INTERVAL
            && self.changed_at == files.changed_at
            && self
                .watched
                .iter()
                .all(|(path, state)| state_of(path) == *state)
    }
}

/// Says how node `me` gets the first of the `named` files that is missing, given the `command` that copies files.
fn missing_file_fix(named: &[&str], me: &str, command: &str) -> Option<String> {
    let mut missing = named.iter().filter(|it| !Path::new(it).exists());
    missing.find_map(|path| {
        if places::is_transient(Path::new(path)) || path.starts_with("/var/log") {
            let directory = Path::new(path).with_file_name("");
            let directory = shell_quote(directory.to_string_lossy());
            return Some(format!("run on {me}: mkdir -p {directory}"));
        }
        let can_follow = !belongs_to_machine(path) && !controls_logins(path);
        can_follow.then(|| {
            format!(
                "if that is a new file, run: {command} --follow {}",
                shell_quote(path)
            )
        })
    })
}

/// Describes the differences that no change resolves, each with the command that does.
fn explain(
    merge: &Merge,
    primary: &Primary,
    files: &LocalFiles,
    obstacles: &[(String, String)],
) -> Vec<String> {
    let Primary { name, index, .. } = *primary;
    let LocalFiles {
        group, me, history, ..
    } = files;
    let command = |source: &str, paths: &Paths| copy_command(group, source, paths);
    let mut problems = Vec::new();

    for root in &merge.absent {
        let paths = Paths::from([root.clone()]);
        problems.push(if history.remounted.contains(root) {
            let fix = command(name, &paths);
            with_fix(
                &format!("has other mounts at {root} than before"),
                &format!("restore them, or run: {fix}"),
            )
        } else if index.remounted.contains(root) {
            let fix = command(name, &paths);
            with_fix(
                &format!("keeps {root}, where {name} has other mounts than before"),
                &format!("restore them, or run: {fix}"),
            )
        } else {
            let fix = command(me, &paths);
            with_fix(
                &format!("keeps {root}, which is missing or empty on {name}"),
                &format!("to restore it there, run: {fix}"),
            )
        });
    }

    let can_start = start_findings(&group.name).is_empty();
    let (newer, other): (Paths, Paths) = merge.conflicts.iter().cloned().partition(|path| {
        can_start && (history.is_stranded(name, path) || index.set_aside.contains(path))
    });
    let rest = match merge.held.len() {
        0 => String::new(),
        count => format!(", and holds {count} more of that change"),
    };
    if let Some(paths) = summarise(&newer) {
        let fix = command(me, &newer);
        problems.push(with_fix(
            &format!("keeps its own {paths}, which is newer than {name}'s{rest}"),
            &format!("to use it, run: {fix}"),
        ));
    }
    if let Some(paths) = summarise(&other) {
        let fix = command(name, &other);
        problems.push(with_fix(
            &format!("keeps its own {paths}, which differs from {name}{rest}"),
            &format!("to replace it, run: {fix}"),
        ));
    }

    // The primary itself reports a file that is too large, and a directory that differs is among the conflicts.
    let find_cause = |path: &String| {
        let mut entries = [&files.tree, &index.tree]
            .into_iter()
            .filter_map(|it| it.entries.get(path));
        if entries.any(|entry| entry.has_acl) {
            let quoted = shell_quote(path);
            return Some(format!(
                "{path} has an ACL (on {name}: rsync -aAR {quoted} {me}:/)"
            ));
        }
        let obstacle = obstacles
            .iter()
            .find(|(above, _)| Path::new(path).starts_with(above));
        obstacle.map(|(_, cause)| cause.clone())
    };
    if let Some(paths) = summarise(&merge.blocked)
        && let Some(cause) = merge.blocked.iter().find_map(find_cause)
    {
        problems.push(format!("cannot take {paths} from {name}{rest}: {cause}"));
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_file_that_can_be_copied_is_advised_to_follow() {
        let named = [
            "/var/lib/hotspare-footprint/none.change",
            "/usr/lib/none.so",
            "/etc/none/key",
        ];
        let fix = |named| missing_file_fix(named, "beta", "copy");
        assert_eq!(fix(&named[..2]), None);
        assert!(
            fix(&named)
                .unwrap()
                .ends_with("copy --follow /etc/none/key")
        );
    }
}
