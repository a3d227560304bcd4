//! Detection of invisible and look-alike characters introduced by editors, web pages and word processors.

/// Typographic variants of `"`.
const DOUBLE_QUOTES: &str = "“”„‟«»″‶＂❝❞〝〞〟「」『』";
/// Typographic variants of `'`.
const SINGLE_QUOTES: &str = "´‘’‚‛′‵＇‹›";
/// Cyrillic and Greek homoglyphs, and the Latin letters that they resemble.
const HOMOGLYPHS: (&str, &str) = (
    "асеорхуіѕјһԁԛԝАВЕКМНОРСТХУЅІЈαορνικτΑΒΕΖΗΙΚΜΝΟΡΤΥΧ",
    "aceopxyisjhdqwABEKMHOPCTXYSIJaopviktABEZHIKMNOPTYX",
);

pub fn is_newline(c: char) -> bool {
    matches!(
        c,
        '\n' | '\r' | '\u{b}' | '\u{c}' | '\u{85}' | '\u{2028}' | '\u{2029}'
    )
}

pub fn is_blank(c: char) -> bool {
    matches!(
        c,
        ' ' | '\t' | '\u{a0}' | '\u{1680}' | '\u{2000}'
            ..='\u{200a}' | '\u{202f}' | '\u{205f}' | '\u{3000}'
    )
}

/// Whether `c` is rendered with zero width.
pub fn is_invisible(c: char) -> bool {
    let marks = matches!(
        c,
        '\u{ad}' | '\u{34f}' | '\u{61c}' | '\u{180e}' | '\u{feff}' | '\u{fe00}'..='\u{fe0f}'
    );
    // U+001A is the DOS end-of-file marker.
    marks
        || matches!(c, '\u{1a}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

pub fn is_double_quote(c: char) -> bool {
    !c.is_ascii() && DOUBLE_QUOTES.contains(c)
}

pub fn is_single_quote(c: char) -> bool {
    matches!(c, '\'' | '`') || (!c.is_ascii() && SINGLE_QUOTES.contains(c))
}

/// Maps full-width forms and typographic dashes to ASCII.
pub fn to_ascii(c: char) -> char {
    match c {
        '\u{ff01}'..='\u{ff5e}' => char::from_u32(u32::from(c) - 0xfee0).unwrap_or(c),
        _ if is_dash(c) => '-',
        _ => c,
    }
}

fn is_dash(c: char) -> bool {
    matches!(
        c,
        '\u{2010}'..='\u{2015}' | '\u{2212}' | '\u{fe58}' | '\u{fe63}'
    )
}

/// Finds a typographic dash in a name or command-line option. Returns a description and the fix.
pub fn find_typographic_dash(text: &str) -> Option<(String, &'static str)> {
    let word = !text.contains(|c: char| c == '/' || is_blank(c));
    let found = text
        .chars()
        .find(|c| is_dash(*c))
        .filter(|_| word && text.contains(|c: char| c.is_ascii_alphabetic()));
    found.map(|c| {
        (
            format!("a typographic dash (\"{c}\", U+{:04X})", u32::from(c)),
            "replace it with an ASCII hyphen: -",
        )
    })
}

/// Makes `text` safe for a terminal by replacing control and invisible characters with their code points.
pub fn escape_for_terminal(text: &str) -> String {
    if text
        .bytes()
        .all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte))
    {
        return text.to_owned();
    }
    let odd =
        |c: char| (c.is_control() && c != '\n') || is_invisible(c) || (is_blank(c) && c != ' ');
    text.chars()
        .map(|c| {
            if odd(c) {
                format!("<U+{:04X}>", u32::from(c))
            } else {
                c.to_string()
            }
        })
        .collect()
}

/// Finds a character that was probably pasted by accident. Returns a description and the fix.
pub fn find_suspicious(text: &str) -> Option<(String, &'static str)> {
    if text.is_ascii() && !text.contains(|c: char| c.is_ascii_control() || c == '&') {
        return None;
    }

    let number = |c: char| format!("U+{:04X}", u32::from(c));
    if let Some(c) = text.chars().find(|c| is_invisible(*c)) {
        return Some((
            format!("an invisible character ({})", number(c)),
            "retype the value instead of pasting it",
        ));
    }
    if let Some(c) = text
        .chars()
        .find(|c| is_blank(*c) && !matches!(c, ' ' | '\t'))
    {
        let name = if matches!(c, '\u{a0}' | '\u{202f}') {
            "a no-break space"
        } else {
            "a non-ASCII space"
        };
        return Some((
            format!("{name} ({})", number(c)),
            "remove it, or type a plain space",
        ));
    }
    if let Some(c) = text
        .chars()
        .find(|c| c.is_control() && !matches!(c, '\t' | '\n' | '\r'))
    {
        return Some((format!("a control character ({})", number(c)), "remove it"));
    }

    if text.contains(is_double_quote)
        || text.starts_with(is_typographic)
        || text.ends_with(is_typographic)
    {
        let help = "remove them; values are enclosed in straight double quotes (\") only";
        return Some(("typographic quotes".into(), help));
    }
    if let Some(c) = text.chars().find(|c| ('\u{ff01}'..='\u{ff5e}').contains(c)) {
        return Some((
            format!("a full-width character (\"{c}\", {})", number(c)),
            "retype the value in ASCII",
        ));
    }
    if ["&quot;", "&amp;", "&nbsp;", "&lt;", "&gt;", "&#"]
        .iter()
        .any(|entity| text.contains(entity))
    {
        return Some((
            "an HTML entity (`&...;`)".into(),
            "copy the rendered page, not its source",
        ));
    }

    let twin = text.split(|c: char| !c.is_alphanumeric()).find_map(|word| {
        let ours = word.contains(|c: char| c.is_ascii_alphabetic());
        word.chars().find(|c| ours && HOMOGLYPHS.0.contains(*c))
    });
    let help = "retype the value; this character only looks like a Latin letter";
    twin.map(|c| {
        (
            format!("a Cyrillic or Greek letter (\"{c}\", {})", number(c)),
            help,
        )
    })
}

/// Removes or replaces suspicious characters, so that later checks do not report the same cause again.
pub fn sanitize(text: &str) -> String {
    let odd = |c: &char| is_invisible(*c) || c.is_control() || is_double_quote(*c);
    let ours = |c: char| {
        HOMOGLYPHS
            .0
            .chars()
            .zip(HOMOGLYPHS.1.chars())
            .find(|(twin, _)| *twin == c)
            .map_or(c, |(_, ours)| ours)
    };
    let text: String = text
        .chars()
        .filter(|c| !odd(c))
        .map(to_ascii)
        .map(ours)
        .collect();
    text.trim_matches(|c| is_blank(c) || is_typographic(c))
        .to_owned()
}

fn is_typographic(c: char) -> bool {
    !c.is_ascii() && is_single_quote(c)
}
