//! `jetsink dlq init`: creates the streams for dead letters and for advisories. An existing stream
//! is never changed, except that a shared advisory stream gets further subjects.
//!
//! An *advisory* is the server's notice that a message has exceeded `max_deliver` or was
//! terminated. It is lost unless a stream captures it. A *watcher* is a pipeline without a sink,
//! which makes dead letters from the advisories of an application's durable.

mod creation;
mod request;
mod size;
mod streams;

use futures_util::future::join4;
use jetsink_base::error::chain;
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_delivery::BoxFuture;
use jetsink_jetstream::api::{AccountInfo, version};
use jetsink_nats::{
    ApiError, Connection, FactsReader, NatsError, PublisherSettings, advisory_subjects,
    create_advisory_durable, find_capturing_stream, stream_configuration, update_stream,
};
use serde_json::Value;

use self::creation::create;
use self::request::AdvisoryPlan;
pub use self::request::{ProvisionRequest, usual_stream_name};
use self::streams::{DEAD_LETTERS_NEED, StreamPlan, is_shared};
use super::DlqError;

/// The result of a [`ProvisionRequest`].
#[derive(Debug, Default)]
pub struct ProvisionReport {
    /// In the order in which they happened.
    pub events: Vec<ProvisionEvent>,
    /// Why the dead-letter stream or the advisory stream is not ready, in this order.
    pub errors: Vec<DlqError>,
}

/// A finding or a change to report. The strings are lines for the operator.
#[derive(Debug)]
pub enum ProvisionEvent {
    /// A stream was created for these contents.
    Created {
        stream: String,
        contents: String,
        is_for_advisories: bool,
    },
    /// A shared advisory stream got further subjects.
    Widened,
    /// A stream exists, or a durable is in place.
    Ready(String),
    /// A new stream has a size that no flag has chosen.
    DefaultSize(String),
    Warning(String),
}

/// Creates streams and durables, and collects the events for the report.
struct StreamProvisioner<'a> {
    connection: &'a Connection,
    account: AccountInfo,
    events: Vec<ProvisionEvent>,
}

impl ProvisionRequest {
    /// Creates the missing streams and durables. `settings` are those of the pipeline, if the
    /// operator has passed a configuration.
    pub async fn run(
        &self,
        connection: &Connection,
        reader: &FactsReader,
        settings: Option<&Settings>,
    ) -> Result<ProvisionReport, DlqError> {
        let replicas = async {
            match (self.replicas, settings) {
                (Some(replicas), _) => Ok(replicas),
                (None, Some(settings)) => replicas_of(connection, &settings.consumer.stream).await,
                (None, None) => Ok(1),
            }
        };
        let existing = async {
            match settings {
                Some(settings) if self.accepts_existing || self.name(Some(settings)).is_none() => {
                    existing(connection, settings).await
                }
                Some(_) | None => Ok(None),
            }
        };
        let advisory_stream = existing_for_advisories(connection, self.advisories(settings, 1));
        let (account, replicas, existing, advisory_stream) =
            join4(reader.account(), replicas, existing, advisory_stream).await;
        let existing = existing?;
        let mut provision = StreamProvisioner {
            connection,
            account: account.found().cloned().unwrap_or_default(),
            events: Vec::new(),
        };
        let replicas = provision.known_or_one(replicas);
        let is_accepted = self.accepts_existing && existing.is_some();
        let mut plan = self.dead_letters(settings, existing, replicas)?;
        // A new stream for several source streams gets their highest number of replicas.
        if let (None, Some(sharing)) = (self.replicas, &self.sharing)
            && stream_configuration(connection, &plan.name)
                .await?
                .is_none()
        {
            for source in &sharing.sources {
                let replicas = replicas_of(connection, source).await;
                plan.replicas = plan.replicas.max(provision.known_or_one(replicas));
            }
        }
        let mut errors = Vec::new();
        if !is_accepted {
            let ensured = provision.ensure_stream(&plan, "is suitable", "--stream");
            errors.extend(ensured.await.err());
        }
        // The advisory stream is useful even if the dead-letter stream was created by hand with
        // other settings.
        if let Some(advisories) = self.advisories(settings, plan.replicas) {
            let ensured = match advisory_stream {
                Ok(existing) => provision.ensure_advisories(advisories, existing).await,
                Err(error) => Err(error.into()),
            };
            errors.extend(ensured.err());
        }
        Ok(ProvisionReport {
            events: provision.events,
            errors,
        })
    }

