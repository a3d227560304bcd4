//! Per-node drop-ins: which daemons run, fencing, and disk heartbeats.

use crate::fragments::{Files, header};
use crate::text::value;
use hotspare_config::{Config, FenceKind, unit_of_path};

/// Makes `hotspare.target` want the daemons that this node needs. `Wants=` tolerates components that are not installed.
pub fn daemon_drop_ins(config: Option<(&Config, &str)>, votes_elsewhere: bool) -> Files {
    let (mut wants, mut votes) = (Vec::new(), votes_elsewhere);
    if let Some((config, me)) = config {
        votes |= config.runs_voter(me);
        wants.push("hotspare-heartbeat.service");
        wants.extend(
            config
                .groups_of(me)
                .next()
                .map(|_| "hotspare-leased.service"),
        );
        wants.extend(
            config
                .groups_of(me)
                .find(|it| it.enforces_footprint)
                .map(|_| "hotspare-footprint.service"),
        );
    }
    wants.extend(votes.then_some("hotspare-arbiter.service"));
    if wants.is_empty() {
        return Files::new();
    }
    let header = header("The daemons that this node needs");
    let text = format!("{header}[Unit]\nWants={}\n", wants.join(" "));
    let mut files = Files::from([("hotspare.target.d/50-part.conf".into(), text)]);
    let disks: Vec<String> = config
        .into_iter()
        .flat_map(|(config, me)| config.quorum_disks_of(me))
        .map(|disk| disk.unit())
        .collect();
    if let Some((_, me)) = config.filter(|_| !disks.is_empty()) {
        // A disk's voter has no key by which to find its node if the host name differs.
        let node = format!("{header}[Service]\nEnvironment=HOTSPARE_NODE={me}\n");
        files.insert("hotspare-quorum-disk@.service.d/50-node.conf".into(), node);
        let text = format!("{header}[Unit]\nWants={}\n", disks.join(" "));
        files.insert(
            "hotspare-arbiter.service.d/50-quorum-disk.conf".into(),
            text,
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
    let header = header("The units that the lease client needs for fencing");
    let upholds = format!(
        "{header}[Unit]\nUpholds={} hotspare-fence-test.timer\n",
        paths.join(" ")
    );
    files.insert("hotspare-leased.service.d/60-fence.conf".into(), upholds);
    if config.fence_votes() {
        // A fence pair is not OK without a passed test, so it is tested at once, and again when the network has settled.
        let timer = format!(
            "[Timer]\nOnActiveSec=2s\nOnActiveSec=30s\nOnActiveSec=2min\n\
             OnUnitActiveSec={}min\nRandomizedDelaySec=0\nAccuracySec=1s\n",
            Config::FENCE_TEST_INTERVAL.as_secs() / 60
        );
        files.insert(
            "hotspare-fence-test.timer.d/60-pair.conf".into(),
            format!("{header}{timer}"),
        );
    }
    files
}

/// Configures disk heartbeats. systemd opens the disk for the sandboxed daemon, and notifies it when the device appears
/// late, as a SAN disk does after boot.
pub fn disk_heartbeat_drop_ins(config: &Config, me: &str) -> Files {
    let mut files = Files::new();
    if let Some(path) = &config.disk {
        let header = header("Disk heartbeats");
        let has_pill = config.node(me).is_some_and(|node| {
            node.fences
                .iter()
                .any(|fence| fence.kind == FenceKind::Pill)
        });
        let upholds = if has_pill {
            "[Unit]\nUpholds=hotspare-pill.path\n\n"
        } else {
            ""
        };
        let disk = value(&path.to_string_lossy());
        // systemd applies the unit's device policy to OpenFile= as well.
        let allow = if disk.starts_with("/dev/") {
            format!("DeviceAllow={disk} rw\n")
        } else {
            String::new()
        };
        let open = disk.replace(':', "\\x3a"); // "\:" is refused
        let text = format!("{header}{upholds}[Service]\n{allow}OpenFile={open}:disk:graceful\n");
        files.insert("hotspare-heartbeat.service.d/50-disk.conf".into(), text);
        let appears = format!("{header}[Unit]\nWants=hotspare-heartbeat-disk.service\n");
        files.insert(
            format!(
                "{}.d/50-hotspare.conf",
                unit_of_path(&path.to_string_lossy(), "device")
            ),
            appears,
        );
    }
    files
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
