//! Keeps a dead letter whose message could set a newer value back, in a configured pipeline where
//! the last write wins. `destinations.rs` does the same for key-value buckets.

mod guard;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::time::Instant;

use self::guard::{Guard, Write};
use self::versions::Conflict;
use crate::dead_letter::Summary;
use crate::message::envelope::Envelope;
use crate::nats::Confirmed;
use crate::operations::dead_letters::session::Session;
use crate::operations::dead_letters::{DlqError, Kept};
use crate::operations::message::Message;

/// The default keeps no letter.
#[derive(Default)]
pub(super) struct Overwrites {
    /// By the index of the pipeline.
    guards: BTreeMap<usize, Guard>,
}

/// The writes of one message that have passed their checks, by the index of the pipeline.
#[derive(Default)]
pub(super) struct Checked(Vec<(usize, Write)>);

impl Checked {
    pub(super) const fn can_overwrite(&self) -> bool {
        !self.0.is_empty()
    }
}

impl Overwrites {
    pub(super) async fn open(session: &Session) -> Result<Self, DlqError> {
        let mut guards = BTreeMap::new();
        for (index, pipeline) in session.pipelines.all().iter().enumerate() {
            let settings = pipeline.settings();
            if let Some(sink) = settings.sink.chosen().last_write_wins() {
                guards.insert(index, Guard::open(session, settings, sink).await?);
            }
        }
        Ok(Self { guards })
    }

    /// Checks a copy for each pipeline that would receive it from this stream.
    pub(super) async fn check_copy(
        &mut self,
        session: &Session,
        letter: &Summary,
        stream: &str,
        copy: &Message,
    ) -> Result<Checked, Kept> {
        // The source can be a mirror of the stream that stores the copy.
        let source = letter
            .stream
            .as_deref()
            .filter(|_| copy.subject == letter.subject);
        let mut writes = Vec::new();
        for (index, guard) in &mut self.guards {
            if source
                .into_iter()
                .chain([stream])
                .any(|stream| guard.receives(stream, &copy.subject))
            {
                let message = copy.envelope(Arc::clone(guard.source()));
                writes.extend(
                    check(guard, session, letter, message)
                        .await?
                        .map(|write| (*index, write)),
                );
            }
        }
        Ok(Checked(writes))
    }

    /// Checks a message that goes directly into the sink of its pipeline.
    pub(super) async fn check_write(
        &mut self,
        session: &Session,
        letter: &Summary,
        message: &Envelope,
    ) -> Result<Checked, Kept> {
        let (index, _) = session.pipelines.of_letter(letter)?;
        let Some(guard) = self.guards.get_mut(&index) else {
            return Ok(Checked::default());
        };
        let write = check(guard, session, letter, message.clone()).await?;
        Ok(Checked(Vec::from_iter(write.map(|write| (index, write)))))
    }

    /// No lock keeps producers from publishing between a check and its write. Returns what to tell
    /// the operator if one has. `copy` is the sequence of a published copy.
    pub(super) async fn find_race(
        &mut self,
        session: &Session,
        checked: &Checked,
        copy: Option<u64>,
        confirmed_at: Instant,
    ) -> Option<String> {
        for (index, write) in &checked.0 {
            let guard = self.guards.get_mut(index)?;
            match Box::pin(guard.check_again(session, *write, confirmed_at)).await {
                Ok(()) => {}
                // The newer message follows the copy, and so wins.
                Err(Conflict::Newer(newer)) if copy.is_some_and(|copy| copy < newer) => {}
                Err(conflict) => {
                    let durable = &guard.source().consumer;
                    return Some(format!(
                        "sent, but it may have replaced a newer value in the sink of durable {durable}: by now, {conflict}; check that value"
                    ));
                }
            }
        }
        None
    }

    pub(super) fn note_copy(&mut self, copy: &Confirmed) {
        for guard in self
            .guards
            .values_mut()
            .filter(|guard| guard.source().stream == copy.stream())
        {
            guard.note_copy(copy.sequence());
        }
    }
}

async fn check(
    guard: &mut Guard,
    session: &Session,
    letter: &Summary,
    message: Envelope,
) -> Result<Option<Write>, Kept> {
    let source = Arc::clone(guard.source());
    let is_from_own_stream = letter.stream.as_ref() == Some(&source.stream);
    Box::pin(guard.check(session, message, is_from_own_stream)).await.map_err(|conflict| {
        Kept(format!(
            "the last write wins in the sink of durable {} on {}, and {conflict}; discard the dead letter if it is outdated, \
             or send it anyway with --overwrite",
            source.consumer, source.stream
        ))
    })
}
