//! Remembers the devices whose last conclusive test found that they control another machine. Such a device reports "off"
//! for a node that is merely partitioned, so it proves nothing.

use hotspare_config::{Fence, Node};
use hotspare_os::{atomic_file, files};
use std::io;
use std::path::{Path, PathBuf};

/// Returns the marker of a device. It depends on what the device addresses, so a corrected `fence` line has none.
fn marker(directory: &Path, node: &str, fence: &Fence) -> PathBuf {
    let digest =
        hotspare_config::digest(format!("{:?} {:?}", fence.kind, fence.options).as_bytes());
    directory.join(format!("{node}.{digest:016x}.miswired"))
}

/// Records the result of a test in which the device reported a power state.
pub fn record(directory: &Path, node: &str, fence: &Fence, is_miswired: bool) -> io::Result<()> {
    let path = marker(directory, node, fence);
    if is_miswired {
        return atomic_file::create_directory(directory)
            .and_then(|()| atomic_file::write(&path, b"", 0o644));
    }
    files::remove(path)
}

pub fn is_marked(directory: &Path, node: &str, fence: &Fence) -> bool {
    marker(directory, node, fence).exists()
}

/// Returns the levels of `node` that contain such a device.
pub fn levels(directory: &Path, node: &Node) -> Vec<u8> {
    let marked = node
        .fences
        .iter()
        .filter(|fence| is_marked(directory, &node.name, fence));
    marked.map(|fence| fence.level).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_device_is_distrusted_until_it_passes_or_is_corrected() {
        let text = include_str!("../../../kdl-examples/two-nodes.kdl");
        let alpha = |text: &str| {
            hotspare_config::Config::parse("two-nodes.kdl", text)
                .unwrap()
                .nodes
                .remove(0)
        };
        let directory = tempfile::tempdir().unwrap();
        let node = alpha(text);
        record(directory.path(), "alpha", &node.fences[0], true).unwrap();
        assert_eq!(levels(directory.path(), &node), [1]);
        assert!(
            levels(
                directory.path(),
                &alpha(&text.replace("203.0.113.1", "203.0.113.9"))
            )
            .is_empty()
        );
        record(directory.path(), "alpha", &node.fences[0], false).unwrap();
        assert!(levels(directory.path(), &node).is_empty());
    }
}
