//! A redrive keeps a letter whose message would do harm, and sends the others without a flag.

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::{Shell, assert_ended, printed_command};
use jetsink_harness::{CommandOutput, Endpoint, ServerKind};
use rusqlite::Connection;
use serde_json::{Value, json};

const REDRIVE: &str = "jetsink dlq redrive --yes";
const RUN: &str = "jetsink run --until-end";
const WITHOUT_FILE: &str = "jetsink dlq redrive --yes --stream ORDERS_DLQ";

async fn publish(shell: &Shell, subject: &str, payloads: &[Value]) {
    let payloads = payloads.iter().map(|payload| payload.to_string().into());
    shell.client.publish_many(subject, payloads.collect()).await;
}

async fn count(shell: &Shell, stream: &str) -> usize {
    shell.client.messages(stream).await.len()
}

async fn succeeds(shell: &Shell, line: &str) -> CommandOutput {
    shell.run(line).await.assert_success()
}

fn query(shell: &Shell, sql: &str) -> i64 {
    let database = Connection::open(shell.path("shop.db")).unwrap();
    database.query_row(sql, [], |row| row.get(0)).unwrap()
}

/// The durable `hook` of jetsink.toml refuses the price 10 until this returns. `flags` end with its
/// destination, for which `URL` stands.
async fn hook_with_letters(flags: &str, prices: &[u64]) -> (Shell, Endpoint) {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|request| match &request.body[..] {
        br#"{"id":7,"price":10}"# => StatusCode::UNPROCESSABLE_ENTITY.into_response(),
        _ => StatusCode::OK.into_response(),
    });
    let orders = prices
        .iter()
        .map(|price| json!({ "id": 7, "price": price }));
    publish(&shell, "orders.new", &Vec::from_iter(orders)).await;
    let flags = flags.replace("URL", &endpoint.url());
    let line = format!("jetsink init --stream ORDERS --durable hook {flags} && {RUN} --dlq-init");
    succeeds(&shell, &line).await;
    endpoint.answer(|_| StatusCode::OK.into_response());
    (shell, endpoint)
}

fn prices(endpoint: &Endpoint) -> Vec<u64> {
    let price = |body: &[u8]| serde_json::from_slice::<Value>(body).unwrap()["price"].as_u64();
    let requests = endpoint.accepted();
    let prices = requests.iter().map(|request| price(&request.body).unwrap());
    prices.collect()
}

#[tokio::test]
async fn a_copy_that_a_neighbour_would_store_again_stays_and_the_printed_command_works() {
    let (shell, endpoint) = hook_with_letters("--to URL", &[10, 12]).await;
    let table = format!("{RUN} --stream ORDERS --durable table --to sqlite:shop.db");
    succeeds(&shell, &table).await;
    assert_ended(&shell.run(WITHOUT_FILE).await, 1, "-c FILE");
    let kept = shell.run(&format!("{REDRIVE} --wait 1")).await;
    assert_ended(&kept, 1, "durable table gets the original too");
    assert_eq!(count(&shell, "ORDERS").await, 2);

    succeeds(&shell, printed_command(&kept)).await;
    succeeds(&shell, &table).await;
    assert_eq!(prices(&endpoint), [12, 10]);
    assert_eq!(query(&shell, "SELECT count(*) FROM orders"), 2);
    assert_eq!(count(&shell, "ORDERS_DLQ").await, 0);
}

#[tokio::test]
async fn a_neighbour_stops_a_copy_only_if_it_gets_both_messages_and_no_flag_allows_that() {
    for (neighbour, flags, is_sent) in [
        (json!({}), "", false),
        (json!({}), "--to orders.retry", false),
        (json!({}), "--include-uncertain", false),
        (json!({}), "--allow-repeats", true),
        (json!({}), "--keep-message-id", true),
        (
            json!({ "filter_subject": "orders.new" }),
            "--to orders.retry",
            true,
        ),
        (json!({ "filter_subject": "orders.other" }), "", true),
        (json!({ "deliver_policy": "new" }), "", true),
        (
            json!({ "durable_name": null, "inactive_threshold": 600_000_000_000_u64 }),
            "",
            true,
        ),
    ] {
        let (shell, _endpoint) = hook_with_letters("--to URL", &[10]).await;
        let mut config = json!({ "durable_name": "app", "name": "app", "ack_policy": "explicit" });
        let fields = config.as_object_mut().unwrap();
        fields.extend(neighbour.as_object().unwrap().clone());
        let request = json!({ "stream_name": "ORDERS", "config": config });
        let created = shell
            .client
            .api("CONSUMER.CREATE.ORDERS.app", &request)
            .await;
        assert_eq!(created["name"], "app", "{created}");

        let ran = shell.run(&format!("{REDRIVE} {flags}")).await;
        let seen = (ran.code == Some(0), count(&shell, "ORDERS").await == 2);
        assert_eq!(seen, (is_sent, is_sent), "{neighbour} {flags}: {ran:?}");
    }
}

