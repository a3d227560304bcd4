//! Pins the control protocol and the files in /run, which scripts and programs of other releases depend on.

use hotspare_ipc::status::links::LinkStatus;
use hotspare_ipc::status::volume::VolumeStatus;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{ControlReply, ControlRequest, FenceTest, GateExit, IncarnationJson, StopProof};
use hotspare_os::paths::{ARBITER, FENCE_TESTS, HEARTBEAT, LEASED, STALE};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::fmt::Debug;
use std::net::Ipv6Addr;

fn pinned<T: Serialize + DeserializeOwned + PartialEq + Debug>(text: &str, value: &T) {
    assert_eq!(serde_json::to_string(value).unwrap(), text);
    assert_eq!(&serde_json::from_str::<T>(text).unwrap(), value, "{text}");
}

fn proof(how: GateExit) -> StopProof {
    StopProof {
        incarnation_id: IncarnationJson {
            boot: "18446744073709551615".into(),
            nonce: "2".into(),
        },
        how,
    }
}

#[test]
fn request_format() {
    let (group, volume) = (|| "default".to_owned(), || "data".to_owned());
    let ended = |how, word: &str| {
        let incarnation_id = r#"{"boot":"18446744073709551615","nonce":"2"}"#;
        let text = format!(
            r#"{{"op":"emptied","group":"default","proof":{{"life":{incarnation_id},"how":"{word}"}}}}"#
        );
        pinned(
            &text,
            &ControlRequest::Emptied {
                group: group(),
                proof: proof(how),
            },
        );
    };
    ended(GateExit::Stopped, "stopped");
    ended(GateExit::Died, "died");
    ended(GateExit::Expired, "expired");
    for (text, ask) in [
        (r#"{"op":"status"}"#, ControlRequest::Status),
        (
            r#"{"op":"attach","group":"default","ask":true,"wait":false}"#,
            ControlRequest::Attach {
                group: group(),
                ask: true,
                wait: false,
            },
        ),
        (
            r#"{"op":"up","group":"default"}"#,
            ControlRequest::Up { group: group() },
        ),
        (
            r#"{"op":"give-up","group":"default"}"#,
            ControlRequest::GiveUp {
                group: group(),
                what: String::new(),
            },
        ),
        (
            r#"{"op":"give-up","group":"default","what":"a"}"#,
            ControlRequest::GiveUp {
                group: group(),
                what: "a".into(),
            },
        ),
        (
            r#"{"op":"switchover","group":"default","to":null}"#,
            ControlRequest::Switchover {
                group: group(),
                to: None,
            },
        ),
        (
            r#"{"op":"uplink","group":"default","good":true}"#,
            ControlRequest::Uplink {
                group: group(),
                good: true,
            },
        ),
        (
            r#"{"op":"unclaimed","group":"default","what":["a"]}"#,
            ControlRequest::Unclaimed {
                group: group(),
                what: vec!["a".into()],
                conflicts: Vec::new(),
            },
        ),
        (
            r#"{"op":"connections","group":"default"}"#,
            ControlRequest::Connections { group: group() },
        ),
        (
            r#"{"op":"fence","node":"beta"}"#,
            ControlRequest::Fence {
                node: "beta".into(),
            },
        ),
        (
            r#"{"op":"fenced","proof":"power"}"#,
            ControlRequest::Fenced {
                proof: Some("power".into()),
            },
        ),
        (
            r#"{"op":"volume","group":"default","volume":"data","born":true,"fit":false}"#,
            ControlRequest::Volume {
                group: group(),
                volume: volume(),
                born: true,
                stalled: false,
                fit: false,
            },
        ),
        (
            r#"{"op":"in-sync","group":"default","volume":"data","epoch":3,"wish":4,"set":["alpha"]}"#,
            ControlRequest::InSync {
                group: group(),
                volume: volume(),
                epoch: 3,
                set_request: 4,
                set: vec!["alpha".into()],
                noted: None,
            },
        ),
        (
            r#"{"op":"pause","on":true}"#,
            ControlRequest::Pause { on: true },
        ),
        (
            r#"{"op":"out","on":true}"#,
            ControlRequest::Out { on: true },
        ),
        (r#"{"op":"listen"}"#, ControlRequest::Listen),
        (r#"{"op":"reconfigure"}"#, ControlRequest::Reconfigure),
    ] {
        pinned(text, &ask);
    }
}

#[test]
fn reply_format() {
    let (acks, chosen) = (vec!["alpha".to_owned()], Vec::new());
    for (text, tell) in [
        (
            r#"{"is":"done","text":"a"}"#,
            ControlReply::Done { text: "a".into() },
        ),
        (
            r#"{"is":"held","epoch":3,"life":{"boot":"18446744073709551615","nonce":"2"}}"#,
            ControlReply::Held {
                epoch: 3,
                incarnation_id: proof(GateExit::Died).incarnation_id,
            },
        ),
        (
            r#"{"is":"refused","reason":"a","retry":true}"#,
            ControlReply::Refused {
                reason: "a".into(),
                retry: true,
            },
        ),
        (
            r#"{"is":"copies","epoch":3,"wish":4,"generation":"5","acks":["alpha"],"chosen":[]}"#,
            ControlReply::Copies {
                epoch: 3,
                set_request: 4,
                generation: "5".into(),
                acks,
                chosen,
                noted: None,
                may_fail_over: None,
            },
        ),
        (
            r#"{"is":"connections","all":[["192.0.2.10:80","192.0.2.3:4000"],["[::1]:80","[::2]:1"]]}"#,
            ControlReply::Connections {
                all: vec![
                    (([192, 0, 2, 10], 80).into(), ([192, 0, 2, 3], 4000).into()),
                    (
                        (Ipv6Addr::LOCALHOST, 80).into(),
                        (Ipv6Addr::from(2), 1).into(),
                    ),
                ],
            },
        ),
        (
            r#"{"is":"error","reason":"a","denied":false}"#,
            ControlReply::Error {
                reason: "a".into(),
                denied: false,
            },
        ),
    ] {
        pinned(text, &tell);
    }
}

/// Fields may be added to the status, but never removed or redefined.
#[test]
fn status_format() {
    let text = r#"{"is":"status","cluster":"demo","node":"alpha","config":"e","paused":false,
        "groups":[{"name":"default","role":"primary","state":"a","holder":"alpha","epoch":3,"lease_ms":2000,"left_ms":null,"quorum":true,
        "voters":[{"name":"beta","answering":true,"silent_ms":4}],
        "candidates":[{"name":"beta","ready":true,"holder":false,"silent_ms":null}],
        "addresses":["192.0.2.10/24@eth0"],"units":["nginx.service"],"copies":[],"if_this_node_died":"b","why":"c"}],
        "fences":[{"node":"beta","in_progress":false,"tested_seconds_ago":5,"errors":["d"]}]}"#;
    let read: ControlReply =
        serde_json::from_str(text).expect("the optional fields may be missing");
    let released = text
        .replace("in_progress", "shooting")
        .replace("tested_seconds_ago", "tried_s")
        .replace("errors", "wrong");
    assert_eq!(
        serde_json::from_str::<ControlReply>(&released).unwrap(),
        read
    );
    let ControlReply::Status(status) = &read else {
        panic!("{read:?}")
    };
    assert_eq!(
        (status.groups[0].epoch, status.groups[0].voters[0].silent_ms),
        (3, Some(4))
    );
    within(
        &serde_json::from_str(text).unwrap(),
        &serde_json::to_value(&read).unwrap(),
    );
}

/// Asserts that `text` parses, and that no key or value is lost when it is written again.
fn preserved<T: Serialize + DeserializeOwned>(text: &str) {
    let read: T = serde_json::from_str(text).unwrap();
    within(
        &serde_json::from_str(text).unwrap(),
        &serde_json::to_value(read).unwrap(),
    );
}

#[test]
fn voter_status_format() {
    preserved::<ClusterStatus>(
        r#"{"cluster":"demo","node":"witness","groups":[{"name":"a","joining":"fresh","waits_for":["alpha"]},
        {"name":"b","epoch":3,"recorded":"alpha","holder":null,"left_ms":null,"quarantine":true}]}"#,
    );
    preserved::<ClusterStatus>(
        r#"{"cluster":"demo","node":"witness","config":"e","config_differs":["beta"],"groups":[
        {"name":"a","refused":"other voters","reports":[],"served_ms":null},
        {"name":"b","joining":"returning","waits_for":[],"reports":[],"served_ms":null},
        {"name":"c","epoch":3,"recorded":"alpha","copies":["alpha"],"generation":"f","holder":"alpha","left_ms":9,
        "quarantine":false,"voter_change":"sealed","served_ms":1,"reachability":null,"reports":[
        {"node":"alpha","heard_ms":1,"condition":"leads","paused":false,"voters":["alpha"],"state":"leads","failed":null,
        "moved":{"from":"beta","ms":5,"out_ms":6},"catching_up":{"node":"beta","percent":7,"seconds_left":null}},
        {"node":"beta","heard_ms":1,"condition":"lacks","paused":true,"voters":[],"state":"a","moved":null,
        "failed":{"what":"a","ms":1,"retry_ms":2},"reasons":[{"cause":"out","effect":"ineligible","text":"a"}],
        "evidence":{"fence":"passed","votes":{"a":{"state":"written","ms":2},"b":{"state":"write-failed","errno":30}}}}]}]}"#,
    );
    let stateless = r#"{"cluster":"demo","node":"witness","groups":[{"name":"a"}]}"#;
    assert!(
        serde_json::from_str::<ClusterStatus>(stateless).is_err(),
        "a missing state is not an empty record"
    );
}

