//! Tests that the screen leads with the cause and one action, and is quiet if all is well.

use super::*;

/// Returns the lines above the node table.
fn summary(s: &Snapshot) -> Vec<String> {
    render(s)
        .lines()
        .take_while(|line| !line.starts_with("  node"))
        .map(|line| line.trim().into())
        .collect()
}

pub fn witness_reports(s: &mut Snapshot, cause: Cause, text: &str) {
    s.arbiter.as_mut().unwrap()[0]
        .voter_problems
        .insert("witness".into(), vec![Reason::new(cause, text)]);
}

#[test]
fn a_crash_on_a_pinned_primary_is_not_blamed_on_the_pin() {
    let mut s = healthy();
    report(&mut s, 0).condition = Condition::Incomplete;
    report(&mut s, 0).paused = true;
    let stopped = Reason::new(Cause::UnitStopped, "a.service is not running")
        .with_unit("a.service")
        .with_command("systemctl start a.service");
    report(&mut s, 0).reasons = Some(vec![stopped, Reason::new(Cause::Pinned, "pinned")]);
    assert_eq!(
        summary(&s)[1..],
        [
            "reason: a.service is not running",
            "action: on alpha, run `systemctl start a.service`"
        ]
    );
    assert_eq!(
        assess(&s).groups[0].reasons().len(),
        3,
        "JSON keeps all of them"
    );

    report(&mut s, 0)
        .reasons
        .as_mut()
        .unwrap()
        .push(Reason::new(Cause::ServiceFault, "a.service has crashed").with_unit("a.service"));
    assert_eq!(summary(&s)[1], "reason: a.service has crashed");
}

#[test]
fn a_pinned_primary_gets_its_voters_back_before_a_resume() {
    let mut s = healthy();
    report(&mut s, 0).paused = true;
    report(&mut s, 0).voters.truncate(2);
    reason(&mut s, 0, Cause::Pinned, "pinned");
    assert_eq!(
        summary(&s)[1..],
        [
            "reason: witness is unreachable",
            "action: check the power and network of witness"
        ]
    );
}

#[test]
fn a_pin_from_a_shutdown_needs_only_the_voters() {
    let mut s = healthy();
    report(&mut s, 0).voters.truncate(1);
    reason(&mut s, 0, Cause::Pinned, "pinned");
    let text = summary(&s).join("\n");
    assert!(text.contains("voters are shut down"), "{text}");
    assert!(
        !text.contains("doctor") && !text.contains("resume"),
        "{text}"
    );
}

#[test]
fn the_end_of_a_pin_needs_no_repair() {
    let mut s = healthy();
    reason(&mut s, 0, Cause::Promised, "its pin ends");
    let text = summary(&s).join("\n");
    assert!(text.contains("action: wait until"), "{text}");
    assert!(!text.contains("doctor"), "{text}");
}

#[test]
fn an_unreachable_pinned_primary_is_not_called_stopped() {
    let mut s = healthy();
    report(&mut s, 0).heard_ms = 9000;
    report(&mut s, 1).condition = Condition::Unready;
    report(&mut s, 1).paused = true;
    reason(&mut s, 1, Cause::Promised, "it has promised");
    local_group(&mut s).depends_on = Some("alpha".into());
    let lines = summary(&s);
    assert_eq!(
        lines[..2],
        [
            "DOWN     default has no reachable primary",
            "reason: alpha is unreachable"
        ]
    );
    assert!(
        lines.len() == 4 && lines[3].ends_with("--takeover-from alpha`"),
        "{lines:?}"
    );
}

#[test]
fn a_node_without_quorum_names_its_failed_service_and_is_not_unreachable() {
    let mut s = healthy();
    s.me = "alpha".into();
    fail(&mut s, "a.service (signal)");
    report(&mut s, 0).voters.clear();
    local_group(&mut s).quorum = false;
    assert_eq!(summary(&s)[1], "reason: a.service failed on alpha");
    assert!(
        !render(&s)
            .lines()
            .any(|line| line.contains("alpha") && line.contains("unreachable")),
        "{}",
        render(&s)
    );
}

