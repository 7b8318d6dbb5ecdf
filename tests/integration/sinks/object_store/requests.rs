//! Which requests the sink sends, and what it makes of the responses of stores that cannot run here.

use axum::http::Method;
use jetsink_harness::{
    Daemon, Rig, RigPlan, ensure, eventually, eventually_promptly, free_port, holds_until, small,
};
use tokio::time::Instant;

use super::mock::{KEY, MockS3, Request, error};

async fn start() -> (Rig, MockS3) {
    (
        RigPlan::unlimited_deliveries().start().await,
        MockS3::start().await,
    )
}

/// Publishes three messages, and checks that the bucket gets them.
async fn stores_messages(rig: &Rig, bucket: &MockS3) {
    rig.client.publish_many("src.a", small(3)).await;
    rig.drained().await;
    assert_eq!(bucket.sequences(), [1, 2, 3]);
}

#[tokio::test]
async fn an_idle_daemon_writes_nothing_and_keeps_its_token_which_no_proxy_sees() {
    let (rig, proxy) = start().await;
    let metadata = MockS3::start().await;
    let mut settings = proxy.settings(&rig);
    settings
        .unset("sink.object_store.access_key_id")
        .unset("sink.object_store.secret_access_key_env");
    // Only the proxy reaches this endpoint.
    let endpoint = format!("http://127.0.0.1:{}", free_port());
    settings
        .set("sink.object_store.endpoint", endpoint)
        .set("sink.object_store.proxy", &*proxy.url);
    let mut daemon = Daemon::start(&settings, &[("AWS_METADATA_ENDPOINT", &metadata.url)]);
    daemon.ready().await;
    stores_messages(&rig, &proxy).await;
    let (before, tokens) = (proxy.requests().len(), metadata.requests().len());
    eventually("the idle daemon probes the bucket", async || {
        ensure(proxy.requests().len() > before, daemon.log())
    })
    .await;
    daemon.stop().await;
    let requests = proxy.requests();
    assert!(
        requests[before..]
            .iter()
            .all(|request| request.method == Method::GET),
        "{requests:?}"
    );
    assert!(
        requests
            .iter()
            .all(|request| request.uri.path().starts_with("/events")),
        "{requests:?}"
    );
    assert!(tokens > 0);
    assert_eq!(metadata.requests().len(), tokens);
    // polars cannot read a folder in which a trial object with content has stayed.
    let is_trial = |request: &&Request| request.method == Method::PUT && !request.is_upload();
    assert!(
        requests
            .iter()
            .filter(is_trial)
            .all(|trial| trial.body.is_empty())
    );
}

#[tokio::test]
async fn a_rotated_key_is_read_with_its_id_and_an_idle_probe_can_be_turned_off() {
    let (rig, bucket) = start().await;
    let id = rig.folder().join("id");
    std::fs::write(&id, "old\n").unwrap();
    let mut settings = bucket.settings(&rig);
    settings
        .unset("sink.object_store.access_key_id")
        .set("sink.object_store.access_key_id_file", id.to_str().unwrap())
        .set("delivery.idle_probe", false);
    let mut daemon = Daemon::start(&settings, &[KEY]);
    daemon.ready().await;
    rig.has_open_pull().await;
    let before = bucket.requests().len();
    holds_until(daemon.idles(9), "the bucket gets no request", async || {
        let count = bucket.requests().len() - before;
        ensure(count == 0, format!("{count} requests"))
    })
    .await;

    std::fs::write(&id, "new\n").unwrap();
    bucket.intercept(|request| {
        let signature = request.headers["authorization"].to_str().unwrap();
        (!signature.contains("Credential=new/")).then(|| error(403, "InvalidAccessKeyId", ""))
    });
    stores_messages(&rig, &bucket).await;
}

#[tokio::test]
async fn a_proxy_that_is_down_is_named() {
    let (rig, bucket) = start().await;
    let mut settings = bucket.settings(&rig);
    settings.set(
        "sink.object_store.proxy",
        format!("http://user:CANARY@127.0.0.1:{}", free_port()),
    );
    let mut daemon = Daemon::start(&settings, &[KEY]);
    daemon
        .not_ready_because("through sink.object_store.proxy")
        .await;
    assert!(!daemon.log().contains("CANARY"));
}

#[tokio::test]
async fn uploads_have_a_checksum_once_the_store_demands_it() {
    let (rig, bucket) = start().await;
    let has_checksum = |request: &Request| request.headers.contains_key("x-amz-checksum-sha256");
    bucket.intercept(move |request| {
        let message = "Content-MD5 OR x-amz-checksum- HTTP header is required for Put Object requests with Object Lock parameters";
        (request.method == Method::PUT && !has_checksum(request)).then(|| error(400, "InvalidRequest", message))
    });
    let _daemon = Daemon::start(&bucket.settings(&rig), &[KEY]);
    stores_messages(&rig, &bucket).await;
    let requests = bucket.requests();
    assert!(!has_checksum(&requests[0]), "some stores reject the header");
    assert!(
        requests
            .iter()
            .filter(|request| request.is_upload())
            .all(has_checksum)
    );
}

