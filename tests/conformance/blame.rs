//! The rule of blame (docs/internals/guarantees.md#failed-writes), with the real delivery loop in front of the sink: a bad message never
//! stops the others, and a destination that is down, busy or unreliable never causes a dead letter.

use std::sync::Arc;
use std::time::Duration;

use jetsink_delivery::{BoxFuture, Guarantee};
use tokio::time::{Instant, sleep};

use super::injected::Injected;
use super::pipeline::Pipeline;
use super::{DEADLINE, Rig, sorted};

/// How the destination treats the messages of [`message`](jetsink_sinks_kit::conformance::message).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Behaviour {
    /// It stores them all.
    Works,
    /// It fails for the message of this sequence, with an error that the sink does not know.
    FailsFor(u64),
    /// It fails for all messages with that error.
    Fails,
    /// It asks jetsink to slow down, at every message.
    Throttles,
    /// It fails with the unknown error for about a third of the tries.
    FailsAtRandom,
}

/// Changes how the destination of a rig behaves.
pub trait Misbehave {
    /// From now on the destination behaves like this.
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()>;
}

/// Runs the tests of the rule with a destination that really misbehaves, which also shows how the sink classifies its errors.
///
/// # Panics
/// A good message is not stored or gets a dead letter, or a bad one gets none.
pub async fn run(rig: &Rig, destination: &impl Misbehave) {
    let mut pipeline = Pipeline::start(Arc::clone(&rig.sink), None);
    let mut bad = vec![a_bad_message_on_a_busy_stream(&mut pipeline, destination).await];
    bad.push(a_bad_message_on_a_quiet_stream(&mut pipeline, destination).await);
    an_outage_that_looks_like_bad_messages(&mut pipeline, destination).await;
    random_failures(&mut pipeline, destination).await;
    throttling(&mut pipeline, destination).await;
    assert_eq!(
        pipeline.dead_letters(),
        bad,
        "only the bad messages have dead letters"
    );
    let good: Vec<_> = (1..=pipeline.published())
        .filter(|sequence| !bad.contains(sequence))
        .collect();
    pipeline.stop().await;
    let mut stored = sorted((rig.stored)());
    if rig.sink.profile().guarantee == Guarantee::AtLeastOnce {
        stored.dedup();
    }
    assert_eq!(stored, good);
}

/// Runs the tests with faults that are injected in front of the sink.
pub(super) async fn run_injected(rig: Rig) -> Rig {
    let injected = Arc::new(Injected::new(rig.sink));
    let rig = Rig {
        sink: Arc::<Injected>::clone(&injected),
        ..rig
    };
    run(&rig, &*injected).await;
    rig
}

pub(super) async fn until(what: &str, mut is_reached: impl FnMut() -> bool) {
    let deadline = Instant::now() + DEADLINE;
    while !is_reached() {
        assert!(Instant::now() < deadline, "not within {DEADLINE:?}: {what}");
        sleep(Duration::from_millis(2)).await;
    }
}

async fn all_are_settled(pipeline: &Pipeline) {
    until("every message is settled", || {
        pipeline.unsettled().is_empty()
    })
    .await;
}

/// Publishes good messages, each when the one before is stored, until the bad one has its dead letter.
async fn good_messages_decide(pipeline: &mut Pipeline, bad: u64) {
    for _ in 0..300 {
        pipeline.publish(1);
        until("the good messages pass the bad one", || {
            pipeline.unsettled().iter().all(|sequence| *sequence == bad)
        })
        .await;
        if pipeline.dead_letters().contains(&bad) {
            return all_are_settled(pipeline).await;
        }
        let failures = pipeline.metrics.retries.value();
        until("the bad message is tried again", || {
            pipeline.metrics.retries.value() > failures || pipeline.unsettled().is_empty()
        })
        .await;
    }
    panic!("message {bad} has no dead letter, although others are stored");
}

async fn a_bad_message_on_a_busy_stream(
    pipeline: &mut Pipeline,
    destination: &impl Misbehave,
) -> u64 {
    let bad = pipeline.published() + 13;
    destination.behave(Behaviour::FailsFor(bad)).await;
    pipeline.publish(20);
    good_messages_decide(pipeline, bad).await;
    bad
}

async fn a_bad_message_on_a_quiet_stream(
    pipeline: &mut Pipeline,
    destination: &impl Misbehave,
) -> u64 {
    let bad = pipeline.published() + 1;
    destination.behave(Behaviour::FailsFor(bad)).await;
    let before = pipeline.metrics.retries.value();
    pipeline.publish(1);
    // A sink that can rehearse needs no other message.
    until("the message is tried again and again", || {
        pipeline.metrics.retries.value() >= before + 8 || pipeline.unsettled().is_empty()
    })
    .await;
    good_messages_decide(pipeline, bad).await;
    bad
}

async fn an_outage_that_looks_like_bad_messages(
    pipeline: &mut Pipeline,
    destination: &impl Misbehave,
) {
    destination.behave(Behaviour::Fails).await;
    let (before, letters) = (pipeline.metrics.retries.value(), pipeline.dead_letters());
    pipeline.publish(3);
    until("the messages are tried again and again", || {
        pipeline.metrics.retries.value() >= before + 30
    })
    .await;
    assert_eq!(
        pipeline.dead_letters(),
        letters,
        "an outage makes no dead letters"
    );
    destination.behave(Behaviour::Works).await;
    all_are_settled(pipeline).await;
}

async fn random_failures(pipeline: &mut Pipeline, destination: &impl Misbehave) {
    destination.behave(Behaviour::FailsAtRandom).await;
    for _ in 0..4 {
        pipeline.publish(5);
        all_are_settled(pipeline).await;
    }
}

async fn throttling(pipeline: &mut Pipeline, destination: &impl Misbehave) {
    destination.behave(Behaviour::Throttles).await;
    let (throttled, counted) = (
        pipeline.metrics.throttled.value(),
        pipeline.metrics.attempts_counted.value(),
    );
    pipeline.publish(3);
    until("the sink reports that it is throttled", || {
        pipeline.metrics.throttled.value() > throttled
    })
    .await;
    destination.behave(Behaviour::Works).await;
    all_are_settled(pipeline).await;
    assert_eq!(
        pipeline.metrics.attempts_counted.value(),
        counted,
        "throttling costs no attempt"
    );
}
