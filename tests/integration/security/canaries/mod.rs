//! What is secret stays secret: no key, no signature and no payload value in a log at debug level, in a metric, in the health
//! page, or in a dead letter outside the fields that carry body and headers themselves.

mod urls;

use std::fs::{self, File};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::{join, join_all};
use jetsink_harness::gate::gate_settings;
use jetsink_harness::{
    Daemon, Jetsink, RawClient, RigPlan, Server, ServerPlan, ensure, eventually,
};
use serde_json::{Value, json};

const PAYLOAD: &str = "CANARY-PAYLOAD";
const HEADER: &str = "CANARY-HEADER";
const KEY: &[u8] = b"CANARY-KEY-CANARY-KEY-CANARY-KEY";
const SIGNATURE: &[u8] = b"CANARY-SIGNATURE-CANARY-SIGNATUR";

/// Subject, header lines and body of messages. Each fails in another way, except the last one.
fn messages() -> Vec<(&'static str, String, String)> {
    let signature = STANDARD.encode(SIGNATURE);
    let signed = format!(
        "Nats-Sinks-Authenticity-Algorithm: hmac-sha256\r\nNats-Sinks-Authenticity-Key-Id: k1\r\n\
         Nats-Sinks-Authenticity-Signature: {signature}\r\n"
    );
    let body = format!("{{\"id\":\"{PAYLOAD}\"}}");
    let mission = |value: &str| format!("Nats-Sinks-Mission-Metadata: {value}\r\n");
    let labels = |value: &str| format!("Nats-Sinks-Security-Labels: {value}\r\n");
    vec![
        ("src.signed.a", signed.clone(), body.clone()),
        ("src.signed.a", signed.replace("k1", HEADER), body.clone()),
        (
            "src.signed.a",
            signed.replace("hmac-sha256", HEADER),
            body.clone(),
        ),
        ("src.signed.a", format!("{signed}{signed}"), body.clone()),
        ("src.open.schema", String::new(), body.clone()),
        ("src.open.schema", String::new(), format!("{{{PAYLOAD}")),
        (
            "src.open.encrypted",
            String::new(),
            format!("{{\"_nats_sinks_encryption\":\"{PAYLOAD}\"}}"),
        ),
        ("src.open.plain", String::new(), PAYLOAD.repeat(150)),
        (
            "src.open.plain",
            mission(&format!("{{\"{HEADER}\":1,\"{HEADER}\":2}}")),
            body.clone(),
        ),
        (
            "src.open.plain",
            labels(&format!("{{\"{HEADER}\":\"{HEADER}\"}}")),
            body.clone(),
        ),
        (
            "src.open.plain",
            labels(&format!("{{\"classification\":\"{HEADER}\"}}")),
            body.clone(),
        ),
        (
            "src.open.plain",
            format!("X-A: {}\r\n", HEADER.repeat(40)),
            body.clone(),
        ),
        (
            "src.open.labels",
            format!("Nats-Sinks-Labels: {HEADER}\r\n"),
            body.clone(),
        ),
        (
            "src.open.mission",
            mission(&format!("{{\"{HEADER}\":\"{HEADER}\"}}")),
            body.clone(),
        ),
        // async-nats cannot read a header line without a colon: its connection ends.
        ("src.open.plain", format!("X-A {HEADER}\r\n"), body.clone()),
        // Only this message is stored.
        ("src.open.plain", format!("X-A: {HEADER}\r\n"), body),
    ]
}

#[tokio::test]
async fn neither_logs_nor_metrics_nor_dead_letters_tell_what_is_secret() {
    let rig = RigPlan::redelivering().start().await;
    let mut raw = RawClient::connect(&rig.server).await;
    for (subject, lines, body) in messages() {
        raw.publish_with_block(
            subject,
            format!("NATS/1.0\r\n{lines}\r\n").as_bytes(),
            body.as_bytes(),
        )
        .await;
    }
    let mut settings = gate_settings(&rig);
    settings
        .set("logging.filter", "debug")
        .set("delivery.crash_limit", 10);
    let mut daemon = Daemon::start(&settings, &[("TEST_SIGNING_KEY", &STANDARD.encode(KEY))]);
    daemon.ready().await;
    rig.drained().await;
    assert_eq!(
        rig.dead_letters().await,
        (1..16).collect::<Vec<_>>(),
        "every message failed but the last"
    );

    let (log, metrics) = (daemon.log(), daemon.metrics_text().await.unwrap());
    assert!(log.contains("DEBUG"), "the log is at debug level");
    let health = daemon.readiness().await.unwrap().body;
    let (key, signature) = (STANDARD.encode(KEY), STANDARD.encode(SIGNATURE));
    let everything = [
        PAYLOAD,
        HEADER,
        &key,
        &signature,
        "CANARY-KEY",
        "CANARY-SIGNATURE",
    ];
    for (place, text) in [("log", &log), ("metrics", &metrics), ("health", &health)] {
        for canary in everything {
            assert!(!text.contains(canary), "{place} holds {canary}:\n{text}");
        }
    }
    for letter in rig.client.messages("DLQ").await {
        let mut record = letter.json();
        let whole = record.to_string();
        for canary in [&key, &signature, "CANARY-KEY", "CANARY-SIGNATURE"] {
            assert!(
                !whole.contains(canary) && !letter.headers.contains(canary),
                "{canary} in {whole}"
            );
        }
        // These fields carry the original. No other field may quote it.
        record.as_object_mut().unwrap().retain(|name, _| {
            ![
                "payload_base64",
                "headers",
                "headers_base64",
                "labels",
                "mission_metadata",
                "security_labels",
            ]
            .contains(&name.as_str())
        });
        let facts = record.to_string();
        for canary in [PAYLOAD, HEADER] {
            assert!(
                !facts.contains(canary) && !letter.headers.contains(canary),
                "{canary} in {facts}"
            );
        }
    }
    daemon.stop().await;
}

