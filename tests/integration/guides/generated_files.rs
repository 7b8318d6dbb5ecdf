//! What `jetsink init` writes and says so that a generated directory can run as a service.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::shell::{Shell, assert_ended};
use serde_json::{Value, json};

const INIT: &str = "jetsink init --stream '*' --to archive";

async fn add_streams(shell: &Shell, numbers: std::ops::Range<usize>) {
    for number in numbers {
        let stream = json!({ "name": format!("S{number}"), "storage": "memory" });
        shell.client.create_stream(&stream).await;
    }
}

fn delivery(shell: &Shell, file: &str) -> Value {
    let file: toml::Table = fs::read_to_string(shell.path(file))
        .unwrap()
        .parse()
        .unwrap();
    json!(file.get("delivery"))
}

/// The findings with this code of `check --connect`, which must reach the servers of all pipelines.
pub(super) async fn findings(shell: &Shell, code: &str) -> Vec<Value> {
    let checked = shell
        .run("jetsink check --connect -c pipelines --format json")
        .await;
    let report: Value = serde_json::from_str(&checked.text()).expect(&checked.err);
    let mut findings = Vec::new();
    for pipeline in report["pipelines"].as_object().unwrap().values() {
        assert_eq!(pipeline["error"], Value::Null);
        findings.extend(pipeline["findings"].as_array().unwrap().clone());
    }
    assert_eq!(
        findings
            .iter()
            .find(|finding| finding["code"] == "sink_down"),
        None
    );
    findings.retain(|finding| finding["code"] == code);
    findings
}

async fn assert_lacks_files(shell: &Shell, names: &str) {
    let found = findings(shell, "pipeline_missing").await;
    assert_eq!(found.len(), 1);
    assert_eq!(found[0]["level"], "info");
    let seen = found[0]["seen"].as_str().unwrap();
    assert!(seen.contains(&format!("for {names};")), "{seen}");
}

#[tokio::test]
async fn thirty_pipelines_get_batches_that_fit_the_chart_unless_the_user_has_chosen() {
    let shell = Shell::new(ServerKind::New).await;
    add_streams(&shell, 1..30).await;
    let init = "jetsink init --stream '*' --to s3://events --set sink.object_store.endpoint=http://127.0.0.1:1";
    assert_ended(&shell.run(init).await, 0, "486 MiB");
    assert_eq!(
        delivery(&shell, "pipelines/S1.toml"),
        json!({ "batch_bytes": "1 MiB", "parked_bytes": "256 KiB", "batch_size": 1024 })
    );
    assert_ended(
        &shell.run("jetsink check -c pipelines >&2").await,
        0,
        "486 MiB",
    );

    let chosen = format!("{init} -o chosen --set 'delivery.batch_bytes=4 MiB'");
    assert_ended(&shell.run(&chosen).await, 0, "2496 MiB");
    assert_eq!(
        delivery(&shell, "chosen/S1.toml"),
        json!({ "batch_bytes": "4 MiB" })
    );
}

#[tokio::test]
async fn smaller_batches_keep_the_delivery_settings_of_the_shared_file() {
    let shell = Shell::new(ServerKind::New).await;
    shell.run(INIT).await.assert_success();
    let edit = r#"printf '[delivery]\nstrict = true\nretry.max = "7s"\n' >> pipelines/shared-by-pipelines.toml"#;
    add_streams(&shell, 1..4).await;
    shell
        .run(&format!("{edit} && {INIT} && jetsink check -c pipelines"))
        .await
        .assert_success();
    assert_eq!(delivery(&shell, "pipelines/ORDERS.toml"), Value::Null);
    assert_eq!(
        delivery(&shell, "pipelines/S1.toml"),
        json!({ "strict": true, "retry": { "max": "7s" }, "batch_bytes": "4 MiB", "parked_bytes": "1 MiB" })
    );
}

