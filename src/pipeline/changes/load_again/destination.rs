//! Decides what a load must do about its destination: nothing, forget its list of messages, ask for an
//! acceptance, or stop.

use std::sync::Arc;

use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_config::Settings;
use jetsink_diagnostics::Level;
use jetsink_jetstream::api::{ConsumerInfo, StreamInfo, nanoseconds};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::{DestinationCheck, ListedData, OpenError, UnrecognizedContents};

use super::LoadError;
use crate::changes::acceptance::Scope;
use crate::changes::harm::{Harm, HarmKind};
use crate::changes::review::{DestinationState, Review};
use crate::check_sink;

#[derive(Debug, Default)]
pub(super) struct DestinationPlan {
    /// What the load can repeat.
    pub(super) harm: Option<Harm>,
    /// The sequence from which the sink must forget its messages.
    forgets_from: Option<u64>,
    /// What the user may not expect.
    pub(super) remark: Option<String>,
}

impl DestinationPlan {
    /// The load begins at the sequence `first`. A refusal ends with the `notes`.
    pub(super) async fn find(
        review: &mut Review<'_>,
        durable: &ConsumerInfo,
        stream: &StreamInfo,
        first: u64,
        notes: &[String],
    ) -> Result<Self, LoadError> {
        let settings = review.settings;
        let check = usable_destination(settings).await?;
        if let Some(end) = end_of_duplicate_window(&check, durable) {
            return Err(LoadError::DuplicateWindow(end.rfc3339_seconds()));
        }
        review.destination = Some(DestinationState::of(&check));
        let listed = match settings.sink.abilities().message_list {
            Some(list) => list.listed_data(&source_of(settings)).await?,
            None => ListedData::NotListed,
        };
        let last = durable.furthest();
        let repeating = |seen: String, remedy: &str| {
            (!durable.is_unused() && first <= last).then(|| Harm {
                kind: HarmKind::LoadRepeats,
                scope: Scope::sequence(last),
                seen: format!(
                    "the load repeats the messages of stream sequences {first} to {last}, {seen}"
                ),
                remedy: remedy.to_owned(),
            })
        };
        let mut plan = Self::default();
        match listed {
            ListedData::Obstructs(text) => {
                let lines = [vec![format!("{text}.")], notes.to_vec()];
                return Err(LoadError::Destination(lines.concat().join("\n")));
            }
            ListedData::Gone => plan.forgets_from = Some(0),
            ListedData::Unseen(reason) => {
                let is_whole = first <= stream.state.first_seq;
                plan.forgets_from = Some(if is_whole { 0 } else { first });
                plan.harm = repeating(
                    format!("which the ledger would forget, and {reason}"),
                    "first remove what those messages have written, unless they may be applied twice",
                );
            }
            ListedData::NotListed if settings.sink_facts().has_lasting_effects => {
                plan.harm = repeating(
                    "so the destination gets them a second time".to_owned(),
                    "make sure that their receivers expect that",
                );
            }
            ListedData::NotListed => {
                plan.harm = unrecognized_file(settings, stream)
                    .await
                    .and_then(|example| {
                        repeating(
                            format!(
                                "and jetsink cannot recognize messages in files such as {example}"
                            ),
                            "move such files away if they have those messages",
                        )
                    });
                let has_data = check.past != DestinationHistory::New
                    && !settings.sink_facts().writes_to_stdout();
                plan.remark = has_data.then(|| {
                    "What the destination already has stays as it is; to replace that too, empty the destination first."
                        .to_owned()
                });
            }
        }
        Ok(plan)
    }

    pub(super) async fn forget(&self, settings: &Settings) -> Result<(), OpenError> {
        let list = settings.sink.abilities().message_list;
        match list.zip(self.forgets_from) {
            Some((list, first)) => list.forget(&source_of(settings), first).await,
            None => Ok(()),
        }
    }
}

/// Without a response, nothing shows whether the destination is empty.
async fn usable_destination(settings: &Settings) -> Result<DestinationCheck, LoadError> {
    let check = Box::pin(check_sink(settings)).await;
    if let Some(outage) = check.outage {
        return Err(OpenError::Down(outage).into());
    }
    let mut findings = check.findings.iter();
    let refusal = findings.find(|finding| finding.level == Level::Refusal);
    match refusal.or(check.unfit_table.as_ref()) {
        Some(refusal) => Err(LoadError::Destination(refusal.text())),
        None => Ok(check),
    }
}

/// The time until which a stream drops the messages that it has got from the durable, even after a purge.
fn end_of_duplicate_window(check: &DestinationCheck, durable: &ConsumerInfo) -> Option<Timestamp> {
    let window = check
        .remembers_for
        .filter(|_| check.past != DestinationHistory::New)?;
    let last_write = Timestamp(nanoseconds(durable.ack_floor.last_active.as_deref()?));
    Some(last_write.plus(window)).filter(|end| *end > SystemClock.now())
}

/// An example of the files or objects that can have the messages in a form which the sink cannot read.
async fn unrecognized_file(settings: &Settings, stream: &StreamInfo) -> Option<String> {
    let created = Timestamp(nanoseconds(&stream.created));
    let since = Timestamp(
        stream
            .exists_since()
            .min(nanoseconds(&stream.state.first_ts)),
    );
    let contents = settings
        .sink
        .unrecognized_contents(source_of(settings), created, since);
    match contents.await? {
        UnrecognizedContents::ForeignFiles { example }
        | UnrecognizedContents::OtherFormat { example } => Some(example),
        UnrecognizedContents::Segments { .. } | UnrecognizedContents::Collected { .. } => None,
    }
}

fn source_of(settings: &Settings) -> Arc<SourceNames> {
    SourceNames::shared(&settings.consumer.stream, &settings.consumer.durable)
}
