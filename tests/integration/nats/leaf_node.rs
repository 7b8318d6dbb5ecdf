//! jetsink reaches JetStream through a leaf node, which closes its link at a message above `max_payload`.

use async_nats::{ConnectOptions, HeaderMap};
use jetsink_harness::{
    Client, Daemon, RawClient, Rig, RigPlan, Sandbox, Server, ServerPlan, Settings, dlq,
    eventually, free_port,
};
use jetsink_jetstream::connection::{ConnectionSettings, JetStreamApi};
use jetsink_nats::{ApiError, StreamReader};
use serde_json::json;
use tempfile::TempDir;

use crate::nats::fixture::{connect, connection_settings};

const MAX_PAYLOAD: usize = 65_536;
const LINK_CLOSED: &str = "Leafnode connection closed";

/// A hub with the streams, and a leaf node in another domain.
struct Site {
    rig: Rig,
    leaf: Server,
    /// On a busy machine the first handshake with the hub can time out.
    failed_handshakes: usize,
    _store: TempDir,
}

impl Site {
    async fn start(plan: RigPlan) -> Self {
        let (store, port) = (tempfile::tempdir().unwrap(), free_port());
        let hub = format!(
            "jetstream {{ store_dir: \"{}\", max_file: 1GB, domain: hub }}\nleafnodes {{ listen: \"127.0.0.1:{port}\" }}",
            store.path().display()
        );
        let rig = plan.server(&hub).start().await;
        let extra = format!(
            "max_payload: {MAX_PAYLOAD}\nleafnodes {{ remotes: [ {{ url: \"nats://127.0.0.1:{port}\" }} ] }}"
        );
        let leaf = Server::start(&ServerPlan {
            extra,
            ..ServerPlan::default()
        })
        .await;
        let client = Client::connect(&leaf, ConnectOptions::new()).await;
        eventually("the leaf sees the hub", async || {
            let response = client.core().request("$JS.hub.API.INFO", "".into()).await;
            response.map(drop).map_err(|error| error.to_string())
        })
        .await;
        Self {
            rig,
            failed_handshakes: leaf.log().matches(LINK_CLOSED).count(),
            leaf,
            _store: store,
        }
    }

    fn settings(&self) -> Settings {
        let mut settings = self.rig.settings_for_small();
        settings
            .set("nats.servers", vec![self.leaf.url()])
            .set("nats.domain", "hub");
        settings
    }

    async fn reader(&self) -> StreamReader {
        let api = JetStreamApi::Domain("hub".into());
        StreamReader::new(
            &connect(&ConnectionSettings {
                api,
                ..connection_settings(&self.leaf)
            })
            .await,
            "SRC",
        )
    }

    fn has_kept_its_link(&self) {
        let log = self.leaf.log();
        let closed = log.matches(LINK_CLOSED).count();
        assert_eq!(closed, self.failed_handshakes, "{log}");
    }
}

#[tokio::test]
async fn messages_of_every_size_are_read_as_they_are_stored() {
    for allow_direct in [true, false] {
        let site =
            Site::start(RigPlan::unlimited_deliveries().source("allow_direct", allow_direct)).await;
        let (client, reader) = (&site.rig.client, site.reader().await);
        let at_the_hub = StreamReader::new(
            &connect(&connection_settings(&site.rig.server)).await,
            "SRC",
        );
        let mut headers = HeaderMap::new();
        headers.insert("Nats-Subject", "of the publisher");
        client.publish("src.gap", "").await;
        client.publish("src.empty", "").await;
        client.publish_with("src.small", headers.clone(), "x").await;
        client.publish("src.large", vec![b'x'; 50_000]).await;
        client
            .publish_with("src.large", headers, vec![b'x'; 50_000])
            .await;
        client.publish("src.full", vec![b'x'; MAX_PAYLOAD]).await;
        let mut raw = RawClient::connect(&site.rig.server).await;
        raw.publish_with_block("src.malformed", b"NATS/1.0\r\nno colon\r\n\r\n", b"x")
            .await;
        client.publish("src.last", "x").await;
        client.delete_many("SRC", &[1]).await;
        for sequence in 2..=8 {
            assert_eq!(
                reader.get(sequence).await.unwrap(),
                at_the_hub.get(sequence).await.unwrap()
            );
        }
        assert_eq!(reader.next(1, ">").await.unwrap().sequence, 2);
        assert_eq!(reader.next(1, "src.full").await.unwrap().sequence, 6);
        assert_eq!(reader.last("src.large").await.unwrap().sequence, 5);
        for missing in [
            reader.get(1).await,
            reader.get(9).await,
            reader.next(9, ">").await,
            reader.last("src.no").await,
        ] {
            assert!(
                matches!(missing, Err(ApiError::MessageNotFound)),
                "{missing:?}"
            );
        }
        site.has_kept_its_link();
    }
}

#[tokio::test]
async fn a_work_queue_is_read_only_with_direct_gets() {
    let plan = RigPlan::unlimited_deliveries().source("retention", "workqueue");
    let site = Site::start(plan.clone()).await;
    site.rig.client.publish("src.a", vec![b'x'; 50_000]).await;
    let refused = site.reader().await.get(1).await.unwrap_err().to_string();
    assert!(
        refused.contains("nats stream edit SRC --allow-direct"),
        "{refused}"
    );
    site.rig
        .client
        .update_stream(&plan.source("allow_direct", json!(true)).source)
        .await;
    assert_eq!(site.reader().await.get(1).await.unwrap().body.len(), 50_000);
    site.has_kept_its_link();
}

#[tokio::test]
async fn daemon_and_commands_handle_large_and_malformed_messages() {
    let plan = RigPlan::unlimited_deliveries()
        .source("allow_direct", true)
        .dead_letters("allow_direct", true);
    let site = Site::start(plan).await;
    let (rig, settings) = (&site.rig, site.settings());
    let mut raw = RawClient::connect(&rig.server).await;
    raw.publish_with_block("src.a", b"NATS/1.0\r\nno colon\r\n\r\n", b"x")
        .await;
    rig.client.publish("src.a", vec![b'x'; 40_000]).await;
    rig.client.publish("src.a", vec![b'x'; 60_000]).await;
    let mut settings_of_daemon = settings.clone();
    settings_of_daemon.unset("delivery.crash_limit");
    let daemon = Daemon::start(&settings_of_daemon, &[]);
    rig.drained().await;
    daemon.stop().await;
    rig.all_accounted_for().await;
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, settings.text()).unwrap();
    for command in [&["ls"][..], &["show", "2"], &["stats"], &["export"]] {
        dlq(
            &site.leaf,
            &[command, &["-c", file.to_str().unwrap()]].concat(),
        )
        .await
        .assert_success();
    }
    site.has_kept_its_link();
}

#[tokio::test]
async fn the_check_misses_no_response_of_a_stream_without_direct_gets() {
    let site = Site::start(RigPlan::unlimited_deliveries()).await;
    let settings = site.settings();
    let Site {
        rig,
        leaf: _leaf,
        _store,
        ..
    } = site;
    let checked = Sandbox::on(rig.server, rig.client).check(&settings).await;
    checked.says("stream_state", "info", &["stream SRC"]);
    assert!(
        !format!("{checked:?}").contains("DIRECT.GET"),
        "{checked:#?}"
    );
}
