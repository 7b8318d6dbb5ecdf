//! Proposes `columns` with types, from a sample of the stream.

mod proposal;
#[cfg(test)]
mod tests;

use self::proposal::Sample;
use super::preview::{Keys, Previewer, SinkCheck, Stages};
use super::sample::{self, Selection};
use crate::base::text::counted;
use crate::config::{Loaded, Settings};
use crate::message::envelope::SourceNames;
use crate::nats::{Connection, NatsError};
use crate::stages::GateError;

/// Why a configuration can have no columns from the body.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Unsuitable {
    #[error("the {0} sink has no table; choose a database as sink.type")]
    NoTable(&'static str),
    #[error(
        "encryption.rules[{0}] encrypts bodies of this durable, so no column can read them; columns can take the subject and headers"
    )]
    Encrypted(usize),
    #[error(transparent)]
    Gate(#[from] GateError),
}

/// Why there is no sample.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSample {
    #[error(transparent)]
    Nats(#[from] NatsError),
    #[error("stream {0} has no message with a body for this durable; publish some first")]
    Empty(String),
    #[error(
        "stream {0} has no message with a body for this durable that passes the transform; jetsink explain shows what it does with a message"
    )]
    NonePasses(String),
}

/// Proposes the columns for one configuration.
pub(crate) struct Proposer {
    /// Columns see a message after the transform. `None` if the configuration has none.
    transform: Option<Previewer>,
}

impl Proposer {
    /// Reads no key: a masked value has the same type as a hashed one.
    pub(crate) fn open(loaded: &Loaded) -> Result<Self, Unsuitable> {
        let settings = &loaded.settings;
        let table = format!("sink.{}.table", settings.sink.name());
        let entries = loaded.effective.entries();
        if !entries.iter().any(|entry| entry.path == table) {
            return Err(Unsuitable::NoTable(settings.sink.name()));
        }
        let encryption = &settings.gate.encryption;
        if let Some(index) = encryption.rule_within(&settings.consumer.filter_subjects) {
            return Err(Unsuitable::Encrypted(index));
        }
        let open = || Previewer::open(settings, Stages::TransformOnly, Keys::SignaturesOnly);
        let has_transform = !settings.gate.transform.is_off();
        Ok(Self {
            transform: has_transform.then(open).transpose()?,
        })
    }

    /// The section `columns` in TOML, from this many recent messages.
    pub(crate) async fn propose(
        &self,
        connection: &Connection,
        settings: &Settings,
        messages: u64,
    ) -> Result<String, NoSample> {
        let stream = &settings.consumer.stream;
        let source = SourceNames::shared(stream, &settings.consumer.durable);
        let mut sample = Sample::default();
        let selection = Selection {
            stream,
            filters: settings.consumer.filter_subjects.clone(),
            is_partitioned: settings.partitioned.is_some(),
            messages,
        };
        sample::read(connection, selection, |message| {
            let stored_at = message.stored_at;
            let body = match &self.transform {
                Some(transform) => {
                    let envelope = message.into_envelope(&source, 1);
                    transform.preview(envelope, SinkCheck::Nothing).plain_body
                }
                None => Some(message.body),
            };
            if let Some(body) = body {
                sample.add(&body, stored_at);
            }
        })
        .await?;
        if sample.messages() == 0 {
            return Err(match self.transform {
                Some(_) => NoSample::NonePasses(stream.clone()),
                None => NoSample::Empty(stream.clone()),
            });
        }
        Ok(format!(
            "\n# From {} of stream {stream}. Check the types before jetsink creates the table.\n[sink.{}.columns]\n{}",
            counted(sample.messages(), "message"),
            settings.sink.name(),
            sample.proposal()
        ))
    }
}
