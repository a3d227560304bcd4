//! The processes of a group's services.

use std::fs;

/// Returns the group of whose services the process is a part.
pub fn group_of(pid: i32) -> Option<String> {
    parse_group(&fs::read_to_string(format!("/proc/{pid}/cgroup")).ok()?).map(str::to_owned)
}

fn parse_group(cgroups: &str) -> Option<&str> {
    let path = cgroups.lines().find_map(|line| line.strip_prefix("0::/cluster.slice/cluster-"))?;
    path.split_once(".slice/").filter(|(_, unit)| !is_own(unit)).map(|(group, _)| group)
}

/// Recognises the units that hotspare itself runs in the slice.
fn is_own(unit: &str) -> bool {
    unit.starts_with("cluster-") || unit.starts_with("hotspare")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_services_of_the_user_belong_to_a_group() {
        assert_eq!(parse_group("1:cpu:/\n0::/cluster.slice/cluster-web.slice/a.service/worker\n"), Some("web"));
        assert_eq!(parse_group("0::/cluster.slice/cluster-web.slice/cluster-promote@web.service\n"), None);
        assert_eq!(parse_group("0::/user.slice/cluster.slice/cluster-web.slice/a.service\n"), None);
    }
}
