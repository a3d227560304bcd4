//! Arbitrary input is accepted or rejected without a panic, which would put a daemon into a restart loop.

#[path = "../../../tests/words/mod.rs"]
mod words;

use hotspare_config::Config;

const GOOD: &str = include_str!("../../../kdl-examples/three-node.kdl");

fn is_read_or_refused(text: &str) {
    if let Err(problems) = Config::parse("cluster.kdl", text) {
        assert!(!problems.render(true).is_empty());
    }
}

#[test]
fn arbitrary_input_never_panics() {
    words::awkward(6, |words| {
        let places = GOOD.len() / words.len();
        for (n, word) in words.iter().enumerate() {
            let at = GOOD.floor_char_boundary(n * places);
            let (before, after) = GOOD.split_at(at);
            is_read_or_refused(&format!("{word}{GOOD}"));
            is_read_or_refused(&format!("{before}{word}{after}"));
            is_read_or_refused(&format!("{word}\n{}", words[..n].join("\n")));
            is_read_or_refused(&format!("{before}{word}"));
        }
    });
}
