//! Edits of the `volume` blocks in a configuration. Comments and formatting elsewhere are preserved.

use crate::lines::{Line, parse_line, quoted_list};
use crate::procedure::Cluster;
use hotspare_config::{AbandonedGeneration, Group, Volume, quoted};
use hotspare_daemon::shell_quote;
use hotspare_local_node::edit::parse;
use hotspare_os::paths::VOLUMES;
use hotspare_os::prelude::*;
use hotspare_remote::NodeRequest;
use hotspare_ui::args::DataOptions;
use hotspare_volume_steps::directories::{common_mount_point, data_directories};
use kdl::{KdlDocument, KdlNode};
use std::collections::BTreeMap;
use std::path::Path;

/// Appends `text` to a block, on a line of its own.
fn append(block: &mut Vec<KdlNode>, text: &str) {
    if let Some(format) = block
        .last_mut()
        .and_then(KdlNode::format_mut)
        .filter(|format| format.terminator.is_empty())
    {
        format.terminator = "\n".into();
    }
    block.append(
        KdlDocument::parse_v2(text)
            .expect("all values are quoted")
            .nodes_mut(),
    );
}

/// Applies `edit` to the lines of a group, and validates the result.
fn edit_group(text: &str, group: &str, edit: impl FnOnce(&mut Vec<KdlNode>)) -> Result<String> {
    let mut document = KdlDocument::parse_v2(&hotspare_config::standardize(text))
        .context(Exit::Config, "cannot parse the configuration")?;
    let node = document
        .nodes_mut()
        .iter_mut()
        .find(|node| node.is("group") && node.argument() == Some(group));
    let node = node.ok_or_else(|| {
        failure!(
            Usage,
            "there is no group \"{group}\"; choose one with --group"
        )
    })?;
    edit(node.ensure_children().nodes_mut());
    let edited = document.to_string();
    parse(&edited)?;
    Ok(hotspare_config::keep_volume_ports(&parse(text)?, &edited))
}

/// Splits the value of `--disk` into its node and path.
fn split_disk(disk: &str) -> (Option<&str>, &str) {
    disk.split_once('=')
        .filter(|_| !disk.starts_with('/'))
        .map_or((None, disk), |(node, path)| (Some(node), path))
}

/// Asks `nodes` for the persistent names of their disks if `--disk` is used.
pub fn find_stable_names(cluster: &dyn Cluster, nodes: &[String], options: &mut DataOptions) {
    for node in nodes.iter().filter(|_| !options.disk.is_empty()) {
        options
            .stable_names
            .insert(node.clone(), stable_names(cluster, node));
    }
}

/// Maps the kernel names of a node's disks to persistent ones. A standalone witness or an older release reports none.
pub fn stable_names(cluster: &dyn Cluster, node: &str) -> BTreeMap<String, String> {
    cluster
        .node(node)
        .json(&NodeRequest::DiskNames)
        .unwrap_or_default()
}

fn stable_name<'a>(options: &'a DataOptions, node: &str, path: &str) -> Option<&'a String> {
    options.stable_names.get(node)?.get(path)
}

/// Checks whether a value of `--disk` names a backing of `volume`.
pub fn has_disk(volume: &Volume, options: &DataOptions, disk: &str) -> bool {
    let (only, path) = split_disk(disk);
    volume.backings.iter().any(|(node, backing)| {
        let stable = stable_name(options, node, path);
        only.is_none_or(|only| only == node)
            && (backing.path == *path || stable.is_some_and(|it| backing.path == *it))
    })
}

