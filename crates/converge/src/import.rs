//! Copies local directories to a volume: first while their services run, and once more when those have stopped.

use crate::directories::{count, is_mounted, local_data, usage};
use hotspare_config::{BindMount, digest};
use hotspare_daemon::say;
use hotspare_ipc::gate_files::file;
use hotspare_local_node::node;
use hotspare_nixos_state::{Import, Spec};
use hotspare_os::prelude::*;
use hotspare_os::{files, process};
use hotspare_remote_protocol::volume::CopyPass;
use hotspare_volume_steps::{DirectoryCopy, ensure_free_space, ensure_rsync, keep_mounts_private};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

/// Has the files that one pass leaves for the next.
fn scratch(group: &str) -> PathBuf {
    file(group, "import")
}

/// Returns the percentage of the copy that the running step makes before it stops any service.
pub fn progress(group: &str) -> Option<u64> {
    files::read_json(scratch(group).join("progress")).ok()
}

/// The directories that a step adds to a group. Dropping it deletes the copies that are unfinished.
pub struct Imports<'a> {
    group: &'a str,
    binds: Vec<&'a BindMount>,
    spec: Option<Spec>,
}

impl Drop for Imports<'_> {
    fn drop(&mut self) {
        let _ = self.discard();
    }
}

impl<'a> Imports<'a> {
    /// Fails if the import of `binds` would, so that no service is stopped in vain.
    pub fn new(group: &'a str, binds: Vec<&'a BindMount>) -> Result<Self> {
        let spec = Spec::installed(group);
        let imports = Imports { group, binds, spec };
        imports.discard()?;
        imports.check().map(|()| imports)
    }

    fn discard(&self) -> Result {
        let _ = std::fs::remove_dir_all(scratch(self.group));
        let mut roots = self.binds.iter().map(|it| &it.parent.mount_point);
        roots.try_for_each(|root| hotspare_nixos_state::discard_imports(root.as_ref()))
    }

    fn check(&self) -> Result {
        let spec = self.spec.as_ref();
        let (mut needed, mut inodes) = (0, 0);
        for bind in &self.binds {
            let root = &bind.parent.mount_point;
            ensure!(is_mounted(root), No, "{root} is not mounted");
            spec.map_or(Ok(()), |spec| {
                spec.check_new_directory(&bind.mount.mount_point)
            })?;
            if self.import(bind).from.exists() {
                ensure_rsync()?;
            }
            let Some(local) = local_data(bind, spec) else {
                continue;
            };
            let local = local.to_string_lossy();
            if let Some(spec) = spec {
                spec.check_links(&local)?;
                spec.check_owners(&local)?;
            }
            needed += usage(&local);
            ensure_free_space(root, needed).map_err(|failure| {
                failure!(No, "cannot import {local}: {failure}; enlarge the volume")
            })?;

            // A file system that allocates its inodes on demand reports none.
            inodes += count("--inodes", &local);
            let stats = nix::sys::statvfs::statvfs(root.as_str()).reading(root)?;
            let free = stats.files_free();
            ensure!(
                stats.files() == 0 || inodes <= free,
                No,
                "cannot import {local}: {root} needs {inodes} inodes, but only {free} are free; enlarge the volume"
            );
        }
        Ok(())
    }

    fn import(&self, bind: &'a BindMount) -> Import<'a> {
        let place = &bind.mount.mount_point;
        Import {
            from: local_data(bind, self.spec.as_ref()).unwrap_or_else(|| place.into()),
            root: bind.parent.mount_point.as_ref(),
            to: bind.source.as_ref(),
            id_map: self.spec.as_ref().map_or_default(Spec::id_map).at(place),
        }
    }

    /// Returns false once an edit has withdrawn one of the directories.
    fn is_wanted(&self) -> bool {
        let config = node::config();
        let group = config.as_ref().and_then(|it| it.group(self.group));
        let is_listed =
            |bind: &&BindMount| group.is_some_and(|it| it.binds().any(|it| it == *bind));
        self.binds.iter().all(is_listed)
    }

    /// Copies twice while the services run, so that little is left for the last pass.
    pub fn prepare(&self) -> Result {
        let has_data = |it: &&&BindMount| local_data(it, self.spec.as_ref()).is_some();
        let binds = Vec::from_iter(self.binds.iter().filter(has_data));
        let reported = AtomicU64::new(0);
        for since in [None, Some(0)] {
            for (done, bind) in (0..).zip(&binds) {
                let report = |percent: u64| {
                    let total = (done * 100 + percent.min(99)) / binds.len() as u64;
                    if reported.fetch_max(total, Ordering::Relaxed) >= total {
                        return true;
                    }
                    let _ = files::write_json(scratch(self.group).join("progress"), &total, 0o644);
                    self.is_wanted()
                };
                let result = self.copy(bind, CopyPass { since, last: false }, &report);
                ensure!(self.is_wanted(), No, "the import has been withdrawn");
                result?;
            }
        }
        Ok(())
    }

    /// Completes all copies, or none of them. The services run locally again after a failure, which would outdate one.
    pub fn finish(&self) -> Result {
        let _ = files::remove(scratch(self.group).join("progress"));
        let pass = CopyPass {
            since: Some(0),
            last: true,
        };
        for bind in &self.binds {
            self.copy(bind, pass, &|_| true)?;
        }
        for (done, bind) in self.binds.iter().enumerate() {
            if let Err(failure) = self.import(bind).finish() {
                for BindMount { source, .. } in &self.binds[..done] {
                    std::fs::remove_dir_all(source).cannot(Exit::IoErr, "remove", source)?;
                }
                return Err(failure);
            }
            let place = &bind.mount.mount_point;
            say!("copied {place} to the volume; the original stays below the mount point");
        }
        Ok(())
    }

    fn copy(
        &self,
        bind: &'a BindMount,
        pass: CopyPass,
        progress: &(dyn Fn(u64) -> bool + Sync),
    ) -> Result {
        let import = self.import(bind);
        let directory = scratch(self.group);
        std::fs::create_dir_all(&directory).writing(&directory)?;
        let run = |from: &Path, to: &Path| {
            // A mount of its own translates the IDs, also those in ACLs.
            if let Some(option) = import.id_map.mount_option() {
                keep_mounts_private()?;
                let root = &bind.parent.mount_point;
                process::run("mount", &["--bind", "-o", &option, root, root])?;
            }
            let copy = DirectoryCopy {
                from: &from.to_string_lossy(),
                to: &to.to_string_lossy(),
                scratch: &format!(
                    "{}/{:x}",
                    directory.display(),
                    digest(bind.source.as_bytes())
                ),
                backup: None,
                progress,
            };
            copy.run(pass).map(drop)
        };
        import.stage(|from, to| {
            let result = std::thread::scope(|scope| scope.spawn(|| run(from, to)).join());
            result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }
}
