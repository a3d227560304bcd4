//! A line-based diff for previewing configuration changes.

/// The maximum number of line pairs to compare. More would take seconds.
const LINES_MAX: usize = 1 << 22;

/// Returns the removed and added lines, in order.
pub fn difference(before: &str, after: &str) -> String {
    let mut old: Vec<&str> = before.lines().collect();
    let mut new: Vec<&str> = after.lines().collect();

    // Strip the common prefix and suffix, which are usually most of the text.
    let head = old
        .iter()
        .zip(&new)
        .take_while(|(old, new)| old == new)
        .count();
    old.drain(..head);
    new.drain(..head);
    let tail = old
        .iter()
        .rev()
        .zip(new.iter().rev())
        .take_while(|(old, new)| old == new)
        .count();
    old.truncate(old.len() - tail);
    new.truncate(new.len() - tail);
    if old.len().saturating_mul(new.len()) > LINES_MAX {
        return format!("({} lines in place of {})\n", new.len(), old.len());
    }

    // The length of the longest common subsequence of each pair of suffixes.
    let mut common = vec![vec![0; new.len() + 1]; old.len() + 1];
    for (i, j) in (0..old.len())
        .rev()
        .flat_map(|i| (0..new.len()).rev().map(move |j| (i, j)))
    {
        let longest = common[i + 1][j].max(common[i][j + 1]);
        common[i][j] = if old[i] == new[j] {
            common[i + 1][j + 1] + 1
        } else {
            longest
        };
    }

    let mut i = 0;
    let mut j = 0;
    let mut text = String::new();
    while i < old.len() || j < new.len() {
        if i < old.len() && j < new.len() && old[i] == new[j] {
            i += 1;
            j += 1;
        } else if j == new.len() || i < old.len() && common[i + 1][j] >= common[i][j + 1] {
            text += &format!("- {}\n", old[i]);
            i += 1;
        } else {
            text += &format!("+ {}\n", new[j]);
            j += 1;
        }
    }
    text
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
