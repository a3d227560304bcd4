//! The defaults that the NixOS options show are those of the parser. `tests/nixos/check` generates both files.

use hotspare_config::Config;

fn read(name: &str) -> Config {
    let root = env!("CARGO_MANIFEST_DIR");
    let path = format!("{root}/../../tests/nixos/golden/defaults/{name}");
    let text = std::fs::read_to_string(path).unwrap();
    let mut config =
        Config::parse(name, &text).unwrap_or_else(|problems| panic!("{}", problems.render(false)));

    config.digest = 0; // The source texts differ.
    config.settings = 0;
    config
}

#[test]
fn setting_every_shown_default_changes_nothing() {
    assert_eq!(read("explicit.kdl"), read("minimal.kdl"));
}
