//! Misspells each subject and field path of each recipe in the manual, and runs `check --connect`.

use std::fs;
use std::ops::Range;
use std::path::Path;

use async_nats::HeaderMap;
use futures_util::{StreamExt as _, stream};
use jetsink_harness::{Jetsink, Rig, Settings};
use jetsink_message::envelope::Metadata;
use jetsink_stages::authenticity::{
    Algorithm, AuthenticityHeaders, SignedField, SigningInput, SigningKey,
};
use regex::Regex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::blocks;
use super::transform::outcome_in;

/// The findings that say that a rule or path does not fit.
const CODES: [&str; 7] = [
    "rule_unreachable",
    "path_not_in_schema",
    "comparison_impossible",
    "sample_mismatch",
    "sample_missing",
    "filter_outside_stream",
    "filter_unmatched",
];

/// All recipes get the same messages, so a right one can reject some or leave their subjects out.
fn is_about_the_sample(complaint: &str) -> bool {
    complaint.contains("would be rejected") || complaint.contains("subjects, and no column")
}

/// The TOML blocks of the README and the manual that have something to misspell, with their pages.
fn recipes() -> Vec<(String, String)> {
    let project = Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["docs", "docs/guides", "docs/reference"];
    let entries = folders
        .iter()
        .flat_map(|folder| fs::read_dir(project.join(folder)).unwrap());
    let mut pages: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    pages.push(project.join("README.md"));
    pages.retain(|page| page.extension().is_some_and(|extension| extension == "md"));
    let mut recipes = Vec::new();
    for page in pages {
        let text = fs::read_to_string(&page).unwrap();
        // These recipes are parts of a rule, each for a payload of its own.
        let text = text.replace(super::transform_recipes::section(), "");
        let unindented: Vec<_> = text.lines().map(str::trim_start).collect();
        for block in blocks(&unindented.join("\n"), "toml") {
            if !block.contains("[[case]]") && !misspellings(block).is_empty() {
                recipes.push((page.display().to_string(), block.to_owned()));
            }
        }
    }
    recipes
}

