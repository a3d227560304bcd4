//! Observes file accesses with fanotify. The kernel only notifies, so no process ever waits for this one.

use hotspare_footprint::files::{self, Survey};
use hotspare_footprint::{accesses::Accesses, places};
use hotspare_volume_steps::scope::LocalScope;
use nix::errno::Errno;
use nix::fcntl::AT_FDCWD;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::fanotify::{EventFFlags, Fanotify, InitFlags, MarkFlags, MaskFlags};
use std::collections::BTreeMap;
use std::os::fd::{AsFd, AsRawFd};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// The pause after each batch of events. It limits the processor time, and lets the kernel merge repeated events.
const PAUSE: Duration = Duration::from_millis(5);
/// After this many writes in one round, a directory is muted. Further events would cost time and reveal nothing new.
const WRITES_MAX: u32 = 16;
/// How long a loss of events is reported.
const LOSS_MEMORY: Duration = Duration::from_secs(3600);

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no holder panics")
}

/// Checks whether the file system that is mounted on `point` is local and can hold lasting data.
fn can_hold_data(point: &Path, scope: &LocalScope) -> bool {
    scope.contains(point)
        && (point == Path::new("/") || places::data_directory(point, &[]).is_some())
}

fn mark(queue: &Fanotify, flags: MarkFlags, mask: MaskFlags, path: &Path) -> nix::Result<()> {
    match queue.mark(
        flags | MarkFlags::FAN_MARK_ADD | MarkFlags::FAN_MARK_DONT_FOLLOW,
        mask,
        AT_FDCWD,
        Some(path),
    ) {
        Err(Errno::ENOENT) => Ok(()),
        result => result,
    }
}

/// What has been observed in the current round.
#[derive(Default)]
struct Observations {
    accesses: BTreeMap<String, Accesses>,
    /// The number of files that the groups have written in each directory.
    write_counts: BTreeMap<PathBuf, u32>,
}

pub struct Watcher {
    reads: Fanotify,
    /// Its only marks on inodes are those that mute directories, so one call removes them all.
    writes: Fanotify,
    /// Where directories may be muted. While it is unset, none are.
    scope: Mutex<Option<LocalScope>>,
    observations: Mutex<Observations>,
    /// When the kernel's queue or the accesses of a group last overflowed.
    overflowed: Mutex<Option<Instant>>,
}

impl Watcher {
    fn new() -> nix::Result<Watcher> {
        let flags = EventFFlags::O_RDONLY
            | EventFFlags::O_LARGEFILE
            | EventFFlags::O_CLOEXEC
            | EventFFlags::O_NONBLOCK;
        Ok(Watcher {
            reads: Fanotify::init(InitFlags::FAN_CLOEXEC, flags)?,
            writes: Fanotify::init(InitFlags::FAN_CLOEXEC, flags)?,
            scope: Mutex::default(),
            observations: Mutex::default(),
            overflowed: Mutex::default(),
        })
    }

    /// Starts a thread that attributes each event to a group while its process still exists.
    pub fn start() -> nix::Result<Arc<Watcher>> {
        let watcher = Arc::new(Watcher::new()?);
        let reader = watcher.clone();
        std::thread::spawn(move || {
            loop {
                reader.read_batch(hotspare_local_node::slice::group_of);
                std::thread::sleep(PAUSE);
            }
        });
        Ok(watcher)
    }

    /// Waits for events, and records one batch from each queue that has any.
    fn read_batch(&self, group_of: impl Fn(i32) -> Option<String>) {
        let queues = [&self.reads, &self.writes];
        let mut polled = queues.map(|queue| PollFd::new(queue.as_fd(), PollFlags::POLLIN));
        if poll(&mut polled, PollTimeout::NONE).is_err() {
            return;
        }

        let ready = queues
            .into_iter()
            .zip(&polled)
            .filter(|(_, polled)| polled.any() == Some(true));
        let mut groups = BTreeMap::new();
        // An error concerns one event, whose file the kernel could not open.
        for event in ready.flat_map(|(queue, _)| queue.read_events().unwrap_or_default()) {
            let mut is_lost = event.mask().contains(MaskFlags::FAN_Q_OVERFLOW);
            if !is_lost
                && let Some(group) = groups
                    .entry(event.pid())
                    .or_insert_with(|| group_of(event.pid()))
                && let Some(Ok(path)) = event
                    .fd()
                    .map(|fd| std::fs::read_link(format!("/proc/self/fd/{}", fd.as_raw_fd())))
            {
                let mut seen = lock(&self.observations);
                if event.mask().contains(MaskFlags::FAN_CLOSE_WRITE) {
                    self.count_write(&mut seen.write_counts, &path);
                }
                is_lost = !seen
                    .accesses
                    .entry(group.clone())
                    .or_default()
                    .record(path, event.mask());
            }
            if is_lost {
                *lock(&self.overflowed) = Some(Instant::now());
            }
        }
    }

