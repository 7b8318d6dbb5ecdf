//! The durable of an application, which jetsink only watches.

use jetsink_base::text::shell_word;
use jetsink_diagnostics::{Code, Finding};

use super::facts::{Facts, FetchResult};
use super::plan::Plan;
use crate::api::{ConsumerInfo, PIPELINE_DESCRIPTION, StreamInfo};

const USUAL_MAX_DELIVER: usize = 5;

pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let Plan {
        stream, durable, ..
    } = plan;
    findings.extend(unread_advisories(plan, facts));
    let remedy = "the watcher waits for it; start the application, or correct the name";
    match (&facts.stream, &facts.durable) {
        (FetchResult::Missing, _) => {
            let seen = format!("stream {stream} does not exist");
            findings.push(Finding::warning(Code::StreamMissing, seen, remedy));
        }
        (_, FetchResult::Missing) => {
            let seen = format!("durable {durable} of stream {stream} does not exist");
            findings.push(Finding::warning(Code::DurableMissing, seen, remedy));
        }
        (_, FetchResult::Unseen(why)) => {
            let seen = format!("durable {durable} cannot be read: {why}");
            let remedy = "check the server, and grant what jetsink permissions prints";
            findings.push(Finding::warning(Code::NotSeen, seen, remedy));
        }
        (_, FetchResult::Found(info)) => {
            findings.extend(unwatchable(info, facts.advisory_durable.found()));
            findings.extend(never_exhausts(stream, info));
        }
        (_, FetchResult::NotAsked) => {}
    }
    findings.extend(facts.stream.found().into_iter().flat_map(limits_of_stream));
}

/// Why jetsink must not watch this durable. `advisories` is the durable that reads its advisories.
pub fn unwatchable(durable: &ConsumerInfo, advisories: Option<&ConsumerInfo>) -> Option<Finding> {
    let name = &durable.name;
    let policy = &durable.config.ack_policy;
    if policy != "explicit" {
        let seen = format!(
            "durable {name} has the ack policy {policy}, so jetsink cannot settle one failed message alone"
        );
        let remedy = "give the application a durable with the ack policy explicit";
        return Some(Finding::refusal(Code::WatchRefused, seen, remedy));
    }
    let is_of_pipeline = |reader: &&ConsumerInfo| {
        reader.config.reads_advisories_of_pipeline() || reader.config.is_of_pipeline()
    };
    let change = match advisories.filter(is_of_pipeline) {
        _ if durable.config.description.starts_with(PIPELINE_DESCRIPTION) => {
            "change its description".to_owned()
        }
        Some(reader) => format!(
            "delete the consumer {} and run jetsink dlq init",
            reader.name
        ),
        None => return None,
    };
    let seen = format!(
        "durable {name} belongs to a pipeline of jetsink, which makes its own dead letters; a watcher \
         would write them without the encryption of that pipeline"
    );
    let remedy = format!(
        "correct consumer.durable; only if an application has taken the durable over, {change}"
    );
    Some(Finding::refusal(Code::WatchRefused, seen, remedy))
}

fn unread_advisories(plan: &Plan, facts: &Facts) -> Option<Finding> {
    let (named, reader) = plan.dead_letters.as_ref()?.advisories.as_ref()?;
    let captures =
        |streams: &Vec<String>| streams.iter().any(|stream| named == "*" || stream == named);
    let seen = if facts
        .advisory_streams
        .found()
        .is_some_and(|streams| !captures(streams))
    {
        format!(
            "no stream captures the advisories of durable {}, which name its failed messages",
            plan.durable
        )
    } else if facts.advisory_durable == FetchResult::Missing {
        format!("the advisory stream has no durable {reader}")
    } else {
        return None;
    };
    Some(Finding::refusal(
        Code::AdvisoriesUnread,
        seen,
        "to create it, run jetsink dlq init with the same -c",
    ))
}

/// The warning for a durable that retries for ever, with the command that gives it a limit.
pub fn never_exhausts(stream: &str, durable: &ConsumerInfo) -> Option<Finding> {
    (durable.config.max_deliver <= 0).then(|| {
        let seen = format!(
            "durable {} has no max_deliver, so only terminated messages get a dead letter",
            durable.name
        );
        // The server wants more deliveries than steps of the backoff.
        let limit = USUAL_MAX_DELIVER.max(durable.config.backoff.len() + 1);
        let remedy = format!(
            "fix the messages that are being retried, since an older server can drop them without a \
             dead letter; then set it in the application, and run: nats consumer edit {} {} --max-deliver {limit}",
            shell_word(stream),
            shell_word(&durable.name)
        );
        Finding::warning(Code::WatchLimit, seen, remedy)
    })
}

fn limits_of_stream(stream: &StreamInfo) -> Vec<Finding> {
    let name = &stream.config.name;
    let mut findings = Vec::new();
    if !stream.config.keeps_what_is_settled() {
        let seen = format!(
            "stream {name} can delete a message as soon as the application terminates it, and its \
             dead letter then has no payload (message_lost)"
        );
        let remedy =
            "let the application nak its failures until max_deliver, or use limits retention";
        findings.push(Finding::warning(Code::WatchLimit, seen, remedy));
    }
    if !stream.config.is_work_queue() {
        let seen = format!(
            "a redrive also reaches the other consumers of stream {name} that read its subject"
        );
        findings.push(Finding::info(Code::WatchLimit, seen));
    }
    findings
}
