//! The check before each start of a member.

use super::*;
use crate::Manifest;
use std::os::unix::fs::MetadataExt;

const FILE: &str = "volume/.hotspare-manifest";
const COPY: &str = "host/run/hotspare-gate/default.manifest";

impl Node {
    fn primary() -> Node {
        let mut node = Node::new();
        node.mount("volume", VOLUME_DEVICE);
        node.mkdir(&node.stored("old"));
        node
    }

    fn generation(&self, host: &str, version: &str) -> Spec {
        Spec {
            file: format!("/nix/store/{version}.json"),
            host: host.into(),
            versions: [("app".into(), version.into())].into(),
            ..self.spec("old")
        }
    }

    fn manifest(&self) -> Manifest {
        assert_eq!(self.read(FILE), self.read(COPY));
        serde_json::from_str(&self.read(FILE)).unwrap()
    }
}

#[test]
fn versions_are_recorded_once_and_outlive_their_module() {
    let node = Node::primary();
    let spec = node.generation("alpha", "2.9");
    node.accepts("start", &spec);
    assert_eq!(
        node.read(FILE),
        r#"{"versions":{"app":"2.9"},"node":"alpha","boot":"first"}"#
    );
    // The second link keeps the inode number from being reused.
    fs::hard_link(node.at(FILE), node.at("before")).unwrap();
    node.accepts("start", &spec);
    assert_eq!(fs::metadata(node.at(FILE)).unwrap().nlink(), 2);

    node.accepts("start", &node.generation("alpha", "2.10"));
    node.accepts(
        "start",
        &Spec {
            versions: BTreeMap::new(),
            ..node.generation("beta", "")
        },
    );
    assert_eq!(node.manifest().versions["app"], "2.10");
    assert_eq!(node.manifest().node, "beta");
}

#[test]
fn a_failover_never_lowers_a_version() {
    let node = Node::primary();
    node.accepts("start", &node.generation("alpha", "2.10"));
    node.remove(COPY);
    let older = node.generation("beta", "2.9");
    node.accepts("switch", &older);
    node.refuses(
        "start",
        &older,
        "app 2.9 is older than its data (2.10); deploy",
    );
    assert_eq!(node.manifest().versions["app"], "2.10");
}

#[test]
fn the_last_primary_lowers_a_version_in_the_same_boot_or_after_a_switch() {
    let node = Node::primary();
    let [old, new] = ["1", "2"].map(|version| node.generation("alpha", version));
    node.accepts("start", &new);
    node.accepts("start", &old);
    assert_eq!(node.manifest().versions["app"], "1");

    node.accepts("start", &new);
    node.boot("second");
    node.accepts("switch", &new);
    node.accepts("boot", &old);
    node.accepts("admit", &old);
    node.refuses("start", &old, "to roll back");
    node.accepts("switch", &old);
    node.accepts("start", &old);
    assert_eq!(node.manifest().versions["app"], "1");
}

#[test]
fn only_a_failure_to_raise_a_version_prevents_the_start() {
    let node = Node::primary();
    node.accepts("start", &node.generation("alpha", "1"));
    node.mkdir("volume/.hotspare-manifest.new");
    node.accepts("start", &node.generation("beta", "1"));
    node.refuses("start", &node.generation("beta", "2"), "cannot write");
    assert_eq!(node.manifest().node, "alpha");

    node.write(FILE, "{");
    node.refuses("start", &node.generation("alpha", "1"), "cannot read");
}

#[test]
fn nothing_is_written_to_a_data_directory_or_an_unmounted_volume() {
    let mut node = Node::new();
    let spec = node.generation("alpha", "1");
    node.accepts("start", &spec);
    node.mount("volume", VOLUME_DEVICE);
    let direct = Spec {
        directories: Vec::new(),
        layout: vec![node.at("volume")],
        is_root_data: true,
        ..spec
    };
    node.accepts("start", &direct);
    assert_eq!(fs::read_dir(node.at("volume")).unwrap().count(), 0);
}

#[test]
fn the_layout_ignores_waiting_and_dormant_directories() {
    let node = Node::primary();
    let spec = node.generation("alpha", "1");
    let both = vec![node.at("new"), node.at("old")];
    let grown = Spec {
        directories: both.clone(),
        layout: both,
        ..spec.clone()
    };
    node.accepts("start", &grown);
    assert_eq!(
        node.read("volume/.hotspare-layout"),
        format!("26.05\n{}\n", node.at("old"))
    );

    node.mkdir(&node.stored("new"));
    node.accepts("start", &grown);
    let other = Spec {
        state_version: "25.11".into(),
        ..spec
    };
    let moved = Spec {
        layout: vec![node.at("old/17")],
        ..other.clone()
    };
    node.refuses("start", &moved, "system.stateVersion");
    node.accepts("start", &other);
    node.accepts("start", &grown);
}

#[test]
fn a_refused_start_raises_no_version() {
    let node = Node::primary();
    node.accepts("start", &node.generation("alpha", "1"));
    let spec = Spec {
        uids: [("root".into(), 31000)].into(),
        services: vec!["nfs-server.service".into()],
        ..node.generation("alpha", "2")
    };
    node.refuses("start", &spec, "has the uid 0");
    assert_eq!(node.manifest().versions["app"], "1");
}

#[test]
fn the_reason_fits_in_a_report() {
    let node = Node::primary();
    let versions = |digit: &str| BTreeMap::from([("é".repeat(99), digit.repeat(30))]);
    let spec = Spec {
        versions: versions("1"),
        ..node.generation("alpha", "")
    };
    let manifest = Manifest {
        versions: versions("2"),
        node: "alpha".into(),
        boot: String::new(),
    };
    let reason = crate::manifest::behind(&spec, &node, &manifest).unwrap();
    assert!(
        reason.len() <= 200 && reason.ends_with("roll back"),
        "{reason}"
    );
}

#[test]
fn only_the_last_primary_may_have_older_packages() {
    let spec = |host, version: &str| {
        Spec::of_packages("default", host, [("wiki".into(), version.into())].into())
    };
    let manifest = Manifest {
        boot: "an earlier one".into(),
        ..spec("alpha", "2.0").manifest()
    };
    for (host, version, is_behind) in [
        ("beta", "1.9", true),
        ("beta", "2.0-pre-rc1", true),
        ("beta", "2.0", false),
        ("beta", "2.1", false),
        ("alpha", "1.9", false),
    ] {
        let reason = spec(host, version).behind(&manifest);
        assert_eq!(reason.is_some(), is_behind, "{host} {version}");
    }
}
