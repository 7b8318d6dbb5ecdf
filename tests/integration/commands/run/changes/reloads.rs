//! Changes that reach running daemons: reloads, rollouts and directories of pipelines.

use std::fs;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind, ensure, eventually, on_both};

use super::support::{
    EMAIL, FILE, MASK, MASK_RULES, MASKED, RUN, Service, TO_TABLE, concurrently, configure, edit,
    emails, init, order, pipeline, received, record, records, refused, set, shell_with_orders,
    stored, succeeds, unset,
};

async fn store_order(shell: &Shell) {
    order(shell, "orders.eu").await;
    shell.client.drained("ORDERS", "d").await;
}

#[tokio::test]
async fn a_reload_that_loses_a_mask_keeps_the_old_pipeline_until_it_has_the_entry() {
    // The old server keeps no record, so the rules in effect count.
    on_both(async |kind| {
        let shell = shell_with_orders(kind).await;
        init(&shell, &format!("{TO_TABLE} {MASK}")).await;
        let service = Service::start(&shell, "--dlq-init");
        service.ready().await;
        unset(&shell, "transform");
        let listed = service.refuses_reload("mask_lost").await;
        store_order(&shell).await;
        service.ready().await;

        set(&shell, "consumer.accept", &format!("['{listed}']"));
        service.reloads().await;
        store_order(&shell).await;
        service.stop().await;
        assert_eq!(emails(&shell, "a.db"), [MASKED, MASKED, EMAIL]);
    })
    .await;
}

#[tokio::test]
async fn a_refused_file_that_hides_more_holds_until_a_reload_is_applied() {
    // Refused by the record, by a missing decision, as an invalid file, and at its start.
    let mistakes = [
        ("transform.rules", MASK_RULES),
        ("dead_letter.include_payload", ""),
        ("delivery.no_such_key", "1"),
        ("sink.sqlite.table", "'elsewhere'"),
    ];
    concurrently(mistakes.map(async |(key, value)| {
        let misspelt = MASK.replace("payload.email", "payload.emial");
        let shell = pipeline(&format!("{TO_TABLE} {misspelt}")).await;
        let service = Service::start(&shell, "");
        service.ready().await;
        set(
            &shell,
            "transform.rules",
            "[{ mask = ['payload.emial', 'payload.email'] }]",
        );
        let complete = fs::read(shell.path(FILE)).unwrap();
        match value {
            "" => unset(&shell, key),
            value => set(&shell, key, value),
        }
        service.signal_reload();
        service.holds_with("hides or encrypts payload.email").await;
        order(&shell, "orders.eu").await;

        fs::write(shell.path(FILE), complete).unwrap();
        service.reloads().await;
        shell.client.drained("ORDERS", "d").await;
        service.ready().await;
        service.stop().await;
        assert_eq!(emails(&shell, "a.db"), [EMAIL, MASKED], "{key}");
    }))
    .await;
}

#[tokio::test]
async fn an_invalid_file_with_the_same_masks_leaves_the_pipeline_running() {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    let service = Service::start(&shell, "");
    service.ready().await;
    set(&shell, "delivery.no_such_key", "1");
    service.keeps_settings().await;
    store_order(&shell).await;
    service.ready().await;
    service.stop().await;
}

#[tokio::test]
async fn a_reload_to_another_url_keeps_the_old_pipeline_until_it_has_the_entry() {
    let endpoint = Endpoint::start();
    let flags = format!("--stream ORDERS --durable d --to {}/first", endpoint.url());
    let shell = pipeline(&flags).await;
    let service = Service::start(&shell, "");
    service.ready().await;
    edit(&shell, FILE, "/first", "/second");
    let listed = service.refuses_reload("destination_changed").await;
    store_order(&shell).await;

    set(&shell, "consumer.accept", &format!("['{listed}']"));
    service.reloads().await;
    store_order(&shell).await;
    service.stop().await;
    assert_eq!(received(&endpoint, "/first"), [1, 2]);
    assert_eq!(received(&endpoint, "/second"), [3]);
}