/// Renders the `backing` lines of a new volume. Kernel names can change at the next boot, so they are replaced.
fn backing_lines(name: &str, candidates: &[String], options: &DataOptions) -> Vec<String> {
    let given = Vec::from_iter(options.disk.iter().map(|disk| split_disk(disk)));
    let mut lines = Vec::new();
    let own_line = |node: &str, path: &str| {
        let path = stable_name(options, node, path).map_or(path, String::as_str);
        format!("backing {} node={}", quoted(path), quoted(node))
    };
    let mut has_default = false;
    for (node, path) in &given {
        if let Some(node) = node {
            lines.push(own_line(node, path));
            continue;
        }
        let (stable, others): (Vec<_>, Vec<_>) = candidates
            .iter()
            .filter(|node| given.iter().all(|(other, _)| *other != Some(node)))
            .partition(|node| stable_name(options, node, path).is_some());
        if stable.is_empty() || !others.is_empty() {
            lines.push(format!("backing {}", quoted(path)));
            has_default = true;
        }
        lines.extend(stable.iter().map(|node| own_line(node, path)));
    }
    if !has_default {
        lines.insert(
            0,
            format!("backing {}", quoted(&format!("{VOLUMES}/{name}.img"))),
        );
    }
    lines
}

/// Checks whether `volume` is a single file system whose data can be copied to local directories.
pub fn is_plain(volume: &Volume) -> bool {
    let is_subvolume = volume
        .mounts()
        .flat_map(|mount| &mount.options)
        .any(|it| it.contains("subvol"));
    let has_other_binds = data_directories(volume).len() < 2 && !volume.stack.binds.is_empty();
    volume.direct_mount().is_some() && !is_subvolume && !has_other_binds
}

/// Renders the `--data` options that create `volume`, each after a space.
pub fn data_arguments(volume: &Volume) -> String {
    data_directories(volume)
        .into_iter()
        .map(|dir| format!(" --data {}", shell_quote(dir)))
        .collect()
}

/// Adds a volume. If it exists already, as after an interrupted run, it must match the options.
pub fn add(text: &str, group: &str, name: &str, options: &DataOptions) -> Result<String> {
    let config = parse(text)?;
    let mut directories: Vec<&str> = options.data.iter().map(String::as_str).collect();
    directories.sort_by_key(|dir| Path::new(*dir));
    if let Some([outer, inner]) = directories
        .windows(2)
        .find(|pair| Path::new(pair[1]).starts_with(pair[0]))
    {
        fail!(No, "--data {outer} already includes {inner}");
    }

    if let Some((_, volume)) = config.volume(name) {
        let has_disk = |disk: &String| has_disk(volume, options, disk);
        // ext4 is the default, so it need not have been asked for.
        let has_format = |kind: &str| kind == options.format || options.format == "ext4";
        let mut settings = volume.mounts().flat_map(|it| &it.options);
        ensure!(
            !options.sync || settings.any(|it| it.split(',').any(|it| it == "sync")),
            No,
            "volume {name} already exists without --sync; add options=\"sync\" to its `mount` line"
        );
        return match volume
            .mount
            .as_ref()
            .filter(|_| data_directories(volume) == directories)
        {
            None => fail!(
                No,
                "volume {name} already exists and is not mounted on {}",
                directories.join(" and ")
            ),
            Some(mount) if has_format(&mount.kind) && options.disk.iter().all(has_disk) => {
                Ok(text.into())
            }
            Some(_) => fail!(
                No,
                "volume {name} already exists with other disks or another file system",
                help = "Omit --disk and --format. To move it afterwards, use: hotspare volume replace-disk"
            ),
        };
    }

    for mount in config.volumes().flat_map(|(_, volume)| volume.mounts()) {
        if let Some(dir) = directories
            .iter()
            .find(|dir| Path::new(dir).starts_with(&mount.mount_point))
        {
            fail!(
                No,
                "{dir} is already replicated as part of {}",
                mount.mount_point
            );
        }
    }

    let candidates = config.group(group).map_or(&[][..], |it| &it.candidates);
    let mut lines = backing_lines(name, candidates, options);
    let root = if let [only] = directories[..] {
        only.into()
    } else {
        common_mount_point(name)
    };
    lines.push(format!(
        "mount {} type={}{}",
        quoted(&root),
        quoted(&options.format),
        if options.sync {
            " options=\"sync\""
        } else {
            ""
        }
    ));
    if directories.len() > 1 {
        if let Some(dir) = directories
            .iter()
            .find(|dir| Path::new(&root).starts_with(dir) || Path::new(dir).starts_with(&root))
        {
            fail!(
                No,
                "{dir} overlaps the volume's own mount point, {root}",
                help = "Choose other directories."
            );
        }
        lines.extend(
            directories
                .iter()
                .map(|dir| format!("bind {} {}", quoted(&format!("{root}{dir}")), quoted(dir))),
        );
    }

    edit_group(text, group, |block| {
        // These settings must be the same in all volumes of a group (D0).
        let sibling = block
            .iter()
            .find(|node| node.is("volume"))
            .into_iter()
            .flat_map(KdlNode::iter_children);
        let shared = sibling.filter(|node| node.is("asynchronous") || node.is("abandon"));
        lines.extend(shared.map(|node| node.to_string().trim().to_owned()));
        block.retain(|node| !node.is("removed-data"));
        append(
            block,
            &format!(
                "    volume {} {{\n        {}\n    }}\n",
                quoted(name),
                lines.join("\n        ")
            ),
        );
    })
}

