//! Credentials go only where the user has sent them.

use std::fs;

use async_nats::HeaderMap;
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};

use crate::commands::run::changes::support::{concurrently, succeeds};

#[tokio::test]
async fn a_sink_omits_credential_headers_unless_it_keeps_them() {
    let shell = Shell::new(ServerKind::New).await;
    let mut headers = HeaderMap::new();
    for name in ["Authorization", "Cookie", "Token-Count", "Tenant"] {
        headers.insert(name, format!("value-of-{name}").as_str());
    }
    shell.client.publish_with("orders.new", headers, "{}").await;
    let endpoint = Endpoint::start();
    let url = endpoint.url();
    let (archive, other) = ("Cookie Token-Count Tenant", "Cookie Tenant");
    let rows = [
        ("file", "directory = 'a'".to_owned(), archive),
        ("files", "directory = 'a'".to_owned(), archive),
        (
            "object_store",
            "directory = 'a'\nformat = 'ndjson'".to_owned(),
            archive,
        ),
        ("stdout", String::new(), other),
        (
            "http",
            format!("url = '{url}/full'\nrecord = 'full'"),
            other,
        ),
        (
            "http",
            format!("url = '{url}/body'\nbody = 'headers'"),
            other,
        ),
        ("exec", "command = ['true']".to_owned(), other),
    ];
    for (number, (sink, keys, expected)) in rows.into_iter().enumerate() {
        let file = format!(
            "consumer = {{ stream = 'ORDERS', durable = 'd{number}', mode = 'create_if_missing' }}\n\
             sink.type = '{sink}'\n[sink.{sink}]\nkeep_headers = ['Cookie']\n{keys}"
        );
        fs::write(shell.path("jetsink.toml"), file).unwrap();
        // A plug-in gets what the preview shows.
        let line = if sink == "exec" {
            "jetsink run --dry-run"
        } else {
            "rm -rf a && mkdir a && jetsink run --until-end && find a -type f -exec cat {} +"
        };
        let before = endpoint.accepted().len();
        let ran = succeeds(&shell, line).await;
        let mut text = String::from_utf8_lossy(&ran.out).into_owned();
        for request in endpoint.accepted().iter().skip(before) {
            text.push_str(&String::from_utf8_lossy(&request.body));
        }
        let names = ["Authorization", "Cookie", "Token-Count", "Tenant"].into_iter();
        let found = Vec::from_iter(names.filter(|name| text.contains(&format!("\"{name}\""))));
        assert_eq!(found.join(" "), expected, "{sink} {keys}: {text}");
    }
    let export = succeeds(&shell, "jetsink export --stream ORDERS").await;
    assert!(export.text().contains("value-of-Authorization"));
}

#[tokio::test]
async fn nats_ca_demands_tls_of_the_server_of_a_flag_or_of_nats_url() {
    let shell = Shell::new(ServerKind::New).await;
    let file = "consumer = { stream = 'ORDERS', durable = 'd', mode = 'create_if_missing' }\nsink.type = 'stdout'";
    fs::write(shell.path("a.toml"), file).unwrap();
    let certificate =
        "openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout ca.key -out ca.pem";
    succeeds(&shell, certificate).await;
    let lines = [
        r#"jetsink export --stream ORDERS --server "$NATS_URL""#,
        "jetsink export -c a.toml",
    ];
    concurrently(lines.map(async |line| {
        succeeds(&shell, line).await;
        let ran = shell.run(&format!("NATS_CA=ca.pem {line}")).await;
        assert!(
            ran.code != Some(0) && ran.err.contains("TLS"),
            "{line}: {}",
            ran.err
        );
    }))
    .await;
}

/// `init` reaches no destination.
#[tokio::test]
async fn a_password_for_clickhouse_on_another_host_needs_a_scheme_that_says_whether_it_has_tls() {
    let shell = Shell::new(ServerKind::New).await;
    let init = async |to: &str| {
        let line = format!("jetsink init --stream ORDERS --to {to} --output -");
        shell.run(&line).await
    };
    assert_ended(
        &init("clickhouse://u:made-up@db.invalid/shop").await,
        78,
        "clickhouse+http://",
    );
    let durable = async |to| {
        let ran = init(to).await;
        let line = ran
            .text()
            .lines()
            .find(|line| line.starts_with("durable"))
            .map(str::to_owned);
        line.unwrap_or_else(|| panic!("{to}: {}", ran.combined()))
    };
    let plain = durable("clickhouse://u@db.invalid/shop").await;
    assert_eq!(
        durable("clickhouse+http://u:made-up@db.invalid/shop").await,
        plain
    );
    assert_ne!(
        durable("clickhouse://u:made-up@127.0.0.1:1/shop").await,
        plain
    );
}
