//! Describes a redrive in its lock, so that a redrive that waits can name it.

use jetsink_base::clock::{Clock as _, SystemClock};
use jetsink_base::text::{on_one_line, shell_word};

use crate::dead_letters::selection::ChosenLetters;

const PREFIX: &str = "The lock of jetsink dlq redrive: ";
const MAX_DESCRIPTION_BYTES: usize = 1000;
const ELLIPSIS: &str = "...";

/// Returns the description for a lock that this process takes now.
pub(super) fn describe(chosen: &ChosenLetters) -> String {
    let mut text = format!(
        "{PREFIX}process {} on host {}, since {}",
        std::process::id(),
        rustix::system::uname().nodename().to_string_lossy(),
        SystemClock.now().rfc3339()
    );
    let filters = filters(chosen);
    if !filters.is_empty() {
        text.push_str(&format!(", with {}", filters.join(" ")));
    }
    shortened(&text)
}

/// Returns the holder that a lock's description names. Locks of version 0.7.0 name none.
pub(super) fn named_in(description: &str) -> Option<String> {
    description.strip_prefix(PREFIX).map(shortened)
}

/// The filters that say whose letters are redriven. The others can contain parts of a message.
fn filters(chosen: &ChosenLetters) -> Vec<String> {
    let ChosenLetters::Selected(selection) = chosen else {
        return Vec::new();
    };
    let flag = |name: &str, value: &str| format!("--{name} {}", shell_word(value));
    let mut filters = Vec::new();
    filters.extend(
        selection
            .from_stream
            .iter()
            .map(|stream| flag("from-stream", stream)),
    );
    filters.extend(
        selection
            .consumer
            .iter()
            .map(|durable| flag("durable", durable)),
    );
    filters.extend(
        selection
            .subject
            .iter()
            .map(|subject| flag("subject", subject.as_str())),
    );
    filters
}

fn shortened(text: &str) -> String {
    let mut text = on_one_line(text);
    if text.len() > MAX_DESCRIPTION_BYTES {
        while text.len() + ELLIPSIS.len() > MAX_DESCRIPTION_BYTES {
            text.pop();
        }
        text.push_str(ELLIPSIS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dead_letters::selection::LetterSelection;

    #[test]
    fn a_description_has_no_text_of_a_message_and_is_cut_to_its_limit() {
        let description = |durables| {
            describe(&ChosenLetters::Selected(Box::new(LetterSelection {
                consumer: vec!["zäh".into(); durables],
                body: vec!["secret".into()],
                ..LetterSelection::default()
            })))
        };
        let holder = named_in(&description(1)).unwrap();
        assert!(holder.ends_with(", with --durable 'zäh'"), "{holder}");
        let long = description(500);
        assert!(long.len() <= MAX_DESCRIPTION_BYTES && long.ends_with(ELLIPSIS));
        assert_eq!(named_in("The lock of jetsink dlq redrive"), None);
    }
}
