//! What `packaging/install.sh` puts beside the programs, as a list for `src/install.rs`: cargo installs programs alone.

use std::fs;
use std::io::Result;
use std::path::{Path, PathBuf};

const PLACES: [&str; 5] = ["units", "packaging", "integrations", "docs", "kdl-examples"];

fn main() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize()?;
    let mut files = Vec::new();
    for place in PLACES {
        println!("cargo::rerun-if-changed={}", root.join(place).display());
        collect(&root.join(place), &mut files)?;
    }
    files.sort();
    let line =
        |path: &PathBuf| format!("({:?}, include_bytes!({path:?})),\n", path.strip_prefix(&root).expect("below it"));
    let lines: String = files.iter().map(line).collect();
    fs::write(Path::new(&std::env::var("OUT_DIR").expect("cargo says it")).join("files.rs"), format!("&[\n{lines}]"))
}

fn collect(place: &Path, files: &mut Vec<PathBuf>) -> Result<()> {
    if place.is_file() {
        files.push(place.to_owned());
        return Ok(());
    }
    fs::read_dir(place)?.try_for_each(|entry| collect(&entry?.path(), files))
}
