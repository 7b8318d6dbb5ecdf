//! Reorders the letters of a redrive so that more of them can be written concurrently. Writes to
//! the same *target*, such as a URL or a row, must happen one after another.

use std::collections::HashMap;

/// Letters are reordered only within chunks of this size, so an interrupted redrive leaves few old
/// letters behind.
const INTERLEAVED_LETTERS: usize = 2000;

/// Rearranges letters that are in the order of their originals, so that neighbours have different
/// targets and can be written concurrently. The letters of each target keep their order, and so do
/// those for which `target_of` returns `None`.
pub(crate) fn interleave<T: Copy>(letters: &mut [T], target_of: impl Fn(&T) -> Option<u64>) {
    for chunk in letters.chunks_mut(INTERLEAVED_LETTERS) {
        // The nth letter of each target gets the rank n. A stable sort by rank turns `a1 a2 b1 b2`
        // into `a1 b1 a2 b2`.
        let mut counts: HashMap<u64, usize> = HashMap::new();
        let mut ranks = Vec::with_capacity(chunk.len());
        for letter in &*chunk {
            ranks.push(target_of(letter).map_or(1, |target| {
                let count = counts.entry(target).or_default();
                *count += 1;
                *count
            }));
        }
        let mut ranked: Vec<_> = ranks.into_iter().zip(chunk.iter().copied()).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        for (slot, (_, letter)) in chunk.iter_mut().zip(ranked) {
            *slot = letter;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_versions_of_all_targets_go_before_the_second_versions() {
        let mut letters = [11, 12, 13, 21, 22, 31];
        interleave(&mut letters, |letter| Some(letter / 10));
        assert_eq!(letters, [11, 21, 31, 12, 22, 13]);
    }
}
