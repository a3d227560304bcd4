//! The import of a local directory, and the checks before it.

use super::*;
use hotspare_daemon::id_map::IdMap;
use std::os::unix::fs::PermissionsExt;

impl Node {
    /// Records a generation that binds `directory`.
    fn deploy(&self, directory: &str) {
        let groups = self.group_with(&[directory]);
        self.record(&groups, &[&self.at(directory)]);
        self.activate(&groups);
    }

    fn establish(&mut self, directory: &str) {
        self.established
            .insert(format!("bind {}", self.at(directory)));
    }

    fn import(&self, from: &str, to: &str) -> Result {
        self.import_to(from, &self.at(&self.stored(to)))
    }

    fn import_to(&self, from: &str, to: &str) -> Result {
        let root = self.at("volume");
        let import = crate::Import {
            from: self.at(from).into(),
            root: root.as_ref(),
            to: to.as_ref(),
            id_map: IdMap::default(),
        };
        import.stage(|from, to| cmd!("cp", "-aT", from, to).run().map(drop))?;
        import.finish()?;
        crate::discard_imports(root.as_ref())
    }
}

#[test]
fn waiting_is_never_refused() {
    let node = Node::new();
    for spec in [
        node.spec("old"),
        node.importing("old", "alpha"),
        node.importing("old", "beta"),
    ] {
        node.boot("next");
        for action in ["admit", "boot", "switch"] {
            node.accepts(action, &spec);
        }
    }
}

#[test]
fn what_is_unsafe_in_every_order_is_refused() {
    let mut node = Node::new();
    node.link("linked", "old");
    node.mkdir("disk");
    node.mount("disk", OTHER_DEVICE);
    node.link("old/media", "../disk");
    let renumbered = Spec {
        uids: [("root".into(), 31000)].into(),
        services: vec!["nfs-server.service".into()],
        ..node.spec("new")
    };
    for (spec, reason) in [
        (node.spec("linked"), "contains a symbolic link"),
        (node.spec("old/file"), "it is a file"),
        (node.spec("disk"), "another file system"),
        (node.explicit("disk"), "already a mount point"),
        (node.explicit("old"), "new mount would hide"),
        (node.importing("old", "alpha"), "not replicated"),
        (renumbered, "has the uid 0"),
    ] {
        for action in ["switch", "admit"] {
            node.refuses(action, &spec, reason);
        }
    }
}

#[test]
fn a_link_is_checked_only_before_this_node_imports() {
    let mut node = Node::new();
    node.link("old/media", "../disk");
    let spec = node.spec("old");
    node.accepts("boot", &spec);
    assert_contains(
        &spec.check_links(&node.at("old")).unwrap_err().message,
        "not replicated",
    );

    let spec = node.importing("old", "alpha");
    node.deploy("old");
    node.accepts("admit", &spec);
    node.refuses("boot", &spec, "not replicated");
    node.establish("old");
    node.accepts("boot", &spec);
}

#[test]
fn the_mounts_of_the_group_are_not_foreign_whatever_the_active_configuration_says() {
    let mut node = Node::new();
    let spec = Spec {
        explicit_mounts: vec![node.at("volume")],
        ..node.spec("old")
    };
    node.mount("volume", VOLUME_DEVICE);
    node.mount("old", VOLUME_DEVICE);
    node.activate("");
    node.write(
        "host/run/hotspare-gate/default.kdl",
        &cluster(&node.group_with(&[])),
    );
    node.refuses("switch", &spec, "already a mount point");
    node.write("host/run/hotspare-gate/default.open", "");
    node.accepts("switch", &spec);
    node.mount("old", OTHER_DEVICE);
    node.refuses("switch", &spec, "another file system");
}

#[test]
fn a_parent_replaces_its_subdirectory_only_without_other_data() {
    let mut node = Node::new();
    let spec = node.importing("media", "alpha");
    node.write("media/films/original", "data");
    node.write("media/song", "data");
    node.deploy("media/films");
    node.accepts("boot", &spec);
    node.establish("media/films");
    node.refuses("boot", &spec, "already has its subdirectory");
    node.remove("media/song");
    node.accepts("boot", &spec);
}

#[test]
fn a_directory_keeps_its_data_when_dynamic_user_changes() {
    let mut node = Node::new();
    node.mount("volume", VOLUME_DEVICE);
    let [public, private] = ["var/lib/app", "var/lib/private/app"].map(|it| node.spec(it));
    node.write("var/lib/app/file", "data");
    node.accepts("switch", &private);
    assert!(crate::has_data(
        node.at("var/lib/private/app").as_ref(),
        Some(&private)
    ));
    node.import("var/lib/private/app", "var/lib/private/app")
        .unwrap();
    assert_eq!(node.read(&node.stored("var/lib/private/app/file")), "data");
    node.accepts("start", &private);

    node.remove("var/lib/app");
    node.mkdir("var/lib/private/app");
    node.link("var/lib/app", "private/app");
    node.mount("var/lib/private/app", VOLUME_DEVICE);
    let public = Spec {
        state_version: "26.11".into(),
        ..public
    };
    node.accepts("switch", &public);
    node.accepts("start", &public);
    assert_eq!(
        node.read("volume/.hotspare-layout"),
        format!("26.11\n{}\n", node.at("var/lib/app"))
    );
}

#[test]
fn an_import_can_be_repeated_and_replaces_nothing() {
    let node = Node::new();
    node.write("volume/.hotspare-import/partial", "data");
    fs::set_permissions(node.at("old"), fs::Permissions::from_mode(0o750)).unwrap();
    node.import("old", "old").unwrap();
    node.write("old/file", "outdated");
    node.import("old", "old").unwrap();

    let stored = node.at(&node.stored("old"));
    assert!(hotspare_os::files::names(&stored).eq(["file"]));
    assert_eq!(node.read(&node.stored("old/file")), "data");
    assert_eq!(
        fs::metadata(stored).unwrap().permissions().mode() & 0o777,
        0o750
    );
    assert!(!node.exists("volume/.hotspare-import"));
}

#[test]
fn a_missing_directory_has_no_data_and_is_imported_empty() {
    let node = Node::new();
    node.write("empty/marker", "");
    for name in ["missing", "empty"] {
        assert!(!crate::has_data(node.at(name).as_ref(), None));
    }
    let to = node.at("volume/var/lib/private/app");
    node.import_to("missing", &to).unwrap();
    assert_eq!(fs::read_dir(to).unwrap().count(), 0);
    let private = fs::metadata(node.at("volume/var/lib/private")).unwrap();
    assert_eq!(private.permissions().mode() & 0o777, 0o700);
}

#[test]
fn a_directory_has_its_known_users_or_all_services() {
    let spec = Spec {
        services: strings(&["app.service", "db.service"]),
        users: [
            ("/var/lib/private/app".into(), strings(&["app.service"])),
            ("/srv/media".into(), Vec::new()),
        ]
        .into(),
        ..Spec::default()
    };
    for directory in ["/var/lib/app", "/var/lib/private/app/files"] {
        assert_eq!(spec.users(directory), ["app.service"]);
    }
    for directory in ["/srv/media", "/var/lib/apple"] {
        assert_eq!(spec.users(directory), spec.services);
    }
}
