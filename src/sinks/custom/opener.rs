//! The function with which the embedding program opens its sink, without its types.

use std::marker::PhantomData;
use std::sync::OnceLock;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::api::{Message, Sink, SinkError};
use crate::delivery::BoxFuture;

/// It belongs to the process, as signals and logs do, so that each command and each reload finds it.
static OPENER: OnceLock<Box<dyn Opener>> = OnceLock::new();

/// Makes `open` the way to open `[sink.custom]`, unless the process has one already.
pub(crate) fn register<Settings, S, Opening>(
    open: impl Fn(Settings) -> Opening + Send + Sync + 'static,
) where
    Settings: DeserializeOwned + 'static,
    S: Sink,
    Opening: Future<Output = Result<S, SinkError>> + Send + 'static,
{
    OPENER.get_or_init(|| Box::new(Function(open, PhantomData)));
}

/// `None` in the stock program.
pub(super) fn registered() -> Option<&'static dyn Opener> {
    OPENER.get().map(Box::as_ref)
}

pub(super) trait Opener: Send + Sync {
    fn check(&self, settings: &Value) -> Result<(), UnfitSettings>;

    fn open(&self, settings: &Value) -> BoxFuture<'static, Result<Box<dyn OpenSink>, SinkError>>;
}

pub(super) trait OpenSink: Send {
    fn write<'a>(&'a mut self, messages: &'a [Message<'a>])
    -> BoxFuture<'a, Result<(), SinkError>>;
}

impl<S: Sink> OpenSink for S {
    fn write<'a>(
        &'a mut self,
        messages: &'a [Message<'a>],
    ) -> BoxFuture<'a, Result<(), SinkError>> {
        Box::pin(Sink::write(self, messages))
    }
}

/// `[sink.custom]` does not fit the program's type. It quotes no value.
#[derive(Debug, thiserror::Error)]
#[error("{cause}")]
pub(super) struct UnfitSettings {
    /// The key in `[sink.custom]`; `None` for the whole table.
    pub(super) key: Option<String>,
    pub(super) cause: String,
}

struct Function<F, Settings>(F, PhantomData<fn(Settings)>);

impl<F, Settings, S, Opening> Opener for Function<F, Settings>
where
    F: Fn(Settings) -> Opening + Send + Sync,
    Settings: DeserializeOwned,
    S: Sink,
    Opening: Future<Output = Result<S, SinkError>> + Send + 'static,
{
    fn check(&self, settings: &Value) -> Result<(), UnfitSettings> {
        read::<Settings>(settings).map(drop)
    }

    fn open(&self, settings: &Value) -> BoxFuture<'static, Result<Box<dyn OpenSink>, SinkError>> {
        let opening = read(settings).map(&self.0);
        Box::pin(async move { Ok(Box::new(opening?.await?) as _) })
    }
}

fn read<Settings: DeserializeOwned>(settings: &Value) -> Result<Settings, UnfitSettings> {
    serde_path_to_error::deserialize(settings).map_err(|error| {
        let key = error.path().iter().next().map(ToString::to_string);
        // serde's other messages can quote the value.
        let text = error.into_inner().to_string();
        let names_only_keys =
            text.starts_with("missing field") || text.starts_with("unknown field");
        let cause = if names_only_keys {
            text
        } else {
            "has a value of the wrong type or form".to_owned()
        };
        UnfitSettings { key, cause }
    })
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::json;

    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Port {
        port: u16,
    }

    #[test]
    fn unfit_settings_name_their_key_and_no_value() {
        assert_eq!(read::<Port>(&json!({ "port": 1 })).unwrap().port, 1);
        for (settings, key, cause) in [
            (json!({}), None, "missing field `port`"),
            (json!({ "prot": "CANARY" }), Some("prot"), "unknown field"),
            (json!({ "port": "CANARY" }), Some("port"), "wrong type"),
        ] {
            let error = read::<Port>(&settings).unwrap_err();
            assert_eq!(error.key.as_deref(), key);
            assert!(
                error.cause.contains(cause) && !error.cause.contains("CANARY"),
                "{error}"
            );
        }
    }
}
