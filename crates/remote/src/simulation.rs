//! Lets a test answer this thread's requests in place of the nodes.

use crate::{NodeReply, NodeRequest, RemoteError};
use std::cell::Cell;

type Answer = fn(&str, &NodeRequest) -> Result<NodeReply, RemoteError>;

thread_local! {
/// The name of the local node, and the function that answers for all nodes.
pub static SIMULATED: Cell<Option<(&'static str, Answer)>> = const { Cell::new(None) };
}

pub(crate) fn answer(name: &str, request: &NodeRequest) -> Option<Result<NodeReply, RemoteError>> {
    Some(SIMULATED.get()?.1(name, request).map_err(|error| error.on(name)))
}
