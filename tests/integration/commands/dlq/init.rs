//! The defaults of `jetsink dlq init` give way to the limits of server and account. Its errors name the flag.

use async_nats::ConnectOptions;
use jetsink_harness::{Client, CommandOutput, Rig, Server, ServerKind, ServerPlan, dlq, on_both};
use serde_json::{Value, json};

const ADVISORIES: &str = "advisories-SRC-w";
const MIB: u64 = 1 << 20;

/// A rig with the source stream only.
async fn limited(kind: ServerKind, extra: &str) -> Rig {
    let server = Server::start(&ServerPlan {
        kind,
        extra: extra.into(),
    })
    .await;
    let client = Client::connect(&server, ConnectOptions::new()).await;
    client
        .create_stream(&json!({ "name": "SRC", "subjects": ["src.>"], "max_bytes": MIB }))
        .await;
    Rig::on(server, client)
}

fn account(limits: &str) -> String {
    format!(
        "accounts {{ A {{ jetstream {{ {limits} }}, users: [ {{ user: u, password: p }} ] }} }}\nno_auth_user: u"
    )
}

async fn init(rig: &Rig, flags: &[&str]) -> CommandOutput {
    let file = rig.folder().join("jetsink.toml");
    std::fs::write(&file, rig.settings().text()).unwrap();
    dlq(
        &rig.server,
        &[&["init", "-c", file.to_str().unwrap()], flags].concat(),
    )
    .await
}

async fn field(rig: &Rig, stream: &str, name: &str) -> Value {
    rig.client.stream_info(stream).await["config"][name].clone()
}

#[tokio::test]
async fn sizes_give_way_to_the_limit_of_a_stream() {
    on_both(async |kind| {
        let limits = "max_ack_pending: 500, max_bytes_required: true, disk_max_stream_bytes: 100MB";
        let rig = limited(kind, &account(limits)).await;
        let refused = init(&rig, &["--max-bytes", "200MiB", "--without-advisories"]).await;
        assert!(
            refused.code == Some(69) && refused.err.contains("give a smaller --max-bytes"),
            "{refused:?}"
        );
        let ran = init(&rig, &[]).await.assert_success();
        assert!(ran.err.contains("stream DLQ has max_bytes 67108864; --max-bytes"), "{}", ran.err);
        assert_eq!(field(&rig, ADVISORIES, "max_bytes").await, 64 * MIB);
        assert_eq!(
            rig.client.consumer_info(ADVISORIES, "jetsink-SRC-w").await["config"]["max_ack_pending"],
            500
        );
        init(&rig, &[]).await.assert_success();
    })
    .await;
}

#[tokio::test]
async fn default_sizes_leave_most_of_the_account_to_others() {
    on_both(async |kind| {
        let rig = limited(
            kind,
            &account("max_bytes_required: true, max_file: 300MB, max_streams: 2"),
        )
        .await;
        let ran = init(&rig, &[]).await;
        assert!(
            ran.code == Some(69) && ran.err.contains("--without-advisories"),
            "{ran:?}"
        );
        // An old server does not report the reservation of the source stream.
        let size = field(&rig, "DLQ", "max_bytes").await.as_u64().unwrap();
        assert!((29 * MIB..=30 * MIB).contains(&size), "{size}");
    })
    .await;
}

#[tokio::test]
async fn the_duplicate_window_gives_way_to_the_server() {
    on_both(async |kind| {
        let store = tempfile::tempdir().unwrap();
        let limits = format!(
            "jetstream {{ store_dir: {:?}, limits {{ duplicate_window: 60s }} }}",
            store.path()
        );
        let rig = limited(kind, &limits).await;
        let refused = init(&rig, &["--duplicate-window", "10m", "--without-advisories"]).await;
        assert!(
            refused.code == Some(69) && refused.err.contains("--duplicate-window"),
            "{refused:?}"
        );
        for _first_and_again in 0..2 {
            let ran = init(&rig, &[]).await.assert_success();
            assert!(
                ran.err
                    .contains("the duplicate_window of stream DLQ is 60s"),
                "{}",
                ran.err
            );
        }
        assert_eq!(
            field(&rig, ADVISORIES, "duplicate_window").await,
            60_000_000_000_u64
        );
    })
    .await;
}

#[tokio::test]
async fn the_duplicate_window_gives_way_to_the_age_and_replicas_name_their_flag() {
    let rig = limited(ServerKind::New, "").await;
    let refused = init(&rig, &["--replicas", "3"]).await;
    assert!(
        refused.code == Some(69) && refused.err.matches("--replicas").count() == 2,
        "{refused:?}"
    );
    init(&rig, &["--max-age", "90s"]).await.assert_success();
    init(&rig, &[]).await.assert_success();
    assert_eq!(
        field(&rig, "DLQ", "duplicate_window").await,
        90_000_000_000_u64
    );
}

#[tokio::test]
async fn the_default_size_is_a_share_of_a_server_that_states_no_limit() {
    on_both(async |kind| {
        for (storage, sizes) in [("41MB", 2 * MIB..=4 * MIB), ("3MB", MIB..=2 * MIB)] {
            let store = tempfile::tempdir().unwrap();
            let rig = limited(
                kind,
                &format!(
                    "jetstream {{ store_dir: {:?}, max_file_store: {storage} }}",
                    store.path()
                ),
            )
            .await;
            init(&rig, &["--without-advisories"]).await.assert_success();
            let size = field(&rig, "DLQ", "max_bytes").await;
            assert!(sizes.contains(&size.as_u64().unwrap()), "{storage}: {size}");
            init(&rig, &["--without-advisories", "--max-bytes", "9MiB"])
                .await
                .assert_success();
            assert_eq!(field(&rig, "DLQ", "max_bytes").await, size);
        }
    })
    .await;
}

#[tokio::test]
async fn a_user_who_may_not_update_streams_gets_small_streams_and_the_command() {
    let users = r#"no_auth_user: setup
        authorization { users: [{ user: setup, password: secret, permissions: { publish: { deny: ["$JS.API.STREAM.UPDATE.>"] } } }] }"#;
    let rig = limited(ServerKind::New, users).await;
    let ran = init(&rig, &[]).await.assert_success();
    assert!(
        ran.err
            .contains("nats stream edit DLQ --max-bytes 1073741824"),
        "{ran:?}"
    );
    for stream in ["DLQ", ADVISORIES] {
        assert_eq!(field(&rig, stream, "max_bytes").await, 64 * MIB);
    }
}
