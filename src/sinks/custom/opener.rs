//! The function with which the embedding program opens its sink, without its types.

use std::marker::PhantomData;
use std::sync::OnceLock;

use futures_util::future::LocalBoxFuture;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::api::{Sink, SinkError};
use super::thread::Write;
use super::typed_settings::{UnfitSettings, read};

/// It belongs to the process, as signals and logs do, so that each command and each reload finds it.
static OPENER: OnceLock<Box<dyn Opener>> = OnceLock::new();

/// Makes `open` the way to open `[sink.custom]`, unless the process has one already.
pub fn register<Settings: DeserializeOwned + 'static, S: Sink>(
    open: impl AsyncFn(Settings) -> Result<S, SinkError> + Send + Sync + 'static,
) {
    OPENER.get_or_init(|| Box::new(Function(open, PhantomData)));
}

/// `None` in the stock program.
pub(super) fn registered() -> Option<&'static dyn Opener> {
    OPENER.get().map(Box::as_ref)
}

pub(super) trait Opener: Send + Sync {
    fn check(&self, settings: &Value) -> Result<(), UnfitSettings>;

    /// Opens the sink, tells the result, and then gives it each write.
    fn serve(
        &self,
        settings: Value,
        opened: oneshot::Sender<Result<(), SinkError>>,
        writes: mpsc::Receiver<Write>,
    ) -> LocalBoxFuture<'_, ()>;
}

pub(super) struct Function<F, Settings>(pub(super) F, pub(super) PhantomData<fn(Settings)>);

impl<F, Settings, S> Opener for Function<F, Settings>
where
    F: AsyncFn(Settings) -> Result<S, SinkError> + Send + Sync,
    Settings: DeserializeOwned,
    S: Sink,
{
    fn check(&self, settings: &Value) -> Result<(), UnfitSettings> {
        read::<Settings>(settings.clone()).map(drop)
    }

    fn serve(
        &self,
        settings: Value,
        opened: oneshot::Sender<Result<(), SinkError>>,
        mut writes: mpsc::Receiver<Write>,
    ) -> LocalBoxFuture<'_, ()> {
        Box::pin(async move {
            let opening = async { self.0(read(settings)?).await };
            let mut sink = match opening.await {
                Ok(sink) => sink,
                Err(error) => return drop(opened.send(Err(error))),
            };
            drop(opened.send(Ok(())));
            while let Some(Write { messages, done }) = writes.recv().await {
                let written = sink.write(&messages).await;
                drop(done.send((messages, written)));
            }
        })
    }
}
