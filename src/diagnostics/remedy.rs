//! Chooses the remedy for a warning or a reason for not being ready: by its cause, else by the
//! set-up of the pipeline, else from the table of codes.

use super::{Code, Detail, Finding, KnownCause};

/// The codes whose detail is a failure of the sink.
const OF_THE_SINK: [Code; 3] = [Code::SinkDown, Code::SinkPlaceDown, Code::MessagesWaiting];

const START_APPLICATION: &str = "Start the application, so that it creates its durable. If it runs, \
    compare the names with nats consumer ls STREAM.";

/// The remedies that differ for a watcher, whose durable belongs to an application.
const FOR_WATCHER: [(Code, &str); 5] = [
    (Code::ConsumerUnbound, START_APPLICATION),
    (Code::ConsumerGone, START_APPLICATION),
    (
        Code::DeadLetterUnavailable,
        "Create a missing stream with jetsink dlq init. Make room in a full one with jetsink dlq \
         redrive or discard, or raise its limit. The application is not held up.",
    ),
    (
        Code::NoProgress,
        "Check that the NATS server responds. If it does, restart jetsink.",
    ),
    (
        Code::MessagesLost,
        "List them with jetsink dlq ls --reason message_lost. On a work queue or an interest \
         stream, let the application nak its failures, since a term deletes the message. On \
         another stream, raise its limits.",
    ),
];

/// What the remedies of a pipeline depend on. With the default, the usual remedies are right.
#[derive(Debug, Default)]
pub struct RemedyContext {
    /// The pipeline only watches its durable.
    pub is_watcher: bool,
    /// The pipeline is a file of a directory.
    pub is_in_directory: bool,
    /// The durable has no `max_deliver`.
    pub has_unlimited_deliveries: bool,
    /// `dead_letter.remove_exhausted` is in effect.
    pub removes_exhausted: bool,
    /// `delivery.retry.limit` is set.
    pub has_retry_limit: bool,
    /// The sink refuses every message, and `delivery.give_up_after` has passed.
    pub is_past_limit: bool,
    /// How to redrive the dead letters of the pipeline, as the end of a sentence.
    pub redrive_advice: Option<String>,
    /// The command that raises the limit of the dead-letter stream, if that stream has a limit.
    pub resize_command: Option<String>,
}

impl RemedyContext {
    /// A condition of the running pipeline, with its remedy.
    pub fn finding(&self, code: Code, detail: &Detail) -> Finding {
        let remedy = detail
            .cause()
            .filter(|cause| {
                OF_THE_SINK.contains(&code) || *cause == KnownCause::NatsConnectionLimit
            })
            .and_then(KnownCause::remedy)
            .unwrap_or_else(|| self.remedy(code).to_owned());
        Finding::warning(code, detail.clone(), self.with_command(code, remedy))
    }

    /// A sentence about dead letters, followed by the command that redrives them.
    pub fn with_redrive_advice(&self, text: &str) -> String {
        self.redrive_advice.as_ref().map_or_else(
            || text.to_owned(),
            |advice| format!("{text} After the repair, {advice}"),
        )
    }

    /// The remedy that suits the set-up, so that none asks for a value that is set already.
    fn remedy(&self, code: Code) -> &'static str {
        let for_watcher = FOR_WATCHER.map(|(code, remedy)| (code, self.is_watcher, remedy));
        let for_settings = [
            (
                Code::TooManyRejections,
                self.is_past_limit,
                "Run jetsink dlq stats to see the causes.",
            ),
            (
                Code::ConsumerGone,
                self.is_in_directory,
                "Find out who deleted or replaced the stream or the durable. Then create what is \
                 missing. If the pipeline is no longer needed, remove its file and send SIGHUP.",
            ),
            (
                Code::MessagesWaiting,
                self.has_retry_limit,
                "Fix the destination. If the messages are wrong, list them in \
                 delivery.dead_letter_sequences and send SIGHUP.",
            ),
            (
                Code::MessagesLost,
                self.has_unlimited_deliveries,
                "List the lost messages with jetsink dlq ls --reason message_lost. Raise the \
                 limits of the stream, or find out who deletes or terminates its messages.",
            ),
            (
                Code::MessagesExhausted,
                self.removes_exhausted,
                "Wait until jetsink has made their dead letters. If the messages stay, look in \
                 the log for the cause, or delete them from the stream.",
            ),
        ];
        for_watcher
            .into_iter()
            .chain(for_settings)
            .find_map(|(known, applies, remedy)| (applies && known == code).then_some(remedy))
            .or_else(|| code.row().map(|row| row.remedy))
            .unwrap_or_default()
    }

    /// A command ends the remedy, so that it can be copied up to the end of the line.
    fn with_command(&self, code: Code, remedy: String) -> String {
        let has_letters = matches!(code, Code::ManyRejected | Code::ApplicationFails)
            || (code == Code::TooManyRejections && self.is_past_limit);
        if has_letters {
            self.with_redrive_advice(&remedy)
        } else if matches!(code, Code::DeadLettersFill | Code::DeadLetterUnavailable)
            && let Some(command) = &self.resize_command
        {
            format!("{remedy} To raise the limit, run: {command}")
        } else {
            remedy
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_failure_of_the_sink_gets_a_remedy_for_the_sink() {
        let remedy = |code, error| {
            let detail = Detail::foreign(error);
            RemedyContext::default().finding(code, &detail).remedy
        };
        for code in OF_THE_SINK {
            assert!(remedy(code, "Connection refused").contains("[sink]"));
            assert_eq!(remedy(code, "no such table"), code.row().unwrap().remedy);
        }
        assert!(remedy(Code::Disconnected, "Connection refused").contains("[nats]"));
        assert!(remedy(Code::Disconnected, "connections exceeded").contains("max_connections"));
    }

    #[test]
    fn a_remedy_names_a_setting_only_while_it_is_not_set() {
        let complete = RemedyContext {
            has_unlimited_deliveries: true,
            removes_exhausted: true,
            has_retry_limit: true,
            ..RemedyContext::default()
        };
        for (code, setting) in [
            (Code::MessagesLost, "max_deliver"),
            (Code::MessagesExhausted, "remove_exhausted"),
            (Code::MessagesWaiting, "retry.limit"),
        ] {
            let usual = RemedyContext::default().remedy(code);
            assert!(usual.contains(setting), "{code}");
            assert!(!complete.remedy(code).contains(setting), "{code}");
        }
    }

    #[test]
    fn only_a_pipeline_of_a_directory_is_removed_with_its_file() {
        for is_in_directory in [false, true] {
            let context = RemedyContext {
                is_in_directory,
                ..RemedyContext::default()
            };
            let advises_reload = context.remedy(Code::ConsumerGone).contains("SIGHUP");
            assert_eq!(advises_reload, is_in_directory);
        }
    }
}
