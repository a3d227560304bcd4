//! Tells hotspare's units from those of the user. A group cannot list a unit named `cluster-*`, but it can depend on one.

/// The units that the generator names `cluster-STEM` or `cluster-STEM-NUMBER`.
const STEMS: &str = "address attach check demote disk disk-free follow lease primary probe promote prove served \
                     standby take up uplink yield";

/// Returns whether hotspare ships or generates `unit`.
#[must_use]
pub fn is_own_unit(unit: &str) -> bool {
    let name = unit
        .strip_prefix("cluster-")
        .and_then(|rest| rest.split(['@', '.']).next());
    let stem = name.map(|name| match name.rsplit_once('-') {
        Some((stem, number)) if number.parse::<u32>().is_ok() => stem,
        _ => name,
    });
    unit.starts_with("hotspare") || stem.is_some_and(|stem| STEMS.split(' ').any(|it| it == stem))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_generated_units_are_recognised_by_their_prefix() {
        for unit in [
            "cluster-address-12@web.service",
            "cluster-disk-free-1.service",
            "cluster-probe-1.service/a",
        ] {
            assert!(is_own_unit(unit), "{unit}");
        }
        for unit in [
            "cluster-served.socket",
            "cluster-standby@web.target",
            "hotspare-cleanup@tunnel.service",
        ] {
            assert!(is_own_unit(unit), "{unit}");
        }
        for unit in [
            "cluster-agent.service",
            "cluster-disk-agent@1.service",
            "cluster-uploads.service/a",
        ] {
            assert!(!is_own_unit(unit), "{unit}");
        }
    }
}