/// Where each subject and field path stands, and its misspelt form.
fn misspellings(recipe: &str) -> Vec<(Range<usize>, String)> {
    let mut found = Vec::new();
    // The keys of `set` and the names of functions are no paths that jetsink reads.
    let paths = Regex::new(
        r#"\b(?:payload|item)(?:\.\w+|\[\*\])+(\(|" =)?|headers\["[\w-]+"\]|tokens\[\d\]"#,
    )
    .unwrap();
    for captures in paths.captures_iter(recipe) {
        let whole = captures.get(0).unwrap();
        let path = match captures.get(1).map(|end| end.as_str()) {
            Some("(") => whole.as_str().rsplit_once('.').unwrap().0,
            Some(_) => continue,
            None => whole.as_str(),
        };
        let (before, _) = recipe.split_at(whole.start());
        if before.ends_with("known_fields = [\"") || before.ends_with("mask_lost:") {
            // Those settings read no field.
            continue;
        }
        if path == "payload" {
            // A misspelt field of the message makes the configuration invalid, without a sample.
            continue;
        }
        let wrong = if path.starts_with("tokens") {
            "tokens[9]".to_owned()
        } else if path.starts_with("headers") {
            path.replace("\"]", "x\"]")
        } else {
            format!("{path}x")
        };
        found.push((whole.start()..whole.start() + path.len(), wrong));
    }
    let subjects = Regex::new(r#"(?:\bsubject = "[\w.]+\.>"|filter_subjects = \[.*?\])"#).unwrap();
    let quoted = Regex::new(r#""([^"]+)""#).unwrap();
    for key in subjects.find_iter(recipe) {
        for captures in quoted.captures_iter(key.as_str()) {
            let subject = captures.get(1).unwrap();
            let range = key.start() + subject.start()..key.start() + subject.end();
            found.push((range, subject.as_str().replacen('.', "x.", 1)));
        }
    }
    found
}

/// A server whose streams have messages that fit every recipe, and the files that recipes name.
struct Site {
    rig: Rig,
    /// Stands in for every destination.
    destination: String,
}

impl Site {
    async fn start() -> Self {
        let site = Self {
            rig: Rig::start().await,
            destination: refusing_server().await,
        };
        let signers = site.write_files().await;
        let order = json!({
            "id": 1, "source": "s", "type": "com.example.order.new", "time": "2026-01-01T00:00:00Z",
            "data": {}, "doc": {}, "total": 2000, "article": "a", "pieces": 1, "tenant": "t", "status": "paid",
            "customer": { "id": 1, "email": "e" }, "buyer": { "name": "n" }, "region": "eu",
            "order": { "id": 1, "total": 200, "customer": { "email": "e", "name": "n" }, "cards": [{ "number": 1 }] },
            "items": [{ "sku": "s", "count": 1, "price": 1 }], "placedAt": 1, "ts": 1, "paid": true,
            "tags": ["t"], "before": { "id": 1 }, "after": { "id": 1, "name": "n" },
            "celsius": 21.5, "amount": 1, "email": "e", "name": "n", "day": "2026-01-01", "cents": 1, "ref": "r", "skus": ["s"],
            "consent": true, "coupon": "c", "cart": "c", "articles": [{ "sku": "s", "pieces": 1 }],
            "__deleted": "false",
        });
        let change = json!({ "op": "c", "after": {
            "id": 1, "name": "n", "credit": 1.5, "born": "1990-05-17", "settings": {}, "photo": "aGk=", "tenant": "a",
        } });
        let with_op = |op: &str| {
            let mut order = order.clone();
            order["op"] = op.into();
            order.to_string().into_bytes()
        };
        let celsius = zstd::encode_all(&b"\x81\xa7celsius\x28"[..], 0).unwrap();
        let protobuf =
            b"\x08\x01\x12\x02\x08\x01\x18\x01\x20\x05\x2a\x03\x0a\x01n\x32\x01t".to_vec();
        for (stream, subjects) in [
            ("ORDERS", vec!["orders.>", "patients.>"]),
            ("KV_stock", vec!["$KV.stock.>"]),
            ("SENSORS", vec!["sensors.>"]),
            ("PROTOBUF", vec!["shop.>"]),
            ("DebeziumStream", vec!["crm.>"]),
        ] {
            let config = json!({ "name": stream, "subjects": subjects, "storage": "file" });
            site.rig.client.create_stream(&config).await;
        }
        let messages = [
            ("orders.new", with_op("u")),
            ("orders.paid", with_op("d")),
            ("orders.eu", with_op("u")),
            ("patients.new", with_op("u")),
            ("$KV.stock.a", with_op("u")),
            ("sensors.a", celsius),
            ("shop.a", protobuf),
            ("crm.public.customers", change.to_string().into_bytes()),
        ];
        for ((subject, body), signer) in messages.into_iter().zip(signers.iter().cycle()) {
            let headers = headers(subject, &body, signer);
            site.rig.client.publish_with(subject, headers, body).await;
        }
        site
    }

    /// Returns the keys that sign, with their ids.
    async fn write_files(&self) -> [(&'static str, SigningKey); 2] {
        let folder = self.rig.folder();
        for keygen in [
            "x25519 --output a.key --public archive-2027.pub",
            "x25519 --output b.key --public recovery.pub",
            "aes-256-gcm --output orders-1.key",
        ] {
            let (is_done, output) =
                outcome_in(folder, &format!("keygen --algorithm {keygen}")).await;
            assert!(is_done, "{output}");
        }
        for secret in ["hash.key", "postgres", "elasticsearch"] {
            fs::write(folder.join(secret), "made-up".repeat(5)).unwrap();
        }
        let schema = blocks(include_str!("../../../docs/guides/transform.md"), "proto")[0];
        fs::write(folder.join("order.proto"), schema).unwrap();
        ["producer-1", "producer-2"].map(|id| {
            let key = SigningKey::generate(Algorithm::Ed25519).unwrap();
            fs::write(folder.join(format!("{id}.pub")), key.public_text().unwrap()).unwrap();
            (id, key)
        })
    }

    /// The recipe as a whole configuration that names only this site.
    fn configuration(&self, recipe: &str) -> String {
        let hosts = Regex::new(r#"(://(?:\w+@)?)[^/"]+"#).unwrap();
        let text = hosts.replace_all(recipe, format!("${{1}}{}", self.destination));
        let text = text
            .replace("/etc/jetsink/", "")
            .replace("/run/secrets/", "");
        // The date in the example of a key rotation must not end this test.
        let text = text.replace("not_after = \"20", "not_after = \"21");
        let section = if text.starts_with("partition") {
            "[sink.file]\n"
        } else {
            ""
        };
        let mut settings = Settings::parse(&format!("{section}{text}"));
        let streams = [
            ("KV_stock", "KV_stock"),
            ("sensors.", "SENSORS"),
            ("protobuf", "PROTOBUF"),
            ("debezium", "DebeziumStream"),
        ];
        let stream = streams.iter().find(|(word, _)| recipe.contains(word));
        settings
            .unset("extends")
            .set("nats.servers", vec![self.rig.server.url()])
            .set("consumer.stream", stream.map_or("ORDERS", |(_, name)| name))
            .set("consumer.durable", "recipe")
            .set("consumer.mode", "create_if_missing")
            .set("dead_letter.subject", "dlq.recipe")
            .set("dead_letter.include_payload", false);
        if recipe.contains("message_authenticity") {
            settings.set("message_authenticity.enabled", true);
        }
        let sinks = Regex::new(r"\[sink\.(\w+)|sink = \{ type = .(\w+)").unwrap();
        let sink = sinks
            .captures(recipe)
            .and_then(|found| found.get(1).or_else(|| found.get(2)));
        let sink = sink.map_or("file", |name| name.as_str());
        settings.set("sink.type", sink);
        let database = format!("postgres://app@{}/shop", self.destination);
        let endpoint = format!("http://{}", self.destination);
        for (of_sink, key, value) in [
            ("file", "directory", "out"),
            ("sqlite", "path", "a.db"),
            ("sqlite", "table", "t"),
            ("postgres", "url", &database),
            ("postgres", "table", "t"),
            ("object_store", "url", "s3://events/orders"),
            ("object_store", "endpoint", &endpoint),
            ("object_store", "format", "parquet"),
        ] {
            if of_sink == sink && !recipe.contains(&format!("\n{key} = ")) {
                settings.set(&format!("sink.{sink}.{key}"), value);
            }
        }
        if recipe.contains("\nsql = ") {
            settings.unset(&format!("sink.{sink}.table"));
        }
        settings.text()
    }

    /// The texts of the findings with one of [`CODES`].
    async fn complaints(&self, number: usize, recipe: &str) -> Vec<String> {
        let file = format!("{number}.toml");
        fs::write(self.rig.folder().join(&file), self.configuration(recipe)).unwrap();
        let output = Jetsink::line("check --connect --format json")
            .config(file)
            .dir(self.rig.folder())
            .env("AWS_REGION", "eu-central-1")
            .env("AWS_ACCESS_KEY_ID", "made-up")
            .env("AWS_SECRET_ACCESS_KEY", "made-up")
            .run()
            .await;
        let report: Value = serde_json::from_slice(&output.out).unwrap_or_else(|_| {
            panic!("{recipe}\n{}", output.err);
        });
        let findings = report["findings"].as_array().unwrap().iter();
        findings
            .filter(|finding| CODES.iter().any(|code| finding["code"] == *code))
            .map(|finding| finding["seen"].as_str().unwrap().to_owned())
            .collect()
    }
}

fn headers(subject: &str, payload: &[u8], (key_id, key): &(&str, SigningKey)) -> HeaderMap {
    let mut headers = HeaderMap::new();
    for (name, value) in [
        ("ce-source", "s"),
        ("ce-id", "1"),
        ("ce-type", "com.example.order.new"),
        ("ce-time", "2026-01-01T00:00:00Z"),
        ("Authorization", "made-up"),
        ("Trace-Id", "t"),
        ("Content-Encoding", "zstd"),
    ] {
        headers.insert(name, value);
    }
    let input = SigningInput {
        subject,
        message_id: None,
        metadata: &Metadata::default(),
        payload,
    };
    let signature = key.sign(
        key_id,
        &[SignedField::Subject, SignedField::MessageId],
        &input,
    );
    for (name, value) in signature.headers(&AuthenticityHeaders::default()) {
        headers.insert(name, value);
    }
    headers
}

/// Refuses every client at once, so that no check waits for its destination. Returns its address.
async fn refusing_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            tokio::spawn(async move {
                let _request = client.read(&mut [0; 4096]).await;
                let response = b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n";
                let _client_may_be_gone = client.write_all(response).await;
            });
        }
    });
    address
}

