//! Messages that are larger than an ordinary pull may be: larger than `max_bytes` of the durable,
//! or than `delivery.batch_bytes`.
//!
//! The server ends every pull that is too small for the next message, and nothing behind that
//! message arrives. A pull for one message without a limit in bytes gets it, whatever `max_bytes`
//! the durable has (measured with 2.9.10 and 2.15.1). So jetsink pulls such a message alone. If it
//! exceeds the limit of the durable, jetsink dead-letters it: nobody wants one of this size here.

use jetsink_base::reason::{ErrorType, ReasonCode, Stage};
use jetsink_delivery::{Budget, Rejection};

use super::open_pulls::PullRequest;
use super::pull::PullSource;
use crate::client::api::saturating_usize;

/// The size of the header that a pinned durable adds after it has measured the message.
const PIN_HEADER_BYTES: usize = 64;

impl PullSource {
    /// The next pull, if one may be sent now.
    pub(super) fn next_request(&self, budget: Budget) -> Option<PullRequest> {
        if self.is_next_large {
            // It may exceed `batch_bytes`. Then nothing else may be in memory.
            let room = self
                .bound
                .connection
                .largest_message()
                .min(self.settings.bytes);
            self.pulls.next_of_any_size(budget, room)
        } else {
            self.pulls.next(budget)
        }
    }

    /// Why a message that was pulled alone must be dead-lettered; `None` if it exceeds no limit
    /// that somebody has set.
    pub(super) fn too_large(&self, length: usize) -> Option<Rejection> {
        // The limit of a pipeline gives way, but that of the reader of advisories does not.
        let of_file = (!self.settings.bytes_give_way)
            .then_some((self.settings.bytes, "delivery.batch_bytes"));
        let max_bytes = saturating_usize(self.bound.info.config.max_bytes);
        let of_durable = (max_bytes > 0).then_some((max_bytes, "max_bytes of the durable"));
        let (limit, setting) = of_file
            .into_iter()
            .chain(of_durable)
            .min_by_key(|(limit, _)| *limit)?;
        let added = if self.pin.is_some() {
            PIN_HEADER_BYTES
        } else {
            0
        };
        if length <= limit.saturating_add(added) {
            return None;
        }
        Some(Rejection {
            stage: Stage::Delivery,
            reason: ReasonCode::MessageTooLarge,
            error_type: ErrorType::SizePolicyViolation,
            detail: format!(
                "the message has {length} bytes with its subjects and headers, but a pull is limited to {limit} ({setting})"
            ),
            quote: None,
            position: None,
        })
    }
}
