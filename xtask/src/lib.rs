//! Development tasks: `tidy` checks conventions, `docs` writes man pages and completions, `growth` measures what large configurations cost.

mod citations;
mod tidy;

use anyhow::{Result, bail};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

/// Runs the task named on the command line.
pub fn main() -> ExitCode {
    match run_task() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error:#}");
            ExitCode::FAILURE
        }
    }
}

fn run_task() -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("..")
        .canonicalize()?;
    match std::env::args().nth(1).as_deref() {
        Some("tidy") => tidy::run(&root),
        Some(task @ ("docs" | "growth")) => {
            let error = Command::new("cargo")
                .args(["run", "-q", "--example", "xtask-programs", task])
                .current_dir(root)
                .exec();
            bail!("cannot run cargo: {error}")
        }
        other => bail!("usage: xtask tidy|docs|growth, not {other:?}"),
    }
}

/// Every file below `directory` that ends in `.extension`, without what git ignores.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(directory).into_iter().flatten().flatten() {
        let path = entry.path();
        let name = entry.file_name();
        if path.is_dir()
            && !["target", ".git", ".lab", "dist"]
                .iter()
                .any(|skip| name == *skip)
        {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|end| end == extension) {
            found.push(path);
        }
    }
    found.sort();
    found
}
