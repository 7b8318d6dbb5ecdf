//! Keeps one session with a database between its uses, and connects again when that is necessary.
//!
//! Each use takes the session out of its slot, and puts it back if it is still usable. So a
//! cancelled use drops the session, whose late responses would confuse the next use.

use jetsink_delivery::BoxFuture;
use jetsink_disposition::Fault;
use tokio::sync::{Mutex, MutexGuard};

use super::optimistic::{EarlyInsert, Insertion};

type Connect<S> = dyn Fn() -> BoxFuture<'static, Result<S, Fault>> + Send + Sync;

pub struct SessionSlot<S> {
    idle: Mutex<Option<Idle<S>>>,
    connect: Box<Connect<S>>,
}

/// A session between two uses.
enum Idle<S> {
    Ready(S),
    Busy(EarlyInsert<S>),
}

impl<S> Idle<S> {
    /// Returns the session, and whether its open transaction has the `wanted` rows.
    async fn into_session(self, wanted: Option<&Insertion>) -> Option<(S, bool)> {
        match self {
            Self::Ready(session) => Some((session, false)),
            Self::Busy(insert) => insert.finish(wanted).await,
        }
    }
}

/// A session in use. Other uses wait until it is put back or dropped.
pub struct TakenSession<'a, S> {
    pub session: S,
    /// The session was opened for this use. An older session can be dead, lead to a former primary,
    /// or know an earlier definition of the table.
    pub is_new: bool,
    idle: MutexGuard<'a, Option<Idle<S>>>,
}

impl<S: Send> SessionSlot<S> {
    pub fn new(first: S, connect: Box<Connect<S>>) -> Self {
        Self {
            idle: Mutex::new(Some(Idle::Ready(first))),
            connect,
        }
    }

    /// Takes the idle session, or connects.
    pub async fn take(&self) -> Result<TakenSession<'_, S>, Fault> {
        self.take_from(self.idle.lock().await).await
    }

    /// Takes the idle session, and never connects.
    pub async fn take_idle(&self) -> Option<TakenSession<'_, S>> {
        let (taken, _) = self.take_for(None).await?;
        Some(taken)
    }

    /// Takes the idle session, and returns whether it has inserted the `wanted` rows early.
    pub(super) async fn take_for(
        &self,
        wanted: Option<&Insertion>,
    ) -> Option<(TakenSession<'_, S>, bool)> {
        let mut idle = self.idle.lock().await;
        let (session, has_rows) = idle.take()?.into_session(wanted).await?;
        let taken = TakenSession {
            session,
            is_new: false,
            idle,
        };
        Some((taken, has_rows))
    }

    /// Takes the same session again if it `is_usable`, or else a new session. No other use comes
    /// between.
    pub async fn retake<'a>(
        &self,
        mut taken: TakenSession<'a, S>,
        is_usable: bool,
    ) -> Result<TakenSession<'a, S>, Fault> {
        *taken.idle = is_usable.then_some(Idle::Ready(taken.session));
        self.take_from(taken.idle).await
    }

    /// Takes a session and runs a step that can be repeated. If an older session fails because it
    /// `is_stale`, the step runs once more in a new session. The outer error is that of connecting.
    pub async fn run<'a, T: Send, E: Send>(
        &'a self,
        step: impl for<'s> Fn(&'s mut TakenSession<'a, S>) -> BoxFuture<'s, Result<T, E>> + Send,
        is_stale: fn(&E) -> bool,
    ) -> Result<(TakenSession<'a, S>, Result<T, E>), Fault> {
        let mut taken = self.take().await?;
        loop {
            let result = step(&mut taken).await;
            if taken.is_new || !result.as_ref().is_err_and(is_stale) {
                return Ok((taken, result));
            }
            taken = self.retake(taken, false).await?;
        }
    }

    async fn take_from<'a>(
        &self,
        mut idle: MutexGuard<'a, Option<Idle<S>>>,
    ) -> Result<TakenSession<'a, S>, Fault> {
        let earlier = match idle.take() {
            Some(idle) => idle.into_session(None).await,
            None => None,
        };
        let is_new = earlier.is_none();
        let session = match earlier {
            Some((session, _)) => session,
            None => (self.connect)().await?,
        };
        Ok(TakenSession {
            session,
            is_new,
            idle,
        })
    }
}

impl<S> TakenSession<'_, S> {
    pub fn put_back(self) {
        self.put_back_if(true);
    }

    pub fn put_back_if(mut self, is_usable: bool) {
        *self.idle = is_usable.then_some(Idle::Ready(self.session));
    }

    /// Gives the session to an early insert, which the next use waits for.
    pub(super) async fn put_back_busy<F, E>(mut self, begin: impl FnOnce(S) -> F) -> Result<(), E>
    where
        F: Future<Output = Result<EarlyInsert<S>, E>>,
    {
        *self.idle = Some(Idle::Busy(begin(self.session).await?));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_a_stale_session_is_replaced_and_only_once() {
        for (is_stale, expected) in [(false, "first"), (true, "new")] {
            let slot = SessionSlot::new("first", Box::new(|| Box::pin(async { Ok("new") })));
            let failing = slot.run(
                |_| Box::pin(std::future::ready(Err::<(), _>(is_stale))),
                |is_stale| *is_stale,
            );
            let (taken, _) = failing.await.unwrap();
            taken.put_back();
            assert_eq!(slot.take_idle().await.unwrap().session, expected);
            // The previous line has not put the session back.
            assert!(slot.take_idle().await.is_none());
        }
    }
}
