//! Builds a request: its URL, its headers and its body.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io::Write as _;

use bytes::Bytes;
use flate2::write::GzEncoder;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::json;
use jetsink_disposition::{Destination, Fault, Refusal};
use jetsink_message::envelope::{EDITED_HEADER, Envelope, RequestKey, TRACEPARENT, TraceParent};
use jetsink_message::expression::{BodyExpression, Failure};
use jetsink_message::record::{
    FillError, HeaderFilter, Record, RecordContent, RecordEncoder, Template,
};
use jetsink_sinks_web::client::WebClient;
use reqwest::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName,
    HeaderValue,
};
use reqwest::{Method, RequestBuilder, Url};
use sha2::{Digest as _, Sha256};

use super::content::{Content, JSON, TEXT};
use super::media_type;
use super::secrets::Secrets;
use super::settings::{self, Batching, Compression, HttpSettings};
use super::url::UrlTemplate;

const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// A larger body is compressed on another thread, so that it does not delay other tasks.
const LARGE_BODY_BYTES: usize = 32 << 10;

/// A request to which messages are still added.
pub(super) struct Draft {
    encoder: RecordEncoder,
    body: Vec<u8>,
    /// URL and headers; `None` before the first message.
    head: Option<(Url, HeaderMap)>,
    /// The destination that the messages of a batch share.
    destination: Destination,
    is_delete: bool,
    /// The publisher has compressed the payload.
    is_compressed: bool,
    publisher_json_type: Option<HeaderValue>,
}

/// A request that is ready to be sent.
#[derive(Clone)]
pub(super) struct Request {
    pub(super) method: Method,
    pub(super) url: Url,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
    /// The `Content-Type`, if it is a special type of JSON and no configured header has set it.
    pub(super) publisher_json_type: Option<HeaderValue>,
}

impl Draft {
    pub(super) fn new(settings: &HttpSettings) -> Self {
        Self {
            encoder: RecordEncoder::new(settings.record, settings.payload_mode)
                .with_header_filter(HeaderFilter::keeping(&settings.keep_headers)),
            body: Vec::new(),
            head: None,
            destination: Destination::default(),
            is_delete: false,
            is_compressed: false,
            publisher_json_type: None,
        }
    }

    /// Adds a message.
    ///
    /// # Errors
    /// `payload_mode` does not allow its payload, or it lacks a usable value for the URL or a header.
    pub(super) fn add(
        &mut self,
        settings: &HttpSettings,
        url: &UrlTemplate,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        if settings.batch == Batching::None {
            return self.add_only_message(settings, url, record);
        }
        if self.head.is_none() {
            let content_type = if settings.batch == Batching::JsonArray {
                JSON
            } else if settings.record == RecordContent::Raw {
                TEXT
            } else {
                HeaderValue::from_static("application/x-ndjson")
            };
            let mut headers = HeaderMap::from_iter([(CONTENT_TYPE, content_type)]);
            add_configured_headers(&mut headers, &settings.headers, record)?;
            self.destination = destination(settings, url, record)?;
            self.head = Some((url.of(record)?, headers));
        }
        if let Some(expression) = &settings.body {
            let record = &*as_seen_by_body(settings, record);
            let body = evaluate_body(expression, record)?;
            match unquoted(settings, &body) {
                Some(text) => {
                    media_type::check_line(expression, record, &text)?;
                    let line = text.strip_suffix('\n').unwrap_or(&text);
                    self.body.extend_from_slice(line.as_bytes());
                }
                None => json::write_on_one_line(&body, &mut self.body),
            }
            self.body.push(b'\n');
        } else {
            self.encoder.write_record(record, &mut self.body)?;
        }
        if settings.batch == Batching::JsonArray {
            // A comma replaces the record's line feed. `finish` replaces the last comma.
            self.body.pop();
            self.body.push(b',');
        }
        Ok(self.destination)
    }

