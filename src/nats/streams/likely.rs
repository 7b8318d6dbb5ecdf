//! Names the streams that a user may mean, if a name is wrong or missing.

use std::time::Duration;

use jetsink_base::text::{on_one_line, typos};
use tokio::time::timeout;

use super::setup::stream_names;
use crate::client::connect::Connection;
use crate::error::NatsError;

const MAX_LISTED: usize = 10;
const MAX_TYPOS: usize = 2;
/// The list is only a hint, so it must not delay an error for long.
const LIST_TIMEOUT: Duration = Duration::from_secs(1);
/// The streams of the MQTT gateway, and those in which jetsink captures advisories.
const INTERNAL_PREFIXES: [&str; 2] = ["$MQTT_", "advisories-"];

/// The error for a stream that does not exist, with the streams that the user may mean.
pub async fn unknown_stream(connection: &Connection, name: &str) -> NatsError {
    let error = NatsError::no_stream(name);
    match likely_streams(connection, Some(name)).await {
        Some(hint) => NatsError::Missing(format!("{error}. {hint}")),
        None => error,
    }
}

/// A sentence that lists the streams with a similar name, or else the first streams of the account.
/// `None` if the account has no stream, or the server does not list them.
pub async fn likely_streams(connection: &Connection, name: Option<&str>) -> Option<String> {
    let listing = timeout(LIST_TIMEOUT, Box::pin(stream_names(connection)));
    hint(name, listing.await.ok()?.ok()?)
}

fn hint(wanted: Option<&str>, mut names: Vec<String>) -> Option<String> {
    names.retain(|name| {
        !INTERNAL_PREFIXES
            .iter()
            .any(|prefix| name.starts_with(prefix))
    });
    let mut similar: Vec<_> = names
        .iter()
        .filter_map(|name| Some((distance(wanted?, name)?, name.clone())))
        .collect();
    similar.sort();
    let (heading, mut listed) = if similar.is_empty() {
        ("Streams of this account", names)
    } else {
        let names = similar.into_iter().map(|(_, name)| name);
        ("Streams with a similar name", names.collect())
    };
    if listed.len() > MAX_LISTED {
        let more = listed.split_off(MAX_LISTED).len();
        listed.push(format!("and {more} more"));
    }
    (!listed.is_empty()).then(|| format!("{heading}: {}", on_one_line(&listed.join(", "))))
}

/// The typing errors between two names, apart from case and the prefix of a bucket's stream.
/// `None` if the names are not similar.
fn distance(wanted: &str, stream: &str) -> Option<usize> {
    let (wanted, stream) = (wanted.to_lowercase(), stream.to_lowercase());
    let distance = ["", "kv_", "obj_"]
        .iter()
        .filter_map(|prefix| Some(typos(&wanted, stream.strip_prefix(prefix)?)))
        .min()?;
    (distance <= MAX_TYPOS || stream.contains(&wanted)).then_some(distance)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_streams_are_listed_or_else_all() {
        let names = [
            "$MQTT_msgs",
            "EU_ORDERS",
            "KV_status",
            "ORDERS",
            "advisories-ORDERS-a",
        ];
        let all = "Streams of this account: EU_ORDERS, KV_status, ORDERS";
        for (wanted, expected) in [
            (
                Some("orders"),
                "Streams with a similar name: ORDERS, EU_ORDERS",
            ),
            (Some("stauts"), "Streams with a similar name: KV_status"),
            (Some("payments"), all),
            (None, all),
        ] {
            assert_eq!(
                hint(wanted, names.map(String::from).into()).unwrap(),
                expected
            );
        }
        assert_eq!(hint(Some("orders"), Vec::new()), None);
        let many = (1..=12).map(|number| format!("S{number}")).collect();
        assert!(hint(None, many).unwrap().ends_with("S10, and 2 more"));
    }
}
