//! Reads an `address` line and its block.

use super::{SeenKeywords, report_unknown};
use crate::fields::{
    Spanned, arguments, check_properties, duration_property, integer_property, property,
    reject_children,
};
use crate::problem::Problem;
use kdl::KdlNode;
use std::time::Duration;

/// An `address` line before validation.
pub struct RawAddress {
    pub net: Spanned<String>,
    pub interface: Option<Spanned<String>>,
    /// The node that this line applies to. `None` makes it the default for all nodes.
    pub on: Option<Spanned<String>>,
    pub routes: Vec<RawRoute>,
    pub attach: Option<RawAttach>,
}

/// A `route` line before validation.
pub struct RawRoute {
    pub destination: Spanned<String>,
    pub via: Option<Spanned<String>>,
    pub metric: Option<Spanned<i128>>,
}

/// An `attach` line before validation.
pub struct RawAttach {
    pub command: Vec<Spanned<String>>,
    pub interval: Option<Spanned<Duration>>,
    pub timeout: Option<Spanned<Duration>>,
}

pub fn read(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawAddress> {
    check_properties(node, &["interface", "node"], problems);
    let [interface, on] = ["interface", "node"].map(|key| property(node, key, problems));
    let net = arguments(node, 1..=1, "one address with its prefix length", problems).pop();
    let (mut routes, mut attach, mut keywords) = (Vec::new(), None, SeenKeywords::default());
    for child in node.iter_children() {
        match child.name().value() {
            "route" => routes.extend(read_route(child, problems)),
            "attach" if !keywords.first(child, problems) => {}
            "attach" => attach = Some(read_attach(child, problems)),
            other => report_unknown(child, other, &["route", "attach"], "`address`", problems),
        }
    }
    Some(RawAddress {
        net: net?,
        interface,
        on,
        routes,
        attach,
    })
}

fn read_route(node: &KdlNode, problems: &mut Vec<Problem>) -> Option<RawRoute> {
    check_properties(node, &["via", "metric"], problems);
    reject_children(node, problems);
    let (via, metric) = (
        property(node, "via", problems),
        integer_property(node, "metric", problems),
    );
    let destination = arguments(node, 1..=1, "\"default\" or one network", problems).pop()?;
    Some(RawRoute {
        destination,
        via,
        metric,
    })
}

pub(super) fn read_attach(node: &KdlNode, problems: &mut Vec<Problem>) -> RawAttach {
    check_properties(node, &["interval", "timeout"], problems);
    reject_children(node, problems);
    let [interval, timeout] =
        ["interval", "timeout"].map(|key| duration_property(node, key, problems));
    RawAttach {
        command: arguments(
            node,
            1..=usize::MAX,
            "a program and its arguments",
            problems,
        ),
        interval,
        timeout,
    }
}
