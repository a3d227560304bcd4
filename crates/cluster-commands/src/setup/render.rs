//! Renders the configuration, the plan and the manual steps of `setup`.

use super::{FactsByNode, Layout, SetupOptions, addresses, pair};
use hotspare_config::{PATH, PORT_DEFAULT, quoted};
use hotspare_daemon::print;
use hotspare_os::prelude::*;
use hotspare_rollout::lines::quoted_list;
use hotspare_rollout::quorum_disk::UNNAMED;

pub fn render_config(
    options: &SetupOptions,
    plan: &Layout,
    all: &FactsByNode,
    disk: &str,
    key: &dyn Fn(&str) -> String,
) -> String {
    let args = &options.args;
    let mut text = format!("cluster {}\n", quoted(options.cluster()));
    for node in &args.nodes {
        let links: String = plan
            .links
            .iter()
            .map(|network| format!("link \"{}\"; ", network[node]))
            .collect();
        let destination = options
            .destinations
            .get(node)
            .filter(|destination| *destination != node);
        let ssh = destination.map_or_default(|destination| format!(" ssh={}", quoted(destination)));
        text += &format!(
            "node {} key=\"{}\"{ssh} {{ {links}}}\n",
            quoted(node),
            key(node)
        );
    }

    // An even number of voters tolerates no more failures than one fewer.
    if args.nodes.len().is_multiple_of(2) && args.nodes.len() > 2 {
        let last = plan.candidates.last();
        let voters = quoted_list(args.nodes.iter().filter(|name| Some(*name) != last));
        text += &format!("voters {voters}\n");
    }
    text += &(pair::render(&args.pair, &args.nodes, disk) + &render_group(options, plan, all));
    text + options.adoption.as_ref().map_or("", |it| &it.other_groups)
}

pub fn render_group(options: &SetupOptions, plan: &Layout, all: &FactsByNode) -> String {
    let candidates = quoted_list(&plan.candidates);
    let name = quoted(options.group_name());
    let mut text =
        format!("group {name} {{\n    candidates {candidates}    // in order of preference\n");
    text.extend(options.setting_lines());
    text.extend(plan.database.iter().map(|database| database.line.as_str()));
    options
        .args
        .units
        .iter()
        .for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    text.extend(options.adoption.iter().map(|it| it.lines.as_str()));
    text + &addresses::render(options, &options.args.addresses, &plan.candidates, all) + "}\n"
}

/// Describes the plan for the confirmation prompt.
pub fn render_plan(
    options: &SetupOptions,
    plan: &Layout,
    all: &FactsByNode,
    existing: bool,
) -> String {
    let mut text = String::new();
    let witnesses: Vec<&str> = options
        .args
        .nodes
        .iter()
        .filter(|name| !plan.candidates.contains(name))
        .map(String::as_str)
        .collect();
    text += &format!(
        "Candidates: {} ({} is preferred)",
        plan.candidates.join(" and "),
        plan.candidates[0]
    );
    text += &if witnesses.is_empty() {
        ".\n".into()
    } else {
        format!(". Witness: {}.\n", witnesses.join(", "))
    };
    text.extend(
        plan.database
            .iter()
            .map(|database| database.summary.as_str()),
    );

    let is_gated = existing && all[&plan.candidates[0]].runs;
    for unit in options.args.units.iter().filter(|_| !is_gated) {
        let runs = |name: &&str| all[*name].active.contains(unit);
        let first = plan.candidates[0].as_str();
        let others: Vec<&str> = plan.candidates[1..]
            .iter()
            .map(String::as_str)
            .filter(runs)
            .collect();
        let stop = if others.is_empty() {
            String::new()
        } else {
            format!("stop on {} and ", others.join(" and "))
        };
        let start = if runs(&first) {
            "restart once"
        } else {
            "start"
        };
        text += &format!("{unit} will {stop}{start} on {first}.\n");
    }

    text.extend(
        options
            .probes
            .iter()
            .map(|probe| format!("Check: {}\n", probe.text)),
    );
    text += &addresses::summary(options, &plan.candidates, all);
    if existing {
        text += &format!("{PATH} already exists and will be kept.\n");
    }
    text
}

/// Prints instructions for nodes that cannot be reached with ssh.
pub fn print_manual_steps(options: &SetupOptions) -> Exit {
    let args = &options.args;
    let nodes = args.nodes.join(", ");
    let mut text = format!(
        "Run on each of {nodes}:\n\n  hotspare keygen\n\nSave this as {PATH} on every node, with the printed \
             keys filled in:\n\n"
    );

    text += &format!("cluster {}\n", quoted(options.cluster()));
    for (n, node) in args.nodes.iter().enumerate() {
        text += &format!(
            "node {} key=\"KEY OF {node}\" {{ link \"ADDRESS {}\"; }}\n",
            quoted(node),
            n + 1
        );
    }
    text += &pair::render(&args.pair, &args.nodes, UNNAMED);

    let candidates = quoted_list(
        args.nodes
            .iter()
            .filter(|name| !args.witnesses.contains(name)),
    );
    let name = quoted(options.group_name());
    text += &format!(
        "group {name} {{\n    candidates {candidates}    // the nodes that have the service\n"
    );
    args.units
        .iter()
        .for_each(|unit| text.push_str(&format!("    unit {}\n", quoted(unit))));
    text.extend(options.setting_lines());
    let interface = args.interface.as_deref().unwrap_or("eth0");
    text.extend(
        args.addresses
            .iter()
            .map(|net| addresses::default_line(options, net, interface)),
    );

    text += &format!(
        "}}\n\nOpen UDP ports {PORT_DEFAULT} to {} between the nodes. Then run on each node:\n\n  hotspare \
             check && systemctl daemon-reload && systemctl enable --now hotspare.target\n\nCheck the result with \
             `hotspare status`.\n",
        PORT_DEFAULT + 2
    );
    print(text);
    Exit::Done
}
