//! Finds the streams on which new durables would leave no consumer for an application.

use std::collections::BTreeMap;

use jetsink_base::text::counted;
use jetsink_jetstream::api::{AccountInfo, StreamInfo, limit};
use jetsink_nats::{Connection, FactsReader, NatsError};

use super::REQUEST_TIMEOUT;

/// A warning for each such stream. `new_durables` has their number for each stream.
pub(crate) async fn warnings(
    connection: &Connection,
    new_durables: &BTreeMap<&str, usize>,
) -> Result<Vec<String>, NatsError> {
    let account = FactsReader::new(connection, REQUEST_TIMEOUT)
        .account()
        .await;
    let mut warnings = Vec::new();
    for (stream, new) in new_durables {
        let stream = connection.stream(stream).await?;
        warnings.extend(assess(&stream, account.found(), *new));
    }
    Ok(warnings)
}

fn assess(stream: &StreamInfo, account: Option<&AccountInfo>, new: usize) -> Option<String> {
    let config = &stream.config;
    // The server applies the limit of an account to each of its streams.
    let of_account = account.and_then(|account| {
        let tier = account.tiers.get(&format!("R{}", config.num_replicas));
        limit(tier.unwrap_or(account).limits.max_consumers)
    });
    let limits = [
        (limit(config.max_consumers), "stream"),
        (of_account, "account"),
    ];
    let (allowed, owner) = limits
        .into_iter()
        .filter_map(|(allowed, owner)| Some((allowed?, owner)))
        .min()?;
    let used = stream.state.consumer_count;
    let consequence = match u64::try_from(used + new).ok()?.checked_sub(allowed)? {
        0 => "no application could create another",
        _ => "a pipeline could not start",
    };
    Some(format!(
        "stream {} allows {} and has {used}; the directory needs {new} more, so {consequence}. Raise \
         max_consumers of the {owner}, or rename a file to NAME.toml.off",
        config.name,
        counted(allowed, "consumer"),
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn the_lower_limit_of_stream_and_account_counts() {
        let stream: StreamInfo = from_value(json!({
            "created": "",
            "config": { "name": "S", "max_consumers": 5, "num_replicas": 3 },
            "state": { "consumer_count": 1 },
        }))
        .unwrap();
        let account: AccountInfo =
            from_value(json!({ "tiers": { "R3": { "limits": { "max_consumers": 3 } } } })).unwrap();
        for (account, free, owner) in [
            (None, 4, "of the stream"),
            (Some(&account), 2, "of the account"),
        ] {
            assert_eq!(assess(&stream, account, free - 1), None);
            assert!(assess(&stream, account, free).unwrap().contains(owner));
            assert!(assess(&stream, account, free + 1).is_some());
        }
    }
}
