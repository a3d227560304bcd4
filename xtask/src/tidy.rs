//! Checks repository conventions without changing any file.

use crate::{citations, files};
use anyhow::{Context, Result, bail};
use std::collections::BTreeSet;
use std::path::Path;

/// The maximum length of a source file.
const LINES_MAX: usize = 900;
/// The files that may contain `unsafe`, each with its reason.
const UNSAFE: &[&str] = &[
    "crates/ipc/src/page.rs",                     // a shared mapping
    "crates/address/src/netlink.rs",              // a borrowed descriptor
    "crates/address/src/link.rs",                 // ioctl results
    "crates/address/src/announce.rs",             // a socket address that the library can only read
    "bins/lease/src/hold.rs",                     // between fork and exec
    "crates/voter-store/src/quorum_disk/scsi.rs", // the SG_IO ioctl
    "bins/arbiter/src/witness/supervisor.rs",     // fork, and the settings of the C library
    "bins/gate/src/writeback/changes.rs",         // opening a file by its handle
    "crates/daemon/src/alarm.rs",                 // a descriptor and its owner
    "crates/daemon/src/clock.rs",                 // a system call without a safe wrapper
    "crates/daemon/src/disk.rs",                  // a descriptor passed by systemd
    "bins/fence/src/reservation/disk.rs",         // reservation ioctls
    "crates/backing/src/direct.rs",               // an ioctl
    "bins/replicate/src/storage/crash_record.rs", // a shared mapping
    "crates/backing/src/ring.rs", // memory that the kernel reads and writes meanwhile
    "bins/replicate/src/device/queue.rs", // the same, and a shared mapping
    "bins/replicate/src/device/ublk.rs", // the same
    "bins/replicate/src/memlock.rs", // mallopt
    "bins/replicate/src/device/ioctl.rs", // flush, loop and unmount calls
    "bins/replicate/src/net/request_log.rs", // a shared mapping, and calls that write to it
    "bins/replicate/src/net/lending.rs", // received descriptors
    "bins/replicate/src/net/connection_tests.rs", // fork
];
/// APIs that the sans-io crates must not use.
const IO_APIS: [&str; 7] = [
    "Instant::now",
    "SystemTime",
    "std::fs",
    "std::net",
    "std::thread",
    "tokio",
    "std::env",
];
/// The libraries, from the bottom up. Each may use only those before it.
const LIBRARIES: &str = "core volume wire config address os ipc daemon reachability prober \
    backing voter-store remote-protocol units bus ui local-node checks remote volume-steps nixos-state status footprint \
    rollout converge drill unit-jobs remote-server cluster-commands";
/// Programs that must work without D-Bus.
const WITHOUT_BUS: [&str; 3] = ["bins/arbiter", "bins/gate", "bins/generator"];

type Check = fn(&Path, &mut Vec<String>) -> Result<()>;

pub fn run(root: &Path) -> Result<()> {
    let checks: [(&str, Check); 8] = [
        ("sizes", sizes),
        ("core", core_is_pure),
        ("unsafe", unsafe_places),
        ("dependencies", dependencies),
        ("catalog", catalog),
        ("words", words),
        ("scenarios", scenarios),
        ("citations", citations::check),
    ];
    let mut errors = Vec::new();
    for (name, check) in checks {
        let before = errors.len();
        check(root, &mut errors).with_context(|| format!("tidy {name}"))?;
        println!(
            "tidy {name}: {}",
            if errors.len() == before {
                "ok"
            } else {
                "not ok"
            }
        );
    }
    if !errors.is_empty() {
        bail!("{}", errors.join("\n"));
    }
    Ok(())
}

fn relative_path(root: &Path, path: &Path) -> String {
    path.strip_prefix(root)
        .unwrap_or(path)
        .display()
        .to_string()
}

fn sizes(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    for path in files(root, "rs").into_iter().chain(files(root, "py")) {
        let lines = std::fs::read_to_string(&path)?.lines().count();
        if lines > LINES_MAX {
            errors.push(format!(
                "{}: {lines} lines, at most {LINES_MAX}",
                relative_path(root, &path)
            ));
        }
    }
    Ok(())
}

fn core_is_pure(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    let pure = ["crates/core/src", "crates/volume/src"]
        .map(|directory| files(&root.join(directory), "rs"));
    for path in pure.into_iter().flatten() {
        let text = std::fs::read_to_string(&path)?;
        for word in IO_APIS.iter().filter(|word| text.contains(**word)) {
            errors.push(format!(
                "{}: the core must not touch {word}",
                relative_path(root, &path)
            ));
        }
    }
    Ok(())
}

