//! hotspare-generator: generates systemd units from the cluster configuration.
//!
//! systemd waits for its generators, so this program uses neither the network nor D-Bus and does no slow work.
//!
//! There is no main loop. It reads the configuration, writes the units and exits.

mod args;
mod parts;
mod source;

use args::Args;
use hotspare_config::{Config, Group};
use hotspare_daemon::active_config::{self, ActiveConfig};
use hotspare_daemon::say_error;
use hotspare_daemon::{Priority, identity, message_id, run};
use hotspare_os::atomic_file;
use hotspare_os::prelude::*;
use hotspare_units::group::{drop_in_path, render_blocked, render_group, render_support};
use hotspare_units::unit_files::UnitFiles;
use hotspare_units::{Files, former, membership, network, node, suspension, takeover};
use source::ConfigLoader;
use std::fs;
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;

/// A group with the configuration that its units come from.
struct Assignment<'a> {
    group: Group,
    config: &'a Config,
    source: &'a Path,
}

/// Runs the generator.
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if let (Some(verb), Some(file)) = (arguments.next(), arguments.next())
        && verb == source::VALIDATE_VERB
    {
        return source::validate_stdin(Path::new(&file));
    }
    run(|args: Args| generate(&args))
}

/// Writes all units. A group that is primary here gets those of its lease term, whatever is active now.
fn generate(args: &Args) -> Result<Exit> {
    let mut loader = ConfigLoader::default();
    let held = primary_groups(&args.active, &mut loader);
    let active = active_config(args, &mut loader, &held);
    let me = active
        .as_ref()
        .and_then(|active| identify(args, &active.config));

    let source = active.as_ref().map_or(&args.config, |it| &it.file);
    let mut held: Vec<_> = held
        .iter()
        .map(|(group, config)| Assignment {
            group: group.clone(),
            config,
            source,
        })
        .collect();
    let mut others = active
        .as_ref()
        .map_or(Vec::new(), |active| configured_groups(active, me));
    others.retain(|other| held.iter().all(|held| held.group.name != other.group.name));

    let unit_files = UnitFiles::system();
    let node = active.as_ref().map(|active| &active.config).zip(me);
    let wanted = node.map(|(config, _)| config);
    let mut files = parts::hold_back(wanted, &mut held, &mut others, &unit_files);

    let groups: Vec<_> = held.iter().chain(&others).map(|it| &it.group).collect();
    let members = membership::gated(&groups);
    if me.is_none() {
        for Assignment { group, .. } in &others {
            files.extend(render_blocked(group, &members[&group.name]));
        }
    }
    let others = if me.is_some() { &others[..] } else { &[] };

    let foreign = node.map_or(Vec::new(), |(config, me)| {
        former::foreign_groups(config, me)
    });
    let covered = membership::covered(&unit_files, &groups, &foreign);
    for (Assignment { group, config, .. }, covered) in held.iter().chain(others).zip(&covered) {
        if config.suspends(group) {
            files.extend(suspension::render(
                group,
                &members[&group.name],
                &unit_files,
            ));
        }
        files.extend(render_support(
            group,
            covered,
            &members[&group.name],
            &unit_files,
        ));
    }

    // The held groups come last, so that a unit that moves to another group stays behind the gate that started it.
    for other in others {
        files.extend(other.render(me, &members, &unit_files));
    }
    for held in &held {
        let me = identity::this_node(held.config, args.node.as_deref());
        files.extend(held.render(me.ok().map(|me| me.name.as_str()), &members, &unit_files));
    }

    let votes_elsewhere = !hotspare_daemon::permissions::other_cluster_files().is_empty();
    files.extend(node::daemon_drop_ins(node, votes_elsewhere));
    let is_gated = |unit: &str| files.contains_key(&drop_in_path(unit));
    files.extend(network::keep_on_shutdown(&unit_files, is_gated));
    if let Some((config, me)) = node {
        files.extend(node::fence_drop_ins(config, me));
        files.extend(node::disk_heartbeat_drop_ins(config, me));
        for group in config.groups_of(me).filter(|_| config.is_address_pair()) {
            files.extend(takeover::render(&group.on(me)));
        }
    }

    write(&args.normal, &files)?;
    for Assignment { group, config, .. } in others.iter().chain(&held) {
        let text = loader
            .text_of(config)
            .expect("the loader has read every configuration");
        write_source(&args.normal, &group.name, text, config.digest)?;
        parts::write(&args.normal, group, &members[&group.name])?;
    }
    Ok(Exit::Done)
}