    fn add_only_message(
        &mut self,
        settings: &HttpSettings,
        url: &UrlTemplate,
        record: &Record,
    ) -> Result<Destination, Refusal> {
        let key = url.key_of(record)?;
        let destination = match url.key_template() {
            Some(_) => Destination::named(key.as_str()),
            None => Destination::default(),
        };
        self.is_delete = settings.is_delete(url, record)?;
        let address = if settings.has_delete_url() && !self.is_delete {
            url.of(record)?
        } else {
            key
        };
        let mut headers = HeaderMap::new();
        if !self.is_delete {
            let content = self.write_body(settings, record)?;
            self.is_compressed = content.encoding.is_some();
            if content.is_special_json() {
                // `finish` adds this type unless a configured header has set one.
                self.publisher_json_type = Some(content.media_type);
            } else {
                headers.insert(CONTENT_TYPE, content.media_type);
            }
            headers.extend(
                content
                    .encoding
                    .map(|encoding| (CONTENT_ENCODING, encoding)),
            );
        }
        if let Some(trace) = TraceParent::of(&record.headers)
            .and_then(|trace| HeaderValue::from_str(trace.as_str()).ok())
        {
            headers.insert(TRACEPARENT, trace);
        }
        add_configured_headers(&mut headers, &settings.headers, record)?;
        self.head = Some((address, headers));
        Ok(destination)
    }

    /// Writes the body for a single message.
    fn write_body(&mut self, settings: &HttpSettings, record: &Record) -> Result<Content, Refusal> {
        if let Some(expression) = &settings.body {
            let record = &*as_seen_by_body(settings, record);
            let body = evaluate_body(expression, record)?;
            let text = unquoted(settings, &body);
            self.body
                .extend_from_slice(text.as_deref().unwrap_or(&body).as_bytes());
            return Ok(if settings.record == RecordContent::Raw {
                Content::text()
            } else {
                Content::json()
            });
        }
        self.encoder.write_alone(record, &mut self.body)?;
        Ok(Content::of(record, settings.record, &self.body))
    }

    /// Completes the request for these messages, right before it is sent: a signature has the time.
    pub(super) async fn finish(
        &mut self,
        settings: &HttpSettings,
        messages: &[&Record],
        secrets: &Secrets,
    ) -> Result<Request, Fault> {
        let (url, mut headers) = self
            .head
            .take()
            .ok_or_else(|| Fault::transient("the request has no message"))?;
        let mut body = std::mem::take(&mut self.body);
        if settings.batch == Batching::JsonArray {
            body.pop();
            let (before, after) = settings.wrapper_parts().unwrap_or_default();
            body.splice(..0, before.bytes().chain([b'[']));
            body.push(b']');
            body.extend_from_slice(after.as_bytes());
        }
        headers.extend(secrets.headers.clone());
        let mut publisher_json_type = None;
        if let Some(media_type) = self.publisher_json_type.take()
            && !headers.contains_key(CONTENT_TYPE)
        {
            headers.insert(CONTENT_TYPE, media_type.clone());
            publisher_json_type = Some(media_type);
        }
        // Only now is the type known, since it can be among the secret headers.
        if let (Batching::None, false, [message]) = (settings.batch, self.is_delete, messages) {
            let message = &*as_seen_by_body(settings, message);
            body = media_type::encode(settings, message, &headers, body).map_err(Fault::Refused)?;
        }
        if settings.oauth2.is_set() {
            headers.remove(AUTHORIZATION);
        }
        let id = match (settings.batch, messages) {
            (Batching::None, [message]) => message_id(message),
            _ => batch_id(messages),
        };
        if !headers.contains_key(IDEMPOTENCY_KEY) {
            insert(&mut headers, IDEMPOTENCY_KEY, &id);
        }
        if secrets.signs() {
            let Timestamp(now) = SystemClock.now();
            let seconds = (now / 1_000_000_000).to_string();
            let signatures = secrets.signatures(&id, &seconds, &body);
            for (name, value) in [
                ("webhook-id", id),
                ("webhook-timestamp", seconds),
                ("webhook-signature", signatures),
            ] {
                insert(&mut headers, HeaderName::from_static(name), &value);
            }
        }
        if settings.compression == Compression::Gzip && !self.is_delete && !self.is_compressed {
            headers.insert(CONTENT_ENCODING, HeaderValue::from_static("gzip"));
            body = compress(body).await?;
        }
        if let Some(key) = &secrets.signature_key
            && let Some((name, value)) = settings.signature.sign(key, &body)
        {
            headers.insert(name, value);
        }
        // The HTTP library omits a length of 0, which some servers refuse with 411.
        if body.is_empty() && !self.is_delete {
            headers.insert(CONTENT_LENGTH, HeaderValue::from_static("0"));
        }
        let method = match settings.method {
            _ if self.is_delete => Method::DELETE,
            settings::Method::Post => Method::POST,
            settings::Method::Put => Method::PUT,
            settings::Method::Patch => Method::PATCH,
        };
        Ok(Request {
            method,
            url,
            headers,
            body: body.into(),
            publisher_json_type,
        })
    }
}

