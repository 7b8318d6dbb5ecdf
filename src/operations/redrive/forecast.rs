//! Predicts whether a pipeline would accept the message of a dead letter now, for dry runs, edits
//! and the console. It runs the pipeline's checks without opening the sink.

use std::collections::BTreeMap;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_dead_letter::{Recovered, Summary};
use jetsink_delivery::Rejection;
use jetsink_message::envelope::{Envelope, SourceNames};

use super::pipeline_redrive::envelope;
use crate::dead_letters::KeepReason;
use crate::dead_letters::original::OriginalFinder;
use crate::dead_letters::session::DlqSession;
use crate::message::OperationMessage;
use crate::preview::{PreviewKeys, PreviewOutcome, PreviewStages, Previewer, SinkCheck};

/// What a dry run expects the pipeline to do with a message that it would send.
#[derive(Clone, Debug)]
pub enum Prediction {
    /// The pipeline is not known, or its keys or schemas cannot be read.
    Unchecked,
    /// The pipeline only watches another application's durable, so it has no checks.
    Watched,
    Passes,
    Rejected(Box<Rejection>),
}

impl Prediction {
    pub fn rejection(&self) -> Option<&Rejection> {
        match self {
            Self::Rejected(rejection) => Some(rejection),
            Self::Unchecked | Self::Watched | Self::Passes => None,
        }
    }
}

/// Predicts what pipelines do with the copies that a redrive publishes.
#[derive(Default)]
pub(super) struct Forecasts {
    /// By the index of the pipeline; `None` if its checks cannot be opened.
    previewers: BTreeMap<usize, Option<Previewer>>,
}

impl Forecasts {
    /// Predicts what the letter's pipeline does with `copy`, the message to publish. The copy
    /// includes the headers that the redrive adds, since the checks see those too.
    pub(super) fn predict(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        copy: &OperationMessage,
    ) -> Prediction {
        let Ok((index, pipeline)) = session.pipelines.of_letter(letter) else {
            return Prediction::Unchecked;
        };
        let settings = pipeline.settings();
        if settings.consumer.watches() {
            return Prediction::Watched;
        }
        let consumer = &settings.consumer;
        let previewer = self.previewers.entry(index).or_insert_with(|| {
            let opened =
                Previewer::open(settings, PreviewStages::All, PreviewKeys::ExceptEncryption);
            if let Err(error) = &opened {
                session.reporter.say(&format!(
                    "the messages of durable {} cannot be checked: {}",
                    consumer.durable,
                    chain(error)
                ));
            }
            opened.ok()
        });
        let Some(previewer) = previewer else {
            return Prediction::Unchecked;
        };
        let envelope = Envelope {
            stored_at: SystemClock.now(),
            ..copy.envelope(SourceNames::shared(&consumer.stream, &consumer.durable))
        };
        match previewer
            .preview(envelope, SinkCheck::DeclaredTypes)
            .outcome
        {
            PreviewOutcome::Stored(_) => Prediction::Passes,
            // An earlier check has held back what the `keep` condition is known to skip.
            PreviewOutcome::Skipped => Prediction::Unchecked,
            PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection) => {
                Prediction::Rejected(Box::new(rejection))
            }
        }
    }
}

/// Predicts the outcome for a single dead letter of the pipeline with these settings. Loads only
/// the keys and schemas for the letter's subject.
pub async fn forecast(
    letter: &Recovered,
    originals: &mut OriginalFinder,
    settings: &Settings,
) -> Result<PreviewOutcome, KeepReason> {
    settings
        .require_sink("a forecast")
        .map_err(|error| KeepReason(error.to_string()))?;
    let envelope = envelope(originals, letter, settings).await?;
    let previewer = Previewer::for_subject(
        settings,
        &envelope.subject,
        PreviewStages::All,
        PreviewKeys::ExceptEncryption,
    );
    let previewer = previewer.map_err(|error| KeepReason(chain(&error)))?;
    Ok(previewer
        .preview(envelope, SinkCheck::DeclaredTypes)
        .outcome)
}
