//! Where the last write wins, the destination ends in the last state of each key. The scenario is
//! here, with its runs for HTTP and commands. Kafka, MQTT and own SQL run it from their modules.

#![expect(
    clippy::future_not_send,
    reason = "the scenario stays on the thread of its test"
)]

use std::collections::{BTreeMap, HashSet};
use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use async_nats::ConnectOptions;
use axum::http::{Method, StatusCode};
use axum::response::IntoResponse as _;
use jetsink_base::backoff::Rng;
use jetsink_harness::{
    Client, Cluster, Daemon, Endpoint, Proxy, Rig, RigPlan, Settings, ensure, eventually, jetsink,
};
use serde_json::{Value, json};

use super::exec::command_sink::with_script;
use super::http_apis::settings;

const KEYS: u64 = 20;

/// The number of the last update of each key that is not deleted.
pub(super) type State = BTreeMap<u64, u64>;

/// A destination for messages such as `{"key":3,"n":41,"gone":false}`, on the subject `src.3`.
pub(super) trait Mirror {
    /// Makes all writes fail, or ends that. Single writes can fail at any time.
    async fn set_outage(&self, is_out: bool);

    async fn state(&self) -> State;
}

/// Returns the key of a message. Neighbours often share one, so that overtaking shows.
pub(super) const fn key_of(number: u64) -> u64 {
    number / 2 * 7 % KEYS
}

pub(super) const fn is_delete(number: u64) -> bool {
    number.is_multiple_of(5)
}

/// The state after the messages with these numbers, in this order.
pub(super) fn state_after(numbers: impl IntoIterator<Item = u64>) -> State {
    let mut state = State::new();
    for number in numbers {
        if is_delete(number) {
            state.remove(&key_of(number));
        } else {
            state.insert(key_of(number), number);
        }
    }
    state
}

/// Fails the first write of every seventh message, and all writes during an outage.
#[derive(Default)]
pub(super) struct Failures {
    pub(super) is_out: AtomicBool,
    failed: Mutex<HashSet<u64>>,
}

impl Failures {
    pub(super) fn hit(&self, number: u64) -> bool {
        self.is_out.load(Ordering::SeqCst)
            || (number.is_multiple_of(7) && self.failed.lock().unwrap().insert(number))
    }
}

/// The ack wait is short, but long enough that a busy machine causes no redelivery.
fn plan() -> RigPlan {
    let plan = RigPlan::unlimited_deliveries().durable("ack_wait", 8_000_000_000_u64);
    plan.durable("max_ack_pending", 10_000)
}

pub(super) async fn rig() -> Rig {
    plan().start().await
}

/// A replicated stream and durable. The daemons connect to the rig's server, and the test to the
/// two others.
pub(super) struct Scenario {
    pub(super) rig: Rig,
    _others: Cluster,
    rng: Rng,
    published: u64,
}

impl Scenario {
    pub(super) async fn start(seed: u64) -> Self {
        let (mut others, _) = Cluster::start().await;
        let server = others.nodes.remove(0);
        let client = Client::connect_to(others.urls(), ConnectOptions::new()).await;
        let plan = plan()
            .source("num_replicas", 3)
            .dead_letters("num_replicas", 3);
        plan.make(&client).await;
        client.durable_with_leader().await;
        Self {
            rig: Rig::on(server, client),
            _others: others,
            rng: Rng::seeded(seed),
            published: 0,
        }
    }