#[tokio::test]
async fn a_reloaded_mask_binds_only_once_a_message_is_stored_under_it() {
    let shell = pipeline(TO_TABLE).await;
    let service = Service::start(&shell, "");
    service.ready().await;
    set(&shell, "transform.rules", MASK_RULES);
    service.reloads().await;
    unset(&shell, "transform");
    service.reloads().await;

    set(&shell, "transform.rules", MASK_RULES);
    service.reloads().await;
    store_order(&shell).await;
    records(&shell, "d", "payload.email").await;
    unset(&shell, "transform");
    service.refuses_reload("mask_lost").await;
    let log = service.stop().await;
    assert!(!log.contains("durable_changed"), "{log}");
    assert_eq!(emails(&shell, "a.db"), [EMAIL, MASKED]);
}

#[tokio::test]
async fn a_failed_rollout_of_a_mask_rolls_back() {
    let endpoint = Endpoint::start();
    let flags = format!("--stream ORDERS --durable d --to {}", endpoint.url());
    let shell = pipeline(&flags).await;
    let before = record(&shell, "d").await;
    endpoint.answer(|_| StatusCode::SERVICE_UNAVAILABLE.into_response());
    order(&shell, "orders.eu").await;
    let service = Service::start(&shell, MASK);
    eventually("the new daemon has got the order", async || {
        let info = shell.client.consumer_info("ORDERS", "d").await;
        ensure(info["delivered"]["stream_seq"] == 2, info.to_string())
    })
    .await;
    service.stop().await;
    assert_eq!(record(&shell, "d").await, before);

    endpoint.answer(|_| StatusCode::OK.into_response());
    succeeds(&shell, RUN).await;
    assert_eq!(received(&endpoint, "/"), [1, 2]);
}

#[tokio::test]
async fn a_rolling_update_that_adds_a_mask_stops_neither_daemon() {
    let endpoint = Endpoint::start();
    let flags = format!("--stream ORDERS --durable d --to {}", endpoint.url());
    let mut shell = pipeline(&flags).await;
    let old = Service::start(&shell, "");
    old.ready().await;
    set(&shell, "transform.rules", MASK_RULES);
    let new = Service::start(&shell, "");
    new.ready().await;
    eventually("the new daemon records its mask", async || {
        store_order(&shell).await;
        let record = record(&shell, "d").await;
        ensure(record.contains("payload.email"), record)
    })
    .await;
    new.stop().await;

    // The old daemon is not compared again after a reconnection, and does not erase the mask.
    shell.server.stop().await;
    shell.server.restart().await;
    store_order(&shell).await;
    old.stop().await;
    let last = shell.client.stream_info("ORDERS").await["state"]["last_seq"].as_i64();
    assert_eq!(received(&endpoint, "/"), Vec::from_iter(1..=last.unwrap()));
    unset(&shell, "transform");
    refused(&shell, RUN, "mask_lost").await;
}

#[tokio::test]
async fn in_a_directory_only_the_refused_pipeline_stops() {
    let shell = shell_with_orders(ServerKind::New).await;
    fs::create_dir(shell.path("all")).unwrap();
    for name in ["a", "b"] {
        let file = format!("all/{name}.toml");
        let flags = format!("--stream ORDERS --durable {name} --to sqlite:{name}.db {MASK}");
        init(&shell, &format!("{flags} -o {file}")).await;
        succeeds(&shell, &format!("{RUN} -c {file}")).await;
    }
    let masked = fs::read(shell.path("all/a.toml")).unwrap();
    configure(&shell, "all/a.toml", |settings| {
        settings.unset("transform");
    });
    order(&shell, "orders.eu").await;
    let service = Service::start(&shell, "-c all");
    service.prints("mask_lost").await;
    order(&shell, "orders.eu").await;
    shell.client.drained("ORDERS", "b").await;
    assert_eq!(stored(&shell, "a.db"), [1]);
    assert_eq!(stored(&shell, "b.db"), [1, 2, 3]);

    fs::write(shell.path("all/a.toml"), masked).unwrap();
    service.signal_reload();
    shell.client.drained("ORDERS", "a").await;
    service.stop().await;
    assert_eq!(emails(&shell, "a.db"), [MASKED; 3]);
}
