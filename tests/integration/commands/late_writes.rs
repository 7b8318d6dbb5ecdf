//! A redrive, a restore and a repair write old messages. Each stops before it repeats a message or
//! replaces a newer value, and needs no flag where it can do neither.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::{Value, json};

use super::run::changes::support::{concurrently, execute, select, succeeds};

const REPEATS: Option<&str> = Some("--allow-repeats");
const OVERWRITE: Option<&str> = Some("--overwrite");

const RUN: &str = "jetsink run --until-end --dlq-init";
const REDRIVE: &str = "jetsink dlq redrive --yes";
const REDRIVE_DIRECTLY: &str = "jetsink dlq redrive --through-pipeline --yes";
const RESTORE_ALL: &str =
    "jetsink restore --from a.ndjson -c jetsink.toml --through-pipeline --yes";
const RESTORE_FIRST: &str =
    "jetsink restore --from a.ndjson -c jetsink.toml --through-pipeline --sequence 1..1 --yes";
const REPAIR: &str = "jetsink audit --repair 1 --include-uncertain --yes";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Destination {
    Table,
    /// The user's own SQL, which overwrites a row.
    Upsert,
    Webhook,
    /// A PUT for each product.
    Mirror,
    Bucket,
}

/// What there is besides the old message.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Beside {
    Nothing,
    OtherProduct,
    NewerPrice,
    OtherDurable,
}

struct Shop {
    shell: Shell,
    endpoint: Endpoint,
    destination: Destination,
}

async fn price(shell: &Shell, prefix: &str, product: &str, price: u32, note: &str) {
    let payload = json!({ "product": product, "price": price, "note": note });
    let subject = format!("{prefix}.{product}");
    shell.client.publish(&subject, payload.to_string()).await;
}

async fn add(shell: &Shell, (stream, prefix): (&str, &str), beside: Beside) {
    match beside {
        Beside::Nothing => {}
        Beside::OtherProduct => price(shell, prefix, "rice", 3, "").await,
        Beside::NewerPrice => price(shell, prefix, "tea", 12, "").await,
        Beside::OtherDurable => {
            let durable = json!({ "durable_name": "other", "ack_policy": "explicit" });
            shell.client.create_consumer(stream, &durable).await;
        }
    }
}

async fn create_bucket(shell: &Shell) {
    let bucket = json!({
        "name": "KV_prices", "subjects": ["$KV.prices.>"], "max_msgs_per_subject": 5,
        "allow_rollup_hdrs": true, "allow_direct": true, "discard": "new",
    });
    shell.client.create_stream(&bucket).await;
}

/// The prices in a stream, in their order.
async fn prices_in(shell: &Shell, stream: &str) -> Vec<i64> {
    let messages = shell.client.messages(stream).await;
    let prices = messages
        .iter()
        .map(|message| message.json()["price"].as_i64());
    prices.map(Option::unwrap).collect()
}

impl Shop {
    /// A pipeline that has rejected the price 10 of tea, would now take it, and has stored the rest.
    async fn new(destination: Destination, beside: Beside) -> Self {
        let (shell, endpoint) = (Shell::new(ServerKind::New).await, Endpoint::start());
        price(&shell, "orders", "tea", 10, &"x".repeat(300)).await;
        add(&shell, ("ORDERS", "orders"), beside).await;
        succeeds(&shell, "jetsink export --stream ORDERS > a.ndjson").await;
        let url = endpoint.url();
        let sink = match destination {
            Destination::Table => {
                "type = 'sqlite', sqlite = { path = 'a.db', table = 'orders' }".to_owned()
            }
            Destination::Upsert => {
                fs::write(shell.path("a.db"), "").unwrap();
                execute(
                    &shell,
                    "CREATE TABLE prices (product TEXT PRIMARY KEY, price INTEGER)",
                );
                "type = 'sqlite', sqlite = { path = 'a.db', ledger = 'applied', \
                 sql = ['INSERT INTO prices VALUES (:product, :price) ON CONFLICT (product) DO UPDATE SET price = :price'], \
                 columns = { product = { from = 'payload.product', type = 'text' }, price = { from = 'payload.price', type = 'integer' } } }"
                    .to_owned()
            }
            Destination::Webhook => format!("type = 'http', http.url = '{url}/prices'"),
            Destination::Mirror => {
                format!(
                    "type = 'http', http = {{ url = '{url}/prices/{{payload.product}}', method = 'PUT' }}"
                )
            }
            Destination::Bucket => {
                create_bucket(&shell).await;
                "type = 'nats', nats = { stream = 'KV_prices', subject = '$KV.prices.{payload.product}' }".to_owned()
            }
        };
        let file = format!(
            "consumer = {{ stream = 'ORDERS', durable = 'd', mode = 'create_if_missing' }}\n\
             dead_letter.subject = 'dlq.orders'\nsink = {{ {sink} }}\n"
        );
        let limit = "size_policy = { enabled = true, max_payload_bytes = 200 }";
        fs::write(shell.path("jetsink.toml"), format!("{file}{limit}")).unwrap();
        succeeds(&shell, RUN).await;
        fs::write(shell.path("jetsink.toml"), file).unwrap();
        Self {
            shell,
            endpoint,
            destination,
        }
    }

    /// How often the destination has the price 10.
    async fn old_prices(&self) -> usize {
        let prices: Vec<i64> = match self.destination {
            Destination::Table => select(
                &self.shell,
                "a.db",
                "SELECT payload ->> 'price' FROM orders",
            ),
            Destination::Upsert => select(&self.shell, "a.db", "SELECT price FROM prices"),
            Destination::Webhook | Destination::Mirror => (self.endpoint.accepted().iter())
                .filter_map(|request| serde_json::from_slice::<Value>(&request.body).ok())
                .filter_map(|body| body["price"].as_i64())
                .collect(),
            Destination::Bucket => prices_in(&self.shell, "KV_prices").await,
        };
        prices.into_iter().filter(|price| *price == 10).count()
    }

