//! Builds the command that continues a redrive behind the letters whose failures have ended it.

use crate::base::text::shell_word;
use crate::operations::dead_letters::redrive::ResumePoint;
use crate::operations::dead_letters::selection::LetterSelection;

/// Returns the advice for a redrive of `stream` that was started with these `arguments`, or `None`
/// if its selection has nothing behind `point`.
pub(super) fn advice(
    arguments: &[String],
    stream: &str,
    selection: &LetterSelection,
    point: ResumePoint,
) -> Option<String> {
    let (flag, first, selected) = match point {
        ResumePoint::Letter(first) => ("--sequence", first, &selection.sequence),
        ResumePoint::Original(first) => {
            ("--original-sequence", first, &selection.original_sequence)
        }
    };
    let range = match selected.as_ref().map(|range| *range.end()) {
        None | Some(u64::MAX) => format!("{first}.."),
        Some(last) if last < first => return None,
        Some(last) => format!("{first}..{last}"),
    };
    let start = "to continue behind the failing dead letters";
    // A URL can have credentials.
    if arguments.iter().any(|word| word.contains('@')) {
        return Some(format!("{start}, select with {flag} {range}"));
    }
    // The sequences are those of one dead-letter stream, and a directory can have several.
    let words = with_flag(&with_flag(arguments, "--stream", stream), flag, &range);
    let words: Vec<_> = words.iter().map(|word| shell_word(word)).collect();
    Some(format!("{start}, run:\n  jetsink {}", words.join(" ")))
}

/// Returns the arguments with this value for `flag`, in place of any earlier value.
fn with_flag(arguments: &[String], flag: &str, value: &str) -> Vec<String> {
    let joined = format!("{flag}=");
    let mut words = Vec::new();
    let mut arguments = arguments.iter();
    while let Some(word) = arguments.next() {
        if word == flag {
            arguments.next();
        } else if !word.starts_with(&joined) {
            words.push(word.clone());
        }
    }
    words.extend([flag.to_owned(), value.to_owned()]);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    fn advice_for(line: &str, last: Option<u64>, point: ResumePoint) -> Option<String> {
        let arguments: Vec<_> = line.split(' ').map(str::to_owned).collect();
        let selection = LetterSelection {
            sequence: last.map(|last| 1..=last),
            ..LetterSelection::default()
        };
        advice(&arguments, "DLQ", &selection, point)
    }

    #[test]
    fn the_command_replaces_only_the_start_of_the_range() {
        use ResumePoint::{Letter, Original};
        for (line, last, point, expected) in [
            (
                "x --subject a.*",
                None,
                Letter(7),
                "jetsink x --subject 'a.*' --stream DLQ --sequence 7..",
            ),
            (
                "x --sequence ..9 --stream=DLQ",
                Some(9),
                Letter(7),
                "jetsink x --stream DLQ --sequence 7..9",
            ),
            (
                "x --sequence=..9",
                Some(9),
                Original(70),
                "'--sequence=..9' --stream DLQ --original-sequence 70..",
            ),
            (
                "x --server a:secret@b",
                None,
                Letter(7),
                "select with --sequence 7..",
            ),
        ] {
            let advice = advice_for(line, last, point).unwrap();
            assert!(
                advice.ends_with(expected) && !advice.contains("secret"),
                "{advice}"
            );
        }
        assert_eq!(advice_for("x --sequence ..6", Some(6), Letter(7)), None);
    }
}
