//! The permissions that a configuration needs, and no more. `jetsink check` tests them, `jetsink permissions` prints them.

use self::RowNeed::{FeedsWatcher, Informs, Required, TellsMore};
use super::facts::{Facts, FetchResult, Outcome};
use super::plan::Plan;
use crate::base::closed_set::closed_set;
use crate::diagnostics::{Code, Finding};
use crate::jetstream::api::{OWN_API, REDRIVE_LOCK};

closed_set! {
    /// Publish or subscribe.
    pub enum Direction {
        /// Publish.
        Publish = "publish",
        /// Subscribe.
        Subscribe = "subscribe",
    }
}

/// What happens without a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The daemon does not work.
    Required,
    /// It works, and can do less in rare cases.
    TellsMore,
    /// It works the same, and shows fewer figures.
    Informs,
}

closed_set! {
    /// The command that needs it.
    pub enum For {
        /// `jetsink run`.
        Daemon = "daemon",
        /// `jetsink dlq`.
        DeadLetters = "dlq",
        /// `jetsink check --connect`, with the daemon's own credentials.
        Check = "check",
        /// `jetsink consumer`.
        Consumer = "consumer",
        /// `jetsink audit`.
        Audit = "audit",
    }
}

/// One permission.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Permission {
    /// Publish or subscribe.
    pub direction: Direction,
    /// The subject, as it is written into the server's configuration.
    pub subject: String,
    /// What happens without it.
    pub need: Need,
    /// What it is for.
    pub purpose: &'static str,
}

/// One permission: how much it is needed, its subject and its purpose. [`expand_placeholders`]
/// fills in names such as `{durable}`, and drops a row whose placeholder does not apply.
type Row = (RowNeed, &'static str, &'static str);

/// A [`Need`] that can depend on the kind of pipeline.
#[derive(Clone, Copy)]
enum RowNeed {
    Required,
    TellsMore,
    Informs,
    /// A watcher requires it, since it learns of its messages from the advisories, and reads them
    /// from the stream. To other pipelines it only tells more.
    FeedsWatcher,
}

const DAEMON: &[Row] = &[
    (
        Required,
        "{api}.CONSUMER.INFO.{durable}",
        "to verify the durable at startup and after each reconnect",
    ),
    (
        Required,
        "{api}.CONSUMER.MSG.NEXT.{pulled}",
        "to pull messages",
    ),
    (Required, "$JS.ACK.{durable}.>", "to acknowledge messages"),
    (
        Required,
        "$JS.ACK.*.*.{durable}.>",
        "to acknowledge messages on servers that use the longer subject",
    ),
    (
        Required,
        "{api}.CONSUMER.CREATE.{created}",
        "to create or change the durable",
    ),
    (
        Required,
        "{api}.CONSUMER.RESET.{reset}",
        "to reset the durable, as ack_policy all requires",
    ),
    (
        TellsMore,
        "{api}.CONSUMER.UNPIN.{pinned}",
        "to release the pin at shutdown, so that a standby takes over at once",
    ),
    (
        TellsMore,
        "{api}.STREAM.INFO.{stream}",
        "to read the stream's configuration and state",
    ),
    (
        FeedsWatcher,
        "{api}.STREAM.MSG.GET.{stream}",
        FAILED_MESSAGES,
    ),
    (TellsMore, "{domain}.DIRECT.GET.{stream}", OVER_A_LEAF),
    (
        TellsMore,
        "{api}.CONSUMER.LIST.{stream}",
        "to check the stream's other consumers",
    ),
    (Informs, "{api}.INFO", "to read the account's limits"),
    (Required, "{letters}", "to publish dead letters"),
    (
        TellsMore,
        "{api}.STREAM.NAMES",
        "to find the streams that capture dead letters and advisories",
    ),
    (
        TellsMore,
        "{api}.STREAM.INFO.{dead}",
        "to check that the dead-letter stream keeps dead letters",
    ),
    (
        TellsMore,
        "{api}.STREAM.MSG.GET.{dead}",
        "to recognize a dead letter that is already stored",
    ),
    (TellsMore, "{domain}.DIRECT.GET.{dead}", OVER_A_LEAF),
    (FeedsWatcher, "{api}.CONSUMER.INFO.{advisories}", ADVISORIES),
    (
        FeedsWatcher,
        "{api}.CONSUMER.MSG.NEXT.{advisories}",
        ADVISORIES,
    ),
    (
        FeedsWatcher,
        "{api}.CONSUMER.CREATE.{advisories}",
        ADVISORIES,
    ),
    (
        FeedsWatcher,
        "{api}.STREAM.INFO.{advisory_stream}",
        ADVISORIES,
    ),
    (FeedsWatcher, "$JS.ACK.{advisories}.>", ADVISORIES),
    (FeedsWatcher, "$JS.ACK.*.*.{advisories}.>", ADVISORIES),
];