    /// Mutes the directory of `file` once it is busy. Logs do not count, because they could hide data next to them.
    fn count_write(&self, counts: &mut BTreeMap<PathBuf, u32>, file: &Path) {
        let Some(directory) = file.parent().filter(|_| !places::is_log(file)) else {
            return;
        };
        if counts.len() >= files::FILES_MAX && !counts.contains_key(directory) {
            return;
        }

        let count = counts.entry(directory.into()).or_default();
        *count = count.saturating_add(1);
        // A path from a sandbox can lead to a volume on the host.
        if *count == WRITES_MAX
            && lock(&self.scope)
                .as_ref()
                .is_some_and(|scope| scope.is_direct(directory))
        {
            let flags = MarkFlags::FAN_MARK_IGNORE_SURV | MarkFlags::FAN_MARK_ONLYDIR;
            // Before Linux 6.0, this fails and the events continue.
            let _ = mark(
                &self.writes,
                flags,
                MaskFlags::FAN_CLOSE_WRITE | MaskFlags::FAN_EVENT_ON_CHILD,
                directory,
            );
        }
    }

    /// Watches the configuration directories and the local ones among `mounts`. Repeating this adds those that are new.
    pub fn watch(
        &self,
        survey: &Survey,
        mounts: &[PathBuf],
        scope: &LocalScope,
    ) -> nix::Result<()> {
        *lock(&self.scope) = Some(LocalScope {
            excluded: scope.excluded.clone(),
        });
        survey
            .directories
            .iter()
            .try_for_each(|directory| self.watch_reads(directory))?;
        mounts
            .iter()
            .filter(|point| can_hold_data(point, scope))
            .try_for_each(|point| self.watch_writes(point))
    }

    /// Reports when `directory` is listed or a file in it is opened.
    fn watch_reads(&self, directory: &Path) -> nix::Result<()> {
        mark(
            &self.reads,
            MarkFlags::empty(),
            MaskFlags::FAN_OPEN | MaskFlags::FAN_EVENT_ON_CHILD | MaskFlags::FAN_ONDIR,
            directory,
        )
    }

    /// Reports writes to the file system of `path`. It must not be a volume, because an event keeps its mount busy.
    fn watch_writes(&self, path: &Path) -> nix::Result<()> {
        mark(
            &self.writes,
            MarkFlags::FAN_MARK_FILESYSTEM,
            MaskFlags::FAN_CLOSE_WRITE,
            path,
        )
    }

    /// Checks whether events have been dropped recently.
    pub fn has_lost_events(&self) -> bool {
        lock(&self.overflowed).is_some_and(|at| at.elapsed() < LOSS_MEMORY)
    }

    /// Returns the accesses since the last call, by group, and unmutes all directories.
    pub fn take(&self) -> BTreeMap<String, Accesses> {
        let mut seen = lock(&self.observations);
        self.unmute();
        std::mem::take(&mut *seen).accesses
    }

    /// Mutes nothing until the next call of `watch`. A muted write is found by its age, so a late round would miss it.
    pub fn suspend_muting(&self) {
        let _seen = lock(&self.observations);
        *lock(&self.scope) = None;
        self.unmute();
    }

