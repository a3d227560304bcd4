//! Tests of hotspare-fence with scripted devices that work, misreport, hang or control the wrong machine.

use assert_cmd::Command;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A fence agent whose node has power while the file `on` exists.
const AGENT: &str = r#"#!/bin/sh
while read -r line; do echo "$line" >> "$PLACE/said"; case "$line" in action=*) action=${line#action=};; esac; done
case "$action" in
metadata) echo '<?xml version="1.0"?><resource-agent name="fence_x"><parameters>
<parameter name="ip" required="1"><content type="string"/></parameter>
<parameter name="password" required="0"><content type="string"/></parameter></parameters></resource-agent>';;
on) touch "$PLACE/on";;
off) test -e "$PLACE/lies" || rm -f "$PLACE/on";;
status) test -e "$PLACE/on" || { echo "Status: OFF"; exit 2; };;
*) echo "what is $action?" >&2; exit 1;;
esac
"#;

struct Fixture {
    directory: TempDir,
}

impl Fixture {
    fn new(alpha: &str) -> Fixture {
        let directory = tempfile::tempdir().unwrap();
        let text = format!(
            "cluster \"c\"\nnode \"alpha\" key=\"k8TKgT8DfNqaWXhcV8yt8bOBJUFpHCKVIN5rVDVVGHU=\" {{ link \"192.0.2.1\"; {alpha} }}\n\
             node \"beta\" key=\"pGFKr2iVBOLBWx0MhKWG8UEcp2kBiSGZH4rN1JfVrVA=\" {{ link \"192.0.2.2\"; }}\n\
             node \"witness\" key=\"8IvsFFjHK1Lwj6NbRq2EvnWHBlkl5zpKFpUWgSgKA1Y=\" {{ link \"192.0.2.3\"; }}\n\
             group \"default\" {{ candidates \"alpha\" \"beta\"; unit \"x.service\"; }}\n"
        );
        let fixture = Fixture { directory };
        fixture.write("cluster.kdl", &text);
        fixture.write("fence_x", AGENT);
        fixture.write("on", "");
        fixture.write("ipmi", "open sesame\n");
        fixture
    }

    fn path(&self, name: &str) -> std::path::PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o755)).unwrap();
    }

    fn fence(&self, arguments: &[&str]) -> (i32, String) {
        self.fence_as("beta", arguments)
    }

    fn fence_as(&self, me: &str, arguments: &[&str]) -> (i32, String) {
        let path = format!(
            "{}:{}",
            self.directory.path().display(),
            std::env::var("PATH").unwrap()
        );
        let program = env!("CARGO_BIN_EXE_hotspare-fence");
        let mut command = Command::new(program);
        // As root, the program saves results in /run, where they would affect the host and other tests.
        if nix::unistd::geteuid().is_root() {
            let isolate =
                r#"mkdir -p "$PLACE/run" && mount -n --bind "$PLACE/run" /run && exec "$@""#;
            command = Command::new("unshare");
            command.args(["--mount", "sh", "-c", isolate, "sh", program]);
        }
        command
            .args([
                "--config",
                self.path("cluster.kdl").to_str().unwrap(),
                "--node",
                me,
            ])
            .args(arguments);
        command
            .env("PATH", path)
            .env("PLACE", self.directory.path())
            .env("CREDENTIALS_DIRECTORY", self.directory.path());
        let output = command.timeout(Duration::from_secs(60)).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (
            output.status.code().unwrap_or(-1),
            String::from_utf8_lossy(&text).into_owned(),
        )
    }

    fn has(&self, name: &str) -> bool {
        Path::new(&self.path(name)).exists()
    }
}

const GOOD: &str = "fence \"agent\" \"fence_x\" timeout=\"2s\" { option \"ip\" \"203.0.113.5\"; secret \"password\" \"ipmi\"; }";

#[test]
fn an_agent_receives_its_options_and_secret_and_switches_power() {
    let fixture = Fixture::new(GOOD);
    let (status, text) = fixture.fence(&["off", "alpha"]);
    assert_eq!(status, 0, "{text}");
    assert!(
        text.contains("fenced alpha (proof: power-off, level 1"),
        "{text}"
    );
    assert!(!fixture.has("on"));
    let expected = fs::read_to_string(fixture.path("said")).unwrap();
    for line in [
        "action=off",
        "action=status",
        "nodename=alpha",
        "ip=203.0.113.5",
        "password=open sesame",
    ] {
        assert!(
            expected.lines().any(|expected| expected == line),
            "{line} in {expected}"
        );
    }
    assert_eq!(
        fixture.fence(&["status"]),
        (0, "alpha  level 1  fence_x  off\n".into())
    );
    assert_eq!(fixture.fence(&["on", "alpha"]).0, 0);
    assert!(fixture.has("on"));
    assert_eq!(fixture.fence(&["reboot", "alpha"]).0, 0);
    assert!(
        fixture.has("on")
            && fs::read_to_string(fixture.path("said"))
                .unwrap()
                .matches("action=off")
                .count()
                == 2
    );
}

