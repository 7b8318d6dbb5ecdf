//! Reads the state of a stream, its durable and its dead-letter streams, for the checks at startup
//! and `jetsink check --connect`. It changes nothing, and each request has a timeout. A `Plan`
//! describes what the configuration needs, and a `ConsumerPlan` the changes to the durable.
//! `Unseen` means that a request failed.

use std::sync::OnceLock;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::{join, join4};
use jetsink_diagnostics::Finding;
use jetsink_jetstream::api::{
    AccountInfo, ConsumerConfig, ConsumerInfo, ConsumerList, REDRIVE_LOCK, StreamInfo, StreamNames,
};
use jetsink_jetstream::preflight::{
    DeadLetterFacts, Facts, FetchResult, NoJetStream, Outcome, Plan, ServerFacts, Trial,
    refused_by_server,
};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use tokio::time::{Instant, timeout};

use crate::advisories::names::{advisory_durable, advisory_subjects};
use crate::client::connect::Connection;
use crate::durable::bind::refuse_what_old_server_ignores;
use crate::durable::drift::differences;
use crate::durable::fields::new_configuration;
use crate::durable::limits::{try_configuration, try_creation};
use crate::durable::namesake::exists_in_local_domain;
use crate::durable::plan::{ConsumerPlan, FieldPlan};
use crate::durable::reconcile::Reconciler;
use crate::error::ApiError;
use crate::probe::exhausted::{exhausted, oldest};
use crate::probe::filtered;
use crate::settings::ConsumerSettings;

/// The maximum number of consumers that are read.
const MAX_CONSUMERS: usize = 2000;

/// Reads facts over one connection. It does not send requests that are known to be denied.
#[derive(Clone, Debug)]
pub struct FactsReader {
    connection: Connection,
    deadline: Duration,
    /// The results of the permission tests.
    trials: Vec<Trial>,
    /// Why JetStream does not work, if it does not.
    without_jetstream: OnceLock<NoJetStream>,
}

impl FactsReader {
    /// `deadline` is for each request.
    #[must_use]
    pub fn new(connection: &Connection, deadline: Duration) -> Self {
        Self {
            connection: connection.clone(),
            deadline,
            trials: Vec::new(),
            without_jetstream: OnceLock::new(),
        }
    }

    /// Reads all facts, without the requests that `trials` found to be denied.
    pub async fn read(
        &self,
        consumer: &ConsumerSettings,
        plan: &Plan,
        trials: Vec<Trial>,
    ) -> Facts {
        let reader = Self {
            trials,
            ..Self::new(&self.connection, self.deadline)
        };
        let stream = Box::pin(reader.stream_and_consumers(plan));
        let durable = Box::pin(reader.read_durable(consumer, plan));
        let (dead_letters, advisories) = (
            Box::pin(reader.dead_letters(plan)),
            Box::pin(reader.advisories(plan)),
        );
        // At the same time, so that several denied requests cost only one deadline.
        let ((stream, consumers), facts, dead_letters, (advisory_streams, advisory_durable)) =
            join4(stream, durable, dead_letters, advisories).await;
        let scan_deadline = Instant::now() + self.deadline;
        let exhausted = Box::pin(exhausted(
            &self.connection,
            &stream,
            &facts.durable,
            &consumers,
            scan_deadline,
        ))
        .await;
        let oldest = Box::pin(oldest(&self.connection, &stream, scan_deadline)).await;
        // A namesake has the same names in another domain, and would get this durable's acks too.
        let has_namesake = match &facts.durable {
            FetchResult::Found(durable) => {
                exists_in_local_domain(&self.connection, consumer, Some(&durable.created)).await
            }
            FetchResult::Missing => exists_in_local_domain(&self.connection, consumer, None).await,
            FetchResult::Unseen(_) | FetchResult::NotAsked => false,
        };
        let mut facts = Facts {
            without_jetstream: reader.without_jetstream.into_inner(),
            stream,
            consumers,
            exhausted,
            oldest,
            has_namesake,
            dead_letters,
            advisory_streams,
            advisory_durable,
            trials: reader.trials,
            now: i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(i64::MAX),
            ..facts
        };
        Box::pin(filtered::probe(
            &self.connection,
            plan,
            &mut facts,
            scan_deadline,
        ))
        .await;
        facts
    }

