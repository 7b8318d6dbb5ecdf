//! A daemon in front of a destination of which a part fails.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::servers::postgres::connect;
use jetsink_harness::servers::{Mysql, Postgres};
use jetsink_harness::{
    Daemon, Endpoint, Jetsink, Rig, RigPlan, Settings, dlq, ensure, eventually, eventually_promptly,
};
use mysql_async::prelude::Queryable as _;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::http_settings;

async fn publish(rig: &Rig, bodies: impl Iterator<Item = serde_json::Value>) -> Vec<u64> {
    let bodies = bodies.map(|body| body.to_string().into_bytes());
    rig.client.publish_many("src.a", bodies.collect()).await
}

/// Asks the server, since the daemon's counter includes messages that were delivered again.
async fn all_settled_but(rig: &Rig, unsettled: u32) {
    eventually("the healthy messages are settled", async || {
        let info = rig.client.consumer_info("SRC", "w").await;
        let stream = rig.client.stream_info("SRC").await;
        let is_delivered = info["delivered"]["stream_seq"] == stream["state"]["last_seq"];
        ensure(
            is_delivered && info["num_ack_pending"] == unsettled,
            info.to_string(),
        )
    })
    .await;
}

/// Never responds to a request with the word `hang`, and at once to all others.
async fn hanging_endpoint() -> (String, AbortOnDropHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let serve = async move {
        let mut connections = tokio::task::JoinSet::new();
        loop {
            let (mut socket, _) = listener.accept().await.unwrap();
            connections.spawn(async move {
                let mut request = Vec::new();
                while socket
                    .read_buf(&mut request)
                    .await
                    .is_ok_and(|read| read > 0)
                {
                    let is_head = request.starts_with(b"HEAD") && request.ends_with(b"\r\n\r\n");
                    if is_head || request.ends_with(br#""pass"}"#) {
                        request.clear();
                        let response = b"HTTP/1.1 204 No Content\r\n\r\n";
                        let _closed = socket.write_all(response).await;
                    }
                }
            });
        }
    };
    (url, AbortOnDropHandle::new(tokio::spawn(serve)))
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_hang_hold_their_slots_and_not_their_batches() {
    let (url, _endpoint) = hanging_endpoint().await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = http_settings(&rig, &url);
    settings
        .set("delivery.batch_size", 20)
        .set("delivery.write_timeout", "10m");
    let word = |number: u32| {
        if number.is_multiple_of(20) {
            "hang"
        } else {
            "pass"
        }
    };
    publish(&rig, (0..400).map(|number| json!({ "do": word(number) }))).await;
    let _daemon = Daemon::start(&settings, &[]);
    all_settled_but(&rig, 20).await;
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn tenants_that_fail_get_dead_letters_which_a_redrive_sends_once_they_are_back() {
    let endpoint = Endpoint::start();
    let fail = |paths: &'static [&'static str]| {
        endpoint.answer(
            move |request| match paths.contains(&request.target.as_str()) {
                true => StatusCode::NOT_FOUND.into_response(),
                false => StatusCode::OK.into_response(),
            },
        );
    };
    fail(&["/gone", "/back"]);
    let rig = RigPlan::unlimited_deliveries().start().await;
    let url = format!("http://127.0.0.1:{}/{{payload.tenant}}", endpoint.port());
    let mut settings = http_settings(&rig, &url);
    settings.set("delivery.give_up_after", "2s");
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    // So the sequence of a message modulo 4 tells its tenant.
    let tenants = || ["gone", "back", "a", "b"].map(|tenant| json!({ "tenant": tenant }));
    let tenants_with_letters = async || {
        let letters = rig.dead_letters().await;
        BTreeSet::from_iter(letters.iter().map(|sequence| sequence % 4))
    };
    eventually_promptly("both tenants have dead letters", async || {
        publish(&rig, tenants().into_iter()).await;
        let found = tenants_with_letters().await;
        ensure(found.len() == 2, format!("{found:?}"))
    })
    .await;
    daemon.stop().await;
    assert_eq!(tenants_with_letters().await, BTreeSet::from([1, 2]));
    let letters = rig.client.messages("DLQ").await;
    for letter in letters.iter().map(|letter| letter.json()) {
        assert_eq!(letter["reason"], "destination_failed", "{letter}");
        let error = letter["error"].as_str().unwrap();
        assert!(error.contains("status 404"), "{error}");
    }

    fail(&["/gone"]);
    let file = rig.folder().join("redrive.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let recipe = "redrive --reason destination_failed --through-pipeline --yes -c";
    let words: Vec<_> = recipe.split(' ').chain(file.to_str()).collect();
    assert_eq!(dlq(&rig.server, &words).await.code, Some(1));
    assert_eq!(tenants_with_letters().await, BTreeSet::from([1]));
    let accepted = endpoint.accepted();
    let redriven = accepted.iter().filter(|request| request.target == "/back");
    assert_eq!(
        redriven.count() + rig.dead_letters().await.len(),
        letters.len()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_multi_status_response_can_be_configured_as_stored() {
    let endpoint = Endpoint::start();
    endpoint.answer(|_| (StatusCode::MULTI_STATUS, r#"{"results":[]}"#).into_response());
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings.set("sink.http.statuses.207", "stored");
    rig.client.publish("src.a", "{}").await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [0; 0]);
    daemon.stop().await;
}

fn keyed_table(rig: &Rig, sink: &str, url: &str) -> Settings {
    let mut settings = rig.settings();
    settings.unset("sink").merge(&Settings::parse(&format!(
        "[sink]\ntype = '{sink}'\n[sink.{sink}]\nurl = {url:?}\ntable = 't'\nkey = ['k']\n\
         columns = {{ k = {{ from = 'payload.k', type = 'integer' }} }}"
    )));
    settings
}

/// Twelve batches each meet the locked row with the key 0. The callers ask the database how often
/// jetsink has waited, since a busy machine makes batches slow without any lock.
async fn other_rows_pass(rig: &Rig, settings: &Settings, lock: impl AsyncFnOnce()) {
    let mut daemon = Daemon::start(settings, &[]);
    publish(rig, [json!({ "k": 0 })].into_iter()).await;
    rig.drained().await;
    daemon.ready().await;
    lock().await;
    for batch in 1..=12 {
        let keys = [batch, 0, 100 + batch, 200 + batch];
        publish(rig, keys.into_iter().map(|key| json!({ "k": key }))).await;
        all_settled_but(rig, batch).await;
    }
    assert_eq!(rig.dead_letters().await, [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn in_postgres_a_locked_row_costs_the_others_one_timeout() {
    let server = Postgres::start().await;
    server.sql("ALTER SYSTEM SET log_lock_waits = on").await;
    server.sql("SELECT pg_reload_conf()").await;
    let other = connect(server.port()).await.unwrap();
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = keyed_table(&rig, "postgres", &server.url());
    settings.unset("delivery");
    let sql = "BEGIN; SELECT * FROM t WHERE k = 0 FOR UPDATE";
    other_rows_pass(&rig, &settings, async || {
        other.batch_execute(sql).await.unwrap()
    })
    .await;
    // The server logs each wait of more than a second. jetsink waits again after a minute.
    let waits = server.log().matches("still waiting for").count();
    assert!((1..=5).contains(&waits), "{waits}");
}

#[tokio::test(flavor = "multi_thread")]
async fn in_mariadb_a_locked_row_costs_the_others_one_timeout() {
    assert!(
        Mysql::is_mariadb(),
        "MySQL waits at least a second for each lock"
    );
    let server = Mysql::start().await;
    let mut other = server.root().await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = keyed_table(&rig, "mysql", &server.url());
    settings.unset("delivery");
    let sql = "BEGIN; SELECT * FROM t WHERE k = 0 FOR UPDATE";
    other_rows_pass(&rig, &settings, async || {
        other.query_drop(sql).await.unwrap()
    })
    .await;
    let status = server
        .sql("SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_time'")
        .await;
    let milliseconds: u32 = status[0].rsplit('|').next().unwrap().parse().unwrap();
    assert!((1_000..=12_000).contains(&milliseconds), "{milliseconds}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_of_bodies_that_no_table_could_take_delays_no_good_message() {
    let server = Postgres::start().await;
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = keyed_table(&rig, "postgres", &server.url());
    settings.unset("delivery");
    // Nothing has been stored yet, so the breaker holds these messages, and reads ahead.
    let bad = publish(&rig, (0..300).map(|_| json!({ "k": "no number" }))).await;
    publish(&rig, [json!({ "k": 1 })].into_iter()).await;
    let daemon = Daemon::start(&settings, &[]);
    rig.drained().await;
    assert_eq!(server.sql("SELECT k FROM t").await, ["1"]);
    let mut letters = rig.dead_letters().await;
    letters.sort_unstable();
    assert_eq!(letters, bad);
    daemon.stop().await;
}

/// Every stored message stays unsettled behind the waiting ones, so the witnesses for the verdict
/// need room in `max_ack_pending`.
#[tokio::test(flavor = "multi_thread")]
async fn with_one_acknowledgement_for_many_the_limit_still_ends_a_pause() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| match request.target.ends_with("/gone") {
        true => StatusCode::FORBIDDEN.into_response(),
        false => StatusCode::OK.into_response(),
    });
    let rig = RigPlan::unlimited_deliveries()
        .durable("ack_policy", "all")
        .durable("max_ack_pending", 500)
        .start()
        .await;
    let tenant = |number: u32| {
        if number.is_multiple_of(10) {
            "gone"
        } else {
            "a"
        }
    };
    publish(
        &rig,
        (0..1_000).map(|number| json!({ "tenant": tenant(number) })),
    )
    .await;
    let mut settings = http_settings(&rig, &format!("{}/{{payload.tenant}}", endpoint.url()));
    settings
        .set("consumer.ack_policy", "all")
        .set("delivery.give_up_after", "5s");
    let _daemon = Daemon::start(&settings, &[]);
    eventually("the healthy tenant has its messages", async || {
        let stored = endpoint.accepted().len();
        ensure(stored == 900, stored.to_string())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backfill_does_not_wait_for_the_limit_of_a_convicted_message() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| match &*request.body == b"0" {
        true => StatusCode::BAD_GATEWAY.into_response(),
        false => StatusCode::OK.into_response(),
    });
    let rig = RigPlan::unlimited_deliveries().start().await;
    publish(&rig, (0..300).map(|number| json!(number))).await;
    let mut settings = http_settings(&rig, &endpoint.url());
    settings
        .set("delivery.batch_size", 1)
        .set("delivery.rate_limit", 100)
        .set("delivery.retry.initial", "5ms");
    let file = rig.folder().join("backfill.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let _backfill = Jetsink::line("run --until-end")
        .config(file)
        .stderr(std::process::Stdio::null())
        .spawn();
    rig.drained().await;
    assert_eq!(rig.dead_letters().await, [1]);
}
