//! A user can be permitted for any one of the subjects that create a durable.

use jetsink_harness::{Daemon, Sandbox, on_both};
use serde_json::json;

use super::granted::restricted;

const SUBJECTS: [&str; 3] = [
    "$JS.API.CONSUMER.CREATE.A.w",
    "$JS.API.CONSUMER.CREATE.A.w.>",
    "$JS.API.CONSUMER.DURABLE.CREATE.A.w",
];

#[tokio::test]
async fn each_subject_alone_passes_the_check_and_creates_and_changes_the_durable() {
    on_both(async |kind| {
        for permitted in SUBJECTS {
            let mut sandbox = Sandbox::start(kind).await;
            sandbox.stream("A", json!({ "subjects": ["a.>"] })).await;
            let mut settings = sandbox.settings("A");
            settings
                .set("consumer.mode", "create_if_missing")
                .set("consumer.filter_subjects", vec!["a.*.x"]);
            let denied: Vec<_> = SUBJECTS
                .iter()
                .filter(|subject| **subject != permitted)
                .collect();
            restricted(
                &mut sandbox,
                &mut settings,
                &format!("permissions {{ publish {{ deny: {denied:?} }} }}"),
            )
            .await;
            sandbox
                .check(&settings)
                .await
                .is_silent_about("permission_missing");
            let mut daemon = Daemon::start(&settings, &[]);
            daemon.ready().await;
            assert!(!daemon.log().contains("denies"), "{}", daemon.log());
            daemon.kill();
            sandbox
                .run(
                    settings.set("consumer.ack_wait", "90s"),
                    &["consumer", "apply", "--yes"],
                )
                .await
                .assert_success();
            assert_eq!(
                sandbox.client.consumer_info("A", "w").await["config"]["ack_wait"],
                90_000_000_000_u64
            );
        }
    })
    .await;
}
