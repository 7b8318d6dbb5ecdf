//! Stream, archive, new stream: the same messages, each once, also if the restore is killed.

use async_nats::{ConnectOptions, HeaderMap};
use jetsink_harness::servers::Bucket;
use jetsink_harness::shell::Shell;
use jetsink_harness::{
    Client, Server, ServerKind, ServerPlan, Stored, ensure, eventually_promptly, number_from_env,
};
use rustix::process::Signal;
use serde_json::json;

use super::write_config;

const MESSAGES_PER_KILL: u64 = 100;
const DEFAULT_FILES: &str = "[sink.file]\ndirectory = 'archive'";
const SIGNED_BODY: &str = "{\n  \"signed\": true\n}\n";
const SIGNATURES: &str = "[message_authenticity]\nenabled = true\nunmatched_subject_action = 'allow'\n\
    [[message_authenticity.rules]]\nsubject = 'orders.signed'\nalgorithm = 'ed25519'\n\
    key_id = 'shop'\nkey_file = 'shop.pub'\n";

/// Publishes a signed message, and then `count` messages that the seed chooses.
async fn publish_seeded(shell: &Shell, count: u64) {
    std::fs::write(shell.path("body"), SIGNED_BODY).unwrap();
    let keygen =
        "jetsink keygen --algorithm ed25519 --key-id shop --output shop.key --public shop.pub";
    shell.run(keygen).await.assert_success();
    let sign = "jetsink sign --algorithm ed25519 --key-id shop --key-file shop.key \
        --subject orders.signed -H 'Nats-Msg-Id: signed-1' --payload body --format lines";
    let mut headers = HeaderMap::new();
    for line in shell.run(sign).await.assert_success().text().lines() {
        let (name, value) = line.split_once(':').unwrap();
        headers.insert(name, value.trim());
    }
    headers.insert("Nats-Msg-Id", "signed-1");
    let client = &shell.client;
    client
        .publish_with("orders.signed", headers, SIGNED_BODY)
        .await;

    let mut state = number_from_env("JETSINK_SEED", 1_u64);
    println!("JETSINK_SEED={state}");
    for number in 0..count {
        state = state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        let body = match (state >> 33) % 6 {
            0 => Vec::new(),
            1 => [&b"\xff\x00\r\n"[..], &state.to_be_bytes()].concat(),
            2 => format!(" {{\r\n\t\"n\": {number}.10\n}}\n").into_bytes(),
            3 => format!("text \u{2028} \"{number}\"").into_bytes(),
            4 => {
                br#"{"_nats_sinks":{"payload_encoding":"utf-8","sha256":""},"payload":""}"#.to_vec()
            }
            _ => format!("{{\"n\":{number}}}").into_bytes(),
        };
        let mut headers = HeaderMap::new();
        if (state >> 40) % 2 == 1 {
            for value in ["z", "\"é\"", "a", "z"] {
                headers.append("Tag", value);
            }
            headers.append("tag", "lower");
        }
        client
            .publish_with(&format!("orders.{}", (state >> 50) % 3), headers, body)
            .await;
    }
}

/// Subject, body, and the headers that are neither commands nor from jetsink, ordered by name.
fn essence(message: &Stored) -> (&str, &[u8], Vec<&str>) {
    let is_ordinary = |line: &&str| {
        line.starts_with("Nats-Sinks-")
            || !(line.starts_with("Nats-") || line.starts_with("Jetsink-"))
    };
    let lines = message.headers.lines().filter(|line| line.contains(':'));
    let mut lines: Vec<_> = lines.filter(is_ordinary).collect();
    lines.sort_by_key(|line| line.split(':').next());
    (&message.subject, &message.payload, lines)
}

