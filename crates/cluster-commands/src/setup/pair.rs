//! `hotspare setup` with two machines: the choice of what decides a failover.

use super::{FactsByNode, SetupOptions, gather_facts, has_same_nodes};
use hotspare_config::{Config, PATH, WITH_UNITS};
use hotspare_local_node::edit::parse;
use hotspare_os::prelude::*;
use hotspare_rollout::lines::quoted_list;
use hotspare_rollout::preflight_error;
use hotspare_rollout::quorum_disk::{DiskPlan, line};
use hotspare_rollout::refuse;
use hotspare_ui::args::PairOptions;
use hotspare_ui::prompt::{ask, is_interactive};
use std::path::Path;

const CHOICES: &str = "cannot tell a failure from a partition. Choose one of these (see guides/two-machines.md):
  1. Witness: Add a third machine to the command. A small rented server, a router or a NAS will do.
  2. Quorum disk: An empty shared SCSI disk or iSCSI LUN has the third vote (--quorum-disk DEVICE).
  3. Power fencing: Each node can power off the other, for example by IPMI (see fencing.md and --by-hand).
  4. Manual failover: When the primary fails, you take over with one command (--manual-failover).
  5. Address only: Failover is automatic, but both nodes can have the address in a split (--address-failover).";

const FENCING: &str = "no changes were made: fence devices are configured manually\nRepeat the command with --by-hand, \
                       and add a `fence` line to each node (see \"Run two nodes without a witness\" in fencing.md).";

#[derive(Debug, PartialEq, Eq)]
enum Choice {
    Witness(String),
    QuorumDisk(String),
    ManualFailover,
    AddressFailover,
}

fn is_chosen(pair: &PairOptions) -> bool {
    pair.quorum_disk.is_some() || failover(pair).is_some()
}

/// Returns the value for `failover` on the `voters` line.
pub fn failover(pair: &PairOptions) -> Option<&'static str> {
    pair.manual_failover
        .then_some("manual")
        .or(pair.allow_split.then_some(WITH_UNITS))
        .or(pair.address_failover.then_some("address"))
}

/// Refuses the options for a pair with any other number of nodes.
pub fn check_count(pair: &PairOptions, nodes: &[String]) -> Result {
    if is_chosen(pair) && nodes.len() != 2 {
        fail!(
            Usage,
            "--address-failover, --quorum-disk and --manual-failover need exactly two nodes"
        );
    }
    Ok(())
}

/// Checks whether there are two machines, and neither an option nor an existing configuration says how they fail over.
pub fn needs_choice(options: &SetupOptions, all: &FactsByNode) -> bool {
    let args = &options.args;
    let mut texts = all.values().filter_map(|facts| facts.text.as_deref());
    args.nodes.len() == 2
        && !is_chosen(&args.pair)
        && !texts.any(|text| has_same_nodes(text, &args.nodes))
}

/// Asks for the choice and adds it to the options. If nobody can be asked, the error lists the choices.
pub fn choose(options: &mut SetupOptions, all: &mut FactsByNode, yes: bool) -> Result {
    if yes || !is_interactive() {
        fail!(Config, "no changes were made: two machines {CHOICES}");
    }
    match read_choice(ask)? {
        Choice::Witness(destination) => add_witness(options, all, destination)?,
        Choice::QuorumDisk(device) => options.args.pair.quorum_disk = Some(device),
        Choice::ManualFailover => options.args.pair.manual_failover = true,
        Choice::AddressFailover => options.args.pair.address_failover = true,
    }
    Ok(())
}

fn read_choice(mut ask: impl FnMut(&str) -> Result<String>) -> Result<Choice> {
    let cancelled = || failure!(Config, "no changes were made: nothing was chosen");
    let mut answer = |question: &str| -> Result<String> {
        Some(ask(question)?)
            .filter(|text| !text.is_empty())
            .ok_or_else(cancelled)
    };
    match answer(&format!("Two machines {CHOICES}\nChoice [1-5]:"))?.as_str() {
        "1" => answer("SSH destination of the witness:").map(Choice::Witness),
        "2" => answer("Device, such as /dev/disk/by-id/wwn-0x6001405a1b2c3d4e:")
            .map(Choice::QuorumDisk),
        "3" => Err(Failure::new(Exit::Config, FENCING)),
        "4" => Ok(Choice::ManualFailover),
        "5" => Ok(Choice::AddressFailover),
        _ => Err(cancelled()),
    }
}

fn add_witness(options: &mut SetupOptions, all: &mut FactsByNode, destination: String) -> Result {
    options.args.witnesses.push(destination.clone());
    let mut nodes = std::mem::replace(&mut options.args.nodes, vec![destination]);
    for (name, facts) in gather_facts(options)? {
        if all.insert(name.clone(), facts).is_some() {
            refuse!("the witness must be a third machine, but its host name is {name}");
        }
        nodes.push(name);
    }
    options.args.nodes = nodes;
    Ok(())
}

