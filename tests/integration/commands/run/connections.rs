//! The steps of a start share one connection with the pipeline.

use jetsink_harness::shell::Shell;
use jetsink_harness::{DEADLINE, Proxy, ServerKind, ensure, eventually, free_port, request};
use rustix::process::Signal;

const FLAGS: &str = "--stream ORDERS --to sqlite:a.db";

async fn shell_behind_proxy() -> (Shell, Proxy) {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 3).await;
    let proxy = Proxy::start(shell.server.port()).await;
    (shell, proxy)
}

#[tokio::test]
async fn a_run_connects_once_with_flags_and_with_a_file() {
    let (shell, proxy) = shell_behind_proxy().await;
    let server = format!("--server {}", proxy.url());
    let init = format!("jetsink init {FLAGS} {server}");
    shell.run(&init).await.assert_success();
    for line in [
        format!("jetsink run {FLAGS} {server} --dlq-init --until-sequence 1"),
        format!("jetsink run {FLAGS} {server} --until-sequence 2"),
        "unset NATS_URL; jetsink run --dlq-init --until-end".to_owned(),
    ] {
        let before = proxy.connections();
        let ran = shell.run(&line).await.assert_success();
        assert!(ran.err.contains(": 1 stored"), "{line}: {}", ran.err);
        assert_eq!(proxy.connections() - before, 1, "{line}");
    }
}

#[tokio::test]
async fn a_pipeline_reports_the_events_of_the_connection_that_it_has_taken_over() {
    let (shell, proxy) = shell_behind_proxy().await;
    let (server, port) = (proxy.url(), free_port());
    let line = format!("exec jetsink run {FLAGS} --server {server} --admin 127.0.0.1:{port}");
    let job = shell.start(&line);
    let shows = async |path: &str, text: &str| {
        eventually(text, async || {
            let (_, body) = request(port, &format!("GET {path}"), "", DEADLINE).await?;
            ensure(body.contains(text), body)
        })
        .await;
    };
    job.logs("has bound the durable").await;
    shows("/metrics", "jetsink_connects_total 1").await;
    assert_eq!(proxy.connections(), 1);

    proxy.refuse();
    shows("/readyz", "disconnected").await;
    proxy.open();
    shows("/metrics", "jetsink_connects_total 2").await;
    job.signal(Signal::TERM);
    job.ends().await.assert_success();
}
