//! Changes of what surrounds a command.

use std::fs;

use jetsink_harness::ServerKind;
use jetsink_harness::shell::Shell;
use serde_json::Value;

use super::support::{RUN, accepting, goes_on, order, refused, shell_with_orders, succeeds};

/// A line whose command appends each order to the file `$OUT`.
fn appending(shell: &Shell) -> String {
    let script = shell.path("append.sh");
    fs::write(&script, r#"cat >> "${OUT:-default.json}""#).unwrap();
    format!(
        "{RUN} --stream ORDERS --to 'command:sh {}'",
        script.display()
    )
}

fn ids(shell: &Shell, file: &str) -> Vec<Value> {
    let text = fs::read_to_string(shell.path(file)).unwrap();
    let orders = serde_json::Deserializer::from_str(&text).into_iter::<Value>();
    orders.map(|order| order.unwrap()["id"].clone()).collect()
}

#[tokio::test]
async fn a_passed_variable_that_is_now_unset_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    let passing = r#"--set 'sink.exec.pass_environment=["OUT", "NEVER_SET"]'"#;
    let run = format!("{} {passing}", appending(&shell));
    let with_variable = format!("OUT=a.json {run}");
    succeeds(&shell, &with_variable).await;

    order(&shell, "orders.eu").await;
    let listed = refused(&shell, &run, "variable_unset").await;
    succeeds(&shell, &with_variable).await;
    goes_on(&shell, &accepting(&run, &listed)).await;
    assert_eq!(ids(&shell, "a.json"), [1, 2]);
    assert_eq!(ids(&shell, "default.json"), [3]);
}

#[tokio::test]
async fn another_variable_on_a_derived_durable_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    let line = appending(&shell);
    let run = |file| format!("{line} --set sink.exec.environment.OUT={file}");
    succeeds(&shell, &run("a.json")).await;
    goes_on(&shell, &run("a.json")).await;

    order(&shell, "orders.eu").await;
    let listed = refused(&shell, &run("b.json"), "destination_changed").await;
    succeeds(&shell, &accepting(&run("b.json"), &listed)).await;
    assert_eq!(ids(&shell, "a.json"), [1, 2]);
    assert_eq!(ids(&shell, "b.json"), [3]);
}

#[tokio::test]
async fn a_script_can_be_named_by_another_path_but_not_replaced() {
    let shell = shell_with_orders(ServerKind::New).await;
    let absolute = format!("{} --durable d", appending(&shell));
    let with_script = |name| format!("{RUN} --stream ORDERS --durable d --to 'command:sh {name}'");
    succeeds(&shell, &with_script("append.sh")).await;
    goes_on(&shell, &absolute).await;
    assert_eq!(ids(&shell, "default.json"), [1, 2]);
    succeeds(&shell, "cp append.sh other.sh").await;
    refused(&shell, &with_script("other.sh"), "destination_changed").await;
}

#[tokio::test]
async fn another_working_directory_is_refused_only_with_a_relative_file() {
    let shell = shell_with_orders(ServerKind::New).await;
    let relative = format!("{RUN} --stream ORDERS --durable relative --to 'command:tee -a a.json'");
    let absolute = format!(
        "{RUN} --stream ORDERS --durable absolute --to 'command:tee -a {}'",
        shell.path("all.json").display()
    );
    succeeds(&shell, &format!("mkdir other && {relative} && {absolute}")).await;
    goes_on(&shell, &format!("cd other && {absolute}")).await;
    assert_eq!(ids(&shell, "all.json"), [1, 2]);

    let moved = format!("cd other && {relative}");
    let listed = refused(&shell, &moved, "directory_changed").await;
    // A check often runs on another machine than the daemon.
    let check = moved.replace(RUN, "jetsink check --connect");
    let report = shell.run(&check).await.combined();
    assert!(report.contains("durable_state"), "{report}");
    assert!(!report.contains("directory_changed"), "{report}");
    succeeds(&shell, &accepting(&moved, &listed)).await;
    assert_eq!(ids(&shell, "a.json"), [1]);
    assert_eq!(ids(&shell, "other/a.json"), [2]);
}
