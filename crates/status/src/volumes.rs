//! The volumes with their size, use, replicas and last backup, for `hotspare volume list`, the JSON and the metrics.

use crate::snapshot::Snapshot;
use hotspare_daemon::say;
use hotspare_os::prelude::*;
use hotspare_ui::{format::bytes, outcome};
use serde::Serialize;

/// What is unknown is `None`. Only a candidate of the group knows the use and the backups.
#[derive(Serialize)]
pub struct VolumeSummary<'a> {
    pub name: &'a str,
    pub group: &'a str,
    pub size_bytes: Option<u64>,
    pub used_bytes: Option<u64>,
    pub replicas: Vec<ReplicaSummary<'a>>,
    /// Seconds since 1970.
    pub last_backup: Option<i64>,
    pub last_backup_node: Option<&'a str>,
    pub backup_interval_seconds: Option<u64>,
}

#[derive(Serialize)]
pub struct ReplicaSummary<'a> {
    pub node: &'a str,
    pub in_sync: Option<bool>,
}

pub fn summarize(snapshot: &Snapshot) -> Vec<VolumeSummary<'_>> {
    let Snapshot {
        config, details, ..
    } = snapshot;
    let states = snapshot.groups();
    let mut all = Vec::new();
    for (group, volume) in config.volumes() {
        let state = states.iter().find(|it| it.group.name == group.name);
        let copies = state.map(|it| &it.copies).filter(|it| !it.is_empty());
        let replicas = group.candidates.iter().map(|node| ReplicaSummary {
            node,
            in_sync: copies.map(|it| it.contains(node)),
        });
        let facts = details.volume_facts.get(&volume.name);
        let backup = facts.and_then(|it| it.last_backup.as_ref());
        all.push(VolumeSummary {
            name: &volume.name,
            group: &group.name,
            size_bytes: facts.and_then(|it| it.size_bytes),
            used_bytes: facts.and_then(|it| it.used_bytes),
            replicas: replicas.collect(),
            last_backup: backup.map(|it| it.0),
            last_backup_node: backup.map(|it| it.1.as_str()),
            backup_interval_seconds: config
                .backups
                .get(&volume.name)
                .map(|it| it.every.as_secs()),
        });
    }
    all
}

/// `hotspare volume list`.
pub fn list() -> Result<Exit> {
    let snapshot = Snapshot::collect_with_details()?;
    let volumes = summarize(&snapshot);
    outcome::set("volumes", &volumes);

    let head = ["volume", "group", "size", "used", "replicas", "last backup"];
    let mut rows = vec![head.map(String::from)];
    rows.extend(volumes.iter().map(row));
    let width = |column: usize| rows.iter().map(|it| it[column].len()).max().unwrap_or(0);
    for row in &rows {
        let cells = row.iter().enumerate();
        let line = String::from_iter(cells.map(|(n, it)| format!("{it:0$}  ", width(n))));
        say!("{}", line.trim_end());
    }
    Ok(Exit::Done)
}

fn row(volume: &VolumeSummary) -> [String; 6] {
    let size = |value: Option<u64>| value.map_or("-".into(), bytes);
    let replicas = volume.replicas.iter().map(|it| match it.in_sync {
        Some(true) => it.node.into(),
        Some(false) => format!("{} (not in sync)", it.node),
        None => format!("{} (unknown)", it.node),
    });
    let time = volume
        .last_backup
        .and_then(|it| jiff::Timestamp::from_second(it).ok());
    let backup = time.zip(volume.last_backup_node).map(|(time, node)| {
        let time = time.to_zoned_datetime(jiff::tz::TimeZone::system());
        format!("{} on {node}", time.strftime("%F %R"))
    });
    [
        volume.name.into(),
        volume.group.into(),
        size(volume.size_bytes),
        size(volume.used_bytes),
        Vec::from_iter(replicas).join(", "),
        backup.unwrap_or("-".into()),
    ]
}
