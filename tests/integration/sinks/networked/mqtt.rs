//! The list for the MQTT sink: with mosquitto and MQTT 5, and with nats-server's gateway and MQTT 3.1.1.

use std::sync::Arc;

use async_nats::ConnectOptions;
use jetsink_delivery::Sink;
use jetsink_harness::servers::Mosquitto;
use jetsink_harness::{Client, Proxy, Server, ServerPlan, Subscriber};
use serde_json::json;

use super::Destination;
use crate::sinks::mqtt::open;

struct OnMosquitto {
    broker: Mosquitto,
    proxy: Proxy,
    subscriber: Subscriber,
    sink: Arc<dyn Sink>,
}

impl Destination for OnMosquitto {
    fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    async fn restart(&mut self) {
        // A broker that is killed loses what its subscribers have not heard yet.
        self.subscriber.everything().await;
        self.broker.restart().await;
        self.subscriber.resubscribe().await;
    }

    async fn accept_sign_in(&mut self, accepted: bool) {
        self.broker
            .configure(&format!("allow_anonymous {accepted}"));
        if accepted {
            self.broker.restart().await;
            self.subscriber.resubscribe().await;
        } else {
            self.subscriber.everything().await;
            self.broker.restart().await;
        }
    }

    async fn stored(&mut self) -> Vec<u64> {
        self.subscriber.numbers().await
    }
}

#[tokio::test]
async fn the_mqtt_sink_survives_the_list_with_mosquitto() {
    let broker = Mosquitto::start("allow_anonymous true").await;
    let proxy = Proxy::start(broker.port()).await;
    let subscriber = Subscriber::start(broker.port()).await;
    let sink = open(proxy.port(), "").await;
    super::run(&mut OnMosquitto {
        broker,
        proxy,
        subscriber,
        sink,
    })
    .await;
}

struct OnGateway {
    server: Server,
    plan: ServerPlan,
    client: Client,
    proxy: Proxy,
    sink: Arc<dyn Sink>,
}

impl OnGateway {
    /// The gateway confirms a message before the stream has it. The stream stores messages in the order in which they come: when it has
    /// this one, it has all others.
    async fn everything_is_stored(&self) {
        self.client.publish("orders.last", r#"{"n":0}"#).await;
    }
}

/// The tests and the sink have a user each.
fn users(password: &str) -> String {
    let of_sink = format!("{{ user: jetsink, password: \"{password}\" }}");
    format!("authorization {{ users: [{{ user: tests, password: tests }}, {of_sink}] }}")
}

impl Destination for OnGateway {
    fn sink(&self) -> &dyn Sink {
        &*self.sink
    }

    fn proxy(&self) -> &Proxy {
        &self.proxy
    }

    async fn restart(&mut self) {
        self.everything_is_stored().await;
        self.server.kill();
        self.server.restart().await;
    }

    async fn accept_sign_in(&mut self, accepted: bool) {
        let password = if accepted { "hunter2" } else { "changed" };
        self.server
            .configure(&format!("{}\n{}", self.plan.extra, users(password)));
        self.server.reload();
        self.proxy.cut();
    }

    async fn stored(&mut self) -> Vec<u64> {
        self.everything_is_stored().await;
        let stored = self.client.messages("ORDERS").await;
        stored
            .iter()
            .map(|message| message.json()["n"].as_u64().unwrap())
            .collect()
    }
}

#[tokio::test]
async fn the_mqtt_sink_survives_the_list_with_the_gateway() {
    let mut plan = ServerPlan::default();
    let port = plan.open_mqtt_gateway();
    let with_users = ServerPlan {
        extra: format!("{}\n{}", plan.extra, users("hunter2")),
        ..plan.clone()
    };
    let server = Server::start(&with_users).await;
    let login = ConnectOptions::with_user_and_password("tests".into(), "tests".into());
    let client = Client::connect(&server, login).await;
    client
        .create_stream(&json!({ "name": "ORDERS", "subjects": ["orders.>"] }))
        .await;
    let proxy = Proxy::start(port).await;
    let folder = tempfile::tempdir().unwrap();
    let password = folder.path().join("password");
    std::fs::write(&password, "hunter2\n").unwrap();
    let sink = open(
        proxy.port(),
        &format!("user = \"jetsink\"\npassword_file = {password:?}"),
    )
    .await;
    super::run(&mut OnGateway {
        server,
        plan,
        client,
        proxy,
        sink,
    })
    .await;
}
