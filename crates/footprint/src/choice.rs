//! Chooses the `sync-path` lines of a new group.

use super::{files, places, tree};
use hotspare_checks::properties::LoadedUnits;
use hotspare_config::sync_paths::{belongs_to_machine, controls_logins};
use hotspare_remote_protocol::footprint::{Content, Roots};
use hotspare_volume_steps::scope::LocalScope;
use hotspare_volume_steps::service::DEPTH_MAX;
use std::collections::BTreeSet;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Directories in /etc of which a service owns only single files.
const SHARED: &str = "X11 alternatives apt containers credstore dbconfig-common dbus-1 default dhcp dpkg fonts init opt \
    perl pki python3 security selinux ssl sysconfig systemd terminfo udev xdg";
/// Entries of /etc that services read, but that the distribution maintains.
const MAINTAINED: &str = "ca-certificates debian_version default/locale environment init.d locale.conf localtime magic \
    mime.types nsswitch.conf os-release pki/ca-trust profile services ssl/certs/ca-certificates.crt ssl/openssl.cnf timezone";
/// More content than this would leave too little room for the configuration.
const CONTENT_BYTES_MAX: u64 = 512 << 10;

/// Returns whether many services keep files in the entry `name` of /etc.
pub fn is_shared(name: &str) -> bool {
    let mut shared = SHARED.split(' ');
    shared.any(|it| Some(it) == name.split('.').next())
}

/// Returns the paths for a service with the units `members`, which uses the files of the `applications`.
pub fn sync_paths(
    roots: &Roots,
    applications: &BTreeSet<String>,
    members: &[String],
    scope: &LocalScope,
) -> io::Result<Vec<String>> {
    let loaded = LoadedUnits::default();
    let is_own = |name: &str| {
        let service = loaded.get(&format!("{name}.service"));
        let is_foreign = name.ends_with(".d")
            || service.is_loaded() && !members.iter().any(|it| it == service.get("Id"));
        !is_shared(name) && (!is_foreign || roots.get(&format!("/etc/{name}")) > Some(&0))
    };

    let mut all = roots.clone();
    let related = applications
        .iter()
        .filter(|it| is_own(it))
        .map(|it| format!("/etc/{it}"));
    all.extend(
        related
            .filter(|it| !belongs_to_machine(it))
            .map(|it| (it, DEPTH_MAX)),
    );
    let mut paths = BTreeSet::new();
    for unit in members {
        let kind = if unit.ends_with(".target") {
            "wants"
        } else {
            "d"
        };
        paths.insert(format!("/etc/systemd/system/{unit}.{kind}"));
    }

    for (path, entry) in files::scan(&all, scope)? {
        let name = path.strip_prefix("/etc/").unwrap_or_default();
        let top = name
            .split('/')
            .next()
            .filter(|it| !it.is_empty() && is_own(it));
        let is_maintained = MAINTAINED
            .split(' ')
            .any(|it| Path::new(name).starts_with(it));
        paths.extend(match entry.content {
            Content::Present => is_static(&path, scope).then_some(path),
            _ if is_maintained || !places::is_configuration(Path::new(&path)) => None,
            Content::Store(_) | Content::Mounted => None,
            Content::Directory
                if all.get(&path) <= Some(&0) || top.is_none() && !name.is_empty() =>
            {
                None
            }
            // The mention of one file says nothing about its neighbours.
            Content::File(_) if all.get(&path) == Some(&0) => Some(path),
            _ => Some(top.map_or(path.clone(), |it| format!("/etc/{it}"))),
        });
    }
    // A service may name a table, but read its compiled form.
    let compiled = paths
        .iter()
        .flat_map(|path| ["db", "cdb", "lmdb"].map(|it| format!("{path}.{it}")));
    paths.extend(Vec::from_iter(
        compiled.filter(|it| Path::new(it).is_file()),
    ));
    paths.retain(|it| !belongs_to_machine(it) && !controls_logins(it));
    let is_outermost = |path: &&String| {
        !paths
            .iter()
            .any(|it| it != *path && Path::new(path).starts_with(it))
    };
    Ok(paths.iter().filter(is_outermost).cloned().collect())
}

/// Checks whether `path` has a few programs or pages that the service cannot write to.
pub fn is_static(path: &str, scope: &LocalScope) -> bool {
    let is_fixed =
        |it: std::fs::Metadata| it.uid() == 0 && (it.is_symlink() || it.mode() & 0o022 == 0);
    let listing = tree::list(&[path.into()], scope);
    !scope.excluded.iter().any(|it| it.starts_with(path))
        && listing.refused.is_empty()
        // A directory such as /usr/local/bin or /srv is not the service's own.
        && (places::can_replicate(Path::new(path)) || !Path::new(path).is_dir())
        && listing.bytes() <= CONTENT_BYTES_MAX
        && listing.files.keys().all(|it| std::fs::symlink_metadata(it).is_ok_and(is_fixed))
}
