//! In other commands `--stream` names the source stream, so users often give that to `jetsink dlq`.

use jetsink_base::text::{on_one_line, shell_word};
use jetsink_dead_letter::{is_newer, summarise};
use jetsink_nats::find_capturing_stream;
use jetsink_operations::dead_letters::reader::ReadTally;
use jetsink_operations::dead_letters::session::DlqSession;

use super::Failure;
use crate::flags::usual_dead_letter_subject;

/// Returns a note with the right command, if the stream seems to be a source: its oldest message is
/// no dead letter, and another stream captures the usual subject of its dead letters.
pub(super) async fn advice(session: &mut DlqSession) -> Option<String> {
    let stream = session.pages.stream().to_owned();
    if session
        .state
        .subjects
        .iter()
        .any(|subject| subject.starts_with("dlq."))
    {
        return None;
    }
    if session.state.messages > 0 {
        let oldest = session.pages.get(session.state.first).await.ok()??;
        if summarise(&oldest.headers, &oldest.body).is_some()
            || is_newer(&oldest.headers, &oldest.body)
        {
            return None;
        }
    }
    let subject = usual_dead_letter_subject(&stream);
    let letters = tokio::select! {
        found = find_capturing_stream(&session.connection, &subject) => found.ok()??,
        () = session.connection.any_denial() => return None,
    };
    (letters != stream).then(|| {
        format!(
            "The dead letters of stream {stream} are in another stream. Name that stream, as in:\n  \
             jetsink dlq ls --stream {}\n",
            on_one_line(&shell_word(&letters))
        )
    })
}

/// Refuses a stream that has messages, none of which is a dead letter.
pub(super) fn refuse_source_stream(session: &DlqSession, tally: &ReadTally) -> Result<(), Failure> {
    if !session.pipelines.is_absent() || !tally.has_only_non_letters() {
        return Ok(());
    }
    let stream = session.pages.stream();
    Err(Failure::refused(format!(
        "stream {stream} has messages, but no dead letter. Here --stream names the dead-letter stream, \
         not the source; -c FILE finds the right one. To see the messages: jetsink export --stream {}",
        shell_word(stream)
    )))
}
