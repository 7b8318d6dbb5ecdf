//! The headers that are commands to the server, and without which a copy would mean something else.

use std::time::Duration;

use jetsink_base::clock::Timestamp;
use jetsink_base::value::duration::parse as parse_duration;
use jetsink_message::envelope::Headers;

use crate::dead_letters::KeepReason;

pub(super) const SCHEDULE: &str = "Nats-Schedule";
pub(super) const TTL: &str = "Nats-TTL";
/// The advice where a message has another meaning without its command.
const PIPELINE_ADVICE: &str = "--through-pipeline writes it into the sink and publishes nothing";
const BODY_ONLY: &str = "--without-headers sends its payload as an ordinary message";

/// The commands without which a message means something else, each with the explanation for the
/// operator. Such a message is not published again.
const MEANINGS: [(&str, &str); 5] = [
    (
        SCHEDULE,
        "it is a schedule, and without that header it would end the schedule",
    ),
    (
        "Nats-Rollup",
        "it replaced earlier messages, so publishing it again could remove newer messages",
    ),
    ("Nats-Incr", "the counter has counted it already"),
    (
        "Nats-Marker-Reason",
        "the server wrote it to mark a deleted message",
    ),
    (
        "Nmqtt-RTopic",
        "it is a retained message of the MQTT gateway",
    ),
];

/// Refuses a message that has another meaning without its commands.
pub(super) fn require_same_meaning(headers: &Headers) -> Result<(), KeepReason> {
    let Some((name, why)) = MEANINGS
        .into_iter()
        .find(|(name, _)| headers.get(name).is_some())
    else {
        return Ok(());
    };
    let or = if name == SCHEDULE {
        String::new()
    } else {
        format!("; {BODY_ONLY}")
    };
    Err(KeepReason(format!(
        "it has the header {name}: {why}; {PIPELINE_ADVICE}{or}"
    )))
}

/// Returns the remaining `Nats-TTL` in the server's notation, or `None` for a message without that
/// header. Fails if the lifetime is over or cannot be computed.
pub(super) fn time_left(
    headers: &Headers,
    stored_at: Option<Timestamp>,
    now: Timestamp,
) -> Result<Option<String>, KeepReason> {
    let Some(value) = headers.get(TTL) else {
        return Ok(None);
    };
    let text = std::str::from_utf8(value).unwrap_or_default().trim();
    if text == "never" {
        return Ok(Some(text.to_owned()));
    }
    let refused = |why: &str| Err(KeepReason(format!("{why}; {PIPELINE_ADVICE}; {BODY_ONLY}")));
    let seconds = text.parse().map(Duration::from_secs).ok();
    let (Some(ttl), Some(stored_at)) = (seconds.or_else(|| parse_duration(text).ok()), stored_at)
    else {
        return refused("it has a Nats-TTL, and its remaining lifetime is not known");
    };
    let ends = stored_at.plus(ttl);
    let left = ends.0.saturating_sub(now.0) / 1_000_000_000;
    // The server accepts no `Nats-TTL` below one second.
    if left < 1 {
        return refused(&format!("its Nats-TTL ended at {}", ends.rfc3339()));
    }
    Ok(Some(format!("{left}s")))
}
