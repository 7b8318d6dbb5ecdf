//! Sends the spans of messages to an OpenTelemetry collector. The standard environment variables
//! name it (docs/guides/monitoring.md#traces).

use std::time::{Duration, SystemTime};

use jetsink_base::backoff::Rng;
use jetsink_base::clock::Timestamp;
use jetsink_base::variable;
use jetsink_sinks_web::transport::plain_client;
use jetsink_telemetry::{Counter, EndedSpan, Metrics, SpanEnd, Spans};
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, Key, KeyValue};
use opentelemetry_otlp::{SpanExporter, WithExportConfig as _, WithHttpConfig as _};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanExporter as _, SpanLinks};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

/// The most spans in one request.
const BATCH: usize = 512;
/// How long a request waits for further spans.
const LINGER: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Starts the task that sends spans. It ends when all clones of [`Spans`] are dropped. `None` if no
/// collector is named, or if jetsink cannot use it: then only traces are missing, so jetsink warns
/// and works without them.
pub(super) fn start(metrics: &Metrics) -> Option<(Spans, JoinHandle<()>)> {
    let is = |name, expected| {
        variable::read(name).is_some_and(|value| value.eq_ignore_ascii_case(expected))
    };
    if is("OTEL_SDK_DISABLED", "true") || is("OTEL_TRACES_EXPORTER", "none") {
        return None;
    }
    let (variable, endpoint) = endpoint()?;
    let exporter = plain_client().and_then(|client| {
        let exporter = SpanExporter::builder()
            .with_http()
            .with_http_client(client)
            .with_endpoint(endpoint)
            .build();
        // The error can contain the value, and a URL can contain a password.
        exporter.map_err(|_| {
            "an environment variable that begins with OTEL_EXPORTER_OTLP cannot be used".to_owned()
        })
    });
    let mut exporter = match exporter {
        Ok(exporter) => exporter,
        Err(error) => {
            warn!(
                variable,
                error,
                "jetsink cannot set up the export of traces, and works without traces. Fix what `error` names and restart jetsink"
            );
            return None;
        }
    };
    exporter.set_resource(&resource());
    let (spans, ended) = Spans::new(metrics.spans_left_out.clone());
    info!(
        variable,
        "jetsink sends a span to the collector for each message whose trace is sampled"
    );
    Some((
        spans,
        tokio::spawn(send(exporter, ended, metrics.spans_left_out.clone())),
    ))
}

/// The variable that switches traces on, and the URL that it gives.
fn endpoint() -> Option<(&'static str, String)> {
    let (for_traces, for_all) = (
        "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT",
        "OTEL_EXPORTER_OTLP_ENDPOINT",
    );
    if let Some(url) = variable::read(for_traces) {
        return Some((for_traces, url));
    }
    let base = variable::read(for_all)?;
    Some((for_all, format!("{}/v1/traces", base.trim_end_matches('/'))))
}

/// The library applies these variables only to an HTTP client of its own.
fn request_timeout() -> Duration {
    for name in [
        "OTEL_EXPORTER_OTLP_TRACES_TIMEOUT",
        "OTEL_EXPORTER_OTLP_TIMEOUT",
    ] {
        match variable::read(name).map(|value| value.parse()) {
            Some(Ok(milliseconds @ 1..)) => return Duration::from_millis(milliseconds),
            Some(_) => warn!(
                variable = name,
                "jetsink ignores a timeout that is not a positive number of milliseconds"
            ),
            None => {}
        }
    }
    DEFAULT_TIMEOUT
}

/// The attributes of this process, from the standard variables. Without a variable for
/// `service.name` it is `jetsink`.
fn resource() -> Resource {
    let resource = Resource::builder().build();
    let name = resource
        .get(&Key::new("service.name"))
        .map(|name| name.to_string());
    if name.is_some_and(|name| !name.starts_with("unknown_service")) {
        resource
    } else {
        Resource::builder().with_service_name("jetsink").build()
    }
}

async fn send(exporter: SpanExporter, mut ended: mpsc::Receiver<EndedSpan>, left_out: Counter) {
    let scope = InstrumentationScope::builder("jetsink")
        .with_version(env!("CARGO_PKG_VERSION"))
        .build();
    let mut rng = Rng::random();
    let mut batch = Vec::new();
    let request_timeout = request_timeout();
    let mut has_failed = false;
    while ended.recv_many(&mut batch, BATCH).await > 0 {
        if batch.len() < BATCH && !ended.is_closed() {
            sleep(LINGER).await;
        }
        while batch.len() < BATCH
            && let Ok(span) = ended.try_recv()
        {
            batch.push(span);
        }
        let spans: Vec<_> = batch
            .drain(..)
            .map(|span| span_data(span, &scope, rng.next_u64()))
            .collect();
        let count = spans.len();
        let sent = match timeout(request_timeout, exporter.export(spans)).await {
            Ok(sent) => sent.map_err(|error| error.to_string()),
            Err(_) => Err(format!("no response within {request_timeout:?}")),
        };
        if let Err(error) = &sent {
            left_out.add(count);
            if !has_failed {
                warn!(
                    error,
                    "the collector does not accept traces, so jetsink drops them. It must accept OTLP over HTTP, usually on port 4318"
                );
            }
        } else if has_failed {
            info!("the collector accepts traces again");
        }
        has_failed = sent.is_err();
    }
}

/// The names follow OpenTelemetry's conventions for messaging.
fn span_data(
    EndedSpan { span, end, ended }: EndedSpan,
    scope: &InstrumentationScope,
    id: u64,
) -> SpanData {
    let mut attributes = vec![
        KeyValue::new("messaging.system", "nats"),
        KeyValue::new("messaging.operation.name", "process"),
        KeyValue::new("messaging.operation.type", "process"),
        KeyValue::new("messaging.destination.name", span.subject),
        KeyValue::new("jetsink.stream", span.stream.clone()),
        KeyValue::new(
            "jetsink.stream_sequence",
            i64::try_from(span.stream_sequence).unwrap_or(i64::MAX),
        ),
    ];
    let (outcome, status) = match end {
        SpanEnd::Stored => ("stored", Status::Unset),
        SpanEnd::Skipped => ("skipped", Status::Unset),
        SpanEnd::GivenBack => ("given_back", Status::Unset),
        SpanEnd::DeadLetter(reason) => {
            attributes.push(KeyValue::new("error.type", reason.as_str()));
            (
                "dead_letter",
                Status::error("jetsink published a dead letter"),
            )
        }
    };
    attributes.push(KeyValue::new("jetsink.outcome", outcome));
    SpanData {
        span_context: SpanContext::new(
            TraceId::from(span.parent.trace),
            // Zero is not allowed.
            SpanId::from(id.max(1)),
            TraceFlags::SAMPLED,
            false,
            TraceState::NONE,
        ),
        parent_span_id: SpanId::from(span.parent.step),
        parent_span_is_remote: true,
        span_kind: SpanKind::Consumer,
        name: format!("process {}", span.stream).into(),
        start_time: time(span.began),
        end_time: time(ended),
        attributes,
        dropped_attributes_count: 0,
        events: SpanEvents::default(),
        links: SpanLinks::default(),
        status,
        instrumentation_scope: scope.clone(),
    }
}

fn time(Timestamp(nanoseconds): Timestamp) -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_nanos(u64::try_from(nanoseconds).unwrap_or(0))
}
