//! Binds the durable: finds or creates it, and verifies that it matches the configuration.
//!
//! A pipeline binds at its start, and again whenever its binding ends. An existing durable is
//! reconfigured only with `consumer.mode = "reconcile"`, at the start.

use std::sync::Arc;

use jetsink_base::subject::without_partition;
use jetsink_jetstream::api::{ConsumerInfo, RECORD_KEY, StreamInfo, nanoseconds, version};
use jetsink_jetstream::preflight::{
    IMPOSED_REMEDY, ack_all_needs_own_api, ack_all_refused, imposed_threshold, judge_ack_all,
    unwatchable, vanished_durable, waiting_work_queue,
};
use jetsink_message::envelope::{Incarnation, SourceNames};
use tracing::{debug, info};

use crate::client::connect::Connection;
use crate::durable::drift::differences;
use crate::durable::fields::{new_configuration, policy_of};
use crate::durable::guard::Guard;
use crate::durable::limits::send_new;
use crate::durable::namesake::refuse_name_collision;
use crate::durable::reconcile::reconcile_at_start;
use crate::durable::resume::Resumption;
use crate::durable::sole_client::refuse_other_client;
use crate::durable::{absent, metadata};
use crate::error::{ApiError, NatsError};
use crate::isolation::quarantine::Quarantine;
use crate::isolation::refusal::refuse_malformed;
use crate::partitions::own_pulls::OwnPulls;
use crate::settings::{BindMode, ConsumerSettings};
use crate::streams::likely::unknown_stream;

/// A durable that was verified on this connection: a pull consumer as the configuration says.
#[derive(Clone, Debug)]
pub struct BoundConsumer {
    pub(crate) connection: Connection,
    /// Verifies after each reconnect that the durable was not replaced or restored.
    pub(crate) guard: Arc<Guard>,
    pub(crate) names: Arc<SourceNames>,
    /// The known malformed messages, whose delivery ends the connection.
    pub(crate) quarantine: Arc<Quarantine>,
    partition: Option<u32>,
    /// The durable is an application's, and jetsink only watches it.
    pub(crate) is_watched: bool,
    /// The count of this pipeline's open pulls, which tells them from those of other daemons.
    pub own_pulls: OwnPulls,
    /// The state of the durable at the time of the bind.
    pub info: Arc<ConsumerInfo>,
    /// The stream of the durable. `None` if STREAM.INFO failed, for example because the user lacks
    /// the permission.
    pub stream: Option<Arc<StreamInfo>>,
    /// Whether this bind created the durable.
    pub created_now: bool,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

impl BoundConsumer {
    /// The connection on which it was bound.
    #[must_use]
    pub const fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Whether it is the durable of one partition (`consumer.partitions`).
    pub(crate) const fn is_partition(&self) -> bool {
        self.partition.is_some()
    }

    /// The subject of one of its messages as it was published: without the token of a partition.
    pub(crate) fn as_published(&self, stored: String) -> String {
        without_partition(stored, self.partition)
    }

    /// Distinguishes this durable from earlier and later ones of the same name.
    #[must_use]
    pub fn incarnation(&self) -> Incarnation {
        self.guard.incarnation()
    }

    /// The server's latest response about this durable, and not about another of its name.
    pub(crate) fn last_seen(&self) -> Arc<ConsumerInfo> {
        let latest = Arc::clone(&self.guard.responses().borrow().info);
        if self.guard.is_same(&latest) {
            latest
        } else {
            self.guard.verified_info()
        }
    }

    /// The earliest time at which its stream is known to have existed, in nanoseconds since 1970;
    /// `None` without the permission to read the stream. A durable is never older than its stream.
    pub fn stream_exists_since(&self) -> Option<i64> {
        let since = self.stream.as_ref()?.exists_since();
        if self.is_absent() {
            return Some(since);
        }
        Some(since.min(nanoseconds(&self.info.created)))
    }

