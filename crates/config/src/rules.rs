//! Validates raw values and applies defaults.

use crate::fields::{Spanned, reject_in_lock, report};
use crate::limits::{CLUSTER, SHOWN, UNIT};
use crate::problem::{Problem, suggest};
use crate::schema::{RawConfig, RawForced, RawGroup, RawHeartbeat, RawNode};
use crate::{Config, FenceKind, Group, Node, PORT_DEFAULT, QuorumOverride};
use hotspare_core::heartbeat::HeartbeatTimes;
use hotspare_core::timetable::BUDGET_DEFAULT;
use hotspare_core::{GroupId, NodeId, Timetable};
use miette::SourceSpan;
use std::collections::{HashMap, HashSet};
use std::time::Duration;

/// The default heartbeat interval. Heartbeats are only advisory, so a shorter one is not worth the idle CPU time.
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
const BOOT_GRACE: Duration = Duration::from_secs(10);
/// A group that fails over more often than this has a problem that failover does not solve.
const MOVES_PER_HOUR: usize = 10;
const HOLD_DOWN: Duration = Duration::from_secs(10);

pub fn check(raw: RawConfig, text: &str, problems: &mut Vec<Problem>) -> Option<Config> {
    let top = SourceSpan::from((0, text.lines().next().map_or(0, str::len)));
    let cluster = raw.cluster.as_ref().map(|name| name.value.clone());
    let odd = |name: &&Spanned<String>| {
        let part = |part: std::path::Component<'_>| matches!(part, std::path::Component::Normal(_)); // The name becomes the register directory.
        name.value.trim().is_empty()
            || name.value.contains(char::is_control)
            || name.value.len() > CLUSTER
            || !std::path::Path::new(&name.value).components().all(part)
    };
    if let Some(name) = raw.cluster.as_ref().filter(odd) {
        let help =
            format!("use a short name on one line, at most {CLUSTER} bytes: cluster \"demo\"");
        report(problems, name.span, "invalid cluster name", help);
    }
    if cluster.is_none() && !raw.has_bare_cluster_line {
        report(
            problems,
            top,
            "the cluster has no name",
            "add a line: cluster \"demo\"",
        );
    }

    let nodes = nodes(&raw.nodes, !raw.heartbeat.disks.is_empty(), problems);
    if raw.nodes.is_empty() {
        report(
            problems,
            top,
            "the cluster has no nodes",
            "add one line for each machine: node \"alpha\" key=\"...\" { link \"192.0.2.1\"; }",
        );
    }

    let names: Vec<&str> = raw
        .nodes
        .iter()
        .map(|node| node.name.value.as_str())
        .collect();
    let quorum_disks = crate::quorum_disks::disks(&raw, &nodes, problems);
    let possible: Vec<&str> = names
        .iter()
        .copied()
        .chain(quorum_disks.iter().map(|it| it.name.as_str()))
        .collect();
    let mut voters = voters(&raw, &possible, &nodes, problems);
    let listed: Vec<NodeId> = voters.iter().map(|name| NodeId::from_name(name)).collect();
    let voter_lines = crate::voters::lines(&raw, &voters);
    let (voters_generation, voter_change) =
        crate::voters::apply_change(&raw, &nodes, &mut voters, problems);

    let mut groups = groups(&raw.groups, &names, problems);
    crate::addresses::reject_link_conflicts(&raw.groups, &nodes, problems);
    crate::links::require_addresses_for_adapters(&raw.groups, &nodes, problems);

    let forced = raw
        .forced
        .as_ref()
        .and_then(|raw| forced(raw, &voters, &mut groups, problems));
    if let Some(forced) = &forced {
        voters.retain(|voter| !forced.is_excluded(voter, &forced.votes));
    }
    if raw.groups.is_empty() {
        report(
            problems,
            top,
            "the cluster has no groups",
            "add a group for your service: group \"default\" { candidates \"alpha\" \"beta\"; }",
        );
    }

    let port = raw.port.as_ref().map_or(Some(PORT_DEFAULT), |port| {
        let help = "use 1 to 65533; the next two ports are also used";
        port.check_range("port", 1..=65533, help, problems)
    });
    let name = cluster.as_deref().unwrap_or_default();
    crate::volumes::volumes(
        name,
        &raw.groups,
        port.unwrap_or(PORT_DEFAULT),
        &mut groups,
        problems,
    );
    crate::disks::shared(&raw.groups, &mut groups, problems);
    crate::disks::check_mount_points(&raw.groups, problems);
    for (raw_group, group) in raw.groups.iter().zip(&mut groups) {
        crate::declared_storage::apply(raw_group, group, problems);
    }
    // The line has no effect, but stored configurations have it.
    if let Some(given) = raw.defaults.as_ref().filter(|it| it.value != "0.7") {
        let message = format!("unknown defaults \"{}\"", given.value);
        report(problems, given.span, message, "remove this line");
    }
    crate::placement::apply_rules(&raw.groups, &mut groups, problems);
    crate::quorum_disks::check_use(
        &raw,
        &quorum_disks,
        &listed,
        voter_change.as_ref(),
        &groups,
        problems,
    );

    let backups = crate::backups::read(&raw.groups, &groups, problems);

    Some(Config {
        cluster: cluster?,
        port: port?,
        nodes,
        quorum_disks,
        voters,
        voters_generation,
        manual_failover: raw.failover.is_some(),
        address_failover: raw
            .failover
            .as_ref()
            .is_some_and(|it| it.value.starts_with("address")),
        allows_split: raw
            .failover
            .as_ref()
            .is_some_and(|it| it.value == crate::WITH_UNITS),
        voter_change,
        voter_lines,
        forced,
        groups,
        backups,
        heartbeat: heartbeat(&raw.heartbeat, problems)?,
        disk: crate::disks::heartbeat_disk(&raw, problems),
        digest: crate::digest(text.as_bytes()),
        settings: 0, // The caller has the document.
    })
}

