//! What real endpoints need from the http sink.

use std::io::Read as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::http::StatusCode;
use axum::http::header::LOCATION;
use axum::response::IntoResponse as _;
use jetsink_conformance::write_now;
use jetsink_diagnostics::Level;
use jetsink_disposition::Fault;
use jetsink_harness::Endpoint;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_http::HttpSettings;
use jetsink_sinks_kit::conformance::{message, messages};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio_util::task::AbortOnDropHandle;

use super::nginx::Nginx;
use crate::sinks::http::open;

fn with_body(body: &'static [u8], header: Option<(&'static str, &'static str)>) -> Envelope {
    let mut envelope = Envelope {
        payload: body.into(),
        ..message(1)
    };
    header
        .into_iter()
        .for_each(|(name, value)| envelope.headers.append(name, value));
    envelope
}

/// A server that sends these bytes after each request, and keeps the connection open. Returns its URL.
async fn raw_endpoint(response: &'static str) -> (String, AbortOnDropHandle<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/hook", listener.local_addr().unwrap());
    let serving = tokio::spawn(async move {
        let mut connections = Vec::new();
        while let Ok((mut connection, _)) = listener.accept().await {
            assert!(connection.read(&mut [0; 4096]).await.unwrap() > 0);
            connection.write_all(response.as_bytes()).await.unwrap();
            connections.push(connection);
        }
    });
    (url, AbortOnDropHandle::new(serving))
}

