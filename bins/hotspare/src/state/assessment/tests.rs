//! Tests of the assessment and its rendering.

use super::*;

fn candidate(name: &str, condition: CandidateCondition) -> CandidateState {
    let voters = ["alpha", "beta", "witness"].map(str::to_owned).to_vec();
    let state = if condition == CandidateCondition::Primary { "leads".into() } else { "stands by for alpha".into() };
    CandidateState {
        name: name.into(),
        condition: Some(condition),
        state,
        voters: Some(voters),
        ..CandidateState::default()
    }
}

fn rendered(change: impl Fn(&mut GroupState)) -> (Grade, String) {
    let config = Config::parse("three-node.kdl", include_str!("../../../../../kdl-examples/three-node.kdl")).unwrap();
    let group = &config.groups[0];
    let candidate = vec![candidate("alpha", CandidateCondition::Primary), candidate("beta", CandidateCondition::Ready)];
    let mut facts = GroupState {
        group,
        candidates: candidate,
        served_ms: Some(15_000),
        copies: Vec::new(),
        cut_off: None,
        reachability: None,
    };
    change(&mut facts);
    let at = |ms: u64| format!("{} s before", ms / 1000);
    render(&config, "beta", &[facts], &[], &at, false)
}

#[test]
fn healthy_group_is_ok() {
    let expected = "\
OK       default runs on alpha, and beta can take over
  node     default  votes
  alpha    primary  yes
  beta *   standby  yes
  witness  -        yes
";
    assert_eq!(rendered(|_| {}), (Grade::Protected, expected.into()));
}

#[test]
fn failed_group_is_down_with_an_action() {
    let failed = |ms| Some(UnitFailure { what: "nginx.service (exit-code)".into(), ms, retry_ms: 122_000 - ms });
    let (grade, text) = rendered(|facts| {
        facts.candidates.iter_mut().for_each(|candidate| candidate.condition = Some(CandidateCondition::Unready));
        facts.candidates[0].failed = failed(21_000);
        facts.candidates[1].failed = failed(15_000);
    });
    let expected = "\
DOWN     default is not running since 15 s before (15 s)
  reason: nginx.service failed on alpha (21 s before)
  reason: nginx.service failed on beta (15 s before)
  action: on beta, check `journalctl -u nginx.service` and fix the cause, then run `hotspare switchover --to beta`
  node     default                 votes
  alpha    failed; retry in 101 s  yes
  beta *   failed; retry in 107 s  yes
  witness  -                       yes
";
    assert_eq!((grade, text.as_str()), (Grade::Down, expected));
}

#[test]
fn each_degradation_has_a_reason_and_an_action() {
    let first = |change: &dyn Fn(&mut GroupState)| {
        let (grade, text) = rendered(change);
        (grade, text.lines().take_while(|line| !line.starts_with("  node")).collect::<Vec<_>>().join("\n"))
    };
    let (grade, text) =
        first(&|facts| facts.candidates[1] = CandidateState { name: "beta".into(), ..CandidateState::default() });
    assert_eq!(grade, Grade::Unprotected);
    assert_eq!(
        text,
        "DEGRADED no standby: default runs on alpha, and no other node can take over\n  reason: beta is unreachable\n  action: check the power and network of beta"
    );
    let (grade, text) = first(&|facts| facts.candidates.iter_mut().for_each(|candidate| candidate.condition = None));
    assert!(
        grade == Grade::Down
            && text.contains("default has no reachable candidate")
            && text.contains("network of alpha and beta"),
        "{text}"
    );
    let (grade, text) = first(&|facts| facts.candidates[0].paused = true);
    assert!(grade == Grade::Unprotected && text.ends_with("action: hotspare resume"), "{text}");
    let (grade, text) = first(&|facts| facts.candidates[0].voters = Some(vec!["alpha".into(), "beta".into()]));
    assert!(
        grade == Grade::Unprotected && text.contains("quorum at risk") && text.contains("network of witness"),
        "{text}"
    );
    let (grade, text) = first(&|facts| facts.candidates[1].state += "; not well: nginx.service: could not start here");
    assert_eq!(
        (grade, text.as_str()),
        (
            Grade::Unprotected,
            "DEGRADED default runs on alpha, but beta is unhealthy\n  reason: beta: nginx.service: could not start here\n  action: on beta, run `hotspare health`"
        )
    );
    let (grade, text) = first(&|facts| facts.candidates[0].state += "; not well: /var: 99 % full");
    assert!(grade == Grade::Unprotected && text.ends_with("action: on alpha, run `hotspare health`"), "{text}");
    let (grade, text) =
        first(&|facts| facts.cut_off = Some(QuorumLoss { reachable_voters: vec!["beta".into()], rejected: false }));
    assert!(grade == Grade::Down && text.contains("CUT OFF  beta reaches 1 of 3 voters"), "{text}");
    let (grade, text) = first(&|facts| {
        facts.candidates[0].paused = true;
        facts.candidates[0].condition = Some(CandidateCondition::Incomplete);
        facts.candidates[0].state = "leads; web.service does not run".into();
    });
    assert!(grade == Grade::Down && text.contains("reason: leads; web.service does not run"), "{text}");
}

