//! Row keys, document ids, hashes and the names of durables are stored data. The expected values are
//! those of release 29e62e4: `JETSINK_RELEASE=BINARY` runs these tests with another binary.

use std::path::Path;

use jetsink_harness::servers::SearchServer;
use jetsink_harness::{DEADLINE, Settings, request};
use serde_json::json;

use crate::program::{Program, empty_server};

const BODY: &str = r#"{"id":7,"price":119.90,"tags":{"room":"a","host":"b"},"at":"2026-06-01T01:00:00+02:00","mail":"Ada@example.com","uuid":"A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"}"#;

fn program() -> Program {
    std::env::var_os("JETSINK_RELEASE")
        .map_or_else(Program::today, |binary| Program::of(Path::new(&binary)))
}

/// Stores [`BODY`] with these settings.
async fn store(program: &Program, text: &str) {
    let rig = empty_server().await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    rig.client.create_stream(&stream).await;
    rig.client.publish("orders.eu.new", BODY).await;
    program.write("hash.key", "0123456789abcdef0123456789abcdef");
    program
        .drain(&rig, "ORDERS", &mut Settings::parse(text))
        .await;
}

/// Stores the message in a table whose key has these expressions, and returns their values.
async fn row_key(transform: &str, expressions: &[&str]) -> Vec<String> {
    let program = program();
    let names: Vec<_> = (0..expressions.len())
        .map(|index| format!("k{index}"))
        .collect();
    let mut text = format!(
        "{transform}\n[sink]\ntype = 'sqlite'\n[sink.sqlite]\npath = 'a.db'\ntable = 't'\nkey = {names:?}\n"
    );
    for (name, from) in names.iter().zip(expressions) {
        text.push_str(&format!(
            "columns.{name} = {{ from = {from:?}, type = 'text' }}\n"
        ));
    }
    store(&program, &text).await;
    let database = rusqlite::Connection::open(program.path("a.db")).unwrap();
    let value = |name: &String| {
        database
            .query_row(&format!("SELECT {name} FROM t"), [], |row| row.get(0))
            .unwrap()
    };
    names.iter().map(value).collect()
}

#[tokio::test]
async fn row_keys_stay() {
    let expressions = [
        "payload.id",
        "payload.price",
        "payload.tags",
        "payload.uuid",
        "tokens[1]",
        "coalesce(payload.price, 0)",
        "coalesce(payload.tags, 0)",
        "double(payload.price)",
        "timestamp(payload.at)",
        "timestamp(payload.at).getDayOfYear()",
        "timestamp(payload.at).getDayOfYear('+02:00')",
        "tokens[1] + ':' + string(payload.id)",
    ];
    assert_eq!(
        row_key("", &expressions).await,
        [
            "7",
            "119.9",
            r#"{"room":"a","host":"b"}"#,
            "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
            "eu",
            "119.9",
            r#"{"room":"a","host":"b"}"#,
            "119.9",
            "2026-05-31T23:00:00Z",
            "150",
            "151",
            "eu:7"
        ]
    );
}

#[tokio::test]
async fn hashes_stay() {
    let fields = [
        "payload.id",
        "payload.price",
        "payload.tags",
        "payload.mail",
    ];
    let transform =
        format!("transform = {{ hash_key_file = 'hash.key', rules = [{{ hash = {fields:?} }}] }}");
    assert_eq!(
        row_key(&transform, &fields).await,
        [
            "9657f4db0378a439d0a338d5b736d0ce953e0df354ecdb12c80e9c55adeec454",
            "9f221c7e049916c7d02a10df5a34b3638af7bc65fd5f7b0f94df0405a2821509",
            "2b53afc500d274860dc26e6a2ecb517391d7446c5acee0674c0112f95e3d69bb",
            "6570cded14751b2c2fe4787ff5b43092d10ef4520719198ed1fb843094cc4e11"
        ]
    );
}

#[tokio::test]
async fn document_ids_stay() {
    let server = SearchServer::opensearch().await;
    for (index, id, expected) in [
        ("number", "payload.price", "119.90"),
        ("passed", "coalesce(payload.price, 0)", "119.90"),
        ("text", "tokens[1] + ':' + string(payload.id)", "eu:7"),
        (
            "uuid",
            "payload.uuid",
            "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
        ),
    ] {
        let url = server.url();
        let text = format!(
            "sink.type = 'elasticsearch'\nsink.elasticsearch = {{ url = {url:?}, index = {index:?}, id = {id:?} }}"
        );
        store(&program(), &text).await;
        let port = url.rsplit(':').next().unwrap().parse().unwrap();
        let response = request(port, &format!("GET /{index}/_doc/{expected}"), "", DEADLINE).await;
        assert_eq!(response.unwrap().0, 200, "{id}");
    }
}

#[tokio::test]
async fn durable_names_of_the_one_line_stay() {
    let rig = empty_server().await;
    rig.client
        .create_stream(&json!({ "name": "ORDERS", "subjects": ["orders.>"] }))
        .await;
    let mut names = Vec::new();
    for to in [
        "/srv/archive",
        "/srv/archive --subject orders.eu.>",
        "sqlite:/srv/shop.db --table orders",
        "postgres://ada@127.0.0.1:1/shop --table orders",
        "mysql://ada@127.0.0.1:1/shop",
        "s3://events/orders",
        "http://127.0.0.1:1/hook?token=a",
        "stream:COPY/copy.{subject}",
        "-",
    ] {
        let program = program();
        program
            .run(&format!(
                "init --server {} --stream ORDERS --to {to}",
                rig.server.url()
            ))
            .await
            .assert_success();
        let file: toml::Table = std::fs::read_to_string(program.path("jetsink.toml"))
            .unwrap()
            .parse()
            .unwrap();
        names.push(file["consumer"]["durable"].as_str().unwrap().to_owned());
    }
    assert_eq!(
        names,
        [
            "file-dd482dbdf05f",
            "file-6c06c51052f5",
            "sqlite-c368cce7b852",
            "postgres-be2c3419eff8",
            "mysql-43feaa2e2f8b",
            "object_store-48c34696bbb3",
            "http-f51638815c22",
            "nats-c23cb9a39d11",
            "stdout-c534b20d69ab"
        ]
    );
}
