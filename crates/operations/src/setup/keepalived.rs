//! Finds what would be lost if keepalived stopped.

use std::collections::BTreeSet;
use std::net::IpAddr;

/// The prefixes of keywords for which `setup` has no option.
const UNSUPPORTED: [&str; 10] = [
    "virtual_server",
    "virtual_routes",
    "virtual_rules",
    "static_",
    "use_vmac",
    "use_ipvlan",
    "notify",
    "vrrp_notify",
    "bfd_instance",
    "include",
];
const CHECKS: [&str; 3] = ["track_script", "track_process", "track_file"];

/// Returns the first word of each statement, and whether it is in a list of addresses.
fn statements(text: &str) -> Vec<(&str, bool)> {
    let mut found = Vec::new();
    let mut is_address = false;
    for line in text
        .lines()
        .filter_map(|line| line.split(['#', '!']).next())
    {
        for part in line.split_inclusive(['{', '}']) {
            // A condition such as @alpha precedes its statement.
            let mut words = part.trim_end_matches(['{', '}']).split_whitespace();
            if let Some(word) = words.find(|word| !word.starts_with('@')) {
                found.push((word, is_address));
                is_address |= word.starts_with("virtual_ipaddress");
            }
            is_address &= !part.ends_with('}');
        }
    }
    found
}

pub fn has_keyword(text: &str, keyword: &str) -> bool {
    statements(text).contains(&(keyword, false))
}

/// Lists what the configuration `text` manages besides `adopted`.
pub fn losses(text: &str, adopted: &[IpAddr], has_checks: bool) -> BTreeSet<String> {
    let describe = |(word, is_address): (&str, bool)| {
        if is_address {
            let ip = word.split('/').next()?.parse();
            (!ip.is_ok_and(|ip| adopted.contains(&ip)))
                .then(|| format!("keepalived also manages {word}; add it with --address"))
        } else if CHECKS.contains(&word) && !has_checks {
            Some(format!(
                "keepalived's {word} would be lost; replace it with --check"
            ))
        } else {
            UNSUPPORTED.iter().any(|it| word.starts_with(it)).then(|| format!("keepalived's {word} would be lost; see guides/from-keepalived.md, then remove it and reload keepalived"))
        }
    };
    statements(text).into_iter().filter_map(describe).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_not_adopted_is_a_loss() {
        for (text, expected) in [
            (
                "virtual_ipaddress { 192.0.2.9 }\r\nunicast_peer {\n192.0.2.2\n}",
                None,
            ),
            (
                "! notify x\n # use_vmac\nnotification_email { a@example.org }",
                None,
            ),
            (
                "virtual_ipaddress\n{\n192.0.2.9/24 dev eth0\n192.0.2.8/24 # web\n}",
                Some("192.0.2.8/24"),
            ),
            ("virtual_ipaddress_excluded { $VIP }", Some("$VIP")),
            ("@alpha notify_master /bin/x", Some("notify_master")),
            ("vrrp_instance a { track_script { x } }", Some("--check")),
            ("virtual_server 192.0.2.9 80 {", Some("virtual_server")),
        ] {
            let found = losses(text, &["192.0.2.9".parse().unwrap()], false);
            assert_eq!(found.len(), expected.iter().count(), "{text}");
            assert!(
                found.iter().all(|it| it.contains(expected.unwrap())),
                "{found:?}"
            );
        }
    }
}
