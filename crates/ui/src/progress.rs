//! A progress bar on standard error.

use std::io::{IsTerminal, Write};

const WIDTH: u64 = 25;

/// Redraws one line on a terminal. Otherwise it prints a line for each quarter, which suits logs.
pub struct ProgressBar {
    label: String,
    terminal: bool,
    shown: Option<u64>,
}

impl ProgressBar {
    pub fn new(label: impl Into<String>) -> ProgressBar {
        ProgressBar {
            label: label.into(),
            terminal: std::io::stderr().is_terminal(),
            shown: None,
        }
    }

    pub fn set(&mut self, percent: u64) {
        let percent = percent.min(100);
        let step = Some(if self.terminal { percent } else { percent / 25 });
        if step <= self.shown || !self.terminal && percent < 100 && !crate::detail::is_shown() {
            return;
        }
        self.shown = step;
        let bar: String = (0..WIDTH)
            .map(|cell| {
                if cell < percent * WIDTH / 100 {
                    '#'
                } else {
                    '-'
                }
            })
            .collect();
        let (start, end) = if self.terminal {
            ("\r", "")
        } else {
            ("", "\n")
        };
        let _ = write!(
            std::io::stderr(),
            "{start}[{bar}] {percent:>3}%  {}{end}",
            self.label
        );
    }
}

impl Drop for ProgressBar {
    fn drop(&mut self) {
        if self.terminal && self.shown.is_some() {
            let _ = writeln!(std::io::stderr());
        }
    }
}
