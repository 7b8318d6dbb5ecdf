//! Rules that hide or encrypt must cover all subjects of their pipeline.

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::{Value, json};

use super::support::{
    EMAIL, MASKED, RUN, Service, TO_TABLE, accepting, concurrently, emails, entry, init, order,
    refused, select, set, shell_with_orders, shell_with_stream, stored, succeeds,
};

const UNMASKED: &str = "subjects_unmasked";
const MASKS_EU: &str = "{ subject = 'orders.eu', mask = ['payload.email'] }";

fn open_gap(shell: &Shell) {
    set(shell, "transform.rules", &format!("[{MASKS_EU}]"));
}

fn close_gap(shell: &Shell) {
    set(shell, "transform.rules", &format!("[{MASKS_EU}, {{}}]"));
}

#[tokio::test]
async fn a_gap_refuses_a_check_and_a_new_durable_until_a_last_rule_or_an_entry_settles_it() {
    let encrypts_eu =
        "{ subject = 'orders.eu', recipients = [{ key_id = 'a', public_key_file = 'a.pub' }] }";
    let unencrypted = "subjects_unencrypted";
    let exempts = Some("{ enabled = false }");
    let cases = [
        ("transform.rules", MASKS_EU, UNMASKED, Some("{}"), MASKED),
        ("transform.rules", MASKS_EU, UNMASKED, None, MASKED),
        ("encryption.rules", encrypts_eu, unencrypted, exempts, ""),
        ("encryption.rules", encrypts_eu, unencrypted, None, ""),
    ];
    concurrently(cases.map(async |(key, rule, name, last_rule, protected)| {
        let shell = shell_with_orders(ServerKind::New).await;
        order(&shell, "orders.us").await;
        let keygen = "jetsink keygen --algorithm x25519 --key-id a -o a.key --public a.pub";
        succeeds(&shell, keygen).await;
        init(&shell, TO_TABLE).await;
        set(&shell, key, &format!("[{rule}]"));
        let listed = refused(&shell, "jetsink check --connect", name).await;
        assert_eq!(refused(&shell, RUN, name).await, listed);

        match last_rule {
            Some(last) => set(&shell, key, &format!("[{rule}, {last}]")),
            None => set(&shell, "consumer.accept", &format!("['{listed}']")),
        }
        succeeds(&shell, RUN).await;
        assert_eq!(emails(&shell, "a.db"), [protected, EMAIL]);
    }))
    .await;
}

#[tokio::test]
async fn a_plan_is_refused_only_if_its_filters_reach_the_gap() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, &format!("{TO_TABLE} --subject 'orders.*'")).await;
    open_gap(&shell);
    refused(&shell, "jetsink consumer apply --yes", UNMASKED).await;
    set(&shell, "consumer.filter_subjects", "['orders.eu']");
    succeeds(&shell, &format!("jetsink consumer apply --yes && {RUN}")).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED]);
}

/// A pipeline that has stored an order while its rule covered the whole stream.
async fn pipeline_of_widened_stream() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let stream = |subject| json!({ "name": "ORDERS", "subjects": [subject] });
    shell.client.update_stream(&stream("orders.eu")).await;
    order(&shell, "orders.eu").await;
    init(&shell, TO_TABLE).await;
    open_gap(&shell);
    succeeds(&shell, RUN).await;
    shell.client.update_stream(&stream("orders.>")).await;
    shell
}

async fn deliveries(shell: &Shell) -> Value {
    let info = shell.client.consumer_info("ORDERS", "d").await;
    json!([info["delivered"]["consumer_seq"], info["num_redelivered"]])
}

#[tokio::test]
async fn a_running_pipeline_holds_at_the_first_message_in_a_gap_until_a_reload_closes_it() {
    let shell = pipeline_of_widened_stream().await;
    for subject in ["orders.eu", "orders.us", "orders.eu"] {
        order(&shell, subject).await;
    }
    let mut service = Service::start(&shell, "");
    let listed = service.holds(UNMASKED).await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);

    // Each delivery would bring the message nearer to `max_deliver`.
    let delivered = deliveries(&shell).await;
    for _ in 0..2 {
        service.stop().await;
        assert_eq!(refused(&shell, RUN, UNMASKED).await, listed);
        service = Service::start(&shell, "");
        assert_eq!(service.holds(UNMASKED).await, listed);
        assert_eq!(deliveries(&shell).await, delivered);
    }
    assert_eq!(stored(&shell, "a.db"), [1, 2]);

    close_gap(&shell);
    service.signal_reload();
    shell.client.drained("ORDERS", "d").await;
    service.ready().await;
    service.stop().await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, MASKED, EMAIL, MASKED]);
}