    /// Reads the stream, and its consumers if a check needs them. If each of many pipelines listed
    /// the consumers of all others, their start would take quadratic time and memory.
    async fn stream_and_consumers(
        &self,
        plan: &Plan,
    ) -> (FetchResult<StreamInfo>, FetchResult<Vec<ConsumerInfo>>) {
        let stream = self.stream(&plan.stream).await;
        let deletes_settled = stream
            .found()
            .is_some_and(|stream| !stream.config.keeps_what_is_settled());
        let consumers = if !plan.watches && (deletes_settled || plan.partitions.is_some()) {
            self.consumers(&plan.stream).await
        } else {
            FetchResult::NotAsked
        };
        (stream, consumers)
    }

    /// The usage of the account.
    pub async fn account(&self) -> FetchResult<AccountInfo> {
        self.fetch("INFO", &Value::Null).await
    }

    /// Whether the API sends only the first response to each request, since another account exports
    /// it wrongly. Tried with a direct get of a batch: it has two responses. Returns false where
    /// the stream allows no direct gets.
    pub async fn answers_once(&self, stream: &str) -> bool {
        let Connection {
            client,
            api,
            leaf_reads,
            ..
        } = &self.connection;
        // The size of the first message is not known, and its direct get could close a leaf link.
        if leaf_reads.may_cross_leaf(&self.connection) {
            return false;
        }
        let inbox = client.new_inbox();
        let Ok(mut responses) = client.subscribe(inbox.clone()).await else {
            return false;
        };
        let request = json!({ "seq": 1, "batch": 1 }).to_string();
        let sent = client.publish_with_reply(
            api.subject(&format!("DIRECT.GET.{stream}")),
            inbox,
            request.into(),
        );
        if sent.await.is_err() {
            return false;
        }
        let first = timeout(self.deadline, responses.next())
            .await
            .ok()
            .flatten();
        let headers = first.and_then(|first| first.headers);
        // Only servers that know batches tell how many messages are still to come.
        let is_batch = headers.is_some_and(|headers| headers.get("Nats-Num-Pending").is_some());
        is_batch && timeout(self.deadline, responses.next()).await.is_err()
    }

    /// A stream that a message will be published to. With interest retention also its consumers,
    /// since they decide what it keeps.
    pub async fn target(
        &self,
        stream: &str,
    ) -> (FetchResult<StreamInfo>, FetchResult<Vec<ConsumerInfo>>) {
        let found = self.stream(stream).await;
        let is_interest = found
            .found()
            .is_some_and(|found| found.config.retention == "interest");
        let consumers = if is_interest {
            self.consumers(stream).await
        } else {
            FetchResult::NotAsked
        };
        (found, consumers)
    }

    /// Why the server would refuse the planned durable, as far as that is known in advance.
    pub async fn refusals(&self, plan: &Plan, durable: &ConsumerPlan) -> Vec<Finding> {
        let (stream, consumers) =
            join(self.stream(&plan.stream), self.consumers(&plan.stream)).await;
        refused_by_server(
            plan,
            &Facts {
                stream,
                consumers,
                durable: if durable.creates() {
                    FetchResult::Missing
                } else {
                    FetchResult::NotAsked
                },
                wanted: configuration(durable.wanted.clone()),
                ..Facts::default()
            },
        )
    }

    /// Why the server refuses a dry run of the planned durable, if it does.
    pub async fn dry_run(&self, plan: &Plan, durable: &ConsumerPlan) -> Option<String> {
        let names = (plan.stream.as_str(), plan.durable.as_str());
        try_configuration(
            &self.connection.api,
            names,
            durable.wanted.clone(),
            !durable.creates(),
        )
        .await
    }