/// Removes a volume. With `only_candidate`, the group is restricted to that node.
pub fn remove(text: &str, group: &str, name: &str, only_candidate: Option<&str>) -> Result<String> {
    let mut outcome = Ok(());
    let text = edit_group(text, group, |block| {
        block.retain(|node| !node.is("volume") || node.argument() != Some(name));
        if !block.iter().any(|line| line.is("volume")) {
            block.retain(|line| !line.is("removed-data")); // It would end the in-sync set too early.
        }
        let Some(kept) = only_candidate else { return };
        outcome = hotspare_local_node::edit::remove_node_lines(block, |node| node != kept);
        for volume in block.iter_mut().filter(|line| line.is("volume")) {
            volume.ensure_children().nodes_mut().retain(|line| {
                line.property("node")
                    .or(line.property("for"))
                    .is_none_or(|it| it == kept)
                    && !line.is("asynchronous")
            });
        }
        for candidates in block.iter_mut().filter(|node| node.is("candidates")) {
            candidates
                .entries_mut()
                .retain(|entry| entry.name().is_some() || entry.value().as_string() == Some(kept));
        }
    });
    outcome.and(text)
}

/// Adds the `units` that a group lacks, each before the first one that follows it in `units`.
pub fn add_units(text: &str, group: &str, units: &[String]) -> Result<String> {
    let is_complete = |group: &Group| units.iter().all(|it| group.units.contains(it));
    if parse(text)?.group(group).is_some_and(is_complete) {
        return Ok(text.into());
    }
    edit_group(text, group, |block| {
        for (index, unit) in units.iter().enumerate() {
            let is_line_of = |line: &KdlNode, units: &[String]| {
                line.is("unit") && units.iter().any(|it| line.argument() == Some(it))
            };
            if !block.iter().any(|it| is_line_of(it, &units[index..=index])) {
                let next = block.iter().position(|it| is_line_of(it, &units[index..]));
                let last = block.iter().rposition(|it| it.is("unit")).map(|at| at + 1);
                let rest = block.split_off(next.or(last).unwrap_or(block.len()));
                append(block, &format!("    unit {}\n", quoted(unit)));
                block.extend(rest);
            }
        }
    })
}

/// Appends `lines` to a group. Without any, the text stays as it is.
pub fn add_lines(text: &str, group: &str, lines: &str) -> Result<String> {
    if lines.is_empty() {
        return Ok(text.into());
    }
    edit_group(text, group, |block| append(block, lines))
}

pub fn set_candidates(text: &str, group: &str, nodes: &[String]) -> Result<String> {
    edit_group(text, group, |block| {
        for line in block.iter_mut().filter(|line| line.is("candidates")) {
            let new = parse_line(&format!("candidates {}", quoted_list(nodes)));
            *line.entries_mut() = new.entries().into();
        }
    })
}

