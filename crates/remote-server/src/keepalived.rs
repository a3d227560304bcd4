//! Inspects a running keepalived, ends its VRRP, and brings it back.

mod dump;
mod keywords;

use hotspare_bus::jobs::{self, Job};
use hotspare_checks::programs::{has_command, script_text};
use hotspare_os::prelude::*;
use hotspare_os::{atomic_file, files, process, systemctl, wait};
use hotspare_remote_protocol::adoption::{
    Keepalived, KeepalivedUnit, SCRIPT_UNITS, adoption_mark, private_script,
};
use hotspare_units::text::word;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

const UNITS: &str = "/etc/systemd/system";
const DUMP_TIMEOUT: Duration = Duration::from_secs(10);
/// The option with which keepalived runs only its virtual servers.
const WITHOUT_VRRP: [&str; 2] = ["--check", "-C"];

fn arguments(process: &Path) -> Vec<String> {
    let line = files::read_or_empty(process.join("cmdline"));
    line.split_terminator('\0').map(String::from).collect()
}

/// Lists the main processes that run VRRP, each with the configuration that it has loaded.
fn processes() -> Vec<(PathBuf, String)> {
    let is_keepalived =
        |process: &Path| files::read_or_empty(process.join("comm")) == "keepalived\n";
    let is_main = |process: &PathBuf| {
        let status = files::read_or_empty(process.join("status"));
        let parent = Path::new("/proc").join(hotspare_os::procfs::field(&status, "PPid"));
        is_keepalived(process)
            && !is_keepalived(&parent)
            && !arguments(process)
                .iter()
                .any(|it| WITHOUT_VRRP.contains(&it.as_str()))
    };
    // It keeps all of its files in one, for its children.
    let loaded = |process: &Path| {
        let is_copy = |link: &PathBuf| {
            link.read_link()
                .is_ok_and(|it| it.to_string_lossy().contains("consolidated_configuration"))
        };
        let copy = files::list(process.join("fd")).find(is_copy)?;
        Some(process::text(&std::fs::read(copy).ok()?))
    };
    let all = files::list("/proc").filter(is_main);
    let all = all.map(|process| (loaded(&process).unwrap_or_default(), process));
    all.filter(|(text, _)| text.is_empty() || text.contains("vrrp_instance"))
        .map(|(text, process)| (process, text))
        .collect()
}

/// Describes the keepalived that runs VRRP on this host.
pub fn inspect() -> Result<Option<Keepalived>> {
    let mut all = processes();
    let Some((process, text)) = all.pop() else {
        return Ok(None);
    };
    ensure!(
        all.is_empty(),
        No,
        "several keepalived daemons run VRRP here; move their instances into one configuration"
    );
    let cgroup = files::read_or_empty(process.join("cgroup"));
    let name = cgroup.trim().rsplit('/').next().unwrap_or_default();
    ensure!(
        name.contains("keepalived") && name.ends_with(".service"),
        No,
        "keepalived runs in {name}, and not in a service of its own; start it as keepalived.service"
    );
    ensure!(
        !text.is_empty(),
        No,
        "cannot read the configuration that keepalived has loaded; upgrade it to 2.2.7 or later"
    );

    let mut found = dump::parse(&request_dump(&process)?);
    keywords::review(&text, &mut found);
    found.unit.name = name.into();
    let search = "! -perm -o=r -print -quit".split(' ');
    let hidden = cmd!("find", "-L", "/etc/keepalived").args(search).read();
    found.is_private = !hidden.is_ok_and(|it| it.is_empty());
    if found.has_virtual_servers {
        found.unit.balancer = arguments(&process);
        found.unit.balancer.push(WITHOUT_VRRP[0].into());
    }
    for tracker in found.instances.iter_mut().flat_map(|it| &mut it.trackers) {
        tracker.text = script_text(&tracker.command);
    }
    let instances = found.instances.iter();
    for script in instances.flat_map(|it| it.on_master.iter().chain(&it.on_backup)) {
        if has_command(&script_text(script), &["start", "restart"], name) {
            found.obstacles.push(format!(
                "the notify script {} would start keepalived again; remove that line",
                script[0]
            ));
        }
    }
    Ok(Some(found))
}

