//! Runs the installer as a transient service that can write only where the change does.

use super::installer::{self, Installer};
use super::{ancestors, backup};
use crate::{create_private_directory, state_file};
use hotspare_bus::jobs;
use hotspare_checks::Report;
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::Group;
use hotspare_config::sync_paths::identity_paths;
use hotspare_daemon::{clock, identity, say};
use hotspare_ipc::health::runs_here;
use hotspare_local_node::node;
use hotspare_os::paths::FOOTPRINT_STATE;
use hotspare_os::prelude::*;
use hotspare_os::process;
use hotspare_remote_protocol::footprint::Replacement;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

const RESTRICTIONS: [&str; 9] = [
    "ProtectSystem=strict",
    "ProtectHome=read-only",
    "ProtectKernelTunables=yes",
    "ProtectControlGroups=yes",
    "PrivateDevices=yes",
    "NoNewPrivileges=yes",
    "RestrictNamespaces=yes",
    "RestrictAddressFamilies=AF_UNIX",
    "CapabilityBoundingSet=CAP_CHOWN CAP_DAC_OVERRIDE CAP_FOWNER CAP_FSETID",
];

/// What `hotspare-footprint --install GROUP --job` reads from standard input.
#[derive(Serialize, Deserialize)]
enum Job {
    Apply {
        steps: Vec<Replacement>,
        needs_standby: bool,
    },
    Undo,
    CheckStart,
}

/// Whether a change must leave the start check as good as it was. Only a standby takes such a change.
#[derive(Clone, Copy, PartialEq)]
pub enum Check {
    Start,
    None,
}

/// Keeps the monitor and the commands from changing files or their history at the same time.
pub struct Lock(#[expect(dead_code, reason = "it is unlocked when it is closed")] File);

impl Lock {
    pub fn acquire() -> io::Result<Lock> {
        lock(Path::new(FOOTPRINT_STATE))
    }
}

fn lock(directory: &Path) -> io::Result<Lock> {
    create_private_directory(directory)?;
    let file = File::open(directory)?;
    file.lock()?;
    Ok(Lock(file))
}

pub fn backups() -> PathBuf {
    Path::new(FOOTPRINT_STATE).join("backup")
}

fn installer_of(group: &str) -> Installer {
    Installer {
        undo_log: state_file(group, "change"),
        backups: backups(),
    }
}

/// Returns the installer with a lock of its own. A takeover waits only for this one, and not for a start check.
fn lock_installer(group: &str) -> io::Result<(Installer, Lock)> {
    Ok((installer_of(group), lock(&backups())?))
}

/// Makes a change, or leaves the files as they were. Returns the paths of the backups.
pub fn install(
    group: &Group,
    steps: Vec<Replacement>,
    check: Check,
    _: &Lock,
) -> io::Result<Vec<PathBuf>> {
    undo(group)?;
    let result = try_change(group, steps, check);
    if result.is_err() {
        undo(group)?;
    }
    result
}

fn try_change(group: &Group, steps: Vec<Replacement>, check: Check) -> io::Result<Vec<PathBuf>> {
    let find_problems = || match check {
        Check::Start => start::<BTreeSet<String>>(group, Vec::new(), &Job::CheckStart),
        Check::None => Ok(BTreeSet::new()),
    };
    let before = find_problems()?;
    let has_units = has_unit_files(&steps);
    let sandbox = confinement(group, &steps);
    let job = Job::Apply {
        steps,
        needs_standby: check == Check::Start,
    };
    let backups = start(group, sandbox, &job)?;
    if has_units {
        jobs::daemon_reload()?;
    }
    if let Some(problem) = find_problems()?.difference(&before).next() {
        return Err(io::Error::other(problem.clone()));
    }

    let (installer, _lock) = lock_installer(&group.name)?;
    installer.commit()?;
    if let Err(error) = backup::prune(&installer.backups, backup::BYTES_MAX) {
        hotspare_daemon::say_error!("cannot remove old backups: {error}");
    }
    Ok(backups)
}

/// Undoes the group's change if it has not been committed.
pub fn undo(group: &Group) -> io::Result<()> {
    let Some(log) = installer_of(&group.name).read_log()? else {
        return Ok(());
    };
    start::<()>(group, confinement(group, &log.steps), &Job::Undo)?;
    if has_unit_files(&log.steps) {
        jobs::daemon_reload()?;
    }
    Ok(())
}

fn has_unit_files(steps: &[Replacement]) -> bool {
    steps.iter().any(|step| step.path.contains("/systemd/"))
}

/// Returns the settings that confine the installer to `steps`, and that keep services from starting meanwhile.
fn confinement(group: &Group, steps: &[Replacement]) -> Vec<String> {
    // A name that needs no quoting, and that the service's user cannot replace with a link.
    let is_stable = |directory: &&str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "/_.@+-".contains(c);
        let is_inner = ancestors(directory).skip(1).any(|above| group.syncs(above));
        directory.chars().all(is_plain) && !is_inner && Path::new(directory).is_dir()
    };
    let parents = BTreeSet::from_iter(steps.iter().filter_map(|it| ancestors(&it.path).nth(1)));
    let all = BTreeSet::from_iter(
        parents
            .iter()
            .filter_map(|it| ancestors(it).find(is_stable)),
    );
    let writable = all.iter().filter(|directory| {
        !ancestors(directory)
            .skip(1)
            .any(|above| all.contains(above))
    });

    let mut settings = Vec::from(RESTRICTIONS.map(String::from));
    settings.push(format!("ReadWritePaths={FOOTPRINT_STATE}"));
    settings.extend(writable.map(|directory| format!("ReadWritePaths={directory}")));
    for path in identity_paths() {
        let is_changed = |step: &Replacement| Path::new(&step.path).starts_with(&path);
        if all.contains("/etc") && !steps.iter().any(is_changed) {
            settings.push(format!("ReadOnlyPaths=-{path}"));
        }
    }
    let services = group.units.iter().filter(|it| it.ends_with(".service"));
    settings.extend(services.map(|unit| format!("Before={unit}")));
    settings
}

