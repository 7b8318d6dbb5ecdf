//! Values as several pages show them. Text from a message is shortened, and its invisible
//! characters are spelled out. The templates escape HTML.

use std::time::Duration;

use indicatif::{HumanCount, HumanDuration};
use jetsink_admin::human;
use jetsink_base::clock::{Clock as _, SystemClock, Timestamp};
use jetsink_base::text::on_one_line;
use jetsink_config::Settings;
use jetsink_operations::dead_letters::KeepReason;
use jetsink_operations::dead_letters::letter::Letter;
use jetsink_operations::dead_letters::pipelines::KnownPipelines;
use jetsink_operations::preview::PreviewOutcome;
use jetsink_operations::redrive::Prediction;

use super::titles::title_of;
use crate::transcript::Phase;

/// Characters of a text in a list.
const SHORT_CHARACTERS: usize = 200;
/// Characters of a text that a page shows in full.
const LONG_CHARACTERS: usize = 4000;

pub(super) fn short(text: &str) -> String {
    cut(text, SHORT_CHARACTERS)
}

pub(crate) fn long(text: &str) -> String {
    cut(text, LONG_CHARACTERS)
}

fn cut(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => on_one_line(text.split_at(end).0) + "…",
        None => on_one_line(text),
    }
}

/// `1 dead letter`, `20,000 dead letters`
pub(super) fn letters(count: u64) -> String {
    human::counted(count, "dead letter")
}

/// `2026-11-30 22:36:27 UTC`
pub(super) fn time(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S UTC").unwrap_or_default()
}

/// `5 min ago`
pub(super) fn age(at: Timestamp) -> String {
    let seconds = SystemClock.now().0.saturating_sub(at.0) / 1_000_000_000;
    match seconds {
        ..-60 => "in the future".to_owned(),
        -60..5 => "just now".to_owned(),
        5..60 => format!("{seconds} s ago"),
        60..7200 => format!("{} min ago", seconds / 60),
        7200..172_800 => format!("{} h ago", seconds / 3600),
        172_800.. => format!("{} days ago", seconds / 86_400),
    }
}

/// A dead letter in a list.
#[derive(Clone)]
pub(crate) struct Row {
    pub(crate) sequence: u64,
    rejected_at: Timestamp,
    pub(super) reason: String,
    pub(super) subject: String,
    stream: String,
    durable: String,
    pub(super) error: String,
    /// The start of the payload, once a page has shown the row.
    pub(super) payload: Option<String>,
}

impl Row {
    pub(crate) fn of(letter: &Letter) -> Self {
        let summary = &letter.summary;
        Self {
            payload: None,
            sequence: letter.sequence,
            rejected_at: letter.rejected_at(),
            reason: short(letter.reason()),
            subject: short(&summary.subject),
            stream: short(summary.stream.as_deref().unwrap_or_default()),
            durable: short(summary.consumer.as_deref().unwrap_or_default()),
            error: short(summary.error.as_deref().unwrap_or_default()),
        }
    }

    /// The title of its pipeline, or else its durable.
    pub(super) fn pipeline(&self, pipelines: &KnownPipelines) -> String {
        let title = title_of(pipelines, &self.stream, &self.durable);
        title.map_or_else(|| self.durable.clone(), |title| short(&title))
    }

    pub(super) fn time(&self) -> String {
        time(self.rejected_at)
    }

    pub(super) fn age(&self) -> String {
        age(self.rejected_at)
    }
}

/// What the current configuration would do with a message.
#[derive(Clone)]
pub(crate) struct PreviewText {
    /// The class of the theme: `good`, `warn` or `bad`.
    pub(super) state: &'static str,
    pub(super) verdict: &'static str,
    pub(super) detail: String,
}

impl PreviewText {
    pub(crate) fn of(forecast: &Result<PreviewOutcome, KeepReason>, settings: &Settings) -> Self {
        if settings.consumer.watches() {
            return Self::predicted(&Prediction::Watched);
        }
        let (state, verdict, detail) = match forecast {
            Ok(PreviewOutcome::Stored(_)) => {
                let name = settings.sink.name();
                let destination = settings.sink_facts().destination;
                let detail = format!(
                    "The {name} sink would write it {destination}. This check does not contact \
                     the destination, which can still refuse the message."
                );
                ("good", "Passes the checks", detail)
            }
            Ok(PreviewOutcome::Skipped) => {
                let detail =
                    "A transform's keep condition skips this message, so a redrive leaves it here.";
                ("warn", "Skipped", detail.to_owned())
            }
            Ok(PreviewOutcome::Rejected(rejection) | PreviewOutcome::Refused(rejection)) => {
                let detail = format!("{}: {}", rejection.reason, rejection.detail);
                ("bad", "Rejected again", detail)
            }
            Err(why) => return Self::unknown(&why.0),
        };
        Self {
            state,
            verdict,
            detail: long(&detail),
        }
    }

    /// For a row of a preview.
    pub(crate) fn predicted(prediction: &Prediction) -> Self {
        match prediction {
            Prediction::Unchecked => {
                Self::unknown("The console has no usable configuration of its pipeline.")
            }
Prediction::Watched => Self { state: "good", verdict: "Goes to the application", detail: "A watcher has no checks. A redrive gives the message to the application again.".to_owned() },
            Prediction::Passes => Self {
                state: "good",
                verdict: "Passes the checks",
                detail: "This check does not contact the destination, which can still refuse the message.".to_owned(),
            },
            Prediction::Rejected(rejection) => Self {
                state: "bad",
                verdict: "Rejected again",
                detail: long(&format!("{}: {}", rejection.reason, rejection.detail)),
            },
        }
    }

    pub(super) fn unknown(why: &str) -> Self {
        Self {
            state: "warn",
            verdict: "Unknown",
            detail: why.lines().map(long).collect::<Vec<_>>().join("\n"),
        }
    }
}

/// The progress of background work.
pub(super) struct Meter {
    pub(super) done: u64,
    /// 0 while it is not known.
    pub(super) total: u64,
    /// `redriving: 300 of 1,000, 150/s, 5 seconds left`
    pub(super) text: String,
}

impl Meter {
    pub(super) fn of(phase: Option<Phase>) -> Self {
        let Some(phase) = phase else {
            return Self {
                done: 0,
                total: 0,
                text: "starting".to_owned(),
            };
        };
        let done = phase.done;
        let total = phase.total.unwrap_or(0);
        let mut text = format!(
            "{}: {} of {}",
            phase.label(),
            HumanCount(done),
            HumanCount(total)
        );
        let millis = u64::try_from(phase.began.elapsed().as_millis()).unwrap_or(u64::MAX);
        if done > 0 && millis > 0 && phase.stall.is_none() {
            let rate = HumanCount(done.saturating_mul(1000) / millis);
            let left = total.saturating_sub(done).saturating_mul(millis) / done;
            let left = HumanDuration(Duration::from_millis(left));
            text.push_str(&format!(", {rate}/s, {left} left"));
        }
        Self { done, total, text }
    }
}