/// Has keepalived write its parsed configuration to its temporary directory, and takes the file.
fn request_dump(process: &Path) -> Result<String> {
    let dumps = || {
        let is_dump = |name: &String| name.starts_with("keepalived") && name.ends_with(".data");
        let directory = process.join("root/tmp");
        Vec::from_iter(
            files::names(&directory)
                .filter(is_dump)
                .map(|it| directory.join(it)),
        )
    };
    let remove = || {
        dumps()
            .iter()
            .for_each(|file| drop(std::fs::remove_file(file)))
    };
    // Any user can create a file of that name.
    let read = |file: &PathBuf| {
        use std::os::unix::fs::MetadataExt;
        let is_own = file
            .symlink_metadata()
            .is_ok_and(|it| it.is_file() && it.uid() == 0);
        let text = process::text(&is_own.then(|| std::fs::read(file))?.ok()?);
        (text.contains("< VRRP Topology >") && text.contains("< Interfaces >")).then_some(text)
    };
    remove();
    cmd!(
        "sh",
        "-c",
        "kill -USR1 $0",
        process.file_name().unwrap_or_default()
    )
    .run()?;
    let text = wait::poll(
        DUMP_TIMEOUT,
        50,
        || dumps().iter().find_map(read),
        Option::is_some,
    );
    remove();
    text.context(
        Exit::No,
        "keepalived has not written /tmp/keepalived.data on request; check that it has a valid instance, and that it sets no other directory",
    )
}

fn drop_in(unit: &KeepalivedUnit) -> PathBuf {
    format!("{UNITS}/{}.d/50-without-vrrp.conf", unit.name).into()
}

/// Ends keepalived without letting it remove its addresses. One with virtual servers starts again without VRRP.
pub fn retire(unit: &KeepalivedUnit) -> Result {
    let name = &unit.name;
    if unit.balancer.is_empty() {
        systemctl::run("disable --no-reload", name)?;
    } else {
        let command = Vec::from_iter(unit.balancer.iter().map(|it| word(it))).join(" ");
        let text = format!(
            "# hotspare moves the addresses. keepalived only maintains the virtual servers.\n[Service]\nExecStart=\nExecStart={command}\n"
        );
        atomic_file::create_directory(&drop_in(unit).with_file_name("")).writing(drop_in(unit))?;
        files::write(drop_in(unit), text, 0o644)?;
        jobs::daemon_reload()?;
    }
    if hotspare_bus::unit::is_active(name) {
        // A child would otherwise notice the death of its parent, and remove the addresses.
        jobs::kill(name, nix::libc::SIGSTOP)?;
        let _ = jobs::kill(name, nix::libc::SIGKILL);
    }
    Job::Stop.run(&[name])?;
    let _ = jobs::reset_failed(name);
    for family in ["ip", "ip6"] {
        let _ = process::run("nft", &["delete", "table", family, &unit.table]); // It drops packets without `accept`.
    }
    if unit.balancer.is_empty() {
        Ok(())
    } else {
        Job::Start.run(&[name])
    }
}

/// Installs the units that run the notify scripts.
pub fn install_scripts(units: &BTreeMap<String, String>, held: &[String]) -> Result {
    remove_scripts();
    for group in held {
        ensure!(!group.contains('/'), Usage, "invalid group name {group:?}");
        files::write(adoption_mark(group), "", 0o644)?;
    }
    for (name, text) in units {
        ensure!(
            name.starts_with(SCRIPT_UNITS) && !name.contains('/'),
            Usage,
            "invalid unit name {name:?}"
        );
        match name.ends_with(".service") {
            true => files::write(Path::new(UNITS).join(name), text, 0o644)?,
            false => files::write(private_script(name), text, 0o700)?,
        }
    }
    jobs::daemon_reload()
}

/// Removes the units of the notify scripts with their drop-ins and marks.
pub fn remove_scripts() {
    for directory in [
        UNITS,
        hotspare_os::unit_block::DIRECTORY,
        "/run",
        hotspare_os::paths::CONFIG_DIR,
    ] {
        for name in files::names(directory).filter(|it| it.starts_with(SCRIPT_UNITS)) {
            let path = Path::new(directory).join(name);
            let _ = std::fs::remove_file(&path).or_else(|_| std::fs::remove_dir_all(&path));
        }
    }
}

pub fn reinstate(unit: &KeepalivedUnit) -> Result {
    remove_scripts();
    let was_changed = std::fs::remove_file(drop_in(unit)).is_ok();
    systemctl::run("enable", &unit.name)?;
    let job = if was_changed {
        Job::Restart
    } else {
        Job::Start
    };
    job.run(&[&unit.name])
}