    async fn lose_letters(&self) {
        let names = self
            .shell
            .client
            .api("STREAM.NAMES", &json!({ "subject": "dlq.orders" }))
            .await;
        let purge = format!("STREAM.PURGE.{}", names["streams"][0].as_str().unwrap());
        self.shell.client.api(&purge, &Value::Null).await;
    }
}

/// Runs the line, which must need exactly this `flag` to write the old price once.
async fn needs(
    shell: &Shell,
    line: &str,
    flag: Option<&str>,
    old_prices: impl AsyncFn() -> usize,
    case: &str,
) {
    if let Some(flag) = flag {
        let ran = shell.run(line).await;
        assert_eq!(ran.code, Some(1), "{case}: {}", ran.combined());
        assert!(
            ran.err.contains(flag) || ran.err.contains("outdated"),
            "{case}: {}",
            ran.err
        );
        assert_eq!(old_prices().await, 0, "{case}");
    }
    let ran = shell
        .run(&format!("{line} {}", flag.unwrap_or_default()))
        .await;
    assert_eq!(ran.code, Some(0), "{case}: {}", ran.combined());
    assert_eq!(old_prices().await, 1, "{case}");
}

#[tokio::test]
async fn each_command_needs_a_flag_exactly_where_it_can_repeat_or_revert_in_a_sink() {
    use Beside::{NewerPrice, Nothing, OtherDurable, OtherProduct};
    use Destination::{Bucket, Mirror, Table, Upsert, Webhook};
    let rows = [
        (REDRIVE, Table, NewerPrice, None),
        (REDRIVE, Table, OtherDurable, REPEATS),
        (REDRIVE, Webhook, NewerPrice, None),
        (REDRIVE, Mirror, OtherProduct, None),
        (REDRIVE, Mirror, NewerPrice, OVERWRITE),
        (REDRIVE, Bucket, NewerPrice, OVERWRITE),
        (REDRIVE_DIRECTLY, Webhook, OtherDurable, None),
        (REDRIVE_DIRECTLY, Upsert, Nothing, None),
        (REDRIVE_DIRECTLY, Mirror, NewerPrice, OVERWRITE),
        (RESTORE_ALL, Table, NewerPrice, None),
        (RESTORE_ALL, Webhook, Nothing, REPEATS),
        (RESTORE_ALL, Upsert, NewerPrice, OVERWRITE),
        (RESTORE_FIRST, Webhook, NewerPrice, None),
        (RESTORE_FIRST, Upsert, Nothing, None),
        (RESTORE_FIRST, Mirror, OtherProduct, None),
        (RESTORE_FIRST, Mirror, NewerPrice, OVERWRITE),
        (RESTORE_FIRST, Bucket, OtherProduct, None),
        (RESTORE_FIRST, Bucket, NewerPrice, OVERWRITE),
        (REPAIR, Table, NewerPrice, None),
        (REPAIR, Upsert, Nothing, None),
        (REPAIR, Upsert, NewerPrice, OVERWRITE),
    ];
    concurrently(
        rows.into_iter()
            .map(async |(line, destination, beside, flag)| {
                let shop = Shop::new(destination, beside).await;
                if line == REPAIR {
                    shop.lose_letters().await;
                }
                let old_prices = async || {
                    if line == REDRIVE {
                        succeeds(&shop.shell, RUN).await;
                    }
                    shop.old_prices().await
                };
                let case = format!("{line} {destination:?} {beside:?}");
                needs(&shop.shell, line, flag, old_prices, &case).await;
            }),
    )
    .await;
}

#[tokio::test]
async fn a_restore_needs_a_flag_exactly_where_it_can_repeat_or_revert_in_a_stream() {
    use Beside::{NewerPrice, Nothing, OtherDurable, OtherProduct};
    let (orders, bucket) = (("ORDERS", "orders"), ("KV_prices", "$KV.prices"));
    let other = ("OTHER", "other.orders");
    let rows = [
        (orders, orders, Nothing, None),
        (orders, orders, OtherDurable, REPEATS),
        (orders, orders, OtherProduct, OVERWRITE),
        (orders, other, OtherDurable, None),
        (orders, other, NewerPrice, None),
        (bucket, bucket, OtherProduct, None),
        (bucket, bucket, NewerPrice, OVERWRITE),
    ];
    concurrently(
        rows.into_iter()
            .map(async |((source, prefix), target, beside, flag)| {
                let mut shell = Shell::new(ServerKind::New).await;
                create_bucket(&shell).await;
                price(&shell, prefix, "tea", 10, "").await;
                succeeds(
                    &shell,
                    &format!("jetsink export --stream {source} > a.ndjson"),
                )
                .await;
                shell.lose_cluster().await;
                create_bucket(&shell).await;
                let stream = json!({ "name": "OTHER", "subjects": ["other.>"] });
                shell.client.create_stream(&stream).await;
                add(&shell, target, beside).await;
                let subject = if target == other {
                    "other.{subject}"
                } else {
                    "{subject}"
                };
                let line = format!(
                    "jetsink restore --from a.ndjson --to {} --to-subject '{subject}' --yes",
                    target.0
                );
                let old_prices = async || {
                    let prices = prices_in(&shell, target.0).await;
                    prices.into_iter().filter(|price| *price == 10).count()
                };
                needs(
                    &shell,
                    &line,
                    flag,
                    old_prices,
                    &format!("{target:?} {beside:?}"),
                )
                .await;
            }),
    )
    .await;
}
