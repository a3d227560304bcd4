//! Checks the published interfaces against the installed XML files.

use hotspare_bus::{
    config1::Config1, control1::Control1, heartbeat1::Heartbeat1, lease1::Lease1,
    replicate1::Replicate1,
};
use zbus::object_server::Interface;

/// Extracts the sorted names, types and access modes of all members.
fn members(xml: &str) -> Vec<String> {
    let attribute = |line: &str, name: &str| {
        let rest = line.split(&format!(" {name}=\"")).nth(1)?;
        Some(rest.split('"').next()?.to_owned())
    };
    let kinds = ["<property ", "<method ", "<signal ", "<arg ", "<interface "];
    let lines = xml
        .lines()
        .filter(|line| kinds.iter().any(|kind| line.trim_start().starts_with(kind)));
    let mut all: Vec<String> = lines
        .map(|line| {
            format!(
                "{:?}",
                ["name", "type", "access"].map(|name| attribute(line, name))
            )
        })
        .collect();
    all.sort_unstable();
    all
}

fn compare<T: Interface + Default>(file: &str) {
    let mut printed = String::new();
    T::default().introspect_to_writer(&mut printed, 0);
    assert_eq!(members(&printed), members(file), "{printed}");
    assert!(!members(file).is_empty());
}

#[test]
fn interfaces_are_as_installed() {
    compare::<Lease1>(include_str!(
        "../../../units/dbus-1/interfaces/org.hotspare.Lease1.xml"
    ));
    compare::<Config1>(include_str!(
        "../../../units/dbus-1/interfaces/org.hotspare.Config1.xml"
    ));
    compare::<Control1>(include_str!(
        "../../../units/dbus-1/interfaces/org.hotspare.Control1.xml"
    ));
    compare::<Heartbeat1>(include_str!(
        "../../../units/dbus-1/interfaces/org.hotspare.Heartbeat1.xml"
    ));
    compare::<Replicate1>(include_str!(
        "../../../units/dbus-1/interfaces/org.hotspare.Replicate1.xml"
    ));
}