fn unsafe_places(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    for path in files(root, "rs") {
        let name = relative_path(root, &path);
        let code = std::fs::read_to_string(&path)?;
        let used = code
            .lines()
            .any(|line| line.trim_start().starts_with("unsafe ") || line.contains("= unsafe {"));
        if used && !name.ends_with("tidy.rs") && !UNSAFE.contains(&name.as_str()) {
            errors.push(format!(
                "{name}: unsafe code, and not on the list in tidy.rs"
            ));
        }
    }
    Ok(())
}

/// Checks the order of the libraries, and that only the package of all programs uses a program.
fn dependencies(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    let manifests = ["bins", "crates"].map(|directory| files(&root.join(directory), "toml"));
    for path in manifests.concat() {
        let name = relative_path(root, &path).replace("/Cargo.toml", "");
        let limit = match name.as_str() {
            "bins/hotspare" => continue,
            name if WITHOUT_BUS.contains(&name) => Some("bus"),
            name => name.strip_prefix("crates/"),
        };
        let allowed: Vec<&str> = LIBRARIES
            .split(' ')
            .take_while(|library| Some(*library) != limit)
            .collect();

        let text = std::fs::read_to_string(&path)?;
        let section = text
            .lines()
            .skip_while(|line| *line != "[dependencies]")
            .skip(1)
            .take_while(|line| !line.starts_with('['));
        for used in
            section.filter_map(|line| line.strip_prefix("hotspare-")?.split(['.', ' ']).next())
        {
            if !allowed.contains(&used) {
                errors.push(format!("{name} must not use hotspare-{used}"));
            }
        }
    }
    Ok(())
}

/// Every message id has an entry in the catalog, and the other way round.
fn catalog(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    let source = std::fs::read_to_string(root.join("crates/daemon/src/message_id.rs"))?;
    let ids: BTreeSet<&str> = source
        .split('"')
        .filter(|part| part.len() == 32 && part.chars().all(|c| c.is_ascii_hexdigit()))
        .collect();
    let text = std::fs::read_to_string(root.join("units/catalog/hotspare.catalog"))?;
    let entries: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("-- "))
        .collect();
    errors.extend(
        ids.difference(&entries)
            .map(|id| format!("message id {id} has no entry in the catalog")),
    );
    errors.extend(
        entries
            .difference(&ids)
            .map(|id| format!("catalog entry {id} has no message id")),
    );

    let sources = ["bins", "crates"]
        .map(|directory| files(&root.join(directory), "rs"))
        .concat()
        .iter()
        .map(std::fs::read_to_string)
        .collect::<Result<Vec<_>, _>>()?;
    let used: BTreeSet<&str> = sources
        .iter()
        .filter(|text| text.contains("message_id::"))
        .flat_map(|text| text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_'))
        .collect();
    for name in source
        .lines()
        .filter_map(|line| line.strip_prefix("pub const ")?.split(':').next())
    {
        if name != "ALL" && !used.contains(name) {
            errors.push(format!("message id {name} is never written"));
        }
    }
    Ok(())
}

fn words(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    let banned = [
        ["TO", "DO"].concat(),
        ["FIX", "ME"].concat(),
        ["XX", "X"].concat(),
    ];
    for path in files(root, "rs")
        .into_iter()
        .chain(files(root, "py"))
        .chain(files(root, "md"))
    {
        let text = std::fs::read_to_string(&path)?;
        for word in banned.iter().filter(|word| {
            text.split(|c: char| !c.is_ascii_alphanumeric())
                .any(|part| part == **word)
        }) {
            errors.push(format!(
                "{}: {word}: do it, or write it into an issue",
                relative_path(root, &path)
            ));
        }
    }
    Ok(())
}

/// Checks that each scenario starts with a description.
fn scenarios(root: &Path, errors: &mut Vec<String>) -> Result<()> {
    for path in files(&root.join("vm-tests"), "py") {
        let text = std::fs::read_to_string(&path)?;
        if !text.starts_with("# ") && !text.starts_with("\"\"\"") {
            errors.push(format!(
                "{}: the first line must describe the file",
                relative_path(root, &path)
            ));
        }
    }
    Ok(())
}
