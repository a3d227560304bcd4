//! Runs blocking work outside the main loop, so that a renewal does not wait for it.

use hotspare_os::Result;
use std::io;
use std::thread::{self, JoinHandle};
use tokio::runtime::{Builder, Handle};

pub fn spawn<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    thread::Builder::new().name(name.into()).spawn(work)
}

/// Starts a runtime on its own thread, which lasts as long as the process.
pub fn runtime(name: &str) -> io::Result<Handle> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let handle = runtime.handle().clone();
    spawn(name, move || runtime.block_on(std::future::pending::<()>()))?;
    Ok(handle)
}

/// Starts a write and logs its failure. The thread returns whether it has succeeded.
///
/// Each write has its own thread, so that a pin never queues behind another file.
pub fn write(
    name: &str,
    consequence: &'static str,
    write: impl FnOnce() -> Result + Send + 'static,
) -> io::Result<JoinHandle<bool>> {
    spawn(name, move || {
        write()
            .inspect_err(|failure| tracing::error!("{failure}{consequence}"))
            .is_ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stalled_write_does_not_delay_another() {
        let (resume, stall) = std::sync::mpsc::channel();
        let stalled = write("pause", "", move || stall.recv().unwrap()).unwrap();
        assert!(write("pin", "", || Ok(())).unwrap().join().unwrap());
        assert!(!stalled.is_finished());

        resume
            .send(Err(hotspare_os::failure!(IoErr, "full")))
            .unwrap();
        assert!(!stalled.join().unwrap());
    }
}
