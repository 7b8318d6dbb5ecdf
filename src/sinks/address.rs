//! What a changed set-up means for each sink. The matches name every sink, so that a new sink
//! cannot be added without an answer.

use std::path::{Path, PathBuf};

#[cfg(feature = "_url")]
use super::kit::url::UrlSettings;
use super::{Address, SinkTable, SinkType};

impl SinkTable {
    /// Whether another durable would repeat effects that cannot be taken back, such as requests.
    /// The other sinks recognize a stored message, or refuse a second durable.
    pub(crate) const fn has_lasting_effects(&self) -> bool {
        let has_effects = match self.kind {
            SinkType::exec | SinkType::nats => true,
            #[cfg(feature = "http")]
            SinkType::http => true,
            #[cfg(feature = "kafka")]
            SinkType::kafka => true,
            #[cfg(feature = "mqtt")]
            SinkType::mqtt => true,
            SinkType::file | SinkType::files | SinkType::stdout => false,
            #[cfg(feature = "clickhouse")]
            SinkType::clickhouse => false,
            #[cfg(feature = "elasticsearch")]
            SinkType::elasticsearch => false,
            #[cfg(feature = "iceberg")]
            SinkType::iceberg => false,
            #[cfg(feature = "mysql")]
            SinkType::mysql => false,
            #[cfg(feature = "object_store")]
            SinkType::object_store => false,
            #[cfg(feature = "postgres")]
            SinkType::postgres => false,
            #[cfg(feature = "sqlite")]
            SinkType::sqlite => false,
        };
        has_effects && !self.is_absent
    }

    /// The settings in use without which the sink would take the same messages, but store other
    /// fields, use other keys or keep deleted records. A key comes with its value.
    pub(crate) fn decisive_settings(&self) -> Vec<String> {
        let named = |name: &str, is_set: bool| is_set.then(|| name.to_owned());
        let outline = self.chosen().table_outline().unwrap_or_default();
        let mut settings = vec![named("delete_when", outline.has_delete_condition)];
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            settings.push(named("delete_when", self.http.delete_when.is_some()));
            settings.push(named("body", self.http.body.is_some()));
        }
        #[cfg(feature = "elasticsearch")]
        if self.is(SinkType::elasticsearch) {
            let search = &self.elasticsearch;
            settings.push(named("delete_when", search.delete_when.is_some()));
            settings.push(search.id.as_ref().map(|id| format!("id = {id}")));
        }
        #[cfg(feature = "kafka")]
        if self.is(SinkType::kafka) {
            settings.push(self.kafka.key.as_ref().map(|key| format!("key = {key}")));
            settings.push(named("tombstones", self.kafka.tombstones));
            settings.push(named("transactional", self.kafka.transactional));
        }
        #[cfg(feature = "mqtt")]
        settings.push(named("retain", self.is(SinkType::mqtt) && self.mqtt.retain));
        settings.drain(..).flatten().collect()
    }

    /// The variables of a command, which must never be shown.
    pub(crate) fn command_variables(&self) -> Option<String> {
        self.is(SinkType::exec).then(|| self.exec.variables())
    }

    /// The working directory of a command that has a relative file as an argument.
    pub(crate) fn command_directory(&self) -> Option<PathBuf> {
        self.is(SinkType::exec)
            .then(|| self.exec.directory_of_arguments())?
    }

    /// A text that is equal for two spellings of one destination, whatever their login. It has the
    /// path and the query of a webhook, so it must never be shown. `None` if the URL cannot be read.
    pub(crate) fn secret_address(&self) -> Option<String> {
        let shown = || self.chosen().destination();
        let parts = match self.kind {
            SinkType::file => vec![absolute(&self.file.directory)?],
            SinkType::files => vec![absolute(&self.files.directory)?],
            SinkType::exec => self.exec.command.clone(),
            SinkType::nats => vec![shown(), self.nats.subject.to_string()],
            SinkType::stdout => Vec::new(),
            #[cfg(feature = "clickhouse")]
            SinkType::clickhouse => {
                vec![location(&self.clickhouse)?, self.sql_sink()?.table_name()]
            }
            #[cfg(feature = "elasticsearch")]
            SinkType::elasticsearch => {
                let cluster = location(&self.elasticsearch).unwrap_or_else(shown);
                vec![cluster, self.elasticsearch.index.to_string()]
            }
            #[cfg(feature = "http")]
            SinkType::http => {
                let url = url::Url::parse(self.http.current_url().ok()?.expose()).ok()?;
                let query = url.query_pairs();
                let mut parts: Vec<_> = query
                    .map(|(name, value)| format!("{name}={value}"))
                    .collect();
                parts.sort();
                parts.push(location(&self.http)?);
                parts
            }
            #[cfg(feature = "iceberg")]
            SinkType::iceberg => vec![shown()],
            // The brokers of a cluster change, while its topics stay.
            #[cfg(feature = "kafka")]
            SinkType::kafka => vec![self.kafka.topic.to_string()],
            #[cfg(feature = "mqtt")]
            SinkType::mqtt => {
                let topic = self.mqtt.topic.as_ref().map(ToString::to_string);
                vec![location(&self.mqtt)?, topic.unwrap_or_default()]
            }
            #[cfg(feature = "mysql")]
            SinkType::mysql => vec![location(&self.mysql)?, self.sql_sink()?.table_name()],
            #[cfg(feature = "object_store")]
            SinkType::object_store => match &self.object_store.directory {
                Some(directory) => vec![absolute(directory)?],
                // No lock keeps a second job with another format out of a bucket.
                None => vec![
                    location(&self.object_store)?,
                    self.object_store.format_name().to_owned(),
                ],
            },
            #[cfg(feature = "postgres")]
            SinkType::postgres => vec![location(&self.postgres)?, self.sql_sink()?.table_name()],
            #[cfg(feature = "sqlite")]
            SinkType::sqlite => vec![absolute(&self.sqlite.path)?, self.sql_sink()?.table_name()],
        };
        Some(format!("{}\n{}", self.name(), parts.join("\n")))
    }
}

fn absolute(path: &Path) -> Option<String> {
    Address::new(&format!("file:{}", path.display()), "")
        .path()
        .ok()
}

/// The URL of a sink, normalized as for the name of a derived durable.
#[cfg(feature = "_url")]
pub(super) fn location(settings: &impl UrlSettings) -> Option<String> {
    let url = settings.current_url().ok()?;
    Some(match Address::new(url.expose(), "").resolve() {
        Ok((_, destination)) => destination.identity().to_owned(),
        Err(_) => url.to_string(),
    })
}
