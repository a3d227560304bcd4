//! Tests that running groups keep their units and all others stay gated when the configuration or the host name is wrong.

use assert_cmd::Command;
use std::collections::BTreeMap;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use tempfile::TempDir;

const GOOD: &str = include_str!("../../../../tests/golden/01-nginx/cluster.kdl");

/// Temporary directories for the configuration, the generated units and the gates.
struct Machine {
    etc: TempDir,
    gates: TempDir,
}

impl Machine {
    fn new() -> Machine {
        let new = || tempfile::tempdir().unwrap();
        Machine {
            etc: new(),
            gates: new(),
        }
    }

    fn write(&self, name: &str, text: impl AsRef<[u8]>) {
        std::fs::write(self.etc.path().join(name), text).unwrap();
    }

    /// Runs the generator. Returns the units without their source paths, and stderr.
    fn units(&self, node: Option<&str>) -> (BTreeMap<String, String>, String) {
        let out = tempfile::tempdir().unwrap();
        let mut command = Command::new(env!("CARGO_BIN_EXE_hotspare-generator"));
        command
            .arg(out.path())
            .arg("--config")
            .arg(self.etc.path().join("cluster.kdl"));
        command
            .arg("--active")
            .arg(self.gates.path())
            .env("CREDENTIALS_DIRECTORY", self.etc.path());
        node.map(|name| command.args(["--node", name]));
        let done = command.assert().success();
        let stderr = String::from_utf8_lossy(&done.get_output().stderr).into_owned();
        let mut found = BTreeMap::new();
        for directory in [out.path().to_owned()]
            .into_iter()
            .chain(directories(out.path()))
        {
            for entry in std::fs::read_dir(&directory)
                .unwrap()
                .flatten()
                .filter(|entry| !entry.path().is_dir())
            {
                let text = std::fs::read_to_string(entry.path()).unwrap_or_default();
                let text = text
                    .lines()
                    .filter(|line| !line.starts_with("SourcePath="))
                    .collect::<Vec<_>>()
                    .join("\n");
                found.insert(
                    entry
                        .path()
                        .strip_prefix(out.path())
                        .unwrap()
                        .display()
                        .to_string(),
                    text,
                );
            }
        }
        found.retain(|name, _| !name.starts_with("hotspare-sources/"));
        (found, stderr)
    }
}

fn directories(directory: &Path) -> Vec<std::path::PathBuf> {
    std::fs::read_dir(directory)
        .unwrap()
        .flatten()
        .map(|entry| entry.path())
        .filter(|path| path.is_dir())
        .collect()
}

fn wrong_files() -> Vec<(&'static str, Vec<u8>)> {
    let line = "Dec 18 12:00:00 alpha nginx[812]: \"GET /who HTTP/1.1\" 200 {6} -- ok\n";
    vec![
        ("empty", Vec::new()),
        ("a log", line.repeat(12_000).into_bytes()),
        ("a log of a gigabyte", Vec::new()),
        ("binary", (0..=255).cycle().take(100_000).collect()),
        (
            "a thousand mistakes",
            "nodde \"alpha\" kee=1\n".repeat(1000).into_bytes(),
        ),
        ("deep", [vec![b'{'; 10_000], vec![b'}'; 10_000]].concat()),
        (
            "nested",
            ["group { ".repeat(10_000), "}".repeat(10_000)]
                .concat()
                .into_bytes(),
        ),
        ("comments in comments", "/*".repeat(10_000).into_bytes()),
        (
            "JSON in one line",
            format!("[{}]", "{\"a\": [1, 2]}, ".repeat(700)).into_bytes(),
        ),
    ]
}

#[test]
fn a_wrong_file_leaves_the_units_of_the_last_good_one() {
    let machine = Machine::new();
    machine.write("cluster.kdl", GOOD);
    let (good, stderr) = machine.units(Some("alpha"));
    assert!(
        good.contains_key("nginx.service.d/50-hotspare.conf") && stderr.is_empty(),
        "{stderr}"
    );
    machine.write("last-good", GOOD);
    let file = machine.etc.path().join("cluster.kdl");
    for (what, content) in wrong_files() {
        machine.write("cluster.kdl", content);
        if what.ends_with("gigabyte") {
            std::fs::File::options()
                .write(true)
                .open(&file)
                .unwrap()
                .set_len(1 << 30)
                .unwrap();
        }
        let (units, stderr) = machine.units(Some("alpha"));
        assert_eq!(units, good, "{what}");
        assert!(
            stderr.contains("cluster.kdl is not active") && stderr.len() < 5000,
            "{what}: {stderr}"
        );
    }
    machine.write("cluster.kdl", format!("{GOOD}// changed\n"));
    std::fs::set_permissions(&file, std::fs::Permissions::from_mode(0o600)).unwrap();
    if nix::unistd::geteuid().is_root() {
        let (units, stderr) = machine.units(Some("alpha"));
        assert_eq!(units, good);
        assert!(stderr.contains("the daemons cannot read"), "{stderr}");
    }
    std::fs::remove_file(&file).unwrap();
    nix::unistd::mkfifo(&file, nix::sys::stat::Mode::S_IRWXU).unwrap();
    assert_eq!(machine.units(Some("alpha")).0, good, "a pipe");
    std::fs::remove_file(&file).unwrap();
    assert_eq!(machine.units(Some("alpha")).0, good, "no file");
}

#[test]
fn a_held_group_keeps_its_units_whatever_this_machine_is_called() {
    let machine = Machine::new();
    machine.write("cluster.kdl", GOOD);
    let good = machine.units(Some("alpha")).0;
    std::fs::write(machine.gates.path().join("default.kdl"), GOOD).unwrap();
    let (units, stderr) = machine.units(Some("localhost"));
    assert!(stderr.contains("no node \"localhost\""), "{stderr}");
    assert!(
        good.iter()
            .all(|(name, text)| name.starts_with("hotspare.target.d")
                || units.get(name) == Some(text))
    );
    machine.write("cluster.kdl", "group {");
    assert_eq!(
        machine.units(Some("alpha")).0,
        good,
        "without a last good copy"
    );
}

#[test]
fn a_machine_that_does_not_know_its_name_keeps_all_services_down() {
    let machine = Machine::new();
    machine.write("cluster.kdl", GOOD);
    let (units, stderr) = machine.units(Some("alhpa"));
    assert!(
        stderr.contains("no group's services will start") && stderr.contains("no node \"alhpa\""),
        "{stderr}"
    );
    assert_eq!(
        units.keys().collect::<Vec<_>>(),
        ["nginx.service.d/50-hotspare.conf"]
    );
    assert!(
        units
            .values()
            .all(|text| text.contains("\nConditionPathExists=/run/hotspare-gate/default.open\n"))
    );
}

#[test]
fn a_machine_with_another_host_name_is_found_by_its_key() {
    let machine = Machine::new();
    let key = hotspare_wire::Key::generate();
    let (private, public) = hotspare_daemon::identity::format_key(&key);
    let known = GOOD
        .split("key=\"")
        .nth(1)
        .and_then(|rest| rest.split('"').next())
        .unwrap();
    machine.write("cluster.kdl", GOOD.replace(known, &public));
    let good = machine.units(Some("alpha")).0;
    assert!(!machine.units(None).0.contains_key("cluster-primary.target"));
    machine.write("node.key", private);
    assert_eq!(machine.units(None), (good, String::new()));
}
