//! `consumer.accept`, and what else a refusal tells and leaves.

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::json;

use super::support::{
    EMAIL, FILE, MASK, MASK_RULES, MASKED, RUN, TO_TABLE, accepting, concurrently, durable_in,
    edit, emails, goes_on, init, order, pipeline, received, refused, set, shell_with_orders,
    shell_with_stream, stored, succeeds, unset,
};

const UNUSED: &str = "mask_lost:000000";

/// A pipeline that has stored a masked order, and whose file has lost the mask.
async fn unmasked_pipeline() -> Shell {
    let shell = pipeline(&format!("{TO_TABLE} {MASK}")).await;
    unset(&shell, "transform");
    shell
}

#[tokio::test]
async fn a_token_depends_on_no_directory_and_no_position() {
    let shell = unmasked_pipeline().await;
    let token = refused(&shell, RUN, "mask_lost").await;
    goes_on(&shell, &format!("{RUN} {MASK}")).await;
    succeeds(&shell, &format!("mkdir ci && cp {FILE} ci/deployed.toml")).await;
    let check = "cd ci && jetsink check --connect -c deployed.toml";
    assert_eq!(refused(&shell, check, "mask_lost").await, token);

    let accepted = shell.run(&accepting(check, &token)).await;
    assert!(
        matches!(accepted.code, Some(0 | 2)),
        "{}",
        accepted.combined()
    );
    // A check records nothing.
    assert_eq!(refused(&shell, RUN, "mask_lost").await, token);
}

#[tokio::test]
async fn a_token_works_as_a_flag_as_a_variable_and_in_the_file() {
    let ways = [
        "RUN --set consumer.accept=TOKEN",
        "RUN --set consumer.accept=replay:000000,TOKEN",
        "JETSINK_CONSUMER__ACCEPT=TOKEN RUN",
        r#"sed -i 's/^\[consumer\]/&\naccept = ["TOKEN"]/' jetsink.toml && RUN"#,
    ];
    concurrently(ways.map(async |way| {
        let shell = unmasked_pipeline().await;
        let token = refused(&shell, RUN, "mask_lost").await;
        let line = way.replace("RUN", RUN).replace("TOKEN", &token);
        // The second run no longer needs its token.
        goes_on(&shell, &line).await;
        goes_on(&shell, RUN).await;
        assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL, EMAIL], "{way}");
    }))
    .await;
}

#[tokio::test]
async fn a_token_accepts_only_its_own_loss_of_its_own_durable() {
    let shell = unmasked_pipeline().await;
    let token = refused(&shell, &accepting(RUN, UNUSED), "mask_lost").await;

    let other = format!("{RUN} --stream ORDERS --durable other --to sqlite:b.db");
    succeeds(&shell, &format!("{other} {MASK}")).await;
    let of_other = refused(&shell, &accepting(&other, &token), "mask_lost").await;
    assert_ne!(of_other, token);

    set(
        &shell,
        "transform.rules",
        "[{ mask = ['payload.email', 'payload.card'] }]",
    );
    goes_on(&shell, RUN).await;
    unset(&shell, "transform");
    let of_both = refused(&shell, &accepting(RUN, &token), "mask_lost").await;
    assert_ne!(of_both, token);
}

#[tokio::test]
async fn an_unused_token_is_no_error_and_changes_no_derived_name() {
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
async fn a_spent_token_of_a_move_accepts_no_second_move() {
    let endpoint = Endpoint::start();
    let flags = format!("--stream ORDERS --durable d --to {}/first", endpoint.url());
    let shell = pipeline(&flags).await;
    edit(&shell, FILE, "/first", "/second");
    let token = refused(&shell, RUN, "destination_changed").await;
    set(&shell, "consumer.accept", &format!("['{token}']"));
    goes_on(&shell, RUN).await;
    goes_on(&shell, RUN).await;

    edit(&shell, FILE, "/second", "/third");
    order(&shell, "orders.eu").await;
    let second = refused(&shell, RUN, "destination_changed").await;
    assert_ne!(second, token);
    succeeds(&shell, &accepting(RUN, &second)).await;
    assert_eq!(received(&endpoint, "/second"), [2, 3]);
    assert_eq!(received(&endpoint, "/third"), [4]);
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
