//! The permissions that a configuration needs, and no more. `jetsink check` tests them, `jetsink permissions` prints them.

use jetsink_base::closed_set;
use jetsink_diagnostics::{Code, Finding};

use self::RowNeed::{FeedsWatcher, Informs, Required, TellsMore};
use super::access::Access::{self, Ack, Api, Configured, Discard, Inbox, Letters, LongAck, Spare};
use super::access::Operation::{
    AccountInfo, ConsumerCreate, ConsumerDelete, ConsumerInfo, ConsumerList, DirectGet,
    MessageDelete, MessageGet, Pull, Reset, StreamCreate, StreamInfo, StreamNames, Unpin,
};
use super::access::Resource::{
    Account, AdvisoryDurable, AdvisoryStream, DiscardStream, Durable, LetterStream, RedriveLock,
    Source,
};
use super::facts::{Facts, FetchResult, Outcome};
use super::plan::Plan;
use crate::api::OWN_API;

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
pub(crate) enum Need {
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
        /// `jetsink run --load-again`.
        Load = "load",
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
    /// What the user does.
    pub access: Access,
    /// The subject, as it is written into the server's configuration.
    pub subject: String,
    /// What happens without it.
    pub(crate) need: Need,
    /// What it is for.
    pub(crate) purpose: &'static str,
}

/// One permission: how much it is needed, what the user does, and why.
type Row = (RowNeed, Access, &'static str);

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
        Api(ConsumerInfo, Durable),
        "to verify the durable at startup and after each reconnect",
    ),
    (Required, Api(Pull, Durable), "to pull messages"),
    (Required, Ack(Durable), "to acknowledge messages"),
    (
        Required,
        LongAck(Durable),
        "to acknowledge messages on servers that use the longer subject",
    ),
    (
        Required,
        Api(ConsumerCreate, Durable),
        "to create or change the durable",
    ),
    (
        Required,
        Api(Reset, Durable),
        "to reset the durable, as ack_policy all requires",
    ),
    (
        TellsMore,
        Api(Unpin, Durable),
        "to release the pin at shutdown, so that a standby takes over at once",
    ),
    (
        TellsMore,
        Api(StreamInfo, Source),
        "to read the stream's configuration and state",
    ),
    (FeedsWatcher, Api(MessageGet, Source), FAILED_MESSAGES),
    (TellsMore, Api(DirectGet, Source), OVER_A_LEAF),
    (
        TellsMore,
        Api(ConsumerList, Source),
        "to check the stream's other consumers",
    ),
    (
        Informs,
        Api(AccountInfo, Account),
        "to read the account's limits",
    ),
    (Required, Letters, "to publish dead letters"),
    (
        TellsMore,
        Api(StreamNames, Account),
        "to find the streams that capture dead letters and advisories",
    ),
    (
        TellsMore,
        Api(StreamInfo, LetterStream),
        "to check that the dead-letter stream keeps dead letters",
    ),
    (
        TellsMore,
        Api(MessageGet, LetterStream),
        "to recognize a dead letter that is already stored",
    ),
    (TellsMore, Api(DirectGet, LetterStream), OVER_A_LEAF),
    (FeedsWatcher, Api(ConsumerInfo, AdvisoryDurable), ADVISORIES),
    (FeedsWatcher, Api(Pull, AdvisoryDurable), ADVISORIES),
    (
        FeedsWatcher,
        Api(ConsumerCreate, AdvisoryDurable),
        ADVISORIES,
    ),
    (FeedsWatcher, Api(StreamInfo, AdvisoryStream), ADVISORIES),
    (FeedsWatcher, Ack(AdvisoryDurable), ADVISORIES),
    (FeedsWatcher, LongAck(AdvisoryDurable), ADVISORIES),
];

/// jetsink pulls and settles on the advisory stream too.
const ADVISORIES: &str = "to learn which messages exceeded max_deliver";

const FAILED_MESSAGES: &str = "to find and dead-letter malformed and exhausted messages";

const OVER_A_LEAF: &str = "to read stored messages over a leaf link";

