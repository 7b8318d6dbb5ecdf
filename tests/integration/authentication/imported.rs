//! The daemon's account imports the JetStream API of another account under a prefix.

use std::fs;

use async_nats::ConnectOptions;
use jetsink_harness::{Client, Rig, RigPlan, Sandbox, small};
use serde_json::json;

use super::Way;

/// Account HUB exports its JetStream API. Account EDGE imports it, and has JetStream itself. `response` is added to the export.
async fn rig(response: &str) -> Rig {
    let accounts = format!(
        "accounts {{
           HUB {{ jetstream: enabled, users: [ {{ user: test, password: test }} ]
             exports: [ {{ service: \"$JS.API.>\"{response} }}, {{ service: \"$JS.ACK.>\" }}, {{ service: \"dlq.>\" }} ] }}
           EDGE {{ jetstream: enabled, users: [ {{ user: edge, password: CANARY-PASSWORD }} ]
             imports: [ {{ service: {{ account: HUB, subject: \"$JS.API.>\" }}, to: \"hub.api.>\" }},
               {{ service: {{ account: HUB, subject: \"$JS.ACK.>\" }} }}, {{ service: {{ account: HUB, subject: \"dlq.>\" }} }} ] }}
         }}"
    );
    let plan = RigPlan {
        login: Some(("test", "test")),
        ..RigPlan::unlimited_deliveries()
    };
    plan.source("allow_direct", true)
        .server(&accounts)
        .start()
        .await
}

/// Settings that sign in as a user of EDGE.
fn way(rig: &Rig) -> Way {
    let url = format!(
        "nats://edge:CANARY-PASSWORD@127.0.0.1:{}",
        rig.server.port()
    );
    Way::default()
        .secret("CANARY-PASSWORD")
        .set("nats.servers", vec![url])
}

#[tokio::test]
async fn the_prefix_says_whose_stream_it_is() {
    let rig = rig(", response: Stream").await;
    let edge = ConnectOptions::with_user_and_password("edge".into(), "CANARY-PASSWORD".into());
    let edge = Client::connect(&rig.server, edge).await;
    edge.create_stream(&json!({ "name": "SRC", "subjects": ["src.>"], "storage": "file" }))
        .await;
    edge.publish_many("src.edge", small(5)).await;
    way(&rig)
        .set("nats.api_prefix", "hub.api")
        .carries(&rig)
        .await;

    let contexts = rig.folder().join("nats/context");
    fs::create_dir_all(&contexts).unwrap();
    let context = json!({ "url": rig.server.url(), "user": "edge", "password": "CANARY-PASSWORD",
                          "jetstream_api_prefix": "hub.api" });
    fs::write(contexts.join("hub.json"), context.to_string()).unwrap();
    let way = Way::default()
        .set("nats.context", "hub")
        .secret("CANARY-PASSWORD");
    way.environment("XDG_CONFIG_HOME", rig.folder().to_str().unwrap())
        .carries(&rig)
        .await;
    let written = fs::read_dir(rig.sink())
        .unwrap()
        .map(|file| fs::read(file.unwrap().path()).unwrap_or_default());
    assert!(
        written
            .into_iter()
            .all(|text| !String::from_utf8_lossy(&text).contains("src.edge"))
    );
}

#[tokio::test]
async fn an_export_with_the_default_response_type_is_named() {
    let rig = rig("").await;
    rig.client.publish_many("src.a", small(9)).await;
    let mut daemon = way(&rig).set("nats.api_prefix", "hub.api").start(&rig);
    daemon.not_ready_because("response: Stream").await;
    daemon.kill();

    let mut settings = rig.settings_for_small();
    let url = format!(
        "nats://edge:CANARY-PASSWORD@127.0.0.1:{}",
        rig.server.port()
    );
    settings
        .set("nats.servers", vec![url])
        .set("nats.api_prefix", "hub.api");
    let sandbox = Sandbox::on(rig.server, rig.client);
    sandbox
        .check(&settings)
        .await
        .says("answered_once", "refusal", &["response: Stream"]);
}
