//! The order of each retained topic.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use jetsink_harness::Settings;

use super::scripted_broker::{Reply, ScriptedBroker};
use crate::sinks::mirrors::{self, Failures, Mirror, State};

/// "Unspecified error".
const FAILURE: Reply = Reply::Ack(0x80);

struct Retained {
    broker: ScriptedBroker,
    failures: Arc<Failures>,
}

impl Mirror for Retained {
    async fn set_outage(&self, is_out: bool) {
        self.failures.is_out.store(is_out, Ordering::SeqCst);
    }

    async fn state(&self) -> State {
        mirrors::state_after(self.broker.script().seen.stored.clone())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn retained_topics_end_in_the_last_state() {
    let failures = Arc::new(Failures::default());
    let script = Arc::clone(&failures);
    let mut hang_ups = 0;
    let broker = ScriptedBroker::start(move |number| match number {
        // This message ends the connection in a pipeline, and then alone.
        2 if hang_ups < 3 => {
            hang_ups += 1;
            Reply::HangUp
        }
        _ if script.hit(number) => FAILURE,
        _ => Reply::Ack(0),
    })
    .await;
    let scenario = mirrors::Scenario::start(3).await;
    let mut settings = scenario.rig.settings_with_usual_limits();
    settings.merge(&Settings::parse(&format!(
        "sink.type = 'mqtt'\nsink.mqtt = {{ url = 'mqtt://127.0.0.1:{}', retain = true }}",
        broker.port()
    )));
    let retained = Retained { broker, failures };
    Box::pin(scenario.ends_in_the_last_state(settings, &retained)).await;
}
