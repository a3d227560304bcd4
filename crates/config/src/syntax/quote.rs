//! Writes KDL string literals.

use crate::characters::{find_suspicious, is_newline};

/// Returns `text` as a KDL string. Characters that would be reported as accidental, such as typographic quotes, are
/// escaped to mark them as intended.
#[must_use]
pub fn quoted(text: &str) -> String {
    let suspicious = find_suspicious(text).is_some();
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        '\n' => "\\n".into(),
        _ if c.is_control() || is_newline(c) || (suspicious && (c == '&' || !c.is_ascii())) => {
            format!("\\u{{{:x}}}", u32::from(c))
        }
        _ => c.to_string(),
    });
    format!("\"{}\"", escaped.collect::<String>())
}