#[test]
fn fencing_fails_if_the_power_stays_on() {
    let fixture = Fixture::new(GOOD);
    fixture.write("lies", "");
    let (status, text) = fixture.fence(&["off", "alpha"]);
    assert_eq!(status, 1, "{text}");
    assert!(
        text.contains("failed to fence alpha: level 1: fence_x still reports power on"),
        "{text}"
    );
    let (status, text) = fixture.fence(&["reboot", "alpha"]);
    assert!(status == 1 && !text.contains("is powered on"), "{text}");
}

#[test]
fn a_hanging_agent_is_killed_and_the_next_level_is_tried() {
    let place =
        "fence \"run\" \"PLACE/hang\" timeout=\"1s\"; fence \"run\" \"PLACE/plug\" \"7\" level=2";
    let fixture = Fixture::new("");
    let config = fs::read_to_string(fixture.path("cluster.kdl")).unwrap();
    let lines = place.replace("PLACE", fixture.directory.path().to_str().unwrap());
    fixture.write(
        "cluster.kdl",
        &config.replace(
            "link \"192.0.2.1\";",
            &format!("link \"192.0.2.1\"; {lines};"),
        ),
    );
    fixture.write(
        "hang",
        "#!/bin/sh\ntail -f /dev/null & echo $! > $PLACE/child\nwait\n",
    );
    fixture.write(
        "plug",
        "#!/bin/sh\necho \"$HOTSPARE_NODE $*\" >> $PLACE/said\ncase $2 in off) rm $PLACE/on;; status) test -e $PLACE/on || { echo off; exit 2; };; esac\n",
    );
    let began = Instant::now();
    let (status, text) = fixture.fence(&["off", "alpha"]);
    assert_eq!(status, 0, "{text}");
    assert!(
        text.contains("level 2,") && began.elapsed() < Duration::from_secs(30),
        "{text}"
    );
    assert_eq!(
        fs::read_to_string(fixture.path("said")).unwrap(),
        "alpha 7 off\nalpha 7 status\n"
    );
    let child = fs::read_to_string(fixture.path("child")).unwrap();
    let gone = |pid: &str| {
        fs::read_to_string(format!("/proc/{pid}/stat")).map_or(true, |stat| stat.contains(") Z "))
    };
    // A killed process exits when it is next scheduled.
    while !gone(child.trim()) {
        assert!(
            began.elapsed() < Duration::from_secs(30),
            "the agent's child must be killed too"
        );
        std::thread::sleep(Duration::from_millis(10));
    }
}

#[test]
fn the_test_command_finds_errors_without_switching_power() {
    let (status, expected) = Fixture::new(GOOD).fence(&["test"]);
    assert!(
        status == 0 && expected.starts_with("ok     alpha  level 1  fence_x: on\nself   "),
        "{expected}"
    );
    for (wrong, expected) in [
        (
            GOOD.replace("\"ip\"", "\"ipp\""),
            "unknown option `ipp`; did you mean `ip`?",
        ),
        (
            GOOD.replace("\"ip\"", "\"ipp\""),
            "missing required option `ip`",
        ),
        (
            GOOD.replace("\"ipmi\"", "\"nothing\""),
            "cannot read the credential \"nothing\"",
        ),
        (
            GOOD.replace("fence_x", "fence_y"),
            "program fence_y not found",
        ),
        (
            "fence \"run\" \"/bin/false\"".into(),
            "/bin/false status: exited with status 1: no output",
        ),
    ] {
        let fixture = Fixture::new(&wrong);
        let (status, text) = fixture.fence(&["test", "alpha"]);
        assert_eq!(status, 1, "{text}");
        assert!(
            text.contains(expected) && text.contains("failed alpha"),
            "{text}"
        );
        assert!(fixture.has("on"), "nothing was switched");
    }
    let fixture = Fixture::new("fence \"run\" \"/bin/sh\" \"-c\" \"echo off; exit 2\"");
    assert_eq!(fixture.fence(&["test"]).0, 0);
    let (status, text) = fixture.fence_as("alpha", &["test"]);
    assert!(
        status == 1 && text.contains("controls another machine"),
        "{text}"
    );
    // Only root's test is remembered.
    let (status, text) = fixture.fence(&["off", "alpha"]);
    assert!(
        status == 1
            && text.contains("controls another machine") == nix::unistd::geteuid().is_root(),
        "{text}"
    );
    let (status, text) = fixture.fence(&["test"]);
    assert_eq!(
        status,
        i32::from(nix::unistd::geteuid().is_root()),
        "{text}"
    );
}

