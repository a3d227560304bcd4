//! The records of where each directory is stored.

use super::*;
use crate::locations::{self, GroupPlan, Plan};

const APP: &str = "/var/lib/app";
const PRIVATE: &str = "/var/lib/private/app";

impl Node {
    /// Returns a node on which the storage of these tests is in effect at once.
    fn with_established_storage() -> Node {
        let established = ["volume old", "volume new", "bind /var/lib/app"];
        Node {
            established: established.map(String::from).into(),
            ..Node::new()
        }
    }

    /// Returns the plan of a generation in which app.service uses `directories`.
    fn plan(&self, groups: &str, directories: &[&str]) -> Plan {
        let text = cluster(groups);
        let name = format!("{:x}.kdl", hotspare_config::digest(text.as_bytes()));
        self.write(&name, &text);
        let units = strings(&["app.service"]);
        let group = GroupPlan {
            units: units.clone(),
            trees: strings(directories),
        };
        Plan {
            host: "alpha".into(),
            configuration: self.at(&name).into(),
            directories: directories
                .iter()
                .map(|it| (it.to_string(), units.clone()))
                .collect(),
            enabled: units,
            groups: [("default".into(), group)].into(),
            ..Plan::default()
        }
    }

    pub(super) fn record(&self, groups: &str, directories: &[&str]) {
        locations::record(&self.plan(groups, directories), self).unwrap();
    }

    fn check(&self, groups: &str, directories: &[&str]) -> String {
        text(locations::check(&self.plan(groups, directories), self))
    }

    fn verify(&self, groups: &str, directories: &[&str]) -> String {
        text(locations::verify(
            &self.plan(groups, directories),
            self,
            "default",
        ))
    }

    #[track_caller]
    fn switch(&self, groups: &str, directories: &[&str]) {
        assert_eq!(self.check(groups, directories), "");
        self.record(groups, directories);
        assert_eq!(self.verify(groups, directories), "");
        assert_eq!(self.check(groups, directories), "");
    }

    /// Switches to a generation that has disabled app.service.
    fn disable(&self, groups: &str) {
        let plan = Plan {
            enabled: Vec::new(),
            ..self.plan(groups, &[])
        };
        assert_eq!(text(locations::check(&plan, self)), "");
        locations::record(&plan, self).unwrap();
    }
}

fn derived(volume: &str, directories: &[&str]) -> String {
    let root = format!("/srv/hotspare/{volume}");
    let binds = directories
        .iter()
        .map(|it| bind(&format!("{root}{it}"), it));
    group(volume, &(mount(&root) + &String::from_iter(binds)))
}

fn logical(path: &str) -> String {
    format!("lvm \"vg\" {{ mount \"{path}\" type=\"ext4\" lv=\"app\"; }}\n")
}

fn shared(device: &str) -> String {
    group("old", &mount(APP)).replace(
        "volume \"old\" {\nbacking \"/dev/old-disk\"",
        &format!("shared \"{device}\" {{"),
    )
}

fn follow_advice(refusal: &str) {
    let commands = refusal.lines().filter_map(|line| line.split_once(": rm "));
    for file in commands.flat_map(|(_, files)| files.split(' ')) {
        hotspare_os::files::remove(file.trim_matches('\'')).unwrap();
    }
}

#[test]
fn state_moves_to_no_other_storage_without_its_data() {
    let layouts = [
        group("old", &mount("/var/lib/app/")),
        group("old", &mount("/var/lib")),
        group("old", &(mount("/srv/old") + &bind("/srv/old/files", APP))),
        group("old", &logical(APP)),
        shared("/dev/disk/by-path/pci-0000:00:1f.2"),
        derived("old", &[APP]),
        derived("new", &[APP]),
    ];
    for before in &layouts {
        let node = Node::with_established_storage();
        node.switch(before, &[APP]);
        for after in layouts
            .iter()
            .chain([&String::new()])
            .filter(|it| *it != before)
        {
            assert_contains(&node.check(after, &[APP]), "the data of /var/lib/app is in");
        }
        assert_contains(&node.check("", &[]), "would start app.service without it");
        assert_contains(&node.verify("", &[]), "would start app.service without it");
    }
}