/// Validates a host name. It is also used in file names, unit names and journal fields.
fn check_host_name(name: &Spanned<String>, what: &str, source: &str, problems: &mut Vec<Problem>) {
    let fits = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '.';
    let text = &name.value;
    if text.is_empty()
        || text.len() > 63
        || !text.chars().all(fits)
        || !text.starts_with(|c: char| c.is_ascii_alphanumeric())
    {
        let help = format!("use {source}: at most 63 letters, digits, dashes and dots");
        report(
            problems,
            name.span,
            format!("{what} \"{text}\" is not a valid host name"),
            help,
        );
    }
}

fn nodes(raw: &[RawNode], disk: bool, problems: &mut Vec<Problem>) -> Vec<Node> {
    let mut nodes: Vec<Node> = Vec::new();
    for node in raw {
        check_host_name(&node.name, "node name", "the machine's host name", problems);
        let name = node.name.value.clone();
        let id = NodeId::from_name(&name);
        if nodes.iter().any(|other| other.name == name) {
            report(
                problems,
                node.name.span,
                format!("duplicate node \"{name}\""),
                "give each node a unique name",
            );
        } else if id == NodeId::default() || nodes.iter().any(|other| other.id == id) {
            report(
                problems,
                node.name.span,
                format!("node name \"{name}\" hashes to an ID that is already in use"),
                "choose another name for this node",
            );
        }
        let key = key(node, &nodes, problems);
        let links = crate::links::links(node, &nodes, problems);
        let fences = crate::fences::fences(node, disk, problems);
        let room = crate::placement::capacity(node, problems);
        let ssh = crate::addresses::ssh_destination(node, problems);
        nodes.push(Node {
            name,
            id,
            key: key.unwrap_or_default(),
            links,
            fences,
            room,
            ssh,
        });
    }
    crate::links::reject_loopback_links(raw, &nodes, problems);
    nodes
}

