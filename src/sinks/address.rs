//! What a changed set-up means for each sink. The matches name every sink, so that a new sink
//! cannot be added without an answer.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

#[cfg(feature = "_url")]
use super::kit::url::UrlSettings;
use super::{Address, SinkTable, SinkType};
use crate::base::value::Url;

impl SinkTable {
    /// Whether another durable would repeat effects that cannot be taken back, such as requests.
    /// The other sinks recognize a stored message, or refuse a second durable.
    pub(crate) const fn has_lasting_effects(&self) -> bool {
        match self.kind {
            SinkType::exec | SinkType::nats => true,
            #[cfg(feature = "http")]
            SinkType::http => true,
            #[cfg(feature = "kafka")]
            SinkType::kafka => true,
            #[cfg(feature = "mqtt")]
            SinkType::mqtt => true,
            SinkType::file | SinkType::files | SinkType::stdout | SinkType::none => false,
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
        }
    }

    /// The settings in use without which the sink would take the same messages, but store other
    /// fields, use other keys or times, or keep deleted records. A key comes with its value.
    pub(crate) fn decisive_settings(&self) -> Vec<String> {
        let named = |name: &str, is_set: bool| is_set.then(|| name.to_owned());
        let outline = self.chosen().table_outline().unwrap_or_default();
        let mut settings = vec![named("delete_when", outline.has_delete_condition)];
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            settings.push(named("delete_when", self.http.delete_when.is_some()));
            settings.push(named("method", self.http.overwrites_keys_of_bucket()));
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
        #[cfg(feature = "mysql")]
        if self.is(SinkType::mysql) {
            settings.push(named("time_zone", self.mysql.has_local_zone()));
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

    /// The names of the variables that a command gets from jetsink's environment.
    pub(crate) fn passed_variables(&self) -> &[String] {
        if self.is(SinkType::exec) {
            return self.exec.passed_variables();
        }
        &[]
    }

    /// Whether the last write wins at one URL for all messages.
    pub(crate) fn updates_fixed_url(&self) -> bool {
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            return self.http.updates_fixed_url();
        }
        false
    }

    /// Whether the user's statements can undo the changes of newer messages.
    pub(crate) fn can_set_rows_back(&self) -> bool {
        let outline = self.chosen().table_outline();
        outline.is_some_and(|outline| outline.can_set_rows_back)
    }

    /// The address of a ledger, or of a destination that has one record for each key. It must never be
    /// shown.
    pub(crate) fn keyed_address(&self) -> Option<String> {
        let sink = self.chosen();
        let ledger = sink.table_outline().and_then(|outline| outline.ledger);
        // A URL or a retained topic has a last value too, but cannot be seen to vanish.
        let has_log = self.url().is_none();
        let is_keyed = sink.record_key().is_some() || (has_log && sink.last_write_wins().is_some());
        let address = self.secret_address()?;
        (is_keyed || ledger.is_some()).then(|| address + &ledger.unwrap_or_default())
    }

    /// What the addresses of all ledgers that jetsink proposes for one table have in common. Their names
    /// differ in a last part, the checksum of their subjects and their kind.
    pub(crate) fn address_of_ledgers(&self) -> Option<String> {
        let ledger = self.chosen().table_outline()?.ledger?;
        let (stem, checksum) = ledger.rsplit_once('_')?;
        let is_checksum = checksum.len() == 8 && u32::from_str_radix(checksum, 16).is_ok();
        let address = self.secret_address().filter(|_| is_checksum)?;
        let database = address.strip_suffix(&self.sql_sink()?.table_name())?;
        Some(format!("{database}{stem}"))
    }

    /// The name of the host in the sink's URL. `None` for an IP address and for `localhost`, which say
    /// where the daemon runs.
    pub(crate) fn host_name(&self) -> Option<String> {
        let url = url::Url::parse(self.url()?.expose()).ok()?;
        let host = url.host_str()?.to_ascii_lowercase();
        let is_address = host.starts_with('[') || host.parse::<IpAddr>().is_ok();
        (!is_address && host != "localhost").then_some(host)
    }

    /// The sink's URL without its login and the options of a driver. It must never be shown.
    pub(crate) fn secret_url(&self) -> Option<String> {
        #[cfg(feature = "http")]
        if self.is(SinkType::http) {
            return self.secret_address();
        }
        Some(identity(&self.url()?))
    }

    /// The [address](Self::secret_address), with one spelling for the loopback host and for
    /// PostgreSQL's default schema.
    pub(crate) fn secret_place(&self) -> Option<String> {
        let address = self.secret_address()?.replace("127.0.0.1", "localhost");
        Some(address.replace("\npublic.", "\n"))
    }

    /// The list of a Kafka sink's brokers, as it is written.
    pub(crate) fn brokers(&self) -> Option<String> {
        #[cfg(feature = "kafka")]
        if self.is(SinkType::kafka) {
            return Some(self.kafka.brokers.clone());
        }
        None
    }

    /// For a bucket, this sink with each format of objects that has another address.
    pub(crate) fn in_other_formats(&self) -> Vec<Self> {
        #[cfg(feature = "object_store")]
        if self.is_bucket() {
            let with = |object_store| Self {
                object_store,
                ..self.clone()
            };
            return self.object_store.in_other_formats().map(with).collect();
        }
        Vec::new()
    }

    /// The [address](Self::secret_address) without the host and the port of the sink's URL.
    pub(crate) fn secret_route(&self) -> Option<String> {
        let url = self.url()?;
        let parsed = url::Url::parse(url.expose()).ok()?;
        Some(
            self.secret_address()?
                .replace(&identity(&url), parsed.path()),
        )
    }

    /// `None` also if the URL cannot be read.
    fn url(&self) -> Option<Url> {
        let url = match self.kind {
            SinkType::exec | SinkType::file | SinkType::files => None,
            SinkType::nats | SinkType::stdout | SinkType::none => None,
            #[cfg(feature = "iceberg")]
            SinkType::iceberg => None,
            #[cfg(feature = "kafka")]
            SinkType::kafka => None,
            #[cfg(feature = "sqlite")]
            SinkType::sqlite => None,
            #[cfg(feature = "clickhouse")]
            SinkType::clickhouse => self.clickhouse.current_url().ok(),
            #[cfg(feature = "elasticsearch")]
            SinkType::elasticsearch => self.elasticsearch.current_url().ok(),
            #[cfg(feature = "http")]
            SinkType::http => self.http.current_url().ok(),
            #[cfg(feature = "mqtt")]
            SinkType::mqtt => self.mqtt.current_url().ok(),
            #[cfg(feature = "mysql")]
            SinkType::mysql => self.mysql.current_url().ok(),
            #[cfg(feature = "object_store")]
            SinkType::object_store => self.object_store.current_url().ok(),
            #[cfg(feature = "postgres")]
            SinkType::postgres => self.postgres.current_url().ok(),
        };
        url.filter(|url: &Url| !url.is_not_set())
    }

    /// A text that is equal for two spellings of one destination, whatever their login. It has the
    /// path and the query of a webhook, so it must never be shown. `None` if the URL cannot be read.
    ///
    /// Durables store its digest, so **it must never change**, not even where it reads like a sentence.
    pub(crate) fn secret_address(&self) -> Option<String> {
        let parts = match self.kind {
            SinkType::file => vec![absolute(&self.file.directory)?],
            SinkType::files => vec![absolute(&self.files.directory)?],
            SinkType::exec => self.exec.command.clone(),
            SinkType::nats => vec![self.nats.frozen_address(), self.nats.subject.to_string()],
            SinkType::stdout | SinkType::none => Vec::new(),
            #[cfg(feature = "clickhouse")]
            SinkType::clickhouse => {
                vec![location(&self.clickhouse)?, self.sql_sink()?.table_name()]
            }
            #[cfg(feature = "elasticsearch")]
            SinkType::elasticsearch => {
                let cluster = location(&self.elasticsearch)
                    .unwrap_or_else(|| self.elasticsearch.frozen_address());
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
            SinkType::iceberg => vec![self.iceberg.frozen_address()],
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
    Some(identity(&settings.current_url().ok()?))
}

fn identity(url: &Url) -> String {
    match Address::new(url.expose(), "").resolve() {
        Ok((_, destination)) => destination.identity().to_owned(),
        Err(_) => url.to_string(),
    }
}
