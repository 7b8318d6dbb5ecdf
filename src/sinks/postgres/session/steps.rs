//! Runs the steps of [`InsertMethod::InParts`]. Each step is a transaction, whose results must
//! survive the failure of a later step.

use jetsink_disposition::Fault;
use jetsink_sinks_table::BatchRows;
use tokio_postgres::Error;

use super::{Abort, InsertMethod, Session};
use crate::copy_text::Lines;
use crate::error::Failure;
use crate::parts::{Parts, Step};
use crate::query::{Responses, query};

/// What a write has achieved so far, whatever fails later.
pub(crate) struct Progress<'a> {
    /// Takes the position of a message that is left out, and the reason.
    report: &'a (dyn Fn(usize, Fault) + Sync),
    /// How many messages the server has left out.
    pub(super) failed: usize,
    /// The position up to which the steps of [`InsertMethod::InParts`] have committed.
    pub(crate) committed_until: Option<usize>,
}

impl<'a> Progress<'a> {
    pub(crate) const fn new(report: &'a (dyn Fn(usize, Fault) + Sync)) -> Self {
        Self {
            report,
            failed: 0,
            committed_until: None,
        }
    }

    pub(super) fn leave_out(&mut self, failed: Vec<(usize, Fault)>) {
        self.failed += failed.len();
        for (position, fault) in failed {
            (self.report)(position, fault);
        }
    }

    /// Reports the messages whose values jetsink could not convert.
    pub(super) fn leave_out_unsent(&self, lines: &mut Lines<'_>) {
        for (position, refusal) in lines.refused.drain(..) {
            (self.report)(position, Fault::Refused(refusal));
        }
    }
}

impl Session {
    /// Inserts the good messages of the filled temporary table, and commits all steps but the last.
    pub(super) async fn insert_in_parts(
        &self,
        parts: &Parts,
        rows: &BatchRows,
        lines: &mut Lines<'_>,
        progress: &mut Progress<'_>,
    ) -> Result<(), Abort> {
        progress.leave_out_unsent(lines);
        let mut failure_rate = self.failure_rate;
        let mut next = 0;
        while next < lines.messages {
            let sql = parts.step(next, failure_rate.part_size());
            let responses = if next == 0 {
                query(&self.client, &sql).await?
            } else {
                let responses = self.commit_and_run(&sql).await?;
                progress.committed_until = lines.position_of(next);
                responses?
            };
            self.check_version(&responses).map_err(Abort::Classified)?;
            let [step] = responses.texts::<1>().pop().unwrap_or_default();
            let step = serde_json::from_str::<Step>(&step).ok();
            let step = step.filter(|step| step.next > next);
            let step = step.ok_or(Abort::Classified(Failure::UnsuitableMethod))?;
            // The commit can succeed without a response, so the faults are reported before it.
            progress.leave_out(self.faults_of_left_out(&step.errors, rows, lines)?);
            failure_rate.note(step.next - next, step.errors.len());
            next = step.next;
        }
        Ok(())
    }

    /// Commits, and runs statements in a new transaction. The outer result is that of the commit.
    /// Within one request, a pooler cannot give the session to another client.
    async fn commit_and_run(&self, sql: &str) -> Result<Result<Responses, Error>, Abort> {
        let sql = format!("COMMIT; {}; {sql}", self.begin());
        let mut responses = Responses::default();
        let result = responses.receive(&self.client, &sql).await;
        let has_committed = responses.row_counts().next().is_some();
        match result {
            Err(error) if !has_committed => Err(self.failed_commit(error, InsertMethod::InParts)),
            result => Ok(result.map(|()| responses)),
        }
    }
}
