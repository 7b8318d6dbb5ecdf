//! A redrive into a sink in which the last write wins.

use std::sync::mpsc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use parking_lot::Mutex;

use crate::support::audit::store;
use crate::support::{DEADLINE, Endpoint, Jetsink, Rig, Settings, eventually, jetsink};

const ORDERS: [&str; 3] = [r#"{"id":1}"#, r#"{"id":2}"#, r#"{"id":1,"new":true}"#];

fn with_put(rig: &Rig, endpoint: &Endpoint) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.method", "PUT")
        .set("sink.http.url", endpoint.url() + "/{payload.id}");
    settings
}

#[tokio::test]
async fn a_copy_is_checked_for_each_pipeline_of_the_directory_that_gets_it() {
    let rig = Rig::start().await;
    rig.reject(&rig.settings(), &ORDERS).await;
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("own.toml"), rig.settings().text()).unwrap();
    let url = "url = 'http://127.0.0.1:1/{payload.id}'";
    let topic = "url = 'mqtt://127.0.0.1:1', topic = 'orders/{payload.id}'";
    for (sink, keys, filter, kept) in [
        ("http", format!("{url}, method = 'PATCH'"), "src.a", 1),
        ("http", format!("{url}, method = 'PATCH'"), "src.b", 0),
        (
            "http",
            format!("{url}, delete_when = 'has(payload.new)'"),
            "src.a",
            1,
        ),
        ("http", url.to_owned(), "src.a", 0),
        ("mqtt", format!("{topic}, retain = true"), "src.a", 1),
        ("mqtt", topic.to_owned(), "src.a", 0),
    ] {
        let mut other = rig.settings();
        other.merge(&Settings::parse(&format!(
            "sink = {{ type = '{sink}', {sink} = {{ {keys} }} }}"
        )));
        other
            .set("consumer.durable", "other")
            .set("consumer.filter_subjects", vec![filter]);
        std::fs::write(directory.path().join("other.toml"), other.text()).unwrap();
        let ran = Jetsink::line("dlq redrive --dry-run")
            .config(directory.path())
            .run()
            .await
            .assert_success();
        assert_eq!(
            ran.text().matches("message 3 is newer").count(),
            kept,
            "{keys}: {ran:?}"
        );
        assert!(
            ran.text().contains(&format!("keep {kept}")) && !ran.err.contains("not valid"),
            "{ran:?}"
        );
    }
}

#[tokio::test]
async fn the_copy_of_an_old_message_is_not_newer_and_overwrite_forces_a_write() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS).await;
    let redrive = async |flags: &[&str]| {
        jetsink(&settings, &[&["dlq", "redrive", "--yes"], flags].concat()).await
    };
    redrive(&[
        "--original-sequence",
        "1",
        "--overwrite",
        "--keep-message-id",
    ])
    .await
    .assert_success();
    rig.reject(&settings, &[]).await;
    assert_eq!(redrive(&[]).await.code, Some(1));
    store(&rig, &settings).await;
    assert_eq!(
        (rig.dead_letters().await, endpoint.accepted().len()),
        (vec![4], 2)
    );
    assert_eq!(redrive(&["--through-pipeline"]).await.code, Some(1));
    redrive(&["--through-pipeline", "--overwrite"])
        .await
        .assert_success();
    assert_eq!(endpoint.accepted()[2].body, ORDERS[0]);
}

#[tokio::test]
async fn a_newer_message_that_arrives_during_the_write_is_named() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let settings = with_put(&rig, &endpoint);
    rig.reject(&settings, &ORDERS[..1]).await;
    let (arrive, arrived) = mpsc::channel();
    let (release, released) = mpsc::channel();
    let released = Mutex::new(released);
    endpoint.answer(move |_| {
        arrive.send(()).unwrap();
        released.lock().recv_timeout(DEADLINE).unwrap();
        StatusCode::OK.into_response()
    });
    let producer = async {
        eventually("the request arrives", async || {
            arrived.try_recv().map_err(|error| error.to_string())
        })
        .await;
        rig.client.publish("src.a", ORDERS[2]).await;
        release.send(()).unwrap();
    };
    let (ran, ()) = tokio::join!(
        jetsink(
            &settings,
            &["dlq", "redrive", "--through-pipeline", "--yes"]
        ),
        producer
    );
    assert!(
        ran.code == Some(1) && ran.err.contains("by now, message 2 is newer"),
        "{ran:?}"
    );
}
