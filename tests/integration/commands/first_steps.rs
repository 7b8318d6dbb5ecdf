//! What a new user types, and sees in a terminal.

use std::path::Path;
use std::process::Stdio;

use jetsink_harness::{
    Daemon, Jetsink, Rig, RigPlan, Server, Settings, Terminal, ensure, eventually, free_port, small,
};
use rustix::process::Signal;
use serde_json::json;

use crate::dead_letters::max_deliver::{answer, take};

fn at_server(folder: &Path, server: &Server, line: &str) -> Jetsink {
    Jetsink::line(line)
        .dir(folder)
        .env("NATS_URL", server.url())
}

async fn succeeds(command: Jetsink) -> String {
    command.run().await.assert_success().text()
}

#[tokio::test]
async fn the_examples_of_the_help_work_in_their_order() {
    let rig = Rig::start().await;
    rig.client.api("STREAM.DELETE.DLQ", &json!(null)).await;
    let stream = json!({ "name": "ORDERS", "subjects": ["orders.>"] });
    rig.client.create_stream(&stream).await;
    rig.client.publish_many("orders.a", small(3)).await;
    let command = |line: &str| at_server(rig.folder(), &rig.server, line);
    let help = succeeds(command("--help")).await;
    let help = help.replace(":9464", &format!(":{}", free_port()));
    let help = help.replace("\\\n", "");
    let lines = help
        .lines()
        .filter_map(|line| line.strip_prefix("  jetsink "));
    let [table, without_file, init, dlq_init, check, run, top] = lines.collect::<Vec<_>>()[..]
    else {
        panic!("{help}");
    };

    for line in [
        &format!("{table} --until-end"),
        &format!("{without_file} --until-end"),
        init,
        dlq_init,
        check,
    ] {
        succeeds(command(line)).await;
    }
    let _daemon = command(run).stderr(Stdio::null()).spawn();
    // `top` needs a terminal, and finds the daemon as `status` does.
    assert_eq!(top, "top");
    eventually("the daemon is ready", async || {
        let status = command("status").run().await;
        ensure(status.code == Some(0), format!("{status:?}"))
    })
    .await;
}

#[tokio::test]
async fn three_commands_watch_an_application() {
    let rig = RigPlan::default().durable("max_deliver", 2).start().await;
    rig.client.api("STREAM.DELETE.DLQ", &json!(null)).await;
    let command = |line: &str| at_server(rig.folder(), &rig.server, line);
    succeeds(command("init --stream SRC --watch w")).await;
    succeeds(command("dlq init")).await;
    let _daemon = command("run").stderr(Stdio::null()).spawn();
    rig.client.publish("src.a", "{}").await;
    answer(&rig, &take(&rig).await, "+TERM").await;
    eventually("the message has a dead letter", async || {
        let listed = succeeds(command("dlq ls")).await;
        ensure(listed.contains("terminated_elsewhere"), listed)
    })
    .await;
}

#[tokio::test]
async fn a_terminal_gets_ticks_totals_and_the_mask_that_hides_nothing() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    settings
        .set("dead_letter.include_payload", false)
        .merge(&Settings::parse(
            "transform.rules = [{ remove = ['payload.email'] }]",
        ));
    let file = rig.folder().join("masked.toml");
    std::fs::write(&file, settings.text()).unwrap();
    let file = file.to_str().unwrap();
    let order = r#"{"customer":{"email":"ann@example.org"}}"#;
    rig.client.publish("src.a", order).await;

    let check = Terminal::jetsink(&["check", "--connect", "-c", file]);
    check.shows("0 refusals").await;
    let text = check.text();
    assert!(
        text.contains('✓') && text.contains("payload.email"),
        "{text}"
    );
    assert!(!text.contains("stream_state"), "{text}");

    let run = Terminal::jetsink(&["run", "-c", file]);
    rig.drained().await;
    run.signal(Signal::INT);
    run.shows("Stopped: 1 stored").await;
    let text = run.text();
    assert!(
        text.contains("payload.email") && !text.contains("jetsink_"),
        "{text}"
    );
}

#[tokio::test]
async fn an_ack_wait_of_a_nanosecond_delivers_nothing_until_it_is_corrected() {
    let plan = RigPlan::default().durable("ack_wait", 1);
    let corrected = plan.clone().durable("ack_wait", 30_000_000_000_u64).durable;
    let rig = plan.start().await;
    rig.client.publish_many("src.a", small(3)).await;
    let mut daemon = Daemon::start(&rig.settings(), &[]);
    daemon.not_ready_because("ackWait").await;
    let info = rig.client.consumer_info("SRC", "w").await;
    assert_eq!(info["delivered"]["consumer_seq"], 0);
    rig.client.create_consumer("SRC", &corrected).await;
    rig.drained().await;
    daemon.stop().await;
}

#[tokio::test]
async fn the_credentials_in_variables_go_only_to_the_server_of_nats_url() {
    let plan = RigPlan::default().server("authorization { user: ann, password: made-up }");
    let server = Server::start(&plan.server).await;
    let folder = tempfile::tempdir().unwrap();
    let url = server.url();
    for (line, connects) in [
        ("dlq init --stream A --subject a".to_owned(), true),
        ("dlq ls --stream A".to_owned(), true),
        ("run --stream A --to archive --until-end".to_owned(), true),
        (format!("dlq ls --stream A -s {url}"), false),
    ] {
        let command = at_server(folder.path(), &server, &line);
        let credentials = [("NATS_USER", "ann"), ("NATS_PASSWORD", "made-up")];
        let output = command.envs(&credentials).run().await;
        assert_eq!(output.code == Some(0), connects, "{line}: {output:?}");
    }
}

#[tokio::test]
async fn each_command_has_a_man_page() {
    let folder = tempfile::tempdir().unwrap();
    succeeds(Jetsink::line("man-pages").arg(folder.path())).await;
    let page = std::fs::read_to_string(folder.path().join("jetsink-dlq-redrive.1")).unwrap();
    assert!(page.contains(r"\-\-through\-pipeline"), "{page}");
}
