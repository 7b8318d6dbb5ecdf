//! What a redrive of the console leaves in a database, and what it says of a lost server.

use jetsink_harness::servers::Postgres;
use jetsink_harness::{Rig, Settings, ensure, eventually};

use super::fixture::{Console, configure, count, store_letters};

#[tokio::test]
async fn a_redrive_into_postgres_stores_what_the_table_accepts_and_keeps_the_rest() {
    let (rig, server) = tokio::join!(Rig::start(), Postgres::start());
    let mut settings = rig.settings();
    settings.unset("sink").merge(&Settings::parse(&format!(
        r#"
        [sink]
        type = "postgres"
        postgres.url = {:?}
        postgres.table = "orders"
        postgres.columns.total = {{ from = "payload.total", type = "integer" }}
        "#,
        server.url()
    )));
    let orders = [r#"{"total":1}"#, r#"{"total":-2}"#, r#"{"total":3}"#];
    rig.reject(&settings, &orders).await;
    server.sql("ALTER TABLE orders ADD CHECK (total > 0)").await;

    let console = Console::start(&rig, &["-c", &configure(&rig, &settings)]).await;
    let id = console
        .preview(
            "action=redrive&all=1&way=pipeline",
            "Redrive 3 dead letters?",
        )
        .await;
    console.post("confirm", &id).await;
    let result = console.shows(&format!("job?{id}"), "id=\"verdict\"").await;
    for text in [
        "<b>2</b> redriven",
        "<b>1</b> kept",
        "a CHECK refuses the row",
    ] {
        assert!(result.contains(text), "{text}: {result}");
    }
    let totals = server.sql("SELECT total FROM orders ORDER BY total").await;
    assert_eq!(totals, ["1", "3"]);
    assert_eq!(rig.dead_letters().await, [2]);
    assert_eq!(count(&rig, "SRC").await, 3, "nothing is published");
}

#[tokio::test]
async fn a_redrive_that_loses_the_server_says_so() {
    let mut rig = Rig::start().await;
    store_letters(&rig, 1..=600).await;
    let console = Console::start(&rig, &["--stream", "DLQ"]).await;
    let id = console
        .preview("action=redrive&all=1&rate=3", "Redrive 600 dead letters?")
        .await;
    console.post("confirm", &id).await;
    eventually("the redrive has begun", async || {
        let sent = count(&rig, "SRC").await;
        ensure(sent > 0, sent.to_string())
    })
    .await;
    rig.server.stop().await;
    let result = console.shows(&format!("job?{id}"), ">Failed<").await;
    assert!(
        result.contains("the connection to the server is lost") && !result.contains("permitted"),
        "{result}"
    );
}
