//! Checks without a browser that the Cockpit page installs and complies with Cockpit's Content-Security-Policy.
//! The `cockpit` scenario tests it in a browser.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Installs the page as `make install` does, and returns its directory.
fn installed(to: &Path) -> PathBuf {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
    let mut command = Command::new("sh");
    command
        .arg("packaging/install.sh")
        .current_dir(root)
        .env("COMPONENTS", "cockpit")
        .env("DESTDIR", to);
    assert!(command.env("PREFIX", "/usr").status().unwrap().success());
    to.join("usr/share/cockpit/hotspare")
}

#[test]
fn page_has_all_assets_and_no_inline_code() {
    let directory = tempfile::tempdir().unwrap();
    let page = installed(directory.path());
    let read = |name: &str| fs::read_to_string(page.join(name)).unwrap();
    let manifest: serde_json::Value = serde_json::from_str(&read("manifest.json")).unwrap();
    assert!(
        manifest["menu"]["index"]["label"].is_string(),
        "index.html is in the menu"
    );
    let html = read("index.html");
    for wanted in ["src=\"", "href=\""]
        .iter()
        .flat_map(|start| html.split(start).skip(1))
    {
        let file = wanted.split('"').next().unwrap();
        assert!(
            file.starts_with("../base1/") || page.join(file).exists(),
            "{file}"
        );
    }
    let mut buttons = html.lines().filter(|line| line.contains("<button"));
    assert!(
        buttons.all(|line| !line.contains(" hidden")),
        "a button that starts hidden never appears"
    );
    for inline in ["<style", " style=", "<script>", " onclick=", " onload="] {
        assert!(!html.contains(inline), "Cockpit refuses {inline}");
    }
}

#[test]
fn script_parses_and_never_injects_markup() {
    let script =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../../integrations/cockpit/hotspare.js");
    let text = fs::read_to_string(&script).unwrap();
    for way in [
        "innerHTML =",
        "outerHTML =",
        "insertAdjacentHTML",
        "document.write",
        "eval(",
        "DOMParser",
    ] {
        assert!(!text.contains(way), "{way}");
    }
    let checked = Command::new("node").arg("--check").arg(&script).status();
    assert!(checked.expect("Node.js is installed").success());
}

#[test]
fn page_removes_a_status_that_is_no_longer_updated() {
    let mut node = Command::new("node");
    node.current_dir(env!("CARGO_MANIFEST_DIR"))
        .args(["tests/cockpit.js", "../../integrations/cockpit/hotspare.js"]);
    assert!(node.status().expect("Node.js is installed").success());
}
