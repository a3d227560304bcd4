//! Typed requests to one node.

use crate::{Facts, NodeReply, NodeRequest, RemoteError};
use hotspare_ipc::health::Finding;
use hotspare_ipc::moves::FailoverRecord;
use hotspare_ipc::status::voter::ClusterStatus;
use hotspare_ipc::{ControlReply, NodeStatus};
use hotspare_os::prelude::*;
use hotspare_remote_protocol::footprint::FootprintAction;
use hotspare_remote_protocol::revisions::ConfigState;
use serde::de::DeserializeOwned;

type Transport<'a, E> = dyn Fn(&NodeRequest) -> Result<NodeReply, E> + 'a;

/// A node and the transport that reaches it. [`NodeRequest`] documents the requests. A reply of the wrong type is an
/// error with the status [`Exit::Protocol`].
pub struct Node<'a, E = RemoteError> {
    name: &'a str,
    transport: Box<Transport<'a, E>>,
}

impl<'a> Node<'a> {
    /// Reaches the node over SSH, or directly if it is this host.
    pub fn ssh(name: &'a str) -> Self {
        Self::via(name, move |request| crate::call(name, request))
    }
}

impl<'a, E: From<RemoteError>> Node<'a, E> {
    /// Uses another transport, such as one that shows progress or a simulated cluster.
    pub fn via(
        name: &'a str,
        transport: impl Fn(&NodeRequest) -> Result<NodeReply, E> + 'a,
    ) -> Self {
        Self {
            name,
            transport: Box::new(transport),
        }
    }

    pub fn call(&self, request: &NodeRequest) -> Result<NodeReply, E> {
        (self.transport)(request)
    }

    /// Runs a request whose reply is plain text.
    pub fn text(&self, request: &NodeRequest) -> Result<String, E> {
        Ok(into_text(self.name, self.call(request)?)?)
    }

    /// Runs a request whose reply is JSON inside a text.
    pub fn json<T: DeserializeOwned>(&self, request: &NodeRequest) -> Result<T, E> {
        Ok(from_json(self.name, self.call(request)?)?)
    }

    pub fn facts(&self, request: &NodeRequest) -> Result<Facts, E> {
        match self.call(request)? {
            NodeReply::Facts(facts) => Ok(*facts),
            other => Err(unexpected(self.name, other).into()),
        }
    }

    pub fn status(&self) -> Result<NodeStatus, E> {
        match self.json(&NodeRequest::Status)? {
            ControlReply::Status(status) => Ok(*status),
            other => Err(unexpected(self.name, other).into()),
        }
    }

    pub fn config_state(&self) -> Result<ConfigState, E> {
        match self.call(&NodeRequest::ConfigState)? {
            NodeReply::ConfigState(state) => Ok(state),
            other => Err(unexpected(self.name, other).into()),
        }
    }

    pub fn check(&self, text: &str) -> Result<Vec<Finding>, E> {
        match self.call(&NodeRequest::Check { text: text.into() })? {
            NodeReply::Problems { lines, findings } if findings.is_empty() => {
                Ok(lines.into_iter().map(Finding::from).collect())
            }
            NodeReply::Problems { findings, .. } => Ok(findings),
            other => Err(unexpected(self.name, other).into()),
        }
    }

    pub fn moves(&self, group: &str) -> Result<Vec<FailoverRecord>, E> {
        match self.call(&NodeRequest::Moves {
            group: group.into(),
        })? {
            NodeReply::Moves { moves } => Ok(moves),
            other => Err(unexpected(self.name, other).into()),
        }
    }

    pub fn key(&self) -> Result<String, E> {
        self.text(&NodeRequest::Key)
    }

    pub fn spare_key(&self) -> Result<String, E> {
        self.text(&NodeRequest::SpareKey)
    }

    pub fn active_text(&self) -> Result<String, E> {
        self.text(&NodeRequest::Read)
    }

    pub fn revision(&self, number: u64) -> Result<String, E> {
        self.text(&NodeRequest::Revision { number })
    }

    pub fn journal(&self, units: &[String]) -> Result<String, E> {
        self.text(&NodeRequest::Journal {
            units: units.into(),
        })
    }

    pub fn voter_status(&self) -> Result<Option<ClusterStatus>, E> {
        self.json(&NodeRequest::VoterStatus)
    }

    pub fn primary_groups(&self) -> Result<Vec<String>, E> {
        let text = self.text(&NodeRequest::PrimaryGroups)?;
        Ok(text.lines().map(String::from).collect())
    }

    /// Runs a step for a group of the configuration `draft`, or else of the installed one.
    pub fn footprint<T: DeserializeOwned>(
        &self,
        group: &str,
        act: FootprintAction,
        draft: Option<&str>,
    ) -> Result<T, E> {
        self.json(&NodeRequest::Footprint {
            group: group.into(),
            act,
            draft: draft.map(String::from),
        })
    }
}

fn unexpected(node: &str, reply: impl std::fmt::Debug) -> RemoteError {
    RemoteError::new(Exit::Protocol, format!("unexpected reply {reply:?}")).on(node)
}

fn into_text(node: &str, reply: NodeReply) -> Result<String, RemoteError> {
    match reply {
        NodeReply::Text { text } => Ok(text),
        other => Err(unexpected(node, other)),
    }
}

pub fn from_json<T: DeserializeOwned>(node: &str, reply: NodeReply) -> Result<T, RemoteError> {
    serde_json::from_str(&into_text(node, reply)?).map_err(|error| {
        RemoteError::new(Exit::Protocol, format!("invalid reply: {error}")).on(node)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replying(reply: NodeReply) -> Node<'static, Failure> {
        Node::via("beta", move |_| Ok(reply.clone()))
    }

    #[test]
    fn a_reply_of_the_wrong_type_is_an_error_that_names_the_node() {
        assert_eq!(
            replying(NodeReply::Done).key(),
            Err(failure!(Protocol, "beta: unexpected reply Done"))
        );

        let node = replying(NodeReply::json(&()));
        assert_eq!(node.voter_status(), Ok(None));
        assert!(
            node.status()
                .is_err_and(|failure| failure.exit == Exit::Protocol)
        );
    }
}
