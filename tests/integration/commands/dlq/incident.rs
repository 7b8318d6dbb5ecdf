//! An incident from the first refusal to the end of the redrive that `status` advises.

use std::collections::BTreeMap;
use std::ops::Range;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::printed_command;
use jetsink_harness::{
    Daemon, Endpoint, Jetsink, Rig, RigPlan, Settings, eventually, jetsink, records,
};
use serde_json::{Value, json};

use crate::guides::table_recipes::database::Database;

/// The stream keeps half of the messages of the incident.
const CAPACITY: u64 = 30;
const REFUSED: u64 = 2 * CAPACITY;
/// After the repair, so many of the last orders get a newer version.
const UPDATED: u64 = 5;

enum Destination {
    File,
    Table(Box<Database>),
    Put(Endpoint),
}

impl Destination {
    async fn broken(&self, rig: &Rig) -> Settings {
        let mut settings = rig.settings_with_usual_limits();
        match self {
            // A file takes any message, so a wrong limit refuses them.
            Self::File => _ = settings.set("size_policy.max_payload_bytes", 1),
            Self::Table(database) => {
                database.sql("CREATE TABLE orders (id integer UNIQUE, n integer, stream_created text, stream_sequence integer)").await;
                database.sql("CREATE TRIGGER broken BEFORE INSERT ON orders BEGIN SELECT RAISE(ABORT, 'no'); END").await;
                settings.merge(&database.settings("[sink.postgres]\ntable = 'orders'\nkey = ['id']\ncolumns = { id = 'payload.id', n = 'payload.n' }"));
            }
            Self::Put(endpoint) => {
                endpoint.answer(|_| StatusCode::BAD_REQUEST.into_response());
                let url = endpoint.url() + "/{payload.id}";
                settings
                    .unset("sink")
                    .set("sink.type", "http")
                    .set("sink.http.method", "PUT")
                    .set("sink.http.url", url);
            }
        }
        settings.set("delivery.give_up_after", "2s");
        settings
    }

    /// The number `n` of the message that each order has now. A file has all messages.
    async fn versions(&self, rig: &Rig) -> BTreeMap<u64, u64> {
        let orders: Vec<Value> = match self {
            Self::File => {
                let mut all: Vec<_> = records(&rig.sink())
                    .iter()
                    .map(|record| record.json["payload"].clone())
                    .collect();
                all.sort_by_key(|order| order["n"].as_u64());
                assert_eq!(all.len() as u64, REFUSED + UPDATED);
                all
            }
            Self::Table(database) => {
                let rows = database
                    .sql("SELECT json_object('id', id, 'n', n) FROM orders")
                    .await;
                rows.iter().map(|row| row.parse().unwrap()).collect()
            }
            Self::Put(endpoint) => endpoint
                .accepted()
                .iter()
                .map(|request| serde_json::from_slice(&request.body).unwrap())
                .collect(),
        };
        orders
            .iter()
            .map(|order| (order["id"].as_u64().unwrap(), order["n"].as_u64().unwrap()))
            .collect()
    }
}

/// The order that the message with this sequence changes.
const fn order_of(n: u64) -> u64 {
    if n > REFUSED { n - UPDATED } else { n }
}

async fn publish(rig: &Rig, sequences: Range<u64>) {
    let payloads = sequences.map(|n| json!({ "id": order_of(n), "n": n }).to_string().into());
    rig.client.publish_many("src.a", payloads.collect()).await;
    rig.drained().await;
    rig.client.drained("SRC", "other").await;
}

