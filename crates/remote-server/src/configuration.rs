//! Checks and installs a configuration on this node.

use crate::firewall::Firewall;
use hotspare_checks::{Finding, components, programs::broken_checks, secrets};
use hotspare_config::{Config, PATH};
use hotspare_daemon::admission::Origin;
use hotspare_daemon::say;
use hotspare_daemon::{active_config, identity, permissions};
use hotspare_local_node::edit::parse;
use hotspare_local_node::revisions::{RevisionStore, record_active};
use hotspare_local_node::{active, file, generations, key};
use hotspare_os::paths::CONFIG_REPLACED;
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, paths};
use hotspare_rollout::{apply, impact, machine};
use hotspare_volume_steps::service;
use std::path::Path;

/// Fails if `text` needs a change of the file, and that is read-only or generated.
fn ensure_installable(text: &str) -> Result {
    match active::file_stands_for(text) {
        true => Ok(()),
        false => file::ensure_config_writable(),
    }
}

/// Lists the problems that `text` would have on this node.
pub fn check(text: &str) -> Result<Vec<Finding>> {
    ensure_installable(text)?;
    let config = parse(text)?;
    let me = identity::this_node(&config, None)?;
    hotspare_checks::locations::ensure_safe(&config)?;
    if active::text().is_empty() {
        let _ = hotspare_checks::ensure_gateable(&config, None); // Prints warnings; its errors are also among the notes.
    }

    // Those that the cluster already has do not block an unrelated change.
    let find = |config: &Config| {
        let secrets = config.groups.iter().flat_map(secrets::problems);
        Vec::from_iter(secrets.map(Finding::from).chain(broken_checks(config)))
    };
    let known = active::last_applied().as_ref().map(find);
    let known = known.unwrap_or_default();
    let mut checks = find(&config);
    checks.retain(|it| !known.contains(it));

    // Where the processes of a new group already run shows whether the gate could stop them.
    let is_new = |name: &str| active::last_applied().is_none_or(|it| it.group(name).is_none());
    let new = config.groups_of(&me.name).filter(|it| is_new(&it.name));
    let escapes = new.filter_map(hotspare_checks::containers::find_escape);
    checks.extend(escapes.map(Finding::from));
    let missing = components::missing(&config).into_iter();
    checks.extend(missing.map(|it| Finding::bad("component", it, "")));

    checks.extend(hotspare_checks::notes(&config));
    checks.extend(hotspare_checks::network_errors(&config));
    let changes = machine::run(machine::PUSH, active::last_applied().as_ref(), &config);
    checks.extend(changes.into_iter().map(Finding::from));
    Ok(checks)
}

/// Fails if applying `text` would disrupt a group.
pub fn predict(text: &str) -> Result {
    ensure_installable(text)?;
    check_key(&parse(text)?)?;
    with_draft(text, |draft| impact::predict(draft, Origin::Rollout)).map(drop)
}

/// Calls `action` with a temporary file that contains `text`.
pub fn with_draft<T>(text: &str, action: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    let draft = &paths::scratch("draft", "kdl");
    atomic_file::write(draft, text.as_bytes(), 0o600)
        .context(Exit::CantCreate, "cannot write a draft")?;
    let result = action(draft);
    let _ = std::fs::remove_file(draft);
    result
}

/// Replaces the configuration `before` with `text`, and restores it if that fails.
pub fn configure(before: &str, text: &str) -> Result {
    // A recovery repeats this, and must not depend on a lock that another command may hold.
    if active::text() == text
        && active::file_text().as_deref() == Some(text)
        && service::ensure_units_match().is_ok()
    {
        return Ok(());
    }

    let _lock = generations::await_changes()?;
    let state = record_active()?;
    if !state.runs(before)
        && !state.runs(text)
        && state
            .edit
            .as_ref()
            .is_none_or(|edit| edit != before && edit != text)
    {
        fail!(
            No,
            "another command has changed the configuration meanwhile"
        );
    }

    // The command has taken an edit into account if it has started from that.
    let saves_edit = state.edit.is_some_and(|edit| edit != before);
    let activate = |text| {
        install_file(text, false, saves_edit)?;
        apply::apply_for_good(text)
    };
    activate(text)
        .and_then(|()| service::ensure_units_match())
        .inspect_err(|_| drop(activate(before)))
}

/// Refuses a configuration that would lock this node out because it names another key.
pub fn check_key(config: &Config) -> Result {
    match identity::this_node(config, None) {
        Ok(me) if !key::is_configured(config, paths::SPARE_KEY) => {
            identity::load_key(config, me).map(drop)
        }
        _ => Ok(()),
    }
}

pub fn open_ports(config: &Config) -> Result {
    if let Some(firewall) = Firewall::active() {
        say!("{}", firewall.open(config)?);
    }
    Ok(())
}

/// Saves an edit of the file that `text` would otherwise erase.
fn save_edit(text: &str) -> Result {
    let path = Path::new(PATH);
    let Ok(bytes) = hotspare_config::read(path) else {
        return Ok(());
    };
    let edit = active::file_text().unwrap_or_default();
    let standard = active_config::read_as_standard_kdl(path).ok();
    // A revision has been applied, even if it was undone, and can be restored.
    let mut kept = RevisionStore::system().texts();
    kept.extend([text.into(), active::text()]);
    if !kept.contains(&edit) && standard.is_none_or(|it| !kept.contains(&it)) {
        files::write(CONFIG_REPLACED, &bytes, 0o600)?;
        say!("{PATH} had changes that were not applied; they are saved in {CONFIG_REPLACED}");
    }
    Ok(())
}

pub fn install(text: &str, open: bool) -> Result {
    install_file(text, open, true)?;
    // The file lacks the new records, so they could not be applied from there.
    if active::file_stands_for(text) && active::file_text().as_deref() != Some(text) {
        apply::apply_for_good(text)?;
    }
    Ok(())
}

/// Makes the file stand for `text`. It gets none of the cluster's records.
fn install_file(text: &str, open: bool, saves_edit: bool) -> Result {
    let config = parse(text)?;
    let path = Path::new(PATH);
    ensure_installable(text)?;
    if open {
        open_ports(&config)?;
    }
    // Preserve the owner and mode, unless they make the file unreadable for the daemons.
    let keeps_mode = path.is_file() && permissions::unreadable(path).is_none();
    if keeps_mode && active::file_stands_for(text) {
        return select_key(&config);
    }

    if saves_edit {
        save_edit(text)?;
    }
    // A text that lacks a record of this node is written as it is, and gets that record when it is applied.
    let is_current = active_config::with_records(text.into()) == text.as_bytes();
    let bare = is_current.then(|| active_config::without_records(text, &config));
    store(path, bare.as_deref().unwrap_or(text), &config, keeps_mode)
}

/// Writes the configuration file, and activates the key that it names.
pub fn store(path: &Path, text: &str, config: &Config, keeps_mode: bool) -> Result {
    path.parent()
        .map_or(Ok(()), atomic_file::create_directory)
        .writing(path)?;
    if keeps_mode {
        file::replace(path, text).writing(path)?;
    } else {
        files::write(path, text, 0o644)?;
    }
    select_key(config)
}

fn select_key(config: &Config) -> Result {
    key::select(config).context(Exit::IoErr, "cannot activate the new key")
}
