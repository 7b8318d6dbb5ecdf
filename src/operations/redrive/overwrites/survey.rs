//! Reads the dead letters once before a redrive into sinks in which the last write wins.
//!
//! This sorts the chosen letters by the age of their originals, so that the newest value is written
//! last. It also tells each pipeline's check for newer messages about all dead letters of that
//! pipeline, because the check assumes that a message without a dead letter is in the sink.

use std::ops::Range;

use jetsink_message::envelope::Identity;
use roaring::RoaringTreemap;

use super::order::interleave;
use super::versions::LetterFacts;
use crate::dead_letters::letter::FoundLetter;
use crate::dead_letters::reader::{LetterReader, ReadTally};
use crate::dead_letters::selection::LetterSelection;
use crate::dead_letters::{DlqError, separate_kept};
use crate::redrive::pass::RedrivePass;

/// The most letters to survey, which take about 1 GiB. A dead-letter stream of the default size
/// holds under a million letters.
const MAX_LETTERS: usize = 4_000_000;

#[derive(Clone, Copy)]
struct SurveyedLetter {
    sequence: u64,
    /// The sort key, which orders letters by the age of their originals.
    position: (Identity, u64),
    /// The index of the letter's pipeline, and the facts for its check.
    facts: Option<(usize, LetterFacts)>,
}

/// Returns the chosen letters in the order for sending, and the counts of what was read.
pub(in crate::redrive) async fn survey(
    pass: &mut RedrivePass<'_>,
    mut letters: LetterReader,
) -> Result<(LetterReader, ReadTally), DlqError> {
    letters.begin_phase("sorting", u64::MAX, pass.session);
    let mut chosen = Vec::new();
    while let Some(found) = letters.next(pass.session).await? {
        if chosen.len() == MAX_LETTERS {
            return Err(DlqError::refused(format!(
                "a redrive can sort at most {MAX_LETTERS} dead letters; select fewer with --original-sequence"
            )));
        }
        chosen.push(read(pass, found).await?);
        pass.originals.read_ahead(&letters);
    }
    chosen.sort_by_key(|letter| letter.position);

    let limit = usize::try_from(pass.request.limit)
        .unwrap_or(usize::MAX)
        .min(chosen.len());
    for (number, letter) in chosen.iter().enumerate() {
        add_to_check(pass, letter, number < limit);
    }
    let has_others = (chosen.len() as u64) < pass.session.state.messages;
    if has_others && !chosen.is_empty() && pass.overwrites.classifies() {
        let sequences: RoaringTreemap = chosen.iter().map(|letter| letter.sequence).collect();
        add_letters(pass, 0..usize::MAX, |other| !sequences.contains(other)).await?;
    }
    // Where writes are concurrent, make neighbouring letters write to different rows or URLs.
    interleave(chosen.split_at_mut(limit).0, |letter| {
        let (index, facts) = letter.facts?;
        let check = pass.overwrites.checks.get(&index)?;
        if check.is_concurrent() {
            facts.target
        } else {
            None
        }
    });
    let sequences = chosen.into_iter().map(|letter| letter.sequence).collect();
    Ok((LetterReader::in_order(sequences), letters.tally()))
}

/// Tells the checks with these indices about those of their letters whose sequences are wanted. A
/// letter beyond [`MAX_LETTERS`] stays unknown, so its message counts as stored.
pub(super) async fn add_letters(
    pass: &mut RedrivePass<'_>,
    checks: Range<usize>,
    is_wanted: impl Fn(u64) -> bool + Send,
) -> Result<(), DlqError> {
    pass.session.reporter.stall("reading the other letters");
    let mut letters = LetterReader::selected(&LetterSelection::default(), pass.session).await?;
    let mut count = 0;
    while count < MAX_LETTERS
        && !pass.session.stop.is_cancelled()
        && let Some(found) = letters.next(pass.session).await?
    {
        let check = pass.overwrites.check_of(pass.session, &found.0.summary);
        if check.is_some_and(|(index, _)| checks.contains(&index)) && is_wanted(found.0.sequence) {
            let letter = read(pass, found).await?;
            add_to_check(pass, &letter, false);
            pass.originals.read_ahead(&letters);
            count += 1;
        }
    }
    Ok(())
}

/// Tells the check of the letter's pipeline about the letter, and whether it will be sent.
fn add_to_check(pass: &mut RedrivePass<'_>, letter: &SurveyedLetter, is_chosen: bool) {
    if let Some((index, mut facts)) = letter.facts
        && let Some(check) = pass.overwrites.checks.get_mut(&index)
    {
        facts.is_in_run &= is_chosen;
        check.versions.add_letter(facts);
    }
}

/// Computes the sort key of a letter, and the facts for the check of its pipeline.
async fn read(
    pass: &mut RedrivePass<'_>,
    (letter, stored): FoundLetter,
) -> Result<SurveyedLetter, DlqError> {
    let summary = &letter.summary;
    let rejected = Identity {
        sequence: summary.stream_sequence.unwrap_or(0),
        stored_at: summary.stored_at.unwrap_or(letter.stored_at),
    };
    let mut surveyed = SurveyedLetter {
        sequence: letter.sequence,
        position: pass.overwrites.position(summary, rejected),
        facts: None,
    };
    let Ok(recovered) = separate_kept(letter.original(pass.session, stored).await)? else {
        return Ok(surveyed);
    };
    let check = pass.overwrites.check_of(pass.session, summary);
    let message = match check {
        Some(_) => pass.originals.find_complete(&recovered, false).await.ok(),
        None => None,
    };
    let headers = match &message {
        Some(message) => Some(&message.headers),
        None => recovered.headers.as_ref(),
    };
    // If the rejected message was a copy from an earlier redrive, its headers name the original.
    let original = match (headers, &summary.stream) {
        (Some(headers), Some(stream)) => rejected.before_redrives(headers, stream),
        _ => rejected,
    };
    surveyed.position = pass.overwrites.position(summary, original);
    surveyed.facts = check.map(|(index, check)| {
        (
            index,
            check.letter_facts(&recovered, message, rejected, original),
        )
    });
    Ok(surveyed)
}
