//! The check of the destination, at the start and for `jetsink check --connect`.

use std::time::Duration;

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_diagnostics::{Code, Detail, Finding};
use jetsink_jetstream::preflight::DestinationHistory;
use jetsink_message::record::RecordContent;
use jetsink_sinks_contract::DestinationCheck;
use reqwest::Method;
use serde_json::{Value, json};
use tokio::time::timeout;

use super::additions::{self, Role};
use super::cluster::Cluster;
use super::document::TIME_FIELD;
use super::error::RequestError;
use super::mapping::Mapping;
use super::members::{self, Member};
use super::settings::Search;
use super::{ElasticsearchSettings, index_name, lookup, payload_text};

const TIMEOUT: Duration = Duration::from_secs(20);
const NEW_DESTINATION: DestinationHistory = DestinationHistory::New;

pub(super) async fn check(settings: &ElasticsearchSettings, stream: &str) -> DestinationCheck {
    let detail = match timeout(TIMEOUT, inspect(settings, stream)).await {
        Ok(Ok(check)) => return check,
        Ok(Err(error)) => Detail::from(&error.into_cluster_fault()),
        Err(_) => format!("no response within {TIMEOUT:?}").into(),
    };
    DestinationCheck::down(detail.reworded(format!(
        "cannot use {}: {detail}",
        settings.shown_cluster_url()
    )))
}

async fn inspect(
    settings: &ElasticsearchSettings,
    stream: &str,
) -> Result<DestinationCheck, RequestError> {
    let cluster = Cluster::connect(settings)?;
    let pattern = index_name::pattern(&settings.index);
    let mut check = DestinationCheck::default();
    let members = match members::describe(&cluster, &pattern).await {
        Err(error) if error.is_forbidden() => {
            check.findings.push(settings_forbidden(&pattern));
            return Ok(check);
        }
        members => members?,
    };
    let mut newest = members.iter().max_by_key(|member| member.created);
    if settings.index.is_fixed() {
        newest = members::write_index(&cluster, &pattern, &members)
            .await?
            .or(newest);
    }
    let Some(newest) = newest else {
        check.findings.push(missing(settings, &pattern));
        check
            .findings
            .extend(inspect_new_index(&cluster, settings).await);
        check.past = NEW_DESTINATION;
        if settings.index.is_fixed() {
            check.to_be_created.push(format!("index {pattern}"));
        }
        return Ok(check);
    };
    check.findings.extend(unsynced(settings, newest));
    if settings.index.is_fixed() && members::is_plain_alias(&cluster, &pattern, &members).await {
        let observation = format!(
            "alias {pattern} has no is_write_index, so a rollover takes it away from index {}: jetsink then no longer \
    recognizes the messages there, and an audit calls them missing",
            newest.name
        );
        check.findings.push(Finding::warning(
            Code::SinkTable,
            observation,
            "set is_write_index = true on the alias",
        ));
    }
    match inspect_mapping(&cluster, settings, newest).await {
        Ok(findings) => check.findings.extend(findings),
        Err(error) if error.is_forbidden() => {}
        Err(error) => return Err(error),
    }
    let of_stream = match settings.record {
        RecordContent::Full => json!({ "match": { "stream": stream } }),
        RecordContent::Payload | RecordContent::Raw => json!({ "match_all": {} }),
    };
    let can_roll_over = newest.name != pattern && settings.id.is_none();
    match lookup::count_matches(&cluster, &pattern, of_stream).await {
        Ok(0) => check.past = NEW_DESTINATION,
        Err(error) if error.is_forbidden() && can_roll_over => {
            check.findings.push(read_forbidden(&pattern));
        }
        Ok(_) | Err(_) => {}
    }
    Ok(check)
}

async fn inspect_mapping(
    cluster: &Cluster,
    settings: &ElasticsearchSettings,
    index: &Member,
) -> Result<Vec<Finding>, RequestError> {
    let prefix = settings.index.prefix();
    let role =
        if index.backs_data_stream(prefix) || (settings.index.is_fixed() && prefix != index.name) {
            Role::Member
        } else {
            Role::Plain
        };
    let pattern = index_name::pattern(&settings.index);
    let mapping = Mapping::read(cluster, &pattern, &index.name).await?;
    let added = additions::find(cluster, settings, &mapping, role).await?;
    let name = format!("index {}", index_name::shown(&settings.index, &index.name));
    let mut findings = Vec::new();
    if settings.record == RecordContent::Payload && mapping.is_created_by_jetsink() {
        let observation = format!(
            "{name} has jetsink's mapping for full records, so the fields of plain documents could not be searched there"
        );
        findings.push(Finding {
            remedy: "name a new index".to_owned(),
            ..Finding::info(Code::IndexOfRecords, observation)
        });
    }
    if !added.is_some_and(|added| added.is_created_by_jetsink()) {
        findings.extend(compare(settings, &name, &mapping));
    }
    if role == Role::Member
        && !settings.fields.is_empty()
        && let Some(next) = next_mapping(cluster, index).await
    {
        let name = format!("the next index after {name}");
        findings.extend(conflicts(settings, &name, &next));
        findings.extend(untyped_after_rollover(settings, &next));
    }
    Ok(findings)
}

