//! Locks and preallocates memory. Under memory pressure the kernel writes to the volume to reclaim pages, so the write
//! path must never wait for memory itself.

/// In-flight bytes per client before backpressure applies. Equal to a full ublk queue.
pub const MAX_IN_FLIGHT_BYTES: usize = 16 << 20;
/// The same in the engine, which also keeps these bytes in the client's request log.
pub const LENT_BYTES: usize = 8 << 20;
/// Heap to reserve for those bytes, one more request and fragmentation.
const RESERVE: usize = MAX_IN_FLIGHT_BYTES / 4 * 5;

/// Locks this process's memory. Call it before spawning threads, which inherit the settings.
pub fn lock() {
    use rustix::mm::{MlockAllFlags, mlockall};
    if let Err(error) =
        mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE | MlockAllFlags::ONFAULT)
    {
        tracing::warn!("cannot lock memory, so it may be swapped out: {error}");
    }
    if let Err(error) = rustix::process::configure_io_flusher_behavior(true) {
        tracing::warn!(
            "cannot set PR_SET_IO_FLUSHER, so I/O may deadlock under memory pressure: {error}"
        );
    }
    disable_heap_trimming();
}

/// Reserves `times` the in-flight limit, in the background to keep start-up fast.
pub fn reserve(times: usize) {
    if let Err(error) = std::thread::Builder::new().spawn(move || prefault_heap(times)) {
        tracing::warn!(
            "cannot preallocate memory, so writes may stall under memory pressure: {error}"
        );
    }
}

/// Makes malloc use a single heap and never return memory to the kernel.
#[cfg(target_env = "gnu")]
#[allow(unsafe_code)]
fn disable_heap_trimming() {
    use nix::libc::{M_ARENA_MAX, M_MMAP_MAX, M_TRIM_THRESHOLD, mallopt};
    // SAFETY: these options only affect future allocations.
    let set = unsafe {
        [
            mallopt(M_ARENA_MAX, 1),
            mallopt(M_MMAP_MAX, 0),
            mallopt(M_TRIM_THRESHOLD, i32::MAX),
        ]
    };
    if set.contains(&0) {
        tracing::warn!("cannot configure malloc, so writes may stall under memory pressure");
    }
}

/// Other C libraries have no equivalent options.
#[cfg(not(target_env = "gnu"))]
fn disable_heap_trimming() {}

/// Grows the heap to its working size.
fn prefault_heap(times: usize) {
    drop(std::hint::black_box(vec![1_u8; times * RESERVE]));
}

#[cfg(test)]
#[cfg(target_env = "gnu")]
mod tests {
    use super::*;
    use hotspare_backing::buffer::Buffer;
    use nix::sys::resource::{UsageWho, getrusage};

    #[test]
    fn in_flight_buffers_cause_no_page_faults() {
        const DEPTH: usize = 128;
        let faults = || {
            getrusage(UsageWho::RUSAGE_THREAD)
                .unwrap()
                .minor_page_faults()
        };
        disable_heap_trimming();
        prefault_heap(2);
        let before = faults();
        for length in [4096, MAX_IN_FLIGHT_BYTES / DEPTH] {
            let all = (0..DEPTH).map(|_| Buffer::from(vec![7; length].as_slice()));
            drop(all.collect::<Vec<_>>());
        }
        assert!(faults() - before < 100, "{} pages", faults() - before);
    }
}
