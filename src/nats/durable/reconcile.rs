//! Makes a durable at the server match the configuration: plans the changes, applies them, and
//! verifies the result. The durable is never deleted.

use std::time::Duration;

use jetsink_base::closed_set;
use jetsink_jetstream::api::{ConsumerInfo, WholeConsumer};
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use tracing::{error, info};

use crate::client::connect::Connection;
use crate::durable::bind::{
    create, refuse_imposed_threshold, refuse_waiting_work_queue, refuse_what_old_server_ignores,
};
use crate::durable::create::send_configuration;
use crate::durable::filters::FilterChange;
use crate::durable::limits::{name_keys, try_creation};
use crate::durable::namesake::refuse_name_collision;
use crate::durable::plan::{ConsumerPlan, FieldPlan, StreamEffects, plan_change, plan_creation};
use crate::error::{ApiError, NatsError};
use crate::settings::{BindMode, ConsumerSettings};

/// In a cluster every server has applied a change within this time.
const APPLY_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Plans and changes one durable.
#[derive(Clone, Debug)]
pub struct Reconciler {
    connection: Connection,
    settings: ConsumerSettings,
    wanted_ack_pending: usize,
}

closed_set! {
    /// What was done.
    pub enum Applied {
        /// There was nothing to do.
        Nothing = "nothing",
        /// The durable was created.
        Created = "created",
        /// The durable was changed and kept its position.
        Changed = "changed",
    }
}

/// The result of carrying out a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    pub applied: Applied,
    /// A warning that the durable may have skipped a message of an added subject, which arrived
    /// while the filters changed.
    pub passed_over: Option<String>,
}

impl From<Applied> for Outcome {
    fn from(applied: Applied) -> Self {
        Self {
            applied,
            passed_over: None,
        }
    }
}

impl Reconciler {
    /// `wanted_ack_pending` is the `max_ack_pending` of a durable that is created, where the file
    /// does not set one.
    #[must_use]
    pub fn new(
        connection: &Connection,
        settings: &ConsumerSettings,
        wanted_ack_pending: usize,
    ) -> Self {
        Self {
            connection: connection.clone(),
            settings: settings.clone(),
            wanted_ack_pending,
        }
    }

    /// The response of the server to `CONSUMER.INFO`; `None` where the durable does not exist.
    ///
    /// # Errors
    /// The stream does not exist, or the server does not respond.
    pub async fn read<T: DeserializeOwned>(&self) -> Result<Option<T>, NatsError> {
        let ConsumerSettings {
            stream, durable, ..
        } = &self.settings;
        match self
            .connection
            .api
            .call(&format!("CONSUMER.INFO.{stream}.{durable}"), &Value::Null)
            .await
        {
            Ok(info) => Ok(Some(info)),
            Err(ApiError::ConsumerNotFound) => Ok(None),
            Err(ApiError::StreamNotFound) => Err(NatsError::no_stream(stream)),
            Err(error) => Err(error.into()),
        }
    }

    /// What has to change. Changes nothing.
    ///
    /// # Errors
    /// As [`read`](Self::read). Also where the durable is missing and must not be created, or would
    /// lack what the file names.
    pub async fn plan(&self) -> Result<ConsumerPlan, NatsError> {
        let found = self.read::<WholeConsumer>().await?;
        let stream = self.connection.api.stream(&self.settings.stream).await.ok();
        let threshold_check = refuse_imposed_threshold(stream.as_ref());
        if let Some(existing) = found {
            let filter_refusal =
                match FilterChange::of(&self.connection, &self.settings, &existing.facts) {
                    Some(change) => change.refusal(&existing.facts).await,
                    None => None,
                };
            let effects = StreamEffects {
                imposes_threshold: threshold_check.is_err(),
                filter_refusal,
            };
            return Ok(plan_change(
                &self.settings,
                &existing,
                &effects,
                &self.connection.server_version(),
            ));
        }
        if self.settings.mode == BindMode::Bind {
            return Err(self.missing(", and consumer.mode = \"bind\" creates none"));
        }
        refuse_what_old_server_ignores(&self.connection, &self.settings)?;
        threshold_check?;
        refuse_waiting_work_queue(&self.settings, stream.as_ref())?;
        let dry_run = try_creation(
            &self.connection.api,
            &self.settings,
            self.wanted_ack_pending,
        )
        .await;
        Ok(plan_creation(&self.settings, dry_run.ack_pending))
    }

    /// Carries out a plan, and checks the result.
    ///
    /// # Errors
    /// [`NatsError::Drift`]: the plan is refused, and nothing was changed. [`NatsError::Changed`]:
    /// somebody else has changed the durable since the plan was made, or the durable is not what
    /// was asked for afterwards. Also where the server refuses the change or does not respond.
    pub async fn apply(&self, plan: &ConsumerPlan) -> Result<Applied, NatsError> {
        let Outcome {
            applied,
            passed_over,
        } = self.carry_out(plan).await?;
        if let Some(text) = passed_over {
            error!("{text}");
        }
        Ok(applied)
    }

