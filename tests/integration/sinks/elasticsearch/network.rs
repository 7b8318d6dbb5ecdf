//! Authentication, TLS, and what a proxy before the cluster does.

use std::fs;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jetsink_conformance::write_now;
use jetsink_harness::free_port;
use jetsink_sinks_kit::conformance::{large_message, message, messages};
use url::Url;

use super::api::Api;
use super::gateway::Gateway;
use super::{CANARY, assert_faults, findings, open};

pub(super) async fn credentials_and_tls(api: &Api) {
    let mut gateway = Gateway::start(api).await;
    let (port, certificate) = gateway.add_tls().await;
    let folder = tempfile::tempdir().unwrap();
    let [ca, secret] = ["ca.pem", "secret"].map(|name| folder.path().join(name));
    fs::write(&ca, certificate).unwrap();
    let url = |user: &str| format!("https://{user}127.0.0.1:{port}/search/");
    let keys = format!("index = 'secured'\nca_file = {ca:?}");
    let accept = |scheme: &str, credentials: &str| {
        gateway.rules().authorization = Some(format!("{scheme} {}", STANDARD.encode(credentials)));
    };

    accept("Basic", "me@shop:p%41:ß /");
    let untrusted = findings(&url(""), "index = 'secured'").await;
    assert!(untrusted.contains("certificate"), "{untrusted}");
    let anonymous = findings(&url(""), &keys).await;
    assert!(anonymous.contains("requires authentication"), "{anonymous}");
    let wrong = findings(&url(&format!("me:{CANARY}@")), &keys).await;
    assert!(wrong.contains("401") && !wrong.contains(CANARY), "{wrong}");
    let in_url = open(&url("me%40shop:p%2541:%C3%9F%20%2F@"), &keys).await;
    assert_eq!(write_now(&*in_url, messages([1])).await, []);
    fs::write(&secret, "p%41:ß /\n").unwrap();
    let with_file = format!("{keys}\npassword_file = {secret:?}");
    let in_file = open(&url("me%40shop@"), &with_file).await;
    assert_eq!(write_now(&*in_file, messages([2])).await, []);

    accept("ApiKey", "first:key");
    fs::write(&secret, STANDARD.encode("first:key") + "\n").unwrap();
    let sink = open(&url(""), &format!("{keys}\napi_key_file = {secret:?}")).await;
    assert_eq!(write_now(&*sink, messages([3])).await, []);
    accept("ApiKey", "second:key");
    let failed = write_now(&*sink, messages([4])).await;
    assert_faults(&failed, &[(4, "SinkDown", "API key")]);
    fs::write(&secret, "second:key").unwrap();
    assert_eq!(write_now(&*sink, messages([4])).await, []);
    assert_eq!(api.sequences("secured").await, [1, 2, 3, 4]);
}

pub(super) async fn limits_of_a_proxy(api: &Api) {
    let gateway = Gateway::start(api).await;
    let keys = "index = 'proxied'";
    let without_path = format!("http://127.0.0.1:{}", gateway.port);
    let wrong = findings(&without_path, keys).await;
    assert!(wrong.contains("not respond like Elasticsearch"), "{wrong}");

    // Credentials that can only write are enough.
    gateway.rules().forbids_all_but_bulk = true;
    let warning = findings(&gateway.url(), keys).await;
    assert!(warning.contains("view_index_metadata"), "{warning}");
    let sink = open(&gateway.url(), keys).await;
    assert_eq!(sink.probe().await, Ok(()));
    assert_eq!(
        sink.memory().remembers(message(1).identity()).await,
        Some(false)
    );

    // jetsink halves a request that is too large, and refuses only a message that is so alone.
    gateway.rules().max_request_bytes = Some(5000);
    let large = large_message(2, 6000);
    let failed = write_now(&*sink, vec![message(1), large.clone()]).await;
    assert_faults(&failed, &[1, 2].map(|n| (n, "RefusedSomewhere", "413")));
    let failed = write_now(&*sink, vec![large]).await;
    assert_faults(&failed, &[(2, "Refused(", "413")]);

    gateway.rules().busy_requests = 1;
    let failed = write_now(&*sink, messages(3..=5)).await;
    assert_faults(&failed, &[(3, "Throttled", "rejected_execution")]);
    assert_eq!(api.sequences("proxied").await, [4, 5]);

    // A failed retry of one document does not undo the results of the first request.
    gateway.rules().fails_after_conflict = true;
    let failed = write_now(&*sink, messages(6..=8)).await;
    assert_faults(&failed, &[(6, "SinkDown", "")]);
    assert_eq!(api.sequences("proxied").await, [4, 5, 7, 8]);
}

pub(super) async fn hosted_services(api: &Api) {
    let gateway = Gateway::start(api).await;
    gateway.rules().hides_settings = true;
    gateway.rules().aws_scope = Some("/eu-west-1/es/aws4_request");
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    fs::write(&secret, "made-up\n").unwrap();
    let keys = |region: &str| {
        format!(
            "index = 'hosted'\naws_region = {region:?}\naccess_key_id = 'AKIDEXAMPLE'\n\
             secret_access_key_file = {secret:?}\n"
        )
    };
    let wrong = findings(&gateway.url(), &keys("us-east-1")).await;
    assert!(wrong.contains("refuses the signature"), "{wrong}");

    open(&gateway.url(), &keys("eu-west-1")).await;
    let mapping = api.mappings("hosted").await;
    assert_eq!(mapping["hosted"]["mappings"]["dynamic"], "false");
    let existing = keys("eu-west-1") + "create_index = false";
    let sink = open(&gateway.url(), &existing).await;
    assert_eq!(write_now(&*sink, messages([1])).await, []);
    assert_eq!(api.sequences("hosted").await, [1]);
}

pub(super) async fn another_node_takes_compressed_requests(api: &Api) {
    // The first node takes connections and never responds, and the second takes none.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let mut first = Url::parse(&api.url).unwrap();
    // Only the first URL has the credentials.
    let third = first.origin().ascii_serialization();
    first
        .set_port(Some(silent.local_addr().unwrap().port()))
        .unwrap();
    let second = format!("http://127.0.0.1:{}", free_port());
    let nodes = [second, third];
    let keys = format!("index = 'nodes'\ncompression = 'gzip'\nnodes = {nodes:?}");
    let sink = open(first.as_str(), &keys).await;
    drop(silent);
    for sequence in 1..=3 {
        assert_eq!(write_now(&*sink, messages([sequence])).await, []);
    }
    assert_eq!(api.sequences("nodes").await, [1, 2, 3]);
}