/// Reduces a group to a lock, which tells the voters of it and runs nothing.
pub fn as_lock(text: &str, group: &str) -> Result<String> {
    edit_group(text, group, |block| {
        block.retain(|line| line.is("candidates") || line.is("outage-budget"));
    })
}

/// Adds the `sync-path` lines that a group lacks.
pub fn add_sync_paths(text: &str, group: &str, paths: &[String]) -> Result<String> {
    edit_group(text, group, |block| {
        for path in paths {
            let mut lines = block.iter().filter(|line| line.is("sync-path"));
            let is_same = |other: &str| other.trim_end_matches('/') == path;
            if !lines.any(|line| line.argument().is_some_and(is_same)) {
                append(block, &format!("    sync-path {}\n", quoted(path)));
            }
        }
    })
}

/// Records that the data of `generation` was removed, so that the voters' in-sync set no longer restricts the group.
pub fn confirm_removal(text: &str, group: &str, generation: &str) -> Result<String> {
    edit_group(text, group, |block| {
        block.retain(|node| !node.is("removed-data"));
        append(block, &format!("    removed-data {}\n", quoted(generation)));
    })
}

/// Sets the backing of one node, keeping the path of its external metadata.
pub fn set_backing(text: &str, group: &str, name: &str, node: &str, path: &str) -> Result<String> {
    let metadata = parse(text)?
        .volume(name)
        .and_then(|(_, volume)| volume.backings.get(node)?.metadata.clone());
    let metadata =
        metadata.map_or_default(|file| format!(" metadata={}", quoted(&file.to_string_lossy())));
    edit_group(text, group, |block| {
        for volume in block
            .iter_mut()
            .filter(|line| line.is("volume") && line.argument() == Some(name))
        {
            let lines = volume.ensure_children().nodes_mut();
            lines.retain(|line| !line.is("backing") || line.property("node") != Some(node));
            append(
                lines,
                &format!(
                    "        backing {} node={}{metadata}\n",
                    quoted(path),
                    quoted(node)
                ),
            );
        }
    })
}

