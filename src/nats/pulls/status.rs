//! Reads the statuses that the server sends for pulls (docs/internals/architecture.md#pulls).

use crate::telemetry::PullStatus;

impl PullStatus {
    /// Reads a status from its code and description.
    #[must_use]
    pub fn of(code: u16, description: &str) -> Self {
        match code {
            100 => Self::IdleHeartbeat,
            400 => Self::BadRequest,
            404 => Self::NoMessages,
            408 => Self::Expired,
            423 => Self::PinMismatch,
            503 => Self::NoResponders,
            409 => Self::of_conflict(&description.to_ascii_lowercase()),
            _ => Self::Other,
        }
    }

    fn of_conflict(description: &str) -> Self {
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
            .map_or(Self::Other, |(_, class)| *class)
    }

    /// Whether the pull has ended.
    #[must_use]
    pub const fn ends_pull(self) -> bool {
        !matches!(self, Self::IdleHeartbeat)
    }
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
            assert_eq!(
                PullStatus::of(code, description),
                class,
                "{code} {description}"
            );
        }
    }
}
