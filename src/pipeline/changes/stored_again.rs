//! Keeps a new durable from storing messages that its directory or bucket has already, in a form that
//! the sink would not recognize, and from skipping those that it has only in another format.

use jetsink_base::clock::Timestamp;
use jetsink_config::{ConsumerSetting, Settings};
use jetsink_jetstream::api::nanoseconds;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::UnrecognizedContents;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::new_durable::{Neighbour, derived_durables};
use super::review::Review;

impl Review<'_> {
    pub(super) async fn stored_again(&self, neighbours: &[Neighbour]) -> Option<Harm> {
        let (settings, stream) = (self.settings, self.stream.as_ref()?);
        let consumer = &settings.consumer;
        if let Some(harm) = self.second_format(neighbours) {
            return Some(harm);
        }
        if !stream.config.keeps_what_is_settled() {
            return None;
        }
        let destination = settings.sink_facts().destination;
        // A start of the user's choice may well be the one that a remedy asks for.
        let is_start_named = consumer.start_sequence.is_some() || consumer.start_time.is_some();
        match self.unrecognized_contents().await? {
            UnrecognizedContents::Segments {
                last_named,
                last_stored,
            } => {
                let last = last_stored.unwrap_or(last_named);
                (last >= self.first_unsettled_sequence()).then(|| Harm {
                    kind: HarmKind::SegmentsUnindexed,
                    scope: Scope::sequence(last),
                    seen: format!(
                        "the segments {destination} have messages of stream {}, but no index in .jetsink, so the \
                         new durable {} would store those messages again",
                        consumer.stream, consumer.durable
                    ),
                    remedy: self.way_to_continue(neighbours, last_named, last_stored),
                })
            }
            _ if is_start_named => None,
            UnrecognizedContents::OtherFormat { example } => Some(other_format(
                settings,
                &format!("objects such as {example} have"),
            )),
            // Unrelated files are common, so they alone prove nothing.
            UnrecognizedContents::ForeignFiles { example } => {
                let earlier = self.predecessors(neighbours);
                if earlier.is_empty() {
                    return None;
                }
                Some(Harm {
                    kind: HarmKind::ForeignFiles,
                    scope: self.repeat_of(&earlier).await,
                    seen: format!(
                        "the new durable writes {destination}, where jetsink cannot recognize the messages of files \
                         such as {example}, as after a compaction or a change of partition, so it would store them again"
                    ),
                    remedy: self.continuation(&earlier),
                })
            }
            UnrecognizedContents::Collected { stream, durable } => Some(Harm {
                kind: HarmKind::Replay,
                seen: format!(
                    "the new durable writes {destination}, an empty directory of durable {durable} of stream {stream}, \
                     so it would lock that pipeline out, and can write collected messages again"
                ),
                remedy: format!(
                    "choose another directory, or repeat the settings of that pipeline, with:\n  {}",
                    settings
                        .location
                        .advice(&[ConsumerSetting::Durable(durable.clone())])
                ),
                scope: match neighbours
                    .iter()
                    .find(|other| other.durable.name == durable)
                {
                    Some(other) => self.repeat_of(&[other]).await,
                    None => Scope::sequence(self.first_unsettled_sequence()),
                },
            }),
        }
    }

    pub(super) async fn unrecognized_contents(&self) -> Option<UnrecognizedContents> {
        let (consumer, stream) = (&self.settings.consumer, self.stream.as_ref()?);
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        // A mirror has the times of its origin.
        let first_time = nanoseconds(&stream.state.first_ts);
        let since = Timestamp(stream.exists_since().min(first_time));
        let since = consumer.start_time.map_or(since, |start| start.max(since));
        let created = Timestamp(nanoseconds(&stream.created));
        self.settings
            .sink
            .unrecognized_contents(source, created, since)
            .await
    }

    /// The durable that can have written the segments, or else the sequence after their last record.
    fn way_to_continue(
        &self,
        neighbours: &[Neighbour],
        last_named: u64,
        last_stored: Option<u64>,
    ) -> String {
        let mut earlier = derived_durables(neighbours, self.settings.sink.name());
        earlier.retain(|other| match last_stored {
            // A durable that is further on has messages that the segments lack.
            Some(last) => other.durable.ack_floor.stream_seq == last,
            None => other.durable.delivered.stream_seq >= last_named,
        });
        if !earlier.is_empty() {
            return self.continuation(&earlier);
        }
        let start = ConsumerSetting::Start(last_stored.map(|last| last.saturating_add(1)));
        format!(
            "to continue after the last stored message, use the earlier durable, or:\n  {}",
            self.settings.location.advice(&[start])
        )
    }

    /// Another durable writes another format to the same place, perhaps with its first object to come.
    fn second_format(&self, neighbours: &[Neighbour]) -> Option<Harm> {
        let sink = self.settings.sink_facts();
        let has_other_format = |other: &&Neighbour| {
            let has_more = other.durable.open() > 0 || other.durable.num_waiting > 0;
            has_more && other.record.target.is_other_format_of(&sink)
        };
        let other = neighbours.iter().find(has_other_format)?;
        let owner = format!("durable {} writes", other.durable.name);
        Some(other_format(self.settings, &owner))
    }
}

fn other_format(settings: &Settings, owner: &str) -> Harm {
    let destination = settings.sink_facts().destination;
    Harm {
        kind: HarmKind::OtherFormat,
        scope: Scope::Lasting,
        seen: format!(
            "the new durable writes {destination}, where {owner} its messages in another format, so it would \
             acknowledge them without writing"
        ),
        remedy: format!(
            "give this pipeline its own sink.{}.url",
            settings.sink.name()
        ),
    }
}
