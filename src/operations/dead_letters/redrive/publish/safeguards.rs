//! Holds a copy back while it could revert a value, or make its stream remove an unread message.

use super::CopyPublisher;
use crate::dead_letter::Summary;
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::redrive::Safety;
use crate::operations::dead_letters::redrive::overwrites::OverwriteVerdict;
use crate::operations::dead_letters::redrive::pacing::Pacing;
use crate::operations::dead_letters::redrive::pass::RedrivePass;
use crate::operations::dead_letters::redrive::recipients::advice_against_copy;
use crate::operations::message::OperationMessage;

impl CopyPublisher {
    /// Waits until the copy displaces no unread message. Fails if it could revert a value.
    pub(super) async fn await_safe(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        stream: &str,
        copy: &mut OperationMessage,
    ) -> Result<OverwriteVerdict, DlqError> {
        let accepted = pass.request.accepted;
        if accepted != Safety::Outdated
            && let Err(conflict) = self.destinations.protect_bucket(letter, stream, copy).await
        {
            pass.classify(conflict.safety);
            if conflict.safety > accepted {
                let advice = advice_against_copy(pass.session, letter, conflict.safety);
                return Err(DlqError::kept(format!("{}; {advice}", conflict.cause)));
            }
        }
        let mut verdict = self.check_pipelines(pass, letter, stream, copy).await?;
        if self.options.is_paced && self.await_room(pass, letter, stream, copy).await? {
            // A newer message can have arrived during the wait.
            verdict = self.check_pipelines(pass, letter, stream, copy).await?;
        }
        if verdict.is_partial
            && let Some(forecasts) = &mut self.forecasts
        {
            verdict.will_be_rejected = forecasts
                .predict(pass.session, letter, copy)
                .rejection()
                .is_some();
        }
        Ok(verdict)
    }

    async fn check_pipelines(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        stream: &str,
        copy: &OperationMessage,
    ) -> Result<OverwriteVerdict, DlqError> {
        let mut verdict = pass
            .overwrites
            .check_copy(pass.session, letter, stream, copy)
            .await;
        if verdict.may_change && !self.sent.is_empty() {
            self.confirm(pass).await?;
            verdict = pass
                .overwrites
                .check_copy(pass.session, letter, stream, copy)
                .await;
        }
        Ok(pass.require_sendable(verdict)?)
    }

    /// Takes the room for a copy. Returns whether it had to wait for the server.
    async fn await_room(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        stream: &str,
        copy: &OperationMessage,
    ) -> Result<bool, DlqError> {
        if !self.pacings.contains_key(stream)
            && let Some(found) = self.destinations.stream(stream).await
        {
            let pacing = Pacing::open(pass, found, letter, self.options.to.as_deref()).await?;
            self.pacings.insert(stream.to_owned(), pacing);
        }
        if pass.is_dry_run
            || self
                .pacing(stream)
                .is_none_or(|pacing| pacing.try_reserve(copy))
        {
            return Ok(false);
        }
        self.confirm(pass).await?;
        if let Some(pacing) = self.pacing(stream) {
            pacing.reserve(pass.session, copy).await?;
        }
        Ok(true)
    }
}
