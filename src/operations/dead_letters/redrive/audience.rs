//! Tells the operator which other consumers get the messages of a redrive, and which of them would
//! store a message a second time.
//!
//! A redrive publishes a *copy* of a rejected message, its *original*. Every consumer with a
//! matching filter gets that copy. For a consumer that had accepted the original, the copy is a
//! *repeat*.

use std::collections::BTreeMap;

use roaring::RoaringTreemap;

use super::message::PublishOptions;
use super::recipients::is_from_watcher;
use crate::base::clock::Timestamp;
use crate::base::text::{counted, on_one_line};
use crate::dead_letter::Summary;
use crate::jetstream::api::{ConsumerInfo, nanoseconds};
use crate::jetstream::preflight::FetchResult;
use crate::nats::FactsReader;
use crate::operations::dead_letters::pipelines::KnownPipeline;
use crate::operations::dead_letters::session::DlqSession;

/// The most streams whose consumers are listed.
const MAX_STREAMS: usize = 64;
/// The most consumers that one warning names.
const MAX_NAMED_CONSUMERS: usize = 10;
const RECOMMENDATION: &str = "--through-pipeline is recommended: it writes each message only into the sink of the pipeline that rejected it";

const KEEP_ID_HINT: &str = "if those consumers recognize a repeat by its Nats-Msg-Id, use \
    --keep-message-id once the stream's duplicate window has passed";

const NEEDS_FILE: &str = ". It needs -c FILE; for a pipeline of jetsink run --to, the same line with init in place of run writes that file";

/// The consumers of the streams that a redrive publishes to.
#[derive(Debug)]
pub(super) struct Audience {
    reader: FactsReader,
    /// By stream; `None` if its consumers cannot be listed.
    streams: BTreeMap<String, Option<Vec<ReceivingConsumer>>>,
    /// Whether `--through-pipeline` was recommended already, or should not be recommended.
    has_recommended: bool,
    /// Whether the operator has chosen `--keep-message-id`, or was told of it.
    knows_of_kept_ids: bool,
    has_warned_of_repeats: bool,
}

/// A consumer of a stream that gets copies. Both sets hold the stream sequences of originals.
#[derive(Debug)]
struct ReceivingConsumer {
    info: ConsumerInfo,
    /// Whether a warning has named this consumer.
    is_named: bool,
    /// The originals whose copies the consumer gets.
    copied: RoaringTreemap,
    /// The originals for which the redrive has a dead letter of this consumer.
    rejected: RoaringTreemap,
}

impl Audience {
    pub(super) fn new(session: &DlqSession, options: &PublishOptions) -> Self {
        Self {
            reader: FactsReader::new(&session.connection, session.request_timeout),
            streams: BTreeMap::new(),
            // `--through-pipeline` cannot change a key.
            has_recommended: options.has_new_key,
            knows_of_kept_ids: options.keep_message_id,
            has_warned_of_repeats: false,
        }
    }

    /// Records that the copy for a dead letter goes to this stream and subject. Warns, once for
    /// each, about the consumers that get the copy, other than the letter's own durable.
    pub(super) async fn add(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        stream: &str,
        subject: &str,
    ) {
        // Do not recommend `--through-pipeline` for a watcher, which is a pipeline without a sink.
        self.has_recommended |= is_from_watcher(session, letter);
        // Nor for a sink at which a second writer could disconnect the daemon, as at a broker. A
        // locked directory is harmless, since it only refuses the second writer.
        self.has_recommended |= session
            .pipelines
            .of_letter(letter)
            .is_ok_and(|(_, pipeline)| {
                !pipeline.settings().redrives_through_pipeline() && !pipeline.locks_directory()
            });
        if !self.streams.contains_key(stream) && self.streams.len() < MAX_STREAMS {
            let receivers = self.list(session, stream).await;
            self.streams.insert(stream.to_owned(), receivers);
        }
        let Some(Some(receivers)) = self.streams.get_mut(stream) else {
            return;
        };
        let is_source_stream = letter.stream.as_deref() == Some(stream);
        let (origin, sequence) = if is_source_stream {
            (letter.consumer.as_ref(), letter.stream_sequence)
        } else {
            (None, None)
        };
        // The message returns to its partition, where the partitions of other pipelines get it too.
        let partition = origin.and_then(|durable| super::partition_of_durable(durable));
        let stored = partition.map(|partition| format!("{partition}.{subject}"));
        let mut names = Vec::new();
        for receiver in receivers {
            let config = &receiver.info.config;
            if Some(&receiver.info.name) == origin {
                receiver.rejected.extend(sequence);
            } else if config.delivers(subject)
                || stored
                    .as_deref()
                    .is_some_and(|stored| config.delivers(stored))
            {
                // With another subject, the copy can reach a consumer that the original did not.
                let had_original = subject == letter.subject || config.delivers(&letter.subject);
                if had_original {
                    receiver.copied.extend(sequence);
                }
                if !receiver.is_named {
                    receiver.is_named = true;
                    names.push(receiver.info.name.clone());
                }
            }
        }
        if names.len() > MAX_NAMED_CONSUMERS {
            let more = names.split_off(MAX_NAMED_CONSUMERS).len();
            names.push(format!("and {more} more"));
        }
        if !names.is_empty() {
            let names = names.join(", ");
            self.warn(
                session,
                &format!(
                    "other consumers of stream {stream} get the redriven messages too: {names}"
                ),
            );
        }
    }

    /// Whether a copy may reach another durable than that of its letter.
    pub(super) fn may_have_others(&self) -> bool {
        let has_others = |receivers: &Vec<ReceivingConsumer>| {
            receivers.iter().any(|receiver| !receiver.copied.is_empty())
        };
        self.streams
            .values()
            .any(|receivers| receivers.as_ref().is_none_or(has_others))
    }

