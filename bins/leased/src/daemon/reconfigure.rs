//! Brings the running daemon to another configuration.
//!
//! The sessions, the clients and each group's state machine remain. What they were built from cannot change in place,
//! and needs a new instance of the daemon, which resumes the leases.

use super::main_loop::Shutdown;
use super::{Daemon, Placement};
use crate::group::{GroupDriver, RunningGroup, deployment, lease_config};
use hotspare_config::{Config, Group, Node};
use hotspare_daemon::{active_config, clock, identity, reload, renumbering};
use hotspare_os::prelude::*;
use hotspare_os::{files, paths};
use hotspare_wire::HandshakeParameters;
use std::collections::btree_map::Entry;
use std::path::Path;

/// The active configuration, as far as it is in effect on this node.
pub struct Loaded {
    pub config: Config,
    pub me: Node,
    pub(super) running: Vec<RunningGroup>,
    pub(super) handshake: HandshakeParameters,
}

impl Loaded {
    pub fn new(mut config: Config, node: Option<&str>) -> Result<Self> {
        let me = identity::this_node(&config, node)?.clone();
        if let Ok(previous) = hotspare_config::load(paths::PREVIOUS.as_ref()) {
            renumbering::keep_former_links(&previous, &mut config);
        }
        let running = RunningGroup::find_all(&config);
        Ok(Self {
            me,
            handshake: identity::handshake_parameters(&config),
            config: deployment::as_deployed(config, &running),
            running,
        })
    }
}

/// What a request to reconfigure leads to.
pub enum Reload {
    Config(Box<Loaded>),
    Shutdown(Shutdown),
}

impl Reload {
    /// Reads the files, which can block.
    pub fn read(file: &Path, node: Option<&str>) -> Result<Self> {
        let loaded = Loaded::new(active_config::load(file)?, node)?;
        Ok(if identity::load_key(&loaded.config, &loaded.me).is_err() {
            Self::Shutdown(Shutdown::Exit) // systemd loads the credential
        } else if reload::has_new_program() {
            Self::Shutdown(Shutdown::Reexec)
        } else {
            Self::Config(loaded.into())
        })
    }
}

/// Returns what the sockets and the sessions are built from.
fn node_settings(config: &Config) -> impl PartialEq + use<> {
    let mut addresses = config.groups.iter().flat_map(|group| &group.addresses);
    (
        config.without_groups(),
        config.shortest_step(),
        addresses.any(|it| it.net.is_ipv6()),
    )
}

/// Returns what a group's state machine and the records of its data are built from. Its checks are included, because
/// their programs restart when they lose their connection, and so is all of a group with a database adapter.
fn group_settings(config: &Config, me: &Node, group: &Group) -> impl PartialEq + use<> {
    (
        lease_config(config, me, group),
        config.suspends(group),
        group.replica.as_ref().map(|_| group.clone()),
        (group.checks.clone(), group.uplinks.clone()),
        Vec::from_iter(group.volumes.iter().map(|it| it.id)),
    )
}

impl Daemon {
    pub(super) fn can_adopt(&self, loaded: &Loaded) -> bool {
        let Loaded { config, me, .. } = loaded;
        let is_kept = |run: &GroupDriver| {
            config.group(&run.config.name).is_some_and(|new| {
                group_settings(config, me, new) == group_settings(&self.config, me, &run.config)
            })
        };
        (me, &loaded.handshake) == (&self.me, &self.handshake)
            && node_settings(config) == node_settings(&self.config)
            && self.groups.values().all(is_kept)
            && !loaded.running.iter().any(RunningGroup::is_regrouped)
    }

    /// Updates the open groups, and opens the others.
    pub(super) fn adopt(&mut self, loaded: Loaded) -> Result {
        let Loaded {
            config, running, ..
        } = loaded;
        let boot = clock::boot_digest().context(Exit::OsErr, "cannot read the boot id")?;
        for group in config.groups_of(&self.me.name) {
            match self.groups.entry(group.id) {
                Entry::Occupied(run) => {
                    run.into_mut()
                        .reconfigure(&config, &self.me, group, &running);
                }
                Entry::Vacant(place) => {
                    let run = GroupDriver::open(&config, &self.me, group, boot, &running)?;
                    let run = place.insert(run);
                    run.eligibility.set_machine(self.machine.clone());
                }
            }
        }

        // Other programs read this to tell whether this daemon has followed a change.
        let digest = format!("{:016x}", config.digest);
        if let Err(failure) = files::write(format!("{}/digest", paths::RUNTIME), digest, 0o644) {
            tracing::warn!("{failure}; units may be older than the configuration");
        }
        self.placement = Placement::new(&config, &self.me.name);
        self.config = config;
        self.sweeps.note_change(clock::now());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_the_sessions_and_leases_depend_on_needs_a_new_instance() {
        let head = include_str!("../../../../kdl-examples/three-node.kdl");
        let (nodes, _) = head.split_once("\ngroup ").unwrap();
        let before = format!(
            r#"{nodes}
            group g {{ candidates alpha beta; address "192.0.2.9/24" interface=eth1; unit a.service; }}"#
        );
        let added = |line: &str| format!("a.service; {line}");
        for (from, to, is_in_place) in [
            ("a.service", "b.service".to_owned(), true),
            ("a.service", added(r#"probe exec "/bin/true""#), true),
            (
                "a.service",
                added(r#"address "192.0.2.77/24" interface=eth1"#),
                true,
            ),
            ("a.service", added("hostname shop"), true),
            (
                "group g",
                "group h { candidates beta alpha; unit c.service; }\ngroup g".into(),
                true,
            ),
            (
                "a.service",
                added(r#"address "2001:db8::77/64" interface=eth1"#),
                false,
            ),
            ("a.service", added(r#"outage-budget "9s""#), false),
            (
                "a.service",
                added(r#"volume v { backing "/dev/v"; }"#),
                false,
            ),
            ("a.service", added(r#"check exec "/bin/true""#), false),
            ("alpha beta;", "beta alpha;".into(), false),
            (r#"node "beta""#, r#"node "beta" room=9"#.into(), false),
        ] {
            let [old, new] = [before.clone(), before.replace(from, &to)].map(|text| {
                let config = Config::parse("", &text).unwrap();
                let (me, group) = (config.node("alpha").unwrap(), config.group("g").unwrap());
                (node_settings(&config), group_settings(&config, me, group))
            });
            assert_eq!(old == new, is_in_place, "{to}");
        }
    }
}