#[tokio::test]
async fn init_names_a_context_and_a_path_only_if_the_files_have_them() {
    let shell = Shell::new(ServerKind::New).await;
    fs::create_dir_all(shell.path("nats/context")).unwrap();
    let context = json!({ "url": shell.server.url() }).to_string();
    fs::write(shell.path("nats/context/desk.json"), context).unwrap();
    for init in [INIT, "jetsink init --stream ORDERS --to archive"] {
        let ran = shell.run(&format!("{init} --context desk")).await;
        assert_ended(&ran, 0, "nats.context");
        assert_ended(&ran, 0, "sink.file.directory");
    }
    assert_ended(&shell.run(INIT).await, 78, "--context desk");
    let ran = shell
        .run("jetsink init --stream '*' --to http://127.0.0.1:1/ -o hooks")
        .await
        .assert_success();
    assert!(!ran.err.contains("Note:"), "{}", ran.err);
}

#[tokio::test]
async fn the_refusal_of_a_second_run_prints_variables_that_work() {
    let shell = Shell::new(ServerKind::New).await;
    shell.run(INIT).await.assert_success();
    let shared = shell.path("pipelines/shared-by-pipelines.toml");
    let deployed = fs::read_to_string(&shared)
        .unwrap()
        .replace(&shell.server.url(), "nats://127.0.0.1:1");
    fs::write(&shared, &deployed).unwrap();
    add_streams(&shell, 1..2).await;
    let refused = shell.run(INIT).await;
    assert_ended(&refused, 78, "nats.servers is nats://127.0.0.1:1 ");
    let variables = refused
        .err
        .lines()
        .find(|line| line.contains("JETSINK_"))
        .unwrap();
    shell
        .run(&format!("{variables} {INIT}"))
        .await
        .assert_success();
    assert!(
        !fs::read_to_string(shell.path("pipelines/S1.toml"))
            .unwrap()
            .contains("nats")
    );
    assert_eq!(fs::read_to_string(&shared).unwrap(), deployed);
}

#[tokio::test]
async fn init_warns_only_if_it_takes_the_last_consumer() {
    let shell = Shell::new(ServerKind::New).await;
    let stream = json!({ "name": "TWO", "subjects": ["two.*"], "max_consumers": 2 });
    shell.client.create_stream(&stream).await;
    shell.publish("two.a", 1).await;
    shell.publish("two.b", 1).await;
    let ran = shell.run(INIT).await.assert_success();
    assert!(!ran.err.contains("max_consumers"), "{}", ran.err);
    let tables = "jetsink init --stream TWO --table '*' --to sqlite:db -o tables";
    assert_ended(&shell.run(tables).await, 0, "max_consumers");
}

#[tokio::test]
async fn check_names_the_streams_without_a_file() {
    let shell = Shell::new(ServerKind::New).await;
    add_streams(&shell, 1..2).await;
    shell
        .client
        .create_stream(&json!({ "name": "JOBS", "retention": "workqueue" }))
        .await;
    let setup = format!(
        "{INIT} && jetsink dlq init -c pipelines && mv pipelines/S1.toml pipelines/S1.toml.off"
    );
    shell.run(&setup).await.assert_success();
    assert!(findings(&shell, "pipeline_missing").await.is_empty());
    add_streams(&shell, 2..4).await;
    assert_lacks_files(&shell, "stream S2, stream S3").await;

    let by_hand =
        "cd pipelines; mv shared-by-pipelines.toml own.toml; sed -i s/shared-by-pipelines/own/ *";
    shell.run(by_hand).await.assert_success();
    assert!(findings(&shell, "pipeline_missing").await.is_empty());
}

#[tokio::test]
async fn check_names_the_subjects_without_a_file() {
    let shell = Shell::new(ServerKind::New).await;
    add_streams(&shell, 1..2).await;
    shell.publish("orders.new", 1).await;
    shell
        .run("jetsink init --stream ORDERS --table '*' --to sqlite:db")
        .await
        .assert_success();
    assert!(findings(&shell, "pipeline_missing").await.is_empty());
    shell.publish("orders.paid", 1).await;
    assert_lacks_files(&shell, "subject orders.paid").await;
}
