//! Runs the actions on temporary directories.

mod check;
mod import;
mod layout;
mod locations;
mod manifest;

use crate::host::Host;
use crate::{Refusals, Spec};
use hotspare_config::parts::Parts;
use hotspare_os::{paths, prelude::*};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

const VOLUME_DEVICE: u64 = 1;
const OTHER_DEVICE: u64 = 2;

/// A node with an empty `volume` and a local directory `old` that has data.
struct Node {
    work: tempfile::TempDir,
    mounts: BTreeMap<PathBuf, u64>,
    established: Parts,
}

impl Host for Node {
    fn path(&self, path: &str) -> PathBuf {
        self.at(&format!("host{path}")).into()
    }

    fn mounted_device(&self, path: &Path) -> Option<u64> {
        self.mounts.get(path).copied()
    }

    fn established(&self, _group: &str) -> Parts {
        self.established.clone()
    }
}

impl Node {
    fn new() -> Node {
        let node = Node {
            work: tempfile::tempdir().unwrap(),
            mounts: BTreeMap::new(),
            established: Parts::new(),
        };
        node.mkdir("volume");
        node.mkdir("host/run/hotspare-gate");
        node.write("old/file", "data");
        node.write("host/etc/passwd", "root:x:0:0::/root:/bin/sh\n");
        node.write("host/etc/group", "root:x:0:\n");
        node.boot("first");
        node
    }

    /// Returns the absolute path of `name`.
    fn at(&self, name: &str) -> String {
        format!(
            "{}/{name}",
            self.work.path().canonicalize().unwrap().display()
        )
    }

    /// Returns the name under which the volume stores the directory `name`.
    fn stored(&self, name: &str) -> String {
        format!("volume{}", self.at(name))
    }

    fn exists(&self, name: &str) -> bool {
        Path::new(&self.at(name)).exists()
    }

    fn mkdir(&self, name: &str) {
        fs::create_dir_all(self.at(name)).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        self.mkdir(name.rsplit_once('/').map_or("", |(parent, _)| parent));
        fs::write(self.at(name), text).unwrap();
    }

    fn link(&self, name: &str, target: &str) {
        std::os::unix::fs::symlink(target, self.at(name)).unwrap();
    }

    fn remove(&self, name: &str) {
        let path = self.at(name);
        fs::remove_file(&path)
            .or_else(|_| fs::remove_dir_all(&path))
            .unwrap();
    }

    fn mount(&mut self, name: &str, device: u64) {
        self.mounts.insert(self.at(name).into(), device);
    }

    fn boot(&self, id: &str) {
        self.write("host/proc/sys/kernel/random/boot_id", &format!("{id}\n"));
        let _ = fs::remove_file(self.path("/run/hotspare-checked-default"));
    }

    /// Makes `groups` the active configuration.
    fn activate(&self, groups: &str) {
        self.write(&format!("host{}", paths::CONFIG), &cluster(groups));
    }

    /// Returns a group that binds `directories` from the volume.
    fn group_with(&self, directories: &[&str]) -> String {
        let mut lines = mount(&self.at("volume"));
        for name in directories {
            lines += &bind(&self.at(&self.stored(name)), &self.at(name));
        }
        group("data", &lines)
    }

    /// Returns the specification of alpha for one derived directory.
    fn spec(&self, directory: &str) -> Spec {
        Spec {
            file: "/nix/store/spec.json".into(),
            group: "default".into(),
            host: "alpha".into(),
            volume: "data".into(),
            root: self.at("volume"),
            state_version: "26.05".into(),
            directories: vec![self.at(directory)],
            layout: vec![self.at(directory)],
            ..Spec::default()
        }
    }

    fn importing(&self, directory: &str, source: &str) -> Spec {
        let import_from = Some(source.into());
        Spec {
            import_from,
            ..self.spec(directory)
        }
    }

    /// Returns a specification with only an explicit mount point.
    fn explicit(&self, directory: &str) -> Spec {
        Spec {
            directories: Vec::new(),
            explicit_mounts: vec![self.at(directory)],
            ..self.spec(directory)
        }
    }

    /// Runs an action, or `check` for an action of switch-to-configuration, and returns its refusals.
    fn run(&self, action: &str, spec: &Spec) -> String {
        text(match action {
            "admit" => crate::check::admit(spec, self),
            "start" => crate::manifest::before_start(spec, self),
            switch => crate::check::before_switch(spec, self, switch),
        })
    }

    #[track_caller]
    fn accepts(&self, action: &str, spec: &Spec) {
        assert_eq!(self.run(action, spec), "", "{action}");
    }

    #[track_caller]
    fn refuses(&self, action: &str, spec: &Spec, reason: &str) {
        assert_contains(&self.run(action, spec), reason);
    }
}

fn text(result: Result<Refusals>) -> String {
    let refusals = result.unwrap_or_else(|failure| vec![failure]);
    Vec::from_iter(refusals.iter().map(Failure::to_string)).join("\n")
}

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    assert!(text.contains(part), "expected {part:?} in {text:?}");
}

fn strings(items: &[&str]) -> Vec<String> {
    items.iter().map(|it| it.to_string()).collect()
}

/// Returns a valid configuration with `groups`.
fn cluster(groups: &str) -> String {
    let example = include_str!("../../../tests/nixos/golden/two-groups/etc/hotspare/cluster.kdl");
    let nodes = example.split("group ").next().unwrap();
    let text = format!("{nodes}group \"lock\" {{ candidates \"alpha\" \"beta\"; }}\n{groups}");
    hotspare_config::Config::parse("cluster.kdl", &text)
        .unwrap_or_else(|it| panic!("{}", it.render(false)));
    text
}

/// Returns a group with one volume of the same name.
fn group(name: &str, lines: &str) -> String {
    format!(
        "group \"{name}\" {{\ncandidates \"alpha\" \"witness\"\nunit \"{name}.service\"\n\
         volume \"{name}\" {{\nbacking \"/dev/{name}-disk\"\n{lines}}}\n}}\n"
    )
}

fn mount(path: &str) -> String {
    format!("mount \"{path}\" type=\"ext4\"\n")
}

fn bind(source: &str, path: &str) -> String {
    format!("bind \"{source}\" \"{path}\"\n")
}