/// jetsink pulls and settles on the advisory stream too.
const ADVISORIES: &str = "to learn which messages exceeded max_deliver";

const FAILED_MESSAGES: &str = "to find and dead-letter malformed and exhausted messages";

const OVER_A_LEAF: &str = "to read stored messages over a leaf link";

const DISCARDS: &str = "to record discards for audits; omit for read-only users";

const LOCK: &str = "to keep two redrives from overlapping; omit for read-only users";

const CONSUMER: &[Row] = &[
    (
        Required,
        "{api}.CONSUMER.INFO.{durable}",
        "for show, plan and apply",
    ),
    (
        Required,
        "{api}.CONSUMER.CREATE.{durable}",
        "for apply; omit for users who only plan",
    ),
    (
        TellsMore,
        "{api}.STREAM.MSG.GET.{stream}",
        "to check whether new filters would skip messages",
    ),
    (
        TellsMore,
        "{api}.STREAM.INFO.{stream}",
        "to check whether the server deletes an idle durable",
    ),
    (
        TellsMore,
        "{api}.CONSUMER.LIST.{stream}",
        "to find overlapping consumers of a work queue",
    ),
];

const DEAD_LETTERS: &[Row] = &[
    (
        Required,
        "{api}.STREAM.NAMES",
        "to find the dead-letter stream",
    ),
    (
        Required,
        "{api}.STREAM.INFO.{dead}",
        "for ls, show, stats and tail",
    ),
    (
        Required,
        "{api}.STREAM.MSG.GET.{dead}",
        "for ls, show, stats and tail",
    ),
    (
        Required,
        "{api}.STREAM.MSG.DELETE.{dead}",
        "for redrive and discard; omit for read-only users",
    ),
    (
        TellsMore,
        "{letters}",
        "for import; omit for users who do not import",
    ),
    (
        TellsMore,
        "{api}.STREAM.INFO.{stream}",
        "for redrive, to check that the stream keeps what it confirms",
    ),
    (
        TellsMore,
        "{api}.CONSUMER.LIST.{stream}",
        "for redrive, to see which durables get its copies",
    ),
    (
        TellsMore,
        "{api}.STREAM.MSG.GET.{stream}",
        "for redrive, to read signatures and payloads that a dead letter lacks",
    ),
    (TellsMore, "{domain}.DIRECT.GET.{dead}", OVER_A_LEAF),
    (TellsMore, "{domain}.DIRECT.GET.{stream}", OVER_A_LEAF),
    (
        TellsMore,
        "{api}.CONSUMER.INFO.{durable}",
        "for redrive, to check that the durable gets its copies and has settled them",
    ),
    (Required, "{api}.CONSUMER.INFO.{dead}.{lock}", LOCK),
    (Required, "{api}.CONSUMER.CREATE.{dead}.{lock}", LOCK),
    (Required, "{api}.CONSUMER.MSG.NEXT.{dead}.{lock}", LOCK),
    (Required, "{api}.CONSUMER.DELETE.{dead}.{lock}", LOCK),
    (TellsMore, "{api}.STREAM.INFO.JETSINK_DISCARDS", DISCARDS),
    (TellsMore, "{api}.STREAM.CREATE.JETSINK_DISCARDS", DISCARDS),
    (TellsMore, "$JETSINK.DISCARDS", DISCARDS),
];