fn key(node: &RawNode, before: &[Node], problems: &mut Vec<Problem>) -> Option<[u8; 32]> {
    let name = &node.name.value;
    let make =
        format!("run `hotspare keygen` on {name} and put the key it prints here: key=\"...\"");
    let Some(text) = &node.key else {
        report(
            problems,
            node.name.span,
            format!("node \"{name}\" has no key"),
            make,
        );
        return None;
    };
    let Some(key) = crate::parse_key(&text.value) else {
        report(
            problems,
            text.span,
            "invalid public key: expected 32 bytes in base64 (44 characters)",
            make,
        );
        return None;
    };
    if let Some(other) = before.iter().find(|other| other.key == key) {
        let message = format!("\"{name}\" has the same key as \"{}\"", other.name);
        report(
            problems,
            text.span,
            message,
            "run `hotspare keygen` on each node to give it its own key",
        );
    }
    Some(key)
}

fn check_node_exists(name: &Spanned<String>, names: &[&str], problems: &mut Vec<Problem>) {
    if !names.contains(&name.value.as_str()) {
        // Suggestions are expensive, and only the first errors are shown.
        let help = if problems.len() < 10 * SHOWN {
            suggest(&name.value, names)
        } else {
            String::new()
        };
        report(
            problems,
            name.span,
            format!("unknown node \"{}\"", name.value),
            help,
        );
    }
}

fn reject_duplicates(list: &[Spanned<String>], what: &str, problems: &mut Vec<Problem>) {
    let mut seen = HashSet::new();
    for item in list {
        if !seen.insert(&item.value) {
            report(
                problems,
                item.span,
                format!("duplicate {what} \"{}\"", item.value),
                "remove one of the two",
            );
        }
    }
}

/// Validates `forced` and removes lost nodes from the candidates. A voter and one candidate per group must remain.
fn forced(
    raw: &RawForced,
    voters: &[String],
    groups: &mut [Group],
    problems: &mut Vec<Problem>,
) -> Option<QuorumOverride> {
    let before = problems.len();
    let names: Vec<&str> = voters.iter().map(String::as_str).collect();
    for name in raw
        .lost
        .iter()
        .filter(|name| !names.contains(&name.value.as_str()))
    {
        let message = format!(
            "\"{}\" cannot be declared lost because it is not a voter",
            name.value
        );
        report(problems, name.span, message, suggest(&name.value, &names));
    }
    for (list, of, what) in [
        (&raw.back, &raw.lost, "lost"),
        (&raw.votes, &raw.back, "back"),
    ] {
        let known: Vec<&str> = of.iter().map(|name| name.value.as_str()).collect();
        for name in list
            .iter()
            .filter(|name| !known.contains(&name.value.as_str()))
        {
            report(
                problems,
                name.span,
                format!("\"{}\" is not listed under `{what}`", name.value),
                suggest(&name.value, &known),
            );
        }
    }
    [&raw.lost, &raw.back, &raw.votes]
        .into_iter()
        .for_each(|list| reject_duplicates(list, "node", problems));

    let example = "`hotspare force` writes this: forced count=1 reason=\"fire in room 2\" { lost \"beta\" \"witness\"; }";
    let count = raw
        .count
        .as_ref()
        .and_then(|count| u32::try_from(count.value).ok())
        .filter(|count| *count > 0);
    if count.is_none() {
        report(
            problems,
            raw.span,
            "`forced` requires `count`, the number of quorum overrides so far",
            example,
        );
    }
    let reason = raw
        .reason
        .as_ref()
        .map(|reason| reason.value.clone())
        .filter(|reason| !reason.trim().is_empty());
    if reason.is_none() {
        report(problems, raw.span, "`forced` requires `reason`", example);
    }

    let texts = |list: &[Spanned<String>]| list.iter().map(|name| name.value.clone()).collect();
    let (lost, back, votes) = (texts(&raw.lost), texts(&raw.back), texts(&raw.votes));
    let forced = QuorumOverride {
        count: count.unwrap_or(1),
        reason: reason.clone().unwrap_or_default(),
        lost,
        back,
        votes,
    };

    if voters
        .iter()
        .all(|voter| forced.is_excluded(voter, &forced.votes))
    {
        report(
            problems,
            raw.span,
            "all voters are declared lost",
            "remove the surviving nodes from `lost`",
        );
    }
    for group in groups {
        group
            .candidates
            .retain(|candidate| !forced.is_excluded(candidate, &forced.back));
        if group.candidates.is_empty() {
            let help = "add another candidate, or remove the group";
            report(
                problems,
                raw.span,
                format!(
                    "all candidates of group \"{}\" are declared lost",
                    group.name
                ),
                help,
            );
        }
    }
    (problems.len() == before).then_some(forced)
}