    fn unmute(&self) {
        if self
            .writes
            .mark(
                MarkFlags::FAN_MARK_FLUSH,
                MaskFlags::empty(),
                AT_FDCWD,
                None::<&Path>,
            )
            .is_err()
        {
            *lock(&self.overflowed) = Some(Instant::now());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use hotspare_daemon::say_error;
    use hotspare_footprint::learned::Learned;
    use hotspare_os::process::run;
    use nix::sched::{CloneFlags, unshare};
    use serde_json::json;
    use std::fs;

    fn watcher() -> Option<Watcher> {
        match Watcher::new() {
            Err(errno @ (Errno::EPERM | Errno::ENOSYS)) => {
                say_error!("skipped: fanotify is unavailable: {errno}");
                None
            }
            result => Some(result.unwrap()),
        }
    }

    /// Runs `test` in a thread whose root is a tmpfs that `script` has filled, so that nothing of this machine is watched.
    fn with_private_root(script: &str, test: impl FnOnce() + Send) {
        let directory = tempfile::tempdir().unwrap();
        let enter = || {
            unshare(CloneFlags::CLONE_NEWNS).unwrap();
            let prelude = "mount --make-rprivate /; mount -t tmpfs tmpfs $0; cd $0; mkdir old proc; mount --rbind /proc proc";
            run(
                "sh",
                &[
                    "-ec",
                    &format!("{prelude}; {script}"),
                    directory.path().to_str().unwrap(),
                ],
            )
            .unwrap();
            nix::unistd::pivot_root(directory.path(), &directory.path().join("old")).unwrap();
            test();
        };
        std::thread::scope(|threads| threads.spawn(enter).join().unwrap());
    }

    #[test]
    fn the_kernel_reveals_the_files_and_the_data_of_a_sandboxed_service() {
        let Some(watcher) = watcher() else { return };
        let script = "mkdir -p etc/app/conf.d etc/keys var/lib/app var/log home srv/volume; \
            mount -t tmpfs tmpfs home; mount -t tmpfs tmpfs srv/volume; mkdir -p home/anna/Maildir/tmp home/anna/Maildir/new; \
            echo root:x:0:0::: > etc/passwd; echo root:x:0: > etc/group; \
            touch etc/hosts etc/app/unused etc/keys/1; ln -s ../keys/1 etc/app/key";
        with_private_root(script, || {
            let scope = LocalScope {
                excluded: vec!["/srv/volume".into()],
            };
            let survey = Survey::take(&scope);
            watcher
                .watch(
                    &survey,
                    &["/", "/home", "/srv/volume"].map(PathBuf::from),
                    &scope,
                )
                .unwrap();
            let service = || {
                unshare(CloneFlags::CLONE_NEWNS).unwrap();
                for path in ["/etc/app/key", "/etc/hosts"] {
                    fs::read(path).unwrap();
                }
                fs::read_dir("/etc/app/conf.d").unwrap().for_each(drop);
                for path in [
                    "/var/lib/app/state.tmp",
                    "/var/log/app",
                    "/home/anna/Maildir/tmp/1",
                    "/srv/volume/table",
                ] {
                    fs::write(path, "1").unwrap();
                }
                watcher.read_batch(|_| Some("web".into()));
                fs::rename("/var/lib/app/state.tmp", "/var/lib/app/state").unwrap();
                fs::rename("/home/anna/Maildir/tmp/1", "/home/anna/Maildir/new/1").unwrap();
            };
            std::thread::scope(|threads| threads.spawn(service).join().unwrap());
            let accesses = &watcher.take()["web"];
            assert!(
                !accesses.written.contains_key(Path::new("/srv/volume")),
                "an event would keep the volume busy"
            );
            let mut learned = Learned::default();
            learned.record(accesses, &[], &scope);
            let compared = || {
                files::scan(&learned.roots(&scope, &survey), &scope)
                    .unwrap()
                    .into_keys()
                    .collect::<Vec<_>>()
            };
            assert_eq!(
                compared(),
                [
                    "/etc/app",
                    "/etc/app/conf.d",
                    "/etc/app/key",
                    "/etc/keys",
                    "/etc/keys/1"
                ]
            );
            fs::write("/etc/app/conf.d/shop.conf", "").unwrap();
            assert!(compared().contains(&"/etc/app/conf.d/shop.conf".into()));
            let data = json!({"/home/anna": "/home/anna/Maildir/new/1", "/var/lib/app": "/var/lib/app/state"});
            assert_eq!(json!(learned)["data"], data);
            fs::rename("/home/anna/Maildir/new", "/home/anna/Maildir/cur").unwrap();
            fs::remove_file("/var/lib/app/state").unwrap();
            learned.record(&Accesses::default(), &[], &scope);
            assert_eq!(
                json!(learned)["data"],
                json!({"/home/anna": "/home/anna/Maildir/cur/1"})
            );
        });
    }

    #[test]
    fn only_the_accesses_of_a_group_are_recorded() {
        let Some(watcher) = watcher() else { return };
        // Writes below /tmp are not recorded. Only this thread's mount namespace sees the files.
        let root = "/mnt";
        let path = |name| Path::new(root).join(name);
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let shell = |script| run("sh", &["-ec", script, root]).unwrap();
        shell(
            "mount --make-rprivate /; mount -t tmpfs tmpfs $0; cd $0; mkdir etc etc/conf.d data site; touch etc/a etc/b",
        );
        watcher.watch_reads(&path("etc")).unwrap();
        watcher.watch_reads(&path("missing")).unwrap();
        watcher.watch_writes(Path::new(root)).unwrap();
        shell("cat $0/etc/b > $0/site/other");
        fs::read(path("etc/a")).unwrap();
        fs::read_dir(path("etc/conf.d")).unwrap().for_each(drop);
        fs::write(path("data/state.tmp"), "1").unwrap();
        fs::write(path("site/access.log"), "1").unwrap();
        watcher.read_batch(|pid| (pid == nix::unistd::getpid().as_raw()).then(|| "web".into()));
        shell("umount $0");
        let expected = Accesses {
            opened: ["etc/a", "etc/conf.d"].map(path).into(),
            written: [(path("data"), path("data/state.tmp"))].into(),
        };
        assert_eq!(watcher.take(), [("web".into(), expected)].into());
    }

    #[test]
    fn a_busy_directory_is_muted_until_the_next_round() {
        let Some(watcher) = watcher() else { return };
        with_private_root("mkdir -p srv/busy/inner srv/logging", || {
            if mark(
                &watcher.reads,
                MarkFlags::FAN_MARK_IGNORE_SURV,
                MaskFlags::FAN_OPEN,
                Path::new("/"),
            ) == Err(Errno::EINVAL)
            {
                return say_error!("skipped: muting requires Linux 6.0");
            }
            watcher
                .watch(
                    &Survey::default(),
                    &[PathBuf::from("/")],
                    &LocalScope::default(),
                )
                .unwrap();
            let write = |paths: &[&str]| {
                paths.iter().for_each(|path| fs::write(path, "1").unwrap());
                watcher.read_batch(|_| Some("web".into()));
            };
            let last_files = || {
                watcher
                    .take()
                    .remove("web")
                    .unwrap()
                    .written
                    .into_values()
                    .collect::<Vec<_>>()
            };
            (0..WRITES_MAX).for_each(|_| write(&["/srv/busy/early", "/srv/logging/access.log"]));
            write(&["/srv/busy/late", "/srv/busy/inner/1", "/srv/logging/db"]);
            assert_eq!(
                last_files(),
                ["/srv/busy/early", "/srv/busy/inner/1", "/srv/logging/db"].map(PathBuf::from)
            );
            write(&["/srv/busy/late", "/srv/logging/db"]);
            assert_eq!(
                last_files(),
                ["/srv/busy/late", "/srv/logging/db"].map(PathBuf::from)
            );
            (0..WRITES_MAX).for_each(|_| write(&["/srv/busy/early"]));
            watcher.suspend_muting();
            (0..WRITES_MAX).for_each(|_| write(&["/srv/logging/early"]));
            write(&["/srv/busy/late", "/srv/logging/db", "/srv/busy/inner/1"]);
            assert_eq!(
                last_files(),
                ["/srv/busy/late", "/srv/busy/inner/1", "/srv/logging/db"].map(PathBuf::from)
            );
        });
    }

    #[test]
    fn every_local_file_system_for_data_is_watched() {
        let scope = LocalScope {
            excluded: vec!["/srv/volume".into()],
        };
        for point in ["/", "/var", "/home", "/data", "/var/mail", "/mnt/disk"] {
            assert!(can_hold_data(Path::new(point), &scope), "{point}");
        }
        for point in [
            "/srv/volume",
            "/srv/volume/inner",
            "/dev",
            "/run/user/0",
            "/tmp",
            "/var/log",
        ] {
            assert!(!can_hold_data(Path::new(point), &scope), "{point}");
        }
    }

    #[test]
    fn a_large_cache_hides_no_data_and_a_full_record_is_a_loss() {
        let mut accesses = Accesses::default();
        let mut write = |path: String| accesses.record(path.into(), MaskFlags::FAN_CLOSE_WRITE);
        assert!(
            (0..=files::FILES_MAX).all(|number| write(format!("/var/cache/nginx/{number}/page")))
        );
        assert!((0..files::FILES_MAX).all(|number| write(format!("/home/{number}/Maildir/tmp/1"))));
        assert!(!write("/var/www/uploads/1".into()));
        assert_eq!(accesses.written.len(), files::FILES_MAX);
        assert!(
            accesses
                .written
                .keys()
                .all(|directory| directory.starts_with("/home"))
        );
    }

    #[test]
    fn an_overflow_of_the_queue_is_noticed() {
        let Some(watcher) = watcher() else { return };
        let limit = fs::read_to_string("/proc/sys/fs/fanotify/max_queued_events");
        let events = limit.map_or(16384, |text| text.trim().parse::<usize>().unwrap()) + 1;
        with_private_root("true", || {
            watcher.watch_writes(Path::new("/")).unwrap();
            (0..events).for_each(|number| fs::write(format!("/{number}"), "").unwrap());
            // One batch has 4096 bytes, and a read beyond the last event would block.
            for _ in 0..events.div_ceil(4096 / size_of::<nix::libc::fanotify_event_metadata>()) {
                assert!(!watcher.has_lost_events());
                watcher.read_batch(|_| None);
            }
            assert!(watcher.has_lost_events());
        });
    }
}
