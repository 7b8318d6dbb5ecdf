//! The elasticsearch sink at a real OpenSearch, and in `nightly` at Elasticsearch. The server starts
//! once, and each part has indices of its own.

pub(crate) mod api;
mod conformance;
mod daemon;
pub(crate) mod gateway;
mod indices;
mod key_flag;
mod keys;
mod kills;
mod mappings;
mod network;
mod nightly;
mod plain_documents;
mod settings;
mod types;

use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::{LocalBoxFuture, join_all};
use jetsink_delivery::Sink;
use jetsink_disposition::Fault;
use jetsink_harness::servers::SearchServer;
use jetsink_harness::{Rig, Settings};
use jetsink_message::envelope::{Envelope, SourceNames};
use jetsink_sinks_contract::SinkSettings as _;
use jetsink_sinks_elasticsearch::ElasticsearchSettings;
use jetsink_sinks_kit::conformance::message;
use serde_json::Value;
use tokio::time::Instant;

use self::api::Api;

/// A value that no log, error or dead letter's cause may show.
const CANARY: &str = "canary-4c1f";

fn sink_settings(url: &str, keys: &str) -> ElasticsearchSettings {
    toml::from_str(&format!("url = {url:?}\n{keys}")).unwrap()
}

pub(crate) async fn open(url: &str, keys: &str) -> Arc<dyn Sink> {
    let source = SourceNames::shared("ORDERS", "sink");
    sink_settings(url, keys).open(&source).await.unwrap()
}

/// What `check --connect` says about the destination.
async fn findings(url: &str, keys: &str) -> String {
    let source = SourceNames::shared("ORDERS", "sink");
    let check = sink_settings(url, keys).check_destination(&source).await;
    let texts: Vec<_> = check.findings.iter().map(|found| found.text()).collect();
    texts.join("\n")
}

fn daemon_settings(rig: &Rig, url: &str, keys: &str) -> Settings {
    let sink = format!("sink.type = 'elasticsearch'\n[sink.elasticsearch]\nurl = {url:?}\n{keys}");
    let mut settings = rig.settings_with_usual_limits();
    settings.merge(&Settings::parse(&sink));
    settings
}

fn with_body(sequence: u64, body: impl std::fmt::Display) -> Envelope {
    Envelope {
        payload: format!("{body}").into(),
        ..message(sequence)
    }
}

/// An object with this many fields.
fn wide(prefix: &str, fields: u64) -> Value {
    (0..fields)
        .map(|number| (format!("{prefix}{number}"), number))
        .collect()
}

/// Checks the sequence, the kind and a part of the text of each fault.
#[track_caller]
fn assert_faults(failed: &[(u64, Fault)], expected: &[(u64, &str, &str)]) {
    assert_eq!(failed.len(), expected.len(), "{failed:#?}");
    for (sequence, kind, text) in expected {
        let found = failed.iter().find(|(failed, _)| failed == sequence);
        let (_, fault) = found.unwrap_or_else(|| panic!("{sequence} is not in {failed:#?}"));
        let debug = format!("{fault:?}");
        assert!(debug.starts_with(kind), "{sequence}: {debug}");
        assert!(fault.detail().contains(text), "{sequence}: {debug}");
        assert!(!debug.contains(CANARY), "{sequence}: {debug}");
    }
}

type Part<'a> = (&'static str, LocalBoxFuture<'a, ()>);

macro_rules! parts {
    ($($part:expr),+ $(,)?) => {
        vec![$((stringify!($part), $part.boxed_local())),+]
    };
}

/// Runs parts side by side. Returns the names of those that failed, so that one hides no other.
#[expect(clippy::future_not_send, reason = "the test has a thread of its own")]
async fn run(parts: Vec<Part<'_>>) -> Vec<&'static str> {
    let running = parts.into_iter().map(|(name, part)| async move {
        let began = Instant::now();
        let has_failed = AssertUnwindSafe(part).catch_unwind().await.is_err();
        println!("{name}: {:.1?}", began.elapsed());
        has_failed.then_some(name)
    });
    join_all(running).await.into_iter().flatten().collect()
}

#[allow(
    clippy::future_not_send,
    reason = "the parts share the thread of their test"
)]
pub(crate) async fn at_opensearch() {
    let server = SearchServer::opensearch().await;
    let api = Api::new(&server, server.url());
    run_all_parts(server, &api).await;
}

#[allow(
    clippy::future_not_send,
    reason = "the parts share the thread of their test"
)]
async fn run_all_parts(mut server: SearchServer, api: &Api) {
    // These block the thread while they read the index, so they run without the others.
    let mut failed = run(parts![conformance::conforms(api)]).await;
    failed.extend(run(parts![conformance::follows_the_rule_of_blame(api)]).await);
    let side_by_side = parts![
        conformance::an_index_that_fails_stops_no_other(api),
        mappings::no_document_extends_the_mapping_of_jetsink(api),
        mappings::a_mapping_of_the_user_refuses_single_documents(api),
        mappings::a_wide_document_in_a_dynamic_mapping(api),
        plain_documents::keep_their_values_in_a_new_index(api),
        plain_documents::leave_an_existing_mapping_alone(api),
        plain_documents::can_have_the_id_of_mongodb(api),
        indices::names_come_from_messages(api),
        indices::an_index_that_takes_nothing_holds_its_messages(api),
        indices::only_a_new_index_without_a_template_gets_a_notice(api),
        indices::a_data_stream_rolls_over(api),
        indices::an_alias_rolls_over(api),
        keys::the_newest_message_wins(api),
        keys::a_bucket_is_mirrored_and_audited(api),
        keys::keys_that_have_expired_unseen_are_deleted(api),
        key_flag::gives_plain_documents_and_refuses_an_index_of_records(api),
        keys::a_delete_can_remove_its_routed_document(api),
        network::credentials_and_tls(api),
        network::limits_of_a_proxy(api),
        crate::encryption::sinks::elasticsearch_has_only_envelopes(api),
        super::reused_sequences::reach_elasticsearch(api.url.clone(), api),
    ];
    failed.extend(run(side_by_side).await);
    let side_by_side = parts![
        types::hold_under_a_template_of_the_user(api),
        types::reach_the_write_index_of_an_alias(api),
        types::come_from_the_component_template(api),
        types::times_and_dotted_names(api),
        the_example_of_the_guide(api),
        meets_each_change(api),
        types::each_payload_can_be_searched_in_a_new_index(api),
        types::batches_that_bring_a_new_field_at_once_are_all_stored(api),
        network::hosted_services(api),
        network::another_node_takes_compressed_requests(api),
    ];
    failed.extend(run(side_by_side).await);
    failed.extend(run(parts![daemon::bad_messages_throttling_and_the_audit(api)]).await);
    api.delete_indices().await;
    let networked = super::networked::elasticsearch::survives_its_network(&mut server, api);
    failed.extend(run(parts![networked]).await);
    failed.extend(run(parts![kills::store_each_message_once(&mut server, api)]).await);
    assert!(failed.is_empty(), "{failed:#?}");
}

async fn meets_each_change(api: &Api) {
    let url = api.url.replacen("http", "elasticsearch", 1);
    let to = |index: &str| format!("--to {url}/{index}");
    crate::commands::run::changes::sinks::try_row("elasticsearch", to).await;
}

async fn the_example_of_the_guide(api: &Api) {
    crate::guides::examples::try_it("elasticsearch-sink", "http://127.0.0.1:9200", &api.url).await;
    assert_eq!(api.sequences("orders-2*").await, [1, 2]);
}