fn start<T: DeserializeOwned>(group: &Group, settings: Vec<String>, job: &Job) -> io::Result<T> {
    let program = process::find_own("hotspare-footprint")
        .context(Exit::Unavailable, "hotspare-footprint is not installed")?;
    let output = cmd!("systemd-run", "--quiet", "--pipe", "--wait", "--collect")
        .arg(format!("--unit=hotspare-files-{:x}", clock::seed()))
        .arg(format!(
            "--description=Install files of group {}",
            group.name
        ))
        .args(["--service-type=oneshot", "--slice=hotspare.slice"])
        .args(["-pDefaultDependencies=no", "-pTimeoutStartSec=120"])
        .args(settings.iter().map(|setting| format!("-p{setting}")))
        .arg(program)
        .args(["--install", &group.name, "--job"])
        .feed(&serde_json::to_string(job)?)?;
    serde_json::from_str::<Result<T, String>>(&output)?.map_err(io::Error::other)
}

/// Runs the job on standard input, and prints its result. A failure is the caller's to report.
pub fn serve(group: &str) -> io::Result<()> {
    let job = serde_json::from_str(&io::read_to_string(io::stdin())?)?;
    let result = run(group, job).map_err(|error| error.to_string());
    say!("{}", serde_json::to_string(&result)?);
    Ok(())
}

fn run(group: &str, job: Job) -> io::Result<serde_json::Value> {
    Ok(match job {
        Job::Apply {
            steps,
            needs_standby,
        } => {
            let (installer, _lock) = lock_installer(group)?;
            let backups = installer.begin(&steps)?;
            // If the gate opens after this, hotspare-files@.service finds the log before any service starts.
            if needs_standby && runs_here(group) {
                return Err(io::Error::other("this node has become the primary"));
            }
            installer::apply(&steps)?;
            serde_json::json!(backups)
        }
        Job::Undo => {
            let (installer, _lock) = lock_installer(group)?;
            installer.undo()?;
            serde_json::Value::Null
        }
        Job::CheckStart => serde_json::json!(check_start(group)?),
    })
}

/// Runs the start check without saving its findings, so that a change on trial never makes the node ineligible.
fn check_start(name: &str) -> Result<Vec<String>> {
    let config = node::load(Path::new(hotspare_config::PATH))?;
    let group = config
        .group(name)
        .context(Exit::Config, format!("there is no group {name}"))?;
    let me = identity::this_node(&config, None)?;
    let loaded = LoadedUnits::query(&group.units);
    let problems =
        hotspare_checks::start::problems(&config, me, group, &loaded, &mut Report::default());
    Ok(problems
        .all()
        .map(hotspare_checks::Finding::describe)
        .collect())
}
