//! Runs the commands of docs/guides/dead-letters.md with the real `nats` command, if it is installed.

use async_nats::ConnectOptions;
use jetsink_base::reason::{ReasonCode, Stage};
use jetsink_dead_letter::Format;
use jetsink_harness::{
    Client, CommandOutput, Jetsink, RigPlan, Server, ServerPlan, dlq, eventually, letter,
};
use jetsink_message::envelope::builder::envelope;
use serde_json::json;

/// The beginning of each command, and a text that its output must contain.
const SHOWS: [(&str, &str); 4] = [
    ("nats sub dlq.orders", "Jetsink-Reason: payload_too_large"),
    (
        "nats stream get ORDERS_DLQ 1 --json | jq -r .data | base64 -d | jq '{",
        "\"reason\": \"payload_too_large\"",
    ),
    (
        "nats stream get ORDERS_DLQ 1 --json | jq -r .data | base64 -d | jq -r .payload_base64",
        "{\"order\":1}",
    ),
    ("nats stream rmm ORDERS_DLQ 1", ""),
];

async fn shell(server: &Server, line: &str) -> CommandOutput {
    let shell = Jetsink::shell(line).env("NATS_URL", server.url());
    shell.run().await
}

/// The lines of the page that begin with `nats `.
fn commands() -> Vec<&'static str> {
    let page = include_str!("../../../docs/guides/dead-letters.md");
    let (_, own) = page.split_once("\n## With the nats command\n").unwrap();
    own.lines()
        .filter(|line| line.starts_with("nats "))
        .collect()
}

#[tokio::test]
async fn every_command_of_the_page_shows_what_it_promises() {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"], "retention": "limits", "storage": "file",
                         "num_replicas": 1, "discard": "old" });
    client.create_stream(&stream).await;
    client
        .create_consumer(
            "ORDERS",
            &json!({ "durable_name": "sink", "ack_policy": "explicit" }),
        )
        .await;
    dlq(
        &server,
        &["init", "--stream", "ORDERS_DLQ", "--subject", "dlq.orders"],
    )
    .await
    .assert_success();
    let own = |number: u64| {
        let body = format!("{{\"order\":{number}}}");
        let own = envelope(number).subject("orders.new").payload(body).build();
        letter(
            &own,
            (Stage::Size, ReasonCode::PayloadTooLarge),
            Format::Json,
            65_536,
        )
    };
    client
        .store_parts("dlq.orders", (1..=3).flat_map(own).collect())
        .await;
    let mut number = 3;
    for line in commands() {
        let (_, expected) = SHOWS
            .iter()
            .find(|(begins, _)| line.starts_with(begins))
            .unwrap_or_else(|| panic!("{line}"));
        let output = if line == "nats sub dlq.orders" {
            let line = format!("{line} --count 1");
            let watching = shell(&server, &line);
            let publishing = eventually("the nats command receives a letter", async || {
                number += 1;
                client.store_parts("dlq.orders", own(number)).await;
                Err::<(), _>(String::new())
            });
            tokio::select! {
                output = watching => output,
                () = publishing => panic!("{line} saw nothing"),
            }
        } else {
            shell(&server, line).await
        };
        let text = output.combined();
        assert_eq!(output.code, Some(0), "{line}: {text}");
        assert!(
            text.contains(expected),
            "{line} does not show {expected}: {text}"
        );
    }
    assert!(
        client.message("ORDERS_DLQ", 1).await.is_none(),
        "rmm has removed it"
    );
}

#[tokio::test]
async fn the_printed_command_makes_the_stream_that_init_makes() {
    let server = Server::start(&ServerPlan::default()).await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    for flags in [
        &["--max-bytes", "100 MiB"][..],
        &[
            "--max-age",
            "36h",
            "--max-bytes",
            "1 GiB",
            "--duplicate-window",
            "90s",
        ],
    ] {
        let made = |print: &'static [&'static str]| {
            [
                &[
                    "init",
                    "--stream",
                    "D",
                    "--subject",
                    "d.orders",
                    "--subject",
                    "d.x",
                ],
                flags,
                print,
            ]
            .concat()
        };
        dlq(&server, &made(&[])).await.assert_success();
        let by_init = client.stream_info("D").await["config"].clone();
        client
            .api("STREAM.DELETE.D", &serde_json::Value::Null)
            .await;
        let printed = dlq(&server, &made(&["--print"]))
            .await
            .assert_success()
            .text();
        let output = shell(&server, &printed).await;
        assert_eq!(output.code, Some(0), "{printed}{}", output.err);
        let mut by_command = client.stream_info("D").await["config"].clone();
        // The nats command also sends empty values, which change nothing.
        by_command["metadata"] = by_init["metadata"].clone();
        assert_eq!(by_command, by_init, "{printed}");
        client
            .api("STREAM.DELETE.D", &serde_json::Value::Null)
            .await;
    }
}

#[tokio::test]
async fn the_printed_commands_make_the_stream_and_durable_of_advisories_that_init_makes() {
    let rig = RigPlan::default().start().await;
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, rig.settings().text()).unwrap();
    let words = ["init", "-c", file.to_str().unwrap()];
    let made = dlq(&rig.server, &words).await.assert_success();
    assert!(
        made.text().contains("created stream advisories-SRC-w"),
        "{}",
        made.text()
    );
    let look = async || {
        let mut stream = rig.client.stream_info("advisories-SRC-w").await["config"].clone();
        let mut durable = rig
            .client
            .consumer_info("advisories-SRC-w", "jetsink-SRC-w")
            .await["config"]
            .clone();
        // The nats command also sends empty values, which change nothing.
        for field in ["metadata", "pause_until"] {
            stream.as_object_mut().unwrap().remove(field);
            durable.as_object_mut().unwrap().remove(field);
        }
        (stream, durable)
    };
    let by_init = look().await;
    rig.client
        .api("STREAM.DELETE.advisories-SRC-w", &serde_json::Value::Null)
        .await;
    let printed = dlq(&rig.server, &[&words[..], &["--print"]].concat())
        .await
        .assert_success()
        .text();
    let lines = printed.lines().collect::<Vec<_>>();
    assert_eq!(lines.len(), 3, "{printed}");
    for line in lines.iter().skip(1) {
        let output = shell(&rig.server, line).await;
        assert_eq!(output.code, Some(0), "{line}{}", output.err);
    }
    assert_eq!(look().await, by_init, "{printed}");
    let without = dlq(
        &rig.server,
        &[&words[..], &["--print", "--without-advisories"]].concat(),
    )
    .await
    .assert_success()
    .text();
    assert_eq!(without.lines().count(), 1, "{without}");
}
