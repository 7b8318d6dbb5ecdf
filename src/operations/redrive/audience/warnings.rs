//! Tells the operator which durables get messages a second time.

use jetsink_base::text::{counted, on_one_line};

use super::{Audience, ReceivingConsumer};
use crate::dead_letters::session::DlqSession;

/// The most durables of a stream that a warning names.
const MAX_NAMED_DURABLES: usize = 10;

impl Audience {
    /// Names, once, the durables that copies are repeats for. `consequence` ends each sentence.
    pub(in crate::redrive) fn warn_of_repeats(&mut self, session: &DlqSession, consequence: &str) {
        if std::mem::replace(&mut self.has_warned_of_repeats, true) {
            return;
        }
        for (stream, receivers) in &self.streams {
            let repeating = receivers.iter().flatten();
            let repeating = repeating.filter(|receiver| !receiver.repeated.is_empty());
            for receiver in repeating.take(MAX_NAMED_DURABLES) {
                let warning = repeat_warning(session, stream, receiver);
                session
                    .reporter
                    .warn(&on_one_line(&(warning + consequence)));
            }
        }
    }
}

fn repeat_warning(session: &DlqSession, stream: &str, receiver: &ReceivingConsumer) -> String {
    let durable = &receiver.info.name;
    let pipeline = session.pipelines.of_durable(stream, durable);
    let who = match pipeline.and_then(|pipeline| pipeline.name.as_ref()) {
        Some(name) => format!("pipeline {name}"),
        None => format!("durable {durable}"),
    };
    let can_skip = pipeline.is_some_and(|pipeline| pipeline.settings().gate.transform.can_skip());
    let exception = if can_skip {
        ", unless its keep condition skips them"
    } else {
        ""
    };
    let messages = counted(receiver.repeated.len(), "message");
    format!("with these copies, {who} gets {messages} a second time{exception}")
}
