//! JetStream domains: the daemon is connected to one server, the stream lives at another, and a leaf connection joins the two.

use async_nats::ConnectOptions;
use futures_util::StreamExt as _;
use jetsink_harness::{
    Client, DEADLINE, Rig, RigPlan, Sandbox, Server, ServerPlan, ensure, eventually, free_port,
    oversized, small,
};
use serde_json::json;
use tempfile::TempDir;
use tokio::time::timeout;

use super::Way;

/// The `jetstream` block of a server with a domain. It replaces the one that every test server has.
fn domain(name: &str, store: &TempDir) -> String {
    let folder = store.path().display();
    format!(
        "max_payload: 65536\njetstream {{ store_dir: \"{folder}\", max_file: 1GB, domain: {name} }}"
    )
}

/// A hub and a leaf, each with JetStream in a domain of its own.
struct Site {
    hub: Server,
    leaf: Server,
    _stores: [TempDir; 2],
}

impl Site {
    async fn start() -> Self {
        Self::start_with("", "").await
    }

    /// The same, with `both` in the configuration of both servers and `of_leaf` in that of the leaf.
    async fn start_with(both: &str, of_leaf: &str) -> Self {
        let stores = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let port = free_port();
        let extra = format!(
            "{}\nleafnodes {{ listen: \"127.0.0.1:{port}\" }}\n{both}",
            domain("hub", &stores[0])
        );
        let hub = Server::start(&ServerPlan {
            extra,
            ..ServerPlan::default()
        })
        .await;
        let remote = format!("leafnodes {{ remotes: [ {{ url: \"nats://127.0.0.1:{port}\" }} ] }}");
        let extra = format!(
            "{}\n{remote}\n{both}\n{of_leaf}",
            domain("leaf", &stores[1])
        );
        let leaf = Server::start(&ServerPlan {
            extra,
            ..ServerPlan::default()
        })
        .await;
        let site = Self {
            hub,
            leaf,
            _stores: stores,
        };
        let options = ConnectOptions::with_user_and_password("test".into(), "test".into());
        let client = Client::connect(&site.leaf, options).await;
        eventually("the leaf sees the hub", async || {
            let answer = client.core().request("$JS.hub.API.INFO", "".into()).await;
            answer.map(|_| ()).map_err(|error| error.to_string())
        })
        .await;
        site
    }

    /// Streams and durable live at `home`; the daemon is connected to `away`.
    async fn rig(home: Server, away: &Server, name: &str) -> (Rig, Way) {
        let client = Client::connect(&home, ConnectOptions::new()).await;
        RigPlan::unlimited_deliveries().make(&client).await;
        let way = Way::default()
            .set("nats.servers", vec![away.url()])
            .set("nats.domain", name);
        (Rig::on(home, client), way)
    }
}

#[tokio::test]
async fn connected_to_the_leaf_the_daemon_works_on_the_hub() {
    let Site { hub, leaf, _stores } = Site::start().await;
    let (rig, way) = Site::rig(hub, &leaf, "hub").await;
    way.carries(&rig).await;
}

#[tokio::test]
async fn connected_to_the_hub_the_daemon_works_on_the_leaf() {
    let Site { hub, leaf, _stores } = Site::start().await;
    let (rig, way) = Site::rig(leaf, &hub, "leaf").await;
    way.carries(&rig).await;
}

#[tokio::test]
async fn a_domain_that_nobody_has_is_named() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let way = Way::default().set("nats.domain", "nowhere");
    let mut daemon = way.start(&rig);
    daemon.not_ready_because("consumer_unbound").await;
    let body = daemon.readiness().await.unwrap().body;
    for word in ["$JS.nowhere.API", "nats.domain"] {
        assert!(body.contains(word), "{body}");
        daemon.logs(word).await;
    }
}

/// Creates a stream and a durable with the same names on the leaf. Another client has three messages of this durable in memory.
async fn namesake(leaf: &Server) -> Client {
    let client = Client::connect(leaf, ConnectOptions::new()).await;
    client
        .create_stream(&json!({ "name": "SRC", "subjects": ["leaf.>"], "storage": "file" }))
        .await;
    let durable = RigPlan::unlimited_deliveries()
        .durable("ack_wait", 60_000_000_000_u64)
        .durable;
    client.create_consumer("SRC", &durable).await;
    client.publish_many("leaf.a", small(3)).await;
    let replies = pulled(&client, "$JS.API", 3).await;
    assert_eq!(replies.len(), 3);
    client
}

/// Pulls this many messages and does not settle them. Returns their reply subjects.
async fn pulled(client: &Client, prefix: &str, count: usize) -> Vec<String> {
    let inbox = client.core().new_inbox();
    let mut messages = client.core().subscribe(inbox.clone()).await.unwrap();
    let pull = json!({ "batch": count, "expires": 20_000_000_000_u64 }).to_string();
    let subject = format!("{prefix}.CONSUMER.MSG.NEXT.SRC.w");
    client
        .core()
        .publish_with_reply(subject, inbox, pull.into())
        .await
        .unwrap();
    let mut replies = Vec::new();
    for _ in 0..count {
        let message = timeout(DEADLINE, messages.next())
            .await
            .expect("a message in time")
            .unwrap();
        replies.push(message.reply.unwrap().to_string());
    }
    replies
}

