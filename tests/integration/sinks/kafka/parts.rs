//! Runs the parts of the Kafka test as if each were a test of its own.

use std::panic::AssertUnwindSafe;
use std::sync::Mutex;

use futures_util::FutureExt as _;
use futures_util::future::LocalBoxFuture;
use tokio::time::Instant;

/// Runs futures concurrently, each on a thread of its own, and blocks until all have ended.
///
/// Many calls of librdkafka block. With `join!`, such a call in one part would stall the other
/// parts while their timeouts run out.
macro_rules! in_parallel {
    ($($future:expr),+ $(,)?) => {{
        let runtime = tokio::runtime::Handle::current();
        std::thread::scope(|scope| {
            $(scope.spawn(|| runtime.block_on(Box::pin($future)));)+
        });
    }};
}
pub(super) use in_parallel;

/// The outcomes of named parts. A part that fails does not end the others.
#[derive(Default)]
pub(super) struct Parts {
    outcomes: Mutex<Vec<(&'static str, bool)>>,
}

impl Parts {
    /// Runs a part, unless `JETSINK_PART` is set to a text that the part's name does not contain.
    pub(super) fn run<'a>(
        &'a self,
        name: &'static str,
        part: impl Future<Output = ()> + 'a,
    ) -> LocalBoxFuture<'a, ()> {
        let part = AssertUnwindSafe(part.boxed_local());
        Box::pin(async move {
            if name.contains(&std::env::var("JETSINK_PART").unwrap_or_default()) {
                let began = Instant::now();
                let passed = part.catch_unwind().await.is_ok();
                println!("{name}: passed = {passed}, {:.1?}", began.elapsed());
                self.outcomes.lock().unwrap().push((name, passed));
            }
        })
    }

    pub(super) fn assert_passed(&self) {
        let outcomes = self.outcomes.lock().unwrap().clone();
        assert!(!outcomes.is_empty(), "JETSINK_PART matches no part");
        let failed: Vec<_> = outcomes
            .into_iter()
            .filter_map(|(name, passed)| (!passed).then_some(name))
            .collect();
        assert!(failed.is_empty(), "these parts failed: {failed:?}");
    }
}
