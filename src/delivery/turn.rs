//! Turns decide the order in which the sink stores batches. It can encode them in another order.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

/// The order in which the sink stores records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// The order of the stream, for the first try of each record.
    #[default]
    Stream,
    /// The order of the stream within each subject. Subjects are written side by side.
    Subject,
    /// No order. Batches are written side by side.
    Any,
}

/// A place in the queue. The sink awaits it before it stores anything.
#[derive(Debug)]
#[must_use = "a turn that is not awaited breaks the order of writes"]
pub struct Turn(Option<oneshot::Receiver<()>>);

impl Turn {
    /// A turn that needs no waiting: for retries, and for orders that allow it.
    pub const fn now() -> Self {
        Self(None)
    }

    /// A turn that comes when the returned guard is dropped.
    pub fn guarded() -> (Self, TurnOver) {
        let (sender, receiver) = oneshot::channel();
        (Self(Some(receiver)), TurnOver(sender))
    }

    /// Waits until all earlier batches have ended their first try.
    pub async fn wait(self) {
        if let Some(before) = self.0 {
            // The earlier batch drops its sender when its first try has ended.
            let _ended = before.await;
        }
    }
}

/// A batch holds this during its first try. Dropping it starts the turn of the next batch.
#[derive(Debug)]
pub struct TurnOver(#[expect(dead_code, reason = "its drop is the signal")] oneshot::Sender<()>);

/// Hands out turns in the order of the calls.
#[derive(Debug, Default)]
pub struct TurnQueue {
    last: Option<oneshot::Receiver<()>>,
}

impl TurnQueue {
    /// The next turn, and the guard that ends it when it is dropped.
    pub fn take(&mut self) -> (Turn, TurnOver) {
        let (sender, receiver) = oneshot::channel();
        (Turn(self.last.replace(receiver)), TurnOver(sender))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_turn_comes_when_the_one_before_is_over() {
        let mut queue = TurnQueue::default();
        let (first, first_over) = queue.take();
        let (second, _second_over) = queue.take();
        first.wait().await;
        let mut second = std::pin::pin!(second.wait());
        assert!(futures_util::poll!(second.as_mut()).is_pending());
        drop(first_over);
        second.await;
    }
}
