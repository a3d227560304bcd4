use super::*;
use crate::active_config::with_records_of;

const PLAIN: &str = include_str!("../../../../kdl-examples/three-node.kdl");
const VOLUME: &str = include_str!("../../../../kdl-examples/volume.kdl");

fn parse(text: &str) -> Config {
    Config::parse("", text).unwrap_or_else(|it| panic!("{}", it.render(false)))
}

fn forced(count: u32, lists: &str) -> String {
    format!("{PLAIN}forced count={count} reason=fire {{ {lists} }}\n")
}

/// Returns what `file` stands for while `active` is active.
fn meaning(file: &str, active: &str) -> Config {
    parse(str::from_utf8(&with_records_of(&parse(active), file.into())).unwrap())
}

fn abandoned(text: &str, generation: u64, to: &str, count: u32) -> String {
    let decision = AbandonedGeneration {
        generation,
        to: to.into(),
        reason: "a \"fire\"".into(),
        count,
    };
    edited(text, |it| set_abandoned(it, "default", &decision)).unwrap()
}

#[test]
fn the_later_override_counts_wherever_it_is_written() {
    let history = [
        PLAIN.into(),
        forced(1, "lost beta witness"),
        forced(1, "lost beta witness; back witness"),
        forced(1, "lost beta witness; back witness; votes witness"),
        forced(
            1,
            "lost beta witness; back witness beta; votes witness beta",
        ),
        forced(1, ""),
        forced(2, "lost witness"),
    ];
    for (at, later) in history.iter().enumerate() {
        for earlier in &history[..at] {
            assert_eq!(meaning(earlier, later).forced, parse(later).forced);
            assert_eq!(meaning(later, earlier).forced, parse(later).forced);
        }
    }
}

#[test]
fn a_voter_that_has_returned_can_be_replaced_by_an_edit() {
    let file = PLAIN.replace("\"witness\"", "\"cloud\"");
    let file = file.replace(".3\"", ".5\"").replace("8Ivs", "9Ivs");
    let returned = forced(1, "lost witness; back witness; votes witness");
    let result = meaning(&file, &returned);
    assert_eq!(result.era(), 1);
    assert!(result.unfinished_voter_change().is_some());

    // The admission then refuses to lower the count.
    assert_eq!(meaning(&file, &forced(1, "lost witness")).era(), 0);
}

#[test]
fn the_later_decision_about_the_data_counts() {
    let history = [
        VOLUME.into(),
        abandoned(VOLUME, 0xcd, "alpha", 0),
        abandoned(VOLUME, 0xab, "beta", 1),
        abandoned(VOLUME, 0xef, "alpha", 2),
    ];
    for (at, later) in history.iter().enumerate() {
        for earlier in &history[..at] {
            assert_eq!(meaning(earlier, later).groups, parse(later).groups);
            assert_eq!(meaning(later, earlier).groups, parse(later).groups);
        }
    }
}

#[test]
fn a_decision_ends_with_its_node() {
    let file = VOLUME.replace("candidates \"alpha\" \"beta\"", "candidates beta witness");
    let active = abandoned(VOLUME, 0xab, "alpha", 1);
    assert!(
        parse(&file).groups[0]
            .candidates
            .contains(&"witness".into())
    );
    assert_eq!(complete(&file, &parse(&active)), None);
}

#[test]
fn the_overrides_leave_the_rest_of_the_text_alone() {
    for text in [VOLUME.into(), format!("{}\n", VOLUME.trim_end())] {
        let record = parse(&forced(1, "lost witness")).forced.unwrap();
        let with_both = edited(&abandoned(&text, 0xab, "alpha", 1), |it| {
            set_forced(it, &record)
        });
        assert_eq!(without(&with_both.unwrap()), Some(text));
    }
}