    /// Sends updates and deletes through one kind of trouble after the other, and compares the
    /// destination after each of them.
    pub(super) async fn ends_in_the_last_state(
        mut self,
        mut settings: Settings,
        mirror: &impl Mirror,
    ) {
        let link = Proxy::start(self.rig.server.port()).await;
        settings
            .unset("delivery.batch_size")
            .unset("delivery.crash_limit")
            .set("nats.servers", vec![link.url()])
            .set("delivery.retry.initial", "20ms")
            .set("delivery.retry.max", "200ms");
        let mut daemon = Daemon::start(&settings, &[]);
        self.compare("failed writes", &mut daemon, mirror).await;

        for step in ["a clean restart", "a kill"] {
            self.leave_unstored(&mut daemon, mirror).await;
            if step == "a kill" {
                daemon.kill();
            } else {
                daemon.stop().await;
            }
            mirror.set_outage(false).await;
            daemon = Daemon::start(&settings, &[]);
            self.compare(step, &mut daemon, mirror).await;
        }

        self.lose_deliveries(&link).await;
        self.compare("a lost connection", &mut daemon, mirror).await;

        self.publish().await;
        self.rig.server.kill();
        self.rig.server.restart().await;
        self.rig.client.all_replicas_current("SRC").await;
        self.compare("a killed server", &mut daemon, mirror).await;

        self.publish().await;
        self.rig.client.durable_with_leader().await;
        let step_down = "CONSUMER.LEADER.STEPDOWN.SRC.w";
        self.rig.client.api(step_down, &Value::Null).await;
        self.compare("a change of leader", &mut daemon, mirror)
            .await;

        let mut second = Daemon::start(&settings, &[]);
        self.compare("a second daemon", &mut second, mirror).await;
        daemon.stop().await;
        self.compare("a takeover", &mut second, mirror).await;
        second.stop().await;
        assert_eq!(self.rig.dead_letters().await, [0; 0]);
    }

    /// Publishes a message for most keys.
    async fn publish(&mut self) {
        for _ in 0..20 + self.rng.below(20) {
            self.published += 1;
            let (number, key) = (self.published, key_of(self.published));
            let body = json!({ "key": key, "n": number, "gone": is_delete(number) });
            let subject = format!("src.{key}");
            self.rig.client.publish(&subject, body.to_string()).await;
        }
    }

    async fn leave_unstored(&mut self, daemon: &mut Daemon, mirror: &impl Mirror) {
        mirror.set_outage(true).await;
        self.publish().await;
        eventually("the outage shows", async || {
            ensure(!daemon.readiness().await?.ready, "ready")
        })
        .await;
    }

    async fn lose_deliveries(&mut self, link: &Proxy) {
        self.rig.has_open_pull().await;
        link.hold_answers_after(0);
        self.publish().await;
        link.refuse();
        link.open();
    }

    /// Publishes newer messages, and compares the destination once all are settled.
    async fn compare(&mut self, step: &str, daemon: &mut Daemon, mirror: &impl Mirror) {
        self.publish().await;
        self.rig.drained().await;
        daemon.ready().await;
        let expected = state_after(1..=self.published);
        assert_eq!(mirror.state().await, expected, "{step}: {}", daemon.log());
    }
}

struct RestApi {
    endpoint: Endpoint,
    failures: Arc<Failures>,
}

fn number_in_header(headers: &axum::http::HeaderMap) -> u64 {
    headers["x-number"].to_str().unwrap().parse().unwrap()
}

impl Mirror for RestApi {
    async fn set_outage(&self, is_out: bool) {
        self.failures.is_out.store(is_out, Ordering::SeqCst);
    }

    async fn state(&self) -> State {
        let mut state = State::new();
        for request in self.endpoint.accepted() {
            let key = request.target.rsplit('/').next().unwrap().parse().unwrap();
            if request.method == Method::DELETE {
                state.remove(&key);
            } else {
                state.insert(key, number_in_header(&request.headers));
            }
        }
        state
    }
}

#[tokio::test]
async fn a_rest_api_ends_in_the_last_state() {
    let api = RestApi {
        endpoint: Endpoint::start(),
        failures: Arc::default(),
    };
    let failures = Arc::clone(&api.failures);
    api.endpoint.answer(move |request| {
        if failures.hit(number_in_header(&request.headers)) {
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        } else {
            StatusCode::OK.into_response()
        }
    });
    let scenario = Scenario::start(1).await;
    let sink = "[sink.http]\nmethod = 'PUT'\nurl = 'https://example.com/{payload.key}'\n\
                delete_when = 'payload.gone'\nheaders.x-number = '{payload.n}'";
    let settings = settings(&scenario.rig, &api.endpoint, sink);
    Box::pin(scenario.ends_in_the_last_state(settings, &api)).await;
}