/// Returns the name of this node, or logs why it has none.
fn identify<'a>(args: &Args, config: &'a Config) -> Option<&'a str> {
    let me = identity::this_node(config, args.node.as_deref());
    if let Err(failure) = &me {
        log_error(&format!(
            "no group's services will start on this machine: {failure}"
        ));
    }
    Some(&me.ok()?.name)
}

/// Returns the groups of `me` that have units, or all such groups if this machine matches no node.
fn configured_groups<'a>(active: &'a ActiveConfig, me: Option<&'a str>) -> Vec<Assignment<'a>> {
    let config = &active.config;
    let source = &active.file;
    let groups: Vec<_> = match me {
        Some(me) => config.groups_of(me).collect(),
        None => config.groups.iter().collect(),
    };
    groups
        .into_iter()
        .filter(|group| !group.is_lock())
        .map(|group| Assignment {
            group: group.clone(),
            config,
            source,
        })
        .collect()
}

impl Assignment<'_> {
    /// Renders the group with the interface overrides of `me`.
    fn render(
        &self,
        me: Option<&str>,
        members: &membership::MembersByGroup,
        unit_files: &UnitFiles,
    ) -> Files {
        let mut group = me.map_or_else(|| self.group.clone(), |me| self.group.on(me));
        hotspare_units::put_early_units_first(&mut group.units, unit_files);
        render_group(&group, &members[&group.name], self.source)
    }
}

/// Leaves the gate a copy of the text that the group's units come from, because the active one can change before the
/// gate opens. Only root may read it, since the original need not be public. The lease client gets its digest.
fn write_source(directory: &Path, group: &str, text: &[u8], digest: u64) -> Result {
    let directory = directory.join("hotspare-sources");
    let path = directory.join(format!("{group}.kdl"));
    let digest = format!("{digest:016x}");
    fs::create_dir_all(&directory)
        .and_then(|()| atomic_file::write(&path, text, 0o600))
        .and_then(|()| atomic_file::write(&path.with_extension("digest"), digest.as_bytes(), 0o644))
        .writing(&path)
}

/// Returns the configuration for the groups that are not primary here, or `None` if there has never been a valid one.
fn active_config(
    args: &Args,
    loader: &mut ConfigLoader,
    held: &[(Group, Rc<Config>)],
) -> Option<ActiveConfig> {
    let found = active_config::find(&args.config, |file| {
        loader.read(file).map(Rc::unwrap_or_clone)
    });
    let found = found.or_else(|why| match held.first() {
        Some((_, config)) => Ok(ActiveConfig {
            config: Config::clone(config),
            file: args.config.clone(),
            refused: Some(why),
        }),
        None => Err(why),
    });

    match &found {
        Ok(ActiveConfig {
            refused: Some(why),
            file,
            ..
        }) => log_error(&active_config::fallback_message(&args.config, file, why)),
        Err(why) if args.config.exists() => log_error(&format!("cannot generate units: {why}")),
        _ => {} // a machine that is not configured yet needs no message
    }
    found.ok()
}

/// Logs to stderr and to the journal. At boot the journal is not running yet, so hotspare-keep.service repeats the message.
fn log_error(message: &str) {
    say_error!("hotspare-generator: {message}");
    let fields = [("REASON", message.to_owned())];
    let _ = hotspare_daemon::journal::record_operator_action(
        message_id::CONFIG_REFUSED,
        Priority::Error,
        message.to_owned(),
        &fields,
    );
}

/// Returns the groups that are primary here, each with the configuration of its lease term. The host name may have changed since.
fn primary_groups(directory: &Path, loader: &mut ConfigLoader) -> Vec<(Group, Rc<Config>)> {
    let mut found = Vec::new();
    for path in hotspare_os::files::list(directory) {
        let Some(name) = path.file_stem().and_then(|stem| stem.to_str()) else {
            continue;
        };
        if path.extension().is_some_and(|kdl| kdl == "kdl")
            && let Ok(config) = loader.read(&path)
            && let Some(group) = config.group(name).filter(|group| !group.is_lock())
        {
            found.push((group.clone(), config.clone()));
        }
    }
    found
}

/// Writes as many files as possible and returns the first error.
fn write(directory: &Path, files: &Files) -> Result {
    files
        .iter()
        .map(|(name, content)| write_one(directory, name, content))
        .fold(Ok(()), Result::and)
}

fn write_one(directory: &Path, name: &str, content: &str) -> Result {
    let path = directory.join(name);
    let parent = path.parent().expect("a joined path has a parent");
    fs::create_dir_all(parent).writing(&path)?;

    match content.strip_prefix("link:") {
        Some(target) => {
            let _ = fs::remove_file(&path);
            std::os::unix::fs::symlink(target, &path).writing(&path)
        }
        None => fs::write(&path, content).writing(&path),
    }
}
