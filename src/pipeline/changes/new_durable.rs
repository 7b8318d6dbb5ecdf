//! Keeps a new durable from repeating effects that cannot be taken back, such as requests, and from
//! exposing what its predecessor hid. A changed line derives another durable, a file can rename its
//! durable, and a backup of a stream can lack its durables.

use jetsink_base::clock::Timestamp;
use jetsink_base::derived_durable::is_derived;
use jetsink_base::subject::filters_overlap;
use jetsink_base::text::counted;
use jetsink_config::ConsumerSetting;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use jetsink_message::envelope::SourceNames;
use jetsink_nats::{ConsumerSettings, DeliverPolicy, StreamPages, StreamReader};
use jetsink_sinks_contract::ListedData;

use super::acceptance::Scope;
use super::harm::{Harm, HarmKind};
use super::losses::of_safeguards;
use super::mark::{UsedDurable, start_mark, start_of};
use super::record::PipelineRecord;
use super::review::Review;

/// Another durable of the stream that shares a subject with the pipeline.
#[derive(Debug)]
pub(super) struct Neighbour {
    pub(super) durable: ConsumerInfo,
    pub(super) record: PipelineRecord,
}

impl Review<'_> {
    /// The harms that are particular to a [new](Self::is_new) durable.
    pub(super) async fn of_new_durable(&mut self) -> Vec<Harm> {
        if !self.is_new() {
            return Vec::new();
        }
        let neighbours = self.neighbours().await;
        let mut harms = self.exposure(&neighbours);
        if self.gets_old_messages() {
            harms.extend(Box::pin(self.repetition(&neighbours)).await);
        }
        harms
    }

    /// What a command would expose that writes in the name of a new durable.
    pub(super) async fn exposure_of_writer(&self) -> Vec<Harm> {
        if !self.is_new() {
            return Vec::new();
        }
        self.exposure(&self.neighbours().await)
    }

    async fn neighbours(&self) -> Vec<Neighbour> {
        let consumer = &self.settings.consumer;
        let filters = match &self.durable {
            Some(durable) => durable.config.filters(),
            None => consumer.filter_subjects.clone(),
        };
        let others = self.consumers().await.iter();
        let mut neighbours: Vec<_> = others
            .filter(|other| other.name != consumer.durable)
            .filter(|other| filters_overlap(&other.config.filters(), &filters))
            .map(|other| Neighbour {
                durable: other.clone(),
                record: PipelineRecord::read(other).unwrap_or_default(),
            })
            .collect();
        neighbours.sort_by_key(|other| std::cmp::Reverse(other.durable.delivered.stream_seq));
        neighbours
    }

    /// The neighbours that have settled messages into this pipeline's destination.
    pub(super) fn predecessors<'n>(&self, neighbours: &'n [Neighbour]) -> Vec<&'n Neighbour> {
        let has_written = |other: &&Neighbour| {
            other.durable.has_settled() && other.record.target.is_shared_with(&self.current.target)
        };
        neighbours.iter().filter(has_written).collect()
    }

    fn exposure(&self, neighbours: &[Neighbour]) -> Vec<Harm> {
        // Nothing shows that two pipelines share their standard output.
        if self.settings.sink_facts().writes_to_stdout() {
            return Vec::new();
        }
        let reach = self.reach();
        let remedy = "repeat the rules and settings of that pipeline";
        let mut of_each = self.predecessors(neighbours).into_iter().map(|other| {
            let origin = format!("durable {}, which has its destination", other.durable.name);
            let mut harms = of_safeguards(
                &other.record,
                &self.current,
                self.settings,
                &reach,
                &origin,
                remedy,
            );
            harms.retain(|harm| !harm.is_accepted(&self.settings.consumer));
            harms
        });
        of_each.find(|harms| !harms.is_empty()).unwrap_or_default()
    }

    fn gets_old_messages(&self) -> bool {
        match (&self.durable, &self.stream) {
            (Some(durable), _) => durable.num_pending > 0,
            (None, stream) => {
                self.settings.consumer.deliver_policy != Some(DeliverPolicy::New)
                    && stream
                        .as_ref()
                        .is_none_or(|stream| stream.state.messages > 0)
            }
        }
    }

    async fn repetition(&mut self, neighbours: &[Neighbour]) -> Option<Harm> {
        let sink = self.settings.sink_facts();
        let repeated = if sink.has_lasting_effects {
            match self.lost_durable().await {
                Some(harm) => Some(harm),
                None => self.repeated_effects(neighbours).await,
            }
        } else if sink.has_ledger() {
            self.second_ledger(neighbours).await
        } else {
            self.stored_again(neighbours).await
        };
        match repeated {
            Some(harm) => Some(harm),
            None => Box::pin(self.restored_messages()).await,
        }
    }

    /// The durable has existed before, on a stream that can still have its messages.
    async fn lost_durable(&self) -> Option<Harm> {
        let (settings, stream) = (self.settings, self.stream.as_ref()?);
        let lost = UsedDurable::read(self.advisory_reader.as_ref()?, stream)?;
        let consumer = &settings.consumer;
        let (is_another, start) = match &self.durable {
            Some(durable) => (lost.is(durable) == Some(false), start_of(&durable.config)),
            None => (
                true,
                start_mark(consumer.start_sequence, consumer.start_time),
            ),
        };
        // Whoever has named another start has followed the remedy.
        let has_other_start = start > 1 && start != lost.start;
        let repeats = is_another && !has_other_start && stream.config.keeps_what_is_settled();
        if !repeats || self.starts_with_new_messages().await {
            return None;
        }
        Some(Harm {
            kind: HarmKind::Replay,
            scope: self.repeat_up_to(stream.state.last_seq, lost.created).await,
            seen: format!(
                "durable {} has existed before, so the new durable would send the old messages again",
                consumer.durable
            ),
            remedy: format!(
                "start after the last message that the destination has got, with:\n  {}",
                settings.location.advice(&[ConsumerSetting::Start(None)])
            ),
        })
    }

    /// Whether the durable exists, and is older than each message that it will deliver.
    async fn starts_with_new_messages(&self) -> bool {
        let Some(durable) = &self.durable else {
            return false;
        };
        if durable.config.deliver_policy == "new" {
            return true;
        }
        let first = self.first_unsettled_message().await;
        first.is_some_and(|first| first.stored_at.0 >= nanoseconds(&durable.created))
    }

    /// The sequences that accept a repeat which ends at `last`. That end can move while the user edits
    /// the file. So each sequence counts that the stream has got since the earlier durable was `created`,
    /// and the entry for an older repeat does not.
    async fn repeat_up_to(&self, last: u64, created: Option<i64>) -> Scope {
        let first = async {
            let time = Timestamp(created?);
            let pages = StreamPages::open(self.connection, &self.settings.consumer.stream);
            let (pages, _) = pages.await.ok()?;
            let oldest = self.stream.as_ref()?.state.first_seq;
            let first = pages.boundary(time, oldest.min(last)..=last).await.ok()?;
            Some(first.min(last))
        };
        Scope::Sequences(Box::pin(first).await.unwrap_or(last)..=last)
    }

    /// The sequences that accept a repeat of what the `earlier` durables have settled.
    pub(super) async fn repeat_of(&self, earlier: &[&Neighbour]) -> Scope {
        let durables = earlier.iter().map(|other| &other.durable);
        let last = durables
            .clone()
            .map(|other| other.ack_floor.stream_seq)
            .max();
        let created = durables.map(|other| nanoseconds(&other.created)).max();
        self.repeat_up_to(last.unwrap_or(0), created).await
    }

    async fn repeated_effects(&mut self, neighbours: &[Neighbour]) -> Option<Harm> {
        let mut earlier = Vec::new();
        if self
            .settings
            .location
            .derives(&self.settings.consumer.durable)
        {
            earlier = derived_durables(neighbours, self.settings.sink.name());
        }
        // Other brokers can also be other addresses of the same cluster, whose topic has the messages.
        let target = self.current.target.clone();
        let is_elsewhere = |other: &&Neighbour| other.record.target.has_other_cluster(&target);
        if earlier.iter().any(is_elsewhere) && self.destination().await?.is_new() {
            earlier.retain(|other| !is_elsewhere(other));
        }
        if earlier.is_empty() {
            earlier = self.predecessors_with_same_condition(neighbours);
        }
        self.replay_of(earlier, "send").await
    }

    /// A ledger belongs to one pipeline, so a new one does not know what the table has got. A key or an
    /// empty table makes that harmless.
    async fn second_ledger(&mut self, neighbours: &[Neighbour]) -> Option<Harm> {
        if self.settings.sink_facts().key.is_some() {
            return None;
        }
        let earlier = self.predecessors_with_same_condition(neighbours);
        let harm = self.replay_of(earlier, "apply").await?;
        self.destination().await.filter(|state| state.is_missing)?;
        let consumer = &self.settings.consumer;
        let source = SourceNames::shared(&consumer.stream, &consumer.durable);
        let list = self.settings.sink.abilities().message_list?;
        let is_empty = matches!(list.listed_data(&source).await, Ok(ListedData::Gone));
        (!is_empty).then_some(harm)
    }

    /// Different conditions can divide the messages among the pipelines of one destination.
    fn predecessors_with_same_condition<'n>(&self, all: &'n [Neighbour]) -> Vec<&'n Neighbour> {
        let filter = &self.current.filter;
        let mut earlier = self.predecessors(all);
        earlier.retain(|other| {
            let record = &other.record;
            // 0.10.0 has recorded no condition, so that can be the same one.
            filter.is_none() || record.filter == *filter || record.target.is_of_first_version()
        });
        earlier
    }

    /// The harm, if the new durable would get messages that one of the `candidates` has settled.
    async fn replay_of(&self, candidates: Vec<&Neighbour>, verb: &str) -> Option<Harm> {
        let mut earlier = Vec::new();
        for other in candidates {
            if self.starts_before_end_of(&other.durable).await {
                earlier.push(other);
            }
        }
        let seen = format!(
            "this pipeline has a new durable, so it would {verb} messages again that {} {} delivered",
            counted(earlier.len(), "earlier durable"),
            if earlier.len() == 1 { "has" } else { "have" }
        );
        if earlier.is_empty() {
            return None;
        }
        Some(Harm {
            kind: HarmKind::Replay,
            scope: self.repeat_of(&earlier).await,
            seen,
            remedy: self.continuation(&earlier),
        })
    }

    async fn starts_before_end_of(&self, other: &ConsumerInfo) -> bool {
        let consumer = &self.settings.consumer;
        let end = other.ack_floor.stream_seq;
        if end < self.first_unsettled_sequence() {
            return false;
        }
        let Some(start) = consumer.start_time.filter(|_| self.durable.is_none()) else {
            return true;
        };
        let last = StreamReader::new(self.connection, &consumer.stream)
            .get(end)
            .await;
        last.ok().is_none_or(|last| last.stored_at >= start)
    }
}