#[test]
fn link_and_volume_status_format() {
    preserved::<LinkStatus>(
        r#"{"peer":"beta","link":"disk","state":"suspect","was":"late","round_trip_usec":null,"loss_percent":3,
        "hears_us":true,"silent_ms":900}"#,
    );
    preserved::<VolumeStatus>(
        r#"{"volume":"data","group":"default","backing":"/a","bytes":1,"role":"primary","state":"a","epoch":2,"whole":true,
        "generation":"f","requests":0,"after_a_crash":0,"verifying":null,
        "copies":[{"node":"beta","connected":true,"joined":true,"counts":true,"differs":0,"resync":null}]}"#,
    );
}

/// Asserts that `new` contains everything in `old`.
fn within(old: &Value, new: &Value) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            old.iter().for_each(|(key, value)| {
                within(
                    value,
                    new.get(key).unwrap_or_else(|| panic!("{key} is gone")),
                )
            });
        }
        (Value::Array(old), Value::Array(new)) => {
            old.iter().zip(new).for_each(|(old, new)| within(old, new))
        }
        _ => assert_eq!(old, new),
    }
}

#[test]
fn files_in_run() {
    pinned(
        r#"{"life":{"boot":"18446744073709551615","nonce":"2"},"how":"stopped"}"#,
        &proof(GateExit::Stopped),
    );
    pinned(
        r#"{"at_s":1,"wrong":["a"]}"#,
        &FenceTest {
            at_s: 1,
            wrong: vec!["a".into()],
        },
    );
    let sockets = ["hotspare", "hotspare-arbiter", "hotspare-heartbeat"]
        .map(|name| format!("/run/{name}/control.sock"));
    assert_eq!(
        [LEASED, ARBITER, HEARTBEAT],
        sockets.each_ref().map(String::as_str)
    );
    assert_eq!(
        [FENCE_TESTS, STALE],
        ["/run/hotspare-fence", "/run/hotspare-stale"]
    );
}
