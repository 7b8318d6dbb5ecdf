//! An insert that runs before the turn of its batch. Only that batch can commit it: any other use
//! of the session rolls it back first.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use jetsink_disposition::Fault;
use tokio::sync::oneshot;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;

use super::{Chain, CommitFailure, Insertion, OptimisticSession, Pause};
use crate::rows::BatchRows;

/// How long the inserted rows keep their locks while their batch does not claim them.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(1);

/// A session that is busy with an early insert. Dropping it closes the connection.
pub(crate) struct EarlyInsert<S> {
    rows: Weak<BatchRows>,
    positions: Range<usize>,
    claim: oneshot::Sender<()>,
    task: AbortOnDropHandle<Option<(S, bool)>>,
}

impl<S: OptimisticSession> EarlyInsert<S> {
    /// Commits the open transaction and inserts `next` in a new one. Returns as soon as the commit
    /// has its result.
    pub(super) async fn commit_and_begin(
        mut session: S,
        next: Insertion,
        upcoming: Option<Insertion>,
        pause: Pause,
    ) -> Result<Self, CommitFailure> {
        let (report, committed) = oneshot::channel();
        let (claim, claimed) = oneshot::channel();
        let rows = Arc::downgrade(&next.rows);
        let positions = next.positions.clone();
        let task = AbortOnDropHandle::new(tokio::spawn(async move {
            let chain = Chain { report, upcoming };
            let is_inserted = session.insert_all(&next, Some(chain)).await;
            if is_inserted && timeout(CLAIM_TIMEOUT, claimed).await == Ok(Ok(())) {
                return Some((session, true));
            }
            pause.begin();
            session.undo().await.then_some((session, false))
        }));
        let no_result = |_| CommitFailure::Unknown(Fault::transient("the commit has no result"));
        committed.await.map_err(no_result)??;
        Ok(Self {
            rows,
            positions,
            claim,
            task,
        })
    }
}

impl<S> EarlyInsert<S> {
    /// Returns the session if it is still usable, and whether it has an open transaction with the
    /// `wanted` rows. Otherwise it has no transaction.
    pub(crate) async fn finish(self, wanted: Option<&Insertion>) -> Option<(S, bool)> {
        let is_wanted = wanted.is_some_and(|wanted| {
            self.rows.as_ptr() == Arc::as_ptr(&wanted.rows) && self.positions == wanted.positions
        });
        if is_wanted {
            let _may_have_rolled_back = self.claim.send(());
        } else {
            drop(self.claim);
        }
        self.task.await.ok()?
    }
}