/// Validates the voters: an odd number, or a fence pair (F3) or manual pair (P2) without other candidates.
fn voters(
    raw: &RawConfig,
    names: &[&str],
    nodes: &[Node],
    problems: &mut Vec<Problem>,
) -> Vec<String> {
    raw.voters
        .iter()
        .for_each(|voter| check_node_exists(voter, names, problems));
    reject_duplicates(&raw.voters, "voter", problems);

    let voters: Vec<String> = match raw.voters_span {
        Some(_) => raw.voters.iter().map(|voter| voter.value.clone()).collect(),
        None => names.iter().map(ToString::to_string).collect(),
    };
    let span = raw
        .voters_span
        .or_else(|| raw.nodes.last().map(|node| node.name.span));

    // A node that has lost power cannot acknowledge a poison pill.
    let can = |name: &String| {
        let of_node = nodes
            .iter()
            .filter(|node| node.name == *name)
            .flat_map(|node| &node.fences);
        of_node
            .into_iter()
            .any(|fence| fence.kind != FenceKind::Pill)
    };
    crate::pair::check_failover(raw, problems);
    if voters.len() == 2 && (raw.failover.is_some() || voters.iter().all(can)) {
        for candidate in raw.groups.iter().flat_map(|group| &group.candidates) {
            if names.contains(&candidate.value.as_str()) && !voters.contains(&candidate.value) {
                let help = "in a two-voter cluster only voters can be candidates; add it to `voters` or remove it here";
                report(
                    problems,
                    candidate.span,
                    format!("candidate \"{}\" is not a voter", candidate.value),
                    help,
                );
            }
        }
        return voters;
    }

    if let Some(span) = span
        && voters.len().is_multiple_of(2)
        && !voters.is_empty()
    {
        let message = format!(
            "even number of voters ({}): losing half of them would stop the cluster",
            voters.len()
        );
        let help = "add a witness (see hotspare-arbiter(8)), or select an odd number of nodes: \
                    voters \"alpha\" \"beta\" \"witness\"; two voters are enough if each has a `fence` method \
                    (see hotspare-fence(8)), or with failover=\"manual\"";
        report(problems, span, message, help);
    }
    voters
}

fn groups(raw: &[RawGroup], names: &[&str], problems: &mut Vec<Problem>) -> Vec<Group> {
    let mut groups: Vec<Group> = Vec::new();
    for group in raw {
        let name = &group.name.value;
        let good = name.starts_with(|c: char| c.is_ascii_lowercase())
            && name
                .chars()
                .all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
            && name.len() <= 32;
        if !good {
            let help = "use at most 32 lowercase letters, digits and _, starting with a letter (a dash would nest systemd slices)";
            report(
                problems,
                group.name.span,
                format!("\"{name}\" is not a valid group name"),
                help,
            );
        }
        if groups.iter().any(|other| other.name == *name) {
            report(
                problems,
                group.name.span,
                format!("duplicate group \"{name}\""),
                "give each group a unique name",
            );
        } else if groups
            .iter()
            .any(|other| other.id == GroupId::from_name(name))
        {
            report(
                problems,
                group.name.span,
                format!("group name \"{name}\" hashes to an ID that is already in use"),
                "choose another name",
            );
        }
        groups.push(parse_group(group, names, problems));
    }
    check_exclusive_resources(raw, problems);
    groups
}

