//! The trace of a producer stays visible: in the request to an HTTP endpoint, in the dead letter, and in the log.

use async_nats::HeaderMap;
use jetsink_harness::servers::Collector;
use jetsink_harness::{Daemon, Endpoint, Rig, ensure, eventually, oversized, small};

#[tokio::test]
async fn a_trace_leads_to_the_endpoint_and_to_the_dead_letter() {
    const ID: &str = "0af7651916cd43dd8448eb211c80319c";
    let trace = format!("00-{ID}-b7ad6b7169203331-01");
    let (rig, endpoint) = (Rig::start().await, Endpoint::start());
    let mut settings = rig.settings_for_small();
    settings
        .unset("sink.file")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    let daemon = Daemon::start(&settings, &[]);
    let mut headers = HeaderMap::new();
    headers.insert("traceparent", trace.as_str());
    for body in [small(1), oversized(1)].concat() {
        rig.client
            .publish_with("src.a", headers.clone(), body)
            .await;
    }
    rig.drained().await;
    let accepted = endpoint.accepted();
    assert_eq!(accepted.len(), 1);
    assert_eq!(accepted[0].headers["traceparent"], trace.as_str());
    let letters = rig.client.messages("DLQ").await;
    assert_eq!(letters[0].header("traceparent"), Some(trace.as_str()));
    eventually("the log names the trace", async || {
        let log = daemon.log();
        ensure(log.contains(&format!("trace_id=\"{ID}\"")), log)
    })
    .await;
    daemon.stop().await;
}

#[tokio::test]
async fn a_collector_gets_a_span_for_each_message_whose_trace_is_sampled() {
    let trace = |number: u8, flags: &str| format!("00-{number:032x}-b7ad6b7169203331-{flags}");
    let (rig, mut collector) = (Rig::start().await, Collector::new());
    let endpoint = format!("http://127.0.0.1:{}", collector.port());
    let mut daemon = Daemon::start(
        &rig.settings_for_small(),
        &[("OTEL_EXPORTER_OTLP_ENDPOINT", endpoint.as_str())],
    );
    let publish = async |trace: String, body| {
        let mut headers = HeaderMap::new();
        headers.insert("traceparent", trace);
        rig.client.publish_with("src.a", headers, body).await;
    };

    // Without the collector only the span is missing.
    publish(trace(1, "01"), small(1).remove(0)).await;
    rig.drained().await;
    eventually("the span is left out", async || {
        let left_out = daemon
            .metrics()
            .await?
            .sum("jetsink_spans_left_out_total", &[]);
        ensure(left_out == 1.0, format!("{left_out} spans"))
    })
    .await;
    daemon.ready().await;

    collector.start().await;
    publish(trace(2, "01"), small(1).remove(0)).await;
    publish(trace(3, "00"), small(1).remove(0)).await;
    publish(trace(4, "01"), oversized(1).remove(0)).await;
    rig.drained().await;
    daemon.stop().await;
    let mut spans = collector.spans(2).await;
    // The write and the dead letter are concurrent, so either span can end first.
    spans.sort_by_key(|span| span.contains("Str(dead_letter)"));
    assert_eq!(spans.len(), 2, "{spans:?}");
    for (span, trace, outcome) in [(&spans[0], 2, "stored"), (&spans[1], 4, "dead_letter")] {
        for part in [
            format!("Trace ID       : {trace:032x}"),
            "Parent ID      : b7ad6b7169203331".to_owned(),
            "Name           : process SRC".to_owned(),
            format!("jetsink.outcome: Str({outcome})"),
        ] {
            assert!(span.contains(&part), "{part} is missing in {span}");
        }
    }
    assert!(
        spans[1].contains("error.type: Str(payload_too_large)"),
        "{}",
        spans[1]
    );
}
