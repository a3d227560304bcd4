//! The machines of a cluster, as the commands that change its configuration or its members see them.

use crate::{Facts, Node, NodeReply, NodeRequest, PendingCall, RemoteError, login};
use hotspare_config::{Config, PATH};
use hotspare_os::prelude::*;

/// Requests to any node, and the files of this one.
pub trait Hosts {
    /// See [`crate::call`].
    fn call(&self, name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError>;
    /// See [`crate::identify`].
    fn identify(
        &self,
        destination: &str,
        request: &NodeRequest,
    ) -> Result<(String, Facts), RemoteError>;
    /// See [`crate::hold`].
    fn hold(&self, name: &str, request: &NodeRequest) -> Result<Option<PendingCall>, RemoteError>;
    fn is_local(&self, name: &str) -> bool;

    /// Loads the configuration file.
    fn load(&self) -> Result<Config>;
    /// Returns the configuration file for editing.
    fn file_text(&self) -> Result<String>;
    fn active_text(&self) -> String;
    /// Returns whether a command about `subject` has not finished.
    fn has_note(&self, subject: &str) -> bool;
}

impl dyn Hosts {
    pub fn node<'a>(&'a self, name: &'a str) -> Node<'a> {
        Node::via(name, move |request| self.call(name, request))
    }
}

/// This host, and the other nodes over SSH.
pub struct Ssh;

impl Hosts for Ssh {
    fn call(&self, name: &str, request: &NodeRequest) -> Result<NodeReply, RemoteError> {
        crate::call(name, request)
    }

    fn identify(
        &self,
        destination: &str,
        request: &NodeRequest,
    ) -> Result<(String, Facts), RemoteError> {
        crate::identify(destination, request)
    }

    fn hold(&self, name: &str, request: &NodeRequest) -> Result<Option<PendingCall>, RemoteError> {
        crate::hold(name, request)
    }

    fn is_local(&self, name: &str) -> bool {
        login::is_local(name)
    }

    fn load(&self) -> Result<Config> {
        hotspare_local_node::edit::load()
    }

    fn file_text(&self) -> Result<String> {
        Ok(hotspare_daemon::active_config::read_as_standard_kdl(
            PATH.as_ref(),
        )?)
    }

    fn active_text(&self) -> String {
        hotspare_local_node::active::text()
    }

    fn has_note(&self, subject: &str) -> bool {
        hotspare_ipc::unfinished::path(subject).exists()
    }
}
