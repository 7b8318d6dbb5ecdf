//! What identifies a destination. Durables store digests of these texts, so **they must never change**,
//! not even where they read like a sentence. They can have secrets, and must never be shown.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use jetsink_base::value::Url;

use super::facts::{FactsContext, SinkFacts};
use super::{Address, DestinationName};
use crate::url::UrlSettings;

/// Is equal for two spellings of one destination, whatever their login.
pub struct SinkAddress {
    sink: &'static str,
    /// `None` if the URL cannot be read.
    parts: Option<Vec<String>>,
    /// The part that names the table or the topic, whatever its server.
    within: String,
    /// The name in an acceptance. It is no part of the digests.
    pub name: DestinationName,
    /// Whether the sink has the setting `url`.
    pub has_url: bool,
    url: Option<Url>,
    /// The URL as [`FactsContext::url_identity`] gives it.
    url_identity: Option<String>,
    /// Only the sink knows where it writes, so equal addresses prove nothing.
    pub is_unknown: bool,
}

impl SinkAddress {
    /// An address without a URL.
    pub fn new(sink: &'static str, parts: Vec<String>) -> Self {
        Self {
            sink,
            parts: Some(parts),
            within: String::new(),
            name: DestinationName::new(sink, ""),
            has_url: false,
            url: None,
            url_identity: None,
            is_unknown: false,
        }
    }

    /// Says at which `server` the destination is, and what names it `within` that.
    pub fn at(self, server: &str, within: String) -> Self {
        Self {
            name: DestinationName::new(server, &within),
            within,
            ..self
        }
    }

    pub fn named(self, name: Option<DestinationName>) -> Self {
        Self {
            name: name.unwrap_or(self.name),
            ..self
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
        let written = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
        let written: PathBuf = written.components().collect();
        let within = rest.clone().unwrap_or_default();
        Self {
            parts: resolved(path).map(|path| [path].into_iter().chain(rest).collect()),
            ..Self::new(sink, Vec::new()).at(&written.to_string_lossy(), within)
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
        let name = url.as_ref();
        let name = name.and_then(|url| DestinationName::of_url(url, &rest));
        Self {
            parts: url.as_ref().map(|url| vec![identity(url), rest.clone()]),
            has_url: true,
            url_identity: url.as_ref().filter(|url| !url.is_not_set()).map(identity),
            url: url.filter(|url| !url.is_not_set()),
            ..Self::new(sink, Vec::new()).at(sink, rest).named(name)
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
            parts: url.as_ref().and_then(parts_of),
            ..Self::of_server(sink, settings, String::new(), pipeline)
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
        let url = url::Url::parse(self.url.as_ref()?.expose()).ok()?;
        Some(
            self.whole()?
                .replace(self.url_identity.as_ref()?, url.path()),
        )
    }

    /// Without the server.
    pub fn within(&self) -> String {
        format!("{}\n{}", self.sink, self.within).replace("\npublic.", "\n")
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
        self.url_identity.clone()
    }
}

fn resolved(path: &Path) -> Option<String> {
    let address = format!("file:{}", path.display());
    Address::new(&address, "").path().ok()
}

impl SinkFacts {
    /// The local directory or file, with its links resolved.
    pub fn resolved_path(&self) -> Option<String> {
        resolved(self.kind.local_path()?)
    }

    pub fn address_of_ledger(&self) -> Option<String> {
        Some(self.address.whole()? + self.ledger.as_ref()?)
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
