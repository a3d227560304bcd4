//! What the membership commands read on the node that runs them.

pub use hotspare_node::active::text as active_text;
pub use hotspare_node::edit::load;

/// Returns the configuration file for editing.
pub fn file_text() -> hotspare_os::Result<String> {
    Ok(hotspare_config::read_as_standard_kdl(
        hotspare_config::PATH.as_ref(),
    )?)
}

pub fn has_note(subject: &str) -> bool {
    hotspare_ipc::unfinished::path(subject).exists()
}
