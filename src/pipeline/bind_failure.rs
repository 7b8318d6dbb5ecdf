//! Reports why a durable cannot be read or bound, and decides whether the pipeline must end.

use jetsink_base::error::chain;
use jetsink_config::Settings;
use jetsink_diagnostics::{Detail, NotReady, Warning};
use jetsink_nats::{NatsError, OnGone};
use jetsink_telemetry::{Health, Metrics};
use tracing::{error, info};

use super::state::PipelineError;

/// The reasons that describe the durable. Without a binding, nothing else would end them.
const ABOUT_THE_DURABLE: [NotReady; 5] = [
    NotReady::ConsumerUnbound,
    NotReady::ConsumerGone,
    NotReady::NoQuorum,
    NotReady::PullRefused,
    NotReady::UndeliverableMessage,
];

pub(super) struct BindFailures<'a> {
    settings: &'a Settings,
    metrics: &'a Metrics,
    health: &'a Health,
}

impl<'a> BindFailures<'a> {
    pub(super) const fn new(
        settings: &'a Settings,
        metrics: &'a Metrics,
        health: &'a Health,
    ) -> Self {
        Self {
            settings,
            metrics,
            health,
        }
    }

    /// Returns the error with which the pipeline must end, if it must.
    pub(super) fn report(&self, error: &NatsError, was_bound: bool) -> Option<PipelineError> {
        let text = self.describe(error, was_bound);
        let is_missing = matches!(error, NatsError::Missing(_));
        let fatal = match (is_missing, was_bound) {
            (true, true) => self.fatal_if_gone(),
            (true, false) => Some(PipelineError::Missing),
            (false, _) => {
                (error.is_configuration() && !was_bound).then_some(PipelineError::Configuration)
            }
        };
        let next_action = if fatal.is_some() {
            self.health.note_fatal(text.clone());
            "exits"
        } else {
            "tries again"
        };
        if fatal.is_none() && matches!(error, NatsError::Connect(_)) {
            // Readiness gives the warning, once.
            info!(
                error = text,
                "jetsink cannot pull messages, and tries again"
            );
            let detail = Detail::new(text, error.cause());
            self.health.not_ready(NotReady::Disconnected, detail);
            return None;
        }
        error!(
            error = text,
            "jetsink cannot pull messages, and {next_action}"
        );
        // Readiness would log the same text again, right before the exit.
        if fatal.is_some() && self.settings.logging.is_for_terminal() {
            return fatal;
        }
        if is_missing {
            let detail = format!("{text}{}", self.last_position());
            self.report_durable(NotReady::ConsumerGone, &detail);
        } else if matches!(error, NatsError::Api(_) | NatsError::Secret(_)) {
            // This says nothing about the durable, so the earlier reasons may still be true.
            self.health
                .not_ready_as_warned(NotReady::ConsumerUnbound, text);
        } else {
            self.report_durable(NotReady::ConsumerUnbound, &text);
        }
        fatal
    }

    /// The usual advice for a durable needs a file, which a pipeline of flags lacks.
    fn describe(&self, error: &NatsError, was_bound: bool) -> String {
        let location = &self.settings.location;
        if let NatsError::Drift {
            stream,
            durable,
            differences,
        } = error
            && location.flags.is_some()
        {
            return format!(
                "durable {durable} of stream {stream} differs from the flags, and is left as it is:\n{}\n\
                 Correct the flags, or name a new durable with --durable. To change the durable, {}",
                differences.join("\n"),
                location.command_with_file("consumer apply")
            );
        }
        let has_vanished = matches!(error, NatsError::Missing(_)) && was_bound;
        match location.saving_advice().filter(|_| has_vanished) {
            Some(saving) => format!("{}; {saving}", chain(error)),
            None => chain(error),
        }
    }

    /// Shows what the server says about the durable now, in place of the earlier causes. The
    /// caller has logged it.
    pub(super) fn report_durable(&self, reason: NotReady, detail: &str) {
        self.health.not_ready_as_warned(reason, detail);
        for earlier in ABOUT_THE_DURABLE {
            if earlier != reason {
                self.health.clear(earlier);
            }
        }
        self.health.end_warning(Warning::StreamUnseen);
    }

    /// The position of a durable that is gone: a new one can go on from there.
    pub(super) fn last_position(&self) -> String {
        match self.metrics.consumer_ack_floor.value() {
            0 => String::new(),
            settled => format!("; all messages up to stream sequence {settled} were settled"),
        }
    }

    pub(super) fn fatal_if_gone(&self) -> Option<PipelineError> {
        (self.settings.consumer.on_gone == OnGone::Exit).then_some(PipelineError::Missing)
    }
}
