//! Tests that user-supplied text is escaped on the terminal, in JSON and in the configuration.

#[path = "../../../tests/words/mod.rs"]
pub mod samples;

use hotspare_config::{Config, QuorumOverride};
use hotspare_daemon::escape_controls;
use hotspare_local_node::edit;
use kdl::KdlDocument;
use samples::awkward;
use serde_json::{Value, json};

const THREE: &str = include_str!("../../../kdl-examples/vip-only.kdl");
const VOLUME: &str = include_str!("../../../kdl-examples/volume.kdl");

#[test]
fn control_characters_are_escaped_and_json_round_trips() {
    awkward(2, |words| {
        for colours in [false, true] {
            let shown = escape_controls(&words.concat(), colours);
            let mut escapes = shown
                .split('\u{1b}')
                .skip(1)
                .filter(|rest| !colours || !rest.starts_with("[1m"));
            assert_eq!(escapes.next(), None, "{shown:?}");
            assert!(
                !shown.contains(['\u{7}', '\r', '\0', '\u{9b}', '\u{202e}']),
                "{shown:?}"
            );
        }
        let value = json!({ &words[0]: words });
        for text in [
            value.to_string(),
            serde_json::to_string_pretty(&value).unwrap(),
        ] {
            assert_eq!(
                serde_json::from_str::<Value>(&escape_controls(&text, false)).unwrap(),
                value
            );
        }
    });
}

#[test]
fn a_force_reason_is_one_kdl_value() {
    let before = Config::parse("before", THREE).unwrap();
    awkward(1, |words| {
        let reason = format!("because {}", edit::plain(&words[0]));
        let (lost, none) = (vec!["beta".to_owned()], Vec::new());
        let forced = QuorumOverride {
            count: 1,
            reason,
            lost,
            back: none.clone(),
            votes: none,
        };
        let mut document = KdlDocument::parse_v2(THREE).unwrap();
        hotspare_daemon::overrides::set_forced(&mut document, &forced);
        let after = Config::parse("after", &document.to_string())
            .unwrap_or_else(|errors| panic!("{}", errors.render(false)));
        assert_eq!(after.forced, Some(forced));
        assert_eq!(after.nodes, before.nodes);
    });
}

#[test]
fn an_abandon_reason_is_one_kdl_value() {
    let before = Config::parse("before", VOLUME).unwrap();
    awkward(1, |words| {
        let reason = format!("because {}", edit::plain(&words[0]));
        let text =
            hotspare_rollout::volume_config::abandon(VOLUME, "default", "ab", "alpha", &reason);
        let after = Config::parse("after", &text.unwrap())
            .unwrap_or_else(|errors| panic!("{}", errors.render(false)));
        assert!(after.volumes().all(|(_, volume)| volume.abandon.is_some()));
        assert_eq!(
            (after.nodes, after.groups.len()),
            (before.nodes.clone(), before.groups.len())
        );
    });
}

#[test]
fn arguments_of_suggested_commands_are_quoted() {
    awkward(1, |words| {
        let suggested = escape_controls(
            &format!("printf '[%s]' {}", hotspare_daemon::shell_quote(&words[0])),
            false,
        );
        let typed = std::process::Command::new("sh")
            .args(["-c", &suggested])
            .output()
            .unwrap();
        assert_eq!(
            String::from_utf8(typed.stdout).unwrap(),
            format!("[{}]", escape_controls(&words[0], false))
        );
    });
}
