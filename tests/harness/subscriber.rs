//! An MQTT subscriber that keeps everything it hears.

use std::sync::{Arc, Mutex};

use serde_json::Value;
use tokio::runtime::Handle;
use tokio::task::{AbortHandle, block_in_place};

use super::{MqttClient, MqttPublish, eventually};

/// A message that a subscriber has heard.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heard {
    pub topic: String,
    pub body: Vec<u8>,
    pub retained: bool,
}

impl Heard {
    /// The body as JSON; null if it is something else.
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_default()
    }
}

/// A subscription to all topics, with quality of service 0: the broker writes each message to the socket at once.
#[derive(Debug)]
pub struct Subscriber {
    port: u16,
    heard: Arc<Mutex<Vec<Heard>>>,
    reading: AbortHandle,
    markers: Mutex<u32>,
}

impl Subscriber {
    /// Subscribes at the broker on this loopback port.
    pub async fn start(port: u16) -> Self {
        let heard = Arc::default();
        let reading = Self::listen(port, &heard).await;
        Self {
            port,
            heard,
            reading,
            markers: Mutex::default(),
        }
    }

    /// Subscribes again after a restart of the broker.
    pub async fn resubscribe(&mut self) {
        self.reading.abort();
        self.reading = Self::listen(self.port, &self.heard).await;
    }

    async fn listen(port: u16, heard: &Arc<Mutex<Vec<Heard>>>) -> AbortHandle {
        let mut client = MqttClient::connect(port, "subscriber").await;
        client.subscribe("#").await;
        let heard = Arc::clone(heard);
        let reading = tokio::spawn(async move {
            while let Some((topic, body, retained)) = client.next_message().await {
                heard.lock().unwrap().push(Heard {
                    topic,
                    body,
                    retained,
                });
            }
        });
        reading.abort_handle()
    }

    /// What it has heard so far.
    pub fn so_far(&self) -> Vec<Heard> {
        self.heard.lock().unwrap().clone()
    }

    /// Everything that the broker had confirmed before this call. The broker passes messages on in order, so the subscriber waits
    /// for one of its own.
    pub async fn everything(&self) -> Vec<Heard> {
        let marker = {
            let mut markers = self.markers.lock().unwrap();
            *markers += 1;
            format!("marker/{markers}")
        };
        // The gateway turns away a client id that has replaced its own connection a moment ago.
        let mut client = MqttClient::connect(self.port, &marker.replace('/', "-")).await;
        client.publish(&MqttPublish::new(&marker, 1, b"")).await;
        eventually("the subscriber hears its marker", async || {
            let mut heard = self.so_far();
            if !heard.iter().any(|own| own.topic == marker) {
                return Err(format!("{} messages", heard.len()));
            }
            heard.retain(|own| !own.topic.starts_with("marker/"));
            Ok(heard)
        })
        .await
    }

    /// The number `n` in the body of each message, in order.
    pub async fn numbers(&self) -> Vec<u64> {
        self.everything()
            .await
            .iter()
            .filter_map(|own| own.json()["n"].as_u64())
            .collect()
    }

    /// The same for code that is not async. The test needs a runtime with several threads.
    pub fn numbers_now(&self) -> Vec<u64> {
        block_in_place(|| Handle::current().block_on(self.numbers()))
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.reading.abort();
    }
}
