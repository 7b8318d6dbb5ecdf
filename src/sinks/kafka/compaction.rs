//! Tells a redrive which records replace each other in a compacted topic.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use jetsink_delivery::BoxFuture;
use jetsink_message::record::{Record, Template};
use jetsink_sinks_contract::LastWriteWins;

use super::clients::{CLOSE_TIMEOUT, Clients, REQUEST_TIMEOUT, off_runtime};
use super::limits::TopicConfig;
use super::record::Encoder;
use super::settings::KafkaSettings;

pub(super) struct Compaction {
    encoder: Encoder,
    settings: KafkaSettings,
    /// Created at the first request, because the clients need a runtime.
    clients: OnceLock<Arc<Clients>>,
    may_be_compacted: HashMap<Arc<str>, bool>,
}

impl Compaction {
    pub(super) fn new(settings: &KafkaSettings) -> Self {
        Self {
            encoder: Encoder::new(settings),
            settings: settings.clone(),
            clients: OnceLock::new(),
            may_be_compacted: HashMap::new(),
        }
    }

    async fn read_config(&self, topic: Arc<str>) -> Option<TopicConfig> {
        let clients = self
            .clients
            .get_or_init(|| Arc::new(Clients::new(&self.settings)));
        let for_thread = Arc::clone(clients);
        let configs = off_runtime(move || {
            TopicConfig::read(&for_thread, std::iter::once(&*topic), REQUEST_TIMEOUT)
        })
        .await;
        clients.wait_until_destroyed(CLOSE_TIMEOUT).await;
        configs
            .ok()?
            .into_values()
            .find(|config| !config.is_empty())
    }
}

impl LastWriteWins for Compaction {
    fn target(&self, record: &Record) -> Option<u64> {
        self.encoder.order_key(record)
    }

    fn follows_from_subject(&self) -> bool {
        let settings = &self.settings;
        settings.topic.follows_from_subject()
            && settings
                .key
                .as_ref()
                .is_none_or(Template::follows_from_subject)
    }

    /// A topic whose settings cannot be read counts as compacted.
    fn applies_to<'a>(&'a mut self, record: &'a Record) -> BoxFuture<'a, bool> {
        Box::pin(async move {
            let Ok(route) = self.encoder.route(record) else {
                return false;
            };
            if let Some(known) = self.may_be_compacted.get(&route.topic) {
                return *known;
            }
            let config = self.read_config(Arc::clone(&route.topic)).await;
            let may_be_compacted = config.is_none_or(|config| config.is_compacted());
            self.may_be_compacted.insert(route.topic, may_be_compacted);
            may_be_compacted
        })
    }
}
