//! The cost of a column for the whole payload, beside ten typed columns in PostgreSQL.

use jetsink_harness::servers::Postgres;
use jetsink_harness::{Daemon, RigPlan, ServerKind, Settings};

use crate::shared::{Watch, per_second, publish, typed};
use crate::{Options, Rates};

const PAYLOAD_LINE: &str = r#"payload = { from = "payload", type = "json" }"#;

pub(crate) async fn compare(options: &Options) {
    let server = Postgres::start().await;
    let mut rates = Rates::default();
    for _ in 0..options.rounds {
        rates
            .bare
            .push(drain(&server, options.messages, "typed", "").await);
        rates
            .sink
            .push(drain(&server, options.messages, "whole", PAYLOAD_LINE).await);
    }
    rates.print_beside("postgres with payload", "typed columns alone");
    for table in ["typed", "whole"] {
        let size = format!("SELECT pg_total_relation_size('{table}') / count(*) FROM {table}");
        println!(
            "table {table}: {} bytes a row, with its index",
            server.sql(&size).await[0]
        );
    }
}

/// The rate at which a daemon stores a backlog in a new table, with this further line in `columns`.
async fn drain(server: &Postgres, messages: u64, table: &str, line: &str) -> f64 {
    server
        .sql(&format!("DROP TABLE IF EXISTS {table}; CHECKPOINT"))
        .await;
    let mut plan = RigPlan::unlimited_deliveries()
        .on(ServerKind::New)
        .durable("max_ack_pending", 50_000);
    plan.server.extra.clear();
    let rig = plan.start().await;
    publish(&rig.client, "SRC", messages, |number| {
        ("src.orders".to_owned(), typed::order(number).into_bytes())
    })
    .await;
    let sink = Settings::parse(&format!("{}{line}", typed::sink(&server.url(), table)));
    let mut settings = rig.settings();
    settings.unset("delivery").unset("sink").merge(&sink);
    let daemon = Daemon::start(&settings, &[]);
    let durables = ["w".to_owned()];
    let mut watch = Watch::of(&rig.client, "SRC", &durables);
    let began = watch.until(|state| state.delivered > 0).await;
    let ended = watch.until(|state| state.left == 0).await;
    daemon.stop().await;
    let count = server.sql(&format!("SELECT count(*) FROM {table}")).await;
    assert_eq!(count, [messages.to_string()]);
    per_second(began.left, ended.at - began.at)
}
