//! Runs the first example of each sink's guide, the recipes and deploy/compose.yaml. Only
//! addresses, credentials and paths are replaced. The module `iceberg` runs that sink's example.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use jetsink_harness::servers::{
    Bucket, Clickhouse, Isolation, KafkaClient, Mosquitto, Mysql, Postgres,
};
use jetsink_harness::shell::Shell;
use jetsink_harness::{
    Endpoint, RigPlan, ServerKind, Settings, Subscriber, ensure, eventually, free_port, jetsink,
    tool,
};
use regex::Regex;
use serde_json::{Value, json};

use super::{SQLITE, blocks};
use crate::blame::nginx::Nginx;

pub(super) const PROJECT: &str = env!("CARGO_MANIFEST_DIR");
const ORDER: &str = r#"{"order":17}"#;
const WEBHOOK: &str = "https://example.com/hook";
const SUBJECTS: &str = "SELECT subject FROM orders";

/// A guide from one heading on, and a shell whose stream `ORDERS` has one message and no durable.
struct Example {
    text: String,
    shell: Shell,
}

impl Example {
    async fn new(link: &str) -> Self {
        let shell = Shell::new(ServerKind::New).await;
        shell.client.publish("orders.new", ORDER).await;
        let text = guide(link).replace("nats://127.0.0.1:4222", &shell.server.url());
        Self { text, shell }
    }

    fn replace(mut self, shown: &str, actual: &str) -> Self {
        assert!(self.text.contains(shown), "the page lacks {shown}");
        self.text = self.text.replace(shown, actual);
        self
    }

    fn block(&self, language: &str) -> &str {
        blocks(&self.text, language)[0]
    }

    /// Saves the first `count` TOML blocks as the configuration.
    fn save(&self, count: usize) {
        let text = blocks(&self.text, "toml")[..count].join("\n");
        fs::write(self.shell.path("jetsink.toml"), text).unwrap();
    }

    /// Returns the standard output of commands that must succeed.
    async fn run(&self, commands: &str) -> String {
        let script = format!("set -e\n{SQLITE}\n{commands}");
        self.shell.run_recipe(&script, &self.text).await.text()
    }

    async fn run_commands(&self) -> String {
        self.run(self.block("sh")).await
    }

    async fn assert_output(&self, commands: &str) {
        let output = self.run(commands).await;
        assert!(output.contains(self.block("text")), "{output}");
    }

    /// Follows the steps that all guides share, which publish a second order.
    async fn try_it(&self) {
        self.save(1);
        let steps = guide("file-sink#Try it");
        self.run(blocks(&steps, "sh")[0]).await;
    }
}

/// The text of `page`, or of `page#Heading` from that heading on.
pub(super) fn guide(link: &str) -> String {
    let (page, heading) = link.split_once('#').unwrap_or((link, ""));
    let text = fs::read_to_string(format!("{PROJECT}/docs/guides/{page}.md")).unwrap();
    if heading.is_empty() {
        return text;
    }
    let (_, rest) = text.split_once(&format!("\n## {heading}\n")).unwrap();
    rest.to_owned()
}

/// Stores two orders with the first configuration of a page, at the address `actual`.
pub(crate) async fn try_it(page: &str, shown: &str, actual: &str) {
    let example = Box::pin(Example::new(page)).await;
    example.replace(shown, actual).try_it().await;
}

pub(crate) async fn kafka(client: KafkaClient) {
    client
        .create_topic("orders", 1, &[("flush.messages", "1")])
        .await;
    try_it("kafka-sink", "127.0.0.1:9092", &client.brokers()).await;
    assert_eq!(client.sequences("orders", Isolation::Settled), [1, 2]);
}

#[tokio::test]
async fn file() {
    let example = Example::new("file-sink").await;
    example.try_it().await;
    let segment = example.shell.run("cat orders/*.zst").await.out;
    let records = String::from_utf8(zstd::decode_all(segment.as_slice()).unwrap()).unwrap();
    assert_eq!(records.matches(ORDER).count(), 2);
}

#[tokio::test]
async fn files() {
    let example = Example::new("file-sink#One file for every message").await;
    example.try_it().await;
    let records = example.run("cat messages/*.json").await;
    assert_eq!(records.matches(ORDER).count(), 2);
}

