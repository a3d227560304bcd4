//! Golden diagnostics: each invalid `.kdl` file in `invalid/` has its expected report in a `.txt` file.
//!
//! `UPDATE=1 cargo test -p hotspare-config` regenerates the reports. Review the diff afterwards.

use hotspare_config::Config;
use std::path::Path;

#[test]
fn diagnostics_match_the_golden_files() {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/invalid");
    let mut count = 0;
    let mut wrong = Vec::new();
    let topics = std::fs::read_dir(&directory).unwrap();
    for entry in topics.flat_map(|topic| std::fs::read_dir(topic.unwrap().path()).unwrap()) {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|extension| extension != "kdl") {
            continue;
        }
        count += 1;
        let text = std::fs::read_to_string(&path).unwrap();
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        let problems = Config::parse(&name, &text).expect_err(&name);
        for problem in &problems.problems {
            assert!(
                !problem.help.is_empty(),
                "{name}: `{}` comes without help",
                problem.message
            );
            assert!(
                problem.span.offset() + problem.span.len() <= text.len(),
                "{name}: span outside the file"
            );
        }
        let report = problems.render(false);
        let golden = path.with_extension("txt");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&golden, &report).unwrap();
        } else if std::fs::read_to_string(&golden).unwrap_or_default() != report {
            wrong.push(format!("{name}:\n{report}"));
        }
    }
    assert!(count >= 40, "only {count} invalid files were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn examples_and_documentation_snippets_are_valid() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut texts = Vec::new();
    let entries = ["kdl-examples", "kdl-examples/workloads"]
        .map(|dir| std::fs::read_dir(root.join(dir)).unwrap());
    for path in entries
        .into_iter()
        .flatten()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.is_file())
    {
        texts.push((
            path.display().to_string(),
            std::fs::read_to_string(&path).unwrap(),
        ));
    }
    for file in ["README.md", "docs/configuration.md"] {
        let text = std::fs::read_to_string(root.join(file)).unwrap_or_default();
        for (n, block) in text.split("```kdl\n").skip(1).enumerate() {
            texts.push((
                format!("{file}, block {}", n + 1),
                block.split("```").next().unwrap().to_owned(),
            ));
        }
    }
    assert!(texts.len() >= 3);
    for (name, text) in texts {
        if let Err(problems) = Config::parse(&name, &text) {
            panic!("{}", problems.render(false));
        }
    }
}

#[test]
fn the_example_with_an_address_only_is_short() {
    let text = include_str!("../../../kdl-examples/vip-only.kdl");
    assert!(text.lines().count() <= 15);
    let config = Config::parse("vip-only.kdl", text).unwrap();
    assert_eq!(config.groups[0].timetable.lease.as_millis(), 1454);
    assert_eq!(config.voters.len(), 3);
}

#[test]
fn oversized_input_gets_a_short_report() {
    let head = include_str!("../../../kdl-examples/vip-only.kdl");
    let many = |line: &str, count: usize| -> String {
        (0..count)
            .map(|n| line.replace('N', &n.to_string()))
            .collect()
    };
    let group =
        |inside: String| format!("{head}\ngroup \"more\" {{ candidates \"alpha\"\n{inside}}}\n");
    let cases = [
        (
            format!("{head}{}", "u\n".repeat(250_000)),
            "more than 50000 names and values",
        ),
        (
            format!("{head}voters {}", "ä ".repeat(100_000)),
            "more than 50000 names and values",
        ),
        (
            format!("{head}{}", "a { ".repeat(10_000)),
            "more than 16 levels",
        ),
        (
            format!("{head}{}", "/* ".repeat(10_000)),
            "unterminated comment",
        ),
        (
            format!(
                "{head}{}",
                many("group \"gN\" { candidates \"alpha\"; }\n", 1100)
            ),
            "more than 512 groups",
        ),
        (
            format!(
                "{head}{}",
                many(
                    "group \"gN\" { candidates \"alpha\"; unit \"uN.service\"; }\n",
                    201
                )
            ),
            "more than 200 groups with units or addresses on \"alpha\"",
        ),
        (
            group(many("unit \"uN.service\"\n", 300)),
            "more than 256 units",
        ),
        (
            group(format!(
                "volume \"v\" {{\n{}}}\n",
                many("backing \"/dev/N\"\n", 300)
            )),
            "more than 64 `backing` lines",
        ),
        (
            format!(
                "{head}node \"gamma\" {{ fence \"agent\" \"fence_x\" {{\n{}}} }}\n",
                many("option \"oN\" \"1\"\n", 300)
            ),
            "more than 64 options",
        ),
        (
            group(many("address \"2001:db8::N/64\" interface=\"eth0\"\n", 300)),
            "more than 256 addresses",
        ),
        (
            format!("{head}{}", many("nothing N\n", 1000)),
            "unknown keyword `nothing`",
        ),
        (
            many("Dec 18 23:54:15 alpha kernel: N\n", 20_000),
            "this is a log file, not KDL",
        ),
    ];
    for (text, wanted) in cases {
        let problems = Config::parse("cluster.kdl", &text).unwrap_err();
        let report = problems.render(false);
        assert!(report.contains(wanted), "{wanted}: {report}");
        assert!(report.len() < 20_000, "{wanted}: {} bytes", report.len());
        let more = problems.problems.len().saturating_sub(20);
        assert_eq!(
            report.contains(&format!("... and {more} more")),
            more > 0,
            "{wanted}: {report}"
        );
    }
}

#[test]
fn a_volume_has_no_more_replicas_than_the_in_sync_set_holds() {
    let with_replicas = |count: usize| {
        let nodes: String = (1..=count)
            .map(|n| {
                format!(
                    "node n{n} key=\"{n}{}=\" {{ link \"192.0.2.{n}\"; }}\n",
                    "A".repeat(42)
                )
            })
            .collect();
        let names: String = (1..=count).map(|n| format!(" n{n}")).collect();
        let group = format!(
            "group default {{ candidates{names}; unit a.service; volume data {{ backing \"/dev/a\"; }}; }}"
        );
        Config::parse(
            "cluster.kdl",
            &format!("cluster demo\n{nodes}voters n1 n2 n3\n{group}"),
        )
    };
    with_replicas(7).unwrap();
    assert_eq!(
        with_replicas(8).unwrap_err().problems[0].message,
        "volume \"data\" has more than 7 replicas"
    );
}