async fn in_hand(client: &Client) -> u64 {
    client.consumer_info("SRC", "w").await["num_ack_pending"]
        .as_u64()
        .unwrap()
}

/// The reason why jetsink refuses the same names: a server also applies an acknowledgement for another domain to its own durable.
#[tokio::test]
async fn acknowledgements_of_the_usual_form_reach_every_domain_and_those_of_the_new_one_their_own()
{
    for (flags, reached) in [("", true), ("feature_flags { js_ack_fc_v2: true }", false)] {
        let Site { hub, leaf, _stores } = Site::start_with(flags, "").await;
        let other = namesake(&leaf).await;
        let (rig, _way) = Site::rig(hub, &leaf, "hub").await;
        rig.client.publish_many("src.a", small(3)).await;
        for reply in pulled(&other, "$JS.hub.API", 3).await {
            assert_eq!(reply.starts_with("$JS.ACK.hub."), !reached, "{reply}");
            let _answer = other.core().request(reply, "+ACK".into()).await.unwrap();
        }
        rig.drained().await;
        let expected = if reached { 0 } else { 3 };
        eventually("the leaf has applied its acknowledgements", async || {
            let unsettled = in_hand(&other).await;
            ensure(unsettled == expected, format!("{flags}: {unsettled}"))
        })
        .await;
    }
}

#[tokio::test]
async fn the_same_names_on_both_sides_are_refused() {
    let Site { hub, leaf, _stores } = Site::start().await;
    let other = namesake(&leaf).await;
    let (rig, way) = Site::rig(hub, &leaf, "hub").await;
    rig.client.publish_many("src.a", small(3)).await;
    way.does_not_start("", &["durable w", "outside nats.domain", "another name"])
        .await;
    assert_eq!(in_hand(&other).await, 3, "nothing was acknowledged");
    let sandbox = Sandbox::on(leaf, other);
    let mut settings = rig.settings_for_small();
    settings
        .set("nats.servers", vec![sandbox.server.url()])
        .set("nats.domain", "hub");
    sandbox.check(&settings).await.says(
        "durable_namesake",
        "refusal",
        &["durable w", "another name"],
    );

    // `nats.domain` may also name the domain of the connected server. Then there is only one durable.
    settings.set("nats.domain", "leaf");
    sandbox
        .check(&settings)
        .await
        .is_silent_about("durable_namesake");
    let (rig, way) = (
        Rig::on(sandbox.server, sandbox.client),
        Way::default().set("nats.domain", "leaf"),
    );
    let mut daemon = way.start(&rig);
    assert_eq!(
        daemon.exit_code().await,
        Some(69),
        "there is no dead-letter stream"
    );
    assert!(
        daemon.log().contains("no stream captures"),
        "{}",
        daemon.log()
    );
}

/// A user who has permissions for this domain only can run the daemon.
#[tokio::test]
async fn a_user_of_the_domain_alone_is_enough() {
    let permitted = "authorization { users: [ { user: test, password: test }, { user: sink, password: \"CANARY-PASSWORD\",\n\
                     permissions: { publish: [ \"$JS.hub.API.>\", \"$JS.ACK.>\", \"dlq.>\" ] } } ] }";
    let Site { hub, leaf, _stores } = Site::start_with("", permitted).await;
    let (rig, way) = Site::rig(hub, &leaf, "hub").await;
    let way = way
        .set("nats.user", "sink")
        .set("nats.password_env", "TEST_PASSWORD");
    way.environment("TEST_PASSWORD", "CANARY-PASSWORD")
        .secret("CANARY-PASSWORD")
        .carries(&rig)
        .await;
}

/// Only the stream in the configured domain may confirm a dead letter. Here both domains store every letter, and either of them
/// may answer first.
#[tokio::test]
async fn dead_letters_are_confirmed_by_their_own_domain() {
    let Site { hub, leaf, _stores } = Site::start().await;
    let other = Client::connect(&leaf, ConnectOptions::new()).await;
    other
        .create_stream(&RigPlan::unlimited_deliveries().dead_letters)
        .await;
    let (rig, way) = Site::rig(hub, &leaf, "hub").await;
    let sequences = rig.client.publish_many("src.a", oversized(100)).await;
    let mut daemon = way.set("delivery.retry.max", "1s").start(&rig);
    let reason = "stream DLQ of domain leaf has stored it, and not the stream of domain hub";
    daemon.not_ready_because(reason).await;

    other
        .api("STREAM.DELETE.DLQ", &serde_json::Value::Null)
        .await;
    rig.drained().await;
    daemon.ready().await;
    assert_eq!(
        rig.dead_letters().await,
        sequences,
        "each letter once, also if it was published again"
    );
    daemon.stop().await;
}
