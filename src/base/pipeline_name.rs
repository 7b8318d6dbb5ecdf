//! The pipeline for which the current thread works. Log lines get its name.
//!
//! Each pipeline of a directory has its own threads, so the name also reaches the tasks that
//! libraries spawn. With one configuration file no thread has a name.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

thread_local! {
    static NAME: RefCell<Option<Arc<str>>> = const { RefCell::new(None) };
}

/// The name of this thread's pipeline.
pub fn current() -> Option<Arc<str>> {
    NAME.try_with(|name| name.borrow().clone()).ok().flatten()
}

/// Assigns this thread to a pipeline.
pub fn set(name: Option<Arc<str>>) {
    NAME.set(name);
}

/// Does some work for one pipeline on a thread that serves all of them.
pub fn scope<T>(name: &str, work: impl FnOnce() -> T) -> T {
    let before = NAME.replace(Some(name.into()));
    let result = work();
    set(before);
    result
}

/// As [`scope`], for work that waits in between.
pub async fn scoped<F: Future + Unpin>(name: &str, mut work: F) -> F::Output {
    poll_fn(|context| scope(name, || Pin::new(&mut work).poll(context))).await
}

/// Wraps the work of a new thread, so that it belongs to the pipeline of the current one.
pub fn inherited<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let name = current();
    move || {
        set(name);
        work()
    }
}
