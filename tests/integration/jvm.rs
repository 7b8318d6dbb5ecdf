//! The tests at Kafka and OpenSearch. These servers need much CPU time, so `tests/run.sh full` runs
//! this module apart from the other tests.

use crate::sinks;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka() {
    Box::pin(sinks::kafka::with_a_broker()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opensearch() {
    Box::pin(sinks::elasticsearch::at_opensearch()).await;
}
