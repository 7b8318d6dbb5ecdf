//! `--to elasticsearch://USER@HOST/INDEX`.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};
use url::Url;

use super::settings::ElasticsearchSettings;

const DEFAULT_PORT: u16 = 9200;

impl Shorthand for ElasticsearchSettings {
    fn forms(&self) -> Forms {
        Forms {
            own_part_keys: &["index"],
            has_documents: true,
            ..Forms::new(
                "elasticsearch://USER@HOST/INDEX (elasticsearch+https:// for TLS)",
                &[
                    "elasticsearch",
                    "elasticsearch+http",
                    "elasticsearch+https",
                    "opensearch",
                    "opensearch+http",
                    "opensearch+https",
                ],
            )
        }
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let (mut url, index) = url_and_index(address).ok_or_else(|| {
        InvalidValue::new(
            "is not a URL of Elasticsearch or OpenSearch",
            "write it like elasticsearch://user@host:9200/index, without a query; in a password, \
             write / as %2F, ? as %3F and # as %23",
        )
    })?;
        let identity = format!(
            "{}:{}\n{index}",
            url.host_str().unwrap_or_default(),
            url.port_or_known_default().unwrap_or_default(),
        );
        let destination = Destination::new(identity)
            .with("url", url.as_str())
            .with("index", index)
            .with("search", "payload")
            .reached_by(address, &url);
        if url.password().is_some() && url.set_password(None).is_ok() {
            return Ok(destination.with_password_in("ELASTICSEARCH_PASSWORD", url.into()));
        }
        Ok(destination)
    }
}

/// The index is taken as it is written, since a template is no valid path of a URL.
fn url_and_index(address: &Address<'_>) -> Option<(Url, String)> {
    let rest = address.rest();
    let (authority, index) = rest.split_once('/').unwrap_or((rest, ""));
    let index = index.trim_end_matches('/');
    if index.contains(['/', '@']) || rest.contains(['?', '#']) {
        return None;
    }
    let (scheme, _) = address.text.split_once(':')?;
    // This scheme has no default port, so that a written 80 or 443 is not lost.
    let port = Url::parse(&format!("{scheme}://{authority}")).ok()?.port();
    let scheme = if scheme.ends_with("+https") {
        "https"
    } else {
        "http"
    };
    let mut url = Url::parse(&format!("{scheme}://{authority}")).ok()?;
    url.set_port(port.or(Some(DEFAULT_PORT))).ok()?;
    let index = match index {
        "" => address.table.to_lowercase(),
        index => index.to_owned(),
    };
    Some((url, index))
}
