//! SASL OAUTHBEARER. The broker takes unsigned tokens, and ends a session when its token expires.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_conformance::write_now;
use jetsink_harness::servers::{Isolation, Kafka};
use jetsink_harness::{ensure, eventually};
use jetsink_sinks_kit::conformance::messages;
use serde_json::json;

use super::{open, sorted};

const TOKEN_LIFE_SECONDS: i64 = 4;

fn now_in_seconds() -> i64 {
    SystemClock.now().0 / 1_000_000_000
}

/// Starts a token endpoint. Returns its port, and how many tokens it has issued.
fn token_endpoint() -> (u16, Arc<AtomicU64>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let issued = Arc::new(AtomicU64::new(0));
    let counter = Arc::clone(&issued);
    std::thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            let mut request: Vec<u8> = Vec::new();
            let mut chunk = [0; 1024];
            while !request.ends_with(b"client_credentials")
                && let Ok(length @ 1..) = socket.read(&mut chunk)
            {
                request.extend(&chunk[..length]);
            }
            let claims = json!({ "sub": "app", "exp": now_in_seconds() + TOKEN_LIFE_SECONDS + 1 });
            let [header, claims] = [json!({ "alg": "none" }), claims]
                .map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
            let token = format!("{header}.{claims}.");
            let body = json!({ "access_token": token, "expires_in": TOKEN_LIFE_SECONDS });
            counter.fetch_add(1, Ordering::Relaxed);
            write!(socket, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n{body}").ok();
        }
    });
    (port, issued)
}

pub(super) async fn writes_outlast_their_tokens(kafka: &Kafka, transactional: bool) {
    let client = kafka.plain;
    let name = format!("oauth-{transactional}");
    client.create_topic(&name, 1, &[]).await;
    let journal = format!("jetsink.ORDERS.{name}.journal");
    client.create_topic(&journal, 1, &[]).await;
    let (port, issued) = token_endpoint();
    let secret = kafka.file(&name);
    std::fs::write(&secret, "CANARY").unwrap();
    let lines = format!(
        "brokers = '127.0.0.1:{}'\ntopic = '{name}'\nkey = '{{subject}}'\n\
         transactional = {transactional}\n[sink.kafka.oauth2]\nclient_id = 'jetsink'\n\
         token_url = 'http://127.0.0.1:{port}/token'\nclient_secret_file = {secret:?}",
        kafka.oauth_port
    );
    let mut sink = open(&lines, &name).await;
    let first_token_ends = now_in_seconds() + TOKEN_LIFE_SECONDS + 1;
    let mut stored = 0;
    eventually("a write outlasts the first token", async || {
        let is_late = now_in_seconds() > first_token_ends;
        let failed = write_now(&*sink, messages([stored + 1])).await;
        stored += u64::from(failed.is_empty());
        let has_outlasted = is_late && failed.is_empty();
        ensure(has_outlasted, format!("{failed:?}"))
    })
    .await;
    assert!(issued.load(Ordering::Relaxed) >= 2);

    // A new transactional sink reads the journal, with a client of another kind.
    sink = open(&lines, &name).await;
    eventually("a new sink writes", async || {
        let failed = write_now(&*sink, messages([stored + 1])).await;
        ensure(failed.is_empty(), format!("{failed:?}"))
    })
    .await;
    let mut sequences = sorted(client.sequences(&name, Isolation::Settled));
    sequences.dedup();
    assert_eq!(sequences, Vec::from_iter(1..=stored + 1));
}
