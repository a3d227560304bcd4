//! Compares the settings of two nodes. Each adapter lists all of its server's settings, except those that may differ.

use crate::adapter::Settings;
use hotspare_core::id::fnv1a;

pub const MAJOR_VERSION: &str = "the major version";
const HIDDEN: &str = "a value with digest";

/// Returns whether `name` matches one of the patterns, each of which can have one `*`.
pub fn matches_any<'a>(name: &str, patterns: impl IntoIterator<Item = &'a str>) -> bool {
    patterns
        .into_iter()
        .any(|pattern| match pattern.split_once('*') {
            Some((prefix, suffix)) => name.starts_with(prefix) && name.ends_with(suffix),
            None => name == pattern,
        })
}

/// Identifies a value that is long or can contain a password.
pub fn hidden(value: &str) -> String {
    format!("{HIDDEN} {:08x}", fnv1a(value.as_bytes()) % 0xffff_fffb)
}

/// Shows a number or a switch, and hides any other value.
pub fn hidden_unless_simple(value: &str) -> String {
    let is_switch = ["on", "off", "yes", "no"]
        .iter()
        .any(|word| value.eq_ignore_ascii_case(word));
    if is_switch || value.parse::<f64>().is_ok() {
        value.into()
    } else {
        hidden(value)
    }
}

/// Returns the setting for a file with TLS certificates or keys. Its path may differ, but all nodes need the file.
pub fn tls_file(patterns: &str, name: &str, path: &str) -> Option<(String, String)> {
    matches_any(name, patterns.split(' ')).then(|| {
        (
            name.into(),
            if path.is_empty() { "empty" } else { "set" }.into(),
        )
    })
}

/// Takes from `other` the settings that `own` has too. A newer minor version can have more.
pub fn common(own: &Settings, other: &Settings) -> Settings {
    own.iter()
        .map(|(name, value)| (name.clone(), other.get(name).unwrap_or(value).clone()))
        .collect()
}

/// Describes how `own` differs from the settings of the node `name`.
pub fn differences(own: &Settings, primary: &Settings, name: &str) -> Vec<String> {
    let describe = |setting: &str| {
        let [here, there] =
            [own, primary].map(|all| all.get(setting).map_or("not set", String::as_str));
        // Every user can read the status, and a digest helps to guess a password.
        (here != there).then(|| match here.contains(HIDDEN) || there.contains(HIDDEN) {
            true => format!("{setting} is not the same as on {name} (make them equal)"),
            false => format!("{setting} is {here} here, but {there} on {name} (make them equal)"),
        })
    };
    // Many defaults differ during an upgrade.
    if let Some(version) = describe(MAJOR_VERSION) {
        return vec![version];
    }
    let settings = own
        .keys()
        .chain(primary.keys().filter(|setting| !own.contains_key(*setting)));
    settings.filter_map(|setting| describe(setting)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(own: &[(&str, &str)], primary: &[(&str, &str)]) -> Vec<String> {
        let settings = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|(a, b)| ((*a).into(), (*b).into()))
                .collect()
        };
        let found = differences(&settings(own), &settings(primary), "beta");
        found
            .iter()
            .map(|text| text.replace(" (make them equal)", ""))
            .collect()
    }

    #[test]
    fn a_setting_differs_if_only_one_node_has_it() {
        let found = compare(&[("a", "1"), ("b", "2")], &[("b", "2"), ("c", "3")]);
        assert_eq!(
            found,
            [
                "a is 1 here, but not set on beta",
                "c is not set here, but 3 on beta"
            ]
        );
    }

    #[test]
    fn a_hidden_value_is_compared_to_its_last_character_and_not_shown() {
        let found = compare(&[("a", &hidden("secret1"))], &[("a", &hidden("secret2"))]);
        assert_eq!(found, ["a is not the same as on beta"]);
    }

    #[test]
    fn a_tls_file_may_have_another_path_but_not_none() {
        for (patterns, name) in [
            (crate::postgresql::TLS_FILES, "ssl_ca_file"),
            (crate::mariadb::TLS_FILES, "ssl_crl"),
            (crate::mariadb::TLS_FILES, "ssl_cert"),
            (crate::valkey::TLS_FILES, "tls-ca-cert-file"),
        ] {
            assert_eq!(
                tls_file(patterns, name, "/a"),
                tls_file(patterns, name, "/b")
            );
            assert_ne!(tls_file(patterns, name, "/a"), tls_file(patterns, name, ""));
        }
    }

    #[test]
    fn another_major_version_is_the_only_difference() {
        let found = compare(
            &[("a", "1"), (MAJOR_VERSION, "9")],
            &[("a", "2"), (MAJOR_VERSION, "8")],
        );
        assert_eq!(found, ["the major version is 9 here, but 8 on beta"]);
    }
}
