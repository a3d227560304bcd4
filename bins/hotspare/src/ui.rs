//! Terminal output and prompts.

pub mod color;
pub mod diff;
pub mod format;
pub mod progress;
pub mod prompt;
