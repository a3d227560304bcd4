use super::*;
use hotspare_daemon::identity;
use std::fs;

const CONFIG: &str = include_str!("../../../../kdl-examples/volume.kdl");

/// A node with the resource r0, whose disk and device are files.
struct Host(tempfile::TempDir);

impl Host {
    fn new() -> Host {
        let host = Host(tempfile::tempdir().unwrap());
        for (name, size) in [("disk", 16 << 20), ("device", 8 << 20)] {
            fs::File::create(host.path(name))
                .unwrap()
                .set_len(size)
                .unwrap();
        }
        host
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).display().to_string()
    }

    /// Answers every query but `broken`, and panics at any change.
    fn drbdadm(&self, broken: &str) -> impl Fn(&str, &str) -> Result<String> {
        move |verb, _| {
            ensure!(verb != broken, No, "drbdadm is broken");
            Ok(match verb {
                "sh-resources" => "r0".into(),
                "sh-dev" => self.path("device"),
                "sh-ll-dev" => self.path("disk"),
                "role" => "Secondary/Primary".into(),
                "dstate" => "UpToDate/UpToDate".into(),
                "get-gi" | "dump-md" => "4:0:0:0".into(),
                _ => panic!("`drbdadm {verb}` changes the resource"),
            })
        }
    }

    /// Returns a volume on the disk, with external metadata.
    fn volume(&self) -> LocalVolume {
        let me = identity::host_name().unwrap();
        let me = me.split('.').next().unwrap();
        let text = CONFIG.replace("alpha", me);
        let mut local = LocalVolume::new(&text, "data", None).unwrap();
        let place = local.volume.backings.get_mut(me).unwrap();
        place.path = self.path("disk").into();
        place.metadata = Some(self.path("metadata").into());
        local
    }
}

#[test]
fn unusable_external_metadata_is_refused_before_any_change() {
    let host = Host::new();
    fs::write(host.path("metadata"), "something else").unwrap();
    for first in [true, false] {
        let failure = convert(&host.drbdadm("none"), &host.volume(), first).unwrap_err();
        assert!(
            failure.message.contains(&host.path("metadata")),
            "{failure}"
        );
    }
}

#[test]
fn failing_query_stops_a_conversion() {
    let host = Host::new();
    for verb in ["sh-resources", "sh-ll-dev", "get-gi", "role"] {
        let failure = convert(&host.drbdadm(verb), &host.volume(), true).unwrap_err();
        assert!(failure.message.contains("is broken"), "{verb}: {failure}");
    }
}

#[test]
fn only_a_resource_that_is_down_is_left_out() {
    let host = Host::new();
    assert_eq!(describe_resources(&host.drbdadm("none")).unwrap().len(), 1);
    for verb in ["sh-resources", "role", "sh-dev", "sh-ll-dev", "dstate"] {
        assert!(describe_resources(&host.drbdadm(verb)).is_err(), "{verb}");
    }
    fs::remove_file(host.path("device")).unwrap();
    assert_eq!(describe_resources(&host.drbdadm("role")).unwrap(), []);
}

#[test]
fn content_of_unknown_length_gets_external_metadata() {
    for (tool, has_room) in [("mkfs.ext4", true), ("mkswap", false)] {
        let host = Host::new();
        cmd!(process::find_tool(tool).unwrap(), host.path("device"))
            .run()
            .unwrap();
        let found = describe_resources(&host.drbdadm("none")).unwrap();
        assert_eq!(found[0].has_room, has_room, "{tool}");
    }
}

#[test]
fn wiped_metadata_is_no_error() {
    let wiped = |verb: &str, _: &str| match verb {
        "dump-md" => Err(failure!(No, "drbdadm failed: No valid meta data found")),
        _ => Err(failure!(No, "drbdadm failed")),
    };
    assert!(!has_metadata(&wiped, "r0").unwrap());
}

#[test]
fn a_tiebreaker_is_no_outdated_disk() {
    for (states, expected) in [
        ("UpToDate/UpToDate", true),
        ("UpToDate/Diskless/UpToDate", true),
        ("UpToDate/UpToDate\nDiskless", true),
        ("UpToDate/Diskless", false),
        ("Diskless/UpToDate/UpToDate", false),
        ("UpToDate/Inconsistent/Diskless", false),
    ] {
        assert_eq!(is_in_sync(states), expected, "{states}");
    }
}
