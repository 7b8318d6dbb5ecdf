//! Records the requests that any client sends to the JetStream API.

use async_nats::Subscriber;
use futures_util::StreamExt as _;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::{Client, DEADLINE};

/// No stream has this name, so a request for it marks a point in the record.
const MARK: &str = "STREAM.INFO.MARK";

#[derive(Debug)]
pub struct RequestLog(Subscriber);

impl Client {
    pub async fn watch_requests(&self) -> RequestLog {
        let mut log = RequestLog(self.core().subscribe("$JS.API.>").await.unwrap());
        log.until_now(self).await;
        log
    }
}

impl RequestLog {
    /// The operations and arguments of the requests since the last call.
    pub async fn until_now(&mut self, client: &Client) -> Vec<(String, Value)> {
        client.try_api(MARK, &Value::Null).await.unwrap_err();
        let mut requests = Vec::new();
        loop {
            let request = timeout(DEADLINE, self.0.next()).await.unwrap().unwrap();
            let operation = request.subject.trim_start_matches("$JS.API.");
            if operation == MARK {
                return requests;
            }
            let arguments = serde_json::from_slice(&request.payload).unwrap_or_else(|_| json!({}));
            requests.push((operation.to_owned(), arguments));
        }
    }
}