fn parse_group(group: &RawGroup, names: &[&str], problems: &mut Vec<Problem>) -> Group {
    let name = group.name.value.clone();
    if group.candidates.is_empty() {
        let help =
            "list the nodes that can run it, in order of preference: candidates \"alpha\" \"beta\"";
        report(
            problems,
            group.name.span,
            format!("group \"{name}\" has no candidates"),
            help,
        );
    }
    group
        .candidates
        .iter()
        .for_each(|candidate| check_node_exists(candidate, names, problems));
    reject_duplicates(&group.candidates, "candidate", problems);

    let budget = group
        .outage_budget
        .as_ref()
        .map_or(BUDGET_DEFAULT, |budget| budget.value);
    let timetable = Timetable::for_budget(budget);
    if let (None, Some(written)) = (timetable, &group.outage_budget) {
        let help =
            "use \"550ms\" to \"66s\"; the default is \"2s\" (see `hotspare explain timing`)";
        report(
            problems,
            written.span,
            "`outage-budget` is out of range",
            help,
        );
    }

    let failback = parse_choice(
        "failback",
        group.failback.as_ref(),
        ["manual", "auto"],
        problems,
    );
    let health_moves = parse_choice("health", group.health.as_ref(), ["tell", "move"], problems);
    if let (Some(health), true) = (&group.health, group.is_lock()) {
        reject_in_lock(problems, health.span, &name, "a `health` policy");
    }

    if let Some(hostname) = &group.hostname {
        check_host_name(hostname, "`hostname`", "a name for the service", problems);
    }
    for unit in group.units.iter().chain(&group.standby_units) {
        check_unit_name(unit, problems);
    }
    for unit in &group.standby_units {
        if group.units.iter().any(|other| other.value == unit.value) {
            let help = "remove one of the two lines; a stateless unit that both roles need can run outside the group";
            report(
                problems,
                unit.span,
                format!("\"{}\" is both a `unit` and a `standby-unit`", unit.value),
                help,
            );
        }
    }

    let has_units = !group.units.is_empty();
    Group {
        id: GroupId::from_name(&name),
        candidates: group
            .candidates
            .iter()
            .map(|candidate| candidate.value.clone())
            .collect(),
        outage_budget: budget,
        timetable: timetable.unwrap_or_else(|| {
            Timetable::for_budget(BUDGET_DEFAULT).expect("the default is in range")
        }),
        failback,
        health_moves,
        fails_over_on_hang: group
            .on_hang
            .as_ref()
            .map_or(has_units || group.replica.is_some(), |choice| {
                parse_choice("on-hang", Some(choice), ["warn", "failover"], problems)
            }),
        busy_timeout: crate::probes::busy_timeout(group, problems),
        boot_grace: group
            .boot_grace
            .as_ref()
            .map_or(BOOT_GRACE, |grace| grace.value),
        moves_per_hour: moves_per_hour(group, problems),
        hold_down: group
            .hold_down
            .as_ref()
            .map_or(HOLD_DOWN, |down| down.value),
        addresses: crate::addresses::floating_addresses(group, problems),
        wants_suspension: !parse_choice(
            "on-quorum-loss",
            group.on_quorum_loss.as_ref(),
            ["suspend", "kill"],
            problems,
        ),
        sync_paths: crate::sync_paths::read(group, problems),
        enforces_footprint: group.footprint.as_ref().map_or(has_units, |choice| {
            parse_choice("footprint", Some(choice), ["warn", "enforce"], problems)
        }),
        addresses_first: parse_choice(
            "address-order",
            group.address_order.as_ref(),
            ["last", "first"],
            problems,
        ),
        hostname: group
            .hostname
            .as_ref()
            .map(|hostname| hostname.value.clone()),
        volumes: Vec::new(),
        replica: crate::replica::replica(group, problems),
        removed_data: crate::volumes::removed_data(group, problems),
        has_removed_data: group.removed_data.is_some(),
        shared: Vec::new(),
        proofs: crate::fences::proofs(&group.proofs, problems),
        units: group.units.iter().map(|unit| unit.value.clone()).collect(),
        probes: crate::probes::probes(group, problems),
        uplinks: crate::probes::uplinks(group, problems),
        checks: crate::probes::checks(group, problems),
        attach: crate::routing::of_group(group, problems),
        standby_units: group
            .standby_units
            .iter()
            .map(|unit| unit.value.clone())
            .collect(),
        follows: None,
        apart: None,
        priority: 0,
        import_from: None,
        held_back: Default::default(),
        name,
    }
}