/// Refuses a choice that an existing configuration would silently override.
pub fn check_existing(pair: &PairOptions, config: &Config) -> Result {
    let has_device = |device: &&String| {
        config
            .quorum_disks
            .iter()
            .any(|disk| disk.device == Path::new(device))
    };
    if let Some(device) = pair
        .quorum_disk
        .as_ref()
        .filter(|device| !has_device(device))
    {
        return Err(other_disk(device));
    }
    if let Some(mode) =
        failover(pair).filter(|mode| !config.failover().is_some_and(|it| it.starts_with(mode)))
    {
        let option = if pair.allow_split {
            "allow-split".into()
        } else {
            format!("{mode}-failover")
        };
        refuse!("the existing {PATH} has no {mode} failover; omit --{option}");
    }
    Ok(())
}

fn other_disk(device: &str) -> Failure {
    preflight_error(&[format!(
        "{device} is not the quorum disk of the existing {PATH}; omit --quorum-disk, then run `hotspare voters` with \
         both nodes and the device"
    )])
}

/// Inspects the device of `--quorum-disk`. If `draft` is an existing configuration, it must name that disk.
pub fn plan_disk(
    options: &SetupOptions,
    draft: &str,
    is_existing: bool,
) -> Result<Option<DiskPlan>> {
    let (Some(device), [first, second]) = (
        &options.args.pair.quorum_disk,
        options.args.nodes.as_slice(),
    ) else {
        return Ok(None);
    };
    let disk = DiskPlan::inspect(draft, [first.clone(), second.clone()], device)?;
    let config = parse(draft)?;
    if is_existing
        && disk
            .name
            .as_ref()
            .is_none_or(|name| config.quorum_disk(name).is_none())
    {
        return Err(other_disk(device));
    }
    Ok(Some(disk))
}

/// Returns the lines that go between the nodes and the first group. A quorum disk votes by default.
pub fn render(pair: &PairOptions, nodes: &[String], disk: &str) -> String {
    match (&pair.quorum_disk, failover(pair)) {
        (Some(device), _) => line(disk, device),
        (None, Some(mode)) => format!("voters {} failover=\"{mode}\"\n", quoted_list(nodes)),
        (None, None) => String::new(),
    }
}

/// Describes the choice for the confirmation prompt.
pub fn summary(pair: &PairOptions, disk: Option<&DiskPlan>) -> String {
    if pair.allow_split {
        return "There is no third vote: if the network splits, each half can have the address and run the units.\n".into();
    }
    if pair.address_failover {
        return "There is no third vote: if the network splits, each half can have the address.\n"
            .into();
    }
    if pair.manual_failover {
        return "Failover is manual: a failed primary is replaced only by `hotspare force \
                --takeover-from`.\n"
            .into();
    }
    disk.map_or_default(DiskPlan::summary)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANUAL: PairOptions = PairOptions {
        quorum_disk: None,
        manual_failover: true,
        address_failover: false,
        allow_split: false,
    };

    fn with_disk(device: &str) -> PairOptions {
        PairOptions {
            quorum_disk: Some(device.into()),
            ..PairOptions::default()
        }
    }

    fn configure(pair: &PairOptions) -> Config {
        let example = include_str!("../../../../kdl-examples/manual-pair.kdl");
        let voters = example
            .lines()
            .find(|line| line.starts_with("voters"))
            .unwrap();
        parse(&example.replace(
            voters,
            &render(pair, &["alpha".into(), "beta".into()], "disk-1"),
        ))
        .unwrap()
    }

    #[test]
    fn each_choice_gives_a_valid_configuration_that_only_it_matches() {
        let (manual, disk) = (configure(&MANUAL), configure(&with_disk("/dev/sdx")));
        assert!(manual.is_manual_pair());
        assert_eq!(disk.voters, ["alpha", "beta", "disk-1"]);
        let accepts = |pair: &PairOptions| {
            [&manual, &disk].map(|config| check_existing(pair, config).is_ok())
        };
        assert_eq!(accepts(&PairOptions::default()), [true, true]);
        assert_eq!(accepts(&MANUAL), [true, false]);
        assert_eq!(accepts(&with_disk("/dev/sdx")), [false, true]);
        assert_eq!(accepts(&with_disk("/dev/sdy")), [false, false]);
    }

    #[test]
    fn the_options_need_two_nodes() {
        let nodes = ["a", "b", "c"].map(String::from);
        assert_eq!(
            [1, 2, 3].map(|count| check_count(&MANUAL, &nodes[..count]).is_ok()),
            [false, true, false]
        );
        assert!(check_count(&PairOptions::default(), &nodes).is_ok());
    }

    #[test]
    fn no_choice_is_the_default() {
        let choice = |input: &str| {
            let mut answers = input.split(' ');
            read_choice(|_| Ok(answers.next().unwrap_or_default().to_owned())).ok()
        };
        assert_eq!(
            choice("1 admin@cloud"),
            Some(Choice::Witness("admin@cloud".into()))
        );
        assert_eq!(
            choice("2 /dev/sdx"),
            Some(Choice::QuorumDisk("/dev/sdx".into()))
        );
        assert_eq!(choice("4"), Some(Choice::ManualFailover));
        assert!(
            ["", "1", "2", "3", "y"]
                .into_iter()
                .all(|input| choice(input).is_none())
        );
    }
}
