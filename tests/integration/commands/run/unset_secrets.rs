//! A secret whose variable is not set ends a backfill in a terminal. Scripts and daemons wait.

use std::fs;

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{ServerKind, free_port};
use rustix::process::Signal;

const VARIABLE: &str = "UNSET_SECRET";
const BACKFILL: &str = "exec jetsink run --until-end";

/// The sink, its other settings with `ADDRESS` for a closed port, and the key of the secret.
type SinkSecret = (&'static str, &'static str, &'static str);

/// The secrets for which a sink is down.
const AWAITED: &[SinkSecret] = &[
    (
        "postgres",
        "url = 'postgres://me@ADDRESS/shop'; table = 't'",
        "password_env",
    ),
    ("postgres", "table = 't'", "url_env"),
    (
        "mysql",
        "url = 'mysql://me@ADDRESS/shop'; table = 't'",
        "password_env",
    ),
    ("mysql", "table = 't'", "url_env"),
    (
        "clickhouse",
        "url = 'http://me@ADDRESS'; table = 't'",
        "password_env",
    ),
    ("clickhouse", "table = 't'", "url_env"),
    (
        "elasticsearch",
        "url = 'http://me@ADDRESS'; index = 'i'",
        "password_env",
    ),
    (
        "elasticsearch",
        "url = 'http://ADDRESS'; index = 'i'",
        "api_key_env",
    ),
    ("elasticsearch", "index = 'i'", "url_env"),
    (
        "elasticsearch",
        "url = 'http://ADDRESS'; index = 'i'; aws_region = 'eu-west-1'; access_key_id = 'MADEUP'",
        "secret_access_key_env",
    ),
    ("http", "", "url_env"),
    ("http", "url = 'http://ADDRESS'", "headers_env"),
    ("http", "url = 'http://ADDRESS'", "signing_secret_env"),
    (
        "http",
        "url = 'http://ADDRESS'; signature.header = 'X-Signature'",
        "signature.secret_env",
    ),
    (
        "http",
        "url = 'http://ADDRESS'; oauth2.token_url = 'http://ADDRESS'; oauth2.client_id = 'me'",
        "oauth2.client_secret_env",
    ),
    (
        "exec",
        "command = ['cat']",
        "secret_environment.TOKEN.value_env",
    ),
    (
        "exec",
        "command = ['cat']; each_message = true",
        "secret_environment.TOKEN.value_env",
    ),
    (
        "mqtt",
        "url = 'mqtt://ADDRESS'; user = 'me'",
        "password_env",
    ),
    ("mqtt", "", "url_env"),
    (
        "kafka",
        "brokers = 'ADDRESS'; topic = 't'; user = 'me'",
        "password_env",
    ),
    (
        "iceberg",
        "catalog = 'http://ADDRESS'; table = 't'",
        "token_env",
    ),
];

/// The secrets without which a sink refuses to start anywhere.
const REQUIRED: &[SinkSecret] = &[
    (
        "nats",
        "servers = ['nats://ADDRESS']; stream = 'COPY'; subject = 'copy.{subject}'",
        "credentials_env",
    ),
    ("object_store", "", "url_env"),
    (
        "object_store",
        "url = 's3://bucket'; endpoint = 'http://ADDRESS'; access_key_id = 'MADEUP'",
        "secret_access_key_env",
    ),
];

async fn shell_with_order() -> Shell {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 1).await;
    shell
}

fn configure(shell: &Shell, (sink, settings, key): &SinkSecret) {
    let address = format!("127.0.0.1:{}", free_port());
    let settings = settings.replace("ADDRESS", &address).replace("; ", "\n");
    let server = shell.server.url();
    let file = format!(
        "nats.servers = ['{server}']\n\
         consumer = {{ stream = 'ORDERS', durable = 'sink', mode = 'create_if_missing' }}\n\
         sink.type = '{sink}'\n\
         [sink.{sink}]\n{settings}\n{key} = '{VARIABLE}'\n"
    );
    fs::write(shell.path("jetsink.toml"), file).unwrap();
}

#[tokio::test]
async fn a_backfill_in_a_terminal_exits_and_names_the_variable() {
    let shell = shell_with_order().await;
    for secret in AWAITED.iter().chain(REQUIRED) {
        configure(&shell, secret);
        let mut terminal = shell.on_terminal(BACKFILL);
        let (sink, _, key) = secret;
        let cause = format!("sink.{sink}.{key}: the environment variable {VARIABLE} is not set");
        terminal.shows(&cause).await;
        assert_eq!(terminal.ends().await, Some(78), "{}", terminal.text());
    }
}

#[tokio::test]
async fn a_backfill_in_a_terminal_does_not_need_the_keys_for_the_storage_of_iceberg() {
    let shell = shell_with_order().await;
    let settings = "catalog = 'http://ADDRESS'; table = 't'; storage.access_key_id = 'MADEUP'";
    configure(
        &shell,
        &("iceberg", settings, "storage.secret_access_key_env"),
    );
    let mut terminal = shell.on_terminal(BACKFILL);
    terminal.shows("refused").await;
    terminal.signal(Signal::TERM);
    assert_eq!(terminal.ends().await, Some(1), "{}", terminal.text());
}

#[tokio::test]
async fn a_backfill_of_a_script_waits_for_the_variable() {
    let shell = shell_with_order().await;
    for secret in AWAITED {
        configure(&shell, secret);
        let script = shell.start(BACKFILL);
        script.logs("sink_down").await;
        script.signal(Signal::TERM);
        assert_ended(&script.ends().await, 1, VARIABLE);
    }
    for secret in REQUIRED {
        configure(&shell, secret);
        assert_ended(&shell.run(BACKFILL).await, 78, VARIABLE);
    }
}

#[tokio::test]
async fn a_daemon_waits_for_the_variable_even_in_a_terminal() {
    let shell = shell_with_order().await;
    for secret in AWAITED {
        configure(&shell, secret);
        let mut terminal = shell.on_terminal("exec jetsink run");
        terminal.shows(&format!("{VARIABLE} is not set")).await;
        terminal.signal(Signal::TERM);
        assert_eq!(terminal.ends().await, Some(0), "{}", terminal.text());
    }
}

#[tokio::test]
async fn a_backfill_in_a_terminal_runs_once_the_variable_is_set() {
    let shell = shell_with_order().await;
    let settings = "command = ['printenv', 'TOKEN']; each_message = true";
    configure(
        &shell,
        &("exec", settings, "secret_environment.TOKEN.value_env"),
    );
    let mut terminal = shell.on_terminal(&format!("{VARIABLE}=made-up {BACKFILL}"));
    terminal.shows("Backfill complete: 1 stored").await;
    assert_eq!(terminal.ends().await, Some(0));
}

#[tokio::test]
async fn the_secrets_of_nats_and_of_the_checks_end_a_backfill_too() {
    let shell = shell_with_order().await;
    for flags in [
        format!("--set nats.token_env={VARIABLE}"),
        format!(
            "--set transform.hash_key_env={VARIABLE} --set 'transform.rules=[{{subject=\">\",hash=[\"payload.order\"]}}]' \
             --set dead_letter.include_payload=true"
        ),
    ] {
        let mut terminal =
            shell.on_terminal(&format!("{BACKFILL} --stream ORDERS --to out {flags}"));
        terminal.shows(&format!("{VARIABLE} is not set")).await;
        assert_eq!(terminal.ends().await, Some(78), "{}", terminal.text());
    }
}