/// Validates a two-way choice and returns whether the second value was chosen. The first is the default.
pub fn parse_choice(
    line: &str,
    given: Option<&Spanned<String>>,
    words: [&str; 2],
    problems: &mut Vec<Problem>,
) -> bool {
    if let Some(word) = given.filter(|word| !words.contains(&word.value.as_str())) {
        let help = suggest(&word.value, &words);
        report(
            problems,
            word.span,
            format!("invalid value \"{}\" for `{line}`", word.value),
            help,
        );
    }
    given.is_some_and(|word| word.value == words[1])
}

fn moves_per_hour(group: &RawGroup, problems: &mut Vec<Problem>) -> usize {
    let Some(written) = &group.moves_per_hour else {
        return MOVES_PER_HOUR;
    };
    let help = "use 0 to 1000; 0 means no limit, and the default is 10";
    written
        .check_range("moves-per-hour", 0..=1000, help, problems)
        .unwrap_or(MOVES_PER_HOUR)
}

const SUFFIXES: [&str; 5] = [".service", ".socket", ".timer", ".path", ".target"];

/// Checks that a unit name is valid and of a type that a group can manage.
pub fn check_unit_name(unit: &Spanned<String>, problems: &mut Vec<Problem>) {
    let name = &unit.value;
    let fits = |c: char| c.is_ascii_alphanumeric() || ":-_.\\@".contains(c);

    let (message, help): (String, String) = if !name.chars().all(fits) || name.is_empty() {
        (
            format!("\"{name}\" is not a valid unit name"),
            suggest_unit_name(name),
        )
    } else if name.len() > UNIT {
        (
            format!("the unit name is too long ({} characters)", name.len()),
            format!("use at most {UNIT} characters"),
        )
    } else if name.ends_with(".mount") || name.ends_with(".automount") {
        (
            format!("\"{name}\": mount units cannot be listed in a group"),
            "add `mount \"/srv/data\" type=\"ext4\"` to the group's `volume` or `shared` disk instead".into(),
        )
    } else if [".slice", ".scope", ".swap", ".device"]
        .iter()
        .any(|kind| name.ends_with(kind))
    {
        (
            format!("\"{name}\" has an unsupported unit type"),
            format!("use one of: {}", SUFFIXES.join(", ")),
        )
    } else if !SUFFIXES.iter().any(|suffix| name.ends_with(suffix)) {
        let small = SUFFIXES
            .iter()
            .any(|suffix| name.to_lowercase().ends_with(suffix));
        let full = if small {
            name.to_lowercase()
        } else {
            format!("{name}.service")
        };
        (
            format!("\"{name}\" has no unit type"),
            format!("add the suffix: \"{full}\""),
        )
    } else if name.contains("@.") {
        let instance = name.replace("@.", "@main.");
        (
            format!("\"{name}\" is a template without an instance"),
            format!("name the instance: \"{instance}\""),
        )
    } else if name.starts_with("cluster-") || name.starts_with("hotspare") {
        (
            format!("\"{name}\" uses a prefix that is reserved for hotspare's units"),
            "list your own units only".into(),
        )
    } else {
        return;
    };

    report(problems, unit.span, message, help);
}

