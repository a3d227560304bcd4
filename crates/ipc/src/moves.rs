//! The history of failovers to this node. It has its own file, because the journal can be volatile or rotated.

use serde::{Deserialize, Serialize};
use std::io;
use std::path::Path;

/// Records retained per group.
const MAX_PER_GROUP: usize = 100;

/// One entry of the failover log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailoverRecord {
    pub group: String,
    pub epoch: u64,
    /// When the role was up, in milliseconds since the Unix epoch.
    pub at_ms: u64,
    /// The previous primary, if this node observed one.
    pub from: Option<String>,
    pub out_ms: Option<u64>,
    pub to: String,
}

/// Reads the history, skipping damaged lines.
pub fn read(file: &Path) -> io::Result<Vec<FailoverRecord>> {
    match std::fs::read(file) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => Ok(read?
            .split(|byte| *byte == b'\n')
            .filter_map(|line| serde_json::from_slice(line).ok())
            .collect()),
    }
}

/// Serializes the history.
#[must_use]
pub fn text(all: &[FailoverRecord]) -> String {
    all.iter()
        .map(|one| serde_json::to_string(one).expect("plain data") + "\n")
        .collect()
}

/// Appends a record, evicting the group's oldest at the limit.
pub fn add(all: &mut Vec<FailoverRecord>, new: FailoverRecord) {
    let mut own = all
        .iter()
        .enumerate()
        .filter(|(_, old)| old.group == new.group)
        .map(|(n, _)| n);
    if let Some(oldest) = own.next().filter(|_| own.count() + 1 >= MAX_PER_GROUP) {
        all.remove(oldest);
    }
    all.push(new);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_group_and_damaged_line_preserve_other_records() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("moves");
        assert_eq!(read(&file).unwrap(), []);
        let line = br#"{"group":"db","epoch":2,"at_ms":7,"from":"alpha","out_ms":900,"to":"beta"}"#;
        std::fs::write(&file, [b"\xff{\n", &line[..]].concat()).unwrap();
        let mut all = read(&file).unwrap();
        let first = all[0].clone();
        (0..150).for_each(|epoch| {
            add(
                &mut all,
                FailoverRecord {
                    group: "web".into(),
                    epoch,
                    ..first.clone()
                },
            )
        });
        assert_eq!((all.len(), all[1].epoch), (1 + MAX_PER_GROUP, 50));
        assert!(text(&all).as_bytes().starts_with(line));
    }
}
