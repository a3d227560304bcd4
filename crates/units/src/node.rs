//! Per-node drop-ins: which daemons run, fencing, and disk heartbeats.

use crate::builder::{BINDIR, Files, drop_in, header};
use crate::text::value;
use hotspare_config::{Config, FenceKind, unit_of_path};

/// Makes `hotspare.target` want the daemons that this node needs. `Wants=` tolerates components that are not installed.
pub fn daemon_drop_ins(config: Option<(&Config, &str)>, votes_elsewhere: bool) -> Files {
    let summary = "The daemons that this node needs";
    let mut files = Files::new();
    let mut wants = Vec::new();
    let mut votes = votes_elsewhere;

    if let Some((config, me)) = config {
        votes |= config.runs_voter(me);
        wants.push("hotspare-heartbeat.service");
        if config.groups_of(me).next().is_some() {
            wants.push("hotspare-leased.service");
        }
        if config
            .groups_of(me)
            .any(|group| group.enforces_footprint || !group.sync_paths.is_empty())
        {
            wants.push("hotspare-footprint.service");
        }

        if config
            .groups_of(me)
            .any(hotspare_config::Group::has_adapter)
        {
            files.extend(crate::replica::tunnel(config.port));
        }

        if config.voters.len() < 3 && config.runs_voter(me) && config.groups_of(me).next().is_some()
        {
            files.insert(
                "hotspare-arbiter.service.d/50-leave.conf".into(),
                header("No lease can be renewed without this voter")
                    .section("Service")
                    .set(
                        "ExecStop",
                        format!("-+{BINDIR}/hotspare-gate %n --act leave"),
                    )
                    .set("NotifyAccess", "exec"),
            );
        }

        if config.groups_of(me).all(hotspare_config::Group::is_lock) {
            files.insert(
                "hotspare-arbiter.service.d/50-converge.conf".into(),
                drop_in(summary).wants("hotspare-converge.service"),
            );
        }

        let disks: Vec<String> = config.quorum_disks_of(me).map(|disk| disk.unit()).collect();
        if !disks.is_empty() {
            // A disk's voter has no key by which to find its node if the host name differs.
            files.insert(
                "hotspare-quorum-disk@.service.d/50-node.conf".into(),
                header(summary)
                    .section("Service")
                    .set("Environment", format!("HOTSPARE_NODE={me}")),
            );
            files.insert(
                "hotspare-arbiter.service.d/50-quorum-disk.conf".into(),
                drop_in(summary).wants(disks.join(" ")),
            );
        }
    }

    wants.extend(votes.then_some("hotspare-arbiter.service"));
    if !wants.is_empty() {
        files.insert(
            "hotspare.target.d/50-part.conf".into(),
            drop_in(summary).wants(wants.join(" ")),
        );
    }
    files
}

/// Pulls in one fence path unit for each peer of `me`, and the timer that tests the fence devices.
pub fn fence_drop_ins(config: &Config, me: &str) -> Files {
    let paths: Vec<String> = config
        .fenceable()
        .filter(|node| node.name != me)
        .map(|node| format!("hotspare-fence@{}.path", node.name))
        .collect();
    let mut files = Files::new();
    if paths.is_empty() {
        return files;
    }

    let summary = "The units that the lease client needs for fencing";
    let upholds = drop_in(summary)
        .set("Upholds", paths.join(" "))
        .and("hotspare-fence-test.timer");
    files.insert("hotspare-leased.service.d/60-fence.conf".into(), upholds);
    if config.fence_votes() {
        // A fence pair is not OK without a passed test, so it is tested at once, and again when the network has settled.
        let minutes = Config::FENCE_TEST_INTERVAL.as_secs() / 60;
        let timer = header(summary)
            .section("Timer")
            .each("OnActiveSec", ["2s", "30s", "2min"])
            .set("OnUnitActiveSec", format!("{minutes}min"))
            .with(&["RandomizedDelaySec=0", "AccuracySec=1s"]);
        files.insert("hotspare-fence-test.timer.d/60-pair.conf".into(), timer);
    }
    files
}

/// Configures disk heartbeats. systemd opens the disk for the sandboxed daemon, and notifies it when the device appears
/// late, as a SAN disk does after boot.
pub fn disk_heartbeat_drop_ins(config: &Config, me: &str) -> Files {
    let Some(path) = &config.disk else {
        return Files::new();
    };
    let path = path.to_string_lossy();
    let disk = value(&path);
    let summary = "Disk heartbeats";

    let has_pill = config.node(me).is_some_and(|node| {
        node.fences
            .iter()
            .any(|fence| fence.kind == FenceKind::Pill)
    });
    let start = if has_pill {
        drop_in(summary).set("Upholds", "hotspare-pill.path")
    } else {
        header(summary)
    };
    // systemd applies the unit's device policy to OpenFile= as well, and refuses the escape "\:".
    let daemon = start
        .section("Service")
        .each(
            "DeviceAllow",
            disk.starts_with("/dev/").then(|| format!("{disk} rw")),
        )
        .set("OpenFile", disk.replace(':', "\\x3a") + ":disk:graceful");

    Files::from([
        ("hotspare-heartbeat.service.d/50-disk.conf".into(), daemon),
        (
            unit_of_path(&path, "device") + ".d/50-hotspare.conf",
            drop_in(summary).wants("hotspare-heartbeat-disk.service"),
        ),
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_voter_of_a_quorum_disk_is_given_the_name_of_its_node() {
        let config = Config::parse(
            "quorum-disk.kdl",
            include_str!("../../../kdl-examples/quorum-disk.kdl"),
        )
        .unwrap();
        let files = daemon_drop_ins(Some((&config, "beta")), false);
        assert!(
            files
                .values()
                .any(|text| text.ends_with("[Service]\nEnvironment=HOTSPARE_NODE=beta\n"))
        );
    }
}