#[tokio::test]
async fn a_neighbour_that_is_known_to_skip_the_copy_stops_nothing() {
    let (shell, endpoint) = hook_with_letters("--to URL", &[10]).await;
    let line = "mkdir all && mv jetsink.toml all/hook.toml && jetsink init --stream ORDERS \
        --durable table --to sqlite:shop.db --where 'payload.price > 100' -o all/table.toml";
    succeeds(&shell, &format!("{line} && {RUN} -c all --dlq-init")).await;
    succeeds(&shell, &format!("{REDRIVE} -c all && {RUN} -c all")).await;
    assert_eq!(prices(&endpoint), [10]);
}

#[tokio::test]
async fn an_old_value_stays_where_a_newer_one_may_be_stored_and_the_targets_are_unknown() {
    let put = "--set sink.http.method=PUT --set delivery.order=stream --to";
    for (flags, redrive, cause) in [
        (
            format!("{put} 'URL/{{payload.id}}'"),
            WITHOUT_FILE,
            "-c FILE",
        ),
        (
            format!("{put} URL"),
            WITHOUT_FILE,
            "may have the same target",
        ),
        (format!("{put} URL"), REDRIVE, "one URL"),
    ] {
        let (shell, endpoint) = hook_with_letters(&flags, &[10, 12]).await;
        assert_ended(&shell.run(redrive).await, 1, cause);
        succeeds(&shell, RUN).await;
        assert_eq!(prices(&endpoint), [12], "{flags}");
        succeeds(&shell, &format!("{redrive} --include-uncertain && {RUN}")).await;
        assert_eq!(prices(&endpoint), [12, 10], "{flags}");

        let (shell, endpoint) = hook_with_letters(&flags, &[12, 10, 10]).await;
        succeeds(&shell, &format!("{redrive} && {RUN}")).await;
        assert_eq!(prices(&endpoint), [12, 10, 10], "{flags}");
    }
    let (shell, endpoint) = hook_with_letters("--to URL", &[10, 12]).await;
    succeeds(&shell, &format!("{WITHOUT_FILE} && {RUN}")).await;
    assert_eq!(prices(&endpoint), [12, 10]);
}

#[tokio::test]
async fn a_letter_says_that_the_last_write_wins_where_its_durable_has_no_record() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    let orders = [
        json!({ "id": 7, "price": 1000 }),
        json!({ "id": 7, "price": 12 }),
    ];
    publish(&shell, "orders.new", &orders).await;
    let line = format!(
        "nats consumer add ORDERS mine --pull --defaults && {RUN} --stream ORDERS --durable mine \
         --to '{}/{{payload.id}}' --set sink.http.method=PUT \
         --set size_policy.enabled=true --set size_policy.max_payload_bytes=20",
        endpoint.url()
    );
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    assert_ended(
        &shell.run(WITHOUT_FILE).await,
        1,
        "may have the same target",
    );
    assert_eq!(count(&shell, "ORDERS").await, 2);
}

/// Stores the price 12 with this statement, after the size limit has rejected a price of 10.
async fn shop_with_letter(statement: &str) -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    let database = Connection::open(shell.path("shop.db")).unwrap();
    let table = "CREATE TABLE t (price INTEGER); INSERT INTO t VALUES (0)";
    database.execute_batch(table).unwrap();
    let file = format!(
        "consumer = {{ stream = 'ORDERS', durable = 'shop', mode = 'create_if_missing' }}
         dead_letter.subject = 'dlq.shop'
         nats.servers = ['{}']
         sink.type = 'sqlite'
         [sink.sqlite]
         path = 'shop.db'
         ledger = 'applied'
         sql = ['{statement}']
         columns.price = {{ from = 'payload.price', type = 'integer' }}",
        shell.server.url()
    );
    std::fs::write(shell.path("jetsink.toml"), file).unwrap();
    let orders = [
        json!({ "price": 10, "note": "long" }),
        json!({ "price": 12 }),
    ];
    publish(&shell, "orders.new", &orders).await;
    let limit = "--set size_policy.enabled=true --set size_policy.max_payload_bytes=15";
    assert_ended(
        &shell.run(&format!("{RUN} --dlq-init {limit}")).await,
        0,
        "1 dead letter",
    );
    shell
}

