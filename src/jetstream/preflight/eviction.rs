//! How many dead letters a stream takes before one could evict another.
//!
//! The server confirms a message that evicts an older one, and the older dead letter can be the only
//! copy of its message. So jetsink uses such a stream only up to 80 % of each limit. The rest is a
//! margin for the letters that other processes publish at the same time.

use std::collections::BTreeMap;

use jetsink_base::text::shell_word;

use super::facts::{NEARLY_FULL_PERCENT, percent};
use crate::api::{StreamConfig, StreamInfo, limit};

/// More than the server stores with a message, besides its subject, header lines and body.
const MESSAGE_OVERHEAD: u64 = 64;
/// The colon, space and line break of a header line.
const LINE_OVERHEAD: usize = 4;
/// One reading of the stream is good for this share of a limit, so that several publishers fit into
/// the margin.
const PERCENT_PER_READING: u64 = 5;

/// What a dead letter adds to a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Footprint {
    messages: u64,
    bytes: u64,
}

impl Footprint {
    /// Adds a message. `lines` has the length of each header's name plus its value.
    pub fn with_message(
        self,
        subject: &str,
        lines: impl Iterator<Item = usize>,
        body: &[u8],
    ) -> Self {
        let headers: usize = lines.map(|line| line + LINE_OVERHEAD).sum();
        let bytes = u64::try_from(subject.len() + headers + body.len()).unwrap_or(u64::MAX);
        self.plus(Self {
            messages: 1,
            bytes: bytes.saturating_add(MESSAGE_OVERHEAD),
        })
    }

    const fn plus(self, other: Self) -> Self {
        Self {
            messages: self.messages.saturating_add(other.messages),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

/// The stream must not get the dead letter.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "dead-letter stream {stream} would soon delete old dead letters for new ones: it has {used} of {name} {limit}. \
     To keep them all, run: {command}"
)]
pub struct WouldEvict {
    stream: String,
    name: &'static str,
    limit: u64,
    used: u64,
    command: String,
}

/// One reading of a stream, and the dead letters that were admitted since.
#[derive(Debug)]
pub struct Headroom {
    config: StreamConfig,
    stored: Footprint,
    admitted: Footprint,
    /// The stored and admitted messages of each subject.
    subjects: BTreeMap<String, u64>,
}

impl Headroom {
    /// A limit per subject is only observed if `stream` has the counts of its subjects.
    pub fn of(stream: &StreamInfo) -> Self {
        Self {
            config: stream.config.clone(),
            stored: Footprint {
                messages: stream.state.messages,
                bytes: stream.state.bytes,
            },
            admitted: Footprint::default(),
            subjects: stream.state.subjects.clone().unwrap_or_default(),
        }
    }

    /// Counts a dead letter as stored.
    ///
    /// # Errors
    /// The stream has reached 80 % of a limit that evicts, or the letter would exceed that limit.
    pub fn admit(&mut self, subject: &str, letter: Footprint) -> Result<(), WouldEvict> {
        let total = self.stored.plus(self.admitted);
        let of_subject = if self.config.subject_transform.is_some() {
            // The letter is stored under another subject, perhaps the fullest.
            let fullest = self.subjects.values().max();
            fullest.copied().unwrap_or(0) + self.admitted.messages
        } else {
            self.subjects.get(subject).copied().unwrap_or(0)
        };
        let amounts = [
            (total.messages, letter.messages),
            (total.bytes, letter.bytes),
            (of_subject, letter.messages),
        ];
        for ((name, limit), (used, added)) in limits(&self.config).into_iter().zip(amounts) {
            let is_reached = |limit: &u64| {
                percent(used, *limit) >= NEARLY_FULL_PERCENT || used.saturating_add(added) > *limit
            };
            if let Some(limit) = limit.filter(is_reached) {
                return Err(WouldEvict {
                    stream: self.config.name.clone(),
                    name,
                    limit,
                    used,
                    command: mend_command(&self.config),
                });
            }
        }
        self.admitted = self.admitted.plus(letter);
        if self.config.subject_transform.is_none() {
            *self.subjects.entry(subject.to_owned()).or_default() += letter.messages;
        }
        Ok(())
    }

    /// Whether the stream evicts at all.
    pub fn is_limited(&self) -> bool {
        self.config.evicts()
    }

