//! Decides whether a pipeline may open its sink, which can create a directory or a table.

use jetsink_base::text::shell_word;
use jetsink_diagnostics::NotReady;
use jetsink_nats::{Connection, ConsumerNotes, NatsError};
use jetsink_sinks_contract::OpenError;
use jetsink_sinks_contract::sql::checked::CheckedSink;

use super::gone::{LedgerAudit, durable_ahead};
use super::harm::{Harm, HarmKind, Refusal};
use super::keeper::RecordKeeper;
use super::record::Departure;
use super::review::Review;
use super::update::{annotate_holder, note_failure};
use super::{letters, mark};
use crate::create_durable;

/// If one of these harms is accepted, a new table or topic is no surprise.
const FRESH_STARTS: [HarmKind; 3] = [
    HarmKind::DestinationChanged,
    HarmKind::DiskMissing,
    HarmKind::DestinationGone,
];

#[derive(Debug)]
pub(crate) enum Verdict {
    Start {
        /// The record has another address, so a new table or topic is no surprise.
        expects_new_destination: bool,
        checked: Option<Box<CheckedSink>>,
    },
    /// Somebody must change the configuration.
    Refuse(Refusal),
    /// Something outside the configuration must be repaired.
    Hold(NotReady, Refusal),
    /// The decision needs the destination, which is down.
    Wait(OpenError),
}

impl RecordKeeper {
    /// `is_first`: the process has not run this pipeline yet. A pipeline that has run is never refused.
    ///
    /// # Errors
    /// The server does not say whether the durable exists.
    pub(crate) async fn review_start(
        &self,
        connection: &Connection,
        audit: Option<LedgerAudit>,
        is_first: bool,
    ) -> Result<Verdict, NatsError> {
        let (settings, current, gaps) = self.in_effect();
        let read = || {
            Box::pin(Review::read(
                connection,
                &settings,
                current.clone(),
                gaps.clone(),
            ))
        };
        let mut review = read().await?;
        if review.restore_from_spare().await? {
            review = read().await?;
        }
        let mut changes = Vec::new();
        if is_first {
            changes = Box::pin(review.changes()).await;
            if let Err(refusal) = Refusal::unless_accepted(changes.clone(), &settings) {
                review.checked = None;
                let notes = [review.keep_interest().await, review.expiry_note().await];
                return Ok(Verdict::Refuse(
                    refusal.with_notes(notes.into_iter().flatten()),
                ));
            }
        }

        let (held_message, noticed_ahead) = self.noticed();
        let mut obstacles = review.unprotected_message(held_message, &self.gate).await;
        if let Some(position) = review.position_ahead(noticed_ahead).await {
            self.note_ahead(position);
            review.remember_ahead(position).await;
            obstacles.push(durable_ahead(&settings.consumer, position));
        }
        obstacles.extend(Box::pin(review.lost_data(audit)).await);
        let is_fresh = |harm: &Harm| FRESH_STARTS.contains(&harm.kind);
        let starts_afresh = changes.iter().chain(&obstacles).any(is_fresh);
        if let Err(refusal) = Refusal::unless_accepted(obstacles, &settings) {
            let reason = if refusal.has(HarmKind::DurableAhead) {
                NotReady::DurableAhead
            } else {
                NotReady::Held
            };
            return Ok(Verdict::Hold(
                reason,
                refusal.with_notes(review.expiry_note().await),
            ));
        }
        if let Some(outage) = review.outage.take() {
            return Ok(Verdict::Wait(outage));
        }
        let durable = review.durable.as_ref();
        let begins_load =
            durable.is_some_and(|durable| durable.load_end().is_some() && !durable.has_settled());
        let departure = starts_afresh.then_some(Departure::Accepted);
        self.note_review(
            &review,
            departure.or_else(|| begins_load.then_some(Departure::Load)),
        );
        let has_other_address = review
            .recorded()
            .is_some_and(|recorded| recorded.target.has_other_address(&review.current.target));
        Ok(Verdict::Start {
            expects_new_destination: starts_afresh || has_other_address,
            checked: review.checked,
        })
    }

    /// Whether the sink's table or index is gone, so that the review of a start must decide on it.
    pub(crate) async fn has_lost_destination(&self, connection: &Connection) -> bool {
        let (settings, current, gaps) = self.in_effect();
        // The check of a broker only repeats the outage, since jetsink creates no topic.
        if !settings.sink.abilities().notices_loss || settings.sink_facts().has_lasting_effects {
            return false;
        }
        match Box::pin(Review::read(connection, &settings, current, gaps)).await {
            Ok(mut review) => Box::pin(review.vanished_destination()).await.is_some(),
            Err(_) => false,
        }
    }
}

impl Review<'_> {
    /// Everything for which a start is refused. A durable that has delivered can have a gap in its rules
    /// until a message falls into it.
    pub(super) async fn changes(&mut self) -> Vec<Harm> {
        // The other harms depend on the correction.
        let misreadings = self.misreadings();
        if !misreadings.is_empty() {
            return misreadings;
        }
        let mut harms = self.losses().await;
        harms.extend(letters::harms(self.settings));
        harms.extend(super::wrong_rows::harms(self.settings));
        harms.extend(Box::pin(self.unapplied_deletes()).await);
        harms.extend(Box::pin(self.unmarked_expiry()).await);
        harms.extend(Box::pin(self.hazards()).await);
        harms.extend(Box::pin(self.of_new_durable()).await);
        if self.is_new() {
            harms.extend(self.open_gaps());
        }
        harms
    }

    /// Creates the missing durable of an interest stream, which would otherwise drop each message until
    /// the refusal is resolved. Returns a sentence about it.
    async fn keep_interest(&self) -> Option<String> {
        let stream = &self.stream.as_ref()?.config;
        if stream.retention != "interest" || !self.is_new() {
            return None;
        }
        if self.durable.is_none() {
            let created = Box::pin(create_durable(self.connection, self.settings)).await;
            if let Err(error) = created {
                return Some(format!(
                    "The stream keeps no message for this pipeline, because its durable cannot be created: {error}."
                ));
            }
        }
        let durable = &self.settings.consumer.durable;
        Some(format!(
            "The interest stream keeps messages for durable {durable} meanwhile. If you will not use that durable, \
             delete it with:\n  nats consumer rm {} {}",
            shell_word(&stream.name),
            shell_word(durable)
        ))
    }

    /// Lets the hold outlast this process, and a stream that grows.
    async fn remember_ahead(&self, position: u64) {
        let is_known = self.holder().and_then(mark::ahead_at) == Some(position);
        let Some(durable) = self.durable.as_ref().filter(|_| !is_known) else {
            return;
        };
        let notes_for = |holder: &_| ConsumerNotes {
            metadata: Vec::new(),
            description: Some(mark::describe_ahead(holder, position)),
        };
        let update = annotate_holder(self.connection, self.settings, durable, notes_for);
        if let Err(error) = Box::pin(update).await {
            note_failure(&error);
        }
    }
}
