//! Who gets a response.

use jetsink_harness::{Rig, dlq};

use super::fixture::{Console, count, store_letters};

#[tokio::test]
async fn without_the_token_or_from_elsewhere_nothing_is_shown_or_changed() {
    let rig = Rig::start().await;
    store_letters(&rig, 1..=3).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let question = "Discard 3 dead letters?";
    let id = console
        .preview("action=discard&all=1&because=x", question)
        .await;
    let other = Console::start(&rig, &["--stream", "DLQ"]).await;
    let root = console.root.as_str();
    let shortened = format!("{}/", root.split_at(root.len() - 2).0);
    let host = format!("Host: {}", console.host);
    let origin = format!("Origin: http://{}", console.host);
    let other_origin = format!("Origin: http://{}", other.host);
    let refused: [(&str, &[&str]); 9] = [
        ("/", &[&host, &origin]),
        (&other.root, &[&host, &origin]),
        (&shortened, &[&host, &origin]),
        (root, &[&host, &other_origin]),
        (root, &[&host, "Origin: null"]),
        (root, &[&host, &origin, "Sec-Fetch-Site: same-site"]),
        (root, &[&host, &origin, "Sec-Fetch-Site: cross-site"]),
        (
            root,
            &["Host: rebound.example", "Origin: http://rebound.example"],
        ),
        (
            root,
            &[
                "Host: localhost.example",
                "Origin: http://localhost.example",
            ],
        ),
    ];
    for (root, headers) in refused {
        for (method, page) in [
            ("GET", ""),
            ("GET", "letter?id=1"),
            ("GET", "body?id=1"),
            ("GET", "console.js"),
            ("GET", "unknown"),
            ("POST", "confirm"),
            ("POST", "stop"),
        ] {
            let response = console
                .send(&format!("{method} {root}{page}"), headers, &id)
                .await;
            let whole = format!("{response:?}");
            assert_eq!(response.status, 403, "{root}{page} {headers:?}");
            assert!(
                !whole.contains("DLQ") && !whole.contains(&console.root),
                "{whole}"
            );
        }
    }
    let without_origin = console
        .send(&format!("POST {root}confirm"), &[&host], &id)
        .await;
    assert_eq!(without_origin.status, 403);
    assert_eq!(console.get(&format!("confirm?{id}")).await.status, 405);
    console.shows(&format!("job?{id}"), question).await;
    assert_eq!(count(&rig, "DLQ").await, 3);

    let tunnelled = console
        .send(&format!("GET {root}"), &["Host: localhost:8400"], "")
        .await;
    assert_eq!(tunnelled.status, 200);
    for header in [
        "content-security-policy: default-src 'none';",
        "cache-control: no-store",
    ] {
        assert!(tunnelled.head.contains(header), "{tunnelled:?}");
    }
    assert!(!tunnelled.head.contains("set-cookie") && !tunnelled.body.contains(root));
    let body = console.get("body?id=2").await;
    assert!(
        body.head.contains("content-disposition: attachment"),
        "{body:?}"
    );
    assert_eq!(body.body, r#"{"number":2}"#);

    let elsewhere = dlq(
        &rig.server,
        &["ui", "--stream", "NONE", "--listen", "0.0.0.0:0"],
    )
    .await;
    assert!(
        elsewhere.code == Some(2) && elsewhere.err.contains("loopback"),
        "{elsewhere:?}"
    );
}
