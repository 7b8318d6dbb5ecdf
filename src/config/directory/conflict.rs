//! What two pipelines cannot both use.

use jetsink_base::subject::filters_overlap;
use jetsink_base::value::InvalidValue;
use jetsink_sinks_contract::{DestinationKind, Sharing};

use super::PipelineFile;
use crate::{Problem, Settings};

/// Why `file` cannot run beside the pipeline `other`, if it cannot.
pub fn conflict(file: &PipelineFile, other: &str, theirs: &Settings) -> Option<Problem> {
    let ours = &file.loaded.settings;
    let (key, resource, remedy) = shared_durable(ours, theirs)
        .or_else(|| shared_stdout(ours, theirs))
        .or_else(|| shared_destination(ours, theirs))
        .or_else(|| shared_objects(ours, theirs))?;
    let what = format!("the pipeline {other} uses {resource} too");
    Some(file.problem(&key, InvalidValue::new(what, remedy)))
}

/// Whether each pipeline would take the other's objects for its own, and so skip their messages.
/// Partitions and conditions can keep the messages of two pipelines apart.
pub(super) fn mixes_objects(ours: &Settings, theirs: &Settings) -> bool {
    let both = |has: fn(&Settings) -> bool| has(ours) && has(theirs);
    reads_same_stream(ours, theirs)
        && filters_overlap(
            &ours.consumer.filter_subjects,
            &theirs.consumer.filter_subjects,
        )
        && !both(|settings| settings.consumer.partitions.count.is_some())
        && !both(|settings| settings.gate.transform.can_skip())
        && matches!(ours.sink_sharing, Sharing::Bucket { .. })
        && ours.sink_sharing == theirs.sink_sharing
}

/// The key that names a resource, the resource in words, and the remedy.
type Shared = (String, String, &'static str);

/// Whether two pipelines certainly read one stream. With other credentials, the same name can be
/// that of another account's stream.
pub fn reads_same_stream(ours: &Settings, theirs: &Settings) -> bool {
    ours.consumer.stream == theirs.consumer.stream && uses_same_account(ours, theirs)
}

/// Whether both connect to one server with the same credentials.
pub fn uses_same_account(ours: &Settings, theirs: &Settings) -> bool {
    let our_server = &ours.connection;
    let their_server = &theirs.connection;
    let is_their_server = |server| their_server.servers.contains(server);
    ours.context == theirs.context
        && (ours.context.is_some() || our_server.servers.iter().any(is_their_server))
        && our_server.has_user_and_api_of(their_server)
}

fn shared_durable(ours: &Settings, theirs: &Settings) -> Option<Shared> {
    let (stream, durable) = (&ours.consumer.stream, &ours.consumer.durable);
    (*durable == theirs.consumer.durable && reads_same_stream(ours, theirs)).then(|| {
        (
            "consumer.durable".to_owned(),
            format!("the durable {durable} of stream {stream}"),
            "give each pipeline its own durable, or each sink would get only some of the messages",
        )
    })
}

fn shared_stdout(ours: &Settings, theirs: &Settings) -> Option<Shared> {
    let uses_stdout = |settings: &Settings| settings.sink_sharing == Sharing::StandardOutput;
    (uses_stdout(ours) && uses_stdout(theirs)).then(|| {
        (
            "sink.type".to_owned(),
            "standard output".to_owned(),
            "choose another sink for one of them, or run it in a daemon of its own",
        )
    })
}

fn shared_destination(ours: &Settings, theirs: &Settings) -> Option<Shared> {
    let used = ours.sink_sharing.exclusive_use()?;
    let key = format!("sink.{}.{}", ours.sink.name(), used.key);
    let is_same = used.resource == theirs.sink_sharing.exclusive_use()?.resource;
    is_same.then(|| (key, used.resource.clone(), used.remedy))
}

/// Two new durables start at once, so neither would find the other's objects. Whoever names a start
/// or accepts `other_format` continues one pipeline with the other.
fn shared_objects(ours: &Settings, theirs: &Settings) -> Option<Shared> {
    if !mixes_objects(ours, theirs) {
        return None;
    }
    let DestinationKind::Bucket { other_formats } = ours.sink_facts().kind else {
        return None;
    };
    let their_address = theirs.sink_facts().address.whole();
    let has_other_format = other_formats
        .iter()
        .any(|other| other.whole() == their_address);
    let is_successor = |settings: &Settings| {
        let consumer = &settings.consumer;
        consumer.start_sequence.is_some()
            || consumer.start_time.is_some()
            || consumer
                .accept
                .iter()
                .any(|entry| entry.split(':').next() == Some("other_format"))
    };
    let is_meant = is_successor(ours) || is_successor(theirs);
    (has_other_format && !is_meant).then(|| {
        (
            format!("sink.{}.url", ours.sink.name()),
            "this URL, with another format,".to_owned(),
            "give each pipeline its own URL, or each format would get only some of the messages. If both have run, \
             give each a new URL, and fill it with --load-again",
        )
    })
}
