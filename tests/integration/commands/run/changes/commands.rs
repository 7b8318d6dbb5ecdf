//! What each command does with a pipeline that loses something of its record.

use std::fs;

use rustix::process::Signal;
use serde_json::{Value, json};

use super::{
    CHANGED, MASK, assert_quiet, edit, order, printed, record, records, shell_with_orders,
};
use crate::support::shell::{Shell, assert_ended};
use crate::support::{Daemon, Endpoint, Rig, ServerKind, ensure, eventually};

const TO_TABLE: &str = "--stream ORDERS --durable d --to sqlite:a.db";

fn sql(shell: &Shell, sql: &str) {
    let database = rusqlite::Connection::open(shell.path("a.db")).unwrap();
    database.execute_batch(sql).unwrap();
}

fn count(shell: &Shell, condition: &str) -> u32 {
    let database = rusqlite::Connection::open(shell.path("a.db")).unwrap();
    let query = format!("SELECT count(*) FROM orders WHERE {condition}");
    database.query_row(&query, [], |row| row.get(0)).unwrap()
}

#[tokio::test]
async fn flags_without_the_mask_neither_repair_nor_fill_and_a_file_gets_a_warning() {
    let shell = shell_with_orders(ServerKind::New).await;
    order(&shell, "orders.eu").await;
    let flags = format!("{TO_TABLE} --column email:text=payload.email");
    shell
        .run(&format!("jetsink run {flags} {MASK} --until-end"))
        .await
        .assert_success();
    // A stray run does not disarm the check.
    for _ in 0..2 {
        assert_ended(
            &shell.run(&format!("jetsink run {flags} --until-end")).await,
            0,
            CHANGED,
        );
    }
    sql(
        &shell,
        "DELETE FROM orders WHERE stream_sequence = 1; UPDATE orders SET email = NULL",
    );
    for change in ["--repair 1", "--fill email"] {
        let ran = shell
            .run(&format!("jetsink audit {flags} {change} --yes"))
            .await;
        assert_ended(&ran, 78, "no longer hidden: payload.email");
    }
    assert_eq!(count(&shell, "email IS NOT NULL"), 0);

    shell
        .run(&format!("jetsink init {flags} && jetsink dlq init"))
        .await
        .assert_success();
    let declined = shell.run("jetsink audit --repair 1").await;
    assert_ended(&declined, 1, CHANGED);
    let fill = shell
        .run("jetsink columns --add card:text=payload.card")
        .await;
    assert_ended(&fill, 1, CHANGED);

    for change in ["--repair 1", "--fill email"] {
        let ran = shell
            .run(&format!("jetsink audit {flags} {MASK} {change} --yes"))
            .await;
        assert!(!ran.err.contains(CHANGED), "{}", ran.err);
    }
    assert_eq!(count(&shell, "email = '***'"), 2);
}

#[tokio::test]
async fn a_terminal_waits_and_the_printed_command_accepts_the_change() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("jetsink run {TO_TABLE} --until-end");
    shell.run(&format!("{run} {MASK}")).await.assert_success();
    shell
        .run(&format!("jetsink init {TO_TABLE}"))
        .await
        .assert_success();
    order(&shell, "orders.eu").await;
    fs::create_dir(shell.path("all")).unwrap();
    fs::copy(shell.path("jetsink.toml"), shell.path("all/a.toml")).unwrap();
    for line in [
        run.as_str(),
        "jetsink run --dlq-init",
        "jetsink run -c all --dlq-init",
    ] {
        let mut terminal = shell.on_terminal(&format!("exec {line}"));
        terminal.shows("Ctrl-C stops it").await;
        terminal.signal(Signal::INT);
        terminal.ends().await;
    }
    assert_eq!(count(&shell, "true"), 1);
    let check = shell
        .run(&format!("jetsink check --connect {TO_TABLE} >&2"))
        .await;
    assert_ended(&check, 2, "warning pipeline_changed");

    let warned = shell.run(&run).await;
    assert_eq!(warned.err.matches(CHANGED).count(), 1, "{}", warned.err);
    let accepted = shell.run(printed(&warned.err, "jetsink init")).await;
    assert_ended(&accepted, 0, "has recorded the change");
    assert_quiet(&shell.run(&run).await);
}

