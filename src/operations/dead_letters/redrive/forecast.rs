//! What a configuration would do with the message of a dead letter. Nothing is written, and the
//! sink stays closed.

use super::pipeline::{envelope, foreign};
use crate::base::error::chain;
use crate::config::Settings;
use crate::dead_letter::Recovered;
use crate::operations::dead_letters::Kept;
use crate::operations::dead_letters::original::Originals;
use crate::operations::preview::{Keys, Outcome, Previewer, SinkCheck, Stages};

/// The forecast for one dead letter, or why there is none. It reads only the keys and schemas for
/// the letter's subject.
pub(crate) async fn forecast(
    letter: &Recovered,
    originals: &mut Originals,
    settings: &Settings,
) -> Result<Outcome, Kept> {
    if let Some(why) = foreign(&letter.summary, settings) {
        return Err(Kept(why));
    }
    let envelope = envelope(originals, letter, settings).await?;
    let previewer = Previewer::for_subject(
        settings,
        &envelope.subject,
        Stages::All,
        Keys::ExceptEncryption,
    );
    let previewer = previewer.map_err(|error| Kept(chain(&error)))?;
    Ok(previewer
        .preview(envelope, SinkCheck::DeclaredTypes)
        .outcome)
}
