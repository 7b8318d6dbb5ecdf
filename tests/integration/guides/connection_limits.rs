//! The limits on connections, and the remedies of docs/guides/pipelines.md#connections.

use std::fs;

use async_nats::ConnectOptions;
use jetsink_harness::servers::{Mysql, Pooler, Postgres};
use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Client, Server, ServerKind, ServerPlan, ensure, eventually, free_port};
use serde_json::{Value, json};

use super::examples::guide;
use super::generated_files::findings;
use super::inline_code;

const INIT: &str = "jetsink init --stream ORDERS --table '*'";

async fn publish_to_subjects(shell: &Shell, count: usize) {
    for number in 0..count {
        shell.publish(&format!("orders.t{number}"), 1).await;
    }
}

/// Replaces the shell's server by one with further settings.
async fn reconfigure(shell: &mut Shell, extra: String) {
    shell.server = Server::start(&ServerPlan {
        extra,
        ..ServerPlan::default()
    })
    .await;
    shell.client = Client::connect(&shell.server, ConnectOptions::new()).await;
    shell
        .client
        .create_stream(&json!({ "name": "ORDERS", "subjects": ["orders.>"] }))
        .await;
}

fn account_with_limit(connections: usize) -> String {
    format!(
        "accounts {{ A {{ users: [{{ user: u, password: p }}], jetstream: enabled, \
         limits {{ max_connections: {connections} }} }} }}\nno_auth_user: u\n"
    )
}

/// Waits until `check --connect` warns of just these limits. A busy server can still count a
/// connection that an earlier command has closed.
async fn warns_of(shell: &Shell, limits: &[&str]) {
    eventually("check warns of these limits", async || {
        let mut found = findings(shell, "connection_limit").await;
        found.retain(|finding| finding["level"] == "warning");
        let text = json!(found).to_string();
        ensure(
            found.len() == limits.len() && limits.iter().all(|limit| text.contains(limit)),
            text,
        )
    })
    .await;
}

/// Waits until so many durables have acknowledged their message, and pull again.
async fn are_running(shell: &Shell, count: usize) {
    eventually("the pipelines are running", async || {
        let listed = shell.client.api("CONSUMER.LIST.ORDERS", &Value::Null).await;
        let durables = listed["consumers"].as_array().unwrap().iter();
        let running = durables
            .filter(|info| info["num_waiting"] != 0 && info["ack_floor"]["consumer_seq"] != 0)
            .count();
        ensure(running == count, format!("{running} are running"))
    })
    .await;
}

#[tokio::test]
async fn thirty_pipelines_run_through_a_leaf_node_and_a_pooler_with_limits_of_ten() {
    let mut postgres = Postgres::start().await;
    postgres.sql("ALTER SYSTEM SET max_connections = 10").await;
    postgres.restart().await;
    let mut shell = Shell::new(ServerKind::New).await;
    let port = free_port();
    let hub = format!(
        "{}jetstream {{ store_dir: {:?}, max_file: 8GB, domain: hub }}\nleafnodes {{ listen: \"127.0.0.1:{port}\" }}",
        account_with_limit(10),
        shell.path("store")
    );
    reconfigure(&mut shell, hub).await;
    shell.variables.push(("PGPASSWORD", Postgres::PASSWORD));
    publish_to_subjects(&shell, 30).await;
    let ran = shell
        .run(&format!("{INIT} --domain hub --to {}", postgres.url()))
        .await;
    assert_ended(&ran, 0, "PgBouncer");
    warns_of(&shell, &["leaf node", "pooler"]).await;

    let pooler = Pooler::start(&postgres).await;
    let extra = format!("leafnodes {{ remotes: [{{ url: \"nats://u:p@127.0.0.1:{port}\" }}] }}");
    let leaf = Server::start(&ServerPlan {
        extra,
        ..ServerPlan::default()
    })
    .await;
    let client = Client::connect(&leaf, ConnectOptions::new()).await;
    eventually("the leaf sees the hub", async || {
        let response = client.core().request("$JS.hub.API.INFO", "".into()).await;
        response.map(drop).map_err(|error| error.to_string())
    })
    .await;
    let redirect = format!(
        "sed -i 's/:{}/:{}/; s/:{}/:{}/' pipelines/*",
        postgres.port(),
        pooler.port(),
        shell.server.port(),
        leaf.port()
    );
    shell.run(&redirect).await.assert_success();
    warns_of(&shell, &[]).await;

    let _daemon = shell.start("exec jetsink run -c pipelines --dlq-init");
    are_running(&shell, 30).await;
    // Both servers still admit a new client.
    Client::connect(&shell.server, ConnectOptions::new()).await;
    let counts: Vec<_> = (0..30)
        .map(|number| format!("SELECT count(*) FROM orders_t{number}"))
        .collect();
    assert_eq!(postgres.sql(&counts.join(";")).await, ["1"; 30]);
}

