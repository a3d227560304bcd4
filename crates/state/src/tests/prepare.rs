//! The import and the layout, without `defaults`.

use super::*;
use std::os::unix::fs::PermissionsExt;

#[test]
fn a_volume_that_had_another_mount_point_gets_no_empty_directories() {
    let node = Node::new();
    let spec = Spec {
        root: node.at("srv/hotspare/data"),
        ..node.spec("old")
    };
    node.mkdir("srv/hotspare/data/17");
    node.refuses("prepare", &spec, "another mount point");
    node.remove("srv/hotspare/data/17");
    node.mkdir("srv/hotspare/data/lost+found");
    node.accepts("prepare", &spec);

    fs::rename(&spec.root, node.at("volume")).unwrap();
    node.refuses("prepare", &node.spec("new"), "another mount point");
    // A volume that was only renamed has all its directories.
    node.accepts(
        "prepare",
        &Spec {
            volume: "large".into(),
            ..node.spec("old")
        },
    );
}

#[test]
fn a_group_does_not_start_with_another_file_system_on_a_state_directory() {
    let mut node = Node::new();
    node.mount("old", OTHER_DEVICE);
    node.mkdir(&node.stored("old"));
    node.refuses("prepare", &node.spec("old"), "another file system");
    node.remove(&node.stored("old"));
    node.link(&node.stored("old"), &node.at("old"));
    node.accepts("prepare", &node.spec("old"));
}

#[test]
fn only_the_named_node_imports_and_stops_its_services_meanwhile() {
    let mut node = Node::new();
    fs::set_permissions(node.at(""), fs::Permissions::from_mode(0o710)).unwrap();
    node.set_state("app.service", "active");
    node.refuses(
        "prepare",
        &node.importing("old", "beta"),
        "not been imported from beta",
    );
    let services = strings(&["app.service", "job.service"]);
    node.accepts(
        "prepare",
        &Spec {
            services,
            ..node.importing("old", "alpha")
        },
    );

    assert_eq!(node.read(&node.stored("old/file")), "data");
    let parent = fs::metadata(node.at(&node.stored(""))).unwrap();
    assert_eq!(parent.permissions().mode() & 0o777, 0o710);
    assert_eq!(
        *node.jobs.borrow(),
        [
            "stop app.service",
            "start --no-block nixos-modules-default.target app.service"
        ]
    );
    assert_eq!(
        node.read("volume/.hotspare-layout"),
        format!("26.05\n{}\n", node.at("old"))
    );
    assert_eq!(
        node.read("volume/.hotspare-mount"),
        format!("{}\n", node.at("volume"))
    );
}

#[test]
fn a_standby_waits_for_the_import_even_if_import_from_is_removed_too_early() {
    for leaves_group in [false, true] {
        let node = Node::new();
        let spec = node.spec("old");
        node.accepts("supersede", &node.importing("old", "beta"));
        node.accepts("supersede", &spec);
        node.refuses("prepare", &spec, "not been imported from beta");
        if leaves_group {
            node.accepts("supersede", &node.spec("new"));
        } else {
            node.accepts("prepare", &node.importing("old", "alpha"));
        }
        node.accepts("prepare", &spec);
    }
}

#[test]
fn no_node_starts_after_a_refused_import_until_import_from_is_removed() {
    let node = Node::new();
    node.mkdir(&node.stored("old"));
    for host in ["alpha", "beta"] {
        let spec = Spec {
            host: host.into(),
            ..node.importing("old", "alpha")
        };
        node.refuses("prepare", &spec, "already has");
    }
    node.accepts("boot", &node.spec("old"));
    node.write("other/file", "data");
    node.refuses("boot", &node.spec("other"), "would hide");
    node.accepts("prepare", &node.spec("old"));
}

#[test]
fn a_directory_that_has_moved_is_not_replaced_with_an_empty_one() {
    let node = Node::new();
    node.accepts("prepare", &node.spec("old"));
    let upgraded = Spec {
        state_version: "26.11".into(),
        ..node.spec("new")
    };
    node.refuses("prepare", &upgraded, "system.stateVersion = \"26.05\"");
    node.refuses("prepare", &node.spec("new"), "no longer used");
    fs::rename(node.at(&node.stored("old")), node.at(&node.stored("new"))).unwrap();
    node.accepts("prepare", &node.spec("new"));
}

#[test]
fn a_directory_that_the_volume_has_lost_is_imported_again_only_on_request() {
    let node = Node::new();
    node.accepts("prepare", &node.importing("old", "alpha"));
    node.remove(&node.stored("old"));
    node.refuses("prepare", &node.spec("old"), "has disappeared");
    assert!(!node.exists(&node.stored("old")));
    node.accepts("prepare", &node.importing("old", "alpha"));
    assert!(node.exists(&node.stored("old/file")));
}

#[test]
fn a_volume_without_bind_mounts_keeps_its_layout_unless_its_root_is_the_only_data_directory() {
    let node = Node::new();
    let direct = |directory| Spec {
        directories: Vec::new(),
        ..node.spec(directory)
    };
    node.accepts("prepare", &direct("volume"));
    assert_eq!(fs::read_dir(node.at("volume")).unwrap().count(), 0);
    node.accepts("prepare", &direct("volume/16"));
    let upgraded = Spec {
        state_version: "26.11".into(),
        ..direct("volume/17")
    };
    node.refuses("prepare", &upgraded, "system.stateVersion = \"26.05\"");
}

#[test]
fn a_database_does_not_start_with_the_empty_or_outdated_directory_of_another_version() {
    let mut node = Node::new();
    let [old, new] = ["db/16", "db/17"].map(|data| Spec {
        layout: vec![node.at("db"), node.at(data)],
        ..node.spec("db")
    });
    node.accepts("prepare", &old);
    node.write(&node.stored("db/16/PG_VERSION"), "16");
    for action in ["prepare", "boot"] {
        node.refuses(
            action,
            &new,
            &format!("current data in {},", node.at("db/16")),
        );
    }

    node.write(&node.stored("db/17/PG_VERSION"), "17");
    node.accepts("boot", &new);
    node.mount("volume", VOLUME_DEVICE);
    node.set_state("hotspare-state-default.service", "active");
    node.accepts("supersede", &new);
    for action in ["prepare", "boot"] {
        node.refuses(
            action,
            &old,
            &format!("current data in {},", node.at("db/17")),
        );
    }
    node.accepts("prepare", &new);
    node.remove("volume/.hotspare-layout");
    node.accepts("prepare", &old);
}

#[test]
fn a_directory_does_not_stay_in_the_place_of_the_link_that_dynamic_user_needs() {
    let node = Node::new();
    let spec = node.spec("var/lib/private/app");
    node.write("var/lib/app/file", "data");
    node.refuses(
        "boot",
        &spec,
        &format!("replace {} with a link", node.at("var/lib/app")),
    );
    node.accepts("prepare", &spec);

    node.remove("var/lib/app/file");
    node.mkdir("var/lib/app/empty");
    node.accepts("boot", &spec);
    node.accepts("prepare", &spec);
    assert!(!node.exists("var/lib/app"));

    node.link("var/lib/app", "../../old");
    node.accepts("boot", &spec);
    node.accepts("prepare", &spec);
    assert!(node.exists("var/lib/app/file"));
}
