//! The object_store sink with a second S3 server and with Azure. The sink takes addresses and keys
//! from environment variables, so the conformance suite runs in a child process that has them.

use std::cell::Cell;
use std::env;
use std::process::Stdio;

use futures_util::TryStreamExt as _;
use jetsink_conformance::{self as conformance, Rig};
use jetsink_harness::{DEADLINE, clean_command, eventually, free_port, request};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_kit::conformance::{EPOCH, large_message, message};
use jetsink_sinks_object_store::ObjectStoreSettings;
use object_store::{ObjectStore as _, ObjectStoreExt as _, parse_url_opts};
use serde_json::{Deserializer, Value};
use tokio::process::Command;
use tokio::runtime::Handle;
use tokio::task::block_in_place;

/// The variable with the URL of the bucket.
const BUCKET: &str = "JETSINK_TEST_BUCKET";

/// Starts the server of this name, creates its bucket with a request, and runs the test again with the variables.
#[expect(clippy::future_not_send, reason = "each test has a thread of its own")]
async fn conforms_at(
    tool: &str,
    test: &str,
    bucket: &str,
    port: u16,
    create: &str,
    variables: &[(&str, &str)],
) {
    if let Ok(bucket) = env::var(BUCKET) {
        return conforms(&bucket).await;
    }
    let mut server = Command::from(clean_command(jetsink_harness::tool(tool)));
    server
        .arg(port.to_string())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    let _server = server.spawn().unwrap();
    eventually("the server creates a bucket", async || {
        match request(port, create, "", DEADLINE).await? {
            (200 | 201, _) => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    run_in_child_process(test, bucket, variables).await;
}

async fn run_in_child_process(test: &str, bucket: &str, variables: &[(&str, &str)]) {
    let mut suite = Command::from(clean_command(env::current_exe().unwrap()));
    suite
        .args(["--exact", test])
        .env(BUCKET, bucket)
        .envs(variables.iter().copied())
        .kill_on_drop(true);
    let output = suite.output().await.unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}");
    // A name that matches no test would succeed too.
    assert!(report.contains(" 1 passed;"), "{report}");
}

#[expect(clippy::future_not_send, reason = "each test has a thread of its own")]
async fn conforms(bucket: &str) {
    rustls::crypto::aws_lc_rs::default_provider()
        .install_default()
        .unwrap();
    let part = Cell::new(0);
    conformance::run(async || {
        part.set(part.get() + 1);
        let url = format!("{bucket}/{}", part.get());
        let settings = format!("url = {url:?}\nformat = \"ndjson\"\npayload_mode = \"json_only\"");
        let settings: ObjectStoreSettings = toml::from_str(&settings).unwrap();
        let sink = settings
            .open(&SourceNames::shared("ORDERS", "sink"))
            .await
            .unwrap();
        sink.memory().note_stream(EPOCH - 1, None, None).await;
        let runtime = Handle::current();
        Rig {
            sink,
            stored: Box::new(move || block_in_place(|| runtime.block_on(stored(&url)))),
            ordered: false,
            refused: Some(Envelope {
                payload: "no JSON".into(),
                ..message(3)
            }),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}

/// The stream sequences in all objects of a folder.
async fn stored(url: &str) -> Vec<u64> {
    let (store, folder) = parse_url_opts(&url.parse().unwrap(), env::vars()).unwrap();
    let objects: Vec<_> = store.list(Some(&folder)).try_collect().await.unwrap();
    let mut sequences = Vec::new();
    for object in objects {
        let lines = store
            .get(&object.location)
            .await
            .unwrap()
            .bytes()
            .await
            .unwrap();
        let records = Deserializer::from_slice(&lines).into_iter::<Value>();
        sequences
            .extend(records.map(|record| record.unwrap()["stream_sequence"].as_u64().unwrap()));
    }
    sequences
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sink_conforms_at_another_s3_server() {
    let port = free_port();
    let variables = [
        ("AWS_ENDPOINT", &*format!("http://127.0.0.1:{port}")),
        ("AWS_ALLOW_HTTP", "true"),
        ("AWS_ACCESS_KEY_ID", "jetsink"),
        ("AWS_SECRET_ACCESS_KEY", "any"),
    ];
    let test = "sinks::object_store::providers::the_sink_conforms_at_another_s3_server";
    conforms_at("moto", test, "s3://events", port, "PUT /events", &variables).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sink_conforms_at_azure() {
    let port = free_port();
    // Each Azurite has this account and this key. The request is signed with it until 2099.
    let create = "PUT /devstoreaccount1/events?restype=container&sv=2021-08-06&ss=b&srt=c&sp=c&se=2099-01-01\
                  &sig=zJMhJi%2FptmuecC%2FNAXMWIQOJDBDqL0LVilz9y07GrKY%3D";
    let key =
        "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw==";
    let variables = [
        (
            "AZURE_STORAGE_ENDPOINT",
            &*format!("http://127.0.0.1:{port}/devstoreaccount1"),
        ),
        ("AZURE_ALLOW_HTTP", "true"),
        ("AZURE_STORAGE_ACCOUNT_NAME", "devstoreaccount1"),
        ("AZURE_STORAGE_ACCOUNT_KEY", key),
    ];
    conforms_at(
        "azurite",
        "sinks::object_store::providers::the_sink_conforms_at_azure",
        "az://events",
        port,
        create,
        &variables,
    )
    .await;
}

mod nightly {
    use std::{env, fs};

    use jetsink_harness::servers::Bucket;

    use super::{BUCKET, conforms, run_in_child_process};

    #[tokio::test(flavor = "multi_thread")]
    async fn the_sink_conforms_at_the_chosen_s3_server() {
        if let Ok(bucket) = env::var(BUCKET) {
            return conforms(&bucket).await;
        }
        let bucket = Bucket::start().await;
        let secret = fs::read_to_string(bucket.key()).unwrap();
        let variables = [
            ("AWS_ENDPOINT", &*bucket.endpoint()),
            ("AWS_ALLOW_HTTP", "true"),
            ("AWS_ACCESS_KEY_ID", "jetsink"),
            ("AWS_SECRET_ACCESS_KEY", &secret),
        ];
        let test =
            "sinks::object_store::providers::nightly::the_sink_conforms_at_the_chosen_s3_server";
        run_in_child_process(test, "s3://events", &variables).await;
    }
}
