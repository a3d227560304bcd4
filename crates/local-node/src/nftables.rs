//! hotspare's rules in the ruleset that nftables.service loads at boot.
//!
//! nft rejects the whole file if one rule names a missing chain, so a rule is stored only if the file creates its chain.

use crate::file;
use hotspare_bus::Unit;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_os::{files, paths, systemctl};
use std::path::{Path, PathBuf};

/// The comment that identifies hotspare's firewall rules.
pub const MARK: &str = "hotspare";
const UNIT: &str = "nftables.service";
/// Debian's ruleset. It may have our rules even if the service now loads another.
const DEFAULT: &str = "/etc/nftables.conf";

/// Returns the file that nftables.service loads, unless NixOS generates it.
fn configured() -> Option<PathBuf> {
    let commands = Unit::read(UNIT).ok()?.commands(&["ExecStart"]);
    let path = commands
        .iter()
        .flat_map(|command| &command.argv)
        .flat_map(|argument| argument.split(' '))
        .skip_while(|word| !["-f", "--file", "include"].contains(word))
        .nth(1)?;
    let path = PathBuf::from(path.trim_matches(['"', ';']));
    (!path.canonicalize().ok()?.starts_with("/nix/store")).then_some(path)
}

fn is_ours(line: &str) -> bool {
    line.starts_with("insert rule ") && line.trim_end().ends_with(&format!("comment \"{MARK}\""))
}

fn without_ours(text: &str) -> String {
    text.split_inclusive('\n')
        .filter(|line| !is_ours(line))
        .collect()
}

/// Checks whether `text` would load at boot as the content of `path`.
///
/// The check flushes the ruleset in a transaction that is never committed. Unlike a new network namespace, this keeps
/// the interfaces and the name resolution that the rules may need.
fn loads_at_boot(path: &Path, text: &str) -> bool {
    let is_gone_at_boot = |line: &str| {
        let included = line
            .trim_start()
            .strip_prefix("include")
            .and_then(|rest| rest.split('"').nth(1));
        included.is_some_and(|file| hotspare_config::is_volatile(Path::new(file)))
    };
    let text: String = text
        .split_inclusive('\n')
        .filter(|line| !is_gone_at_boot(line))
        .collect();

    let draft = paths::scratch("nftables", "conf");
    let directory = path.parent().unwrap_or(path);
    let mut nft = cmd!("nft", "--check", "-I", directory, "-f", &draft);
    let loads = files::write(&draft, format!("flush ruleset\n{text}"), 0o600).is_ok()
        && nft.current_dir("/").run().is_ok();
    let _ = std::fs::remove_file(draft);
    loads
}

/// Replaces hotspare's rules in `text` with those of `rules` that load. Returns `None` if the rest does not load.
fn with_rules(text: &str, rules: &[&str], loads: impl Fn(&str) -> bool) -> Option<String> {
    let append = |text: String, rule: &&str| {
        let longer = format!("{}\n{rule}\n", text.strip_suffix('\n').unwrap_or(&text));
        if loads(&longer) { longer } else { text }
    };
    let rest = without_ours(text);
    loads(&rest).then(|| rules.iter().fold(rest, append))
}

/// Stores as many of `rules` as possible, and returns the others.
pub fn store<'a>(rules: &[&'a str]) -> Vec<&'a str> {
    let path = configured().filter(|_| systemctl::is_enabled(UNIT));
    let stored = path.and_then(|path| {
        let before = std::fs::read_to_string(&path).ok()?;
        let text = with_rules(&before, rules, |text| loads_at_boot(&path, text))?;
        (text == before || write(&path, &text)).then_some(text)
    });
    let stored = stored.unwrap_or_default();
    rules
        .iter()
        .copied()
        .filter(|rule| !stored.lines().any(|line| line == *rule))
        .collect()
}

fn write(path: &Path, text: &str) -> bool {
    let result = file::replace(path, text);
    result
        .inspect_err(|error| {
            say!(
                "warning: cannot update the rules in {}: {error}",
                path.display()
            )
        })
        .is_ok()
}

/// Returns the files that have rules of hotspare, each with its content.
fn edited_files() -> impl Iterator<Item = (PathBuf, String)> {
    let paths = configured()
        .filter(|path| path != Path::new(DEFAULT))
        .into_iter()
        .chain([DEFAULT.into()]);
    let files =
        paths.filter_map(|path| std::fs::read_to_string(&path).ok().map(|text| (path, text)));
    files.filter(|(_, text)| text.lines().any(is_ours))
}

/// Removes all of hotspare's rules. No other line can depend on them.
pub fn clear() {
    for (path, text) in edited_files() {
        write(&path, &without_ours(&text));
    }
}

/// Removes those of hotspare's rules that keep the file from loading, such as one for a chain that has been renamed.
pub fn repair() {
    for (path, before) in edited_files().filter(|(path, text)| !loads_at_boot(path, text)) {
        let rules: Vec<&str> = before.lines().filter(|line| is_ours(line)).collect();
        if with_rules(&before, &rules, |text| loads_at_boot(&path, text))
            .is_some_and(|text| write(&path, &text))
        {
            say!(
                "removed hotspare's rules for chains that {} does not create\nIf the firewall \
                 failed to load at boot, run: systemctl start nftables.service",
                path.display()
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_that_load_are_stored() {
        let own = "insert rule inet filter input udp dport 7400-7402 accept comment \"hotspare\"";
        let foreign = &own.replace("filter input", "f2b-table f2b-chain");
        let update = |text: &str| with_rules(text, &[foreign, own], |text| !text.contains("f2b"));
        let wanted = Some(format!("# rules\r\n\n}}\n{own}\n"));
        assert_eq!(update("# rules\r\n\n}"), wanted);
        assert_eq!(
            update(&format!("# rules\r\n\n}}\n{own}\n{foreign}\n")),
            wanted
        );
        assert_eq!(
            update("jump f2b\n"),
            None,
            "a file that does not load is left alone"
        );
    }
}
