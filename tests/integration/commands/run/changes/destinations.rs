//! A durable goes on to another destination only if that has its data, or if somebody has chosen it.

use std::fs;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_harness::shell::Shell;
use jetsink_harness::{Endpoint, ServerKind, Tmpfs, ensure, eventually, sequences};
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use super::support::{
    FILE, RUN, Service, TO_TABLE, accepting, concurrently, edit, execute, goes_on, init, order,
    pipeline, received, refusal, refused, select, set, shell_with_orders, stored, succeeds, unset,
};

/// `here` has stored the first order in `a.db`, and `there` is the same run in the directory `other`.
async fn try_other_directory(shell: &Shell, here: &str, there: &str) {
    fs::create_dir(shell.path("other")).unwrap();
    let there = format!("cd other && {there}");
    order(shell, "orders.eu").await;
    let listed = refused(shell, &there, "destination_changed").await;
    succeeds(shell, here).await;
    goes_on(shell, &accepting(&there, &listed)).await;
    assert_eq!(stored(shell, "a.db"), [1, 2]);
    assert_eq!(stored(shell, "other/a.db"), [3]);
}

#[tokio::test]
async fn a_relative_path_in_a_file_is_refused_from_another_directory() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    set(&shell, "sink.sqlite.path", "'a.db'");
    succeeds(&shell, RUN).await;
    let there = format!("{RUN} -c {}", shell.path(FILE).display());
    try_other_directory(&shell, RUN, &there).await;
}

#[tokio::test]
async fn a_relative_path_in_flags_is_refused_from_another_directory() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} {TO_TABLE}");
    succeeds(&shell, &run).await;
    try_other_directory(&shell, &run, &run).await;
}

#[tokio::test]
async fn a_relative_path_that_moves_with_its_database_goes_on() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} {TO_TABLE}");
    succeeds(&shell, &format!("mkdir old && cd old && {run}")).await;
    goes_on(&shell, &format!("mv old new && cd new && {run}")).await;
    assert_eq!(stored(&shell, "new/a.db"), [1, 2]);
}

#[tokio::test]
async fn a_copy_of_a_file_and_its_database_is_refused_until_the_original_is_gone() {
    let shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    set(&shell, "sink.sqlite.path", "'a.db'");
    succeeds(
        &shell,
        &format!("{RUN} && mkdir copy && cp {FILE} a.db* copy"),
    )
    .await;
    let copy = format!("cd copy && {RUN}");
    refused(&shell, &copy, "destination_changed").await;
    fs::remove_file(shell.path(FILE)).unwrap();
    goes_on(&shell, &copy).await;
    assert_eq!(stored(&shell, "copy/a.db"), [1, 2]);
}