#[tokio::test]
async fn running_pipelines_are_not_counted_again_and_take_their_password_from_a_file() {
    let postgres = Postgres::start().await;
    postgres.sql("CREATE ROLE sink LOGIN PASSWORD 'right' CONNECTION LIMIT 8; GRANT ALL ON SCHEMA public TO sink").await;
    let mut shell = Shell::new(ServerKind::New).await;
    reconfigure(&mut shell, account_with_limit(9)).await;
    publish_to_subjects(&shell, 4).await;
    let init = format!(
        "{INIT} --to postgres://sink:right@127.0.0.1:{}/postgres",
        postgres.port()
    );
    assert_ended(&shell.run(&init).await, 0, "needs 4 more");
    fs::write(shell.path("password"), "right").unwrap();
    shell
        .variables
        .push(("JETSINK_SINK__POSTGRES__PASSWORD_FILE", "password"));
    let _daemon = shell.start("exec jetsink run -c pipelines --dlq-init");
    are_running(&shell, 4).await;
    warns_of(&shell, &[]).await;

    publish_to_subjects(&shell, 7).await;
    assert_ended(
        &shell.run(&init.replace(":right", "")).await,
        0,
        "needs 3 more",
    );
    warns_of(&shell, &[]).await;
    publish_to_subjects(&shell, 8).await;
    assert_ended(&shell.run(&init).await, 0, "PgBouncer");
    assert!(
        !fs::read_to_string(shell.path("pipelines/orders.t7.toml"))
            .unwrap()
            .contains("password_env")
    );
    postgres
        .sql("ALTER DATABASE postgres CONNECTION LIMIT 8")
        .await;
    warns_of(&shell, &["role sink", "database postgres", "NATS"]).await;
}

#[tokio::test]
async fn a_pipeline_beyond_the_limit_of_its_postgres_role_waits_for_a_connection() {
    let postgres = Postgres::start().await;
    let role = "CREATE ROLE jetsink LOGIN PASSWORD 'right'; GRANT ALL ON SCHEMA public TO jetsink";
    postgres.sql(role).await;
    let mut shell = Shell::new(ServerKind::New).await;
    shell.variables.push(("PGPASSWORD", "right"));
    publish_to_subjects(&shell, 3).await;
    let init = format!(
        "{INIT} --to postgres://jetsink@127.0.0.1:{}/postgres",
        postgres.port()
    );
    shell.run(&init).await.assert_success();
    let limit = inline_code(&guide("pipelines#Connections"), "ALTER ROLE");
    postgres.sql(&limit.replace("20", "2")).await;

    let daemon = shell.start("exec jetsink run -c pipelines --dlq-init");
    daemon.logs("too many connections").await;
    are_running(&shell, 2).await;
    postgres.sql(&limit).await;
    are_running(&shell, 3).await;
    let counts = "SELECT count(*) FROM orders_t0, orders_t1, orders_t2";
    assert_eq!(postgres.sql(counts).await, ["1"]);
}

#[tokio::test]
async fn mysql_has_limits_for_the_server_and_for_the_user() {
    let mysql = Mysql::start().await;
    let shell = Shell::new(ServerKind::New).await;
    publish_to_subjects(&shell, 10).await;
    let init = format!("{INIT} --to {}", mysql.url());
    for (limit, warnings) in [(11, 0), (10, 2)] {
        mysql.sql(&format!("SET GLOBAL max_connections = {limit}; ALTER USER sink WITH MAX_USER_CONNECTIONS {limit}")).await;
        eventually("init compares both limits", async || {
            let said = shell.run(&init).await.assert_success().err;
            let names_both =
                said.contains("max_connections") && said.contains("max_user_connections");
            ensure(
                names_both && said.matches("Warning").count() == warnings,
                said,
            )
        })
        .await;
    }
}

#[tokio::test]
async fn the_status_of_a_refused_pipeline_names_the_limit() {
    let mut shell = Shell::new(ServerKind::New).await;
    let admin = format!("127.0.0.1:{}", free_port());
    shell
        .run(&format!(
            "jetsink init --stream ORDERS --to archive --admin {admin}"
        ))
        .await
        .assert_success();
    reconfigure(&mut shell, account_with_limit(1)).await;
    let _daemon = shell.start("JETSINK_NATS__SERVERS=$NATS_URL exec jetsink run");
    eventually("the status advises a higher limit", async || {
        let status = shell.run("jetsink status").await.combined();
        ensure(
            status.contains("max_connections") && !status.contains("credentials"),
            status,
        )
    })
    .await;
}

#[tokio::test]
async fn a_watcher_needs_a_connection_until_it_reads_its_advisories() {
    let shell = Shell::new(ServerKind::New).await;
    let durable = json!({ "durable_name": "billing", "ack_policy": "explicit", "max_deliver": 3 });
    shell.client.create_consumer("ORDERS", &durable).await;
    shell
        .run("jetsink init --watch '*' -o pipelines && jetsink dlq init -c pipelines")
        .await
        .assert_success();
    assert_eq!(findings(&shell, "connection_limit").await.len(), 1);
    let _daemon = shell.start("exec jetsink run -c pipelines");
    eventually("check probes no connection", async || {
        let found = findings(&shell, "connection_limit").await;
        ensure(found.is_empty(), json!(found).to_string())
    })
    .await;
}
