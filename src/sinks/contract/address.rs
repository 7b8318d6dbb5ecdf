//! What identifies a destination. Durables store digests of these texts, so **they must never change**,
//! not even where they read like a sentence. They can have secrets, and must never be shown.

use std::net::IpAddr;
use std::path::Path;

use jetsink_base::value::Url;

use super::Address;
use super::facts::{FactsContext, LateWrite, SinkFacts};
use crate::url::UrlSettings;

/// Is equal for two spellings of one destination, whatever their login.
pub struct SinkAddress {
    sink: &'static str,
    /// `None` if the URL cannot be read.
    parts: Option<Vec<String>>,
    url: Option<Url>,
    /// The URL as [`FactsContext::url_identity`] gives it.
    url_identity: Option<String>,
    /// The URL's query chooses the destination, as that of a webhook does.
    counts_query: bool,
    /// Only the sink knows where it writes, so equal addresses prove nothing.
    pub is_unknown: bool,
}

impl SinkAddress {
    /// An address without a URL.
    pub const fn new(sink: &'static str, parts: Vec<String>) -> Self {
        Self {
            sink,
            parts: Some(parts),
            url: None,
            url_identity: None,
            counts_query: false,
            is_unknown: false,
        }
    }

    pub fn unknown(sink: &'static str) -> Self {
        Self {
            is_unknown: true,
            ..Self::new(sink, Vec::new())
        }
    }

    /// A local path, and what names the destination there.
    pub fn of_path(sink: &'static str, path: &Path, rest: Option<String>) -> Self {
        let absolute = Address::new(&format!("file:{}", path.display()), "").path();
        Self {
            parts: absolute
                .ok()
                .map(|path| [path].into_iter().chain(rest).collect()),
            ..Self::new(sink, Vec::new())
        }
    }

    /// The URL of these settings, and what names the destination there.
    pub fn of_server(
        sink: &'static str,
        settings: &impl UrlSettings,
        rest: String,
        pipeline: &FactsContext<'_>,
    ) -> Self {
        let identity = pipeline.url_identity;
        let url = settings.current_url().ok();
        Self {
            sink,
            parts: url.as_ref().map(|url| vec![identity(url), rest]),
            url_identity: url.as_ref().filter(|url| !url.is_not_set()).map(identity),
            url: url.filter(|url| !url.is_not_set()),
            counts_query: false,
            is_unknown: false,
        }
    }

    /// The URL of these settings with its query.
    pub fn of_endpoint(
        sink: &'static str,
        settings: &impl UrlSettings,
        pipeline: &FactsContext<'_>,
    ) -> Self {
        let identity = pipeline.url_identity;
        let url = settings.current_url().ok();
        let parts_of = |url: &Url| {
            let parsed = url::Url::parse(url.expose()).ok()?;
            let query = parsed.query_pairs();
            let mut parts = Vec::from_iter(query.map(|(name, value)| format!("{name}={value}")));
            parts.sort();
            parts.push(identity(url));
            Some(parts)
        };
        Self {
            sink,
            parts: url.as_ref().and_then(parts_of),
            url_identity: url.as_ref().filter(|url| !url.is_not_set()).map(identity),
            url: url.filter(|url| !url.is_not_set()),
            counts_query: true,
            is_unknown: false,
        }
    }

    /// Gives an address whose URL cannot be read these parts.
    pub fn or_else(mut self, parts: Vec<String>) -> Self {
        self.parts.get_or_insert(parts);
        self
    }

    pub fn whole(&self) -> Option<String> {
        Some(format!(
            "{}\n{}",
            self.sink,
            self.parts.as_ref()?.join("\n")
        ))
    }

    /// With one spelling for the loopback host and for PostgreSQL's default schema.
    pub fn place(&self) -> Option<String> {
        let address = self.whole()?.replace("127.0.0.1", "localhost");
        Some(address.replace("\npublic.", "\n"))
    }

    /// Without the host and the port of the URL.
    pub fn route(&self) -> Option<String> {
        let url = self.url.as_ref()?;
        let parsed = url::Url::parse(url.expose()).ok()?;
        Some(
            self.whole()?
                .replace(self.url_identity.as_ref()?, parsed.path()),
        )
    }

    /// The name of the host in the URL. `None` for an IP address and for `localhost`, which say where
    /// the daemon runs.
    pub fn host_name(&self) -> Option<String> {
        let url = url::Url::parse(self.url.as_ref()?.expose()).ok()?;
        let host = url.host_str()?.to_ascii_lowercase();
        let is_address = host.starts_with('[') || host.parse::<IpAddr>().is_ok();
        (!is_address && host != "localhost").then_some(host)
    }

    /// The URL without its login and the options of a driver.
    pub fn url(&self) -> Option<String> {
        if self.counts_query {
            return self.whole();
        }
        self.url_identity.clone()
    }
}

impl SinkFacts {
    /// The address of a ledger, or of a destination that has one record for each key.
    pub fn keyed_address(&self) -> Option<String> {
        // A URL or a retained topic has a last value too, but cannot be seen to vanish.
        let has_log = self.address.url.is_none();
        let is_keyed =
            self.key.is_some() || (has_log && self.late_write == LateWrite::ReplacesTarget);
        let address = self.address.whole()?;
        (is_keyed || self.has_ledger())
            .then(|| address + self.ledger.as_deref().unwrap_or_default())
    }

    /// What the addresses of all ledgers that jetsink proposes for one table have in common. Their names
    /// differ in a last part, the checksum of their subjects and their kind.
    pub fn address_of_ledgers(&self) -> Option<String> {
        let (stem, checksum) = self.ledger.as_ref()?.rsplit_once('_')?;
        let is_checksum = checksum.len() == 8 && u32::from_str_radix(checksum, 16).is_ok();
        let address = self.address.whole().filter(|_| is_checksum)?;
        let table = self.address.parts.as_ref()?.last()?;
        Some(format!("{}{stem}", address.strip_suffix(table)?))
    }
}
