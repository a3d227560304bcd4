//! Lets a takeover skip systemd-tmpfiles, which is slow to start, if no rule concerns the group's file systems.

use hotspare_ipc::gate_files;
use hotspare_os::files;
use hotspare_os::prelude::*;
use std::fs;
use std::path::Path;

/// Updates the file that hotspare-tmpfiles@.service has as its condition.
pub fn update_condition(group: &str, mount_points: &[&str]) -> Result {
    let is_needed = ["/etc", "/run", "/usr/local/lib", "/usr/lib"]
        .iter()
        .flat_map(|parent| files::list(Path::new(parent).join("tmpfiles.d")))
        .filter(|file| file.extension().is_some_and(|it| it == "conf"))
        .any(|file| match fs::read_to_string(file) {
            Ok(rules) => mount_points.iter().any(|it| may_apply(&rules, it)),
            Err(_) => true,
        });

    let marker = gate_files::file(group, "no-tmpfiles");
    if is_needed {
        return files::remove(&marker).writing(&marker);
    }
    let _ = fs::write(marker, ""); // without it, the takeover is only slower
    Ok(())
}

/// Returns whether `--prefix` may select one of `rules`. A specifier or escape can expand to anything.
fn may_apply(rules: &str, prefix: &str) -> bool {
    rules
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'))
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(|path| path.replace(['"', '\''], ""))
        .any(|path| {
            Path::new(&path).starts_with(prefix)
                || path
                    .split_once(['%', '\\'])
                    .is_some_and(|(literal, _)| prefix.starts_with(literal))
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_rules_for_other_paths_are_ruled_out() {
        for (rules, expected) in [
            ("d /var/lib/shop", true),
            ("d /run/shop\n\tZ\t/var//lib/shop/*.db 0600", true),
            ("'d' '/var/lib/shop' '0700'", true),
            ("d \"/var/lib/shop/old files\"", true),
            ("d /var/lib/shop/%m", true),
            ("d %S/shop", true),
            (r"d /var/lib/sho\x70", true),
            ("\n # /var/lib/shop\n", false),
            ("'d' '/var/lib'\nd /var/lib/shop2", false),
            ("z /var/log/journal/%m", false),
            ("L /run/shop - - - - /var/lib/shop", false),
        ] {
            assert_eq!(may_apply(rules, "/var/lib/shop"), expected, "{rules}");
        }
    }
}
