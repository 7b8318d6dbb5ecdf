//! Tests permissions. Each request is made so that the server refuses it for another reason, and
//! nothing changes.
//!
//! The server reports a denial separately. So each test waits for a response or a denial, whichever
//! comes first. Here a `Probe` is one test request, a `Trial` is the result for one permission, and
//! the `Plan` describes what the configuration needs.

use std::time::Duration;

use async_nats::{HeaderMap, Request, RequestErrorKind};
use bytes::Bytes;
use futures_util::future::join_all;
use jetsink_jetstream::preflight::{
    Access, Direction, Operation, Outcome, Permission, Plan, Resource, Trial,
};
use tokio::time::{sleep, timeout};

use crate::advisories::names::advisory_filter;
use crate::client::connect::Connection;
use crate::durable::create::create_operations;

/// Where the user may not receive responses, a denial of the request arrives within this time.
const DENIAL_TIMEOUT: Duration = Duration::from_millis(500);
/// jetsink tests the permission to publish for this many dead-letter subjects at each end of their
/// list, and not for all of them.
const SAMPLED_LETTER_SUBJECTS: usize = 8;
/// No stream has this name. A message that expects it is not stored.
const NO_STREAM: &str = "jetsink-tries-a-permission";

/// One request.
struct Probe {
    subject: String,
    headers: Option<HeaderMap>,
    payload: Bytes,
}

/// Tests all permissions at the same time.
pub async fn try_permissions(
    connection: &Connection,
    plan: &Plan,
    permissions: Vec<Permission>,
    deadline: Duration,
) -> Vec<Trial> {
    // Direct gets are used only over a leaf link.
    let is_remote = connection.leaf_reads.may_cross_leaf(connection);
    let permissions = permissions.into_iter().filter(|permission| {
        is_remote || !matches!(permission.access, Access::Api(Operation::DirectGet, _))
    });
    let trials = join_all(permissions.map(|permission| async {
        let outcome = try_permission(connection, plan, &permission, deadline).await;
        Trial {
            permission,
            outcome,
        }
    }));
    let mut trials = trials.await;
    for trial in &mut trials {
        if trial.permission.direction == Direction::Subscribe && connection.has_lost_inbox() {
            trial.outcome = Outcome::Denied;
        }
    }
    trials
}

/// A permission is granted if all its probes pass, or an alternative subject does.
async fn try_permission(
    connection: &Connection,
    plan: &Plan,
    permission: &Permission,
    deadline: Duration,
) -> Outcome {
    let mut outcome = Outcome::Granted;
    let probes = probes(plan, permission);
    for next in join_all(
        probes
            .into_iter()
            .map(|probe| send(connection, plan, probe, deadline)),
    )
    .await
    {
        outcome = match (outcome, next) {
            (Outcome::Denied, _) | (_, Outcome::Denied) => Outcome::Denied,
            (Outcome::NoAnswer, _) | (_, Outcome::NoAnswer) => Outcome::NoAnswer,
            (Outcome::Granted, Outcome::Granted) => Outcome::Granted,
        };
    }
    for subject in alternatives(plan, permission.access) {
        let probe = Probe {
            subject,
            headers: None,
            payload: Bytes::from_static(b"{"),
        };
        if outcome != Outcome::Granted
            && send(connection, plan, probe, deadline).await == Outcome::Granted
        {
            outcome = Outcome::Granted;
        }
    }
    outcome
}

/// Other subjects that serve as well as this one.
fn alternatives(plan: &Plan, access: Access) -> Vec<String> {
    let Access::Api(Operation::ConsumerCreate, consumer) = access else {
        return Vec::new();
    };
    let Some(&[stream, durable]) = consumer.names(plan).as_deref() else {
        return Vec::new();
    };
    let filter = match plan.filters.as_slice() {
        _ if consumer != Resource::Durable => Some(advisory_filter(&plan.stream, &plan.durable)),
        [only] => Some(only.clone()),
        _ => None,
    };
    let others = create_operations(stream, durable, filter.as_deref())
        .into_iter()
        .skip(1);
    others
        .map(|operation| format!("{}.{operation}", plan.api))
        .collect()
}

async fn send(connection: &Connection, plan: &Plan, probe: Probe, deadline: Duration) -> Outcome {
    let Probe {
        subject,
        headers,
        payload,
    } = probe;
    let mut request = Request::new().payload(payload).timeout(Some(deadline));
    if let Some(headers) = headers {
        request = request.headers(headers);
    }
    let response = timeout(
        deadline,
        connection.client.send_request(subject.clone(), request),
    );
    let inbox = format!("{}.", plan.inbox);
    let inbox_denied = async {
        connection.denied.wait_for(0, &[&inbox]).await;
        sleep(DENIAL_TIMEOUT).await;
    };
    let denied = [subject.as_str()];
    tokio::select! {
        () = connection.denied.wait_for(0, &denied) => Outcome::Denied,
        // The user receives no responses, and the request itself was not denied.
        () = inbox_denied => Outcome::Granted,
        response = response => match response {
            Ok(Ok(_)) => Outcome::Granted,
            Ok(Err(error)) if error.kind() == RequestErrorKind::NoResponders => Outcome::Granted,
            Ok(Err(_)) | Err(_) => Outcome::NoAnswer,
        },
    }
}

/// The requests that test a permission. There is none for a subscription (the other responses show
/// it) and for a subject with wildcards.
fn probes(plan: &Plan, permission: &Permission) -> Vec<Probe> {
    let subject = &permission.subject;
    let plain = |subject: &str, payload: &'static str| {
        vec![Probe {
            subject: subject.to_owned(),
            headers: None,
            payload: Bytes::from_static(payload.as_bytes()),
        }]
    };
    // The server responds to an unknown settlement and ignores it.
    let settlement = |prefix: &str, durable: Resource| {
        let names = durable.names(plan).unwrap_or_default().join(".");
        plain(&format!("{prefix}.{names}.1.1.1.0.0"), "+NOTHING")
    };
    match permission.access {
        Access::Inbox => Vec::new(),
        Access::Letters => dead_letter_probes(plan),
        Access::Ack(durable) => settlement("$JS.ACK", durable),
        Access::LongAck(durable) => settlement("$JS.ACK._.jetsink", durable),
        _ if subject.contains(['*', '>']) => Vec::new(),
        // The API would obey an empty message.
        Access::Configured if !subject.starts_with(&plan.api) => vec![unstorable(subject)],
        Access::Api(
            Operation::StreamInfo
            | Operation::StreamNames
            | Operation::ConsumerInfo
            | Operation::ConsumerList,
            _,
        ) => plain(subject, ""),
        // The server refuses a malformed payload before it does anything.
        Access::Api(..) | Access::Spare(_) | Access::Configured | Access::Discard => {
            plain(subject, "{")
        }
    }
}

fn dead_letter_probes(plan: &Plan) -> Vec<Probe> {
    let Some(letters) = &plan.dead_letters else {
        return Vec::new();
    };
    let count = letters.subjects.len();
    let sampled = letters.subjects.iter().enumerate();
    let sampled = sampled.filter(|(index, _)| {
        *index < SAMPLED_LETTER_SUBJECTS || index + SAMPLED_LETTER_SUBJECTS >= count
    });
    sampled.map(|(_, subject)| unstorable(subject)).collect()
}

/// A message that no stream stores.
fn unstorable(subject: &str) -> Probe {
    let mut headers = HeaderMap::new();
    headers.insert("Nats-Expected-Stream", NO_STREAM);
    Probe {
        subject: subject.to_owned(),
        headers: Some(headers),
        payload: Bytes::new(),
    }
}
