//! Keeps one session with a database between its uses, and connects again when that is necessary.
//!
//! Each use takes the session out of its slot, and puts it back if it is still usable. So a
//! cancelled use drops the session, whose late responses would confuse the next use.

use tokio::sync::{Mutex, MutexGuard};

use crate::delivery::BoxFuture;
use crate::disposition::Fault;

type Connect<S> = dyn Fn() -> BoxFuture<'static, Result<S, Fault>> + Send + Sync;

pub(in crate::sinks) struct SessionSlot<S> {
    idle: Mutex<Option<S>>,
    connect: Box<Connect<S>>,
}

/// A session in use. Other uses wait until it is put back or dropped.
pub(in crate::sinks) struct TakenSession<'a, S> {
    pub(in crate::sinks) session: S,
    /// The session was opened for this use. An older session can be dead, lead to a former primary,
    /// or know an earlier definition of the table.
    pub(in crate::sinks) is_new: bool,
    idle: MutexGuard<'a, Option<S>>,
}

impl<S: Send> SessionSlot<S> {
    pub(in crate::sinks) fn new(first: S, connect: Box<Connect<S>>) -> Self {
        Self {
            idle: Mutex::new(Some(first)),
            connect,
        }
    }

    /// Takes the idle session, or connects.
    pub(in crate::sinks) async fn take(&self) -> Result<TakenSession<'_, S>, Fault> {
        self.take_from(self.idle.lock().await).await
    }

    /// Takes the idle session, and never connects.
    pub(in crate::sinks) async fn take_idle(&self) -> Option<TakenSession<'_, S>> {
        let mut idle = self.idle.lock().await;
        Some(TakenSession {
            session: idle.take()?,
            is_new: false,
            idle,
        })
    }

    /// Takes the same session again if it `is_usable`, or else a new session. No other use comes
    /// between.
    pub(in crate::sinks) async fn retake<'a>(
        &self,
        mut taken: TakenSession<'a, S>,
        is_usable: bool,
    ) -> Result<TakenSession<'a, S>, Fault> {
        *taken.idle = is_usable.then_some(taken.session);
        self.take_from(taken.idle).await
    }

    /// Takes a session and runs a step that can be repeated. If an older session fails because it
    /// `is_stale`, the step runs once more in a new session. The outer error is that of connecting.
    pub(in crate::sinks) async fn run<'a, T: Send, E: Send>(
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
        mut idle: MutexGuard<'a, Option<S>>,
    ) -> Result<TakenSession<'a, S>, Fault> {
        let is_new = idle.is_none();
        let session = match idle.take() {
            Some(session) => session,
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
    pub(in crate::sinks) fn put_back(self) {
        self.put_back_if(true);
    }

    pub(in crate::sinks) fn put_back_if(mut self, is_usable: bool) {
        *self.idle = is_usable.then_some(self.session);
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
