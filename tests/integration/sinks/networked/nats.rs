//! The nats sink at real servers.

use std::sync::Arc;

use async_nats::ConnectOptions;
use futures_util::StreamExt as _;
use jetsink_config::{Environment, load};
use jetsink_conformance::{self as conformance, Rig, write_now};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::{
    Client, Daemon, Proxy, RigPlan, Server, ServerPlan, ensure, eventually, eventually_promptly,
    number_from_env,
};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use serde_json::json;

use super::{Destination, run};

/// A server with the stream `COPIES`, which captures `copy.orders.>`. The sink authenticates as `sink`.
struct Target {
    server: Server,
    client: Client,
}

/// The users of the server. The test keeps its own.
fn users(password_of_sink: &str) -> String {
    let test = "{ user: test, password: test }";
    let sink = format!("{{ user: sink, password: {password_of_sink} }}");
    format!("max_payload: 65536\nauthorization {{ users: [{test}, {sink}] }}")
}

impl Target {
    async fn start() -> Self {
        let server = Server::start(&ServerPlan {
            extra: users("right"),
            ..ServerPlan::default()
        })
        .await;
        let sign_in = ConnectOptions::with_user_and_password("test".into(), "test".into());
        let client = Client::connect(&server, sign_in).await;
        client
            .create_stream(&json!({ "name": "COPIES", "subjects": ["copy.orders.>"] }))
            .await;
        Self { server, client }
    }

