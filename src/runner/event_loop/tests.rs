//! What the loop pulls, and why it pauses.

use jetsink_delivery::{Guarantee, Order};
use jetsink_diagnostics::NotReady;
use jetsink_doubles::builders::{Deliver as _, OpenGate};
use jetsink_doubles::{Journal, ModelClock, Warehouse};
use jetsink_message::envelope::builder;
use jetsink_telemetry::Pause;

use super::*;
use crate::modes::TRIAL_SIZE;

const FREE: Budget = Budget {
    messages: 100,
    bytes: 1000,
};

/// A loop with permits for 100 messages. The crash loop guard lets it take one message at the
/// start, and doubles that limit with each of the `arrivals`.
fn runner(arrivals: usize) -> Runner {
    let clock = ModelClock::start();
    let ports = Ports {
        gate: Arc::new(OpenGate),
        sink: Warehouse::new(Journal::open(), Guarantee::AtLeastOnce).open(),
        clock: Arc::new(clock),
        spans: None,
    };
    let settings = DeliverySettings {
        order: Order::Subject,
        ..DeliverySettings::default()
    };
    let telemetry = (Arc::new(Metrics::new().unwrap()), Health::new());
    let mut runner = Runner::new(ports, settings, telemetry, 1);
    runner.flow_control.health().clear(NotReady::Starting);
    runner.context.unacked.set_bounds(
        MemoryLoad {
            batches: FREE,
            parked: Budget::default(),
        },
        false,
        None,
    );
    runner.intake.pretend_pulls(FREE.messages, arrivals);
    runner
}

fn reasons(runner: &Runner) -> Vec<NotReady> {
    runner
        .flow_control
        .health()
        .reasons()
        .into_iter()
        .map(|(reason, _)| reason)
        .collect()
}

#[tokio::test]
async fn a_pull_takes_what_permits_and_suspicion_allow() {
    assert_eq!(
        runner(6).update_flow(),
        Budget {
            messages: 64,
            ..FREE
        }
    );
    let mut runner = runner(10);
    assert_eq!(runner.update_flow(), FREE);
    assert_eq!(reasons(&runner), []);
}

#[tokio::test]
async fn each_cause_stops_the_pulls_and_says_so_where_an_operator_can_help() {
    type Cause = fn(&mut Runner);
    let cases: [(Cause, Pause, Option<NotReady>); 9] = [
        (
            |runner| runner.flow_control.begin_stop("why"),
            Pause::Stopping,
            Some(NotReady::Draining),
        ),
        (
            |runner| runner.output.begin_routine_probe(Instant::now()),
            Pause::ProbingSink,
            None,
        ),
        (
            |runner| runner.output.begin_hold("why"),
            Pause::ProbingSink,
            Some(NotReady::SinkDown),
        ),
        (
            |runner| runner.settler.pretend_unconfirmed(),
            Pause::AcksUnconfirmed,
            Some(NotReady::AcksUnconfirmed),
        ),
        (
            |runner| runner.dead_letters.pretend_parking_full(),
            Pause::ParkingFull,
            Some(NotReady::DeadLetterUnavailable),
        ),
        (
            |runner| runner.rejection_breaker.pretend_open(Some(Instant::now())),
            Pause::TooManyRejections,
            Some(NotReady::TooManyRejections),
        ),
        (
            |runner| {
                runner.intake.end_after_open_pulls(SourceError::Changed {
                    detail: "why".into(),
                })
            },
            Pause::BindingEnds,
            None,
        ),
        (
            |runner| {
                let suspect = builder::envelope(1).delivery_count(7).received();
                runner.output.push(suspect, Instant::now());
            },
            Pause::Suspect,
            None,
        ),
        (
            |runner| {
                let all = (1..=25).map(|sequence| builder::envelope(sequence).received());
                all.for_each(|received| runner.output.push(received, Instant::now()));
            },
            Pause::LaneFull,
            None,
        ),
    ];
    for (cause, pause, reason) in cases {
        let mut runner = runner(10);
        cause(&mut runner);
        assert_eq!(
            (runner.update_flow(), runner.flow_control.pause()),
            (Budget::default(), Some(pause))
        );
        assert_eq!(reasons(&runner), Vec::from_iter(reason));
    }
}

#[tokio::test]
async fn a_trial_pulls_a_few_messages_and_the_reason_stays() {
    let mut runner = runner(10);
    runner.rejection_breaker.pretend_open(None);
    assert_eq!(runner.update_flow().messages, TRIAL_SIZE);
    assert_eq!(reasons(&runner), [NotReady::TooManyRejections]);
}

#[tokio::test]
async fn an_outage_is_named_until_a_write_succeeds() {
    let mut runner = runner(10);
    runner.output.begin_hold("why");
    runner.output.pretend_probe_passed();
    assert_eq!(
        (runner.update_flow(), runner.flow_control.pause()),
        (FREE, None)
    );
    assert_eq!(reasons(&runner), [NotReady::SinkDown]);
}

#[tokio::test(start_paused = true)]
async fn only_a_probe_that_has_not_ended_counts_as_a_slow_write() {
    type Then = fn(&mut Runner);
    let cases: [(Then, Option<NotReady>); 3] = [
        (|_| {}, Some(NotReady::NoProgress)),
        (|runner| runner.output.pretend_probe_passed(), None),
        (|runner| runner.output.skip_routine_probe(), None),
    ];
    for (then, reason) in cases {
        let mut runner = runner(10);
        // The durable is bound during the probe of an idle sink.
        runner.output.begin_routine_probe(Instant::now());
        runner.output.begin_routine_probe(Instant::now());
        then(&mut runner);
        tokio::time::advance(std::time::Duration::from_secs(20)).await;
        runner.output.check_write_speed();
        runner.update_flow();
        assert_eq!(reasons(&runner), Vec::from_iter(reason));
    }
}
