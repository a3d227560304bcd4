//! A line-based diff for previewing configuration changes.

use similar::{ChangeTag, TextDiff};
use std::time::Duration;

/// After this time, the result may show more lines than have changed.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the removed and added lines, in order.
pub fn difference(before: &str, after: &str) -> String {
    let [old, new] = [before, after].map(|text| Vec::from_iter(text.lines()));
    let diff = TextDiff::configure()
        .timeout(TIMEOUT)
        .diff_slices(&old, &new);
    let changes = diff
        .iter_all_changes()
        .filter(|it| it.tag() != ChangeTag::Equal);
    String::from_iter(changes.map(|it| format!("{} {}\n", it.tag(), it.value())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_lines_that_change_are_shown() {
        let (before, after) = (
            "a\nb\n  candidates 1\nc\nd\n",
            "a\nb\n  candidates 1 2\nc\ne\n",
        );
        assert_eq!(
            difference(before, after),
            "-   candidates 1\n+   candidates 1 2\n- d\n+ e\n"
        );
        assert_eq!(difference("a\nb\nc\n", "a\nc\nb\nc\n"), "+ c\n");
        assert_eq!(difference(after, after), "");
    }
}
