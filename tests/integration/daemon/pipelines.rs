//! Several `Pipeline` values in the process of the test, without a daemon.

use std::path::Path;
use std::sync::Arc;

use axum::http::StatusCode;
use axum::response::IntoResponse as _;
use jetsink_config::{self as config, Environment};
use jetsink_diagnostics::NotReady;
use jetsink_harness::{DEADLINE, Endpoint, RigPlan, Settings, ensure, eventually, small};
use jetsink_pipeline::{Pipeline, PipelineError, State};
use jetsink_telemetry::{Health, Metrics};
use tokio::runtime::Handle;
use tokio::time::timeout;

/// A pipeline with the telemetry that it writes.
struct Observed {
    pipeline: Pipeline,
    metrics: Arc<Metrics>,
    health: Health,
}

impl Observed {
    fn new(settings: &Settings) -> Self {
        let file = Path::new("pipeline.toml");
        let loaded = config::parse(&settings.text(), file, &Environment::default()).unwrap();
        let metrics = Arc::new(Metrics::new().unwrap());
        let health = Health::new();
        let pipeline =
            Pipeline::new(loaded.settings, Arc::clone(&metrics), health.clone(), None).unwrap();
        Self {
            pipeline,
            metrics,
            health,
        }
    }

    fn start(settings: &Settings) -> Self {
        let mut observed = Self::new(settings);
        observed.pipeline.start(&Handle::current());
        observed
    }

    async fn stopped(&self) -> Result<(), PipelineError> {
        timeout(DEADLINE, self.pipeline.stopped()).await.unwrap()
    }

    async fn stop(&self) {
        self.pipeline.stop();
        assert_eq!(self.stopped().await, Ok(()));
        assert_eq!(self.pipeline.state(), State::Stopped(Ok(())));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_pipeline_stores_everything_while_the_sink_of_another_is_down() {
    let plan = RigPlan::unlimited_deliveries();
    let second_durable = plan.clone().durable("durable_name", "hook").durable;
    let rig = plan.start().await;
    rig.client.create_consumer("SRC", &second_durable).await;
    let endpoint = Endpoint::start();
    endpoint.answer(|_| StatusCode::BAD_GATEWAY.into_response());
    let mut settings = rig.settings_with_usual_limits();
    let healthy = Observed::start(&settings);
    settings
        .set("consumer.durable", "hook")
        .unset("sink")
        .set("sink.type", "http")
        .set("sink.http.url", endpoint.url());
    let failing = Observed::start(&settings);

    let mut expected = rig.client.publish_many("src.a", small(20)).await;
    eventually("the second sink counts as down", async || {
        let reasons = failing.health.reasons();
        ensure(
            reasons
                .iter()
                .any(|(reason, _)| *reason == NotReady::SinkDown),
            format!("{reasons:?}"),
        )
    })
    .await;
    expected.extend(rig.client.publish_many("src.a", small(180)).await);
    rig.sink_holds(&expected).await;
    rig.drained().await;
    assert_eq!(healthy.health.reasons(), []);
    assert_eq!(healthy.metrics.messages_committed.value(), 200);
    assert_eq!(failing.metrics.messages_committed.value(), 0);
    let hook = rig.client.consumer_info("SRC", "hook").await;
    assert_eq!(hook["ack_floor"]["consumer_seq"], 0, "{hook}");

    healthy.stop().await;
    assert_eq!(failing.pipeline.state(), State::Running);
    endpoint.answer(|_| StatusCode::OK.into_response());
    rig.settled("SRC", "hook").await;
    failing.stop().await;
    assert_eq!(endpoint.accepted().len(), 200);
    assert_eq!(rig.dead_letters().await, [0_u64; 0]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pipeline_that_cannot_start_ends_alone() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut settings = rig.settings();
    let healthy = Observed::start(&settings);
    let directory = rig.folder().join("other");
    settings
        .set("consumer.stream", "MISSING")
        .set("sink.file.directory", directory.to_str().unwrap());
    let failing = Observed::start(&settings);

    assert_eq!(failing.stopped().await, Err(PipelineError::Missing));
    let expected = rig.client.publish_many("src.a", small(20)).await;
    rig.sink_holds(&expected).await;
    assert_eq!(healthy.pipeline.state(), State::Running);
    healthy.stop().await;
}

#[tokio::test]
async fn a_pipeline_that_is_stopped_before_its_start_never_runs() {
    let rig = RigPlan::unlimited_deliveries().start().await;
    let mut observed = Observed::new(&rig.settings());
    assert_eq!(observed.pipeline.state(), State::Created);
    observed.stop().await;
    observed.pipeline.start(&Handle::current());
    assert_eq!(observed.pipeline.state(), State::Stopped(Ok(())));
}
