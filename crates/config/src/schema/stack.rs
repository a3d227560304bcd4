//! Reads `luks`, `lvm` and `bind` in a volume.

use super::{RawMount, RawVolume, report_unknown};
use crate::fields::{
    Spanned, arguments, check_properties, name_span, property, reject_children, report,
};
use crate::problem::Problem;
use kdl::KdlNode;

/// The `luks`, `lvm` and `bind` lines of a volume before validation.
#[derive(Default)]
pub struct RawStack {
    pub key_file: Option<Spanned<String>>,
    pub volume_group: Option<Spanned<String>>,
    pub logical_volumes: Vec<RawLogicalVolume>,
    /// The source and mount point of each bind mount.
    pub binds: Vec<[Spanned<String>; 2]>,
}

/// A `mount` line in an `lvm` block before validation.
pub struct RawLogicalVolume {
    pub name: Spanned<String>,
    pub size: Option<Spanned<String>>,
    pub mount: RawMount,
}

impl RawVolume {
    /// Returns all mount points, except those of repeated `mount` lines, which are reported separately.
    pub fn mount_points(&self) -> impl Iterator<Item = &Spanned<String>> {
        let mounts = self.mounts.iter().take(1).chain(
            self.stack
                .logical_volumes
                .iter()
                .map(|logical| &logical.mount),
        );
        mounts
            .map(|mount| &mount.place)
            .chain(self.stack.binds.iter().map(|[_, target]| target))
    }
}

impl RawStack {
    pub fn read_luks(&mut self, node: &KdlNode, problems: &mut Vec<Problem>) {
        check_properties(node, &["key-file"], problems);
        reject_children(node, problems);
        arguments(node, 0..=0, "no arguments", problems);
        self.key_file = property(node, "key-file", problems);
        if self.key_file.is_none() {
            report(
                problems,
                name_span(node),
                "`luks` requires `key-file`",
                "add key-file=\"/etc/hotspare/data.key\"",
            );
        }
    }

    pub fn read_lvm(&mut self, node: &KdlNode, problems: &mut Vec<Problem>) {
        check_properties(node, &[], problems);
        self.volume_group = arguments(node, 1..=1, "the name of one volume group", problems).pop();
        for child in node.iter_children() {
            match child.name().value() {
                "mount" => self.logical_volumes.extend(logical_volume(child, problems)),
                other => report_unknown(child, other, &["mount"], "`lvm`", problems),
            }
        }
    }

    pub fn read_bind(&mut self, node: &KdlNode, problems: &mut Vec<Problem>) {
        check_properties(node, &[], problems);
        reject_children(node, problems);
        let paths = arguments(
            node,
            2..=2,
            "a directory on the volume and a mount point",
            problems,
        );
        self.binds.extend(<[_; 2]>::try_from(paths));
    }
}

fn logical_volume(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawLogicalVolume> {
    let keys = ["type", "options", "lv", "size"];
    check_properties(node, &keys, problems);
    reject_children(node, problems);
    let [kind, options, name, size] = keys.map(|key| property(node, key, problems));
    let place = arguments(node, 1..=1, "one mount point", problems).pop()?;
    if name.is_none() {
        report(
            problems,
            place.span,
            "`mount` in `lvm` requires `lv`",
            "name the logical volume: lv=\"data\"",
        );
    }
    Some(RawLogicalVolume {
        name: name?,
        size,
        mount: RawMount {
            place,
            kind,
            options,
        },
    })
}
