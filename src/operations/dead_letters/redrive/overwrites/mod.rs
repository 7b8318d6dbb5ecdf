//! Keeps a dead letter whose message could set a newer value back, in a configured pipeline where
//! the last write wins. `destinations.rs` does the same for key-value buckets.

mod guard;
mod versions;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::guard::Guard;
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
    ) -> Result<(), Kept> {
        // The source can be a mirror of the stream that stores the copy.
        let source = letter
            .stream
            .as_deref()
            .filter(|_| copy.subject == letter.subject);
        for guard in self.guards.values_mut() {
            if source
                .into_iter()
                .chain([stream])
                .any(|stream| guard.receives(stream, &copy.subject))
            {
                let message = copy.envelope(Arc::clone(guard.source()));
                check(guard, session, letter, message).await?;
            }
        }
        Ok(())
    }

    /// Checks a message that goes directly into the sink of its pipeline.
    pub(super) async fn check_write(
        &mut self,
        session: &Session,
        letter: &Summary,
        message: &Envelope,
    ) -> Result<(), Kept> {
        let (index, _) = session.pipelines.of_letter(letter)?;
        match self.guards.get_mut(&index) {
            Some(guard) => check(guard, session, letter, message.clone()).await,
            None => Ok(()),
        }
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
) -> Result<(), Kept> {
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
