//! `--format text`: payloads reach each destination as they are.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};
use serde_json::json;

const RUN: &str = "jetsink run --stream ORDERS --until-end";
const LINES: &str = "GET \"/\" 200\npanic\n  at main\n\n{ \"a\": 1 }\n";

async fn with_log() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    for payload in ["GET \"/\" 200", "panic\n  at main\n", "", "{ \"a\": 1 }"] {
        shell.client.publish("orders.log", payload).await;
    }
    shell
}

#[tokio::test]
async fn files_pipes_exports_and_batches_get_the_same_lines() {
    let shell = with_log().await;
    for line in [
        format!("{RUN} --to logs --format text.gz && zcat logs/*.txt.gz"),
        format!("{RUN} --to - --format text"),
        "jetsink export --stream ORDERS -o access.log && cat access.log".into(),
        "jetsink export --stream ORDERS --record raw -o rows.csv && cat rows.csv".into(),
    ] {
        assert_eq!(
            shell.run(&line).await.assert_success().text(),
            LINES,
            "{line}"
        );
    }
    let endpoint = Endpoint::start();
    let line = format!(
        "{RUN} --to {} --format text --set sink.http.batch=lines --set sink.http.concurrency=1",
        endpoint.url()
    );
    shell.run(&line).await.assert_success();
    let requests = endpoint.accepted();
    let bodies: Vec<_> = requests.iter().map(|request| &*request.body).collect();
    assert_eq!(bodies.concat(), LINES.as_bytes());
    assert_eq!(
        requests[0].headers["content-type"],
        "text/plain; charset=utf-8"
    );

    let audit = shell.run("jetsink audit --stream ORDERS --to logs").await;
    assert_ended(&audit, 78, "only payloads");
    let restore = shell
        .run("jetsink restore --from logs --to ORDERS --yes")
        .await;
    assert_ended(&restore, 69, "text files have no sequences");
}

#[tokio::test]
async fn a_webhook_gets_its_body_as_text_and_its_headers_from_the_whole_payload() {
    let shell = Shell::new(ServerKind::New).await;
    let alert = r#"{"title":"Disk","text":"\"data\" is full"}"#;
    shell.client.publish("orders.alert", alert).await;
    let endpoint = Endpoint::start();
    let page = include_str!("../../../../docs/guides/http-sink.md");
    let recipe = page
        .lines()
        .find(|line| line.contains("ntfy.example"))
        .unwrap();
    let line = format!("{recipe} --until-end")
        .replace("ALERTS", "ORDERS")
        .replace("https://ntfy.example/alerts", &endpoint.url());
    shell.run(&line).await.assert_success();
    let request = &endpoint.accepted()[0];
    assert_eq!(&*request.body, b"\"data\" is full");
    assert_eq!(request.headers["content-type"], "text/plain; charset=utf-8");
    assert_eq!(request.headers["title"], "Disk");
}

#[tokio::test]
async fn a_computed_string_has_no_quotes_and_masking_comes_first() {
    let shell = Shell::new(ServerKind::New).await;
    shell
        .client
        .publish("orders.new", r#"{"note":"say \"hi\"","card":"4111"}"#)
        .await;
    let archive = json!({ "name": "ARCHIVE", "subjects": ["archive"] });
    shell.client.create_stream(&archive).await;
    let endpoint = Endpoint::start();
    let rule = r#"--format text --set 'transform.rules=[{ payload = "payload.note" }]'"#;
    for to in [endpoint.url(), "stream:ARCHIVE/archive".into()] {
        shell
            .run(&format!("{RUN} --to {to} {rule}"))
            .await
            .assert_success();
    }
    assert_eq!(endpoint.accepted()[0].body, "say \"hi\"");
    let copy = shell
        .run("jetsink export --stream ARCHIVE --format text")
        .await;
    assert_eq!(copy.text(), "say \"hi\"\n");

    let rule = r#"--format text --set 'transform.rules=[{ mask = "payload.card" }]' --set dead_letter.include_payload=true"#;
    let masked = shell
        .run(&format!("{RUN} --to - {rule}"))
        .await
        .assert_success()
        .text();
    assert!(
        masked.contains("card") && !masked.contains("4111"),
        "{masked}"
    );
}
