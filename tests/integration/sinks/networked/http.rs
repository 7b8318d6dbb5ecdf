//! The list for the http sink.

use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_delivery::Sink;
use jetsink_harness::{Endpoint, Proxy};

use super::{Destination, run};
use crate::sinks::http::{numbers, open};

struct Networked {
    endpoint: Endpoint,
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
        self.endpoint.restart();
    }

    async fn accept_sign_in(&mut self, accepted: bool) {
        let status = if accepted {
            StatusCode::OK
        } else {
            StatusCode::UNAUTHORIZED
        };
        self.endpoint.answer(move |_| status.into_response());
    }

    /// Only a message shows that, and a probe sends none.
    fn probe_authenticates(&self) -> bool {
        false
    }

    async fn stored(&mut self) -> Vec<u64> {
        numbers(&self.endpoint)
    }
}

#[tokio::test]
async fn the_http_sink_survives_its_network() {
    for batch in ["none", "ndjson"] {
        let endpoint = Endpoint::start();
        let proxy = Proxy::start(endpoint.port()).await;
        let url = format!("http://127.0.0.1:{}/hook", proxy.port());
        let sink = open(&url, &format!("batch = {batch:?}")).await;
        run(&mut Networked {
            endpoint,
            proxy,
            sink,
        })
        .await;
    }
}