#[tokio::test]
async fn settings_come_before_the_environment_and_the_documented_variables_apply() {
    let (rig, bucket) = start().await;
    let other = MockS3::start().await;
    let environment = [
        KEY,
        ("AWS_ENDPOINT_URL_S3", &other.url),
        ("HTTP_PROXY", &other.url),
        ("AWS_SESSION_TOKEN", "of-another-key"),
        ("AWS_SKIP_SIGNATURE", "true"),
        ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
        ("AWS_SSE_KMS_KEY_ID", "alias/orders"),
        ("AWS_REQUEST_PAYER", "true"),
        ("AWS_VIRTUAL_HOSTED_STYLE_REQUEST", "true"),
    ];
    let _daemon = Daemon::start(&bucket.settings(&rig), &environment);
    stores_messages(&rig, &bucket).await;
    assert!(other.requests().is_empty());
    let upload = bucket
        .requests()
        .into_iter()
        .find(Request::is_upload)
        .unwrap();
    let header = |name| {
        upload
            .headers
            .get(name)
            .map(|value| value.to_str().unwrap())
    };
    assert!(
        header("authorization")
            .unwrap()
            .contains("Credential=made-up/")
    );
    assert_eq!(header("x-amz-security-token"), None);
    assert_eq!(header("x-amz-server-side-encryption"), Some("aws:kms"));
    assert_eq!(
        header("x-amz-server-side-encryption-aws-kms-key-id"),
        Some("alias/orders")
    );
    assert_eq!(header("x-amz-request-payer"), Some("requester"));
    assert!(
        upload.uri.path().starts_with("/archive/"),
        "the host names the bucket"
    );
}

#[tokio::test]
async fn foreign_keys_that_are_no_paths_stop_nothing() {
    let (rig, bucket) = start().await;
    for key in [
        "archive/export//readme.txt",
        "archive/export/../x",
        "archive/line&#10;break",
    ] {
        bucket.put(key);
    }
    let mut settings = bucket.settings(&rig);
    settings.set("sink.object_store.partition", "none");
    let _daemon = Daemon::start(&settings, &[KEY]);
    stores_messages(&rig, &bucket).await;
}

#[tokio::test]
async fn a_busy_store_gets_its_pause_and_no_trial() {
    let (rig, bucket) = start().await;
    let mut daemon = Daemon::start(&bucket.settings(&rig), &[KEY]);
    daemon.ready().await;
    let (before, began) = (bucket.requests().len(), Instant::now());
    let mut slow_down = error(503, "SlowDown", "Please reduce your request rate.");
    slow_down.headers_mut().insert("retry-after", 2.into());
    let mut responses = vec![error(429, "TooManyRequests", ""), slow_down];
    bucket.intercept(move |request| request.is_upload().then(|| responses.pop()).flatten());
    rig.client.publish_many("src.a", small(1)).await;
    rig.drained().await;
    assert!(began.elapsed().as_secs() >= 2);
    assert_eq!(bucket.sequences(), [1]);
    assert!(
        bucket.requests()[before..]
            .iter()
            .all(|request| request.method == Method::GET || request.is_upload())
    );
}

#[tokio::test]
async fn a_message_whose_upload_fails_while_others_pass_gets_no_dead_letter() {
    let (rig, bucket) = start().await;
    let is_unlucky = |request: &Request| request.body.windows(7).any(|bytes| bytes == b"unlucky");
    bucket.intercept(move |request| {
        is_unlucky(request).then(|| error(500, "InternalError", "Try again"))
    });
    let mut settings = bucket.settings(&rig);
    settings
        .set("delivery.batch_size", 1)
        .set("delivery.retry.initial", "10ms")
        .set("delivery.retry.max", "20ms");
    let daemon = Daemon::start(&settings, &[KEY]);
    let mut last = rig.client.publish("src.a", "\"unlucky\"").await;
    eventually_promptly(
        "the upload fails more often than any dead letter needs",
        async || {
            last = rig.client.publish("src.a", "{}").await;
            let tries = bucket
                .requests()
                .iter()
                .filter(|request| is_unlucky(request))
                .count();
            ensure(tries > 30, format!("{tries} tries\n{}", daemon.log()))
        },
    )
    .await;
    bucket.intercept(|_| None);
    rig.drained().await;
    assert_eq!(bucket.sequences(), (1..=last).collect::<Vec<_>>());
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test]
async fn a_replay_over_archived_objects_names_the_remedy() {
    let (rig, bucket) = start().await;
    let daemon = Daemon::start(&bucket.settings(&rig), &[KEY]);
    stores_messages(&rig, &bucket).await;
    daemon.stop().await;
    bucket.intercept(|request| {
        let is_download = request.method == Method::GET && request.uri.path().ends_with(".ndjson");
        is_download.then(|| {
            error(
                403,
                "InvalidObjectState",
                "The operation is not valid for the object's storage class",
            )
        })
    });
    rig.client
        .api("CONSUMER.DELETE.SRC.w", &serde_json::Value::Null)
        .await;
    rig.client
        .create_consumer("SRC", &RigPlan::unlimited_deliveries().durable)
        .await;
    let mut daemon = Daemon::start(&bucket.settings(&rig), &[KEY]);
    daemon
        .not_ready_because("archive storage class; restore the object")
        .await;
}

#[tokio::test]
async fn the_url_comes_from_a_variable_and_tls_files_beside_a_plain_endpoint_are_refused() {
    let (rig, bucket) = start().await;
    let authority = rig.folder().join("ca.pem");
    let made = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    std::fs::write(&authority, made.cert.pem()).unwrap();
    let mut settings = bucket.settings(&rig);
    settings
        .unset("sink.object_store.url")
        .set("sink.object_store.url_env", "BUCKET_URL");
    let variables = [KEY, ("BUCKET_URL", "s3://events/archive")];
    let _daemon = Daemon::start(&settings, &variables);
    stores_messages(&rig, &bucket).await;
    settings.set("sink.object_store.ca_file", authority.to_str().unwrap());
    let refusal = Daemon::start(&settings, &variables).refuses().await;
    assert!(refusal.contains("with https://"), "{refusal}");
}
