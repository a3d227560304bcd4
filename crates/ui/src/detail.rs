//! Whether a command prints every step. A command that is made of others leaves theirs out.

use std::sync::atomic::{AtomicBool, Ordering};

static IS_HIDDEN: AtomicBool = AtomicBool::new(false);

pub fn hide() {
    IS_HIDDEN.store(true, Ordering::Relaxed);
}

#[must_use]
pub fn is_shown() -> bool {
    !IS_HIDDEN.load(Ordering::Relaxed)
}
