//! `jetsink run --dry-run`, and the same preview in `jetsink explain`.

use std::fs;
use std::io::ErrorKind;
use std::net::TcpListener;

use async_nats::HeaderMap;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{CommandOutput, Endpoint, ServerKind, on_both};
use serde_json::{Value, json};

const DRY_RUN: &str = "jetsink run --stream ORDERS --dry-run";
const ORDER: &str = r#"{"id":17,"total":12.5,"customer":{"name":"Ada"}}"#;

/// A port that nobody may connect to.
struct Untouched(TcpListener);

impl Untouched {
    fn new() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        Self(listener)
    }

    fn address(&self) -> String {
        self.0.local_addr().unwrap().to_string()
    }

    fn assert_no_connection(&self) {
        assert_eq!(self.0.accept().unwrap_err().kind(), ErrorKind::WouldBlock);
    }
}

async fn shell_with_order() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.client.publish("orders.new", ORDER).await;
    shell
}

/// The values of the lines with this label.
fn parts(ran: &CommandOutput, label: &str) -> Vec<String> {
    let label = format!("{label:16}");
    let text = ran.text();
    let values = text.lines().filter_map(|line| line.strip_prefix(&label));
    values.map(str::to_owned).collect()
}

#[track_caller]
fn assert_shows(ran: &CommandOutput, label: &str, text: &str) {
    let is_shown = parts(ran, label).iter().any(|value| value.contains(text));
    assert!(is_shown, "no {label} has {text}: {}", ran.combined());
}

/// The server has only the stream `ORDERS`, without consumers, and the folder has only these files.
async fn assert_unchanged(shell: &Shell, files: &[&str]) {
    let streams = shell.client.api("STREAM.NAMES", &json!({})).await;
    assert_eq!(streams["streams"], json!(["ORDERS"]));
    let stream = shell.client.stream_info("ORDERS").await;
    assert_eq!(stream["state"]["consumer_count"], 0);
    let entries = fs::read_dir(shell.path("")).unwrap();
    let mut names: Vec<_> = entries.map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, files);
}

#[tokio::test]
async fn the_shown_request_is_the_one_that_a_run_sends() {
    for flags in [
        "--set sink.http.method=PUT --set sink.http.body=payload.customer -H 'Title: {subject}'",
        "--set sink.http.batch=json_array --set 'sink.http.wrapper={\"items\":{batch}}'",
        "--set 'sink.http.delete_when=payload.id == 17'",
    ] {
        let shell = shell_with_order().await;
        let endpoint = Endpoint::start();
        let url = endpoint.url();
        let line = format!(
            "jetsink run --stream ORDERS --to '{url}/{{payload.id}}?db=shop' --until-end {flags}"
        );
        let shown = shell.run(&format!("{line} --dry-run")).await;
        assert_ended(&shown, 0, "dry run");
        assert!(endpoint.accepted().is_empty());

        shell.run(&line).await.assert_success();
        let [sent] = &endpoint.accepted()[..] else {
            panic!("the run has not sent one request");
        };
        assert_eq!(parts(&shown, "method"), [sent.method.as_str()]);
        assert_eq!(sent.target, "/hook/17?db=shop");
        assert_eq!(parts(&shown, "url"), [format!("{url}/17?db=shop")]);
        assert_eq!(parts(&shown, "body").concat(), sent.body);
        let of_client = ["host", "accept", "user-agent", "content-length"];
        let headers = sent.headers.iter();
        let headers = headers.filter(|(name, _)| !of_client.contains(&name.as_str()));
        let mut headers: Vec<_> = headers
            .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
            .collect();
        let mut shown_headers = parts(&shown, "header");
        headers.sort();
        shown_headers.sort();
        assert_eq!(shown_headers, headers);
    }
}

