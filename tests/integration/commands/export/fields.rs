//! `jetsink export --propose-columns`.

use jetsink_harness::shell::Shell;
use jetsink_harness::{ServerKind, tool};

const EXPORT: &str = "jetsink export --stream ORDERS --propose-columns";

#[tokio::test]
async fn each_field_of_the_selected_messages_gets_a_column_of_its_type() {
    let shell = Shell::new(ServerKind::New).await;
    let rare =
        r#"{"order":0.5,"buyer":{"user-id":"ada"},"timestamp":1798761600000,"subject":"tea"}"#;
    shell.client.publish("orders.old", rare).await;
    shell.publish("orders.new", 1100).await;

    for (flags, columns, row) in [
        (
            "",
            "order,buyer_user_id,payload_timestamp,payload_subject",
            "orders.old,0.5,ada,1798761600000,tea",
        ),
        ("--last 2", "order", "orders.new,1"),
        (
            "--last 2 --column 'order=payload.order + 6' --column stream",
            "order,stream",
            "orders.new,7,ORDERS",
        ),
        (
            r#"--set 'transform.rules=[{remove=["payload.buyer"]}]'"#,
            "order,payload_timestamp,payload_subject",
            "0.5,1798761600000,tea",
        ),
    ] {
        let ran = shell
            .run(&format!("{EXPORT} {flags}"))
            .await
            .assert_success();
        let text = ran.text();
        let lines: Vec<_> = text.lines().collect();
        assert_eq!(
            lines[0],
            format!("stream_sequence,timestamp,subject,{columns}")
        );
        assert!(lines[1].ends_with(row), "{}", lines[1]);
        assert!(!ran.err.contains("no column"), "{}", ran.err);
    }

    let query = r#"SELECT sum(\"order\")::double, epoch_ms(max(payload_timestamp)), max(buyer_user_id) FROM 'a.parquet'"#;
    let line = format!(
        "{EXPORT} -o a.parquet && '{}' -csv -noheader -c \"{query}\"",
        tool("duckdb").display()
    );
    assert_eq!(
        shell.run(&line).await.assert_success().text().trim(),
        "1100.5,1798761600000,ada"
    );
}

#[tokio::test]
async fn a_flag_changes_the_type_of_one_proposed_column() {
    let shell = Shell::new(ServerKind::New).await;
    let order = r#"{"netAmount":1.5,"tax":0.25}"#;
    shell.client.publish("orders.new", order).await;
    let line = format!(
        "{EXPORT} --column payload.netAmount:float -o a.parquet && '{}' -list -noheader -c \"{}\"",
        tool("duckdb").display(),
        "SELECT typeof(net_amount), typeof(tax) FROM 'a.parquet'"
    );
    let types = shell.run(&line).await.assert_success().text();
    assert_eq!(types.trim(), "DOUBLE|DECIMAL(38,9)");
}

#[tokio::test]
async fn a_field_that_appears_later_is_reported() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    let job = shell.start(&format!("exec {EXPORT} --follow >&2"));
    job.logs("orders.new,1").await;
    shell
        .client
        .publish("orders.new", r#"{"order":2,"note":"new"}"#)
        .await;
    job.logs("payload.note is new in sequence 2, and has no column")
        .await;
}

#[tokio::test]
async fn a_json_file_with_several_lines_gets_a_note() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    for (file, has_note) in [("a.json", true), ("a.ndjson", false)] {
        let ran = shell
            .run(&format!(
                "jetsink export --stream ORDERS -o {file} && cat {file}"
            ))
            .await;
        assert_eq!(ran.lines().len(), 2);
        assert_eq!(ran.err.contains("jq -s"), has_note, "{}", ran.err);
    }
}