#[tokio::test]
async fn check_names_each_misspelt_subject_and_path_and_is_silent_on_the_recipes() {
    let site = Site::start().await;
    let recipes = recipes();
    let mut variants = Vec::new();
    for (page, recipe) in &recipes {
        variants.push((page, recipe.clone(), None));
        for (range, wrong) in misspellings(recipe) {
            let mut misspelt = recipe.clone();
            misspelt.replace_range(range, &wrong);
            variants.push((page, misspelt, Some(wrong)));
        }
    }
    let counts = format!("{} recipes, {} variants", recipes.len(), variants.len());
    assert!(recipes.len() >= 25 && variants.len() >= 100, "{counts}");
    let checks = variants
        .iter()
        .enumerate()
        .map(async |(number, (page, recipe, wrong))| {
            let complaints = site.complaints(number, recipe).await;
            let is_right = match wrong {
                Some(wrong) => complaints.iter().any(|text| text.contains(wrong)),
                None => complaints.iter().all(|text| is_about_the_sample(text)),
            };
            (!is_right).then(|| format!("{page}, misspelt: {wrong:?}\n{recipe}\n{complaints:#?}"))
        });
    let results: Vec<_> = stream::iter(checks).buffer_unordered(4).collect().await;
    let failures: Vec<_> = results.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{counts}\n{}", failures.join("\n\n"));
}
