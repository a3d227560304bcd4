//! The options of `setup`, and their comparison with an existing configuration.

use super::probes::ProbeLine;
use super::{FactsByNode, VOLUME};
use hotspare_config::{Config, Group, PATH, PORT_DEFAULT, quoted};
use hotspare_core::timetable::Timetable;
use hotspare_local_node::edit::parse;
use hotspare_os::known_services::is_data_store;
use hotspare_os::prelude::*;
use hotspare_remote::{Facts, NodeRequest};
use hotspare_rollout::refuse;
use hotspare_rollout::{preflight_error, volume_config};
use hotspare_ui::args::Setup;
use ipnetwork::IpNetwork;
use std::collections::BTreeMap;
use std::time::Duration;

/// The arguments, with the values that are derived from them.
pub struct SetupOptions {
    pub args: Setup,
    outage_budget: Option<Duration>,
    pub probes: Vec<ProbeLine>,
    pub adoption: Option<super::adopt::Adoption>,
    pub preparation: super::copy::Preparation,
    pub leftovers: super::leftovers::Leftovers,
    /// The ssh destination that was given for each node.
    pub destinations: BTreeMap<String, String>,
}

impl SetupOptions {
    pub fn new(mut args: Setup) -> Result<Self> {
        let names = args.units.iter_mut().chain(&mut args.exclude);
        for unit in names.filter(|it| !it.contains(['.', '/'])) {
            *unit += ".service";
        }
        Ok(Self {
            outage_budget: args
                .outage_budget
                .as_deref()
                .map(parse_budget)
                .transpose()?,
            probes: ProbeLine::parse_all(&args.group)?,
            destinations: BTreeMap::new(),
            adoption: None,
            preparation: Default::default(),
            leftovers: Default::default(),
            args,
        })
    }

    /// Adds the volume for `--data` to a configuration.
    pub fn with_volume(&self, text: String) -> Result<String> {
        if !self.args.data.data.is_empty() {
            volume_config::add(&text, self.group_name(), VOLUME, &self.args.data)
        } else {
            Ok(text)
        }
    }

    pub fn group_name(&self) -> &str {
        self.args.group.group.as_deref().unwrap_or("default")
    }

    /// Returns the groups of an existing configuration that the options describe.
    pub fn groups_in<'a>(&'a self, config: &'a Config) -> impl Iterator<Item = &'a Group> {
        config.groups.iter().filter(|it| {
            self.args
                .group
                .group
                .as_ref()
                .is_none_or(|name| *name == it.name)
        })
    }

