//! The forms of `--to`, at the real destinations.

use jetsink_harness::ServerKind;
use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{Shell, assert_ended, durable};
use serde_json::json;

#[tokio::test]
async fn the_file_of_init_continues_a_run_into_postgres_without_its_password() {
    let (shell, postgres) = tokio::join!(Shell::new(ServerKind::New), Postgres::start());
    let url = postgres.url();
    let password = url.split([':', '@']).nth(2).unwrap();
    shell.publish("orders.new", 30).await;
    let flags = format!("--stream ORDERS --to {url}");
    let first = shell.run(&format!("jetsink run {flags} --until-end")).await;
    assert_ended(&first, 0, "complete: 30 stored");

    let init = format!("jetsink init {flags}");
    let written = shell.run(&init).await.assert_success();
    let file = std::fs::read_to_string(shell.path("jetsink.toml")).unwrap();
    assert!(file.contains(&durable(&first)), "{file}");
    for text in [&first.err, &written.err, &file] {
        assert!(!text.contains(password), "{text}");
    }
    assert_ended(&shell.run(&format!("{init} --table b")).await, 1, "exists");
    assert_eq!(shell.run("cat jetsink.toml").await.text(), file);

    shell.publish("orders.new", 12).await;
    let steps = "jetsink dlq init && jetsink check --connect && jetsink run --until-end";
    let second = format!("export PGPASSWORD={password}; {steps}");
    assert_ended(&shell.run(&second).await, 0, "complete: 12 stored");
    assert_eq!(postgres.sql("SELECT count(*) FROM orders").await, ["42"]);
}

#[tokio::test]
async fn sqlite_and_a_stream_get_every_message() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 7).await;
    let archive = json!({ "name": "ARCHIVE", "subjects": ["archive.>"] });
    shell.client.create_stream(&archive).await;
    for to in [
        "sqlite:shop.db --table sales",
        "'stream:ARCHIVE/archive.{subject}'",
    ] {
        let line = format!("jetsink run --stream ORDERS --until-end --to {to}");
        assert_ended(&shell.run(&line).await, 0, "complete: 7 stored");
    }
    let database = rusqlite::Connection::open(shell.path("shop.db")).unwrap();
    let rows = database.query_row("SELECT count(*) FROM sales", [], |row| row.get::<_, u32>(0));
    assert_eq!(rows.unwrap(), 7);
    assert_eq!(shell.client.messages("ARCHIVE").await.len(), 7);
}

/// The names are fixed: after an upgrade, another one would deliver the whole stream again.
#[tokio::test]
async fn a_durable_is_named_by_its_destination_and_not_by_credentials() {
    let shell = Shell::new(ServerKind::New).await;
    let names: [(&str, &[&str]); 12] = [
        ("stdout-c534b20d69ab", &["-"]),
        (
            "file-ccbf4ec596dc",
            &["/srv/orders", "file:///srv/./orders/"],
        ),
        (
            "sqlite-c5e2cfdbfd9a",
            &["sqlite:/srv/a.db", "sqlite:///srv/a.db"],
        ),
        (
            "postgres-ffef1291bab7",
            &[
                "postgres://a:hunter2@db/shop",
                "'postgresql://b@db:5432/shop?password=hunter2&sslmode=require'",
            ],
        ),
        ("postgres-ed33a1566b87", &["postgres://db/shop --table b"]),
        (
            "postgres-04a079585a0a",
            &["postgres://db/shop --subject orders.eu"],
        ),
        (
            "clickhouse-80f8a7101c12",
            &[
                "clickhouse+http://a:hunter2@db/shop",
                "clickhouse://db:8123/shop",
            ],
        ),
        (
            "elasticsearch-a9b231cccfc3",
            &[
                "elasticsearch://db/orders",
                "elasticsearch+http://a:hunter2@db/orders",
                "opensearch+https://db:9200",
            ],
        ),
        (
            "object_store-48c34696bbb3",
            &["s3://events/orders", "s3://events/orders/"],
        ),
        (
            "http-3738e17ded2b",
            &[
                "'https://hook.example/in?to=a&token=hunter2'",
                "'https://a:hunter2@hook.example:443/in?to=a'",
            ],
        ),
        ("http-231f0809022c", &["'https://hook.example/in?to=b'"]),
        (
            "mqtt-c906367cd153",
            &["mqtt://broker", "mqtt://broker:1883"],
        ),
    ];
    let mysql = (
        "mysql-cf95acbc4c44",
        &[
            "mysql://a:hunter2@db/shop",
            "'mariadb://b@DB:3306/shop?ssl-mode=REQUIRED'",
        ][..],
    );
    for (name, spellings) in names.into_iter().chain([mysql]) {
        for to in spellings {
            let line = format!("jetsink init -o - --stream ORDERS --to {to}");
            let file = shell.run(&line).await.assert_success().text();
            assert!(file.contains(&format!("durable = \"{name}\"")), "{file}");
            assert!(!file.contains("hunter2"), "{file}");
        }
    }
}

