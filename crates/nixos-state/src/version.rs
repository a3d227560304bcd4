//! Orders versions as Nix's `builtins.compareVersions` does.

use std::cmp::Ordering;

/// A part of a version, in ascending order. A missing part is an empty word.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Component<'a> {
    Pre,
    Word(&'a str),
    Number(u128),
}

pub fn compare(mut first: &str, mut second: &str) -> Ordering {
    let mut order = Ordering::Equal;
    while order.is_eq() && !(first.is_empty() && second.is_empty()) {
        order = take_component(&mut first).cmp(&take_component(&mut second));
    }
    order
}

fn take_component<'a>(version: &mut &'a str) -> Component<'a> {
    const SEPARATORS: [char; 2] = ['.', '-'];
    let text = version.trim_start_matches(SEPARATORS);
    let is_number = text.starts_with(|it: char| it.is_ascii_digit());
    let end = text.find(|it: char| it.is_ascii_digit() != is_number || SEPARATORS.contains(&it));
    let (component, rest) = text.split_at(end.unwrap_or(text.len()));
    *version = rest;
    match component {
        "pre" => Component::Pre,
        _ if is_number => Component::Number(component.parse().unwrap_or(u128::MAX)),
        _ => Component::Word(component),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_ordered_as_in_nix() {
        let ascending = [
            "",
            "unstable-2026-01-31",
            "unstable-2026-02-01",
            "1.0",
            "2.1",
            "2.3pre1",
            "2.3pre3",
            "2.3pre12",
            "2.3",
            "2.3a",
            "2.3c",
            "2.3q",
            "2.3.1",
            "2.10",
            "10",
        ];
        for (m, first) in ascending.iter().enumerate() {
            for (n, second) in ascending.iter().enumerate() {
                assert_eq!(compare(first, second), m.cmp(&n), "{first} {second}");
            }
        }
        assert!(compare("2.03", "2-3.").is_eq());
    }
}