#[test]
fn exit_status_2_alone_is_not_proof() {
    for (fence, expected) in [
        // A shell that cannot find its script exits with status 2 for every action.
        (
            "fence \"run\" \"/bin/sh\" \"/nowhere/plug\"",
            "/nowhere/plug does not exist",
        ),
        (
            "fence \"run\" \"/bin/sh\" \"/tmp/hotspare-nowhere/plug\"",
            "have a private /tmp",
        ),
        // It accepts the command but prints no status.
        (
            "fence \"run\" \"/bin/sh\" \"-c\" \"test $0 = off || exit 2\"",
            "it must also print \"off\"",
        ),
        // It rejects the command as a usage error but still reports "off".
        (
            "fence \"run\" \"/bin/sh\" \"-c\" \"echo off; exit 2\"",
            "off: exited with status 2",
        ),
    ] {
        let fixture = Fixture::new(&format!("{fence} timeout=\"1s\""));
        let (status, text) = fixture.fence(&["off", "alpha"]);
        assert!(
            status == 1 && text.contains("failed to fence") && text.contains(expected),
            "{text}"
        );
        assert!(!text.contains("(proof:"), "{text}");
    }
}

#[test]
fn fabric_fencing_agents_are_rejected() {
    let fixture = Fixture::new(GOOD);
    let cuts = AGENT.replace(
        "</parameters>",
        "</parameters><actions><action name=\"on\" automatic=\"1\"/></actions>",
    );
    fixture.write("fence_x", &cuts);
    fixture.write("fence_scsi", &cuts);
    for command in ["off", "test"] {
        let (status, text) = fixture.fence(&[command, "alpha"]);
        assert!(
            status == 1 && text.contains("fabric fencing") && !text.contains("(proof:"),
            "{text}"
        );
    }
    // An agent that is recognised by name is never run.
    let fixture = Fixture::new(&GOOD.replace("fence_x", "fence_scsi"));
    fixture.write("fence_scsi", AGENT);
    for command in ["off", "test", "status"] {
        let (status, text) = fixture.fence(&[command, "alpha"]);
        assert!(
            status == 1 && text.contains("fabric fencing") && fixture.has("on"),
            "{text}"
        );
    }
}

#[test]
fn agent_output_is_escaped() {
    let fixture = Fixture::new(GOOD);
    fixture.write(
        "fence_x",
        "#!/bin/sh\nprintf 'gone\\033[2J\\007' >&2\nexit 1\n",
    );
    for command in ["off", "status"] {
        let (status, text) = fixture.fence(&[command, "alpha"]);
        assert!(
            status == 1 && text.contains("gone\\u{1b}[2J\\u{7}"),
            "{text:?}"
        );
    }
}

#[test]
fn swallow_requires_a_poison_pill() {
    let (status, text) = Fixture::new(GOOD).fence(&["swallow"]);
    assert!(
        status == 64 && text.contains("no poison pill was received"),
        "{text}"
    );
}

#[test]
fn invalid_requests_get_helpful_errors() {
    let fixture = Fixture::new(GOOD);
    for (arguments, status, expected) in [
        (["off", "beta"].as_slice(), 64, "systemctl poweroff"),
        (
            &["on", "beta"],
            78,
            "\"beta\" has no `fence` in the configuration",
        ),
        (
            &["off", "gamma"],
            78,
            "configured nodes: alpha, beta, witness",
        ),
        (&["off"], 64, "NODE"),
        (
            &["claim", "--group", "nobody-holds-this", "/dev/null"],
            1,
            "cannot open the lease page",
        ),
        (&["claim", "/dev/null"], 1, "not a block device"),
    ] {
        let (found, text) = fixture.fence(arguments);
        assert_eq!(found, status, "{arguments:?}: {text}");
        assert!(text.contains(expected), "{text}");
    }
    assert_eq!(Fixture::new("").fence(&["list"]).0, 78);
    let (status, text) = fixture.fence(&["list"]);
    assert_eq!(
        (status, text.as_str()),
        (
            0,
            "alpha  level 1  fence_x ip=203.0.113.5 password=(credential ipmi)  (timeout 2 s)\n"
        )
    );
}
