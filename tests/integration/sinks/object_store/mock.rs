//! An S3 server in memory, for responses that no real server here gives. It also stands for a proxy and for the metadata service.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse as _, Response};
use jetsink_harness::{Rig, Settings};
use percent_encoding::percent_decode_str;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) uri: Uri,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Request {
    /// Whether it uploads messages.
    pub(super) fn is_upload(&self) -> bool {
        self.method == Method::PUT && self.uri.path().ends_with(".ndjson")
    }
}

type Interceptor = Box<dyn FnMut(&Request) -> Option<Response> + Send>;

#[derive(Default)]
struct Memory {
    objects: BTreeMap<String, Bytes>,
    requests: Vec<Request>,
    interceptor: Option<Interceptor>,
}

/// The bucket `events`.
pub(super) struct MockS3 {
    pub(super) url: String,
    memory: Arc<Mutex<Memory>>,
    server: JoinHandle<()>,
}

impl MockS3 {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let memory = Arc::default();
        let routes = Router::new()
            .fallback(serve)
            .with_state(Arc::clone(&memory));
        let server = tokio::spawn(async { axum::serve(listener, routes).await.unwrap() });
        Self {
            url,
            memory,
            server,
        }
    }

    /// The settings of a daemon that writes into this bucket. It needs [`KEY`] in its environment.
    pub(super) fn settings(&self, rig: &Rig) -> Settings {
        let mut settings = rig.settings();
        settings.unset("sink").unset("delivery.crash_limit");
        settings
            .set("sink.type", "object_store")
            .set("sink.object_store.url", "s3://events/archive")
            .set("sink.object_store.format", "ndjson")
            .set("sink.object_store.endpoint", &*self.url)
            .set("sink.object_store.access_key_id", "made-up")
            .set("sink.object_store.secret_access_key_env", KEY.0)
            .set("delivery.linger", "0s");
        settings
    }

    /// From now on `interceptor` can respond in place of the bucket.
    pub(super) fn intercept(
        &self,
        interceptor: impl FnMut(&Request) -> Option<Response> + Send + 'static,
    ) {
        self.memory.lock().unwrap().interceptor = Some(Box::new(interceptor));
    }

    pub(super) fn put(&self, key: &str) {
        self.memory
            .lock()
            .unwrap()
            .objects
            .insert(key.into(), Bytes::new());
    }

    pub(super) fn requests(&self) -> Vec<Request> {
        self.memory.lock().unwrap().requests.clone()
    }

    /// The sequences of all records, sorted.
    pub(super) fn sequences(&self) -> Vec<u64> {
        let objects = self.memory.lock().unwrap().objects.clone();
        let records = objects
            .values()
            .flat_map(|lines| serde_json::Deserializer::from_slice(lines).into_iter::<Value>());
        let mut sequences: Vec<_> = records
            .map(|record| record.unwrap()["stream_sequence"].as_u64().unwrap())
            .collect();
        sequences.sort_unstable();
        sequences
    }
}

impl Drop for MockS3 {
    fn drop(&mut self) {
        self.server.abort();
    }
}

/// The variable with the secret key.
pub(super) const KEY: (&str, &str) = ("MOCK_SECRET", "made-up");

/// An error in the form of S3.
pub(super) fn error(status: u16, code: &str, message: &str) -> Response {
    let body = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (StatusCode::from_u16(status).unwrap(), body).into_response()
}

async fn serve(
    State(memory): State<Arc<Mutex<Memory>>>,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Bytes,
) -> Response {
    let request = Request {
        method,
        uri,
        headers,
        body,
    };
    let mut memory = memory.lock().unwrap();
    memory.requests.push(request.clone());
    if let Some(response) = memory
        .interceptor
        .as_mut()
        .and_then(|interceptor| interceptor(&request))
    {
        return response;
    }
    let path = request.uri.path();
    if path.starts_with("/latest/") {
        return metadata(path).into_response();
    }
    let key = decode(path.trim_start_matches("/events").trim_start_matches('/'));
    let headers = [
        ("etag", "\"1\""),
        ("last-modified", "Sun, 20 Dec 2026 10:00:00 GMT"),
    ];
    match (request.method, memory.objects.get(&key)) {
        (Method::PUT, _) => {
            memory.objects.insert(key, request.body);
            headers.into_response()
        }
        (Method::GET, Some(content)) => (headers, content.clone()).into_response(),
        (Method::GET, None) if key.is_empty() => {
            list(&memory.objects, &request.uri).into_response()
        }
        (Method::GET, None) => error(404, "NoSuchKey", "The key does not exist"),
        _ => error(403, "AccessDenied", "The key may not delete"),
    }
}

fn list(objects: &BTreeMap<String, Bytes>, uri: &Uri) -> String {
    let parameter = |name| {
        uri.query()
            .unwrap()
            .split('&')
            .find_map(|pair| pair.strip_prefix(name))
            .map(decode)
            .unwrap_or_default()
    };
    let (prefix, after) = (parameter("prefix="), parameter("start-after="));
    let entries = objects.keys().filter(|key| key.starts_with(&prefix) && **key > after).map(|key| {
        format!("<Contents><Key>{key}</Key><Size>1</Size><LastModified>2026-12-20T10:00:00Z</LastModified></Contents>")
    });
    format!(
        "<ListBucketResult>{}</ListBucketResult>",
        entries.collect::<String>()
    )
}

fn metadata(path: &str) -> String {
    if path.ends_with("/role") {
        json!({ "AccessKeyId": "made-up", "SecretAccessKey": "made-up", "Token": "made-up",
                "Expiration": "2099-01-01T00:00:00Z" })
        .to_string()
    } else {
        // The name of the role, which also does as a token.
        "role".into()
    }
}

fn decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8().unwrap().into_owned()
}
