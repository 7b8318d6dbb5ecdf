//! `--to mysql://USER@HOST/DATABASE`.

use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};
use jetsink_sinks_kit::tls::TlsFiles;
use url::Url;

use super::server::{SCHEMES, Server};
use super::settings::MysqlSettings;

impl Shorthand for MysqlSettings {
    fn forms(&self) -> Forms {
        Forms::new("mysql://USER@HOST/DATABASE", SCHEMES)
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let server = Server::parse(address.text, &TlsFiles::default())?;
        let location = server
            .socket
            .unwrap_or_else(|| format!("{}:{}", server.host, server.port));
        let identity = format!("{location}/{}\n{}", server.database, address.table);
        let destination = Destination::new(identity)
            .with("url", address.text)
            .with("table", address.table);
        if server.password.is_some()
            && let Ok(mut url) = Url::parse(address.text)
            && url.set_password(None).is_ok()
        {
            return Ok(destination.with_password_in("MYSQL_PWD", url.into()));
        }
        Ok(destination)
    }
}