/// Records that the replicas on `node` replace the group's data of `generation`.
pub fn abandon(
    text: &str,
    group: &str,
    generation: &str,
    node: &str,
    reason: &str,
) -> Result<String> {
    let config = parse(text)?;
    let last = config.group(group).and_then(Group::abandoned);
    let decision = AbandonedGeneration {
        generation: u64::from_str_radix(generation, 16)
            .context(Exit::Protocol, "cannot read the generation of the data")?,
        to: node.into(),
        reason: reason.into(),
        count: last.map_or(0, |it| it.count) + 1,
    };
    hotspare_local_node::edit::edited(text, |document| {
        hotspare_daemon::overrides::set_abandoned(document, group, &decision)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = include_str!("../../../kdl-examples/volume.kdl");

    fn options(dir: &str, disks: &[&str]) -> DataOptions {
        let disk = disks.iter().map(|disk| (*disk).to_owned()).collect();
        DataOptions {
            data: dir.split(' ').map(Into::into).collect(),
            disk,
            format: "ext4".into(),
            ..DataOptions::default()
        }
    }

    #[test]
    fn adding_and_removing_a_volume_keeps_the_other_ports() {
        let port = |text: &str, name| parse(text).unwrap().volume(name).unwrap().1.port;
        let added = add(TEXT, "default", "log", &options("/srv/log", &[])).unwrap();
        assert_eq!(port(&added, "data"), port(TEXT, "data"));
        assert_eq!(
            port(&remove(&added, "default", "data", None).unwrap(), "log"),
            port(&added, "log")
        );
    }

    #[test]
    fn the_block_of_an_address_is_not_removed_with_a_candidate() {
        let line = "address \"192.0.2.10/24\" interface=\"eth1\" node=\"beta\" { attach \"/bin/true\"; }\n    unit \"shop";
        let text = TEXT.replace("unit \"shop", line);
        assert!(
            remove(&text, "default", "data", Some("alpha"))
                .unwrap_err()
                .to_string()
                .contains("Move the block")
        );
        assert!(
            remove(&text, "default", "data", Some("beta"))
                .unwrap()
                .contains("attach")
        );
    }

    #[test]
    fn a_node_without_a_disk_gets_a_file_and_group_settings_are_inherited() {
        let restored = abandon(TEXT, "default", "ab", "alpha", "a \"quoted\" reason").unwrap();
        let config = parse(
            &add(
                &restored,
                "default",
                "log",
                &options("/srv/log", &["beta=/dev/sdc"]),
            )
            .unwrap(),
        )
        .unwrap();
        let volume = config.volume("log").unwrap().1;
        assert_eq!(
            volume.backings["alpha"].path,
            Path::new("/var/lib/hotspare-volumes/log.img")
        );
        assert_eq!(volume.backings["beta"].path, Path::new("/dev/sdc"));
        assert_eq!(volume.abandon.as_ref().unwrap().generation, 0xab);
    }

    #[test]
    fn kernel_names_are_stored_as_stable_names_and_the_command_can_be_repeated() {
        let stable = |node: &str| format!("/dev/disk/by-id/wwn-{node}");
        for disks in [&["/dev/sdb"][..], &["/dev/sdb", "alpha=/dev/sdb"]] {
            for named in [
                &[][..],
                &["alpha"],
                &["beta"],
                &["alpha", "beta", "witness"],
            ] {
                let mut options = options("/srv/log", disks);
                let unresolved = add(TEXT, "default", "log", &options).unwrap();
                for node in named {
                    let names = [("/dev/sdb".into(), stable(node))];
                    options.stable_names.insert((*node).into(), names.into());
                }
                let added = add(TEXT, "default", "log", &options).unwrap();
                for (node, backing) in &parse(&added).unwrap().volume("log").unwrap().1.backings {
                    let is_named = named.contains(&node.as_str());
                    let expected = if is_named {
                        stable(node)
                    } else {
                        "/dev/sdb".into()
                    };
                    assert_eq!(backing.path, expected);
                }
                for text in [added, unresolved] {
                    assert_eq!(add(&text, "default", "log", &options).unwrap(), text);
                }
            }
        }
    }

    #[test]
    fn several_directories_share_a_volume_in_any_order() {
        let added = add(
            TEXT,
            "default",
            "site",
            &options("/var/www /var/lib/mysql", &[]),
        )
        .unwrap();
        assert_eq!(
            data_arguments(parse(&added).unwrap().volume("site").unwrap().1),
            " --data /var/lib/mysql --data /var/www"
        );
        assert_eq!(
            add(
                &added,
                "default",
                "site",
                &options("/var/lib/mysql /var/www", &[])
            )
            .unwrap(),
            added
        );
        assert!(add(&added, "default", "site", &options("/var/www", &[])).is_err());
    }

    #[test]
    fn conflicting_and_invalid_volumes_are_refused() {
        for (group, name, dir, disk) in [
            ("default", "data", "/srv/other", "/dev/sdc"),
            ("default", "data", "/srv/data", "/dev/sdc"),
            ("default", "log", "/srv/data/log", "/dev/sdc"),
            ("default", "log", "/srv/log", "/dev/vg0/data"),
            ("default", "log", "/srv/log", "gamma=/dev/sdc"),
            ("default", "\"; x", "/srv/log", "/dev/sdc"),
            ("default", "log", "/srv/a /srv/a.b /srv/a/b", "/dev/sdc"),
            ("default", "log", "/srv/a /srv/a", "/dev/sdc"),
            ("default", "log", "/srv/a /srv/data/b", "/dev/sdc"),
            ("default", "log", "/srv /var/www", "/dev/sdc"),
            ("missing", "log", "/srv/log", "/dev/sdc"),
        ] {
            assert!(
                add(TEXT, group, name, &options(dir, &[disk])).is_err(),
                "{group} {name} {dir} {disk}"
            );
        }
    }
}
