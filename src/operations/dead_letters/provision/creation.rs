//! Creates a stream within the limits of the server and the account.
//!
//! The server does not reveal all of those limits. So after each refusal, jetsink lowers the
//! refused value and tries again. Only defaults are lowered, never a value that the operator has
//! set.

use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_jetstream::api::{AccountInfo, StreamConfig};
use jetsink_nats::{ApiError, Connection, NatsError, create_stream};
use serde_json::Value;

use super::streams::StreamPlan;
use crate::dead_letters::DlqError;

/// The largest default size of a dead-letter stream.
pub(super) const DEFAULT_BYTES: u64 = 1 << 30;
/// A default size does not shrink below this.
pub(super) const MIN_DEFAULT_BYTES: u64 = 1 << 20;
/// A default size takes at most this fraction of the account's storage, since the server reserves
/// all of it.
pub(super) const STORAGE_DIVISOR: u64 = 10;

// Errors of the server.
const NO_SUITABLE_PEERS: u64 = 10005;
const TOO_MANY_STREAMS: u64 = 10027;
const INSUFFICIENT_STORAGE: u64 = 10047;
const INVALID_CONFIGURATION: u64 = 10052;
const SUBJECTS_OVERLAP: u64 = 10065;
const NOT_CLUSTERED: u64 = 10074;
const MAX_BYTES_REQUIRED: u64 = 10113;
const NO_SUCH_TIER: u64 = 10120;
pub(super) const MAX_BYTES_TOO_LARGE: u64 = 10122;

/// Creates the stream. Returns the plan that the server has accepted, and the stream's configuration.
pub(super) async fn create(
    connection: &Connection,
    wanted: &StreamPlan,
    account: &AccountInfo,
) -> Result<(StreamPlan, Option<Value>), DlqError> {
    let largest = largest_default(account, wanted.replicas);
    let mut plan = wanted.clone();
    loop {
        let error = match create_stream(connection, &plan.name, &plan.config()).await {
            Ok(config) => return Ok((plan, config)),
            Err(error) => error,
        };
        let NatsError::Api(ApiError::Refused(refusal) | ApiError::Server(refusal)) = &error else {
            return Err(error.into());
        };
        if !relax_default(&mut plan, refusal.err_code, largest) {
            let remedy = remedy(&plan, refusal.err_code)
                .map(|remedy| format!("; {remedy}"))
                .unwrap_or_default();
            return Err(DlqError::NotCreated {
                stream: plan.name,
                cause: chain(&error),
                remedy,
            });
        }
    }
}

/// Returns the largest default size that the account's storage limit allows.
fn largest_default(account: &AccountInfo, replicas: u32) -> u64 {
    let stream = StreamConfig {
        num_replicas: usize::try_from(replicas).unwrap_or(1),
        ..StreamConfig::default()
    };
    let (_, storage, _) = account.fill_for(&stream);
    storage.map_or(u64::MAX, |storage| {
        (storage / u64::from(replicas) / STORAGE_DIVISOR).max(MIN_DEFAULT_BYTES)
    })
}

/// Adjusts the default that caused the server's `error`. Returns false if no default can be
/// adjusted further. A size that the server demands is set to at most `largest`.
fn relax_default(plan: &mut StreamPlan, error: u64, largest: u64) -> bool {
    match (error, plan.max_bytes) {
        (MAX_BYTES_REQUIRED, None) => plan.max_bytes = Some(DEFAULT_BYTES.min(largest)),
        (_, Some(bytes))
            if lacks_storage(error) && !plan.has_chosen_size && bytes > plan.min_default_bytes =>
        {
            plan.max_bytes = Some((bytes / 2).max(plan.min_default_bytes));
        }
        (INVALID_CONFIGURATION, _)
            if !plan.has_chosen_window && !plan.duplicate_window.is_zero() =>
        {
            plan.duplicate_window = Duration::ZERO;
        }
        _ => return false,
    }
    true
}

/// Whether this error code can mean that the stream is too large.
pub(super) const fn lacks_storage(error: u64) -> bool {
    matches!(
        error,
        MAX_BYTES_TOO_LARGE | INSUFFICIENT_STORAGE | NO_SUITABLE_PEERS
    )
}

/// Returns advice for the operator about a server's error code.
fn remedy(plan: &StreamPlan, error: u64) -> Option<&'static str> {
    Some(match error {
        NOT_CLUSTERED | NO_SUCH_TIER => "choose another number with --replicas",
        NO_SUITABLE_PEERS if plan.has_chosen_size => {
            "give a smaller --max-bytes, or fewer --replicas"
        }
        NO_SUITABLE_PEERS => "free some storage, or give fewer --replicas",
        MAX_BYTES_TOO_LARGE | INSUFFICIENT_STORAGE if plan.has_chosen_size => {
            "give a smaller --max-bytes"
        }
        MAX_BYTES_REQUIRED => "set a size above 0 with --max-bytes",
        INVALID_CONFIGURATION if plan.has_chosen_window => {
            "if the window is too long, give a shorter --duplicate-window, or none"
        }
        TOO_MANY_STREAMS => {
            "the account has no stream left. Pipelines can share one dead-letter stream (--stream), \
             and one advisory stream (--share-advisories, or dead_letter.advisory_stream); a durable \
             without max_deliver needs no advisory stream (--without-advisories)"
        }
        MAX_BYTES_TOO_LARGE | INSUFFICIENT_STORAGE | SUBJECTS_OVERLAP => plan.no_room_advice,
        _ => return None,
    })
}
