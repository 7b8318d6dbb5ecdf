//! Replaces a durable that was deleted while its daemon ran, if its stream has interest retention.
//!
//! Such a stream drops each publish until the durable exists again, so nobody can be asked first.
//! It may still keep settled messages for other consumers, so the new durable starts after the last
//! ack floor that the daemon saw.

use jetsink_jetstream::api::{ConsumerInfo, FIRST_START_KEY, StreamInfo};
use serde_json::{Map, Value, json};

use crate::client::connect::Connection;
use crate::durable::bind::{BoundConsumer, is_before_2_10};
use crate::durable::metadata;
use crate::settings::ConsumerSettings;

/// Where the replacement of a deleted durable starts.
#[derive(Debug)]
pub(super) struct Resumption {
    sequence: u64,
    /// The start of the first durable of this name, as JSON. The configuration describes that start.
    first_start: String,
}

impl Resumption {
    /// `None` unless a missing durable may replace that of the `last` binding.
    pub(super) fn after(
        last: &BoundConsumer,
        settings: &ConsumerSettings,
        stream: &StreamInfo,
    ) -> Option<Self> {
        let is_same_stream = stream.is_same_as(last.stream_created());
        Self::of(&last.last_seen(), settings, stream).filter(|_| is_same_stream)
    }

    fn of(
        deleted: &ConsumerInfo,
        settings: &ConsumerSettings,
        stream: &StreamInfo,
    ) -> Option<Self> {
        // Another tool's durable can have a filter that the configuration does not repeat.
        let would_widen =
            settings.filter_subjects.is_empty() && !deleted.config.filters().is_empty();
        if stream.config.retention != "interest" || !settings.replaces_deleted() || would_widen {
            return None;
        }
        // Until the first acknowledgement, the ack floor can be below the durable's start.
        let first_open = (deleted.done_up_to() + 1).max(deleted.config.opt_start_seq.unwrap_or(0));
        Some(Self {
            // A restored stream can be shorter, and the durable would skip its next messages.
            sequence: first_open.min(stream.state.last_seq + 1),
            first_start: serde_json::to_string(&deleted.config.first_start()).ok()?,
        })
    }

    /// Changes the start in the configuration of a new durable.
    pub(super) fn apply(
        &self,
        config: &mut Map<String, Value>,
        connection: &Connection,
        settings: &ConsumerSettings,
    ) {
        // Without metadata, another start would look like a durable that differs from the file.
        if settings.deliver_policy.is_some() && is_before_2_10(&connection.server_version()) {
            return;
        }
        config.remove("opt_start_time");
        config.insert("deliver_policy".to_owned(), json!("by_start_sequence"));
        config.insert("opt_start_seq".to_owned(), json!(self.sequence));
        metadata::insert(config, FIRST_START_KEY, &self.first_start);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::{BindMode, OnGone};

    type Change = fn(&mut ConsumerInfo, &mut ConsumerSettings, &mut StreamInfo);

    fn start(change: Change) -> Option<u64> {
        let mut deleted = ConsumerInfo {
            num_ack_pending: 3,
            ..ConsumerInfo::default()
        };
        deleted.ack_floor.stream_seq = 7;
        deleted.delivered.stream_seq = 10;
        let mut settings = ConsumerSettings {
            mode: BindMode::CreateIfMissing,
            ..ConsumerSettings::default()
        };
        let mut stream = StreamInfo::default();
        stream.config.retention = "interest".into();
        stream.state.last_seq = 20;
        change(&mut deleted, &mut settings, &mut stream);
        Resumption::of(&deleted, &settings, &stream).map(|resumption| resumption.sequence)
    }

    #[test]
    fn the_replacement_starts_at_the_first_message_that_may_be_unsettled() {
        assert_eq!(start(|_, _, _| {}), Some(8));
        assert_eq!(start(|old, _, _| old.num_ack_pending = 0), Some(11));
        assert_eq!(
            start(|old, _, _| old.config.opt_start_seq = Some(9)),
            Some(9)
        );
        assert_eq!(start(|_, _, stream| stream.state.last_seq = 4), Some(5));
    }

    #[test]
    fn other_streams_modes_and_unknown_filters_get_no_replacement() {
        let changes: [Change; 5] = [
            |_, _, stream| stream.config.retention = "limits".into(),
            |_, settings, _| settings.mode = BindMode::Bind,
            |_, settings, _| settings.mode = BindMode::CreateForFirstRun,
            |_, settings, _| settings.on_gone = OnGone::Exit,
            |old, _, _| old.config.filter_subject = "orders.eu".into(),
        ];
        assert_eq!(changes.map(start), [None; 5]);
    }
}
