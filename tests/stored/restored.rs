//! The archives of each release can be restored.

use jetsink_harness::copy_folder;
use serde_json::json;

use crate::program::{Program, empty_server};
use crate::release::Release;

const ARCHIVES: [&str; 5] = [
    "records",
    "single-files",
    "objects/ndjson",
    "objects/ndjson.zst",
    "objects/parquet",
];

#[tokio::test]
async fn the_archives_of_each_release_are_restored() {
    let rig = empty_server().await;
    let mut restored = 0;
    for release in Release::all() {
        for archive in ARCHIVES {
            let stored = release.path("stored").join(archive);
            if !stored.exists() {
                continue;
            }
            restored += 1;
            let program = Program::today();
            copy_folder(&stored, &program.path("archive"));
            let name = format!("COPY{restored}");
            let stream = json!({ "name": name, "subjects": [format!("{name}.>")] });
            rig.client.create_stream(&stream).await;
            let line = format!(
                "restore --from archive --stream ORDERS --to {name} --to-subject {name}.{{subject}} \
                 --server {} --yes",
                rig.server.url()
            );
            program.run(&line).await.assert_success();
            let messages = rig.client.messages(&name).await;
            assert_eq!(messages.len(), 3, "{}/{archive}", release.name);
            for (order, message) in (1_u64..).zip(messages) {
                assert_eq!(message.subject, format!("{name}.orders.new"));
                assert_eq!(message.json(), json!({ "order": order }));
                let sequence = message.header("Jetsink-Original-Stream-Sequence");
                assert_eq!(sequence, Some(order.to_string().as_str()));
            }
        }
    }
    assert!(restored >= 12, "{restored}");
}
