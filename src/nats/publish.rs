//! The one check of a PubAck, for dead letters, the nats sink, restore, redrive and import.
//!
//! Any stream that captures a subject can confirm a publish, also one of the same name in another
//! domain behind a leaf node. jetsink sends no `Nats-Expected-Stream`, because a stream that
//! captures a `republish` would drop the message. So it compares the PubAck with the stream that it
//! means.

use std::sync::Arc;

use jetsink_jetstream::api::StreamInfo;

use super::Stored;

/// The stream that must confirm a publish, as far as it is known.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PublishTarget {
    stream: Option<Arc<str>>,
    domain: Option<String>,
}

/// The proof that the intended stream has confirmed a message. Only [`PublishTarget::verify`] makes
/// one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Confirmed {
    stream: Arc<str>,
    sequence: u64,
    is_duplicate: bool,
}

/// A PubAck that proves nothing about the intended stream.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WrongStream {
    #[error(
        "stream {found} has stored it as message {sequence}, and not the expected stream {expected}"
    )]
    Name {
        found: String,
        sequence: u64,
        expected: String,
    },
    #[error(
        "stream {stream} of domain {found} has stored it, and not the stream of domain {expected}: both capture the subject"
    )]
    Domain {
        stream: String,
        found: String,
        expected: String,
    },
    #[error("the PubAck names no sequence")]
    NoSequence,
}

impl PublishTarget {
    /// `None` accepts any stream, or any domain.
    pub fn new(stream: Option<&str>, domain: Option<&str>) -> Self {
        Self {
            stream: stream.map(Arc::from),
            domain: domain.map(str::to_owned),
        }
    }

    pub fn of(stream: &StreamInfo) -> Self {
        Self::new(Some(&stream.config.name), stream.domain.as_deref())
    }

    pub fn verify(&self, stored: Stored) -> Result<Confirmed, WrongStream> {
        let Stored {
            stream,
            sequence,
            duplicate,
            domain,
        } = stored;
        if let Some(expected) = self.stream.as_deref().filter(|name| **name != *stream) {
            return Err(WrongStream::Name {
                found: stream,
                sequence,
                expected: expected.to_owned(),
            });
        }
        if let (Some(expected), Some(found)) = (&self.domain, domain)
            && *expected != found
        {
            return Err(WrongStream::Domain {
                stream,
                found,
                expected: expected.clone(),
            });
        }
        if sequence == 0 {
            return Err(WrongStream::NoSequence);
        }
        Ok(Confirmed {
            stream: self.stream.clone().unwrap_or_else(|| stream.into()),
            sequence,
            is_duplicate: duplicate,
        })
    }
}

impl Confirmed {
    pub fn stream(&self) -> &str {
        &self.stream
    }

    /// For a duplicate, the sequence of the first message.
    pub const fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The stream already had a message with this id.
    pub const fn is_duplicate(&self) -> bool {
        self.is_duplicate
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_intended_stream_of_the_intended_domain_confirms() {
        let target = PublishTarget::new(Some("S"), Some("hub"));
        for (stream, sequence, domain, is_confirmed) in [
            ("S", 7, Some("hub"), true),
            ("S", 7, None, true),
            ("S", 7, Some("leaf"), false),
            ("OTHER", 7, Some("hub"), false),
            ("S", 0, Some("hub"), false),
        ] {
            let stored = Stored {
                stream: stream.into(),
                sequence,
                duplicate: false,
                domain: domain.map(Into::into),
            };
            assert_eq!(
                target.verify(stored.clone()).is_ok(),
                is_confirmed,
                "{stored:?}"
            );
            assert_eq!(
                PublishTarget::default().verify(stored).is_ok(),
                sequence > 0
            );
        }
    }
}
