//! The list for the elasticsearch sink. It is a part of the test that starts OpenSearch.

use std::sync::Arc;

use jetsink_delivery::Sink;
use jetsink_harness::Proxy;
use jetsink_harness::servers::SearchServer;

use super::{Destination, run};
use crate::sinks::elasticsearch::api::Api;
use crate::sinks::elasticsearch::gateway::Gateway;
use crate::sinks::elasticsearch::open;

struct Networked<'a> {
    server: &'a mut SearchServer,
    api: &'a Api,
    gateway: Gateway,
    proxy: Proxy,
    sink: Arc<dyn Sink>,
}

impl Destination for Networked<'_> {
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
        self.gateway.rules().authorization = (!accepted).then(|| "ApiKey changed".into());
    }

    async fn stored(&mut self) -> Vec<u64> {
        self.api.sequences("networked").await
    }
}

pub(crate) async fn survives_its_network(server: &mut SearchServer, api: &Api) {
    let gateway = Gateway::start(api).await;
    let proxy = Proxy::start(gateway.port).await;
    let url = format!("http://sink:right@127.0.0.1:{}/search", proxy.port());
    let sink = open(&url, "index = 'networked'").await;
    run(&mut Networked {
        server,
        api,
        gateway,
        proxy,
        sink,
    })
    .await;
}
