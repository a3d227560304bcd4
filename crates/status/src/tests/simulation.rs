//! Runs the simulator's invariant `ok_takes_over` against the assessment.

use super::*;
use hotspare_sim::cluster::index;
use hotspare_sim::invariants::ok_takes_over::{CandidateView, NodeView, trial};
use hotspare_sim::{Profile, profile};

fn name(node: usize) -> String {
    format!("n{node}")
}

fn configuration(profile: &Profile, room: Option<usize>) -> String {
    let nodes = (0..profile.voters).map(|n| {
        let room = room
            .filter(|_| (1..profile.candidates).contains(&n))
            .map(|room| format!("room={room}"));
        let fence = if profile.fences {
            "fence \"run\" \"/bin/fence\";"
        } else {
            ""
        };
        let key = format!("{n}8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=");
        format!(
            "node \"n{n}\" key=\"{key}\" {} {{ link \"192.0.2.1{n}\"; {fence} }}\n",
            room.unwrap_or_default()
        )
    });
    let candidates: String = (0..profile.candidates)
        .map(|n| format!(" \"n{n}\""))
        .collect();
    let budget = (profile.lease * 11 / 8).as_micros().div_ceil(1000);
    let groups = (0..profile.groups).map(|n| {
        format!("group \"g{n}\" {{ candidates{candidates}; outage-budget \"{budget}ms\"; unit \"g{n}.service\"; }}\n")
    });
    format!(
        "cluster \"simulated\"\n{}",
        nodes.chain(groups).collect::<String>()
    )
}

fn reported(node: usize, view: Option<&CandidateView>) -> ReportedCandidate {
    let silent = ReportedCandidate {
        node: name(node),
        heard_ms: u64::MAX,
        ..ReportedCandidate::default()
    };
    let Some(view) = view else { return silent };
    ReportedCandidate {
        heard_ms: 0,
        condition: view.condition,
        paused: view.status.paused,
        voters: view
            .status
            .voters
            .iter()
            .filter(|it| it.answering)
            .map(|it| name(index(it.node)))
            .collect(),
        reasons: Some(view.reasons.clone()),
        evidence: Some(view.evidence.map_nodes(|voter| name(index(*voter)))),
        ..silent
    }
}

/// Returns for each group whether the verdict promises a takeover. OK does, and so does naming a successor.
fn promises(snapshot: &mut Snapshot, view: &NodeView) -> Vec<bool> {
    snapshot.me = name(view.node);
    for (group, candidates) in snapshot.arbiter.as_mut().unwrap()[0]
        .groups
        .iter_mut()
        .zip(&view.groups)
    {
        group.reports = candidates
            .iter()
            .enumerate()
            .map(|(node, view)| reported(node, view.as_ref()))
            .collect();
    }
    assess(snapshot)
        .groups
        .iter()
        .map(|it| it.grade() == Protection::Protected || !it.successors.is_empty())
        .collect()
}

fn check(name: &str, groups: usize, room: Option<usize>) {
    let profile = Profile {
        groups,
        ..profile::all()
            .into_iter()
            .find(|profile| profile.name == name)
            .unwrap()
    };
    let mut snapshot = cluster(&configuration(&profile, room));
    let case = format!("{name} with {groups} groups and room {room:?}");
    let mut broken = Vec::new();
    let mut all = Vec::new();
    for seed in 1..=100 {
        let trials = trial(&profile, room, seed, &mut |view| {
            promises(&mut snapshot, view)
        });
        let false_promises = trials.iter().filter(|it| it.was_ok && !it.took_over);
        broken.extend(false_promises.map(|it| format!("seed {seed}, {}", it.details)));
        all.extend(trials);
    }
    assert!(broken.is_empty(), "ok_takes_over: {case}: {broken:#?}");
    assert!(all.iter().any(|trial| trial.was_ok), "{case}: never OK");
    assert!(
        all.iter().any(|trial| !trial.took_over),
        "{case}: the faults are harmless"
    );
}

#[test]
fn ok_means_that_a_standby_takes_over() {
    for name in [
        "two-data-and-arbiter",
        "three-data",
        "five-voters",
        "data",
        "two-and-a-fence",
        "three-copies",
        "places",
    ] {
        check(name, 1, None);
    }
}

#[test]
fn ok_means_that_a_standby_takes_over_among_other_groups() {
    check("two-groups", 2, None);
    check("two-groups", 2, Some(1));
}

#[test]
fn ok_means_that_one_of_two_standbys_has_room() {
    check("places", 2, Some(1));
}

#[test]
fn ok_means_that_three_groups_find_room() {
    check("three-data", 3, Some(2));
}
