//! Backfills with the default settings, over a long round trip to the database or to NATS. Each
//! rate includes the start of the process, and is compared with the rate on loopback.

use std::time::Duration;

use tokio::time::Instant;

use crate::servers::{Mysql, Postgres};
use crate::shared::{payload, per_second, publish};
use crate::support::{Endpoint, Jetsink, Proxy, RigPlan, ServerKind};
use crate::{Options, Rates};

const ONE_WAY_DELAY: Duration = Duration::from_millis(15);

pub(crate) async fn compare(options: &Options) {
    let mut plan = RigPlan::unlimited_deliveries().on(ServerKind::New);
    plan.server.extra.clear();
    let rig = plan.start().await;
    publish(&rig.client, "SRC", options.messages, |number| {
        ("src.orders".to_owned(), payload(number))
    })
    .await;
    let nats = rig.server.url();

    let postgres = Postgres::start().await;
    let mariadb = Mysql::start().await;
    for (name, url, port) in [
        ("postgres", postgres.url(), postgres.port()),
        ("mariadb", mariadb.url(), mariadb.port()),
    ] {
        let proxy = distant(port).await;
        let distant_url = url.replace(&port.to_string(), &proxy.port().to_string());
        let into_table = async |url: &str, table: String| {
            backfill(options, &nats, &table, &format!("{url} --table {table}")).await
        };
        let mut rates = Rates::default();
        for round in 0..options.rounds {
            rates
                .bare
                .push(into_table(&url, format!("near_{name}_{round}")).await);
            rates
                .sink
                .push(into_table(&distant_url, format!("far_{name}_{round}")).await);
        }
        rates.print_beside(&format!("distant {name}"), "loopback");
    }

    let proxy = distant(rig.server.port()).await;
    let to_endpoint = async |server: &str, durable: String| {
        let endpoint = Endpoint::start();
        backfill(options, server, &durable, &endpoint.url()).await
    };
    let mut rates = Rates::default();
    for round in 0..options.rounds {
        rates
            .bare
            .push(to_endpoint(&nats, format!("near_http_{round}")).await);
        rates
            .sink
            .push(to_endpoint(&proxy.url(), format!("far_http_{round}")).await);
    }
    rates.print_beside("http, distant NATS", "loopback");
}

async fn distant(port: u16) -> Proxy {
    let proxy = Proxy::start(port).await;
    proxy.slow_down(ONE_WAY_DELAY);
    proxy
}

/// Copies the stream through a new durable, and returns the messages per second.
async fn backfill(options: &Options, server: &str, durable: &str, destination: &str) -> f64 {
    let line = format!(
        "run --server {server} --stream SRC --durable {durable} --until-end --to {destination}"
    );
    let began = Instant::now();
    Jetsink::line(&line).run().await.assert_success();
    per_second(options.messages, began.elapsed())
}