impl Request {
    pub(super) fn build(self, client: &WebClient) -> RequestBuilder {
        client
            .request(self.method, self.url)
            .headers(self.headers)
            .body(self.body)
    }
}

/// A text that is equal for the messages of one destination. Only those can share a batch.
pub(super) fn destination_name(
    settings: &HttpSettings,
    url: &UrlTemplate,
    record: &Record,
) -> Result<String, Refusal> {
    let mut name = String::from(url.key_of(record)?);
    if settings.batch != Batching::None {
        let mut headers = HeaderMap::new();
        add_configured_headers(&mut headers, &settings.headers, record)?;
        for (header, value) in &headers {
            let _written = write!(
                name,
                "\n{header}:{}",
                String::from_utf8_lossy(value.as_bytes())
            );
        }
    }
    Ok(name)
}

pub(super) fn destination(
    settings: &HttpSettings,
    url: &UrlTemplate,
    record: &Record,
) -> Result<Destination, Refusal> {
    if !settings.has_destinations(url) {
        return Ok(Destination::default());
    }
    Ok(Destination::named(&destination_name(
        settings, url, record,
    )?))
}

fn as_seen_by_body<'a>(settings: &HttpSettings, record: &'a Record) -> Cow<'a, Record> {
    let body = settings.body.as_ref();
    body.map_or(Cow::Borrowed(record), |body| {
        body.view(record, &settings.keep_headers)
    })
}

fn evaluate_body<'a>(
    expression: &BodyExpression,
    record: &'a Record,
) -> Result<Cow<'a, str>, Refusal> {
    body_or_refusal(expression.json(record))
}

pub(super) fn body_or_refusal(
    result: Result<Option<Cow<'_, str>>, Failure>,
) -> Result<Cow<'_, str>, Refusal> {
    let refusal = |failure: Failure| {
        let advice = failure.advice_for_body();
        Refusal::by_sink(format!("sink.http.body: {failure}{advice}"))
    };
    result
        .map_err(refusal)?
        .ok_or_else(|| Refusal::by_sink("the message has no value for sink.http.body"))
}

/// Returns the text of a result of `body`, if it is a string and the sink sends raw records.
fn unquoted<'a>(settings: &HttpSettings, body: &'a str) -> Option<Cow<'a, str>> {
    if settings.record == RecordContent::Raw {
        json::string(body)
    } else {
        None
    }
}

/// Adds the headers of the settings. A header whose value the message lacks is left out.
fn add_configured_headers(
    headers: &mut HeaderMap,
    templates: &BTreeMap<String, Template>,
    record: &Record,
) -> Result<(), Refusal> {
    for (name, template) in templates {
        let mut value = String::new();
        let header = match (
            HeaderName::try_from(name),
            template.fill(record, &mut value),
        ) {
            (Ok(header), Ok(())) => header,
            (_, Err(error @ FillError::Failed(..))) => {
                return Err(Refusal::by_sink(format!(
                    "{error}, which the header {name} needs"
                )));
            }
            (Err(_), _) | (_, Err(FillError::Missing(_))) => continue,
        };
        // Without the header the endpoint could store the message in the wrong place.
        let value = HeaderValue::try_from(value).map_err(|_| {
            Refusal::by_sink(format!(
                "the value for the header {name} has a line break or another control character"
            ))
        })?;
        headers.insert(header, value);
    }
    Ok(())
}

fn insert(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::try_from(value) {
        headers.insert(name, value);
    }
}

/// Names the message: stream, sequence and time. It is the same over retries and restarts, so that the endpoint can recognize a
/// repeat. A redriven copy can have the id of an earlier message. It has no dot, which would end the id in a signature.
fn message_id(envelope: &Envelope) -> String {
    let mut id = "jetsink-".to_owned();
    for byte in envelope.source.stream.bytes() {
        if byte.is_ascii_graphic() {
            id.push(char::from(byte));
        } else {
            let _written = write!(id, "%{byte:02X}");
        }
    }
    let key = RequestKey::read(&envelope.headers, &envelope.source.stream);
    let kept = key.and_then(|key| key.kept_for(&envelope.source.consumer));
    let named = kept.unwrap_or_else(|| envelope.identity());
    let _written = write!(id, "-{}-{}", named.sequence, named.stored_at.0);
    // An edit removes the key's header, so a message that has it was edited by an earlier redrive.
    if key.is_none() && is_direct_edit(envelope) {
        id.push_str("-edited-");
        push_digest(&mut id, Sha256::new_with_prefix(&envelope.payload));
    }
    id
}