#[test]
fn structured_reasons_take_precedence_over_text() {
    let with = |state: &str, reasons: &[Reason]| {
        rendered(|facts| {
            facts.candidates[0].state = state.into();
            facts.candidates[0].reasons = Some(reasons.to_vec());
        })
    };
    assert_eq!(with("any wording; not well: ", &[]).0, Grade::Protected);
    let (grade, text) = with("leads", &[Reason::new(Cause::Unhealthy, "disk full")]);
    assert!(
        grade == Grade::Unprotected && text.contains("disk full\n  action: on alpha, run `hotspare health`"),
        "{text}"
    );
}

#[test]
fn the_grade_follows_what_other_nodes_observe() {
    let address = |reachable| hotspare_local::reachability::AddressReachability {
        address: [192, 0, 2, 10].into(),
        reachable,
        reachable_from: Vec::new(),
        unreachable_from: vec!["beta".into()],
    };
    for (primary, results, grade) in [
        ("alpha", [Some(true), None], Grade::Protected),
        ("alpha", [Some(true), Some(false)], Grade::Unprotected),
        ("alpha", [None, Some(false)], Grade::Down),
        ("beta", [Some(false); 2], Grade::Protected),
    ] {
        let observed =
            Reachability { primary: primary.into(), addresses: results.map(address).into(), ..Reachability::default() };
        assert_eq!(rendered(|facts| facts.reachability = Some(observed.clone())).0, grade, "{observed:?}");
    }
}

#[test]
fn a_failed_address_is_not_mistaken_for_a_unit() {
    let (_, text) = rendered(|facts| {
        facts.candidates[0].condition = Some(CandidateCondition::Unready);
        facts.candidates[0].failed = Some(UnitFailure { what: "an address (192.0.2.10)".into(), ms: 0, retry_ms: 0 });
    });
    assert!(text.contains("an address (192.0.2.10) failed") && text.contains("`hotspare events`"), "{text}");
}

#[test]
fn json_keeps_its_released_values() {
    let config = Config::parse("three-node.kdl", include_str!("../../../../../kdl-examples/three-node.kdl")).unwrap();
    let mut alpha = candidate("alpha", CandidateCondition::Primary);
    alpha.moved = Some(Takeover { from: "beta".into(), ms: 60_000, out_ms: 900 });
    alpha.voters = Some(vec!["alpha".into(), "witness".into()]);
    let silent = CandidateState { name: "beta".into(), ..CandidateState::default() };
    let group = &config.groups[0];
    let facts = GroupState {
        group,
        candidates: vec![alpha, silent],
        served_ms: None,
        copies: Vec::new(),
        cut_off: None,
        reachability: None,
    };
    let document = facts.json(&config, "alpha", &[], &|ms| format!("{} s before", ms / 1000));
    assert_eq!((&document["grade"], &document["word"]), (&"unprotected".into(), &"DEGRADED".into()));
    let cells = ["node", "says", "votes"];
    let nodes: Vec<_> =
        document["nodes"].as_array().unwrap().iter().map(|node| cells.map(|cell| node[cell].as_str())).collect();
    assert_eq!(
        nodes,
        [
            [Some("alpha"), Some("leads"), Some("yes")],
            [Some("beta"), Some("silent"), Some("silent")],
            [Some("witness"), None, Some("yes")],
        ]
    );
    assert_eq!((&document["moved"]["to"], &document["moved"]["at"]), (&"alpha".into(), &"60 s before".into()));
}

#[test]
fn shows_the_last_takeover() {
    let (_, text) = rendered(|facts| {
        facts.candidates[0].moved = Some(Takeover { from: "beta".into(), ms: 60_000, out_ms: 900 });
        facts.candidates[1].failed = Some(UnitFailure { what: "nginx.service".into(), ms: 61_000, retry_ms: 1000 });
    });
    assert!(
        text.ends_with("last takeover  60 s before beta -> alpha, nginx.service failed, outage up to 0.9 s\n"),
        "{text}"
    );
}

#[test]
fn many_groups_are_sorted_by_severity_and_summarised() {
    let more = (0..63).map(|n| format!("group \"g{n}\" {{ candidates \"alpha\" \"beta\"; unit \"g{n}.service\"; }}\n"));
    let text = include_str!("../../../../../kdl-examples/three-node.kdl").to_owned() + &more.collect::<String>();
    let config = Config::parse("many.kdl", &text).unwrap();
    let well = vec![candidate("alpha", CandidateCondition::Primary), candidate("beta", CandidateCondition::Ready)];
    let of = |group| GroupState {
        group,
        candidates: well.clone(),
        served_ms: None,
        copies: Vec::new(),
        cut_off: None,
        reachability: None,
    };
    let mut facts: Vec<_> = config.groups.iter().filter(|group| !group.is_lock()).map(of).collect();
    facts[63].candidates[0].condition = Some(CandidateCondition::Unready);
    facts[1].candidates[0].moved = Some(Takeover { from: "beta".into(), ms: 1, out_ms: 900 });
    let (grade, text) = render(&config, "beta", &facts, &[], &|_| "12:00".into(), false);
    assert!(grade == Grade::Down && text.starts_with("DOWN     g62 is not running"), "{text}");
    assert!(text.contains("  alpha    not ready 1, primary 63  yes\n"), "{text}");
    assert!(text.ends_with("last takeover  12:00 g0: beta -> alpha, outage up to 0.9 s\n"), "{text}");
}