#[test]
fn a_slow_switchover_is_not_blamed_on_an_earlier_failure() {
    let mut s = healthy();
    fail(&mut s, "a.service (hung)");
    report(&mut s, 1).failed = report(&mut s, 0).failed.take();
    report(&mut s, 0).condition = Condition::Stopping;
    assert!(
        summary(&s)[0].ends_with("is stopping on alpha"),
        "{}",
        render(&s)
    );
}

#[test]
fn a_failover_in_progress_needs_no_switchover() {
    let mut s = healthy();
    fail(&mut s, "a.service (hung)");
    report(&mut s, 0).condition = Condition::Stopping;
    assert!(
        summary(&s)
            .last()
            .unwrap()
            .ends_with("; a failover waits until the group has stopped"),
        "{}",
        render(&s)
    );
}

#[test]
fn a_standby_that_has_just_left_is_no_successor() {
    for cause in [Cause::Out, Cause::NotStandby] {
        let mut s = healthy();
        reason(&mut s, 1, cause, "it has left");
        assert!(
            summary(&s)[0].ends_with("no other node can take over"),
            "{}",
            render(&s)
        );
    }
}

#[test]
fn a_common_cause_is_stated_once() {
    let mut s = healthy();
    for node in 0..2 {
        report(&mut s, node).condition = Condition::Unready;
        let waits = Reason::new(Cause::NotStandby, "it waits for a");
        reports(&mut s, node, waits.with_command("systemctl status a"));
    }
    assert_eq!(
        summary(&s)[1..],
        [
            "reason: alpha and beta: it waits for a",
            "action: on alpha, run `systemctl status a`"
        ]
    );
}

#[test]
fn the_voter_of_a_failed_primary_is_unreachable() {
    let mut s = healthy();
    report(&mut s, 0).heard_ms = 1900;
    let outdated = vec![Reason::new(Cause::Backoff, "it is joining")];
    s.arbiter.as_mut().unwrap()[0]
        .voter_problems
        .insert("alpha".into(), outdated);
    report(&mut s, 1).condition = Condition::Primary;
    report(&mut s, 1)
        .evidence
        .as_mut()
        .unwrap()
        .votes
        .insert("alpha".into(), VoteEvidence::NotRenewing { refuses: false });
    assert_eq!(
        summary(&s)[1..],
        [
            "reason: alpha is unreachable",
            "action: check the power and network of alpha"
        ]
    );
}

#[test]
fn a_voter_that_is_up_is_not_suspected_of_being_off() {
    let mut s = healthy();
    report(&mut s, 0).voters.truncate(2);
    witness_vote(&mut s, VoteEvidence::Unreachable);
    s.details.responding.insert("witness".into());
    assert!(
        summary(&s)[2].contains("open UDP port 7401"),
        "{}",
        render(&s)
    );

    witness_reports(&mut s, Cause::Backoff, "it is joining");
    assert_eq!(
        summary(&s)[1..],
        [
            "reason: witness does not vote: it is joining",
            "action: wait until witness has joined"
        ]
    );
}

#[test]
fn links_without_heartbeats_are_down_only_if_the_node_is() {
    let mut s = healthy();
    let state = hotspare_core::heartbeat::Health::Dead;
    s.details.links = vec![LinkStatus {
        heard_ms: None,
        state,
        ..link("witness", 0)
    }];
    for answering in [true, false] {
        local_group(&mut s).voters = vec![VoterSummary {
            name: "witness".into(),
            answering,
            silent_ms: None,
            refuses: false,
        }];
        assert_eq!(
            metrics::render(&s, &assess(&s)).contains("hotspare_links_silent{"),
            !answering
        );
    }
}
