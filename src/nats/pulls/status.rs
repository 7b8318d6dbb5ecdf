//! Reads the statuses that the server sends for pulls (docs/internals/architecture.md#pulls).

use jetsink_telemetry::PullStatus;

/// Reads a status from its code and description.
pub(crate) fn classify(code: u16, description: &str) -> PullStatus {
    match code {
        100 => PullStatus::IdleHeartbeat,
        400 => PullStatus::BadRequest,
        404 => PullStatus::NoMessages,
        408 => PullStatus::Expired,
        423 => PullStatus::PinMismatch,
        503 => PullStatus::NoResponders,
        409 => classify_conflict(&description.to_ascii_lowercase()),
        _ => PullStatus::Other,
    }
}

fn classify_conflict(description: &str) -> PullStatus {
    const TEXTS: [(&str, PullStatus); 8] = [
        ("batch completed", PullStatus::BatchCompleted),
        ("leadership change", PullStatus::LeadershipChange),
        ("server shutdown", PullStatus::ServerShutdown),
        ("consumer deleted", PullStatus::ConsumerDeleted),
        ("push based", PullStatus::PushBased),
        ("maxwaiting", PullStatus::TooManyWaiting),
        ("exceeded maxrequest", PullStatus::LimitExceeded),
        ("message size exceeds maxbytes", PullStatus::MessageTooLarge),
    ];
    TEXTS
        .iter()
        .find(|(text, _)| description.contains(text))
        .map_or(PullStatus::Other, |(_, class)| *class)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_status_of_the_servers_is_known() {
        for (code, description, class) in [
            (100, "Idle Heartbeat", PullStatus::IdleHeartbeat),
            (408, "Request Timeout", PullStatus::Expired),
            (409, "Batch Completed", PullStatus::BatchCompleted),
            (409, "Leadership Change", PullStatus::LeadershipChange),
            (409, "Server Shutdown", PullStatus::ServerShutdown),
            (409, "Consumer Deleted", PullStatus::ConsumerDeleted),
            (
                409,
                "Exceeded MaxRequestBatch of 5",
                PullStatus::LimitExceeded,
            ),
            (
                409,
                "Exceeded MaxRequestExpires of 2s",
                PullStatus::LimitExceeded,
            ),
            (
                409,
                "Exceeded MaxRequestMaxBytes of 1000",
                PullStatus::LimitExceeded,
            ),
            (409, "Consumer is push based", PullStatus::PushBased),
            (409, "Exceeded MaxWaiting", PullStatus::TooManyWaiting),
            (
                409,
                "Message Size Exceeds MaxBytes",
                PullStatus::MessageTooLarge,
            ),
            (
                400,
                "Bad Request - heartbeat value too large",
                PullStatus::BadRequest,
            ),
            (423, "Nats-Pin-Id mismatch", PullStatus::PinMismatch),
            (503, "", PullStatus::NoResponders),
            (409, "something new", PullStatus::Other),
        ] {
            assert_eq!(classify(code, description), class, "{code} {description}");
        }
    }
}