#[tokio::test]
async fn a_reload_warns_in_the_log_and_the_status_also_without_a_record() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    let rules = |list: &str| format!("[{list}]").parse::<toml::Value>().unwrap();
    settings.set("transform.rules", rules("{ mask = ['payload.email'] }"));
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let shadowed = "{ subject = 'src.eu', set.x = '1' }, { mask = ['payload.email'] }";
    daemon.configure(settings.set("transform.rules", rules(shadowed)));
    daemon.signal(Signal::HUP);
    daemon
        .warns("pipeline_changed", "payload.email on src.eu")
        .await;
    daemon
        .warns("reload_warned", "does not hide payload.email")
        .await;
    let log = daemon.log_after_stop().await;
    assert_eq!(
        log.matches("dead letters have the original").count(),
        1,
        "{log}"
    );
}

#[tokio::test]
async fn only_a_reload_that_restores_the_lost_mask_ends_its_warning() {
    let rig = Rig::start().await;
    let mut settings = rig.settings();
    let masks = |paths: &str| {
        let rules = format!("[{{ mask = [{paths}] }}]");
        rules.parse::<toml::Value>().unwrap()
    };
    settings.set("transform.rules", masks("'payload.a', 'payload.b'"));
    let mut daemon = Daemon::start(&settings, &[]);
    daemon.ready().await;
    let reloads = [
        ("'payload.a'", true),
        ("'payload.a', 'payload.c'", true),
        ("'payload.a', 'payload.b', 'payload.c'", false),
    ];
    for (done, (paths, warns)) in reloads.into_iter().enumerate() {
        daemon.configure(settings.set("transform.rules", masks(paths)));
        daemon.signal(Signal::HUP);
        eventually("the status follows the reload", async || {
            let is_done = daemon.log().matches("was reloaded").count() > done;
            let status = daemon.readiness().await?.body;
            let fits = status.contains("pipeline_changed") == warns;
            ensure(is_done && fits, status)
        })
        .await;
    }
    daemon.logs("check what was stored without it").await;
}

#[tokio::test]
async fn a_reload_records_an_added_mask() {
    let shell = shell_with_orders(ServerKind::New).await;
    shell
        .run(&format!("jetsink init {TO_TABLE} {MASK}"))
        .await
        .assert_success();
    let job = shell.start("exec jetsink run --dlq-init");
    job.logs("has bound").await;
    edit(
        &shell,
        "jetsink.toml",
        r#""payload.email""#,
        r#""payload.email", "payload.card""#,
    );
    job.signal(Signal::HUP);
    records(&shell, "d", "payload.card").await;
    job.signal(Signal::TERM);
    let log = job.ends().await.err;
    assert!(
        !log.contains(CHANGED) && !log.contains("durable_changed"),
        "{log}"
    );
}

#[tokio::test]
async fn a_saved_file_does_not_overrule_a_mask_and_no_proposal_erases_its_columns() {
    let shell = shell_with_orders(ServerKind::New).await;
    let to = format!(
        "--stream ORDERS --to sqlite:{}",
        shell.path("a.db").display()
    );
    let propose = format!("jetsink run {to} --propose-columns --until-end");
    assert_quiet(&shell.run(&propose).await);
    order(&shell, "orders.eu").await;
    assert_ended(
        &shell.run(&format!("{propose} {MASK}")).await,
        78,
        "payload.email",
    );
    assert_eq!(count(&shell, "true"), 1);

    let add = "jetsink columns --add 'region:text=tokens[1]' --yes";
    shell.run(add).await.assert_success();
    for _ in 0..2 {
        let elsewhere = shell.run(&format!("cd $(mktemp -dp .) && {propose}")).await;
        assert_ended(&elsewhere, 0, "columns no longer written: region");
    }
    assert_quiet(&shell.run(&propose).await);

    edit(
        &shell,
        "jetsink.toml",
        "[dead_letter]",
        "[[transform.rules]]\nhash = []\nremove = ['payload..email']\n[dead_letter]",
    );
    assert_ended(
        &shell.run(&format!("{propose} {MASK}")).await,
        0,
        "complete: 0 stored",
    );
}