#[tokio::test]
async fn stdout() {
    let example = Example::new("one-line").await;
    let output = example.run_commands().await;
    for part in example.block("text").split('…') {
        assert!(output.contains(part), "{output}");
    }
}

#[tokio::test]
async fn exec() {
    for link in [
        "exec-sink#A command for each message",
        "exec-sink#A plug-in for batches",
    ] {
        let example = Example::new(link).await;
        std::os::unix::fs::symlink(format!("{PROJECT}/deploy"), example.shell.path("deploy"))
            .unwrap();
        example.assert_output(example.block("sh")).await;
    }
}

#[tokio::test]
async fn nats() {
    let example = Example::new("nats-sink").await;
    example.save(1);
    example.run_commands().await;
    let copies = example.shell.client.messages("ARCHIVE").await;
    assert_eq!(copies[0].subject, "archive.orders.new");
}

#[tokio::test]
async fn http() {
    let endpoint = Endpoint::start();
    try_it("http-sink", WEBHOOK, &endpoint.url()).await;
    assert_eq!(bodies(&endpoint), [ORDER; 2]);
}

fn bodies(endpoint: &Endpoint) -> Vec<bytes::Bytes> {
    let requests = endpoint.accepted().into_iter();
    requests.map(|request| request.body).collect()
}

#[tokio::test]
async fn a_request_is_seen_before_the_endpoint_gets_it() {
    let endpoint = Endpoint::start();
    let example = Example::new("http-sink")
        .await
        .replace(WEBHOOK, &endpoint.url());
    example.save(1);
    let (_, recipe) = example.text.split_once("## Seeing a request").unwrap();
    for command in blocks(recipe, "sh")[0].lines() {
        let shown = example.run(command).await.to_lowercase();
        for part in ["post", "content-type", ORDER] {
            assert!(shown.contains(part), "{command}: {shown}");
        }
    }
    assert!(endpoint.accepted().is_empty());
    example.run("jetsink run --until-end --dlq-init").await;
    assert_eq!(bodies(&endpoint), [ORDER]);
}

#[tokio::test]
async fn a_self_signed_endpoint_works_only_with_its_certificate() {
    let endpoint = Endpoint::start();
    let nginx = Nginx::start_with(&endpoint, "", "ssl").await;
    let example = Example::new("http-sink#An endpoint with its own certificate")
        .await
        .replace("https://hooks.internal/orders", &nginx.tls_url());
    let (without_file, _) = example.block("sh").split_once("--set").unwrap();
    let check = without_file.replace("jetsink run", "jetsink check --connect");
    let checked = example.shell.run(&check).await;
    let report = checked.text() + &checked.err;
    assert!(report.contains("invalid peer certificate"), "{report}");

    fs::write(example.shell.path("ca.pem"), nginx.certificate()).unwrap();
    example.run_commands().await;
    assert_eq!(bodies(&endpoint), [ORDER]);
}

#[tokio::test]
async fn a_paused_durable_keeps_its_messages_until_it_resumes() {
    let example = Example::new("consumers#Pausing").await;
    let (pause, resume) = example.block("sh").split_once('\n').unwrap();
    let run = "jetsink run --stream ORDERS --durable archive --to sqlite:orders.db --dlq-init";
    example.run(&format!("{run} --until-end")).await;
    example.run(pause).await;
    example.shell.client.publish("orders.paid", ORDER).await;
    let daemon = example.shell.start(&format!("exec {run}"));
    daemon.logs("paused").await;
    let query = format!("sqlite3 orders.db '{SUBJECTS} ORDER BY 1'");
    assert_eq!(example.run(&query).await, "orders.new\n");

    example.run(resume).await;
    eventually("the second order is stored", async || {
        let subjects = example.run(&query).await;
        ensure(subjects == "orders.new\norders.paid\n", subjects)
    })
    .await;
}

#[tokio::test]
async fn mqtt() {
    let broker = Mosquitto::start("allow_anonymous true").await;
    let subscriber = Subscriber::start(broker.port()).await;
    try_it(
        "mqtt",
        "127.0.0.1:1883",
        &format!("127.0.0.1:{}", broker.port()),
    )
    .await;
    let messages = subscriber.everything().await.into_iter();
    let topics: Vec<_> = messages.map(|message| message.topic).collect();
    assert_eq!(topics, ["orders/new"; 2]);
}