const AUDIT: &[Row] = &[
    (
        Required,
        "{api}.CONSUMER.INFO.{durable}",
        "to read the ack floor and the filters",
    ),
    (Required, "{api}.STREAM.INFO.{stream}", "to read the stream"),
    (
        Required,
        "{api}.STREAM.MSG.GET.{stream}",
        "to read the stream",
    ),
    (
        Required,
        "{search}.STREAM.NAMES",
        "to find the dead-letter stream",
    ),
    (Required, "{api}.STREAM.INFO.{dead}", "to read dead letters"),
    (
        Required,
        "{api}.STREAM.MSG.GET.{dead}",
        "to read dead letters",
    ),
    (
        TellsMore,
        "{api}.STREAM.INFO.JETSINK_DISCARDS",
        "to read discards",
    ),
    (
        TellsMore,
        "{api}.STREAM.MSG.GET.JETSINK_DISCARDS",
        "to read discards",
    ),
    (TellsMore, "{domain}.DIRECT.GET.{stream}", OVER_A_LEAF),
    (TellsMore, "{domain}.DIRECT.GET.{dead}", OVER_A_LEAF),
];

/// The permissions that this configuration needs.
#[must_use]
pub fn needed(plan: &Plan, command: For) -> Vec<Permission> {
    let (rows, subjects, purpose): (_, &[String], _) = match command {
        // The daemon reads the same at its start as the check.
        For::Daemon | For::Check => (
            DAEMON,
            &plan.sink_subjects,
            "to publish the sink's messages",
        ),
        For::DeadLetters if plan.dead_letters.is_none() => (&[] as &[Row], &[], ""),
        // Without filters the subjects are not known, and ">" would permit everything.
        For::DeadLetters => (
            DEAD_LETTERS,
            &plan.filters,
            "for redrive; omit for read-only users",
        ),
        For::Consumer => (CONSUMER, &[], ""),
        For::Audit => (AUDIT, &[], ""),
    };
    let rows = rows.iter().filter_map(|(need, subject, purpose)| {
        let need = match need {
            Required => Need::Required,
            FeedsWatcher if plan.watches => Need::Required,
            FeedsWatcher | TellsMore => Need::TellsMore,
            Informs => Need::Informs,
        };
        Some((need, expand_placeholders(subject, plan)?, *purpose))
    });
    let mut found: Vec<Permission> = Vec::new();
    for (need, subject, purpose) in rows.chain(
        subjects
            .iter()
            .map(|subject| (Need::Required, subject.clone(), purpose)),
    ) {
        if !found.iter().any(|permission| permission.subject == subject) {
            found.push(Permission {
                direction: Direction::Publish,
                subject,
                need,
                purpose,
            });
        }
    }
    found.push(Permission {
        direction: Direction::Subscribe,
        subject: format!("{}.>", plan.inbox),
        need: Need::Required,
        purpose: "to receive responses and deliveries",
    });
    found
}

/// The subject with the names of the configuration. `None`: the configuration has no such name, so the row does not count.
fn expand_placeholders(subject: &str, plan: &Plan) -> Option<String> {
    let letters = plan.dead_letters.as_ref();
    let advisories = letters.and_then(|letters| letters.advisories.as_ref());
    let durable = format!("{}.{}", plan.stream, plan.durable);
    let reader = advisories.map(|(stream, durable)| format!("{stream}.{durable}"));
    let names = [
        ("{api}", Some(plan.api.clone())),
        (
            "{domain}",
            Some(plan.api.clone()).filter(|api| api.starts_with("$JS.") && api != OWN_API),
        ),
        // The API, if the dead-letter stream must be found by its subject.
        (
            "{search}",
            letters
                .filter(|letters| letters.stream.is_none())
                .map(|_| plan.api.clone()),
        ),
        ("{stream}", Some(plan.stream.clone())),
        ("{durable}", Some(durable.clone())),
        ("{pulled}", (!plan.watches).then(|| durable.clone())),
        ("{reset}", plan.resets.then(|| durable.clone())),
        ("{pinned}", plan.unpins.then(|| durable.clone())),
        ("{created}", plan.may_create.then_some(durable)),
        ("{letters}", letters.map(|letters| letters.pattern.clone())),
        // `*` stands there where the file does not name the stream.
        (
            "{dead}",
            letters.map(|letters| letters.stream.clone().unwrap_or_else(|| "*".into())),
        ),
        ("{lock}", Some(REDRIVE_LOCK.to_owned())),
        (
            "{advisory_stream}",
            advisories.map(|(stream, _)| stream.clone()),
        ),
        ("{advisories}", reader),
    ];
    names
        .into_iter()
        .try_fold(subject.to_owned(), |subject, (name, value)| {
            if subject.contains(name) {
                Some(subject.replace(name, &value?))
            } else {
                Some(subject)
            }
        })
}