#[tokio::test]
async fn a_redrive_and_a_restore_warn_before_their_question() {
    let shell = shell_with_orders(ServerKind::New).await;
    sql(
        &shell,
        "CREATE TABLE orders (id integer PRIMARY KEY, email text CHECK (email <> '***'))",
    );
    let line =
        format!("jetsink run {TO_TABLE} --propose-columns --existing-row merge --until-end {MASK}");
    assert_ended(&shell.run(&line).await, 0, "1 dead letter");
    let without_file = shell.run("jetsink dlq redrive --stream ORDERS_DLQ").await;
    assert_ended(&without_file, 1, "so a redrive for durable d can overwrite");

    let archive = "jetsink run --stream ORDERS --to archive --until-end";
    shell.run(archive).await.assert_success();
    let commands = [
        "dlq redrive --through-pipeline",
        "restore --from archive --through-pipeline",
    ];
    for is_changed in [false, true] {
        if is_changed {
            edit(&shell, "jetsink.toml", "mask = [\"payload.email\"]", "");
        }
        for command in commands {
            let declined = shell.run(&format!("jetsink {command}")).await;
            assert_ended(&declined, 1, "use --yes");
            assert_eq!(
                declined.err.contains(CHANGED),
                is_changed,
                "{}",
                declined.err
            );
        }
    }
}

#[tokio::test]
async fn init_and_check_name_an_earlier_durable_with_its_destination() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let to = format!("--stream ORDERS --to {}", endpoint.url());
    assert_quiet(
        &shell
            .run(&format!("jetsink run {to}/a --until-end --dlq-init"))
            .await,
    );
    let named = format!("writing to {}", endpoint.url().replace("/hook", ""));
    assert_ended(&shell.run(&format!("jetsink init {to}/b")).await, 0, &named);
    for flags in [format!("{to}/b"), String::new()] {
        assert_ended(
            &shell
                .run(&format!("jetsink check --connect {flags} >&2"))
                .await,
            2,
            &named,
        );
    }
    assert_ended(
        &shell.run("jetsink run --until-end").await,
        0,
        "consumer.durable = ",
    );
}

#[tokio::test]
async fn flags_that_differ_from_their_durable_get_a_command_that_changes_it() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("jetsink run {TO_TABLE} --until-end --dlq-init --subject orders.eu");
    shell.run(&run).await.assert_success();
    let wider = format!("{run} --subject orders.us");
    let check = wider
        .replace("run", "check --connect")
        .replace("--until-end --dlq-init", "");
    assert_ended(
        &shell.run(&format!("{check} >&2")).await,
        78,
        "jetsink init --stream ORDERS",
    );
    let refused = shell.run(&wider).await;
    assert_ended(&refused, 78, "differs from the flags");
    let command = printed(&refused.err, "jetsink init");
    shell
        .run(&format!("{command} --yes"))
        .await
        .assert_success();
    order(&shell, "orders.us").await;
    assert_ended(&shell.run(&wider).await, 0, "complete: 1 stored");
}

