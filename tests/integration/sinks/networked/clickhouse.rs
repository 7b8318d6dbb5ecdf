//! The list for the clickhouse sink.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_harness::Proxy;
use jetsink_harness::servers::Clickhouse;

use super::{Destination, run};
use crate::sinks::clickhouse::{open, stored};

struct Networked {
    server: Clickhouse,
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
        self.server
            .set_password(if accepted { "right" } else { "changed" });
    }

    async fn stored(&mut self) -> Vec<u64> {
        stored(&self.server, "orders").await
    }
}

#[tokio::test]
async fn the_clickhouse_sink_survives_its_network() {
    let server = Clickhouse::start().await;
    server.set_password("right");
    let proxy = Proxy::start(server.port()).await;
    let sink = open(
        &format!("http://sink:right@127.0.0.1:{}", proxy.port()),
        "table = \"orders\"",
    )
    .await
    .unwrap();
    run(&mut Networked {
        server,
        proxy,
        sink,
    })
    .await;
}
