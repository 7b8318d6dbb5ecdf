//! Redrives each dead letter through the checks of its own pipeline, and into that sink. Other
//! consumers of the stream see nothing.
//!
//! Each message keeps its identity (stream, sequence and time of its original). So a sink with a
//! memory writes it once, also after a crash. A dead letter is deleted only when the sink has
//! committed its message. A letter that is rejected again or skipped stays. So does a letter of
//! an unknown durable, whose own sink still lacks the message.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use super::Destination;
use super::lane::Lane;
use super::pass::Pass;
use crate::base::error::chain;
use crate::operations::dead_letters::DlqError;
use crate::operations::dead_letters::letter::Found;
use crate::operations::dead_letters::session::Session;

/// Sends the originals of dead letters into the sinks of their pipelines.
pub(super) struct ThroughPipeline {
    /// By the index of the pipeline; `None` if it could not be opened. A sink of a directory opens
    /// with its first dead letter, so that a pipeline without dead letters need not be stopped.
    lanes: BTreeMap<usize, Option<Lane>>,
}

impl ThroughPipeline {
    pub(super) async fn open(session: &Session, is_dry_run: bool) -> Result<Self, DlqError> {
        if session.pipelines.is_absent() {
            return Err(DlqError::refused(
                "--through-pipeline needs the configuration of the pipeline: -c FILE, or -c DIRECTORY",
            ));
        }
        let mut lanes = BTreeMap::new();
        if let Some(pipeline) = session.pipelines.single() {
            lanes.insert(0, Some(Lane::open(session, pipeline, is_dry_run).await?));
        }
        Ok(Self { lanes })
    }

    /// Whether a sink writes to standard output, so that the result must go to standard error.
    pub(super) fn writes_to_stdout(&self) -> bool {
        self.lanes.values().flatten().any(Lane::writes_to_stdout)
    }

    /// Checks the message of a dead letter, and prepares it for the sink of its pipeline.
    pub(super) async fn redrive(
        &mut self,
        pass: &mut Pass<'_>,
        found: Found,
    ) -> Result<Destination, DlqError> {
        let session = &*pass.session;
        let (index, pipeline) = session.pipelines.of_letter(&found.0.summary)?;
        let name = pipeline.name.clone().unwrap_or_default();
        let lane = match self.lanes.entry(index) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let opened = Box::pin(Lane::open(session, pipeline, pass.is_dry_run)).await;
                if let Err(error) = &opened {
                    session
                        .reporter
                        .say(&format!("pipeline {name}: {}", chain(error)));
                }
                entry.insert(opened.ok())
            }
        };
        match lane {
            Some(lane) => lane.redrive(pass, found).await,
            None => Err(DlqError::kept(format!("pipeline {name} cannot be opened"))),
        }
    }

    /// Writes the batches, and deletes the dead letters whose messages are committed.
    pub(super) async fn write(&mut self, pass: &mut Pass<'_>) -> Result<(), DlqError> {
        for lane in self.lanes.values_mut().flatten() {
            lane.write(pass).await?;
        }
        Ok(())
    }

    /// Closes the sinks.
    pub(super) async fn close(&self, session: &Session) {
        for lane in self.lanes.values().flatten() {
            lane.close(session).await;
        }
    }
}
