//! The last checks before a redrive publishes the *copy* of a rejected message. The copy must not
//! replace a newer value, in a key-value bucket or in a pipeline's sink. Nor may it make the
//! stream's limits remove an unread message.

use jetsink_dead_letter::Summary;

use super::CopyPublisher;
use crate::dead_letters::DlqError;
use crate::message::OperationMessage;
use crate::redrive::Safety;
use crate::redrive::destinations::CopyRoute;
use crate::redrive::overwrites::OverwriteVerdict;
use crate::redrive::pacing::Pacing;
use crate::redrive::pass::RedrivePass;
use crate::redrive::recipients::advice_against_copy;

impl CopyPublisher {
    /// Adds the checks for the durables that get the copy, and whose files the redrive does not have.
    pub(super) async fn check_durables_without_file(
        &mut self,
        pass: &mut RedrivePass<'_>,
        letter: &Summary,
        route: &CopyRoute,
        target: Option<&str>,
    ) -> Result<(), DlqError> {
        for stream in route.streams.iter().map(String::as_str).chain(target) {
            if !self.searched_streams.contains(stream) {
                self.searched_streams.insert(stream.to_owned());
                let consumers = self.audience.consumers(stream).await;
                let consumers = Vec::from_iter(consumers.cloned());
                pass.check_recorded(stream, &consumers).await?;
            }
        }
        if pass.lacks_check(letter)
            && let Some((stream, name)) = route.streams.first().zip(letter.consumer.as_ref())
            && let Ok(durable) = self.recipients.find(stream, name, &route.subject).await
        {
            pass.check_without_file(stream, &[durable]).await?;
        }
        Ok(())
    }

    /// Waits until the stream has room for the copy. Fails if the risk of replacing a newer value
    /// is higher than the operator accepts.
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
        // Newer partial updates of the same row must keep waiting if this one is rejected again.
        if verdict.is_partial && !self.options.names_destination() {
            verdict.will_be_rejected = self
                .forecasts
                .predict(pass.session, letter, copy)
                .rejection()
                .is_some();
        }
        Ok(verdict)
    }

    /// Fails if the copy could replace a newer value in the sink of a pipeline. If the copies in
    /// flight can change that verdict, awaits their confirmations and checks again.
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

    /// Reserves room for the copy in the stream. Returns true if that needed a new measurement, and
    /// so may have taken a while.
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
