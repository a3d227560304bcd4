//! Configuration errors and their rendering.

use crate::excerpt::Excerpt;
use crate::limits::SHOWN;
use miette::{
    Diagnostic, GraphicalReportHandler, GraphicalTheme, LabeledSpan, SourceCode, SourceSpan,
};
use std::fmt;

/// One configuration error, with its location and a suggested fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub span: SourceSpan,
    pub message: String,
    pub help: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for Problem {}

impl Diagnostic for Problem {
    fn help(&self) -> Option<Box<dyn fmt::Display + '_>> {
        Some(Box::new(&self.help))
    }

    fn labels(&self) -> Option<Box<dyn Iterator<Item = LabeledSpan> + '_>> {
        Some(Box::new(std::iter::once(LabeledSpan::new_with_span(
            Some("here".into()),
            self.span,
        ))))
    }
}

/// All errors in a configuration file.
#[derive(Clone, Debug)]
pub struct Problems {
    source: Excerpt,
    /// Sorted by position in the file.
    pub problems: Vec<Problem>,
}

impl Problems {
    pub(crate) fn new(name: &str, text: &str, mut problems: Vec<Problem>) -> Problems {
        assert!(
            !problems.is_empty(),
            "an error report needs at least one error"
        );
        problems.sort_by(|one, other| {
            (one.span.offset(), &one.message).cmp(&(other.span.offset(), &other.message))
        });
        let source = Excerpt::new(name, text);
        problems
            .iter_mut()
            .take(SHOWN)
            .for_each(|problem| problem.span = source.clip(problem.span));
        Problems { source, problems }
    }

    /// Renders each error with a source excerpt, followed by a summary line.
    #[must_use]
    pub fn render(&self, colour: bool) -> String {
        let theme = if colour {
            GraphicalTheme::unicode()
        } else {
            GraphicalTheme::unicode_nocolor()
        };
        let handler = GraphicalReportHandler::new_themed(theme)
            .with_width(120)
            .with_links(false);
        let mut text = String::new();
        handler
            .render_report(&mut text, self)
            .expect("writing to a string cannot fail");
        // miette puts the summary first. Like a compiler, end with it instead.
        text.drain(..text.find("\nError:").map_or(0, |at| at + 1));
        if let Some(more) = self
            .problems
            .len()
            .checked_sub(SHOWN)
            .filter(|more| *more > 0)
        {
            text.push_str(&format!(
                "\n... and {more} more; fix the errors above first\n"
            ));
        }
        format!("{text}\n{self}\n")
    }
}

impl fmt::Display for Problems {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count = self.problems.len();
        write!(
            f,
            "{}: {count} error{}",
            self.source.name(),
            if count == 1 { "" } else { "s" }
        )
    }
}

impl std::error::Error for Problems {}

impl Diagnostic for Problems {
    fn source_code(&self) -> Option<&dyn SourceCode> {
        Some(&self.source)
    }

    fn related<'a>(&'a self) -> Option<Box<dyn Iterator<Item = &'a dyn Diagnostic> + 'a>> {
        Some(Box::new(
            self.problems
                .iter()
                .take(SHOWN)
                .map(|problem| problem as &dyn Diagnostic),
        ))
    }
}

/// Returns the entry of `known` that is closest to `word`, if one is close enough to be a typing error.
pub(crate) fn nearest<'a>(word: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let word = word.trim().to_lowercase();
    let scored = known.into_iter().map(|name| {
        (
            strsim::damerau_levenshtein(&word, &name.to_lowercase()),
            name,
        )
    });
    scored
        .filter(|(distance, name)| *distance <= (name.len() / 3).max(1))
        .min()
        .map(|(_, name)| name)
}

/// Suggests the closest entry of `known`, or lists them all.
pub(crate) fn suggest(word: &str, known: &[&str]) -> String {
    match nearest(word, known.iter().copied()) {
        Some(name) => format!("did you mean `{name}`?"),
        None if known.is_empty() => "remove this; there is nothing it could refer to".into(),
        None => format!("expected one of: {}", known.join(", ")),
    }
}
