//! A new durable that would repeat what another has delivered is refused.

use jetsink_harness::audit::files_below;
use jetsink_harness::shell::assert_ended;
use jetsink_harness::{Endpoint, ServerKind};

use super::support::{
    FILE, RUN, accepting, concurrently, configure, edit, entry, execute, goes_on, order, pipeline,
    received, refused, select, shell_with_orders, succeeds, word_after,
};

#[tokio::test]
async fn the_printed_start_for_other_subjects_sends_each_order_once() {
    let (shell, endpoint) = (shell_with_orders(ServerKind::New).await, Endpoint::start());
    let run = format!("{RUN} --stream ORDERS --to {}", endpoint.url());
    succeeds(&shell, &run).await;
    order(&shell, "orders.eu").await;

    let changed = format!("{run} --subject orders.eu");
    let ran = shell.run(&changed).await;
    assert_ended(&ran, 78, "replay:1");
    let start = word_after(&ran.err, "--from-sequence ").trim_end_matches(';');
    succeeds(&shell, &format!("{changed} --from-sequence {start}")).await;
    assert_eq!(received(&endpoint, "/"), [1, 2]);
}

#[tokio::test]
async fn init_and_check_print_the_entry_of_a_replay() {
    let shell = shell_with_orders(ServerKind::New).await;
    let endpoint = Endpoint::start();
    let to = format!("--stream ORDERS --to {}", endpoint.url());
    succeeds(&shell, &format!("{RUN} {to}/a")).await;
    let saved = succeeds(&shell, &format!("jetsink init {to}/b")).await;
    let of_flags = format!("jetsink check --connect {to}/b");
    for line in [&of_flags, "jetsink check --connect", RUN] {
        assert_eq!(
            refused(&shell, line, "replay").await,
            entry(&saved.err, "replay")
        );
    }
    assert_eq!(received(&endpoint, "/"), [1]);
}

#[tokio::test]
async fn a_renamed_durable_is_refused_unless_it_has_another_destination() {
    let endpoint = Endpoint::start();
    let flags = format!(
        "--stream ORDERS --durable first --to {}/billing",
        endpoint.url()
    );
    let shell = pipeline(&flags).await;
    edit(&shell, FILE, r#""first""#, r#""second""#);
    refused(&shell, RUN, "replay").await;
    edit(&shell, FILE, "/billing", "/shipping");
    succeeds(&shell, RUN).await;
    assert_eq!(received(&endpoint, "/billing"), [1]);
    assert_eq!(received(&endpoint, "/shipping"), [1]);
}

#[tokio::test]
async fn a_narrower_line_beside_a_ledger_is_refused() {
    let cases = [(true, &[1, 1, 2][..]), (false, &[1, 2])];
    concurrently(cases.map(async |(is_accepted, rows)| {
        let shell = shell_with_orders(ServerKind::New).await;
        execute(&shell, "CREATE TABLE orders (id integer, email text)");
        let line = format!(
            "--stream ORDERS --to sqlite:{} --propose-columns",
            shell.path("a.db").display()
        );
        succeeds(&shell, &format!("{RUN} {line}")).await;
        order(&shell, "orders.eu").await;
        let init = format!("jetsink init {line} --subject orders.eu -o narrow.toml");
        succeeds(&shell, &init).await;

        let narrower = format!("{RUN} -c narrow.toml");
        let listed = refused(&shell, &narrower, "replay").await;
        let go_on = if is_accepted {
            accepting(&narrower, &listed)
        } else {
            let refusal = shell.run(&narrower).await.err;
            let start = word_after(&refusal, " start_sequence = ");
            configure(&shell, "narrow.toml", |settings| {
                settings
                    .set("consumer.deliver_policy", "start_sequence")
                    .set("consumer.start_sequence", start.parse::<i64>().unwrap());
            });
            narrower
        };
        succeeds(&shell, &go_on).await;
        assert_eq!(
            select::<i64>(&shell, "a.db", "SELECT id FROM orders ORDER BY 1"),
            rows
        );
    }))
    .await;
}

#[tokio::test]
async fn a_line_for_other_subjects_beside_a_ledger_goes_on() {
    let shell = shell_with_orders(ServerKind::New).await;
    order(&shell, "orders.us").await;
    execute(&shell, "CREATE TABLE orders (id integer, email text)");
    for region in ["eu", "us"] {
        let line = format!(
            "mkdir {region} && cd {region} && \
             {RUN} --stream ORDERS --to sqlite:../a.db --propose-columns --subject orders.{region}"
        );
        succeeds(&shell, &line).await;
    }
    let ids: Vec<i64> = select(&shell, "a.db", "SELECT id FROM orders ORDER BY 1");
    assert_eq!(ids, [1, 2]);
}

#[tokio::test]
async fn a_pipeline_that_takes_over_a_collected_directory_is_refused() {
    let shell = shell_with_orders(ServerKind::New).await;
    let run = format!(
        "{RUN} --stream ORDERS --to - --set sink.type=files --set sink.files.directory=box"
    );
    succeeds(&shell, &format!("{run} && rm box/*")).await;
    goes_on(&shell, &format!("{run} && rm box/*")).await;

    let edited = format!("{run} --subject orders.eu");
    let listed = refused(&shell, &edited, "replay").await;
    succeeds(&shell, &accepting(&edited, &listed)).await;
    assert_eq!(files_below(&shell.path("box")).len(), 2);
}
