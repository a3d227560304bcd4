//! `hotspare keep`, run by hotspare-keep.service: submit the configuration of a boot. It also logs configuration errors
//! on behalf of the generator, which has neither persistent storage nor a journal.

use hotspare_daemon::{
    Priority, active_config, clusters, identity, journal, message_id, permissions,
};
use hotspare_local_node::generations::{Generation, Lock};
use hotspare_local_node::node::unknown_node_message;
use hotspare_os::prelude::*;
use std::path::Path;

/// Submits the file of this node's cluster once in a boot, and that of every cluster for which it is a witness.
pub fn keep() -> Result<Exit> {
    let lock = Lock::acquire()?;
    // A witness may belong only to other clusters.
    let exists = |file: &Path| file.exists() || active_config::copies(file).any(|it| it.exists());
    let files = clusters::files().filter(|it| exists(it) && active_config::submitted(it).is_none());
    let results = files.map(|file| submit(&lock, &file));
    results.fold(Ok(()), Result::and).map(|()| Exit::Done)
}

fn submit(lock: &Lock, file: &Path) -> Result {
    let read = |path: &Path| match permissions::unreadable(path) {
        Some(why) => Err(why),
        None => active_config::parse(path).map_err(|it| active_config::truncate_error(&it)),
    };
    let found = match active_config::candidate(file, read) {
        Ok(found) => found,
        Err(why) => return log_refusal(format!("no units were generated: {why}")),
    };
    if let Some(why) = &found.refused {
        log_refusal(active_config::fallback_message(file, &found.file, why))?;
    }
    if let Err(failure) = identity::this_node(&found.config, None) {
        return log_refusal(unknown_node_message(&failure));
    }

    let generation = Generation::read(&found.file)?;
    ensure!(
        generation.config == found.config,
        TempFail,
        "{} is being edited",
        file.display()
    );
    let is_new = hotspare_local_node::active::last_applied().as_ref() != Some(&generation.config);
    lock.activate(file, &generation)?;
    // The groups start with a new configuration, so none of them has worked with the previous one.
    if is_new && file == Path::new(hotspare_config::PATH) {
        lock.commit()?;
    }
    Ok(())
}

fn log_refusal(message: String) -> Result {
    let fields = [("REASON", message.clone())];
    journal::record_now(
        message_id::CONFIG_REFUSED,
        Priority::Error,
        message,
        &fields,
    );
    Ok(())
}
