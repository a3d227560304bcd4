//! `hotspare status --watch`: redraw every second, truncated so that the verdict never scrolls away.

use crate::assessment::assess;
use crate::snapshot::Snapshot;
use hotspare_daemon::{escape_controls, try_print};
use hotspare_os::prelude::*;
use std::io::{IsTerminal, Write};
use std::time::Duration;

/// Columns and rows of a terminal that does not report its size, such as a serial console.
const DEFAULT_SIZE: (usize, usize) = (80, 24);
/// Hanging indent for wrapped lines.
const INDENT: &str = "         ";

/// Runs until interrupted or until the output is closed. It keeps running while the daemons are down.
pub fn watch() -> Result<Exit> {
    let mut out = std::io::stdout();
    loop {
        let time = jiff::ZonedDateTime::now().strftime("%H:%M:%S").to_string();
        let text = Snapshot::collect_with_details().map_or_else(
            |failure| format!("UNKNOWN  {failure}\n"),
            |snapshot| super::screen::render(&snapshot, &assess(&snapshot), out.is_terminal()),
        );

        if out.is_terminal() {
            let (columns, rows) = terminal_size::terminal_size_of(&out)
                .map_or(DEFAULT_SIZE, |(wide, high)| (wide.0.into(), high.0.into()));
            // Overwrite line by line, because clearing the screen would flicker.
            let lines = fit(&escape_controls(&text, true), &time, columns, rows).join("\n\x1b[K");
            let shown = out
                .write_all(format!("\x1b[H\x1b[K{lines}\x1b[J").as_bytes())
                .and_then(|()| out.flush());
            shown.context(Exit::IoErr, "cannot write the output")?;
        } else if !try_print(format_args!("{text}{time}\n\n"))? {
            return Ok(Exit::Done);
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Wraps and truncates `text`. The last line shows the time, so that a frozen screen is recognisable.
fn fit(text: &str, time: &str, columns: usize, rows: usize) -> Vec<String> {
    let options = textwrap::Options::new(columns)
        .subsequent_indent(INDENT)
        .word_separator(textwrap::WordSeparator::AsciiSpace)
        .word_splitter(textwrap::WordSplitter::NoHyphenation);
    let mut lines: Vec<String> = text
        .lines()
        .flat_map(|line| textwrap::wrap(line, &options))
        .map(Into::into)
        .collect();
    let last = match lines
        .drain(rows.saturating_sub(1).min(lines.len())..)
        .count()
    {
        0 => format!("{time}, Ctrl-C to quit"),
        more => format!("{time}, Ctrl-C to quit; {more} more lines in hotspare status"),
    };
    lines.push(last.chars().take(columns).collect());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncates_to_the_terminal_without_splitting_words() {
        let first = format!("\x1b[1;31mDOWN    \x1b[0m {}", "x".repeat(71));
        let text = format!(
            "{first}\n  next   {} hotspare-arbiter\n{}",
            "y".repeat(60),
            "OK       more\n".repeat(63)
        );
        let lines = fit(&text, "19:31:11", 80, 24);
        assert_eq!(
            (lines.len(), &lines[0]),
            (24, &first),
            "colour codes have no width"
        );
        assert_eq!(lines[2], "         hotspare-arbiter");
        assert_eq!(
            lines[23],
            "19:31:11, Ctrl-C to quit; 43 more lines in hotspare status"
        );
        assert_eq!(fit(&text, "19:31:11", 5, 1), ["19:31"]);
    }
}
