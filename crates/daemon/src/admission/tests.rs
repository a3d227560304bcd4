use super::voters::{is_safe_voter_change, progress};
use super::*;
use crate::identity;
use hotspare_config::QuorumOverride;
use hotspare_core::joining::JoinStage;
use hotspare_core::membership::Phase;
use hotspare_core::voter::Register;
use hotspare_core::{Ballot, Epoch, InSyncSet, Incarnation, LeaseRecord};
use hotspare_ipc::status::voter::{ClusterStatus, VoterGroup, VoterRecord, VotingState};
use hotspare_ipc::{GroupStatus, NodeStatus};
use hotspare_wire::register::StoredRegister;

const THREE: &str = include_str!("../../../../kdl-examples/three-node.kdl");
const VOLUME: &str = include_str!("../../../../kdl-examples/volume.kdl");

fn parse(text: &str) -> Result<Config, hotspare_config::Problems> {
    Config::parse("cluster.kdl", text)
}

fn read(text: &str) -> Config {
    parse(text).unwrap()
}

fn with_status(
    before: &Config,
    after: &Config,
    lease: Option<&NodeStatus>,
    voter: Option<&ClusterStatus>,
) -> Vec<String> {
    let facts = Facts {
        origin: Origin::Apply,
        lease: lease.cloned(),
        voter: voter.cloned(),
        ..Facts::default()
    };
    refusals(before, after, &facts)
}

fn of_voter(before: &Config, after: &Config, voter: Option<&ClusterStatus>) -> Vec<String> {
    with_status(before, after, None, voter)
}

fn refused(text: &str, primary_for: &[&str]) -> String {
    let facts = Facts {
        origin: Origin::Apply,
        me: "alpha".into(),
        open_gates: primary_for.iter().map(|name| (*name).to_owned()).collect(),
        ..Facts::default()
    };
    refusals(&read(THREE), &read(text), &facts).join("; ")
}

/// Returns what `beta` says to `text` while alpha is primary.
fn refused_on_standby(text: &str, origin: Origin, differing: &[&str]) -> String {
    let group = VoterGroup {
        name: "default".into(),
        state: VotingState::Voting(VoterRecord {
            holder: Some("alpha".into()),
            ..VoterRecord::default()
        }),
        reports: vec![],
        served_ms: None,
        reachability: None,
    };
    let voter = ClusterStatus {
        groups: vec![group],
        config_differs: differing.iter().map(|it| (*it).into()).collect(),
        ..ClusterStatus::default()
    };
    let facts = Facts {
        origin,
        me: "beta".into(),
        voter: Some(voter),
        ..Facts::default()
    };
    refusals(&read(THREE), &read(text), &facts).join("; ")
}

#[test]
fn a_standby_refuses_what_its_primary_would_refuse() {
    for (from, to, help) in [
        ("\"shop\"", "\"shop\" port=7500", "hotspare pause"),
        ("group \"default\"", "group \"web\"", "hotspare pause"),
        (
            "candidates \"alpha\" \"beta\"",
            "candidates \"beta\"",
            "hotspare switchover",
        ),
    ] {
        let changed = THREE.replace(from, to);
        let line = refused(&changed, &["default"]);
        assert!(line.contains(help), "{to}: {line:?}");
        assert_eq!(refused_on_standby(&changed, Origin::Apply, &[]), line);

        assert_eq!(refused(&changed, &[]), "", "the group is stopped");
        let catching_up = refused_on_standby(&changed, Origin::Apply, &["alpha"]);
        assert_eq!(catching_up, "");
        assert_eq!(refused_on_standby(&changed, Origin::Rollout, &[]), "");
    }
}

#[test]
fn a_primary_accepts_other_links() {
    let changed = THREE.replace("192.0.2.1\"", "192.0.2.9\"");
    assert_ne!(changed, THREE);
    assert_eq!(refused(&changed, &["default"]), "");
}

#[test]
fn a_group_is_renamed_only_while_it_is_stopped_and_has_no_data() {
    let rename = |text: &str| text.replace("group \"default\"", "group \"web\"");
    assert!(
        refused(&rename(THREE), &["default"]).contains("systemctl start cluster-standby.target")
    );
    assert_eq!(refused(&rename(THREE), &[]), "");
    let volume = include_str!("../../../../kdl-examples/volume.kdl");
    let lines = with_status(&read(volume), &read(&rename(volume)), None, None);
    assert!(
        lines[0].starts_with("volume data moves from group default to group web"),
        "{lines:?}"
    );
}