    /// Returns the name of the dead-letter stream that this request would create for the configuration.
    pub async fn missing_stream(
        &self,
        connection: &Connection,
        settings: &Settings,
    ) -> Result<Option<String>, DlqError> {
        let StreamPlan { name, subjects, .. } = self.dead_letters(Some(settings), None, 1)?;
        let subject = subjects.first().map_or("", String::as_str);
        let capturing = find_capturing_stream(connection, subject).await?;
        Ok(capturing.is_none().then_some(name))
    }
}

/// Creates the dead-letter stream of a running pipeline, unless a stream captures its subject.
pub fn create_letter_stream(
    settings: Settings,
    connection: Connection,
) -> BoxFuture<'static, Result<(), String>> {
    Box::pin(async move {
        let request = ProvisionRequest {
            accepts_existing: true,
            without_advisories: true,
            ..ProvisionRequest::default()
        };
        let reader = FactsReader::new(&connection, settings.connection.request_timeout);
        let report = request.run(&connection, &reader, Some(&settings)).await;
        let error = match report {
            Ok(report) => report.errors.into_iter().next(),
            Err(error) => Some(error),
        };
        error.map_or(Ok(()), |error| Err(on_one_line(&chain(&error))))
    })
}

/// The stream that already captures the dead letters of the configuration. The daemon also finds it
/// by their subject.
async fn existing(
    connection: &Connection,
    settings: &Settings,
) -> Result<Option<String>, NatsError> {
    let Some(subject) = settings
        .dead_letter
        .as_ref()
        .map(PublisherSettings::captured_subjects)
    else {
        return Ok(None);
    };
    let found = find_capturing_stream(connection, &subject).await?;
    Ok(found.filter(|stream| *stream != settings.consumer.stream))
}

/// The stream that already captures the advisories. Where the configuration names no stream, any
/// such stream will do.
async fn existing_for_advisories(
    connection: &Connection,
    advisories: Option<AdvisoryPlan<'_>>,
) -> Result<Option<String>, NatsError> {
    let unnamed = advisories
        .as_ref()
        .filter(|advisories| !advisories.is_named);
    match unnamed.and_then(|advisories| advisories.plan.subjects.first()) {
        Some(subject) => find_capturing_stream(connection, subject).await,
        None => Ok(None),
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the replicas of stream {stream} are not known, so the new stream gets one; --replicas sets another number: {cause}"
)]
struct UnknownReplicas {
    stream: String,
    cause: String,
}

/// The replicas of the source stream. The dead-letter stream needs as many, since jetsink settles an
/// original once that stream has confirmed its dead letter.
async fn replicas_of(connection: &Connection, stream: &str) -> Result<u32, UnknownReplicas> {
    let unknown = |cause| UnknownReplicas {
        stream: stream.to_owned(),
        cause,
    };
    let config = stream_configuration(connection, stream)
        .await
        .map_err(|error| unknown(chain(&error)))?
        .ok_or_else(|| unknown("it does not exist".to_owned()))?;
    let replicas = config.get("num_replicas").and_then(Value::as_u64);
    let replicas = replicas.and_then(|replicas| u32::try_from(replicas).ok());
    Ok(replicas.unwrap_or(1).max(1))
}

