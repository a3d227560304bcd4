//! Confirmation prompts.

use crate::args::Confirmation;
use hotspare_daemon::{Exit, Failure, print};
use std::io::{self, IsTerminal};

/// Asks for confirmation on a terminal. Without a terminal the answer is yes.
pub fn confirm(question: &str) -> Result<(), Failure> {
    if !io::stdin().is_terminal() || !io::stderr().is_terminal() {
        return Ok(());
    }
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).map_err(Exit::IoErr.context("cannot read the answer"))?;
    match answer.trim().to_lowercase().as_str() {
        "y" | "yes" => Ok(()),
        _ => Err(Failure::new(Exit::No, "no changes were made")),
    }
}

impl Confirmation {
    /// Prints `plan` and returns whether to carry it out. Fails if the user declines.
    pub fn approve(self, plan: &str) -> Result<bool, Failure> {
        print(plan);
        if !self.dry_run && !self.yes {
            confirm("Continue?")?;
        }
        Ok(!self.dry_run)
    }
}
