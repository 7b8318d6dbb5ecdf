//! Redrives each dead letter through the checks of its own pipeline, and into that sink. Other
//! consumers of the stream see nothing.
//!
//! Each message keeps its identity (stream, sequence and time of its original). So a sink that
//! deduplicates writes it once, even after a crash. A dead letter is deleted only when the sink has
//! committed its message. A letter stays if it is rejected again or skipped, or if no configured
//! pipeline has its durable.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use jetsink_base::error::chain;
use jetsink_runner::Replay;

use super::RedriveDestination;
use super::pass::RedrivePass;
use super::pipeline_redrive::PipelineRedrive;
use crate::dead_letters::DlqError;
use crate::dead_letters::letter::FoundLetter;
use crate::dead_letters::pipelines::KnownPipelines;
use crate::dead_letters::session::DlqSession;

/// Sends the originals of dead letters into the sinks of their pipelines.
pub(super) struct ThroughPipeline {
    /// The redrive of each pipeline, by the pipeline's index; `None` if it could not be opened.
    /// With a directory of pipelines, a sink is opened only at its first dead letter, so a pipeline
    /// without dead letters need not be stopped.
    redrives: BTreeMap<usize, Option<PipelineRedrive>>,
}

impl ThroughPipeline {
    pub(super) async fn open(session: &DlqSession, is_dry_run: bool) -> Result<Self, DlqError> {
        if session.pipelines.is_absent() {
            return Err(DlqError::refused(
                "--through-pipeline needs the configuration of the pipeline: -c FILE, or -c DIRECTORY. \
                 For a pipeline without a file, jetsink init writes one from the flags of jetsink run, \
                 without --dlq-init and the --until flags",
            ));
        }
        let mut redrives = BTreeMap::new();
        if let Some(pipeline) = session.pipelines.single() {
            redrives.insert(
                0,
                Some(PipelineRedrive::open(session, pipeline, is_dry_run).await?),
            );
        }
        Ok(Self { redrives })
    }

    /// Whether a sink writes to standard output, so that the result must go to standard error.
    pub(super) fn writes_to_stdout(&self) -> bool {
        self.redrives
            .values()
            .flatten()
            .any(PipelineRedrive::writes_to_stdout)
    }

    /// Checks the message of a dead letter, and prepares it for the sink of its pipeline.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut RedrivePass<'_>,
        found: FoundLetter,
    ) -> Result<RedriveDestination, DlqError> {
        let session = &*pass.session;
        let (index, pipeline) = session.pipelines.of_letter(&found.0.summary)?;
        let name = pipeline.name.clone().unwrap_or_default();
        let redrive = match self.redrives.entry(index) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let opened =
                    Box::pin(PipelineRedrive::open(session, pipeline, pass.is_dry_run)).await;
                if let Err(error) = &opened {
                    session
                        .reporter
                        .say(&format!("pipeline {name}: {}", chain(error)));
                }
                entry.insert(opened.ok())
            }
        };
        match redrive {
            Some(redrive) => redrive.redrive(pass, found).await,
            None => Err(DlqError::kept(format!("pipeline {name} cannot be opened"))),
        }
    }

    /// Writes the batches, and deletes the dead letters whose messages are committed.
    pub(super) async fn confirm(&mut self, pass: &mut RedrivePass<'_>) -> Result<(), DlqError> {
        for redrive in self.redrives.values_mut().flatten() {
            redrive.confirm(pass).await?;
        }
        Ok(())
    }

    /// Closes the sinks.
    pub(super) async fn close(&self, session: &DlqSession) {
        for redrive in self.redrives.values().flatten() {
            redrive.close(session).await;
        }
    }
}

/// Returns how long a write into the sink of any of these pipelines can take.
pub fn longest_write_timeout(pipelines: &KnownPipelines) -> Duration {
    let all = pipelines.all().iter();
    let timeouts = all.map(|pipeline| Replay::write_timeout(&pipeline.settings().delivery));
    timeouts.max().unwrap_or_default()
}