#[tokio::test]
async fn a_copied_file_is_refused_beside_a_daemon_that_has_had_no_message_yet() {
    let shell = Shell::new(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    let service = Service::start(&shell, "--dlq-init");
    eventually("the daemon pulls", async || {
        service.ready().await;
        let info = shell.client.consumer_info("ORDERS", "d").await;
        ensure(info["num_waiting"] != 0, info.to_string())
    })
    .await;
    fs::copy(shell.path(FILE), shell.path("copy.toml")).unwrap();
    edit(&shell, "copy.toml", "a.db", "b.db");
    refused(&shell, "jetsink run -c copy.toml", "destination_changed").await;
    service.stop().await;
}

#[tokio::test]
async fn another_table_needs_the_data_with_or_without_a_key() {
    let keyed = "--column id:integer=payload.id --key id";
    concurrently(["", keyed].map(async |key| {
        let shell = pipeline(&format!("{TO_TABLE} {key}")).await;
        set(&shell, "sink.sqlite.table", "'renamed'");
        for line in [RUN, "jetsink check --connect"] {
            let output = refusal(&shell, line).await;
            assert!(!output.contains("--load-again"), "{output}");
        }
        execute(&shell, "ALTER TABLE orders RENAME TO renamed");
        goes_on(&shell, RUN).await;
        let rows: Vec<i64> = select(&shell, "a.db", "SELECT count(*) FROM renamed");
        assert_eq!(rows, [2]);
    }))
    .await;
}

#[tokio::test]
async fn a_derived_durable_follows_a_moved_database_but_not_an_empty_one() {
    let shell = pipeline("--stream ORDERS --to sqlite:a.db").await;
    edit(&shell, FILE, "a.db", "moved/a.db");
    fs::create_dir(shell.path("moved")).unwrap();
    order(&shell, "orders.eu").await;
    refused(&shell, RUN, "destination_changed").await;
    succeeds(&shell, &format!("mv a.db* moved && {RUN}")).await;
    assert_eq!(stored(&shell, "moved/a.db"), [1, 2]);
}

#[tokio::test]
async fn a_changed_url_in_a_file_is_refused_also_on_a_named_durable() {
    let endpoint = Endpoint::start();
    let flags = format!("--stream ORDERS --durable d --to {}/first", endpoint.url());
    let shell = pipeline(&flags).await;
    edit(&shell, FILE, "/first", "/second");
    order(&shell, "orders.eu").await;
    let listed = refused(&shell, RUN, "destination_changed").await;
    assert_eq!(received(&endpoint, "/"), [1]);
    succeeds(&shell, &accepting(RUN, &listed)).await;
    assert_eq!(received(&endpoint, "/first"), [1]);
    assert_eq!(received(&endpoint, "/second"), [2]);
}

#[tokio::test]
async fn a_corrected_url_that_never_took_a_message_goes_on() {
    let shell = shell_with_orders(ServerKind::New).await;
    let endpoint = Endpoint::start();
    endpoint.answer(|request| match request.target.as_str() {
        "/hook/right" => StatusCode::OK.into_response(),
        _ => StatusCode::SERVICE_UNAVAILABLE.into_response(),
    });
    init(
        &shell,
        &format!("--stream ORDERS --durable d --to {}/wrong", endpoint.url()),
    )
    .await;
    let service = Service::start(&shell, "--dlq-init");
    eventually("the durable has delivered", async || {
        let request = "CONSUMER.INFO.ORDERS.d";
        let info = shell
            .client
            .try_api(request, &serde_json::Value::Null)
            .await?;
        ensure(info["delivered"]["stream_seq"] == 1, info.to_string())
    })
    .await;
    service.stop().await;

    edit(&shell, FILE, "/wrong", "/right");
    succeeds(&shell, RUN).await;
    assert_eq!(received(&endpoint, "/right"), [1]);
}

#[tokio::test]
async fn pods_that_use_the_address_of_their_node_go_on() {
    let endpoint = Endpoint::start();
    let port = endpoint.port();
    let other_node = TcpListener::bind(("127.0.0.2", port)).await.unwrap();
    let forwarding = tokio::spawn(async move {
        while let Ok((mut client, _)) = other_node.accept().await {
            let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            tokio::spawn(async move { copy_bidirectional(&mut client, &mut server).await });
        }
    });
    let endpoint = &endpoint;
    let variables = ["HOOK", "JETSINK_SINK__HTTP__URL"];
    concurrently(variables.map(async |variable| {
        let shell = shell_with_orders(ServerKind::New).await;
        init(&shell, &format!("--stream ORDERS --to {}", endpoint.url())).await;
        unset(&shell, "sink.http.url");
        if variable == "HOOK" {
            set(&shell, "sink.http.url_env", "'HOOK'");
        }
        let on = |node: &str| format!("{variable}=http://{node}:{port}/{variable} {RUN}");
        succeeds(&shell, &on("127.0.0.1")).await;
        goes_on(&shell, &on("127.0.0.2")).await;
        goes_on(&shell, &on("127.0.0.1")).await;
        assert_eq!(received(endpoint, variable), [1, 2, 3]);
    }))
    .await;
    forwarding.abort();
}

#[tokio::test]
async fn daily_directories_on_a_mounted_disk_go_on_if_the_destination_rotates() {
    let shell = shell_with_orders(ServerKind::New).await;
    let disk = Tmpfs::mount("16m");
    let run = |day: &str| {
        let directory = disk.path().join(day);
        format!(
            "{RUN} --stream ORDERS --durable d --to {}",
            directory.display()
        )
    };
    succeeds(&shell, &run("monday")).await;
    refused(&shell, &run("tuesday"), "destination_changed").await;
    goes_on(&shell, &accepting(&run("tuesday"), "destination_rotates")).await;
    // A job can also move the whole archive away.
    fs::rename(disk.path().join("tuesday"), disk.path().join("sent")).unwrap();
    goes_on(&shell, &run("tuesday")).await;
    for (directory, sequence) in [("monday", 1), ("sent", 2), ("tuesday", 3)] {
        assert_eq!(sequences(&disk.path().join(directory)), [sequence]);
    }
}

#[tokio::test]
async fn a_line_cannot_return_to_a_table_that_its_durable_has_left() {
    let shell = shell_with_orders(ServerKind::New).await;
    let (first, second) = (
        format!("{RUN} {TO_TABLE}"),
        format!("{RUN} {TO_TABLE} --table b"),
    );
    succeeds(&shell, &first).await;
    goes_on(&shell, &format!("{second} --load-again")).await;
    refused(&shell, &first, "destination_changed").await;
}

#[tokio::test]
async fn a_copied_file_with_another_secret_url_is_no_rotation() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    init(&shell, &format!("--stream ORDERS --to {}", endpoint.url())).await;
    unset(&shell, "sink.http.url");
    set(&shell, "sink.http.url_env", "'HOOK'");
    let to = |path: &str| format!("HOOK={}/{path} {RUN}", endpoint.url());
    succeeds(&shell, &format!("{} && cp {FILE} copy.toml", to("a"))).await;
    let copy = format!("{} -c copy.toml", to("b"));
    refused(&shell, &copy, "destination_changed").await;
}

#[tokio::test]
async fn an_entry_that_came_with_a_copied_file_admits_no_second_webhook() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    init(
        &shell,
        &format!("--stream ORDERS --to {}/v1", endpoint.url()),
    )
    .await;
    succeeds(&shell, RUN).await;
    edit(&shell, FILE, "/v1", "/v2");
    let entry = refused(&shell, RUN, "destination_changed").await;
    set(&shell, "consumer.accept", &format!("['{entry}']"));
    goes_on(&shell, RUN).await;

    fs::copy(shell.path(FILE), shell.path("copy.toml")).unwrap();
    edit(&shell, "copy.toml", "/v2", "/billing");
    let copy = format!("{RUN} -c copy.toml");
    let output = refusal(&shell, &copy).await;
    assert!(output.contains("remove the other file"), "{output}");
    fs::remove_file(shell.path(FILE)).unwrap();
    goes_on(&shell, &copy).await;
}

#[tokio::test]
async fn a_file_returns_to_the_table_that_a_load_has_left_only_with_another_load() {
    let shell = pipeline(TO_TABLE).await;
    set(&shell, "sink.sqlite.table", "'loaded'");
    goes_on(&shell, "jetsink run --load-again").await;
    set(&shell, "sink.sqlite.table", "'orders'");
    refused(&shell, RUN, "destination_changed").await;
    goes_on(&shell, "jetsink run --load-again").await;
    assert_eq!(stored(&shell, "a.db"), [1, 2, 3]);
}
