//! Delivers changes of the configuration to the real commands and loaders, on a machine in namespaces of its own. The
//! scenario `refused-changes` adds systemd, running leases and a standalone witness.

use hotspare_daemon::active_config::digest_of;
use hotspare_daemon::identity::format_key;
use std::io::{BufRead, BufReader};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

const EXAMPLE: &str = include_str!("../../../../kdl-examples/three-node.kdl");
const FILE: &str = "etc/hotspare/cluster.kdl";
const VOTERS: &str = r#"voters "alpha" "beta" "witness""#;
const PLAIN: &str = r#"group "g" { candidates "alpha" "beta"; unit "g.service"; }"#;
const LOCAL: &str = r#"group "g" { candidates "alpha"; unit "g.service"; removed-data "1f"; }"#;
const VOLUME: &str = r#"group "g" { candidates "alpha" "beta"; unit "g.service"; volume "v" { backing "/dev/a"; }; }"#;
const FORCED: &str = r#"forced count=2 reason="a fire in the rack""#;

/// A change of the example, to which `lines` were appended.
#[derive(Clone, Copy)]
struct Case {
    lines: &'static str,
    from: &'static str,
    to: &'static str,
    /// The path and content of a file with the node's state.
    state: Option<(&'static str, &'static str)>,
}

fn edit(lines: &'static str, from: &'static str, to: &'static str) -> Case {
    Case {
        lines,
        from,
        to,
        state: None,
    }
}

/// The node alpha, which has admitted `before` and has `after` in its file.
struct Machine {
    root: tempfile::TempDir,
    before: String,
    after: String,
}

impl Machine {
    fn new(case: Case) -> Machine {
        let (private, public) = format_key(&hotspare_wire::Key::generate());
        let before = EXAMPLE.replace("k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=", &public)
            + case.lines
            + "\n";
        let after = before.replace(case.from, case.to);
        assert_ne!(before, after);

        let machine = Machine {
            root: tempfile::tempdir().unwrap(),
            before,
            after,
        };
        for directory in [
            "run/hotspare-arbiter",
            "run/units",
            "var/lib/hotspare-arbiter/shop",
        ] {
            std::fs::create_dir_all(machine.path(directory)).unwrap();
        }
        machine.write("etc/hotspare/node.key", &private);
        machine.write(FILE, &machine.before);
        machine.run("hotspare keep", 0);

        machine.write(FILE, &machine.after);
        if let Some((path, text)) = case.state {
            machine.write(path, text);
        }
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.root.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        std::fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        std::fs::write(self.path(name), text).unwrap();
    }

    fn command(&self, line: &str) -> Command {
        let programs = Path::new(env!("CARGO_BIN_EXE_hotspare")).parent().unwrap();
        let script = format!(
            "hostname alpha; for it in var/lib etc run; do mount -n --bind $it /$it; done; exec \"$0\"/{line} 2>&1"
        );
        let mut command = Command::new("unshare");
        command.args([
            "--map-root-user",
            "--mount",
            "--uts",
            "--net",
            "sh",
            "-ec",
            &script,
        ]);
        command.arg(programs).current_dir(self.root.path());
        command
    }

