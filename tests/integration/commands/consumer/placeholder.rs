//! The placeholder with which a new replica responds to `CONSUMER.INFO`.
//!
//! In a real cluster the placeholder arrives first only by chance. Here a subject mapping leads the
//! requests to a responder that sends a placeholder before each true response.

use std::time::Duration;

use async_nats::ConnectOptions;
use futures_util::StreamExt as _;
use jetsink_harness::{Client, Sandbox, Server, ServerPlan, eventually, pace, small};
use serde_json::{Value, json};

use super::{answered, pull_exactly};

/// The mapping has no effect on `CONSUMER.LIST`, which gives the true state.
const SERVER: &str = r#"
    cluster { name: east }
    mappings { "$JS.API.CONSUMER.INFO.A.w": "replica" }
"#;

async fn respond_as_a_new_replica(client: &Client, state: Value) {
    let placeholder = json!({
        "name": "w", "created": state["created"], "config": state["config"],
        "delivered": { "consumer_seq": 0, "stream_seq": 0 },
        "ack_floor": { "consumer_seq": 0, "stream_seq": 0 },
        "num_ack_pending": 0, "num_redelivered": 0, "num_waiting": 0, "num_pending": 0,
    });
    let core = client.core().clone();
    let mut requests = core.subscribe("replica").await.unwrap();
    core.flush().await.unwrap();
    tokio::spawn(async move {
        for (index, response) in [placeholder, state].iter().cycle().enumerate() {
            let Some(request) = requests.next().await else {
                return;
            };
            if index == 0 {
                // The first placeholder takes longer than jetsink's time for repeated requests.
                pace(Duration::from_millis(1100)).await;
            }
            let sent = core.publish(request.reply.unwrap(), response.to_string().into());
            sent.await.unwrap();
        }
    });
}

#[tokio::test]
async fn commands_see_the_position_and_not_the_placeholder() {
    let plan = ServerPlan {
        extra: SERVER.into(),
        ..ServerPlan::default()
    };
    let server = Server::start(&plan).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let sandbox = Sandbox::on(server, client);
    sandbox.stream("A", json!({})).await;
    sandbox.stream("DLQ", json!({})).await;
    sandbox.durable("A", "w", json!({})).await;
    // Another client acknowledges three messages, so the sink lacks them.
    sandbox.client.publish_many("a.a", small(3)).await;
    pull_exactly(&sandbox, 3, Some("+ACK")).await;
    std::fs::create_dir(sandbox.sink()).unwrap();
    let state = eventually("the acks have arrived", async || {
        let list = sandbox.client.api("CONSUMER.LIST.A", &Value::Null).await;
        let state = &list["consumers"][0];
        let is_settled = state["ack_floor"]["stream_seq"] == 3;
        is_settled
            .then(|| state.clone())
            .ok_or_else(|| state.to_string())
    })
    .await;
    respond_as_a_new_replica(&sandbox.client, state).await;

    let settings = sandbox.settings("A");
    let (_, shown) = answered(&sandbox, &settings, &["show"]).await;
    assert_eq!(shown["ack_floor"]["stream_seq"], 3, "{shown:#}");
    let audit = sandbox.run(&settings, &["audit"]).await;
    assert_eq!(audit.code, Some(1), "{audit:?}");
    assert!(audit.text().contains("missing"), "{}", audit.text());
}
