//! The list for the postgres sink.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_harness::Proxy;
use jetsink_harness::servers::Postgres;

use super::{Destination, run};
use crate::sinks::postgres::{open, stored};

struct Networked {
    server: Postgres,
    proxy: Proxy,
    sink: Arc<dyn Sink>,
}

impl Destination for Networked {
    fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    async fn restart(&mut self) {
        self.server.restart().await;
    }

    async fn accept_sign_in(&mut self, accepted: bool) {
        let password = if accepted { "right" } else { "changed" };
        self.server
            .sql(&format!("ALTER ROLE sink PASSWORD '{password}'"))
            .await;
        self.server
            .sql("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'sink'")
            .await;
    }

    async fn stored(&mut self) -> Vec<u64> {
        stored(&self.server, "orders").await
    }
}

#[tokio::test]
async fn the_postgres_sink_survives_its_network() {
    let server = Postgres::start().await;
    server
        .sql("CREATE ROLE sink LOGIN PASSWORD 'right'; GRANT CREATE ON SCHEMA public TO sink")
        .await;
    let proxy = Proxy::start(server.port()).await;
    let url = format!("postgres://sink:right@127.0.0.1:{}/postgres", proxy.port());
    let sink = open(&url, "table = \"orders\"").await.unwrap();
    run(&mut Networked {
        server,
        proxy,
        sink,
    })
    .await;
}
