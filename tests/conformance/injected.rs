//! Makes any sink misbehave, by failing its writes before they reach it.

use std::sync::Arc;
use std::time::Duration;

use jetsink_base::backoff::Rng;
use jetsink_delivery::{BoxFuture, Memory, Sink, SinkProfile, Turn, WriteBatch, WriteReport};
use jetsink_disposition::Fault;
use parking_lot::Mutex;

use super::blame::{Behaviour, Misbehave};

pub(super) struct Injected {
    sink: Arc<dyn Sink>,
    state: Mutex<(Behaviour, Rng)>,
}

impl Injected {
    pub(super) const fn new(sink: Arc<dyn Sink>) -> Self {
        Self {
            sink,
            state: Mutex::new((Behaviour::Works, Rng::seeded(1))),
        }
    }

    fn fault(&self, batch: &WriteBatch) -> Option<Fault> {
        let (behaviour, rng) = &mut *self.state.lock();
        let fails = match *behaviour {
            Behaviour::Works => false,
            Behaviour::FailsFor(bad) => batch
                .envelopes()
                .any(|envelope| envelope.stream_sequence == bad),
            Behaviour::Fails => true,
            Behaviour::FailsAtRandom => rng.below(3) == 0,
            Behaviour::Throttles => return Some(Fault::throttled("injected: busy")),
        };
        fails.then(|| Fault::transient("injected: unknown error"))
    }
}

impl Misbehave for Injected {
    fn behave(&self, behaviour: Behaviour) -> BoxFuture<'_, ()> {
        self.state.lock().0 = behaviour;
        Box::pin(std::future::ready(()))
    }
}

impl Sink for Injected {
    fn profile(&self) -> SinkProfile {
        self.sink.profile()
    }

    fn write<'a>(&'a self, batch: &'a WriteBatch, turn: Turn) -> BoxFuture<'a, WriteReport> {
        match self.fault(batch) {
            Some(fault) => Box::pin(async move {
                turn.wait().await;
                WriteReport::all(batch, &fault)
            }),
            None => self.sink.write(batch, turn),
        }
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), Fault>> {
        self.sink.probe()
    }

    fn close(&self, deadline: Duration) -> BoxFuture<'_, Result<(), Fault>> {
        self.sink.close(deadline)
    }

    fn memory(&self) -> &dyn Memory {
        self.sink.memory()
    }
}