#[tokio::test]
async fn postgres() {
    let (example, server) = tokio::join!(Example::new("databases#PostgreSQL"), Postgres::start());
    let example = example
        .replace(
            "postgres://jetsink@127.0.0.1:5432/shop",
            &postgres_url(&server),
        )
        .replace("change-me", Postgres::PASSWORD);
    example.run_commands().await;
    assert_eq!(server.sql(SUBJECTS).await, ["orders.new"]);
}

/// The URL without the password, which the examples pass in a variable.
fn postgres_url(server: &Postgres) -> String {
    format!("postgres://postgres@127.0.0.1:{}/postgres", server.port())
}

#[tokio::test]
async fn mysql() {
    let (example, server) =
        tokio::join!(Example::new("databases#MySQL and MariaDB"), Mysql::start());
    let example = example
        .replace(
            "jetsink@127.0.0.1:3306",
            &format!("sink@127.0.0.1:{}", server.port()),
        )
        .replace("change-me", server.url().split([':', '@']).nth(2).unwrap());
    example.run_commands().await;
    assert_eq!(
        server.sql("SELECT subject FROM shop.orders").await,
        ["orders.new"]
    );
}

#[tokio::test]
async fn clickhouse() {
    let (example, server) = tokio::join!(Example::new("databases#ClickHouse"), Clickhouse::start());
    let example = example.replace("127.0.0.1:8123", &format!("127.0.0.1:{}", server.port()));
    example.run_commands().await;
    assert_eq!(server.sql(SUBJECTS).await, ["orders.new"]);
}

#[tokio::test]
async fn clickhouse_through_a_view() {
    let (example, server) = tokio::join!(Example::new("databases#ClickHouse"), Clickhouse::start());
    server
        .sql("CREATE TABLE orders (id Int64, status String) ENGINE = MergeTree ORDER BY id")
        .await;
    for statement in example.block("sql").trim().split_terminator(';') {
        server.sql(statement).await;
    }
    let example = example.replace("127.0.0.1:8123", &format!("127.0.0.1:{}", server.port()));
    let command = example.block("sh").trim();
    example
        .run(&format!(
            "{command} --table inbox --column id=payload.order --column status=subject"
        ))
        .await;
    assert_eq!(server.sql("SELECT id FROM orders").await, ["17"]);
}

#[tokio::test]
async fn sqlite() {
    let example = Example::new("databases#SQLite").await;
    example.run_commands().await;
    let query = format!("sqlite3 orders.db '{SUBJECTS}'");
    assert_eq!(example.run(&query).await, "orders.new\n");
}

#[tokio::test]
async fn a_new_sqlite_file_is_private_and_an_existing_one_keeps_its_mode() {
    let example = Example::new("databases#SQLite").await;
    let mode = |name| {
        fs::metadata(example.shell.path(name))
            .unwrap()
            .permissions()
            .mode()
            & 0o777
    };
    let run = blocks(&example.text, "sh")[0];
    example.run(&format!("umask 022\n{run}")).await;
    assert_eq!(mode("orders.db"), 0o640);
    example.run(&format!("chmod 644 orders.db\n{run}")).await;
    assert_eq!(mode("orders.db"), 0o644);
}

#[tokio::test]
async fn an_object_is_named_after_its_last_and_first_sequence() {
    let example = Example::new("object-storage#Object names").await;
    example.shell.publish("orders.new", 2).await;
    let write = "jetsink run --stream ORDERS --to lake --format parquet --until-end";
    let found = example
        .run(&format!("{write} && find lake -name '*.parquet'"))
        .await;
    let name = Regex::new(r"/(\d{20})-(\d{20})-[0-9a-f]{8}-[0-9a-f]{16}\.parquet").unwrap();
    assert!(name.is_match(example.block("text")));
    let ranges = name.captures_iter(&found).flat_map(|parts| {
        let [last, first] = parts
            .extract()
            .1
            .map(|digits| digits.parse::<u64>().unwrap());
        first..=last
    });
    assert_eq!(ranges.sum::<u64>(), 1 + 2 + 3, "{found}");
}

