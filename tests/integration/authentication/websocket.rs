//! NATS over WebSocket.

use jetsink_harness::{Daemon, RigPlan, dlq, free_port, small};
use serde_json::json;

use super::{Authority, Way};

#[tokio::test]
async fn daemon_sink_and_commands_connect_to_a_websocket_port() {
    let port = free_port();
    let block = format!("websocket {{ listen: \"127.0.0.1:{port}\", no_tls: true }}");
    let rig = RigPlan::unlimited_deliveries().server(&block).start().await;
    let url = format!("ws://127.0.0.1:{port}/nats");
    Way::default()
        .set("nats.servers", vec![url.clone()])
        .carries(&rig)
        .await;

    let mut settings = rig.settings();
    settings.set("nats.servers", vec![url.clone()]);
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let listed = dlq(&rig.server, &["ls", "-c", file.to_str().unwrap()])
        .await
        .assert_success();
    assert!(listed.text().contains("payload_too_large"), "{listed:?}");

    rig.client
        .create_stream(&json!({ "name": "COPY", "subjects": ["copy.>"] }))
        .await;
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "nats")
        .set("sink.nats.servers", vec![url]);
    settings
        .set("sink.nats.subject", "copy.{subject}")
        .set("sink.nats.stream", "COPY");
    let _daemon = Daemon::start(&settings, &[]);
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    assert_eq!(rig.client.messages("COPY").await.len(), 3);
}

#[tokio::test]
async fn wss_verifies_the_server() {
    let (folder, port, authority) = (
        tempfile::tempdir().unwrap(),
        free_port(),
        Authority::new("ca"),
    );
    let tls = authority
        .server(folder.path(), "server", &["localhost"])
        .block("");
    let block = format!("websocket {{ listen: \"127.0.0.1:{port}\"\n{tls} }}");
    let rig = RigPlan::unlimited_deliveries().server(&block).start().await;
    let url = format!("wss://localhost:{port}");
    let trusting = |authority: &Authority, name| {
        Way::default().path(
            "nats.tls.ca_file",
            &authority.write(&folder.path().join(name)),
        )
    };
    trusting(&authority, "ca.pem")
        .set("nats.servers", vec![url.clone()])
        .carries(&rig)
        .await;
    trusting(&Authority::new("other"), "other.pem")
        .is_refused(&url, &["no CA of nats.tls.ca_file"])
        .await;
}

#[tokio::test]
async fn ws_is_refused_where_tls_is_required() {
    let url = format!("ws://127.0.0.1:{}", free_port());
    Way::default()
        .set("nats.tls.required", true)
        .does_not_start(&url, &["ws:// does not use TLS"])
        .await;
}
