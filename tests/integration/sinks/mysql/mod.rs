//! The mysql sink at a real server. The tests that all databases share are in `databases`.

mod connecting;
mod nats_sinks;
mod outages;

use std::cell::Cell;
use std::sync::Arc;

use jetsink_conformance::{self as conformance, Rig};
use jetsink_delivery::Sink;
use jetsink_harness::servers::Mysql;
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::{OpenError, SinkSettings as _};
use jetsink_sinks_kit::conformance::{large_message, message};
use jetsink_sinks_mysql::MysqlSettings;
use jetsink_sinks_table::Sql;

pub(crate) fn settings(url: &str, lines: &str) -> Sql<MysqlSettings> {
    toml::from_str(&format!("url = {url:?}\n{lines}")).unwrap()
}

pub(crate) async fn open(url: &str, lines: &str) -> Result<Arc<dyn Sink>, OpenError> {
    settings(url, lines)
        .open(&SourceNames::shared("ORDERS", "sink"))
        .await
}

/// The stream sequences in a table.
pub(crate) async fn stored(server: &Mysql, table: &str) -> Vec<u64> {
    let rows = server
        .sql(&format!("SELECT stream_sequence FROM {table} ORDER BY 1"))
        .await;
    rows.iter().map(|row| row.parse().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_mysql_sink_conforms() {
    let server = Arc::new(Mysql::start().await);
    let tables = Cell::new(0);
    conformance::run(async || {
        let table = format!("orders_{}", tables.replace(tables.get() + 1));
        let lines = format!("table = {table:?}\npayload_mode = 'json_only'");
        let sink = open(&server.url(), &lines).await.unwrap();
        // InnoDB keeps rows by their key, so only this column shows in which order they came.
        let arrival = format!("ALTER TABLE {table} ADD arrival bigint AUTO_INCREMENT UNIQUE");
        server.sql(&arrival).await;
        let (server, runtime) = (Arc::clone(&server), tokio::runtime::Handle::current());
        let query = format!("SELECT stream_sequence FROM {table} ORDER BY arrival");
        Rig {
            sink,
            stored: Box::new(move || {
                let rows = tokio::task::block_in_place(|| runtime.block_on(server.sql(&query)));
                rows.iter().map(|row| row.parse().unwrap()).collect()
            }),
            ordered: true,
            refused: Some(Envelope {
                payload: "no JSON".into(),
                ..message(3)
            }),
            largest: large_message(2, 8 << 20),
        }
    })
    .await;
}
