//! The URLs of PostgreSQL. The `url` crate refuses valid ones: with several hosts, with a user but no host, or with a `/` in the
//! password. So jetsink splits them itself, and the crate parses each host.

use super::{Shown, address, may_be_credentials};
use crate::secret::REDACTED;

/// The parts of `postgres://user:password@host,host/database?query`, as they are written.
#[derive(Clone, Copy)]
pub struct PostgresUrl<'url> {
    pub user_info: Option<&'url str>,
    pub hosts: &'url str,
    pub database: &'url str,
    pub query: &'url str,
}

impl<'url> PostgresUrl<'url> {
    /// `None` for another scheme.
    pub fn split(text: &'url str) -> Option<Self> {
        let rest = text
            .strip_prefix("postgres://")
            .or_else(|| text.strip_prefix("postgresql://"))?;
        let (user_info, rest) =
            split_user_info(rest).map_or((None, rest), |(info, rest)| (Some(info), rest));
        let (location, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (hosts, database) = location.split_once('/').unwrap_or((location, ""));
        Some(Self {
            user_info,
            hosts,
            database,
            query,
        })
    }

    pub(super) fn shown(self) -> Option<Shown<'url>> {
        let Self {
            user_info,
            hosts,
            database,
            query,
        } = self;
        let address = addresses(hosts)?;
        let has_later_at = database.contains('@') || query.contains('@');
        // User information with these signs can as well be a mistyped URL with an `@` in its query.
        if user_info.is_some_and(|info| info.contains(['/', '?']))
            || (has_later_at && may_be_credentials(&address, user_info.is_some()))
        {
            return None;
        }
        let is_name = database
            .chars()
            .all(|sign| sign.is_alphanumeric() || "-._%$".contains(sign));
        let path = if is_name { database } else { REDACTED };
        Some(Shown {
            has_user_info: user_info.is_some(),
            address,
            path,
            has_query: !query.is_empty(),
        })
    }
}

/// The user information, and what follows its `@`.
fn split_user_info(text: &str) -> Option<(&str, &str)> {
    let (before, after) = text.split_once('@')?;
    let is_in_query = before.split_once('?').is_some_and(|(location, query)| {
        query.contains('=') && location.split('/').next().and_then(addresses).is_some()
    });
    if is_in_query {
        return None;
    }
    // No host has an `@`, so a further one belongs to the password.
    let authority_end = before.len() + 1 + after.find(['/', '?']).unwrap_or(after.len());
    let (user_info, _hosts) = text.get(..authority_end)?.rsplit_once('@')?;
    Some((user_info, text.get(user_info.len() + 1..)?))
}

/// Each host with its port. Without any, the query names the host.
fn addresses(hosts: &str) -> Option<String> {
    if hosts.is_empty() {
        return Some(String::new());
    }
    let parsed = hosts
        .split(',')
        .map(|host| address(&url::Url::parse(&format!("postgres://{host}")).ok()?));
    Some(parsed.collect::<Option<Vec<_>>>()?.join(","))
}
