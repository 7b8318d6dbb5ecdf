//! The remedies that depend on how a pipeline is set up, so that none asks for a value that is set
//! already.

use super::{NotReady, Warning};

/// What the remedies of a pipeline depend on. With the default, the usual remedies are right.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RemedyContext {
    /// The pipeline is a file of a directory.
    pub(crate) is_in_directory: bool,
    /// The durable has no `max_deliver`.
    pub(crate) has_unlimited_deliveries: bool,
    /// `dead_letter.remove_exhausted` is in effect.
    pub(crate) removes_exhausted: bool,
    /// `delivery.retry.limit` is set.
    pub(crate) has_retry_limit: bool,
}

impl RemedyContext {
    /// `None` if the usual remedy of this code is right for this set-up.
    pub(crate) fn remedy_for(self, code: &str) -> Option<&'static str> {
        let remedies = [
            (
                NotReady::ConsumerGone.as_str(),
                self.is_in_directory,
                "Find out who deleted or replaced the stream or the durable. Then create what is \
                 missing. If the pipeline is no longer needed, remove its file and send SIGHUP.",
            ),
            (
                NotReady::MessagesWaiting.as_str(),
                self.has_retry_limit,
                "Fix the destination. If the messages are wrong, list them in \
                 delivery.dead_letter_sequences and send SIGHUP.",
            ),
            (
                Warning::MessagesLost.as_str(),
                self.has_unlimited_deliveries,
                "List the lost messages with jetsink dlq ls --reason message_lost. Raise the \
                 limits of the stream, or find out who deletes or terminates its messages.",
            ),
            (
                Warning::MessagesExhausted.as_str(),
                self.removes_exhausted,
                "Wait until jetsink has made their dead letters. If the messages stay, look in \
                 the log for the cause, or delete them from the stream.",
            ),
        ];
        remedies
            .into_iter()
            .find_map(|(known, applies, remedy)| (applies && known == code).then_some(remedy))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnostics::row_of;

    fn remedy(context: RemedyContext, code: &str) -> &'static str {
        context
            .remedy_for(code)
            .unwrap_or_else(|| row_of(code).unwrap().remedy)
    }

    #[test]
    fn a_remedy_names_a_setting_only_while_it_is_not_set() {
        let complete = RemedyContext {
            is_in_directory: false,
            has_unlimited_deliveries: true,
            removes_exhausted: true,
            has_retry_limit: true,
        };
        for (code, setting) in [
            ("messages_lost", "max_deliver"),
            ("messages_exhausted", "remove_exhausted"),
            ("messages_waiting", "retry.limit"),
        ] {
            assert!(
                remedy(RemedyContext::default(), code).contains(setting),
                "{code}"
            );
            assert!(!remedy(complete, code).contains(setting), "{code}");
        }
    }

    #[test]
    fn only_a_pipeline_of_a_directory_is_removed_with_its_file() {
        for is_in_directory in [false, true] {
            let context = RemedyContext {
                is_in_directory,
                ..RemedyContext::default()
            };
            let advises_reload = remedy(context, "consumer_gone").contains("SIGHUP");
            assert_eq!(advises_reload, is_in_directory);
        }
    }
}
