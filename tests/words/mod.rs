//! Words that have been trouble somewhere, for whatever has to keep them as they are. Part of the tests of several programs.

use proptest::prelude::*;
use proptest::test_runner::{Config, RngAlgorithm, TestRng, TestRunner};

const PARTS: [&str; 32] = [
    "%n",
    "%",
    "%%",
    "$HOME",
    "${x}",
    "$(id)",
    "\"",
    "'",
    "`id`",
    "\\",
    "\\n",
    "\n",
    "\r\n",
    "\t",
    "\0",
    "\u{1b}[1m",
    "\u{1b}]0;title\u{7}",
    "\u{9b}2J",
    "\u{202e}",
    "\u{2028}",
    ";",
    "#",
    "//",
    "*/",
    "[Service]",
    "\nExecStartPre=/bin/evil\n",
    "=",
    " ",
    "ä",
    "{}",
    "a",
    "/srv",
];

fn word() -> impl Strategy<Value = String> {
    let part = prop_oneof![4 => prop::sample::select(&PARTS[..]).prop_map(str::to_owned), 1 => any::<char>().prop_map(String::from)];
    prop::collection::vec(part, 0..7).prop_map(|parts| parts.concat())
}

/// Tries `holds` with `count` words at a time: the same ones in each run.
pub fn awkward(count: usize, holds: impl Fn(&[String])) {
    let rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);
    let mut runner = TestRunner::new_with_rng(
        Config {
            failure_persistence: None,
            ..Config::default()
        },
        rng,
    );
    let tried = runner.run(&prop::collection::vec(word(), count), |words| {
        holds(&words);
        Ok(())
    });
    tried.unwrap_or_else(|error| panic!("{error}"));
}
