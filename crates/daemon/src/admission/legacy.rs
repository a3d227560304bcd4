//! Reads causes that releases up to 0.4.0 report only as text. Their voters may still run after an upgrade.

use hotspare_ipc::status::voter::ClusterStatus;

/// Returns whether the voter of `disk` refuses it because its header names `cluster`.
pub fn disk_records(voter: &ClusterStatus, disk: &str, cluster: &str) -> bool {
    voter
        .quorum_disk_problem(disk)
        .is_some_and(|problem| problem.ends_with(&format!(" of cluster {cluster}")))
}