    /// When its stream was created, in nanoseconds since 1970; 0 when that is not known.
    #[must_use]
    pub fn stream_created(&self) -> i64 {
        self.stream.as_deref().map_or(0, StreamInfo::created_at)
    }
}

/// What a bind needs besides the configuration.
#[derive(Clone, Debug, Default)]
pub struct BindPlan {
    /// The last binding of this process. Its deliveries may still be in memory.
    pub last: Option<BoundConsumer>,
    /// The creation time, in nanoseconds, of the stream that this pipeline has bound before. If the
    /// durable of that stream has vanished, it is not created again: its position is lost, and a
    /// person has to decide where to start. Only an interest stream cannot wait for that.
    pub bound_before: Option<i64>,
    /// The creation time of the stream from which an earlier process wrote records to the sink.
    pub fed_by: Option<i64>,
    /// `max_ack_pending` of a durable that is created, where the file does not set one. The batches
    /// need this much.
    pub wanted_ack_pending: usize,
    /// What earlier connections have learnt about messages that end the connection.
    pub quarantine: Arc<Quarantine>,
}

/// Binds the durable.
///
/// # Errors
/// The durable is missing and must not be created. It is a push consumer. It differs from the
/// configuration (all differences are named). The server does not respond. With `ack_policy =
/// "all"`: a malformed message has ended the last binding.
pub async fn bind(
    connection: &Connection,
    settings: &ConsumerSettings,
    plan: BindPlan,
) -> Result<BoundConsumer, NatsError> {
    let mut warnings = Vec::new();
    let may_be_absent = absent::is_tolerated(settings, &plan);
    let stream = match connection.api.stream(&settings.stream).await {
        Ok(stream) => Some(Arc::new(stream)),
        Err(ApiError::StreamNotFound) if may_be_absent => None,
        Err(ApiError::StreamNotFound) => {
            return Err(unknown_stream(connection, &settings.stream).await);
        }
        Err(error @ (ApiError::NoResponders(_) | ApiError::NoJetStream(_) | ApiError::Dead)) => {
            return Err(error.into());
        }
        Err(error) => {
            // The checks of the start and the watch of the stream say what follows from this.
            debug!(%error, "the stream cannot be read");
            None
        }
    };
    if settings.mode == BindMode::Reconcile && plan.bound_before.is_none() {
        reconcile_at_start(connection, settings, plan.wanted_ack_pending).await?;
    }
    let earlier = plan.last.as_ref().zip(stream.as_deref());
    let resumption = earlier.and_then(|(last, stream)| Resumption::after(last, settings, stream));
    let may_create = resumption.is_some() || may_create(settings, &plan, stream.as_deref());
    let wanted = may_create.then_some((plan.wanted_ack_pending, resumption.as_ref()));
    let connects = connection.connects();
    let (info, created_now) = match find_or_create(connection, settings, wanted, stream.as_deref())
        .await
    {
        Err(NatsError::Missing(_)) if may_be_absent => (absent::stand_in(&settings.durable), false),
        found => found?,
    };
    if !absent::is_stand_in(&info) {
        refuse_name_collision(connection, settings, &info.created).await?;
        check_configuration(settings, &info)?;
    }
    if created_now && resumption.is_some() {
        warnings.push(format!(
            "durable {} was deleted, and jetsink has created it again (deliver_policy: {}). Interest stream {} has \
             dropped the unsettled and new messages that no other consumer wanted meanwhile",
            settings.durable,
            policy_of(&info.config.start()),
            settings.stream
        ));
    } else if let Some(stream) = stream
        .as_ref()
        .filter(|stream| created_now && stream.state.messages > 0)
    {
        let created = describe_creation(settings, &info, stream);
        if is_new_stream(Some(stream), plan.fed_by) {
            info!("{created}");
        } else {
            warnings.push(format!(
                "{created}. The sink already has messages of this stream, so an earlier durable was deleted"
            ));
        }
    }
    let is_ack_all = info.config.settles_together();
    let delivered_before_reset = info.delivered.stream_seq;
    let info = if is_ack_all {
        reset_to_ack_floor(connection, settings, stream.as_deref(), info).await?
    } else {
        info
    };
    connection.remember_durable(&settings.stream, &settings.durable);
    let info = Arc::new(info);
    let names = SourceNames::shared(&settings.stream, &settings.durable);
    // A reset restarts the consumer sequence, which the last guard would take for a rollback.
    let last = plan
        .last
        .as_ref()
        .map(|last| &*last.guard)
        .filter(|_| !is_ack_all);
    let guard = Guard::new(
        connection.clone(),
        Arc::clone(&names),
        Arc::clone(&info),
        connects,
        last,
    );
    let bound = BoundConsumer {
        connection: connection.clone(),
        guard: Arc::new(guard),
        names,
        quarantine: plan.quarantine,
        partition: settings.partition,
        is_watched: settings.watches(),
        own_pulls: OwnPulls::default(),
        info,
        stream,
        created_now,
        warnings,
    };
    if is_ack_all && plan.last.is_some() {
        refuse_malformed(&bound, delivered_before_reset).await?;
    }
    Ok(bound)
}

/// Whether a missing durable may be created. It must not replace a deleted durable, whose messages
/// it would deliver again.
fn may_create(settings: &ConsumerSettings, plan: &BindPlan, stream: Option<&StreamInfo>) -> bool {
    // Work-queue and interest streams delete settled messages. On a work queue all stored messages
    // are still open, so a new durable continues correctly. On an interest stream the messages from
    // before the new durable are already gone.
    let keeps_settled = stream.is_none_or(|stream| stream.config.keeps_what_is_settled());
    let would_repeat = keeps_settled && !is_new_stream(stream, plan.fed_by);
    let has_run = settings.mode == BindMode::CreateForFirstRun && plan.bound_before.is_some();
    settings.may_create() && !has_run && is_new_stream(stream, plan.bound_before) && !would_repeat
}

/// Whether there was no earlier stream, or `stream` is certainly a different one. An unreadable
/// stream or an unknown creation time (0) proves nothing.
fn is_new_stream(stream: Option<&StreamInfo>, earlier_created: Option<i64>) -> bool {
    match (earlier_created, stream) {
        (None, _) => true,
        (Some(created), Some(stream)) => created != 0 && !stream.is_same_as(created),
        (Some(_), None) => false,
    }
}

fn describe_creation(
    settings: &ConsumerSettings,
    info: &ConsumerInfo,
    stream: &StreamInfo,
) -> String {
    format!(
        "created durable {} (deliver_policy: {}): {} of {} messages that stream {} holds will be delivered",
        settings.durable,
        policy_of(&info.config.start()),
        info.num_pending,
        stream.state.messages,
        settings.stream
    )
}

/// Refuses a durable that differs from the settings, or that a watcher cannot use.
pub(super) fn check_configuration(
    settings: &ConsumerSettings,
    info: &ConsumerInfo,
) -> Result<(), NatsError> {
    if settings.watches()
        && let Some(refusal) = unwatchable(info, None)
    {
        return Err(NatsError::Settings(refusal.text()));
    }
    let differences = differences(settings, &info.config);
    if !differences.is_empty() {
        let (stream, durable) = (settings.stream.clone(), settings.durable.clone());
        return Err(NatsError::Drift {
            stream,
            durable,
            differences,
        });
    }
    Ok(())
}

/// Prepares a durable with `ack_policy = "all"`: checks that this policy is safe, and resets the
/// durable to the last acknowledged message, so that all later messages are redelivered in order.
async fn reset_to_ack_floor(
    connection: &Connection,
    settings: &ConsumerSettings,
    stream: Option<&StreamInfo>,
    info: ConsumerInfo,
) -> Result<ConsumerInfo, NatsError> {
    let (name, durable) = (&settings.stream, &settings.durable);
    let refusal = match stream {
        None => Some(ack_all_refused(&format!(
            "jetsink cannot read stream {name} to verify that it removes no single messages"
        ))),
        Some(_) if connection.api.of_this_server().is_some() => Some(ack_all_needs_own_api()),
        Some(stream) => judge_ack_all(&connection.server_version(), &stream.config, &info.config),
    };
    if let Some(refusal) = refusal {
        return Err(NatsError::Settings(refusal.text()));
    }
    let info = refuse_other_client(connection, settings, info).await?;
    if info.num_ack_pending == 0 {
        return Ok(info);
    }
    Ok(connection
        .api
        .call(
            &format!("CONSUMER.RESET.{name}.{durable}"),
            &serde_json::Value::Null,
        )
        .await?)
}

/// Refuses to create a durable that the server would delete when nobody pulls.
pub(super) fn refuse_imposed_threshold(stream: Option<&StreamInfo>) -> Result<(), NatsError> {
    let Some(stream) = stream.filter(|stream| stream.config.consumer_limits.inactive_threshold > 0)
    else {
        return Ok(());
    };
    let problem = imposed_threshold(
        &stream.config.name,
        stream.config.consumer_limits.inactive_threshold,
    );
    Err(NatsError::Settings(format!("{problem}; {IMPOSED_REMEDY}")))
}

/// Without `consumer.mode`, refuses to create a durable that would take the messages off a work
/// queue.
pub(super) fn refuse_waiting_work_queue(
    settings: &ConsumerSettings,
    stream: Option<&StreamInfo>,
) -> Result<(), NatsError> {
    let guarded = stream.filter(|_| settings.mode == BindMode::CreateForFirstRun);
    let refusal = guarded.and_then(|stream| waiting_work_queue(stream, &settings.durable));
    refusal.map_or(Ok(()), |refusal| Err(NatsError::Missing(refusal.text())))
}

/// Returns the durable, and whether this call created it. A missing durable is created only if
/// `wanted` is set: its `max_ack_pending`, and its start if it replaces a deleted durable.
async fn find_or_create(
    connection: &Connection,
    settings: &ConsumerSettings,
    wanted: Option<(usize, Option<&Resumption>)>,
    stream: Option<&StreamInfo>,
) -> Result<(ConsumerInfo, bool), NatsError> {
    let ConsumerSettings {
        stream: name,
        durable,
        ..
    } = settings;
    // `link` measures the round trip, which helps to size the pulls.
    let missing = match (
        connection
            .link
            .measure(connection.api.consumer(name, durable))
            .await,
        wanted,
    ) {
        (Ok(info), _) => return Ok((info, false)),
        (Err(ApiError::ConsumerNotFound), Some((ack_pending, resumption))) => {
            refuse_what_old_server_ignores(connection, settings)?;
            refuse_imposed_threshold(stream)?;
            refuse_waiting_work_queue(settings, stream)?;
            return match create(connection, settings, ack_pending, resumption).await {
                Ok(info) => Ok((info, true)),
                Err(ApiError::ConsumerExists) => {
                    Ok((connection.api.consumer(name, durable).await?, false))
                }
                Err(error) => Err(error.into()),
            };
        }
        (Err(ApiError::ConsumerNotFound), None) if settings.may_create() => {
            vanished_durable(name, durable).text()
        }
        (Err(ApiError::ConsumerNotFound), None) if settings.watches() => format!(
            "durable {durable} of stream {name} does not exist; start the application that creates it, or correct consumer.durable"
        ),
        (Err(ApiError::ConsumerNotFound), None) => {
            let remedy = if settings.mode == BindMode::Bind {
                "create it, or set consumer.mode = \"create_if_missing\""
            } else {
                "create it with jetsink consumer apply, or set consumer.apply = true"
            };
            format!("durable {durable} of stream {name} does not exist; {remedy}")
        }
        (Err(ApiError::StreamNotFound), _) => return Err(NatsError::no_stream(name)),
        (Err(error), _) => return Err(error.into()),
    };
    Err(NatsError::Missing(missing))
}

/// Creates the durable with what the file says, and no delivery limit unless the file sets one.
pub(super) async fn create(
    connection: &Connection,
    settings: &ConsumerSettings,
    wanted_ack_pending: usize,
    resumption: Option<&Resumption>,
) -> Result<ConsumerInfo, ApiError> {
    let mut config = new_configuration(settings, wanted_ack_pending);
    if let Some(resumption) = resumption {
        resumption.apply(&mut config, connection, settings);
    }
    if let Some(record) = &settings.record
        && connection.has_room_for(record)
    {
        metadata::insert(&mut config, RECORD_KEY, record);
    }
    let mut config = config.into();
    // Without the action the server would change a durable that somebody else has created meanwhile
    // (measured with 2.15). Servers of 2.9 do not know the action, so there this can still happen.
    send_new(&connection.api, settings, &mut config, "create").await
}

/// Refuses settings that an old server would ignore. The durable would deliver everything, or to
/// everybody.
pub(crate) fn refuse_what_old_server_ignores(
    connection: &Connection,
    settings: &ConsumerSettings,
) -> Result<(), NatsError> {
    let server = connection.server_version();
    let needs = [
        (
            settings.priority_group.is_some(),
            (2, 11, 0),
            "priority_group",
            "does not support priority groups, which need 2.11",
        ),
        (
            settings.filter_subjects.len() > 1,
            (2, 10, 0),
            "filter_subjects",
            "supports only one filter subject; several need 2.10",
        ),
        (
            !settings.metadata.is_empty(),
            (2, 10, 0),
            "metadata",
            "does not support consumer metadata, which needs 2.10",
        ),
    ];
    let is_below = |needed| version(&server).is_some_and(|version| version < needed);
    match needs
        .into_iter()
        .find(|(is_set, needed, ..)| *is_set && is_below(*needed))
    {
        None => Ok(()),
        Some((.., key, why)) => Err(NatsError::Settings(format!(
            "consumer.{key}: nats-server {server} {why}"
        ))),
    }
}

/// Whether the server is below 2.10. It ignores several filters, and metadata, without an error.
pub(super) fn is_before_2_10(server_version: &str) -> bool {
    version(server_version).is_some_and(|version| version < (2, 10, 0))
}
