//! Opens connections, and finds the version of MQTT that the broker speaks.

use std::time::Duration;

use jetsink_diagnostics::Detail;
use jetsink_message::envelope::SourceNames;
use jetsink_sinks_contract::url::UrlSettings as _;
use tokio::time::timeout;

use super::error::LinkError;
use super::link::Link;
use super::packet::Protocol;
use super::reason::Reason;
use super::settings::{MqttSettings, MqttVersion};

/// The deadline of one attempt to connect.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Connects to one broker with one client id.
pub(super) struct Connector {
    settings: MqttSettings,
    client_id: String,
}

impl Connector {
    pub(super) fn new(settings: &MqttSettings, source: &SourceNames) -> Self {
        Self {
            settings: settings.clone(),
            client_id: settings.client_id.replace("{durable}", &source.consumer),
        }
    }

    pub(super) const fn settings(&self) -> &MqttSettings {
        &self.settings
    }

    pub(super) fn client_id(&self) -> &str {
        &self.client_id
    }

    /// Tries MQTT 5 first, unless the version is configured or the broker spoke `previous` on the last connection.
    pub(super) async fn connect(&self, previous: Option<Protocol>) -> Result<Link, LinkError> {
        let known = match self.settings.version {
            MqttVersion::Auto => previous,
            MqttVersion::V5 => Some(Protocol::V5),
            MqttVersion::V311 => Some(Protocol::V311),
        };
        let first = self.open(known.unwrap_or(Protocol::V5)).await;
        let Err(error) = &first else { return first };
        let was_cut_off = matches!(error, LinkError::NoConnack(_));
        if !was_cut_off && error.refusal() != Some(Reason::UNSUPPORTED_VERSION) {
            return first;
        }
        // With a known version this is a second try: nats-server hangs up on a client that comes back too soon.
        let second = self.open(known.unwrap_or(Protocol::V311)).await?;
        if was_cut_off && known.is_none() {
            // A broker that was just starting hung up as well, and speaks MQTT 5.
            return Ok(self.open(Protocol::V5).await.unwrap_or(second));
        }
        Ok(second)
    }

    async fn open(&self, protocol: Protocol) -> Result<Link, LinkError> {
        let opening = Box::pin(Link::open(&self.settings, protocol, &self.client_id));
        timeout(CONNECT_TIMEOUT, opening)
            .await
            .unwrap_or(Err(LinkError::Timeout(CONNECT_TIMEOUT)))
    }

    /// A failure to connect, for the log and readiness.
    pub(super) fn describe(&self, error: &LinkError) -> Detail {
        let text = format!("no connection to {}: {error}", self.settings.shown_url());
        if error.refusal() != Some(Reason::CLIENT_ID_INVALID) {
            return Detail::new(text, error.known_cause());
        }
        let dots = if self.client_id.contains('.') {
            ", and nats-server refuses ids that contain dots"
        } else {
            ""
        };
        format!("{text}. The client id is {:?}{dots}", self.client_id).into()
    }
}