    /// Opens the sink by a configuration file, as a user writes it.
    async fn open(&self, port: u16) -> Arc<dyn Sink> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("jetsink.toml");
        let text = format!(
            r#"
            [nats]
            servers = ["nats://127.0.0.1:1"]
            ping_interval = "1s"
            [consumer]
            stream = "ORDERS"
            durable = "sink"
            [sink]
            type = "nats"
            [sink.nats]
            subject = "copy.{{subject}}"
            stream = "COPIES"
            servers = ["nats://sink:right@127.0.0.1:{port}"]
            "#
        );
        std::fs::write(&path, text).unwrap();
        let loaded = load(&path, &Environment::default()).unwrap();
        loaded
            .settings
            .sink
            .chosen()
            .open(&SourceNames::shared("ORDERS", "sink"))
            .await
            .unwrap()
    }

    async fn stored(&self) -> Vec<u64> {
        let stored = self.client.messages("COPIES").await;
        let sequence = |own: &jetsink_harness::Stored| {
            own.header("Nats-Msg-Id")?.split('.').nth(4)?.parse().ok()
        };
        stored.iter().map(|own| sequence(own).unwrap()).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_nats_sink_conforms() {
    conformance::run(async || {
        let target = Target::start().await;
        let sink = target.open(target.server.port()).await;
        let runtime = tokio::runtime::Handle::current();
        Rig {
            sink,
            stored: Box::new(move || {
                tokio::task::block_in_place(|| runtime.block_on(target.stored()))
            }),
            ordered: true,
            refused: Some(Envelope {
                payload: vec![b' '; 70_000].into(),
                ..message(3)
            }),
            largest: large_message(2, 60_000),
        }
    })
    .await;
}

struct Networked {
    target: Target,
    proxy: Proxy,
    sink: Arc<dyn Sink>,
}

impl Destination for Networked {
    fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    async fn restart(&mut self) {
        self.target.server.kill();
        self.target.server.restart().await;
    }

    async fn accept_sign_in(&mut self, accepted: bool) {
        self.target
            .server
            .configure(&users(if accepted { "right" } else { "wrong" }));
        self.target.server.reload();
    }

    async fn stored(&mut self) -> Vec<u64> {
        self.target.stored().await
    }
}

#[tokio::test]
async fn the_nats_sink_survives_its_network() {
    let target = Target::start().await;
    let proxy = Proxy::start(target.server.port()).await;
    let sink = target.open(proxy.port()).await;
    run(&mut Networked {
        target,
        proxy,
        sink,
    })
    .await;
}

#[tokio::test]
async fn a_subject_that_the_stream_does_not_capture_is_refused_and_nobody_else_gets_it() {
    let target = Target::start().await;
    let sink = target.open(target.server.port()).await;
    let mut anybody = target
        .client
        .core()
        .subscribe("copy.invoices.>")
        .await
        .unwrap();
    let mut batch = messages(1..=5);
    batch[2].subject = "invoices.1".into();
    let failed = write_now(&*sink, batch).await;
    let [(3, Fault::Refused(refusal))] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert!(
        refusal
            .detail
            .contains("does not capture subject copy.invoices.1"),
        "{refusal:?}"
    );
    assert_eq!(target.stored().await, [1, 2, 4, 5]);
    target
        .client
        .core()
        .publish("copy.invoices.last", "".into())
        .await
        .unwrap();
    assert_eq!(
        anybody.next().await.unwrap().subject.as_str(),
        "copy.invoices.last"
    );
    let subjects = json!({ "name": "COPIES", "subjects": ["copy.>"] });
    target.client.update_stream(&subjects).await;
    let again = Envelope {
        subject: "invoices.1".into(),
        ..message(3)
    };
    assert_eq!(write_now(&*sink, vec![again]).await, []);
    assert_eq!(target.stored().await, [1, 2, 4, 5, 3]);
}

#[tokio::test]
async fn a_full_stream_is_a_sink_that_is_down_until_there_is_room() {
    let target = Target::start().await;
    let limited = |most: u64| json!({ "name": "COPIES", "subjects": ["copy.orders.>"], "max_msgs": most, "discard": "new" });
    target.client.update_stream(&limited(3)).await;
    let sink = target.open(target.server.port()).await;
    let failed = write_now(&*sink, messages(1..=5)).await;
    assert!(
        matches!(
            &failed[..],
            [(4, Fault::PlaceDown { .. }), (5, Fault::PlaceDown { .. })]
        ),
        "{failed:?}"
    );
    let down = sink.probe().await.unwrap_err();
    assert!(down.detail().contains("stream COPIES is full"), "{down:?}");
    target.client.update_stream(&limited(10)).await;
    assert_eq!(sink.probe().await, Ok(()));
    assert_eq!(write_now(&*sink, messages(1..=5)).await, []);
    assert_eq!(target.stored().await, [1, 2, 3, 4, 5]);
}

#[tokio::test]
async fn a_stream_that_is_changed_to_store_nothing_is_noticed_under_way() {
    let target = Target::start().await;
    let sink = target.open(target.server.port()).await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    let changed =
        json!({ "name": "COPIES", "subjects": ["copy.orders.>"], "retention": "interest" });
    target.client.update_stream(&changed).await;
    let mut sequences = 2..;
    eventually("the sink reports the retention", async || match &write_now(
        &*sink,
        messages(sequences.next()),
    )
    .await[..]
    {
        [(_, Fault::SinkDown { detail })] if detail.contains("interest") => Ok(()),
        other => Err(format!("{other:?}")),
    })
    .await;
}

/// `JETSINK_KILLS` sets how often the daemon is killed.
#[tokio::test]
async fn a_killed_daemon_copies_each_message_once() {
    let kills = number_from_env("JETSINK_KILLS", 5);
    let rig = RigPlan::redelivering().start().await;
    rig.client
        .create_stream(&json!({ "name": "COPIES", "subjects": ["copy.>"] }))
        .await;
    let mut settings = rig.settings_with_usual_limits();
    settings
        .unset("sink")
        .set("sink.type", "nats")
        .set("sink.nats.subject", "copy.{subject}.{stream_sequence}")
        .set("sink.nats.stream", "COPIES");
    let count = async || {
        rig.client.stream_info("COPIES").await["state"]["messages"]
            .as_u64()
            .unwrap()
    };
    for kill in 1..=kills {
        rig.client
            .publish_many(
                "src.a",
                (0..200).map(|number| format!("{number}").into()).collect(),
            )
            .await;
        let wanted = (kill - 1) * 200 + 1 + kill * 37 % 190;
        let mut daemon = Daemon::start(&settings, &[]);
        eventually_promptly("some messages of this round are copied", async || {
            let copied = count().await;
            ensure(
                copied >= wanted,
                format!("{copied} of {wanted}\n{}", daemon.log()),
            )
        })
        .await;
        daemon.kill();
    }
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    rig.drained().await;
    daemon.stop().await;
    // Each original has a subject of its own in the copy, so the server counts the copies of each.
    let info = rig
        .client
        .api("STREAM.INFO.COPIES", &json!({ "subjects_filter": ">" }))
        .await;
    let copies = info["state"]["subjects"].as_object().unwrap();
    assert_eq!(copies.len() as u64, kills * 200);
    assert!(
        copies.values().all(|count| *count == 1),
        "a message was copied twice"
    );
}