    fn run(&self, line: &str, status: i32) -> String {
        let output = self.command(line).output().unwrap();
        assert_eq!(output.status.code(), Some(status), "{line}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    }

    /// Returns the digest of the configuration that a new arbiter loads.
    fn restart(&self) -> String {
        let mut arbiter = self.command("hotspare-arbiter").spawn().unwrap();
        let deadline = Instant::now() + Duration::from_secs(30);
        let mut line = String::new();
        while line.is_empty() && Instant::now() < deadline {
            match UnixStream::connect(self.path("run/hotspare-arbiter/control.sock")) {
                Ok(stream) => drop(BufReader::new(stream).read_line(&mut line)),
                Err(_) => std::thread::sleep(Duration::from_millis(10)),
            }
        }
        arbiter.kill().unwrap();
        arbiter.wait().unwrap();

        let status: serde_json::Value = serde_json::from_str(&line).unwrap();
        status[0]["config"].as_str().unwrap().into()
    }

    /// Like [`Machine::assert_reloads`], in a new boot.
    fn assert_loads(&self, text: &str) -> String {
        std::fs::remove_dir_all(self.path("run/hotspare-config")).unwrap();
        self.assert_reloads(text)
    }

    /// Runs what a `daemon-reload` and a restart of the daemons run. Returns the generator's log.
    fn assert_reloads(&self, text: &str) -> String {
        let read = |name| std::fs::read_to_string(self.path(name)).unwrap();
        let log = self.run("hotspare-generator /run/units", 0);
        assert_eq!(
            read("run/units/hotspare-sources/default.kdl"),
            text,
            "{log}"
        );
        assert_eq!(self.restart(), digest_of(text.as_bytes()));
        self.run("hotspare keep", 0);
        assert_eq!(read("etc/hotspare/last-good"), text);
        log
    }
}

/// Returns the command of the NixOS module's switch check. The scenario `nixos-switch` runs it on a file in the store.
fn switch_check() -> String {
    let module = include_str!("../../../../nixos-module/daemons.nix");
    let (_, check) = module.split_once("system.preSwitchChecks =").unwrap();
    let (_, command) = check
        .lines()
        .find_map(|it| it.split_once("${withPrograms} "))
        .unwrap();
    command.replace("${configFile}", FILE)
}

#[test]
fn a_refused_change_is_refused_on_every_path() {
    let with = |path, text, case| Case {
        state: Some((path, text)),
        ..case
    };
    let pinned = |case| with("var/lib/hotspare/g.pin", "7 1 9 5 -\n", case);
    let running = |case| with("run/hotspare-gate/g.kdl", "", case);
    let serving = |case| with("run/hotspare-replicate/v.open", "", case);

    for (reason, case) in [
        (
            "only alpha has it",
            edit(LOCAL, r#""alpha";"#, r#""alpha" "beta";"#),
        ),
        ("cannot rename a cluster", edit(VOLUME, "shop", "other")),
        (
            "which replicas are in sync",
            edit(VOLUME, r#""g""#, r#""h""#),
        ),
        (
            "cannot change the voters",
            edit("", VOTERS, r#"voters "alpha""#),
        ),
        (
            "`generation`",
            edit(
                "",
                VOTERS,
                r#"voters "alpha" "beta" "witness" generation=4"#,
            ),
        ),
        (
            "it is pinned",
            pinned(edit(PLAIN, r#""beta";"#, r#""witness";"#)),
        ),
        (
            "may be pinned",
            with("var/lib/hotspare/g.pin", "7 2", edit(PLAIN, PLAIN, "")),
        ),
        (
            "cannot rename group g",
            running(edit(PLAIN, r#""g""#, r#""h""#)),
        ),
        (
            "the last unit",
            running(edit(PLAIN, r#"unit "g.service";"#, "")),
        ),
        (
            "not be a candidate",
            running(edit(PLAIN, r#""alpha" "beta";"#, r#""beta";"#)),
        ),
        (
            "systemctl start cluster-standby@g.target",
            serving(edit(VOLUME, r#""v""#, r#""w""#)),
        ),
    ] {
        let machine = Machine::new(case);
        let request = serde_json::json!({"op": "foresee", "recipient": {}, "text": machine.after});
        machine.write("request", &format!("{request}\n"));

        let mut outputs = vec![
            ("apply", machine.run("hotspare apply", 1)),
            ("NixOS", machine.run(&switch_check(), 1)),
            ("boot", machine.assert_loads(&machine.before)),
            ("next boot", machine.assert_loads(&machine.before)),
        ];
        // For local data, `push` itself compares the nodes.
        if case.lines != LOCAL {
            outputs.push(("push", machine.run("hotspare node < request", 0)));
        }
        for (path, output) in outputs {
            assert!(output.contains(reason), "{path}: no {reason:?} in {output}");
        }
    }
}

#[test]
fn a_change_that_a_loader_cannot_check_waits_for_a_command() {
    for case in [
        edit("", "shop", "other"),
        edit(LOCAL, LOCAL, VOLUME),
        edit(VOLUME, VOLUME, PLAIN),
    ] {
        let machine = Machine::new(case);
        assert!(
            machine
                .assert_loads(&machine.before)
                .contains("hotspare apply")
        );

        machine.run("hotspare apply --no-reload", 0);
        machine.assert_reloads(&machine.after);
        machine.assert_loads(&machine.after);
    }
}

#[test]
fn an_override_outlasts_its_line() {
    let machine = Machine::new(edit(FORCED, FORCED, ""));
    machine.run(&switch_check(), 0);
    machine.run("hotspare apply --no-reload", 0);
    let read = |name| std::fs::read_to_string(machine.path(name)).unwrap();
    assert!(read("etc/hotspare/last-good").contains(FORCED));
    assert_eq!(read(FILE), machine.after);
}

#[test]
fn a_boot_admits_no_mount_over_the_state_of_the_system() {
    let machine = Machine::new(edit(
        VOLUME,
        "backing",
        r#"mount "/var/lib/systemd" type="ext4"; backing"#,
    ));
    let log = machine.assert_loads(&machine.before);
    assert!(log.contains("must stay local"), "{log}");
}

#[test]
fn harmless_and_missed_changes_take_effect_at_a_boot_and_not_before() {
    let later_voters = r#"voters "alpha" "beta" "witness" generation=2
        previous-voters "alpha" "beta" "cloud" stage="done""#;
    let lost = r#"forced count=1 reason="a fire in the rack" { lost "beta" "witness"; }"#;
    for case in [
        edit("", "nginx", "httpd"),
        edit(PLAIN, r#""beta";"#, r#""witness";"#),
        edit(PLAIN, PLAIN, VOLUME),
        edit(VOLUME, VOLUME, LOCAL),
        edit("", VOTERS, later_voters),
        edit(PLAIN, PLAIN, lost),
        edit(
            lost,
            "; }",
            r#"; back "beta" "witness"; votes "beta" "witness"; }"#,
        ),
    ] {
        let machine = Machine::new(case);
        machine.assert_reloads(&machine.before);
        machine.assert_loads(&machine.after);
    }
}
