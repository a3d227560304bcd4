//! Edits the text of PostgreSQL's configuration files.

use std::collections::BTreeMap;
use std::net::IpAddr;

/// Marks the lines of pg_hba.conf that the adapter maintains.
const MARK: &str = "# managed by hotspare";

/// Sets or removes parameters in postgresql.auto.conf. A line that is already correct stays in place.
pub fn with_settings(text: &str, settings: &[(&str, Option<&str>)]) -> String {
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    for (name, value) in settings {
        let wanted = value.map(|value| {
            format!(
                "{name} = '{}'",
                value.replace('\\', "\\\\").replace('\'', "''")
            )
        });
        let sets_it =
            |line: &String| line.trim_start().split([' ', '\t', '=']).next() == Some(name);
        lines.retain(|line| !sets_it(line) || Some(line) == wanted.as_ref());
        lines.extend(wanted.filter(|wanted| !lines.contains(wanted)));
    }
    lines.iter().map(|line| format!("{line}\n")).collect()
}

/// Returns the last value of each parameter in postgresql.auto.conf.
pub fn settings(text: &str) -> BTreeMap<String, String> {
    let pairs = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .filter_map(|line| line.split_once('='));
    pairs
        .map(|(name, value)| {
            (
                name.trim().to_lowercase(),
                value.trim().trim_matches('\'').into(),
            )
        })
        .collect()
}

/// Puts rules for the replication accounts at the top of pg_hba.conf, where no other rule can shadow them.
pub fn with_replication_rules(text: &str, links: impl Iterator<Item = IpAddr>) -> String {
    let rule = |link: IpAddr| {
        let prefix = if link.is_ipv4() { 32 } else { 128 };
        format!("host replication,postgres +hotspare {link}/{prefix} scram-sha-256 {MARK}\n")
    };
    let others = text
        .lines()
        .filter(|line| !line.ends_with(MARK))
        .map(|line| format!("{line}\n"));
    links.map(rule).chain(others).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_replace_all_earlier_values_and_keep_the_rest() {
        let before = "# comment\nport=5433\nprimary_conninfo = 'old'\nprimary_conninfo='older'\nport_x = '1'\n";
        let settings = [("primary_conninfo", Some("options='-c a'")), ("port", None)];
        let after = with_settings(before, &settings);
        assert_eq!(
            after,
            "# comment\nport_x = '1'\nprimary_conninfo = 'options=\'\'-c a\'\'\'\n"
        );
        assert_eq!(
            with_settings(&(after.clone() + "a = '1'\n"), &settings),
            after + "a = '1'\n"
        );
    }

    #[test]
    fn replication_rules_come_first_and_are_replaced() {
        let links = |all: &[&str]| {
            all.iter()
                .map(|link| link.parse().unwrap())
                .collect::<Vec<IpAddr>>()
                .into_iter()
        };
        let own = "host  all all all reject # no\nhost replication all all reject\n";
        let once = with_replication_rules(own, links(&["192.0.2.2", "2001:db8::2"]));
        assert!(
            once.starts_with("host replication,postgres +hotspare 192.0.2.2/32 ")
                && once.contains("::2/128")
        );
        assert_eq!(with_replication_rules(&once, links(&[])), own);
    }
}