/// Whether a redrive writes a corrected payload directly into the sink. No durable has delivered
/// such a message, and it has the sequence and the time of the original that the endpoint refused.
fn is_direct_edit(envelope: &Envelope) -> bool {
    envelope.consumer_sequence == 0 && envelope.headers.get(EDITED_HEADER).is_some()
}

fn push_digest(id: &mut String, digest: Sha256) {
    for byte in digest.finalize().iter().take(16) {
        let _written = write!(id, "{byte:02x}");
    }
}

/// Names exactly these messages.
fn batch_id(messages: &[&Record]) -> String {
    let mut identities = Sha256::new();
    for message in messages {
        identities.update(message.stream_sequence.to_be_bytes());
        identities.update(message.stored_at.0.to_be_bytes());
        if is_direct_edit(message) {
            identities.update(&message.payload);
        }
    }
    let mut id = "jetsink-batch-".to_owned();
    push_digest(&mut id, identities);
    id
}

async fn compress(body: Vec<u8>) -> Result<Vec<u8>, Fault> {
    let is_large = body.len() > LARGE_BODY_BYTES;
    let gzip = move || {
        let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(&body)?;
        encoder.finish()
    };
    let compressed = if is_large {
        tokio::task::spawn_blocking(gzip)
            .await
            .unwrap_or_else(|error| Err(error.into()))
    } else {
        gzip()
    };
    compressed.map_err(|error| Fault::transient(format!("the body cannot be compressed: {error}")))
}

#[cfg(test)]
mod tests {
    use jetsink_sinks_kit::conformance::{message, messages};

    use super::*;

    async fn request(lines: &str, messages: &[Envelope]) -> Result<Request, Refusal> {
        let settings = toml::from_str(lines).unwrap();
        let url = UrlTemplate::parse("http://localhost/hook").unwrap();
        let messages: Vec<_> = messages.iter().cloned().map(Record::new).collect();
        let mut draft = Draft::new(&settings);
        messages
            .iter()
            .try_for_each(|message| draft.add(&settings, &url, message).map(drop))?;
        Ok(draft
            .finish(
                &settings,
                &messages.iter().collect::<Vec<_>>(),
                &Secrets::default(),
            )
            .await
            .unwrap())
    }