    async fn call<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> Result<T, ApiError> {
        let api = &self.connection.api;
        let subject = api.subject(operation);
        let is_denied = |trial: &&Trial| {
            trial.outcome != Outcome::Granted && trial.permission.subject == subject
        };
        if self.trials.iter().any(|trial| is_denied(&trial)) {
            return Err(ApiError::TimedOut(subject));
        }
        let response = timeout(self.deadline, api.call(operation, request)).await;
        let response = response.unwrap_or(Err(ApiError::TimedOut(subject)));
        let why = match &response {
            Err(ApiError::NoJetStream(failure)) => {
                NoJetStream::Off(format!("the server responds with {failure}"))
            }
            Err(error @ ApiError::NoResponders(_)) => NoJetStream::Silent(error.to_string()),
            Ok(_) | Err(_) => return response,
        };
        self.without_jetstream.get_or_init(|| why);
        response
    }

    pub(super) fn may_cross_leaf(&self) -> bool {
        self.connection.leaf_reads.may_cross_leaf(&self.connection)
    }

    pub(super) async fn fetch<T: DeserializeOwned>(
        &self,
        operation: &str,
        request: &Value,
    ) -> FetchResult<T> {
        to_fetch_result(self.call(operation, request).await)
    }

    pub async fn stream(&self, name: &str) -> FetchResult<StreamInfo> {
        self.fetch(&format!("STREAM.INFO.{name}"), &Value::Null)
            .await
    }

    /// One consumer.
    pub async fn consumer(&self, stream: &str, name: &str) -> FetchResult<ConsumerInfo> {
        self.fetch(&format!("CONSUMER.INFO.{stream}.{name}"), &Value::Null)
            .await
    }

    /// Reads only the facts about server and durable: with one request, unless the durable is to be
    /// created or changed.
    pub async fn read_durable(&self, consumer: &ConsumerSettings, plan: &Plan) -> Facts {
        let connection = &self.connection;
        let server = ServerFacts {
            version: connection.server_version(),
            max_payload: connection.max_payload(),
        };
        let durable = self.consumer(&plan.stream, &plan.durable).await;
        let mut facts = Facts {
            server,
            durable,
            ..Facts::default()
        };
        let found = match &facts.durable {
            FetchResult::Found(found) => found,
            FetchResult::Missing if consumer.may_create() => {
                let dry_run = Box::pin(try_creation(
                    &connection.api,
                    consumer,
                    plan.wanted_ack_pending,
                ))
                .await;
                facts.wanted = configuration(new_configuration(consumer, dry_run.ack_pending));
                facts.refused = dry_run.refusal;
                let refused = refuse_what_old_server_ignores(connection, consumer);
                facts.cannot_make = refused.err().map(|error| error.to_string());
                return facts;
            }
            FetchResult::Missing | FetchResult::Unseen(_) | FetchResult::NotAsked => return facts,
        };
        facts.differences = differences(consumer, &found.config);
        if !consumer.may_change() {
            return facts;
        }
        let reconciler = Reconciler::new(connection, consumer, plan.wanted_ack_pending);
        if let Ok(Ok(change)) = timeout(self.deadline, Box::pin(reconciler.plan())).await
            && !change.creates()
        {
            facts.differences = change.refusals().map(FieldPlan::text).collect();
            facts.planned = change.changes().map(FieldPlan::text).collect();
            if facts.differences.is_empty() && !facts.planned.is_empty() {
                facts.refused = Box::pin(self.dry_run(plan, &change)).await;
                facts.wanted = configuration(change.wanted);
            }
        }
        facts
    }

