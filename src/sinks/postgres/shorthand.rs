//! `--to postgres://USER@HOST/DATABASE`.

use jetsink_base::value::{InvalidValue, PostgresUrl};
use jetsink_sinks_contract::{Address, Destination, Forms, Shorthand};
use percent_encoding::percent_decode_str;

use super::settings::PostgresSettings;

/// The options of a URL that can lead to another table.
const LOCATION_OPTIONS: [&str; 5] = ["host", "hostaddr", "port", "dbname", "options"];

impl Shorthand for PostgresSettings {
    fn forms(&self) -> Forms {
        Forms::new("postgres://USER@HOST/DATABASE", &["postgres", "postgresql"])
    }

    fn read(&self, address: &Address<'_>) -> Result<Destination, InvalidValue> {
        let url = PostgresUrl::split(address.text).ok_or_else(|| {
            InvalidValue::new(
                "is not a URL of PostgreSQL",
                "write it like postgres://user@host:5432/database",
            )
        })?;
        let destination = Destination::new(format!("{}\n{}", identity(url), address.table))
            .with("url", address.text)
            .with("table", address.table);
        let has_password = url.user_info != user(url) || options(url).any(is_password);
        Ok(if has_password {
            destination.with_password_in("PGPASSWORD", without_password(url))
        } else {
            destination
        })
    }
}

/// A text that is equal for URLs of the same database, whatever their password or order of hosts.
fn identity(url: PostgresUrl<'_>) -> String {
    let hosts = url.hosts.split(',');
    let hosts = hosts.map(|host| host.trim_end_matches(":5432").to_lowercase());
    let locating = options(url).filter(|option| LOCATION_OPTIONS.contains(&name(option).as_str()));
    let mut parts: Vec<_> = hosts.chain(locating.map(str::to_owned)).collect();
    parts.sort();
    // Without a database, PostgreSQL takes the one that is named like the user.
    let database = match url.database {
        "" => user(url).unwrap_or_default(),
        database => database,
    };
    format!("{}/{database}", parts.join(","))
}

fn without_password(url: PostgresUrl<'_>) -> String {
    let user = user(url).map(|user| format!("{user}@")).unwrap_or_default();
    let options: Vec<_> = options(url).filter(|option| !is_password(option)).collect();
    let mut text = format!("postgres://{user}{}/{}", url.hosts, url.database);
    if !options.is_empty() {
        text.push('?');
        text.push_str(&options.join("&"));
    }
    text
}

fn user(url: PostgresUrl<'_>) -> Option<&str> {
    url.user_info?.split(':').next()
}

fn options(url: PostgresUrl<'_>) -> impl Iterator<Item = &str> {
    url.query.split('&').filter(|option| !option.is_empty())
}

fn name(option: &str) -> String {
    let name = option.split('=').next().unwrap_or_default();
    percent_decode_str(name).decode_utf8_lossy().into_owned()
}

fn is_password(option: &str) -> bool {
    name(option) == "password"
}
