//! What a configuration would do with the message of a dead letter. Nothing is written, and the
//! sink stays closed.

use super::pipeline::{envelope, foreign};
use crate::base::error::chain;
use crate::cli::dlq::original::Originals;
use crate::config::Settings;
use crate::dead_letter::Recovered;
use crate::delivery::{Admitted, Rejection, Screened};
use crate::message::envelope::Envelope;
use crate::nats::replayed;
use crate::stages::Gate;
use crate::stages::explain::for_subject;

/// The result of the checks, and of what the sink's settings can tell without the destination.
pub(in crate::cli::dlq) enum Forecast {
    /// The message as it would be handed to the sink.
    Stored(Box<Admitted>),
    Skipped,
    /// By a check.
    Rejected(Rejection),
    /// By the sink.
    Refused(Rejection),
}

impl Forecast {
    /// The forecast for one dead letter, or why there is none. It reads only the keys and schemas
    /// for the letter's subject.
    pub(in crate::cli::dlq) async fn of(
        letter: &Recovered,
        originals: &mut Originals,
        settings: &Settings,
    ) -> Result<Self, String> {
        if let Some(why) = foreign(&letter.summary, settings) {
            return Err(why);
        }
        let envelope = envelope(originals, letter, settings).await?;
        let gate = Gate::open(for_subject(&settings.gate, &envelope.subject));
        let gate = gate.map_err(|error| chain(&error))?;
        let forecast = Self::of_envelope(envelope, &gate, settings);
        // A dry run leaves this out, since an existing table can have other types than declared.
        if let Self::Stored(admitted) = &forecast
            && let Err(refusal) = settings.sink.chosen().row(admitted.record())
        {
            return Ok(Self::Refused(refusal.into()));
        }
        Ok(forecast)
    }

    pub(super) fn of_envelope(envelope: Envelope, gate: &Gate, settings: &Settings) -> Self {
        let admitted = match replayed(envelope).screen(gate) {
            Screened::Admitted(admitted) => admitted,
            Screened::Skipped(_) => return Self::Skipped,
            Screened::Rejected(rejected) => return Self::Rejected(rejected.rejection().clone()),
        };
        match settings.sink.chosen().refuses(admitted.envelope()) {
            Some(refusal) => Self::Refused(refusal.into()),
            None => Self::Stored(Box::new(admitted)),
        }
    }
}