#[tokio::test]
async fn the_printed_removal_leaves_only_dead_letters_and_a_shared_advisory_stream() {
    let shell = shell_with_orders(ServerKind::New).await;
    let interest = json!({ "name": "EVENTS", "subjects": ["events.>"], "retention": "interest" });
    shell.client.create_stream(&interest).await;
    let steps = format!(
        "jetsink init {TO_TABLE} {MASK} && jetsink run --dlq-init --until-end && \
         jetsink run --stream EVENTS --durable e --to e --dlq-init --until-end && \
         jetsink run --stream EVENTS --durable f --to f --dlq-init --until-end"
    );
    shell.run(&steps).await.assert_success();
    let shown = shell
        .run("jetsink consumer show")
        .await
        .assert_success()
        .text();
    assert!(shown.contains("hides: payload.email"), "{shown}");
    let other = shell
        .run("jetsink consumer show --stream EVENTS --durable e")
        .await
        .text();
    assert!(
        other.contains("would be lost") && !other.contains("nats stream rm"),
        "{other}"
    );

    let json = shell.run("jetsink consumer show --format json").await;
    let json: Value = serde_json::from_slice(&json.out).unwrap();
    assert_eq!(
        json["record"].to_string().len(),
        record(&shell, "d").await.len()
    );
    let nats = crate::support::tool("nats");
    for command in json["removal"]["commands"].as_array().unwrap() {
        let command = command.as_str().unwrap();
        assert!(shown.contains(command), "{shown}");
        let command = command.replacen("nats", nats.to_str().unwrap(), 1);
        shell
            .run(&format!("{command} --force"))
            .await
            .assert_success();
    }
    let streams = shell.client.api("STREAM.NAMES", &Value::Null).await["streams"].to_string();
    assert!(
        streams.contains("DLQ") && !streams.contains("advisories-ORDERS"),
        "{streams}"
    );
    assert_eq!(
        shell.client.stream_info("ORDERS").await["state"]["consumer_count"],
        0
    );
}

#[tokio::test]
async fn a_new_durable_is_compared_with_another_of_its_destination() {
    let mut shell = shell_with_orders(ServerKind::New).await;
    shell.variables = vec![("JETSINK_DEAD_LETTER__INCLUDE_PAYLOAD", "false")];
    let run = "jetsink run --stream ORDERS --until-end --to sqlite:a.db";
    shell.run(&format!("{run} {MASK}")).await.assert_success();
    assert_quiet(
        &shell
            .run(&format!("{run} --subject 'orders.*' {MASK}"))
            .await,
    );
    assert_quiet(&shell.run(&format!("{run} --table other")).await);
    let unmasked = shell.run(&format!("{run} --subject orders.eu")).await;
    assert_ended(
        &unmasked,
        0,
        "but not its protection (no longer hidden: payload.email",
    );
}

#[tokio::test]
async fn a_renamed_durable_warns_before_it_repeats_requests_and_so_does_a_copy_that_keeps_the_name()
{
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let init = format!(
        "jetsink init --stream ORDERS --durable first --to {}/a",
        endpoint.url()
    );
    shell.run(&init).await.assert_success();
    let run = "jetsink run --until-end --dlq-init";
    shell.run(run).await.assert_success();

    edit(&shell, "jetsink.toml", r#""first""#, r#""second""#);
    assert_ended(&shell.run(run).await, 0, "consumer.durable = \"first\"");
    edit(&shell, "jetsink.toml", "/a", "/b");
    assert_quiet(&shell.run(run).await);
    edit(&shell, "jetsink.toml", r#""second""#, r#""third""#);
    edit(&shell, "jetsink.toml", "/b", "/c");
    assert_quiet(&shell.run(run).await);

    fs::copy(shell.path("jetsink.toml"), shell.path("copy.toml")).unwrap();
    edit(&shell, "copy.toml", "/c", "/d");
    let copy = shell.run(&format!("{run} -c copy.toml")).await;
    assert_ended(&copy, 0, "A second pipeline needs its own");
}

#[tokio::test]
async fn a_plan_warns_if_wider_filters_add_unmasked_subjects() {
    let shell = shell_with_orders(ServerKind::New).await;
    let rule = r#"--set 'transform.rules=[{subject="orders.eu.>", mask=["payload.email"]}]'"#;
    let init = format!(
        "jetsink init {TO_TABLE} --subject orders.eu.a {rule} && jetsink consumer apply --yes"
    );
    shell.run(&init).await.assert_success();
    for (old, new, warns) in [
        ("orders.eu.a", "orders.eu.*", false),
        ("orders.eu.*", "orders.>", true),
    ] {
        edit(&shell, "jetsink.toml", old, new);
        let plan = shell.run("jetsink consumer plan").await;
        assert_eq!(plan.err.contains("stored unmasked"), warns, "{}", plan.err);
    }
}
