//! The check of the destination, at the start and for `jetsink check --connect`.

use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::cluster::Cluster;
use super::error::RequestError;
use super::indices::{self, Member};
use super::mapping::Mapping;
use super::{ElasticsearchSettings, index_name, lookup};
use crate::jetstream::preflight::{Code, Finding, Past};
use crate::message::record::RecordContent;
use crate::sinks::DestinationCheck;
use crate::sinks::kit::url::UrlSettings as _;

const TIMEOUT: Duration = Duration::from_secs(20);
const NEW: Past = Past::New {
    empty_directory: None,
};

pub(super) async fn check(settings: &ElasticsearchSettings, stream: &str) -> DestinationCheck {
    let detail = match timeout(TIMEOUT, inspect(settings, stream)).await {
        Ok(Ok(check)) => return check,
        Ok(Err(error)) => error.into_cluster_fault().detail().to_owned(),
        Err(_) => format!("no response within {TIMEOUT:?}"),
    };
    DestinationCheck::down(&format!("cannot use {}: {detail}", settings.shown_url()))
}

async fn inspect(
    settings: &ElasticsearchSettings,
    stream: &str,
) -> Result<DestinationCheck, RequestError> {
    let cluster = Cluster::connect(settings)?;
    let pattern = index_name::pattern(&settings.index);
    let mut check = DestinationCheck::default();
    let members = match indices::describe(&cluster, &pattern).await {
        Err(error) if error.is_forbidden() => {
            check.findings.push(unseen(&pattern));
            return Ok(check);
        }
        members => members?,
    };
    let Some(newest) = members.iter().max_by_key(|member| member.created) else {
        check.findings.push(missing(settings, &pattern));
        check.past = NEW;
        if settings.index.is_fixed() {
            check.to_be_created.push(format!("index {pattern}"));
        }
        return Ok(check);
    };
    check.findings.extend(unsynced(settings, newest));
    match Mapping::read(&cluster, &newest.name).await {
        Ok(mapping) => check.findings.extend(dynamic(settings, newest, &mapping)),
        Err(error) if error.is_forbidden() => {}
        Err(error) => return Err(error),
    }
    let of_stream = match settings.record {
        RecordContent::Full => json!({ "match": { "stream": stream } }),
        RecordContent::Payload => json!({ "match_all": {} }),
    };
    let can_roll_over = newest.name != pattern && settings.id.is_none();
    match lookup::count_matches(&cluster, &pattern, of_stream).await {
        Ok(0) => check.past = NEW,
        Err(error) if error.is_forbidden() && can_roll_over => {
            check.findings.push(unreadable(&pattern));
        }
        Ok(_) | Err(_) => {}
    }
    Ok(check)
}

fn unseen(pattern: &str) -> Finding {
    let seen = format!(
        "the credentials may not see the settings of {pattern}: jetsink cannot give a new index its \
         mapping, and can store a message twice across a rollover"
    );
    let remedy = "grant the privileges view_index_metadata and read";
    Finding::warning(Code::SinkIndex, seen, remedy)
}

fn unreadable(pattern: &str) -> Finding {
    let seen = format!(
        "the credentials may not read {pattern}: jetsink can store a message twice across a rollover"
    );
    Finding::warning(Code::SinkIndex, seen, "grant the privilege read")
}

fn missing(settings: &ElasticsearchSettings, pattern: &str) -> Finding {
    if settings.create_index {
        let seen = format!("index {pattern} does not exist yet, and jetsink will create it");
        return Finding::info(Code::SinkIndex, seen);
    }
    Finding::warning(
        Code::SinkIndex,
        format!("index {pattern} does not exist, so messages wait"),
        "create it, or set sink.elasticsearch.create_index = true",
    )
}

fn unsynced(settings: &ElasticsearchSettings, index: &Member) -> Option<Finding> {
    let name = index_name::shown(&settings.index, &index.name);
    index.is_async.then(|| {
        Finding::warning(
            Code::SinkIndex,
            format!(
                "index {name} confirms writes before it syncs them: a power cut can lose messages"
            ),
            format!("run: PUT /{name}/_settings {{\"index.translog.durability\":\"request\"}}"),
        )
    })
}

fn dynamic(settings: &ElasticsearchSettings, index: &Member, mapping: &Mapping) -> Option<Finding> {
    let name = index_name::shown(&settings.index, &index.name);
    let is_behind_alias = settings.index.is_fixed() && settings.index.prefix() != index.name;
    let gets_our_mapping = !is_behind_alias && mapping.additions(settings).is_some();
    let is_exposed =
        mapping.is_dynamic(settings.record) && !gets_our_mapping && settings.max_fields.is_none();
    is_exposed.then(|| {
        Finding::warning(
            Code::SinkIndex,
            format!(
                "index {name} has a dynamic mapping: one document with many fields can use up its \
                 limit, and messages with new fields then wait"
            ),
            "set sink.elasticsearch.max_fields, or \"dynamic\": false in the mapping",
        )
    })
}
