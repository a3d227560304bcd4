//! Output that never panics and never passes control sequences to a terminal. Unlike with `println!`, a program whose
//! standard output fails finishes its work and then exits with status 74. Errors on standard error are ignored.

use hotspare_os::prelude::*;
use std::fmt::{Display, Write as _};
use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;

/// The first error from writing to standard output.
static FAILED: OnceLock<String> = OnceLock::new();

/// Prints `text`. Returns false if the reader has closed the pipe.
///
/// Fails on other write errors, such as a full disk.
pub fn try_print(text: impl Display) -> Result<bool> {
    let out = std::io::stdout();
    write(
        &mut out.lock(),
        escape_controls(&text.to_string(), out.is_terminal()),
    )
}

/// Prints `text`. A write error is reported by [`crate::run`] on exit.
pub fn print(text: impl Display) {
    if let Err(failure) = try_print(text) {
        let _ = FAILED.set(failure.message);
    }
}

/// Prints `text` to standard error, ignoring write errors.
pub fn print_error(text: impl Display) {
    let out = std::io::stderr();
    let _ = out
        .lock()
        .write_all(escape_controls(&text.to_string(), out.is_terminal()).as_bytes());
}

/// Like `println!`, but uses [`print()`].
#[macro_export]
macro_rules! say {
    ($($text:tt)*) => {
        $crate::print(format_args!("{}\n", format_args!($($text)*)))
    };
}

/// Like `eprintln!`, but uses [`print_error()`], which does not panic if standard error is closed.
#[macro_export]
macro_rules! say_error {
    ($($text:tt)*) => {
        $crate::print_error(format_args!("{}\n", format_args!($($text)*)))
    };
}

/// Returns the first error that [`print()`] encountered.
pub(crate) fn output_result() -> Result {
    FAILED
        .get()
        .map_or(Ok(()), |why| Err(Failure::new(Exit::IoErr, why)))
}

/// Escapes terminal control characters in JSON notation, so JSON output keeps its meaning. With `colours`, colour
/// sequences are kept.
#[must_use]
pub fn escape_controls(text: &str, colours: bool) -> String {
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(at) = rest.find(is_terminal_control) {
        plain.push_str(&rest[..at]);
        rest = &rest[at..];
        if let Some(length) = colour(rest).filter(|_| colours) {
            plain.push_str(&rest[..length]);
            rest = &rest[length..];
        } else if let Some(character) = rest.chars().next() {
            let _ = write!(plain, "\\u{:04x}", u32::from(character));
            rest = &rest[character.len_utf8()..];
        }
    }
    plain + rest
}

/// Quotes `word` for a shell command that is suggested to the user.
#[must_use]
pub fn shell_quote(word: impl Display) -> String {
    let word = word.to_string();
    let bare = !word.is_empty()
        && word
            .chars()
            .all(|character| character.is_ascii_alphanumeric() || "/.:_-+,@".contains(character));
    if bare {
        word
    } else {
        format!("'{}'", word.replace('\'', r"'\''"))
    }
}

/// Whether the character can move the cursor or change the text direction.
fn is_terminal_control(character: char) -> bool {
    let turns = matches!(character, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    turns || (character.is_control() && !matches!(character, '\n' | '\t'))
}

/// Returns the length of the colour sequence at the start of `text`, unless it could hide text.
fn colour(text: &str) -> Option<usize> {
    let codes = text.strip_prefix("\x1b[")?;
    let end = codes.find(|character: char| !(character.is_ascii_digit() || character == ';'))?;
    let shows = |code: &str| {
        code.parse()
            .is_ok_and(|code: u8| matches!(code, 0..=4 | 22..=24 | 31..=37 | 39 | 91..=97))
    };
    (codes[end..].starts_with('m') && codes[..end].split(';').all(shows)).then_some(end + 3)
}

/// Removes escape sequences and control characters from text that a user entered.
#[must_use]
pub fn strip_controls(reason: &str) -> String {
    let mut plain = String::new();
    let mut rest = reason.chars().peekable();
    while let Some(c) = rest.next() {
        if c == '\u{1b}' && rest.next_if_eq(&'[').is_some() {
            rest.by_ref().find(char::is_ascii_alphabetic); // A letter ends the sequence.
        } else if !c.is_control() || c == '\n' {
            plain.push(c);
        }
    }
    plain
}

fn write(to: &mut impl Write, text: impl Display) -> Result<bool> {
    match write!(to, "{text}").and_then(|()| to.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(Exit::IoErr.context("cannot write the output")(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_an_error_but_a_closed_pipe_is_not() {
        let mut full = std::fs::File::options()
            .write(true)
            .open("/dev/full")
            .unwrap();
        let failure = write(&mut full, "a").unwrap_err();
        assert!(
            failure.exit == Exit::IoErr && failure.message.contains("No space left"),
            "{}",
            failure.message
        );
        let (reader, mut pipe) = std::io::pipe().unwrap();
        assert!(write(&mut pipe, "a").unwrap());
        drop(reader);
        assert!(!write(&mut pipe, "a").unwrap());
    }

    #[test]
    fn only_visible_colours_pass_through() {
        let text = "\x1b[1;31mfire\x1b[0m\t\x1b[8mhidden\x1b[2J\x07\u{9b}H\u{202e}\r\n";
        let escaped = "\t\\u001b[8mhidden\\u001b[2J\\u0007\\u009bH\\u202e\\u000d\n";
        assert_eq!(
            escape_controls(text, true),
            format!("\x1b[1;31mfire\x1b[0m{escaped}")
        );
        assert_eq!(
            escape_controls(text, false),
            format!("\\u001b[1;31mfire\\u001b[0m{escaped}")
        );
    }
    #[test]
    fn escape_sequences_are_stripped_from_user_input() {
        assert_eq!(
            strip_controls("\u{1b}[1;31mfire\u{1b}[0m in \u{7}room 2"),
            "fire in room 2"
        );
        assert_eq!(
            strip_controls("\"$(id)\" [sic] 100 % ö\nyes"),
            "\"$(id)\" [sic] 100 % ö\nyes"
        );
    }
}