#[tokio::test]
async fn own_sql_gets_a_late_message_only_if_it_inserts_or_counts() {
    let total = "SELECT sum(price) FROM t";
    for route in ["", "--through-pipeline"] {
        let shell = shop_with_letter("UPDATE t SET price = :price").await;
        let redrive = format!("{REDRIVE} {route}");
        assert_ended(&shell.run(&redrive).await, 1, "--include-uncertain");
        succeeds(&shell, RUN).await;
        assert_eq!(query(&shell, total), 12);
        succeeds(&shell, &format!("{redrive} --include-uncertain && {RUN}")).await;
        assert_eq!(query(&shell, total), 10);

        for safe in [
            "UPDATE t SET price = price + :price",
            "INSERT INTO t VALUES (:price)",
        ] {
            let shell = shop_with_letter(safe).await;
            let ran = succeeds(&shell, &format!("{redrive} && {RUN}")).await;
            assert!(!ran.err.contains("out of order"), "{ran:?}");
            assert_eq!(query(&shell, total), 22);
        }
    }
}

#[tokio::test]
async fn a_redrive_creates_no_database() {
    let shell = shop_with_letter("INSERT INTO t VALUES (:price)").await;
    let line = format!("mv shop.db moved.db && {REDRIVE} --through-pipeline");
    assert_ended(&shell.run(&line).await, 1, "there is no database");
    assert!(!shell.path("shop.db").exists());
    assert_eq!(count(&shell, "ORDERS_DLQ").await, 1);
}

#[tokio::test]
async fn a_letter_stays_if_its_durable_is_missing_or_excludes_the_copy() {
    let (shell, _endpoint) = hook_with_letters("--subject orders.new --to URL", &[10]).await;
    let excluded = shell.run(&format!("{REDRIVE} --to orders.retry")).await;
    assert_ended(&excluded, 1, "excludes the subject");
    let line = format!("nats consumer rm ORDERS hook --force && {REDRIVE}");
    assert_ended(
        &shell.run(&line).await,
        1,
        "--to-stream ORDERS sends it anyway",
    );
    assert_eq!(count(&shell, "ORDERS").await, 1);
    succeeds(&shell, &format!("{REDRIVE} --to-stream ORDERS")).await;
    assert_eq!(count(&shell, "ORDERS").await, 2);
}

#[tokio::test]
async fn a_letter_stays_if_its_key_has_expired_for_the_copy() {
    let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
    endpoint.answer(|_| StatusCode::UNPROCESSABLE_ENTITY.into_response());
    let line = format!(
        r#"set -e
        jetsink init --stream ORDERS --durable hook --to {}
        jetsink keygen --algorithm ed25519 --key-id k --output k.key --public k.pub
        printf '{{"price":10}}' > order.json
        headers=$(jetsink sign --algorithm ed25519 --key-id k --key-file k.key \
            --subject orders.new -H 'Nats-Msg-Id: 1' --payload order.json)
        eval "nats pub orders.new --jetstream --no-templates --force-stdin -H 'Nats-Msg-Id: 1' $headers" < order.json
        printf '%s\n' '[message_authenticity]' 'enabled = true' '[[message_authenticity.rules]]' \
            'subject = "orders.>"' 'algorithm = "ed25519"' \
            "keys = [{{ key_id = 'k', key_file = 'k.pub', not_after = '$(date -u +%FT%T.%NZ)' }}]" >> jetsink.toml
        {RUN} --dlq-init"#,
        endpoint.url()
    );
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    endpoint.answer(|_| StatusCode::OK.into_response());
    let kept = shell.run(REDRIVE).await;
    assert_ended(&kept, 1, "its copy would be rejected");
    assert_eq!(count(&shell, "ORDERS").await, 1);
    succeeds(&shell, printed_command(&kept)).await;
    assert_eq!(prices(&endpoint), [10]);
}