/// The permissions as a block of the server's configuration.
#[must_use]
pub fn block(permissions: &[Permission]) -> String {
    let mut text = String::from("permissions {\n");
    for direction in [Direction::Publish, Direction::Subscribe] {
        let allowed: Vec<_> = permissions
            .iter()
            .filter(|permission| permission.direction == direction)
            .collect();
        if allowed.is_empty() {
            // To the server an empty list allows everything.
            let verb = direction.as_str();
            text.push_str(&format!("  {verb} {{\n    deny: [\">\"]\n  }}\n"));
            continue;
        }
        // The width includes the two quotes.
        let lengths = allowed
            .iter()
            .map(|permission| permission.subject.len() + 2);
        let width = lengths.max().unwrap_or(0);
        text.push_str(&format!("  {} {{\n    allow: [\n", direction.as_str()));
        for permission in allowed {
            let optional = if permission.need == Need::Required {
                ""
            } else {
                " (optional)"
            };
            let subject = format!("\"{}\"", permission.subject);
            text.push_str(&format!(
                "      {subject:width$}  # {}{optional}\n",
                permission.purpose
            ));
        }
        text.push_str("    ]\n  }\n");
    }
    text.push_str("}\n");
    text
}

/// Findings about denied permissions.
pub(super) fn assess(plan: &Plan, facts: &Facts, findings: &mut Vec<Finding>) {
    let is_silent = |subject: &str| expects_no_response(plan, facts, subject);
    for trial in &facts.trials {
        let permission = &trial.permission;
        let (verb, subject) = (permission.direction.as_str(), &permission.subject);
        if subject.contains(".CONSUMER.CREATE.") && needs_no_creation(plan, facts, subject) {
            continue;
        }
        let seen = match trial.outcome {
            Outcome::Granted => continue,
            Outcome::NoAnswer if is_silent(subject) => continue,
            Outcome::Denied => format!(
                "the user may not {verb} {subject}, which is needed {}",
                permission.purpose
            ),
            Outcome::NoAnswer => {
                format!(
                    "no response to a {verb} on {subject}, which is needed {}",
                    permission.purpose
                )
            }
        };
        let remedy =
            format!("grant {verb} on {subject} (jetsink permissions prints the whole block)");
        findings.push(match (trial.outcome, permission.need) {
            (_, Need::Informs) => {
                Finding::info(Code::PermissionMissing, format!("{seen}; {remedy}"))
            }
            (Outcome::Denied, Need::Required) => {
                Finding::refusal(Code::PermissionMissing, seen, remedy)
            }
            (Outcome::Denied, Need::TellsMore) => {
                Finding::warning(Code::PermissionMissing, seen, remedy)
            }
            (Outcome::NoAnswer | Outcome::Granted, Need::Required | Need::TellsMore) => {
                Finding::warning(Code::NotSeen, seen, remedy)
            }
        });
    }
}

/// Whether the durable exists and will not be changed, so that the permission to create it is not needed.
fn needs_no_creation(plan: &Plan, facts: &Facts, subject: &str) -> bool {
    if subject.ends_with(&format!(".{}.{}", plan.stream, plan.durable)) {
        facts.durable.found().is_some() && facts.wanted.is_none()
    } else {
        facts.advisory_durable.found().is_some()
    }
}

/// Whether a missing response is normal: without JetStream, for a consumer that does not exist yet, and for a stream without direct gets.
/// The server still reports a denial.
fn expects_no_response(plan: &Plan, facts: &Facts, subject: &str) -> bool {
    let durable = format!("{}.{}", plan.stream, plan.durable);
    let is_source_durable = subject.trim_end_matches(".>").ends_with(&durable);
    let needs_existing_consumer = subject.contains(".CONSUMER.MSG.NEXT.")
        || subject.contains(".CONSUMER.RESET.")
        || subject.starts_with("$JS.ACK.");
    // The durable of the advisory stream may not exist yet. The daemon creates it.
    facts.without_jetstream.is_some()
        || subject.contains(".DIRECT.GET.")
        || needs_existing_consumer && (!is_source_durable || facts.durable == FetchResult::Missing)
}
