//! Escapes user input for unit files, so that it cannot inject a directive, a specifier or an extra argument.

use std::fmt::Write;

/// Returns whether a character needs no quoting in a systemd command line.
fn is_plain(character: char) -> bool {
    character.is_ascii_alphanumeric() || "/.:_-+=,@[]".contains(character)
}

/// Escapes a value that fills the rest of its line, such as a path or a description. Control characters and a trailing
/// backslash (a line continuation) cannot be escaped and become question marks.
pub fn value(text: &str) -> String {
    let mut value = text.replace(char::is_control, "?");
    if value.ends_with('\\') {
        value.pop();
        value.push('?');
    }
    value.replace('%', "%%")
}

/// Quotes one command-line argument as systemd.service(5) specifies.
pub fn word(text: &str) -> String {
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    let mut word = String::from("\"");
    for character in text.chars() {
        match character {
            '\\' => word.push_str("\\\\"),
            '"' => word.push_str("\\\""),
            '%' => word.push_str("%%"),
            '$' => word.push_str("$$"),
            _ if character.is_control() => {
                for byte in character.to_string().bytes() {
                    let _ = write!(word, "\\x{byte:02x}");
                }
            }
            _ => word.push(character),
        }
    }
    word.push('"');
    word
}
