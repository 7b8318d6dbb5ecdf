//! Finds out which indices a name stands for.

use std::collections::BTreeMap;

use jetsink_base::clock::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::cluster::Cluster;
use super::error::RequestError;

/// What the name of each index behind a data stream begins with.
const BACKING_PREFIX: &str = ".ds-";
const SETTINGS_FILTER: &str = "*.settings.index.creation_date,*.settings.index.uuid,\
    *.settings.index.translog.durability";

/// A concrete index: the only one of its name, or one of those behind an alias or a data stream.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) name: String,
    pub(super) created: Timestamp,
    /// The index confirms a write before it has synced it.
    pub(super) is_async: bool,
    /// `None`: the service hides it.
    pub(super) uuid: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Described {
    settings: Value,
    aliases: BTreeMap<String, Alias>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Alias {
    is_write_index: bool,
}

impl Member {
    fn new(name: String, settings: &Value) -> Self {
        let text = |path| settings.pointer(path).and_then(Value::as_str);
        let milliseconds = text("/index/creation_date").and_then(|time| time.parse().ok());
        let durability = text("/index/translog/durability").unwrap_or_default();
        Self {
            name,
            // Without a time, the index may be new.
            created: Timestamp(milliseconds.unwrap_or(i64::MAX).saturating_mul(1_000_000)),
            is_async: durability.eq_ignore_ascii_case("async"),
            uuid: text("/index/uuid").map(str::to_owned),
        }
    }

    /// The number that each rollover raises. Unlike the time of creation, it stays when a lifecycle
    /// policy replaces the index with a copy.
    fn generation(&self) -> Option<u64> {
        // A rollover writes six digits. A shorter number is a part of a date, as in `orders-2027-01`.
        let (_, number) = self.name.rsplit_once('-')?;
        number.parse().ok().filter(|_| number.len() >= 6)
    }

    /// Whether it is behind a data stream whose name begins with this text.
    pub(super) fn backs_data_stream(&self, data_stream: &str) -> bool {
        let rest = self.name.strip_prefix(BACKING_PREFIX);
        rest.is_some_and(|rest| rest.starts_with(data_stream))
    }
}

/// The indices that a name or pattern stands for, oldest first. Empty if there is none.
pub(super) async fn describe(cluster: &Cluster, name: &str) -> Result<Vec<Member>, RequestError> {
    let described = match list(cluster, name).await {
        Err(error) if error.is_missing_index() => return Ok(Vec::new()),
        described => described?,
    };
    let mut members: Vec<_> = described
        .into_iter()
        .map(|(name, described)| Member::new(name, &described.settings))
        .collect();
    members.sort_by_key(|member| (member.generation(), member.created));
    Ok(members)
}

/// A service that hides these settings, as Elastic's Serverless does, leaves the index out of the
/// filtered response. The index API lists each index with its aliases, even if it has none. It comes
/// second because it costs the cluster more, and needs another permission in OpenSearch.
async fn list(cluster: &Cluster, name: &str) -> Result<BTreeMap<String, Described>, RequestError> {
    let query = [("filter_path", SETTINGS_FILTER)];
    let described: BTreeMap<String, Described> = cluster.get(&[name, "_settings"], &query).await?;
    if !described.is_empty() {
        return Ok(described);
    }
    match cluster
        .get(&[name], &[("filter_path", "error,*.aliases")])
        .await
    {
        // Here the empty response can be right, since a pattern need not match any index.
        Err(error) if error.is_forbidden() && name.ends_with('*') => Ok(described),
        listed => listed,
    }
}

/// Whether `name` is an alias of one index that is not marked as its write index. A rollover takes
/// such an alias away from the old index.
pub(super) async fn is_plain_alias(cluster: &Cluster, name: &str, members: &[Member]) -> bool {
    let [member] = members else {
        return false;
    };
    if member.name == name || member.name.starts_with(BACKING_PREFIX) {
        return false;
    }
    let targets: Result<BTreeMap<String, Described>, _> =
        cluster.get(&[name, "_alias", name], &[]).await;
    targets.is_ok_and(|targets| {
        let mut aliases = targets
            .values()
            .filter_map(|target| target.aliases.get(name));
        aliases.any(|alias| !alias.is_write_index)
    })
}

/// The member that takes the documents for this name. `None`: an alias has no write index.
pub(super) async fn write_index<'a>(
    cluster: &Cluster,
    name: &str,
    members: &'a [Member],
) -> Result<Option<&'a Member>, RequestError> {
    let newest = members.last();
    if members.len() < 2 || newest.is_some_and(|member| member.backs_data_stream(name)) {
        return Ok(newest);
    }
    let targets: BTreeMap<String, Described> = match cluster.get(&[name, "_alias", name], &[]).await
    {
        Err(error) if error.is_refusal() => return Ok(newest),
        targets => targets?,
    };
    let is_written = |target: &Described| {
        let alias = target.aliases.get(name);
        alias.is_some_and(|alias| alias.is_write_index)
    };
    let Some((target, _)) = targets.iter().find(|(_, target)| is_written(target)) else {
        return Ok(None);
    };
    // In Elasticsearch, an alias can stand for data streams.
    let is_target = |member: &&Member| member.name == *target || member.backs_data_stream(target);
    Ok(members.iter().rfind(is_target))
}
