//! The operator's options for the copies of a redrive.

pub const DEFAULT_MAX_REDRIVES: u64 = 3;

/// How the messages are published.
#[derive(Clone, Debug)]
pub struct PublishOptions {
    /// The subject to publish to, instead of the original's.
    pub to: Option<String>,
    /// The stream that must confirm, instead of the original's or the one that captures `to`.
    pub to_stream: Option<String>,
    /// Send a copy only when it makes the stream remove no unread message.
    pub is_paced: bool,
    /// A message that was redriven this often is left alone.
    pub max_redrives: u64,
    /// Send a copy even if another durable then gets the message a second time.
    pub allow_repeats: bool,
    /// Repeat the original's `Nats-Msg-Id`.
    pub keep_message_id: bool,
    pub without_headers: bool,
    /// The letter's durable sends the copy with a new `Idempotency-Key`.
    pub has_new_key: bool,
}

impl Default for PublishOptions {
    fn default() -> Self {
        Self {
            to: None,
            to_stream: None,
            is_paced: true,
            max_redrives: DEFAULT_MAX_REDRIVES,
            allow_repeats: false,
            keep_message_id: false,
            without_headers: false,
            has_new_key: false,
        }
    }
}

impl PublishOptions {
    /// Consumers can recognize a repeat by its kept id.
    pub(in crate::redrive) const fn accepts_repeats(&self) -> bool {
        self.allow_repeats || self.keep_message_id
    }

    pub(in crate::redrive) const fn names_destination(&self) -> bool {
        self.to.is_some() || self.to_stream.is_some()
    }
}
