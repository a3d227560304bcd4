//! Expands specifiers in the text of a unit's files.

/// Expands the specifiers that derive from the unit's name. A `%` remains wherever the value is unknown.
pub fn expand(text: &str, unit: &str) -> String {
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
        assert_eq!(
            hotspare_units::unit_files::shared_list(text, "Assert"),
            [("AssertHost", "c")]
        );
    }

    #[test]
    fn expands_only_what_it_knows() {
        assert_eq!(
            expand("%p %i %I %H %%i", "postgresql@15-main.service"),
            "postgresql 15-main 15/main %H %?i"
        );
        assert_eq!(expand("%N %i", "app.service"), "app %i");
        assert_eq!(expand("%I", r"app@a\x20b.service"), "%I");
    }
}
