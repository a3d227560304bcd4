//! The command line of `hotspare`, terminal output and prompts.

pub mod args;
pub mod color;
pub mod detail;
pub mod diff;
pub mod format;
pub mod outcome;
pub mod progress;
pub mod prompt;
