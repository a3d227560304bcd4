//! The node and cluster for which a request is meant. An ssh destination can lead to another machine.

use crate::NodeRequest;
use hotspare_config::Config;
use hotspare_daemon::clusters::ClusterSelector;
use hotspare_daemon::identity::{self, format_public_key};
use hotspare_os::prelude::*;
use hotspare_wire::Release;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The identity that the caller expects.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Recipient {
    /// `None` if the request only finds out which machine is at a destination.
    pub name: Option<String>,
    /// The node's public key, or both keys while it changes. Empty if the machine has none yet.
    pub keys: BTreeSet<String>,
    /// The public keys of all nodes, which identify the cluster.
    pub cluster: BTreeSet<String>,
    /// See [`ClusterSelector::names`].
    pub cluster_names: BTreeSet<String>,
}

impl Recipient {
    /// Refuses a request that names no recipient, which only an outdated command sends.
    pub fn require(recipient: Option<Recipient>) -> Result<Recipient> {
        recipient.ok_or_else(|| failure!(No, "the calling node {}", Release::refusal()))
    }

    pub fn selector(&self) -> ClusterSelector<'_> {
        ClusterSelector {
            names: &self.cluster_names,
            keys: &self.cluster,
        }
    }
}

/// The identity of the machine that has received a request.
pub struct Machine {
    pub host: String,
    keys: BTreeSet<String>,
    cluster: BTreeSet<String>,
}

pub fn is_host_name_of(host: &str, node: &str) -> bool {
    host == node || host.split('.').next() == Some(node)
}

pub fn wrong_machine(name: &str, host: &str) -> String {
    format!(
        "the ssh destination of {name} leads to another machine, {host}\nCorrect the \
         `ssh` setting of {name} or your ssh configuration."
    )
}

impl Machine {
    /// Describes this machine, which has these public keys and takes part in the cluster `config`.
    pub fn local(keys: impl Iterator<Item = String>, config: Option<&Config>) -> Result<Machine> {
        let nodes = config.iter().flat_map(|config| &config.nodes);
        Ok(Machine {
            host: identity::host_name()?,
            keys: keys.collect(),
            cluster: nodes.map(|node| format_public_key(&node.key)).collect(),
        })
    }

    /// Fails if `request` is meant for another machine. `None` is a request that this release does not know.
    pub fn accept(&self, recipient: &Recipient, request: Option<&NodeRequest>) -> Result {
        let Some(name) = &recipient.name else {
            return Ok(());
        };
        if !self.keys.is_disjoint(&recipient.keys) {
            return Ok(());
        }
        if !is_host_name_of(&self.host, name) {
            return Err(Failure::new(Exit::No, wrong_machine(name, &self.host)));
        }

        let is_blank = self.keys.is_empty() && self.cluster.is_empty();
        let needs_no_key = request.is_some_and(|request| match request {
            // A caller that has missed a change of this key must be able to catch up.
            NodeRequest::Lock | NodeRequest::ConfigState => {
                is_blank || !self.cluster.is_disjoint(&recipient.cluster)
            }
            // A reinstalled node can be removed without replacing it first.
            NodeRequest::PrimaryGroups | NodeRequest::VoterStatus | NodeRequest::Leave { .. } => {
                is_blank
            }
            _ => false,
        });
        if needs_no_key || recipient.keys.is_empty() {
            return Ok(());
        }
        Err(failure!(
            No,
            "the machine at this ssh destination does not have the key of {name}",
            help = "If it is another machine, correct the destination. If {name} was \
                    reinstalled, run: hotspare replace-node {name}"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_expected_machine_accepts_a_request() {
        let set = |keys: &str| keys.chars().map(String::from).collect();
        let requests = [
            NodeRequest::Apply,
            NodeRequest::Leave {
                keep: Vec::new(),
                keeps_addresses: false,
            },
            NodeRequest::ConfigState,
        ];
        for (case, expected, host, keys, cluster, accepted) in [
            ("the node", "b", "beta", "b", "ab", [true; 3]),
            ("another host name", "b", "localhost", "b", "ab", [true; 3]),
            ("a key rotation", "b", "beta", "nb", "an", [true; 3]),
            ("setup", "", "beta.example.org", "", "", [true; 3]),
            ("setup on another machine", "", "alpha", "", "", [false; 3]),
            ("another node", "b", "alpha", "a", "ab", [false; 3]),
            (
                "a namesake in another cluster",
                "b",
                "beta",
                "y",
                "xy",
                [false; 3],
            ),
            (
                "its predecessor or successor",
                "b",
                "beta",
                "n",
                "an",
                [false, false, true],
            ),
            ("reinstalled", "b", "beta", "", "", [false, true, true]),
        ] {
            let recipient = Recipient {
                name: Some("beta".into()),
                keys: set(expected),
                cluster: set("ab"),
                ..Recipient::default()
            };
            let machine = Machine {
                host: host.into(),
                keys: set(keys),
                cluster: set(cluster),
            };
            assert_eq!(
                requests
                    .each_ref()
                    .map(|it| machine.accept(&recipient, Some(it)).is_ok()),
                accepted,
                "{case}"
            );
        }
    }
}
