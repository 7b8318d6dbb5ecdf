//! The password that `psql` would use, for settings that name none: `PGPASSWORD`, or a line of
//! `PGPASSFILE` or `~/.pgpass`.

use std::path::PathBuf;

use jetsink_base::input::Input;
use jetsink_base::variable;
use tokio_postgres::Config;
use tokio_postgres::config::Host;
use zeroize::Zeroizing;

use super::server::Endpoint;

/// A file that cannot be read gives no password: the server may need none, and otherwise its
/// refusal says so.
pub(super) fn of_environment(config: &Config, endpoint: &Endpoint) -> Option<Zeroizing<String>> {
    if let Some(password) = variable::read("PGPASSWORD") {
        return Some(password.into());
    }
    let path = PathBuf::from(
        variable::read("PGPASSFILE")
            .as_deref()
            .unwrap_or("~/.pgpass"),
    );
    let file = Input::File(&jetsink_base::input::expand_home(&path))
        .secret()
        .ok()?;
    let host = match &endpoint.host {
        Host::Tcp(name) => name,
        Host::Unix(_) => "localhost",
    };
    let user = config.get_user().unwrap_or_default();
    find(
        &file,
        [
            host,
            &endpoint.port.to_string(),
            config.get_dbname().unwrap_or(user),
            user,
        ],
    )
}

/// The password of the first line `host:port:database:user:password` that matches. `*` matches
/// anything.
fn find(file: &str, wanted: [&str; 4]) -> Option<Zeroizing<String>> {
    file.lines()
        .filter(|line| !line.starts_with('#'))
        .find_map(|line| {
            let mut fields = fields(line).into_iter();
            let matches = wanted.iter().all(|value| {
                fields
                    .next()
                    .is_some_and(|field| *field == "*" || *field == *value)
            });
            fields.next().filter(|_| matches)
        })
}

/// Splits a line at its colons. A backslash escapes the next character.
fn fields(line: &str) -> Vec<Zeroizing<String>> {
    let (mut fields, mut field) = (Vec::new(), Zeroizing::new(String::new()));
    let mut characters = line.chars();
    while let Some(character) = characters.next() {
        match character {
            ':' => fields.push(std::mem::take(&mut field)),
            '\\' => field.push(characters.next().unwrap_or(character)),
            _ => field.push(character),
        }
    }
    fields.push(field);
    fields
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_matching_line_gives_the_password() {
        let file = "#db:*:*:*:comment\ndb:5433:*:me:other port\n\\:\\:1:*:*:*:six\ndb:*:app:me:a\\:b\\\\c\n*:*:*:me:any\nshort:line";
        let password =
            |host, user| find(file, [host, "5432", "app", user]).map(|found| found.to_string());
        assert_eq!(password("db", "me").as_deref(), Some("a:b\\c"));
        assert_eq!(password("::1", "you").as_deref(), Some("six"));
        assert_eq!(password("db2", "me").as_deref(), Some("any"));
        assert_eq!(password("db", "you"), None);
    }
}
