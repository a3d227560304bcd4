//! Overlaps jobs that mostly wait, such as network probes and requests to other nodes.

/// The most threads at a time.
const THREADS_MAX: usize = 128;

/// Runs `job` for each item in a thread of its own, and returns the results in the order of the items.
pub fn map<T: Sync, R: Send>(items: &[T], job: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let run = |batch: &[T]| {
        std::thread::scope(|scope| {
            let threads = Vec::from_iter(batch.iter().map(|item| scope.spawn(|| job(item))));
            let results = threads.into_iter().map(|thread| thread.join());
            Vec::from_iter(
                results.map(|it| it.unwrap_or_else(|why| std::panic::resume_unwind(why))),
            )
        })
    };
    items.chunks(THREADS_MAX).flat_map(run).collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_jobs_run_at_the_same_time_and_keep_their_order() {
        let barrier = std::sync::Barrier::new(3);
        let job = |number: &u8| {
            barrier.wait();
            number * 2
        };
        assert_eq!(super::map(&[1, 2, 3], job), [2, 4, 6]);
    }
}