impl StreamProvisioner<'_> {
    /// Creates the stream for advisories unless there is an `existing` one, and the durables that
    /// read them.
    async fn ensure_advisories(
        &mut self,
        advisories: AdvisoryPlan<'_>,
        existing: Option<String>,
    ) -> Result<(), DlqError> {
        let AdvisoryPlan {
            source,
            durables,
            mut plan,
            watches,
            may_use_wildcard,
            ..
        } = advisories;
        if let Some(stream) = existing {
            plan.name = stream;
        }
        let uses_wildcard = may_use_wildcard && self.is_wildcard_free(source).await?;
        if uses_wildcard {
            plan.subjects = advisory_subjects(source, "*").into();
        }
        self.ensure_stream(
            &plan,
            "captures the advisories",
            "dead_letter.advisory_stream",
        )
        .await?;
        let stream = &plan.name;
        if uses_wildcard {
            self.events.push(ProvisionEvent::Ready(format!(
                "stream {stream} captures the advisories of all consumers of {source}, so a watcher \
                 that you add later also gets the earlier failures"
            )));
        }
        for durable in &durables {
            let created =
                create_advisory_durable(self.connection, stream, source, durable, watches);
            let is_new = created.await.map_err(explain_filter)?;
            self.events.push(ProvisionEvent::Ready(if is_new {
                format!("created the advisory reader for durable {durable} of {source}")
            } else {
                format!("the advisory reader for durable {durable} of {source} exists")
            }));
        }
        Ok(())
    }

    /// Whether a stream can capture the advisories of all consumers of `source`. The subjects of
    /// two streams must not overlap, and server 2.9 refuses a durable's filter on such a wildcard.
    async fn is_wildcard_free(&self, source: &str) -> Result<bool, NatsError> {
        if version(&self.connection.server_version()).is_some_and(|version| version < (2, 10, 0)) {
            return Ok(false);
        }
        for wildcard in advisory_subjects(source, "*") {
            if find_capturing_stream(self.connection, &wildcard)
                .await?
                .is_some()
            {
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn known_or_one(&mut self, replicas: Result<u32, UnknownReplicas>) -> u32 {
        replicas.unwrap_or_else(|unknown| {
            self.events
                .push(ProvisionEvent::Warning(unknown.to_string()));
            1
        })
    }

    /// Creates the stream if it is missing, and fails if an existing stream is unsuitable. `fits`
    /// completes the line "stream X exists and …". `named_by` is the flag or key with which the
    /// operator can choose another stream.
    async fn ensure_stream(
        &mut self,
        plan: &StreamPlan,
        fits: &str,
        named_by: &str,
    ) -> Result<(), DlqError> {
        let name = &plan.name;
        let Some(mut config) = stream_configuration(self.connection, name).await? else {
            let created = if plan.has_chosen_size {
                let (created, _) = create(self.connection, plan, &self.account).await?;
                created
            } else {
                Box::pin(self.create_with_default_size(plan)).await?
            };
            let contents = if plan.needed == DEAD_LETTERS_NEED {
                plan.subjects.join(", ")
            } else {
                "the server's advisories".to_owned()
            };
            self.events.push(ProvisionEvent::Created {
                stream: name.clone(),
                contents,
                is_for_advisories: plan.needed != DEAD_LETTERS_NEED,
            });
            if let Some(bytes) = created.max_bytes
                && created.max_bytes != plan.max_bytes
            {
                let remark = match plan.max_bytes {
                    Some(_) => ", to fit the limits of server and account",
                    None => "; --max-bytes sets another size, here or in nats stream edit",
                };
                self.events.push(ProvisionEvent::DefaultSize(format!(
                    "stream {name} has max_bytes {bytes}{remark}"
                )));
            }
            if created.duplicate_window != plan.duplicate_window
                && let Some(config) = stream_configuration(self.connection, name).await?
            {
                self.warn_of_short_window(plan, &config);
            }
            return Ok(());
        };
        self.warn_of_short_window(plan, &config);
        if config
            .get("description")
            .and_then(Value::as_str)
            .is_some_and(is_shared)
            && plan.needed != DEAD_LETTERS_NEED
            && let Some(widened) = plan.widened_subjects(&config)
            && let Some(subjects) = config.get_mut("subjects")
        {
            *subjects = widened.into();
            update_stream(self.connection, name, &config).await?;
            self.events.push(ProvisionEvent::Widened);
        }
        let differences = plan.differences(&config);
        if differences.is_empty() {
            self.events.push(ProvisionEvent::Ready(format!(
                "stream {name} exists and {fits}"
            )));
            for advice in plan.improvements(&config) {
                self.events
                    .push(ProvisionEvent::Warning(format!("warning: {advice}")));
            }
            return Ok(());
        }
        Err(DlqError::refused(format!(
            "stream {name} exists and is left as it is; it differs:\n  {}\n{named_by} names the stream to create, and not the source: name another stream, or change this one",
            differences.join("\n  ")
        )))
    }

    fn warn_of_short_window(&mut self, plan: &StreamPlan, config: &Value) {
        if let Some(warning) = plan.short_window(config) {
            self.events
                .push(ProvisionEvent::Warning(format!("warning: {warning}")));
        }
    }
}

/// Adds advice if the server has refused the filter of an advisory durable. That filter has a
/// wildcard for the kind of advisory, which nats-server 2.9 does not accept on every stream.
fn explain_filter(error: NatsError) -> DlqError {
    const FILTER_OUTSIDE_STREAM: u64 = 10093;
    if matches!(&error, NatsError::Api(ApiError::Refused(refusal)) if refusal.err_code == FILTER_OUTSIDE_STREAM)
    {
        return DlqError::refused(format!(
            "{error}; nats-server 2.9 cannot read one consumer's advisories from this stream: \
             upgrade the server, or let the stream capture $JS.EVENT.ADVISORY.CONSUMER.>"
        ));
    }
    error.into()
}