    #[tokio::test]
    async fn one_message_is_one_request_with_its_own_headers() {
        let headers = "headers = { X-Subject = \"{subject}\", X-Trace = '{headers[\"Trace\"]}' }";
        let sent = request(headers, &messages([7])).await.unwrap();
        assert_eq!(&*sent.body, br#"{"n":7}"#);
        assert_eq!(sent.headers["x-subject"], "orders.1");
        assert_eq!(sent.headers.get("x-trace"), None);
        assert_eq!(
            sent.headers[IDEMPOTENCY_KEY],
            format!("jetsink-ORDERS-7-{}", message(7).stored_at.0)
        );
    }

    #[tokio::test]
    async fn a_delete_has_no_body_and_needs_no_value_for_one() {
        let lines = "delete_when = 'payload.n == 1'\nbody = 'payload.absent'\ncompression = 'gzip'";
        let delete = request(lines, &messages([1])).await.unwrap();
        assert_eq!(delete.method, Method::DELETE);
        assert!(delete.body.is_empty() && !delete.headers.contains_key(CONTENT_ENCODING));
        let refusal = request(lines, &messages([2])).await.err().unwrap();
        assert!(refusal.detail.contains("sink.http.body"), "{refusal:?}");
    }

    #[tokio::test]
    async fn an_unchanged_payload_keeps_its_kind_of_json_and_its_compression() {
        let event = "application/cloudevents+json; charset=utf-8";
        let json = "application/json";
        for (lines, payload, stated, expected) in [
            ("", &b"{}"[..], [event, "gzip"], (event, None)),
            ("record = 'raw'", b"{}", [event, "utf-8"], (event, None)),
            ("", b"{}", ["text/plain", "utf-8"], (json, None)),
            ("body = '{}'", b"{}", [event, "gzip"], (json, None)),
            ("", b"text", ["text/plain", "utf-8"], ("text/plain", None)),
            ("", b"\x1f\x8b", [json, "gzip"], (json, Some("gzip"))),
            (
                "compression = 'gzip'",
                b"\x28\xb5",
                [json, "zstd"],
                (json, Some("zstd")),
            ),
        ] {
            let mut message = Envelope {
                payload: payload.into(),
                ..message(1)
            };
            message.headers.append("content-type", stated[0]);
            message.headers.append("Content-Encoding", stated[1]);
            let sent = request(lines, &[message]).await.unwrap();
            let header = |name| sent.headers.get(name).map(|value| value.to_str().unwrap());
            assert_eq!(
                (header(CONTENT_TYPE).unwrap(), header(CONTENT_ENCODING)),
                expected,
                "{lines} {stated:?}"
            );
            assert_eq!(sent.body, payload);
        }
    }

    #[tokio::test]
    async fn a_raw_body_is_plain_text_without_quotes() {
        for (lines, count, expected) in [
            (
                r#"body = '"\"n\" is " + string(payload.n)'"#,
                1,
                "\"n\" is 1",
            ),
            ("body = 'payload.n'", 1, "1"),
            ("body = '\"a\"'\nbatch = 'lines'", 2, "a\na\n"),
            ("body = '\"a\\n\"'\nbatch = 'lines'", 2, "a\na\n"),
            ("body = '[payload.n]'\nbatch = 'lines'", 2, "[1]\n[2]\n"),
        ] {
            let settings = format!("record = 'raw'\n{lines}");
            let sent = request(&settings, &messages(1..=count)).await.unwrap();
            assert_eq!(sent.body, expected, "{lines}");
            assert_eq!(sent.headers[CONTENT_TYPE], TEXT, "{lines}");
        }
    }

    #[tokio::test]
    async fn a_batch_is_one_request_whose_id_names_its_messages() {
        let ndjson = request("batch = \"ndjson\"", &messages(1..=3))
            .await
            .unwrap();
        assert_eq!(&*ndjson.body, b"{\"n\":1}\n{\"n\":2}\n{\"n\":3}\n");
        let array = request("batch = \"json_array\"", &messages(1..=2))
            .await
            .unwrap();
        assert_eq!(&*array.body, br#"[{"n":1},{"n":2}]"#);
        let again = request("batch = \"ndjson\"", &messages(1..=3))
            .await
            .unwrap();
        assert_eq!(
            again.headers[IDEMPOTENCY_KEY],
            ndjson.headers[IDEMPOTENCY_KEY]
        );
        assert_ne!(
            ndjson.headers[IDEMPOTENCY_KEY],
            array.headers[IDEMPOTENCY_KEY]
        );
    }

    #[tokio::test]
    async fn body_shapes_each_message_of_a_batch_and_the_wrapper_encloses_them() {
        let pretty = Envelope {
            payload: "{\"n\":[1,\n2]}".into(),
            ..message(1)
        };
        let messages = [pretty, message(2)];
        let lines = request("batch = 'ndjson'\nbody = 'payload.n'", &messages)
            .await
            .unwrap();
        assert_eq!(lines.body, "[1, 2]\n2\n");
        let settings =
            "batch = 'json_array'\nbody = 'payload.n'\nwrapper = '{\"items\":{batch},\"v\":1}'";
        let wrapped = request(settings, &messages).await.unwrap();
        assert_eq!(wrapped.body, r#"{"items":[[1, 2],2],"v":1}"#);
    }

    const FORM: &str = "headers.Content-Type = 'application/x-www-form-urlencoded; charset=utf-8'";

    fn with_payload(payload: &serde_json::Value) -> Envelope {
        Envelope {
            payload: payload.to_string().into(),
            ..message(1)
        }
    }

    #[tokio::test]
    async fn a_map_becomes_a_form_and_a_string_is_one_already() {
        let payload = serde_json::json!({ "a": "x&y", "b": [1], "c": null });
        for (lines, expected) in [
            ("", "a=x%26y&b=%5B1%5D"),
            ("record = 'raw'", r#"{"a":"x&y","b":[1],"c":null}"#),
            (
                r#"body = '{"t": "is {payload.a}", "n": 1}'"#,
                "n=1&t=is+x%26y",
            ),
            (r#"body = '"t=a%20b&" + payload.a'"#, "t=a%20b&x&y"),
            ("body = 'payload.a'\nrecord = 'raw'", "x&y"),
            (
                r#"body = '"n=1" + (true ? "&t={payload.a}" : "")'"#,
                "n=1&t=x%26y",
            ),
        ] {
            let settings = format!("{FORM}\n{lines}");
            let sent = request(&settings, &[with_payload(&payload)]).await.unwrap();
            assert_eq!(sent.body, expected, "{lines}");
        }
    }

    #[tokio::test]
    async fn a_string_follows_the_content_type_and_no_value_begins_a_line() {
        let message = [with_payload(&serde_json::json!({ "a": "<\"x\"\n" }))];
        let body = r#"body = '"[{payload.a}]"'"#;
        for (lines, expected) in [
            ("", r#""[<\"x\"\n]""#),
            ("record = 'raw'", "[<\"x\"\n]"),
            ("headers.Content-Type = 'text/plain'", "[<\"x\"\n]"),
            ("headers.Content-Type = 'text/xml'", "[&#60;&#34;x&#34;\n]"),
            ("headers.Content-Type = 'text/html'", "[&#60;&#34;x&#34;\n]"),
            (
                "record = 'raw'\nheaders.Content-Type = 'application/json'",
                r#"[<\"x\"\n]"#,
            ),
        ] {
            let sent = request(&format!("{body}\n{lines}"), &message).await;
            assert_eq!(sent.unwrap().body, expected, "{lines}");
        }
        let lines = "record = 'raw'\nbatch = 'lines'";
        assert!(
            request(&format!("{body}\n{lines}"), &message)
                .await
                .is_err()
        );
        let own_break = format!("{}\n{lines}", r#"body = '"a\n{stream_sequence}"'"#);
        assert_eq!(request(&own_break, &message).await.unwrap().body, "a\n1\n");
    }

    proptest::proptest! {
        #[test]
        fn any_text_stays_one_value_in_json_a_form_and_a_url(
            text in r#"(\{payload\.secret\}|[&=#?%+/{}"'\\ \n\x00]|\PC){0,12}"#,
        ) {
            let payload = serde_json::json!({ "text": text, "secret": "never" });
            let record = Record::new(with_payload(&payload));
            let url = UrlTemplate::parse("http://h/{('x' + payload.text)}?a=<{payload.text}>&b={payload.text}");
            let url = url.unwrap();
            let send = |lines: &str| {
                let settings = toml::from_str(lines).unwrap();
                let mut draft = Draft::new(&settings);
                draft.add(&settings, &url, &record).unwrap();
                let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
                runtime.block_on(draft.finish(&settings, &[&record], &Secrets::default())).unwrap()
            };
            let expected = vec![("a".to_owned(), format!("<{text}>")), ("b".to_owned(), text.clone())];
            let pairs = |form: &[u8]| Vec::from_iter(::url::form_urlencoded::parse(form).into_owned());

            let map = r#"body = '{"a": "<{payload.text}>", "b": {payload.text}}'"#;
            let sent = send(map);
            let json: BTreeMap<String, String> = serde_json::from_slice(&sent.body).unwrap();
            assert_eq!(Vec::from_iter(json), expected);
            assert_eq!(pairs(sent.url.query().unwrap().as_bytes()), expected);
            assert_eq!(sent.url.path_segments().unwrap().count(), 1);
            for body in [map, r#"body = '"a=<{payload.text}>&b={payload.text}"'"#] {
                assert_eq!(pairs(&send(&format!("{FORM}\n{body}")).body), expected);
            }
        }
    }

    #[tokio::test]
    async fn a_header_that_cannot_be_sent_refuses_its_message() {
        let injected = Envelope {
            payload: r#"{"tenant":"a\r\nX-Admin: 1"}"#.into(),
            ..message(1)
        };
        let refusal = request("headers = { X-Tenant = \"{payload.tenant}\" }", &[injected])
            .await
            .err()
            .unwrap();
        assert!(
            refusal.detail.contains("X-Tenant") && !refusal.detail.contains("Admin"),
            "{refusal:?}"
        );
    }
}
