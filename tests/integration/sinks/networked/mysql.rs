//! The list for the mysql sink.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_harness::Proxy;
use jetsink_harness::servers::Mysql;

use super::{Destination, run};
use crate::sinks::mysql::{open, stored};

struct Networked {
    server: Mysql,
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
        self.server.accept_user(accepted).await;
    }

    async fn stored(&mut self) -> Vec<u64> {
        stored(&self.server, "orders").await
    }
}

#[tokio::test]
async fn the_mysql_sink_survives_its_network() {
    let server = Mysql::start().await;
    let proxy = Proxy::start(server.port()).await;
    let [direct, proxied] = [server.port(), proxy.port()].map(|port| format!(":{port}/"));
    let url = server.url().replace(&direct, &proxied);
    let sink = open(&url, "table = 'orders'").await.unwrap();
    run(&mut Networked {
        server,
        proxy,
        sink,
    })
    .await;
}
