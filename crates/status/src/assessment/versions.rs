//! Warns of an unfinished upgrade. Mixed versions work together, so this leaves the grade alone.

use crate::snapshot::Snapshot;
use crate::verdict::Diagnosis;
use std::collections::{BTreeMap, BTreeSet};

const INSTALLED: &str = env!("CARGO_PKG_VERSION");

pub fn assess(snapshot: &Snapshot) -> Vec<Diagnosis> {
    let mut nodes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (node, version) in snapshot.versions() {
        nodes.entry(version).or_default().insert(node);
    }

    let mut findings = Vec::new();
    if nodes.len() > 1 {
        let parts = nodes.iter().map(|(version, names)| {
            format!("{version} on {}", Vec::from_iter(names.clone()).join(", "))
        });
        findings.push(finding!(
            Warning,
            "the nodes run different versions: {}",
            parts.collect::<Vec<_>>().join("; ")
        ));
    }

    findings.extend(pending_restart(snapshot));
    findings
}

/// Warns if the local daemons have not been restarted since another version was installed.
fn pending_restart(snapshot: &Snapshot) -> Option<Diagnosis> {
    let mut versions = snapshot.details.local_versions.iter();
    let running = versions.find(|version| *version != INSTALLED)?;
    let me = &snapshot.me;
    Some(
        finding!(
            Warning,
            "hotspare {INSTALLED} is installed on {me}, but its daemons still run \
             {running}; restart them one at a time, as described under \"Upgrade \
             hotspare\" in the manual"
        )
        .on(me),
    )
}

#[cfg(test)]
mod tests {
    use super::INSTALLED;
    use crate::assessment::assess;
    use crate::tests::healthy;
    use crate::verdict::Protection;

    fn notes(of_lease_client: &[(&str, &str)], of_arbiter: &[(&str, &str)]) -> Vec<String> {
        let owned = |(node, version): &(&str, &str)| ((*node).to_owned(), (*version).to_owned());
        let mut snapshot = healthy();
        snapshot.leased.as_mut().unwrap().versions = of_lease_client.iter().map(owned).collect();
        snapshot.arbiter.as_mut().unwrap()[0].versions = of_arbiter.iter().map(owned).collect();
        let verdict = assess(&snapshot);
        assert_eq!(verdict.grade(), Protection::Protected);
        verdict.notes()
    }

    /// Returns the notes on beta if its daemons know no other node.
    fn local_notes(of_lease_client: &str, of_arbiter: &str) -> Vec<String> {
        let entry = |version: &str| ("beta".to_owned(), version.to_owned());
        let mut snapshot = healthy();
        let lease_client = snapshot.leased.as_mut().unwrap();
        lease_client.node = "beta".into();
        lease_client.versions.extend([entry(of_lease_client)]);
        let arbiter = &mut snapshot.arbiter.as_mut().unwrap()[0];
        arbiter.node = "beta".into();
        arbiter.versions.extend([entry(of_arbiter)]);
        snapshot.details.local_versions = snapshot.local_versions();
        assess(&snapshot).notes()
    }

    #[test]
    fn local_daemons_of_another_version_need_a_restart() {
        let current = INSTALLED;
        assert_eq!(local_notes(current, current), [""; 0]);
        for (of_lease_client, of_arbiter, running) in
            [("9.0.0", current, "9.0.0"), (current, "9.0.0", "9.0.0")]
        {
            let found = local_notes(of_lease_client, of_arbiter);
            let expected = format!(
                "{INSTALLED} is installed on beta, but its daemons still run {running}; restart"
            );
            assert!(
                found.iter().any(|note| note.contains(&expected)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn mixed_versions_are_named() {
        let current = [("alpha", "1.4.0"), ("beta", "1.4.0")];
        assert_eq!(notes(&current, &current), [""; 0]);
        assert_eq!(
            notes(&current, &[("witness", "1.5.0")]),
            ["warning  the nodes run different versions: 1.4.0 on alpha, beta; 1.5.0 on witness"]
        );
    }
}
