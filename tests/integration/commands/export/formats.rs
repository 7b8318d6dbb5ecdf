//! The files of an export, and the stages of a configuration.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, Tmpfs};
use serde_json::json;

use super::{assert_no_consumer, guide_section};

#[tokio::test]
async fn the_commands_of_the_guide_write_their_files_whole_or_not_at_all() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.eu.new", 2).await;
    let mut printed = String::new();
    // The example's date must not depend on the clock of this machine.
    let guide = guide_section("Files").replace("2026-11-01", "2020-11-01");
    for line in guide.lines().filter(|line| line.starts_with("jetsink ")) {
        printed.push_str(&shell.run(line).await.assert_success().text());
    }
    let expected = "region,is_first\neu,true\neu,true\n";
    assert_eq!(printed, expected);
    let read = |name: &str| std::fs::read(shell.path(name)).unwrap();
    let records = shell
        .run("jetsink export --stream ORDERS")
        .await
        .assert_success()
        .out;
    assert_eq!(
        zstd::decode_all(&*read("europe.ndjson.zst")).unwrap(),
        records
    );
    let csv = String::from_utf8(read("orders.csv")).unwrap();
    assert!(
        csv.starts_with("timestamp,order\n20") && csv.ends_with("Z,1\n"),
        "{csv}"
    );
    let parquet = read("orders.parquet");
    assert!(parquet.starts_with(b"PAR1") && parquet.ends_with(b"PAR1"));

    let again = "jetsink export --stream ORDERS -o orders.parquet";
    assert_ended(&shell.run(again).await, 1, "add --force");
    shell
        .run(&format!("{again} --force"))
        .await
        .assert_success();
    assert_eq!(read("orders.parquet"), parquet);

    let disk = Tmpfs::mount("16k");
    disk.fill();
    for name in ["full.ndjson", "full.parquet"] {
        let path = disk.path().join(name);
        let line = format!("jetsink export --stream ORDERS -o {}", path.display());
        assert_ended(&shell.run(&line).await, 1, "No space left");
        assert_eq!(std::fs::read_dir(disk.path()).unwrap().count(), 1);
    }
    let missing = shell.run("jetsink export --stream ORDER -o a.csv").await;
    assert_ended(&missing, 69, "stream ORDER does not exist");
    let subject = shell.run("jetsink export --stream orders.eu.new").await;
    assert_ended(&subject, 2, "--subject");
    assert!(!shell.path("a.csv").exists());
}

#[tokio::test]
async fn a_configuration_filters_transforms_and_rejects_without_dead_letters() {
    let shell = Shell::new(ServerKind::New).await;
    for (subject, body) in [
        ("orders.new", r#"{"total":-5,"name":"=cmd","email":"a@b"}"#),
        ("orders.new", r#"{"total":0}"#),
        ("orders.new", "not JSON"),
        ("orders.paid", r#"{"total":9}"#),
    ] {
        shell.client.publish(subject, body).await;
    }
    let configuration = format!(
        r#"
        nats.servers = ["{}"]
        consumer = {{ stream = "ORDERS", durable = "shop", filter_subjects = ["orders.new"] }}
        dead_letter.subject = "dlq.orders"
        [[transform.rules]]
        keep = "payload.total != 0"
        remove = ["payload.email"]
        [sink]
        type = "sqlite"
        [sink.sqlite]
        path = "shop.db"
        table = "orders"
        [sink.sqlite.columns]
        total = "payload.total"
        name = "payload.name"
        email = "payload.email"
        "#,
        shell.server.url()
    );
    std::fs::write(shell.path("jetsink.toml"), configuration).unwrap();
    let letters = json!({ "name": "DLQ", "subjects": ["dlq.>"] });
    shell.client.create_stream(&letters).await;

    let ran = shell.run("jetsink export -o orders.csv").await;
    assert_ended(&ran, 1, "Rejected stream sequence 3: ");
    assert_ended(&ran, 1, "1 skipped");
    assert_ended(&ran, 1, "Escaped 1 value");
    let csv = std::fs::read_to_string(shell.path("orders.csv")).unwrap();
    assert_eq!(csv, "total,name,email\n-5,\"'=cmd\",\n");
    assert!(!shell.path("shop.db").exists());
    assert_eq!(
        shell.client.stream_info("DLQ").await["state"]["messages"],
        0
    );
    assert_no_consumer(&shell, "ORDERS").await;
}