#[test]
fn records_have_the_released_format() {
    let node = Node::with_established_storage();
    let file = "host/var/lib/hotspare-gate/locations/:var:lib:app";
    node.switch(&derived("old", &[APP]), &[APP]);
    assert_eq!(
        node.read(file),
        "/var/lib/app\nold:/var/lib/app\napp.service\n/dev/old-disk\n"
    );
    // A record can lack the device.
    node.write(file, "/var/lib/app\nold/logs:\n\n");
    assert_contains(
        &node.check("", &[APP]),
        "is in / on the volume old/logs, but this configuration would use the local disk",
    );
}

#[test]
fn a_move_is_refused_after_a_generation_without_the_service_and_after_a_skipped_check() {
    let node = Node::with_established_storage();
    node.switch(
        &group("old", &(mount("/srv/old") + &bind("/srv/old/files", APP))),
        &[APP],
    );
    node.disable("");
    let moved = derived("new", &[APP]);
    node.record(&moved, &[APP]);
    for refusal in [node.check(&moved, &[APP]), node.verify(&moved, &[APP])] {
        assert_contains(
            &refusal,
            "in /files on the volume old, but this configuration would use /var/lib/app on the volume new",
        );
    }
    let mut plan = node.plan(&moved, &[APP]);
    plan.groups.get_mut("default").unwrap().trees = strings(&["/var/lib/other"]);
    assert_eq!(text(locations::verify(&plan, &node, "default")), "");

    follow_advice(&node.check(&moved, &[APP]));
    node.switch(&moved, &[APP]);
}

#[test]
fn a_mount_below_a_state_directory_counts() {
    let node = Node::with_established_storage();
    node.switch(&group("old", &mount("/var/lib/app/files")), &[APP]);
    assert_contains(
        &node.check(&derived("new", &[APP]), &[APP]),
        "the data of /var/lib/app/files",
    );
}

#[test]
fn a_mount_point_can_move_with_its_service_but_not_to_another_volume() {
    let node = Node::with_established_storage();
    let before = group("old", &mount("/srv/old"));
    node.switch(&before, &["/srv/old/app"]);
    let refusal = node.check(&(before.clone() + &derived("new", &[APP])), &[APP]);
    assert_contains(&refusal, "would start app.service without it");
    assert_eq!(
        node.check(
            &before.replace("group \"old\"", "group \"web\""),
            &["/srv/old/app"]
        ),
        ""
    );
    node.switch(&group("old", &mount("/srv/web")), &["/srv/web/app"]);
}

#[test]
fn a_volume_can_be_renamed_if_it_keeps_its_backing_on_this_node() {
    let node = Node::with_established_storage();
    let with_backing = |name, device| {
        group(
            name,
            &format!("backing \"{device}\" node=\"alpha\"\n{}", logical(APP)),
        )
    };
    node.switch(&with_backing("old", "/dev/vdc"), &[APP]);
    assert_eq!(node.check(&with_backing("old", "/dev/vde"), &[APP]), "");
    assert_contains(
        &node.check(&with_backing("new", "/dev/vde"), &[APP]),
        "on the volume old/app",
    );
    node.switch(&with_backing("new", "/dev/vdc"), &[APP]);
    node.switch(&with_backing("old", "/dev/vdc"), &[APP]);
}

#[test]
fn a_shared_disk_can_be_given_by_another_of_its_names() {
    let node = Node::with_established_storage();
    node.switch(&shared("/dev/null"), &[APP]);
    assert_eq!(node.check(&shared("/dev/../dev/null"), &[APP]), "");
    assert_contains(
        &node.check(&shared("/dev/zero"), &[APP]),
        "the data of /var/lib/app",
    );
}