async fn follow_incident(retention: &str, destination: Destination) {
    let plan = RigPlan::unlimited_deliveries()
        .source("retention", retention)
        .source("max_msgs", CAPACITY);
    let rig = plan.durable("filter_subject", "src.a").start().await;
    // The consumers of a work queue cannot share a subject.
    let subject = if retention == "workqueue" {
        "src.b"
    } else {
        "src.a"
    };
    rig.client.create_consumer("SRC", &json!({ "durable_name": "other", "ack_policy": "explicit", "filter_subject": subject })).await;
    let archive = rig.folder().join("other");
    let _other = Daemon::start(
        rig.settings()
            .set("consumer.durable", "other")
            .set("sink.file.directory", archive.to_str().unwrap()),
        &[],
    );
    let mut settings = destination.broken(&rig).await;
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    for first in [1, CAPACITY + 1] {
        publish(&rig, first..first + CAPACITY).await;
    }
    assert_eq!(rig.dead_letters().await, Vec::from_iter(1..=REFUSED));
    let command = eventually("status advises a redrive", async || {
        let (_, status) = daemon.status(&[]).await;
        let command = status
            .lines()
            .find_map(|line| Some(line.split_once(": jetsink dlq redrive ")?.1.to_owned()));
        command.ok_or(status)
    })
    .await;

    let mut restarted = None;
    match &destination {
        Destination::File => {
            daemon.kill();
            daemon.configure(settings.unset("size_policy"));
            rig.client.has_no_open_pull("SRC", "w").await;
            restarted = Some(Daemon::start(&settings, &[]));
        }
        Destination::Table(database) => drop(database.sql("DROP TRIGGER broken").await),
        Destination::Put(endpoint) => endpoint.answer(|_| StatusCode::OK.into_response()),
    }
    publish(&rig, REFUSED + 1..REFUSED + UPDATED + 1).await;
    let mut redrive = Jetsink::shell(&format!("jetsink dlq redrive {command} --yes"))
        .run()
        .await;
    // The other durable would get the copies, and the daemon locks its directory.
    if let Some(daemon) = restarted.take_if(|_| subject == "src.a") {
        rig.drained().await;
        daemon.stop().await;
        redrive = Jetsink::shell(printed_command(&redrive)).run().await;
        restarted = Some(Daemon::start(&settings, &[]));
    }
    rig.drained().await;
    rig.client.drained("SRC", "other").await;

    // A message stays if a newer one has its URL, or may have had it and has left the stream.
    let is_safe = |n: &u64| retention == "limits" && *n <= REFUSED - UPDATED;
    let kept: Vec<_> = (1..=REFUSED)
        .filter(|n| matches!(destination, Destination::Put(_)) && !is_safe(n))
        .collect();
    assert_eq!(
        (rig.dead_letters().await, redrive.code),
        (kept.clone(), Some((!kept.is_empty()).into())),
        "{retention}: {redrive:?}"
    );
    let stored = (1..=REFUSED + UPDATED).filter(|n| !kept.contains(n));
    assert_eq!(
        destination.versions(&rig).await,
        stored.map(|n| (order_of(n), n)).collect(),
        "{retention}"
    );
    if subject == "src.a" {
        assert_eq!(
            records(&archive).len() as u64,
            REFUSED + UPDATED,
            "{retention}"
        );
    }
    restarted.as_mut().unwrap_or(&mut daemon).ready().await;
}

#[tokio::test]
async fn the_advised_redrive_loses_nothing_and_reverts_nothing() {
    for retention in ["limits", "interest", "workqueue"] {
        let destinations = [
            Destination::File,
            Destination::Table(Box::new(Database::sqlite())),
            Destination::Put(Endpoint::start()),
        ];
        futures_util::future::join_all(
            destinations.map(|destination| Box::pin(follow_incident(retention, destination))),
        )
        .await;
    }
}

#[tokio::test]
async fn a_backfill_that_gives_up_on_its_sink_fails() {
    let rig = Rig::start().await;
    let destination = Destination::Put(Endpoint::start());
    rig.client
        .publish_many("src.a", vec![br#"{"id":1}"#.to_vec(); 20])
        .await;
    let ran = jetsink(&destination.broken(&rig).await, &["run", "--until-end"]).await;
    assert!(
        ran.code == Some(1) && ran.err.contains("--durable w --through-pipeline"),
        "{ran:?}"
    );
    assert_eq!(rig.dead_letters().await.len(), 20);
}

#[tokio::test]
async fn a_daemon_keeps_its_pin_while_refused_messages_wait() {
    let plan = RigPlan::redelivering()
        .durable("priority_groups", vec!["g"])
        .durable("priority_policy", "pinned_client");
    let rig = plan
        .durable("priority_timeout", 8_000_000_000_u64)
        .durable("max_ack_pending", 60)
        .start()
        .await;
    let destination = Destination::Put(Endpoint::start());
    let mut settings = destination.broken(&rig).await;
    settings
        .set("consumer.priority_group", "g")
        .set("delivery.give_up_after", "20s");
    let daemons = [(); 2].map(|()| Daemon::start(&settings, &[]));
    rig.client
        .publish_many(
            "src.a",
            (0..200)
                .map(|id| json!({ "id": id }).to_string().into())
                .collect(),
        )
        .await;
    rig.drained().await;
    let writers = daemons
        .iter()
        .filter(|daemon| daemon.log().contains("sink_refused"));
    assert_eq!(writers.count(), 1);
}
