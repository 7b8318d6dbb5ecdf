//! Checks who would get the *copy* of a rejected message. The letter's own durable must get and
//! accept it, and no other durable may get the message a second time.

use jetsink_base::reason::Stage;
use jetsink_base::text::on_one_line;
use jetsink_dead_letter::Summary;
use jetsink_stages::authenticity::Authenticity;

use super::CopyPublisher;
use crate::dead_letters::DlqError;
use crate::dead_letters::session::DlqSession;
use crate::message::OperationMessage;
use crate::redrive::audience::Repeat;
use crate::redrive::destinations::CopyRoute;
use crate::redrive::pass::RedrivePass;
use crate::redrive::recipients::{MissReason, is_from_watcher};

const ALLOW_REPEATS: &str = "--allow-repeats sends it anyway";
const LOADED_AGAIN: &str = "--load-again has delivered the original since this rejection, so the destination may have it; \
     if it does, discard the letter";
const FOR_APPLICATIONS: [&str; 2] = [
    "--to SUBJECT sends it to a subject that only its own durable reads",
    "--keep-message-id lets the others recognize the repeat, once the duplicate window has passed",
];

impl CopyPublisher {
    /// Keeps a letter whose durable would miss its copy, get it as a repeat, or reject its signature.
    pub(super) async fn check_own_durable(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        route: &CopyRoute,
        copy: &OperationMessage,
    ) -> Result<(), DlqError> {
        // The operator has chosen a stream that the durable does not read.
        let Some(stream) = route.streams.first() else {
            return Ok(());
        };
        if self.options.to_stream.is_none()
            && let Some(durable) = &letter.consumer
            && let Some(miss) = self.find_miss(pass.session, letter, route).await
        {
            let target = route.streams.last().unwrap_or(stream);
            let mut advice = vec!["redrive again when the durable is ready".to_owned()];
            advice.extend(self.advise_direct(pass, letter));
            advice.push(format!("--to-stream {target} sends it anyway"));
            return Err(DlqError::kept(on_one_line(&format!(
                "durable {durable} of stream {stream} {miss}, so it can miss the copy; {}",
                advice.join("; ")
            ))));
        }
        if !self.options.accepts_repeats()
            && letter.stream.as_ref() == Some(stream)
            && self.audience.was_loaded_again(letter).await
        {
            let mut parts = vec![LOADED_AGAIN.to_owned()];
            parts.extend(self.advise_direct(pass, letter));
            parts.push(ALLOW_REPEATS.to_owned());
            return Err(DlqError::kept(parts.join("; ")));
        }
        if let Some(cause) = self.signature_failure(pass.session, letter, copy) {
            let mut parts = vec![format!("its copy would be rejected: {cause}")];
            // The original can pass, since it has an earlier time and all its headers.
            if letter.stage.as_deref() != Some(Stage::Authenticity.as_str()) {
                parts.extend(self.advise_direct(pass, letter));
            }
            return Err(DlqError::kept(parts.join("; ")));
        }
        Ok(())
    }

    /// Returns the reason if the letter's durable would not get the copy.
    async fn find_miss(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        route: &CopyRoute,
    ) -> Option<MissReason> {
        let (stream, durable) = letter.stream.as_deref().zip(letter.consumer.as_deref())?;
        let miss = match self.recipients.find(stream, durable, &route.subject).await {
            Ok(info) if self.audience.was_created_during_redrive(stream, info) => {
                MissReason::TooNew
            }
            Ok(_) => return None,
            Err(miss @ (MissReason::Absent | MissReason::Filtered)) => return Some(miss),
            Err(miss) => miss,
        };
        // A doubt counts only where a missed copy cannot be read later.
        let needs_proof = is_from_watcher(session, letter)
            || self.destinations.has_interest_retention(stream).await;
        needs_proof.then_some(miss)
    }

    /// Returns the cause if the letter's pipeline would reject the signature of the copy. The new
    /// letter would then replace the one whose message can still pass.
    pub(super) fn signature_failure(
        &mut self,
        session: &DlqSession,
        letter: &Summary,
        copy: &OperationMessage,
    ) -> Option<String> {
        let (_, pipeline) = session.pipelines.of_letter(letter).ok()?;
        if matches!(
            pipeline.settings().gate.authenticity,
            Authenticity::NotRequired
        ) {
            return None;
        }
        let prediction = self.forecasts.predict(session, letter, copy);
        let rejection = prediction.rejection()?;
        (rejection.stage == Stage::Authenticity)
            .then(|| format!("{}: {}", rejection.reason, rejection.detail))
    }

    /// Keeps a letter whose copy another durable would get as a repeat, unless the operator allows
    /// that.
    pub(super) async fn check_other_durables(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        route: &CopyRoute,
        copy: &OperationMessage,
    ) -> Result<(), DlqError> {
        let repeats = self.audience.add(pass.session, letter, route).await?;
        if self.options.accepts_repeats() {
            return Ok(());
        }
        let pipelines = &pass.session.pipelines;
        let is_harmful = |repeat: &Repeat| !self.skips.skips_repeat(pipelines, repeat, copy);
        let repeat = repeats.into_iter().find(is_harmful);
        let cause = match (repeat, self.audience.unlisted(route)) {
            (Some(Repeat { durable, .. }), _) => format!(
                "durable {durable} gets the original too, and would get the message a second time"
            ),
            (None, Some(stream)) => format!(
                "the consumers of stream {stream} cannot be listed, so others may get the message a second time"
            ),
            (None, None) => return Ok(()),
        };
        let mut parts = vec![cause];
        if is_from_watcher(pass.session, letter) {
            parts.extend(FOR_APPLICATIONS.map(str::to_owned));
        }
        parts.extend(self.advise_direct(pass, letter));
        parts.push(ALLOW_REPEATS.to_owned());
        Err(DlqError::kept(on_one_line(&parts.join("; "))))
    }

    /// Advises `--through-pipeline`, where that can do what the operator has asked for.
    fn advise_direct(&self, pass: &mut RedrivePass<'_>, letter: &Summary) -> Option<String> {
        if self.options.has_new_key {
            return None;
        }
        pass.advise_direct(letter)
    }
}