#[test]
fn a_service_does_not_arrive_from_a_group_of_other_nodes_without_its_data() {
    let node = Node::with_established_storage();
    let elsewhere = node.plan(&group("old", &mount(APP)).replace("alpha", "beta"), &[]);
    locations::record(
        &Plan {
            listed: strings(&["old:app"]),
            ..elsewhere
        },
        &node,
    )
    .unwrap();
    let check = |listed| {
        let plan = Plan {
            local_names: strings(&["app"]),
            listed: strings(listed),
            ..node.plan(&derived("new", &[APP]), &[APP])
        };
        text(locations::check(&plan, &node))
    };
    assert_eq!(check(&["old:app", "new:app"]), "");
    assert_contains(&check(&["new:app"]), "on the storage of group old");
    follow_advice(&check(&["new:app"]));
    assert_eq!(check(&["new:app"]), "");
}

#[test]
fn the_mounts_of_a_node_without_records_count() {
    let before = group("old", &mount(APP));
    for active in [
        before.clone(),
        before.replace("volume \"old\"", "volume old"),
    ] {
        let node = Node::new();
        node.activate(&active);
        assert_eq!(
            node.check(&before.replace("volume \"old\"", "volume \"new\""), &[APP]),
            ""
        );
        let moved = derived("new", &[APP]);
        assert_contains(&node.check(&moved, &[APP]), "on the volume old");
        follow_advice(&node.check(&moved, &[APP]));
        node.switch(&moved, &[APP]);
    }
}

#[test]
fn a_volume_that_was_a_block_device_does_not_get_the_default_mount_point() {
    let node = Node::with_established_storage();
    let raw = group("old", "");
    node.activate(&raw);
    let mounted = derived("old", &[]);
    assert_contains(&node.check(&mounted, &[]), "used as a block device");
    assert_eq!(node.check(&(raw + &derived("new", &[APP])), &[APP]), "");
    assert_eq!(node.check(&group("old", &mount("/srv/old")), &[]), "");
    // The volume also has no mount point after the removal of the last module.
    node.record(&mounted, &[]);
    assert_eq!(node.check(&mounted, &[]), "");
}

#[test]
fn a_rollback_is_free_until_the_directory_is_established() {
    for (groups, part) in [
        (derived("old", &[APP]), "bind /var/lib/app"),
        (group("old", &mount(APP)), "volume old"),
    ] {
        let mut node = Node::new();
        node.switch(&groups, &[APP]);
        assert_eq!(node.check("", &[APP]), "");
        assert_eq!(node.verify("", &[]), "");
        node.established.insert(part.into());
        assert_contains(&node.check("", &[]), "would start app.service without it");

        // Dormant data keeps its record, and can be used again.
        node.disable("");
        node.established.clear();
        assert_contains(&node.check("", &[]), "would start app.service without it");
        node.switch(&groups, &[APP]);
        assert_contains(
            &node.check(&derived("new", &[APP]), &[APP]),
            "on the volume old",
        );

        locations::forget(&node, &strings(&[PRIVATE])).unwrap();
        node.switch("", &[]);
    }
}

#[test]
fn a_rollback_drops_the_pending_record() {
    let mut node = Node::new();
    node.switch(&derived("old", &[APP]), &[APP]);
    node.switch("", &[]);
    node.established.insert("bind /var/lib/app".into());
    node.switch(&derived("new", &[APP]), &[APP]);
}

#[test]
fn a_record_follows_dynamic_user() {
    let node = Node::with_established_storage();
    node.switch(&derived("old", &[APP]), &[APP]);
    for (directory, other) in [(PRIVATE, APP), (APP, PRIVATE)] {
        node.switch(&derived("old", &[directory]), &[directory]);
        let moved = derived("new", &[other]);
        assert_contains(&node.check(&moved, &[other]), "on the volume old");
    }
    let moved = derived("new", &[PRIVATE]);
    follow_advice(&node.check(&moved, &[PRIVATE]));
    node.switch(&moved, &[PRIVATE]);
}