#[tokio::test]
async fn a_backfill_stores_what_precedes_a_gap_and_goes_on_with_the_entry_of_a_check() {
    let shell = pipeline_of_widened_stream().await;
    let of_check = refused(&shell, "jetsink check --connect", UNMASKED).await;
    for subject in ["orders.eu", "orders.us"] {
        order(&shell, subject).await;
    }
    assert_eq!(of_check, "subjects_unmasked:orders.>");
    assert_ended(&shell.run(RUN).await, 78, "subjects_unmasked:orders.us");
    for useless in [
        UNMASKED,
        "subjects_unmasked:d205bc",
        "subjects_unmasked:orders.uk",
    ] {
        refused(&shell, &accepting(RUN, useless), UNMASKED).await;
    }
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
    succeeds(&shell, &accepting(RUN, &of_check)).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, MASKED, EMAIL]);
}

#[tokio::test]
async fn an_interest_stream_gets_the_durable_before_the_refusal() {
    let shell = shell_with_stream(json!({ "retention": "interest" })).await;
    init(&shell, TO_TABLE).await;
    open_gap(&shell);
    let first = shell.run(RUN).await;
    assert_ended(&first, 78, &entry(&first.err, UNMASKED));
    assert!(!shell.path("a.db").exists());

    order(&shell, "orders.eu").await;
    order(&shell, "orders.us").await;
    // The durable is still new.
    refused(&shell, RUN, UNMASKED).await;
    close_gap(&shell);
    succeeds(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, EMAIL]);
}

#[tokio::test]
async fn a_pipeline_holds_at_a_message_that_fails_every_when_or_moves_past_its_mask() {
    let conditional = "{ when = 'payload.id != 3', mask = ['payload.email'] }";
    let wrapping = |paths: &str| {
        let payload = "payload.id == 3 ? {\"order\": json.decode(payload)} : json.decode(payload)";
        format!("[{{ payload = '{payload}', mask = [{paths}] }}]")
    };
    let cases = [
        (
            UNMASKED,
            format!("[{conditional}]"),
            Some(format!("[{conditional}, {{ mask = ['payload.email'] }}]")),
        ),
        (
            "mask_bypassed",
            wrapping("'payload.email'"),
            Some(wrapping("'payload.email', 'payload.order.email'")),
        ),
        ("mask_bypassed", wrapping("'payload.email'"), None),
    ];
    concurrently(cases.map(async |(name, rules, corrected)| {
        let shell = shell_with_orders(ServerKind::New).await;
        init(&shell, TO_TABLE).await;
        succeeds(&shell, RUN).await;
        set(&shell, "transform.rules", &rules);
        for _ in 2..=4 {
            order(&shell, "orders.eu").await;
        }
        assert_ended(
            &shell.run("jetsink check --connect >&2").await,
            78,
            "subject_unmasked",
        );
        let service = Service::start(&shell, "");
        let listed = service.holds(name).await;
        assert_eq!(stored(&shell, "a.db"), [1, 2]);

        match &corrected {
            Some(rules) => set(&shell, "transform.rules", rules),
            None => set(&shell, "consumer.accept", &format!("['{listed}']")),
        }
        service.signal_reload();
        shell.client.drained("ORDERS", "d").await;
        service.stop().await;
        let sql = "SELECT stream_sequence FROM orders WHERE payload LIKE '%@%'";
        let plain: Vec<i64> = select(&shell, "a.db", sql);
        assert_eq!(
            plain,
            if corrected.is_some() {
                &[1][..]
            } else {
                &[1, 3]
            }
        );
        assert_eq!(stored(&shell, "a.db"), [1, 2, 3, 4]);
    }))
    .await;
}