#[tokio::test]
async fn a_fixed_url_gets_its_messages_in_order_despite_failures() {
    for order in ["", "delivery.order = 'stream'"] {
        let (rig, endpoint) = (rig().await, Endpoint::start());
        let failures = Failures::default();
        endpoint.answer(move |request| {
            if failures.hit(super::http::numbers_of(request)[0]) {
                StatusCode::INTERNAL_SERVER_ERROR.into_response()
            } else {
                StatusCode::OK.into_response()
            }
        });
        let states = (1..=30).map(|n| json!({ "n": n }).to_string().into());
        rig.client.publish_many("src.a", states.collect()).await;
        let sink = format!("{order}\n[sink.http]\nmethod = 'PUT'\nurl = 'https://example.com'");
        let ran = jetsink(&settings(&rig, &endpoint, &sink), &["run", "--until-end"]).await;
        ran.assert_success();
        assert_eq!(super::http::numbers(&endpoint), Vec::from_iter(1..=30));
    }
}

/// The folder of a script that appends each message to the file `applied`.
struct Command(PathBuf);

impl Command {
    fn applied(&self) -> Vec<u64> {
        let lines = fs::read_to_string(self.0.join("applied")).unwrap_or_default();
        let number = |line| serde_json::from_str::<Value>(line).unwrap()["n"].as_u64();
        lines.lines().map(|line| number(line).unwrap()).collect()
    }
}

impl Mirror for Command {
    async fn set_outage(&self, is_out: bool) {
        fs::write(self.0.join("outage"), if is_out { "yes" } else { "" }).unwrap();
    }

    async fn state(&self) -> State {
        state_after(self.applied())
    }
}

const APPLY: &str = r#"echo "$(cat)" >>applied"#;

#[tokio::test]
async fn a_command_ends_in_the_last_state() {
    let scenario = Scenario::start(2).await;
    let script = format!(
        "[ -s outage ] && exit 1
         [ $((MESSAGE_SEQUENCE % 7)) = 0 ] && mkdir failed$MESSAGE_SEQUENCE 2>/dev/null && exit 1
         {APPLY}"
    );
    let settings = with_script(&scenario.rig, &script);
    let command = Command(scenario.rig.folder().into());
    Box::pin(scenario.ends_in_the_last_state(settings, &command)).await;
}

/// Publishes 30 messages of one subject, and returns the settings for a command with this guard.
async fn one_subject(rig: &Rig, guard: &str) -> (Settings, Command) {
    let states = (1..=30).map(|n| json!({ "n": n }).to_string().into());
    rig.client.publish_many("src.a", states.collect()).await;
    let mut settings = with_script(rig, &format!("{guard}\n{APPLY}"));
    settings.set("delivery.give_up_after", "1s");
    (settings, Command(rig.folder().into()))
}

#[tokio::test]
async fn a_message_that_always_fails_gets_a_dead_letter_and_its_subject_goes_on_in_order() {
    let rig = rig().await;
    let (settings, command) = one_subject(&rig, "[ $MESSAGE_SEQUENCE = 3 ] && exit 1").await;
    let ran = jetsink(&settings, &["run", "--until-end"]).await;
    assert_eq!(rig.dead_letters().await, [3], "{ran:?}");
    let others = (1..=30).filter(|number| *number != 3);
    assert_eq!(command.applied(), Vec::from_iter(others));
}

#[tokio::test]
async fn an_outage_that_outlasts_the_limit_gives_no_dead_letter() {
    let rig = rig().await;
    // The outage ends once message 1 has been bypassed twice, and is tried again.
    let guard = "[ $MESSAGE_SEQUENCE = 2 ] && echo >>bypasses
        [ $MESSAGE_SEQUENCE = 1 ] && [ $(cat bypasses | wc -l) -ge 2 ] && touch over
        [ -e over ] || exit 1";
    let (settings, command) = one_subject(&rig, guard).await;
    let ran = jetsink(&settings, &["run", "--until-end"]).await;
    ran.assert_success();
    assert_eq!(rig.dead_letters().await, [0; 0]);
    assert_eq!(command.applied(), Vec::from_iter(1..=30));
}

#[tokio::test]
async fn a_backfill_without_dead_letters_ends_at_a_refused_message_that_nothing_may_overtake() {
    let rig = rig().await;
    let (mut settings, command) = one_subject(&rig, "[ $MESSAGE_SEQUENCE = 3 ] && exit 65").await;
    rig.client.publish("src.b", r#"{"n":31}"#).await;
    let ran = jetsink(settings.unset("dead_letter"), &["run", "--until-end"]).await;
    assert_eq!((ran.code, command.applied()), (Some(1), vec![1, 2]));
}
