//! Falls back to `application/json` at servers that do not know a publisher's type of JSON.

use std::collections::HashSet;

use jetsink_disposition::Fault;
use jetsink_sinks_web::client::{Auth, Exchange, WebClient};
use parking_lot::Mutex;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderValue};

use super::content::JSON;
use super::request::Request;

/// Publishers choose the types. A further type costs two requests for each message.
const MAX_TYPES: usize = 256;
const MAX_TYPE_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct JsonTypes {
    /// The servers that have refused a type, and accepted the same body as `application/json`.
    unsupported: Mutex<HashSet<(String, HeaderValue)>>,
}

impl JsonTypes {
    /// Sends a request. If it has a publisher's type of JSON, a 415 is followed by one more request
    /// with the other of the two types.
    pub(super) async fn send(
        &self,
        mut request: Request,
        client: &WebClient,
        auth: &Auth,
    ) -> Result<Exchange, Fault> {
        let Some(stated) = request.publisher_json_type.take() else {
            return Ok(client.send(request.build(client), auth, None).await?);
        };
        let key = (request.url.origin().ascii_serialization(), stated.clone());
        let is_unsupported = self.unsupported.lock().contains(&key);
        let (first, second) = if is_unsupported {
            (JSON, stated)
        } else {
            (stated, JSON)
        };

        request.headers.insert(CONTENT_TYPE, first);
        let exchange = client
            .send(request.clone().build(client), auth, None)
            .await?;
        if exchange.response.status() != StatusCode::UNSUPPORTED_MEDIA_TYPE {
            return Ok(exchange);
        }
        request.headers.insert(CONTENT_TYPE, second);
        let exchange = client.send(request.build(client), auth, None).await?;
        if exchange.response.status().is_success() {
            let mut unsupported = self.unsupported.lock();
            if is_unsupported {
                unsupported.remove(&key);
            } else if unsupported.len() < MAX_TYPES && key.1.len() <= MAX_TYPE_BYTES {
                unsupported.insert(key);
            }
        }
        Ok(exchange)
    }
}