#[test]
fn the_last_stage_waits_for_the_transfer_but_an_override_does_not() {
    let joint = config(1, "joint", false);
    let done = config(1, "done", false);
    let forced = Some(QuorumOverride::next(None, &["beta".into()], "fire"));
    let overridden = Config {
        voter_change: None,
        forced,
        ..joint.clone()
    };
    assert_eq!(progress(&overridden), progress(&done));
    for phase in [Phase::Old, Phase::Sealed, Phase::New] {
        let state = VotingState::Voting(VoterRecord {
            voter_change: Some(phase),
            ..VoterRecord::default()
        });
        let group = VoterGroup {
            name: "default".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let voter = ClusterStatus {
            node: "alpha".into(),
            groups: vec![group],
            ..ClusterStatus::default()
        };
        assert_eq!(
            of_voter(&joint, &done, Some(&voter)).is_empty(),
            phase == Phase::New,
            "{phase:?}"
        );
        assert_eq!(
            of_voter(&joint, &overridden, Some(&voter)).concat(),
            "",
            "{phase:?}"
        );
    }
}

#[test]
fn voter_changes_are_refused_on_every_node() {
    let fewer = THREE.replace("voters \"alpha\" \"beta\" \"witness\"", "voters \"alpha\"");
    assert!(refused(&fewer, &[]).contains("hotspare voters"));
}

#[test]
fn a_voter_loads_other_voters_only_if_it_stores_no_votes() {
    let fewer = THREE.replace("voters \"alpha\" \"beta\" \"witness\"", "voters \"alpha\"");
    let (before, after) = (read(THREE), read(&fewer));
    for lacks_registers in [false, true] {
        let facts = Facts {
            me: "alpha".into(),
            lacks_registers,
            ..Facts::default()
        };
        let lines = refusals(&before, &after, &facts);
        assert_eq!(lines.is_empty(), lacks_registers, "{lines:?}");
    }
}

#[test]
fn voters_change_only_when_forced() {
    let text = include_str!("../../../../kdl-examples/forced.kdl");
    let lost = Config::parse("forced.kdl", text).unwrap();
    let voting = text.replace("back \"beta\"", "back \"beta\"\n    votes \"beta\"");
    let voting = Config::parse("forced.kdl", &voting).unwrap();
    let normal = include_str!("../../../../kdl-examples/three-node.kdl");
    let normal = Config::parse("three-node.kdl", normal).unwrap();
    assert!(is_safe_voter_change(
        &["alpha", "beta", "witness"],
        &["alpha", "beta", "witness"],
        &normal
    ));
    assert!(
        !is_safe_voter_change(&["alpha", "beta", "witness"], &["alpha"], &normal),
        "nobody is lost"
    );
    assert!(!is_safe_voter_change(
        &["alpha"],
        &["alpha", "beta", "witness"],
        &normal
    ));
    assert!(
        !is_safe_voter_change(
            &["alpha", "beta", "witness"],
            &["alpha", "beta", "gamma"],
            &normal
        ),
        "another name"
    );
    assert!(
        is_safe_voter_change(&["alpha", "witness"], &["alpha"], &lost),
        "the witness is lost"
    );
    assert!(
        !is_safe_voter_change(&["alpha"], &["alpha", "beta"], &lost),
        "beta has rejoined but does not vote yet"
    );
    assert!(is_safe_voter_change(
        &["alpha"],
        &["alpha", "beta"],
        &voting
    ));
    assert!(!is_safe_voter_change(
        &["alpha"],
        &["alpha", "beta", "witness"],
        &voting
    ));
}

#[test]
fn neither_the_holders_key_nor_the_cluster_name_changes_under_a_lease() {
    let before = parse(THREE).unwrap();
    let mut after = before.clone();
    after.nodes[0].key = [7; 32];
    let renamed = Config {
        cluster: "other".into(),
        ..before.clone()
    };
    for (holder, is_refused) in [(Some("alpha"), true), (Some("beta"), false), (None, false)] {
        let state = VotingState::Voting(VoterRecord {
            holder: holder.map(Into::into),
            ..VoterRecord::default()
        });
        let group = VoterGroup {
            name: "default".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let voter = ClusterStatus {
            groups: vec![group],
            ..ClusterStatus::default()
        };
        assert_eq!(
            !with_status(&before, &after, None, Some(&voter)).is_empty(),
            is_refused,
            "{holder:?}"
        );
        assert!(with_status(&before, &before, None, Some(&voter)).is_empty());
        assert_eq!(
            with_status(&before, &renamed, None, Some(&voter)).is_empty(),
            holder.is_none(),
            "{holder:?}"
        );
    }
}

#[test]
fn a_voter_in_quarantine_protects_the_recorded_holder() {
    let before = parse(THREE).unwrap();
    let mut rekeyed = before.clone();
    rekeyed.nodes[0].key = [7; 32];
    let renamed = Config {
        cluster: "other".into(),
        ..before.clone()
    };
    for quarantine in [true, false] {
        let record = VoterRecord {
            recorded: Some("alpha".into()),
            quarantine,
            ..VoterRecord::default()
        };
        let state = VotingState::Voting(record);
        let group = VoterGroup {
            name: "default".into(),
            state,
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let voter = ClusterStatus {
            groups: vec![group],
            ..ClusterStatus::default()
        };
        for after in [&rekeyed, &renamed] {
            assert_eq!(
                !with_status(&before, after, None, Some(&voter)).is_empty(),
                quarantine
            );
        }
    }
}

#[test]
fn an_open_volume_leaves_only_with_a_unit_and_while_all_replicas_are_in_sync() {
    let refusal = |volume: &str, after: &str, copies: &str| {
        let config = |lines: &str| {
            read(&format!(
                "{THREE}\ngroup g {{ candidates alpha beta; unit a.service; {lines} }}"
            ))
        };
        let before = config(&format!(
            r#"unit b.service; volume v {{ backing "/dev/v"; {volume} }}"#
        ));
        let group = GroupStatus {
            name: "g".into(),
            copies: copies.split(' ').map(Into::into).collect(),
            ..GroupStatus::default()
        };
        let facts = Facts {
            origin: Origin::Apply,
            open_volumes: vec!["v".into()],
            lease: Some(NodeStatus {
                groups: vec![group],
                ..NodeStatus::default()
            }),
            ..Facts::default()
        };
        refusals(&before, &config(after), &facts).concat()
    };
    let mounted = r#"mount "/srv/v" type=ext4;"#;

    assert_eq!(refusal(mounted, "", "alpha beta"), "");
    assert_eq!(refusal("", "unit b.service", "alpha beta"), "");
    assert!(refusal(mounted, "", "alpha").contains("beta is not in sync"));
    for (volume, after) in [
        (mounted, "unit b.service"),
        (mounted, "unit c.service"),
        (
            mounted,
            "}\ngroup h { candidates alpha beta; unit b.service",
        ),
        ("frontend socket;", "unit b.service"),
        ("", r#"volume w { backing "/dev/v"; }"#),
    ] {
        let text = refusal(volume, after, "alpha beta");
        assert!(text.contains("may still need it"), "{volume} {after}");
    }
}

#[test]
fn the_last_in_sync_replica_stays_a_candidate() {
    let before = parse(VOLUME).unwrap();
    let mut after = before.clone();
    after.groups[0].candidates.retain(|name| name != "beta");
    let is_refused = |after: &Config, copies: &str| {
        let copies = copies.split_whitespace().map(Into::into).collect();
        let group = GroupStatus {
            name: before.groups[0].name.clone(),
            copies,
            ..GroupStatus::default()
        };
        let lease = NodeStatus {
            groups: vec![group],
            ..NodeStatus::default()
        };
        !with_status(&before, after, Some(&lease), None).is_empty()
    };
    assert!(is_refused(&after, "beta"));
    for copies in ["alpha beta", "", "gone"] {
        assert!(!is_refused(&after, copies), "{copies}");
    }
    after.forced = Some(QuorumOverride::next(None, &["beta".into()], "fire"));
    assert!(!is_refused(&after, "beta"));
}

#[test]
fn a_pinned_group_keeps_its_candidates_voters_and_resources() {
    let before = parse(THREE).unwrap();
    let pin = Some(hotspare_ipc::PinSummary {
        node: Some("alpha".into()),
        ..Default::default()
    });
    let group = GroupStatus {
        name: "default".into(),
        pin,
        ..GroupStatus::default()
    };
    let lease = NodeStatus {
        groups: vec![group],
        ..NodeStatus::default()
    };
    assert!(with_status(&before, &before, Some(&lease), None).is_empty());
    let mut extended = before.clone();
    extended.groups[0].candidates.push("witness".into());
    let fewer = Config {
        voters: vec!["beta".into()],
        ..before.clone()
    };
    let renamed = parse(&THREE.replace("group \"default\"", "group \"web\"")).unwrap();
    for after in [extended, fewer, renamed] {
        assert!(
            with_status(&before, &after, Some(&lease), None)
                .concat()
                .contains("pinned")
        );
    }
}

#[test]
fn a_pair_with_data_changes_its_failover_only_while_connected_and_paused() {
    let mut fenced = parse(include_str!("../../../../kdl-examples/two-nodes.kdl")).unwrap();
    fenced.groups = parse(VOLUME).unwrap().groups;
    let manual = Config {
        manual_failover: true,
        ..fenced.clone()
    };
    for (paused, answering) in [(true, true), (true, false), (false, true)] {
        let peer = |name: &String| hotspare_ipc::VoterSummary {
            name: name.clone(),
            answering,
            silent_ms: None,
            refuses: false,
        };
        let group = GroupStatus {
            name: "default".into(),
            paused,
            voters: fenced.voters.iter().map(peer).collect(),
            ..GroupStatus::default()
        };
        let lease = NodeStatus {
            groups: vec![group],
            ..NodeStatus::default()
        };
        for (before, after) in [(&manual, &fenced), (&fenced, &manual)] {
            assert_eq!(
                with_status(before, after, Some(&lease), None).is_empty(),
                paused && answering
            );
            assert!(with_status(before, before, Some(&lease), None).is_empty());
        }
    }
}

#[test]
fn a_fence_pair_keeps_a_group_that_the_peer_holds() {
    let pair = include_str!("../../../../kdl-examples/two-nodes.kdl");
    for (text, holder, is_refused) in [
        (pair, Some("beta"), true),
        (pair, None, false),
        (THREE, Some("beta"), false),
    ] {
        let before = read(&format!("{text}{GROUP}\n"));
        let group = VoterGroup {
            name: "db".into(),
            state: VotingState::Voting(VoterRecord {
                holder: holder.map(str::to_owned),
                ..VoterRecord::default()
            }),
            reports: vec![],
            served_ms: None,
            reachability: None,
        };
        let voter = ClusterStatus {
            groups: vec![group],
            ..ClusterStatus::default()
        };

        let why = of_voter(&before, &read(text), Some(&voter)).concat();
        assert_eq!(why.contains("would fence this node"), is_refused, "{why}");
    }
}

#[test]
fn the_registers_are_not_left_behind() {
    for (text, is_refused) in [(VOLUME, true), (THREE, false)] {
        let plain = parse(text).unwrap();
        let renamed = Config {
            cluster: "other".into(),
            ..plain.clone()
        };
        assert_eq!(
            !with_status(&plain, &renamed, None, None).is_empty(),
            is_refused
        );
        let forced = parse(&format!(
            "{text}forced count=1 reason=\"a fire in the rack\"\n"
        ))
        .unwrap();
        assert!(with_status(&plain, &forced, None, None).is_empty());
        assert!(with_status(&forced, &plain, None, None)[0].contains("`count`"));
    }
}

const EXAMPLE: &str = include_str!("../../../../kdl-examples/voter-change.kdl");
const WITH_WITNESS: &str = r#""alpha" "beta" "witness""#;
const WITH_CLOUD: &str = r#""alpha" "beta" "cloud""#;
const GROUP: &str = r#"group "db" { candidates "alpha" "beta"; unit "db.service"; }"#;

/// Returns the configuration at `stage` of change number `generation`. The third vote moves back and forth.
fn config(generation: u32, stage: &str, has_group: bool) -> Config {
    let (new, old) = if generation.is_multiple_of(2) {
        (WITH_WITNESS, WITH_CLOUD)
    } else {
        (WITH_CLOUD, WITH_WITNESS)
    };
    let voters = match generation {
        0 => format!("voters {new}"),
        _ => {
            format!("voters {new} generation={generation}\nprevious-voters {old} stage=\"{stage}\"")
        }
    };
    let rest = EXAMPLE
        .lines()
        .filter(|line| !line.starts_with("voters") && !line.starts_with("previous-voters"));
    let lines: Vec<&str> = rest
        .chain([voters.as_str(), if has_group { GROUP } else { "" }])
        .collect();
    Config::parse("cluster.kdl", &(lines.join("\n") + "\n")).unwrap()
}

/// Checks a change on `node`, whose register was last written under `written` for data of this `generation`.
fn with_register(
    node: &str,
    written: &Config,
    generation: u64,
    before: &Config,
    after: &Config,
) -> String {
    let me = after.node(node).unwrap();
    let term = LeaseRecord::lease_term(Epoch(1), me.id, Incarnation { boot: 1, nonce: 1 });
    let value = LeaseRecord {
        copies: InSyncSet {
            generation,
            ..InSyncSet::initial(1, me.id)
        },
        ..term
    };
    let ballot = Ballot {
        counter: 1,
        node: me.id,
        nonce: 0,
    };
    let stored = StoredRegister {
        register: Register {
            promised: ballot,
            accepted: Some((ballot, value)),
        },
        stage: JoinStage::Joined,
        voters: Some(identity::voter_list(written).digest()),
        ..StoredRegister::default()
    };
    let facts = &Facts {
        me: node.into(),
        registers: [("db".to_owned(), stored)].into(),
        ..Facts::default()
    };
    data::outdated_registers(&Change {
        before,
        after,
        facts,
    })
    .join("\n")
}

#[test]
fn a_group_with_data_returns_only_if_it_has_missed_at_most_one_change() {
    let first = config(0, "", true);
    let add = |node: &str, data: u64, generation: u32, stage: &str| {
        with_register(
            node,
            &first,
            data,
            &config(generation, stage, false),
            &config(generation, stage, true),
        )
    };
    assert_eq!(add("alpha", 9, 0, ""), "");
    assert_eq!(
        add("alpha", 9, 1, "done"),
        "",
        "the change transfers the set"
    );
    assert!(add("alpha", 9, 2, "prepare").contains("db.register"));
    assert!(add("alpha", 9, 2, "done").contains("db.register"));
    assert!(
        add("witness", 9, 2, "done").contains("db.register"),
        "a former voter has returned"
    );
    assert_eq!(add("witness", 9, 3, "done"), "", "it does not vote");
    assert_eq!(add("alpha", 0, 2, "done"), "", "the group has no data");
}

#[test]
fn a_group_with_data_does_not_return_after_voters_were_declared_lost() {
    let overridden = |has_group: bool| Config {
        voters: vec!["alpha".into(), "beta".into()],
        forced: Some(QuorumOverride::next(None, &["witness".into()], "fire")),
        ..config(0, "", has_group)
    };
    let first = config(0, "", true);
    assert!(
        with_register("alpha", &first, 9, &overridden(false), &overridden(true))
            .contains("db.register")
    );
    assert_eq!(
        with_register("alpha", &first, 9, &first, &overridden(true)),
        "",
        "the override itself"
    );
}

#[test]
fn a_restored_vote_is_withdrawn_only_by_a_new_override() {
    let text = include_str!("../../../../kdl-examples/forced.kdl");
    let parse = |text: &str| Config::parse("forced.kdl", text).unwrap();
    let lost = text.replace("back \"beta\"", "");
    let voting = parse(&text.replace("back \"beta\"", "back \"beta\"\n    votes \"beta\""));
    for earlier in [parse(&lost), parse(text)] {
        assert!(of_voter(&voting, &earlier, None)[0].contains("the vote of beta"));
        assert!(of_voter(&earlier, &voting, None).is_empty());
    }
    assert!(of_voter(&voting, &parse(&lost.replace("count=1", "count=2")), None).is_empty());
}

#[test]
fn the_next_change_waits_until_the_in_sync_set_is_transferred() {
    let done = config(1, "done", true);
    let next = config(2, "prepare", true);
    let first = config(0, "", true);
    for unfinished in [&first, &config(1, "joint", true)] {
        assert!(with_register("alpha", unfinished, 9, &done, &next).contains("has not copied"));
    }
    assert_eq!(with_register("alpha", &done, 9, &done, &next), "");
    assert_eq!(
        with_register("witness", &first, 9, &done, &next),
        "",
        "a former voter copies from the others"
    );
    assert_eq!(
        with_register("alpha", &first, 9, &config(1, "prepare", true), &first),
        "",
        "a cancelled change"
    );
}

#[test]
fn a_renamed_cluster_needs_a_disk_with_its_new_name() {
    let text = include_str!("../../../../kdl-examples/quorum-disk.kdl");
    let renamed = text.replace("cluster \"demo\"", "cluster \"shop\"");
    let parse = |text: &str| Config::parse("cluster.kdl", text).unwrap();
    assert!(of_voter(&parse(text), &parse(&renamed), None)[0].contains("records its name"));
    assert!(
        of_voter(
            &parse(text),
            &parse(&renamed.replace("disk-3f9a1c2e", "disk-1")),
            None
        )
        .is_empty()
    );

    let disk = ClusterStatus {
        node: "disk-3f9a1c2e".into(),
        ..ClusterStatus::default()
    };
    let voter = ClusterStatus {
        quorum_disks: vec![disk],
        ..ClusterStatus::default()
    };
    for (recorded, is_accepted) in [("demo", true), ("other", false)] {
        let mut voter = voter.clone();
        voter.quorum_disks[0].recorded_cluster = Some(recorded.into());
        let refusals = of_voter(&parse(&renamed), &parse(text), Some(&voter));
        assert_eq!(refusals.is_empty(), is_accepted);
    }
}
