//! `--to clickhouse://USER@HOST/DATABASE`: the server's HTTP interface.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};
use url::Url;

use super::settings::ClickhouseSettings;

impl Shorthand for ClickhouseSettings {
    fn forms(&self) -> Forms {
        Forms::new(
            "clickhouse://USER@HOST/DATABASE (clickhouses:// for TLS)",
            &[
                "clickhouse",
                "clickhouses",
                "clickhouse+http",
                "clickhouse+https",
            ],
        )
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let mut url = http_url(address).ok_or_else(|| {
        InvalidValue::new(
            "is not a URL of ClickHouse",
            "write it like clickhouse://user@host:8123/database, without a query; in a password, \
             write / as %2F, ? as %3F and # as %23",
        )
    })?;
        let identity = format!(
            "{}:{}?{}\n{}",
            url.host_str().unwrap_or_default(),
            url.port_or_known_default().unwrap_or_default(),
            url.query().unwrap_or_default(),
            address.table
        );
        let destination = Destination::new(identity)
            .with("url", url.as_str())
            .with("table", address.table)
            .reached_by(address, &url);
        if url.password().is_some() && url.set_password(None).is_ok() {
            return Ok(destination.with_password_in("CLICKHOUSE_PASSWORD", url.into()));
        }
        Ok(destination)
    }
}

/// The URL as the sink takes it: with its port, and with the database in the query.
fn http_url(address: &Address<'_>) -> Option<Url> {
    let written = Url::parse(address.text).ok()?;
    let (scheme, usual_port) = match written.scheme() {
        "clickhouses" | "clickhouse+https" => ("https", 8443),
        _ => ("http", 8123),
    };
    let database = written.path().trim_matches('/');
    if database.contains(['/', '@']) || address.text.contains(['?', '#']) {
        return None;
    }
    let mut url = Url::parse(&format!("{scheme}://{}", written.authority())).ok()?;
    url.set_port(written.port().or(Some(usual_port))).ok()?;
    if !database.is_empty() {
        url.set_query(Some(&format!("database={database}")));
    }
    Some(url)
}
