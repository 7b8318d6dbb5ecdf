//! Gives up the pin at a graceful stop, so that a standby need not wait for `priority_timeout`.
//!
//! `CONSUMER.UNPIN` takes the pin from whoever has it. So jetsink first asks whose it is.

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};
use tracing::{info, warn};

use super::pull::PullSource;
use crate::error::ApiError;

/// The part of the response to `CONSUMER.INFO` that names the pins.
#[derive(Deserialize)]
struct Pins {
    #[serde(default)]
    priority_groups: Vec<Group>,
}

#[derive(Deserialize)]
struct Group {
    pinned_client_id: Option<String>,
}

impl PullSource {
    pub(super) async fn give_up_pin(&mut self) {
        let Some((group, id)) = self.pin.as_mut().and_then(|pin| pin.take()) else {
            return;
        };
        let connection = &self.bound.connection;
        connection.observer.count(&|metrics| metrics.pinned.set(0));
        if !connection.is_connected() {
            return;
        }
        match self.unpin_if_ours(&group, &id).await {
            Ok(true) => info!("unpinned: another daemon can get the messages of the durable now"),
            Ok(false) => {}
            Err(error) => warn!(
                %error,
                "jetsink could not give up the pin, so another daemon takes over only after priority_timeout"
            ),
        }
    }

    async fn unpin_if_ours(&mut self, group: &str, id: &str) -> Result<bool, ApiError> {
        let (api, names) = (&self.bound.connection.api, &self.bound.names);
        let operation = |name| format!("CONSUMER.{name}.{}.{}", names.stream, names.consumer);
        let pins: Pins = api.call(&operation("INFO"), &Value::Null).await?;
        let mut groups = pins.priority_groups.iter();
        if !groups.any(|group| group.pinned_client_id.as_deref() == Some(id)) {
            return Ok(false);
        }
        let request = json!({ "group": group });
        let _: IgnoredAny = api.call(&operation("UNPIN"), &request).await?;
        Ok(true)
    }
}