    /// The consumers of a stream, without the lock of a redrive.
    pub async fn consumers(&self, stream: &str) -> FetchResult<Vec<ConsumerInfo>> {
        let operation = format!("CONSUMER.LIST.{stream}");
        let mut found = Vec::new();
        loop {
            let page = match self
                .call::<ConsumerList>(&operation, &json!({ "offset": found.len() }))
                .await
            {
                Ok(page) => page,
                Err(error) => return to_fetch_result(Err(error)),
            };
            let consumers = page.consumers.unwrap_or_default();
            let is_last = consumers.is_empty()
                || found.len() + consumers.len() >= page.total.min(MAX_CONSUMERS);
            found.extend(consumers);
            if is_last {
                found.retain(|consumer| consumer.name != REDRIVE_LOCK);
                return FetchResult::Found(found);
            }
        }
    }

    /// The streams that capture a subject.
    pub async fn capturing(&self, subject: &str) -> FetchResult<Vec<String>> {
        let names = self
            .call::<StreamNames>("STREAM.NAMES", &json!({ "subject": subject }))
            .await;
        to_fetch_result(names.map(|names| names.streams.unwrap_or_default()))
    }

    async fn dead_letters(&self, plan: &Plan) -> DeadLetterFacts {
        let Some(letters) = &plan.dead_letters else {
            return DeadLetterFacts::default();
        };
        let capturing = self.capturing(&letters.pattern).await;
        let captured_by = capturing.found().and_then(|names| names.first());
        let name = letters
            .stream
            .as_ref()
            .filter(|name| capturing.found().is_none_or(|all| all.contains(name)));
        let stream = match (name.or(captured_by), &capturing) {
            (Some(name), _) => self.stream(name).await,
            (None, FetchResult::Unseen(why)) => FetchResult::Unseen(why.clone()),
            (None, FetchResult::Found(_) | FetchResult::Missing | FetchResult::NotAsked) => {
                FetchResult::NotAsked
            }
        };
        DeadLetterFacts { capturing, stream }
    }

    /// The stream that captures the advisories of a durable, and the consumer that reads them there.
    /// `configured` is the setting `advisory_stream`.
    pub async fn advisory_reader(
        &self,
        configured: Option<&str>,
        (stream, durable): (&str, &str),
    ) -> Option<(String, ConsumerInfo)> {
        let [exhausted, _] = advisory_subjects(stream, durable);
        let advisories = match configured {
            Some(name) => name.to_owned(),
            None => self.capturing(&exhausted).await.found()?.first()?.clone(),
        };
        let reader = self
            .consumer(&advisories, &advisory_durable(stream, durable))
            .await;
        Some((advisories, reader.found()?.clone()))
    }

    /// The streams that capture the advisories, and the durable that reads them.
    async fn advisories(
        &self,
        plan: &Plan,
    ) -> (FetchResult<Vec<String>>, FetchResult<ConsumerInfo>) {
        let [exhausted, _] = advisory_subjects(&plan.stream, &plan.durable);
        let names = plan
            .dead_letters
            .as_ref()
            .and_then(|letters| letters.advisories.as_ref());
        let capturing = self.capturing(&exhausted).await;
        // The stream is `*` unless it is configured. A watcher cannot run without the advisory
        // durable, so it then checks the stream that the server has named.
        let found = capturing
            .found()
            .and_then(|streams| streams.first())
            .filter(|_| plan.watches);
        let names = names.and_then(|(stream, durable)| {
            Some((if stream == "*" { found? } else { stream }, durable))
        });
        let durable = match names {
            Some((stream, durable)) => self.consumer(stream, durable).await,
            None => FetchResult::NotAsked,
        };
        (capturing, durable)
    }
}

fn to_fetch_result<T>(response: Result<T, ApiError>) -> FetchResult<T> {
    match response {
        Ok(found) => FetchResult::Found(found),
        Err(ApiError::StreamNotFound | ApiError::ConsumerNotFound) => FetchResult::Missing,
        Err(error) => FetchResult::Unseen(error.to_string()),
    }
}

/// How the server will show a configuration that is sent to it.
fn configuration(written: Map<String, Value>) -> Option<ConsumerConfig> {
    serde_json::from_value(Value::Object(written))
        .ok()
        .map(ConsumerConfig::with_defaults)
}
