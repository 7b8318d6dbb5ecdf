//! The tests at Kafka, OpenSearch and Iceberg's REST catalog. These servers need much CPU time, so
//! `tests/run.sh full` runs this module apart from the other tests.

use crate::sinks;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kafka() {
    Box::pin(sinks::kafka::with_a_broker()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn opensearch() {
    Box::pin(sinks::elasticsearch::at_opensearch()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn iceberg_rest_catalog() {
    Box::pin(sinks::iceberg::a_rest_catalog_gets_each_message_once()).await;
}
