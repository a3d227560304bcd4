//! Lets the lease client trigger hotspare-strays.service for groups with units outside the gate's control. That service
//! verifies the finding itself.

use crate::Order;
use std::io::{self, Read};

fn order() -> Order {
    Order::new("all", "strays")
}

/// Creates the directory that systemd watches.
///
/// # Errors
/// Fails if it cannot be created.
pub fn prepare() -> io::Result<()> {
    order().prepare()
}

/// Triggers a cleanup of `groups`.
///
/// # Errors
/// If it cannot be written.
pub fn name(groups: &[String]) -> io::Result<()> {
    order().give_with(&groups.join("\n"))
}

/// Returns the groups of the last request. The writer is unprivileged, so only valid group names are accepted.
///
/// # Errors
/// If it cannot be read.
pub fn named() -> io::Result<Vec<String>> {
    let mut text = String::new();
    std::fs::File::open(order().0)?.take(crate::LINE_MAX as u64).read_to_string(&mut text)?;
    Ok(names(&text))
}

fn names(text: &str) -> Vec<String> {
    let is_name = |name: &&str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
    };
    text.lines().filter(is_name).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn rejects_invalid_group_names() {
        assert_eq!(super::names("default\njobs_2\n\n../x\na b\n--now\nA"), ["default", "jobs_2"]);
    }
}
