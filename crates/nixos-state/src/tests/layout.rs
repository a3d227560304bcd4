//! The checks of what a volume records about its directories.

use super::*;

impl Node {
    /// Returns a primary whose volume is mounted on `root`.
    fn mounting(root: &str) -> Node {
        let mut node = Node::new();
        node.mkdir(root);
        node.mount(root, VOLUME_DEVICE);
        node
    }

    /// Returns a specification in which each directory has these services.
    fn using(&self, directories: &[(&str, &[&str])]) -> Spec {
        let users = directories
            .iter()
            .map(|(name, units)| (self.at(name), strings(units)));
        let users = BTreeMap::from_iter(users);
        Spec {
            directories: users.keys().cloned().collect(),
            layout: users.keys().cloned().collect(),
            services: users.values().flatten().cloned().collect(),
            users,
            ..self.spec("")
        }
    }

    /// Returns why `directory` may not be created on the volume.
    fn creation(&self, spec: &Spec, directory: &str) -> String {
        text(
            spec.check_new_directory(&self.at(directory))
                .map(|()| Vec::new()),
        )
    }
}

const DEFAULT_ROOT: &str = "srv/hotspare/data";

#[test]
fn a_volume_that_had_another_mount_point_gets_no_empty_directory() {
    let mut node = Node::mounting(DEFAULT_ROOT);
    let spec = Spec {
        root: node.at(DEFAULT_ROOT),
        ..node.using(&[("db", &["db.service"])])
    };
    node.write("srv/hotspare/data/17/PG_VERSION", "17");
    node.accepts("start", &spec);
    assert_contains(&node.creation(&spec, "db"), "another mount point");

    node.established.insert("db.service".into());
    for action in ["switch", "start"] {
        node.refuses(action, &spec, "another mount point");
    }
    let advice = node.creation(&spec, "db");
    cmd!("sh", "-c", advice.rsplit_once("primary: ").unwrap().1)
        .run()
        .unwrap();
    node.accepts("start", &spec);

    fs::rename(&spec.root, node.at("volume")).unwrap();
    let moved = node.using(&[("db", &["db.service"])]);
    assert_contains(&node.creation(&moved, "db"), "another mount point");
}

#[test]
fn data_that_the_generation_uses_is_not_from_another_mount_point() {
    let node = Node::mounting(DEFAULT_ROOT);
    let spec = Spec {
        root: node.at(DEFAULT_ROOT),
        bind_sources: vec![node.at("srv/hotspare/data/media")],
        ..node.using(&[("old", &["old.service"]), ("new", &["new.service"])])
    };
    for name in [
        "/lost+found/1",
        "/.hotspare-import/partial",
        "/media/film",
        &node.at("old/file"),
    ] {
        node.write(&format!("{DEFAULT_ROOT}{name}"), "data");
    }
    node.mkdir("srv/hotspare/data/var/lib");
    assert_eq!(node.creation(&spec, "new"), "");

    node.accepts("start", &spec);
    node.write("srv/hotspare/data/dump.sql", "data");
    assert_eq!(node.creation(&spec, "new"), "");
}

#[test]
fn a_directory_that_has_moved_is_not_replaced_with_an_empty_one() {
    let mut node = Node::mounting("volume");
    node.write(&node.stored("old/file"), "data");
    node.accepts("start", &node.using(&[("old", &["app.service"])]));
    let moved = node.using(&[("new", &["app.service"])]);
    let upgraded = Spec {
        state_version: "26.11".into(),
        ..moved.clone()
    };
    node.refuses("start", &upgraded, "system.stateVersion = \"26.05\"");

    // A reinstalled node holds the service back, and its start must not erase the evidence.
    node.accepts("start", &moved);
    assert_contains(&node.creation(&moved, "new"), "no longer used");
    node.established.insert("app.service".into());
    for action in ["switch", "start"] {
        node.refuses(action, &moved, "no longer used");
    }
    fs::rename(node.at(&node.stored("old")), node.at(&node.stored("new"))).unwrap();
    node.accepts("start", &moved);
}

#[test]
fn the_data_of_a_removed_module_does_not_block_another() {
    let mut node = Node::mounting("volume");
    node.established
        .extend(strings(&["wiki.service", "web.service"]));
    node.write(&node.stored("wiki/file"), "data");
    let wiki: (&str, &[&str]) = ("wiki", &["wiki.service", "web.service"]);
    let forum: (&str, &[&str]) = ("forum", &["forum.service", "web.service"]);
    node.accepts("start", &node.using(&[wiki]));
    for spec in [node.using(&[wiki, forum]), node.using(&[forum])] {
        assert_eq!(node.creation(&spec, "forum"), "");
        node.accepts("switch", &spec);
    }

    node.remove("volume/.hotspare-users");
    assert_contains(
        &node.creation(&node.using(&[forum]), "forum"),
        "no longer used",
    );
}

#[test]
fn a_volume_without_bind_mounts_keeps_its_layout_unless_its_root_is_the_only_data_directory() {
    let node = Node::mounting("volume");
    let direct = |directory| Spec {
        directories: Vec::new(),
        ..node.spec(directory)
    };
    node.accepts("start", &direct("volume"));
    assert_eq!(fs::read_dir(node.at("volume")).unwrap().count(), 0);
    node.accepts("start", &direct("volume/16"));
    let upgraded = Spec {
        state_version: "26.11".into(),
        ..direct("volume/17")
    };
    node.refuses("start", &upgraded, "system.stateVersion = \"26.05\"");
}

#[test]
fn a_database_does_not_start_with_the_empty_or_outdated_directory_of_another_version() {
    let node = Node::mounting("volume");
    let [old, new] = ["db/16", "db/17"].map(|data| Spec {
        layout: vec![node.at("db"), node.at(data)],
        ..node.spec("db")
    });
    let refuses = |spec: &Spec, current: &str| {
        for action in ["start", "boot"] {
            node.refuses(
                action,
                spec,
                &format!("current data in {},", node.at(current)),
            );
        }
    };
    node.write(&node.stored("db/16/PG_VERSION"), "16");
    node.accepts("start", &old);
    refuses(&new, "db/16");

    node.write(&node.stored("db/17/PG_VERSION"), "17");
    node.accepts("start", &new);
    refuses(&old, "db/17");
    node.remove("volume/.hotspare-layout");
    node.accepts("start", &old);
}
