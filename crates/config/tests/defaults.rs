//! The protections that a group has unless it turns them off.

use hotspare_config::Config;

const EXAMPLE: &str = include_str!("../../../kdl-examples/three-node.kdl");

fn parse(head: &str, settings: &str) -> Result<Config, String> {
    let nodes = EXAMPLE.split("\ngroup ").next().unwrap();
    let service = "candidates alpha beta; unit a.service; address \"192.0.2.9/24\" interface=eth0";
    let text = format!("{head}\n{nodes}\ngroup a {{ {service}; {settings} }}");
    Config::parse("", &text).map_err(|problems| problems.render(false))
}

#[test]
fn protections_are_on_unless_they_are_turned_off() {
    let protections = |settings: &str| {
        let config = parse("", settings).unwrap();
        let group = &config.groups[0];
        [
            group.fails_over_on_hang,
            config.suspends(group),
            group.enforces_footprint,
        ]
    };
    assert_eq!(protections(""), [true; 3]);
    assert_eq!(
        protections("on-hang failover; on-quorum-loss suspend; footprint enforce"),
        [true; 3]
    );
    assert_eq!(
        protections("on-hang warn; on-quorum-loss kill; footprint warn"),
        [false; 3]
    );
}

#[test]
fn the_defaults_line_has_no_effect() {
    let without = parse("", "").unwrap();
    let with = Config {
        digest: without.digest,
        settings: without.settings,
        ..parse("defaults \"0.7\"", "").unwrap()
    };
    assert_eq!(with, without);
    assert!(
        parse("defaults \"0.8\"", "")
            .unwrap_err()
            .contains("unknown defaults")
    );
}
