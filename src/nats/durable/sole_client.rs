//! Checks that no other client uses a durable, for `ack_policy = "all"`
//! (docs/guides/consumers.md#less-work-for-the-server), for `jetsink columns --add` and for `--load-again`.
//!
//! One `CONSUMER.INFO` is not enough. An idle client has no open pull for a moment after each of
//! its pulls has expired. A busy client has none most of the time, since the server responds to its
//! pulls at once.

use std::time::Duration;

use jetsink_jetstream::api::ConsumerInfo;
use tokio::time::{Instant, sleep};

use crate::client::connect::Connection;
use crate::error::{ApiError, NatsError};
use crate::settings::ConsumerSettings;

/// How long jetsink keeps asking.
const WATCH_TIME: Duration = Duration::from_millis(500);
/// The same if messages are unsettled, because a client can be in the middle of a slow write.
const WATCH_TIME_WHILE_UNSETTLED: Duration = Duration::from_secs(5);
const CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Watches the durable for half a second. `first` is its state now. Returns its state at the end.
///
/// # Errors
/// A pull is open, or the server has delivered a message meanwhile. The server does not respond.
pub(super) async fn refuse_other_client(
    connection: &Connection,
    settings: &ConsumerSettings,
    first: ConsumerInfo,
) -> Result<ConsumerInfo, NatsError> {
    let ConsumerSettings {
        stream, durable, ..
    } = settings;
    let unused = watch_until_used(connection, settings, first, WATCH_TIME).await?;
    unused.ok_or_else(|| {
        NatsError::Changed(format!(
            "another client pulls from durable {durable} of stream {stream}: with ack_policy = \"all\" an acknowledgement would also \
             settle that client's messages. jetsink waits until the other client has stopped"
        ))
    })
}

/// Whether a client pulls from the durable. A durable that does not exist has no client.
pub async fn has_client(
    connection: &Connection,
    settings: &ConsumerSettings,
) -> Result<bool, NatsError> {
    let first = match connection
        .api
        .consumer(&settings.stream, &settings.durable)
        .await
    {
        Err(ApiError::ConsumerNotFound) => return Ok(false),
        first => first?,
    };
    let watch_time = match first.num_ack_pending {
        0 => WATCH_TIME,
        _ => WATCH_TIME_WHILE_UNSETTLED,
    };
    let unused = watch_until_used(connection, settings, first, watch_time).await?;
    Ok(unused.is_none())
}

/// Returns the durable's last state, or `None` as soon as a pull is open or a message is delivered.
async fn watch_until_used(
    connection: &Connection,
    settings: &ConsumerSettings,
    first: ConsumerInfo,
    watch_time: Duration,
) -> Result<Option<ConsumerInfo>, NatsError> {
    let deliveries = first.delivered.consumer_seq;
    let mut info = first;
    let mut requested_at = Instant::now();
    let end = requested_at + watch_time;
    while info.num_waiting == 0 && info.delivered.consumer_seq == deliveries {
        if requested_at >= end {
            return Ok(Some(info));
        }
        sleep(CHECK_INTERVAL).await;
        requested_at = Instant::now();
        info = connection
            .api
            .consumer(&settings.stream, &settings.durable)
            .await?;
    }
    Ok(None)
}
