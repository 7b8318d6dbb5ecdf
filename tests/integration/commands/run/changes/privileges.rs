//! Pipelines that may not change their durable, or no more than `jetsink permissions` prints.

use std::fs;

use jetsink_harness::shell::Shell;
use jetsink_harness::{ACK_WAIT_NANOS, Endpoint, ServerKind};
use rustix::process::Signal;
use serde_json::{Value, json};

use super::support::{
    EMAIL, MASK, MASK_RULES, MASKED, RUN, Service, TO_TABLE, accepting, assert_quiet, concurrently,
    emails, goes_on, init, order, received, record, refused, set, shell_with_orders, stored,
    succeeds, unset,
};

/// Creates the durable as another program, or an earlier release, would.
async fn create_durable(shell: &Shell, description: &str) {
    let config = json!({ "durable_name": "d", "ack_policy": "explicit", "description": description,
                         "max_ack_pending": 20000, "ack_wait": ACK_WAIT_NANOS });
    shell.client.create_consumer("ORDERS", &config).await;
}

async fn durable_config(shell: &Shell) -> Value {
    shell.client.consumer_info("ORDERS", "d").await["config"].clone()
}

/// Lets the file log in as a user with this block of permissions. The test's client may do anything.
async fn restrict(shell: &mut Shell, permissions: &str) {
    shell.server.stop().await;
    shell.server.configure(&format!(
        "no_auth_user: admin\nauthorization {{ users: [\n{{ user: admin, password: a }}\n\
         {{ user: jetsink, password: secret-of-jetsink, {permissions} }}\n] }}"
    ));
    shell.server.restart().await;
    fs::write(shell.path("password"), "secret-of-jetsink").unwrap();
    set(shell, "nats.user", "'jetsink'");
    set(shell, "nats.password_file", "'password'");
}

async fn serve_order(shell: &Shell) {
    let service = Service::start(shell, "");
    service.ready().await;
    order(shell, "orders.eu").await;
    shell.client.drained("ORDERS", "d").await;
    service.stop().await;
}

#[tokio::test]
async fn least_privileges_go_on_without_a_violation() {
    let cases = [(false, false), (false, true), (true, false), (true, true)];
    concurrently(cases.map(async |(only_binds, is_webhook)| {
        let mut shell = shell_with_orders(ServerKind::New).await;
        let endpoint = Endpoint::start();
        let to_webhook = format!("--stream ORDERS --durable d --to {}", endpoint.url());
        init(&shell, if is_webhook { &to_webhook } else { TO_TABLE }).await;
        succeeds(&shell, "jetsink dlq init").await;
        if only_binds {
            succeeds(&shell, "jetsink consumer apply --yes").await;
            set(&shell, "consumer.mode", "'bind'");
        } else {
            set(&shell, "consumer.mode", "'create_if_missing'");
        }
        let permissions = succeeds(&shell, "jetsink permissions").await.text();
        restrict(&mut shell, &permissions).await;

        serve_order(&shell).await;
        set(&shell, "transform.rules", MASK_RULES);
        serve_order(&shell).await;
        if is_webhook {
            assert_eq!(received(&endpoint, "/"), [1, 2, 3]);
        } else {
            assert_eq!(emails(&shell, "a.db"), [EMAIL, EMAIL, MASKED]);
        }
        let log = shell.server.log();
        assert!(!log.contains("Violation"), "{log}");
        let record = record(&shell, "d").await;
        assert_eq!(record.contains("payload.email"), !only_binds, "{record}");
    }))
    .await;
}

#[tokio::test]
async fn a_load_needs_no_more_than_its_printed_permissions() {
    let mut shell = shell_with_orders(ServerKind::New).await;
    init(&shell, TO_TABLE).await;
    goes_on(&shell, RUN).await;
    let permissions = succeeds(&shell, "jetsink permissions --for load").await;
    restrict(&mut shell, &permissions.text()).await;
    succeeds(&shell, "rm a.db* && jetsink run --load-again --since 1h").await;
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
}

#[tokio::test]
async fn a_denied_update_costs_one_line_in_the_log_of_the_server() {
    let mut shell = shell_with_orders(ServerKind::New).await;
    create_durable(&shell, "Read by a pipeline of jetsink").await;
    init(&shell, TO_TABLE).await;
    succeeds(&shell, "jetsink dlq init").await;
    let denied = "permissions: { publish: { \
        deny: ['$JS.API.CONSUMER.CREATE.>', '$JS.API.CONSUMER.DURABLE.>'] } }";
    restrict(&mut shell, denied).await;
    let job = shell.start("exec jetsink run");
    job.logs("cannot record the pipeline").await;
    order(&shell, "orders.eu").await;
    shell.client.drained("ORDERS", "d").await;
    job.signal(Signal::TERM);
    assert_quiet(&job.ends().await);
    assert_eq!(stored(&shell, "a.db"), [1, 2]);
    assert_eq!(shell.server.log().matches("Violation").count(), 1);
}

#[tokio::test]
async fn a_durable_of_an_earlier_release_gets_only_a_record() {
    let shell = shell_with_orders(ServerKind::New).await;
    create_durable(&shell, "Read by a pipeline of jetsink").await;
    let before = durable_config(&shell).await;
    init(&shell, TO_TABLE).await;
    succeeds(&shell, RUN).await;
    let mut after = durable_config(&shell).await;
    let metadata = after["metadata"].as_object_mut().unwrap();
    assert!(metadata.remove("jetsink.pipeline").is_some());
    assert_eq!(after, before);
}

async fn record_of_advisory_reader(shell: &Shell) -> String {
    let names = shell.client.api("STREAM.NAMES", &Value::Null).await;
    let mut names = names["streams"].as_array().unwrap().iter();
    let stream = names.find_map(|name| name.as_str().filter(|name| name.starts_with("advisories")));
    let request = format!("CONSUMER.LIST.{}", stream.unwrap());
    let list = shell.client.api(&request, &json!({})).await;
    list["consumers"][0]["config"]["metadata"]["jetsink.pipeline"].to_string()
}

#[tokio::test]
async fn a_durable_of_another_tool_is_never_changed_and_still_keeps_its_mask() {
    let shell = shell_with_orders(ServerKind::New).await;
    create_durable(&shell, "Terraform").await;
    let before = durable_config(&shell).await;
    init(&shell, &format!("{TO_TABLE} {MASK}")).await;
    succeeds(&shell, &format!("{RUN} && jetsink consumer apply")).await;
    goes_on(&shell, RUN).await;
    let recorded = record_of_advisory_reader(&shell).await;
    assert!(recorded.contains("payload.email"), "{recorded}");

    unset(&shell, "transform");
    order(&shell, "orders.eu").await;
    let listed = refused(&shell, RUN, "mask_lost").await;
    assert_eq!(record_of_advisory_reader(&shell).await, recorded);
    succeeds(&shell, &accepting(RUN, &listed)).await;
    goes_on(&shell, RUN).await;
    assert_eq!(emails(&shell, "a.db"), [MASKED, MASKED, EMAIL, EMAIL]);
    assert_eq!(durable_config(&shell).await, before);
}
