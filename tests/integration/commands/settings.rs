//! `jetsink settings`, and the errors that point to it.

use crate::support::ServerKind;
use crate::support::shell::{Shell, assert_ended};

#[tokio::test]
async fn a_name_gets_its_section_or_its_setting_and_a_word_is_searched() {
    let shell = Shell::new(ServerKind::New).await;
    for (name, shown, left_out) in [
        ("", "The sinks: ", "batch_size"),
        ("http", "method = \"POST\"", "topic_per_field"),
        ("sink.http.method", "\"PATCH\"", "ca_file"),
        ("oauth", "sink.http.oauth2", "topic_per_field"),
        ("postgres.columns", "insert_only", "ledger = "),
    ] {
        let text = shell
            .run(&format!("jetsink settings {name}"))
            .await
            .assert_success()
            .text();
        assert!(
            text.contains(shown) && !text.contains(left_out),
            "{name}: {text}"
        );
    }
    assert_ended(
        &shell.run("jetsink settings metod").await,
        1,
        "did you mean method?",
    );
}

#[tokio::test]
async fn an_error_of_a_flag_ends_with_a_command_that_explains_the_setting() {
    let shell = Shell::new(ServerKind::New).await;
    shell
        .run("jetsink init --stream ORDERS --to archive")
        .await
        .assert_success();
    for (flags, name) in [
        (
            "--stream ORDERS --to http://127.0.0.1:1 --set sink.http.metod=PUT",
            "sink.http",
        ),
        (
            "--stream ORDERS --to http://127.0.0.1:1 --set sink.http.method=FETCH",
            "sink.http.method",
        ),
        ("--set delivery.batch=1", "delivery"),
        ("--set nothing=1", ""),
    ] {
        let command = format!("jetsink settings {name}");
        let refused = shell.run(&format!("jetsink check {flags}")).await;
        assert_ended(&refused, 78, &format!("run: {}\n", command.trim_end()));
        shell.run(&command).await.assert_success();
    }
}