const DISCARDS: &str = "to record discards for audits; omit for read-only users";

const LOCK: &str = "to keep two redrives from overlapping; omit for read-only users";

const EDITS: &str = "to leave out the originals of corrected messages";

const REPLACEMENT: &str = "to replace the durable";

/// A load needs these besides those of the daemon.
const LOAD: &[Row] = &[
    (Required, Api(StreamInfo, Source), "to read the stream"),
    (Required, Api(MessageGet, Source), "to read the stream"),
    (Required, Api(ConsumerCreate, Durable), REPLACEMENT),
    (Required, Api(ConsumerDelete, Durable), REPLACEMENT),
    (Required, Spare(ConsumerInfo), REPLACEMENT),
    (Required, Spare(ConsumerCreate), REPLACEMENT),
    (Required, Spare(ConsumerDelete), REPLACEMENT),
    (TellsMore, Api(StreamInfo, DiscardStream), EDITS),
    (TellsMore, Api(MessageGet, DiscardStream), EDITS),
];

const CONSUMER: &[Row] = &[
    (
        Required,
        Api(ConsumerInfo, Durable),
        "for show, plan and apply",
    ),
    (
        Required,
        Api(ConsumerCreate, Durable),
        "for apply; omit for users who only plan",
    ),
    (
        TellsMore,
        Api(MessageGet, Source),
        "to check whether new filters would skip messages",
    ),
    (
        TellsMore,
        Api(StreamInfo, Source),
        "to check whether the server deletes an idle durable",
    ),
    (
        TellsMore,
        Api(ConsumerList, Source),
        "to find overlapping consumers of a work queue",
    ),
];

const DEAD_LETTERS: &[Row] = &[
    (
        Required,
        Api(StreamNames, Account),
        "to find the dead-letter stream",
    ),
    (
        Required,
        Api(StreamInfo, LetterStream),
        "for ls, show, stats and tail",
    ),
    (
        Required,
        Api(MessageGet, LetterStream),
        "for ls, show, stats and tail",
    ),
    (
        Required,
        Api(MessageDelete, LetterStream),
        "for redrive and discard; omit for read-only users",
    ),
    (
        TellsMore,
        Letters,
        "for import; omit for users who do not import",
    ),
    (
        TellsMore,
        Api(StreamInfo, Source),
        "for redrive, to check that the stream keeps what it confirms",
    ),
    (
        TellsMore,
        Api(ConsumerList, Source),
        "for redrive, to see which durables get its copies",
    ),
    (
        TellsMore,
        Api(MessageGet, Source),
        "for redrive, to read signatures and payloads that a dead letter lacks",
    ),
    (TellsMore, Api(DirectGet, LetterStream), OVER_A_LEAF),
    (TellsMore, Api(DirectGet, Source), OVER_A_LEAF),
    (
        TellsMore,
        Api(ConsumerInfo, Durable),
        "for redrive, to check that the durable gets its copies and has settled them",
    ),
    (Required, Api(ConsumerInfo, RedriveLock), LOCK),
    (Required, Api(ConsumerCreate, RedriveLock), LOCK),
    (Required, Api(Pull, RedriveLock), LOCK),
    (Required, Api(ConsumerDelete, RedriveLock), LOCK),
    (TellsMore, Api(StreamInfo, DiscardStream), DISCARDS),
    (TellsMore, Api(StreamCreate, DiscardStream), DISCARDS),
    (TellsMore, Discard, DISCARDS),
];

const AUDIT: &[Row] = &[
    (
        Required,
        Api(ConsumerInfo, Durable),
        "to read the ack floor and the filters",
    ),
    (Required, Api(StreamInfo, Source), "to read the stream"),
    (Required, Api(MessageGet, Source), "to read the stream"),
    (
        Required,
        Api(StreamNames, Account),
        "to find the dead-letter stream",
    ),
    (
        Required,
        Api(StreamInfo, LetterStream),
        "to read dead letters",
    ),
    (
        Required,
        Api(MessageGet, LetterStream),
        "to read dead letters",
    ),
    (
        TellsMore,
        Api(StreamInfo, DiscardStream),
        "to read discards",
    ),
    (
        TellsMore,
        Api(MessageGet, DiscardStream),
        "to read discards",
    ),
    (TellsMore, Api(DirectGet, Source), OVER_A_LEAF),
    (TellsMore, Api(DirectGet, LetterStream), OVER_A_LEAF),
];