    /// As [`apply`](Self::apply), but returns the warning about a skipped message instead of
    /// logging it.
    pub async fn carry_out(&self, plan: &ConsumerPlan) -> Result<Outcome, NatsError> {
        let ConsumerSettings {
            stream, durable, ..
        } = &self.settings;
        let differences: Vec<_> = plan.refusals().map(FieldPlan::text).collect();
        if !differences.is_empty() {
            return Err(NatsError::Drift {
                stream: stream.clone(),
                durable: durable.clone(),
                differences,
            });
        }
        if plan.is_done() {
            return Ok(Applied::Nothing.into());
        }
        let before = self.read::<ConsumerInfo>().await?;
        if self.plan().await? != *plan {
            return Err(self.changed_error(
                "has changed since the plan was made; nothing was done: plan again",
            ));
        }
        let Some(before) = before else {
            return match create(
                &self.connection,
                &self.settings,
                self.wanted_ack_pending,
                None,
            )
            .await
            {
                Ok(_) => self.verify(None).await.map(|_| Applied::Created.into()),
                Err(ApiError::ConsumerExists) => Err(self
                    .changed_error("was created by somebody else; nothing was done: plan again")),
                Err(error) => Err(error.into()),
            };
        };
        refuse_name_collision(&self.connection, &self.settings, &before.created).await?;
        // The action keeps the server from creating a durable that has vanished. Servers below 2.10
        // do not know it.
        let config = plan.wanted.clone().into();
        let changed =
            match send_configuration(&self.connection.api, (stream, durable), config, "update")
                .await
            {
                Ok(changed) => changed,
                Err(ApiError::ConsumerNotFound) => {
                    return Err(self.changed_error("was deleted; nothing was created"));
                }
                Err(error) => return Err(name_keys(error).into()),
            };
        let passed_over = self.passed_over(&before, &changed).await;
        let current = self.verify(Some(&before)).await?;
        if current.created != before.created {
            return Err(self.changed_error(
                "was deleted right before the change, and this server (below 2.10) has created a new durable without the old \
                 position: check it before any client pulls",
            ));
        }
        if is_behind(&current, &before) {
            return Err(self.changed_error(
                "was changed, and has lost its position: it is behind where it was",
            ));
        }
        Ok(Outcome {
            applied: Applied::Changed,
            passed_over,
        })
    }

    /// Searches the stream again after the filters have changed. The server has no request that
    /// checks and changes at once, so the pull of another client can pass a message that arrives in
    /// between.
    async fn passed_over(&self, before: &ConsumerInfo, changed: &ConsumerInfo) -> Option<String> {
        let change = FilterChange::of(&self.connection, &self.settings, before)?;
        let message = match change.added_and_passed(changed).await {
            Ok(sequence) => format!("message {} of an added subject has", sequence?),
            Err(error) => {
                format!(
                    "the stream cannot be searched ({error}); a message of an added subject may have"
                )
            }
        };
        Some(format!(
            "{message} arrived while the filters changed. If another client was pulling, the durable may have passed it: look for \
             it in the sink, and publish it again if it is missing"
        ))
    }

    /// Reads the durable until nothing is left to change, and it is not behind `before`. In a
    /// cluster the responding server may lag, and a replica that is just being added reports
    /// position 0.
    async fn verify(&self, before: Option<&ConsumerInfo>) -> Result<ConsumerInfo, NatsError> {
        let deadline = Instant::now() + APPLY_TIMEOUT;
        loop {
            let plan = self.plan().await?;
            let is_late = Instant::now() >= deadline;
            if plan.is_done()
                && let Some(current) = self.read().await?
                && (is_late || !before.is_some_and(|before| is_behind(&current, before)))
            {
                return Ok(current);
            }
            if is_late {
                let remaining: Vec<_> = plan
                    .refusals()
                    .chain(plan.changes())
                    .map(FieldPlan::text)
                    .collect();
                let remaining = remaining.join("; ");
                return Err(self.changed_error(&format!(
                    "does not have the planned configuration after the change: {remaining}"
                )));
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// The error for a durable that does not exist.
    #[must_use]
    pub fn missing(&self, suffix: &str) -> NatsError {
        let ConsumerSettings {
            stream, durable, ..
        } = &self.settings;
        NatsError::Missing(format!(
            "durable {durable} of stream {stream} does not exist{suffix}"
        ))
    }

    fn changed_error(&self, detail: &str) -> NatsError {
        let ConsumerSettings {
            stream, durable, ..
        } = &self.settings;
        NatsError::Changed(format!("durable {durable} of stream {stream} {detail}"))
    }
}

const fn is_behind(current: &ConsumerInfo, before: &ConsumerInfo) -> bool {
    current.delivered.consumer_seq < before.delivered.consumer_seq
        || current.ack_floor.stream_seq < before.ack_floor.stream_seq
}

/// Logs the plan, and carries it out where `consumer.apply` allows it. A missing durable is created
/// by the bind that follows.
pub(super) async fn reconcile_at_start(
    connection: &Connection,
    settings: &ConsumerSettings,
    wanted_ack_pending: usize,
) -> Result<(), NatsError> {
    let reconciler = Reconciler::new(connection, settings, wanted_ack_pending);
    let plan = reconciler.plan().await?;
    for field in plan.refusals().chain(plan.changes()) {
        info!(
            verdict = field.verdict.as_str(),
            applies = settings.apply,
            "plan for the durable: {}",
            field.text()
        );
    }
    if plan.is_done() {
        info!("plan for the durable: it matches the configuration");
    }
    let is_refused = plan.refusals().next().is_some();
    if plan.creates() || (!is_refused && !settings.apply) {
        return Ok(());
    }
    if reconciler.apply(&plan).await? == Applied::Changed {
        info!("the durable was changed as planned and kept its position");
    }
    Ok(())
}
