//! `consumer.accept`, and what else a refusal tells and leaves.

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::json;

use super::support::{
    EMAIL, FILE, MASK, MASK_RULES, MASKED, RUN, TO_TABLE, accepting, concurrently, durable_in,
    edit, emails, entry, goes_on, init, order, pipeline, received, refusal, refused, set,
    shell_with_orders, shell_with_stream, stored, succeeds, unset,
};

const UNUSED: &str = "mask_lost:000000";

/// A pipeline that has stored a masked order, and whose file has lost the mask.
async fn unmasked_pipeline() -> Shell {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    unset(&shell, "transform");
    shell
}

#[tokio::test]
async fn an_entry_depends_on_no_directory_and_no_position() {
    let shell = unmasked_pipeline().await;
    let listed = refused(&shell, RUN, "mask_lost").await;
    assert_eq!(listed, "mask_lost:payload.email");
    goes_on(&shell, &format!("{RUN} {MASK}")).await;
    succeeds(&shell, &format!("mkdir ci && cp {FILE} ci/deployed.toml")).await;
    let check = "cd ci && jetsink check --connect -c deployed.toml";
    assert_eq!(refused(&shell, check, "mask_lost").await, listed);

    let accepted = shell.run(&accepting(check, &listed)).await;
    assert!(
        matches!(accepted.code, Some(0 | 2)),
        "{}",
        accepted.combined()
    );
    // A check records nothing.
    assert_eq!(refused(&shell, RUN, "mask_lost").await, listed);
}

#[tokio::test]
async fn an_entry_works_as_a_flag_as_a_variable_and_in_the_file() {
    let ways = [
        "RUN --set consumer.accept=ENTRY",
        "RUN --set consumer.accept=replay:000000,ENTRY",
        "JETSINK_CONSUMER__ACCEPT=ENTRY RUN",
        r#"sed -i 's/^\[consumer\]/&\naccept = ["ENTRY"]/' jetsink.toml && RUN"#,
    ];
    concurrently(ways.map(async |way| {
        let shell = unmasked_pipeline().await;
        let listed = refused(&shell, RUN, "mask_lost").await;
        let line = way.replace("RUN", RUN).replace("ENTRY", &listed);
        // The second run no longer needs its entry.
        goes_on(&shell, &line).await;
        goes_on(&shell, RUN).await;
        assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL, EMAIL], "{way}");
    }))
    .await;
}

#[tokio::test]
async fn an_entry_accepts_only_the_loss_that_it_names() {
    let shell = unmasked_pipeline().await;
    for useless in [UNUSED, "mask_lost", "mask_lost:payload"] {
        refused(&shell, &accepting(RUN, useless), "mask_lost").await;
    }
    let both = "[{ mask = ['payload.email', 'payload.card'] }]";
    set(&shell, "transform.rules", both);
    goes_on(&shell, RUN).await;
    unset(&shell, "transform");
    let line = accepting(RUN, "mask_lost:payload.email");
    let advised = refused(&shell, &line, "mask_lost").await;
    assert_eq!(advised, "mask_lost:payload.email,mask_lost:payload.card");
}

#[tokio::test]
async fn an_unused_entry_is_no_error_and_changes_no_derived_name() {
    let shell = shell_with_orders(ServerKind::New).await;
    let flags = "--stream ORDERS --to sqlite:a.db";
    let without = succeeds(&shell, &format!("{RUN} {flags}")).await;
    let with = goes_on(&shell, &accepting(&format!("{RUN} {flags}"), UNUSED)).await;
    assert!(!with.err.contains("WARN"), "{}", with.err);
    assert_eq!(durable(&with), durable(&without));

    succeeds(
        &shell,
        &format!("jetsink init {}", accepting(flags, UNUSED)),
    )
    .await;
    assert_eq!(durable_in(&shell, FILE), durable(&without));
    goes_on(&shell, RUN).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2, 3]);
}

#[tokio::test]
async fn a_move_is_accepted_by_its_url_and_only_the_same_file_may_return() {
    let (first, second) = (Endpoint::start(), Endpoint::start());
    let flags = format!("--stream ORDERS --durable d --to {}/v1", first.url());
    let shell = pipeline(&flags).await;
    let write_to = |url: String| set(&shell, "sink.http.url", &format!("'{url}'"));
    write_to(format!("{}/v2/secret", second.url()));
    let output = refusal(&shell, RUN).await;
    assert!(!output.contains("/v2"), "{output}");
    let listed = entry(&output, "destination_changed");
    assert_eq!(
        listed,
        format!("destination_changed:http://127.0.0.1:{}", second.port())
    );
    let narrower = format!("['destination_changed:{}/v2']", second.url());
    set(&shell, "consumer.accept", &narrower);
    goes_on(&shell, RUN).await;

    for other in [
        format!("{}/v3", second.url()),
        format!("{}/v2", first.url()),
    ] {
        write_to(other);
        refused(&shell, RUN, "destination_changed").await;
    }
    refused(&shell, &format!("{RUN} {flags}"), "destination_changed").await;
    write_to(format!("{}/v1", first.url()));
    unset(&shell, "consumer.accept");
    goes_on(&shell, RUN).await;
    assert_eq!(received(&first, "/"), [1, 3]);
    assert_eq!(received(&second, "/"), [2]);
}

#[tokio::test]
async fn a_refusal_names_the_expiry_of_the_oldest_unread_message() {
    const HOUR_NANOS: u64 = 3_600_000_000_000;
    let shell = unmasked_pipeline().await;
    order(&shell, "orders.eu").await;
    let unlimited = shell.run(RUN).await;
    assert_eq!(unlimited.code, Some(78), "{}", unlimited.err);
    assert!(!unlimited.err.contains("expires"), "{}", unlimited.err);

    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"], "max_age": HOUR_NANOS });
    shell.client.update_stream(&stream).await;
    let request = json!({ "seq": 2 });
    let unread = shell.client.api("STREAM.MSG.GET.ORDERS", &request).await;
    let date = format!("date -u -d {}' 1 hour' +%FT%TZ", unread["message"]["time"]);
    let expiry = succeeds(&shell, &date).await.text();
    assert_ended(&shell.run(RUN).await, 78, expiry.trim());
}

#[tokio::test]
async fn after_a_refusal_and_its_remedy_each_message_is_stored_once_with_each_retention() {
    concurrently(["limits", "workqueue", "interest"].map(async |retention| {
        let shell = shell_with_stream(json!({ "retention": retention })).await;
        let endpoint = Endpoint::start();
        let flags = format!("--stream ORDERS --durable d --to {}/right", endpoint.url());
        init(&shell, &format!("{flags} {MASK}")).await;
        succeeds(&shell, "jetsink consumer apply --yes").await;
        goes_on(&shell, RUN).await;

        order(&shell, "orders.eu").await;
        unset(&shell, "transform");
        refused(&shell, RUN, "mask_lost").await;
        set(&shell, "transform.rules", MASK_RULES);
        order(&shell, "orders.eu").await;
        edit(&shell, FILE, "/right", "/wrong");
        refused(&shell, RUN, "destination_changed").await;
        edit(&shell, FILE, "/wrong", "/right");
        goes_on(&shell, RUN).await;

        assert_eq!(received(&endpoint, "/"), [1, 2, 3, 4], "{retention}");
        for request in endpoint.accepted() {
            let body = String::from_utf8_lossy(&request.body);
            assert!(body.contains(MASKED), "{retention}: {body}");
        }
    }))
    .await;
}