async fn round_trip(kind: ServerKind, sink: &str) {
    let kills = number_from_env("JETSINK_KILLS", 2_u64);
    let shell = Shell::new(ServerKind::New).await;
    let source = json!({ "name": "ORDERS", "subjects": ["orders.>"], "allow_rollup_hdrs": true });
    shell.client.update_stream(&source).await;
    publish_seeded(&shell, (kills + 1) * MESSAGES_PER_KILL).await;
    write_config(&shell, "archive", &format!("{sink}\n{SIGNATURES}"));
    let archive = "jetsink run -c archive.toml --until-end";
    shell.run(archive).await.assert_success();
    let mut originals = shell.client.messages("ORDERS").await;
    let mut rollup = HeaderMap::new();
    rollup.insert("Nats-Rollup", "all");
    shell.client.publish_with("orders.0", rollup, "last").await;
    shell.run(archive).await.assert_success();
    originals.extend(shell.client.messages("ORDERS").await);

    let plan = ServerPlan {
        kind,
        ..ServerPlan::default()
    };
    let other = Server::start(&plan).await;
    let client = Client::connect(&other, ConnectOptions::new()).await;
    // The duplicate window is too short to hide a message that is published again.
    let target = json!({ "name": "COPY", "subjects": ["orders.>"], "allow_rollup_hdrs": true,
                         "duplicate_window": 100_000_000 });
    client.create_stream(&target).await;
    let url = other.url();
    let restore = format!("exec jetsink restore -c archive.toml --server {url} --to COPY --yes");
    let stored = async || client.stream_info("COPY").await["state"]["last_seq"].as_u64();
    for _ in 0..kills {
        let before = stored().await;
        if before == u64::try_from(originals.len()).ok() {
            // The previous kill came after the last publish.
            break;
        }
        let job = shell.start(&format!("{restore} --rate 200"));
        eventually_promptly("the restore continues", async || {
            let now = stored().await;
            ensure(now > before, format!("{now:?}"))
        })
        .await;
        job.signal(Signal::KILL);
        if job.ends().await.code == Some(0) {
            // Only on a machine that is too slow to kill it in time.
            break;
        }
    }
    let ran = shell.run(&restore).await.assert_success();
    assert!(!ran.err.contains("warning"), "{}", ran.err);

    let copies = client.messages("COPY").await;
    assert_eq!(copies.len(), originals.len());
    for (copy, original) in copies.iter().zip(&originals) {
        assert_eq!(essence(copy), essence(original));
        assert_eq!(copy.header("Nats-Rollup"), None);
        assert_eq!(copy.header("Jetsink-Original-Stream"), Some("ORDERS"));
        let sequence = copy.header("Jetsink-Original-Stream-Sequence");
        assert_eq!(sequence, Some(original.sequence.to_string().as_str()));
    }
    let text = std::fs::read_to_string(shell.path("archive.toml")).unwrap();
    std::fs::write(
        shell.path("copy.toml"),
        text.replace(&shell.server.url(), &url),
    )
    .unwrap();
    assert_eq!(copies[0].subject, "orders.signed");
    let verify = "jetsink verify -c copy.toml --stream COPY --sequence 1";
    shell.run(verify).await.assert_success();
}

#[tokio::test]
async fn through_parquet_in_a_bucket() {
    let bucket = Bucket::start().await;
    let sink = format!(
        "delivery = {{ linger = '0s', batch_size = 70 }}\n[sink]\ntype = 'object_store'\n\
         [sink.object_store]\nurl = 's3://events/orders'\nformat = 'parquet'\n\
         partition = 'subject'\nendpoint = {:?}\naccess_key_id = 'jetsink'\n\
         secret_access_key_file = {:?}",
        bucket.endpoint(),
        bucket.key()
    );
    round_trip(ServerKind::New, &sink).await;
}

#[tokio::test]
async fn through_text_envelopes_in_files_into_an_old_server() {
    let sink = "[sink.file]\ndirectory = 'archive'\npayload_mode = 'text_envelope'\n\
                partition = 'subject'\ncompression = 'zstd'";
    round_trip(ServerKind::Old, sink).await;
}

#[tokio::test]
async fn through_files_with_default_settings() {
    round_trip(ServerKind::New, DEFAULT_FILES).await;
}

#[tokio::test]
async fn an_object_store_returns_with_its_json_files() {
    let mut shell = Shell::new(ServerKind::New).await;
    let files = [("pretty.json", SIGNED_BODY), ("compact.json", "{}")];
    shell.run("nats object add files").await.assert_success();
    for (name, content) in files {
        std::fs::write(shell.path(name), content).unwrap();
        shell
            .run(&format!("nats object put files {name} --force"))
            .await
            .assert_success();
    }
    shell
        .run("jetsink export --stream OBJ_files -o archive.ndjson")
        .await
        .assert_success();
    shell.lose_cluster().await;
    let restore =
        "nats object add files && jetsink restore --from archive.ndjson --to OBJ_files --yes";
    shell.run(restore).await.assert_success();
    for (name, content) in files {
        shell
            .run(&format!(
                "nats object get files {name} --output got --force"
            ))
            .await
            .assert_success();
        assert_eq!(std::fs::read_to_string(shell.path("got")).unwrap(), content);
    }
}
