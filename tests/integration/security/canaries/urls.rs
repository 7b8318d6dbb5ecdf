//! No output shows the secret in the URL of a sink, also while the destination fails.

use std::fs;

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::IntoResponse as _;
use futures_util::future::join_all;
use jetsink_harness::{Daemon, Endpoint, Jetsink, Rig, Settings, eventually, free_port};

const CANARY: &str = "CANARY";
const WEBHOOK: &str = "/services/T0/CANARY-IN-PATH?key=a@CANARY-IN-QUERY";

/// Each sink with URLs for this address.
fn urls(address: &str) -> Vec<(&'static str, String)> {
    vec![
        ("http", format!("http://CANARY:CANARY@{address}/hook")),
        ("http", format!("http://{address}{WEBHOOK}")),
        ("http", format!("https://{address}/CANARY/{{tokens[1]}}")),
        (
            "clickhouse",
            format!("http://{address}/?user=me@shop&password=x@CANARY"),
        ),
        (
            "elasticsearch",
            format!("http://CANARY:CANARY@{address}/CANARY"),
        ),
        (
            "postgres",
            format!("postgres://{address}/app?user=me@shop&password=CANARY"),
        ),
        (
            "postgres",
            format!("postgres://me:CANARY/a?CANARY@CANARY@{address},{address}/app"),
        ),
        ("mqtt", format!("ws://{address}/CANARY?token=a@CANARY")),
        ("object_store", format!("http://u:CANARY@{address}/CANARY")),
    ]
}

fn settings(rig: &Rig, sink: &str, url: &str) -> Settings {
    let mut settings = rig.settings();
    settings
        .unset("sink")
        .set("sink.type", sink)
        .set("logging.filter", "trace");
    let keys = match sink {
        "clickhouse" | "postgres" => vec![("url", url), ("table", "t")],
        "elasticsearch" => vec![("url", url), ("index", "i")],
        "object_store" => vec![
            ("url", "s3://events"),
            ("endpoint", url),
            ("access_key_id", "made-up"),
            ("secret_access_key_env", "MADE_UP_KEY"),
        ],
        _ => vec![("url", url)],
    };
    for (key, value) in keys {
        settings.set(&format!("sink.{sink}.{key}"), value);
    }
    settings
}

fn start(settings: &Settings) -> Daemon {
    Daemon::start(settings, &[("MADE_UP_KEY", "made-up")])
}

/// Searches everything that the daemon and the commands show.
async fn assert_silent(daemon: &mut Daemon, settings: &Settings) {
    let mut outputs = vec![
        daemon.readiness().await.unwrap().body,
        daemon.status(&[]).await.1,
        daemon.status(&["--format", "json"]).await.1,
        daemon.page().await,
        daemon.metrics_text().await.unwrap(),
        daemon.log(),
    ];
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("jetsink.toml"), settings.text()).unwrap();
    fs::write(folder.path().join("body"), "{}").unwrap();
    let commands: [&[&str]; 4] = [
        &["check", "--connect"],
        &["show-config"],
        &["show-config", "--format", "json"],
        &["explain", "--subject", "src.a", "--payload", "body"],
    ];
    for words in commands {
        let command = Jetsink::new()
            .args(words)
            .config("jetsink.toml")
            .dir(&folder);
        let output = command.env("MADE_UP_KEY", "made-up").run().await;
        assert!(!output.out.is_empty(), "{words:?}: {output:?}");
        outputs.push(output.combined());
    }
    for output in outputs {
        assert!(!output.is_empty(), "{}", settings.text());
        let shown: Vec<_> = output
            .lines()
            .filter(|line| line.to_uppercase().contains(CANARY))
            .collect();
        assert_eq!(shown, [""; 0], "{}", settings.text());
    }
}

/// Each sink fails at this address.
async fn assert_silent_while_down(address: &str) {
    let one = async |(sink, url): (&str, String)| {
        let rig = Rig::start().await;
        rig.client.publish("src.a", "{}").await;
        let settings = settings(&rig, sink, &url);
        let mut daemon = start(&settings);
        daemon.not_ready_because("sink_down").await;
        assert_silent(&mut daemon, &settings).await;
    };
    join_all(urls(address).into_iter().map(one)).await;
}

#[tokio::test]
async fn a_destination_that_refuses_connections() {
    assert_silent_while_down(&format!("127.0.0.1:{}", free_port())).await;
}

#[tokio::test]
async fn a_destination_that_redirects_to_a_similar_url() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| {
        let location = request.target.replace("/services/", "/v2/");
        (StatusCode::MOVED_PERMANENTLY, [(LOCATION, location)]).into_response()
    });
    assert_silent_while_down(&format!("127.0.0.1:{}", endpoint.port())).await;
}

#[tokio::test]
async fn an_endpoint_that_quotes_its_url_in_a_refusal() {
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    endpoint.answer(|request| {
        (
            StatusCode::BAD_REQUEST,
            format!("cannot POST {}", request.target),
        )
            .into_response()
    });
    let settings = settings(
        &rig,
        "http",
        &format!("http://127.0.0.1:{}{WEBHOOK}", endpoint.port()),
    );
    rig.client.publish("src.a", "{}").await;
    let mut daemon = start(&settings);
    let first = async || {
        rig.client
            .messages("DLQ")
            .await
            .pop()
            .ok_or_else(|| daemon.log())
    };
    let letter = eventually("there is a dead letter", first)
        .await
        .json()
        .to_string();
    assert!(
        letter.contains("cannot POST [redacted]") && !letter.contains(CANARY),
        "{letter}"
    );
    assert_silent(&mut daemon, &settings).await;
}

#[tokio::test]
async fn no_secret_reaches_the_record_in_the_durable() {
    let rig = Rig::start().await;
    let mut sinks = urls("127.0.0.1:1");
    sinks.push(("exec", String::new()));
    for (number, (sink, url)) in sinks.into_iter().enumerate() {
        // Only a derived name gets a digest of the address.
        let durable = format!("{sink}-{number:012}");
        let mut settings = settings(&rig, sink, &url);
        if sink == "exec" {
            let command = vec!["KEY=CANARY", "--token", "CANARY"];
            settings
                .unset("sink.exec.url")
                .set("sink.exec.command", command);
        }
        let rule = "[{ when = 'headers.Key == \"CANARY\"', set.'payload.a?' = '\"CANARY\"' }, {}]";
        settings
            .set("transform.rules", rule.parse::<toml::Value>().unwrap())
            .set("dead_letter.include_payload", true)
            .set("consumer.durable", durable.as_str());
        let apply = Jetsink::line("consumer apply --yes").env("MADE_UP_KEY", CANARY);
        apply.run_with(&settings).await.assert_success();
        let config = rig.client.consumer_info("SRC", &durable).await["config"].to_string();
        assert!(config.contains("payload.a"), "{config}");
        assert!(!config.to_uppercase().contains(CANARY), "{config}");
    }
}
