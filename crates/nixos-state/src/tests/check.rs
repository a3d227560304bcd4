//! The checks before a switch and at boot.

use super::*;
use std::os::unix::fs::MetadataExt;

#[test]
fn a_boot_hides_no_data_unless_the_switch_has_passed() {
    let node = Node::new();
    let other = Spec {
        file: "other".into(),
        ..node.spec("new")
    };
    node.accepts("switch", &other);
    for action in ["switch", "admit"] {
        node.refuses(action, &node.explicit("old"), "would hide");
    }
    node.refuses("switch", &node.explicit("old"), "--act unprotect");
    for action in ["boot", "dry-activate"] {
        node.accepts(action, &node.spec("new"));
        node.refuses("admit", &node.explicit("old"), "stays offline");
    }
    node.accepts("switch", &node.spec("new"));
    node.accepts("admit", &node.explicit("old"));
}

#[test]
fn a_boot_checks_a_new_explicit_mount_and_refuses_one_on_a_late_disk() {
    let node = Node::new();
    let spec = node.explicit("old");
    node.refuses("boot", &spec, "new mount would hide");
    node.activate(&group("data", &mount(&node.at("old"))));
    node.refuses("admit", &spec, "new mount would hide");
    node.write(
        "host/etc/fstab",
        &format!("/dev/vda / ext4 rw\n/dev/vdc {} ext4 nofail\n", node.at("")),
    );
    node.refuses("admit", &spec, "is not mounted yet");
    node.record(&group("data", &mount(&node.at("old"))), &[]);
    node.accepts("admit", &spec);
}

#[test]
fn the_copies_of_tmpfiles_rules_are_not_data_until_they_change() {
    let node = Node::new();
    let files = ["acl", "upload/index"];
    for name in files {
        node.write(&format!("package/{name}"), "default");
        node.write(&format!("installed/{name}"), "default");
    }
    let copy = |name| {
        (
            node.at(&format!("installed/{name}")),
            node.at(&format!("package/{name}")),
        )
    };
    let spec = Spec {
        tmpfiles_copies: vec![copy("acl"), copy("upload")],
        ..node.explicit("installed")
    };
    for action in ["boot", "admit"] {
        node.accepts(action, &spec);
        for name in files.map(|name| format!("installed/{name}")) {
            node.write(&name, "changed");
            node.refuses(action, &spec, "would hide");
            node.write(&name, "default");
        }
        for name in ["installed/page", "installed/upload/photo"] {
            node.write(name, "data");
            node.refuses(action, &spec, "would hide");
            node.remove(name);
        }
    }
}

#[test]
fn without_a_state_volume_hidden_data_and_another_id_are_refused() {
    let node = Node::new();
    let shared = |directory| Spec {
        root: String::new(),
        volume: String::new(),
        ..node.explicit(directory)
    };
    let spec = Spec {
        uids: [("root".into(), 31000)].into(),
        ..shared("old")
    };
    node.refuses("boot", &spec, "new mount would hide");
    let advice = format!(
        "usermod -u 31000 root; chown -hR --from=0 31000 {}",
        node.at("old")
    );
    node.refuses("boot", &spec, &advice);
    node.accepts("boot", &shared("new"));
}