    /// Whether so much was admitted that the stream must be read again.
    pub fn is_spent(&self) -> bool {
        let Footprint { messages, bytes } = self.admitted;
        let mut amounts = limits(&self.config)
            .into_iter()
            .zip([messages, bytes, messages]);
        amounts.any(|((_, limit), admitted)| {
            limit.is_some_and(|limit| percent(admitted, limit) >= PERCENT_PER_READING)
        })
    }
}

/// The limits of count, size and subject, as far as they evict.
fn limits(config: &StreamConfig) -> [(&'static str, Option<u64>); 3] {
    let when_full = |value| limit(value).filter(|_| config.evicts_when_full());
    let per_subject = limit(config.max_msgs_per_subject).filter(|_| config.evicts_per_subject());
    [
        ("max_msgs", when_full(config.max_msgs)),
        ("max_bytes", when_full(config.max_bytes)),
        ("max_msgs_per_subject", per_subject),
    ]
}

/// The command after which the stream evicts nothing.
pub(super) fn mend_command(config: &StreamConfig) -> String {
    let mut command = format!("nats stream edit {}", shell_word(&config.name));
    if config.evicts_when_full() {
        command.push_str(" --discard new");
    }
    if config.evicts_per_subject() {
        command.push_str(" --max-msgs-per-subject=-1");
    }
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    const LETTER: Footprint = Footprint {
        messages: 1,
        bytes: 100,
    };

    fn headroom(change: impl FnOnce(&mut StreamInfo)) -> Headroom {
        let mut stream = StreamInfo::default();
        stream.config.name = "DLQ".into();
        change(&mut stream);
        Headroom::of(&stream)
    }

    fn admitted(headroom: &mut Headroom, subject: &str) -> usize {
        (0..1000)
            .take_while(|_| headroom.admit(subject, LETTER).is_ok())
            .count()
    }

    #[test]
    fn a_stream_takes_letters_up_to_four_fifths_of_a_limit_that_evicts() {
        for (limit, expected) in [(1, 1), (2, 2), (5, 4), (100, 80)] {
            let mut by_count = headroom(|stream| stream.config.max_msgs = limit);
            assert_eq!(admitted(&mut by_count, "a"), expected);
            let mut by_size = headroom(|stream| stream.config.max_bytes = limit * 100);
            assert_eq!(admitted(&mut by_size, "a"), expected);
        }
        let mut refusing = headroom(|stream| {
            stream.config.max_msgs = 5;
            stream.config.discard = "new".into();
        });
        assert_eq!(admitted(&mut refusing, "a"), 1000);
    }

    #[test]
    fn a_letter_that_would_exceed_the_limit_waits_and_a_smaller_one_passes() {
        let mut headroom = headroom(|stream| {
            stream.config.max_bytes = 1000;
            stream.state.bytes = 500;
        });
        let large = Footprint::default().with_message("a", [20].into_iter(), &[0; 450]);
        let text = headroom.admit("a", large).unwrap_err().to_string();
        assert!(text.contains("500 of max_bytes 1000"), "{text}");
        assert!(text.ends_with("nats stream edit DLQ --discard new"));
        assert_eq!(admitted(&mut headroom, "a"), 3);
    }

    #[test]
    fn each_subject_has_its_own_room_unless_the_stream_renames_it() {
        let limited = |stream: &mut StreamInfo| {
            stream.config.max_msgs_per_subject = 10;
            stream.state.subjects = Some([("a".into(), 7)].into());
        };
        let mut plain = headroom(limited);
        assert_eq!(["a", "b"].map(|name| admitted(&mut plain, name)), [1, 8]);
        let mut renaming = headroom(|stream| {
            limited(stream);
            stream.config.subject_transform = Some(serde_json::json!({ "dest": "a" }));
        });
        assert_eq!(admitted(&mut renaming, "b"), 1);
    }

    #[test]
    fn a_reading_is_spent_after_a_twentieth_of_a_limit() {
        for (limit, expected) in [(5, 1), (1000, 50)] {
            let mut headroom = headroom(|stream| stream.config.max_msgs = limit);
            let letters = (1..1000).find(|_| {
                headroom.admit("a", LETTER).unwrap();
                headroom.is_spent()
            });
            assert_eq!(letters, Some(expected));
        }
    }
}
