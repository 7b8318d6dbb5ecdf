//! Runs the recipe of docs/guides/pipelines.md.

use std::fs;

use jetsink_harness::recipe::assert_announced;
use jetsink_harness::servers::Bucket;
use jetsink_harness::{Daemon, Endpoint, RigPlan};
use serde_json::{Value, json};

use super::blocks;
use crate::commands::folder::run_in;

const PAGE: &str = include_str!("../../../docs/guides/pipelines.md");

#[tokio::test]
async fn the_recipe_fans_out_to_a_bucket_and_a_webhook_that_is_down_at_first() {
    let (rig, bucket) = (RigPlan::redelivering().start().await, Bucket::start().await);
    let mut webhook = Endpoint::start();
    webhook.kill();
    // The recipe creates its own dead-letter stream.
    rig.client.api("STREAM.DELETE.DLQ", &Value::Null).await;
    let orders = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    rig.client.create_stream(&orders).await;
    for total in [20, 1000, 999, 2500] {
        let order = json!({ "total": total }).to_string();
        rig.client.publish("orders.new", order).await;
    }

    let folder = rig.folder().join("pipelines");
    fs::create_dir(&folder).unwrap();
    let of_bucket = format!(
        "\"s3://events/archive\", endpoint = {:?}, access_key_id = \"jetsink\", secret_access_key_file = {:?}",
        bucket.endpoint(),
        bucket.key()
    );
    for file in blocks(PAGE, "toml") {
        let name = file.lines().next().unwrap().trim_start_matches("# ");
        let text = file
            .replace("nats://127.0.0.1:4222", &rig.server.url())
            .replace("\"s3://events/orders\"", &of_bucket)
            .replace("https://review.example/orders", &webhook.url());
        fs::write(rig.folder().join(name), text).unwrap();
    }
    let commands = blocks(PAGE, "sh")[0].lines();
    let commands = commands.map(|line| line.split('#').next().unwrap().trim());
    let commands: Vec<_> = commands
        .map(|line| line.strip_prefix("jetsink ").unwrap())
        .collect();
    let (run, before) = commands.split_last().unwrap();
    for command in before {
        let (code, out, err) = run_in(rig.folder(), command);
        assert_eq!(code, Some(0), "{command}\n{out}{err}");
        assert_announced(&format!("{out}{err}"), PAGE);
    }
    assert_eq!(*run, "run -c pipelines");

    let sooner = [
        ("JETSINK_DELIVERY__LINGER", "0s"),
        ("JETSINK_CONSUMER__EXPIRES", "1s"),
    ];
    let mut daemon = Daemon::start_folder(&folder, &sooner);
    daemon.not_ready_because("review: sink_down").await;
    daemon.not_ready_because("archive: ready").await;
    rig.settled("ORDERS", "archive").await;
    assert_eq!(bucket.counts("ndjson.zst").await, (4, 4));

    webhook.restart();
    daemon.ready().await;
    rig.settled("ORDERS", "review").await;
    let requests = webhook.accepted().into_iter();
    let mut bodies: Vec<_> = requests.map(|request| request.body).collect();
    bodies.sort();
    assert_eq!(bodies, [r#"{"total":1000}"#, r#"{"total":2500}"#]);
    daemon.stop().await;
}
