//! A few threads that sync files in parallel.
//!
//! A sync mostly waits for the disk, and a batch needs several syncs. These are not threads of the
//! runtime's blocking pool: a task that waits there for other tasks of the same pool can wait
//! forever when the pool is full.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::thread::ScopedJoinHandle;

use jetsink_base::pipeline_name::inherited;
use parking_lot::Mutex;

use super::error::FileFailure;

/// Blocking work on one file, such as a write and its sync.
pub type FileJob = Box<dyn FnOnce() -> Result<(), FileFailure> + Send>;

/// The index of a job, and its result.
type JobResult = (usize, Result<(), FileFailure>);

/// Worker threads with a queue of jobs. The threads end when the pool is dropped.
#[derive(Debug)]
pub struct FsyncPool {
    jobs: SyncSender<(usize, FileJob)>,
    finished: Receiver<JobResult>,
    /// The receiving end of `jobs`, which the threads share.
    queue: Arc<Mutex<Receiver<(usize, FileJob)>>>,
    /// One sender of results for each thread that is not started yet.
    spare_senders: Vec<SyncSender<JobResult>>,
    thread_count: usize,
}

impl FsyncPool {
    /// Starts a pool with one thread, which grows on demand up to `threads`. A process can have
    /// many sinks, and most of them never need a second thread.
    pub fn start(threads: usize) -> Result<Self, FileFailure> {
        let (jobs, queue) = sync_channel::<(usize, FileJob)>(threads);
        // Large enough that no thread ever waits to send its response.
        let (sender, finished) = sync_channel(threads * 2 + 2);
        let mut fsync_pool = Self {
            jobs,
            finished,
            queue: Arc::new(Mutex::new(queue)),
            spare_senders: vec![sender; threads],
            thread_count: 0,
        };
        fsync_pool.grow_to(1).map_err(|cause| {
            FileFailure::new("start a thread for", Path::new("the file sink"), cause)
        })?;
        Ok(fsync_pool)
    }

    fn grow_to(&mut self, threads: usize) -> io::Result<()> {
        while self.thread_count < threads
            && let Some(sender) = self.spare_senders.pop()
        {
            let queue = Arc::clone(&self.queue);
            std::thread::Builder::new()
                .name("jetsink-sync".into())
                .spawn(inherited(move || work(&queue, &sender)))?;
            self.thread_count += 1;
        }
        Ok(())
    }

    /// Runs all jobs, and returns their results in order. The calling thread runs the first job,
    /// and each job for which the queue has no room.
    pub fn run(&mut self, jobs: Vec<FileJob>) -> Vec<Result<(), FileFailure>> {
        let _works_with_fewer = self.grow_to(jobs.len().saturating_sub(1));
        let mut results: Vec<_> = jobs.iter().map(|_| Err(thread_failure())).collect();
        let mut jobs = jobs.into_iter().enumerate();
        let first_job = jobs.next();
        let mut outstanding = 0;
        for job in jobs {
            match self.jobs.try_send(job) {
                Ok(()) => outstanding += 1,
                Err(
                    TrySendError::Full((index, job)) | TrySendError::Disconnected((index, job)),
                ) => {
                    store_result(&mut results, (index, run_catching_panic(job)));
                    // The queue is full. Take results out, so that the threads never wait to send
                    // them.
                    while let Ok(result) = self.finished.try_recv() {
                        outstanding -= 1;
                        store_result(&mut results, result);
                    }
                }
            }
        }
        if let Some((index, job)) = first_job {
            store_result(&mut results, (index, run_catching_panic(job)));
        }
        for _ in 0..outstanding {
            if let Ok(result) = self.finished.recv() {
                store_result(&mut results, result);
            }
        }
        results
    }
}

/// How many threads [`parallel_map`] starts at most.
const MAX_SCOPED_THREADS: usize = 16;

/// Calls `work` for all items on a few threads. Returns the results in order.
pub fn parallel_map<T: Sync, R: Send>(items: &[T], work: impl Fn(&T) -> R + Sync) -> Vec<R> {
    let items_per_thread = items.len().div_ceil(MAX_SCOPED_THREADS);
    if items_per_thread == 0 || items.len() == 1 {
        return items.iter().map(work).collect();
    }
    let work = &work;
    std::thread::scope(|scope| {
        let spawn = |items| {
            let thread = std::thread::Builder::new().name("jetsink-sync".into());
            (
                items,
                thread.spawn_scoped(scope, inherited(move || map_all(items, work))),
            )
        };
        let threads: Vec<_> = items.chunks(items_per_thread).map(spawn).collect();
        let join = |(items, thread): (_, io::Result<ScopedJoinHandle<'_, _>>)| match thread {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            // The system starts no more threads, so this thread does the work.
            Err(_) => map_all(items, work),
        };
        threads.into_iter().flat_map(join).collect()
    })
}

fn map_all<T, R>(items: &[T], work: &impl Fn(&T) -> R) -> Vec<R> {
    items.iter().map(work).collect()
}

fn store_result(results: &mut [Result<(), FileFailure>], (index, result): JobResult) {
    if let Some(slot) = results.get_mut(index) {
        *slot = result;
    }
}

/// The loop of a worker thread: runs queued jobs until the pool is dropped.
fn work(queue: &Mutex<Receiver<(usize, FileJob)>>, finished: &SyncSender<JobResult>) {
    loop {
        let next = queue.lock().recv();
        let Ok((index, job)) = next else { return };
        if finished.send((index, run_catching_panic(job))).is_err() {
            return;
        }
    }
}

fn run_catching_panic(job: FileJob) -> Result<(), FileFailure> {
    catch_unwind(AssertUnwindSafe(job)).unwrap_or_else(|_| Err(thread_failure()))
}

fn thread_failure() -> FileFailure {
    FileFailure::new(
        "finish a write to",
        Path::new("the file sink"),
        io::Error::other("a sync thread failed"),
    )
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn every_job_is_done_and_answers_keep_their_places() {
        let mut fsync_pool = FsyncPool::start(3).unwrap();
        for count in [0, 1, 2, 7, 100] {
            let done = Arc::new(AtomicUsize::new(0));
            let jobs: Vec<FileJob> = (0..count)
                .map(|number| {
                    let done = Arc::clone(&done);
                    let job: FileJob = Box::new(move || {
                        done.fetch_add(1, Ordering::SeqCst);
                        assert!(number % 5 != 3, "a broken job");
                        if number % 5 == 4 {
                            Err(thread_failure())
                        } else {
                            Ok(())
                        }
                    });
                    job
                })
                .collect();
            let results = fsync_pool.run(jobs);
            assert_eq!(done.load(Ordering::SeqCst), count);
            let expected: Vec<_> = (0..count).map(|number| number % 5 < 3).collect();
            assert_eq!(
                results.iter().map(Result::is_ok).collect::<Vec<_>>(),
                expected
            );
        }
    }
}
