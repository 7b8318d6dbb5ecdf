//! Reads the state of a bound durable and its stream: for the runner, and as snapshots that the
//! pipeline compares to detect lost messages.

use std::time::Duration;

use futures_util::future::try_join;
use futures_util::{StreamExt as _, stream};
use jetsink_delivery::{BoxFuture, ConsumerFacts, ConsumerWatch, Presence, SourceError};
use jetsink_jetstream::api::{AccountInfo, ConsumerInfo, StreamInfo, StreamSnapshot};
use jetsink_jetstream::preflight::judge_ack_all;
use jetsink_message::envelope::{Envelope, Identity};
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::client::api::saturating_usize;
use crate::client::connect::Connection;
use crate::durable::bind::BoundConsumer;
use crate::durable::guard::Lost;
use crate::error::ApiError;
use crate::streams::stored::StreamReader;

/// The timeout for reading messages of the stream.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for the limits of the account.
const ACCOUNT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often the limits of an account are read while it has none.
const ACCOUNT_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Requests at a time. Each response has a whole message.
const CONCURRENT_READS: usize = 16;

/// The maximum number of deleted sequences that are read. With more gaps the response would be too
/// long.
const MAX_LISTED_DELETIONS: u64 = 10_000;

impl BoundConsumer {
    /// Takes a snapshot of the durable and its stream, without a request for what cannot have changed
    /// since the `last` one. The deleted sequences are read if there are more than `deleted_before`.
    /// `at` is the time since the first snapshot.
    pub async fn snapshot_since(
        &self,
        last: Option<&StreamSnapshot>,
        deleted_before: Option<u64>,
        at: Duration,
    ) -> Result<StreamSnapshot, ApiError> {
        let account = async { Ok(self.account_since(last, at).await) };
        let state = Box::pin(self.state_since(last, deleted_before, at));
        let (state, account) = try_join(state, account).await?;
        Ok(StreamSnapshot {
            account,
            reset_to: self.guard.take_reset(),
            ..state
        })
    }

    /// Reads stream and durable in turn, because their order decides what counts as lost.
    async fn state_since(
        &self,
        last: Option<&StreamSnapshot>,
        deleted_before: Option<u64>,
        at: Duration,
    ) -> Result<StreamSnapshot, ApiError> {
        let api = &self.connection.api;
        let name = &self.names.stream;
        let polled = self.guard.responses().borrow().clone();
        let mut delivered_before = polled.info.delivered.consumer_seq;
        // A cached value will do, except to count the publishes that an interest stream discards.
        let known = last.map(|last| &last.stream).or(self.stream.as_deref());
        if known.is_none_or(|stream| stream.config.retention == "interest") {
            delivered_before = api
                .consumer(name, &self.names.consumer)
                .await?
                .delivered
                .consumer_seq;
        }
        let stream = api.stream(name).await?;
        let durable = match last.filter(|last| last.stream.state == stream.state) {
            // The stream is unchanged, and the cached response is newer than the last snapshot.
            Some(last) if polled.at.elapsed() < at.saturating_sub(last.at).mul_f64(0.75) => {
                (*polled.info).clone()
            }
            _ => api.consumer(name, &self.names.consumer).await?,
        };
        let count = stream.state.num_deleted;
        let mut deleted = Vec::new();
        if deleted_before.is_some_and(|before| count > before) && count <= MAX_LISTED_DELETIONS {
            let request = json!({ "deleted_details": true });
            let details: StreamInfo = api.call(&format!("STREAM.INFO.{name}"), &request).await?;
            deleted = details.state.deleted.unwrap_or_default();
            deleted.sort_unstable();
        }
        Ok(StreamSnapshot {
            stream,
            durable,
            delivered_before,
            deleted,
            at,
            ..StreamSnapshot::default()
        })
    }

    async fn account_since(
        &self,
        last: Option<&StreamSnapshot>,
        at: Duration,
    ) -> Option<AccountInfo> {
        // An account without limits can get some, but rarely does.
        let has_no_limit = |last: &StreamSnapshot| {
            last.account
                .as_ref()
                .is_some_and(|account| account.fill_for(&last.stream.config).1.is_none())
        };
        let is_new_period = |last: &StreamSnapshot| {
            last.at.as_secs() / ACCOUNT_POLL_INTERVAL.as_secs()
                != at.as_secs() / ACCOUNT_POLL_INTERVAL.as_secs()
        };
        match last {
            Some(last) if has_no_limit(last) && !is_new_period(last) => None,
            _ => self.account().await,
        }
    }

    /// The sequence and the time of the first message that the durable has not delivered yet.
    pub async fn next_message(
        &self,
        durable: &ConsumerInfo,
    ) -> Result<Option<(u64, i64)>, ApiError> {
        let reader = StreamReader::new(&self.connection, &self.names.stream);
        let mut filters = durable.config.filters();
        if filters.is_empty() {
            filters.push(">".to_owned());
        }
        let mut candidates = Vec::new();
        for filter in filters {
            let unread = durable.delivered.stream_seq + 1..=u64::MAX;
            let first = Box::pin(reader.matching(vec![filter], unread))
                .next()
                .await
                .transpose()?;
            candidates.extend(first.map(|message| (message.sequence, message.stored_at.0)));
        }
        Ok(candidates.into_iter().min())
    }

