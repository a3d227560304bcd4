//! Warns of an unfinished upgrade. Mixed versions work together, so this leaves the grade alone.

use crate::snapshot::Snapshot;
use crate::verdict::Diagnosis;
use std::collections::{BTreeMap, BTreeSet};

/// Describes the releases that do not report their version. Their voters lack the rules M1, M4, V9 and G2.
const UNREPORTED: &str = "0.3.0 or earlier";
const INSTALLED: &str = env!("CARGO_PKG_VERSION");

pub fn assess(snapshot: &Snapshot) -> Vec<Diagnosis> {
    let mut nodes: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (node, version) in snapshot.versions() {
        nodes
            .entry(version.as_deref().unwrap_or(UNREPORTED))
            .or_default()
            .insert(node);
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

    let outdated = nodes
        .get(UNREPORTED)
        .into_iter()
        .flatten()
        .filter(|node| snapshot.config.runs_voter(node));
    findings.extend(outdated.map(|voter| {
        finding!(
            Warning,
            "the voter {voter} lacks safety fixes, such as the refusal of a \
             cloned machine; upgrade hotspare on {voter}"
        )
        .on(voter)
    }));
    findings.extend(pending_restart(snapshot));
    findings
}

/// Warns if the local daemons have not been restarted since another version was installed.
fn pending_restart(snapshot: &Snapshot) -> Option<Diagnosis> {
    let mut versions = snapshot
        .details
        .local_versions
        .iter()
        .map(|version| version.as_deref().unwrap_or(UNREPORTED));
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

    fn notes(
        of_lease_client: &[(&str, Option<&str>)],
        of_arbiter: &[(&str, Option<&str>)],
    ) -> Vec<String> {
        let owned = |(node, version): &(&str, Option<&str>)| {
            ((*node).to_owned(), version.map(str::to_owned))
        };
        let mut snapshot = healthy();
        snapshot.leased.as_mut().unwrap().versions = of_lease_client.iter().map(owned).collect();
        snapshot.arbiter.as_mut().unwrap()[0].versions = of_arbiter.iter().map(owned).collect();
        let verdict = assess(&snapshot);
        assert_eq!(verdict.grade(), Protection::Protected);
        verdict.notes()
    }

    /// Returns the notes on beta if its daemons know no other node. `None` stands for a reply without `versions`.
    fn local_notes(of_lease_client: Option<&str>, of_arbiter: Option<&str>) -> Vec<String> {
        let entry = |version: &str| ("beta".to_owned(), Some(version.to_owned()));
        let mut snapshot = healthy();
        let lease_client = snapshot.leased.as_mut().unwrap();
        lease_client.node = "beta".into();
        lease_client.versions.extend(of_lease_client.map(entry));
        let arbiter = &mut snapshot.arbiter.as_mut().unwrap()[0];
        arbiter.node = "beta".into();
        arbiter.versions.extend(of_arbiter.map(entry));
        snapshot.details.local_versions = snapshot.local_versions();
        assess(&snapshot).notes()
    }

    #[test]
    fn local_daemons_of_another_version_need_a_restart() {
        let current = Some(INSTALLED);
        assert_eq!(local_notes(current, current), [""; 0]);
        for (of_lease_client, of_arbiter, running) in [
            (None, None, "0.3.0 or earlier"),
            (None, current, "0.3.0 or earlier"),
            (current, None, "0.3.0 or earlier"),
            (Some("9.0.0"), Some("9.0.0"), "9.0.0"),
        ] {
            let found = local_notes(of_lease_client, of_arbiter);
            let expected = format!(
                "{INSTALLED} is installed on beta, but its daemons still run {running}; restart"
            );
            assert!(
                matches!(found.as_slice(), [note] if note.contains(&expected)),
                "{found:?}"
            );
        }
    }

    #[test]
    fn mixed_versions_and_outdated_voters_are_named() {
        let current = [("alpha", Some("0.4.0")), ("beta", Some("0.4.0"))];
        assert_eq!(notes(&current, &current), [""; 0]);
        assert_eq!(
            notes(&current, &[("witness", Some("0.5.0"))]),
            ["warning  the nodes run different versions: 0.4.0 on alpha, beta; 0.5.0 on witness"]
        );
        assert_eq!(
            notes(&[("witness", None)], &current),
            [
                "warning  the nodes run different versions: 0.3.0 or earlier on witness; 0.4.0 on alpha, beta",
                "warning  the voter witness lacks safety fixes, such as the refusal of a cloned machine; upgrade \
                 hotspare on witness"
            ]
        );
    }
}
