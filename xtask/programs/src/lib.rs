//! The tasks of `cargo xtask` that need the programs' code. They are separate so that `tidy` builds in seconds.

mod docs;
mod growth;
mod manual;
mod names;

use anyhow::{Result, bail};
use std::path::Path;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// Runs the task named on the command line.
pub fn run() -> Result<()> {
    match std::env::args().nth(1).as_deref() {
        Some("docs") => docs::write(Path::new(ROOT)),
        Some("growth") => growth::run(),
        other => bail!("usage: xtask-programs docs|growth, not {other:?}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn man_pages_and_completions_are_up_to_date() {
        let mut outdated = docs::render().unwrap();
        outdated.retain(|path, content| {
            !std::fs::read(Path::new(ROOT).join(path)).is_ok_and(|file| file == *content)
        });
        assert!(
            outdated.is_empty(),
            "{:?} are out of date: run `make fix`",
            outdated.keys()
        );
    }
}
