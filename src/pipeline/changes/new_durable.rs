//! Keeps a new durable from repeating effects that cannot be taken back, such as requests, and from
//! exposing what its predecessor hid. A changed line derives another durable, a file can rename its
//! durable, and a backup of a stream can lack its durables.

use jetsink_base::clock::Timestamp;
use jetsink_base::derived_durable::is_derived;
use jetsink_base::subject::filters_overlap;
use jetsink_base::text::{counted, on_one_line};
use jetsink_config::Settings;
use jetsink_jetstream::api::{ConsumerInfo, nanoseconds};
use jetsink_message::envelope::SourceNames;
use jetsink_nats::{DeliverPolicy, StreamReader};
use jetsink_sinks_contract::ListedData;

use super::harm::{Harm, HarmKind, without_partition_number};
use super::losses::of_safeguards;
use super::mark::{UsedDurable, start_mark, start_of};
use super::record::PipelineRecord;
use super::review::Review;

const MAX_NAMED: usize = 5;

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
            match self.lost_durable() {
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
    fn lost_durable(&self) -> Option<Harm> {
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
        repeats.then(|| Harm {
            kind: HarmKind::Replay,
            mark: lost.created.unwrap_or(0).to_string(),
            seen: format!(
                "durable {} has existed before, so the new durable would send the old messages again",
                consumer.durable
            ),
            remedy: format!(
                "start after the last message that the destination has got, with:\n  {}",
                settings.location.start_setting("N")
            ),
        })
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
        (!earlier.is_empty()).then(|| Harm {
            kind: HarmKind::Replay,
            mark: mark_of(&earlier, self.settings),
            seen,
            remedy: continuations(&earlier, self.settings),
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

/// Identifies a replay by the durables that it repeats.
pub(super) fn mark_of(earlier: &[&Neighbour], settings: &Settings) -> String {
    let names = earlier.iter().map(|other| other.durable.name.as_str());
    let mut names: Vec<_> = names
        .map(|name| without_partition_number(name, &settings.consumer))
        .collect();
    names.sort_unstable();
    names.join("\n")
}

/// How to continue after each of these durables.
pub(super) fn continuations(earlier: &[&Neighbour], settings: &Settings) -> String {
    let mut remedy =
        "that is right for a second job. If this one replaces a pipeline that no longer runs, continue at the old \
         position, with:"
            .to_owned();
    for other in earlier.iter().take(MAX_NAMED) {
        remedy.push_str(&format!("\n  {}", continuation(other, settings)));
    }
    remedy
}

/// The setting that continues after an earlier durable, with a comment.
fn continuation(other: &Neighbour, settings: &Settings) -> String {
    let (subjects, location) = (&settings.consumer.filter_subjects, &settings.location);
    let earlier = &other.durable;
    let (name, filters) = (&earlier.name, earlier.config.filters());
    let destination = other.record.target.destination.as_deref();
    let destination = destination.map(|text| format!(", writing {}", on_one_line(text)));
    let destination = destination.unwrap_or_default();
    // A durable keeps its subjects.
    if filters.len() != subjects.len() || filters.iter().any(|filter| !subjects.contains(filter)) {
        let next = earlier.ack_floor.stream_seq + 1;
        return format!(
            "{}  # after {name}{destination}, which has other subjects; skips the older messages of all subjects",
            location.start_setting(next)
        );
    }
    format!(
        "{}  # created {}, at sequence {}{destination}",
        location.durable_setting(without_partition_number(name, &settings.consumer)),
        Timestamp(nanoseconds(&earlier.created)).rfc3339_seconds(),
        earlier.delivered.stream_seq
    )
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
