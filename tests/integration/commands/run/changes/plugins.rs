//! Changes of what surrounds a command, and of a directory whose files a program collects.

use super::{assert_quiet, order, shell_with_orders};
use crate::support::ServerKind;
use crate::support::shell::assert_ended;

const RUN: &str = "jetsink run --stream ORDERS --until-end";

#[tokio::test]
async fn another_variable_on_the_same_durable_gets_a_warning() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = |file| format!("{RUN} --to command:true --set sink.exec.environment.OUT={file}");
    for _ in 0..2 {
        assert_quiet(&shell.run(&run("a")).await);
    }
    assert_ended(&shell.run(&run("b")).await, 0, "argument or variable");
}

#[tokio::test]
async fn another_working_directory_gets_a_warning_only_with_a_relative_file() {
    let shell = shell_with_orders(ServerKind::New).await;
    let relative = format!("{RUN} --durable relative --to 'command:touch orders.txt'");
    let absolute = format!(
        "{RUN} --durable absolute --to 'command:touch {}'",
        shell.path("all.txt").display()
    );
    let first = format!("mkdir other && {relative} && {absolute}");
    shell.run(&first).await.assert_success();
    order(&shell, "orders.eu").await;
    assert_quiet(&shell.run(&relative).await);
    assert_quiet(&shell.run(&format!("cd other && {absolute}")).await);
    let check = relative
        .replace("run", "check --connect")
        .replace("--until-end", "");
    let report = shell.run(&format!("cd other && {check}")).await.combined();
    assert!(
        report.contains("refusal") && !report.contains("pipeline_changed"),
        "{report}"
    );
    let moved = shell.run(&format!("cd other && {relative}")).await;
    assert_ended(&moved, 0, "/other, and no longer in");
}

#[tokio::test]
async fn a_pipeline_that_takes_over_a_collected_directory_gets_a_warning() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!("{RUN} --to - --set sink.type=files --set sink.files.directory=box");
    assert_quiet(&shell.run(&format!("{run} && rm box/* && {run}")).await);
    let edited = shell.run(&format!("{run} --subject orders.eu")).await;
    assert_ended(&edited, 0, "can write collected messages again");
}
