//! Keeps an older service from starting on data that a newer one may have migrated.

use crate::host::{Host, LocalHost};
use crate::{Refusals, Spec, accounts, layout, version};
use hotspare_os::{files, paths, prelude::*};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The versions that have run on a volume's data. It is stored there as `.hotspare-manifest`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Manifest {
    /// The version of each module, including those that have left the group.
    pub versions: BTreeMap<String, String>,
    /// The node that last wrote it.
    pub node: String,
    /// The boot ID that this node had then.
    pub boot: String,
}

impl Manifest {
    /// Returns the manifest that this node last saw on the volume in this boot.
    #[must_use]
    pub fn seen(group: &str) -> Option<Manifest> {
        files::read_json(copy_path(&LocalHost::default(), group)).ok()
    }

    /// Returns where a candidate keeps the manifest that the last primary has reported.
    #[must_use]
    pub fn record_path(group: &str) -> PathBuf {
        format!("{}/{group}.manifest", paths::GATE_STATE).into()
    }
}

impl Spec {
    /// Returns what this generation would record.
    #[must_use]
    pub fn manifest(&self) -> Manifest {
        own_manifest(self, &LocalHost::default())
    }

    /// Returns why this node may not start on the data that `manifest` describes, in at most 200 bytes.
    #[must_use]
    pub fn behind(&self, manifest: &Manifest) -> Option<String> {
        behind(self, &LocalHost::default(), manifest)
    }
}

fn copy_path(host: &dyn Host, group: &str) -> PathBuf {
    host.path(&format!("{}/{group}.manifest", paths::GATES))
}

fn own_manifest(spec: &Spec, host: &dyn Host) -> Manifest {
    Manifest {
        versions: spec.versions.clone(),
        node: spec.host.clone(),
        boot: host.boot_id(),
    }
}

pub fn behind(spec: &Spec, host: &dyn Host, manifest: &Manifest) -> Option<String> {
    let (module, own, recorded) = spec.versions.iter().find_map(|(module, own)| {
        let recorded = manifest.versions.get(module)?;
        version::compare(own, recorded)
            .is_lt()
            .then_some((module, own, recorded))
    })?;
    let was_last_primary = manifest.node == spec.host;
    let is_same_boot = !manifest.boot.is_empty() && manifest.boot == host.boot_id();
    // A switch of the last primary is a deliberate rollback, with the same risk as on one machine.
    if was_last_primary && (spec.has_packages || is_same_boot || spec.was_switched_to(host)) {
        return None;
    }
    let fix = if spec.has_packages {
        "upgrade that package on this node"
    } else if was_last_primary {
        "deploy that version or a later one, or switch to this generation to roll back"
    } else {
        "deploy that version or a later one to this node"
    };
    Some(format!(
        "{} {} is older than its data ({}); {fix}",
        shorten(module, 40),
        shorten(own, 24),
        shorten(recorded, 24)
    ))
}

fn shorten(text: &str, bytes: usize) -> &str {
    &text[..text.floor_char_boundary(bytes)]
}

/// Checks that this generation may use the volume's data, and records that it does. It runs before every start of a
/// member, including during a failover.
pub fn before_start(spec: &Spec, host: &dyn Host) -> Result<Refusals> {
    if !host.is_mount_point(&spec.root) {
        return Ok(Refusals::new());
    }
    let file = spec.volume_file("manifest");
    let stored = files::if_exists(files::read_json::<Manifest>(&file))
        .reading(&file)
        .help("Delete it if no service on this node is older than its data.")?;
    leave_copy(spec, host, stored.as_ref());
    let stored = stored.unwrap_or_default();

    let mut refusals = accounts::check(spec, host)?;
    refusals.extend(accounts::check_mounts(spec, host));
    refusals.extend(layout::check(spec, host));
    refusals.extend(behind(spec, host, &stored).map(|reason| {
        failure!(
            No,
            "cannot start group {} on {}: {reason}",
            spec.group,
            spec.host
        )
    }));
    if !refusals.is_empty() {
        return Ok(refusals);
    }

    if !spec.is_root_data {
        update(spec, host, &stored)?;
    }
    layout::save(spec);
    Ok(refusals)
}

fn update(spec: &Spec, host: &dyn Host, stored: &Manifest) -> Result {
    let mut manifest = own_manifest(spec, host);
    for (module, version) in &stored.versions {
        manifest
            .versions
            .entry(module.clone())
            .or_insert_with(|| version.clone());
    }
    if manifest == *stored || manifest.versions.is_empty() {
        return Ok(());
    }
    let raises = spec.versions.iter().any(|(module, own)| {
        let recorded = stored.versions.get(module);
        recorded.is_none_or(|recorded| version::compare(own, recorded).is_gt())
    });
    match files::write_json(spec.volume_file("manifest"), &manifest, 0o644) {
        Ok(()) => leave_copy(spec, host, Some(&manifest)),
        Err(failure) if raises => {
            return Err(failure.help("A newer service starts only once its version is recorded. Free some space on the volume."));
        }
        // A full volume must not prevent a failover.
        Err(_) => {}
    }
    Ok(())
}

/// Leaves the manifest where status can read it after the volume is unmounted. Safety does not depend on the copy.
fn leave_copy(spec: &Spec, host: &dyn Host, manifest: Option<&Manifest>) {
    let path = copy_path(host, &spec.group);
    match manifest {
        _ if files::read_json::<Manifest>(&path).ok().as_ref() == manifest => {}
        Some(manifest) => drop(files::write_json(path, manifest, 0o644)),
        None => drop(files::remove(path)),
    }
}