/// Suggests a fix for a unit that was given as a path or as a list.
fn suggest_unit_name(name: &str) -> String {
    let known = |part: &str| {
        SUFFIXES
            .iter()
            .any(|suffix| part.len() > suffix.len() && part.ends_with(suffix))
    };
    let parts: Vec<&str> = name
        .split([' ', '\t', ','])
        .filter(|part| !part.is_empty())
        .collect();
    match name.rsplit_once('/') {
        Some((_, file)) if known(file) => format!("use the name without the directory: \"{file}\""),
        None if parts.len() > 1 && parts.iter().all(|part| known(part)) => {
            let lines: Vec<String> = parts
                .iter()
                .map(|part| format!("unit \"{part}\""))
                .collect();
            format!("use one line per unit: {}", lines.join("; "))
        }
        _ => "for example \"nginx.service\"".into(),
    }
}

/// Checks that each address and unit belongs to only one group.
fn check_exclusive_resources(groups: &[RawGroup], problems: &mut Vec<Problem>) {
    let mut seen: HashMap<String, (&str, bool)> = HashMap::new();
    for group in groups {
        let name = group.name.value.as_str();
        // Within its group, an address can be repeated to override the interface on a node.
        let addresses = group.addresses.iter().map(|address| {
            let ip = crate::addresses::canonical_ip(address);
            (
                Spanned {
                    value: ip,
                    span: address.net.span,
                },
                address.on.is_some(),
            )
        });
        let units = group
            .units
            .iter()
            .chain(group.replica.iter().map(|replica| &replica.unit));
        for (item, apart) in addresses.chain(units.map(|unit| (unit.clone(), false))) {
            match seen.get(&item.value) {
                Some((owner, other)) if *owner != name || !(apart || *other) => {
                    let message =
                        format!("\"{}\" already belongs to group \"{owner}\"", item.value);
                    report(
                        problems,
                        item.span,
                        message,
                        "list each unit and address once, in one group",
                    );
                }
                Some(_) => {}
                None => {
                    seen.insert(item.value, (name, apart));
                }
            }
        }
    }
}

fn heartbeat(raw: &RawHeartbeat, problems: &mut Vec<Problem>) -> Option<HeartbeatTimes> {
    let or = |span: &Option<Spanned<Duration>>, default| {
        span.as_ref().map_or(default, |span| span.value)
    };
    let times = HeartbeatTimes {
        interval: or(&raw.interval, HEARTBEAT_INTERVAL),
        late: or(&raw.late, or(&raw.interval, HEARTBEAT_INTERVAL) * 3),
        dead: or(&raw.dead, or(&raw.interval, HEARTBEAT_INTERVAL) * 10),
        boot_grace: or(&raw.boot_grace, BOOT_GRACE),
    };

    let given = [&raw.interval, &raw.late, &raw.dead];
    let span = given.into_iter().flatten().next().map(|span| span.span);
    if let Some(span) = span {
        if times.interval > Duration::from_secs(2) {
            report(
                problems,
                span,
                "the heartbeat interval is too long",
                "use at most \"2s\"; the default is \"500ms\"",
            );
            return None;
        }
        if times.interval < Duration::from_millis(10) {
            report(
                problems,
                span,
                "the heartbeat interval is too short",
                "use at least \"10ms\"",
            );
            return None;
        }
        if !(times.interval < times.late && times.late < times.dead) {
            let message = format!(
                "heartbeat times must increase, but interval is {:?}, late is {:?} and dead is {:?}",
                times.interval, times.late, times.dead
            );
            report(
                problems,
                span,
                message,
                "for example: interval=\"100ms\" late=\"300ms\" dead=\"1s\"",
            );
            return None;
        }
    }
    Some(times)
}