    /// Returns the group of `config` that the options name, or else the one that has one of their units.
    pub fn existing_group<'a>(&self, config: &'a Config) -> Option<&'a Group> {
        let has_unit = |group: &&Group| self.args.units.iter().any(|it| group.units.contains(it));
        match &self.args.group.group {
            Some(name) => config.group(name),
            None => config.groups.iter().find(has_unit),
        }
    }

    /// Takes the name and the witnesses of an existing group, even if those nodes have its units.
    pub fn follow_existing_group(&mut self, all: &FactsByNode) {
        let running = all.values().filter(|it| it.runs);
        let config = running.flat_map(|it| parse(it.text.as_ref()?).ok()).next();
        let Some((config, group)) = config
            .as_ref()
            .and_then(|it| Some((it, self.existing_group(it)?)))
        else {
            return;
        };
        if group.name != config.groups[0].name {
            self.args.group.group = Some(group.name.clone());
        }
        if group.candidates.len() > 1 && self.args.witnesses.is_empty() && all.len() > 2 {
            let others = all.keys().filter(|it| !group.candidates.contains(it));
            self.args.witnesses.extend(others.cloned());
            self.args.all_candidates = true;
        }
    }

    pub fn budget_line(&self) -> Option<String> {
        let seconds = self.outage_budget?.as_millis() as f64 / 1e3;
        Some(format!("outage-budget \"{seconds}s\""))
    }

    /// Returns the group's lines for the options that are settings or checks.
    pub fn setting_lines(&self) -> impl Iterator<Item = String> {
        let lines = [
            self.args.group.failback.then(|| "failback \"auto\"".into()),
            self.budget_line(),
            self.args
                .attach
                .as_ref()
                .filter(|_| self.args.addresses.is_empty() && !self.args.adopt)
                .map(|program| format!("attach {}", quoted(program))),
            self.args
                .group
                .hostname
                .as_ref()
                .map(|name| format!("hostname {}", quoted(name))),
            self.args
                .group
                .addresses_first
                .then(|| "address-order \"first\"".into()),
        ];
        let probes = self.probes.iter().map(|probe| probe.text.clone());
        lines
            .into_iter()
            .flatten()
            .chain(probes)
            .map(|line| format!("    {line}\n"))
    }

    /// Refuses an `--outage-budget` that an existing configuration would silently override.
    pub fn check_budget(&self, config: &Config) -> Result {
        let Some(budget) = self.outage_budget else {
            return Ok(());
        };
        match self
            .groups_in(config)
            .find(|it| !it.is_lock() && it.outage_budget.as_millis() != budget.as_millis())
        {
            Some(group) => refuse!(
                "group {} has a different outage budget in the existing {PATH}; omit --outage-budget, then set \
                 `outage-budget` in that file and run `hotspare push`",
                group.name
            ),
            None => Ok(()),
        }
    }

    /// Refuses the units, addresses and settings that an existing configuration lacks, because that file is kept.
    pub fn check_members(&self, config: &Config) -> Result {
        let groups = || self.groups_in(config);
        let units = self
            .args
            .units
            .iter()
            .filter(|unit| !groups().any(|group| group.units.contains(unit)));
        let is_new = |net: &&IpNetwork| {
            !groups()
                .flat_map(|group| &group.addresses)
                .any(|it| it.net == **net)
        };
        let mut missing: Vec<String> = units.cloned().collect();
        missing.extend(
            self.args
                .addresses
                .iter()
                .filter(is_new)
                .map(ToString::to_string),
        );

        let hostname = self
            .args
            .group
            .hostname
            .as_ref()
            .filter(|_| groups().all(|it| it.hostname != self.args.group.hostname));
        missing.extend(hostname.map(|name| format!("`hostname {}`", quoted(name))));
        if self.args.group.failback && !groups().any(|group| group.failback) {
            missing.push("`failback \"auto\"`".into());
        }
        if self.args.group.addresses_first && !groups().any(|group| group.addresses_first) {
            missing.push("`address-order \"first\"`".into());
        }
        let probes = self
            .probes
            .iter()
            .filter(|probe| !groups().any(|group| probe.is_in(group)));
        missing.extend(probes.map(|probe| format!("`{}`", probe.text)));
        if groups().next().is_none() {
            missing = vec![format!("the group {}", self.group_name())];
        }

        if missing.is_empty() {
            return Ok(());
        }
        let describe = |name| {
            format!(
                "the existing {PATH} lacks {name}; omit it, then add it there and run `hotspare push`"
            )
        };
        let hint =
            "To add a unit or an address to a group, or to create a group, name it with --group."
                .to_owned();
        Err(preflight_error(
            &missing
                .iter()
                .map(describe)
                .chain([hint])
                .collect::<Vec<_>>(),
        ))
    }

    /// Returns the units that a candidate must have.
    pub fn required_units(&self) -> Vec<String> {
        self.args
            .database
            .iter()
            .chain(&self.args.units)
            .cloned()
            .collect()
    }

    pub fn facts_request(&self) -> NodeRequest {
        let addresses = self
            .args
            .addresses
            .iter()
            .map(|net| net.ip().to_string())
            .collect();
        NodeRequest::Facts {
            units: self.required_units(),
            addresses,
            port: PORT_DEFAULT,
        }
    }

    pub fn is_candidate(&self, name: &String, facts: &Facts) -> bool {
        let has_units = self
            .required_units()
            .iter()
            .all(|unit| facts.installed.contains(unit));
        has_units && !self.args.witnesses.contains(name) && !facts.standalone
    }

    /// Returns the cluster's name, which by default is that of the application rather than of its database.
    pub fn cluster(&self) -> &str {
        let units = self.args.database.iter().chain(&self.args.units);
        let names = units.filter_map(|unit| unit.split(['.', '@']).next());
        let of_unit = names.min_by_key(|name| is_data_store(name));
        self.args.name.as_deref().or(of_unit).unwrap_or("hotspare")
    }
}

/// Parses the value of `--outage-budget`.
fn parse_budget(text: &str) -> Result<Duration> {
    hotspare_config::parse_duration(text)
        .filter(|budget| Timetable::for_budget(*budget).is_some())
        .ok_or_else(|| {
            failure!(
                Usage,
                "invalid --outage-budget {text:?}",
                help = "Use a duration from 550ms to 66s, such as 5s."
            )
        })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_is_named_after_the_application() {
        use clap::{Args, FromArgMatches};
        for (options, name) in [
            ("--unit mariadb --unit apache2 --unit cron", "apache2"),
            (
                "--unit postgresql@17-main --unit redis-server --unit shop",
                "shop",
            ),
            ("--unit mariadb", "mariadb"),
            ("--unit shop --name own", "own"),
        ] {
            let words = format!("setup a b c {options}");
            let parser = Setup::augment_args(clap::Command::new("setup"));
            let args = Setup::from_arg_matches(&parser.get_matches_from(words.split(' ')));
            assert_eq!(SetupOptions::new(args.unwrap()).unwrap().cluster(), name);
        }
    }
}