#[tokio::test]
async fn each_sink_shows_its_input_and_nothing_is_reached_or_created() {
    let shell = shell_with_order().await;
    let port = Untouched::new();
    let address = port.address();
    let order = r#""customer":{"name":"Ada"}"#;
    for (to, expected) in [
        (
            "archive",
            &[("directory", "archive"), ("record", order)][..],
        ),
        ("-", &[("record", order)]),
        ("sqlite:orders.db", &[("table", "orders")]),
        (
            "sqlite:orders.db --column id:integer=payload.id --key id",
            &[("table", "orders"), ("note", "stream_created")],
        ),
        (
            "http://ADDRESS/ --format ndjson.gz",
            &[("header", "content-encoding: gzip"), ("body", ORDER)],
        ),
        (
            "elasticsearch://ADDRESS/shop --key id",
            &[("index", "shop"), ("id", "17"), ("document", ORDER)],
        ),
        (
            "'command:touch started'",
            &[
                ("command", "touch started"),
                ("variable", "MESSAGE_SUBJECT=orders.new"),
                ("input", ORDER),
            ],
        ),
        ("'exec:touch started'", &[("input", r#""count":1"#)]),
        (
            "'mqtt://ADDRESS/shop/{payload.id}'",
            &[("topic", "shop/17"), ("payload", ORDER)],
        ),
        (
            "kafka://ADDRESS/shop --set 'sink.kafka.key={payload.id}'",
            &[("topic", "shop"), ("key", "17"), ("value", ORDER)],
        ),
        (
            "'stream:COPY/copy.{subject}'",
            &[("subject", "copy.orders.new"), ("payload", ORDER)],
        ),
        (
            "s3://shop/orders --set sink.object_store.endpoint=http://ADDRESS",
            &[("record", order)],
        ),
    ] {
        let to = to.replace("ADDRESS", &address);
        let line = format!("{DRY_RUN} --dlq-init --until-end --to {to}");
        let shown = shell.run(&line).await.assert_success();
        for (label, text) in expected {
            assert_shows(&shown, label, text);
        }
    }
    port.assert_no_connection();
    assert_unchanged(&shell, &[]).await;
}

#[tokio::test]
async fn the_line_of_the_readme_shows_its_row_before_and_after_its_run() {
    let shell = shell_with_order().await;
    let line = "jetsink run --stream ORDERS --to sqlite:orders.db --propose-columns --until-end";
    let dry_run = format!("{line} --dry-run");
    let before = shell.run(&dry_run).await.assert_success();
    let text = before.text();
    let mut columns = text.lines().map(str::trim);
    let has_name = columns.any(|line| line.starts_with("customer_name") && line.ends_with("Ada"));
    assert!(has_name, "{text}");
    assert_unchanged(&shell, &[]).await;

    shell.run(line).await.assert_success();
    assert_eq!(shell.run(&dry_run).await.assert_success().text(), text);
    for other_job in ["--table others", "--key id"] {
        let refused = shell.run(&format!("{dry_run} {other_job}")).await;
        assert_ended(&refused, 2, "jetsink run -c jetsink.toml --dry-run");
    }
}

#[tokio::test]
async fn the_newest_match_is_shown_and_stays_in_its_stream() {
    on_both(async |kind| {
        for retention in ["limits", "workqueue", "interest"] {
            let shell = Shell::new(kind).await;
            let client = &shell.client;
            let stream = json!({ "name": "JOBS", "subjects": ["jobs.>"], "retention": retention });
            client.create_stream(&stream).await;
            let durable = json!({ "durable_name": "app", "ack_policy": "explicit" });
            client.create_consumer("JOBS", &durable).await;
            for (number, subject) in (1..).zip(["jobs.a", "jobs.b", "jobs.a", "jobs.b"]) {
                client
                    .publish(subject, format!(r#"{{"n":{number}}}"#))
                    .await;
            }
            let others = vec![br#"{"n":9}"#.to_vec(); 600];
            client.publish_many("jobs.c", others).await;

            let line = "jetsink run --stream JOBS --to - --dry-run";
            for (flags, sequence) in [
                ("", 604),
                ("--subject jobs.a", 3),
                ("--subject jobs.a --subject jobs.b", 4),
                ("--subject jobs.b --subject jobs.a", 4),
                ("--where 'payload.n < 3'", 2),
                ("--subject jobs.b --until-sequence 3", 2),
            ] {
                let shown = shell.run(&format!("{line} {flags}")).await;
                assert_shows(&shown, "message", &format!("sequence {sequence} "));
            }
            for (flags, cause) in [
                ("--subject jobs.d", "no message in stream JOBS on jobs.d"),
                ("--where 'payload.n > 9'", "skips the 604 messages"),
            ] {
                assert_ended(&shell.run(&format!("{line} {flags}")).await, 1, cause);
            }
            assert_eq!(client.stream_info("JOBS").await["state"]["messages"], 604);
            let durable = client.consumer_info("JOBS", "app").await;
            assert_eq!(durable["num_pending"], 604);
        }
    })
    .await;
}

#[tokio::test]
async fn a_rejection_is_shown_with_its_reason() {
    let shell = shell_with_order().await;
    let line = format!("{DRY_RUN} --to 'mqtt://127.0.0.1/{{payload.region}}'");
    let shown = shell.run(&line).await;
    assert_eq!(shown.code, Some(1));
    assert_shows(&shown, "verdict", "rejected: sink_refused");
    assert_shows(&shown, "verdict", "payload.region");
    assert_unchanged(&shell, &[]).await;
}

fn write_pipeline(shell: &Shell, name: &str, lines: &str) {
    let url = shell.server.url();
    let durable = name.replace(['/', '.'], "_");
    let text = format!(
        "nats.servers = ['{url}']\nconsumer.stream = 'ORDERS'\nconsumer.durable = '{durable}'\n{lines}"
    );
    fs::write(shell.path(name), text).unwrap();
}

#[tokio::test]
async fn a_file_and_a_directory_change_nothing_whatever_the_flags() {
    let shell = shell_with_order().await;
    shell.client.publish("orders.paid", "{}").await;
    fs::create_dir(shell.path("all")).unwrap();
    for (name, lines) in [
        ("a", "transform.rules = [{ keep = 'has(payload.id)' }]"),
        ("b", "consumer.mode = 'reconcile'"),
    ] {
        let lines =
            format!("{lines}\ndead_letter.subject = 'dlq.a'\nsink.file.directory = '{name}'");
        write_pipeline(&shell, &format!("all/{name}.toml"), &lines);
    }
    let line = "jetsink run --dry-run --dlq-init -c all";
    let shown = shell.run(&format!("{line}/b.toml --apply")).await;
    assert_shows(&shown.assert_success(), "message", "orders.paid");
    let shown = shell.run(line).await.assert_success();
    assert_eq!(parts(&shown, "pipeline"), ["a", "b"]);
    assert_shows(&shown, "message", "orders.new");
    assert_shows(&shown, "message", "orders.paid");
    assert_unchanged(&shell, &["all"]).await;
}

#[tokio::test]
async fn a_message_is_shown_as_its_partition_gets_it() {
    let shell = Shell::new(ServerKind::New).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["0.orders.*", "1.orders.*"] });
    shell.client.update_stream(&stream).await;
    shell.client.publish("0.orders.new", ORDER).await;
    shell.client.publish("1.orders.paid", ORDER).await;
    let lines = "consumer.partitions = { count = 2, daemons = 1 }\nconsumer.filter_subjects = ['orders.*']\n\
        sink.file.directory = 'out/{partition}'";
    write_pipeline(&shell, "jetsink.toml", lines);
    for (flag, subject, directory) in [
        ("", "orders.paid", "out/1"),
        ("--partition 0", "orders.new", "out/0"),
    ] {
        let shown = shell.run(&format!("jetsink run --dry-run {flag}")).await;
        assert_shows(&shown, "record", &format!(r#""subject":"{subject}""#));
        assert_shows(&shown, "directory", directory);
    }
}

#[tokio::test]
async fn credentials_are_hidden_and_the_rest_is_shown() {
    let mut shell = Shell::new(ServerKind::New).await;
    let mut headers = HeaderMap::new();
    headers.insert("Authorization", "Bearer canary");
    let client = &shell.client;
    client.publish_with("orders.new", headers, ORDER).await;
    let port = Untouched::new();
    let address = port.address();
    shell.variables = vec![("SECRET", "canary"), ("SIGNING", "whsec_Y2FuYXJ5")];
    let url = format!("http://ada:canary@{address}/canary/{{payload.id}}?db=canary");
    fs::write(shell.path("url"), url).unwrap();
    fs::write(shell.path("headers"), "X-Tenant: canary").unwrap();
    fs::write(shell.path("order"), ORDER).unwrap();
    let secret_url = format!("http://[redacted]@{address}/[redacted]/17?[redacted]");
    let written_url = format!("http://{address}/[redacted]/[redacted]?key=[redacted]&db=shop");
    for (sink, expected) in [
        (
            "type = 'http'\n[sink.http]\nurl_file = 'url'\nheaders_file = 'headers'\nsigning_secret_env = 'SIGNING'\n\
             signature = { header = 'X-Mac', secret_env = 'SECRET' }",
            &[
                ("url", secret_url.as_str()),
                ("header", "x-tenant: [redacted]"),
                ("header", "x-mac: [redacted]"),
                ("header", "webhook-signature: [redacted]"),
                ("header", "authorization: [redacted]"),
                ("body", ORDER),
            ][..],
        ),
        (
            "type = 'http'\n[sink.http]\nurl = 'http://ADDRESS/hooks/canary9Kq2mZ?key=canary&db=shop'\n\
             headers = { X-Key = 'canary', X-Other = 'canary9Kq2mZ', X-Region = 'north' }\n\
             oauth2 = { token_url = 'http://ADDRESS/token', client_id = 'shop', client_secret_env = 'SECRET' }",
            &[
                ("url", written_url.as_str()),
                ("header", "x-region: north"),
                ("header", "authorization: [redacted]"),
            ],
        ),
        (
            "type = 'exec'\n[sink.exec]\ncommand = ['load', '--password', 'canary']\neach_message = true\n\
             environment = { REGION = 'north', DB_PASSWORD = 'canary' }\npass_environment = ['SECRET']\n\
             secret_environment = { TENANT = { value_env = 'SECRET' } }",
            &[
                ("command", "load --password [redacted]"),
                ("variable", "REGION=north"),
                ("variable", "TENANT=[redacted]"),
            ],
        ),
        (
            "file = { directory = 'archive', keep_headers = ['Authorization'] }\n[[transform.rules]]\nremove = ['payload.total']",
            &[("record", "[redacted]")],
        ),
    ] {
        let sink = format!("[sink]\n{}", sink.replace("ADDRESS", &address));
        write_pipeline(&shell, "jetsink.toml", &sink);
        let explain = "jetsink explain --subject orders.new --payload order \
            --header 'Authorization: Bearer canary'";
        for line in ["jetsink run --dry-run", explain] {
            let shown = shell.run(line).await.assert_success();
            assert!(!shown.combined().contains("canary"), "{}", shown.combined());
            for (label, text) in expected {
                assert_shows(&shown, label, text);
            }
        }
        let shown = shell.run(&format!("{explain} --format json")).await;
        assert!(!shown.combined().contains("canary"), "{}", shown.combined());
        let shown: Value = serde_json::from_str(&shown.text()).unwrap();
        let parts = shown["sink"].as_array().unwrap();
        for (label, text) in expected {
            let has_text = |part: &Value| part["value"].as_str().unwrap().contains(text);
            let mut named = parts.iter().filter(|part| part["name"] == *label);
            assert!(named.any(has_text), "{label}: {shown}");
        }
    }
    port.assert_no_connection();
}

#[tokio::test]
async fn a_payload_cannot_control_the_terminal_or_forge_a_line() {
    let shell = Shell::new(ServerKind::New).await;
    let payload = b"a\x1b[2J\r\xc2\x9b\xff\nverdict         forged".to_vec();
    shell.client.publish("orders.new", payload).await;
    let shown = shell.run(&format!("{DRY_RUN} --to command:cat")).await;
    assert_shows(&shown, "input", r"a\u{1b}[2J\r\u{9b}\xff");
    assert_eq!(parts(&shown, "verdict"), ["permitted"]);
    let is_control = |sign: char| sign.is_control() && sign != '\n';
    assert!(!shown.combined().contains(is_control));
}

#[tokio::test]
async fn a_dry_run_tells_what_would_stop_the_run() {
    let shell = shell_with_order().await;
    let table = "python3 -c \"import sqlite3; sqlite3.connect('a.db').execute('CREATE TABLE orders (id int)')\"";
    shell.run(table).await.assert_success();
    let to_table = format!("{DRY_RUN} --to sqlite:a.db");
    assert_ended(&shell.run(&to_table).await, 78, "would not begin: table");
    let proposed = shell.run(&format!("{to_table} --propose-columns")).await;
    let text = proposed.assert_success().text();
    assert!(text.contains("17") && !text.contains("Ada"), "{text}");

    let webhook =
        format!("{DRY_RUN} --to http://127.0.0.1:1/documents --set sink.http.delete_when=true");
    assert_ended(&shell.run(&webhook).await, 78, "deletes_all");
}

#[tokio::test]
async fn a_key_that_is_written_into_a_body_is_hidden() {
    let shell = shell_with_order().await;
    let body = r#"{"api_key": "open sesame", "text": "Order {payload.id}"}"#;
    for flags in [
        format!("--set 'sink.http.body={body}'"),
        format!("--set 'sink.http.body={body}' -H 'Content-Type: application/x-www-form-urlencoded'"),
        format!("--set \"transform.rules=[{{ payload = '{}' }}]\"", body.replace('"', "\\\"")),
        r#"--set sink.http.batch=json_array --set 'sink.http.wrapper={"api_key": "open sesame", "all": {batch}}'"#.to_owned(),
    ] {
        let flags = format!("--stream ORDERS --to http://127.0.0.1:1/hook {flags}");
        let lines = [
            format!("jetsink run --dry-run {flags}"),
            format!("jetsink init {flags} -o a.toml 2>/dev/null && jetsink show-config -c a.toml"),
            r#"echo '{"id":17}' | jetsink explain -c a.toml --subject orders.new --payload - && rm a.toml"#.to_owned(),
        ];
        for line in lines {
            let text = shell.run(&line).await.assert_success().combined();
            assert!(text.contains("api_key") && !text.contains("sesame"), "{line}: {text}");
        }
    }
}
