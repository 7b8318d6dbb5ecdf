//! Commits whose outcome the daemon does not learn.

use axum::http::StatusCode;
use jetsink_harness::servers::IcebergCatalog;
use jetsink_harness::{Daemon, jetsink};

use super::gateway::{CommitFault, Gateway};
use super::{Expected, Pipeline};

pub(super) async fn no_outcome_of_a_commit_doubles_or_loses(catalog: &IcebergCatalog) -> Expected {
    let gateway = Gateway::start(catalog).await;
    let mut pipeline = Pipeline::new(catalog, "faults.orders").await;
    gateway.serve(&mut pipeline);

    jetsink(&pipeline.settings, &["check", "--connect"])
        .await
        .assert_success();
    assert!(
        !catalog.folder_of(pipeline.table).exists(),
        "a check creates no table"
    );

    let daemon = Daemon::start(&pipeline.settings, &[]);
    pipeline.deliver().await;
    for fault in [
        CommitFault::LoseResponse,
        CommitFault::Repeat,
        CommitFault::ArriveBeforeNext,
        CommitFault::ArriveAfterNext,
        CommitFault::Refuse(StatusCode::INTERNAL_SERVER_ERROR),
        CommitFault::Refuse(StatusCode::TOO_MANY_REQUESTS),
        CommitFault::Refuse(StatusCode::BAD_REQUEST),
    ] {
        gateway.inject(&[fault]);
        pipeline.deliver().await;
        assert_eq!(gateway.faults_left(), 0, "{fault:?}");
    }
    daemon.stop().await;
    pipeline.audited().await
}
