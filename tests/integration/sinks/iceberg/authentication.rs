//! Credentials for the catalog and for the bucket, which change while the daemon runs.

use std::fs;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::http::StatusCode;
use jetsink_harness::Daemon;
use jetsink_harness::servers::{Bucket, IcebergCatalog};
use serde_json::json;

use super::gateway::{Call, Gateway};
use super::{Expected, Pipeline, assert_each_message_once};

fn authorization(call: &Call) -> &str {
    let header = call.headers.get("authorization");
    header.map_or("", |value| value.to_str().unwrap())
}

fn unless(is_accepted: bool, status: u16) -> Option<(StatusCode, String)> {
    (!is_accepted).then(|| (StatusCode::from_u16(status).unwrap(), String::new()))
}

pub(super) async fn a_token_file_can_be_renewed(catalog: &IcebergCatalog) -> Expected {
    let gateway = Gateway::start(catalog).await;
    let mut pipeline = Pipeline::new(catalog, "shop.token").await;
    gateway.serve(&mut pipeline);
    let file = pipeline.rig.folder().join("token");
    fs::write(&file, "first-token\n").unwrap();
    pipeline
        .settings
        .set("sink.iceberg.token_file", file.to_str().unwrap());
    gateway.guard(|call| unless(authorization(call) == "Bearer first-token", 401));
    let mut daemon = Daemon::start(&pipeline.settings, &[]);
    pipeline.deliver().await;

    gateway.guard(|call| unless(authorization(call) == "Bearer second-token", 401));
    pipeline.publish(5).await;
    daemon.not_ready_because("sink_down").await;
    daemon.logs("check token_file").await;
    fs::write(&file, "second-token\n").unwrap();
    pipeline.rig.drained().await;
    assert!(!daemon.log_after_stop().await.contains("first-token"));
    pipeline.audited().await
}

pub(super) async fn requests_are_signed_for_aws(catalog: &IcebergCatalog) -> Expected {
    let gateway = Gateway::start(catalog).await;
    let mut pipeline = Pipeline::new(catalog, "shop.signed").await;
    gateway.serve(&mut pipeline);
    gateway.guard(|call| {
        let header = authorization(call);
        let is_signed = header.starts_with("AWS4-HMAC-SHA256 Credential=made-up/")
            && header.contains("/eu-west-1/glue/aws4_request");
        unless(is_signed, 403)
    });
    let mut settings = pipeline.settings.clone();
    settings
        .set("sink.iceberg.aws.service", "glue")
        .set("sink.iceberg.aws.region", "eu-west-1");
    let key = [
        ("AWS_ACCESS_KEY_ID", "made-up"),
        ("AWS_SECRET_ACCESS_KEY", "made-up"),
    ];
    let daemon = Daemon::start(&settings, &key);
    pipeline.deliver().await;
    daemon.stop().await;
    gateway.guard(|_| None);
    pipeline.audited().await
}

pub(super) async fn tokens_and_vended_credentials_expire(catalog: &IcebergCatalog) {
    let gateway = Gateway::start(catalog).await;
    let mut bucket = Bucket::start().await;
    catalog.link(&bucket);
    let endpoint = bucket.endpoint();
    let vend = |secret: &str| {
        gateway.vend(&json!({
            "s3.endpoint": endpoint,
            "s3.access-key-id": "jetsink",
            "s3.secret-access-key": secret,
        }));
    };
    vend("secret-of-jetsink");
    let generation = Arc::new(AtomicU32::new(1));
    let current = Arc::clone(&generation);
    gateway.guard(move |call| {
        let token = format!("token-{}", current.load(Ordering::Relaxed));
        if call.target == "/oauth" {
            return Some((StatusCode::OK, json!({ "access_token": token }).to_string()));
        }
        unless(authorization(call) == format!("Bearer {token}"), 419)
    });

    let mut pipeline = Pipeline::new(catalog, "shop.vended").await;
    gateway.serve(&mut pipeline);
    let client_secret = pipeline.rig.folder().join("secret");
    fs::write(&client_secret, "made-up").unwrap();
    pipeline
        .settings
        .set("sink.iceberg.location", "s3://events/vended")
        .set(
            "sink.iceberg.oauth2.token_url",
            format!("{}/oauth", gateway.url()),
        )
        .set("sink.iceberg.oauth2.client_id", "jetsink")
        .set(
            "sink.iceberg.oauth2.client_secret_file",
            client_secret.to_str().unwrap(),
        );
    // If jetsink ignored what the catalog vends, these would keep it on this machine.
    let fallback = [
        ("AWS_ENDPOINT", endpoint.as_str()),
        ("AWS_ACCESS_KEY_ID", "wrong"),
        ("AWS_SECRET_ACCESS_KEY", "wrong"),
    ];
    let daemon = Daemon::start(&pipeline.settings, &fallback);
    pipeline.deliver().await;

    generation.fetch_add(1, Ordering::Relaxed);
    bucket.change_secret("next-secret").await;
    vend("next-secret");
    pipeline.deliver().await;
    let log = daemon.log_after_stop().await;
    for secret in ["token-1", "secret-of-jetsink", "next-secret"] {
        assert!(!log.contains(secret), "{log}");
    }

    let secret = format!(
        "CREATE SECRET (TYPE s3, KEY_ID 'jetsink', SECRET 'next-secret', REGION 'us-east-1', \
         ENDPOINT '{}', USE_SSL false, URL_STYLE 'path')",
        endpoint.trim_start_matches("http://")
    );
    let attach = catalog
        .attach()
        .replace(')', ", ACCESS_DELEGATION_MODE 'none')");
    assert_each_message_once(&[secret, attach], &[pipeline.audited().await]).await;
}