#[test]
fn an_account_keeps_its_id_unless_the_volume_stores_another_than_the_configured_one() {
    let node = Node::new();
    let spec = Spec {
        uids: [("root".into(), 31000)].into(),
        ..node.spec("old")
    };
    node.accepts("boot", &spec);

    let active = "host/etc/hotspare/state/default.json";
    node.write(active, r#"{"uids":{"root":31000}}"#);
    node.accepts("boot", &spec);
    node.write(active, r#"{"uids":{"root":993}}"#);
    node.refuses("boot", &spec, "users.users.root.uid = 993;");
}

/// Returns a node on which the account `media` owns the files of the test.
fn node_with_media() -> (Node, u32) {
    let node = Node::new();
    let uid = fs::metadata(node.at("old/file")).unwrap().uid();
    node.write(
        "host/etc/passwd",
        &format!("media:x:{uid}:0:::\nidle:x:7:0:::\n"),
    );
    (node, uid)
}

#[test]
fn the_files_of_an_account_with_an_allocated_id_are_imported_only_if_it_joins_the_group() {
    let (node, uid) = node_with_media();
    let declaring = |id| Spec {
        system_users: [("idle".into(), None), ("media".into(), id)].into(),
        ..node.spec("old")
    };
    let spec = declaring(None);
    node.refuses("boot", &spec, r#"default.accounts = [ "media" ];"#);
    node.refuses("boot", &declaring(Some(uid + 1)), "has files of media,");
    node.accepts("boot", &declaring(Some(uid)));

    let joined = Spec {
        uids: [("media".into(), 31000)].into(),
        ..declaring(Some(31000))
    };
    node.accepts("boot", &joined);
    let of_container = Spec {
        guest_directories: vec![node.at("old")],
        ..spec
    };
    node.accepts("boot", &of_container);
}

#[test]
fn an_account_neither_joins_nor_leaves_if_its_stored_files_would_change_their_owner() {
    let (mut node, uid) = node_with_media();
    node.mount("volume", VOLUME_DEVICE);
    let joining = Spec {
        uids: [("media".into(), 31000)].into(),
        ..node.spec("new")
    };
    let leaving = Spec {
        system_users: [("media".into(), None)].into(),
        ..node.spec("new")
    };
    let active = "host/etc/hotspare/state/default.json";
    let with_media = format!(r#"{{"uids":{{"media":{uid}}}}}"#);
    node.accepts("boot", &joining);
    node.write(active, &with_media);
    node.accepts("boot", &leaving);

    node.write(&format!("{}/sub/file", node.stored("new")), "data");
    node.refuses("boot", &leaving, r#"accounts = [ "media" ];"#);
    node.write(active, "{}");
    node.refuses("boot", &joining, &format!(".media.uid = {uid};"));
}

#[test]
fn an_id_is_not_given_to_a_second_account() {
    let node = Node::new();
    let spec = Spec {
        gids: [("app".into(), 0)].into(),
        ..node.spec("new")
    };
    node.refuses(
        "boot",
        &spec,
        "the ID 0 of app belongs to root in /etc/group",
    );
}

#[test]
fn the_files_of_a_disabled_service_keep_their_owner() {
    let node = Node::new();
    let owner = fs::metadata(node.at("old/file")).unwrap();
    for (kind, former, prefix) in [("uid", owner.uid(), ""), ("gid", owner.gid(), ":")] {
        let with_account = |mut spec: Spec| {
            let ids = if kind == "uid" {
                &mut spec.uids
            } else {
                &mut spec.gids
            };
            ids.insert("removed".into(), 31000);
            spec
        };
        let map = format!("host/var/lib/nixos/{kind}-map");
        node.write(&map, &format!(r#"{{"a-removed":7,"removed":{former}}}"#));
        let spec = with_account(node.importing("old", "alpha"));
        node.refuses("boot", &spec, &format!(".removed.{kind} = {former};"));
        node.refuses(
            "boot",
            &spec,
            &format!("run: chown -hR --from={prefix}{former} {prefix}31000 "),
        );
        node.accepts("boot", &with_account(node.spec("new")));
        node.write(&map, r#"{"removed":31001}"#);
        node.accepts("boot", &spec);
    }
}

#[test]
fn a_configuration_of_a_later_release_still_names_its_mounts() {
    let node = Node::new();
    let text = format!("future\n{}", mount(&node.at("old")));
    node.write("host/etc/hotspare/cluster.kdl", &text);
    node.accepts("switch", &node.explicit("old"));
}

#[test]
fn a_node_that_becomes_a_candidate_does_not_hide_its_data() {
    let node = Node::new();
    node.activate(&group("data", &mount(&node.at("old"))).replace("alpha", "beta"));
    node.refuses("boot", &node.explicit("old"), "new mount would hide");
    node.accepts(
        "boot",
        &Spec {
            host: "beta".into(),
            ..node.explicit("old")
        },
    );
}

#[test]
fn a_link_that_leads_out_of_the_state_is_not_imported() {
    let node = Node::new();
    let mut spec = node.importing("old", "alpha");
    node.link("old/inside", "file");
    node.link("old/media", "../disk");
    node.refuses("boot", &spec, &format!("leads to {},", node.at("disk")));
    node.accepts("boot", &node.importing("old", "beta"));
    spec.link_targets = vec![node.at("disk"), "/run".into()];
    node.accepts("boot", &spec);

    let detour = node.at("detour");
    node.link("detour", "old/file");
    for (target, destination) in [
        (&*detour, &*detour),
        ("../detour", &detour),
        ("/run/media/disk", "/run/media/disk"),
    ] {
        node.remove("old/media");
        node.link("old/media", target);
        node.refuses("boot", &spec, &format!("leads to {destination},"));
    }
}

#[test]
fn a_boot_checks_the_destination_of_a_link_without_accessing_it() {
    let node = Node::new();
    node.mkdir("nas");
    node.link("nas/films", "../disk");
    node.link("old/media", "../nas/films");
    let mut spec = node.importing("old", "alpha");
    node.refuses(
        "admit",
        &spec,
        &format!("leads to {},", node.at("nas/films")),
    );
    spec.link_targets = vec![node.at("nas")];
    node.accepts("admit", &spec);
    node.refuses("boot", &spec, &format!("leads to {},", node.at("disk")));
}

#[test]
fn a_link_to_the_root_of_a_container_counts_but_not_one_inside_it() {
    let node = Node::new();
    for root in [
        "machines/shop",
        "docker/overlay2/1/diff",
        "containers/snapshots/7/fs",
    ] {
        node.mkdir(&format!("var/lib/{root}"));
        node.link(&format!("var/lib/{root}/data"), "/srv/inside");
    }
    node.link("var/lib/machines/wiki", "/srv/wiki");
    let refusal = node.run("boot", &node.importing("var/lib", "alpha"));
    assert_contains(&refusal, "leads to /srv/wiki,");
    assert!(!refusal.contains("inside"), "{refusal}");
}

#[test]
fn the_advice_for_a_linked_directory_does_not_rely_on_a_link_that_other_nodes_lack() {
    let node = Node::new();
    node.link("linked", "old");
    let refusal = node.run("boot", &node.spec("linked"));
    assert_contains(&refusal, &format!("use {}", node.at("old")));
    assert!(!refusal.contains("exclude"), "{refusal}");
    node.refuses("boot", &node.spec("old/file"), "exclude");
}
