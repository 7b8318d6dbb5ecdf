//! Which settings have their default, and so give way to a limit of the server or the durable.

/// Each field is true if the key of that name is not set, or is set to its default.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Defaulted {
    /// `consumer.mode`.
    pub mode: bool,
    /// `consumer.max_ack_pending`.
    pub max_ack_pending: bool,
    /// `consumer.expires`.
    pub expires: bool,
    /// `delivery.batch_size`.
    pub batch_size: bool,
    /// `delivery.batch_bytes`.
    pub batch_bytes: bool,
    /// `delivery.linger`.
    pub linger: bool,
    /// `delivery.max_in_flight_batches`.
    pub max_in_flight_batches: bool,
    /// `delivery.watch_interval`.
    pub watch_interval: bool,
}
