//! Embeds the support files for `hotspare install`, and identifies the build for `--version`.

use std::fs;
use std::hash::{DefaultHasher, Hasher};
use std::io::Result;
use std::path::{Path, PathBuf};
use std::process::Command;

const EMBEDDED: [&str; 7] = [
    "units",
    "packaging",
    "integrations",
    "docs",
    "kdl-examples",
    "SECURITY.md",
    "CHANGELOG.md",
];

fn main() -> Result<()> {
    // Read at run time, because cargo reuses this script when the target directory serves another checkout.
    let manifest_dir = std::env::var("CARGO_MANIFEST_DIR").expect("cargo sets CARGO_MANIFEST_DIR");
    let root = Path::new(&manifest_dir).join("../..").canonicalize()?;
    let mut files = Vec::new();
    for path in EMBEDDED.map(|name| root.join(name)) {
        println!("cargo::rerun-if-changed={}", path.display());
        collect(&path, &mut files)?;
    }
    files.sort();
    println!(
        "cargo::rustc-env=HOTSPARE_VERSION={} ({})",
        env!("CARGO_PKG_VERSION"),
        build_id(&root, files.clone())?
    );
    let line = |path: &PathBuf| {
        format!(
            "({:?}, include_bytes!({path:?})),\n",
            path.strip_prefix(&root)
                .expect("the path is below the root")
        )
    };
    let lines: String = files.iter().map(line).collect();
    fs::write(
        Path::new(&std::env::var("OUT_DIR").expect("cargo sets OUT_DIR")).join("files.rs"),
        format!("&[\n{lines}]"),
    )
}

/// Returns `HOTSPARE_COMMIT` or the git commit. Modified sources and those without git get a hash of their content.
fn build_id(root: &Path, mut files: Vec<PathBuf>) -> Result<String> {
    println!("cargo::rerun-if-env-changed=HOTSPARE_COMMIT");
    if let Some(commit) = std::env::var("HOTSPARE_COMMIT")
        .ok()
        .filter(|commit| !commit.is_empty())
    {
        return Ok(commit);
    }
    for source in ["bins", "crates", "Cargo.lock"].map(|name| root.join(name)) {
        println!("cargo::rerun-if-changed={}", source.display());
        collect(&source, &mut files)?;
    }
    files.sort();
    let mut hasher = DefaultHasher::new();
    files
        .iter()
        .try_for_each(|file| fs::read(file).map(|bytes| hasher.write(&bytes)))?;
    let hash = format!("source {:08x}", hasher.finish() >> 32);
    // The explicit directory keeps git from finding a repository that merely contains an unpacked archive.
    let git = |arguments: &[&str]| {
        let output = Command::new("git")
            .args(["--git-dir=.git", "--no-optional-locks"])
            .args(arguments)
            .current_dir(root)
            .output()
            .ok()?;
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let Some(commit) = git(&["rev-parse", "--short", "HEAD"]) else {
        return Ok(hash);
    };
    let heads = ["HEAD", "logs/HEAD"]
        .into_iter()
        .filter_map(|name| git(&["rev-parse", "--git-path", name]));
    for head in heads
        .map(|path| root.join(path))
        .filter(|path| path.exists())
    {
        println!("cargo::rerun-if-changed={}", head.display());
    }
    let is_clean = git(&["status", "--porcelain", "--untracked-files=no"])
        .is_some_and(|changes| changes.is_empty());
    Ok(if is_clean {
        commit
    } else {
        format!("{commit}, modified, {hash}")
    })
}

fn collect(dir: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    if dir.is_file() {
        files.push(dir.to_owned());
        return Ok(());
    }
    if !dir.exists() {
        return Ok(()); // A dangling link, such as an editor's lock file.
    }
    fs::read_dir(dir)?.try_for_each(|entry| collect(&entry?.path(), files))
}
