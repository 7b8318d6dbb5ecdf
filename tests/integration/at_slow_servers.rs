//! The two longest tests. Tests start in the order of their names, and with this name these two
//! run beside all others instead of after them.

use crate::sinks;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka() {
    Box::pin(sinks::kafka::with_a_broker()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opensearch() {
    Box::pin(sinks::elasticsearch::at_opensearch()).await;
}