/// The permissions that this configuration needs.
#[must_use]
pub fn needed(plan: &Plan, command: For) -> Vec<Permission> {
    let (rows, subjects, purpose): (_, &[String], _) = match command {
        // The daemon reads the same at its start as the check.
        For::Daemon | For::Check | For::Load => (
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
    let of_load = LOAD.iter().filter(|_| command == For::Load);
    let rows = of_load
        .chain(rows)
        .filter(|(_, access, _)| is_used(*access, plan, command));
    let rows = rows.filter_map(|(need, access, purpose)| {
        let need = match need {
            Required => Need::Required,
            FeedsWatcher if plan.watches => Need::Required,
            FeedsWatcher | TellsMore => Need::TellsMore,
            Informs => Need::Informs,
        };
        Some((need, *access, access.subject(plan)?, *purpose))
    });
    let mut found: Vec<Permission> = Vec::new();
    for (need, access, subject, purpose) in rows.chain(
        subjects
            .iter()
            .map(|subject| (Need::Required, Configured, subject.clone(), purpose)),
    ) {
        if !found.iter().any(|permission| permission.subject == subject) {
            found.push(Permission {
                direction: Direction::Publish,
                access,
                subject,
                need,
                purpose,
            });
        }
    }
    found.push(Permission {
        direction: Direction::Subscribe,
        access: Inbox,
        subject: format!("{}.>", plan.inbox),
        need: Need::Required,
        purpose: "to receive responses and deliveries",
    });
    found
}

/// Whether the command does this with such a configuration.
fn is_used(access: Access, plan: &Plan, command: For) -> bool {
    let letters = plan.dead_letters.as_ref();
    match (access, command) {
        (Api(Pull, Durable), _) => !plan.watches,
        (Api(Reset, _), _) => plan.resets,
        (Api(Unpin, _), _) => plan.unpins,
        (Api(ConsumerCreate, Durable), For::Daemon | For::Check) => plan.may_create,
        // Only the API of a domain.
        (Api(DirectGet, _), _) => plan.api.starts_with("$JS.") && plan.api != OWN_API,
        (Api(StreamNames, _), For::Audit) => {
            letters.is_some_and(|letters| letters.stream.is_none())
        }
        _ => true,
    }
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
pub(super) fn assess(facts: &Facts, findings: &mut Vec<Finding>) {
    for trial in &facts.trials {
        let permission = &trial.permission;
        let (verb, subject) = (permission.direction.as_str(), &permission.subject);
        if is_needless_creation(facts, permission.access) {
            continue;
        }
        let seen = match trial.outcome {
            Outcome::Granted => continue,
            Outcome::NoAnswer if expects_no_response(facts, permission.access) => continue,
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

/// Whether this would create a durable that exists and will not be changed.
fn is_needless_creation(facts: &Facts, access: Access) -> bool {
    let Api(ConsumerCreate, durable) = access else {
        return false;
    };
    if durable == Durable {
        facts.durable.found().is_some() && facts.wanted.is_none()
    } else {
        facts.advisory_durable.found().is_some()
    }
}

/// Whether a missing response is normal: without JetStream, for a consumer that does not exist yet, and for a stream without direct gets.
/// The server still reports a denial.
fn expects_no_response(facts: &Facts, access: Access) -> bool {
    let is_silent = match access {
        Api(DirectGet, _) => true,
        // The durable of the advisory stream may not exist yet. The daemon creates it.
        Api(Pull | Reset, durable) | Ack(durable) | LongAck(durable) => {
            durable != Durable || facts.durable == FetchResult::Missing
        }
        Api(..) | Spare(_) | Letters | Discard | Configured | Inbox => false,
    };
    is_silent || facts.without_jetstream.is_some()
}