/// Compares the settings with the index template, before the first index exists.
async fn inspect_new_index(cluster: &Cluster, settings: &ElasticsearchSettings) -> Vec<Finding> {
    let name = index_name::at(&settings.index, SystemClock.now())
        .unwrap_or_else(|| settings.index.example().to_lowercase());
    match simulate(cluster, "_simulate_index", &name).await {
        Some(mapping) if !mapping.has_only_defaults() => {
            let name = format!("the index template for {}", settings.index);
            compare(settings, &name, &mapping)
        }
        Some(_) | None => Vec::new(),
    }
}

/// The mapping that the index template gives the index after a rollover.
async fn next_mapping(cluster: &Cluster, index: &Member) -> Option<Mapping> {
    let backs_any_data_stream = index.backs_data_stream("");
    if !backs_any_data_stream {
        return simulate(cluster, "_simulate_index", &index.name).await;
    }
    // OpenSearch cannot simulate the name of a data stream that exists.
    let query = [("filter_path", "*.data_stream")];
    let described: Value = cluster.get(&[&index.name], &query).await.ok()?;
    let name = described.get(&index.name)?.get("data_stream")?.as_str()?;
    let query = [("filter_path", "data_streams.template")];
    let listed: Value = cluster.get(&["_data_stream", name], &query).await.ok()?;
    let template = listed.pointer("/data_streams/0/template")?.as_str()?;
    simulate(cluster, "_simulate", template).await
}

/// `None` if the cluster does not tell, since this takes a privilege that the sink does not need.
async fn simulate(cluster: &Cluster, endpoint: &str, name: &str) -> Option<Mapping> {
    let path = ["_index_template", endpoint, name];
    let simulated: Value = cluster.call(Method::POST, &path, &[], None).await.ok()?;
    let mapping = simulated.get("template").and_then(Mapping::within);
    Some(mapping.unwrap_or_default())
}

/// The findings about a mapping that jetsink does not replace. `name` begins their sentences.
fn compare(settings: &ElasticsearchSettings, name: &str, mapping: &Mapping) -> Vec<Finding> {
    let findings = [
        conflicts(settings, name, mapping),
        dynamic(settings, name, mapping),
        unsearchable(settings, name, mapping),
    ];
    findings.into_iter().flatten().collect()
}

fn conflicts(settings: &ElasticsearchSettings, name: &str, mapping: &Mapping) -> Option<Finding> {
    let conflicts = mapping.conflicts(settings)?;
    Some(Finding::warning(
        Code::SinkIndex,
        format!("{name} has other types than sink.elasticsearch.fields declares: {conflicts}"),
        "correct the type in fields, or put the output of `jetsink component-template` into the \
         index template and begin a new index",
    ))
}

fn untyped_after_rollover(settings: &ElasticsearchSettings, next: &Mapping) -> Option<Finding> {
    let names = settings.fields.keys().map(String::as_str);
    let unmapped: Vec<_> = names
        .filter(|name| *name != TIME_FIELD && next.type_of(name).is_none())
        .collect();
    (!unmapped.is_empty()).then(|| {
        let observation = format!(
            "the index template lacks {}: jetsink adds the types after each rollover, but a \
             batch in flight can reach the new index first; put the output of `jetsink \
             component-template` into the index template",
            unmapped.join(", ")
        );
        Finding::info(Code::SinkIndex, observation)
    })
}

fn unsearchable(
    settings: &ElasticsearchSettings,
    name: &str,
    mapping: &Mapping,
) -> Option<Finding> {
    let is_unsearchable = searches_payload(settings)
        && !mapping.has_payload_text()
        && !mapping.is_dynamic(settings.record);
    is_unsearchable.then(|| {
        let observation = format!(
            "{name} has no field {}, so payloads cannot be searched there; add it to the mapping \
             with the type text, or name a new index",
            payload_text::FIELD
        );
        Finding::info(Code::SinkIndex, observation)
    })
}

fn searches_payload(settings: &ElasticsearchSettings) -> bool {
    settings.search == Search::Payload && settings.record == RecordContent::Full
}

fn settings_forbidden(pattern: &str) -> Finding {
    let observation = format!(
        "the credentials may not see the settings of {pattern}: jetsink cannot set the mapping \
         of a new index, and can store a message twice across a rollover"
    );
    let remedy = "grant the privileges view_index_metadata and read";
    Finding::warning(Code::SinkIndex, observation, remedy)
}

fn read_forbidden(pattern: &str) -> Finding {
    let observation = format!(
        "the credentials may not read {pattern}: jetsink can store a message twice across a rollover"
    );
    Finding::warning(Code::SinkIndex, observation, "grant the privilege read")
}

fn missing(settings: &ElasticsearchSettings, pattern: &str) -> Finding {
    if settings.create_index {
        let observation = format!("index {pattern} does not exist yet, and jetsink will create it");
        return Finding::info(Code::SinkIndex, observation);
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

fn dynamic(settings: &ElasticsearchSettings, name: &str, mapping: &Mapping) -> Option<Finding> {
    let is_exposed = mapping.is_dynamic(settings.record) && settings.max_fields.is_none();
    is_exposed.then(|| {
        Finding::warning(
            Code::SinkIndex,
            format!(
                "{name} has a dynamic mapping: one document with many fields can use up its \
                 limit, and messages with new fields then wait"
            ),
            "set sink.elasticsearch.max_fields, or \"dynamic\": false in the mapping",
        )
    })
}