/// The derived durables of this sink that have settled messages.
pub(super) fn derived_durables<'n>(neighbours: &'n [Neighbour], sink: &str) -> Vec<&'n Neighbour> {
    let is_earlier = |other: &&Neighbour| {
        let name = &other.durable.name;
        is_derived(name) && name.starts_with(&format!("{sink}-")) && other.durable.has_settled()
    };
    neighbours.iter().filter(is_earlier).collect()
}

/// The name that all partitions share.
pub(super) fn without_partition_number<'a>(
    durable: &'a str,
    consumer: &ConsumerSettings,
) -> &'a str {
    let suffix = consumer.partition.map(|number| format!("-{number}"));
    let shared = suffix.and_then(|suffix| durable.strip_suffix(&suffix));
    shared.unwrap_or(durable)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_derived_durable_of_the_same_sink_that_has_settled_messages_counts() {
        let neighbour = |name: &str, settled| {
            let mut durable = ConsumerInfo::default();
            name.clone_into(&mut durable.name);
            durable.ack_floor.consumer_seq = settled;
            Neighbour {
                durable,
                record: PipelineRecord::default(),
            }
        };
        let neighbours = [
            neighbour("http-00000000000a", 1),
            neighbour("http-00000000000c", 0),
            neighbour("exec-00000000000f", 1),
            neighbour("http-billing", 1),
        ];
        let earlier = derived_durables(&neighbours, "http");
        let names = Vec::from_iter(earlier.iter().map(|other| other.durable.name.as_str()));
        assert_eq!(names, ["http-00000000000a"]);
    }
}