/// Fields of a context of the nats command that hold text.
const FIELDS: [&str; 19] = [
    "description",
    "url",
    "socks_proxy",
    "token",
    "user",
    "password",
    "creds",
    "nkey",
    "cert",
    "key",
    "ca",
    "nsc",
    "jetstream_domain",
    "jetstream_api_prefix",
    "jetstream_event_prefix",
    "inbox_prefix",
    "user_jwt",
    "user_seed",
    "windows_cert_store",
];

const COMMANDS: [&[&str]; 8] = [
    &["check"],
    &["check", "--connect"],
    &["show-config"],
    &["permissions"],
    &["consumer", "show"],
    &["consumer", "plan"],
    &["dlq", "ls"],
    &["run"],
];

/// Everything that a command writes until it ends. `run` does not end when its authentication
/// fails, so it is killed after its third attempt.
async fn written(words: &[&str], folder: &Path) -> String {
    let log = File::create(folder.join("log")).unwrap();
    let mut running = Jetsink::new()
        .args(words)
        .config("jetsink.toml")
        .dir(folder)
        .env("XDG_CONFIG_HOME", folder)
        .stdout(log.try_clone().unwrap())
        .stderr(log)
        .spawn();
    eventually("the command ends or tries again", async || {
        let has_ended = running.try_wait().unwrap().is_some();
        let log = fs::read_to_string(folder.join("log")).unwrap();
        let attempts = log.matches("jetsink cannot pull messages").count();
        ensure(has_ended || attempts >= 3, &log).map(|()| log)
    })
    .await
}

/// Keys of `[nats]` that say where a secret is. The test puts the secret itself there, as an operator may do by mistake.
const PLACES: [&str; 5] = [
    "user = \"u\"\npassword_credential",
    "token_env",
    "nkey_seed_file",
    "credentials_file",
    "tls.certificate_file = \"/dev/null\"\ntls.key_file",
];

/// The server refuses every authentication, so that each command reports how it has tried to authenticate.
#[tokio::test]
async fn no_command_shows_a_secret_whatever_field_it_stands_in() {
    let extra = "authorization { user: test, password: test }".to_owned();
    let server = Server::start(&ServerPlan {
        extra,
        ..ServerPlan::default()
    })
    .await;
    let seed = format!("SU{}", "CANARY".repeat(9));
    let embedded = format!("data:;base64,{}", STANDARD.encode(&seed));
    let url = format!("nats://u:CANARY@127.0.0.1:{}", server.port());
    let forms = [&*seed, &url, "CANARY-TOKEN", &embedded];
    let one = async |nats: String, context: Value| {
        let folder = tempfile::tempdir().unwrap();
        let contexts = folder.path().join("nats/context");
        fs::create_dir_all(&contexts).unwrap();
        fs::write(contexts.join("one.json"), context.to_string()).unwrap();
        fs::write(
            folder.path().join("jetsink.toml"),
            format!("{REST}\n[nats]\n{nats}\n"),
        )
        .unwrap();
        for words in COMMANDS {
            let text = written(words, folder.path()).await;
            for canary in ["CANARY", embedded.split_at(30).0.split_at(13).1] {
                assert!(
                    !text.contains(canary),
                    "{words:?} with {nats} and {context} shows it:\n{text}"
                );
            }
        }
    };
    let contexts = FIELDS
        .iter()
        .zip(forms.iter().cycle())
        .map(|(field, form)| {
            let mut context = json!({ "url": server.url() });
            context[field] = (*form).into();
            one("context = \"one\"".into(), context)
        });
    let places = PLACES.iter().map(|key| {
        one(
            format!("servers = [\"{}\"]\n{key} = \"CANARY-TOKEN\"", server.url()),
            Value::Null,
        )
    });
    join(join_all(contexts), join_all(places)).await;
}

const REST: &str = r#"
consumer = { stream = "SRC", durable = "w" }
dead_letter = { subject = "dlq.src", stream = "DLQ" }
sink = { type = "file", file = { directory = "sink" } }
logging = { filter = "debug" }
"#;
