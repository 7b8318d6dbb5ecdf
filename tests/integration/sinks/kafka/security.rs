//! TLS and SASL.

use jetsink_conformance::write_now;
use jetsink_harness::servers::{Isolation, Kafka, PLAIN_PASSWORD};
use jetsink_sinks_kit::conformance::messages;

use super::{check, open, try_open};

pub(super) async fn run(kafka: &Kafka) {
    let client = kafka.plain;
    client.create_topic("secure", 1, &[]).await;
    client.set_scram_password("scram", 512, "scram-CANARY");
    let login = |user: &str, password: &str| {
        let file = kafka.file(password.split('-').next().unwrap());
        std::fs::write(&file, format!("{password}\n")).unwrap();
        format!("user = '{user}'\npassword_file = {file:?}\n")
    };
    let at =
        |host: &str, port| format!("brokers = '{host}:{port}'\ntopic = 'secure'\ntls = true\n");
    let sasl = at("localhost", kafka.sasl_tls_port);
    let mutual = at("localhost", kafka.mutual_tls_port);
    let (certificate, key) = (kafka.file("certificate.pem"), kafka.file("key.pem"));
    let ca = format!("ca_file = {certificate:?}\n");
    let plain = login("jetsink", PLAIN_PASSWORD);
    let scram = login("scram", "scram-CANARY") + "sasl_mechanism = 'scram-sha-512'\n";
    let accepted = [
        format!("{sasl}{ca}{plain}"),
        format!("{sasl}{ca}{scram}transactional = true"),
        format!("{mutual}{ca}certificate_file = {certificate:?}\nkey_file = {key:?}"),
    ];
    for (lines, sequence) in accepted.iter().zip(1..) {
        let sink = open(lines, "secure").await;
        assert_eq!(write_now(&*sink, messages([sequence])).await, []);
    }
    assert_eq!(client.sequences("secure", Isolation::Settled), [1, 2, 3]);

    let wrong = login("jetsink", "wrong-CANARY");
    let other_name = at("127.0.0.1", kafka.sasl_tls_port);
    let missing = "properties.'ssl.crl.location' = '/CANARY'";
    let refused = [
        (format!("{sasl}{ca}{wrong}"), "Invalid username or password"),
        (format!("{sasl}{plain}"), "certificate verify failed"),
        (
            format!("{other_name}{ca}{plain}"),
            "certificate verify failed",
        ),
        (format!("{mutual}{ca}"), "cannot reach Kafka"),
        (
            format!("{mutual}ca_file = '/missing.pem'"),
            "sink.kafka.ca_file",
        ),
        (format!("{mutual}{ca}{missing}"), "ssl.crl.location"),
    ];
    let tries = refused.iter().map(async |(lines, cause)| {
        let error = try_open(lines, "secure").await.unwrap_err().to_string();
        assert!(
            error.contains(cause) && !error.contains("CANARY"),
            "{error}"
        );
    });
    futures_util::future::join_all(tries).await;
}

/// Both mistakes look like a timeout to librdkafka.
pub(super) async fn a_wrong_listener_is_named(kafka: &Kafka) {
    kafka.plain.create_topic("listeners", 1, &[]).await;
    let advertised = format!("advertises 127.0.0.1:{}", kafka.closed_port);
    let cases = [
        (kafka.astray_port, advertised.as_str()),
        (kafka.oauth_port, "authentication, set sink.kafka.user"),
    ];
    let tries = cases.map(async |(port, cause)| {
        let lines = format!("brokers = '127.0.0.1:{port}'\ntopic = 'listeners'");
        let (checked, opened) = tokio::join!(check(&lines, "c"), try_open(&lines, "c"));
        let findings = checked.findings;
        assert!(findings[0].seen.contains(cause), "{findings:?}");
        let error = opened.unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    });
    futures_util::future::join_all(tries).await;
}
