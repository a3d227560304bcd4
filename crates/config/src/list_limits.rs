//! Enforces the limits on list lengths. Excess items are reported and dropped, which bounds the validation time.

use crate::fields::{Spanned, report};
use crate::limits;
use crate::problem::Problem;
use crate::schema::{RawConfig, RawGroup, RawNode};
use miette::SourceSpan;
use std::collections::BTreeMap;

/// Maximum number of volumes, and of shared disks, that are validated. Exceeding the volume limit is reported later.
const DISKS: usize = 65;

pub fn enforce(raw: &mut RawConfig, problems: &mut Vec<Problem>) {
    let help = "split the cluster in two; one witness can serve both";
    limit_list(
        &mut raw.nodes,
        limits::NODES,
        "nodes",
        help,
        |node| node.name.span,
        problems,
    );
    limit_list(
        &mut raw.groups,
        limits::GROUPS,
        "groups",
        help,
        |group| group.name.span,
        problems,
    );
    limit_names(&mut raw.voters, "voters", problems);
    raw.previous_voters
        .iter_mut()
        .for_each(|previous| limit_names(&mut previous.names, "voters", problems));
    if let Some(forced) = &mut raw.forced {
        for list in [&mut forced.lost, &mut forced.back, &mut forced.votes] {
            limit_names(list, "nodes in this list", problems);
        }
    }
    raw.nodes
        .iter_mut()
        .for_each(|node| limit_node(node, problems));
    let (mut volumes, mut shared) = (DISKS, DISKS);
    for group in &mut raw.groups {
        limit_group(group, problems);
        group.volumes.truncate(volumes);
        group.shared.truncate(shared);
        (volumes, shared) = (volumes - group.volumes.len(), shared - group.shared.len());
    }
    limit_service_groups(&raw.groups, problems);
}

/// Limits service groups per node. Unlike a lock, each has systemd units on every candidate.
fn limit_service_groups(groups: &[RawGroup], problems: &mut Vec<Problem>) {
    let mut per_node: BTreeMap<&str, usize> = BTreeMap::new();
    for group in groups.iter().filter(|group| !group.is_lock()) {
        for candidate in &group.candidates {
            let roles = per_node.entry(&candidate.value).or_default();
            *roles += 1;
            if *roles == limits::ROLES + 1 {
                let message = format!(
                    "more than {} groups with units or addresses on \"{}\"",
                    limits::ROLES,
                    candidate.value
                );
                report(
                    problems,
                    candidate.span,
                    message,
                    "merge services that can fail over together into one group, or add nodes",
                );
            }
        }
    }
}

fn limit_node(node: &mut RawNode, problems: &mut Vec<Problem>) {
    limit_list(
        &mut node.links,
        limits::LINKS,
        "links on one node",
        "use one link per network",
        |link| link.span,
        problems,
    );
    let span = node.name.span;
    let help = "remove the least reliable methods";
    limit_list(
        &mut node.fences,
        limits::LINKS,
        "`fence` lines on one node",
        help,
        |_| span,
        problems,
    );
}

fn limit_group(group: &mut RawGroup, problems: &mut Vec<Problem>) {
    limit_names(&mut group.candidates, "candidates", problems);
    let help = "split the group, or list a target that pulls the units in";
    for list in [&mut group.units, &mut group.standby_units] {
        limit_list(
            list,
            limits::UNITS,
            "units in one group",
            help,
            |unit| unit.span,
            problems,
        );
    }

    let help = "split the group, or route a subnet to one address";
    limit_list(
        &mut group.addresses,
        limits::ADDRESSES,
        "addresses in one group",
        help,
        |address| address.net.span,
        problems,
    );
    for address in &mut group.addresses {
        let (what, help) = (
            "routes of one address",
            "aggregate them, or run a routing daemon",
        );
        limit_list(
            &mut address.routes,
            limits::ROUTES,
            what,
            help,
            |route| route.destination.span,
            problems,
        );
    }

    for volume in &mut group.volumes {
        let help = "use at most one per node";
        let span = volume.name.span;
        limit_list(
            &mut volume.backings,
            limits::NODES,
            "`backing` lines in one volume",
            help,
            |_| span,
            problems,
        );
    }

    for list in [&mut group.probes, &mut group.uplinks, &mut group.checks] {
        let help = "combine several checks in one script: probe \"exec\" \"/path/to/script\"";
        limit_list(
            list,
            limits::PROBES,
            "probes in one group",
            help,
            |probe| probe.span,
            problems,
        );
    }
}

fn limit_names(list: &mut Vec<Spanned<String>>, what: &str, problems: &mut Vec<Problem>) {
    limit_list(
        list,
        limits::NODES,
        what,
        "a cluster cannot have more nodes than that",
        |name| name.span,
        problems,
    );
}

fn limit_list<T>(
    list: &mut Vec<T>,
    max: usize,
    what: &str,
    help: &str,
    span: impl Fn(&T) -> SourceSpan,
    problems: &mut Vec<Problem>,
) {
    if let Some(extra) = list.get(max) {
        report(
            problems,
            span(extra),
            format!("more than {max} {what}"),
            help,
        );
        list.truncate(max);
    }
}
