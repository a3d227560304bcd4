//! Builds units for tests from the notation of `systemctl show`.

use hotspare_bus::Unit;
use hotspare_bus::unit::ExecCommand;
use hotspare_os::systemctl::split_list;
use hotspare_units::unit_files::assignments;

const STRINGS: &str = "ActiveState FragmentPath Group LoadState ProtectHome Result RootDirectory \
    SocketGroup Type User Where WorkingDirectory";

pub fn parse_unit(shown: &str) -> Unit {
    let mut unit = Unit::default();
    for (key, value) in assignments(shown) {
        let repeated = assignments(shown).filter(|it| it.0 == key).map(|it| it.1);
        let words: Vec<String> = split_list(value.trim_start_matches('~')).collect();

        unit = match key {
            "DynamicUser" | "FreeBind" | "RemainAfterExit" => unit.with(key, value == "yes"),
            "ExecCondition" | "ExecStartPre" | "ExecStart" | "ExecStartPost" => {
                unit.with(key, Vec::from_iter(repeated.map(command)))
            }
            "TimeoutStopUSec" => {
                let span = hotspare_config::parse_duration(value);
                unit.with(key, span.map_or(u64::MAX, |it| it.as_micros() as u64))
            }
            "LoadError" => unit.with(key, (words[0].clone(), words[1].clone())),
            "EnvironmentFiles" => {
                unit.with(key, vec![(words[0].clone(), value.ends_with("=yes)"))])
            }
            "Listen" => {
                let sockets = repeated.map(|it| ("Stream", it.trim_end_matches(" (Stream)")));
                unit.with(key, Vec::from_iter(sockets))
            }
            "TemporaryFileSystem" => unit.with(key, vec![value.split_once(':').unwrap()]),
            "BindPaths" | "BindReadOnlyPaths" => {
                unit.with(key, Vec::from_iter(value.split(' ').map(bind)))
            }
            "SystemCallFilter" | "RestrictAddressFamilies" => {
                unit.with(key, (!value.starts_with('~'), words))
            }
            _ if STRINGS.split(' ').any(|it| it == key) => unit.with(key, value),
            _ => unit.with(key, words),
        };
    }
    unit
}

fn command(line: &str) -> ExecCommand {
    let field = |name: &str| line.split_once(name)?.1.split(" ; ").next();
    ExecCommand {
        path: field("path=").unwrap_or_default().into(),
        argv: field("argv[]=")
            .unwrap()
            .split(' ')
            .map(String::from)
            .collect(),
        ignores_failure: line.contains("ignore_errors=yes"),
        ..ExecCommand::default()
    }
}

fn bind(word: &str) -> (&str, &str, bool, u64) {
    let parts: Vec<&str> = word.trim_start_matches('-').split(':').collect();
    (parts[0], parts[1], word.starts_with('-'), 0)
}

#[test]
fn many_groups_need_a_longer_budget() {
    let text = include_str!("../../../kdl-examples/three-node.kdl");
    let config = hotspare_config::Config::parse("", text).unwrap();
    let advice = |count| {
        let mut report = crate::Report::default();
        crate::check_group_count(&vec![&config.groups[0]; count], &mut report);
        report.texts(crate::Grade::Warn).concat()
    };
    assert_eq!(advice(100), "");
    assert!(advice(200).ends_with("`outage-budget \"5s\"`"));
}