#[tokio::test]
async fn values_go_into_the_url_and_into_the_idempotency_key() {
    let endpoint = Endpoint::start();
    let url = format!("{}/{{payload.id}}?subject={{subject}}", endpoint.url());
    let sink = open(&url, "headers = { Idempotency-Key = \"{message_id}\" }").await;
    let named = with_body(br#"{"id":"../a b"}"#, Some(("Nats-Msg-Id", "order-17")));
    let failed = write_now(
        &*sink,
        vec![
            named,
            with_body(br#"{"id":7}"#, None),
            with_body(br#"{"id":".."}"#, None),
        ],
    )
    .await;
    assert!(matches!(failed[..], [(_, Fault::Refused(_))]), "{failed:?}");
    let [first, second] = &endpoint.accepted()[..] else {
        panic!("two requests")
    };
    assert_eq!(first.target, "/hook/..%2Fa%20b?subject=orders.1");
    assert_eq!(first.headers["idempotency-key"], "order-17");
    assert!(
        second.headers["idempotency-key"]
            .to_str()
            .unwrap()
            .starts_with("jetsink-ORDERS-1-")
    );
}

#[tokio::test]
async fn only_json_is_called_json() {
    let endpoint = Endpoint::start();
    let xml = with_body(b"<order/>", Some(("Content-Type", "application/xml")));
    let sink = open(&endpoint.url(), "").await;
    assert_eq!(
        write_now(&*sink, vec![message(1), xml, with_body(b"\x08\xff", None)]).await,
        []
    );
    let types: Vec<_> = endpoint
        .accepted()
        .iter()
        .map(|request| request.headers["content-type"].clone())
        .collect();
    assert_eq!(
        types,
        [
            "application/json",
            "application/xml",
            "application/octet-stream"
        ]
    );
}

#[tokio::test]
async fn a_body_can_be_compressed() {
    let endpoint = Endpoint::start();
    let sink = open(
        &endpoint.url(),
        "batch = \"ndjson\"\ncompression = \"gzip\"",
    )
    .await;
    assert_eq!(write_now(&*sink, messages(1..=5_000)).await, []);
    let [request] = &endpoint.accepted()[..] else {
        panic!("one request")
    };
    let mut lines = String::new();
    flate2::read::GzDecoder::new(&*request.body)
        .read_to_string(&mut lines)
        .unwrap();
    assert_eq!(
        (
            lines.lines().count(),
            request.headers["content-encoding"].to_str().unwrap()
        ),
        (5_000, "gzip")
    );
}

#[tokio::test]
async fn a_success_counts_although_its_body_stays_open() {
    let (url, _server) =
        raw_endpoint("HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n8\r\nworking\n\r\n")
            .await;
    assert_eq!(write_now(&*open(&url, "").await, messages(1..=2)).await, []);
}

#[tokio::test]
async fn an_error_in_the_body_of_a_success_is_a_failure_by_the_rule() {
    let endpoint = Endpoint::start();
    endpoint.answer(|request| {
        if &*request.body == br#"{"n":2}"# {
            r#"{"ok":false}"#
        } else {
            r#"{"ok":true}"#
        }
        .into_response()
    });
    let unclear = open(&endpoint.url(), "response = { success_field = \"ok\" }").await;
    let failed = write_now(&*unclear, messages(1..=3)).await;
    assert!(
        matches!(failed[..], [(2, Fault::Transient { .. })]),
        "{failed:?}"
    );
    let refusing = open(
        &endpoint.url(),
        "response = { success_field = \"ok\", meaning = \"refused\" }",
    )
    .await;
    let failed = write_now(&*refusing, messages(1..=3)).await;
    assert!(matches!(failed[..], [(2, Fault::Refused(_))]), "{failed:?}");
}

#[tokio::test]
async fn a_redirect_is_named_without_its_query() {
    let endpoint = Endpoint::start();
    endpoint.answer(|_| {
        (
            StatusCode::MOVED_PERMANENTLY,
            [(LOCATION, "/moved/here?token=CANARY")],
        )
            .into_response()
    });
    let failed = write_now(&*open(&endpoint.url(), "").await, messages([1])).await;
    let [(_, Fault::SinkDown { detail })] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert!(
        detail.contains("/moved/here:") && !detail.contains("CANARY"),
        "{detail}"
    );
}

#[tokio::test]
async fn the_check_warns_of_a_redirect_and_of_refused_credentials_but_a_probe_passes() {
    let endpoint = Endpoint::start();
    for status in ["301 /new", "401", "502"] {
        let nginx = Nginx::start(&endpoint, &format!("return {status};")).await;
        let settings: HttpSettings = toml::from_str(&format!("url = {:?}", nginx.url())).unwrap();
        let check = settings
            .check_destination(&SourceNames::shared("ORDERS", "sink"))
            .await;
        assert_eq!(
            check
                .findings
                .iter()
                .map(|finding| finding.level)
                .collect::<Vec<_>>(),
            [Level::Warning],
            "{status}"
        );
        assert_eq!(open(&nginx.url(), "").await.probe().await, Ok(()));
    }
}

#[tokio::test]
async fn an_access_token_is_kept_until_the_endpoint_refuses_it() {
    let (authority, endpoint) = (Endpoint::start(), Endpoint::start());
    let (issued, lowest_valid) = (Arc::new(AtomicU32::new(0)), Arc::new(AtomicU32::new(1)));
    let (counter, lowest) = (Arc::clone(&issued), Arc::clone(&lowest_valid));
    authority.answer(move |request| {
        // jetsink:s%3Acret
        if request.headers["authorization"] != "Basic amV0c2luazpzJTNBY3JldA==" {
            return (
                StatusCode::UNAUTHORIZED,
                r#"{"error":"invalid_client","error_description":"CANARY"}"#,
            )
                .into_response();
        }
        format!(
            r#"{{"access_token":"{}","expires_in":"3600"}}"#,
            counter.fetch_add(1, Ordering::SeqCst) + 1
        )
        .into_response()
    });
    endpoint.answer(move |request| {
        let token: u32 = request.headers["authorization"]
            .to_str()
            .unwrap()
            .strip_prefix("Bearer ")
            .unwrap()
            .parse()
            .unwrap();
        if token >= lowest.load(Ordering::SeqCst) {
            StatusCode::OK
        } else {
            StatusCode::UNAUTHORIZED
        }
        .into_response()
    });
    let folder = tempfile::tempdir().unwrap();
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "s:cret\n").unwrap();
    let settings = format!(
        "[oauth2]\ntoken_url = {:?}\nclient_id = \"jetsink\"\nclient_secret_file = {secret:?}\n\
         scopes = [\"a\", \"b\"]\nparameters = {{ audience = \"x&y\" }}",
        authority.url()
    );
    let sink = open(&endpoint.url(), &settings).await;
    assert_eq!(write_now(&*sink, messages(1..=5)).await, []);
    assert_eq!(
        authority.accepted()[0].body,
        "grant_type=client_credentials&scope=a%20b&audience=x%26y"
    );
    lowest_valid.store(2, Ordering::SeqCst);
    assert_eq!(write_now(&*sink, messages(6..=10)).await, []);
    assert_eq!(
        (issued.load(Ordering::SeqCst), endpoint.accepted().len()),
        (2, 10)
    );

    lowest_valid.store(3, Ordering::SeqCst);
    std::fs::write(&secret, "wrong").unwrap();
    let failed = write_now(&*sink, messages([11])).await;
    let [(_, Fault::SinkDown { detail })] = &failed[..] else {
        panic!("{failed:?}")
    };
    assert!(detail.ends_with("status 401 (invalid_client)"), "{detail}");

    // If new tokens are refused too, their number grows only with the logarithm of the time.
    std::fs::write(&secret, "s:cret").unwrap();
    lowest_valid.store(u32::MAX, Ordering::SeqCst);
    let sink = open(&endpoint.url(), &settings).await;
    for sequence in 12..50 {
        assert_eq!(write_now(&*sink, messages([sequence])).await.len(), 1);
    }
    assert!(issued.load(Ordering::SeqCst) <= 10);
}

#[tokio::test]
async fn a_port_that_speaks_only_http2_is_reached() {
    let endpoint = Endpoint::start();
    let nginx = Nginx::start_with(&endpoint, "", "http2").await;
    assert_eq!(
        write_now(&*open(&nginx.url(), "http2 = true").await, messages(1..=3)).await,
        []
    );
    assert_eq!(endpoint.accepted().len(), 3);
}