#[tokio::test]
async fn parquet_in_a_local_directory() {
    let example = Example::new("object-storage#A local directory").await;
    example.assert_output(example.block("sh")).await;
}

#[tokio::test]
async fn object_store_with_the_least_policy() {
    let (example, bucket) = tokio::join!(Example::new("object-storage#A bucket"), Bucket::start());
    let connection = format!(
        "[sink.object_store]\nendpoint = '{}'\naccess_key_id = 'guest'\n\
         secret_access_key_file = '{}'",
        bucket.endpoint(),
        bucket.key().display()
    );
    let example = example.replace("[sink.object_store]", &connection);
    // The server has only bucket policies, which must name the user.
    let policy = example
        .block("json")
        .replace(r#""Effect""#, r#""Principal": "guest", "Effect""#);
    bucket
        .set_policy(&serde_json::from_str(&policy).unwrap())
        .await;
    example.try_it().await;
    let check = example.block("sh").lines().last().unwrap();
    let (_, section) = example.text.split_once("## The least IAM").unwrap();
    let output = example.run(check).await;
    assert!(output.contains(blocks(section, "text")[0]), "{output}");
    let query = format!(
        "'{}' -csv -noheader -c \"SELECT count(*) FROM '{}/orders/**/*.parquet'\"",
        tool("duckdb").display(),
        bucket.files().await.display()
    );
    assert_eq!(example.run(&query).await.trim(), "2");
}

#[tokio::test]
async fn a_table_is_rebuilt_from_the_stream() {
    let example = Example::new("tables#Rebuilding a table").await;
    example
        .run("jetsink run --stream ORDERS --to sqlite:orders.db --until-end")
        .await;
    example.run_commands().await;
    let rows = example
        .run("sqlite3 orders.db 'SELECT id FROM orders_v2'")
        .await;
    assert_eq!(rows, "17\n");
}

#[tokio::test]
async fn a_row_that_debezium_deletes_keeps_its_values() {
    let events = [
        json!({ "op": "c", "source": {}, "after": { "id": 1, "name": "kept" } }),
        json!({ "op": "c", "source": {}, "after": { "id": 2, "name": "old" } }),
        json!({ "op": "u", "source": {}, "after": { "id": 2, "name": "new" } }),
        json!({ "op": "d", "source": {}, "before": { "id": 1, "name": null } }),
    ];
    let rows = customers_after("Keeping the rows that Debezium deletes", &events).await;
    assert_eq!(rows, ["1|kept|t", "2|new|f"]);
}

#[tokio::test]
async fn a_flattened_debezium_event_deletes_its_row() {
    let events = [
        json!({ "id": 1, "name": "gone", "__deleted": "false" }),
        json!({ "id": 2, "name": "kept", "__deleted": "false" }),
        json!({ "id": 1, "name": null, "__deleted": "true" }),
    ];
    let rows = customers_after("Flattened Debezium events", &events).await;
    assert_eq!(rows, ["2|kept"]);
}

/// Runs a recipe with these events and a tombstone. Returns the rows of its table.
async fn customers_after(heading: &str, events: &[Value]) -> Vec<String> {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let server = Postgres::start().await;
    let recipe = guide(&format!("table-recipes#{heading}"));
    server.sql(blocks(&recipe, "sql")[0]).await;
    for event in events {
        rig.client.publish("src.customers", event.to_string()).await;
    }
    rig.client.publish("src.customers", "").await;
    let mut settings = rig.settings();
    settings
        .merge(&Settings::parse(blocks(&recipe, "toml")[0]))
        .set("sink.postgres.url", server.url());
    jetsink(&settings, &["run", "--until-end"])
        .await
        .assert_success();
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
    server.sql("SELECT * FROM customers ORDER BY id").await
}

#[tokio::test]
async fn sensor_readings_and_cloudevents() {
    for (heading, toml_blocks) in [("Sensor readings", 1), ("CloudEvents", 2)] {
        let example = Example::new(&format!("table-recipes#{heading}")).await;
        example.save(toml_blocks);
        example.assert_output(example.block("sh")).await;
    }
}

#[tokio::test]
async fn a_log_archive() {
    let example = Example::new("file-sink#A log archive").await;
    let (_, after_time) = example.block("text").split_once('Z').unwrap();
    let output = example.run_commands().await;
    assert!(output.contains(after_time), "{output}");
}

#[tokio::test]
async fn changes_are_mirrored_to_a_rest_api() {
    let endpoint = Endpoint::start();
    let example = Example::new("http-sink#Mirroring changes to a REST API").await;
    let example = example.replace(WEBHOOK, &endpoint.url());
    example.save(1);
    example.run_commands().await;
    let requests = endpoint.accepted().into_iter();
    let lines: Vec<_> = requests
        .map(|request| format!("{} {}", request.method, request.target))
        .collect();
    assert_eq!(lines, ["PUT /hook/7", "DELETE /hook/7"]);
    assert_eq!(bodies(&endpoint), [r#"{"total":5}"#, ""]);
}

#[tokio::test]
async fn a_chat_notification() {
    let endpoint = Endpoint::start();
    let example = Example::new("http-sink#A chat notification").await;
    let example = example.replace(WEBHOOK, &endpoint.url());
    example.save(1);
    example.run_commands().await;
    assert_eq!(bodies(&endpoint), [example.block("json")]);
}

#[tokio::test]
async fn a_cron_job() {
    let example = Example::new("one-line#A cron job")
        .await
        .replace("/usr/bin/", "");
    let command = example.block("crontab").splitn(6, ' ').last().unwrap();
    example.run(command).await;
    example.shell.client.publish("orders.paid", ORDER).await;
    example.run(command).await;
    let query = format!("sqlite3 orders.db '{SUBJECTS} ORDER BY 1'");
    assert_eq!(example.run(&query).await, "orders.new\norders.paid\n");
}

#[tokio::test]
async fn the_command_of_docker_run() {
    let example = Example::new("docker")
        .await
        .replace(" /archive", " archive");
    let command = example.block("sh").lines().last().unwrap();
    example.run(command).await;
    assert!(example.run("cat archive/*.ndjson").await.contains(ORDER));
}

#[tokio::test]
async fn the_commands_and_variables_of_compose() {
    let (example, server) = tokio::join!(Example::new("docker#Compose"), Postgres::start());
    let shell = &example.shell;
    shell.client.api("STREAM.DELETE.ORDERS", &Value::Null).await;
    let file = include_str!("../../../deploy/compose.yaml")
        .replace("nats://nats:4222", &shell.server.url())
        .replace(
            "postgres://jetsink@postgres:5432/shop",
            &postgres_url(&server),
        )
        .replace("change-me", Postgres::PASSWORD)
        .replace("0.0.0.0:9464", &format!("127.0.0.1:{}", free_port()));
    let mut file: yaml_serde::Value = yaml_serde::from_str(&file).unwrap();
    file.apply_merge().unwrap();
    let services = serde_json::to_value(&file["services"]).unwrap();

    // Each `docker compose up` runs these two services again.
    for _ in 0..2 {
        example.run(&command_of(&services["nats-cli"])).await;
        example.run(&command_of(&services["dlq-init"])).await;
    }
    let _daemon = shell.start(&command_of(&services["jetsink"]));
    let (_, publish) = example.block("sh").split_once(" nats-cli ").unwrap();
    example.run(publish.lines().next().unwrap()).await;
    eventually("the order is acknowledged", async || {
        let subject = "CONSUMER.INFO.ORDERS.orders-to-postgres";
        let info = shell.client.try_api(subject, &Value::Null).await?;
        ensure(info["ack_floor"]["stream_seq"] == 1, info.to_string())
    })
    .await;
    assert_eq!(server.sql(SUBJECTS).await, ["orders.new"]);
}

/// The shell command for a Compose service. JSON strings serve as quoted words.
fn command_of(service: &Value) -> String {
    let mut words = vec!["exec env -u NATS_URL".to_owned()];
    for (name, value) in service["environment"].as_object().unwrap() {
        words.push(format!("{name}={value}"));
    }
    if service.get("build").is_some() {
        words.push("jetsink".to_owned());
    }
    let arguments = service["command"].as_array().unwrap();
    words.extend(arguments.iter().map(Value::to_string));
    words.join(" ")
}
