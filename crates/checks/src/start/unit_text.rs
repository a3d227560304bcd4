//! Reads the settings that `systemctl show` omits from the text of a unit's files.

/// Returns the assignments to the list that the keys with this `prefix` share. An empty value resets the list.
pub fn list<'a>(text: &'a str, prefix: &str) -> Vec<(&'a str, &'a str)> {
    let mut items = Vec::new();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
        match (key.trim(), value.trim()) {
            (key, _) if !key.starts_with(prefix) => {}
            (_, "") => items.clear(),
            item => items.push(item),
        }
    }
    items
}

/// Removes the sections other than `[Unit]`, in which systemd ignores that section's settings.
pub fn unit_section(text: &str) -> String {
    let mut is_inside = true;
    let mut kept = Vec::new();
    for line in text.lines().map(str::trim) {
        if line.starts_with('[') {
            is_inside = line == "[Unit]";
        } else if is_inside {
            kept.push(line);
        }
    }
    kept.join("\n")
}

/// Expands the specifiers that derive from the unit's name. A `%` remains wherever the value is unknown.
pub fn expand_specifiers(text: &str, unit: &str) -> String {
    let name = unit.rsplit_once('.').map_or(unit, |(name, _)| name);
    let (prefix, instance) = name.split_once('@').unwrap_or((name, ""));
    let unescaped = instance.replace('-', "/").replace("\\x2d", "-");
    let values = [
        ("%n", unit),
        ("%N", name),
        ("%p", prefix),
        ("%i", instance),
        ("%I", unescaped.as_str()),
    ];
    let known = values
        .into_iter()
        .filter(|(_, value)| !value.is_empty() && !value.contains('\\'));
    known.fold(text.replace("%%", "%?"), |text, (specifier, value)| {
        text.replace(specifier, value)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_empty_value_resets_a_list() {
        let text =
            "AssertHost=a\nAssertUser=\n# AssertHost=b\n AssertHost = c\nDescription=Assert\n";
        assert_eq!(list(text, "Assert"), [("AssertHost", "c")]);
    }

    #[test]
    fn expands_only_what_it_knows() {
        assert_eq!(
            expand_specifiers("%p %i %I %H %%i", "postgresql@15-main.service"),
            "postgresql 15-main 15/main %H %?i"
        );
        assert_eq!(expand_specifiers("%N %i", "app.service"), "app %i");
        assert_eq!(expand_specifiers("%I", r"app@a\x20b.service"), "%I");
    }
}