    /// Records a dead letter that the operator has not selected. Returns true if its durable gets a
    /// copy of the same original, which then no longer counts as a repeat.
    pub(super) fn note_unselected(&mut self, letter: &Summary) -> bool {
        let receivers = letter
            .stream
            .as_ref()
            .and_then(|stream| self.streams.get_mut(stream)?.as_mut());
        let receiver = receivers
            .into_iter()
            .flatten()
            .find(|receiver| Some(&receiver.info.name) == letter.consumer.as_ref());
        receiver
            .zip(letter.stream_sequence)
            .is_some_and(|(receiver, sequence)| {
                receiver.copied.contains(sequence) && receiver.rejected.insert(sequence)
            })
    }

    /// Whether a durable can have missed copies of this redrive, since it was created later.
    pub(super) fn was_created_during_redrive(&self, stream: &str, durable: &ConsumerInfo) -> bool {
        let receivers = self.streams.get(stream).and_then(Option::as_ref);
        let is_same = |receiver: &ReceivingConsumer| {
            receiver.info.name == durable.name && receiver.info.created == durable.created
        };
        receivers.is_some_and(|receivers| !receivers.iter().any(is_same))
    }

    /// Names, once, the consumers that get copies of originals which they have not rejected.
    pub(super) fn warn_of_repeats(&mut self, session: &DlqSession, is_sent: bool) {
        if self.has_warned_of_repeats {
            return;
        }
        self.has_warned_of_repeats = true;
        for (stream, receivers) in &self.streams {
            let repeats = receivers.iter().flatten().map(|receiver| {
                (
                    &receiver.info.name,
                    receiver.copied.difference_len(&receiver.rejected),
                )
            });
            for (durable, count) in repeats
                .filter(|(_, count)| *count > 0)
                .take(MAX_NAMED_CONSUMERS)
            {
                let mut pipelines = session.pipelines.all().iter();
                let pipeline = pipelines.find(|pipeline| pipeline.has_durable(stream, durable));
                session.reporter.warn(&on_one_line(&repeat_warning(
                    durable, pipeline, count, is_sent,
                )));
            }
        }
    }

    /// Returns a reason why the letter's durable may have missed the copy that an earlier redrive
    /// stored at `copied_at`, perhaps for another pipeline's letter.
    pub(super) fn doubts_earlier_copy(
        &self,
        session: &DlqSession,
        letter: &Summary,
        stream: &str,
        copied_at: Timestamp,
    ) -> Option<&'static str> {
        let receivers = self.streams.get(stream).and_then(Option::as_ref);
        let is_of_letter =
            |receiver: &&ReceivingConsumer| Some(&receiver.info.name) == letter.consumer.as_ref();
        let durable = receivers.and_then(|receivers| receivers.iter().find(is_of_letter));
        if durable.is_some_and(|durable| nanoseconds(&durable.info.created) > copied_at.0) {
            return Some("its durable was created after that");
        }
        let is_only_consumer =
            durable.is_some() && receivers.is_some_and(|receivers| receivers.len() == 1);
        let pipeline = session.pipelines.of_letter(letter).ok();
        let can_skip =
            pipeline.is_some_and(|(_, pipeline)| pipeline.settings().gate.transform.can_skip());
        (can_skip && !is_only_consumer)
            .then_some("the keep condition of its pipeline may have skipped that copy")
    }

    /// Prints a warning. The first warning also gets the advice on how to avoid repeats.
    fn warn(&mut self, session: &DlqSession, warning: &str) {
        let mut line = on_one_line(warning);
        if !self.has_recommended {
            self.has_recommended = true;
            line.push_str(&format!("; {RECOMMENDATION}"));
            if session.pipelines.is_absent() {
                line.push_str(NEEDS_FILE);
            }
        }
        session.reporter.warn(&line);
        if !self.knows_of_kept_ids {
            self.knows_of_kept_ids = true;
            session.reporter.say(KEEP_ID_HINT);
        }
    }

    /// Lists the consumers of a stream. If that fails, warns and returns `None`.
    async fn list(&mut self, session: &DlqSession, stream: &str) -> Option<Vec<ReceivingConsumer>> {
        let consumers = match self.reader.consumers(stream).await {
            FetchResult::Found(consumers) => consumers,
            FetchResult::Missing | FetchResult::NotAsked => Vec::new(),
            FetchResult::Unseen(_) => {
                self.warn(
                    session,
                    &format!(
                        "the consumers of stream {stream} cannot be listed, and others may get the redriven messages too"
                    ),
                );
                return None;
            }
        };
        let receivers = consumers.into_iter().map(|info| ReceivingConsumer {
            info,
            is_named: false,
            copied: RoaringTreemap::new(),
            rejected: RoaringTreemap::new(),
        });
        Some(receivers.collect())
    }
}

fn repeat_warning(
    durable: &str,
    pipeline: Option<&KnownPipeline>,
    count: u64,
    is_sent: bool,
) -> String {
    let pipeline = pipeline.filter(|pipeline| !pipeline.settings().consumer.watches());
    let name = pipeline.and_then(|pipeline| pipeline.name.as_ref());
    let who = name.map_or_else(
        || format!("consumer {durable}"),
        |name| format!("pipeline {name}"),
    );
    let verb = match (pipeline.is_some(), is_sent) {
        (true, false) => "would store",
        (true, true) => "stores",
        (false, false) => "would get",
        (false, true) => "gets",
    };
    let can_skip = pipeline.is_some_and(|pipeline| pipeline.settings().gate.transform.can_skip());
    let exception = if can_skip {
        ", unless its keep condition skips them"
    } else {
        ""
    };
    let messages = counted(count, "message");
    format!("{who} {verb} {messages} a second time{exception}")
}