#[tokio::test]
async fn check_refuses_no_new_durable_while_it_cannot_read_the_table() {
    let (shell, postgres) = tokio::join!(Shell::new(ServerKind::New), Postgres::start());
    shell.publish("orders.new", 1).await;
    let url = postgres.url();
    let (server, _) = url.rsplit_once('/').unwrap();
    let line = format!(
        "export JETSINK_CONSUMER__STREAM=ORDERS JETSINK_CONSUMER__DURABLE=new JETSINK_SINK__TYPE=postgres \
         JETSINK_SINK__POSTGRES__URL={server}/absent JETSINK_SINK__POSTGRES__TABLE=orders; \
         jetsink check --connect >&2"
    );
    let check = shell.run(&line).await;
    assert_ended(&check, 2, "the daemon decides when it can read the table");
    assert_ended(
        &check,
        2,
        "the server says: database \"absent\" does not exist",
    );
}

#[tokio::test]
async fn a_topic_or_a_server_in_the_address_gives_the_file_of_its_setting() {
    let shell = Shell::new(ServerKind::New).await;
    for (address, with_setting) in [
        (
            "'mqtt://broker/a/{tokens[1]}'",
            "mqtt://broker --set 'sink.mqtt.topic=a/{tokens[1]}'",
        ),
        (
            "'nats://hub:4223/COPY/a.{subject}'",
            "'stream:COPY/a.{subject}' --set sink.nats.servers=nats://hub:4223",
        ),
        (
            "tls://ada:hunter2@hub/COPY/a",
            "stream:COPY/a --set sink.nats.servers=tls://ada:hunter2@hub",
        ),
    ] {
        let init = "jetsink init -o - --stream ORDERS --to";
        let ours = shell.run(&format!("{init} {address}")).await;
        let theirs = shell.run(&format!("{init} {with_setting}")).await;
        assert_eq!(
            (ours.code, ours.text()),
            (theirs.code, theirs.text()),
            "{}",
            ours.err
        );
        assert!(!ours.combined().contains("hunter2"), "{}", ours.combined());
    }
    for address in [
        "mqtt://ada:1/hunter2@broker",
        "nats://ada:1/a/hunter2@hub/COPY/a",
        "nats://hub/a.b",
    ] {
        let refused = shell
            .run(&format!("jetsink init -o - --stream ORDERS --to {address}"))
            .await;
        assert_ended(&refused, 78, "write it like");
        assert!(
            !refused.combined().contains("hunter2"),
            "{}",
            refused.combined()
        );
    }
}

#[tokio::test]
async fn a_stream_of_another_server_gets_the_copies() {
    let (shell, other) = tokio::join!(Shell::new(ServerKind::New), Shell::new(ServerKind::New));
    shell.publish("orders.new", 3).await;
    let line = format!(
        "jetsink run --stream ORDERS --until-end --to '{}/ORDERS/{{subject}}'",
        other.server.url()
    );
    assert_ended(&shell.run(&line).await, 0, "complete: 3 stored");
    assert_eq!(other.client.messages("ORDERS").await.len(), 3);
}

#[tokio::test]
async fn a_second_destination_gets_the_commands_for_a_directory() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let refused = shell
        .run("jetsink run --stream ORDERS --to archive --to sqlite:shop.db")
        .await;
    assert_ended(&refused, 2, "a pipeline has one destination");
    let commands: Vec<_> = refused
        .err
        .lines()
        .filter(|line| line.starts_with("  jetsink "))
        .collect();
    let script = commands
        .join(" && ")
        .replace("NAME", "ORDERS")
        .replace("FIRST", "archive")
        .replace("SECOND", "sqlite:shop.db");
    let ran = shell.run_recipe(&format!("{script} --until-end"), "").await;
    assert_eq!(ran.err.matches("3 stored").count(), 2, "{}", ran.err);
}
