//! What a new user guesses either works, or gets the right word.

use jetsink_harness::shell::{Shell, assert_ended, durable};
use jetsink_harness::{DEADLINE, ServerKind, ensure, eventually, free_port, request};
use serde_json::Value;

const RUN: &str = "jetsink run --stream ORDERS --until-end";

#[tokio::test]
async fn a_guessed_function_or_choice_gets_the_real_name() {
    let shell = Shell::new(ServerKind::New).await;
    let batches = format!("{RUN} --to http://127.0.0.1:1/hook --set sink.http.batch=true");
    assert_ended(
        &shell.run(&batches).await,
        78,
        "did you mean \"json_array\"?",
    );
    for (command, code) in [
        (format!("{RUN} --to - --where"), 78),
        (format!("{RUN} --to sqlite:a.db --column"), 2),
        ("jetsink export --stream ORDERS --column".to_owned(), 2),
        ("jetsink dlq ls --where".to_owned(), 2),
    ] {
        let ran = shell
            .run(&format!("{command} 'json(payload.inner).paid'"))
            .await;
        assert_ended(&ran, code, "did you mean json.decode?");
    }
}

#[tokio::test]
async fn consumer_show_finds_the_durable_of_a_pipeline_without_a_file() {
    let shell = Shell::new(ServerKind::New).await;
    shell.publish("orders.new", 2).await;
    let ran = shell
        .run(&format!("{RUN} --to archive"))
        .await
        .assert_success();
    let name = durable(&ran);
    let show = "jetsink consumer show --json --stream ORDERS";
    for flags in ["--to archive".to_owned(), format!("--durable {name}")] {
        let shown = shell.run(&format!("{show} {flags}")).await.assert_success();
        let shown: Value = serde_json::from_str(&shown.text()).unwrap();
        assert!(shown.to_string().contains(&name), "{shown}");
    }
    assert_ended(&shell.run(show).await, 2, "add --durable NAME, or the --to");
}

#[tokio::test]
async fn the_status_page_of_flags_has_a_command_that_opens_the_console() {
    let shell = Shell::new(ServerKind::New).await;
    let port = free_port();
    let _daemon = shell.start(&format!(
        "exec jetsink run --stream ORDERS --to archive --dlq-init --admin 127.0.0.1:{port}"
    ));
    let page = eventually("the page is served", async || {
        let (_, page) = request(port, "GET /", "", DEADLINE).await?;
        ensure(page.contains("<h1>ORDERS → directory "), &page).map(|()| page)
    })
    .await;
    let (_, rest) = page.rsplit_once("<pre>").unwrap();
    let (command, _) = rest.split_once("</pre>").unwrap();
    let console = shell.start(&format!("exec {command}"));
    console.logs("The console for stream ORDERS_DLQ runs").await;
}
