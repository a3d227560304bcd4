//! Notes the running command on all nodes, so that status shows it until it has finished.

use hotspare_daemon::say_error;
use hotspare_daemon::{identity, shell_quote};
use hotspare_ipc::unfinished;
use hotspare_os::prelude::*;
use hotspare_remote::{Hosts, Ssh};
use hotspare_remote_protocol::session::HostAction;
use hotspare_ui::args::Confirmation;

/// Describes this process's command, and how to continue or reverse it.
pub fn describe(way_back: &str) -> String {
    let words: Vec<_> = std::env::args_os()
        .skip(1)
        .map(|word| shell_quote(word.display()))
        .collect();
    let text = format!(
        "a command has not finished: `hotspare {}` (on {}, in {})\n\
         If it was interrupted, repeat it. To only remove this warning, run: hotspare dismiss\n{way_back}",
        words.join(" "),
        identity::host_name().unwrap_or_default(),
        std::env::current_dir().unwrap_or_default().display()
    );
    text.trim_end().into()
}

/// Stores or removes a note. Shared and standalone witnesses refuse to keep one.
/// Returns whether all nodes have answered.
pub fn note<'a>(
    hosts: &'static dyn Hosts,
    nodes: impl IntoIterator<Item = &'a String>,
    subject: &str,
    text: Option<&str>,
) -> bool {
    let request = HostAction::Note {
        subject: subject.into(),
        text: text.map(Into::into),
    }
    .into();
    let mut is_complete = true;
    for node in nodes {
        if let Err(error) = hosts.call(node, &request)
            && error.exit != Exit::No
        {
            say_error!(
                "hotspare: warning: cannot update the status of {node}: {}",
                error.reason
            );
            is_complete = false;
        }
    }
    is_complete
}

/// `hotspare dismiss`: removes this node's notes from all nodes.
pub fn dismiss(confirmation: Confirmation) -> Result<Exit> {
    let config = hotspare_local_node::edit::load()?;
    let subjects = Vec::from_iter(unfinished::subjects());
    if !confirmation.proceeds(
        !subjects.is_empty(),
        "remove warnings about unfinished commands",
    ) {
        return Ok(Exit::Done);
    }
    for subject in subjects {
        note(
            &Ssh,
            config.active_nodes().map(|node| &node.name),
            &subject,
            None,
        );
    }
    Ok(Exit::Done)
}
