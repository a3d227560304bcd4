//! hotspare-generator: generates systemd units from the cluster configuration.
//!
//! systemd waits for its generators, so this program uses neither the network nor D-Bus and does no slow work.
//!
//! There is no main loop. It reads the configuration, writes the units and exits.

#[macro_use]
extern crate hotspare_daemon;

mod args;
mod source;

use args::Args;
use hotspare_config::{Config, Group};
use hotspare_daemon::active_config::{self, ActiveConfig};
use hotspare_daemon::{Exit, Failure, Priority, identity, message_id, run};
use hotspare_host::atomic_file;
use hotspare_units::fragments::Files;
use hotspare_units::group::ConfigSource;
use source::ConfigLoader;
use std::path::Path;
use std::process::ExitCode;
use std::rc::Rc;

/// Runs the generator.
#[must_use]
pub fn main() -> ExitCode {
    let mut arguments = std::env::args_os().skip(1);
    if let (Some(verb), Some(file)) = (arguments.next(), arguments.next())
        && verb == source::VALIDATE_VERB
    {
        return source::validate_stdin(Path::new(&file));
    }
    run(|args: Args| generate(&args))
}

/// Writes all units. A group that is primary here keeps the units it started with, whatever the configuration now contains.
fn generate(args: &Args) -> Result<Exit, Failure> {
    let mut loader = ConfigLoader::default();
    let held = primary_groups(&args.active, &mut loader);
    let found = active_config(args, &mut loader, &held);
    let me = found.as_ref().and_then(|found| {
        let me = identity::this_node(&found.config, args.node.as_deref());
        me.inspect_err(|failure| {
            log_error(&format!(
                "no group's services will start on this machine: {}",
                failure.message
            ))
        })
        .ok()
    });
    let others = found.iter().flat_map(|found| match me {
        Some(me) => found.config.groups_of(&me.name).collect::<Vec<_>>(),
        None => found.config.groups.iter().collect(),
    });
    let others: Vec<&Group> = others
        .filter(|group| !group.is_lock() && held.iter().all(|(held, _)| held.name != group.name))
        .collect();
    let members = hotspare_units::membership::gated(
        &held
            .iter()
            .map(|(group, _)| group)
            .chain(others.iter().copied())
            .collect::<Vec<_>>(),
    );

    let mut files = Files::new();
    let mut sources: Vec<(&str, &Config)> = Vec::new();
    let unit_files = hotspare_units::unit_files::UnitFiles::system();
    for group in held
        .iter()
        .map(|(group, _)| group)
        .chain(others.iter().copied().filter(|_| me.is_some()))
    {
        files.extend(hotspare_units::cleanup::render(
            group,
            &members[&group.name],
            &unit_files,
        ));
        files.extend(hotspare_units::hostname::render(
            group,
            &members[&group.name],
            &unit_files,
        ));
        files.extend([hotspare_units::group::render_resources(group)]);
    }
    let votes_elsewhere = !hotspare_daemon::permissions::other_cluster_files().is_empty();
    if let (Some(found), Some(me)) = (&found, me) {
        let origin = ConfigSource {
            file: &found.file,
            fallback: found.file != args.config,
        };
        for group in others {
            files.extend(hotspare_units::group::render_group(
                &group.on(&me.name),
                &members[&group.name],
                origin,
            ));
            sources.push((group.name.as_str(), &found.config));
        }
        files.extend(hotspare_units::node::fence_drop_ins(
            &found.config,
            &me.name,
        ));
        files.extend(hotspare_units::node::disk_heartbeat_drop_ins(
            &found.config,
            &me.name,
        ));
        files.extend(hotspare_units::node::daemon_drop_ins(
            Some((&found.config, &me.name)),
            votes_elsewhere,
        ));
    } else {
        others.iter().for_each(|group| {
            files.extend(hotspare_units::group::render_blocked(
                group,
                &members[&group.name],
            ))
        });
        files.extend(hotspare_units::node::daemon_drop_ins(None, votes_elsewhere));
    }
    // These come last, so that a unit that moves to another group stays behind the gate that started it.
    for (group, config) in &held {
        sources.push((group.name.as_str(), Rc::as_ref(config)));
        let me = identity::this_node(config, args.node.as_deref());
        let group = me.map_or_else(|_| group.clone(), |me| group.on(&me.name));
        files.extend(hotspare_units::group::render_group(
            &group,
            &members[&group.name],
            ConfigSource {
                file: &args.config,
                fallback: false,
            },
        ));
    }
    if let (Some(found), Some(me)) = (&found, me) {
        files.extend(hotspare_units::former::render(
            &found.config,
            &me.name,
            &files,
            &unit_files,
        ));
    }
    write(&args.normal, &files)?;
    for (group, config) in sources {
        let text = loader
            .text_of(config)
            .expect("the loader has read every configuration");
        write_source(&args.normal, group, text, config.digest)?;
    }
    Ok(Exit::Done)
}

/// Leaves the gate a copy of the text that the group's units come from, because the file can change before the gate
/// opens. Only root may read it, since the original need not be public. The lease client gets its digest.
fn write_source(directory: &Path, group: &str, text: &[u8], digest: u64) -> Result<(), Failure> {
    let directory = directory.join("hotspare-sources");
    let path = directory.join(format!("{group}.kdl"));
    let digest = format!("{digest:016x}");
    std::fs::create_dir_all(&directory)
        .and_then(|()| atomic_file::write(&path, text, 0o600))
        .and_then(|()| atomic_file::write(&path.with_extension("digest"), digest.as_bytes(), 0o644))
        .map_err(Exit::CantCreate.context(format!("cannot write {}", path.display())))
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
    eprintln!("hotspare-generator: {message}");
    let fields = [("REASON", message.to_owned())];
    let _ = hotspare_daemon::journal::record_operator_action(
        message_id::CONFIG_REFUSED,
        Priority::Error,
        message.to_owned(),
        &fields,
    );
}

/// Returns the groups that are primary here, each with the configuration it started with. The host name may have changed since.
fn primary_groups(directory: &Path, loader: &mut ConfigLoader) -> Vec<(Group, Rc<Config>)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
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
fn write(directory: &Path, files: &Files) -> Result<(), Failure> {
    files
        .iter()
        .map(|(name, content)| write_one(directory, name, content))
        .fold(Ok(()), Result::and)
}

fn write_one(directory: &Path, name: &str, content: &str) -> Result<(), Failure> {
    let path = directory.join(name);
    let parent = path.parent().expect("a joined path has a parent");
    let failed =
        |error| Exit::CantCreate.context(format!("cannot write {}", path.display()))(error);
    std::fs::create_dir_all(parent).map_err(failed)?;
    match content.strip_prefix("link:") {
        Some(target) => {
            let _ = std::fs::remove_file(&path);
            std::os::unix::fs::symlink(target, &path).map_err(failed)?;
        }
        None => std::fs::write(&path, content).map_err(failed)?,
    }
    Ok(())
}
