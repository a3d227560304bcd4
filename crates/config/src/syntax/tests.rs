use super::*;
use proptest::prelude::*;
use std::path::{Path, PathBuf};

/// Describes the names, values and structure of a document, without its formatting.
fn outline(document: &KdlDocument) -> String {
    let node = |node: &kdl::KdlNode| {
        let entries = node
            .entries()
            .iter()
            .map(|entry| (entry.name().map(|name| name.value()), entry.value()));
        format!(
            "{:?} {:?} {:?};",
            node.name().value(),
            entries.collect::<Vec<_>>(),
            node.children().map(outline)
        )
    };
    document.nodes().iter().map(node).collect()
}

fn read(text: &str) -> Result<String, Vec<crate::Problem>> {
    let mut repaired = repair(text);
    parse(text, &mut repaired)
        .filter(|_| repaired.problems.is_empty())
        .as_ref()
        .map(outline)
        .ok_or(repaired.problems)
}

/// Locates the official KDL test suite, which is shipped in the source of the `kdl` crate.
/// `KDL_TEST_CASES` selects another copy.
fn test_suite() -> PathBuf {
    if let Some(directory) = std::env::var_os("KDL_TEST_CASES") {
        return directory.into();
    }
    let arguments = [
        "metadata",
        "--format-version=1",
        "--offline",
        "--filter-platform=host-tuple",
    ];
    let output = std::process::Command::new(env!("CARGO"))
        .args(arguments)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
    let metadata: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap();
    let kdl = metadata["packages"]
        .as_array()
        .unwrap()
        .iter()
        .find(|package| package["name"] == "kdl")
        .unwrap();
    Path::new(kdl["manifest_path"].as_str().unwrap()).with_file_name("tests/test_cases/input")
}

#[test]
fn the_kdl_test_suite_is_read_like_the_crate_reads_it() {
    let (mut valid, mut different) = (0, Vec::new());
    for file in std::fs::read_dir(test_suite()).unwrap() {
        let path = file.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        let ours = read(&text);
        if path.to_string_lossy().ends_with("_fail.kdl") {
            continue;
        }
        let Ok(document) = KdlDocument::parse_v2(&text) else {
            continue;
        };
        valid += 1;
        if ours != Ok(outline(&document)) || standardize(&text) != text {
            different.push(format!("{text:?}: {ours:?}"));
        }
    }
    assert!(different.is_empty(), "{}", different.join("\n"));
    assert!(valid >= 230, "only {valid} valid cases were found");
}

#[test]
fn slashdash_spans_lines_even_in_a_file_that_needs_repairs() {
    let expected = read("fence \"run\" \"/bin/off\"").unwrap();
    assert_eq!(
        read("fence \"run\" \"/bin/off\" /- // old flag\n  \"--force\"").unwrap(),
        expected
    );
    assert_eq!(
        read("Fence 'run', /bin/off /- // old flag\r\n  \"--force\"").unwrap(),
        expected
    );
}

#[test]
fn repairs_keep_layout_and_comments() {
    let typed = "Group default\n{\n    candidates “alpha”, 'beta'  // in order\n    /- unit \"old.service\"\n}\n";
    let expected = "group default {\n    candidates \"alpha\" \"beta\"  // in order\n    /- unit \"old.service\"\n}\n";
    assert_eq!(standardize(typed), expected);
}

#[test]
fn input_that_would_overflow_or_stall_the_parser_is_defused() {
    let nested = format!("a {}{}", "/-{ a ".repeat(15), "}".repeat(15));
    for text in [format!("a /*{}*/", "* ".repeat(100_000)), nested] {
        assert_eq!(read(&text), read("a"));
    }
    assert!(read(&"}".repeat(100_000)).is_err());
}

const KDL_FRAGMENTS: &[&str] = &[
    " ",
    " ",
    " ",
    "\n",
    "\r\n",
    ";",
    "{",
    "}",
    " { b }",
    // Only complete `/-` comments, because the crate accepts some malformed ones that the specification forbids.
    " a /- 1 ",
    " #true/-1 ",
    " a /-{ b }\n",
    "\n/- a k=1 { b }\n",
    "// c\n",
    "/* c */",
    "\\\n",
    "\\ // c\r\n",
    "a",
    " a",
    " k=",
    "(t)",
    "( \"t\" ) ",
    " 1",
    " 0x1f",
    " 1.5e3",
    " #true",
    " \"s\"",
    "\"\\u{41}\\ \n \"",
    " #\"r\\\"#",
    " \"\"\"\n  m\\\"\"\"\n  \"\"\"",
];
const TYPING_ERRORS: &[&str] = &[
    "/-",
    " /- ",
    ",",
    ":",
    "=",
    "[",
    "]",
    "(",
    ")",
    "'q'",
    "“q”",
    "r\"q\"",
    "\\",
    "/",
    "#",
    "｛",
    "｝",
    "；",
    "＝",
    "\u{200b}",
    "\u{202e}",
    "\u{1}",
    "Address ",
    "\ninterface",
    " reason=",
    "true",
    "1.2.3",
    "-",
    ".",
    "\"",
    "\"\\/\"",
];

fn documents(fragments: Vec<&'static str>) -> impl Strategy<Value = String> {
    prop::collection::vec(prop::sample::select(fragments), 0..12)
        .prop_map(|parts| format!("a {}", parts.concat()))
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 20_000, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn generated_kdl_is_read_like_the_crate_reads_it(text in documents(KDL_FRAGMENTS.to_vec())) {
        if let Ok(document) = KdlDocument::parse_v2(&text) {
            prop_assert_eq!(read(&text), Ok(outline(&document)));
        }
    }

    /// The crate's error recovery is recursive, so it must never be needed.
    #[test]
    fn the_parser_only_sees_valid_kdl(text in documents([KDL_FRAGMENTS, TYPING_ERRORS].concat())) {
        let mut repaired = repair(&text);
        prop_assert!(parse(&text, &mut repaired).is_some() || repaired.aborted, "{:?}", repaired.edits.parser_input(&text).0);
    }
}
