//! `jetsink settings`, and the errors that point to it.

use jetsink_harness::shell::{Shell, assert_ended};
use jetsink_harness::{Endpoint, ServerKind};

#[tokio::test]
async fn a_name_gets_its_section_or_its_setting_and_a_word_is_searched() {
    let shell = Shell::new(ServerKind::New).await;
    for (name, shown, left_out) in [
        ("", "The sinks: ", "batch_size"),
        ("http", "method = \"POST\"", "topic_per_field"),
        ("sink.http.method", "\"PATCH\"", "ca_file"),
        ("oauth", "sink.http.oauth2", "topic_per_field"),
        ("postgres.columns", "insert_only", "ledger = "),
        ("csv", "csv.decode(", "coalesce("),
        ("functions", "coalesce(", "batch_size"),
        ("schema", "rules=[{ json_schema = VALUE }]", "batch_size"),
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

#[tokio::test]
async fn each_recipe_for_a_webhook_sends_what_it_promises() {
    let shell = Shell::new(ServerKind::New).await;
    let reading = r#"{"id":7,"op":"delete","room":"A & B","temp":31.5,"phone":"+49"}"#;
    shell.client.publish("orders.new", reading).await;
    let shown = shell.run("jetsink settings http").await.text();
    let recipes = shown.split("\n\n").filter_map(|part| {
        let (_, flags) = part.split_once(":\n  -")?;
        Some(format!("-{flags}"))
    });
    let expected = [
        r#"POST /hook {"t":31.5,"text":"Hot in A & B"}"#,
        r#"POST /hook {"text":"Hot in A & B"}"#,
        r"POST /hook air,room=A\ &\ B t=31.5 1",
        "POST /hook Body=Hot+in+A+%26+B&To=%2B49",
        "DELETE /hook/7 ",
    ];
    assert_eq!(recipes.clone().count(), expected.len(), "{shown}");
    for (index, (flags, expected)) in recipes.zip(expected).enumerate() {
        let endpoint = Endpoint::start();
        let url = endpoint.url();
        let run = format!(
            "jetsink run --stream ORDERS --durable d{index} --to {url} --until-end {flags}"
        );
        shell.run(&run).await.assert_success();
        let request = endpoint.accepted().remove(0);
        let body = String::from_utf8_lossy(&request.body);
        let sent = format!("{} {} {body}", request.method, request.target);
        assert!(sent.starts_with(expected), "{flags}: {sent}");
    }
}
