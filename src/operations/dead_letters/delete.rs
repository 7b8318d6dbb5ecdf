//! Deletes dead letters, and finds out what became of each.

use std::collections::BTreeSet;

use jetsink_nats::{Answer, NatsError, Refused, Requests};

use super::letter::Letter;
use super::session::DlqSession;

/// The result of deleting a dead letter, or one part of it. A large dead letter is stored as
/// several messages, its *parts*.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Deletion {
    Deleted,
    /// A limit of the stream or somebody else deleted it first.
    GoneAlready,
    /// The message is still there, or may be. The text says why.
    Failed(String),
}

impl Deletion {
    /// Combines the results for two parts of one dead letter.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::Failed(why), _) | (_, Self::Failed(why)) => Self::Failed(why),
            (Self::GoneAlready, Self::GoneAlready) => Self::GoneAlready,
            (Self::Deleted, _) | (_, Self::Deleted) => Self::Deleted,
        }
    }
}

/// Deletes dead letters with all their parts. Returns one result for each letter, in order, and the
/// error that cut the wait for the server's responses short, if any.
pub(crate) async fn delete<'a>(
    session: &mut DlqSession,
    requests: &mut Requests,
    letters: impl IntoIterator<Item = &'a Letter>,
) -> (Vec<Deletion>, Result<(), NatsError>) {
    // Send all requests before awaiting any response. A ticket matches a response to its request.
    let mut sent = Vec::new();
    for letter in letters {
        let mut tickets = Vec::new();
        for sequence in letter.own_sequences() {
            tickets.push((
                sequence,
                requests.delete(session.pages.stream(), sequence).await,
            ));
        }
        sent.push(tickets);
    }
    let (mut responses, mut ended) = session.responses(requests).await;
    let mut repeated_sequences = BTreeSet::new();
    // A redriven letter that stays would be sent again by the next redrive.
    if Box::pin(session.has_reconnected(&ended)).await {
        for (sequence, ticket) in sent.iter_mut().flatten() {
            if ticket
                .as_ref()
                .is_ok_and(|ticket| !responses.contains_key(ticket))
            {
                *ticket = requests.delete(session.pages.stream(), *sequence).await;
                repeated_sequences.insert(*sequence);
            }
        }
        let mut repeated;
        (repeated, ended) = session.responses(requests).await;
        responses.append(&mut repeated);
    }
    // After one failed request, further reads would probably each wait for their timeout.
    let mut may_read = ended.is_ok();
    let mut deletions = Vec::new();
    for tickets in sent {
        let mut of_letter = Deletion::GoneAlready;
        for (sequence, ticket) in tickets {
            let mut of_part = match ticket.map(|ticket| responses.remove(&ticket)) {
                Ok(Some(Answer::Deleted(Ok(true)))) => Deletion::Deleted,
                Ok(Some(Answer::Deleted(Ok(false)))) => Deletion::GoneAlready,
                // Servers have one error for a missing message and for a deletion that fails. Only
                // a read tells them apart.
                Ok(Some(Answer::Deleted(Err(refused @ Refused::Server { .. })))) if may_read => {
                    let read = session.pages.get(sequence).await;
                    may_read = read.is_ok();
                    if matches!(read, Ok(None)) {
                        Deletion::GoneAlready
                    } else {
                        Deletion::Failed(refused.to_string())
                    }
                }
                Ok(Some(Answer::Deleted(Err(refused)))) => Deletion::Failed(refused.to_string()),
                Ok(Some(Answer::Published(_)) | None) => Deletion::Failed(
                    "the server did not respond, so the deletion may have succeeded".into(),
                ),
                Err(error) => Deletion::Failed(error.to_string()),
            };
            if of_part == Deletion::GoneAlready && repeated_sequences.contains(&sequence) {
                // The first request has deleted it.
                of_part = Deletion::Deleted;
            }
            of_letter = of_letter.and(of_part);
        }
        deletions.push(of_letter);
    }
    (deletions, ended)
}
