//! Only code that checks, edits, applies or saves the configuration file, or reads a saved copy, may load it directly.
//! Everything else uses `active_config`, so that an error in the file changes nothing.

use std::path::{Path, PathBuf};

const DIRECT_READERS: &[&str] = &[
    // A standalone witness applies the file itself.
    "bins/arbiter/src/witness/admitted.rs",
    "bins/arbiter/src/witness/node.rs",
    "bins/arbiter/src/witness/supervisor.rs",
    "bins/cli/src/commands/check.rs",
    "bins/cli/src/commands/push.rs",
    "bins/generator/src/parts.rs",
    "bins/leased/src/daemon/reconfigure.rs",
    "crates/daemon/src/active_config.rs",
    "crates/daemon/src/clusters.rs",
    "crates/ipc/src/deployment.rs",
    "crates/local-node/src/active.rs",
    "crates/local-node/src/edit.rs",
    "crates/nixos-state/src/check.rs",
    "crates/nixos-state/src/locations.rs",
    "crates/remote/src/hosts.rs",
    "crates/remote-server/src/configuration.rs",
    "crates/remote-server/src/other_cluster.rs",
    "crates/unit-jobs/src/keep.rs",
    "crates/unit-jobs/src/migrate.rs",
];

fn files(path: PathBuf) -> Vec<PathBuf> {
    match std::fs::read_dir(&path) {
        _ if path.file_stem().is_some_and(|name| name == "tests") => Vec::new(),
        Ok(entries) => entries
            .flat_map(|entry| files(entry.unwrap().path()))
            .collect(),
        Err(_) => vec![path],
    }
}

/// Checks whether a statement calls or imports a function that ignores the last good copy.
fn reads_directly(statement: &str) -> bool {
    let has_fallback = [
        "active_config::find",
        "active_config::candidate",
        "active_config::load",
    ]
    .iter()
    .any(|name| statement.contains(name));
    let names_any = |module: &str, functions: &[&str]| {
        statement.split(module).skip(1).any(|rest| {
            let count = if rest.starts_with('{') { usize::MAX } else { 1 };
            let names = rest.split(|c: char| !c.is_alphanumeric() && c != '_');
            names.take(count).any(|name| functions.contains(&name))
        })
    };
    let reads = names_any("hotspare_config::", &["load"])
        || names_any("active_config::", &["parse", "read_as_standard_kdl"]);
    reads && !has_fallback
}

#[test]
fn only_the_listed_modules_load_the_file_directly() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let read = |file: &PathBuf| String::from_utf8_lossy(&std::fs::read(file).unwrap()).into_owned();
    let mut found = [files(root.join("bins")), files(root.join("crates"))].concat();
    found.retain(|file| {
        read(file)
            .replace("\n}", ";")
            .split(';')
            .any(reads_directly)
    });
    found.extend(
        files(root.join("units"))
            .into_iter()
            .filter(|file| read(file).contains(hotspare_config::PATH)),
    );
    found.sort();
    let found: Vec<_> = found
        .iter()
        .map(|file| file.strip_prefix(&root).unwrap().to_str().unwrap())
        .collect();
    assert_eq!(found, DIRECT_READERS);
}