    /// The state of the stream, which can be a second old.
    pub async fn poll_stream(&self) -> Result<StreamInfo, ApiError> {
        self.connection.api.poll_stream(&self.names.stream).await
    }

    /// Reads the stream, and then the durable.
    pub async fn read_state(&self) -> Result<(StreamInfo, ConsumerInfo), ApiError> {
        let (api, names) = (&self.connection.api, &self.names);
        let stream = api.stream(&names.stream).await?;
        Ok((stream, api.consumer(&names.stream, &names.consumer).await?))
    }

    /// Reads the durable. Its waiting pulls do not include the one with which this daemon renews
    /// its pin, which would look like another daemon's.
    async fn fetch_info_without_renewal(&self) -> Result<ConsumerInfo, ApiError> {
        let mut requested_at = Instant::now();
        let mut info = self.guard.fetch_info().await?;
        if let Some(end) = self.own_pulls.renewal_end_after(requested_at)
            && info.num_waiting == 1
        {
            // The pull can also be that of another daemon, which a second request shows.
            sleep_until(end).await;
            requested_at = Instant::now();
            info = self.guard.fetch_info().await?;
        }
        if self.own_pulls.renewal_end_after(requested_at).is_some() {
            info.num_waiting = info.num_waiting.saturating_sub(1);
        }
        Ok(info)
    }

    /// Fails if somebody has changed the stream so that `ack_policy = "all"` could lose messages.
    /// Without a response the next check decides.
    async fn check_stream_for_ack_all(&self) -> Result<(), SourceError> {
        let Ok(stream) = self.connection.api.stream(&self.names.stream).await else {
            return Ok(());
        };
        match judge_ack_all(
            &self.connection.server_version(),
            &stream.config,
            &self.info.config,
        ) {
            Some(refusal) => Err(SourceError::Changed {
                detail: refusal.text(),
            }),
            None => Ok(()),
        }
    }

    /// What the account uses of its limits. jetsink can do without it, so it waits only shortly,
    /// and does not ask again after a denial.
    pub async fn account(&self) -> Option<AccountInfo> {
        let Connection { api, denied, .. } = &self.connection;
        if denied.has_since(0, &[&api.subject("INFO")]) {
            return None;
        }
        timeout(ACCOUNT_TIMEOUT, api.poll("INFO")).await.ok()?.ok()
    }
}

impl ConsumerWatch for BoundConsumer {
    fn facts(&self) -> BoxFuture<'_, Result<ConsumerFacts, SourceError>> {
        Box::pin(async move {
            if let Some(ended) = self.guard.ended() {
                return Err(ended.into());
            }
            let info = match self.fetch_info_without_renewal().await {
                Ok(info) if self.guard.is_same(&info) => info,
                Ok(_) | Err(ApiError::ConsumerNotFound | ApiError::StreamNotFound) => {
                    return Err(Lost::Gone.into());
                }
                Err(error) => {
                    return Err(SourceError::Again {
                        detail: error.to_string(),
                    });
                }
            };
            self.guard.check_configuration(&info.config)?;
            if info.config.settles_together() {
                self.check_stream_for_ack_all().await?;
            }
            Ok(ConsumerFacts {
                incarnation: self.guard.incarnation(),
                waiting_pulls: saturating_usize(info.num_waiting),
                ack_pending: saturating_usize(info.num_ack_pending),
                pending: info.num_pending,
                redelivered: saturating_usize(info.num_redelivered),
                ack_floor: info.ack_floor.stream_seq,
                delivered: info.delivered.stream_seq,
                last_delivery: info.delivered.consumer_seq,
                paused: info.paused || info.config.replays_at_its_pace(),
            })
        })
    }

    fn repeats(&self, copies: Vec<Envelope>) -> BoxFuture<'_, Vec<Identity>> {
        Box::pin(self.find_repeats(copies))
    }

    fn presence(&self, messages: Vec<Identity>) -> BoxFuture<'_, Vec<Presence>> {
        let deadline = Instant::now() + RESPONSE_TIMEOUT;
        let reader = StreamReader::new(&self.connection, &self.names.stream);
        let reads = messages.into_iter().map(move |message| {
            let reader = reader.clone();
            async move {
                match timeout_at(deadline, reader.get(message.sequence)).await {
                    Ok(Ok(stored)) if stored.stored_at == message.stored_at => Presence::Stored,
                    Ok(Ok(_) | Err(ApiError::MessageNotFound | ApiError::StreamNotFound)) => {
                        Presence::Removed
                    }
                    Ok(Err(_)) | Err(_) => Presence::Unknown,
                }
            }
        });
        Box::pin(stream::iter(reads).buffered(CONCURRENT_READS).collect())
    }
}
